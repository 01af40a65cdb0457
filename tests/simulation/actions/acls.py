"""Users of a secure cluster share a bucket through Ozone's ACLs (docs/deploy/security.md)."""

import contextlib
import random
import re
import time
from collections.abc import Iterator, Mapping, Sequence

from tests.simulation.actions.secure import GROUPS, Users
from tests.simulation.catalog import action
from tests.simulation.clients.s3 import S3
from tests.simulation.clients.users import command
from tests.simulation.oracle.access import ANY_CONTENT, SNAPSHOTS, USERS, Change, contents, is_within
from tests.simulation.outcomes import Inapplicable, Violation
from tests.simulation.sharing import BUCKET_LAYOUTS, EVERYWHERE, PATHS, Sharing, pick

GRANTEES = {f"user:{user}": {user} for user in USERS} | {"group:hr": set(GROUPS["hr"]), "world:": set(USERS)}
KINDS, VERBS = ("volume", "bucket", "prefix", "key"), ("addacl", "removeacl", "setacl")
# The only user whom default ACLs name, and so the only one who can gain access by inheritance.
HEIR = "carol"
MEMBERS = {user: f"user:{user}:rwlc" for user in USERS}


class Acls(Sharing):
    NAME, CHANCE, VOLUME = "acls", 0.12, "guarded"
    NEEDS, GATEWAYS = ("secure", "users"), ("s3g",)
    # With access control, the writer of an object can read it through S3 whatever its Ozone ACL says.
    EXCLUDES = ("access-control",)
    superuser = "admin"

    def create_bucket(self, choice: random.Random) -> None:
        self.clients = self.run.feature(Users).clients | {self.superuser: S3(self.run)}
        layout = self.layout = choice.choice(BUCKET_LAYOUTS)
        self.commands = {name: probe for name, probe in self.reading_commands().items() if name == "sh" or layout != "OBJECT_STORE"}
        self.run.ozone("sh", "volume", "create", self.VOLUME)
        self.run.ozone("sh", "bucket", "create", self.root, "--layout", layout)
        self.run.ozone("sh", "bucket", "link", self.root, f"/s3v/{self.NAME}")
        for kind, address in (("volume", self.VOLUME), ("bucket", self.root)):
            self.run.ozone("sh", kind, "addacl", "-a", ",".join(MEMBERS.values()), address)
        for path in PATHS:
            self.s3(choice.choice(USERS), "PUT", path, bytes(next(self.lengths)))

    def of_write(self, user: str, path: str, content: int, headers: Mapping[str, str] | None) -> Change:
        return Change([path], {content}, {user, HEIR, *(self.view[path].readers if path in self.view else ())}, sets_permission=True)

    def of_restore(self, snapshot: str, roots: Sequence[str], deletes: bool) -> Change:
        return Change(roots)

    @action(weight=8, covers=[*(f"sh {kind} {verb}" for kind in KINDS for verb in VERBS), "AddAcl", "RemoveAcl", "SetAcl"])
    def change_permission(self, choice: random.Random, path: str | None = None) -> None:
        with self.survey.turn() as view:
            kind, verb = "key" if path else choice.choices(KINDS, [1, 1, 1, 5])[0], choice.choice(VERBS)
            if kind != "key":
                return self.change_parent(choice, kind, verb)
            path, grantee = path if path and path in view else self.live_file(choice), choice.choice(list(GRANTEES))
            denies = {path: set(USERS) - GRANTEES[grantee]} if verb == "setacl" else {}
            change = Change([path], () if verb == "removeacl" else ANY_CONTENT, GRANTEES[grantee], denies=denies)
            self.edit(self.actor(choice, path), kind, verb, f"{grantee}:{choice.choice(['r', 'rw', 'a'])}", f"{self.root}/{path}", change)

    def change_parent(self, choice: random.Random, kind: str, verb: str) -> None:
        """Changes the ACL of the volume, the bucket or a prefix. Such an ACL also guards the snapshots."""
        user, roots = choice.choice(USERS), EVERYWHERE
        address = self.address(kind, choice.choice(PATHS))
        default = [f"user:{HEIR}:r[DEFAULT]"] * choice.randint(0, 1)
        acl = ",".join([*(MEMBERS.values() if verb == "setacl" else [MEMBERS[user]]), *default])
        if kind == "prefix" or verb == "setacl":
            # A prefix without entries admits everybody.
            change = Change(roots, ANY_CONTENT)
        elif verb == "addacl":
            change = Change(roots, ANY_CONTENT, {user, HEIR})
        else:
            change = Change(roots, denies={root: {user} - {HEIR} for root in roots})
        actor = self.superuser if kind == "prefix" or choice.random() < 0.8 else user
        self.edit(actor, kind, verb, acl, address, change if actor == self.superuser else Change())

    def address(self, kind: str, path: str) -> str:
        return {"volume": self.VOLUME, "bucket": self.root, "prefix": f"{self.root}/{path.partition('/')[0]}/", "key": f"{self.root}/{path}"}[kind]

    def edit(self, user: str, kind: str, verb: str, acl: str, address: str, change: Change) -> None:
        with self.survey.changing(f"{user} runs {verb} {acl} on {address}", change):
            command(self.run, user, "sh", kind, verb, "-a", acl, address)

    @contextlib.contextmanager
    def interlude(self, begin: Sequence[str], change: Change, end: Sequence[str]) -> Iterator[None]:
        """Runs the block between the commands `begin` and `end`, while the ACLs are not the only thing that decides access.

        After `end`, the ACLs must give the same access as before `begin`."""
        # A restore of the OM could return to a moment between the two commands.
        if {"restores", "rewinds"} & self.run.features.keys():
            raise Inapplicable
        with self.survey.turn():
            denies = self.outsiders(*EVERYWHERE)
            try:
                with self.survey.changing(" ".join(begin), change):
                    command(self.run, None, *begin)
                yield
            finally:
                while self.run.attempt(lambda: self.end_interlude(end, denies)) != "succeeded":
                    time.sleep(5)

    def end_interlude(self, words: Sequence[str], denies: Mapping[str, set[str]]) -> None:
        with self.survey.turn(), self.survey.changing(" ".join(words), Change(EVERYWHERE, ANY_CONTENT, sets_permission=True, denies=denies)):
            command(self.run, None, *words)

    @action(covers=["sh volume update", "sh bucket update"])
    def lend(self, choice: random.Random) -> None:
        kind, user = choice.choice(KINDS[:2]), choice.choice(USERS)
        update = ["sh", kind, "update", self.address(kind, ""), "--user"]
        with self.interlude([*update, user], Change(EVERYWHERE, ANY_CONTENT, {user}), [*update, self.superuser]):
            pass

    @action(weight=3, covers=["sh bucket permissions enable", "sh bucket permissions disable", "sh bucket permissions list"])
    def try_modes(self, choice: random.Random) -> None:
        """Enforces modes for a while. They stay stored afterwards, and must not open the snapshots taken before they are next enforced."""
        if self.layout != "FILE_SYSTEM_OPTIMIZED":
            raise Inapplicable
        switch = ["sh", "bucket", "permissions"]
        with self.survey.turn():
            path, mode = self.live_file(choice), choice.choice(["644", "644", "600"])
            # All users get the volume's ACL first, because with enforced modes only some interfaces need it, and they would disagree.
            self.edit(self.superuser, "volume", "addacl", ",".join(MEMBERS.values()), self.VOLUME, Change(EVERYWHERE, ANY_CONTENT))
            with (
                self.interlude(
                    [*switch, "enable", self.root], Change(EVERYWHERE, ANY_CONTENT, denies=self.outsiders(SNAPSHOTS)), [*switch, "disable", self.root]
                ),
                self.survey.changing(f"chmod {mode} {path}", Change([path], ANY_CONTENT, sets_permission=True)),
            ):
                command(self.run, None, "fs", "-chmod", mode, f"{self.root}/{path}")
                if f"\t/{path}\n" not in command(self.run, None, *switch, "list", self.root).decode():
                    raise Violation("truth: a mode that restricts is not listed", path)
                # It would go on restricting after the interlude.
                command(self.run, None, "fs", "-chmod", "666", f"{self.root}/{path}")

    def outsiders(self, *roots: str) -> dict[str, set[str]]:
        return {path: set(USERS) - entry.readers for path, entry in self.view.items() if is_within(path, *roots)}

    @action(weight=3, covers=["sh key put"])
    def write(self, choice: random.Random) -> None:
        self.put_by_command(choice)

    @action(weight=2, covers=["sh key cp", "sh key rename", "sh key delete"])
    def rearrange(self, choice: random.Random) -> None:
        with self.survey.turn() as view:
            source = self.live_file(choice)
            user, target = self.actor(choice, source), pick(choice, (path for path in PATHS if path != source))
            changes = {
                "cp": self.of_write(user, target, view[source].content or 0, None) if self.reads(user, source) else Change(),
                "delete": Change([source]),
            }
            if "fs" in self.commands and target not in view:
                # The key keeps its own ACL, but a move to another directory escapes the ACL of its prefix.
                changes["rename"] = Change([source, target], contents(view, source) if source[0] != target[0] else ())
            verb = choice.choice(list(changes))
            with self.survey.changing(f"{self.title(user, source)} runs {verb} {source} {target}", changes[verb]):
                arguments = [f"{self.root}/{source}"] if verb == "delete" else [self.root, source, target]
                command(self.run, user, "-Dozone.fs.trash.interval=0", "sh", "key", verb, *arguments)

    @action(covers=[*(f"sh {kind} getacl" for kind in KINDS), "GetAcl", "CheckAccess"])
    def explain(self, choice: random.Random) -> None:
        self.check_policy(choice)
        with self.survey.turn() as view:
            path, user, kind = self.live_file(choice), choice.choice(USERS), choice.choice(KINDS)
            with self.survey.changing(f"the explanation of {path}", Change()):
                command(self.run, None, "sh", kind, "getacl", self.address(kind, path))
                explained = command(self.run, None, "sh", "key", "getacl", self.address("key", path), f"--explain={user}").decode()
            if bool(re.search(r" READ +yes", explained)) != (user in view[path].readers):
                raise Violation("access: an explanation is wrong", f"{path} is read by {sorted(view[path].readers)}:\n{explained}")
