"""The steps of `.ci/run`, which starts this program after it has installed the tools."""

import argparse
import os
import shlex
import shutil
import signal
import sys
import tempfile
from pathlib import Path

from history import LastPassed, git
from scheduler import UNAVAILABLE, Host, Result, Scheduler, Step, needs
from selection import collect, tests
from turns import ON_REQUEST, all_turns, turns_of

# No suite is started that is expected to end after BUDGET. Whatever still runs at DEADLINE is stopped, and fails the run.
BUDGET_SECONDS = 70 * 60
DEADLINE_SECONDS = 87 * 60
# With less, the suites' datanodes soon report that they are out of space.
FREE_GB_MIN = 15

OZONE = '"$CARGO_TARGET_DIR/release/ozone"'
PYTHON_PROGRAMS = "git grep -lE '^#!.*python' --"
PYTHON_FILES = f"$(git ls-files '*.py'; {PYTHON_PROGRAMS} ':!*.py')"
TYPED_PYTHON = "tools/package tools/check .ci/steps.py .ci/scheduler.py .ci/history.py .ci/turns.py .ci/selection.py"


def released(name: str, command: str) -> Step:
    """The data and programs of released commits lie beside the clone."""
    return Step(name, needs("test -d ../shared/released", "../shared/released") + f"tools/checked ../shared/released/{command}")


RELEASED = [released("released-data", f"check {OZONE}"), released("released-programs", f"program/run {OZONE} .")]

# These always run, one after the other, and the first failure ends the run.
REQUIRED = [
    Step("formatting", "cargo fmt --all --check"),
    Step(
        "python",
        f"""python3 -B -m unittest discover --quiet --start-directory .ci
        {needs("command -v ruff >/dev/null", "ruff")}
        ruff format --no-cache --check {PYTHON_FILES}
        ruff check --no-cache {PYTHON_FILES}
        mypy --cache-dir "$CARGO_TARGET_DIR/mypy" --strict --scripts-are-modules {TYPED_PYTHON}""",
    ),
    tests("harness", "harness", "bench", options="-n 2"),
    Step("licenses", needs("command -v cargo-deny >/dev/null", "cargo-deny") + "cargo-deny --locked check licenses sources"),
    Step("advisories", needs("timeout 60 cargo-deny fetch db 2>/dev/null", "the advisory database") + "cargo-deny --locked check advisories"),
    Step("clippy", "cargo clippy --release --locked --workspace --all-targets -- -D warnings"),
    Step("build", "cargo build --release --locked --bins"),
    Step("build-tests", "cargo test --release --locked --no-run"),
    Step("tests", "cargo test --release --locked --no-fail-fast"),
    *RELEASED,
]

BLOCK_LAYER = ("crates/hdds", "crates/support/ozone-db")
RAFT = ("crates/raft/",)
NAMESPACE = ("crates/om", "crates/ozone-client")
WIRE = (*NAMESPACE, "crates/hadoop/hadoop-rpc", "crates/hdds/datanode", "crates/raft/ratis/", "proto/", "golden/transcripts")
COMMANDS = ("crates/ozone/", "crates/commands/ozone-", "crates/ozone-client", "golden/transcripts")
SECURITY = ("crates/hadoop/", "crates/hdds/hdds-security", "crates/support/ozone-transport", "crates/s3/s3-authz")
TORTURE = (*BLOCK_LAYER, *RAFT, "crates/testing/torture")
HDFS = (*NAMESPACE, "crates/gateways/hdfs-gateway")
RECOVERY = (*NAMESPACE, "crates/hdds/scm", "crates/commands/backup", "crates/commands/fsck", "crates/commands/ozone-repair")

CLIENTS = [
    f"interop/test_{name}.py"
    for name in ("transcripts", "keys", "service_ids", "restarts", "own_commands", "freon", "debug_tools", "http_endpoints", "checksums")
]
FAULTS = "torture/test_faults.py::test_random_faults_lose_no_data"
LINEARIZABILITY = "torture/test_linearizability.py::test_the_namespace_is_linearizable"

