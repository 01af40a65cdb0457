"""The retention time, holds and expiry (docs/recover/retention.md), and restores to the times that `status` offers."""

import contextlib
import datetime
import math
import random
import time
from collections.abc import Iterator

from tests.harness import archives
from tests.simulation.actions.restores import FREEING_SECONDS, WINDOW, Restores
from tests.simulation.catalog import action
from tests.simulation.clients.admin import Json
from tests.simulation.layouts import Layout
from tests.simulation.oracle.latency import OUTAGE
from tests.simulation.oracle.offered import Moment, Offers
from tests.simulation.outcomes import Inapplicable, Violation
from tests.simulation.procedure import Procedure

DAY = 86_400
# A restore ends within this time, so no moment that expires sooner is chosen for one.
RESTORE_SECONDS = 60


def text(seconds: float) -> str:
    return datetime.datetime.fromtimestamp(seconds, datetime.UTC).isoformat()


class RecoveryPoints(Procedure):
    NAME, CHANCE, NEEDS, EXCLUDES, ORDER = "recovery-points", 0.15, ("restores",), ("rewinds",), 9
    SETTINGS = {WINDOW: f"{DAY}s"}

    @staticmethod
    def fits(layout: Layout) -> bool:
        return layout.datanodes >= 3

    def start(self) -> None:
        self.restores, self.offers, self.retention = self.run.feature(Restores), Offers(), DAY
        self.change_keys(random.Random(self.run.plan.schedule + 1))
        self.run.repeat("losses", 0.5, lambda _: self.note_losses())
        self.run.repeat("offers", 20, lambda _: self.look())

    def note_losses(self) -> None:
        if any("SCM was restored" in problem for problem in self.truth.problems):
            self.offers.forget_former_retention()

    def look(self) -> Json:
        """Gets a status report and checks its offers, except when they are unknown: an OM that has just started must first list the archive."""
        archive = (report := self.truth.look()).get("archive")
        is_known = archive["restorable"] and archive.get("summary") if archive else not report["notDiagnosed"]
        if is_known and not self.run.steps_have_ended.is_set():
            self.offers.check(report, time.time())
        return report

    def begin(self) -> Json:
        """Also makes the action inapplicable on 120c659a, which has neither recovery points nor their commands."""
        if "recoveryPoints" not in (report := super().begin()):
            raise Inapplicable
        return report

    def change_keys(self, choice: random.Random) -> Moment:
        """Changes the keys, and returns a moment before the change. If a retention time is set, `status` must offer that moment."""
        self.restores.await_archive()
        time.sleep(archives.LOSS_SECONDS)
        moment = Moment(time.time(), time.monotonic(), dict(self.restores.witnesses.state), self.retention, self.retention)
        time.sleep(archives.LOSS_SECONDS)
        self.restores.witnesses.change(choice)
        self.offers.moments.append(moment)
        self.look()
        return moment

    def choose(self, choice: random.Random, after: float = -math.inf) -> Moment:
        if offered := [it for it in self.offers.among(self.look()) if it.monotonic > after]:
            return choice.choice(offered)
        raise Inapplicable

    def check_bytes(self, moment: Moment) -> None:
        """Restores a spare OM to the moment and checks its keys. A failure is excused if the moment has expired meanwhile."""
        try:
            with self.restores.spare_om() as spare:
                self.on(spare, "repair", "restore", "--om", "--at", text(moment.time), "--inspect")
                self.site.up(spare)
                self.await_ready(spare)
                self.restores.witnesses.check(f"the offered time {text(moment.time)}", moment.keys, om=self.site.host(spare))
        except Violation:
            if moment in self.offers.among(self.look()):
                raise

    @action(weight=4, covers=["repair restore"])
    def inspect(self, choice: random.Random) -> None:
        self.begin()
        self.change_keys(choice)
        if choice.random() < 0.3:
            self.site.admin.close_containers(with_archive=True)
            time.sleep(FREEING_SECONDS)
        self.check_bytes(self.choose(choice))

    @action(weight=2, covers=["repair restore"])
    def rewind(self, choice: random.Random) -> None:
        """Restores the OMs to an offered moment since the last restore.

        Earlier moments are left out, because the other oracles cannot model a lost write that returns."""
        self.begin()
        self.change_keys(choice)
        moment = self.choose(choice, after=self.restores.restored)
        if moment.time + moment.retention < time.time() + RESTORE_SECONDS:
            raise Inapplicable

        def restore(choice: random.Random) -> None:
            with self.restores.repairing(choice, "restore to a point in time", [om := choice.choice(self.site.oms)]):
                self.stop(*self.site.oms)
                self.restores.witnesses.state = dict(moment.keys)
                self.run.roll_back(moment.monotonic - archives.LOSS_SECONDS)
                self.on(om, "repair", "restore", "--om", "--at", text(moment.time))
                self.site.up(om)

        self.restores.survive(choice, restore)
        self.look()

    @action(weight=2)
    def change_retention(self, choice: random.Random) -> None:
        self.begin()
        self.change_keys(choice)
        self.retention = choice.choice([0, 120, 600, DAY])
        self.offers.set_retention(self.retention)
        self.restores.reconfigure({WINDOW: f"{self.retention}s"})
        self.change_keys(choice)

    @action()
    def add_key(self, choice: random.Random) -> None:
        self.begin()
        self.change_keys(choice)
        self.restores.reconfigure(archives.new_key(self.site.root, f"key-{len(self.offers.moments)}"))
        self.change_keys(choice)

    @action(weight=2, covers=["admin recovery hold", "admin recovery release"])
    def hold_deletions(self, choice: random.Random) -> None:
        self.begin()
        self.change_keys(choice)
        with self.run.disturbance("hold", 0, recovery=0):
            self.admin("recovery", "hold")
            moment = self.change_keys(choice)
            self.until("a moment of the hold is offered", lambda: moment in self.offers.among(self.look()), 30)
            time.sleep(choice.choice([0, 0, FREEING_SECONDS]))
            self.check_bytes(choice.choice(self.offers.among(self.look())[-2:]))
            self.restores.release(choice)

    @action(covers=["admin recovery expire"])
    def expire(self, choice: random.Random) -> None:
        self.begin()
        self.change_keys(choice)
        before = choice.choice(self.offers.moments).time + 1
        is_loss = any(it.time < before and it.time + it.retention > time.time() + RESTORE_SECONDS for it in self.offers.among(self.look()))
        with self.hiding_archive() if choice.random() < 0.3 else contextlib.nullcontext():
            printed = self.admin("recovery", "expire", "--before", text(before), refusal="--force")
        if is_loss and not ("This gives up the" in printed and "--force" in printed):
            raise Violation("truth: a recovery point is given up without consent", printed)
        self.look()
        self.offers.give_up(before)
        self.admin("recovery", "expire", "--before", text(before), "--force")
        self.look()

    @contextlib.contextmanager
    def hiding_archive(self) -> Iterator[None]:
        with self.run.disturbance("stop of all datanodes", OUTAGE):
            self.stop(*self.site.datanodes)
            yield
            self.site.up(*self.site.datanodes)
            self.await_ready(*self.site.datanodes)

    @action(covers=["admin recovery test", "admin recovery status"])
    def test(self, choice: random.Random) -> None:
        self.begin()
        self.restores.await_archive()
        if "Recovery: can restore" not in (printed := self.admin("recovery", "status")):
            raise Violation("truth: status is clean, but nothing can be restored", printed)
        backups = [[it.path] for it in self.restores.backups if it.is_protected]
        self.on(choice.choice(self.site.oms), "admin", "recovery", "test", *choice.choice([[], *backups]))
