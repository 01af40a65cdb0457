"""The command line of `.ci/run`, which starts this program after it has installed the tools."""

import argparse
import math
import os
import shutil
import signal
import sys
import tempfile
import time
from pathlib import Path

import gate
import long_run
import scheduler
from history import History, git
from scheduler import UNAVAILABLE, Result, Step

# The exit code of a long run in which nothing has failed, but steps are left (EX_TEMPFAIL).
UNFINISHED = 75
# With less free space, the datanodes of the suites soon report that they are out of space.
FREE_GB_MIN = 15
CORES = len(os.sched_getaffinity(0))


def row(result: Result) -> str:
    return f"{result.seconds:6.0f} s  {result.verdict:11}{result.step.name}"


def exit_code(results: list[Result], is_strict: bool) -> int:
    if any(result.is_failure for result in results):
        return 1
    return UNAVAILABLE if is_strict and any(result.verdict == "skipped" for result in results) else 0


def run_gate(checks: list[Step], suites: list[Step], logs: Path, is_strict: bool) -> int:
    started = float(os.environ.get("OZONIDE_CI_STARTED", time.time()))
    results = [Result(Step("tools", ""), "passed", time.time() - started)]

    def on_result(result: Result) -> None:
        results.append(result)
        if result.log:
            print(f"--- output of {result.step.name}\n{result.log.read_text(errors='replace')}", flush=True)

    for step in checks:
        scheduler.run([step], on_result)
        if results[-1].is_failure:
            break
    else:
        scheduler.run(suites, on_result, CORES, logs)
    print("\n=== summary", *map(row, results), f"{time.time() - started:6.0f} s  in total", sep="\n")
    for result in results:
        if result.verdict != "passed":
            print(f"ci: {result.verdict.upper()}: {result.step.name}; see {result.log or 'its output'}")
    return exit_code(results, is_strict)


def run_long(steps: list[Step], history: History, logs: Path, again: bool = False, until: float = math.inf) -> int:
    results: list[Result] = []

    def on_result(result: Result) -> None:
        results.append(result)
        history.record(result)
        print(row(result) + ("" if result.verdict == "passed" else f"; seed {result.step.seed}, see {result.log}"), flush=True)

    try:
        scheduler.run(history.plan(step for step in steps if again or not history.has_passed(step)), on_result, CORES, logs, until)
    finally:
        left = [step for step in steps if not history.has_passed(step)]
        skipped = {result.step.name for result in results if result.verdict == "skipped"}
        states = {step.name: "FAILED" if history[step].failed_seed else "SKIPPED" if step.name in skipped else "not run" for step in left}
        print("\n=== summary", *(f"{states[name]:9}{name}" for name in sorted(states, key=states.__getitem__, reverse=True)), sep="\n")
        print(f"ci: {len(left)} of {len(steps)} steps have not passed")
    return 1 if "FAILED" in states.values() else exit_code(results, is_strict=True) or (UNFINISHED if left else 0)


def main() -> int:
    parser = argparse.ArgumentParser(prog=".ci/run", description="Runs the gate or the long run; see docs/development/testing.md.")
    parser.add_argument("names", nargs="*", metavar="NAME", help="only these steps; with --long, the steps whose names begin so")
    parser.add_argument("--list", action="store_true", help="print the names of the steps")
    parser.add_argument("--strict", action="store_true", help=f"exit with {UNAVAILABLE} if a step skips, as with NAME and --long")
    parser.add_argument("--long", action="store_true", help="the long run: every test that has not yet passed on this commit")
    parser.add_argument("--again", action="store_true", help="with --long: also those that have passed, with new seeds")
    parser.add_argument("--minutes", type=float, default=math.inf, metavar="N", help="with --long: start no step after N minutes; 0 only reports")
    parser.add_argument("--since", default="HEAD", metavar="COMMIT", help="with --long: also count the passes on this commit and on later ones")
    options = parser.parse_args()
    if not options.long and (options.again or options.minutes != math.inf or options.since != "HEAD"):
        parser.error("--again, --minutes and --since need --long")
    if options.long and not git("merge-base", options.since, "HEAD"):
        parser.error(f"no such commit: {options.since}")

    steps = long_run.steps(long_run.collect()) if options.long else [*gate.CHECKS, *gate.SUITES]
    matches = str.startswith if options.long else str.__eq__
    if unknown := [name for name in options.names if not any(matches(step.name, name) for step in steps)]:
        parser.error(f"no such step: {', '.join(unknown)}; see --list and --long --list")
    steps = [step for step in steps if not options.names or any(matches(step.name, name) for name in options.names)]
    if options.list:
        print(*(step.name for step in steps), sep="\n")
        return 0

    for number in (signal.SIGHUP, signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda received, _frame: sys.exit(128 + received))
    cache = Path(os.environ["CARGO_TARGET_DIR"])
    (logs := cache / "logs").mkdir(exist_ok=True)
    if options.long:
        until = time.monotonic() + 60 * options.minutes
        code = run_gate([gate.BUILD], [], logs, is_strict=True) if options.minutes else 0
        code = code or run_long(steps, History(cache / "long-run.json", options.since), logs, options.again, until)
    else:
        suites = [step for step in gate.SUITES if step in steps]
        checks = [step for step in gate.CHECKS if step in steps or (step == gate.BUILD and suites)]
        code = run_gate(checks, suites, logs, options.strict or bool(options.names))
    if code == 1 and (free_gb := shutil.disk_usage(tempfile.gettempdir()).free / 1e9) < FREE_GB_MIN:
        print(f"ci: {tempfile.gettempdir()} has only {free_gb:.1f} GB free, which can fail the suites. Failed runs leave ozonide-* there.")
    return code


if __name__ == "__main__":
    sys.exit(main())
