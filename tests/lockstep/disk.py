"""Disks in virtual time."""

import errno
import os
import pathlib
import shutil

from tests.harness.process import run
from tests.lockstep.control import command, nanoseconds

SYNC_SECONDS = 0.001


def adopt(point: pathlib.Path, size_bytes: int) -> None:
    """Gives a mounted tmpfs a virtual size. Every write to it is durable at once, so it cannot simulate a power cut."""
    command("disk", point, "add", size_bytes, "false")


class Disk:
    """A file system whose size, speed and faults are virtual. Only written data take memory. Faults also affect the test's own calls."""

    def __init__(self, point: pathlib.Path, size_bytes: int) -> None:
        self.point, self.ballast = point, point / "ballast"
        point.mkdir(parents=True, exist_ok=True)
        run("mount", "-t", "tmpfs", "-o", "mode=755", "none", point)
        self._command("add", size_bytes, "true")

    def _command(self, *words: object) -> None:
        command("disk", self.point, *words)

    def resize(self, size_bytes: int) -> None:
        self._command("capacity", size_bytes)

    def fill(self, leave_bytes: int = 0) -> None:
        """Takes all space but `leave_bytes`."""
        with self.ballast.open("ab") as file:
            while (excess := (shutil.disk_usage(self.point).free - leave_bytes) & -4096) > 0:
                try:
                    os.posix_fallocate(file.fileno(), self.ballast.stat().st_size, excess)
                    return
                except OSError as error:
                    # A daemon may have taken some space since it was measured.
                    if error.errno != errno.ENOSPC:
                        raise

    def empty(self) -> None:
        self.ballast.unlink(missing_ok=True)
        self.sync()

    def slow(self, sync_seconds: float) -> None:
        """Makes each sync take between 0.5 and 1.5 times `sync_seconds`."""
        self._command("sync-latency", nanoseconds(sync_seconds))

    def freeze(self, reads_too: bool = False) -> None:
        """Makes writes and syncs, and optionally reads, hang until `heal`."""
        self._command("faults", "hang" if reads_too else 0, "hang", "hang")

    def fail(self, reads: int = 0, writes: int = 0, syncs: int = 0) -> None:
        """Makes calls return these error numbers until `heal`. The data of a failed sync are missing after the next power cut."""
        self._command("faults", reads, writes, syncs)

    def heal(self) -> None:
        self.fail()
        self.slow(SYNC_SECONDS)

    def sync(self) -> None:
        """Makes everything durable, such as what the test has written. A virtual disk never writes data back without a sync."""
        self._command("sync")

    def cut_power(self) -> None:
        """Loses some or all of what was not synced. Kill the processes that use the disk first."""
        self._command("cut-power")

    def close(self) -> None:
        self._command("remove")
        run("umount", "--lazy", self.point, check=False)
