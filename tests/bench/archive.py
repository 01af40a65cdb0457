"""What the archive costs, and how a rebuild grows with the namespace.

  tests/bench/run archive quiet [--rate 2] [--seconds 120] [--rounds 2]
  tests/bench/run archive cpu [--pairs 5] [--rounds 2]
  tests/bench/run archive rebuild [--keys 1000000 10000000]

For `quiet`, two clusters with default timers run side by side, one with the archive. Each has three OMs, SCMs and datanodes, and an
S3 gateway. They get PUTs of 1 KB, and are then idle. Disk writes are `write_bytes` of /proc, so TMPDIR must be on a disk.
For `cpu`, two clusters are under full load. Equal OMs differ by several percent, so the figures are medians of several pairs.
For `rebuild`, most keys are rows that `cargo bench -p benches --bench fill_bucket` writes while the OM is down.
"""

import contextlib
import os
import pathlib
import re
import statistics
import subprocess
import sys
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple

from tests.bench.arguments import Parser
from tests.bench.cluster import temporary_clusters
from tests.bench.measure import cpu_clock, fill_bucket, print_row
from tests.harness.archives import await_complete
from tests.harness.configuration import read_site, write_site
from tests.harness.operated import Operated
from tests.harness.restorable import Restorable, restorable
from tests.harness.settings import ONE_MACHINE

CREATE = ("ommg", "--operation", "CREATE_KEY", "--threads", 64)
LOADS = {"Empty keys": (*CREATE, "-n", 30_000), "Keys of 1 KB": (*CREATE, "--size", "1KB", "-n", 6_000)}
KEYS_PER_COMMAND = 100_000
# The share of the keys that a rebuild replays from the log.
LOG_SHARE = 0.05
# The prefixes of the daemons' names.
DAEMONS = {"Datanodes": "dn", "OMs": "om", "SCMs": "scm", "S3 gateway": "s3g", "All": ""}
# After this long, the followers have appended the changes that they had collected to the archive.
SETTLING_SECONDS = 20


class Usage(NamedTuple):
    written_mb: float
    cpu_seconds: float


class Quiet(Operated):
    """A cluster with the default timers, without any of the harness's shortened ones."""

    SHORT_TIMERS = {}

    def write_configuration(self) -> None:
        super().write_configuration()
        for conf in (self.root / "conf").iterdir():
            write_site(conf, {key: value for key, value in read_site(conf).items() if key not in ONE_MACHINE})

    def usage(self, prefix: str) -> Usage:
        """The usage of the daemons whose names begin with `prefix`, since their start."""
        pids = [daemon.child.pid for name, daemon in self.processes.items() if name.startswith(prefix)]
        written = (re.findall(r"\bwrite_bytes: (\d+)", pathlib.Path(f"/proc/{pid}/io").read_text())[0] for pid in pids)
        return Usage(sum(map(int, written)) / 1e6, sum(map(cpu_clock, pids)))

    def start_with_gateway(self) -> None:
        self.begin()
        self.objects.start_gateway()

    def usage_under_load(self, rate: float, seconds: float) -> dict[str, Usage]:
        """What each kind of daemon uses during `seconds` with `rate` PUTs a second."""
        before, began = {kind: self.usage(prefix) for kind, prefix in DAEMONS.items()}, time.monotonic()
        for number in range(int(rate * seconds)):
            time.sleep(max(0, began + number / rate - time.monotonic()))
            self.objects.put_s3(1_000)
        time.sleep(max(0, began + seconds - time.monotonic()))
        return {kind: Usage(*(now - then for now, then in zip(self.usage(DAEMONS[kind]), old, strict=True))) for kind, old in before.items()}


def compared(without: float, archived: float) -> list[str]:
    return [f"{without:.2f}", f"{archived:.2f}", f"{archived / without:.2f}" if without else "–"]


def quiet(binary: pathlib.Path, rate: float, seconds: float, rounds: int) -> None:
    with contextlib.ExitStack() as cleanup, ThreadPoolExecutor() as threads:
        pair: list[Quiet] = []
        for enabled in ("false", "true"):
            clusters = cleanup.enter_context(temporary_clusters(binary, patience=300, seed=0))
            pair.append(clusters.add(Quiet(clusters.options, {"ozonide.om.archive.enabled": enabled})))
        list(threads.map(Quiet.start_with_gateway, pair))
        await_complete(pair[1])

        def load(puts_per_second: float, duration: float) -> list[dict[str, Usage]]:
            return list(threads.map(lambda cluster: cluster.usage_under_load(puts_per_second, duration), pair))

        print("| PUTs/s | Daemons | Writes without (MB) | With (MB) | Ratio | CPU without (s) | With (s) | Ratio |\n|--:|---|" + "--:|" * 6)
        for puts_per_second, count in ((rate, rounds), (0, 1)):
            load(puts_per_second, SETTLING_SECONDS)
            for _ in range(count):
                without, archived = load(puts_per_second, seconds)
                for kind in DAEMONS:
                    writes, cpu_time = map(compared, without[kind], archived[kind])
                    print_row(f"{puts_per_second:g}", kind, *writes, *cpu_time)


@contextlib.contextmanager
def started(binary: pathlib.Path, is_archived: bool, log_size: str = "64MB") -> Iterator[Restorable]:
    settings: dict[str, object] = {"ozonide.om.archive.enabled": str(is_archived).lower(), "ozonide.om.archive.log.size": log_size}
    with temporary_clusters(binary, patience=300, seed=0) as clusters:
        yield restorable(clusters, settings=settings)


