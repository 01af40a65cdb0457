"""How every test program starts and ends: with invariants enabled, and with an exit code that distinguishes a skip from a pass."""

import os
import sys
import tempfile
from collections.abc import Callable
from typing import NoReturn

# The exit code of a program that skipped a test, and in which none failed (EX_UNAVAILABLE).
UNAVAILABLE = 69
# See crates/support/invariant.
CHECK, FILE = "OZONIDE_CHECK_INVARIANTS", "OZONIDE_VIOLATIONS_FILE"
VIOLATIONS_SHOWN_MAX = 20


class Unavailable(Exception):
    """This machine lacks something that the test needs."""


def variables() -> list[str]:
    """The assignments for `env -i` that keep invariants enabled."""
    return [f"{name}={os.environ[name]}" for name in (CHECK, FILE)]


def run(main: Callable[[], int | None]) -> NoReturn:
    """Exits as `main` does, or with 1 if a process has violated an invariant, even if it caught the panic or was restarted."""
    with tempfile.NamedTemporaryFile("r", prefix="ozonide-violations-") as file:
        os.environ.update({CHECK: "1", FILE: file.name})
        code: int | str | None
        try:
            code = main()
        except SystemExit as end:
            code = end.code
        except Unavailable as reason:
            print(f"SKIPPED: {reason}", flush=True)
            code = UNAVAILABLE
        finally:
            violations = file.read().splitlines()
            for line in violations[:VIOLATIONS_SHOWN_MAX]:
                print(f"FAILED: {line}", file=sys.stderr)
    sys.exit(1 if violations and not isinstance(code, str) else code)
