"""What bounds one Ozone Manager: the CPU time of its apply thread, and how its costs grow with the namespace.

  tests/bench/run om-cost threads --baseline OTHER_OZONE [--rounds 5] [--files 20000]
  tests/bench/run om-cost growth [--keys 1000000 10000000] [-D ozonide.om.db.cache.size=64MB]

Both clusters of a comparison run at once and take turns under the load. The figures are medians of the rounds.
`threads` creates empty files as `ofs://` does, with two log entries each. The thread `raft-group` appends, syncs and applies them.
`growth` creates and looks up keys with random names, among rows that `fill_bucket` has written. Lookups first warm the block cache.
"""

import argparse
import collections
import contextlib
import pathlib
import statistics
from collections.abc import Callable, Iterator

from tests.bench.arguments import Parser, program
from tests.bench.cluster import Bench, running
from tests.bench.measure import cpu_seconds, fill_bucket, resident_mib

THREADS = {"raft-group": "Apply thread", "om-double-buffe": "Flush thread"}
ALL = "All threads"
PREFIX = "random"
RANDOM_KEYS = ("freon", "ockrw", "-v", "vol", "-b", "keys", "--prefix", PREFIX, "--threads", "32")
LOOKUPS = (*RANDOM_KEYS, "--percentage-read", "100", "--read-metadata-only")
# A block of the database has about a hundred keys, so one random lookup per 25 keys brings nearly all blocks into the cache.
KEYS_PER_WARM_UP_LOOKUP = 25


class Om:
    """The Ozone Manager of a running cluster."""

    def __init__(self, daemons: Bench) -> None:
        self.daemons, self.run = daemons, daemons.run

    def seconds(self) -> collections.Counter[str]:
        seconds = collections.Counter({ALL: cpu_seconds(self.daemons, ["om1"])})
        for task in pathlib.Path(f"/proc/{self.daemons.processes['om1'].child.pid}/task").iterdir():
            with contextlib.suppress(FileNotFoundError, ProcessLookupError):
                if name := THREADS.get((task / "comm").read_text().strip()):
                    seconds[name] += int((task / "schedstat").read_text().split()[0]) / 1e9
        return seconds

    def micros(self, count: int, *words: str) -> dict[str, float]:
        before = self.seconds()
        self.run(*words, "-n", str(count))
        return {name: (seconds - before[name]) * 1e6 / count for name, seconds in self.seconds().items()}


@contextlib.contextmanager
def started(binary: pathlib.Path, options: argparse.Namespace) -> Iterator[Om]:
    settings = {"hdds.heartbeat.interval": "5s"} | dict(options.settings)
    with running(options.ozone, settings, program=binary) as cluster:
        yield Om(cluster)


def compare(title: str, oms: list[Om], rounds: int, load: Callable[[int, int], dict[str, float]], names: list[str]) -> None:
    """Prints a row for each of the `names`. `load` takes the position of a cluster and the round; the first round only warms up."""
    measured = [[load(at, turn) for at in range(len(oms))] for turn in range(rounds + 1)][1:]
    for name in names:
        first, second = (statistics.median(pair[at][name] for pair in measured) for at in (0, 1))
        ratios = [pair[1][name] / pair[0][name] for pair in measured]
        print(f"| {title}, {name.lower()} | {first:.0f} | {second:.0f} | {statistics.median(ratios):.2f} | {min(ratios):.2f} | {max(ratios):.2f} |")


def threads(options: argparse.Namespace) -> None:
    with started(options.baseline, options) as baseline, started(options.ozone, options) as ours:
        oms = [baseline, ours]

        def create(at: int, turn: int) -> dict[str, float]:
            oms[at].run("sh", "bucket", "create", f"vol/files{turn}", "--layout", "FILE_SYSTEM_OPTIMIZED")
            return oms[at].micros(options.files, "freon", "ommg", "-o", "CREATE_FILE", "-v", "vol", "-b", f"files{turn}", "--threads", "512")

        print("| CPU time (µs) | Baseline | This build | Ratio | Lowest | Highest |\n|---|--:|--:|--:|--:|--:|")
        compare("New file", oms, options.rounds, create, [*THREADS.values(), ALL])


def fill(om: Om, keys: int, program: pathlib.Path | None) -> None:
    om.run("sh", "bucket", "create", "vol/keys", "--layout", "OBJECT_STORE")
    om.run(*RANDOM_KEYS, "--size", "1000", "-n", "1")
    om.daemons.down("om1")
    fill_bucket(om.daemons.database(), "vol", "keys", keys, program, PREFIX)
    om.daemons.start_daemon("om1")
    om.run(*LOOKUPS, "--range", str(keys), "-n", str(keys // KEYS_PER_WARM_UP_LOOKUP + 1))


def growth(options: argparse.Namespace) -> None:
    with started(options.ozone, options) as small, started(options.ozone, options) as large:
        oms, sizes, count = [small, large], options.keys, options.files
        for om, keys in zip(oms, sizes, strict=True):
            fill(om, keys, options.fill_bucket)

        def create(at: int, turn: int) -> dict[str, float]:
            first = sizes[at] + turn * count
            return oms[at].micros(count, *RANDOM_KEYS, "--size", "0", "--linear", "--start-index", str(first), "--range", str(count))

        print(f"| CPU time (µs) | {sizes[0]:,} keys | {sizes[1]:,} keys | Ratio | Lowest | Highest |\n|---|--:|--:|--:|--:|--:|")
        compare("Create", oms, options.rounds, create, [THREADS["raft-group"], ALL])
        compare("Lookup", oms, options.rounds, lambda at, _: oms[at].micros(2 * count, *LOOKUPS, "--range", str(sizes[at])), [ALL])
        print("Resident memory (MiB):", *(f"{resident_mib(om.daemons, ['om1']):.0f}" for om in oms))


def main() -> None:
    parser = Parser(__doc__)
    parser.add_argument("part", choices=["threads", "growth"])
    parser.add_argument("--baseline", type=program, help="the build to compare with")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--files", type=int, default=20_000, help="created in a round (default: %(default)s)")
    parser.add_argument("--keys", type=int, nargs=2, default=[1_000_000, 10_000_000])
    parser.add_fill_bucket()
    parser.add_settings("-D", "a setting for the daemons")
    options = parser.parse_args()
    if options.part == "threads" and not options.baseline:
        parser.error("threads needs --baseline")
    if min(options.rounds, options.files, *options.keys) < 1:
        parser.error("--rounds, --files and --keys must be at least 1")
    {"threads": threads, "growth": growth}[options.part](options)
