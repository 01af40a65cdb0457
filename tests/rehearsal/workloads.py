"""The load. Each worker is a thread that pauses between its steps, keeps a bounded amount of data, and checks every read."""

import collections
import contextlib
import math
import random
import threading
import time
import traceback
from collections.abc import Iterator

from tests.harness import nbd
from tests.harness.objects import PART_BYTES
from tests.harness.traffic import Client
from tests.rehearsal.clients import Guest, HadoopClient, Jvm, S3Client
from tests.rehearsal.cluster import DISK_SIZE, FILES, OBJECTS, Site
from tests.rehearsal.ledger import Ledger, Version
from tests.rehearsal.timeline import BLOCK, HDFS, JAVA, READ, S3, WRITE, Timeline

EVERY_INTERFACE = (S3, JAVA, HDFS)


class Worker(threading.Thread):
    PAUSE_SECONDS = 1.0

    def __init__(self, load: "Load", name: str) -> None:
        super().__init__(name=name, daemon=True)
        self.load, self.site, self.timeline, self.ledger = load, load.site, load.timeline, load.ledger
        self.random = random.Random(f"{load.site.options.seed} {name}")
        self.hadoop = {interface: HadoopClient(load.jvm, interface) for interface in (JAVA, HDFS)}
        self.clients: dict[str, Client] = {S3: S3Client(load.site), **self.hadoop}
        self.busy = threading.Lock()
        # The number of steps that have ended without a failure.
        self.steps = 0

    def step(self) -> None:
        raise NotImplementedError

    def verify(self) -> None:
        """Reads all that this worker has stored."""

    def run(self) -> None:
        while not self.load.stopped.wait(self.PAUSE_SECONDS):
            with self.busy:
                try:
                    if not self.load.is_paused:
                        self.step()
                        self.steps += 1
                except RuntimeError:
                    # The failed request is already recorded in the timeline, which judges it.
                    continue
                except Exception:
                    if not self.load.stopped.is_set():
                        self.timeline.violate("a worker has ended", traceback.format_exc())
                    return

    def fetch(self, interface: str, path: str) -> bytes | None:
        with self.timeline.request(interface, READ, path) as request, contextlib.suppress(FileNotFoundError):
            request.size = len(data := self.clients[interface].get(path))
            return data
        return None

    def read(self, interface: str, name: str) -> bytes | None:
        began, data = time.monotonic(), self.fetch(interface, name)
        self.ledger.check(name, data, began, time.monotonic(), interface)
        return data

    def write(self, interface: str, name: str, size: int | None) -> Version:
        """Writes `size` bytes, or deletes the name if that is `None`. Only S3 promises that a write is atomic."""
        with self.ledger.writing(name, size, None if interface == S3 else 0) as version:
            data, client = version.content(), self.clients[interface]
            with self.timeline.request(interface, WRITE, name, size or 0):
                client.delete(name) if data is None else client.put(name, data)
        return version


class Objects(Worker):
    """Writes, overwrites and deletes through one interface, and reads through `readers`. Its cold objects are written only once."""

    SIZES = (0, 100, 10_000, 10_000, 100_000, 300_000)
    LARGE, LARGE_ONE_IN = PART_BYTES + 1000, 40
    NAMES = 60

    def __init__(self, load: "Load", bucket: str, interface: str, readers: tuple[str, ...]) -> None:
        super().__init__(load, f"{bucket}/{interface.strip(':/').lower()}")
        self.interface, self.readers = interface, readers
        self.hot = [f"{self.name}/d{number % 3}/key{number}" for number in range(self.NAMES)]
        self.cold = [self.write(interface, f"{self.name}/cold{size}", size).name for size in sorted({*self.SIZES, self.LARGE})]
        for name in self.hot[:10]:
            self.write(interface, name, self.random.choice(self.SIZES))

    def step(self) -> None:
        name, size = self.random.choice(self.hot), self.random.choice(self.SIZES) if self.random.randrange(self.LARGE_ONE_IN) else self.LARGE
        # This is the last chance to notice that the old object was lost.
        exists = self.read(self.interface, name) is not None
        self.write(self.interface, name, None if exists and self.random.random() < 0.2 else size)
        self.read(self.random.choice(self.readers), self.random.choice([name, self.random.choice(self.hot + self.cold)]))

    def verify(self) -> None:
        for name in self.hot + self.cold:
            self.read(self.random.choice(self.readers), name)


