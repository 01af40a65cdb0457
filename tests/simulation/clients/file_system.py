"""What the file system clients have in common. Each call is one judged request, and paths are `/VOLUME/BUCKET/...`."""

import contextlib
import re
from collections.abc import Iterator
from typing import Protocol

from tests.simulation.oracle.latency import UNDISTURBED_SECONDS_MAX, Limit
from tests.simulation.outcomes import Failed
from tests.simulation.run import Run

# The entries of a directory with their lengths, or `None` for a directory. A file lists itself without a name.
Listing = dict[str, int | None]
# These refusals have no class of their own.
INVALID_RENAME = re.compile("[Rr]ename destination|must both be directories|the parent is a file")


class Refused(Exception):
    """The cluster has rejected a call, which has had no effect."""

    def __init__(self, kind: str, message: str = "") -> None:
        super().__init__(f"{kind}: {message}")
        self.kind = kind


class Writer(Protocol):
    """An open file. The caller judges its calls, because only it knows whether the writer should still have its lease."""

    def hsync(self, data: bytes) -> None: ...

    def close(self, data: bytes) -> None: ...

    def abandon(self) -> None: ...


class Reader(Protocol):
    """An open file, which keeps the locations of its blocks. The caller judges its calls."""

    length: int

    def read(self, offset: int, length: int) -> bytes: ...


def require(has_succeeded: object) -> None:
    """Hadoop's `rename` and `delete` report most refusals as `false`."""
    if not has_succeeded:
        raise Refused("false")


def java_error(class_name: str, message: str) -> Exception:
    """A plain `IOException` leaves the outcome open."""
    kind = class_name.rpartition(".")[2].removesuffix("Exception")
    return Failed(message) if kind in ("IO", "RpcServer") and not INVALID_RENAME.search(message) else Refused(kind, message)


@contextlib.contextmanager
def logged_request(run: Run, what: str, seconds: Limit = UNDISTURBED_SECONDS_MAX) -> Iterator[None]:
    """A refusal has the same time limit as a success."""
    refusal = None
    with run.request(what, seconds):
        try:
            yield
        except Refused as error:
            refusal = error
    run.log(f"{what}: {refusal or 'done'}")
    if refusal:
        raise refusal
