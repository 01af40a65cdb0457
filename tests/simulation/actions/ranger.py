"""Apache Ranger authorizes the whole cluster, and guards one bucket by names, groups, roles and tags (docs/deploy/ranger.md)."""

import contextlib
import json
import random
import time
from collections.abc import Callable, Iterator, Mapping, Sequence

from tests.harness import ranger
from tests.harness.deployed import machine_of
from tests.harness.hosts import CLIENT
from tests.harness.ranger import RangerAdmin, item, policy
from tests.simulation.actions.file_systems import hdfs_clients
from tests.simulation.actions.secure import GROUPS, AccessControl, Secure, Users
from tests.simulation.catalog import TOPICS, Feature, action
from tests.simulation.clients.admin import leaders, problems, status
from tests.simulation.clients.file_system import Refused
from tests.simulation.clients.s3 import S3
from tests.simulation.clients.users import command
from tests.simulation.fault import Fault
from tests.simulation.oracle.access import ANY_CONTENT, SNAPSHOTS, USERS, Change, View, is_within
from tests.simulation.outcomes import Inapplicable, Violation
from tests.simulation.sharing import BUCKET_LAYOUTS, DIRECTORIES, EVERYWHERE, PATHS, Sharing, files

# This is the default of `policy.pollIntervalMs`, plus the time for a download.
POLL_SECONDS = 30 + 1
# The default of `policy.rest.client.read.timeoutMs`.
READ_TIMEOUT_SECONDS = 30
PORT = 6080
# Everybody may create this key, but nobody may write it.
UNWRITABLE = "unwritable"
# This many reads are enough to reach each OM.
FOLLOWER_READS = 10
# These features of the topic `access` do not depend on what Ozone's ACLs or S3 grant, so they work with Ranger.
COMPATIBLE = ("hdfs", "two-gateways")


