"""Logs that are written by many small appends, through every interface, while their blocks are merged and converted (docs/clients/hdfs.md)."""

import contextlib
import json
import random
import time
from collections.abc import Iterator
from dataclasses import dataclass, field

from tests.simulation.actions.erasure_coding import EC
from tests.simulation.actions.file_systems import HSYNC, VOLUME, FileSystems
from tests.simulation.catalog import Feature, action
from tests.simulation.clients.file_system import Reader, Refused, logged_request
from tests.simulation.clients.hdfs import Hdfs
from tests.simulation.clients.ofs import Ofs
from tests.simulation.clients.shell import shell
from tests.simulation.outcomes import Failed, Inapplicable, Violation

BUCKET = f"{VOLUME}/appends"
LOGS_MAX = 2
# The initial sizes of logs. Most are at least 70 kB, because a smaller file is not erasure-coded.
FIRST_SIZES = (0, 100, 70_000, 70_000, 70_000, 4_000_000)
LINE_WEIGHTS = {0: 2, 100: 90, 5_000: 7, 200_000: 1}
# `FINAL_APPENDS` appends of equal lines may add at most `FINAL_BLOCKS_MAX` blocks, once the merges have had `MERGE_SECONDS` to catch up.
FINAL_APPENDS, FINAL_BLOCKS_MAX, MERGE_SECONDS = 40, 15, 15
RETAINED_BYTES = 1_000_000


@dataclass(eq=False)
class Log:
    path: str
    # `content` has been acknowledged. `proposed` also includes the appends that may have taken effect.
    content: bytes
    proposed: bytes
    is_taken: bool = False
    # After a failed call no action writes the log any more, because that call may still take effect.
    is_retired: bool = False
    may_be_striped: bool = False
    # The open readers and the snapshots of the log, each with the content that the log had when they were made.
    readers: list[tuple[Ofs | Hdfs, Reader, bytes]] = field(default_factory=list)
    snapshots: dict[str, bytes] = field(default_factory=dict)


