"""File systems for daemons: loop-mounted ext4, or virtual ones in virtual time. Needs root."""

import contextlib
import ctypes
import errno
import fcntl
import os
import pathlib
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Iterator

from tests.harness import hosts
from tests.harness.prerequisites import Unavailable
from tests.harness.process import run
from tests.lockstep.control import is_virtual
from tests.lockstep.disk import Disk

DISK_BYTES = 16 << 30
# Unmounting is retried for this long, because another process may briefly keep the file system busy.
UNMOUNT_SECONDS_MAX = 30
# The ioctl that stops an ext4 file system, and its flag to write neither data nor journal first (`fs/ext4/ext4.h`).
EXT4_IOC_SHUTDOWN = 0x8004587D
EXT4_GOING_FLAGS_NOLOGFLUSH = 2


def sync(path: pathlib.Path) -> None:
    """Makes what a test did to a file or directory survive a later power cut."""
    descriptor = os.open(path, os.O_RDONLY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)


def stop_threads(pid: int) -> None:
    """Sends SIGSTOP to every thread of a process.

    A SIGSTOP for the whole process goes to one thread. While that thread waits for the disk, the others would keep running."""
    with contextlib.suppress(FileNotFoundError):
        for thread in os.listdir(f"/proc/{pid}/task"):
            ctypes.CDLL(None).tgkill(pid, int(thread), signal.SIGSTOP)


class Disks:
    """Gives each daemon a file system in an image file, so that one disk alone can fill up, freeze, fail or lose power."""

    def __init__(self, root, names, size_bytes):
        self.root, self.namespace = root, contextlib.ExitStack()
        # The images are sparse, so each takes only the space that is used.
        self.size_bytes = size_bytes
        self.images = {name: root / "disks" / f"{name}.img" for name in names}
        self.points = {name: root / "data" / name for name in names}
        self.ballast = {name: self.points[name] / "ballast" for name in names}

    def create(self):
        # The mounts are private. Otherwise any program that creates a mount namespace would copy them, and its copy would keep a file system shut
        # down after a power cut.
        self.namespace.enter_context(hosts.private_mounts(self.root))
        for name, image in self.images.items():
            image.parent.mkdir(exist_ok=True)
            with image.open("wb") as file:
                file.truncate(self.size_bytes)
            run("mkfs.ext4", "-q", "-F", "-m", "0", "-E", "lazy_itable_init=1,lazy_journal_init=1", image)
            self.mount(name)

    def mount(self, name):
        self.points[name].mkdir(parents=True, exist_ok=True)
        run("mount", "-o", "loop,discard", self.images[name], self.points[name])

    def unmount(self, name):
        end = time.monotonic() + UNMOUNT_SECONDS_MAX
        while run("umount", self.points[name], check=time.monotonic() > end).returncode:
            time.sleep(0.2)

    def fill(self, name, leave_bytes):
        """Takes all space but `leave_bytes`."""
        with self.ballast[name].open("ab") as file:
            taken, step = file.tell(), shutil.disk_usage(self.points[name]).free - leave_bytes
            while step >= 4096:
                try:
                    os.posix_fallocate(file.fileno(), taken, step)
                    taken += step
                    if leave_bytes:
                        return
                except OSError:
                    # The daemon or the file system itself has taken some space since it was measured.
                    step //= 2

    def empty(self, name):
        self.ballast[name].unlink(missing_ok=True)
        sync(self.points[name])

    @contextlib.contextmanager
    def frozen(self, name: str) -> Iterator[None]:
        """Makes writes and syncs hang until the context ends."""
        assert self.points[name].is_mount(), f"{self.points[name]} is not a file system of this test"
        try:
            run("fsfreeze", "--freeze", self.points[name])
            yield
        finally:
            run("fsfreeze", "--unfreeze", self.points[name], check=False)

    def cut_power(self, names: list[str], processes: list[subprocess.Popen]) -> None:
        """Kills the processes, and makes the file systems lose what was not synced. The file systems are mounted again on return."""
        # The processes are stopped first, so that no daemon sees its disk fail and reacts.
        for process in processes:
            stop_threads(process.pid)
        try:
            for name in names:
                self.fail(name)
        finally:
            for process in processes:
                process.kill()
        for process in processes:
            process.wait()
        for name in names:
            self.unmount(name)
            self.mount(name)

    def fail(self, name: str) -> None:
        """Shuts the file system down, so that reads, writes and syncs return EIO."""
        assert self.points[name].is_mount(), f"{self.points[name]} is not a file system of this test"
        descriptor = os.open(self.points[name], os.O_RDONLY)
        try:
            fcntl.ioctl(descriptor, EXT4_IOC_SHUTDOWN, EXT4_GOING_FLAGS_NOLOGFLUSH.to_bytes(4, sys.byteorder))
        finally:
            os.close(descriptor)

    def close(self):
        for name in self.images:
            run("umount", "-l", self.points[name], check=False)
        self.namespace.close()


class VirtualDisks(Disks):
    def create(self) -> None:
        self.disks = {name: Disk(point, self.size_bytes) for name, point in self.points.items()}

    @contextlib.contextmanager
    def frozen(self, name: str) -> Iterator[None]:
        self.disks[name].freeze()
        try:
            yield
        finally:
            self.disks[name].heal()

    def cut_power(self, names: list[str], processes: list[subprocess.Popen]) -> None:
        for number in (signal.SIGSTOP, signal.SIGKILL):
            for process in processes:
                process.send_signal(number)
        for process in processes:
            process.wait()
        for name in names:
            self.disks[name].cut_power()

    def fail(self, name: str) -> None:
        self.disks[name].fail(errno.EIO, errno.EIO, errno.EIO)

    def close(self) -> None:
        for disk in self.disks.values():
            disk.close()


@contextlib.contextmanager
def mounted(root: pathlib.Path, names: list[str], size_bytes: int = DISK_BYTES) -> Iterator[Disks]:
    disks = (VirtualDisks if is_virtual() else Disks)(root, names, size_bytes)
    try:
        try:
            disks.create()
            disks.cut_power(names[:1], [])
        except (RuntimeError, OSError) as problem:
            raise Unavailable(f"loop mounts of ext4 are not available: {problem}") from None
        yield disks
    finally:
        disks.close()
