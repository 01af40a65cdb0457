"""A bucket that enforces modes passes from one owner to the next (docs/clients/permissions.md)."""

import json
import random

from tests.simulation.actions.guards import OLDER_LEVELS
from tests.simulation.actions.secure import SUPERUSER, AccessControl, Users
from tests.simulation.catalog import action
from tests.simulation.clients.s3 import S3
from tests.simulation.clients.users import command
from tests.simulation.clients.webhdfs import WebHdfs
from tests.simulation.oracle.access import ANY_CONTENT, SNAPSHOTS, USERS, Change
from tests.simulation.sharing import DIRECTORIES, EVERYWHERE, PATHS, Surveyed, is_admitted

PRIVATE, PUBLIC = "700", "755"


class Owners(Surveyed):
    """The files belong to the superuser, and only the root directory guards them. All users try what only the bucket's owner may do."""

    NAME, CHANCE, VOLUME = "owners", 0.06, "estate"
    NEEDS, GATEWAYS = (Users.NAME,), ("s3g", "httpfs")
    EXCLUDES = (AccessControl.NAME, *OLDER_LEVELS)
    superuser = SUPERUSER

    def create_bucket(self, choice: random.Random) -> None:
        self.clients = self.run.feature(Users).clients | {SUPERUSER: S3(self.run, (SUPERUSER, "any"))}
        self.interfaces = {**self.interfaces, "WebHDFS": lambda user, path: is_admitted(lambda: self.web(user, "GET", path, "OPEN", length=1))}
        self.commands = self.reading_commands()
        self.run.ozone("sh", "volume", "create", self.VOLUME)
        self.run.ozone("sh", "bucket", "create", self.root, "--layout", "FILE_SYSTEM_OPTIMIZED", "--user", choice.choice(USERS))
        self.run.ozone("sh", "bucket", "permissions", "enable", self.root)
        self.run.ozone("sh", "bucket", "link", self.root, f"/s3v/{self.NAME}")
        self.web(SUPERUSER, "PUT", "", "SETPERMISSION", permission=choice.choice([PRIVATE, PUBLIC]))
        for directory in DIRECTORIES:
            self.web(SUPERUSER, "PUT", directory, "MKDIRS", permission=PUBLIC)
        for path in PATHS:
            self.web(SUPERUSER, "PUT", path, "CREATE", bytes(next(self.lengths)), data=True, permission="644")

    def web(self, user: str, method: str, path: str, operation: str, body: bytes = b"", **parameters: object) -> bytes:
        return WebHdfs(self.run, user).call(method, f"{self.root}/{path}", operation, body, **parameters)

    def owner(self) -> str:
        return json.loads(command(self.run, None, "sh", "bucket", "info", self.root))["owner"]

    def of_root(self, owner: str, mode: str) -> Change:
        """The `Change` of an action after which the bucket has this owner, and its root directory has this mode."""
        admitted = {owner} if mode == PRIVATE else set(USERS)
        return Change(EVERYWHERE, ANY_CONTENT, admitted, denies=dict.fromkeys(EVERYWHERE, set(USERS) - admitted))

    @action(weight=2, covers=["sh bucket update"])
    def hand_over(self, choice: random.Random) -> None:
        with self.survey.turn():
            user, mode = choice.choice(USERS), WebHdfs(self.run, SUPERUSER).query("GET", self.root, "GETFILESTATUS")["FileStatus"]["permission"]
            with self.survey.changing(f"{user} becomes the owner, with the root at {mode}", self.of_root(user, mode)):
                command(self.run, None, "sh", "bucket", "update", "--user", user, self.root)

    @action(weight=3, covers=["fs -chmod"])
    def change_root(self, choice: random.Random) -> None:
        with self.survey.turn():
            owner, mode = self.owner(), choice.choice([PRIVATE, PUBLIC])
            user = choice.choice([owner, *USERS])
            with self.survey.changing(f"{user} runs chmod {mode} on the root of {owner}", self.of_root(owner, mode) if user == owner else Change()):
                command(self.run, user, "fs", "-chmod", mode, self.root)

    @action(weight=2, covers=["sh snapshot create", "sh snapshot delete"])
    def snapshot(self, choice: random.Random) -> None:
        with self.survey.turn():
            owner = self.owner()
            user = choice.choice([owner, *USERS])
            verb, name = ("delete", existing[0]) if (existing := self.snapshots()) else ("create", f"snap{next(self.lengths)}")
            change = Change([f"{SNAPSHOTS}/{name}"]) if user == owner else Change()
            with self.survey.changing(f"{user} runs snapshot {verb} {name} in the bucket of {owner}", change):
                command(self.run, user, "sh", "snapshot", verb, self.root, name)
