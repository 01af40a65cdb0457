"""The guards of a site that has moved from HDFS: protected directories and a umask (docs/clients/permissions.md)."""

import contextlib
import itertools
import random
from collections.abc import Callable

from tests.simulation.actions.file_systems import hdfs_clients
from tests.simulation.actions.upgrade import Finalization
from tests.simulation.catalog import Feature, action
from tests.simulation.clients.file_system import Refused
from tests.simulation.clients.s3 import S3
from tests.simulation.clients.users import command
from tests.simulation.clients.webhdfs import WebHdfs
from tests.simulation.meeting import MeetingFaults
from tests.simulation.outcomes import Inapplicable, Violation

VOLUME, BUCKET, OWNER = "site", "site-guards", "keeper"
ROOT = f"/{VOLUME}/{BUCKET}"
PROTECTED = f"{ROOT}/apps/warehouse"
TABLE = f"{PROTECTED}/table"
UMASK = "-Dfs.permissions.umask-mode=077"
# The expected mode of a new entry, by interface. The gateways apply the site's umask, and the commands apply `UMASK`.
MODES = {"S3": "640", "WebHDFS": "640", "fs -mkdir": "700", "fs -put": "600", "sh key put": "600"}


class SiteGuards(MeetingFaults):
    """The actions run as a superuser, because these guards apply to superusers too."""

    NAME, CHANCE, GATEWAYS = "site-guards", 0.08, ("s3g", "httpfs")
    SETTINGS = {"fs.protected.directories": PROTECTED, "fs.permissions.umask-mode": "027"}
    PREFERS = ("hdfs",)

    @classmethod
    def excludes(cls, other: type[Feature]) -> bool:
        """120c659a has neither guard. With access control, modes admit an S3 user only in a secure cluster."""
        return issubclass(other, Finalization) or other.NAME == "access-control"

    def start(self) -> None:
        self.web, self.s3, self.numbers = WebHdfs(self.run), S3(self.run), itertools.count()
        self.hdfs = hdfs_clients(self.run, [OWNER]).get(OWNER)
        self.run.ozone("sh", "volume", "create", VOLUME)
        self.run.ozone("sh", "bucket", "create", ROOT, "--layout", "FILE_SYSTEM_OPTIMIZED", "--user", OWNER)
        self.run.ozone("sh", "bucket", "permissions", "enable", ROOT)
        self.run.ozone("sh", "bucket", "link", ROOT, f"/s3v/{BUCKET}")
        self.web.put(TABLE, b"")

    def verify(self) -> None:
        try:
            self.web.listing(TABLE)
        except Refused as refusal:
            raise Violation("access: a protected directory is lost", str(refusal)) from None

    def delete_all(self) -> None:
        """Deletes the files. That is allowed, because the entries of a protected directory are not protected themselves."""
        for path in (TABLE, f"{ROOT}/new"):
            with contextlib.suppress(Refused):
                self.web.delete(path, recursive=True)

    @action(weight=3, covers=["fs -rm", "fs -mv", "sh key rename", "sh bucket delete", "DeleteKey", "RenameKey", "DeleteBucket"])
    def remove_protected(self, choice: random.Random) -> None:
        path, moved = choice.choice([PROTECTED, f"{ROOT}/apps"]), f"{ROOT}/moved"

        def ozone(*words: str) -> Callable[[], object]:
            return lambda: command(self.run, None, *words, refusals={"AccessControl": "protected"})

        files = choice.choice([it for it in (self.web, self.hdfs) if it])
        attempts = [
            lambda: files.delete(path, recursive=True),
            lambda: files.rename(path, moved),
            lambda: files.replace(path, moved),
            ozone("fs", "-rm", "-r", "-skipTrash", path),
            ozone("-Dozone.fs.trash.interval=60", "fs", "-rm", "-r", path),
            ozone("fs", "-mv", path, moved),
            ozone("sh", "key", "rename", ROOT, path.removeprefix(f"{ROOT}/"), "moved"),
            ozone("sh", "bucket", "delete", "-r", "-y", ROOT),
        ]
        try:
            choice.choice(attempts)()
        except Refused as refusal:
            if "protected" in str(refusal):
                return
        raise Violation("access: a protected directory is not protected", path)

    @action(weight=2, covers=["fs -mkdir", "CreateDirectory", "fs -put", "sh key put"])
    def create_without_mode(self, choice: random.Random) -> None:
        name, interface = f"new/{next(self.numbers)}", choice.choice(list(MODES))
        with self.run.within_one_history():
            try:
                self.create(name, interface)
                mode = self.web.query("GET", f"{ROOT}/{name}", "GETFILESTATUS")["FileStatus"]["permission"]
            except Refused as refusal:
                raise Violation("bytes: a new entry is refused or lost", f"{name} through {interface}: {refusal}") from None
        if mode != MODES[interface]:
            raise Violation("access: a umask has no effect", f"{name} has {mode} after a write through {interface}")

    def create(self, name: str, interface: str) -> None:
        (local := self.site.root / f"{self.NAME}.upload").write_bytes(b"data")
        if interface == "S3":
            self.s3.call("PUT", f"/{BUCKET}/{name}", b"data")
        elif interface == "WebHDFS":
            self.web.put(f"{ROOT}/{name}", b"data")
        elif interface == "sh key put":
            command(self.run, None, UMASK, "sh", "key", "put", f"{ROOT}/{name}", str(local))
        elif interface == "fs -put":
            # This imitates the temporary file of an interrupted copy.
            self.web.put(f"{ROOT}/{name}._COPYING_", b"left")
            command(self.run, None, UMASK, "fs", "-put", str(local), f"{ROOT}/{name}")
        else:
            command(self.run, None, UMASK, "fs", "-mkdir", "-p", f"{ROOT}/{name}")

    @action(covers=["ChangeInode"])
    def copy_open_file(self, choice: random.Random) -> None:
        """Checks that S3 refuses to copy an open file onto itself, because the copy would drop what the writer sends next."""
        if not self.hdfs:
            raise Inapplicable
        name = f"new/{next(self.numbers)}"
        file = self.hdfs.create(f"{ROOT}/{name}")
        headers = {"x-amz-copy-source": f"/{BUCKET}/{name}", "x-amz-metadata-directive": "REPLACE"}
        response = self.s3.call("PUT", f"/{BUCKET}/{name}", headers=headers, refusals=[400, 404])
        if response.status == 200:
            raise Violation("bytes: an open file is replaced by its copy", name)
        with contextlib.suppress(Refused), self.run.request(f"hdfs close {name}"):
            file.close(b"")
