"""Snapshots of a cluster's directories, as a hypervisor takes and restores them."""

import pathlib
import shutil
import tempfile
from collections.abc import Iterable

from tests.harness.operated import Operated, remove


class DiskSnapshot:
    """A copy of files and directories whose daemons are stopped."""

    def __init__(self, cluster: Operated, paths: Iterable[pathlib.Path]) -> None:
        home = pathlib.Path(tempfile.mkdtemp(prefix="snapshot-", dir=cluster.root))
        self.copies = {path: home / str(number) for number, path in enumerate(paths)}
        for path, copied in self.copies.items():
            copy(path, copied)

    def restore(self) -> None:
        remove([path for path in self.copies if path.exists()])
        for path, copied in self.copies.items():
            copy(copied, path)


def copy(source: pathlib.Path, target: pathlib.Path) -> None:
    (shutil.copytree if source.is_dir() else shutil.copy)(source, target)
