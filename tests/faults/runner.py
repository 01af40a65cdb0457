"""The command line of a program that runs scenarios."""

import argparse
import os
import pathlib
import shutil
import sys
import tempfile
import time
from collections.abc import Iterable

import cluster
from machines import Failed, Options, Scenario, Unavailable

TESTS = pathlib.Path(__file__).resolve().parents[1]
UNAVAILABLE = 69


def arguments(description: str, scenarios: dict[str, Scenario]) -> argparse.Namespace:
    target = pathlib.Path(os.environ.get("CARGO_TARGET_DIR", TESTS.parent / "target"))
    parser = argparse.ArgumentParser(description=description, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("scenarios", nargs="*", metavar="SCENARIO", help="default: all")
    parser.add_argument("--list", action="store_true", help="print the scenarios")
    parser.add_argument("--bin", type=pathlib.Path, default=target / "release" / "ozone", metavar="PROGRAM", help="default: the release build")
    parser.add_argument("--ha", action="store_true", help="three OMs and three SCMs")
    parser.add_argument("--java", action="store_true", help="also write with the Java client, including a file that is only hsynced")
    parser.add_argument("--bytes-max", type=int, default=100_000_000, metavar="BYTES", help="size of the largest object")
    parser.add_argument("--patience", type=int, default=120, metavar="SECONDS", help="how long the cluster may take for each step")
    parser.add_argument("--seed", type=int, default=int.from_bytes(os.urandom(4), "little"), help="decides contents and the moment of a cut")
    parser.add_argument("--keep", action="store_true", help="keep images and logs of scenarios that pass, too")
    parser.add_argument("-D", dest="set", action="append", default=[], metavar="KEY=VALUE", help="a setting of the cluster")
    given = parser.parse_args()
    if unknown := [name for name in given.scenarios if name not in scenarios]:
        parser.error(f"no such scenario: {', '.join(unknown)}; see --list")
    return given


def passes(name: str, scenario: Scenario, given: argparse.Namespace) -> bool:
    root, began = pathlib.Path(tempfile.mkdtemp(prefix=f"ozonide-{name}-")), time.monotonic()
    settings = dict(word.split("=", 1) for word in given.set)
    options = Options(given.bin.resolve(), root, given.ha, given.java, given.bytes_max, given.patience, given.seed, settings)
    try:
        result = scenario(options)
        panics = [
            f"{log.name}: {line}" for log in root.glob("*.log") for line in log.read_text(errors="replace").splitlines() if "panicked at" in line
        ]
        if panics:
            raise Failed(panics[0])
    except Unavailable:
        shutil.rmtree(root)
        raise
    except (Failed, RuntimeError) as failure:
        print(f"FAILED  {name} ({time.monotonic() - began:.0f} s): {failure}\n        evidence: {root}", flush=True)
        return False
    print(f"passed  {name} ({time.monotonic() - began:.0f} s): {result}" + (f"\n        kept: {root}" if given.keep else ""), flush=True)
    if not given.keep:
        shutil.rmtree(root)
    return True


def main(description: str, functions: Iterable[Scenario]) -> int:
    scenarios = {scenario.__name__.replace("_", "-"): scenario for scenario in functions}
    given = arguments(description, scenarios)
    if given.list:
        print("\n".join(f"{name:28}{scenario.__doc__}" for name, scenario in scenarios.items()))
        return 0
    if not given.bin.exists():
        sys.exit(f"{given.bin} does not exist: build it with `cargo build --release`, or name another with --bin")
    cluster.end_on_sigterm()
    print(f"seed {given.seed}", flush=True)
    results = []
    for name in given.scenarios or scenarios:
        try:
            results.append(passes(name, scenarios[name], given))
        except Unavailable as reason:
            print(f"NOT RUN {name}: {reason}", flush=True)
            results.append(None)
    return 1 if False in results else UNAVAILABLE if None in results else 0
