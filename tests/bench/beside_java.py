"""Cost of the same freon commands on our daemons and on the published Java ones, measured from /proc.

  tests/bench/run beside-java [--rounds 3] [--quick] [ROW ...]

Starts one cluster after the other (SCM, OM, three datanodes as separate processes), warms it up, lets it rest, runs each row
ROUNDS times with the published Java client and prints medians as a Markdown table: operations per second as the client saw them,
CPU time of all daemons per operation, and their resident memory.

With `--baseline OZONE`, another build of ours takes the place of the Java daemons. Both clusters run at once and take turns in each
round. The table then also has the data files that an operation creates on a datanode, and the flushes that the disk receives for it.
"""

import contextlib
import os
import pathlib
import statistics
import sys
import time

from tests.bench.arguments import Parser, program
from tests.bench.cluster import OBS, Bench, running
from tests.bench.measure import cpu_seconds, freon, number, print_row, resident_mib
from tests.harness.clients import JAVA

REST_SECONDS = 30


class Row:
    """One freon command: `count` operations; `{n}` in the words is the number of the round, so that names differ."""

    def __init__(self, name, target, count, words):
        self.name, self.target, self.count, self.words = name, target, count, f"{words} -n {{count}} -v vol -b obs".split()

    def command(self, turn, scale):
        # A listing wants as many keys as its clients list together, so that row is never made smaller.
        count = self.count if self.name == "create-key" else max(10, self.count // scale)
        return count, [w.format(n=turn, count=count) for w in self.words]


ROWS = [
    Row("create-key", 12, 10000, "ommg --operation CREATE_KEY -t 32 -p c{n}"),
    Row("get-key-info", 5, 10000, "ommg --operation GET_KEYINFO -t 32 -p c{n}"),
    Row("list-keys", 5, 1000, "ommg --operation LIST_KEYS -t 8 --batch-size 1000 -p c{n}"),
    Row("put-10k", 12, 3000, "ockg -t 16 -s 10KB -p s{n}"),
    Row("get-10k", 5, 3000, "ockv -t 16 -p s{n}"),
    Row("put-32m", 8, 24, "ockg -t 4 -s 32MB -p l{n}"),
    Row("get-32m", 5, 24, "ockv -t 4 -p l{n}"),
]


def measure(ozone, binary, rows, rounds, scale):
    figures = {}
    with running(ozone, {}, {"obs": OBS}, binary) as cluster:
        for row in rows:
            _, words = row.command("warm", scale * 2)
            freon(cluster, words)
        before, began = cpu_seconds(cluster), time.monotonic()
        time.sleep(REST_SECONDS)
        figures["idle"] = (None, (cpu_seconds(cluster) - before) / (time.monotonic() - began), resident_mib(cluster))
        for row in rows:
            runs = []
            for turn in range(rounds):
                count, words = row.command(turn, scale)
                before = cpu_seconds(cluster)
                rate = freon(cluster, words)
                runs.append((rate, (cpu_seconds(cluster) - before) / count, resident_mib(cluster)))
                print(f"{binary} {row.name} {turn}: {rate} /s, {runs[-1][1] * 1000:.3f} ms, {runs[-1][2]:.0f} MiB", file=sys.stderr)
            figures[row.name] = tuple(statistics.median(x for x in column) if None not in column else None for column in zip(*runs))
    return figures


def disk_flushes(path: pathlib.Path) -> int | None:
    """Flush requests that the disk of a path has completed, for anybody; None where Linux does not tell."""
    device = path.stat().st_dev
    disk = pathlib.Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}").resolve()
    stat = (disk.parent if (disk / "partition").exists() else disk) / "stat"
    fields = stat.read_text().split() if stat.exists() else []
    return int(fields[15]) if len(fields) > 15 else None


def data_files(cluster: Bench) -> set[pathlib.Path]:
    return set(cluster.root.glob("data/dn*/hdds/hdds/*/current/*/*/chunks/*"))


