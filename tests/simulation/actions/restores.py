"""Backups, the loss of the OMs' and SCMs' disks, and each procedure that docs/recover has for it."""

import contextlib
import dataclasses
import datetime
import pathlib
import random
import re
import time
from collections.abc import Callable, Iterator

from tests.harness import archives, hosts, manual
from tests.harness.configuration import read_site, write_site
from tests.harness.deployed import machine_of
from tests.harness.operated import remove
from tests.harness.settings import NO_ARCHIVE
from tests.simulation.catalog import action
from tests.simulation.layouts import Layout
from tests.simulation.oracle.latency import OUTAGE
from tests.simulation.oracle.restored import Grants, State, Witnesses
from tests.simulation.outcomes import Inapplicable, Violation
from tests.simulation.procedure import SPARE, Procedure
from tests.simulation.site import kind

WINDOW, OPEN_KEY_AGE = "ozonide.om.archive.window", "ozone.om.open.key.expire.threshold"
# By how much a follower on a healthy network can be behind.
FOLLOWER_LAG_SECONDS = 0.1
# Clients give up a connection after 20 s without an acknowledgement. Until then, the kernel of a killed daemon retransmits its replies.
LOST_REPLIES_SECONDS = 23
# A deleted key passes the services of the OM, SCM and the datanodes.
FREEING_SECONDS = 200
# A new leader ends the reservations of blocks after its first interval of 60 s.
CLEANUP_SECONDS = 70
# So many clients send a write to a leader that has just lost its followers.
CROWD = 40
# Repairs within 500 s count as simultaneous, so the former members would not give way. The rest is for the steps after a repair.
SIMULTANEOUS_SECONDS = 600
SERVICES = (["om"], ["om"], ["scm"], ["scm", "om"])
# The archive learns of a protection within 5 s. The rest is for the faults during which SCM is lost.
PROTECTION_RECORDED_SECONDS = 60
NEWER_STATE = "to give up its later changes, add --force"
GIVING_WAY = ("its state is from before a restore or rebuild", "was replaced by a restore or recovery")


@dataclasses.dataclass
class Backup:
    path: pathlib.Path
    began: float
    keys: State
    is_protected: bool


