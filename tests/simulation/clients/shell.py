"""Commands that the cluster may refuse."""

import contextlib
import pathlib
import tempfile
from collections.abc import Collection, Iterator
from typing import NamedTuple

from tests.simulation.oracle.latency import UNDISTURBED_SECONDS_MAX
from tests.simulation.outcomes import Failed
from tests.simulation.run import Run


class Answer(NamedTuple):
    # The expected refusal that the error contains, or "" if the command has succeeded.
    refusal: str
    output: bytes
    began: float


def shell(run: Run, *words: object, refusals: Collection[str] = (), seconds: float = UNDISTURBED_SECONDS_MAX, input: bytes = b"") -> Answer:
    """Runs an `ozone` command as one request. An error that contains none of `refusals` raises `Failed`."""
    what = " ".join(map(str, ["ozone", *words]))
    with run.request(what, seconds) as began:
        done = run.site.command(*words, input=input)
        error = f"exit code {done.returncode}: {(done.stdout[-500:] + done.stderr[-500:]).decode(errors='replace')!r}" if done.returncode else ""
        run.log(f"{what}: {error or 'done'}")
        refusal = next((text for text in refusals if text in error), "")
        if error and not refusal:
            raise Failed(error)
    return Answer(refusal, done.stdout, began)


@contextlib.contextmanager
def local_file(data: bytes = b"") -> Iterator[pathlib.Path]:
    with tempfile.TemporaryDirectory() as directory:
        (file := pathlib.Path(directory, f"{len(data)}-bytes")).write_bytes(data)
        yield file
