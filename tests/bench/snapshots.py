"""What bucket snapshots cost the Ozone Manager: by the size of the database, beside Java Ozone, and by their number.

  tests/bench/run snapshots size [--keys 100000 1000000] [--java]
  tests/bench/run snapshots count [--snapshots 1000]
  tests/bench/run snapshots restore [--keys 10000 100000]

`size` fills two buckets with the `fill_bucket` bench, then repeatedly writes 100 keys, creates a snapshot and compares it with the previous one.
With --java, a Java Ozone Manager does the same on a copy of each database. Its native diff library needs a recent libstdc++ in LD_LIBRARY_PATH.
`count` overwrites 100 keys per round in two clusters, one of which creates a snapshot after each round.
`restore` overwrites one key and restores the whole bucket with --delete, in each layout. Prints Markdown.
"""

import argparse
import contextlib
import pathlib
import shutil
import statistics
import time
from collections.abc import Callable, Iterator

from tests.bench.arguments import Parser
from tests.bench.cluster import OBS, Bench, temporary_clusters
from tests.bench.measure import fill_bucket, print_row, resident_mib, wait_until
from tests.harness.clients import JAVA
from tests.harness.ports import listens

CHANGES = 100
# `count` overwrites these sets of keys in turn.
KEY_SETS = 50
WARM_UP_ROUNDS = 3
# Java Ozone writes the checkpoint after it has responded.
SETTLE_SECONDS = 0.4
BUCKET = "vol/keys"


class Snapshotted(Bench):
    def cost_ms(self, work: Callable[[], object]) -> float:
        return self.om_cost_ms(work, SETTLE_SECONDS)

    def start_om(self) -> float:
        """Seconds until it has answered."""
        began = time.monotonic()
        om = self.start_daemon("om1")
        self.wait_for("om1", lambda: listens(self.om), om, interval=0.002)
        self.run(
            "-D", "ozone.client.wait.between.retries.millis=10", "-D", "ozone.client.failover.max.attempts=10000", "sh", "bucket", "info", BUCKET
        )
        return time.monotonic() - began

    def write(self, prefix: str, count: int = CHANGES) -> None:
        self.run("freon", "ockg", "-v", "vol", "-b", "keys", "-n", str(count), "-t", "8", "-s", "1024", "-p", prefix)

    def snapshot(self, name: str) -> None:
        self.run("sh", "snapshot", "create", BUCKET, name)

    def diff(self, first: str, second: str) -> None:
        words = ("sh", "snapshot", "diff", BUCKET, first, second)
        self.run(*words)
        wait_until(lambda: "Difference between" in self.run(*words, "--get-report"))


@contextlib.contextmanager
def with_models(options: argparse.Namespace) -> Iterator[Snapshotted]:
    """Two buckets with one key each."""
    with temporary_clusters(options.ozone) as clusters:
        cluster = clusters.start(Snapshotted(clusters, {}))
        cluster.create_buckets({"keys": OBS, "other": OBS})
        for bucket in (BUCKET, "vol/other"):
            cluster.run("sh", "key", "put", f"{bucket}/model", __file__)
        yield cluster


def create_and_diff(cluster: Snapshotted, keys: int, rounds: int) -> tuple[float, float]:
    """Median CPU of both in milliseconds."""
    cluster.snapshot("round-0")
    costs = []
    for number in range(1, WARM_UP_ROUNDS + rounds + 1):
        cluster.write(f"{keys // (WARM_UP_ROUNDS + rounds + 1) * number:019}")
        time.sleep(SETTLE_SECONDS)
        old, new = f"round-{number - 1}", f"round-{number}"
        costs.append((cluster.cost_ms(lambda: cluster.snapshot(new)), cluster.cost_ms(lambda: cluster.diff(old, new))))  # noqa: B023
        entries = cluster.run("sh", "snapshot", "diff", BUCKET, old, new, "--get-report").count("+\t")
        if entries != CHANGES:
            raise RuntimeError(f"the diff has {entries} entries")
    create, diff = map(statistics.median, zip(*costs[WARM_UP_ROUNDS:], strict=True))
    return create, diff


def size(options: argparse.Namespace) -> None:
    print_row("Ozone Manager", "keys in the bucket, and in another", "create (CPU ms)", f"diff of {CHANGES} changes (CPU ms)")
    print_row("---", "--:", "--:", "--:")
    for keys in options.keys or (100_000, 1_000_000):
        with with_models(options) as cluster:
            cluster.down("om1")
            for bucket in ("keys", "other"):
                fill_bucket(cluster.database(), "vol", bucket, keys, options.fill_bucket)
            data, copy = cluster.database().parent, cluster.root / "copy"
            shutil.copytree(data, copy)
            for is_java in (False, True) if options.java else (False,):
                cluster.programs["om1"] = JAVA if is_java else options.ozone
                shutil.rmtree(data)
                shutil.copytree(copy, data)
                cluster.start_om()
                create, diff = create_and_diff(cluster, keys, options.rounds)
                is_native = "ozone_rocksdb_tools" in pathlib.Path(f"/proc/{cluster.processes['om1'].child.pid}/maps").read_text()
                name = ("Java, native library" if is_native else "Java, NO native library") if is_java else "Ozonide"
                print_row(name, f"{keys:,}", f"{create:.2f}", f"{diff:.2f}")
                cluster.down("om1")