class Ranger(Sharing):
    """Ranger allows everything to everybody, except reading the keys of this feature's bucket, and writing the key `UNWRITABLE`."""

    NAME, CHANCE, VOLUME = "ranger", 0.08, "s3v"
    NEEDS, PREFERS, GATEWAYS = (Users.NAME,), ("ranger-outages", AccessControl.NAME), ("s3g",)
    # The oracles of the excluded features expect Ozone's own rules, or those features run a release without Ranger.
    EXCLUDES = (*(name for name in TOPICS["access"] if name not in COMPATIBLE), "single-account", "levels")
    SETTINGS = dict(ranger.SETTINGS)
    COVERS = ("check-migration",)

    def configure(self) -> None:
        site = self.site
        self.superuser = "admin" if Secure.NAME in self.run.features else "root"
        site.configure_all(ranger.SETTINGS)
        self.admin = RangerAdmin(site.network.addresses[CLIENT], PORT).__enter__()
        # Who may read below each directory, who may not read each file, and the members of the only role.
        self.allowed, self.denied, self.team = dict.fromkeys(DIRECTORIES, "@public"), dict.fromkeys(PATHS, ""), "bob"
        self.tagged, self.unwritable_for = PATHS[0], "write"
        self.publish()
        site.further_files.append(self.write_files)
        for name in site.oms:
            self.write_files(name)

    def write_files(self, name: str) -> None:
        security = {"policy.rest.url": self.admin.url, "policy.cache.dir": self.cache_of(name), "super.users": self.superuser}
        ranger.write_plugin_files(self.site.root / "conf" / name, security, {"solr": "true", "solr.urls": self.admin.solr_url})

    def cache_of(self, name: str) -> str:
        return f"{self.site.root}/data/{machine_of(name)}/{name}-ranger"

    def publish(self) -> None:
        bucket, everybody = f"{self.VOLUME}/{self.NAME}", [item("@public")]
        others = ranger.resources("*/*/*") | {"bucket": {"values": [self.NAME], "isExcludes": True}}
        policies = [
            *(policy(path, everybody) for path in ("*", "*/*")),
            policy("other buckets", everybody, resources=others),
            policy(f"{bucket}/*", [item("@public", "write create delete list read_acl write_acl")]),
            policy(f"{bucket}/{UNWRITABLE}", [item("@public", "read")], [item("@public", self.unwritable_for)]),
            *(policy(f"{bucket}/{directory}", [item("@public", "read")]) for directory in DIRECTORIES),
            *(policy(f"{bucket}/{directory}/*", [item(who, "read")]) for directory, who in self.allowed.items()),
            *(policy(f"{bucket}/{path}", deny=[item(who, "read")]) for path, who in self.denied.items()),
        ]
        document = ranger.policies_document(policies, [policy("#PII", deny=[item("alice", "ozone:read")])])
        self.admin.publish(document, ranger.roles_document({"team": self.team}), ranger.tags_document({f"{bucket}/{self.tagged}": "PII"}))

    def members(self, who: str) -> set[str]:
        named = {"@public": set(USERS), "@hr": set(GROUPS["hr"]), "@sales": set(GROUPS["sales"])}
        return self.members(self.team) if who == "%team" else named.get(who, {who} & set(USERS))

    def readers_of(self, path: str) -> set[str]:
        """A file in a snapshot has the readers of its live name."""
        path = path.split("/", 2)[2] if is_within(path, SNAPSHOTS) else path
        allowed = self.members(self.allowed.get(path.partition("/")[0], ""))
        return allowed - self.members(self.denied.get(path, "")) - ({"alice"} if path == self.tagged else set())

    def contradictions(self, view: View) -> Iterator[Violation]:
        for path in files(view):
            if view[path].readers != (expected := self.readers_of(path)):
                yield Violation(
                    "access: Ranger's policies are not followed", f"{path} is read by {sorted(view[path].readers)}, not {sorted(expected)}"
                )

    def create_bucket(self, choice: random.Random) -> None:
        self.clients = self.run.feature(Users).clients | {self.superuser: S3(self.run)}
        self.layout = layout = choice.choice(BUCKET_LAYOUTS)
        self.commands = {name: probe for name, probe in self.reading_commands().items() if name == "sh" or layout != "OBJECT_STORE"}
        self.run.ozone("sh", "bucket", "create", self.root, "--layout", layout)
        # The bucket policy allows everything, to show that a grant in S3 does not override Ranger.
        grant = {"Effect": "Allow", "Principal": {"AWS": list(USERS)}, "Action": "s3:*", "Resource": f"arn:aws:s3:::{self.NAME}/*"}
        if AccessControl.NAME in self.run.features:
            self.s3(self.superuser, "PUT", "?policy", json.dumps({"Version": "2012-10-17", "Statement": [grant]}).encode())
        for path in PATHS:
            self.s3(choice.choice(USERS), "PUT", path, bytes(next(self.lengths)))
        self.site.on(self.site.oms[0], "check-migration")

    def of_write(self, user: str, path: str, content: int, headers: Mapping[str, str] | None) -> Change:
        return Change([path], {content}, self.readers_of(path), sets_permission=True)

    def of_restore(self, snapshot: str, roots: Sequence[str], deletes: bool) -> Change:
        return Change(roots, ANY_CONTENT, sets_permission=True)

    @action(weight=3)
    def change_permission(self, choice: random.Random, path: str | None = None) -> None:
        """Changes Ranger's policies. The change must take effect on every OM within one poll, unless a fault intervenes."""
        path, who = path or choice.choice(PATHS), choice.choice([*USERS, "@hr", "@sales", "%team", "@public"])
        with self.survey.turn(), self.survey.changing(f"Ranger's policies change for {who} and {path}", Change(EVERYWHERE, ANY_CONTENT)):
            match choice.choice(["allow", "deny", "deny", "role", "tag"]):
                case "allow":
                    self.allowed[path.partition("/")[0]] = who
                case "deny":
                    self.denied[path] = choice.choice([who, who, ""])
                case "role":
                    self.team = who.replace("%team", "")
                case "tag":
                    self.tagged = path
            self.publish()
            self.await_undisturbed_poll()

    def await_undisturbed_poll(self) -> None:
        while True:
            self.run.await_recovery()
            began = time.monotonic()
            time.sleep(POLL_SECONDS)
            if not self.run.latency.since(began):
                return

    @action(weight=3, covers=["sh key put"])
    def write(self, choice: random.Random) -> None:
        self.put_by_command(choice)

    @action(weight=3)
    def write_against_deny(self, choice: random.Random) -> None:
        """Tries to write `UNWRITABLE` just after an allowed write, because a client that has written a small key sends the next with fewer
        requests."""
        user, path, target = choice.choice(USERS), choice.choice(PATHS), f"{self.root}/{UNWRITABLE}"
        ways: dict[str, Callable[[], object]] = {
            "S3": lambda: self.s3(user, "PUT", UNWRITABLE, bytes(next(self.lengths))),
            "ozone sh": lambda: command(self.run, user, "sh", "key", "put", target, self.local_file(next(self.lengths))),
        }
        if self.layout == "FILE_SYSTEM_OPTIMIZED" and (hdfs := hdfs_clients(self.run, [user])):
            ways["hdfs://"] = lambda: hdfs[user].create(target, overwrite=True)
        with self.survey.turn():
            content, way = next(self.lengths), choice.choice(list(ways))
            with self.survey.changing(f"{user} puts {path}", self.of_write(user, path, content, {})):
                self.s3(user, "PUT", path, bytes(content))
            with contextlib.suppress(Refused):
                ways[way]()
                raise Violation("access: a write passes a deny", f"{user} writes {target} through {way}")

    @action(covers=["debug ranger check"])
    def explain(self, choice: random.Random) -> None:
        if AccessControl.NAME in self.run.features:
            self.check_policy(choice)
        with self.survey.turn() as view:
            path, user = self.live_file(choice), choice.choice(USERS)
            with self.survey.changing(f"the explanation of {path}", Change()):
                explained = command(self.run, None, "sh", "key", "getacl", f"{self.root}/{path}", f"--explain={user}").decode()
            verdicts = [any(line.split()[1:3] == ["READ", "yes"] for line in explained.splitlines())]
            # A fault may have taken the disk with the cache.
            if not self.run.latency.disturbances:
                groups = ",".join(group for group, members in GROUPS.items() if user in members)
                cached = f"{self.cache_of(self.site.oms[0])}/ozone_{ranger.SERVICE}.json"
                verdicts.append(
                    b"allowed"
                    in self.site.command("debug", "ranger", "check", cached, user, "read", f"{self.root}/{path}", "--groups", groups).stdout
                )
            if set(verdicts) != {user in view[path].readers}:
                raise Violation("access: an explanation is wrong", f"{path} is read by {sorted(view[path].readers)}: {verdicts}\n{explained}")


