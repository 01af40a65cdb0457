"""Guests that use block volumes, and their administrator (docs/clients/block-volumes.md)."""

import contextlib
import itertools
import json
import math
import random
import threading
import time
from collections.abc import Iterator
from typing import Any, NamedTuple

from tests.harness import nbd
from tests.simulation.catalog import Feature, action
from tests.simulation.clients.guest import HANDOVER_SECONDS, PORT, Guest, Rejected
from tests.simulation.clients.shell import shell
from tests.simulation.oracle.objects import MB, noise
from tests.simulation.oracle.sectors import SECTOR, Sectors
from tests.simulation.outcomes import Failed, Inapplicable, Violation
from tests.simulation.site import GATEWAY_DIGIT

BUCKETS = {"/machines/flat": "obs", "/machines/tree": "fso"}
SIZE_MAX = 4 * MB
DISKS_MAX = 4
# A reader that has no attachment token sees the guest's flushes within this time.
FOLLOW_SECONDS = 2
# The log of a small disk may exceed its data by this much.
LOG_SLACK_BYTES = 16 * MB
COMMAND_SECONDS = HANDOVER_SECONDS + 2


class Snapshot(NamedTuple):
    path: str
    data: bytes
    created: float


class Disk:
    guest: Guest

    def __init__(self, path: str, data: bytes, parent: "Disk | None" = None) -> None:
        self.path, self.size, self.parent = path, len(data), parent
        self.sectors = Sectors(path, data.ljust(SIZE_MAX, b"\0"))
        self.snapshots: list[Snapshot] = []
        # The lock makes the disk's guest send one request at a time.
        self.busy = threading.Lock()
        # When the disk got its current name, and when its guest was last served.
        self.named = self.served = time.monotonic()
        # After a restore of the OM, writes from this time on may be lost.
        self.undone = math.inf


