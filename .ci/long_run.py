"""The long run: every test that pytest collects, and the simulators with new seeds."""

import json
import subprocess
import sys
from collections.abc import Iterable
from dataclasses import dataclass, replace
from pathlib import Path

from gate import pytest
from scheduler import ALONE, Step, needs

ROOT = Path(__file__).resolve().parents[1]

RAFT = ("crates/raft/",)
BLOCK_LAYER = ("crates/hdds", "crates/blocks/", "crates/support/ozone-db", *RAFT)
NAMESPACE = ("crates/om", "crates/ozone-client")
HDFS = (*NAMESPACE, "crates/gateways/hdfs-gateway", "crates/hadoop/")
S3 = ("crates/s3/", "crates/gateways/s3-gateway", *NAMESPACE)
DISKS = ("crates/gateways/nbd", "crates/gateways/block-volume", "crates/ozone/src/disk")
# The paths that a test covers in addition to its own folder and the harness. The first prefix that matches the test's id applies.
COVERS = {
    ("s3/", "ceph/"): S3,
    ("hdfs", "engines/", "contract/", "faults/test_lease"): HDFS,
    ("nbd/",): DISKS,
    ("ranger/",): S3,
    ("console/", "faults/test_status"): ("crates/console/recon", "crates/commands/cluster-status"),
    ("kubernetes/",): ("deploy/", "docs/deploy/kubernetes.md", "crates/"),
    ("deploy/",): ("deploy/", "tools/package", "crates/ozone/", "README.md", "docs/quick-start.md", "docs/deploy/"),
    ("faults/test_archive", "faults/test_recovery", "faults/test_restore"): (*NAMESPACE, "crates/hdds/scm", "crates/commands/", "docs/recover/"),
    ("faults/test_erasure", "faults/test_full", "faults/test_frozen", "faults/test_lost", "faults/test_replicas"): BLOCK_LAYER,
    ("",): ("crates/", "proto/", "golden/"),
}
# These tests run alone, because they judge latencies, use short-lived tokens, listen on fixed ports, or compile.
NEED_THE_MACHINE = (
    "s3/test_crowd",
    "ceph/",
    "kubernetes/",
    "arm/",
    "interop/test_kerberos",
    "interop/test_monitoring.py::test_every_expression",
    "interop/test_side_by_side",
    "released/",
)
WITH_JAVA_DAEMONS = (
    "engines/",
    "hdfs_clients/",
    "hdfs_comparison/",
    "interop/test_mixed",
    "interop/test_swap",
    "ranger/test_beside_java",
    "faults/test_snapshots",
)
OPTIONS = {
    # Without output capture, the log of the rehearsal shows each fault as it happens, even if the step passes or hangs.
    ("rehearsal/",): " -s",
    ("hdfs_comparison/test_random_calls.py::test_random_calls_match_hdfs[api",): " --hdfs-calls 20000",
}
LAST_RELEASE = "OZONIDE_PREVIOUS=${OZONIDE_PREVIOUS:-$(tools/last-release)}\nexport OZONIDE_PREVIOUS\n"
FORMAT_5 = "OZONIDE_PREVIOUS=$(tools/last-release 5)\nexport OZONIDE_PREVIOUS\n"
PACKAGES = needs("command -v micromamba", "micromamba") + "env -u RUSTC_WORKSPACE_WRAPPER tools/package archive deb\n"

