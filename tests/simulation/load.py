"""Background requests. They come in bursts when something happens to the cluster, and are rare while the run only waits for a timer."""

import random
import threading
import time
from collections.abc import Callable
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from tests.simulation.run import Run

# The requests of a burst follow the event after these delays, in seconds. Each delay is varied by up to a factor of two.
BURST_DELAYS = (0.003, 0.05, 0.3, 1.5)
# Events that are closer than this share a burst.
BURST_INTERVAL_SECONDS = 0.2
# The number of pending requests is limited, because during an outage those of successive bursts would pile up.
PENDING_MAX = 8
# Once `CALM_SECONDS` have passed since the last event, only `CALM_SHARE` of the steady requests are sent.
CALM_SECONDS, CALM_SHARE = 30, 0.3


class Load:
    """Calls `work` steadily and in bursts. The calls can overlap, so `work` must be safe to run in several threads."""

    def __init__(self, run: "Run", name: str, mean_seconds: float, work: Callable[[random.Random], object]) -> None:
        self.run, self.name, self.work = run, name, work
        self.choice = random.Random(f"{run.plan.schedule} bursts of {name}")
        self.last_burst = time.monotonic()
        self.pending: list[threading.Thread] = []
        run.repeat(name, mean_seconds, self.trickle)

    def trickle(self, choice: random.Random) -> None:
        if time.monotonic() < self.last_burst + CALM_SECONDS or choice.random() < CALM_SHARE:
            self.work(choice)

    def burst(self) -> None:
        def send(delay: float, choice: random.Random) -> None:
            time.sleep(delay * choice.uniform(0.5, 2))
            self.work(choice)

        if time.monotonic() < self.last_burst + BURST_INTERVAL_SECONDS:
            return
        self.last_burst, self.pending = time.monotonic(), [thread for thread in self.pending if thread.is_alive()]
        for delay in self.choice.sample(BURST_DELAYS, min(len(BURST_DELAYS), PENDING_MAX - len(self.pending))):
            own = random.Random(self.choice.random())
            self.pending.append(self.run.spawn(f"{self.name}, in a burst", lambda delay=delay, own=own: send(delay, own)))
