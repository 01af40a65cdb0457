"""What the file system clients have in common. The oracle judges each call as one request, and paths are `/VOLUME/BUCKET/...`."""

import contextlib
import re
from collections.abc import Iterator
from typing import Protocol

from tests.simulation.oracle.latency import UNDISTURBED_SECONDS_MAX, Limit
from tests.simulation.outcomes import Failed
from tests.simulation.run import Run

# The entries of a directory, each with its length, or with `None` if it is a directory. The listing of a file has one entry, named "".
Listing = dict[str, int | None]
# These refusals have no exception class of their own, so only their messages identify them.
REFUSAL = re.compile("[Rr]ename destination|must both be directories|the parent is a file|through the S3 gateway")


class Refused(Exception):
    """The cluster has rejected a call, so the call has had no effect."""

    def __init__(self, kind: str, message: str = "") -> None:
        super().__init__(f"{kind}: {message}")
        self.kind = kind


class Writer(Protocol):
    """A file that is open for writing. The caller judges the calls, because only the caller knows whether the lease should still be valid."""

    def hsync(self, data: bytes) -> None: ...

    def close(self, data: bytes) -> None: ...

    def abandon(self) -> None: ...


class Reader(Protocol):
    """A file that is open for reading, and caches the locations of its blocks. The caller judges the calls."""

    length: int

    def read(self, offset: int, length: int) -> bytes: ...


def require(has_succeeded: object) -> None:
    """Turns a false result into `Refused`, because Hadoop's `rename` and `delete` report most refusals as `false`."""
    if not has_succeeded:
        raise Refused("false")


def java_error(class_name: str, message: str) -> Exception:
    """Converts a Java exception. A plain `IOException` becomes `Failed`, because the call may or may not have taken effect."""
    kind = class_name.rpartition(".")[2].removesuffix("Exception")
    return Failed(message) if kind in ("IO", "RpcServer") and not REFUSAL.search(message) else Refused(kind, message)


@contextlib.contextmanager
def logged_request(run: Run, what: str, seconds: Limit = UNDISTURBED_SECONDS_MAX, writes: int = 1) -> Iterator[None]:
    """Judges and logs the block as one request. A refusal has the same time limit as a success."""
    refusal = None
    with run.request(what, seconds, writes):
        try:
            yield
        except Refused as error:
            refusal = error
    run.log(f"{what}: {refusal or 'done'}")
    if refusal:
        raise refusal
