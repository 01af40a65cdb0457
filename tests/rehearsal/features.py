"""Snapshots, lifecycle rules, conversions, backups and container closing, which run beside the load and have to show that they worked."""

import collections
import dataclasses
import json
import time
from collections.abc import Callable
from typing import Any

from tests.harness import manual
from tests.harness.objects import digest
from tests.rehearsal.clients import S3Client
from tests.rehearsal.cluster import FILES, LIFECYCLE_DAY_SECONDS, OBJECTS
from tests.rehearsal.ledger import Version
from tests.rehearsal.timeline import ADMIN, S3
from tests.rehearsal.workloads import EVERY_INTERFACE, Load, Worker


class Feature(Worker):
    # Each of these must have been counted.
    PROOFS: tuple[str, ...] = ()

    def __init__(self, load: Load) -> None:
        super().__init__(load, type(self).__name__)
        self.counts = dict.fromkeys(self.PROOFS, 0)

    def command(self, *words: object, accepts: Callable[[str], bool] = lambda _: False) -> str:
        """`accepts` may excuse an exit code by the output."""
        with self.timeline.request(ADMIN, "run", " ".join(map(str, words))):
            done = self.site.admin.attempt(*words)
            if done.returncode and not accepts(done.stdout):
                raise RuntimeError(f"exit code {done.returncode}: {done.stderr.strip()[-250:]} {done.stdout[:250]}")
        return done.stdout


@dataclasses.dataclass
class Snapshot:
    name: str
    began: float
    ended: float
    keys: list[str]
    digests: dict[str, str | None] = dataclasses.field(default_factory=dict)


class Snapshots(Feature):
    """A snapshot has what the bucket had at its creation, and never changes. The first one is kept to the end."""

    PROOFS = ("snapshots created", "snapshots deleted", "snapshot keys read again")
    STEPS_PER_SNAPSHOT, KEPT, OBJECTS_CHECKED = 20, 3, 8

    def __init__(self, load: Load) -> None:
        super().__init__(load)
        self.snapshots: list[Snapshot] = []
        self.is_rotating = False
        self.create()

    def create(self) -> None:
        name, began = f"snapshot{next(self.ledger.numbers)}", time.monotonic()
        self.command("sh", "snapshot", "create", FILES, name)
        objects = [key for worker in self.load.objects for key in worker.hot + worker.cold]
        logs = [key for worker in self.load.clients for key in list(getattr(worker, "files", ()))[-1:]]
        self.snapshots.append(Snapshot(name, began, time.monotonic(), self.random.sample(objects, self.OBJECTS_CHECKED) + logs))

    def rotate(self) -> None:
        self.create()
        self.counts["snapshots created"] += 1
        del self.snapshots[1 : -self.KEPT]
        for listed in json.loads(self.command("sh", "snapshot", "list", FILES)):
            if listed["snapshotStatus"] == "SNAPSHOT_ACTIVE" and all(it.name != listed["name"] for it in self.snapshots):
                self.command("sh", "snapshot", "delete", FILES, listed["name"])
                self.counts["snapshots deleted"] += 1

    def read_key(self, snapshot: Snapshot, key: str) -> None:
        if not self.timeline.is_durable(snapshot.ended):
            return
        interface = self.random.choice(EVERY_INTERFACE)
        data = self.fetch(interface, key.replace(FILES, f"{FILES}/.snapshot/{snapshot.name}"))
        self.ledger.check(key, data, snapshot.began, snapshot.ended, f"{interface} in {snapshot.name}")
        self.counts["snapshot keys read again"] += bool(data) and key in snapshot.digests
        if snapshot.digests.setdefault(key, found := None if data is None else digest(data)) != found:
            self.timeline.violate("a snapshot has changed", f"{key} in {snapshot.name}, through {interface}")

    def step(self) -> None:
        if self.is_rotating and self.steps % self.STEPS_PER_SNAPSHOT == 0:
            self.steps += 1
            self.rotate()
        self.read_key(snapshot := self.random.choice(self.snapshots), self.random.choice(snapshot.keys))

    def verify(self) -> None:
        for snapshot in self.snapshots:
            for key in snapshot.keys:
                self.read_key(snapshot, key)


