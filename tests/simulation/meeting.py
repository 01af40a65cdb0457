"""Extra actions that run just as a fault begins.

Few steps of a plan are in progress at that moment, so without these a request would hardly ever have an indeterminate result."""

import functools
import random
import threading
import time

from tests.simulation import catalog
from tests.simulation.catalog import Feature
from tests.simulation.oracle.latency import OUTAGE

# The chance that a feature acts when a fault or an outage begins, and when any other step of a procedure begins.
FAULT_SHARE, PROCEDURE_SHARE = 0.5, 0.1
ACTIONS_MAX = 3
PAUSES_IN_SECONDS = (0, 0, 0.003, 0.05, 1)


class MeetingFaults(Feature):
    """A feature that performs a few of its actions as a disturbance begins."""

    _burst: threading.Thread | None = None

    def meet_disturbance(self) -> None:
        choice, disturbance = random.Random(f"{self.NAME} {time.monotonic()}"), self.run.latency.disturbances[-1]
        share = FAULT_SHARE if disturbance.kind != "procedure" or disturbance.stall == OUTAGE else PROCEDURE_SHARE
        is_busy = self._burst and self._burst.is_alive()
        if choice.random() < share and not is_busy and not self.run.steps_have_ended.is_set():
            self._burst = self.run.spawn(f"{self.NAME}, in a burst", lambda: self._act(choice))

    def _act(self, choice: random.Random) -> None:
        actions = catalog.actions(self.NAME)
        for name in choice.choices(list(actions), [it.weight for it in actions.values()], k=ACTIONS_MAX):
            time.sleep(choice.choice(PAUSES_IN_SECONDS))
            method = getattr(self, name.partition(".")[2])
            self.run.log(f"{name}: {self.run.attempt(functools.partial(method, choice))}")
