"""What the test did to the cluster and what the clients saw, and whether the former explains the latter."""

import collections
import contextlib
import dataclasses
import math
import time
from collections.abc import Callable, Iterator

from tests.harness.archives import LOSS_SECONDS
from tests.harness.latency import RECOVERY_SECONDS, Starvation, service_seconds
from tests.harness.tables import table

S3, JAVA, HDFS, BLOCK, ADMIN = "S3", "ofs://", "hdfs://", "NBD", "admin"
READ, WRITE = "read", "write"
VIOLATIONS_SHOWN_MAX = 8
# The faults that drop a machine's packets.
SILENT_KINDS = ("silence", "power cut")


@dataclasses.dataclass
class Request:
    interface: str
    operation: str
    name: str
    size: int
    began: float
    ended: float = math.inf
    error: str = ""


@dataclasses.dataclass
class Event:
    """A fault, or a step of the operator. `delay` gives the seconds that it may add to a request, or `None` if that may wait for its end."""

    kind: str
    target: str
    delay: Callable[[Request], float | None]
    may_fail: tuple[str, ...]
    began: float
    ended: float = math.inf

    def overlaps(self, request: Request, seconds_after: float = 0) -> bool:
        return self.began <= request.ended and request.began <= self.ended + seconds_after


class Timeline:
    def __init__(self, starvation: Starvation) -> None:
        self.starvation = starvation
        self.began = time.monotonic()
        self.events: list[Event] = []
        self.requests: list[Request] = []
        self.violations: dict[str, list[str]] = collections.defaultdict(list)
        # The interval from the loss of all OMs until the start of the rebuilt one.
        self.loss = (math.inf, math.inf)

    def clock(self, moment: float) -> str:
        """Formats a moment as the daemons' logs do."""
        return time.strftime("%T", time.gmtime(time.time() - time.monotonic() + moment))

    def say(self, text: str) -> None:
        print(f"{self.clock(time.monotonic())} {text}", flush=True)

    def violate(self, rule: str, text: str) -> None:
        self.violations[rule].append(f"{self.clock(time.monotonic())} {text}")
        self.say(f"  VIOLATION, {rule}: {text}")

    def is_durable(self, acknowledged: float) -> bool:
        return not self.loss[0] - LOSS_SECONDS <= acknowledged <= self.loss[1] and acknowledged < math.inf

    @contextlib.contextmanager
    def event(self, kind: str, target: str, delay: Callable[[Request], float | None], may_fail: tuple[str, ...] = ()) -> Iterator[None]:
        """Records the block as an event, during which requests through the interfaces in `may_fail` may fail."""
        self.say(f"{kind}: {target}")
        self.events.append(event := Event(kind, target, delay, may_fail, time.monotonic()))
        yield
        event.ended = time.monotonic()

    @contextlib.contextmanager
    def request(self, interface: str, operation: str, name: str, size: int = 0) -> Iterator[Request]:
        request = Request(interface, operation, name, size, time.monotonic())
        try:
            yield request
        except RuntimeError as error:
            request.error = str(error)[:500]
            self.say(f"  {interface}: failed to {operation} {name}: {request.error}")
            raise
        finally:
            request.ended = time.monotonic()
            self.requests.append(request)

    def limit(self, request: Request, events: list[Event]) -> float:
        start, seconds = request.began, service_seconds(request.size)
        for event in events:
            if (delay := event.delay(request)) is None:
                start = max(start, event.ended + RECOVERY_SECONDS)
            else:
                seconds += delay
        return start - request.began + seconds

    def java_aftermath(self, event: Event) -> float:
        """The seconds for which Java's requests outlast an event. After a silence, they wait for TCP's next retransmission, and
        later ones queue behind them on the same connection."""
        if event.kind not in SILENT_KINDS:
            return RECOVERY_SECONDS
        stalled = (it.ended - event.ended for it in self.requests if it.interface == JAVA and event.overlaps(it))
        return max(RECOVERY_SECONDS, max(stalled, default=0))

    def judge(self, java_sleeps: list[tuple[float, float]]) -> None:
        """Reports each error and stall that no event explains.

        Commands have no time limit, because the manual gives none. Nor do requests before the first event, when the clients are still starting."""
        aftermaths = [(event, self.java_aftermath(event)) for event in self.events]
        for it in sorted(self.requests, key=lambda it: it.began - it.ended):
            events = [event for event, seconds in aftermaths if event.overlaps(it, seconds if it.interface == JAVA else RECOVERY_SECONDS)]
            during = ", ".join(f"{event.kind} of {event.target}" for event in events) or "no event"
            what = f"{self.clock(it.began)} {it.operation} of {it.name} ({during})"
            if it.error and not any(event.overlaps(it) and it.interface in event.may_fail for event in events):
                self.violations[f"unexplained error of {it.interface}"].append(f"{what}: {it.error}")
            limit, discount = self.limit(it, events), self.starvation.discount(it.began, it.ended)
            if it.interface == JAVA and it.ended - it.began > limit:
                discount += sum(max(0, min(ended, it.ended) - max(began, it.began)) for began, ended in java_sleeps)
            if it.interface != ADMIN and self.events and it.ended > self.events[0].began and it.ended - it.began > limit + discount:
                took = (
                    f"took {it.ended - it.began:.1f} s; the limit is {limit:.1f} s, and {discount:.1f} s for this machine's delays and Java's sleeps"
                )
                self.violations[f"stall of {it.interface}"].append(f"{what} {took}")

    def summary(self) -> str:
        def cells(requests: list[Request]) -> Iterator[str]:
            for interface in (S3, JAVA, HDFS, BLOCK):
                own = [it for it in requests if it.interface == interface]
                slowest = (max((it.ended - it.began for it in own if it.operation == operation), default=0) for operation in (READ, WRITE))
                yield f"{len(own)}/{sum(bool(it.error) for it in own)} " + "/".join(f"{seconds:.1f}" for seconds in slowest)

        rows = [
            [self.clock(it.began), f"{it.ended - it.began:.0f}", it.kind, it.target, *cells(list(filter(it.overlaps, self.requests)))]
            for it in self.events
        ]
        rows.append([self.clock(self.began), f"{time.monotonic() - self.began:.0f}", "whole run", "", *cells(self.requests)])
        return "Requests/failed, and the slowest read/write (s):\n" + table(rows, ["time", "seconds", "event", "target", S3, JAVA, HDFS, BLOCK])

    def verdict(self) -> str:
        lines = (line for rule, found in self.violations.items() for line in (f"{rule} ({len(found)}):", *found[:VIOLATIONS_SHOWN_MAX]))
        return "\n".join(lines)
