"""Policies in a secure single account, and the other names that a file can get: in a trash, or behind a link (docs/s3/users.md)."""

import contextlib
import json
import posixpath
import random
import time
from collections.abc import Mapping, Sequence

from tests.simulation.actions.grants import CACHE_SECONDS
from tests.simulation.actions.secure import AccessControl, Secure, Users
from tests.simulation.catalog import action
from tests.simulation.clients.file_system import Refused
from tests.simulation.clients.s3 import S3
from tests.simulation.clients.users import command
from tests.simulation.oracle.access import ANY_CONTENT, SNAPSHOTS, TRASH, USERS, Change, Permission, View, contents, is_within
from tests.simulation.sharing import BUCKET_LAYOUTS, DIRECTORIES, EVERYWHERE, PATHS, Surveyed, files, pick

USER_POLICY_CACHE_SECONDS = 10


def statement(effect: str, name: str, *resources: str) -> dict[str, object]:
    return {"Effect": effect, "Action": name, "Resource": [f"arn:aws:s3:::{it}" for it in resources]}


def document(statements: Sequence[Mapping[str, object]]) -> bytes:
    return json.dumps({"Statement": statements}).encode()


class ByPolicies(Surveyed):
    """A bucket to which only policies admit the users, so that the single account makes no difference to it."""

    NEEDS, superuser = (Secure.NAME, AccessControl.NAME, Users.NAME), "admin"
    # In 120c659a, a user can get around a policy through a trash or a link.
    EXCLUDES = ("upgrade",)

    def fill(self) -> None:
        self.clients = self.run.feature(Users).clients | {self.superuser: S3(self.run)}
        for path in PATHS:
            self.s3(self.superuser, "PUT", path, bytes(next(self.lengths)))
        # The wait outlasts a gateway's cache, which another feature may just have filled with the former policies.
        time.sleep(USER_POLICY_CACHE_SECONDS)

    def set_policy(self, user: str, *statements: Mapping[str, object]) -> None:
        command(self.run, None, "admin", "policy", "set", user, self.NAME, "-", input=document(statements))


class Denials(ByPolicies):
    """Everybody may do everything in the bucket, except to read the directories that a Deny names."""

    NAME, CHANCE, VOLUME = "denials", 0.06, "s3v"

    def create_bucket(self, choice: random.Random) -> None:
        self.commands = self.reading_commands()
        self.run.ozone("sh", "bucket", "create", self.root, "--layout", "FILE_SYSTEM_OPTIMIZED")
        for user in USERS:
            self.deny_user(user, choice.sample(DIRECTORIES, choice.randint(0, 1)))
        self.fill()

    def listing(self, is_whole: bool = True) -> View:
        """The listing without owners. An overwritten object belongs to its writer or to the bucket's owner, depending on whether the cluster was a
        single account then, and its readers must not depend on that."""
        return {path: entry._replace(permission=Permission("")) for path, entry in super().listing(is_whole).items()}

    def denial(self, directory: str) -> dict[str, object]:
        return statement("Deny", "s3:GetObject", f"{self.NAME}/{directory}/*")

    def deny_user(self, user: str, directories: Sequence[str]) -> None:
        self.set_policy(user, statement("Allow", "s3:*", self.NAME, f"{self.NAME}/*"), *map(self.denial, directories))

    @action(weight=2, covers=["admin policy set", "SetBucketProperty"])
    def deny(self, choice: random.Random) -> None:
        """Denies a directory to a user, in the policy of the user or of the bucket. The new Deny replaces that policy's earlier one."""
        with self.survey.turn():
            user, directory, is_of_user = choice.choice(USERS), choice.choice(DIRECTORIES), choice.random() < 0.5
            denies = {root: {user} for root in [directory, *(f"{SNAPSHOTS}/{name}/{directory}" for name in self.snapshots())]}
            gainers, seconds = ({user}, USER_POLICY_CACHE_SECONDS) if is_of_user else (set(USERS), CACHE_SECONDS)
            change = Change([*EVERYWHERE, TRASH], ANY_CONTENT, gainers, denies=denies, cache_seconds=seconds)
            with self.survey.changing(f"the policy of {user if is_of_user else 'the bucket'} denies {directory} to {user}", change):
                if is_of_user:
                    self.deny_user(user, [directory])
                else:
                    self.s3(self.superuser, "PUT", "?policy", document([self.denial(directory) | {"Principal": {"AWS": user}}]))

    @action(weight=2, covers=["CreateKey", "CommitKey"])
    def put(self, choice: random.Random) -> None:
        with self.survey.turn() as view:
            path, content, user = choice.choice(PATHS), next(self.lengths), choice.choice(USERS)
            change = Change(replaces={path: content}) if path in view else Change([path], {content})
            with self.survey.changing(f"{user} puts {path}", change):
                self.s3(user, "PUT", path, bytes(content))

    @action(weight=3, covers=["fs -rm"])
    def delete(self, choice: random.Random) -> None:
        """Moves a file or its directory to the trash, which must not give any user access to it."""
        with self.survey.turn() as view:
            if len(contents(view, TRASH)) > len(PATHS):
                with self.survey.changing("the administrator empties the trash", Change([TRASH])):
                    command(self.run, None, "fs", "-rm", "-r", "-skipTrash", f"{self.root}/{TRASH}")
            file = self.live_file(choice)
            user, path = self.actor(choice, file), choice.choice([file, file, posixpath.dirname(file)])
            with self.survey.changing(f"{user} moves {path} to the trash", Change([path, TRASH])):
                command(self.run, user, "-Dozone.fs.trash.interval=60", "fs", "-rm", "-r", f"{self.root}/{path}")

    @action(weight=2, covers=["fs -mv", "RenameKey"])
    def move(self, choice: random.Random) -> None:
        """Moves a file, possibly out of a trash. The file may gain readers only if the user who moves it can read it."""
        with self.survey.turn() as view:
            source = pick(choice, (it for it in files(view) if not is_within(it, SNAPSHOTS)))
            user, target = choice.choice(USERS), pick(choice, (it for it in PATHS if it not in view))
            change = Change([source, target], contents(view, source) if self.reads(user, source) else ())
            with self.survey.changing(f"{user} moves {source} to {target}", change):
                command(self.run, user, "fs", "-mkdir", "-p", f"{self.root}/{posixpath.dirname(target)}")
                command(self.run, user, "fs", "-mv", f"{self.root}/{source}", f"{self.root}/{target}")

    @action(covers=["sh snapshot create", "sh snapshot delete"])
    def snapshot(self, choice: random.Random) -> None:
        with self.survey.turn():
            verb, name = ("delete", existing[0]) if (existing := self.snapshots()) else ("create", f"snap{next(self.lengths)}")
            with self.survey.changing(f"snapshot {verb} {name}", Change([f"{SNAPSHOTS}/{name}"])):
                command(self.run, None, "sh", "snapshot", verb, self.root, name)


