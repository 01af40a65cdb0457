"""Snapshots of files that are being written, also while restarted daemons know only a part of their state."""

import itertools
import random
import time
from dataclasses import dataclass, field

from tests.simulation.actions.logs import BUCKET, Log, Logs
from tests.simulation.catalog import Feature, action
from tests.simulation.clients.file_system import Refused
from tests.simulation.oracle import synced
from tests.simulation.oracle.synced import Bounds
from tests.simulation.outcomes import Failed, Inapplicable, Violation

SNAPSHOTS_MAX = 4


@dataclass(eq=False)
class Snapshot:
    name: str
    created: float
    allowed: dict[Log, list[Bounds]]
    # What the first read of each file has returned. All later reads must return the same.
    seen: dict[Log, bytes | None] = field(default_factory=dict)


class LogSnapshots(Feature):
    NAME, CHANCE, NEEDS = "log-snapshots", 0.5, ("logs",)

    def start(self) -> None:
        self.logs = self.run.feature(Logs)
        self.systems, self.numbers = self.logs.systems, itertools.count()
        self.snapshots: list[Snapshot] = []
        self.run.load("log snapshots", 30, self.create)

    @action(weight=2, covers=["CreateSnapshot", "DeleteSnapshot"])
    def create(self, choice: random.Random) -> None:
        """Creates a snapshot, and deletes another if there are too many. The first snapshot is kept to the end of the run."""
        name, client, began = f"snapshot{next(self.numbers)}", choice.choice(self.systems.clients), time.monotonic()
        try:
            client.create_snapshot(BUCKET, name)
            self.snapshots.append(snapshot := Snapshot(name, time.monotonic(), {log: log.possible(began) for log in self.logs.live()}))
            self.check(snapshot, choice)
            if len(self.snapshots) > SNAPSHOTS_MAX:
                self.check(old := choice.choice(self.snapshots[1:]), choice)
                if old in self.snapshots:
                    self.snapshots.remove(old)
                    client.delete_snapshot(BUCKET, old.name)
        except Refused as refusal:
            if began < self.logs.noticed:
                raise Failed(str(refusal)) from None
            raise Violation("bytes: a valid request is refused", f"{name} of {BUCKET}: {refusal}") from None

    @action()
    def read(self, choice: random.Random) -> None:
        if not self.snapshots:
            raise Inapplicable
        self.check(choice.choice(self.snapshots), choice)

    def check(self, snapshot: Snapshot, choice: random.Random, is_whole: bool = False) -> None:
        """Reads the files of a snapshot. Unless `is_whole` is set, it reads only those that grow all the time, and one more."""
        logs = list(snapshot.allowed)
        sample = [choice.choice(logs), *self.logs.lasting.values()]
        for log in (it for it in logs if is_whole or it in sample):
            found = log.fetch(choice.choice(self.systems.readers), f"{BUCKET}/.snapshot/{snapshot.name}")
            if snapshot not in self.snapshots:
                return
            synced.check(f"{log.name} in {snapshot.name}", found, snapshot.allowed[log])
            if (first := snapshot.seen.setdefault(log, found)) != found:
                details = f"{log.name} in {snapshot.name} had {len(first or b'')} bytes, and has {len(found or b'')}"
                raise Violation("bytes: a snapshot has changed", details)

    def roll_back(self, since: float) -> None:
        self.snapshots = [it for it in self.snapshots if it.created < since]

    def verify(self) -> None:
        for snapshot in self.snapshots:
            self.check(snapshot, random.Random(snapshot.name), is_whole=True)
