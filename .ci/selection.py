"""Steps that run some of the tests in tests/."""

import shlex
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

from scheduler import UNAVAILABLE, Step

ROOT = Path(__file__).resolve().parents[1]


@dataclass(frozen=True)
class Tests(Step):
    # Folders, files or node ids, relative to tests/.
    selected: tuple[str, ...] = ()
    deselected: tuple[str, ...] = ()

    def runs(self, test: str) -> bool:
        return is_among(test, self.selected) and not is_among(test, self.deselected)


def is_among(test: str, names: tuple[str, ...]) -> bool:
    return any(test == name or test.startswith((f"{name}/", f"{name}::", f"{name}[")) for name in names)


def tests(
    name: str,
    *selected: str,
    without: tuple[str, ...] = (),
    options: str = "",
    seed: int = 1,
    seconds: int = 0,
    cores: float = Step.cores,
    covers: tuple[str, ...] = (),
) -> Tests:
    """A change of the harness or of the tests' folders moves the step to the front, as one of `covers` does."""
    words = ["tests/run", f"--seed={seed}", *shlex.split(options), *(f"tests/{it}" for it in selected), *(f"--deselect=tests/{it}" for it in without)]
    folders = {f"tests/{it.split('/')[0]}/" for it in (*selected, "harness")}
    return Tests(name, shlex.join(words), seconds, cores, (*covers, *sorted(folders)), selected, without)


def collect() -> list[str]:
    """The node ids of all tests, relative to tests/. Empty if pytest cannot be installed."""
    command = [f"{ROOT}/tests/run", "--collect-only", "--quiet", "--override-ini=verbosity_test_cases=-1", "tests"]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    if done.returncode not in (0, UNAVAILABLE):
        sys.exit(f"ci: failed to collect the tests:\n{done.stdout}{done.stderr}")
    return [line.removeprefix("tests/") for line in done.stdout.splitlines() if line.startswith("tests/") and "::" in line]
