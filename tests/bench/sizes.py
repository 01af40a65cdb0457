"""What the usage tables cost the Ozone Manager: `du` by the number of keys, their rebuild, and each key commit.

  tests/bench/run sizes [--keys 1000 1000000] [--before BINARY]

Fills a bucket with the `fill_bucket` bench for each number of keys. With --before, two clusters then take turns writing keys, of which one runs
that binary. Prints Markdown.
"""

import argparse
import contextlib
import pathlib
import statistics
import time
from collections.abc import Iterator

from tests.bench.arguments import Parser, program
from tests.bench.cluster import FSO, OBS, Bench, running
from tests.bench.measure import fill_bucket, print_row, wait_until
from tests.harness.ports import listens

LAYOUTS = {"flat": OBS, "tree": FSO}
# This is longer than the OM collects rows before it flushes them.
SETTLE_SECONDS = 0.3
QUERIES_PER_ROUND = 10


@contextlib.contextmanager
def with_models(binary: pathlib.Path) -> Iterator[Bench]:
    """Yields a running cluster in which each bucket has one key, named `model`."""
    with running(binary, {}, LAYOUTS) as cluster:
        for bucket in LAYOUTS:
            cluster.run("sh", "key", "put", f"vol/{bucket}/model", __file__)
        yield cluster


def query(cluster: Bench) -> None:
    for _ in range(QUERIES_PER_ROUND):
        cluster.run("admin", "namespace", "du", "/vol/flat")


def commit_us(cluster: Bench, bucket: str, turn: int, keys: int) -> float:
    words = ("freon", "ockg", "-v", "vol", "-b", bucket, "-n", keys, "-t", 16, "-s", 1024, "-p", f"a/b/round{turn}")
    return cluster.om_cost_ms(lambda: cluster.run(*words), SETTLE_SECONDS) / keys * 1000


def measure_queries(options: argparse.Namespace, keys: int) -> None:
    with with_models(options.ozone) as cluster:
        cluster.down("om1")
        fill_bucket(cluster.database(), "vol", "flat", keys, options.fill_bucket)
        # A flush by the older binary invalidates the tables, whichever release has built `fill_bucket`.
        if options.before:
            cluster.programs["om1"] = options.before
            cluster.wait_for("om1", lambda: listens(cluster.om), cluster.start_daemon("om1"))
            cluster.run("sh", "volume", "create", "other")
            cluster.down("om1")
            cluster.programs["om1"] = options.ozone
        began = time.monotonic()
        cluster.wait_for("om1", lambda: listens(cluster.om), cluster.start_daemon("om1"))
        wait_until(lambda: f"Keys : {keys + 1}\n" in cluster.admin.attempt("admin", "namespace", "summary", "/vol/flat").stdout)
        rebuild, rebuild_cpu = time.monotonic() - began, cluster.om_cpu_ms() / 1000
        began = time.monotonic()
        cpu = statistics.median(cluster.om_cost_ms(lambda: query(cluster), SETTLE_SECONDS) for _ in range(options.rounds)) / QUERIES_PER_ROUND
        wall = ((time.monotonic() - began) / options.rounds - SETTLE_SECONDS) / QUERIES_PER_ROUND * 1000
        print_row(f"{keys:,}", f"{rebuild:.1f}", f"{rebuild_cpu:.1f}", f"{wall:.1f}", f"{cpu:.2f}")


def measure_commits(options: argparse.Namespace) -> None:
    print_row("layout", "before (CPU µs per key)", "now (CPU µs per key)", "median ratio")
    print_row("---", "--:", "--:", "--:")
    with with_models(options.before) as before, with_models(options.ozone) as now:
        for bucket, layout in LAYOUTS.items():
            # The first round warms up.
            rounds = [[commit_us(it, bucket, turn, options.commits) for it in (before, now)] for turn in range(options.rounds + 1)][1:]
            old, new = map(statistics.median, zip(*rounds, strict=True))
            print_row(layout, f"{old:.1f}", f"{new:.1f}", f"{statistics.median(new / old for old, new in rounds):.2f}")


def main() -> None:
    parser = Parser(__doc__)
    parser.add_argument("--before", type=program, help="a binary without usage tables")
    parser.add_fill_bucket()
    parser.add_argument("--keys", type=int, nargs="+", default=[1000, 1_000_000])
    parser.add_argument("--commits", type=int, default=3000, help="keys per round")
    parser.add_argument("--rounds", type=int, default=7, help="measurements per median")
    options = parser.parse_args()
    print_row("keys", "start and rebuild (s)", "start and rebuild (CPU s)", "`du` command (ms)", "`du` in the OM (CPU ms)")
    print_row("--:", "--:", "--:", "--:", "--:")
    for keys in options.keys:
        measure_queries(options, keys)
    if options.before:
        print()
        measure_commits(options)
