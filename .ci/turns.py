"""The long tests, which take turns. Each has the machine for itself, and a fixed seed."""

import hashlib
from collections.abc import Sequence

from scheduler import Step, needs
from selection import Tests, tests

TURNS_PER_COMMIT = 4
CARGO_TEST = "cargo test --release --locked -p workspace-features"
# How long one test takes, by the first prefix that matches.
SECONDS = {
    # With default timings, these mostly wait.
    ("faults/test_operations", "faults/test_kerberos"): 900,
    ("interop/test_mixed", "interop/test_swap"): 900,
    ("faults/test_recovery", "faults/test_power", "faults/test_replicas", "faults/test_frozen", "faults/test_status", "contract/"): 120,
    ("",): 420,
}

# The turns that are more than one test with default options.
LISTED = [
    tests("torture-archive", "torture/test_faults.py::test_random_faults_lose_no_data[archive]", seed=4, seconds=360),
    tests("torture-erasure-coded", "torture/test_faults.py::test_random_faults_lose_no_data[erasure_coded]", seed=3, seconds=360),
    tests("encrypted", "interop/test_encrypted_buckets.py", seconds=300),
    tests("secure-services", "interop/test_secure_services.py", seconds=180),
    tests("monitoring", "interop/test_monitoring.py", seconds=60),
    *(
        tests(
            f"hdfs-random-calls/{layout}",
            f"hdfs_comparison/test_random_calls.py::test_random_calls_match_hdfs[api-{layout}]",
            options="--hdfs-calls 20000",
            seconds=300,
        )
        for layout in ("standalone", "embedded")
    ),
    Step("planted-bugs/raft", f"{CARGO_TEST} -p ratis-core --lib planted_bugs_are_found -- --ignored", 420),
    # The feature makes Cargo compile four crates again.
    Step("planted-bugs/block-layer", f"{CARGO_TEST} -p hdds-sim --features hdds-sim/planted-bugs --test seeds planted_bugs_are_found", 900),
]

# Each needs a build of its own or a long wait, which never fits the time limit. They run with --all, or by name.
ON_REQUEST = [
    # It judges latencies, which needs an idle machine.
    tests("silence", "faults/test_silence.py", options="--java"),
    tests("degraded-java", "faults/test_degraded.py", options="--java"),
    tests("rehearsal", "rehearsal"),
    Step("fuzz", 'CARGO_TARGET_DIR="$CARGO_TARGET_DIR/fuzz" fuzz/run all 10 -seed=1'),
    Tests(
        "installed-packages",
        needs("command -v debootstrap && command -v micromamba", "debootstrap or micromamba")
        + "env -u RUSTC_WORKSPACE_WRAPPER tools/package archive deb\ntests/run tests/deploy/test_packages.py",
        selected=("deploy/test_packages.py",),
    ),
]


def all_turns(collected: Sequence[str], other_steps: Sequence[Step]) -> list[Step]:
    """Each test that no step names is a turn of its own, so none can be forgotten."""
    steps = [step for step in (*other_steps, *LISTED, *ON_REQUEST) if isinstance(step, Tests)]
    rest = [test for test in collected if not any(step.runs(test) for step in steps)]
    return [*LISTED, *(tests(test, test, seconds=next(seconds for start, seconds in SECONDS.items() if test.startswith(start))) for test in rest)]


def turns_of(tree: str, turns: Sequence[Step]) -> list[Step]:
    """The turns for the id of a Git tree. Adding a test does not change the order of the others."""
    return sorted(turns, key=lambda step: hashlib.sha256(f"{tree} {step.name}".encode()).digest())[:TURNS_PER_COMMIT]