class Log(Worker):
    """Appends to an open file with hsync, like a write-ahead log. It begins the next file after a failure, and deletes the oldest."""

    PAUSE_SECONDS = 0.5
    APPENDS, FILES_KEPT = 60, 4

    def __init__(self, load: "Load", interface: str) -> None:
        super().__init__(load, f"{FILES}/log-{interface.strip(':/')}")
        self.interface = interface
        self.files: collections.deque[str] = collections.deque()
        self.closed: set[str] = set()
        self.open: list[Version] = []

    def call(self, operation: str, data: bytes = b"") -> None:
        with self.timeline.request(self.interface, WRITE, self.files[-1], len(data)):
            self.hadoop[self.interface].request(operation, self.files[-1], data)

    def step(self) -> None:
        appends, self.open = self.open, []
        # A rebuild may have lost the file without its writer noticing.
        if not appends or not self.timeline.is_durable(appends[0].acknowledged):
            appends = []
            self.files.append(f"{self.name}/{next(self.ledger.numbers)}")
        number, length = (appends[-1].number, appends[-1].size or 0) if appends else (0, 0)
        with self.ledger.writing(self.files[-1], length + self.random.choice((1, 500, 5000, 70_000)), length, number) as version:
            if not appends:
                self.call("create")
            self.call("hsync", (version.content() or b"")[length:])
        if len(appends) < self.APPENDS:
            self.open = [*appends, version]
        else:
            self.call("close")
            self.closed.add(self.files[-1])
        self.read_file(self.random.choice([self.files[-1], self.random.choice(self.files)]))
        if len(self.files) > self.FILES_KEPT:
            self.write(self.interface, self.files[0], None)
            self.files.popleft()

    def read_file(self, name: str) -> None:
        # When their leader stops, the datanodes of 120c659a can report an open file without its last hsync.
        if name not in self.closed and any(self.site.programs[it] != self.site.options.binary for it in self.site.datanodes):
            return
        # A Java reader may miss the latest hsyncs (docs/operate/failures.md, "Open files").
        self.read(self.random.choice(EVERY_INTERFACE) if name in self.closed else HDFS, name)

    def verify(self) -> None:
        for name in self.files:
            self.read_file(name)


class Disk(Worker):
    """Writes, zeroes, flushes and reads the extents of a block volume."""

    PAUSE_SECONDS = 0.5
    EXTENT = 64 << 10

    def __init__(self, load: "Load") -> None:
        super().__init__(load, nbd.DISK)
        self.unflushed: list[Version] = []
        self.offsets = range(0, DISK_SIZE, self.EXTENT)

    def boot(self, *attach_options: str) -> None:
        self.guest = Guest(self.site, self.site.admin.run("disk", "attach", *attach_options, nbd.DISK).strip())

    def shut_down(self) -> None:
        self.flush()
        self.guest.process.stop()

    def forget_unflushed(self) -> None:
        while self.unflushed:
            self.unflushed.pop().acknowledged = math.inf

    def flush(self) -> None:
        with self.timeline.request(BLOCK, WRITE, "a flush", len(self.unflushed) * self.EXTENT):
            self.guest.request(nbd.FLUSH)
        while self.unflushed:
            self.unflushed.pop().acknowledged = time.monotonic()

    def read_extent(self, offset: int) -> None:
        with self.timeline.request(BLOCK, READ, f"extent {offset}", self.EXTENT) as request:
            data = self.guest.request(nbd.READ, offset, self.EXTENT)
        self.ledger.check_sectors(request.name, data, request.began, request.ended)

    def step(self) -> None:
        self.read_extent(offset := self.random.choice(self.offsets))
        with self.ledger.writing(f"extent {offset}", self.EXTENT if self.random.random() < 0.9 else None) as version:
            data = version.content() or b""
            with self.timeline.request(BLOCK, WRITE, version.name, len(data)):
                self.guest.request(nbd.WRITE if data else nbd.WRITE_ZEROES, offset, self.EXTENT, data)
        self.unflushed.append(version)
        self.read_extent(self.random.choice([offset, self.random.choice(self.offsets)]))
        if self.random.random() < 0.4:
            self.flush()

    def verify(self) -> None:
        for offset in self.offsets:
            self.read_extent(offset)


class Load:
    def __init__(self, site: Site, timeline: Timeline, stack: contextlib.ExitStack) -> None:
        self.site, self.timeline, self.ledger, self.jvm = site, timeline, Ledger(timeline), Jvm(site, stack)
        self.stopped, self.is_paused = threading.Event(), False
        self.disk = Disk(self)
        self.disk.boot()
        stack.callback(lambda: self.disk.guest.process.kill())
        stack.callback(self.stopped.set)
        self.objects = [Objects(self, FILES, interface, EVERY_INTERFACE) for interface in EVERY_INTERFACE]
        self.clients: list[Worker] = [*self.objects, Objects(self, OBJECTS, S3, (S3,)), Log(self, JAVA), Log(self, HDFS), self.disk]
        self.workers: list[Worker] = []

    def start(self, *workers: Worker) -> None:
        for worker in workers:
            self.workers.append(worker)
            worker.start()

    def await_progress(self, steps: int = 2) -> None:
        goals = {worker: worker.steps + steps for worker in self.clients}

        def lagging() -> list[str]:
            return [worker.name for worker, goal in goals.items() if worker.steps < goal]

        self.site.until("every client makes progress", lambda: not lagging(), lagging)

    @contextlib.contextmanager
    def paused(self) -> Iterator[None]:
        """Keeps the workers from beginning new steps. Steps that have already begun go on."""
        self.is_paused = True
        yield
        self.is_paused = False

    def verify(self, when: str) -> None:
        self.timeline.say(f"reading everything {when}")
        for worker in self.workers:
            with worker.busy:
                try:
                    worker.verify()
                except RuntimeError as error:
                    self.timeline.violate("unreadable data", f"{worker.name}, {when}: {error}")

    def stop(self) -> None:
        self.stopped.set()
        for worker in self.workers:
            worker.join(self.site.options.patience)
        self.disk.shut_down()
