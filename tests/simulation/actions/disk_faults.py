"""Disks that are slow, frozen, full, failing or corrupt."""

import contextlib
import errno
import os
import pathlib
import random
import re
import shutil
import time
from collections.abc import Iterator

from tests.harness import logs
from tests.harness.deployed import machine_of
from tests.lockstep.disk import SYNC_SECONDS, Disk
from tests.simulation.catalog import action
from tests.simulation.fault import DISK_NOTICE_SECONDS, HEARTBEAT_SECONDS, RESTART_SECONDS, Fault, duration
from tests.simulation.layouts import Layout
from tests.simulation.oracle.latency import UNDISTURBED_SECONDS_MAX
from tests.simulation.outcomes import Inapplicable

FAILED_DATABASES = ("unrecoverable write error in om.db", "container.db: the database is closed after an error")
IO_ERRORS = ("Input/output error", "Read-only file system", "container unhealthy", *FAILED_DATABASES, *logs.VOLUME_FAILED)
# A volume that is frozen for this long fails, and stays out of use until its datanode restarts.
HUNG_SECONDS = 600
# One slow or frozen disk may delay a request by this many seconds.
SLOW_DISK_SECONDS = 5
# An election and a request together need at most this many syncs in a row.
SYNCS_PER_REQUEST_MAX = 40
# A crashed OM needs at most this many syncs before it opens its ports: about 20, and two for each table that RocksDB recovers from its log. Other
# daemons need fewer.
SYNCS_PER_START_MAX = 60
# The duration of each sync on slow storage. A few in a row outlast the shortest timeouts, but one does not look like a frozen disk.
SLOW_STORAGE_SECONDS = 0.3
# With less free space, a daemon reports its disk as full.
FULL_BYTES = 64 << 20


class Disks(Fault):
    NAME, CHANCE = "disks", 0.4

    def choose_disk(self, choice: random.Random) -> tuple[Disk, list[str]]:
        name = self.choose_storage_daemon(choice)
        return self.site.drives[machine_of(name)], self.neighbors(name)

    @action()
    def slow_down(self, choice: random.Random) -> None:
        (disk, names), seconds = self.choose_disk(choice), choice.choice([0.03, 0.15, 0.6, 3])
        with self.hitting(f"syncs of {seconds} s", names, self.stall_without(names) + SLOW_DISK_SECONDS, kind="disk") as slowness:
            slowness.per_write = SLOW_DISK_SECONDS
            disk.slow(seconds)
            self.hold(names if seconds >= SLOW_STORAGE_SECONDS else [], duration(choice), DISK_NOTICE_SECONDS)
            disk.heal()

    @action(weight=1.5)
    def slow_down_all(self, choice: random.Random) -> None:
        """Slows all disks down, as can happen on shared storage.

        Meanwhile the daemons of one machine, of a service or of the whole cluster crash, and have to recover on the slow disks."""
        everything = [name for name in self.site.processes if name not in self.site.gateways]
        crashed = choice.choice([self.choose_disk(choice)[1], self.choose_group(choice), everything])
        with self.slow_storage(SLOW_STORAGE_SECONDS) as stall:
            time.sleep(choice.uniform(0, 5))
            with self.hitting("crash", crashed) as crash:
                self.site.crash(*crashed)
                time.sleep(choice.uniform(0, 10))
                self.start_again(crashed, choice)
                crash.recovery += self.await_start(crashed, SYNCS_PER_START_MAX * SLOW_STORAGE_SECONDS)
            # The disks stay slow until the time limit of every request has passed, so that a recovery that needs fast disks is noticed.
            time.sleep(crash.recovery + stall + 2 * UNDISTURBED_SECONDS_MAX)

    def await_start(self, names: list[str], seconds: float) -> float:
        """Waits for at most `seconds` until the daemons are ready, since they count as absent until then. Returns the seconds that are left."""
        end = time.monotonic() + seconds
        while (left := end - time.monotonic()) > 0:
            with contextlib.suppress(RuntimeError):
                if all(self.site.readiness(name)["ready"] for name in names):
                    break
            time.sleep(min(left, 1))
        return end - time.monotonic()

    @contextlib.contextmanager
    def slow_storage(self, sync_seconds: float) -> Iterator[float]:
        """Slows all disks down during the block, and yields by how many seconds that may delay a request."""
        with self.run.disturbance(f"syncs of {sync_seconds} s", stall := SYNCS_PER_REQUEST_MAX * sync_seconds, recovery=stall, kind="disk"):
            for disk in self.site.drives.values():
                disk.slow(sync_seconds)
            try:
                yield stall
            finally:
                for disk in self.site.drives.values():
                    disk.slow(SYNC_SECONDS)

    @action()
    def freeze(self, choice: random.Random) -> None:
        disk, names = self.choose_disk(choice)
        self.expect_errors(names, logs.VOLUME_FAILED)
        with self.hitting("frozen disk", names, self.stall_without(names) + SLOW_DISK_SECONDS, kind="disk"):
            with self.aimed_at(choice.choice(names), choice):
                disk.freeze(reads_too=choice.random() < 0.5)
            if (seconds := duration(choice)) >= HUNG_SECONDS:
                self.expect_errors(names, ["every volume of hdds.datanode.dir has failed"])
            self.hold(names, seconds, DISK_NOTICE_SECONDS)
            disk.heal()
            if seconds >= HUNG_SECONDS and (datanodes := [name for name in names if name in self.site.datanodes]):
                self.site.crash(*datanodes)
                self.site.up(*datanodes)
            self.supervise(names, RESTART_SECONDS)

    @action(weight=1.5)
    def fill(self, choice: random.Random) -> None:
        (disk, names), left = self.choose_disk(choice), choice.choice([0, 0, 4096, 300_000, 5 << 20, 200 << 20])
        self.expect_errors(names, logs.DISK_FULL)
        with self.hitting(f"full disk with {left} bytes left", names, self.stall_without(names) + HEARTBEAT_SECONDS, kind="disk"):
            disk.fill(left)
            end = time.monotonic() + duration(choice)
            with self.impairing(names, DISK_NOTICE_SECONDS):
                # The deletion of blocks may end the shortage early.
                while time.monotonic() < end and shutil.disk_usage(disk.point).free < FULL_BYTES:
                    time.sleep(0.1)
            time.sleep(max(0, end - time.monotonic()))
            disk.empty()
            # SCM learns of the space with the next report.
            time.sleep(HEARTBEAT_SECONDS)


