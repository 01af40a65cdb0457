"""CPU time of the Ozone Manager for calls on paths of eight levels, with and without enforced permissions.

  tests/bench/run permissions [--baseline BINARY] [--rounds 7]

The clusters run side by side, and an HDFS client loads them in turns. The figures are medians. Needs a JDK 17 and Maven.
"""

import collections
import contextlib
import getpass
import pathlib
import statistics
import subprocess

from tests.bench.arguments import Parser, program
from tests.bench.cluster import temporary_clusters
from tests.bench.measure import HERE, daemons
from tests.harness.apache_hdfs import USERS, Client
from tests.harness.ozonide_hdfs import Ozonide

CALLS = {"create": 2000, "status": 8000, "open": 6000, "rename": 2000, "delete": 2000}
PLAIN, ENFORCED, BASELINE = "Not enforced", "Enforced", "Baseline"


def cpu_nanoseconds(under: Ozonide) -> collections.Counter[str]:
    """The OM's CPU time by thread. It is read per thread, because the total of a process counts only in steps of 10 ms."""
    found: collections.Counter[str] = collections.Counter()
    for thread in pathlib.Path(f"/proc/{daemons(under, under.oms)[0]}/task").iterdir():
        with contextlib.suppress(OSError):
            found[thread.name] = int((thread / "schedstat").read_text().split()[0])
    return found


def microseconds_per_call(load: subprocess.Popen[str], under: Ozonide, operation: str) -> float:
    assert load.stdout
    before = cpu_nanoseconds(under)
    print(under.address, operation, CALLS[operation], file=load.stdin, flush=True)
    if load.stdout.readline() != "done\n":
        raise SystemExit(f"{operation} failed")
    return (cpu_nanoseconds(under) - before).total() / 1000 / CALLS[operation]


def print_table(names: list[str], figures: dict[tuple[str, str], list[float]]) -> None:
    ratios = [(ENFORCED, PLAIN), (PLAIN, BASELINE)][: len(names) - 1]
    print("| Call", *(f"{name} (µs)" for name in names), *(" / ".join(pair) for pair in ratios), sep=" | ", end=" |\n")
    print("|---|" + "--:|" * (len(names) + len(ratios)))
    for operation in CALLS:
        # The first round warms up.
        rounds = {name: figures[name, operation][1:] for name in names}
        cells = [f"{statistics.median(rounds[name]):.1f}" for name in names]
        cells += [f"{statistics.median(a / b for a, b in zip(rounds[over], rounds[below], strict=True)):.2f}" for over, below in ratios]
        print(f"| {operation}", *cells, sep=" | ", end=" |\n")


def main() -> None:
    parser = Parser(__doc__)
    parser.add_argument("--baseline", type=program, help="another build, which runs without enforcement")
    parser.add_argument("--rounds", type=int, default=7)
    options = parser.parse_args()
    binaries = {PLAIN: options.ozone, ENFORCED: options.ozone} | ({BASELINE: options.baseline} if options.baseline else {})
    figures: dict[tuple[str, str], list[float]] = collections.defaultdict(list)
    settings = USERS | {"ozone.administrators": getpass.getuser()}
    with contextlib.ExitStack() as stack:
        owners = {name: stack.enter_context(temporary_clusters(binary)) for name, binary in binaries.items()}
        clusters = {name: owner.start(Ozonide(owner.binary, owner.root, settings, ["hdfs"])) for name, owner in owners.items()}
        clusters[ENFORCED].enforce_permissions()
        client = Client(owners[PLAIN].root / "client", "file:///")
        client.compile(HERE / "DeepPaths.java")
        load = stack.enter_context(subprocess.Popen(client.command("DeepPaths"), stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True))
        for turn in range(options.rounds + 1):
            for operation in CALLS:
                for name in sorted(clusters, reverse=turn % 2 == 1):
                    figures[name, operation].append(microseconds_per_call(load, clusters[name], operation))
    print_table(list(binaries), figures)
