"""A rolling upgrade from the last release, its rollback, and the feature level (docs/operate/upgrade.md)."""

import contextlib
import pathlib
import random
import time
from collections.abc import Iterator

from tests.harness import archives, upgrade
from tests.simulation.actions.secure import AccessControl
from tests.simulation.catalog import Feature, action
from tests.simulation.clients.admin import feature_level, problems
from tests.simulation.fault import HEARTBEAT_SECONDS
from tests.simulation.outcomes import Inapplicable, Violation
from tests.simulation.procedure import Procedure

# The disks are large, because 120c659a reserves the full size of each open container.
DISK_BYTES = 500 << 30
ONE_ACCOUNT = "belong to one account"
GATEWAY_ORDER = ("s3g", "hdfs", "httpfs", "nbd")


class Finalization(Procedure):
    has_highest_level: bool

    def finalize_level(self) -> None:
        self.admin("om", "finalizeupgrade")
        self.until("the upgrade is finalized", lambda: not any("finalized" in it for it in problems(self.truth.look())))
        highest = max(it["release"]["featureLevel"] for it in self.truth.look()["releases"] if it["release"])
        self.until(f"the feature level is {highest}", lambda: self.level() == highest)
        self.has_highest_level = True

    def level(self) -> int | None:
        return feature_level(self.site, self.leader("om"))


class Upgrade(Finalization):
    """The cluster begins on the last release. The operator's commands and the clients are those of the new one."""

    NAME, CHANCE, PROGRAMS = "upgrade", 0.12, ("previous",)
    has_highest_level = False

    @classmethod
    def excludes(cls, other: type[Feature]) -> bool:
        """Most faults are excluded, because they would find bugs of the last release that have been fixed since."""
        return other.ROLE == "fault" and other.NAME not in ("crashes", "failovers")

    def configure(self) -> None:
        self.previous, self.is_finalized = self.run.programs["previous"], False
        self.site.programs |= dict.fromkeys(self.site.daemons, self.previous)
        self.site.disk_bytes = DISK_BYTES
        for disk in self.site.drives.values():
            disk.resize(DISK_BYTES)
        # The archive gets its key before the upgrade. Otherwise the upgrade would turn the archive on, `status` would warn until the leader runs the
        # new release, and a rollback would need further steps.
        if self.site.key_file.exists() and "restores" not in self.run.plan.features:
            self.site.configure_all(archives.new_key(self.site.root))

    def in_order(self, are_old: bool) -> list[str]:
        site = self.site
        gateways = sorted(site.gateways, key=lambda name: GATEWAY_ORDER.index(name[:-1]))
        return [name for name in [*site.scms, *site.datanodes, *site.oms, *gateways] if (name in site.programs) == are_old]

    def switch(self, choice: random.Random, names: list[str]) -> None:
        """Restarts each of these daemons with the other release."""
        site = self.site
        for name in names:
            self.run.await_recovery()
            self.truth.await_clean_status()
            heading = "Upgrade" if name in site.programs else "Roll back"
            with self.without(heading.lower(), name):
                self.stop(name)
                # Clients must make progress while the daemon is down, not just wait for its return.
                self.hold([name], choice.choice([0, 6]))
                if not site.programs.pop(name, None):
                    site.programs[name] = self.previous
                site.up(name)
                self.await_ready(name)
                self.until(f"{name} is back", lambda it=name, heading=heading: "in safe mode" not in upgrade.follow(site, heading, daemon=it), 600)
                time.sleep(HEARTBEAT_SECONDS if name in site.datanodes and name in site.programs else 0)
            if name in site.oms and site.layout.is_ha and choice.random() < 0.5:
                self.transfer_to(choice.choice(site.oms))
        self.check_data("change of the release")

    @action(weight=4)
    def advance(self, choice: random.Random) -> None:
        """Upgrades the next few daemons. It often stops between two OMs, so that the next steps run against both releases."""
        if not (names := self.in_order(are_old=True)):
            raise Inapplicable
        last = choice.choices(range(len(names)), [4 if name in (*self.site.oms, names[-1]) else 1 for name in names])[0]
        self.switch(choice, names[: last + 1])

    @action(weight=2)
    def retreat(self, choice: random.Random) -> None:
        if not self.in_order(are_old=False):
            self.advance(choice)
        if self.is_finalized or not self.site.layout.is_ha and "om1" not in self.site.programs:
            raise Inapplicable
        names = self.in_order(are_old=False)[::-1]
        self.switch(choice, names[: choice.choice([1, 4, len(names)])])

    @action(
        covers=["admin om finalizeupgrade", "admin om finalizationstatus", "admin scm finalizeupgrade", "FinalizeUpgrade", "FinalizeUpgradeProgress"]
    )
    def finalize(self, choice: random.Random) -> None:
        self.switch(choice, self.in_order(are_old=True))
        if self.site.layout.is_ha and not self.is_finalized:
            expected = upgrade.finalization_status(self.previous, pathlib.Path(self.site.binary))
            if (printed := upgrade.follow(self.site, "Finalize").strip()) != expected:
                raise Violation("truth: a wrong finalization status", f"{printed} instead of {expected}")
        self.is_finalized = True
        self.admin("scm", "finalizeupgrade")
        self.finalize_level()

    def verify(self) -> None:
        if not self.is_finalized:
            self.finalize(random.Random(0))
        self.run.features["traffic"].verify()


class Levels(Finalization):
    """Lowers the feature level, which must stay lowered until the next finalization, even across faults."""

    NAME, CHANCE = "levels", 0.06
    lowered_to: int | None = None
    has_highest_level = True

    @classmethod
    def excludes(cls, other: type[Feature]) -> bool:
        """The clients of the excluded features need the highest level, and a restore would bring back an earlier level."""
        return other.ROLE != "fault" and other.NAME not in (
            cls.NAME,
            "traffic",
            "truth",
            "turnover",
            "secure",
            "inspection",
            "restarts",
            "membership",
            "access-control",
            "single-account",
        )

    def check_level(self) -> None:
        if self.lowered_to and (level := self.level()) != self.lowered_to:
            raise Violation("truth: a lowered feature level does not stay", f"{level} instead of {self.lowered_to}")

    @action(weight=2, covers=["admin om lower-feature-level"])
    def lower(self, choice: random.Random) -> None:
        self.check_level()
        if self.truth.level <= 1:
            raise Inapplicable
        level = choice.randrange(1, self.truth.level)
        with self.keeping_mode() as is_account:
            if is_account:
                if ONE_ACCOUNT not in self.admin("om", "lower-feature-level", level, refusal=ONE_ACCOUNT):
                    raise Violation("access: a guard is stored below its feature level", level)
                return
            with self.truth.level_lock:
                self.lowered_to = self.truth.level = level
                self.has_highest_level = False
                self.admin("om", "lower-feature-level", level)
        self.check_level()

    @contextlib.contextmanager
    def keeping_mode(self) -> Iterator[bool]:
        """Yields whether the cluster is a single account, which is not switched during the block."""
        if AccessControl.NAME not in self.run.features:
            yield False
            return
        with (guards := self.run.feature(AccessControl)).mode_lock:
            yield guards.is_account

    @action(covers=["admin om finalizeupgrade"])
    def finalize(self, _: random.Random) -> None:
        self.verify()

    def verify(self) -> None:
        self.check_level()
        with self.keeping_mode():
            self.lowered_to = None
        self.finalize_level()
