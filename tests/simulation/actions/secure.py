"""The ways to protect a cluster (docs/deploy/security.md), and its users. The other features act as the administrator."""

import json
import pathlib
import threading
import time

from tests.harness.hosts import CLIENT
from tests.harness.operated import SECURE
from tests.simulation.catalog import Feature
from tests.simulation.clients.s3 import S3
from tests.simulation.clients.users import command, printed_key
from tests.simulation.oracle.access import USERS

SUPERUSER = "hdfs"
GROUPS = {"hr": ("alice", "carol"), "sales": ("bob", "carol"), "supergroup": (SUPERUSER,)}
FIRST_ID = 70_000


class Secure(Feature):
    """Key files, TLS, tokens and Ozone's ACLs."""

    NAME, CHANCE, ORDER = "secure", 0.15, -2
    SETTINGS = dict(SECURE)
    COVERS = ("s3 getsecret",)

    @classmethod
    def excludes(cls, other: type[Feature]) -> bool:
        """The HDFS gateways would need Kerberos, and NBD clients would need certificates."""
        return bool({"hdfs", "httpfs", "nbd"} & set(other.GATEWAYS)) or "ozonide.hdfs.embedded" in other.SETTINGS

    def configure(self) -> None:
        self.site.make_secure()

    def start(self) -> None:
        self.site.s3_credentials = printed_key(self.run.ozone("s3", "getsecret", "-e"))


class AccessControl(Feature):
    NAME, CHANCE, ORDER, GATEWAYS = "access-control", 0.05, -1, ("s3g",)
    SETTINGS = {"ozonide.s3.access.control": "true"}
    COVERS = ("SignForS3",)

    def configure(self) -> None:
        # Whether the cluster is a single account, or `None` after a failed switch or a restore.
        self.known_mode: bool | None = False
        # This lock is held while the mode or the feature level changes, since each restricts the other.
        self.mode_lock = threading.Lock()

    def start(self) -> None:
        if Secure.NAME not in self.run.features:
            self.site.s3_credentials = printed_key(self.run.ozone("admin", "user", "add", "--inherit", "root", "-e"))

    def roll_back(self, since: float) -> None:
        if "single-account" in self.run.features:
            self.known_mode = None

    def stored_mode(self) -> bool:
        return json.loads(command(self.run, None, "admin", "guard", "show", "--json"))["singleAccount"]

    @property
    def is_account(self) -> bool:
        """Whether the cluster is a single account.

        The cluster is asked only if the mode is unknown. Its answer is not remembered during a disturbance, when a failed switch can still take
        effect."""
        if self.known_mode is not None:
            return self.known_mode
        began, mode = time.monotonic(), self.stored_mode()
        if not self.run.latency.since(began) and not self.mode_lock.locked():
            self.known_mode = mode
        return mode


class TwoGateways(Feature):
    """Bob and the holders of sessions use a second S3 gateway, while grants and sessions are made through the first."""

    NAME, CHANCE, ORDER, GATEWAYS = "two-gateways", 0.05, -4, ("s3g",)

    def configure(self) -> None:
        self.site.add_further_gateway("s3g9")


class Users(Feature):
    """Accounts on all machines, each with a primary group of its own, and their access keys."""

    NAME, CHANCE = "users", 0

    def configure(self) -> None:
        users = [*USERS, SUPERUSER]
        groups = dict.fromkeys(users, ()) | GROUPS
        added = {
            "passwd": [f"{user}:x:{id}:{id}::/:/bin/false\n" for id, user in enumerate(users, FIRST_ID)],
            "group": [f"{group}:x:{id}:{','.join(groups[group])}\n" for id, group in enumerate(groups, FIRST_ID)],
        }
        for name, lines in added.items():
            system, own = pathlib.Path("/etc", name), self.site.root / name
            own.write_text("".join([*(line for line in system.read_text().splitlines(keepends=True) if line.startswith("root:")), *lines]))
            self.site.network.run(CLIENT, "mount", "--bind", own, system)

    def start(self) -> None:
        checks_secrets = {Secure.NAME, AccessControl.NAME} & self.run.features.keys()
        keys = {user: printed_key(self.run.ozone("admin", "user", "add", user, "-e")) if checks_secrets else (user, "any") for user in USERS}
        self.clients = {user: S3(self.run, key, self.site.s3_addresses[-1] if user == "bob" else "") for user, key in keys.items()}
        if Secure.NAME in self.run.features:
            self.run.ozone("sh", "volume", "addacl", "-a", ",".join(f"user:{user}:rwlc" for user in USERS), "/s3v")
