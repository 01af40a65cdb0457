"""Virtual disks give the guarantees that Linux gives, and no stronger ones."""

import errno
import os
import shutil
import threading

import pytest

from tests.harness.disks import sync
from tests.lockstep.disk import Disk

pytestmark = pytest.mark.virtual
MB = 1 << 20
CUTS = 200


@pytest.fixture
def disk(tmp_path):
    made = Disk(tmp_path / "disk", 100 * MB)
    yield made
    made.close()


def states_after_cuts(disk, change):
    """The distinct states in which power cuts leave the disk after `change` is applied to a durable file that contains "old"."""
    states = set()
    for _ in range(CUTS):
        for path in disk.point.iterdir():
            path.unlink()
        (disk.point / "file").write_text("old")
        disk.sync()
        change(disk.point / "file")
        disk.cut_power()
        states.add(" ".join(f"{path.name}={path.read_text()}" for path in sorted(disk.point.iterdir())))
    return states


def test_a_power_cut_may_take_whatever_was_not_synced(disk):
    def replace(file, syncs_file, syncs_directory):
        (new := file.with_name("tmp")).write_text("new")
        if syncs_file:
            sync(new)
        new.rename(file)
        if syncs_directory:
            sync(file.parent)

    def overwrite_with_failed_sync(file):
        file.write_text("new")
        disk.fail(syncs=errno.EIO)
        with pytest.raises(OSError, match="Input/output error"):
            sync(file)
        disk.heal()
        sync(file)
        assert file.read_text() == "new"

    assert states_after_cuts(disk, lambda file: replace(file, True, True)) == {"file=new"}
    assert states_after_cuts(disk, lambda file: replace(file, True, False)) == {"file=old", "file=old tmp=new", "file=new"}
    assert states_after_cuts(disk, lambda file: replace(file, False, True)) == {"file=", "file=\0\0\0", "file=new"}
    assert states_after_cuts(disk, lambda file: file.write_text("")) >= {"file=old", "file="}
    assert states_after_cuts(disk, os.unlink) == {"file=old", ""}
    assert states_after_cuts(disk, overwrite_with_failed_sync) == {"file=old"}


def test_an_eviction_shows_what_a_failed_sync_has_lost_and_keeps_dirty_pages(disk):
    (file := disk.point / "file").write_text("old")
    sync(file)

    def evicted():
        with file.open() as reader:
            os.posix_fadvise(reader.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
            return reader.read()

    file.write_text("new")
    assert evicted() == "new"
    disk.fail(syncs=errno.EIO)
    with pytest.raises(OSError, match="Input/output error"):
        sync(file)
    disk.heal()
    assert evicted() == "old"


def test_a_full_disk_takes_only_writes_to_allocated_space(disk):
    with (disk.point / "file").open("wb", buffering=0) as file:
        os.posix_fallocate(file.fileno(), 0, 2 * MB)
        assert shutil.disk_usage(disk.point).free == 98 * MB
        disk.fill(leave_bytes=MB)
        assert file.write(bytes(4 * MB)) == 3 * MB
        with pytest.raises(OSError, match="No space left"):
            file.write(b"x")
        assert os.pwrite(file.fileno(), b"x", 0) == 1
        disk.empty()
        file.truncate(MB)
        assert shutil.disk_usage(disk.point).free == 99 * MB


def test_a_write_waits_for_a_frozen_disk(disk):
    disk.freeze()
    (writer := threading.Thread(target=(disk.point / "file").write_text, args=["text"])).start()
    writer.join(1000)
    assert writer.is_alive()
    disk.heal()
    writer.join(1)
    assert (disk.point / "file").read_text() == "text"