class BlockVolumes(Feature):
    # A secure cluster is excluded, because it requires certificates from NBD clients.
    NAME, CHANCE, GATEWAYS, EXCLUDES = "block-volumes", 0.25, ("nbd",), ("secure",)
    COVERS = ("nbd", "disk list")

    def configure(self) -> None:
        self.site.configure_all({"ozonide.nbd.address": f"0.0.0.0:{PORT}"})

    def start(self) -> None:
        self.numbers, self.administrator = itertools.count(), threading.Lock()
        self.disks: list[Disk] = []
        self.run.ozone("sh", "volume", "create", "/machines")
        for bucket, layout in BUCKETS.items():
            self.run.ozone("sh", "bucket", "create", bucket, "--layout", layout)
            self.create_in(bucket)
        self.run.load("guest", 2, lambda choice: choice.choice([self.write, self.write, self.read, self.flush])(choice))

    def command(self, *words: object, done: str = "") -> bytes:
        """Runs `ozone disk`, and repeats it if an outage makes it fail.

        A repetition may be refused with the text `done`, because the failed attempt may have taken effect."""
        refusals: list[str] = []
        while True:
            with self.run.within_one_history():
                with contextlib.suppress(Failed):
                    return shell(self.run, "disk", *words, refusals=refusals, seconds=COMMAND_SECONDS).output
                refusals = [done] if done else []
                time.sleep(5)

    def info(self, disk: Disk) -> dict[str, Any]:
        return json.loads(self.command("info", disk.path))

    def new_path(self, beside: Disk) -> str:
        return f"{beside.path.rsplit('/', 1)[0]}/disk{next(self.numbers)}"

    def read_export(self, export: str, size: int) -> bytes:
        with contextlib.closing(Guest(self.run, export)) as reader:
            return reader.request(nbd.READ, 0, size)

    def boot(self, disk: Disk, since: float | None = None) -> None:
        """Attaches a new guest to the disk, and checks the content.

        Writes that were not durable at `since` may be missing. Whatever the new guest finds counts as durable from now on."""
        disk.guest = Guest(self.run, self.command("attach", "--force", disk.path).decode().strip())
        data = self.read_export(disk.path, disk.size)
        disk.sectors.check(0, data, since)
        disk.sectors.write(0, data.ljust(SIZE_MAX, b"\0"))
        disk.sectors.flush()
        disk.served = time.monotonic()

    def create_in(self, bucket: str) -> None:
        self.command("create", path := f"{bucket}/disk{next(self.numbers)}", "--size", 3 * MB, done="already exists")
        self.boot(disk := Disk(path, bytes(3 * MB)))
        self.disks.append(disk)

    def choose(self, choice: random.Random) -> Disk:
        if not self.disks:
            raise Inapplicable
        return choice.choice(self.disks)

    @contextlib.contextmanager
    def as_guest(self, disk: Disk) -> Iterator[None]:
        """Lets the block use the disk's guest. Only the loss of the server's journal, or a restore of the OM, may stop a guest."""
        with disk.busy, self.run.within_one_history():
            if disk not in self.disks:
                raise Inapplicable
            if disk.undone < math.inf:
                with self.run.within_one_history():
                    disk.guest.close()
                    self.command("repair", "--force", disk.path)
                    disk.size = self.info(disk)["size"]
                    self.boot(disk, disk.undone)
                disk.undone = math.inf
            try:
                yield
            except Rejected as rejection:
                has_rebooted = any(f"m{GATEWAY_DIGIT}" in it.machines for it in self.run.latency.since(disk.served, "power"))
                if not has_rebooted or "attach --force" not in rejection.details:
                    raise
                self.boot(disk, time.monotonic())
                raise Failed(rejection.details) from None

    @contextlib.contextmanager
    def as_administrator(self, choice: random.Random) -> Iterator[Disk]:
        with self.administrator, self.run.within_one_history():
            with self.as_guest(disk := self.choose(choice)):
                self.read_range(disk, 0, SECTOR)
            yield disk

    def choose_range(self, choice: random.Random, disk: Disk) -> tuple[int, int]:
        length = choice.choice([100, SECTOR, 4096, 4096, 4096, 65_536, 200 * SECTOR, MB])
        return choice.randrange(choice.choice([1 << 17, disk.size - length])) & -choice.choice([1, SECTOR, 4096, 4096]), length

    def write_range(self, disk: Disk, offset: int, length: int, command: int = nbd.WRITE, flags: int = 0) -> None:
        data = noise(next(self.numbers), length) if command == nbd.WRITE else b""
        old = disk.sectors.write(offset, data or bytes(length))
        disk.guest.request(command, offset, length, data, flags)
        disk.served = time.monotonic()
        if flags & nbd.FUA:
            old.flushed = disk.served

    def read_range(self, disk: Disk, offset: int, length: int) -> None:
        disk.sectors.check(offset, disk.guest.request(nbd.READ, offset, length))

    def flush_disk(self, disk: Disk) -> None:
        disk.guest.request(nbd.FLUSH)
        disk.sectors.flush()

    @action(weight=5)
    def write(self, choice: random.Random) -> None:
        with self.as_guest(disk := self.choose(choice)):
            for _ in range(choice.choice([1, 1, 4])):
                self.read_range(disk, *(place := self.choose_range(choice, disk)))
                self.write_range(disk, *place, flags=choice.choice([0, 0, 0, nbd.FUA]))

    @action(weight=2)
    def trim(self, choice: random.Random) -> None:
        with self.as_guest(disk := self.choose(choice)):
            offset, length = self.choose_range(choice, disk)
            self.write_range(disk, offset & -SECTOR, max(length, SECTOR), choice.choice([nbd.TRIM, nbd.WRITE_ZEROES]))

    @action(weight=3)
    def flush(self, choice: random.Random) -> None:
        with self.as_guest(disk := self.choose(choice)):
            self.flush_disk(disk)

    @action(weight=2)
    def read(self, choice: random.Random) -> None:
        with self.as_guest(disk := self.choose(choice)):
            self.read_range(disk, *self.choose_range(choice, disk))

    @action(weight=1.5)
    def reconnect(self, choice: random.Random) -> None:
        with self.as_guest(disk := self.choose(choice)):
            choice.choice([disk.guest.close, disk.guest.disconnect])()
            time.sleep(choice.choice([0, 0, 2]))
            self.read_range(disk, 0, disk.size)

    @action(weight=0.5)
    def read_beside_guest(self, choice: random.Random) -> None:
        with self.as_administrator(choice) as disk:
            since = time.monotonic() - FOLLOW_SECONDS
            disk.sectors.check(0, self.read_export(disk.path, disk.size), since)

    @action(covers=["disk attach"])
    def fail_over(self, choice: random.Random) -> None:
        """Attaches a new guest by force, and checks that the old guest can no longer write."""
        with self.as_administrator(choice) as disk, self.as_guest(disk), contextlib.closing(disk.guest) as old:
            self.boot(disk, time.monotonic())
            with contextlib.suppress(OSError):
                if old.client and not old.client.write(0, b"\xff" * SECTOR, nbd.FUA):
                    raise Violation("bytes: a fenced guest writes", old.export)
            self.read_range(disk, 0, SECTOR)

    def take_snapshot(self, disk: Disk) -> Snapshot:
        name, began = f"snapshot{next(self.numbers)}", time.monotonic()
        with self.run.within_one_history():
            self.command("snapshot", disk.path, name, done="already exists")
            sectors, path = disk.sectors.frozen(), f"{disk.path}@{name}"
            sectors.check(0, data := self.read_export(path, disk.size), began)
        disk.snapshots.append(Snapshot(path, data, time.monotonic()))
        return disk.snapshots[-1]

    def choose_snapshot(self, choice: random.Random, disk: Disk) -> Snapshot:
        return choice.choice(disk.snapshots) if disk.snapshots else self.take_snapshot(disk)

    def check_snapshot(self, snapshot: Snapshot) -> None:
        Sectors(snapshot.path, snapshot.data).check(0, self.read_export(snapshot.path, len(snapshot.data)))

    def remove_snapshots(self, disk: Disk, snapshots: list[Snapshot]) -> None:
        disk.snapshots = [it for it in disk.snapshots if it not in snapshots]
        for snapshot in snapshots:
            self.check_snapshot(snapshot)
            self.command("delete", snapshot.path, done="not found")

    @action(weight=2, covers=["disk snapshot"])
    def snapshot(self, choice: random.Random) -> None:
        with self.as_administrator(choice) as disk:
            self.take_snapshot(disk)
            self.remove_snapshots(disk, choice.sample(disk.snapshots, int(len(disk.snapshots) > 2)))

    @action(weight=0.4, covers=["disk info"])
    def roll_snapshots(self, choice: random.Random) -> None:
        """Imitates a database that rewrites its log and a few pages each day, with a backup that keeps only the last snapshot."""
        with self.as_administrator(choice) as disk:
            for _ in range(choice.choice([3, 12])):
                with self.as_guest(disk):
                    quarter = (disk.size - MB // 4) // 4
                    for offset in range(0, 4 * quarter, quarter):
                        self.write_range(disk, choice.randrange(4 * quarter, disk.size, SECTOR), SECTOR)
                        self.write_range(disk, offset, quarter)
                        self.flush_disk(disk)
                self.take_snapshot(disk)
                self.remove_snapshots(disk, disk.snapshots[:-1])

            def is_compact() -> bool:
                info = self.info(disk)
                is_shared = info["clones"] or len(info["snapshots"]) > 1
                return is_shared or info["storedBytes"] <= 2 * disk.size + LOG_SLACK_BYTES

            began = time.monotonic()
            while not is_compact() and not self.run.latency.since(began):
                if time.monotonic() > began + 60:
                    raise Violation("space: a block volume is not compacted", self.info(disk))
                time.sleep(10)

    @action(covers=["disk rollback"])
    def rollback(self, choice: random.Random) -> None:
        with self.as_administrator(choice) as disk:
            snapshot = self.choose_snapshot(choice, disk)
            with self.as_guest(disk), contextlib.closing(disk.guest):
                disk.sectors.write(0, snapshot.data.ljust(SIZE_MAX, b"\0"))
                disk.size = len(snapshot.data)
                self.command("rollback", "--force", snapshot.path)
                self.boot(disk)

    @action(covers=["disk clone", "disk create"])
    def clone(self, choice: random.Random) -> None:
        if not self.disks:
            self.create_in(choice.choice(list(BUCKETS)))
        with self.as_administrator(choice) as disk:
            if len(self.disks) >= DISKS_MAX:
                raise Inapplicable
            snapshot, began = choice.choice([None, *disk.snapshots]), time.monotonic()
            with self.run.within_one_history():
                self.command("clone", (snapshot or disk).path, path := self.new_path(disk), done="already exists")
                source = Sectors(path, snapshot.data) if snapshot else disk.sectors.frozen()
                source.check(0, data := self.read_export(path, len(snapshot.data) if snapshot else disk.size), began)
                self.boot(clone := Disk(path, data, disk))
            self.disks.append(clone)

    @action(weight=0.7, covers=["disk flatten"])
    def flatten(self, choice: random.Random) -> None:
        with self.as_administrator(choice) as disk:
            if not disk.parent or self.info(disk)["clones"] or self.run.roll_backs:
                raise Inapplicable
            self.remove_snapshots(disk, disk.snapshots)
            self.command("flatten", disk.path)
            disk.parent = None

    @action(covers=["disk resize"])
    def resize(self, choice: random.Random) -> None:
        size = choice.randrange(2 * MB, SIZE_MAX + 1, 4096)
        with self.as_administrator(choice) as disk, self.as_guest(disk):
            shrinks, disk.size = size < disk.size, size
            self.command("resize", disk.path, "--size", size, *(["--shrink", "--force"] if shrinks else ["--reconnect"]))
            disk.guest.close()
            if shrinks:
                self.boot(disk, time.monotonic())
            self.read_range(disk, 0, size)

    @action(weight=0.5, covers=["disk detach", "disk rename", "disk repair"])
    def rename(self, choice: random.Random) -> None:
        with self.as_administrator(choice) as disk, self.as_guest(disk):
            self.flush_disk(disk)
            disk.guest.disconnect()
            # If the server fails just then, the disk stays in use, so the rename below is forced.
            with contextlib.suppress(Failed):
                shell(self.run, "disk", "detach", disk.guest.export, seconds=COMMAND_SECONDS)
            old, disk.path, disk.named = disk.path, self.new_path(disk), math.inf
            self.command("rename", "--force", old, disk.path, done="not found")
            disk.named, disk.snapshots = time.monotonic(), [it._replace(path=it.path.replace(old, disk.path)) for it in disk.snapshots]
            self.boot(disk)
            if (report := json.loads(self.command("repair", "--dry-run", disk.path)))["corrupt"]:
                raise Violation("bytes: a block volume is corrupt", f"{disk.path}: {report}")

    @action(weight=0.7, covers=["disk delete"])
    def delete(self, choice: random.Random) -> None:
        with self.as_administrator(choice) as disk, self.as_guest(disk):
            if len(self.disks) < 3 or (info := self.info(disk))["clones"]:
                raise Inapplicable
            self.read_range(disk, 0, disk.size)
            self.disks.remove(disk)
            with contextlib.closing(disk.guest):
                self.remove(info)

    def remove(self, info: dict[str, Any]) -> None:
        path = "/{volumeName}/{bucketName}/{name}".format(**info)
        for snapshot in info["snapshots"]:
            self.command("delete", f"{path}@{snapshot['name']}", done="not found")
        self.command("delete", "--force", path, done="not found")

    @action(weight=0.7, covers=["disk diff", "disk export-diff", "disk import-diff"])
    def back_up(self, choice: random.Random) -> None:
        """Checks that a full and an incremental diff bring another disk to the same state."""
        with self.as_administrator(choice) as disk:
            first, second = self.choose_snapshot(choice, disk), self.take_snapshot(disk)
            copy, since = f"{choice.choice(list(BUCKETS))}/copy{next(self.numbers)}", ["--from", first.path.split("@")[1]]
            patched = Sectors(f"the diff from {first.path} to {second.path}", first.data.ljust(SIZE_MAX, b"\0"))
            for extent in json.loads(self.command("diff", second.path, *since)):
                patched.write(at := extent["offset"], bytes(extent["length"]) if extent["zero"] else second.data[at : at + extent["length"]])
            patched.check(0, second.data)
            for snapshot, options in ((first, []), (second, since)):
                diff = self.command("export-diff", snapshot.path, *options, "-")
                shell(self.run, "disk", "import-diff", "-", copy, input=diff, seconds=COMMAND_SECONDS)
                self.check_snapshot(snapshot._replace(path=snapshot.path.replace(disk.path, copy)))

    def roll_back(self, since: float) -> None:
        self.disks = [disk for disk in self.disks if disk.named < since]
        for disk in self.disks:
            disk.undone, disk.snapshots = min(disk.undone, since), [it for it in disk.snapshots if it.created < since]

    def verify(self) -> None:
        for disk in self.disks:
            # The guest may learn only now that its server has lost power.
            with contextlib.suppress(Failed), self.as_guest(disk):
                self.flush_disk(disk)
                self.read_range(disk, 0, disk.size)
            # A new attachment sees only what has reached the cluster.
            disk.guest.disconnect()
            self.boot(disk)
            for snapshot in disk.snapshots:
                self.check_snapshot(snapshot)

    def delete_all(self) -> None:
        for bucket in BUCKETS:
            while leaves := [it for it in json.loads(self.command("list", bucket)) if not it["clones"]]:
                for info in leaves:
                    self.remove(info)
