"""The long test programs, cut into slices that take turns. Each slice has the machine for itself, and a fixed seed if it takes one."""

import hashlib

from scheduler import Step, needs

TURNS_PER_COMMIT = 3
PREVIOUS = '"${OZONIDE_PREVIOUS:-}"'
CARGO_TEST = "cargo test --release --locked -p workspace-features"


def slices(name: str, command: str, seconds: int, *groups: str) -> list[Step]:
    """A step for each group of arguments, named after its first word."""
    return [Step(f"{name}/{group.split()[0]}", f"{command} {group}", seconds) for group in groups]


def scenarios(program: str, seconds: int, *groups: str) -> list[Step]:
    return slices(program, f"tests/faults/{program} --seed 1", seconds, *groups)


TURNS = [
    *scenarios("power-cut", 240, "after-last-write under-load", "outage outage-in-turn", "outage-under-load outage-under-load-in-turn"),
    *scenarios("power-cut", 240, "log-replay block-files", "closed-containers bytes-used", "first-start failed-sync"),
    *scenarios("power-cut", 240, "lagging-replica packing-enabled", "lost-disk failing-disk", "writer-never-returns"),
    *scenarios("erasure-coding", 300, "power-cut", "conversion conversion-without-sync", "hung-datanode", "secure s3"),
    *scenarios("erasure-coding", 300, "replaced-datanodes empty-replica", "bit-errors-without-spare bit-errors-in-sources", "undecodable-block"),
    *scenarios("erasure-coding", 360, "java-datanodes", "java-scm"),
    *scenarios("space", 360, "small-objects large-objects", "erasure-coded-objects open-containers failing-deletion"),
    *scenarios("space", 360, "left-at-zero", "datanode-log-full datanode-metadata-full", "om-full om-log-full scm-full leaders-full"),
    *scenarios("space", 180, "leader-disk-frozen leader-volume-frozen leader-volume-gone", "leaders-frozen frozen-disk-avoided", "mixed-objects"),
    *scenarios("snapshots", 420, "export", "mixed-group", "distcp", "left-by-java"),
    *scenarios("recovery", 240, "one-om-lost all-oms-lost former-members corrupt-om", "one-scm-lost two-scms-lost scm-without-backup corrupt-scm"),
    *scenarios("recovery", 240, "torn-log full-disk lost-disk datanode-lost", "becomes-secure key-rotation stops-without-leader"),
    *scenarios(
        "archive",
        420,
        "total-loss",
        "total-loss-with-kerberos",
        "churn outage late-start second-service lost-reply",
        "rebuilt-twice two-leaders former-leaders",
        "archived-sequence",
    ),
    *scenarios("space", 120, "archived"),
    *scenarios("service", 300, "slow-s3-clients slow-webhdfs-clients webhooks", "datanodes-down datanodes-dead gateways-down"),
    *scenarios("degraded", 420, "survivors-restart", "lagging-member-moves", "lagging-survivor lagging-member closing-container unwritten-block"),
    # With default timings, these mostly wait.
    *scenarios("operations", 420, "local-becomes-secure", "s3-volume-agrees", "full-host-names", "roles-name-failed-members", "quorum-lost"),
    *scenarios("operations", 420, "kerberos-host-names", "kerberos-trusted-realm", "kerberos-users"),
    *scenarios("operations", 900, "primordial-scm-lost", "unresolvable-datanode", "all-addresses-change", "addresses-change-in-turn"),
    *scenarios("operations", 900, "small-disk-fills", "key-rotation-under-load", "datanode-metadata-lost"),
    Step(
        "rolling-upgrade",
        needs(f"test -x {PREVIOUS}", "the binary of the last release (OZONIDE_PREVIOUS)")
        + f"tests/faults/rolling-upgrade --seed 1 --from {PREVIOUS}",
        420,
    ),
    *slices("guest", "tests/nbd/guest --seed 1", 420, "virtio", "kernel-clients"),
    Step("transfer", "tests/faults/transfer --rounds 40 --clusters 2", 120),
    Step("lost-replicas", "tests/faults/lost-replicas --seed 1 --containers 20 --rate 2", 180),
    Step("torture-archive", "tests/torture/run --seconds 90 --seed 4 --om 3 --archive --first 'loss of all OMs and SCMs'", 360),
    Step("torture-erasure-coded", "tests/torture/run --seconds 60 --seed 3 --erasure-coded", 360),
    *slices("swap-om", "tests/interop/swap-om --first", 480, "java", "ours"),
    *slices("members", "tests/interop/members", 600, "om", "scm"),
    *slices("rings", "tests/interop/rings", 480, "jjr", "jrr", "rrr", "swap"),
    *slices("side-by-side", "tests/interop/side-by-side", 360, "plain upgrade", "strict releases"),
    Step("grow", "tests/interop/grow", 180),
    Step("encrypted", "tests/interop/encrypted", 300),
    Step("secure-services", "tests/interop/secure-services", 180),
    Step("monitoring", "tests/interop/monitoring", 60),
    Step("keycloak", "tests/console/run keycloak", 300),
    Step("s3-crowd", "tests/s3/crowd --seed 1", 90),
    Step("contract-corners", "tests/contract/run corners", 180),
    *slices("hdfs-comparison", "tests/hdfs-comparison/contracts", 420, "hdfs", "webhdfs"),
    *(Step(f"engines/{engine}", f"tests/engines/{engine} --seed 1", 360) for engine in ("spark", "hive", "hbase")),
    *(Step(f"engines/{engine}", f"tests/engines/{engine} --seed 1", 120) for engine in ("mapreduce", "flink")),
    Step("hdfs-random-calls", "tests/hdfs-comparison/random-calls --seed 1 --calls 20000", 300),
    Step("hdfs-random-calls-embedded", "tests/hdfs-comparison/random-calls --embedded --seed 1 --calls 20000", 300),
    Step("hdfs-cases-embedded", "tests/hdfs-comparison/cases --embedded", 180),
    Step("hdfs-shell", "tests/hdfs-comparison/shell --seed 1", 180),
    Step("hdfs-migration", "tests/hdfs-comparison/migration", 360),
    Step("planted-bugs/raft", f"{CARGO_TEST} -p ratis-core --lib planted_bugs_are_found -- --ignored", 420),
    # The feature makes Cargo compile four crates again.
    Step("planted-bugs/block-layer", f"{CARGO_TEST} -p hdds-sim --features hdds-sim/planted-bugs --test seeds planted_bugs_are_found", 600),
]

