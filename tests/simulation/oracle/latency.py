"""How long a request may take, and when it may fail: the limits of docs/operate/failures.md, with no allowance for load."""

import contextlib
import math
import threading
import time
from collections.abc import Collection, Iterator
from dataclasses import dataclass, field

from tests.simulation.outcomes import Violation

# Computing takes no virtual time, so without a fault a request takes milliseconds.
UNDISTURBED_SECONDS_MAX = 1
# The longest of the manual's recovery times, which is that of the only SCM.
RECOVERY_SECONDS = 35
OUTAGE = math.inf


@dataclass
class Disturbance:
    """A fault or a procedure."""

    what: str
    # By how many seconds it may delay a request. Requests may fail only during an `OUTAGE`.
    stall: float
    # Disturbances of different machines can add up to an outage.
    machines: Collection[str] = ()
    # How long its effects may last beyond its end.
    recovery: float = RECOVERY_SECONDS
    began: float = field(default_factory=time.monotonic)
    ended: float = math.inf
    # Those that it hits, if it names them.
    daemons: Collection[str] = ()


class Latency:
    def __init__(self) -> None:
        self.disturbances: list[Disturbance] = []
        # In seconds, for runs in real time.
        self.allowance = 0.0
        self._without_spare: set[threading.Thread] = set()

    @contextlib.contextmanager
    def needing_every_machine(self) -> Iterator[None]:
        """For the requests of the block, such as erasure-coded writes without a spare datanode, one failure is an outage."""
        self._without_spare.add(threading.current_thread())
        try:
            yield
        finally:
            self._without_spare.remove(threading.current_thread())

    def since(self, began: float) -> list[Disturbance]:
        """Those that a request can have met which ends now."""
        return [it for it in self.disturbances if it.ended + it.recovery >= began]

    def is_outage(self, began: float) -> bool:
        met = self.since(began)
        if threading.current_thread() in self._without_spare and any(it.stall for it in met):
            return True
        machines = {frozenset(it.machines) for it in met if it.machines}
        return any(it.stall == OUTAGE for it in met) or len(machines) > 1

    def judge(self, what: str, began: float, seconds: float, failure: Exception | None) -> None:
        now, met = time.monotonic(), self.since(began)
        during = ", ".join(it.what for it in met) or "no fault"
        if self.is_outage(began):
            deadline = max(it.ended + it.recovery for it in met) + seconds
        elif failure:
            raise Violation("time: a request fails", f"{what} after {now - began:.2f} s, during {during}: {failure}")
        else:
            deadline = began + seconds + sum(it.stall for it in met)
        if now > deadline + self.allowance:
            raise Violation("time: a request stalls", f"{what} takes {now - began:.2f} s instead of {deadline - began:.2f}, during {during}")
