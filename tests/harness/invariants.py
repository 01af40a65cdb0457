"""Enables `invariant!` (crates/support/invariant) in child processes, and finds violations even if the panic was caught."""

import contextlib
import os
import tempfile
from collections.abc import Callable, Iterator

CHECK, FILE = "OZONIDE_CHECK_INVARIANTS", "OZONIDE_VIOLATIONS_FILE"


@contextlib.contextmanager
def enabled() -> Iterator[Callable[[], list[str]]]:
    """Yields a function that returns the violations since its last call."""
    with tempfile.NamedTemporaryFile("r", prefix="ozonide-violations-", errors="replace") as file:
        os.environ.update({CHECK: "1", FILE: file.name})
        yield lambda: file.read().splitlines()


def variables() -> list[str]:
    """The assignments for `env -i` that keep invariants enabled."""
    return [f"{name}={os.environ[name]}" for name in (CHECK, FILE)]
