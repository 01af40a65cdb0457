"""What `ozone admin backup` costs: the latency of writes while it runs, and the bytes of a second backup after 1,000 changes.

  tests/bench/run backup [--keys 10000000] [--rounds 3] [--rate 500] [--seconds 15] [--bandwidth 32MB]

Starts SCM, an Ozone Manager and three datanodes as separate processes, and writes the keys into om.db with the `fill_bucket` bench. In each round
a writer creates keys at a fixed rate, first alone and then while full backups run back to back. Prints Markdown, and exits with 1 if the median
p99 rises by more than half, or the second backup transfers 5 % of the first or more.

The backups run on this machine: they compete with the daemons for processors, and for the disk unless --directory is on another one.
"""

import argparse
import os
import pathlib
import re
import shutil
import statistics
import tempfile
import time

from tests.bench.arguments import Parser
from tests.bench.cluster import OBS, Bench, output_of, running
from tests.bench.measure import fill_bucket, print_row, timer

CHANGES = 1000
PLACES = 20
P99_RATIO_MAX = 1.5
BYTES_RATIO_MAX = 0.05
UNITS = {"B": 1, "KiB": 1 << 10, "MiB": 1 << 20, "GiB": 1 << 30, "TiB": 1 << 40}


class Backups:
    def __init__(self, cluster: Bench, directory: pathlib.Path, options: argparse.Namespace) -> None:
        self.cluster, self.directory, self.options = cluster, directory, options

    def create_bucket(self, name: str) -> tuple[str, ...]:
        """The options that name it to freon."""
        self.cluster.run("sh", "bucket", "create", f"vol/{name}", "--layout", "OBJECT_STORE")
        return ("-v", "vol", "-b", name)

    def fill(self) -> None:
        self.cluster.run("sh", "key", "put", "vol/keys/model", __file__)
        self.cluster.down("om1")
        fill_bucket(self.cluster.database(), "vol", "keys", self.options.keys, self.options.fill_bucket)
        self.cluster.start_daemon("om1")
        self.cluster.run("sh", "key", "info", f"vol/keys/{self.options.keys - 1:019}")

    def change(self) -> None:
        """Creates keys between the existing ones, all over the bucket."""
        for place in range(PLACES):
            prefix = f"{self.options.keys // PLACES * place:019}"
            self.cluster.run("freon", "omkg", "-n", str(CHANGES // PLACES), "-v", "vol", "-b", "keys", "-p", prefix)

    def backup(self, name: str = "incremental") -> float:
        """The bytes that were transferred."""
        limit = ("--bandwidth", self.options.bandwidth) if self.options.bandwidth else ()
        output = self.cluster.run("admin", "backup", str(self.directory / name), *limit)
        found = re.findall(r"([\d.]+) (\w+) transferred", output)
        if len(found) != 2:
            raise RuntimeError(f"unexpected output of the backup: {output}")
        return sum(float(number) * UNITS[unit] for number, unit in found)

    def incremental(self) -> float:
        """The bytes of the second backup, as a share of the first."""
        began = time.monotonic()
        first = self.backup()
        print_row("first backup", f"{first / 1e6:.2f} MB in {time.monotonic() - began:.1f} s")
        self.change()
        began = time.monotonic()
        second = self.backup()
        print_row(f"second backup, after {CHANGES} changes", f"{second / 1e6:.2f} MB in {time.monotonic() - began:.1f} s: {second / first:.2%}")
        return second / first

    def p99(self, name: str, with_backups: bool) -> float:
        """In milliseconds."""
        shutil.rmtree(self.directory, ignore_errors=True)
        os.sync()
        bucket = self.create_bucket(name)
        load = ("-t", "64", "-n", "100000000", "--rate", str(self.options.rate), "--duration", f"{self.options.seconds}s")
        writer, backups = self.cluster.client.spawn("freon", "ommg", "--operation", "CREATE_KEY", *load, *bucket), 0
        try:
            while with_backups and writer.poll() is None:
                self.backup(f"full{backups}")
                backups += 1
            output = output_of(writer)
        finally:
            writer.kill()
        median, p99, rate = timer(output, "median", "p99", "mean_rate")
        print_row(f"writes during {backups} backups" if with_backups else "writes alone", f"p50 {median:.2f} ms, p99 {p99:.2f} ms, {rate:.0f}/s")
        return p99

    def latency(self) -> float:
        """The p99 with backups, as a multiple of that without."""
        rounds = [(self.p99(f"alone{number}", False), self.p99(f"beside{number}", True)) for number in range(self.options.rounds)]
        alone, beside = map(statistics.median, zip(*rounds, strict=True))
        print_row("median p99", f"{alone:.2f} ms alone, {beside:.2f} ms with backups: {beside / alone:.2f} times")
        return beside / alone


def arguments() -> argparse.Namespace:
    parser = Parser(__doc__)
    parser.add_argument("--keys", type=int, default=10_000_000)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--rate", type=int, default=500, help="writes a second")
    parser.add_argument("--seconds", type=int, default=15, help="how long a writer runs")
    parser.add_argument("--directory", type=pathlib.Path, help="where a temporary directory for the backups is created")
    parser.add_argument("--bandwidth", help="passed to `ozone admin backup`")
    parser.add_fill_bucket()
    options = parser.parse_args()
    if options.keys < CHANGES or min(options.rounds, options.rate, options.seconds) < 1:
        parser.error(f"--keys must be at least {CHANGES}, and the other numbers at least 1")
    return options


def main() -> int:
    options = arguments()
    with tempfile.TemporaryDirectory(prefix="ozonide-backup-", dir=options.directory) as work, running(options.ozone, {}, {"keys": OBS}) as cluster:
        backups = Backups(cluster, pathlib.Path(work) / "backup", options)
        backups.fill()
        print(f"| {options.keys} keys | figure |\n|---|---|", flush=True)
        bytes_ratio, p99_ratio = backups.incremental(), backups.latency()
    return int(bytes_ratio >= BYTES_RATIO_MAX or p99_ratio > P99_RATIO_MAX)