class Damage(Fault):
    """Disks that fail or corrupt data. All damage of a run stays on one machine, because three replicas are not promised to survive more."""

    NAME, CHANCE = "damage", 0.2
    machine = ""

    @staticmethod
    def fits(layout: Layout) -> bool:
        return layout.datanodes >= 3

    def victims(self, choice: random.Random) -> list[str]:
        self.machine = self.machine or machine_of(self.choose_storage_daemon(choice))
        if not (names := self.site.daemons_on(self.machine)):
            raise Inapplicable
        return self.neighbors(self.choose_daemon(choice, names))

    @action(weight=3)
    def fail(self, choice: random.Random) -> None:
        """Makes a disk return errors. After a long failure the daemons are restarted, as an operator would do after repairing the disk."""
        names, disk, seconds = self.victims(choice), self.site.drives[self.machine], duration(choice)
        errors = choice.choice([(0, 0, errno.EIO), (0, errno.EIO, 0), (errno.EIO,) * 3, (0, errno.EROFS, errno.EROFS)])
        self.expect_errors(names, [*IO_ERRORS, "every volume of hdds.datanode.dir has failed"])
        with self.hitting(f"errors {errors} of reads, writes and syncs", names, self.stall_without(names) + HEARTBEAT_SECONDS, kind="disk"):
            with self.aimed_at(choice.choice(names), choice):
                disk.fail(*errors)
            with self.impairing(names, DISK_NOTICE_SECONDS):
                self.supervise(names, seconds)
            disk.heal()
            if seconds > 15 or errno.EROFS in errors:
                self.site.crash(*names)
                self.site.up(*names)
            self.supervise(names, 2 * RESTART_SECONDS)

    @action(weight=2)
    def corrupt_block(self, choice: random.Random) -> None:
        names = [name for name in self.victims(choice) if name in self.site.datanodes]
        self.expect_errors(names, logs.CORRUPT_BLOCK)
        with self.hitting("corrupt block", names, kind="corruption"), contextlib.suppress(FileNotFoundError):
            if not (files := [file for file in sorted(self.site.drives[self.machine].point.rglob("chunks/*")) if file.stat().st_size]):
                raise Inapplicable
            file = choice.choice(files)
            self.flip(file, choice.randrange(8 * file.stat().st_size))

    @action()
    def corrupt_metadata(self, choice: random.Random) -> None:
        """Starts the daemons with a flipped bit in a Raft log or a RocksDB table. They must not use the corrupt data. Then the file is repaired."""
        names, point = self.victims(choice), self.site.drives[self.machine].point
        with self.hitting("corrupt metadata", names, kind="corruption"):
            self.site.crash(*names)
            # Open segments are left out, because a damaged last entry in one looks like an entry that was never finished.
            files = [file for file in sorted(point.rglob("*")) if re.fullmatch(r"log_\d+-\d+|\d+\.sst", file.name) and file.stat().st_size]
            if files:
                file = choice.choice(files)
                self.flip(file, bit := choice.randrange(8 * file.stat().st_size))
                self.expect_errors(names, [re.escape(file.name), *logs.VOLUME_FAILED])
                self.site.up(*names)
                time.sleep(choice.uniform(3, 9))
                self.site.crash(*names)
                with contextlib.suppress(FileNotFoundError):
                    self.flip(file, bit)
            self.start_again(names, choice)

    def flip(self, file: pathlib.Path, bit: int) -> None:
        self.run.log(f"flipping bit {bit} of {file}")
        with file.open("r+b", buffering=0) as data:
            os.pwrite(data.fileno(), bytes(byte ^ 1 << bit % 8 for byte in os.pread(data.fileno(), 1, bit // 8)), bit // 8)
            os.fsync(data)
