"""How many pipelines are best for datanodes with many slow disks: fixed limits beside the number that SCM chooses itself.

    tests/bench/run multi-raft [--limits 1 2 4 8 0] [--loads small large mixed] [--slower 5] [--rate 100] [--double]

One SCM, one Ozone Manager and the datanodes, a process each, in memory (`--directory`), with a modelled disk below each directory: 8 ms
to move the head to another file, 150 MB/s (`disks.c`; needs a C compiler), or so many times slower (`--slower`): on a machine with few cores
ordinary disks are not what limits so many datanodes. Each row is a new cluster with that limit
(`ozone.scm.datanode.pipeline.limit`; 0: SCM chooses, after half a minute of load), to which `ozone freon` writes for so many seconds:

  small   100 KB objects, 64 at a time; with --rate so many a second, whatever is under way
  large   files of 1 GB, 90 at a time
  mixed   100 bytes, 100 KB, 16 MB and 1 GB together: 16, 32, 16 and 16 at a time

and is told objects and megabytes a second, how long an object took, and how unevenly the data of those seconds lie: how far the fullest and the emptiest
disk of the cluster are from the average, in percent. Large files have as many chunks, commits and blocks as real ones, but 17 KB travel
in the place of each chunk of 4 MB, which the disk takes its whole time for; their rate is what arrives on the disks.
"""

import contextlib
import itertools
import pathlib
import re
import statistics
import subprocess
import sys
import time
from collections.abc import Iterator

from tests.bench.arguments import Parser
from tests.bench.cluster import Bench, temporary_clusters
from tests.bench.measure import HERE, print_row

MEMORY = pathlib.Path("/dev/shm")
READY_SECONDS_MAX = 120
# How long SCM watches a load before its number of pipelines is judged.
AUTOMATIC_SECONDS = 30
# Until the first containers are made.
WARM_SECONDS = 10
# Bytes that travel for a chunk, and those that it has.
STAND_IN, CHUNK = 17 << 10, 4 << 20
# Sizes with their writers: of objects, and of files in chunks.
LOADS = {
    "small": ([("100KB", 64)], []),
    "large": ([], [(256, 90)]),
    "mixed": ([("100B", 16), ("100KB", 32)], [(4, 16), (256, 16)]),
}
SETTINGS = {
    # The balance of the disks shows only after each has filled many containers.
    "ozone.scm.container.size": "128MB",
    "ozone.scm.block.size": f"{64 * STAND_IN}B",
    "hdds.datanode.volume.min.free.space": "100MB",
    "ozone.scm.pipeline.creation.auto.factor.one": "false",
    "ozone.scm.pipeline.creation.interval": "2s",
    "ozone.scm.datanode.ratis.volume.free-space.min": "100MB",
    "hdds.pipeline.report.interval": "2s",
    "hdds.node.report.interval": "2s",
}


