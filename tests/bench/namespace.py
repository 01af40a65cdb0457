"""Cost of every operation of the namespace that freon knows, on our Ozone Manager and on the published Java one.

  tests/bench/run namespace [--om COUNT] [--quick] [--only-ours] [--minutes N] [--list] [ROW ...]

Starts one cluster after the other (SCM, OM, three datanodes as separate processes) and runs each row with the published Java
client: a first time for the just-in-time compilers, a second time that counts (`--quick`: once, a fifth of the operations). Prints a
Markdown table: operations per second as the client saw them, and CPU time of the Ozone Manager per operation. A row is a bucket
layout, a slash and an operation: `obs/CREATE_KEY`; `obs/` names all of that layout. Rows that read need those that write
(`obs/CREATE_KEY`, `fso/CREATE_FILE`), which are then run too. With `--minutes` no row is begun on a side after that time; the rows that
this leaves out are named. With several Ozone Managers, which replicate each other, the CPU time is that of one, on average. Ratios of CPU time hold on a busy machine, operations per second do not.
"""

import sys
import time

from tests.bench.arguments import Parser
from tests.bench.cluster import FSO, OBS, running
from tests.bench.measure import FreonError, cpu_seconds, freon, number
from tests.harness.clients import JAVA

WRITES, READS = 8, 5  # the bar: so many times less CPU time than the Java OM
QUICK = 5
# The listing threads each start at a page of their own, so that many keys must be there.
LISTING = ("-t", "8", "--batch-size", "1000")
SEEDS = ("obs/CREATE_KEY", "fso/CREATE_FILE")


class Row:
    """One freon command of `count` operations. `{turn}` in its words is another name in each run."""

    def __init__(self, name, bar, count, *words, shrinks=True):
        self.name, self.bar, self.count, self.words, self.shrinks = name, bar, count, words, shrinks

    def command(self, turn, quick, om):
        count = self.count // QUICK if quick and self.shrinks else self.count
        return count, [word.format(turn=turn, count=count, om=om) for word in self.words]


def ommg(layout, operation, bar, count, *words, shrinks=True):
    words = words or ("-t", "32")
    return Row(
        f"{layout}/{operation}", bar, count, "ommg", "--operation", operation, "-n", "{count}", "-v", "vol", "-b", layout, *words, shrinks=shrinks
    )


def mixed(layout, *operations):
    return ommg(layout, "MIXED", WRITES, 5000, "-t", "24", "--ops", ",".join(operations), "--opsnum", "8,12,4", "--batch-size", "100")


def rows_of(layout):
    yield ommg(layout, "CREATE_KEY", WRITES, 10000, shrinks=False)
    yield ommg(layout, "CREATE_STREAM_KEY", WRITES, 5000)
    if layout == "fso":
        yield ommg(layout, "CREATE_FILE", WRITES, 10000, shrinks=False)
        yield ommg(layout, "CREATE_STREAM_FILE", WRITES, 5000)
        yield ommg(layout, "LOOKUP_FILE", READS, 10000)
        yield ommg(layout, "READ_FILE", READS, 10000)
        yield ommg(layout, "LIST_STATUS", READS, 500, *LISTING)
        yield ommg(layout, "LIST_STATUS_LIGHT", READS, 500, *LISTING)
    yield ommg(layout, "LOOKUP_KEY", READS, 10000)
    yield ommg(layout, "GET_KEYINFO", READS, 10000)
    yield ommg(layout, "HEAD_KEY", READS, 10000)
    yield ommg(layout, "READ_KEY", READS, 10000)
    if layout == "obs":
        # Of a tree this request sees nothing, on either side: clients list the status of files instead.
        yield ommg(layout, "LIST_KEYS", READS, 500, *LISTING)
        yield ommg(layout, "LIST_KEYS_LIGHT", READS, 500, *LISTING)
    yield ommg(layout, "INFO_BUCKET", READS, 10000)
    yield ommg(layout, "INFO_VOLUME", READS, 10000)
    yield mixed(layout, *(("CREATE_FILE", "LOOKUP_FILE", "LIST_STATUS") if layout == "fso" else ("CREATE_KEY", "GET_KEYINFO", "LIST_KEYS")))