def cpu_seconds(it: Restorable) -> float:
    return cpu_clock(it.processes["om1"].child.pid)


def give_files(it: Restorable) -> None:
    """Gives the OM's database SST files, as any database in production has.

    Otherwise only the OM with the archive would have files to read, because its checkpoints flush the memtables."""
    it.admin.run("freon", *CREATE, "-n", 10_000, "--prefix", "flushed")
    it.down("om1")
    it.up("om1")
    it.put("key", 1_000)


def micros_per_key(binary: pathlib.Path, archived_first: bool, rounds: int, log_size: str) -> dict[str, tuple[float, float]]:
    """The cost per key without and with the archive, in a new pair of clusters.

    Both clusters are loaded at once, so that the machine disturbs them alike."""
    with contextlib.ExitStack() as cleanup, ThreadPoolExecutor() as threads:
        clusters = {kind: cleanup.enter_context(started(binary, kind, log_size)) for kind in (archived_first, not archived_first)}
        costs = {}
        list(threads.map(give_files, clusters.values()))
        for name, load in LOADS.items():
            before = {kind: cpu_seconds(it) for kind, it in clusters.items()}
            for turn in range(rounds):
                words = ("freon", *load, "--prefix", f"{len(load)}-{turn}")
                list(threads.map(lambda it, words=words: it.admin.run(*words), clusters.values()))
            plain, archived = ((cpu_seconds(clusters[kind]) - before[kind]) * 1e6 / rounds / int(load[-1]) for kind in (False, True))
            costs[name] = plain, archived
        print(f"{clusters[True].om_metric('archive_metrics_checkpoints'):.0f} checkpoints: {costs}", file=sys.stderr)
        return costs


def cpu(binary: pathlib.Path, pairs: int, rounds: int, log_size: str) -> None:
    measured = [micros_per_key(binary, pair % 2 == 1, rounds, log_size) for pair in range(pairs)]
    print("| Load | Without (µs per key) | With (µs per key) | Ratio | Lowest | Highest |\n|---|--:|--:|--:|--:|--:|")
    for name in LOADS:
        plain, archived = (statistics.median(pair[name][side] for pair in measured) for side in (0, 1))
        ratios = [pair[name][1] / pair[name][0] for pair in measured]
        print(f"| {name} | {plain:.0f} | {archived:.0f} | {statistics.median(ratios):.3f} | {min(ratios):.3f} | {max(ratios):.3f} |")


def rebuild(binary: pathlib.Path, counts: list[int], filler: pathlib.Path | None) -> None:
    print("| Keys | Database (MB) | Rebuild (s) | Peak memory (MiB) | Until a key is read (s) |\n|--:|--:|--:|--:|--:|")
    for count in counts:
        with started(binary, True) as it:
            in_log, database = int(count * LOG_SHARE), it.root / "data/om1/om.db"
            stored = {"key": it.put("key", 1_000)}
            it.admin.run("sh", "bucket", "create", "--layout", "OBJECT_STORE", "/vol1/many")
            it.admin.run("sh", "key", "put", "/vol1/many/model", it.root / "source")
            it.down("om1")
            fill_bucket(database, "vol1", "many", count - in_log, filler)
            it.up("om1")
            it.await_archive()
            for done in range(0, in_log, KEYS_PER_COMMAND):
                it.admin.run("freon", *CREATE, "-n", min(KEYS_PER_COMMAND, in_log - done))
            it.await_archive()
            it.wipe_managers()
            began = time.monotonic()
            words = [it.binary, *it.config("om1"), *it.as_scm("scm1"), "repair", "rebuild", "--clusterid", it.cluster_id()]
            with subprocess.Popen(words, stdout=sys.stderr) as command:
                _, status, usage = os.wait4(command.pid, 0)
            if status:
                raise SystemExit("the rebuild failed")
            seconds, size = time.monotonic() - began, sum(file.stat().st_size for file in database.glob("*.sst"))
            it.up(*it.managers)
            it.verify(stored)
            print(f"| {count:,} | {size / 1e6:.0f} | {seconds:.1f} | {usage.ru_maxrss / 1024:.0f} | {time.monotonic() - began:.1f} |", flush=True)


def main() -> None:
    parser = Parser(__doc__)
    parser.add_argument("what", choices=("quiet", "cpu", "rebuild"))
    parser.add_argument("--rate", type=float, default=2, help="PUTs a second (default: %(default)s)")
    parser.add_argument("--seconds", type=float, default=120, help="of each round (default: %(default)s)")
    parser.add_argument("--pairs", type=int, default=5)
    parser.add_argument("--rounds", type=int, default=2)
    parser.add_argument("--log-size", default="64MB", help="2MB gives each pair a checkpoint (default: %(default)s)")
    parser.add_argument("--keys", type=int, nargs="+", default=[1_000_000, 10_000_000])
    parser.add_fill_bucket()
    options = parser.parse_args()
    if options.what == "quiet":
        quiet(options.ozone, options.rate, options.seconds, options.rounds)
    elif options.what == "cpu":
        cpu(options.ozone, options.pairs, options.rounds, options.log_size)
    else:
        rebuild(options.ozone, options.keys, options.fill_bucket)