class RangerOutages(Fault):
    """Ranger Admin and Solr are down, hang, or send damaged replies. No request may be affected, but `status` must report the failure."""

    NAME, CHANCE, NEEDS = "ranger-outages", 0.001, (Ranger.NAME,)

    @classmethod
    def excludes(cls, other: type[Feature]) -> bool:
        """These features can empty the disk of an OM, which then starts without cached policies."""
        return other.NAME in ("restores", "membership", "disks", "damage")

    @action()
    def fail(self, choice: random.Random) -> None:
        admin, fault = self.run.feature(Ranger).admin, choice.choice(RangerAdmin.FAULTS)
        if admin.fault:
            raise Inapplicable
        with self.run.disturbance(f"Ranger Admin {fault}", 0, recovery=POLL_SECONDS + READ_TIMEOUT_SECONDS) as disturbance:
            admin.fault = fault
            try:
                time.sleep(POLL_SECONDS + READ_TIMEOUT_SECONDS + choice.choice([10, 100]))
                found = problems(status(self.site))
            finally:
                admin.fault = None
            if self.run.latency.since(disturbance.began) == [disturbance] and not any("Ranger" in it for it in found):
                raise Violation("truth: status does not name a failed Ranger Admin", f"it {fault}: {found}")

    @action()
    def reject_one_om(self, choice: random.Random) -> None:
        """Keeps one OM from downloading a new deny, while a client prefers followers. That OM may apply its older policies only as the leader."""
        guard, om = self.run.feature(Ranger), choice.choice(self.site.oms)
        reading = ("-D", "ozone.client.follower.read.enabled=true", "sh", "key", "cat", f"{guard.root}/{UNWRITABLE}")
        with guard.survey.turn(), self.run.disturbance(f"Ranger Admin rejects {om}", 0, recovery=POLL_SECONDS) as disturbance:
            if guard.admin.fault or leaders(status(self.site), "om") in ([], [om]):
                raise Inapplicable
            guard.admin.rejected_client, guard.unwritable_for = self.site.network.addresses[machine_of(om)], "read write"
            try:
                guard.publish()
                time.sleep(POLL_SECONDS)
                for _ in range(FOLLOWER_READS):
                    try:
                        command(self.run, choice.choice(USERS), *reading)
                    except Refused as refusal:
                        if refusal.kind != "AccessControl" and self.run.latency.since(disturbance.began) == [disturbance]:
                            raise Violation("access: a follower passes a deny", f"{om} has older policies: {refusal}") from None
            finally:
                guard.admin.rejected_client, guard.unwritable_for = None, "write"
                guard.publish()