ROWS = [
    *rows_of("obs"),
    *rows_of("fso"),
    Row("ofs/dfsg", WRITES, 2000, *"dfsg -r ofs://{om}/vol/fso/dfsg{turn} -n {count} -t 16 -s 1KB -p f".split()),
    Row("ofs/dtsg", WRITES, 40, *"dtsg -r ofs://{om}/vol/fso/dtsg{turn} -n {count} -t 8 -d 3 -s 3 -c 2 -g 1KB -p d".split()),
    Row("om/ombg", WRITES, 2000, "ombg", "-n", "{count}", "-t", "16", "-v", "many", "-p", "b{turn}"),
]


def run_row(cluster, row, quick):
    """The figures of the last run: operations per second, CPU seconds of the OM per operation."""
    for turn in range(1 if quick else 2):
        count, words = row.command(turn, quick, cluster.om)
        before = cpu_seconds(cluster, cluster.oms)
        rate = freon(cluster, words)
        figures = (rate, (cpu_seconds(cluster, cluster.oms) - before) / count / len(cluster.oms))
    return figures


def measure(binary, rows, options):
    minutes, figures = options.minutes, {}
    deadline = time.monotonic() + minutes * 60 if minutes else None
    settings = {"hdds.heartbeat.interval": "5s"}
    with running(options.ozone, settings, {"obs": OBS, "fso": FSO}, binary, oms=options.om) as cluster:
        cluster.run("sh", "volume", "create", "many")
        for row in rows:
            if deadline and time.monotonic() > deadline:
                print(f"{binary} {row.name}: left out, {minutes} minutes are over", file=sys.stderr)
                continue
            try:
                figures[row.name] = run_row(cluster, row, options.quick)
                print(f"{binary} {row.name}: {figures[row.name][0]:.0f} /s, {figures[row.name][1] * 1e6:.0f} µs", file=sys.stderr)
            except FreonError as error:
                print(f"{binary} {row.name} failed: {error}", file=sys.stderr)
    return figures


def table(rows, ours, java):
    print("| row | ops/s, ours | ops/s, Java | OM CPU µs per op, ours | OM CPU µs per op, Java | Java / ours | bar | met |")
    print("|---|---|---|---|---|---|---|---|")
    nothing = (None, None)
    for row in rows:
        (rate, cost), (java_rate, java_cost) = ours.get(row.name, nothing), java.get(row.name, nothing)
        ratio = java_cost / cost if java_cost and cost else None
        # Without a figure of the Java OM there is nothing to compare.
        met = "–" if ratio is None else "yes" if ratio >= row.bar and rate >= java_rate else "**no**"
        micro = lambda seconds: None if seconds is None else seconds * 1e6  # noqa: E731
        print(
            f"| {row.name} | {number(rate, '{:.0f}')} | {number(java_rate, '{:.0f}')} | {number(micro(cost), '{:.0f}')} | "
            f"{number(micro(java_cost), '{:.0f}')} | {number(ratio, '{:.1f}')} | {row.bar} | {met} |"
        )


def main():
    parser = Parser(__doc__)
    parser.add_argument("--om", type=int, default=1, metavar="COUNT", help="Ozone Managers, which replicate each other")
    parser.add_argument("--quick", action="store_true", help="each row once, a fifth of the operations")
    parser.add_argument("--only-ours", action="store_true")
    parser.add_argument("--times", type=int, default=1, help="so many times the operations: freon tells rates by whole seconds")
    parser.add_argument("--minutes", type=float, help="time of a side, after which no row is begun")
    parser.add_argument("--list", action="store_true", help="name the rows and end")
    parser.add_argument("rows", nargs="*", metavar="ROW")
    options = parser.parse_args()
    if options.list:
        print(*(row.name for row in ROWS), sep="\n")
        return
    chosen = lambda name: not options.rows or any(name == word or word.endswith("/") and name.startswith(word) for word in options.rows)  # noqa: E731
    layouts = {row.name.split("/")[0] for row in ROWS if chosen(row.name)}
    rows = [row for row in ROWS if chosen(row.name) or row.name in SEEDS and row.name.split("/")[0] in layouts]
    if not any(chosen(row.name) for row in ROWS):
        parser.error("no such row; --list names them")
    for row in rows:
        row.count *= options.times
    table(rows, measure(options.ozone, rows, options), {} if options.only_ours else measure(JAVA, rows, options))
