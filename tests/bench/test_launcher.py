"""No step of CI runs the benchmarks, so this at least imports each of them."""

import re

import pytest

from tests.bench.measure import HERE
from tests.harness.process import run

NAMES = [path.stem.replace("_", "-") for path in sorted(HERE.glob("*.py")) if re.search(r"(?m)^def main\(", path.read_text())]


@pytest.mark.parametrize("name", NAMES)
def test_a_benchmark_prints_its_help(name: str) -> None:
    assert run(HERE / "run", name, "--help").stdout.startswith(f"usage: run {name} ")


def test_the_launcher_lists_every_benchmark_with_a_summary() -> None:
    assert re.findall(r"(?m)^(\S+)  +\S", run(HERE / "run").stdout) == NAMES


def test_the_launcher_rejects_a_module_that_is_no_benchmark() -> None:
    done = run(HERE / "run", "measure", check=False)
    assert done.returncode == 1 and "no such benchmark: measure" in done.stderr
