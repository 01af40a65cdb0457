"""What the file system clients have in common. Each call is one judged request, and paths are `/VOLUME/BUCKET/...`."""

import contextlib
from collections.abc import Iterator

from tests.simulation.outcomes import Failed
from tests.simulation.run import Run

# The entries of a directory with their lengths, or `None` for a directory.
Listing = dict[str, int | None]


class Refused(Exception):
    """The cluster has rejected a call, which has had no effect."""

    def __init__(self, kind: str, message: str = "") -> None:
        super().__init__(f"{kind}: {message}")
        self.kind = kind


def require(has_succeeded: object) -> None:
    """Hadoop's `rename` and `delete` report most refusals as `false`."""
    if not has_succeeded:
        raise Refused("false")


def java_error(class_name: str, message: str) -> Exception:
    """A plain `IOException` leaves the outcome open."""
    kind = class_name.rpartition(".")[2].removesuffix("Exception")
    return Failed(f"{class_name}: {message}") if kind in ("IO", "Standby", "Retriable", "RpcServer") else Refused(kind, message)


@contextlib.contextmanager
def logged_request(run: Run, what: str) -> Iterator[None]:
    """A refusal has the same time limit as a success."""
    refusal = None
    with run.request(what):
        try:
            yield
        except Refused as error:
            refusal = error
    run.log(f"{what}: {refusal or 'done'}")
    if refusal:
        raise refusal
