"""Fixed seeds, and the plans of earlier failures."""

import pathlib
import subprocess
from collections.abc import Callable

import pytest

from tests.lockstep import launch

HERE = pathlib.Path(__file__).parent
# Naming the features keeps a new one from changing these plans.
FIXED = {
    "objects": "--seed 2 --layout three-ha --only objects,versions,traffic,truth,power --twice",
    "files": "--seed 4 --layout three --only files,logs,traffic,crashes",
    "appends": "--seed 8 --layout five-ha --only appends,hdfs,traffic",
    "ranger": "--seed 10 --layout three-ha --only ranger,ranger-outages,access-control,traffic,truth,crashes --steps 40",
    "block-volumes": "--seed 6 --layout three --only block-volumes,modes,traffic,network",
}
SCHEDULES = 3
Search = Callable[..., None]


@pytest.fixture
def search(ozone: pathlib.Path) -> Search:
    launch.library()

    def run(*words: object) -> None:
        done = subprocess.run([HERE / "search", "--ozone", ozone, "--jobs=1", *map(str, words)], capture_output=True, text=True, check=False)
        print(done.stdout, done.stderr)
        assert done.returncode == 0, done.stdout + done.stderr

    return run


@pytest.mark.parametrize("options", FIXED.values(), ids=FIXED)
def test_a_fixed_seed_is_clean(search: Search, options: str) -> None:
    search("--steps=40", *options.split())


@pytest.mark.parametrize("plan", sorted((HERE / "regressions").glob("*.json")), ids=lambda plan: plan.stem)
def test_an_earlier_failure_stays_fixed(search: Search, plan: pathlib.Path, seed: int) -> None:
    search("--replay", plan, "--seed", seed, "--runs", SCHEDULES)
