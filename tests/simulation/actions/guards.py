"""The cluster's guards: the single account is enabled and disabled, and daemons restart with other settings (docs/s3/users.md)."""

import contextlib
import json
import random

from tests.harness.configuration import read_site, write_site
from tests.simulation.actions.grants import CACHE_SECONDS, Grants
from tests.simulation.actions.secure import AccessControl, Secure
from tests.simulation.actions.upgrade import Finalization, Levels, Upgrade
from tests.simulation.catalog import action
from tests.simulation.clients.file_system import Refused
from tests.simulation.clients.s3 import S3
from tests.simulation.clients.users import command
from tests.simulation.meeting import MeetingFaults
from tests.simulation.oracle.access import ANY_CONTENT, EVERYBODY, Change, false_announcements
from tests.simulation.outcomes import Inapplicable, Violation
from tests.simulation.procedure import Procedure
from tests.simulation.sharing import EVERYWHERE
from tests.simulation.site import kind

(SETTING,) = AccessControl.SETTINGS
# These features may leave the cluster below the feature level that guards need.
OLDER_LEVELS = ("upgrade", "levels")
# The environments with which daemons restart. They name no user whom an oracle watches.
VARIABLES = (
    {},
    {"OZONIDE_SINGLE_ACCOUNT": "true"},
    {"OZONIDE_SINGLE_ACCOUNT": "false"},
    {"OZONIDE_ACCESS_KEY": "boss", "OZONIDE_SECRET_KEY": "secret-of-boss", "OZONIDE_SINGLE_ACCOUNT": "true"},
)


class SingleAccount(MeetingFaults):
    """Switches the single account on and off, which changes access only in Alice's bucket.

    Half of the seeds begin as a single account, and all seeds spend most of their time as one."""

    NAME, CHANCE, ORDER = "single-account", 0.15, AccessControl.ORDER
    NEEDS, PREFERS = (AccessControl.NAME,), (Grants.NAME,)
    COVERS = ("admin guard show", "ReadGuards")

    def start(self) -> None:
        self.guards = self.run.feature(AccessControl)
        self.grants = self.run.feature(Grants) if Grants.NAME in self.run.features else None
        if self.has_level() and random.Random(f"mode {self.run.plan.schedule}").random() < 0.5:
            self.store(True)

    def verify(self) -> None:
        """Finishes any upgrade and then enables the single account, so that the switch is tested after each upgrade."""
        if Upgrade.NAME in self.run.features:
            self.run.feature(Upgrade).verify()
        if self.grants:
            self.grants.verify()
        if not self.checked_mode() and self.has_level():
            self.turn(True)

    def has_level(self) -> bool:
        return all(it.has_highest_level for it in self.run.features.values() if isinstance(it, Finalization))

    def checked_mode(self) -> bool:
        known, stored = self.guards.known_mode, self.guards.stored_mode()
        if known is not None and known == self.guards.known_mode != stored:
            raise Violation("access: a guard changes by itself", f"single-account is {'enabled' if stored else 'disabled'}")
        return stored

    def words(self, enables: bool) -> list[str]:
        return ["admin", "guard", "enable" if enables else "disable", "single-account"]

    def store(self, enables: bool) -> None:
        self.guards.known_mode, roll_backs = None, self.run.roll_backs
        command(self.run, None, *self.words(enables))
        self.guards.known_mode = enables if roll_backs == self.run.roll_backs else None

    def turn(self, enables: bool) -> None:
        """Switches the single account. Enabling may only take access away, disabling may only give it, and the dry run must say whose."""
        if not (grants := self.grants):
            return self.store(enables)
        with grants.survey.turn() as before, self.run.within_one_history():
            # It reads each user and bucket in turn, so a slow link delays it as much as several requests.
            announced = command(self.run, None, *self.words(enables), "--dry-run", writes=3).decode()
            change = Change(EVERYWHERE, () if enables else ANY_CONTENT, EVERYBODY, cache_seconds=CACHE_SECONDS)
            with grants.survey.changing(" ".join(self.words(enables)), change):
                self.store(enables)
            views = (before, grants.view) if enables else (grants.view, before)
            for violation in false_announcements(announced, grants.NAME, *views):
                raise violation

    @action(weight=4, covers=["admin guard enable", "admin guard disable", "ChangeGuards"])
    def switch(self, choice: random.Random) -> None:
        with self.guards.mode_lock:
            if not self.has_level():
                return self.try_below_level()
            if self.guards.known_mode is None:
                # The last switch has an unknown result, and may still take effect until the cluster has recovered.
                self.run.await_recovery()
            if was_account := self.checked_mode():
                self.turn(False)
            if not was_account or choice.random() < 0.6:
                self.turn(True)

    def try_below_level(self) -> None:
        """Checks that the guard cannot be enabled at a lowered feature level, where an OM that may become the leader would not enforce it."""
        if Levels.NAME not in self.run.features or not (level := self.run.feature(Levels).lowered_to):
            raise Inapplicable
        with contextlib.suppress(Refused):
            command(self.run, None, *self.words(True), refusals={"Conflict": "feature level"})
            raise Violation("access: a guard is stored below its feature level", level)

    @action(weight=2)
    def take_over(self, choice: random.Random) -> None:
        """Lets Bob manage a bucket name of his own and the ACL of Alice's bucket. Neither a link nor a change of owner may give him her data."""
        link = f"{self.NAME}-{choice.randrange(10**9)}"
        rights = [("s3:*", f"{link}*"), ("s3:PutBucketAcl", Grants.NAME)]
        statements = [{"Effect": "Allow", "Action": name, "Resource": f"arn:aws:s3:::{resource}"} for name, resource in rights]
        if not (grants := self.grants) or Secure.NAME not in self.run.features:
            return
        with grants.survey.turn():
            if not grants.is_account:
                raise Inapplicable
            with self.run.within_one_history(), grants.survey.changing("bob reaches for the bucket", Change()):
                command(self.run, None, "admin", "policy", "set", "bob", "own", "-", input=json.dumps({"Statement": statements}).encode())
                with contextlib.suppress(Refused):
                    command(self.run, "bob", "sh", "bucket", "update", "--user", "bob", grants.root)
                with contextlib.suppress(Refused):
                    command(self.run, "bob", "sh", "bucket", "link", grants.root, f"/s3v/{link}")
                    raise Violation("access: a user lends the account's rights to a link", link)
                command(self.run, None, "admin", "policy", "remove", "bob", "own")


