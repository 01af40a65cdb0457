"""The disks of OMs or SCMs return to a snapshot (docs/reference/reverted-disks.md)."""

import contextlib
import random
import time
from collections.abc import Iterator

from tests.harness import archives, hosts, logs
from tests.harness.deployed import machine_of
from tests.harness.disk_snapshot import DiskSnapshot
from tests.harness.operated import MEMBERS_PAGE
from tests.simulation.actions.restores import Restores
from tests.simulation.catalog import action
from tests.simulation.outcomes import Inapplicable
from tests.simulation.procedure import Procedure

# A stale leader stops as soon as it has listed the archive, and a diverged follower at its first heartbeats.
STOP_SECONDS_MAX = 30
# The OM describes the containers that SCM lacks after its next announcement.
ADOPTION_SECONDS = 60


class RevertedDisks(Procedure):
    NAME, CHANCE, NEEDS, ORDER = "reverted-disks", 0.08, ("restores",), 9
    # An embedded gateway cannot be kept from the OM of its machine.
    EXCLUDES = ("embedded", "embedded-s3")

    def start(self) -> None:
        self.restores = self.run.feature(Restores)

    def take_snapshot(self, choice: random.Random, names: list[str]) -> DiskSnapshot:
        """The daemons go on afterwards, and acknowledge further writes."""
        with self.without("snapshot of the disks", *names):
            self.site.crash(*names)
            snapshot = DiskSnapshot(self.site, [path for name in names for path in self.site.files(name)])
            self.site.up(*names)
        self.restores.witnesses.change(choice)
        return snapshot

    def revert(self, snapshot: DiskSnapshot, names: list[str]) -> None:
        snapshot.restore()
        for name in names:
            self.site.drives[machine_of(name)].sync()
        self.site.up(*names)

    @action()
    def revert_scms(self, choice: random.Random) -> None:
        self.begin()
        taken, snapshot = time.monotonic(), self.take_snapshot(choice, names := self.site.scms)
        time.sleep(choice.choice([0, 30, 120]))
        with self.run.disturbance("hold", 0, recovery=0):
            with self.without("restore of the disks", *names):
                self.site.crash(*names)
                self.revert(snapshot, names)
            self.resume_after_scm(choice, taken)

    @action()
    def revert_one_scm(self, choice: random.Random) -> None:
        """The reverted SCM and a lagging one go on as a majority. The third returns with entries that they have lost, and must stop."""
        if not self.site.layout.is_ha:
            raise Inapplicable
        self.begin()
        taken, snapshot = time.monotonic(), self.take_snapshot(choice, [reverted := choice.choice(self.site.scms)])
        leader = self.leader("scm")
        lagging = choice.choice([name for name in self.site.scms if name not in (reverted, leader)])
        [returning] = set(self.site.scms) - {reverted, lagging}
        self.expect_errors([returning], ["has diverged from the majority"])
        with self.run.disturbance("hold", 0, recovery=0):
            with self.without("restore of a disk", *self.site.scms):
                self.stop(lagging)
                self.site.admin.close_containers()
                self.restores.witnesses.change(choice)
                self.stop(returning, reverted)
                self.revert(snapshot, [reverted])
                self.site.up(lagging)
                self.await_ready(reverted, lagging)
                self.site.up(returning)
                self.await_exit([returning], "the diverged SCM stops")
                self.restores.replace(choice, [returning])
            self.resume_after_scm(choice, taken)

    def resume_after_scm(self, choice: random.Random, taken: float) -> None:
        """Goes on with an SCM service that has lost its changes since `taken`."""
        self.restores.restored = time.monotonic()
        for backup in self.restores.backups:
            backup.is_protected &= backup.began <= taken
        # A restarted OM has no blocks in stock.
        self.restart(*self.site.oms)
        self.restores.witnesses.change(choice)
        time.sleep(ADOPTION_SECONDS)
        if self.restores.is_on_hold():
            self.restores.release(choice)
        self.restores.witnesses.check("after the restore of SCM's disks", self.restores.witnesses.state)

    def await_exit(self, names: list[str], what: str) -> None:
        """Waits until one of these daemons has exited, and kills the others."""
        started = [self.site.processes.pop(name) for name in names]
        try:
            self.until(what, lambda: not all(it.alive() for it in started), STOP_SECONDS_MAX)
        finally:
            for process in started:
                process.kill()

    @action()
    def revert_oms(self, choice: random.Random) -> None:
        self.begin()
        if not self.restores.await_archive():
            raise Inapplicable
        snapshot = self.take_snapshot(choice, names := self.site.oms)
        self.restores.await_archive()
        self.expect_errors(names, [logs.STALE_OM])
        restored = choice.choice(names)
        with self.run.disturbance("hold", 0, recovery=0):
            with self.restores.repairing(choice, "recovery", [restored]):
                lost = self.restores.lose(choice, names, wiped=[])
                with self.without_clients(names):
                    self.revert(snapshot, names)
                    self.await_exit(names, "the stale leader stops")
                self.run.roll_back(lost - archives.LOSS_SECONDS)
                self.follow(choice, "A reverted disk", restored, page=MEMBERS_PAGE)
            self.restores.release(choice)

    @contextlib.contextmanager
    def without_clients(self, names: list[str]) -> Iterator[None]:
        """A stale leader serves until it has listed the archive, and the oracle knows no state that goes back and then forward again."""
        links = sorted((sender, machine_of(name)) for sender in {hosts.CLIENT, *map(machine_of, self.site.gateways)} for name in names)
        for link in links:
            self.site.network.set_cut(*link, True)
        try:
            yield
        finally:
            for link in links:
                self.site.network.set_cut(*link, False)