# In the order of their importance, each with its seconds on two busy cores and the cores that it uses.
SUITES: list[Step] = [
    tests("java-clients", *CLIENTS, options="-k 'not [ours'", seconds=750, cores=1.5, covers=WIRE),
    tests("torture", f"{FAULTS}[single]", seconds=110, cores=1, covers=TORTURE),
    tests("s3", "s3", without=("s3/test_crowd.py",), seconds=520, cores=1, covers=("crates/s3/", *NAMESPACE)),
    tests("torture-ha", f"{FAULTS}[replicated]", seed=2, seconds=130, cores=1, covers=TORTURE),
    # Alone: its tokens live for 10 s, which a JVM without a core of its own can exceed.
    tests("secure", "interop/test_key_authentication.py", "interop/test_kerberos.py", seconds=260, cores=2, covers=SECURITY),
    tests(
        "contract",
        "contract/test_file_systems.py::test_contract_tests_pass",
        "contract/test_dfs_commands.py",
        seconds=110,
        cores=1.5,
        covers=NAMESPACE,
    ),
    tests("hdfs", "hdfs", seconds=180, cores=1.5, covers=HDFS),
    tests("hdfs-cases", "hdfs_comparison/test_scenarios.py::test_scenarios_end_as_on_hdfs[standalone]", seconds=120, cores=1.5, covers=HDFS),
    tests(
        "block-volumes",
        "nbd",
        without=("nbd/test_guest.py",),
        options="-n 2",
        seconds=180,
        cores=1,
        covers=("crates/gateways/nbd", "crates/gateways/block-volume"),
    ),
    tests(
        "console",
        "console",
        without=("console/test_browser.py::test_keycloak",),
        seconds=360,
        cores=1,
        covers=("crates/gateways/recon", "crates/commands/cluster-status"),
    ),
    tests("our-client", *CLIENTS, options="-k [ours", seconds=160, cores=0.5, covers=COMMANDS),
    tests("linearizability", LINEARIZABILITY, seconds=45, cores=1, covers=(*NAMESPACE, *RAFT)),
    tests(
        "recovery",
        "faults/test_recovery.py::test_two_lost_oms_are_recovered_from_the_survivor",
        "faults/test_recovery.py::test_all_lost_scms_are_restored_from_a_backup",
        seconds=60,
        cores=0.5,
        covers=RECOVERY,
    ),
    tests(
        "restores",
        "faults/test_restore_model.py::test_every_promised_key_is_restored[backups]",
        "faults/test_restores.py",
        options="-n 2",
        seconds=180,
        cores=1,
        covers=RECOVERY,
    ),
    tests(
        "archive",
        "faults/test_archive.py::test_a_point_in_time_restore_undoes_a_mass_deletion",
        "faults/test_archive.py::test_a_rebuild_rejects_wrong_input_and_can_be_repeated",
        "faults/test_archive.py::test_the_archive_continues_across_restarts",
        seconds=150,
        cores=0.5,
        covers=RECOVERY,
    ),
    tests(
        "separate-daemons",
        *(f"interop/test_transcripts.py::test_commands_match[java-{name}]" for name in ("volume", "bucket", "key")),
        "interop/test_restarts.py::test_keys_survive_a_stop_and_a_crash_of_the_cluster[java]",
        options="--separate",
        seconds=240,
        cores=1.5,
        covers=("crates/ozone/", "crates/support/ozone-daemon"),
    ),
    tests("deploy", "deploy", without=("deploy/test_packages.py",), seconds=330, cores=0.5, covers=("deploy/", "README.md", "docs/quick-start.md")),
    Step("package", f"tools/package archive --binary {OZONE}", 20, 0.5, ("deploy/", "tools/package")),
]


def turns_at(commit: str, turns: list[Step]) -> list[Step]:
    """They depend only on the content of crates/, so that neither a rebase nor a correction of a suite changes them."""
    if not (tree := git("rev-parse", "--quiet", "--verify", f"{commit}:crates")):
        sys.exit(f"ci: no such commit: {commit}")
    return turns_of(tree, turns)


