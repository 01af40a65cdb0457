"""Keys that change only between procedures, so that a restore must bring back exactly the keys that existed at the restored moment."""

import itertools
import json
import random
import time
from collections.abc import Collection

from tests.simulation.outcomes import Violation
from tests.simulation.run import Run

VOLUME, BUCKET, SHARED = "/restores", "/restores/keys", "/restores/shared"
NAMES = [f"key{number}" for number in range(4)]
SNAPSHOTS = ".snapshot/"
READ_SECONDS_MAX = 20
# The content of each key by its name, including the keys in the snapshot.
State = dict[str, bytes]


def bucket_at(om: str) -> str:
    return f"o3://{om}:9862{BUCKET}" if om else BUCKET


class Witnesses:
    def __init__(self, run: Run) -> None:
        self.run, self.site, self.file = run, run.site, run.site.root / "witness"
        self.state: State = {}
        self.changed = time.monotonic()
        self.snapshot_numbers = itertools.count()
        self.replications: list[tuple[str, ...]] = [(), ()]
        if not {"damage", "datanodes"} & run.features.keys():
            self.replications.append(("--type=RATIS", "--replication=ONE"))
        self.codes = [("--type=EC", f"--replication=rs-3-2-{cell}k") for cell in (512, 1024) if len(self.site.datanodes) >= 5]
        run.ozone("sh", "volume", "create", VOLUME)
        run.ozone("sh", "bucket", "create", BUCKET)

    def change(self, choice: random.Random) -> None:
        deleted, *written = choice.sample(NAMES, choice.randint(2, 3))
        if self.state.pop(deleted, None):
            self.delete(deleted)
        for name in written:
            self.state[name] = choice.randbytes(choice.choice([100, 100_000, 700_000]))
            self.file.write_bytes(self.state[name])
            self.run.ozone("sh", "key", "put", *choice.choice(self.replications + self.codes), f"{BUCKET}/{name}", self.file)
        if choice.random() < 0.3:
            self.delete_snapshot()
            self.run.ozone("sh", "snapshot", "create", BUCKET, snapshot := f"snapshot{next(self.snapshot_numbers)}")
            self.state |= {f"{SNAPSHOTS}{snapshot}/{name}": content for name, content in self.state.items()}
        if self.codes and choice.random() < 0.3:
            self.run.converts = True
            self.run.ozone("sh", "bucket", "convert", BUCKET, *self.codes[-1])
        self.changed = time.monotonic()

    def delete(self, *names: str) -> None:
        self.run.ozone("fs", "-rm", "-skipTrash", *(f"{BUCKET}/{name}" for name in names))

    def delete_snapshot(self) -> None:
        for snapshot in {name.split("/")[1] for name in self.state if name.startswith(SNAPSHOTS)}:
            self.run.ozone("sh", "snapshot", "delete", BUCKET, snapshot)
        self.state = {name: content for name, content in self.state.items() if name in NAMES}

    def read(self, name: str, om: str = "") -> bytes | str:
        """Returns the content or the error."""
        done = self.site.admin.attempt("sh", "key", "get", "--force", f"{bucket_at(om)}/{name}", self.file, seconds=READ_SECONDS_MAX)
        return done.stderr if done.returncode else self.file.read_bytes()

    def listed(self, om: str = "") -> set[str]:
        return {key["name"] for key in json.loads(self.run.ozone("sh", "key", "list", bucket_at(om)))}

    def check_readable(self, when: str, om: str) -> None:
        """Checks only that every listed key can be read. This is for a restore whose moment is unknown, so that no content can be expected."""
        for name in sorted(self.listed(om)):
            if isinstance(found := self.read(name, om), str):
                raise Violation("bytes: a restore lacks promised data", f"{when}: {name}: {found}")

    def check(self, when: str, state: State, doubtful: Collection[str] = (), om: str = "") -> None:
        """Checks that the bucket has exactly `state`. The keys in `doubtful` may have lost their blocks, but must not have other bytes."""
        if (listed := self.listed(om)) != state.keys() & NAMES:
            raise Violation("bytes: a restore has other keys", f"{when}: {sorted(listed)} instead of {sorted(state)}")
        for name, content in state.items():
            if name not in doubtful if isinstance(found := self.read(name, om), str) else found != content:
                raise Violation("bytes: a restore lacks promised data", f"{when}: {name}: {found if isinstance(found, str) else 'wrong bytes'}")


class Grants:
    """ACL entries that exist at a moment. A restore to that moment keeps each entry, unless it has been revoked since."""

    def __init__(self, run: Run) -> None:
        self.run, self.numbers = run, itertools.count()
        self.path, self.is_revoked = "", False
        run.ozone("sh", "bucket", "create", SHARED)

    def grant(self) -> None:
        """Creates an empty key, and lets the users `kept` and `revoked` read it."""
        self.path, self.is_revoked = f"{SHARED}/key{next(self.numbers)}", False
        self.run.ozone("fs", "-touchz", self.path)
        self.run.ozone("sh", "key", "addacl", "-a", "user:kept:r,user:revoked:r", self.path)

    def revoke(self, choice: random.Random, has_datanodes: bool) -> None:
        if self.is_revoked:
            return
        path, self.is_revoked = self.path, True
        if choice.random() < 0.3 and has_datanodes:
            self.run.ozone("fs", "-mv", self.path, path := f"{self.path}.old")
            self.run.ozone("fs", "-touchz", self.path)
        command, acl = choice.choice([("removeacl", "user:revoked:r"), ("addacl", "user:revoked:n"), ("setacl", "user:kept:r")])
        self.run.ozone("sh", "key", command, "-a", acl, path)
        # A prefix denies nobody until it has an ACL, so its first ACL is a revocation too.
        self.run.ozone("sh", "prefix", "setacl", "-a", "user:kept:r", f"{self.path}-prefix/")

    def check(self, when: str) -> None:
        entries = json.loads(self.run.ozone("sh", "key", "getacl", self.path))
        readers = {it["name"] for it in entries if it["aclList"] == ["READ"]}
        if readers != ({"kept"} if self.is_revoked else {"kept", "revoked"}):
            raise Violation("access: a restore has other rights than those that were not revoked", f"{when}: {self.path}: {entries}")
        if self.is_revoked and b"kept" not in self.run.ozone("sh", "prefix", "getacl", f"{self.path}-prefix/"):
            raise Violation("access: a restore has other rights than those that were not revoked", f"{when}: {self.path}-prefix/ has no ACL")