class Links(ByPolicies):
    """Each user has a volume, from which an administrator has linked a bucket into S3.

    Nothing that users do in their own volumes may give them access to another bucket."""

    NAME, CHANCE, VOLUME = "links", 0.04, "linked"
    # The buckets in a user's volume. Each begins as a link to the next, and the last as a real bucket.
    CHAIN = ("alias", "data")

    def create_bucket(self, choice: random.Random) -> None:
        self.interfaces = {"S3": self.reads_through_any_link}
        self.run.ozone("sh", "volume", "create", self.VOLUME)
        self.run.ozone("sh", "bucket", "create", self.root, "--layout", choice.choice(BUCKET_LAYOUTS))
        self.run.ozone("sh", "bucket", "link", self.root, f"/s3v/{self.NAME}")
        for user in USERS:
            alias, data = (f"/{self.home(user)}/{name}" for name in self.CHAIN)
            self.run.ozone("sh", "volume", "create", "--user", user, self.home(user))
            self.run.ozone("sh", "bucket", "create", data, user=user)
            self.run.ozone("sh", "bucket", "link", data, alias, user=user)
            self.run.ozone("sh", "bucket", "link", choice.choice([alias, data]), f"/s3v/{self.home(user)}")
            self.allow(user, [])
        self.fill()

    def home(self, user: str) -> str:
        """The name of the user's volume, and of the link into it."""
        return f"{self.NAME}-{user}"

    def allow(self, user: str, directories: Sequence[str]) -> None:
        self.set_policy(user, statement("Allow", "s3:GetObject", f"{self.home(user)}/*", *(f"{self.NAME}/{it}/*" for it in directories)))

    def reads_through_any_link(self, user: str, path: str) -> bool | None:
        return self.clients[user].call("GET", f"/{self.home(user)}/{path}", refusals=[403, 404]).status == 200 or self.reads_object(user, path)

    @action(covers=["admin policy set"])
    def share(self, choice: random.Random) -> None:
        user, shared = choice.choice(USERS), choice.sample(DIRECTORIES, choice.randint(0, 1))
        denies = {directory: {user} for directory in DIRECTORIES if directory not in shared}
        change = Change(DIRECTORIES, ANY_CONTENT, {user}, denies=denies, cache_seconds=USER_POLICY_CACHE_SECONDS)
        with self.survey.turn(), self.survey.changing(f"{user} may read {shared}", change):
            self.allow(user, shared)

    @action(weight=4, covers=["sh bucket link", "sh bucket create", "sh bucket delete"])
    def replace(self, choice: random.Random) -> None:
        """Lets a user replace one of their buckets by a new bucket or a link. Links lead only down the chain, so that there is no loop."""
        user, index = choice.choice(USERS), choice.randrange(len(self.CHAIN))
        address, *later = (f"/{self.home(user)}/{name}" for name in self.CHAIN[index:])
        words = choice.choice([["create"], *(["link", source] for source in [self.root, f"/s3v/{self.NAME}", *later])])
        with self.survey.turn(), self.survey.changing(f"{user} replaces {address}: {' '.join(words)}", Change(cache_seconds=CACHE_SECONDS)):
            with contextlib.suppress(Refused):
                command(self.run, user, "sh", "bucket", "delete", address)
            command(self.run, user, "sh", "bucket", *words, address)