class SlowDisks(Bench):
    """Datanodes with several modelled disks each, and a Raft log on every one."""

    def __init__(self, clusters, options, limit):
        self.library, self.options = clusters.root / "disks.so", options
        subprocess.run(["cc", "-O2", "-shared", "-fPIC", "-o", self.library, HERE / "disks.c", "-ldl", "-lpthread"], check=True)
        settings = SETTINGS | {"ozone.scm.datanode.pipeline.limit": limit, "hdds.scm.safemode.min.datanode": options.datanodes}
        super().__init__(clusters, settings | dict(options.settings), datanodes=options.datanodes)
        for name in self.datanodes:
            data, logs = (",".join(str(disk / below) for disk in self.disks(name)) for below in ("", "ratis"))
            self.configure(name, {"hdds.datanode.dir": data, "hdds.container.ratis.datanode.storage.dir": logs})

    def disks(self, name):
        count = self.options.disks * (2 if self.options.double and name == "dn1" else 1)
        return [self.root / "data" / name / f"disk{at}" for at in range(count)]

    def launcher(self, name):
        if not name.startswith("dn"):
            return []
        slow = {
            "DISKS": ":".join(map(str, self.disks(name))),
            "LD_PRELOAD": self.library,
            "STAND_IN": STAND_IN,
            "SEEK_US": int(8000 * self.options.slower),
            "KB_PER_SECOND": int(150_000 / self.options.slower),
        }
        return ["env", *(f"{key}={value}" for key, value in slow.items())]

    def pipelines(self):
        return self.admin.attempt("admin", "pipeline", "list", "--state", "OPEN").stdout.count("Pipeline{ Id")

    def start(self):
        """Waits until there are as many pipelines as there will be."""
        super().start()
        self.run("admin", "safemode", "wait", "-t", READY_SECONDS_MAX)
        count, since, end = 0, time.monotonic(), time.monotonic() + READY_SECONDS_MAX
        while not count or time.monotonic() < since + self.options.settle:
            now = self.pipelines()
            if now != count:
                count, since = now, time.monotonic()
            if time.monotonic() > end:
                raise RuntimeError(f"{count} pipelines, and still changing")
            time.sleep(0.5)

    def load(self, parts, seconds, name):
        """What each part of a load did."""
        pace = ("--rate", self.options.rate) if self.options.rate else ()
        words = [
            ("freon", "ockg", "-s", size, "-t", 1000 if pace else threads, "--duration", f"{seconds}s", "-n", 10**8, "-p", f"{name}{size}", *pace)
            for size, threads in parts
        ]
        children = [self.client.spawn(*part) for part in words]
        time.sleep(seconds)
        return [figures(child.communicate()[0]) for child in children]

    @contextlib.contextmanager
    def files(self, parts: list[tuple[int, int]]) -> Iterator[None]:
        """Writes large files meanwhile."""
        sizes = {"size": 1, "flush.size": 4, "max.size": 8}
        scaled = [f"-Dozone.client.stream.buffer.{name}={chunks * STAND_IN}B" for name, chunks in sizes.items()]
        # Four small messages count as one.
        scaled.append("-Dhdds.ratis.raft.client.async.outstanding-requests.max=8")
        words = [("freon", *scaled, "ockg", "-s", f"{chunks * STAND_IN}B", "-t", threads, "-n", 10**8) for chunks, threads in parts]
        children = [self.client.spawn(*part, output=subprocess.DEVNULL) for part in words]
        try:
            yield
            if any(child.poll() is not None for child in children):
                raise RuntimeError("freon failed to write large files")
        finally:
            for child in children:
                child.kill()
                child.wait()

    def megabytes(self) -> tuple[float, float]:
        """Of large files so far, and when that was."""
        sizes = [file.stat().st_size for file in self.root.rglob("*.block")]
        return sum(size // STAND_IN for size in sizes if size % STAND_IN == 0) * CHUNK / 3e6, time.monotonic()

    def rows(self, load: str, warm_seconds: int) -> tuple[list[list[str]], list[int]]:
        """For each part of a load its name, objects and megabytes a second, and four times; and the bytes that each disk got."""
        objects, files = LOADS[load]
        with self.files(files):
            self.load(objects, warm_seconds, "warm")
            held = self.used()
            before, began = self.megabytes()
            done = self.load(objects, self.options.seconds, "load")
            after, ended = self.megabytes()
            got = [now - then for now, then in zip(self.used(), held)]
        rows = [
            [size, f"{rate:.0f}", f"{megabytes:.0f}", *(f"{it:.0f} ms" for it in times)]
            for (size, _), (rate, megabytes, *times) in zip(objects, done)
        ]
        return rows + [["files", "", f"{(after - before) / (ended - began):.0f}", "", "", "", ""]] * bool(files), got

    def used(self) -> list[int]:
        return [sum(file.stat().st_blocks * 512 for file in disk.rglob("*.block")) for name in self.datanodes for disk in self.disks(name)]


def unevenness(used: list[int]) -> str:
    mean = statistics.mean(used)
    return f"{100 * (min(used) - mean) / mean:+.0f} {100 * (max(used) - mean) / mean:+.0f} %"


def figures(text):
    found = re.search(r"type=TIMER.*?median=([\d.]+), p75=([\d.]+), p95=([\d.]+), p98=([\d.]+)", text)
    rate = re.search(r"Operations per second: ([\d.]+), bytes per second: (\d+)", text)
    failures = re.search(r"Failures: (\d+)", text)
    if not found or not rate or failures.group(1) != "0":
        raise RuntimeError(f"freon failed:\n{text[-3000:]}")
    return [float(rate.group(1)), int(rate.group(2)) / 1e6, *map(float, found.groups())]


def main():
    parser = Parser(__doc__)
    parser.add_argument("--limits", nargs="+", type=int, default=[1, 2, 4, 8, 0])
    parser.add_argument("--loads", nargs="+", choices=LOADS, default=["small"])
    parser.add_argument("--datanodes", type=int, default=8)
    parser.add_argument("--disks", type=int, default=10, help="of each datanode")
    parser.add_argument("--double", action="store_true", help="the first datanode has twice as many, and its share of the data is told")
    parser.add_argument("--slower", type=float, default=1, help="times")
    parser.add_argument("--rate", type=float, help="objects a second")
    parser.add_argument("--seconds", type=int, default=20)
    parser.add_argument("--warm", type=int, help="seconds of load before those; a file keeps the pipelines that there were when it began")
    parser.add_argument("--settle", type=int, default=5, help="seconds without a new pipeline before the load begins")
    parser.add_settings("--set", "a setting of the cluster")
    parser.add_argument("--directory", type=pathlib.Path, default=MEMORY if MEMORY.is_dir() else None)
    options = parser.parse_args()
    print("| load | limit | pipelines | objects/s | MB/s | median | 75 % | 95 % | 98 % | disks |\n|---|---|---|---|---|---|---|---|---|---|")
    for load, limit in itertools.product(options.loads, options.limits):
        with temporary_clusters(options.ozone, options.directory) as clusters:
            cluster = clusters.start(SlowDisks(clusters, options, limit))
            rows, used = cluster.rows(load, options.warm or (WARM_SECONDS if limit else AUTOMATIC_SECONDS))
            count = cluster.pipelines()
            for part, *found in rows:
                print_row(f"{load}, {part}", limit or "automatic", count, *found, unevenness(used))
            if options.double:
                first = sum(used[: 2 * options.disks])
                print(
                    f"the datanode with twice the disks has {first / ((sum(used) - first) / (options.datanodes - 1)):.2f} times the data of another"
                )
            if limit == 0:
                print(cluster.run("admin", "pipeline", "list", "--explain"), file=sys.stderr)
