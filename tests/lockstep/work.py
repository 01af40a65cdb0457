"""The work directory of a run, from inside. It ends with the run, and only its logs are kept: the seed brings back the rest."""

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
    """Returns the copies in `RESULTS`. It stays off the daemons' disks, which may be frozen, and skips the write-ahead logs of RocksDB."""
    saved = []
    for parent, directories, files in os.walk(WORK):
        directories[:] = [name for name in directories if name != "data"]
        copies = RESULTS / os.path.relpath(parent, WORK)
        for name in files:
            if name.endswith(".log") and "CURRENT" not in files:
                copies.mkdir(parents=True, exist_ok=True)
                saved.append(shutil.copyfile(pathlib.Path(parent, name), copies / name))
    return sorted(saved)
