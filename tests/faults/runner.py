"""The command line of a program that runs scenarios."""

import argparse
import multiprocessing
import os
import pathlib
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterable

from tests.harness import clients
from tests.harness.options import Options
from tests.harness.prerequisites import UNAVAILABLE, Unavailable
from tests.harness.process import end_on_sigterm

Scenario = Callable[[Options], str]
TESTS = pathlib.Path(__file__).resolve().parents[1]


def arguments(description: str, scenarios: dict[str, Scenario], on_hosts: bool | None) -> argparse.Namespace:
    target = pathlib.Path(os.environ.get("CARGO_TARGET_DIR", TESTS.parent / "target"))
    parser = argparse.ArgumentParser(description=description, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("scenarios", nargs="*", metavar="SCENARIO", help="default: all")
    parser.add_argument("--list", action="store_true", help="print the scenarios")
    parser.add_argument("--bin", type=pathlib.Path, default=target / "release" / "ozone", metavar="PROGRAM", help="default: the release build")
    parser.add_argument("--ha", action="store_true", help="three OMs and three SCMs")
    parser.add_argument("--java", action="store_true", help="also write with the Java client, including a file that is only hsynced")
    parser.add_argument("--bytes-max", type=int, default=100_000_000, metavar="BYTES", help="size of the largest object")
    parser.add_argument("--patience", type=int, metavar="SECONDS", help="time limit of each step; default: 120, or 300 with default timings")
    parser.add_argument("--seed", type=int, default=int.from_bytes(os.urandom(4), "little"), help="decides contents and the moment of a cut")
    parser.add_argument("--keep", action="store_true", help="keep images and logs of scenarios that pass, too")
    parser.add_argument("-D", dest="set", action="append", default=[], metavar="KEY=VALUE", help="a setting of the cluster")
    parser.add_argument("--jobs", type=int, default=1, metavar="N", help="how many scenarios run at a time")
    if on_hosts is None:
        parser.add_argument("--hosts", action="store_true", help="three machines in namespaces, with host names and default timings; needs root")
    parser.set_defaults(hosts=bool(on_hosts))
    given = parser.parse_args()
    given.patience = given.patience or (300 if given.hosts else 120)
    if unknown := [name for name in given.scenarios if name not in scenarios]:
        parser.error(f"no such scenario: {', '.join(unknown)}; see --list")
    return given


def passes(name: str, scenario: Scenario, given: argparse.Namespace) -> bool | None:
    """`None` if the scenario cannot run here."""
    root, began = pathlib.Path(tempfile.mkdtemp(prefix=f"ozonide-{name}-")), time.monotonic()
    settings = dict(word.split("=", 1) for word in given.set)
    options = Options(given.bin.resolve(), root, given.ha, given.java, given.bytes_max, given.patience, given.seed, settings, given.hosts)
    try:
        if given.java:
            clients.require_java()
        result = scenario(options)
        panics = [
            f"{log.name}: {line}" for log in root.glob("*.log") for line in log.read_text(errors="replace").splitlines() if "panicked at" in line
        ]
        if panics:
            raise AssertionError(panics[0])
    except Unavailable as reason:
        shutil.rmtree(root)
        print(f"NOT RUN {name}: {reason}", flush=True)
        return None
    except (AssertionError, RuntimeError, subprocess.SubprocessError) as failure:
        print(f"FAILED  {name} ({time.monotonic() - began:.0f} s): {failure}\n        evidence: {root}", flush=True)
        return False
    print(f"passed  {name} ({time.monotonic() - began:.0f} s): {result}" + (f"\n        kept: {root}" if given.keep else ""), flush=True)
    if not given.keep:
        shutil.rmtree(root)
    return True


def main(description: str, functions: Iterable[Scenario], on_hosts: bool | None = False) -> int:
    """`on_hosts`: whether the scenarios run in namespaces; `None` leaves that to `--hosts`."""
    scenarios = {scenario.__name__.replace("_", "-"): scenario for scenario in functions}
    given = arguments(description, scenarios, on_hosts)
    if given.list:
        print("\n".join(f"{name:28}{scenario.__doc__}" for name, scenario in scenarios.items()))
        return 0
    if not given.bin.exists():
        sys.exit(f"{given.bin} does not exist: build it with `cargo build --release`, or name another with --bin")
    end_on_sigterm()
    print(f"seed {given.seed}", flush=True)
    runs = [(name, scenarios[name], given) for name in given.scenarios or scenarios]
    if given.jobs == 1:
        results = [passes(*run) for run in runs]
    else:
        with multiprocessing.get_context("fork").Pool(given.jobs) as pool:
            results = pool.starmap(passes, runs, chunksize=1)
    return 1 if False in results else UNAVAILABLE if None in results else 0
