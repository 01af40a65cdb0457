"""Tries seeds on the real cluster in virtual time, shrinks a failure, and prints how to replay it.

Exit code: 0 if every run was clean, 1 if not, and 69 if this machine cannot run the simulation.
"""

import argparse
import collections
import concurrent.futures
import dataclasses
import itertools
import math
import os
import pathlib
import random
import shlex
import shutil
import sys
import tempfile
import time
from collections.abc import Iterator

from tests.harness.prerequisites import TARGET, UNAVAILABLE, Unavailable
from tests.lockstep import launch
from tests.simulation import catalog
from tests.simulation.layouts import LAYOUTS
from tests.simulation.plan import REAL_TIME, STEPS, Plan, Scope, generate
from tests.simulation.shrink import shrink
from tests.simulation.trial import Trials, Verdict, programs_beside

# An action that has not succeeded once in this many attempts tests nothing, so the search fails.
FUTILE_ATTEMPTS_MAX = 50
# Where each of `Feature.PROGRAMS` comes from.
SOURCES = {"previous": "--previous", "client": "simulation-client beside --ozone"}


def feature_names(text: str) -> list[str]:
    names = text.replace(",", " ").split()
    if unknown := set(names) - catalog.features().keys():
        raise argparse.ArgumentTypeError(f"no such feature: {', '.join(sorted(unknown))}; there are {', '.join(catalog.features())}")
    return names


def plan_file(text: str) -> Plan:
    try:
        return Plan.load(pathlib.Path(text))
    except (OSError, ValueError, TypeError, KeyError) as error:
        raise argparse.ArgumentTypeError(f"{text} is not a plan: {error}") from None


def program(text: str) -> pathlib.Path:
    if not (os.path.isfile(text) and os.access(text, os.X_OK)):
        raise argparse.ArgumentTypeError(f"{text} is not a program; `cargo build --release` builds the default one")
    return pathlib.Path(text).resolve()


def natural(text: str) -> int:
    if not text.isdecimal() or int(text) >= 1 << 63:
        raise argparse.ArgumentTypeError(f"{text} is not a whole number from 0 to 2^63 - 1")
    return int(text)


def count(text: str) -> int:
    if not natural(text):
        raise argparse.ArgumentTypeError(f"{text} is not positive")
    return int(text)


def minutes(text: str) -> float:
    if not float(text) >= 0:
        raise argparse.ArgumentTypeError(f"{text} is not a duration")
    return float(text)


def parser() -> argparse.ArgumentParser:
    features = f"Features: {', '.join(catalog.features())}."
    made = argparse.ArgumentParser("tests/simulation/search", description=__doc__, epilog=features, allow_abbrev=False)
    add = made.add_argument
    add("--ozone", type=program, default=str(TARGET / "release/ozone"), metavar="PROGRAM", help="default: the release build")
    add("--previous", type=program, default=os.environ.get("OZONIDE_PREVIOUS") or None, metavar="PROGRAM", help="the last release, for upgrades")
    add("--seed", type=natural, metavar="N", help="the first seed; default: random")
    add("--runs", type=count, metavar="N", help="default: 1, or as many as fit into --minutes")
    add("--minutes", type=minutes, help="begin no run after this time")
    add("--jobs", type=count, default=len(os.sched_getaffinity(0)), metavar="N", help="runs at a time; default: one for each core")
    add("--replay", type=plan_file, metavar="FILE", help="run this plan; further runs try it under other schedules")
    add("--twice", action="store_true", help="repeat each run, and fail unless schedule, traffic and logs are equal")
    add("--layout", choices=LAYOUTS, action="append", help="default: any")
    add("--with", type=feature_names, action="extend", default=[], dest="required", metavar="FEATURES", help="every plan has these")
    add("--without", type=feature_names, action="extend", default=[], metavar="FEATURES", help="no plan has these")
    add("--only", type=feature_names, action="extend", metavar="FEATURES", help="every plan has these, what they need, and no others")
    add("--focus", choices=catalog.TOPICS, help="every plan has as many features of this topic as can be combined, and no other clients")
    add("--steps", type=natural, default=STEPS, metavar="N", help=f"of each plan; default: {STEPS}")
    add("--strict", action="store_true", help="also fail for the cases of known.py")
    add("--keep-going", action="store_true", help="go on after a failure")
    add("--shrink-minutes", type=minutes, metavar="MINUTES", help="for the first failure; default: 5 with --minutes, else 0")
    add("--afterwards", default="", metavar="COMMAND", help="a shell command that inspects the cluster after the verdict, into steps.txt")
    add("--keep", action="store_true", help="also keep the logs of clean runs")
    add("--results", type=pathlib.Path, metavar="DIRECTORY", help="default: a new temporary one")
    return made