class Appends(Feature):
    NAME, CHANCE, NEEDS, SETTINGS = "appends", 0.12, ("ofs",), HSYNC
    PREFERS = ("hdfs", "short-merge-grace")
    # 120c659a does not merge blocks.
    EXCLUDES = ("upgrade",)

    def start(self) -> None:
        self.systems = self.run.feature(FileSystems)
        self.logs: list[Log] = []
        self.created = 0
        self.systems.ofs.mkdirs(BUCKET)
        self.run.load("appends", 2, lambda choice: choice.choice([self.append, self.append, self.read])(choice))

    def create(self, choice: random.Random) -> Log:
        self.created += 1
        content = choice.randbytes(choice.choice(FIRST_SIZES))
        log, known = Log(f"{BUCKET}/log{self.created}-", content, content), self.logs
        self.systems.ofs.put(log.path, content, True)
        known.append(log)
        return log

    @contextlib.contextmanager
    def writing(self, choice: random.Random) -> Iterator[Log]:
        live = [log for log in self.logs if not log.is_retired]
        if not (free := [log for log in live if not log.is_taken]) and len(live) >= LOGS_MAX:
            raise Inapplicable
        log = choice.choice(free) if free else self.create(choice)
        if log.is_taken or log not in self.logs:
            raise Inapplicable
        log.is_taken = True
        try:
            with self.run.latency.needing_every_machine() if log.may_be_striped else contextlib.nullcontext():
                yield log
        except Failed:
            log.is_retired = True
            raise
        except Refused as refusal:
            if log in self.logs:
                raise Violation("bytes: a valid request is refused", f"{log.path}: {refusal}") from None
            raise Inapplicable from None
        finally:
            log.is_taken = False

    def line(self, choice: random.Random) -> bytes:
        return choice.randbytes(choice.choices(list(LINE_WEIGHTS), list(LINE_WEIGHTS.values()))[0])

    def add(self, log: Log, data: bytes, choice: random.Random) -> None:
        log.proposed += data
        choice.choice(self.systems.clients).append(log.path, data)
        log.content = log.proposed

    @action(weight=5, covers=["Append"])
    def append(self, choice: random.Random) -> None:
        with self.writing(choice) as log:
            for _ in range(choice.choice([1, 3, 10])):
                self.add(log, self.line(choice), choice)

    @action(weight=0.5)
    def append_nothing(self, choice: random.Random) -> None:
        """Alternates appends with empty ones. The close of an empty append names no block, and may reach a gateway that remembers the one before."""
        client = choice.choice(self.systems.streaming)
        with self.writing(choice) as log:
            for data in [choice.randbytes(100), b""] * 5:
                log.proposed += data
                client.append(log.path, data)
                log.content = log.proposed

    @action(weight=2)
    def append_with_hsyncs(self, choice: random.Random) -> None:
        """Keeps a log open across many hsyncs, so that its blocks are merged meanwhile. An abandoned writer must lose nothing that it has synced."""
        client = choice.choice(self.systems.streaming)
        with self.writing(choice) as log:
            writer = client.reopen(log.path)
            try:
                for _ in range(choice.choice([1, 3, 25])):
                    log.proposed += (data := self.line(choice))
                    with logged_request(self.run, f"hsync {log.path} at {len(log.proposed)}", client.seconds):
                        writer.hsync(data)
                    log.content = log.proposed
                if choice.random() < 0.7:
                    with logged_request(self.run, f"close {log.path}", client.seconds):
                        writer.close(b"")
                else:
                    self.systems.ofs.recover_lease(log.path)
            except Refused as refusal:
                # A long fault may have cost the writer its lease.
                raise Failed(str(refusal)) from None
            finally:
                writer.abandon()
            self.check(log, choice)

    @action(covers=["ChangeInode"])
    def truncate(self, choice: random.Random) -> None:
        if not self.systems.gateways:
            raise Inapplicable
        with self.writing(choice) as log:
            log.readers, log.content = [], log.content[: int(len(log.content) * choice.choice([0, 0.5, 0.95]))]
            choice.choice(self.systems.gateways).truncate(log.path, len(log.content))
            log.proposed = log.content

    @action(covers=["ChangeInode"])
    def concat(self, choice: random.Random) -> None:
        if not self.systems.gateways:
            raise Inapplicable
        with self.writing(choice) as log:
            source, data = f"{BUCKET}/part{choice.getrandbits(32)}", choice.randbytes(choice.choice([100, 300_000]))
            self.systems.ofs.put(source, data, True)
            log.readers, log.proposed = [], log.proposed + data
            choice.choice(self.systems.gateways).concat(log.path, source)
            log.content = log.proposed

    @action(weight=2, covers=["sh bucket convert", "ConversionStep"])
    def convert(self, choice: random.Random) -> None:
        if self.site.layout.datanodes < 5:
            raise Inapplicable
        with self.writing(choice) as log:
            # The open readers are dropped, because they identify the bytes from before the first append by their blocks, which a conversion replaces.
            log.readers, log.may_be_striped = [], True
            if shell(
                self.run, "sh", "bucket", "convert", BUCKET, *EC, "--prefix", log.path.removeprefix(f"{BUCKET}/"), refusals=["--cancel"]
            ).refusal:
                raise Inapplicable
            time.sleep(choice.choice([0, 3]))

    @action(covers=["CreateSnapshot"])
    def snapshot(self, choice: random.Random) -> None:
        with self.writing(choice) as log:
            if len(log.snapshots) == 2:
                del log.snapshots[name := next(iter(log.snapshots))]
                self.systems.ofs.delete_snapshot(BUCKET, name)
            self.systems.ofs.create_snapshot(BUCKET, name := f"s{choice.getrandbits(32):08x}")
            log.snapshots[name] = log.content

    @action()
    def open_reader(self, choice: random.Random) -> None:
        client = choice.choice(self.systems.streaming)
        with self.writing(choice) as log:
            # A conversion may be under way. A reader can follow both a conversion and an append only if the file has been appended to before.
            if log.may_be_striped:
                self.add(log, b"line", choice)
            log.readers = [*log.readers[:1], (client, client.open(log.path), log.content)]

    @action(weight=3)
    def read(self, choice: random.Random) -> None:
        with self.writing(choice) as log:
            self.check(log, choice)

    def check(self, log: Log, choice: random.Random) -> None:
        def compare(what: str, found: bytes, least: bytes, most: bytes) -> None:
            if log in self.logs and not (found.startswith(least) and most.startswith(found)):
                raise Violation("bytes: an appended file has other bytes", f"{what} has {len(found)} bytes, not {len(least)} to {len(most)}")

        read = choice.choice(self.systems.readers)
        compare(log.path, read(log.path), log.content, log.proposed)
        for name, content in log.snapshots.items():
            compare(f"{log.path} in {name}", read(log.path.replace(BUCKET, f"{BUCKET}/.snapshot/{name}")), content, content)
        for client, reader, content in log.readers:
            with logged_request(self.run, f"an open reader of {log.path} reads {len(content)} bytes", client.seconds):
                compare(f"an open reader of {log.path}", reader.read(0, len(content)), content, content)

    def roll_back(self, since: float) -> None:
        self.logs = []

    def blocks_of(self, log: Log) -> int:
        return len(json.loads(self.run.ozone("sh", "key", "info", log.path))["ozoneKeyLocations"])

    def verify(self) -> None:
        choice = random.Random(0)
        self.systems.ofs.mkdirs(BUCKET)
        for log in self.logs:
            log.readers = [] if log.is_retired else log.readers
            self.check(log, choice)
        with self.writing(choice) as log:
            before = self.blocks_of(log)
            for _ in range(FINAL_APPENDS):
                self.add(log, choice.randbytes(100), choice)
            time.sleep(MERGE_SECONDS)
            self.add(log, choice.randbytes(100), choice)
            time.sleep(MERGE_SECONDS)
            if (added := self.blocks_of(log) - before) > FINAL_BLOCKS_MAX:
                raise Violation("end: the blocks of appends are not merged", f"{FINAL_APPENDS} appends have added {added} to {log.path}")
            self.check(log, choice)
        if self.systems.gateways:
            self.check_retained(choice)

    def check_retained(self, choice: random.Random) -> None:
        """Checks that data that only a snapshot keeps count against the bucket's quota, even if the OM has replaced them by a copy."""
        self.systems.ofs.put(path := f"{BUCKET}/retained", choice.randbytes(RETAINED_BYTES), True)
        self.systems.ofs.create_snapshot(BUCKET, "retaining")
        choice.choice(self.systems.gateways).truncate(path, RETAINED_BYTES // 2)
        self.systems.ofs.delete(path)
        kept = min(3, self.site.layout.datanodes) * RETAINED_BYTES
        if (counted := json.loads(self.run.ozone("sh", "bucket", "info", BUCKET))["pendingDeleteBytes"]) < kept:
            raise Violation("end: a snapshot passes the quota", f"it keeps {kept} bytes with their replicas, but {counted} count")
        self.systems.ofs.delete_snapshot(BUCKET, "retaining")

    def delete_all(self) -> None:
        self.systems.empty_bucket(BUCKET)


class ShortMergeGrace(Feature):
    """Shortens the grace period, so that open readers outlive the blocks that a merge has replaced."""

    NAME, CHANCE, NEEDS, SETTINGS = "short-merge-grace", 0.03, ("appends",), {"ozonide.om.conversion.grace.period": "10s"}