class Restores(Procedure):
    NAME, CHANCE, ORDER = "restores", 0.25, 8
    PREFERS = ("files", "logs")
    COVERS = ("admin recovery unprotect", "admin archive delete")

    def configure(self) -> None:
        if self.site.key_file.exists():
            self.site.configure_all(archives.new_key(self.site.root))

    def start(self) -> None:
        self.witnesses, self.backups = Witnesses(self.run), list[Backup]()
        # When the last procedure has ended.
        self.restored = 0.0
        # What a restore has left behind in the archive without saying so.
        self.abandoned = ""
        self.has_one_command = "--state" in self.site.admin.run("repair", "restore", "--help")
        self.witnesses.change(random.Random(self.run.plan.schedule))
        # No restore goes back before the start of the other features.
        time.sleep(archives.LOSS_SECONDS)

    def repair(self, choice: random.Random, name: str, options: list[object], earlier: list[object]) -> str:
        """Runs `ozone repair restore`, or its `earlier` form, which is all that a released binary may have. Returns what it prints."""
        words = ["repair", *(["restore", *options] if choice.random() < 0.75 and self.has_one_command else earlier)]
        self.interrupt(choice, name, *words)
        printed = self.on(name, *words, refusal=NEWER_STATE)
        return self.on(name, *words, "--force") if NEWER_STATE in printed else printed

    def bring_back(self, choice: random.Random, name: str, options: list[object], earlier: list[object]) -> str:
        """Repairs only this daemon of its machine, and starts it."""
        flag = f"--{kind(name)}"
        printed = self.repair(choice, name, [flag, *options], [*earlier, flag])
        self.site.up(name)
        return printed

    def take_backup(self, choice: random.Random, is_protected: bool = True) -> Backup:
        path = self.site.root / f"backup{choice.randrange(3)}"
        words = ["backup", path, *([] if is_protected else ["--protect", "0"])]
        self.interrupt(choice, None, "admin", *words)
        backup = Backup(path, time.monotonic(), dict(self.witnesses.state), is_protected)
        self.admin(*words)
        self.backups = [*(it for it in self.backups if it.path != path), backup]
        return backup

    def choose_backup(self, choice: random.Random, needs_protection: bool) -> Backup:
        backup = choice.choice([it for it in self.backups if it.is_protected or not needs_protection] or [self.take_backup(choice)])
        self.witnesses.change(choice)
        return backup

    def forget_protections(self, after: float, is_archived: bool, lost: list[str]) -> None:
        """The archive, and OMs that survive, have those that the OMs had learned of. Earlier releases do not record them."""
        if self.has_one_command and (is_archived or kind(lost[-1]) != "om"):
            after = max(after, time.monotonic() - PROTECTION_RECORDED_SECONDS)
        for backup in self.backups:
            backup.is_protected &= backup.began <= after

    def await_archive(self) -> bool:
        """Returns whether there is one. It then has the witnesses."""
        if is_enabled := bool(self.truth.look().get("archive")):
            self.until("the archive is complete", lambda: self.truth.look()["archive"]["restorable"])
            time.sleep(max(0, self.witnesses.changed + archives.LOSS_SECONDS - time.monotonic()))
        return is_enabled

    @action(weight=2, covers=["admin backup"])
    def back_up(self, choice: random.Random) -> None:
        self.take_backup(choice, is_protected=choice.random() < 0.7)
        self.witnesses.change(choice)

    @action(covers=["repair restore"])
    def inspect_backup(self, choice: random.Random) -> None:
        """Without protection, the newest backup promises the keys that are unchanged, also if they were converted."""
        self.begin()
        backup = self.choose_backup(choice, needs_protection=False)
        is_newest = backup is self.backups[-1] and backup.began > self.restored
        promised = backup.keys if backup.is_protected else dict(backup.keys.items() & self.witnesses.state.items()) if is_newest else {}
        with self.spare_om() as spare:
            self.bring_back(choice, spare, ["--from", backup.path, "--inspect"], ["restore", backup.path, "--inspect"])
            self.await_ready(spare)
            self.witnesses.check("inspection of a backup", backup.keys, backup.keys.keys() - promised.keys(), self.site.host(spare))

    @action(weight=2, covers=["repair restore"])
    def inspect_listed(self, choice: random.Random) -> None:
        """A state of the list that needs no --force has all its data."""
        self.begin()
        if not (self.has_one_command and self.await_archive()):
            raise Inapplicable
        self.witnesses.change(choice)
        if self.restored:
            self.site.admin.close_containers()
            time.sleep(FREEING_SECONDS)
        self.await_archive()
        with self.spare_om() as spare:
            listed = self.on(spare, "repair", "restore", "--inspect", "--dry-run", refusal="--force")
            number = choice.choice(re.findall(r"^ +(\d+) +archive +up to", listed, re.MULTILINE))
            if "Next steps" in self.on(spare, "repair", "restore", "--inspect", "--state", number, refusal="--force"):
                self.site.up(spare)
                self.await_ready(spare)
                self.witnesses.check_readable(f"state {number} of the list", self.site.host(spare))

    @contextlib.contextmanager
    def spare_om(self) -> Iterator[str]:
        self.set_up_spare(name := f"om{SPARE}")
        conf = self.site.root / "conf" / name
        kept = {key: value for key, value in read_site(conf).items() if not re.match(r"ozone\.om\.(service|nodes|address|decom)", key)}
        write_site(conf, kept | {"ozone.om.address": self.site.host(name)})
        try:
            yield name
        finally:
            if name in self.site.processes:
                self.site.wipe(name)

    @action(weight=2, covers=["repair reset", "om", "scm"])
    def replace_member(self, choice: random.Random) -> None:
        if not self.site.layout.is_ha:
            raise Inapplicable
        self.begin()
        names = self.choose_members(choice)
        with self.without("replacement", *names):
            self.lose(choice, names)
            self.hold(names, choice.choice([0, 5, 30]))
            self.replace(choice, names)

    @action(weight=2, covers=["repair recover", "admin recovery release"])
    def recover(self, choice: random.Random) -> None:
        self.survive(choice, self.recover_survivors)

    @action(weight=3, covers=["repair restore"])
    def restore(self, choice: random.Random) -> None:
        self.survive(choice, self.restore_backup)

    @action(weight=5, covers=["repair rebuild", "admin safemode wait"])
    def rebuild(self, choice: random.Random) -> None:
        self.survive(choice, self.rebuild_from_datanodes)

    def survive(self, choice: random.Random, procedure: Callable[[random.Random], None]) -> None:
        """Sometimes the next loss or a fault comes before the release."""
        self.begin()
        with self.run.disturbance("hold", 0, recovery=0):
            procedure(choice)
            if choice.random() < 0.2:
                choice.choice([self.recover_survivors, self.restore_backup, self.rebuild_from_datanodes])(choice)
            if choice.random() < 0.3:
                self.admit_fault(choice)
                self.await_ready(*self.site.daemons)
            self.release(choice)
            self.witnesses.check("after the release", self.witnesses.state)

    def release(self, choice: random.Random) -> None:
        (_, *words), *_ = manual.commands("recover/recovery.md", "Release the hold")
        printed = self.interrupt(choice, None, *words) + self.on(None, *words)
        if self.abandoned and "archive" not in printed:
            self.run.report(Violation("truth: a restore gives up a newer state without naming it", self.abandoned))
        self.abandoned = ""
        self.until("the hold ends", lambda: not self.is_on_hold(), 15)

    def is_on_hold(self) -> bool:
        return any(it["subject"] == "deletions" for it in self.truth.look()["problems"])

    def choose_members(self, choice: random.Random) -> list[str]:
        """The SCM, the OM or both of one machine."""
        digit = choice.choice(self.site.oms)[-1]
        return [service + digit for service in choice.choice(SERVICES)]

    def peers(self, names: list[str]) -> list[str]:
        return [other for name in names for other in self.members(kind(name)) if other != name]

    def lose(self, choice: random.Random, names: list[str], wiped: list[str] | None = None) -> float:
        """Kills the daemons in the middle of their work, and returns when. By default, either all or none lose their disks."""
        with self.aimed_at(choice.choice(names), choice):
            lost = time.monotonic()
            self.site.crash(*names)
        wiped = choice.choice([names, names, []]) if wiped is None else wiped
        self.run.log(f"lost {names}, and the disks of {wiped}")
        for name in wiped:
            remove(self.site.files(name))
        return lost

    @contextlib.contextmanager
    def losing_replies(self, names: list[str]) -> Iterator[None]:
        """Clients will retry calls that these daemons have applied and archived."""
        for name in names:
            self.site.network.set_cut(machine_of(name), hosts.CLIENT, True)
        time.sleep(LOST_REPLIES_SECONDS if names else 0)
        yield
        for name in names:
            self.site.network.set_cut(machine_of(name), hosts.CLIENT, False)

    def replace(self, choice: random.Random, names: list[str]) -> None:
        for name in filter(self.site.files, names):
            self.repair(choice, name, [flag := f"--{kind(name)}"], ["reset", flag])
        self.follow(choice, "Replace a member", *names, block=1)

    def recover_survivors(self, choice: random.Random) -> None:
        """A backup keeps the blocks of the keys that a lagging survivor brings back. It loses what the archive has only if the operator names its state."""
        peers = self.peers(names := self.choose_members(choice))
        if lag := choice.choice([0, 0, 1, 20]) if peers else 0:
            self.take_backup(choice)
        has_om, own_state = kind(names[-1]) == "om", dict(self.witnesses.state)
        is_overtaken = bool(lag) and has_om and self.has_one_command and self.await_archive()
        if followers := self.peers(names[-1:]) if is_overtaken and choice.random() < 0.5 else []:
            self.transfer_to(names[-1])
        time.sleep(FOLLOWER_LAG_SECONDS)
        with self.repairing(choice, "recovery", names):
            with self.leading_alone(followers):
                lost = self.lose(choice, names if lag else names + peers, [] if lag else choice.choice([peers, []]))
            if lag:
                time.sleep(lag)
                if is_overtaken:
                    self.witnesses.change(choice)
                    self.await_archive()
                self.lose(choice, peers)
            if has_om:
                self.run.roll_back(lost - FOLLOWER_LAG_SECONDS * bool(peers))
            for name in names:
                names_state = choice.random() < (0.25 if is_overtaken else 0.6) or not self.has_one_command
                self.bring_back(choice, name, *((["--state", 1], ["recover"]) if names_state else ([], ["restore"])))
                if is_overtaken and kind(name) == "scm":
                    self.leader("scm")
            if is_overtaken and names_state:
                self.witnesses.state = own_state
                self.abandoned = "the survivor lacks writes that the archive has"

    @contextlib.contextmanager
    def leading_alone(self, followers: list[str]) -> Iterator[None]:
        """The block ends a leader whose log has many entries that these followers lack."""
        self.site.crash(*followers)
        clients = [self.launch(None, "sh", "volume", "create", f"/crowd{number}") for number in range(CROWD * bool(followers))]
        time.sleep(bool(followers))
        for client in clients:
            client.kill()
            client.communicate()
        yield
        self.site.up(*followers)

    def restore_backup(self, choice: random.Random) -> None:
        names = self.choose_members(choice)
        backup, is_archived = self.choose_backup(choice, needs_protection=kind(names[-1]) == "om"), self.await_archive()
        forms: tuple[list[object], list[object]] = (["--from", backup.path], ["restore", backup.path])
        with self.repairing(choice, "restore of a backup", names):
            lost = self.lose(choice, names + self.peers(names))
            if kind(names[0]) == "scm":
                self.forget_protections(backup.began, is_archived, names)
                self.bring_back(choice, names[0], *forms)
            if kind(om := names[-1]) == "om":
                is_wiped, self.witnesses.state = not self.site.files(om), dict(backup.keys)
                self.run.roll_back(backup.began)
                if "archive, is newer" not in self.bring_back(choice, om, *forms) and is_archived and is_wiped:
                    self.abandoned = f"the backup lacks the writes of {lost - backup.began:.0f} s, which the archive has"

    def rebuild_from_datanodes(self, choice: random.Random) -> None:
        self.witnesses.change(choice)
        is_archived = self.await_archive()
        names = self.choose_members(choice) if is_archived else [choice.choice(self.site.scms)]
        peers, cluster_id = self.peers(names), self.site.cluster_id()
        with self.repairing(choice, "rebuild", names):
            with self.losing_replies(names + peers if choice.random() < 0.8 else []):
                lost = self.lose(choice, names + peers, names + choice.choice([peers, peers, []]))
            if kind(names[0]) == "scm":
                self.forget_protections(0, is_archived, names)
            if kind(names[-1]) == "scm":
                self.bring_back(choice, names[0], ["--clusterid", cluster_id], ["rebuild", "--clusterid", cluster_id])
                return
            self.run.roll_back(lost - archives.LOSS_SECONDS)
            self.repair(choice, names[-1], ["--clusterid", cluster_id], ["rebuild", "--clusterid", cluster_id])
            self.site.up(*names)
            self.admin("safemode", "wait", "--timeout", 180)

    @contextlib.contextmanager
    def repairing(self, choice: random.Random, what: str, names: list[str]) -> Iterator[None]:
        """The block starts `names` as the only members of their services. The manual's further steps follow, up to the release."""
        site, peers = self.site, self.peers(names)
        with self.run.disturbance(f"{what} ({' '.join(names)})", OUTAGE) as disturbance:
            disturbance.daemons = names
            yield
            previous, self.restored = self.restored, time.monotonic()
            gateways = [*(site.datanodes if "ozonide.s3.embedded" in site.settings else []), *site.gateways]
            restarted = gateways if what == "rebuild" and kind(names[-1]) == "om" else []
            if site.key_file.exists() and kind(names[0]) == "scm" and what != "recovery":
                restarted = [*site.oms, *(gateways if what == "rebuild" else [*site.datanodes, *site.gateways])]
            self.stop(*(restarted := [name for name in restarted if name in site.processes and name not in names]))
            site.up(*restarted)
            self.until("status shows the hold", self.is_on_hold)
            self.await_ready(*names, *restarted)
            self.until("status is not CRITICAL", lambda: self.truth.look()["status"] != "CRITICAL")
        with self.run.disturbance(f"replacement ({' '.join(peers)})", self.stall_without(peers[:1]), recovery=0):
            former = [name for name in peers if site.files(name) and choice.random() < 0.8]
            if former and not (previous and self.restored - previous < SIMULTANEOUS_SECONDS):
                self.let_return(former, names)
            self.replace(choice, peers)
            self.await_ready(*site.daemons)
        self.witnesses.check(what, self.witnesses.state)

    def let_return(self, former: list[str], repaired: list[str]) -> None:
        """Former members start with their old state, and have to give way. They may exit."""
        self.expect_errors(former, GIVING_WAY)
        with self.run.disturbance(f"return of former members ({' '.join(former)})", OUTAGE):
            self.site.up(*former)
            returned = [self.site.processes.pop(name) for name in former]
            time.sleep(2)
            self.truth.check_histories([name for name in former[-1:] + repaired if kind(name) == "om"])
            time.sleep(10)
            for process in returned:
                process.kill()

    def verify(self) -> None:
        """The blocks of lost keys can be reclaimed after a week, for which a lower threshold stands in."""
        for backup in (it for it in self.backups if it.is_protected):
            self.admin("backup", backup.path, "--test")
        if self.restored or WINDOW in self.site.settings:
            self.reconfigure({OPEN_KEY_AGE: "10s", WINDOW: "0s"})
            self.admin("recovery", "unprotect", "--all")
            # The blocks that a restored state has reserved count as referenced until the OM's next cleanup, and may hold lost keys.
            time.sleep(CLEANUP_SECONDS)
            self.until("all blocks are referenced", lambda: (it := self.site.fsck("--reclaim"))["complete"] and not it["unreferencedBlocks"], 600)
            self.reconfigure({OPEN_KEY_AGE: "7d"})
        self.witnesses.check("at the end", self.witnesses.state)
        self.truth.await_clean_status()

    def reconfigure(self, settings: dict[str, object]) -> None:
        self.site.configure_all(settings)
        self.restart(*self.site.oms)

    def delete_all(self) -> None:
        self.admin("recovery", "unprotect", "--all")
        if self.truth.look().get("archive"):
            self.reconfigure(NO_ARCHIVE)
            self.until("the archive is deleted", lambda: self.site.admin.run("admin", "archive", "delete", self.site.om_service))
        self.witnesses.delete_snapshot()
        self.witnesses.delete(*self.witnesses.state)


