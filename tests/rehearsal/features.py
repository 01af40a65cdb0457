"""Snapshots, conversions and container closing, which change how the clients reach their data. Each has to show that it worked."""

import dataclasses
import json
import time
from collections.abc import Callable
from typing import Any

from tests.harness.objects import digest
from tests.rehearsal.cluster import FILES, OBJECTS
from tests.rehearsal.timeline import ADMIN
from tests.rehearsal.workloads import EVERY_INTERFACE, Load, Worker


class Feature(Worker):
    # The names of the counters that must not stay at zero, since they prove that the feature has worked.
    PROOFS: tuple[str, ...] = ()

    def __init__(self, load: Load) -> None:
        super().__init__(load, type(self).__name__)
        self.counts = dict.fromkeys(self.PROOFS, 0)

    def command(self, *words: object, accepts: Callable[[str], bool] = lambda _: False) -> str:
        """Runs an `ozone` command. A failure is tolerated if `accepts` returns true for its output."""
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
    """Closes containers by command, because this load would take hours to fill one.

    Only closed containers are replicated and lose their deleted blocks."""

    PROOFS = ("containers closed",)
    PAUSE_SECONDS = 60

    def step(self) -> None:
        self.site.admin.close_containers(with_archive=True)
        self.counts["containers closed"] = [*self.site.admin.containers().values()].count("CLOSED")
