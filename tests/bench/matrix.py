"""Keys of several sizes, written and read with 1, 16 and 128 in flight: what a cluster does, and what that costs.

    tests/bench/run matrix            prints the tables (a few minutes)
    tests/bench/run matrix --write    and puts them into docs/reference/keys-by-size.md
    tests/bench/run matrix --sizes 10KB --in-flight 16

One OM, one SCM and three datanodes, a process each, RATIS/THREE, our own `ozone freon` as the client (`ockg`, then `ockv`), a new
cluster for every size. CPU time is that of each daemon in /proc; syncs are counted inside the daemons by a preloaded library
(`syncs.c`, if there is a C compiler); the machine's limits are measured in the same run by `ozone freon limits`.
It takes up to 9 GB of disk for the largest keys (`--directory` says where) and removes them; for that reason there are 20 keys of
64 MB at most, and no more in flight. `--sizes 64MB --in-flight 128 --scale 6.4` has 128 of them, with 25 GB.
"""

import datetime
import os
import pathlib
import re
import shutil
import struct
import subprocess
import sys
import tempfile
import time

from tests.bench.arguments import Parser
from tests.bench.cluster import Bench, temporary_clusters
from tests.bench.measure import HERE, children_seconds, cpu_seconds_of, wait_until
from tests.harness.prerequisites import REPOSITORY

PAGE = REPOSITORY / "docs/reference/keys-by-size.md"
BEGIN, END = "<!-- matrix: begin -->", "<!-- matrix: end -->"
READY_SECONDS_MAX = 90
# Keys by size and number in flight: a few seconds each, and not more data than a small disk has.
KEYS = {
    "1KB": {1: 1000, 16: 8000, 128: 16000},
    "10KB": {1: 1000, 16: 8000, 128: 16000},
    "1MB": {1: 100, 16: 400, 128: 512},
    "64MB": {1: 3, 16: 16, 128: 20},
}
WARM_UP = 300


def arguments():
    parser = Parser(__doc__)
    parser.add_argument("--directory", type=pathlib.Path, help="where the clusters' data goes (default: the temporary directory)")
    parser.add_argument("--sizes", nargs="*", choices=KEYS, default=list(KEYS))
    parser.add_argument("--in-flight", nargs="*", type=int, choices=(1, 16, 128), default=[1, 16, 128])
    parser.add_argument("--scale", type=float, default=1.0, help="times the number of keys")
    parser.add_settings("--set", "a setting of the cluster and the client")
    parser.add_argument("--write", action="store_true", help="put the tables into docs/reference/keys-by-size.md")
    return parser.parse_args()


class Syncs:
    """The library that counts, and the counts."""

    def __init__(self, root):
        self.directory = root / "syncs"
        self.directory.mkdir()
        library = self.directory / "syncs.so"
        compiler = shutil.which("cc") or shutil.which("gcc")
        command = [compiler, "-O2", "-shared", "-fPIC", "-o", str(library), str(HERE / "syncs.c"), "-ldl"]
        self.library = library if compiler and subprocess.run(command, check=False).returncode == 0 else None
        if not self.library:
            print("matrix: no C compiler, so syncs are not counted", file=sys.stderr)

    def launcher(self):
        return ["env", f"LD_PRELOAD={self.library}", f"SYNCS_DIR={self.directory}"] if self.library else []

    def of(self, pid):
        if not self.library:
            return None
        return struct.unpack("@L", (self.directory / str(pid)).read_bytes())[0]


class Counted(Bench):
    """A cluster whose daemons count their syncs."""

    def __init__(self, clusters, settings):
        super().__init__(clusters, settings)
        self.syncs = Syncs(self.root)

    def launcher(self, _name):
        return self.syncs.launcher()

    def warm_up(self):
        wait_until(self.client.can_write, READY_SECONDS_MAX)
        self.run("freon", "ockg", "-n", WARM_UP, "-t", 16, "-s", "10KB", "-p", "warm")
        self.run("freon", "ockv", "-n", WARM_UP, "-t", 16, "-p", "warm")

    def measure(self, count, *words):
        """Runs a load of `count` keys and gives what it did and cost."""
        pids = {name: process.child.pid for name, process in self.processes.items()}
        cpu = {name: cpu_seconds_of([pid]) for name, pid in pids.items()}
        syncs = {name: self.syncs.of(pid) for name, pid in pids.items()}
        client = children_seconds()
        cell = report(self.run("freon", *words))
        spent = {name: (cpu_seconds_of([pid]) - cpu[name]) / count for name, pid in pids.items()}
        cell["om"], cell["scm"] = spent["om1"], spent["scm1"]
        cell["dn"] = sum(seconds for name, seconds in spent.items() if name.startswith("dn"))
        cell["client"] = (children_seconds() - client) / count
        if self.syncs.library:
            more = {name: (self.syncs.of(pid) - syncs[name]) / count for name, pid in pids.items()}
            cell["syncs"] = (more["om1"], more["scm1"], sum(more[name] for name in pids if name.startswith("dn")))
        return cell