class OtherSettings(Procedure):
    """Restarts daemons with other settings. The surveys of the other features follow each restart, and find any access that a user has gained."""

    NAME, CHANCE = "other-settings", 0.12
    NEEDS, PREFERS, EXCLUDES = ("truth", AccessControl.NAME), (SingleAccount.NAME, Grants.NAME), OLDER_LEVELS

    @action(covers=["s3g", "om"])
    def restart_otherwise(self, choice: random.Random) -> None:
        site = self.site
        gateways = [name for name in site.gateways if kind(name) == "s3g"]
        names = choice.choice([gateways, gateways, [choice.choice(site.oms)], [*site.oms, *gateways]])
        for name in choice.sample(names, len(names)):
            self.run.await_recovery()
            self.truth.await_clean_status()
            # A gateway never gets an explicit `false`, because the manual says that this opens it.
            value = choice.choice([None, None, "true" if name in gateways else "false"])
            kept = {key: it for key, it in read_site(site.root / "conf" / name).items() if key != SETTING}
            with self.without("restart", name):
                self.stop(name)
                write_site(site.root / "conf" / name, kept | ({SETTING: value} if value else {}))
                site.variables[name] = choice.choice(VARIABLES)
                self.run.log(f"{name} starts with {SETTING}={value} and {site.variables[name]}")
                site.up(name)
                del site.variables[name]
        self.run.await_recovery()
        for address in site.s3_addresses:
            if S3(self.run, (site.s3_credentials[0], "a-wrong-secret"), address).call("GET", "/", refusals=[403]).status != 403:
                raise Violation("access: a restart opens the cluster", f"a wrong secret lists the buckets at {address} after the restart of {names}")

    @action(weight=0.3, covers=["admin guard enable"])
    def enable_again(self, choice: random.Random) -> None:
        self.begin()
        if "is already enabled" not in (printed := self.admin("guard", "enable", "access-control", "--dry-run")):
            raise Violation("access: a guard changes by itself", printed)
