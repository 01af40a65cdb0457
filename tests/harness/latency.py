"""The delays that docs/operate/failures.md promises, and a measure of the delays that a busy test machine adds."""

import bisect
import os
import pathlib
import threading
import time

from tests.lockstep.control import is_virtual

# Seconds for which a silent datanode may delay a read and a write, and a silent leader of the OMs or SCMs any request.
READ_SECONDS = 0.5
WRITE_SECONDS = 2
FAILOVER_SECONDS = 3
# After a broken connection, a Java writer pauses for 0.5 to 1.5 times the first entry of hdds.ratis.client.multilinear.random.retry.policy.
JAVA_PAUSE_SECONDS = 7.5
# Seconds after the end of an outage in which requests may still wait.
RECOVERY_SECONDS = 16
# A request may take this long without any fault, because one machine runs the whole cluster.
SERVICE_SECONDS = 1
SERVICE_BYTES_PER_SECOND = 4 << 20


def service_seconds(size: int) -> float:
    return SERVICE_SECONDS + size / SERVICE_BYTES_PER_SECOND


class Starvation(threading.Thread):
    """Measures how long this machine keeps a process waiting for a CPU and for a sync. In virtual time it never does."""

    INTERVAL_SECONDS = 0.1
    # The measured delay is multiplied, because a request passes through several daemons and each of them may be kept waiting.
    FACTOR = 3

    def __init__(self, directory: pathlib.Path) -> None:
        super().__init__(daemon=True)
        self.file = (directory / "starvation").open("wb", buffering=0)
        # Each sample is a time of `time.monotonic` and the total delay until then.
        self.samples = [(time.monotonic(), 0.0)]
        self.stopped = threading.Event()
        self.start()

    def run(self) -> None:
        with self.file:
            while not is_virtual() and not self.stopped.wait(self.INTERVAL_SECONDS):
                os.pwrite(self.file.fileno(), b"x", 0)
                os.fdatasync(self.file.fileno())
                (then, total), now = self.samples[-1], time.monotonic()
                self.samples.append((now, total + max(0, now - then - self.INTERVAL_SECONDS)))

    def discount(self, began: float, ended: float) -> float:
        """The part of a request's duration, in seconds, that the load on this machine may have caused."""
        first = max(bisect.bisect(self.samples, (began,)) - 1, 0)
        last = min(bisect.bisect(self.samples, (ended,)), len(self.samples) - 1)
        return self.FACTOR * (self.samples[last][1] - self.samples[first][1])
