"""The steps of `.ci/run`, which starts this program after it has installed the tools."""

import argparse
import os
import shutil
import signal
import sys
import tempfile
from pathlib import Path

from history import LastPassed, git
from scheduler import UNAVAILABLE, Host, Result, Scheduler, Step, needs
from turns import ON_REQUEST, TURNS, turns_of

# No suite is started that is expected to end after BUDGET. Whatever still runs at DEADLINE is stopped, and fails the run.
BUDGET_SECONDS = 70 * 60
DEADLINE_SECONDS = 87 * 60
# With less, the suites' datanodes soon report that they are out of space.
FREE_GB_MIN = 15

OZONE = '"$CARGO_TARGET_DIR/release/ozone"'
PYTHON_PROGRAMS = "git grep -lE '^#!.*python' --"
PYTHON_FILES = f"$(git ls-files '*.py'; {PYTHON_PROGRAMS} ':!*.py')"
TYPED_PYTHON = "tools/package tools/check .ci/steps.py .ci/scheduler.py .ci/history.py .ci/turns.py tests/interop/suite.py"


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
        for program in $({PYTHON_PROGRAMS} tests ':!*.py'); do "$program" --help >/dev/null; done
        {needs("command -v ruff >/dev/null", "ruff")}
        ruff format --no-cache --check {PYTHON_FILES}
        ruff check --no-cache {PYTHON_FILES}
        mypy --cache-dir "$CARGO_TARGET_DIR/mypy" --strict --scripts-are-modules {TYPED_PYTHON}""",
    ),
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
WIRE = (*NAMESPACE, "crates/hadoop/hadoop-rpc", "crates/hdds/datanode", "crates/raft/ratis/", "proto/", "golden/transcripts", "tests/interop")
COMMANDS = (
    "crates/ozone/",
    "crates/commands/ozone-fs",
    "crates/commands/ozone-admin",
    "crates/commands/ozone-cli",
    "crates/ozone-client",
    "golden/transcripts",
)
SECURITY = ("crates/hadoop/", "crates/hdds/hdds-security", "crates/support/ozone-transport", "crates/s3/s3-authz", "tests/interop/secure")
TORTURE = (*BLOCK_LAYER, *RAFT, "crates/testing/torture", "tests/torture")

# In the order of their importance, each with its seconds on two busy cores and the cores that it uses.
SUITES = [
    Step("java-clients", "tests/interop/run", 750, 1.5, WIRE),
    Step("torture", "tests/torture/run --seconds 50 --seed 1 --first 'pipeline without power'", 110, 1, TORTURE),
    Step("s3", "tests/s3/run", 520, 1, ("crates/s3/", *NAMESPACE, "tests/s3")),
    Step(
        "torture-ha",
        "tests/torture/run --seconds 70 --seed 2 --om 3 --scm 3 --first 'power cut of all' 'packing changed at a restart'",
        130,
        1,
        TORTURE,
    ),
    # Alone: its tokens live for 10 s, which a JVM without a core of its own can exceed.
    Step("secure", "tests/interop/secure", 260, 2, SECURITY),
    Step("contract", "tests/contract/run", 110, 1.5, (*NAMESPACE, "tests/contract")),
    Step("hdfs", "tests/hdfs/run", 180, 1.5, (*NAMESPACE, "crates/gateways/hdfs-gateway", "tests/hdfs")),
    Step("hdfs-cases", "tests/hdfs-comparison/cases", 120, 1.5, (*NAMESPACE, "crates/gateways/hdfs-gateway", "tests/hdfs-comparison")),
    Step("block-volumes", "tests/nbd/run --jobs 2", 180, 1, ("crates/gateways/nbd", "crates/gateways/block-volume", "tests/nbd")),
    Step("console", "tests/console/run", 360, 1, ("crates/gateways/recon", "crates/commands/cluster-status", "tests/console")),
    Step("our-client", "tests/interop/run --client ours", 160, 0.5, COMMANDS),
    Step("linearizability", "tests/torture/linear --seconds 10 --seed 1", 20, 1, (*NAMESPACE, *RAFT)),
    Step("linearizability-ha", "tests/torture/linear --seconds 15 --seed 1 --om 3", 25, 1, (*NAMESPACE, *RAFT)),
    Step(
        "recovery",
        "tests/faults/recovery --seed 1 two-oms-lost all-scms-lost",
        60,
        0.5,
        ("crates/commands/backup", "crates/commands/ozone-repair", "tests/faults"),
    ),
    Step(
        "restores",
        "tests/faults/restores --seed 1 --jobs 2",
        180,
        1,
        (*NAMESPACE, "crates/commands/backup", "crates/commands/fsck", "crates/hdds/scm", "tests/faults"),
    ),
    Step(
        "archive",
        "tests/faults/archive --seed 1 mass-deletion rejections restarts",
        150,
        0.5,
        (*NAMESPACE, "crates/hdds/scm", "crates/commands/ozone-repair"),
    ),
    Step(
        "separate-daemons",
        "tests/interop/run --separate volume bucket key restart daemons",
        240,
        1.5,
        ("crates/ozone/", "crates/support/ozone-daemon"),
    ),
    Step("deploy", "tests/deploy/run", 330, 0.5, ("deploy/", "README.md", "docs/quick-start.md", "tests/deploy")),
    Step("package", f"tools/package archive --binary {OZONE}", 20, 0.5, ("deploy/", "tools/package")),
]
STEPS = [*REQUIRED, *SUITES, *TURNS, *ON_REQUEST]


def turns_at(commit: str) -> list[Step]:
    """They depend only on the content of crates/, so that neither a rebase nor a correction of a suite changes them."""
    if not (tree := git("rev-parse", "--quiet", "--verify", f"{commit}:crates")):
        sys.exit(f"ci: no such commit: {commit}")
    return turns_of(tree)


def exit_code(results: list[Result], is_requested: bool) -> int:
    """A run within the time limit is partial by design. One with --all or with names passes only if nothing was skipped."""
    if any(result.is_failure for result in results):
        return 1
    return UNAVAILABLE if is_requested and any(result.verdict != "passed" for result in results) else 0


def report(results: list[Result], seconds: float) -> None:
    print("\n=== summary")
    for result in results:
        print(f"{result.step.name:42}{result.seconds:6.0f} s  {result.verdict}")
    print(f"{'total':42}{seconds:6.0f} s")
    for result in results:
        if result.verdict == "left out":
            print(f"ci: LEFT OUT for lack of time: {result.step.name}; run `.ci/run {result.step.name}`")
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
    names = [step.name for step in STEPS]
    if options.turns:
        for step in turns_at(options.turns):
            print(f"{step.name:42}{step.seconds:4} s  {step.command.splitlines()[-1]}")
        return 0
    if options.list:
        print("\n".join(names))
        return 0
    if unknown := set(options.names) - set(names):
        parser.error(f"no such step: {', '.join(sorted(unknown))}; see --list")
    last_passed = LastPassed(Path(os.environ["CARGO_TARGET_DIR"]) / "last-passed.json")
    suites, is_requested = last_passed.order(SUITES), bool(options.all or options.names)
    if is_requested:
        suites = [step for step in suites + TURNS + ON_REQUEST if step.name in (options.names or names)]
    else:
        # One turn precedes the suites, which would use up the time of a slow machine.
        turns = turns_at("HEAD")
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