# Each needs a build of its own or a long wait, which never fits the time limit. They run with --all, or by name.
ON_REQUEST = [
    # It judges latencies, which needs an idle machine.
    Step("silence", "tests/faults/silence --seed 1 --java"),
    Step("degraded-java", "tests/faults/degraded --seed 1 --java short-timeouts default-timeouts"),
    Step("fuzz", 'CARGO_TARGET_DIR="$CARGO_TARGET_DIR/fuzz" fuzz/run all 10 -seed=1'),
    Step(
        "installed-packages",
        needs("command -v debootstrap && command -v micromamba", "debootstrap or micromamba")
        + "env -u RUSTC_WORKSPACE_WRAPPER tools/package archive deb\ntests/deploy/run packages",
    ),
]

# The programs that no step runs, by prefix, with the reason.
NOT_TESTS = {
    "tests/bench/": "benchmarks",
    "tests/console/cost": "a benchmark",
    "tests/faults/dead-datanode": "a benchmark",
    "tests/interop/ozone-java": "starts Java Ozone",
    "fuzz/instrument": "a compiler wrapper",
    "fuzz/make-corpus": "writes fuzz/corpus",
}


def turns_of(tree: str) -> list[Step]:
    """The turns for the id of a Git tree. Adding a slice does not change the order of the others."""
    return sorted(TURNS, key=lambda step: hashlib.sha256(f"{tree} {step.name}".encode()).digest())[:TURNS_PER_COMMIT]
