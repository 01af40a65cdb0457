"""A cluster whose daemons can be swapped for Java's, and buckets that change at random and know what each snapshot holds."""

import json
import pathlib
import random
import subprocess
import time
from collections.abc import Callable
from typing import Any

from tests.harness import clients
from tests.harness.cluster import Separate
from tests.harness.options import Options
from tests.harness.ports import listens
from tests.harness.settings import WITH_JAVA_DAEMONS

SETTINGS = {
    **WITH_JAVA_DAEMONS,
    "ozone.scm.block.size": "16MB",
    "ozone.block.deleting.service.interval": "1s",
    "ozone.directory.deleting.service.interval": "1s",
    "ozone.snapshot.deleting.service.interval": "1s",
    "ozone.snapshot.filtering.service.interval": "5s",
    "ozone.snapshot.deep.cleaning.enabled": "true",
    "hdds.scm.block.deleting.service.interval": "1s",
    "hdds.datanode.block.deleting.service.interval": "1s",
    "ozone.scm.close.container.wait.duration": "1s",
}
# A Java OM that waits longer for the lock of a snapshot is deadlocked, and is restarted.
LOCK_SECONDS_MAX, JAVA_RESTARTS_MAX = 10, 5
LAYOUTS = {"tree": "FILE_SYSTEM_OPTIMIZED", "flat": "OBJECT_STORE"}

Files = dict[str, bytes]


class Swappable(Separate):
    """The daemons in `java` are Java Ozone's."""

    def __init__(self, options: Options, oms: int = 1, datanodes: int = 3, java: tuple[str, ...] = ()) -> None:
        super().__init__(options.binary, options.root, SETTINGS | options.settings, oms, datanodes=datanodes)
        self.options, self.java = options, set(java)

    def program(self, name: str) -> str:
        return str(clients.JAVA) if name in self.java else self.binary

    def start(self) -> None:
        super().start()
        self.until("SCM leaves safe mode", lambda: "out of safe mode" in self.admin.attempt("admin", "safemode", "status").stdout)

    def start_om(self, name: str, java: bool) -> None:
        self.java = self.java | {name} if java else self.java - {name}
        self.wait_for(name, lambda: listens(self.address_of(name)), self.start_daemon(name))

    def lead(self, name: str) -> None:
        if len(self.oms) > 1:
            self.until(f"{name} leads", lambda: self.admin.attempt("admin", "om", "transfer", "-n", name).returncode == 0)

    def until(self, what: str, holds: Callable[[], object]) -> None:
        end = time.monotonic() + self.options.patience
        while not holds():
            assert time.monotonic() < end, f"timed out: {what}"
            time.sleep(0.5)

    def read(self, key: str) -> bytes:
        file = self.root / "read"
        self.admin.run("sh", "key", "get", "--force", key, str(file))
        return file.read_bytes()

    def files(self, bucket: str, prefix: str = "") -> Files:
        keys = json.loads(self.admin.run("sh", "key", "list", "--all", bucket, *(["--prefix", prefix] if prefix else [])))
        return {key["name"].removeprefix(prefix): self.read(f"{bucket}/{key['name']}") for key in keys if not key["name"].endswith("/")}

    def snapshots(self, bucket: str) -> list[dict[str, Any]]:
        return json.loads(self.admin.run("sh", "snapshot", "list", "--all", bucket))

    def diff(self, bucket: str, first: str, second: str) -> list[str]:
        """The report's lines, with a space behind the kind."""
        words = ["sh", "snapshot", "diff", bucket, first, second]
        self.admin.run(*words)
        self.until(f"{' '.join(words)} is done", lambda: self.admin.run(*words, "-r").startswith("Difference"))
        return [line.replace("\t", " ") for line in self.admin.run(*words, "-r").splitlines()[1:] if line]

    def purge(self, bucket: str, *names: str) -> None:
        for name in names:
            self.admin.run("sh", "snapshot", "delete", bucket, name)

        def are_purged() -> bool:
            return not {it["name"] for it in self.snapshots(bucket)} & set(names)

        def deadlocked() -> list[str]:
            return [name for name in self.oms if name in self.java and self.is_deadlocked(name)]

        for _ in range(JAVA_RESTARTS_MAX):
            self.until(f"{names} of {bucket} are purged", lambda: are_purged() or deadlocked())
            if are_purged():
                return
            for name in deadlocked():
                self.crash(name)
                self.start_om(name, java=True)
                self.lead(name)
        raise AssertionError(f"Java's OM deadlocks at each purge of {names}")

    def is_deadlocked(self, name: str) -> bool:
        """Java's OM takes the locks of two snapshots in one order to purge one of them, and in the other order to delete directories."""

        def waits() -> bool:
            stacks = subprocess.run(["jstack", str(self.processes[name].child.pid)], capture_output=True, text=True, check=True).stdout
            return any("SnapshotDeletingTask" in it and "MultiSnapshotLocks.acquireLock" in it for it in stacks.split("\n\n"))

        if not waits():
            return False
        time.sleep(LOCK_SECONDS_MAX)
        return waits()

    def usage(self, bucket: str) -> tuple[int, ...]:
        info = json.loads(self.admin.run("sh", "bucket", "info", bucket))
        return tuple(info[field] for field in ("usedBytes", "usedNamespace", "pendingDeleteBytes", "pendingDeleteNamespace"))

    def await_clean(self) -> None:
        """Until no block is missing, unreferenced or waiting for its deletion."""

        def is_clean() -> bool:
            self.admin.close_containers()
            found = self.fsck()
            (self.root / "fsck.json").write_text(json.dumps(found))
            # A container that was never written has no replica to close.
            is_closed = not any(
                state in ("OPEN", "CLOSING", "QUASI_CLOSED") and self.admin.replicas(id) for id, state in self.admin.containers().items()
            )
            return is_closed and found["status"] == "HEALTHY" and found["summary"]["unreferencedChecked"]

        self.until("fsck finds nothing (see fsck.json)", is_clean)

    def await_empty(self) -> None:
        """Until the datanodes have deleted every block."""

        def is_empty() -> bool:
            self.admin.close_containers()
            return not any(it["numberOfKeys"] for it in self.admin.query("container", "list", "--all") if it["state"] != "DELETED")

        self.until("all containers are empty", is_empty)


