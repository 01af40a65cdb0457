"""Files that are written with hsync, like write-ahead logs, and that others read, recover and take over meanwhile.

One writer for each interface, and the first reader, stay open for as long as the cluster lets them.
"""

import contextlib
import math
import random
import threading
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field

from tests.simulation.actions.file_systems import HSYNC, VOLUME, FileSystems
from tests.simulation.catalog import Feature, action
from tests.simulation.clients.file_system import Reader, Refused, Writer, logged_request
from tests.simulation.clients.hdfs import Hdfs
from tests.simulation.clients.ofs import Ofs
from tests.simulation.oracle import synced
from tests.simulation.oracle.synced import SyncedFile, Version
from tests.simulation.outcomes import Failed, Inapplicable, Violation

BUCKET = f"{VOLUME}/logs"
SIZE_WEIGHTS = {1: 200, 700: 600, 5000: 180, 70_000: 19, 1_200_000: 1}
LOGS_MAX, READERS_MAX, NAMES_MAX = 6, 3, 3
SOFT_LIMIT_SECONDS = 60
# SCM repeats a close command after 5 minutes, with the next heartbeat.
CLOSE_REPEATED_SECONDS = 330
# A writer learns of a restore "within about 5 s". The limit is twice that, because it looks up its file every 5 s, and the previous lookup may have
# waited as long for the OM.
NOTICE_SECONDS = 10


@dataclass(eq=False)
class Stream:
    client: Ofs | Hdfs
    writer: Writer
    version: Version
    # Whether the stream's calls may fail, because another client may have taken its lease or it has failed before.
    may_fail: bool = False
    lock: threading.Lock = field(default_factory=threading.Lock)


class Log(SyncedFile):
    def __init__(self, name: str) -> None:
        super().__init__(name)
        # All names that the file has had. A rename always leads to a new name, so a reader that tries them in order cannot miss the file.
        self.names = [name]
        # The open streams, including those that have lost their lease and do not know it yet.
        self.streams: list[Stream] = []
        # Whether a restore, or a failed call that may still take effect, has made the log's name and lease uncertain.
        self.is_in_doubt = False
        # Whether an action is changing the log's name or lease. Only one may do so at a time.
        self.is_taken = False
        self.is_deleted = False

    @property
    def path(self) -> str:
        return f"{BUCKET}/{self.names[-1]}"

    def fetch(self, read: Callable[[str], bytes], root: str = BUCKET) -> bytes | None:
        for name in self.names:
            try:
                return read(f"{root}/{name}")
            except Refused as refusal:
                if not refusal.kind.endswith("NotFound"):
                    raise
        return None


@dataclass(eq=False)
class OpenReader:
    client: Ofs | Hdfs
    reader: Reader
    path: str
    # The content that had been acknowledged when the reader opened the file.
    content: bytes
    opened: float = field(default_factory=time.monotonic)
    lock: threading.Lock = field(default_factory=threading.Lock)


