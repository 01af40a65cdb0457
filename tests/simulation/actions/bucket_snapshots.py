"""A snapshot has what its bucket had during its creation, and never changes (docs/operate/snapshots.md)."""

import contextlib
import itertools
import json
import random
import time
from collections.abc import Iterator
from dataclasses import dataclass

from tests.simulation.actions.objects import NOT_FOUND, Objects, all_objects
from tests.simulation.catalog import Feature, action
from tests.simulation.clients.shell import Answer, shell
from tests.simulation.oracle.objects import check_content
from tests.simulation.outcomes import Failed, Inapplicable, Violation

SCHEDULE_SECONDS, SCHEDULE_KEEPS = 10, 2


@dataclass
class Snapshot:
    bucket: str
    name: str
    created: float
    # The sizes that each key may have in the snapshot. The first read of a key reduces them to one.
    possible: dict[str, list[int | None]]
    users: int = 0

    @property
    def prefix(self) -> str:
        return f".snapshot/{self.name}/"

    def check(self, key: str, size: int | None) -> None:
        if size not in self.possible[key]:
            raise Violation("bytes: a snapshot differs", f"/{self.bucket}/{self.prefix}{key} is {size} instead of one of {self.possible[key]}")
        self.possible[key] = [size]


def is_within(key: str, path: str) -> bool:
    return not path or key == path or key.startswith(f"{path}/")


def replay(entries: list[dict[str, str]], old: dict[str, int], new: dict[str, int]) -> dict[str, int]:
    """Brings a copy of `old` up to date by a diff, as DistCp does: it renames and deletes, and then copies only what the diff names."""
    copy: dict[str, int | None] = dict(old)
    for entry in entries:
        kind, path, target = entry["diffType"], entry["sourcePath"].removeprefix("./"), entry.get("targetPath", "").removeprefix("./")
        if kind in ("-", "R"):
            removed = {key: copy.pop(key) for key in list(copy) if is_within(key, path)}
            copy |= {target + key.removeprefix(path): size for key, size in removed.items() if kind == "R"}
    renamed = {it["sourcePath"]: it["targetPath"] for it in entries if it["diffType"] == "R"}
    for entry in entries:
        for path in {"+": [entry["sourcePath"]], "M": [entry["sourcePath"], renamed.get(entry["sourcePath"], "")]}.get(entry["diffType"], []):
            copy[path.removeprefix("./")] = new.get(path.removeprefix("./"))
    return {key: size for key, size in copy.items() if size is not None and not key.startswith(".Trash/")}