def report(text):
    """The figures of a report of freon."""
    timer = re.search(r"^type=TIMER, (.*)$", text, re.M)
    fields = dict(field.split("=") for field in timer.group(1).split(", "))
    rates = re.search(r"^Operations per second: ([\d.]+)(?:, bytes per second: (\d+))?", text, re.M)
    return {"rate": float(rates.group(1)), "bytes": float(rates.group(2) or 0), "p50": float(fields["median"]), "p99": float(fields["p99"])}


def run_size(options, size, rows):
    with temporary_clusters(options.ozone, options.directory) as clusters:
        cluster = clusters.start(Counted(clusters, dict(options.settings)))
        cluster.warm_up()
        for threads in options.in_flight:
            count = max(1, round(KEYS[size][threads] * options.scale))
            common = ["-n", count, "-t", threads, "-p", f"k{size}x{threads}".lower()]
            write = cluster.measure(count, "ockg", "-s", size, *common)
            read = cluster.measure(count, "ockv", *common)
            rows.append((size, threads, count, write, read))
            print(f"{size} x {count}, {threads} in flight: written {write['rate']:.1f}/s, read {read['rate']:.1f}/s", flush=True)


def milliseconds(seconds):
    value = seconds * 1000
    return f"{value:.2f}" if value < 10 else f"{value:.0f}"


def figures(cell):
    megabytes = cell["bytes"] / (1 << 20)
    rate = f"{cell['rate']:,.0f}" if cell["rate"] >= 10 else f"{cell['rate']:.1f}"
    return [rate, f"{megabytes:,.1f}", f"{cell['p50']:.1f}", f"{cell['p99']:.1f}"]


def costs(cell):
    return [milliseconds(cell[part]) for part in ("om", "scm", "dn", "client")]


def table(head, lines):
    return "\n".join(["| " + " | ".join(head) + " |", "|" + "---|" * len(head), *("| " + " | ".join(line) + " |" for line in lines)])


def tables(rows, limits):
    common = ["size", "in flight", "keys"]
    speed = ["keys/s", "MiB/s", "p50 ms", "p99 ms"]
    cost = ["OM CPU ms", "SCM CPU ms", "datanode CPU ms", "client CPU ms"]
    written, read = [], []
    for size, threads, count, write, back in rows:
        # There cannot be more in flight than there are keys.
        first = [size, str(min(threads, count)), f"{count:,}"]
        syncs = [f"{number:.2f}" for number in write["syncs"]] if "syncs" in write else ["not counted"] * 3
        written.append([*first, *figures(write), *syncs, *costs(write)])
        read.append([*first, *figures(back), *costs(back)])
    machine = "\n".join(f"- {line}" for line in limits)
    return (
        f"Writes. Syncs and CPU time are per key; those of the three datanodes are added up.\n\n"
        f"{table([*common, *speed, 'OM syncs', 'SCM syncs', 'datanode syncs', *cost], written)}\n\n"
        f"Reads, with a comparison of the content:\n\n{table([*common, *speed, *cost], read)}\n\n"
        f"The machine, in the same run:\n\n{machine}\n"
    )


def human(line):
    """A line of `ozone freon limits` with a unit that can be read."""
    name, value = line.split(": ")
    number, unit = value.split(" ", 1) if " " in value else (value, "")
    if unit == "bytes/s":
        return f"{name}: {float(number) / (1 << 20):,.0f} MiB/s"
    return f"{name}: {float(number):,.0f} {unit}".replace(" /s", "/s").replace(" us", " µs")


def limits(ozone, root):
    command = [str(ozone), "freon", "limits", "--directory", str(root)]
    done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=True)
    return [human(line) for line in done.stdout.splitlines()]


def heading():
    model = re.search(r"model name\s*: (.*)", pathlib.Path("/proc/cpuinfo").read_text())
    memory = os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES") / (1 << 30)
    return (
        f"{datetime.date.today()}, {os.cpu_count()} cores of {model.group(1) if model else 'an unknown processor'}, {memory:.0f} GiB; "
        f"one minute load before the run: {os.getloadavg()[0]:.1f}."
    )


def put_into_page(text):
    page = PAGE.read_text()
    before, rest = page.split(BEGIN)
    PAGE.write_text(f"{before}{BEGIN}\n{text}{END}{rest.split(END)[1]}")


def main():
    options = arguments()
    began = time.monotonic()
    head = heading()
    with tempfile.TemporaryDirectory(prefix="ozonide-bench-", dir=options.directory) as root:
        machine, rows = limits(options.ozone, root), []
    for size in options.sizes:
        run_size(options, size, rows)
    text = f"{head}\n\n{tables(rows, machine)}"
    print(f"\n{text}\n{time.monotonic() - began:.0f} s in all")
    if options.write:
        put_into_page(text)