CARGO_TEST = "cargo test --release --locked -p workspace-features"
OM_SIM, HDDS_SIM = (f'tools/checked "$CARGO_TARGET_DIR/release/{name}" --seed "$seed"' for name in ("om-sim", "hdds-sim"))
SEARCH = 'exec tests/simulation/search --seed "$seed"'
SIMULATION = ("crates/", "tests/simulation/", "tests/lockstep/")
# These tests of virtual time run once more on ext4 and the kernel's TCP, with the Java client.
IN_REAL_TIME = {
    "silence": pytest("faults/test_silence.py::test_silent_leaders_delay_no_request_too_long"),
    "degraded": pytest("faults/test_degraded.py::test_no_request_fails_while_a_machine_is_away[survivors-restart]"),
    "full-disks": pytest("faults/test_recovery.py::test_full_disks_fail_no_request"),
    "deletions": pytest("faults/test_full_disks.py::test_deletions_free_space_in_open_containers"),
    "power-cut": pytest("faults/test_power_cuts.py::test_acknowledged_objects_survive_an_outage[short-loaded]"),
    "upgrade": LAST_RELEASE + pytest("faults/test_rolling_upgrade.py"),
}
OTHER_STEPS = [
    *(Step(f"real-time/{name}", f"{command} --real-time --java", covers=("crates/", "tests/faults/")) for name, command in IN_REAL_TIME.items()),
    Step("real-time/tcp", pytest("lockstep/test_network.py::TestAsLinux") + " --real-time", covers=("tests/lockstep/",)),
    Step("real-time/cluster", f"{SEARCH} --only real-time,crashes,traffic,objects,logs --layout three-ha", covers=SIMULATION),
    Step("real-time/soak", f"{SEARCH} --only real-time,soak,objects,hdfs,block-volumes --layout three-ha --steps 200", covers=SIMULATION),
    Step("seeds/cluster", f"{LAST_RELEASE}{SEARCH} --minutes 60", covers=SIMULATION),
    Step("seeds/ranger", f"{SEARCH} --with ranger --minutes 10", covers=SIMULATION),
    Step("seeds/replays", f"{LAST_RELEASE}{SEARCH} --runs 20 --steps 30 --twice", covers=SIMULATION),
    Step("seeds/namespace", f"{OM_SIM} --seconds 600", 1, covers=NAMESPACE),
    Step("seeds/block-volumes", f"{OM_SIM} --seconds 300 --disks", 1, covers=(*DISKS, *NAMESPACE)),
    Step("seeds/block-layer", f"{HDDS_SIM} --runs 3000", 1, covers=BLOCK_LAYER),
    Step("seeds/erasure-coding", f"{HDDS_SIM} --runs 1000 --erasure-coded", 1, covers=BLOCK_LAYER),
    Step("seeds/outages", f"{HDDS_SIM} --runs 300 --outage", 1, covers=BLOCK_LAYER),
    Step("seeds/small-disks", f"{HDDS_SIM} --runs 100 --small-disks", 1, covers=BLOCK_LAYER),
    Step("seeds/raft", f"SEEDS=$seed..$((seed + 5000)) {CARGO_TEST} -p ratis-core --lib groups_stay", covers=RAFT),
    Step("seeds/archive", f"SEEDS=$seed..$((seed + 300)) {CARGO_TEST} -p om-archive --lib seeded", covers=NAMESPACE),
    Step("seeds/manifests", f"SEEDS=$seed..$((seed + 2500)) {CARGO_TEST} -p s3-identities --lib no_moment", 1, covers=("crates/s3/",)),
    Step("seeds/om-model", f"SEEDS=$seed+120s {CARGO_TEST} -p om-core --lib the_namespace_is_what", covers=NAMESPACE),
    Step("seeds/cross-api", f"SEEDS=$seed+300s {CARGO_TEST} -p ozone --test model", covers=S3),
    Step("fuzz", 'CARGO_TARGET_DIR="$CARGO_TARGET_DIR/fuzz" fuzz/run all 10 -seed="$seed"', covers=("crates/", "fuzz/")),
    Step("planted-bugs/raft", f"{CARGO_TEST} -p ratis-core --lib planted_bugs_are_found -- --ignored", covers=RAFT),
    Step("planted-bugs/hdds", f"{CARGO_TEST} -p hdds-sim --features hdds-sim/planted-bugs --test seeds planted_bugs_are_found", covers=BLOCK_LAYER),
    Step(
        "separate-daemons",
        pytest("interop/test_transcripts.py", "interop/test_restarts.py")
        + " --separate -k 'java-volume or java-bucket or java-key or cluster[java]'",
        cores=1,
        covers=("crates/ozone/", "crates/daemon/ozone-daemon"),
    ),
]


@dataclass(frozen=True)
class Test:
    # The node id below tests/.
    id: str
    markers: list[str]
    fixtures: list[str]

    @property
    def step_name(self) -> str:
        """A test that has its own cluster is a step by itself. The other tests of a file share their fixtures, so they form one step."""
        return self.id if [name for name in self.fixtures if name.endswith("clusters")] == ["clusters"] else self.id.partition("::")[0]


def collect() -> list[Test]:
    command = ["tests/run", "--collect-only", "-p", "tests.harness.inventory", "tests"]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    if done.returncode:
        sys.exit(f"ci: failed to collect the tests:\n{done.stdout[-5000:]}{done.stderr}")
    return [Test(**json.loads(line)) for line in done.stdout.splitlines() if line.startswith('{"id"')]


def step_of(name: str, tests: list[Test]) -> Step:
    command = pytest(*(test.id for test in tests)) + "".join(words for prefixes, words in OPTIONS.items() if name.startswith(prefixes))
    covers = next(paths for prefixes, paths in COVERS.items() if name.startswith(prefixes))
    step = Step(name, command, ALONE, covers=(*covers, f"tests/{name.partition('/')[0]}/", "tests/harness/", "tests/lockstep/"))
    if any("format_5" in test.fixtures for test in tests):
        return replace(step, command=FORMAT_5 + command)
    if name.startswith("rehearsal/") or any("previous" in test.fixtures for test in tests):
        return replace(step, command=LAST_RELEASE + command)
    if name.startswith("deploy/test_packages"):
        return replace(step, command=PACKAGES + command)
    if name.startswith(NEED_THE_MACHINE):
        return step
    # A test on hosts has the default timings, so in real time it mostly waits.
    mostly_waits = all("hosts" in test.markers and "virtual" not in test.markers for test in tests)
    return replace(step, cores=2 if name.startswith(WITH_JAVA_DAEMONS) else 0.5 if mostly_waits else 1, minutes_max=60)


def steps(tests: Iterable[Test]) -> list[Step]:
    groups: dict[str, list[Test]] = {}
    for test in tests:
        groups.setdefault(test.step_name, []).append(test)
    return [*OTHER_STEPS, *(step_of(name, group) for name, group in groups.items())]
