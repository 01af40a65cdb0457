"""How long a request may take, and when it may fail: the limits of docs/operate/failures.md, with no allowance for load."""

import contextlib
import itertools
import math
import threading
import time
from collections.abc import Callable, Collection, Iterator
from dataclasses import dataclass, field
from typing import Literal

from tests.simulation.outcomes import Violation

# Computing takes no virtual time, so without a fault a request takes milliseconds.
UNDISTURBED_SECONDS_MAX = 1
# The longest of the manual's recovery times, which is that of the only SCM.
RECOVERY_SECONDS = 35
OUTAGE = math.inf
# Where the manual lets clients wait for the network, a request may time out after so long, but must not fail sooner.
TIMEOUT_SECONDS_MIN = 15

Kind = Literal["procedure", "exit", "hang", "pause", "power", "network", "address", "disk", "corruption", "clock"]
# How long a request may take without a fault: in seconds, or as a function of when it has begun.
Limit = float | Callable[[float], float]


_this_thread = threading.local()


def note_timeout() -> None:
    """For a client that goes on after its own timeout, as Hadoop's does."""
    _this_thread.timed_out = time.monotonic()


@dataclass
class Disturbance:
    """A fault or a procedure."""

    what: str
    # By how many seconds it may delay a request. Requests may fail only during an `OUTAGE`.
    stall: float
    # Disturbances of one service on different machines can add up to an outage.
    machines: Collection[str] = ()
    # How long its effects may last beyond its end.
    recovery: float = RECOVERY_SECONDS
    began: float = field(default_factory=time.monotonic)
    ended: float = math.inf
    # Those that it hits, if it names them.
    daemons: Collection[str] = ()
    kind: Kind = "procedure"
    # Its `OUTAGE` lets requests wait and time out, but excuses no other failure.
    only_delays: bool = False
    # Whether `status` probes what it breaks.
    is_observable: bool = True
    # By how many seconds it may delay each further write of a request that consists of several.
    per_write: float = 0

    @property
    def recovered(self) -> float:
        return self.ended + self.recovery

    def adds_to(self, other: "Disturbance") -> bool:
        """Whether they can take two members from one service. The digit in a daemon's name is that of its machine."""
        if not self.machines or not other.machines or set(self.machines) == set(other.machines):
            return False
        return not self.daemons or not other.daemons or any(ours[:-1] == theirs[:-1] for ours in self.daemons for theirs in other.daemons)


class Latency:
    def __init__(self) -> None:
        self.disturbances: list[Disturbance] = []
        # In seconds, for runs in real time.
        self.allowance = 0.0
        # When the machine of a gateway has lost power. A client that only waits for its response learns of that by its own timeout.
        self.gateway_cuts: list[float] = []
        self._without_spare: set[threading.Thread] = set()

    @contextlib.contextmanager
    def needing_every_machine(self) -> Iterator[None]:
        """For the requests of the block, such as erasure-coded writes without a spare datanode, one failure is an outage."""
        self._without_spare.add(threading.current_thread())
        try:
            yield
        finally:
            self._without_spare.remove(threading.current_thread())

    def since(self, began: float, *kinds: Kind) -> list[Disturbance]:
        """Those that a request can have met which ends now; by default of every kind."""
        return [it for it in self.disturbances if it.recovered >= began and (not kinds or it.kind in kinds)]

    def slowness(self, began: float) -> float:
        """By how much storage that is slow on all machines may delay one write."""
        return sum(it.stall for it in self.since(began, "disk") if not it.machines)

    def after_another_write(self, limit: Limit) -> Limit:
        """For a request that consists of two writes in a row."""

        def seconds(began: float) -> float:
            return (limit(began) if callable(limit) else limit) + self.slowness(began) + sum(it.per_write for it in self.since(began))

        return seconds

    def is_outage(self, began: float) -> bool:
        return any(it.stall == OUTAGE for it in self.since(began)) or self._lacks_spare(began)

    def _lacks_spare(self, began: float) -> bool:
        met = self.since(began)
        if threading.current_thread() in self._without_spare and any(it.stall for it in met):
            return True
        return any(one.adds_to(other) for one, other in itertools.combinations(met, 2))

    def _may_fail(self, began: float) -> bool:
        has_waited = time.monotonic() - began >= TIMEOUT_SECONDS_MIN
        return any(it.stall == OUTAGE and (has_waited or not it.only_delays) for it in self.since(began)) or self._lacks_spare(began)

    def check_patience(self, what: str, began: float, failure: Exception) -> None:
        """For a client that retries. Once the faults have ended, it may fail only if it has waited for the recovery in vain."""
        met = [it for it in self.since(began) if it.stall]
        if time.monotonic() - began < UNDISTURBED_SECONDS_MAX and all(it.ended <= began for it in met):
            raise Violation("time: a client gives up at once", f"{what}, after {', '.join(it.what for it in met) or 'no fault'}: {failure}")

    def judge(self, what: str, began: float, limit: Limit, failure: Exception | None, writes: int = 1) -> None:
        """A slow disk or link delays each of the `writes` that a command sends one after the other."""
        now, met = time.monotonic(), self.since(began)
        during = ", ".join(it.what for it in met) or "no fault"
        if failure and not self._may_fail(began):
            raise Violation("time: a request fails", f"{what} after {now - began:.2f} s, during {during}: {failure}")
        if failure and "TimeoutError" in str(failure) and any(began <= cut for cut in self.gateway_cuts):
            return
        timed_out: float = getattr(_this_thread, "timed_out", -math.inf)
        if any(began <= cut <= timed_out for cut in self.gateway_cuts):
            began, met = timed_out, self.since(timed_out)
        # The other disturbances delay the request beyond the end of an outage, but do not prolong that.
        outages = met if self._lacks_spare(began) else [it for it in met if it.stall == OUTAGE]
        stalls = [it.stall * (writes if it.kind == "disk" or it.only_delays else 1) for it in met if it not in outages]
        seconds = (limit(began) if callable(limit) else limit) + sum(stalls)
        deadline = max((it.recovered for it in outages), default=began) + seconds
        if now > deadline + self.allowance:
            raise Violation("time: a request stalls", f"{what} takes {now - began:.2f} s instead of {deadline - began:.2f}, during {during}")