class Lifecycle(Feature):
    """Keys with the rule's prefix expire, neither early nor late. The bucket's other keys are those of a client, which misses none."""

    PROOFS = ("keys expired",)
    PAUSE_SECONDS = 2
    DAYS = 3
    # A key is due at the next midnight, and a scan may have to be repeated after a fault.
    LATE_SECONDS = (DAYS + 1) * LIFECYCLE_DAY_SECONDS + 60

    def __init__(self, load: Load) -> None:
        super().__init__(load)
        self.keys: collections.deque[Version] = collections.deque()
        rule = f"<ID>tmp</ID><Status>Enabled</Status><Filter><Prefix>tmp/</Prefix></Filter><Expiration><Days>{self.DAYS}</Days></Expiration>"
        S3Client(self.site).request("PUT", f"/{OBJECTS}?lifecycle", f"<LifecycleConfiguration><Rule>{rule}</Rule></LifecycleConfiguration>".encode())

    def step(self) -> None:
        self.keys.append(key := self.write(S3, f"{OBJECTS}/tmp/{next(self.ledger.numbers)}", 20_000))
        self.ledger.versions[key.name].append(Version(key.name, 0, None, 0, key.began + self.DAYS * LIFECYCLE_DAY_SECONDS))
        self.read(S3, self.random.choice(self.keys).name)
        while self.keys and self.read(S3, self.keys[0].name) is None:
            self.keys.popleft()
            self.counts["keys expired"] += 1
        # Nothing expires while the OMs are away, or during the hold after a rebuild.
        outages = [event.ended for event in self.timeline.events if event.kind in ("blackout", "rebuild")]
        if self.keys and time.monotonic() > max([self.keys[0].acknowledged, *outages]) + self.LATE_SECONDS:
            self.timeline.violate("a key has not expired", self.keys.popleft().name)


class Conversions(Feature):
    """Converts the keys that the clients use to erasure coding and back."""

    PROOFS = ("keys converted to EC", "keys converted to RATIS")
    PAUSE_SECONDS = 15
    EC, RATIS = ("EC", "rs-3-2-1024k"), ("RATIS", "THREE")
    UNFINISHED = ("COUNTING", "RUNNING", "WAITING")
    JOBS = ((FILES, EC), (OBJECTS, EC), (FILES, RATIS), (FILES, EC), (OBJECTS, RATIS))

    def __init__(self, load: Load) -> None:
        super().__init__(load)
        self.jobs, self.is_running = 0, False

    def status(self, bucket: str) -> dict[str, Any]:
        return json.loads(self.command("sh", "bucket", "convert", bucket, "--status", "--json", accepts=lambda out: '"INCOMPLETE"' in out))

    def step(self) -> None:
        bucket, (kind, replication) = self.JOBS[self.jobs % len(self.JOBS)]
        if not self.is_running:
            self.command("sh", "bucket", "convert", bucket, "--type", kind, "--replication", replication, "--bandwidth", "2MB")
            self.is_running, self.began = True, time.monotonic()
        elif (job := self.status(bucket))["state"] not in self.UNFINISHED:
            # The clients may overwrite a key during each pass, but none may fail.
            if job.get("error"):
                self.timeline.violate("a conversion has failed", job["error"])
            self.counts[f"keys converted to {kind}"] += job["converted"]["keys"]
            self.jobs, self.is_running = self.jobs + 1, False

    def verify(self) -> None:
        if self.is_running and time.monotonic() > self.began + 2 * self.site.options.patience:
            self.timeline.violate("a conversion does not end", f"it began at {self.timeline.clock(self.began)}")


class Closings(Feature):
    """This load would take hours to fill a container, and only closed ones are replicated and lose their deleted blocks."""

    PROOFS = ("containers closed",)
    PAUSE_SECONDS = 60

    def step(self) -> None:
        self.site.admin.close_containers(with_archive=True)
        self.counts["containers closed"] = [*self.site.admin.containers().values()].count("CLOSED")


class Backups(Feature):
    """The blocks of a protected backup outlast the deletions and conversions since."""

    PROOFS = ("backups taken", "backups tested")
    PAUSE_SECONDS = 30
    PROTECTION_SECONDS = 150

    def __init__(self, load: Load) -> None:
        super().__init__(load)
        self.began: float | None = None

    def follow(self, heading: str) -> None:
        values = {manual.BACKUP: self.site.backup, "7d": f"{self.PROTECTION_SECONDS}s"}
        for _, *words in manual.commands("recover/backup.md", heading):
            self.command(*(values.get(word, word) for word in words))

    def step(self) -> None:
        began, self.began = self.began, None
        # A rebuilt SCM has forgotten the protection.
        if began and time.monotonic() < began + self.PROTECTION_SECONDS / 2 and not began < self.timeline.loss[0] < time.monotonic():
            try:
                self.follow("Test a backup")
            except RuntimeError as error:
                # Without a fault, any failure is a violation.
                if str(error).startswith("exit code 1:"):
                    self.timeline.violate("a backup lacks data", str(error))
                raise
            self.counts["backups tested"] += 1
        else:
            began = time.monotonic()
            self.follow("Take a backup")
            self.began = began
            self.counts["backups taken"] += 1
