"""Small objects: what one costs to write, and what many take on a disk.

  tests/bench/run small-objects [--objects 1000000] [--set KEY=VALUE]

Starts our SCM, Ozone Manager and three datanodes as separate processes, twice: with small blocks packed, and with a file for each. Prints
as Markdown: the median of one writer of 10 KB, and the CPU time of all daemons and changes of thread on the datanodes for each object, with
one and with 64 writers; bytes and files on the disk of a datanode for objects of 1 KB, in all and in Raft logs; how long the datanodes take
until they serve again after SIGKILL, to list the objects, to read them all against their checksums, and until their space is free again.
"""

import os
import pathlib
import re
import sys
import time
import urllib.request

from tests.bench.arguments import Parser
from tests.bench.cluster import Bench, temporary_clusters
from tests.bench.measure import cpu_seconds, daemons, operations_per_second, timer, wait_until
from tests.harness.configuration import read_site

PACKED = "ozonide.datanode.small.blocks.packed"
WRITERS = {1: 2000, 64: 30_000}
READY_SECONDS_MAX = 120
BACKGROUND_SECONDS_MAX = 1800
# What runs in the background does not wait, so that its work is what is measured.
PROMPT = {
    "hdds.container.scrub.data.scan.interval": "60s",
    "hdds.container.scrub.volume.bytes.per.second": 0,
    "ozone.block.deleting.service.interval": "1s",
    "ozone.directory.deleting.service.interval": "1s",
    "hdds.scm.block.deleting.service.interval": "1s",
    "hdds.datanode.block.deleting.service.interval": "1s",
    "ozone.scm.close.container.wait.duration": "1s",
}


def arguments():
    parser = Parser(__doc__)
    parser.add_argument("--objects", type=int, default=1_000_000, help="objects of 1 KB")
    parser.add_settings("--set", "a setting of the cluster and the client")
    parser.add_argument("--only-packed", action="store_true", help="leave out the form with a file for each, which takes much longer")
    return parser.parse_args()


def switches(pids):
    """Changes of thread that processes have made since their start."""
    total = 0
    for pid in pids:
        for status in pathlib.Path(f"/proc/{pid}/task").glob("*/status"):
            try:
                total += sum(map(int, re.findall(r"ctxt_switches:\s+(\d+)", status.read_text())))
            except OSError:
                continue
    return total


def on_disk(directory):
    """Bytes and number of the files below a directory."""
    size = count = 0
    for folder, _, names in os.walk(directory):
        for name in names:
            try:
                size += os.stat(os.path.join(folder, name)).st_blocks * 512
            except FileNotFoundError:
                continue
            count += 1
    return size, count


def write(cluster, size, objects, writers, prefix):
    """The median in milliseconds, and for each object the CPU time in milliseconds and the changes of thread."""
    cpu, changes = cpu_seconds(cluster), switches(daemons(cluster, cluster.datanodes))
    out = cluster.run("freon", "ockg", "-n", str(objects), "-t", str(writers), "-s", size, "-p", prefix, "-v", "vol", "-b", "small")
    cpu = (cpu_seconds(cluster) - cpu) / objects * 1000
    changes = (switches(daemons(cluster, cluster.datanodes)) - changes) / objects
    return *timer(out, "median"), cpu, changes, operations_per_second(out)


def cost(cluster, work):
    began, cpu = time.monotonic(), cpu_seconds(cluster, cluster.datanodes)
    work()
    return f"{time.monotonic() - began:.1f} s, {cpu_seconds(cluster, cluster.datanodes) - cpu:.1f} s CPU of the datanodes"


def scan(cluster, size):
    """Closes the containers, and waits until each datanode has read so many bytes of them."""

    def scanned(name):
        with urllib.request.urlopen(f"http://{read_site(cluster.root / 'conf' / name)['hdds.datanode.http-address']}/prom") as page:
            return float(re.search(r"^container_data_scanner\w*bytes\S* (\S+)", page.read().decode(), re.MULTILINE).group(1))

    containers = cluster.admin.query("container", "list", "--all")
    cluster.run("admin", "container", "close", *(str(it["containerID"]) for it in containers if it["state"] == "OPEN"))
    wait_until(lambda: min(map(scanned, cluster.datanodes)) >= size, BACKGROUND_SECONDS_MAX)


def delete(cluster):
    def is_free():
        # Counting a million files again and again would cost more than deleting them.
        files = (file for chunks in cluster.root.glob("data/*/hdds/hdds/*/current/*/*/chunks") for file in os.scandir(chunks))
        try:
            return all(count < 100 and file.stat().st_size < 1 << 20 for count, file in enumerate(files))
        except FileNotFoundError:
            return False

    cluster.run("sh", "bucket", "delete", "-r", "-y", "/vol/small")
    wait_until(is_free, BACKGROUND_SECONDS_MAX)


def measure(binary, settings, objects):
    with temporary_clusters(binary) as clusters:
        cluster = clusters.start(Bench(clusters, PROMPT | settings))
        wait_until(cluster.client.can_write, READY_SECONDS_MAX)
        write(cluster, "10KB", 500, 16, "warm")
        for writers, count in WRITERS.items():
            median, cpu, changes, rate = write(cluster, "10KB", count, writers, f"w{writers}")
            yield f"10 KB, {writers} writers", f"{rate:.0f}/s, median {median:.2f} ms, {cpu:.2f} ms CPU, {changes:.1f} changes of thread"
        data = cluster.root / "data" / cluster.datanodes[0]
        before = on_disk(data)
        *_, rate = write(cluster, "1KB", objects, 64, "k")
        size, files = (now - then for now, then in zip(on_disk(data), before, strict=True))
        logs, _ = on_disk(data / "hdds" / "raft-log")
        yield f"{objects:,} objects of 1 KB", f"{rate:.0f}/s; {size / objects / 1024:.2f} times the data, {files} files; {logs >> 20} MiB of logs"
        cluster.crash(*cluster.datanodes)
        began = time.monotonic()
        for name in cluster.datanodes:
            cluster.start_daemon(name)
        wait_until(lambda: cluster.client.can_write(f"again{time.monotonic_ns()}"), READY_SECONDS_MAX)
        yield "datanodes killed: written again after", f"{time.monotonic() - began:.1f} s"
        yield "listed", cost(cluster, lambda: cluster.run("fs", "-ls", "-C", f"ofs://{cluster.om}/vol/small/k"))
        yield "closed and scanned", cost(cluster, lambda: scan(cluster, objects * 1024 + sum(WRITERS.values()) * 10_240))
        yield "deleted, until the space is free", cost(cluster, lambda: delete(cluster))


def tell(row):
    """Shows on the way what is printed at the end."""
    print(*row, sep=": ", file=sys.stderr, flush=True)
    return row


def main():
    options = arguments()
    print("| | packed | a file for each |\n|---|---|---|")
    forms = ["true"] if options.only_packed else ["true", "false"]
    columns = [[tell(row) for row in measure(options.ozone, {PACKED: packed} | dict(options.settings), options.objects)] for packed in forms]
    for row in zip(*columns, strict=True):
        print(f"| {row[0][0]} | {' | '.join(cell for _, cell in row)} |")