def exit_code(results: list[Result], is_requested: bool) -> int:
    """A run within the time limit is partial by design. One with --all or with names passes only if nothing was skipped."""
    if any(result.is_failure for result in results):
        return 1
    return UNAVAILABLE if is_requested and any(result.verdict != "passed" for result in results) else 0


def report(results: list[Result], seconds: float) -> None:
    print("\n=== summary")
    for result in results:
        print(f"{result.seconds:6.0f} s  {result.verdict:12}{result.step.name}")
    print(f"{seconds:6.0f} s  in total")
    for result in results:
        if result.verdict == "left out":
            print(f"ci: LEFT OUT for lack of time: {result.step.name}; run `.ci/run {shlex.quote(result.step.name)}`")
        elif result.verdict == "incomplete":
            print(f"ci: LEFT OUT wholly or in part: {result.step.name}; a tool or a download is not available, see its output")
        elif result.is_failure:
            print(f"ci: {result.verdict.upper()}: {result.step.name}")
    free_gb = shutil.disk_usage(tempfile.gettempdir()).free / 1e9
    if free_gb < FREE_GB_MIN and any(result.is_failure for result in results):
        print(f"ci: {tempfile.gettempdir()} has only {free_gb:.1f} GB free, which can fail the suites. Failed runs leave ozonide-* there.")
    if any(result.step in RELEASED and result.verdict == "incomplete" for result in results):
        print("ci: WARNING: COMPATIBILITY WITH RELEASED DATA AND PROGRAMS WAS NOT CHECKED: it needs ../shared/released. Do not release this commit.")


def main() -> int:
    parser = argparse.ArgumentParser(prog=".ci/run")
    parser.add_argument("names", nargs="*", metavar="NAME", help="only these steps; suites imply `build`")
    parser.add_argument("--all", action="store_true", help="leave out nothing, however long it takes")
    parser.add_argument("--list", action="store_true", help="print the names of the steps")
    parser.add_argument("--turns", nargs="?", const="HEAD", metavar="COMMIT", help="print the turns of a commit; default: HEAD")
    options = parser.parse_args()
    turns = all_turns(collect(), [*REQUIRED, *SUITES])
    names = [step.name for step in (*REQUIRED, *SUITES, *turns, *ON_REQUEST)]
    if options.turns:
        for step in turns_at(options.turns, turns):
            print(f"{step.seconds:4} s  {step.command.splitlines()[-1]}")
        return 0
    if options.list:
        print("\n".join(names))
        return 0
    if unknown := set(options.names) - set(names):
        parser.error(f"no such step: {', '.join(sorted(unknown))}; see --list")
    last_passed = LastPassed(Path(os.environ["CARGO_TARGET_DIR"]) / "last-passed.json")
    suites, is_requested = last_passed.order(SUITES), bool(options.all or options.names)
    if is_requested:
        suites = [step for step in (*suites, *turns, *ON_REQUEST) if step.name in (options.names or names)]
    else:
        # One turn precedes the suites, which would use up the time of a slow machine.
        turns = turns_at("HEAD", turns)
        suites = turns[:1] + suites + turns[1:]
    required = [step for step in REQUIRED if step.name in (options.names or names) or step.name == "build" and suites]
    budget, deadline = (float("inf"), float("inf")) if is_requested else (BUDGET_SECONDS, DEADLINE_SECONDS)

    signal.signal(signal.SIGTERM, lambda number, _frame: sys.exit(128 + number))
    host, cores = Host(float(os.environ["OZONIDE_CI_STARTED"])), len(os.sched_getaffinity(0))
    results = [Result(Step("tools", ""), "passed", host.now())]
    for step in required:
        results += Scheduler(host, cores, deadline=deadline).run([step])
        if results[-1].is_failure:
            break
    else:
        results += Scheduler(host, cores, budget, deadline).run(suites)
    report(results, host.now())
    last_passed.record([result for result in results if result.step in SUITES], git("rev-parse", "HEAD"), host.started)
    return exit_code(results, is_requested)


if __name__ == "__main__":
    sys.exit(main())
