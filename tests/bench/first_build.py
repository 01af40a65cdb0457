"""Measures the CPU time of the README's first command from a clean clone, in total and by crate.

With several commits, prints the ratio of each total to the first one.
"""

import collections
import os
import subprocess
import tempfile
from pathlib import Path

from tests.bench.arguments import Parser
from tests.bench.measure import children_seconds
from tests.harness.prerequisites import REPOSITORY

# The second line of `times` is the CPU time of the shell's children.
WRAPPER = """#!/bin/sh
"$@"
status=$?
{ echo "${CARGO_PKG_NAME:-cargo}"; times; } >"$(mktemp "$0.times/XXXXXXXX")"
exit $status
"""


def seconds(text: str) -> float:
    """Parses a duration of `times`, such as 1m2.5s."""
    minutes, rest = text.removesuffix("s").split("m")
    return 60 * float(minutes) + float(rest)


def measure(commit: str, directory: Path) -> dict[str, float]:
    clone, wrapper, times = directory / "clone", directory / "rustc", directory / "rustc.times"
    times.mkdir(parents=True)
    wrapper.write_text(WRAPPER)
    wrapper.chmod(0o755)
    subprocess.run(["git", "clone", "-q", "--no-checkout", REPOSITORY, clone], check=True)
    subprocess.run(["git", "checkout", "-q", "--detach", commit], cwd=clone, check=True)
    subprocess.run(["cargo", "fetch", "-q", "--locked"], cwd=clone, check=True)
    inherited = {key: value for key, value in os.environ.items() if not key.startswith(("ROCKSDB_", "CARGO_TARGET_DIR"))}
    before = children_seconds()
    subprocess.run(
        ["cargo", "run", "--release", "--", "version"],
        cwd=clone,
        env=inherited | {"RUSTC_WRAPPER": str(wrapper)},
        stdout=subprocess.DEVNULL,
        check=True,
    )
    total = children_seconds() - before
    crates: dict[str, float] = collections.defaultdict(float)
    for record in times.iterdir():
        name, _, children = record.read_text().splitlines()
        crates[name] += sum(map(seconds, children.split()))
    crates["build scripts (mostly RocksDB)"] = total - sum(crates.values())
    return crates


def main() -> None:
    parser = Parser(__doc__, with_ozone=False)
    parser.add_argument("commits", nargs="*", default=["HEAD"], metavar="COMMIT")
    parser.add_argument("--rows", type=int, default=25, help="number of crates to list")
    parser.add_argument("--keep", type=Path, metavar="DIR", help="build in DIR, and keep the clones and binaries")
    arguments = parser.parse_args()
    totals: list[float] = []
    for commit in arguments.commits:
        with tempfile.TemporaryDirectory() as temporary:
            crates = measure(commit, (arguments.keep or Path(temporary)).resolve() / commit)
        totals.append(sum(crates.values()))
        print(f"{commit}: {totals[-1]:.0f} CPU seconds, {len(crates)} crates, ratio {totals[-1] / totals[0]:.2f}")
        for name in sorted(crates, key=lambda name: -crates[name])[: arguments.rows]:
            print(f"{crates[name]:8.1f}  {name}", flush=True)
