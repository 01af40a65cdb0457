"""Clients of every kind that write until their cluster loses power."""

import contextlib
import random
import threading
import time
from collections.abc import Callable, Iterator

from tests.harness import clients
from tests.harness.machines import Machines
from tests.harness.objects import HsyncedFile, Objects
from tests.lockstep.control import is_virtual

# The sizes lie around the limits of small blocks, chunks and flushes. The largest come first, so that the last writes are fresh at the cut.
SIZES = (100_000_000, 17 << 20, (4 << 20) + 1, 1 << 20, 102_400, 65_537, 65_536, 4096, 100, 1)
LOAD_SIZES = SIZES[2:]
# The cut comes within the time of several writes.
CUT_SECONDS_MAX = 0.05 if is_virtual() else 3
# A step of a writer takes the size to write.
Step = Callable[[int], None]


class Writers:
    """All kinds of clients, each a writer of its own."""

    def __init__(self, cluster: Machines) -> None:
        self.cluster = cluster
        self.objects = Objects(cluster)
        self.objects.start_gateway()
        self.steps: list[Step] = [lambda size: self.objects.put([size] * (1 if size > 1 << 20 else 4)), self.objects.put_s3]
        self.threads: list[threading.Thread] = []
        self.java = self.hsynced = None
        if cluster.options.java:
            self.java, self.hsynced = clients.JavaClient(cluster.conf, self.objects.work), HsyncedFile(cluster)
            self.steps += [lambda size: self.objects.put_java(self.java, size), lambda size: self.hsynced.append(min(size, 5 << 20))]

    def write_every_size(self) -> None:
        self.objects.put_s3_multipart()
        for size in sorted({min(size, self.cluster.options.bytes_max) for size in SIZES}, reverse=True):
            for step in self.steps:
                step(size)

    @contextlib.contextmanager
    def load(self) -> Iterator[None]:
        """Every client writes without a pause. A write that fails after the cut is simply not acknowledged."""
        stop = threading.Event()

        def write(step: Step, dice: random.Random) -> None:
            while not stop.is_set():
                try:
                    step(min(dice.choice(LOAD_SIZES), self.cluster.options.bytes_max))
                except (RuntimeError, OSError):
                    stop.wait(0.1)

        steps = self.steps + self.steps[:2]
        seed, before = self.cluster.options.seed, len(self.objects)
        self.threads = [threading.Thread(target=write, args=(step, random.Random(seed + n)), daemon=True) for n, step in enumerate(steps)]
        for thread in self.threads:
            thread.start()
        try:
            self.cluster.wait_for("the load", lambda: len(self.objects) > before + 50, interval=0.01)
            time.sleep(random.Random(seed).uniform(0, CUT_SECONDS_MAX))
            yield
        finally:
            stop.set()

    def kill_java(self) -> None:
        """Kills the Java clients, as if their machine had lost power too."""
        if self.java:
            self.java.process.kill()
            self.hsynced.kill()

    def verify(self) -> str:
        for thread in self.threads:
            thread.join()
        return self.objects.verify() + (f", {self.hsynced.verify()}" if self.hsynced else "")