class Logs(Feature):
    NAME, CHANCE, NEEDS, SETTINGS = "logs", 0.15, ("ofs",), HSYNC
    PREFERS = ("turnover", "power")

    def start(self) -> None:
        self.systems = self.run.feature(FileSystems)
        self.logs: list[Log] = []
        self.lasting: dict[Ofs | Hdfs, Log] = {}
        # Like the lasting logs, these are left alone by other clients: the youngest log, and those whose writers have yet to notice a restore.
        self.youngest: Log | None = None
        self.surviving: list[Log] = []
        self.readers: list[OpenReader] = []
        # When the last restore has happened, and when all writers must have noticed it.
        self.restored = self.noticed = -math.inf
        self.systems.ofs.mkdirs(BUCKET)
        for client in self.systems.streaming:
            self.keep_writing(client, random.Random(0))
            self.run.repeat(f"{type(client).__name__.lower()} log", 1.5, lambda choice, client=client: self.keep_writing(client, choice))
        self.begin(choice := random.Random(self.run.plan.schedule))
        self.open_reader(choice)
        self.run.load("logs", 3, lambda choice: choice.choice([self.read, self.read_on, self.hsync, self.hsync])(choice))
        self.run.load("leases", 10, lambda choice: choice.choice([self.begin, self.recover, self.take_over])(choice))

    def live(self) -> list[Log]:
        return [log for log in self.logs if not log.is_deleted]

    @contextlib.contextmanager
    def taking(self, log: Log) -> Iterator[Log]:
        log.is_taken = True
        try:
            yield log
        except Failed:
            log.is_in_doubt = True
            raise
        except Refused as refusal:
            if not log.is_in_doubt:
                raise Violation("bytes: a valid request is refused", f"{log.path}: {refusal}") from None
            raise Failed(str(refusal)) from None
        finally:
            log.is_taken = False

    def any_log(self, choice: random.Random) -> contextlib.AbstractContextManager[Log]:
        """Takes a log that no other action is changing, usually one that is being written."""
        free = [log for log in self.live() if not log.is_taken and log not in (*self.lasting.values(), self.youngest, *self.surviving)]
        if not any(log.streams for log in free) and len(self.live()) < LOGS_MAX:
            free.append(self.create(choice.choice(self.systems.streaming), choice))
        if not (free := [log for log in free if not log.is_taken and not log.is_deleted]):
            raise Inapplicable
        return self.taking(choice.choices(free, [4 if log.streams else 1 for log in free])[0])

    def create(self, client: Ofs | Hdfs, choice: random.Random) -> Log:
        self.logs.append(log := Log(f"d{len(self.logs) % 2}/log{len(self.logs)}"))
        log.is_in_doubt = time.monotonic() < self.noticed
        with self.taking(log):
            version = log.propose(b"")
            log.streams.append(stream := Stream(client, client.create(log.path, overwrite=choice.random() < 0.5), version))
            self.write(log, stream, choice)
        return log

    def keep_writing(self, client: Ofs | Hdfs, choice: random.Random) -> None:
        if (log := self.lasting.get(client)) and log.streams:
            self.write(log, log.streams[0], choice)
        else:
            if log:
                self.run.await_recovery()
            self.lasting[client] = self.create(client, choice)

    def write(self, log: Log, stream: Stream, choice: random.Random, closes: bool = False) -> None:
        with stream.lock:
            if stream not in log.streams:
                return
            data = choice.randbytes(choice.choices(list(SIZE_WEIGHTS), list(SIZE_WEIGHTS.values()))[0])
            stream.version.content = (stream.version.content or b"") + data
            is_open = self.sync(log, stream, data, closes)
            # An application may try again after an error.
            if not is_open and not closes:
                closes = choice.random() < 0.3
                is_open = self.sync(log, stream, b"", closes)
            if closes or not is_open:
                self.end(log, stream)

    def sync(self, log: Log, stream: Stream, data: bytes, closes: bool) -> bool:
        what = f"{type(stream.client).__name__.lower()} {'close' if closes else 'hsync'} {log.path} at {len(stream.version.content or b'')}"
        began = time.monotonic()
        try:
            with logged_request(self.run, what, stream.client.seconds):
                try:
                    (stream.writer.close if closes else stream.writer.hsync)(data)
                except (Failed, Refused) as error:
                    raise Refused("lost lease", str(error)) if stream.may_fail or log.is_in_doubt else Failed(str(error)) from None
        except Refused:
            return False
        except Failed as failure:
            if self.systems.had_spare_gateway(began):
                raise Violation("time: a writer fails with one of two gateways", f"{what}: {failure}") from None
            if isinstance(stream.client, Ofs):
                self.run.latency.check_patience(what, began, failure)
            self.run.log(f"{what} has failed: {failure}")
            log.is_in_doubt = True
            return False
        if began >= self.noticed:
            log.acknowledge(stream.version)
            log.is_in_doubt &= log not in self.lasting.values()
        return True

    def end(self, log: Log, stream: Stream) -> None:
        if stream in log.streams:
            log.streams.remove(stream)
            stream.writer.abandon()

    def check(self, log: Log, read: Callable[[str], bytes]) -> bytes | None:
        began, found = time.monotonic(), log.fetch(read)
        if began < self.restored:
            raise Inapplicable
        synced.check(log.name, found, log.possible(began))
        return found

    def seal(self, log: Log, choice: random.Random, began: float) -> Version:
        """Reads the file and records its final content, after a call that began at `began` and has ended all earlier leases."""
        found = self.check(log, choice.choice(self.systems.readers))
        if found is None or began < self.restored:
            raise Inapplicable
        return log.seal(found)

    def require_fencing(self) -> None:
        """Makes a lease recovery inapplicable while a container may be stuck in CLOSING on datanodes of 120c659a.

        Those finalize no block in such a container, and an election can lose its close command; see docs/reference/failure-detection.md."""
        datanodes, recent = set(self.site.datanodes), self.run.latency.since(time.monotonic() - CLOSE_REPEATED_SECONDS)
        if datanodes & self.site.programs.keys() and any(datanodes.intersection(it.daemons) for it in recent):
            raise Inapplicable

    def contest(self, log: Log, choice: random.Random) -> None:
        """Lets the writers of a log continue while another client takes the file. Some of them write again only later."""

        def race(stream: Stream, own: random.Random) -> None:
            for _ in range(own.choice([0, 3, 6])):
                time.sleep(own.choice([0, 0, 0.002, 0.05]))
                self.write(log, stream, own)

        # In a gateway of 120c659a, the failure of a writer also fails a lease recovery that uses the same pipeline.
        may_race = not self.site.programs.keys() & set(self.site.gateways)
        for stream in list(log.streams):
            stream.may_fail, own = True, random.Random(choice.random())
            if may_race:
                self.run.spawn(f"writer of {log.name}", lambda stream=stream, own=own: race(stream, own))

    @action(weight=2, covers=["CreateFile"])
    def begin(self, choice: random.Random) -> None:
        if len(self.live()) >= LOGS_MAX:
            self.delete(choice)
        self.youngest = self.create(choice.choice(self.systems.streaming), choice)

    @action(weight=4, covers=["AllocateBlock", "CommitKey"])
    def hsync(self, choice: random.Random) -> None:
        if not (streams := [(log, stream) for log in self.live() for stream in log.streams]):
            raise Inapplicable
        log, stream = choice.choice(streams)
        for _ in range(choice.choice([1, 1, 5])):
            self.write(log, stream, choice)

    @action(covers=["CommitKey"])
    def close(self, choice: random.Random) -> None:
        with self.any_log(choice) as log:
            for stream in list(log.streams):
                self.write(log, stream, choice, closes=True)

    @action(weight=3, covers=["RecoverLease"])
    def recover(self, choice: random.Random) -> None:
        self.require_fencing()
        with self.any_log(choice) as log:
            began = time.monotonic()
            self.contest(log, choice)
            choice.choice(self.systems.streaming).recover_lease(log.path)
            self.seal(log, choice, began)
            for stream in [it for it in log.streams if choice.random() < 0.5]:
                self.write(log, stream, choice)

    @action(weight=0.3, covers=["admin om list-open-files", "admin om lease recover", "ListOpenFiles"])
    def recover_abandoned(self, choice: random.Random) -> None:
        """Recovers an abandoned file with `admin om lease recover`.

        The command waits for no writer, so the lease must have expired. The writer uses ofs://, because the `hdfs://` client renews the leases of
        all its files."""
        with self.taking(self.create(self.systems.ofs, choice)) as log:
            for stream in list(log.streams):
                with stream.lock:
                    self.end(log, stream)
            listed = self.run.ozone("admin", "om", "list-open-files", "--json", "--prefix", BUCKET).decode()
            if f'{log.name.rpartition("/")[2]}"' not in listed and not log.is_in_doubt:
                raise Violation("truth: an open file is not listed", f"{log.path}: {listed}")
            time.sleep(SOFT_LIMIT_SECONDS + 1)
            if log.is_in_doubt:
                raise Inapplicable
            self.require_fencing()
            began = time.monotonic()
            self.run.ozone("admin", "om", "lease", "recover", "--path", self.systems.uri(log.path))
            self.seal(log, choice, began)

    @action(weight=3, covers=["Append", "ChangeInode"])
    def take_over(self, choice: random.Random) -> None:
        """Reopens a log with another client. Without a lease recovery, that client gets an open file only if the lease has expired."""
        client, recovers = choice.choice(self.systems.streaming), choice.random() < 0.75
        if recovers:
            self.require_fencing()
        with self.any_log(choice) as log:
            # Each stream must have written something, because as in HDFS two streams of one client differ only by their blocks.
            for stream in [it for it in log.streams if isinstance(it.client, Hdfs) and not it.version.has_grown()]:
                self.write(log, stream, choice)
            began, holders = time.monotonic(), [it for it in log.streams if not it.may_fail]
            self.contest(log, choice)
            if recovers:
                client.recover_lease(log.path)
            try:
                writer = client.reopen(log.path)
            except Refused:
                if recovers or not holders:
                    raise
                holders[0].may_fail = False
                return
            is_renewed = any(isinstance(it.client, Hdfs) for it in holders) and not self.run.latency.since(began - SOFT_LIMIT_SECONDS)
            if is_renewed and not recovers and not log.is_in_doubt:
                raise Violation("bytes: a writer loses a lease that it renews", log.path)
            log.streams.append(stream := Stream(client, writer, self.seal(log, choice, began)))
            for _ in range(choice.randrange(3)):
                self.write(log, choice.choice([stream, *log.streams]), choice)

    @action(covers=["RenameKey"])
    def rename(self, choice: random.Random) -> None:
        """Renames a log that no ofs:// writer has open, because only an `hdfs://` writer follows its file to the new name."""
        with self.any_log(choice) as log:
            if len(log.names) == NAMES_MAX or log.is_in_doubt or any(isinstance(it.client, Ofs) for it in log.streams):
                raise Inapplicable
            # 120c659a fails the retried close of a file without a mode that was renamed during an append.
            if "previous" in self.run.programs and any(it.version.start for it in log.streams):
                raise Inapplicable
            old, self.readers = log.path, [it for it in self.readers if it.path != log.path]
            log.names.append(f"{log.names[-1].rpartition('/')[2]}-moved")
            choice.choice(self.systems.clients).rename(old, log.path)

    @action(covers=["DeleteKey"])
    def delete(self, choice: random.Random) -> None:
        """Deletes a log. A writer that still has it open must not bring it back."""
        with self.any_log(choice) as log:
            log.is_deleted, absence = True, log.propose(None)
            self.readers = [it for it in self.readers if it.path != log.path]
            self.contest(log, choice)
            choice.choice(self.systems.clients).delete(log.path)
            log.acknowledge(absence)
            for stream in list(log.streams):
                self.write(log, stream, choice, closes=True)
            self.check(log, choice.choice(self.systems.readers))

    @action(weight=4, covers=["GetKeyInfo"])
    def read(self, choice: random.Random) -> None:
        self.check(choice.choice(self.live()), choice.choice(self.systems.readers))

    @action()
    def open_reader(self, choice: random.Random) -> None:
        log, client = choice.choice(list(self.lasting.values())), choice.choice(self.systems.streaming)
        length, content = log.versions[-1].bounds(math.inf)
        if log.is_in_doubt or not content or not length:
            raise Inapplicable
        with self.taking(log):
            reader = client.open(log.path)
        if not log.is_in_doubt:
            self.readers.append(OpenReader(client, reader, log.path, content[:length]))
            del self.readers[1 : 1 - READERS_MAX]

    @action(weight=2)
    def read_on(self, choice: random.Random) -> None:
        if not self.readers:
            raise Inapplicable
        opened = choice.choice(self.readers)
        start, end = sorted(choice.sample(range(len(opened.content) + 1), 2))
        with opened.lock, logged_request(self.run, f"an open reader of {opened.path} reads {start} to {end}", opened.client.seconds):
            try:
                found = opened.reader.read(start, end - start)
            except Refused as refusal:
                raise Failed(str(refusal)) from None
        if found != opened.content[start:end]:
            raise Violation("bytes: an open reader gets wrong bytes", f"{len(found)} for {start} to {end} of {opened.path}")

    def roll_back(self, since: float) -> None:
        self.restored, self.noticed = time.monotonic(), math.inf
        self.readers = [it for it in self.readers if it.opened < since]
        for log in self.logs:
            log.roll_back(since)
            log.is_in_doubt = True
            # The restored state may have given a fenced writer its lease back.
            log.streams = [it for it in log.streams if not it.may_fail]
        self.surviving = [log for log in self.logs if log.streams]
        self.run.spawn("restore watch", self.await_restored)

    def await_contact(self) -> None:
        """Waits until the OM has responded for `NOTICE_SECONDS` without a gap. A writer cannot learn of a restore from an OM that it does not reach."""
        since = math.inf
        while (asked := time.monotonic()) < since + NOTICE_SECONDS:
            has_responded = self.run.attempt(lambda: self.systems.ofs.listing(VOLUME)) == "succeeded"
            now = time.monotonic()
            since = math.inf if not has_responded else now if now - asked >= NOTICE_SECONDS / 2 else min(since, now)
            time.sleep(1)

    def await_restored(self) -> None:
        restored = self.restored
        self.await_contact()
        if restored == self.restored:
            self.noticed = time.monotonic()
            # What an old writer acknowledges now must be in the new history.
            choice = random.Random(restored)
            for log in self.live():
                for stream in list(log.streams):
                    self.write(log, stream, choice)
                self.run.attempt(lambda log=log: self.check(log, choice.choice(self.systems.readers)))
        if restored == self.restored:
            self.surviving = []

    def verify(self) -> None:
        choice = random.Random(0)
        self.run.attempt(lambda: self.read_on(choice))
        for log in self.logs:
            for read in self.systems.readers:
                self.check(log, read)
        for log in self.live():
            for stream in list(log.streams):
                self.write(log, stream, choice, closes=True)
            for name in log.names:
                with contextlib.suppress(Refused):
                    self.systems.ofs.recover_lease(f"{BUCKET}/{name}")
            self.check(log, choice.choice(self.systems.readers))

    def delete_all(self) -> None:
        self.systems.empty_bucket(BUCKET)
