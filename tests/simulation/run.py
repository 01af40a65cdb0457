"""What the features of one run share."""

import collections
import contextlib
import datetime
import pathlib
import random
import threading
import time
import traceback
from collections.abc import Callable, Collection, Iterator
from typing import TypeVar, cast

from tests.harness.process import Process
from tests.simulation import known
from tests.simulation.catalog import Feature
from tests.simulation.load import Load
from tests.simulation.oracle.latency import RECOVERY_SECONDS, UNDISTURBED_SECONDS_MAX, Disturbance, Kind, Latency, Limit
from tests.simulation.outcomes import Failed, Inapplicable, Violation
from tests.simulation.plan import Plan
from tests.simulation.site import Site, kind

F = TypeVar("F", bound=Feature)
# What a datanode logs once it has reached SCM, how often its log is read for that, and for how long.
SERVING, SERVING_POLL_SECONDS, SERVING_SECONDS_MAX = b"is serving requests", 0.02, 20
# The last reply of a killed daemon reaches its client within this time, even through a gateway.
LAST_REPLY_SECONDS = 0.1


class Run:
    def __init__(self, plan: Plan, site: Site, programs: dict[str, pathlib.Path], tolerates_known: bool) -> None:
        self.plan, self.site, self.programs = plan, site, programs
        self.features: dict[str, Feature] = {}
        self.latency = Latency()
        self.faulty_machines: set[str] = set()
        # The OM and the SCM that were the leaders in the last status report.
        self.leaders: list[str] = []
        self.loads: list[Load] = []
        site.on_start = self.meet_start
        # The daemons that do not work, each with the time from which `status` must name it.
        self.impaired: dict[str, float] = {}
        # The bytes that may stay on each disk after `Feature.delete_all`, such as those of locked objects.
        self.kept_bytes = 0
        self.roll_backs = 0
        # Whether keys may be converted, whose old blocks stay for a grace period.
        self.converts = any(step.action.endswith(".convert") for step in plan.steps) or "erasure-coding" in plan.features
        self.threads: list[threading.Thread] = []
        self.steps_have_ended = threading.Event()
        # The first violation, which ends the run.
        self.violation: Violation | None = None
        self.has_ended = threading.Event()
        self.known_cases: collections.Counter[str] = collections.Counter()
        self._tolerates_known = tolerates_known

    def log(self, text: str) -> None:
        """Prints a line whose timestamp can be compared with those in the daemons' logs."""
        print(f"{datetime.datetime.now(datetime.UTC):%H:%M:%S.%f} [{threading.current_thread().name}] {text}")

    def feature(self, kind: type[F]) -> F:
        """The run's instance of a feature. The caller must list that feature in its `NEEDS`."""
        return cast(F, self.features[kind.NAME])

    def has_twin(self, gateway: str, down: Collection[str] = ()) -> bool:
        """Whether another gateway of its kind serves, apart from those that are `down`. For `status`, its failure then is no outage."""
        others = [name for name in self.site.gateways if name != gateway and name not in down]
        return kind(gateway) in map(kind, others) or (kind(gateway) == "s3g" and "embedded-s3" in self.features)

    def report(self, violation: Violation) -> None:
        """Ends the run with a violation, unless the violation is a known case."""
        if self._tolerates_known and (case := known.case_of(violation)):
            self.known_cases[case] += 1
            self.log(f"known case: {case}: {violation}")
        elif not self.violation:
            self.log(f"VIOLATION {violation}")
            self.violation = violation
            self.has_ended.set()

    def attempt(self, work: Callable[[], object]) -> str:
        """Runs `work`, and returns its outcome: "succeeded", "failed" or "inapplicable"."""
        try:
            work()
        except Inapplicable:
            return "inapplicable"
        except Failed as failure:
            self.log(f"failed: {failure}")
        except Violation as violation:
            self.report(violation)
        except Exception as error:
            self.report(Violation(f"unexpected {type(error).__name__}", traceback.format_exc(limit=-4)))
        else:
            return "succeeded"
        return "failed"

    def spawn(self, name: str, work: Callable[[], object]) -> threading.Thread:
        """Runs `work` in a new thread, for which the final checks wait."""
        thread = threading.Thread(target=self.attempt, args=[work], name=name, daemon=True)
        thread.start()
        self.threads.append(thread)
        return thread

    def repeat(self, name: str, mean_seconds: float, work: Callable[[random.Random], object]) -> None:
        """Calls `work` in a new thread, on average every `mean_seconds`, until the steps have ended."""
        choice = random.Random(f"{self.plan.schedule} {name}")

        def loop() -> None:
            while not self.steps_have_ended.wait(choice.uniform(0, 2 * mean_seconds)):
                self.attempt(lambda: work(choice))

        self.spawn(name, loop)

    def load(self, name: str, mean_seconds: float, work: Callable[[random.Random], object]) -> None:
        """Works like `repeat`, and adds bursts of calls when a disturbance begins or ends and when a daemon starts."""
        self.loads.append(Load(self, name, mean_seconds, work))

    def burst(self) -> None:
        for load in () if self.steps_have_ended.is_set() else self.loads:
            load.burst()

    def meet_start(self, name: str, process: Process) -> None:
        def burst_when_serving() -> None:
            end = time.monotonic() + SERVING_SECONDS_MAX
            with process.log.open("rb") as log:
                log.seek(process.log_start)
                while SERVING not in log.read() and time.monotonic() < end:
                    time.sleep(SERVING_POLL_SECONDS)
            self.burst()

        if self.loads and name in self.site.datanodes:
            self.spawn(f"start of {name}", burst_when_serving)
        else:
            self.burst()

    @contextlib.contextmanager
    def request(self, what: str, seconds: Limit = UNDISTURBED_SECONDS_MAX, writes: int = 1) -> Iterator[float]:
        """Judges the block as one request: its latency, and whether it may raise `Failed`.

        Yields the time at which the request began. `seconds` is its time limit without a fault."""
        began, failure = time.monotonic(), None
        try:
            yield began
        except Failed as error:
            failure = error
        try:
            self.latency.judge(what, began, seconds, failure, writes)
        except Violation as violation:
            self.report(violation)
        if failure:
            raise failure

    def ozone(self, *words: object, seconds: float = UNDISTURBED_SECONDS_MAX, user: str | None = None, input: bytes = b"", writes: int = 1) -> bytes:
        """Runs a command as a request that has to succeed. For a command that may be refused, use `request` and `site.command`."""
        what = " ".join(map(str, ["ozone", *words]))
        self.log(what)
        with self.request(what, seconds, writes):
            done = self.site.command(*words, user=user, input=input)
            if done.returncode:
                raise Failed(f"exit code {done.returncode}: {(done.stderr or done.stdout).decode(errors='replace').strip()[-500:]}")
        return done.stdout

    @contextlib.contextmanager
    def disturbance(
        self, what: str, stall: float, machines: Collection[str] = (), recovery: float = RECOVERY_SECONDS, kind: Kind = "procedure"
    ) -> Iterator[Disturbance]:
        """Declares the block as a disturbance, with the delay that the manual allows it to cause for clients."""
        self.latency.disturbances.append(disturbance := Disturbance(what, stall, machines, recovery, kind=kind))
        self.log(f"begin: {what}")
        self.burst()
        for feature in self.features.values():
            feature.meet_disturbance()
        try:
            yield disturbance
        finally:
            disturbance.ended = time.monotonic()
            self.log(f"end: {what}")
            self.burst()

    def await_recovery(self) -> None:
        """Waits until no disturbance may have an effect."""
        while self.latency.since(time.monotonic()):
            time.sleep(1)

    @contextlib.contextmanager
    def within_one_history(self) -> Iterator[None]:
        """Wraps requests that build on each other. If a restore comes between them, the block raises `Failed`, whatever it has seen."""
        before = self.roll_backs
        try:
            yield
        except Violation:
            if self.roll_backs == before:
                raise
        if self.roll_backs != before:
            raise Failed("a restore may have undone the earlier requests")

    def roll_back(self, since: float) -> None:
        """Tells all features of a restore. A procedure calls this when the old OMs are gone, and before the restored ones serve."""
        time.sleep(LAST_REPLY_SECONDS)
        self.roll_backs += 1
        for feature in self.features.values():
            feature.roll_back(since)