class Rewinds(Procedure):
    """Restores to a point in time."""

    NAME, CHANCE, NEEDS, ORDER = "rewinds", 0.1, ("restores",), 9
    SETTINGS = {WINDOW: "24h"}

    @staticmethod
    def fits(layout: Layout) -> bool:
        return layout.datanodes >= 3

    def start(self) -> None:
        self.restores, self.grants = self.run.feature(Restores), Grants(self.run)
        self.note_moment()

    def note_moment(self) -> None:
        self.grants.grant()
        self.restores.await_archive()
        time.sleep(archives.LOSS_SECONDS)
        self.moment, self.time, self.keys = time.monotonic(), datetime.datetime.now(datetime.UTC).isoformat(), dict(self.restores.witnesses.state)
        time.sleep(archives.LOSS_SECONDS)

    def choose_moment(self, choice: random.Random) -> None:
        if self.moment < self.restores.restored or choice.random() < 0.3:
            self.note_moment()
        self.restores.witnesses.change(choice)
        time.sleep(choice.choice([0, 20]))

    @action(covers=["repair restore"])
    def inspect(self, choice: random.Random) -> None:
        self.begin()
        self.choose_moment(choice)
        with self.restores.spare_om() as spare:
            self.bring_back(choice, spare, "--inspect")
            self.await_ready(spare)
            self.restores.witnesses.check(f"inspection of {self.time}", self.keys, om=self.site.host(spare))

    @action(weight=2, covers=["repair restore"])
    def rewind(self, choice: random.Random) -> None:
        self.restores.survive(choice, self.restore_moment)

    def restore_moment(self, choice: random.Random) -> None:
        self.choose_moment(choice)
        with self.restores.repairing(choice, "restore to a point in time", names := [choice.choice(self.site.oms)]):
            # The archive cannot be written without them.
            self.stop(*(datanodes := choice.choice([[], [], self.site.datanodes])))
            if choice.random() < 0.8:
                self.grants.revoke(choice, has_datanodes=not datanodes)
                time.sleep(FOLLOWER_LAG_SECONDS)
            self.stop(*self.site.oms)
            self.site.up(*datanodes)
            self.await_ready(*datanodes)
            self.restores.witnesses.state = dict(self.keys)
            self.run.roll_back(self.moment - archives.LOSS_SECONDS)
            self.bring_back(choice, names[0])
        if self.restores.has_one_command:
            self.grants.check(f"restore of {self.time}")

    def bring_back(self, choice: random.Random, name: str, *options: str) -> None:
        self.restores.bring_back(choice, name, ["--at", self.time, *options], ["restore", "--from-datanodes", "--at", self.time, *options])
