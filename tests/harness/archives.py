"""What the tests of the archive share."""

import base64
import os
import pathlib
import re

from tests.harness.machines import Machines

PAGE = "recover/archive.md"
KEYS_FILE = "ozonide.om.archive.keys.file"
# The archive may lack the writes that were acknowledged within this many seconds before the loss of all OMs.
LOSS_SECONDS = 2


def new_key(root: pathlib.Path, name: str = "key1") -> dict[str, object]:
    path = root / "archive.keys"
    path.touch(mode=0o600)
    path.write_text(f"{name} = {base64.b64encode(os.urandom(32)).decode()}\n{path.read_text()}")
    return {KEYS_FILE: path}


def await_complete(cluster: Machines) -> None:
    def count() -> int:
        return len(re.findall(r"B\)\n  complete from", cluster.admin.run("admin", "archive", "status")))

    cluster.until("each OM has a complete archive", lambda: count() == len(cluster.oms), lambda: cluster.admin.attempt("admin", "archive", "status"))