class BucketSnapshots(Feature):
    NAME, CHANCE, NEEDS = "bucket-snapshots", 0.2, ("objects",)

    def start(self) -> None:
        self.s3, self.numbers = self.run.feature(Objects).s3, itertools.count()
        self.snapshots: list[Snapshot] = []
        self.scheduled: set[str] = set()

    @property
    def owners(self) -> dict[str, Objects]:
        return {bucket: it for it in all_objects(self.run) for bucket in it.buckets}

    def command(self, verb: str, bucket: str, *words: object, refusals: tuple[str, ...] = ()) -> Answer:
        return shell(self.run, "sh", "snapshot", verb, f"/s3v/{bucket}", *words, refusals=refusals)

    def names(self, bucket: str) -> list[str]:
        return [it["name"] for it in json.loads(self.command("list", bucket, "--all").output) if it["snapshotStatus"] == "SNAPSHOT_ACTIVE"]

    def take(self, bucket: str) -> Snapshot:
        name = f"snapshot{next(self.numbers)}"
        with self.run.within_one_history():
            answer = self.command("create", bucket, name, refusals=("FILE_ALREADY_EXISTS",))
        if answer.refusal:
            raise Violation("bytes: a request takes effect twice", f"the new {name} of {bucket} exists already")
        return self.record(bucket, name, answer.began)

    def record(self, bucket: str, name: str, began: float) -> Snapshot:
        possible = {key.key: key.possible(began) for key in self.owners[bucket].buckets[bucket].values()}
        self.snapshots.append(Snapshot(bucket, name, time.monotonic(), possible))
        return self.snapshots[-1]

    def choose(self, choice: random.Random) -> Snapshot:
        return choice.choice(self.snapshots) if self.snapshots else self.take(choice.choice(list(self.owners)))

    @contextlib.contextmanager
    def using(self, snapshot: Snapshot, page_size: int = 1000) -> Iterator[dict[str, int]]:
        """Yields the sizes of the snapshot's keys, and keeps other actions from deleting the snapshot."""
        snapshot.users += 1
        try:
            with self.run.within_one_history():
                listed = self.s3.sizes(snapshot.bucket, snapshot.prefix, page_size)
                for key in snapshot.possible:
                    snapshot.check(key, listed.get(snapshot.prefix + key))
                yield {key: size for key, (size,) in snapshot.possible.items() if size is not None}
        finally:
            snapshot.users -= 1

    def read_key(self, snapshot: Snapshot, key: str, through_shell: bool = False) -> None:
        path = f"/{snapshot.bucket}/{snapshot.prefix}{key}"
        data = self.run.ozone("sh", "key", "cat", f"/s3v{path}") if through_shell else self.s3.call("GET", path).body
        snapshot.check(key, len(data))
        check_content(path, len(data), data)

    @action(weight=3, covers=["sh snapshot create", "CreateSnapshot"])
    def create(self, choice: random.Random) -> None:
        self.take(choice.choice([*self.owners, *(it.bucket for it in self.snapshots)]))

    @action(weight=3)
    def read(self, choice: random.Random) -> None:
        with self.using(snapshot := self.choose(choice), choice.choice([2, 1000])) as sizes:
            for key in choice.choices(list(sizes), k=2):
                self.read_key(snapshot, key, through_shell=choice.random() < 0.2)

    @action(weight=3, covers=["sh snapshot delete", "sh snapshot info", "DeleteSnapshot", "GetSnapshotInfo", "SnapshotStep"])
    def delete(self, choice: random.Random) -> None:
        if (snapshot := self.choose(choice)).users:
            raise Inapplicable
        self.snapshots.remove(snapshot)
        with self.run.within_one_history():
            # A restore whose client has failed keeps its snapshot for five minutes.
            if self.command("delete", snapshot.bucket, snapshot.name, refusals=("restore",) if self.run.latency.disturbances else ()).refusal:
                raise Inapplicable
            if b"SNAPSHOT_ACTIVE" in self.command("info", snapshot.bucket, snapshot.name, refusals=("FILE_NOT_FOUND",)).output:
                raise Violation(
                    "bytes: an acknowledged write is lost or undone", f"{snapshot.name} of {snapshot.bucket} is active after its deletion"
                )

    @action(weight=2, covers=["sh snapshot restore", "PlanSnapshotRestore", "RestoreSnapshot"])
    def restore(self, choice: random.Random) -> None:
        with self.using(snapshot := self.choose(choice)) as sizes:
            bucket, key, deletes = snapshot.bucket, choice.choice(list(sizes)), choice.random() < 0.5
            path, objects = choice.choice(["", "", key, key.split("/")[0]]), self.owners[bucket]
            with objects.changing(bucket, {it: sizes.get(it) for it in (snapshot.possible if deletes else sizes) if is_within(it, path)}):
                if self.command("restore", bucket, snapshot.name, *[path] * bool(path), *["--delete"] * deletes, refusals=(NOT_FOUND,)).refusal:
                    raise Violation("bytes: a valid request is refused", f"the restore of {path!r} from {snapshot.name} of {bucket}")
        objects.check_listing(bucket, "", time.monotonic(), self.s3.sizes(bucket))

    @action(covers=["sh snapshot diff", "sh snapshot listDiff", "SubmitSnapshotDiff", "SnapshotDiff", "ListSnapshotDiffJobs"])
    def diff(self, choice: random.Random) -> None:
        with self.using(first := self.choose(choice)) as old, self.using(second := self.take(first.bucket)) as new:
            began = self.command("diff", first.bucket, first.name, second.name).began
            time.sleep(1)
            jobs = json.loads(self.command("listDiff", first.bucket, "--all-status", "--all").output)
            report = self.command("diff", first.bucket, first.name, second.name, "--get-report", "--json").output
            if b'"DONE"' not in report or all(job["toSnapshot"] != second.name for job in jobs):
                # Diff jobs do not survive a failover.
                raise Failed(repr(report)) if self.run.latency.since(began) else Violation("time: a diff is not ready", f"{report!r} {jobs}")
            if replay(entries := json.loads(report)["snapshotDiffReport"]["diffList"], old, new) != new:
                raise Violation("bytes: a diff misses a change", f"{entries} does not lead from {old} to {new} in {first.bucket}")

    @action(weight=0.3, covers=["sh snapshot schedule", "sh snapshot list", "ListSnapshot"])
    def schedule(self, choice: random.Random) -> None:
        if (bucket := choice.choice(list(self.owners))) in self.scheduled:
            raise Inapplicable
        self.scheduled.add(bucket)
        with self.run.within_one_history():
            began = self.command("schedule", bucket, "--every", f"{SCHEDULE_SECONDS}s", "--keep", SCHEDULE_KEEPS).began
            time.sleep((SCHEDULE_KEEPS + 1.5) * SCHEDULE_SECONDS)
            self.command("schedule", bucket, "--clear")
            names = [name for name in self.names(bucket) if name.startswith("scheduled-")]
        # One more snapshot is tolerated, because the schedule may have been cleared between creating one and deleting the oldest.
        if len(names) > SCHEDULE_KEEPS + 1 or len(names) < SCHEDULE_KEEPS and not self.run.latency.disturbances:
            raise Violation("time: a schedule keeps other snapshots", f"{bucket} has {names}")
        if names:
            self.record(bucket, names[-1], began)

    def roll_back(self, since: float) -> None:
        self.snapshots = [it for it in self.snapshots if it.created < since]

    def verify(self) -> None:
        for snapshot in self.snapshots:
            with self.using(snapshot) as sizes:
                for key in sizes:
                    self.read_key(snapshot, key)

    def delete_all(self) -> None:
        for bucket in self.owners:
            if bucket in self.scheduled:
                self.command("schedule", bucket, "--clear")
            for name in self.names(bucket):
                self.site.until(
                    f"{name} is deleted", lambda it=(bucket, name): not self.command("delete", *it, refusals=("restore",)).refusal, seconds=330
                )
