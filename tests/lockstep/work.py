"""The work directory, as a run sees it. It disappears with the run, and only the logs are kept, because the seed reproduces the rest."""

import os
import pathlib
import shutil

from tests.lockstep import control, disk
from tests.lockstep.launch import RESULTS, WORK

SIZE_BYTES = 1 << 40


def set_up() -> None:
    if control.is_virtual():
        disk.adopt(WORK, SIZE_BYTES)


def save_logs() -> list[pathlib.Path]:
    """Copies the logs to `RESULTS`, and returns the copies.

    It skips the daemons' disks, because they may be frozen, and the write-ahead logs of RocksDB, which also end in `.log`."""
    saved = []
    for parent, directories, files in os.walk(WORK):
        directories[:] = [name for name in directories if name != "data"]
        copies = RESULTS / os.path.relpath(parent, WORK)
        for name in files:
            if name.endswith(".log") and "CURRENT" not in files:
                copies.mkdir(parents=True, exist_ok=True)
                saved.append(shutil.copyfile(pathlib.Path(parent, name), copies / name))
    return sorted(saved)