def count(options: argparse.Namespace) -> None:
    with with_models(options) as without, with_models(options) as with_snapshots:
        clusters = (without, with_snapshots)

        def compare(what: str, measure: Callable[[Snapshotted, int], float], rounds: int = options.rounds) -> list[float]:
            figures = [[measure(cluster, number) for cluster in clusters] for number in range(rounds)]
            none, many = map(statistics.median, zip(*figures, strict=True))
            print_row(what, f"{none:,.1f}", f"{many:,.1f}", f"{many / none:.2f}")
            return [none, many]

        def restart(cluster: Snapshotted, _: int) -> float:
            cluster.down("om1")
            return cluster.start_om() * 1000

        def cost_of_write(cluster: Snapshotted, prefix: str, name: str) -> float:
            if cluster is with_snapshots:
                cluster.snapshot(name)
            return cluster.cost_ms(lambda: cluster.write(prefix, 2000)) / 2000 * 1000

        for number in range(options.snapshots):
            for cluster in clusters:
                cluster.write(f"set{number % KEY_SETS}")
            with_snapshots.snapshot(f"round-{number}")
        print_row("", "no snapshots", f"{options.snapshots:,} snapshots", "ratio")
        print_row("---", "--:", "--:", "--:")
        compare("memory after the load (MiB)", lambda cluster, _: resident_mib(cluster, ["om1"]), 1)
        compare("start-up (ms)", restart)
        compare("memory after a restart (MiB)", lambda cluster, _: resident_mib(cluster, ["om1"]), 1)
        none, many = compare("tables of om.db (KB)", lambda cluster, _: sum(it.stat().st_size for it in cluster.database().glob("*.sst")) / 1024, 1)
        print_row("disk per snapshot (KB)", "", f"{(many - none) / options.snapshots:.1f}", "")
        compare("CPU per new key (µs)", lambda cluster, number: cost_of_write(cluster, f"new{number}", f"new-{number}"))
        compare("CPU per first overwrite after a snapshot (µs)", lambda cluster, number: cost_of_write(cluster, f"new{number}", f"again-{number}"))


def restore(options: argparse.Namespace) -> None:
    def cost(layout: str, keys: int) -> float:
        with with_models(options) as cluster:
            bucket = "vol/restored"
            cluster.run("sh", "bucket", "create", bucket, "--layout", layout)
            cluster.run("freon", "ockg", "-v", "vol", "-b", "restored", "-n", str(keys), "-t", "32", "-s", "0", "-p", "dir")
            cluster.run("sh", "snapshot", "create", bucket, "before")

            def restore_one() -> None:
                printed = cluster.run("sh", "snapshot", "restore", bucket, "before", "--delete")
                if not printed.startswith("Restored 1 keys and directories (0 bytes), deleted 0"):
                    raise RuntimeError(f"the restore printed {printed!r}")

            costs = []
            for _ in range(WARM_UP_ROUNDS + options.rounds):
                cluster.run("sh", "key", "put", f"{bucket}/dir/{keys // 2}", __file__)
                time.sleep(SETTLE_SECONDS)
                costs.append(cluster.cost_ms(restore_one))
            return statistics.median(costs[WARM_UP_ROUNDS:])

    print_row("layout", "keys in the bucket", "restore of one changed key (CPU ms)", "ratio to the first")
    print_row("---", "--:", "--:", "--:")
    for layout in ("OBJECT_STORE", "FILE_SYSTEM_OPTIMIZED"):
        medians = []
        for keys in options.keys or (10_000, 100_000):
            medians.append(cost(layout, keys))
            print_row(layout, f"{keys:,}", f"{medians[-1]:.2f}", f"{medians[-1] / medians[0]:.2f}")


def main() -> None:
    parser = Parser(__doc__)
    parser.add_argument("what", choices=("size", "count", "restore"))
    parser.add_fill_bucket()
    parser.add_argument("--keys", type=int, nargs="+")
    parser.add_argument("--java", action="store_true", help="also measure a Java Ozone Manager")
    parser.add_argument("--snapshots", type=int, default=1000)
    parser.add_argument("--rounds", type=int, default=9, help="measurements per median")
    options = parser.parse_args()
    {"size": size, "count": count, "restore": restore}[options.what](options)