def check_options(given: argparse.Namespace) -> None:
    """Rejects conflicting options, because a search that silently ignored one would not test what the user asked for."""
    drawing = {"--layout": given.layout, "--with": given.required, "--without": given.without, "--only": given.only, "--steps": given.steps != STEPS}
    if given.replay and (ignored := [option for option, value in (drawing | {"--focus": given.focus}).items() if value]):
        raise ValueError(f"--replay draws no plan, so it takes no {' or '.join(ignored)}")
    if given.focus and given.only is not None:
        raise ValueError("--only leaves --focus nothing to add")
    features, known = given.replay.features if given.replay else catalog.with_needs(given.required + (given.only or [])), catalog.features()
    if needed := sorted(set(features) & set(given.without)):
        raise ValueError(f"{', '.join(needed)} cannot be left out: the required features include or need it")
    for name, other in itertools.product([] if given.replay else features, repeat=2):
        if known[name].excludes(known[other]):
            raise ValueError(f"{name} cannot be combined with {other}")
    if given.twice and REAL_TIME in features:
        raise ValueError(f"--twice has nothing to compare: a run with {REAL_TIME} does not replay")


class Search:
    def __init__(self, given: argparse.Namespace) -> None:
        self.given = given
        self.trials = Trials(programs_beside(given.ozone, given.previous), given.strict, given.afterwards)
        self.results = given.results or pathlib.Path(tempfile.mkdtemp(prefix="ozonide-simulation-"))
        self.began = time.monotonic()
        self.verdicts: list[Verdict] = []
        self.failures: list[tuple[Plan, Verdict]] = []
        self.is_interrupted = False
        first = given.seed if given.seed is not None else given.replay.schedule if given.replay else random.randrange(10**9)
        self.seeds: Iterator[int] = itertools.islice(itertools.count(first), given.runs or (None if given.minutes else 1))

    def plan(self, seed: int) -> Plan:
        given = self.given
        excluded = given.without if given.only is None else catalog.features()
        required, focus = given.required + (given.only or []), catalog.TOPICS.get(given.focus, ())
        scope = Scope(self.trials.programs, given.layout or list(LAYOUTS), required, excluded, given.steps, focus)
        plan = dataclasses.replace(given.replay, schedule=seed) if given.replay else generate(seed, scope)
        if missing := {it for name in plan.features for it in catalog.features()[name].PROGRAMS} - self.trials.programs.keys():
            raise ValueError(f"the plan needs {' and '.join(SOURCES[it] for it in sorted(missing))}")
        return plan

    def name_missing_features(self) -> None:
        for program in sorted(SOURCES.keys() - self.trials.programs.keys()):
            names = [name for name in catalog.features() if any(program in catalog.features()[it].PROGRAMS for it in catalog.with_needs([name]))]
            print(f"without {SOURCES[program]}, no plan has {', '.join(names)}", flush=True)

    def run(self) -> None:
        with concurrent.futures.ThreadPoolExecutor(jobs := self.given.jobs) as pool:
            try:
                for worker in [pool.submit(self.work) for _ in range(jobs)]:
                    worker.result()
            finally:
                self.is_interrupted = True

    def work(self) -> None:
        for seed in self.seeds:
            is_over = time.monotonic() - self.began > 60 * (self.given.minutes or math.inf)
            if is_over or self.is_interrupted or self.failures and not self.given.keep_going:
                return
            self.try_plan(self.plan(seed))

    def try_plan(self, plan: Plan) -> None:
        directory, began = self.results / str(plan.schedule), time.monotonic()
        verdict = self.trials.run(plan, directory)
        if self.given.twice and (again := self.trials.run(plan, directory / "again")).digests != verdict.digests:
            verdict = dataclasses.replace(verdict, rule="the replay differs", details=f"{verdict.digests} and {again.digests}")
        if self.is_interrupted:
            return
        self.verdicts.append(verdict)
        lines = [f"seed {plan.schedule}: {verdict.rule or 'clean'} ({verdict.seconds:.0f} s in {time.monotonic() - began:.0f}; {plan.describe()})"]
        if verdict.rule:
            self.failures.append((plan, verdict))
            lines += [*verdict.details.splitlines(), self.replay_command(directory)]
        elif self.given.keep or self.given.afterwards:
            lines.append(f"kept {directory}")
        else:
            shutil.rmtree(directory)
        print("\n    ".join(lines), flush=True)

    def replay_command(self, directory: pathlib.Path) -> str:
        options = [f"--{name}={path}" for name, path in self.trials.programs.items() if name != "client"] + ["--strict"] * self.given.strict
        options += ["--twice"] * self.given.twice
        return shlex.join(["tests/simulation/search", *options, f"--replay={directory / 'plan.json'}"])

    def shrink(self, plan: Plan, verdict: Verdict, minutes: float) -> None:
        end, directory = time.monotonic() + 60 * minutes, self.results / str(plan.schedule)

        def fails(shorter: Plan) -> bool:
            if time.monotonic() > end or self.trials.run(shorter, directory / "attempt").rule != verdict.rule:
                return False
            shutil.rmtree(directory / "shrunk", ignore_errors=True)
            (directory / "attempt").rename(directory / "shrunk")
            return True

        print(f"shrinking seed {plan.schedule} for up to {minutes:g} minutes", flush=True)
        shortest = shrink(plan, fails)
        shutil.rmtree(directory / "attempt", ignore_errors=True)
        print(f"    {shortest.describe()}\n    {self.replay_command(directory if shortest == plan else directory / 'shrunk')}")

    def summarize(self) -> bool:
        """Returns whether the search was clean."""
        outcomes: dict[str, collections.Counter[str]] = collections.defaultdict(collections.Counter)
        cases: collections.Counter[str] = collections.Counter()
        for verdict in self.verdicts:
            cases.update(verdict.known_cases.keys())
            for action, counts in verdict.outcomes.items():
                outcomes[action].update(counts)
        futile = [action for action, counts in sorted(outcomes.items()) if not counts["succeeded"] and counts.total() >= FUTILE_ATTEMPTS_MAX]
        for action in futile:
            print(f"{action} has never succeeded: {dict(outcomes[action])}")
        for case, count in cases.most_common():
            print(f"known case in {count} runs: {case}")
        virtual, real = sum(verdict.seconds for verdict in self.verdicts), time.monotonic() - self.began
        print(f"{len(self.failures)} of {len(self.verdicts)} runs failed; {virtual / 60:.0f} virtual minutes in {real / 60:.1f}")
        return not self.failures and not futile


def main() -> int:
    given = parser().parse_args()
    search = Search(given)
    try:
        check_options(given)
        launch.library()
        if not given.replay and given.only is None:
            search.name_missing_features()
        search.run()
        is_clean = search.summarize()
        shrink_minutes = given.shrink_minutes if given.shrink_minutes is not None else 5 if given.minutes else 0
        if search.failures and shrink_minutes:
            search.shrink(*search.failures[0], shrink_minutes)
    except Unavailable as reason:
        print(reason, file=sys.stderr)
        return UNAVAILABLE
    except (ValueError, OSError) as error:
        parser().exit(2, f"{error}\n")
    except KeyboardInterrupt:
        search.summarize()
        return 130
    finally:
        if not given.results and not any(search.results.iterdir()):
            search.results.rmdir()
    return 0 if is_clean else 1


if __name__ == "__main__":
    sys.exit(main())
