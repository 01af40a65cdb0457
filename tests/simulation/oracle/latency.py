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
# Where the manual lets clients wait for the network, a request may time out after this long, but must not fail sooner.
TIMEOUT_SECONDS_MIN = 15

Kind = Literal["procedure", "exit", "hang", "pause", "power", "network", "address", "disk", "corruption", "clock"]
# How long a request may take without a fault: a number of seconds, or a function that derives it from the time when the request began.
Limit = float | Callable[[float], float]


_this_thread = threading.local()


def note_timeout() -> None:
    """Records that this thread's request has timed out. Clients that retry after their own timeout, as Hadoop's does, call this."""
    _this_thread.timed_out = time.monotonic()


@dataclass
class Disturbance:
    """A fault or a procedure."""

    what: str
    # By how many seconds the disturbance may delay a request. Requests may fail only if this is `OUTAGE`.
    stall: float
    # The machines that it affects. Disturbances of one service on different machines can add up to an outage.
    machines: Collection[str] = ()
    # How long its effects may last beyond its end.
    recovery: float = RECOVERY_SECONDS
    began: float = field(default_factory=time.monotonic)
    ended: float = math.inf
    # The daemons that it affects. If this is empty, it may affect any daemon of its machines.
    daemons: Collection[str] = ()
    kind: Kind = "procedure"
    # If this is set, its `OUTAGE` lets requests wait and time out, but excuses no other failure.
    only_delays: bool = False
    # Whether `ozone admin status` can notice the disturbance.
    is_observable: bool = True
    # By how many seconds it may delay each further write of a request that consists of several.
    per_write: float = 0
    # For how long after its end a client's kernel may still wait before it retransmits.
    backoff: float = 0

    @property
    def recovered(self) -> float:
        return self.ended + self.backoff + self.recovery

    def adds_to(self, other: "Disturbance") -> bool:
        """Whether the two disturbances together can take two members from one service. The digit in a daemon's name is that of its machine."""
        if not self.machines or not other.machines or set(self.machines) == set(other.machines):
            return False
        return not self.daemons or not other.daemons or any(ours[:-1] == theirs[:-1] for ours in self.daemons for theirs in other.daemons)


class Latency:
    def __init__(self) -> None:
        self.disturbances: list[Disturbance] = []
        # Runs in real time add this many seconds to every limit.
        self.allowance = 0.0
        # The times at which a gateway's machine lost power. A client that is waiting for a response notices that only by its own timeout.
        self.gateway_cuts: list[float] = []
        self._without_spare: set[threading.Thread] = set()

    @contextlib.contextmanager
    def needing_every_machine(self) -> Iterator[None]:
        """Makes any single failure count as an outage for the requests of the block, such as erasure-coded writes without a spare datanode."""
        self._without_spare.add(threading.current_thread())
        try:
            yield
        finally:
            self._without_spare.remove(threading.current_thread())

    def since(self, began: float, *kinds: Kind) -> list[Disturbance]:
        """The disturbances that can have affected a request that began at `began` and ends now. `kinds`, if given, selects among them."""
        return [it for it in self.disturbances if it.recovered >= began and (not kinds or it.kind in kinds)]

    def slowness(self, began: float) -> float:
        """By how many seconds one write may be delayed because the storage of all machines is slow."""
        return sum(it.stall for it in self.since(began, "disk") if not it.machines)

    def after_another_write(self, limit: Limit) -> Limit:
        """Extends a limit for a request that consists of two writes in a row."""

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
        """Checks the failure of a client that retries. Once the faults have ended, it may fail only after it has waited for the recovery."""
        met = [it for it in self.since(began) if it.stall]
        if time.monotonic() - began < UNDISTURBED_SECONDS_MAX and all(it.ended <= began for it in met):
            raise Violation("time: a client gives up at once", f"{what}, after {', '.join(it.what for it in met) or 'no fault'}: {failure}")

    def judge(self, what: str, began: float, limit: Limit, failure: Exception | None, writes: int = 1) -> None:
        """Raises a violation if a request has failed or stalled and no disturbance excuses that.

        `writes` is the number of writes that the request sends one after the other, because a slow disk or link delays each of them."""
        now, met = time.monotonic(), self.since(began)
        during = ", ".join(it.what for it in met) or "no fault"
        if failure and not self._may_fail(began):
            raise Violation("time: a request fails", f"{what} after {now - began:.2f} s, during {during}: {failure}")
        if failure and "TimeoutError" in str(failure) and any(began <= cut for cut in self.gateway_cuts):
            return
        timed_out: float = getattr(_this_thread, "timed_out", -math.inf)
        if any(began <= cut <= timed_out for cut in self.gateway_cuts):
            began, met = timed_out, self.since(timed_out)
        # The other disturbances may delay the request beyond the end of an outage, but they do not prolong the outage.
        outages = met if self._lacks_spare(began) else [it for it in met if it.stall == OUTAGE]
        stalls = [it.stall * (writes if it.kind == "disk" or it.only_delays else 1) for it in met if it not in outages]
        seconds = (limit(began) if callable(limit) else limit) + sum(stalls)
        deadline = max((it.recovered for it in outages), default=began) + seconds
        if now > deadline + self.allowance:
            raise Violation("time: a request stalls", f"{what} takes {now - began:.2f} s instead of {deadline - began:.2f}, during {during}")
