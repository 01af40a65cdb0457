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
POLL_SECONDS = 0.1
# After a daemon's start, each varied by a factor of two.
PROBE_DELAYS = (0.01, 0.05, 0.2, 0.6, 2, 6)


@dataclass(eq=False)
class Snapshot:
    name: str
    created: float
    allowed: dict[Log, list[Bounds]]
    # The first read of a file decides.
    seen: dict[Log, bytes | None] = field(default_factory=dict)


class LogSnapshots(Feature):
    NAME, CHANCE, NEEDS = "log-snapshots", 0.4, ("logs",)

    def start(self) -> None:
        self.logs = self.run.feature(Logs)
        self.systems, self.numbers = self.logs.systems, itertools.count()
        self.snapshots: list[Snapshot] = []
        self.processes = dict(self.site.processes)
        self.run.repeat("restart watch", POLL_SECONDS, self.probe_restarted)

    def probe_restarted(self, choice: random.Random) -> None:
        def probe(delay: float, own: random.Random) -> None:
            time.sleep(delay * own.uniform(0.5, 2))
            own.choice([self.create, self.create, self.create, self.logs.read, self.logs.recover])(own)

        known, self.processes = self.processes, dict(self.site.processes)
        if any(known.get(name) is not process for name, process in self.processes.items()):
            for delay in PROBE_DELAYS:
                own = random.Random(choice.random())
                self.run.spawn(f"probe {delay}", lambda delay=delay, own=own: probe(delay, own))

    @action(weight=2, covers=["CreateSnapshot", "DeleteSnapshot"])
    def create(self, choice: random.Random) -> None:
        """The first one is kept to the end."""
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

    def check(self, snapshot: Snapshot, choice: random.Random) -> None:
        for log, allowed in snapshot.allowed.items():
            found = log.fetch(choice.choice(self.systems.readers), f"{BUCKET}/.snapshot/{snapshot.name}")
            if snapshot not in self.snapshots:
                return
            synced.check(f"{log.name} in {snapshot.name}", found, allowed)
            if (first := snapshot.seen.setdefault(log, found)) != found:
                details = f"{log.name} in {snapshot.name} had {len(first or b'')} bytes, and has {len(found or b'')}"
                raise Violation("bytes: a snapshot has changed", details)

    def roll_back(self, since: float) -> None:
        self.snapshots = [it for it in self.snapshots if it.created < since]

    def verify(self) -> None:
        for snapshot in self.snapshots:
            self.check(snapshot, random.Random(snapshot.name))