class Bucket:
    """Changes at random, and remembers its snapshots."""

    def __init__(self, cluster: Swappable, name: str) -> None:
        self.cluster, self.path, self.is_tree = cluster, f"/vol/{name}", name == "tree"
        self.random = random.Random(f"{cluster.options.seed} {name}")
        self.live: Files = {}
        self.held: dict[str, Files] = {}
        self.serial = 0
        cluster.admin.run("sh", "bucket", "create", "--layout", LAYOUTS[name], self.path)

    @property
    def uri(self) -> str:
        return f"ofs://{self.cluster.om}{self.path}"

    def new_name(self, *parents: str) -> str:
        self.serial += 1
        return "/".join([*parents, f"n{self.serial}"])

    def directories(self) -> list[str]:
        return sorted({str(parent) for key in self.live for parent in pathlib.PurePath(key).parents} - {"."})

    def put(self, key: str) -> None:
        self.live[key] = self.random.randbytes(self.random.randrange(1, 5000))
        file = self.cluster.root / "written"
        file.write_bytes(self.live[key])
        self.cluster.admin.run("sh", "key", "put", f"{self.path}/{key}", str(file))

    def below(self, path: str) -> list[str]:
        return [key for key in self.live if f"{key}/".startswith(f"{path}/")]

    def rename(self, old: str, new: str) -> None:
        self.cluster.admin.run("sh", "key", "rename", self.path, old, new)
        self.live |= {new + key.removeprefix(old): self.live.pop(key) for key in self.below(old)}

    def delete(self, path: str) -> None:
        words = ["fs", "-rm", "-r", "-skipTrash", f"{self.uri}/{path}"] if self.is_tree else ["sh", "key", "delete", f"{self.path}/{path}"]
        self.cluster.admin.run(*words)
        for key in self.below(path):
            del self.live[key]

    def change(self, count: int) -> None:
        for _ in range(count):
            dice, directories = self.random.random(), self.directories()
            parent = self.random.choice([[], *([it] for it in directories)])
            if dice < 0.4 or len(self.live) < 5:
                self.put(self.new_name(*parent, *([self.new_name()] if self.random.random() < 0.4 else [])))
                continue
            key = self.random.choice(sorted(self.live))
            path = self.random.choice(directories) if self.is_tree and directories and self.random.random() < 0.3 else key
            if dice < 0.55:
                self.put(key)
            elif dice < 0.7:
                self.delete(path)
            elif not any(f"{it}/".startswith(f"{path}/") for it in parent):
                self.rename(path, new := self.new_name(*parent))
                # Another key takes the name that has become free.
                if dice < 0.8 and (others := sorted(self.live.keys() - self.below(new))):
                    self.rename(self.random.choice(others), path)

    def snapshot(self, name: str) -> None:
        self.cluster.admin.run("sh", "snapshot", "create", self.path, name)
        self.held[name] = dict(self.live)

    def purge(self, *names: str) -> None:
        self.cluster.purge(self.path, *names)
        for name in names:
            del self.held[name]

    def verify(self) -> int:
        """Reads the bucket and its snapshots. Returns the number of keys."""
        expected = {"": self.live} | {f".snapshot/{name}/": files for name, files in self.held.items()}
        for prefix, files in expected.items():
            found = self.cluster.files(self.path, prefix)
            wrong = sorted(key for key in files.keys() | found.keys() if files.get(key) != found.get(key))
            assert not wrong, f"{self.path}/{prefix} differs in {wrong}"
        return sum(map(len, expected.values()))