def run_row(cluster: Bench, row: Row, turn: int, scale: int) -> tuple[float | None, ...]:
    """Operations per second; then for each operation CPU milliseconds, new files on a datanode, and flushes."""
    count, words = row.command(turn, scale)
    files, flushes, cpu = data_files(cluster), disk_flushes(cluster.root), cpu_seconds(cluster)
    rate = freon(cluster, words)
    cpu, after = cpu_seconds(cluster) - cpu, disk_flushes(cluster.root)
    created = len(data_files(cluster) - files) / len(cluster.datanodes)
    return rate, cpu * 1000 / count, created / count, None if flushes is None or after is None else (after - flushes) / count


def compare_builds(binaries: dict[str, pathlib.Path], rows: list[Row], rounds: int, scale: int) -> None:
    table = []
    with contextlib.ExitStack() as stack:
        clusters = {name: stack.enter_context(running(binary, {}, {"obs": OBS})) for name, binary in binaries.items()}
        for cluster in clusters.values():
            # Our client starts faster.
            cluster.run("freon", "ockg", "-n", 200, "-t", 16, "-s", "10KB", "-p", "warm", "-v", "vol", "-b", "obs")
        for row in rows:
            runs: dict[str, list[tuple[float | None, ...]]] = {name: [] for name in clusters}
            for turn in range(rounds):
                for name in sorted(clusters, reverse=turn % 2 == 1):
                    runs[name].append(run_row(clusters[name], row, turn, scale))
                    print(name, row.name, turn, *(number(it, "{:.3f}") for it in runs[name][-1]), file=sys.stderr)
            medians = {name: [None if None in column else statistics.median(column) for column in zip(*runs[name])] for name in runs}
            for name, (rate, cpu, files, flushes) in medians.items():
                base = medians["baseline"][1]
                figures = [number(it, "{:.3f}") for it in (cpu, cpu / base if cpu and base else None, files, flushes)]
                table.append([row.name, name, number(rate, "{:.0f}"), *figures])
    print("| row | build | ops/s | CPU ms per op | CPU / baseline | files per op and datanode | flushes per op |")
    print("|---|---|--:|--:|--:|--:|--:|")
    for cells in table:
        print_row(*cells)


def main():
    parser = Parser(__doc__)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--quick", action="store_true", help="a tenth of the operations")
    parser.add_argument("--only-ours", action="store_true")
    parser.add_argument("--baseline", type=program, metavar="OZONE", help="compare with this build of ours instead of the Java daemons")
    parser.add_argument("rows", nargs="*", help=f"some of: {' '.join(row.name for row in ROWS)}")
    options = parser.parse_args()
    rows = [row for row in ROWS if not options.rows or row.name in options.rows]
    scale = 10 if options.quick else 1
    if options.baseline:
        return compare_builds({"baseline": options.baseline, "ours": options.ozone}, rows, options.rounds, scale)
    ours = measure(options.ozone, options.ozone, rows, options.rounds, scale)
    java = {} if options.only_ours else measure(options.ozone, JAVA, rows, options.rounds, scale)
    print("| row | ops/s, ours | ops/s, Java | CPU ms per op, ours | CPU ms per op, Java | Java / ours | target | MiB, ours | MiB, Java |")
    print("|---|---|---|---|---|---|---|---|---|")
    for row in rows:
        o, j = ours[row.name], java.get(row.name, (None, None, None))
        ratio = j[1] / o[1] if j[1] and o[1] else None
        print(
            f"| {row.name} | {number(o[0], '{:.0f}')} | {number(j[0], '{:.0f}')} | {o[1] * 1000:.3f} | "
            f"{number(j[1] and j[1] * 1000, '{:.3f}')} | {number(ratio, '{:.1f}')} | {row.target} | {o[2]:.0f} | {number(j[2], '{:.0f}')} |"
        )
    print()
    for name, figures in (("ours", ours), ("Java", java)):
        if figures:
            print(f"At rest after the warm-up, {name}: {figures['idle'][1] * 100:.2f} % of a core, {figures['idle'][2]:.0f} MiB")
