"""Ozone Managers with more keys than they have memory for.

  tests/bench/run larger-than-memory [--keys 1000000 100000000] [--memory 2]

For each number of keys it starts three Ozone Managers. A control group limits each to --memory GB, including the page cache; 0 sets no limit. The
keys are rows that `cargo bench -p benches --bench fill_bucket` writes while the Ozone Managers are down.

Prints Markdown: the times of a start, of random lookups, of listing pages and of writes, the memory that these take, and how a third member that
has none of the keys is healed.
"""

import contextlib
import os
import shutil
import time

from tests.bench import control_group
from tests.bench.arguments import Parser
from tests.bench.cluster import OBS, output_of, running
from tests.bench.measure import INSTALLED, fill_bucket, mib, print_row, resident_mib, timer
from tests.harness.ports import listens

LOOKUP_SECONDS = 15
WRITER_SECONDS = 10
PAGES = 50
PAGE = 1000
HEAL_SECONDS_MAX = 3600
START_SECONDS_MAX = 600
# The third member misses more than the log keeps.
MISSED = 20_000
SETTINGS = {
    "hdds.heartbeat.interval": "5s",
    "ozone.om.ratis.snapshot.auto.trigger.threshold": 5000,
    "ozone.om.ratis.log.purge.gap": 1000,
}
GIB = 1 << 30


class Namespace:
    """The bucket vol/keys on three Ozone Managers with memory limits."""

    def __init__(self, cluster, keys, limits):
        self.cluster, self.keys, self.limits = cluster, keys, limits

    def lookups(self):
        """Starts a freon that looks up random names from all over the bucket."""
        words = ("-v", "vol", "-b", "keys", "--duration", f"{LOOKUP_SECONDS}s", "-t", 8, "-n", self.keys, "--random")
        return self.cluster.client.spawn("freon", "ommg", "-o", "GET_KEYINFO", *words)

    def fill(self):
        """Stops the Ozone Managers and gives the keys to two of them."""
        self.cluster.down(*self.cluster.oms)
        first, second = map(self.cluster.database, self.cluster.oms[:2])
        fill_bucket(first, "vol", "keys", self.keys)
        shutil.rmtree(second)
        for file in first.iterdir():
            with file.open("rb") as opened:
                os.fsync(opened.fileno())
                # The files are dropped from the page cache, so that their pages are charged to the member that reads them next.
                os.posix_fadvise(opened.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        # SST files never change, so the two members can share them as hard links.
        shutil.copytree(first, second, copy_function=lambda a, b: os.link(a, b) if a.endswith(".sst") else shutil.copy2(a, b))

    def start(self, name):
        """Starts a member, and returns the seconds until it responds."""
        began = time.monotonic()
        process = self.cluster.start_daemon(name)
        if name in self.limits:
            self.limits[name].add(process.child.pid)
        while not listens(self.cluster.address_of(name)):
            if not process.alive() or time.monotonic() - began > START_SECONDS_MAX:
                raise RuntimeError(f"{name} does not start, see {process.log}")
            time.sleep(0.005)
        return time.monotonic() - began


def seen(load):
    return "{:.0f}/s, median {:.1f} ms, p99 {:.1f} ms, longest {:.0f} ms".format(*timer(output_of(load), "mean_rate", "median", "p99", "max"))


def measure(namespace):
    cluster = namespace.cluster
    cluster.run("sh", "key", "put", "vol/keys/model", __file__)
    namespace.fill()
    size = sum(file.stat().st_size for file in cluster.database().iterdir())
    yield "the database of each", f"{mib(size)}, {size / namespace.keys:.0f} bytes a key"
    yield "from the start to the first answer", ", ".join(f"{namespace.start(name):.2f} s" for name in cluster.oms[:2])
    cluster.run("sh", "key", "info", f"vol/keys/{namespace.keys - 1:019}")
    yield "first lookups, all over the bucket", seen(namespace.lookups())
    yield "the same again", seen(namespace.lookups())
    began = time.monotonic()
    for page in range(PAGES):
        listed = cluster.run("sh", "key", "list", "vol/keys", "-l", str(PAGE), "-s", f"{namespace.keys // PAGES * page:019}")
        if listed.count('"name"') != PAGE and page + 1 < PAGES:
            raise RuntimeError(f"a page of {listed.count('name')} keys")
    yield f"a page of {PAGE} keys, with the start of the command", f"{(time.monotonic() - began) / PAGES * 1000:.0f} ms"
    yield "writes", seen(cluster.start_writer(WRITER_SECONDS))
    load = namespace.lookups()
    yield "writes beside lookups", seen(cluster.start_writer(WRITER_SECONDS))
    load.communicate()
    yield "memory of the processes", ", ".join(f"{resident_mib(cluster, [name]):.0f} MiB" for name in cluster.oms[:2])
    cluster.run("freon", "omkg", "-n", str(MISSED), "-t", "64", "-v", "vol", "-b", "other", "-p", "missed")
    third, began = cluster.oms[2], time.monotonic()
    namespace.start(third)
    log, writers = cluster.processes[third].log, []
    while not (found := INSTALLED.search(log.read_text(errors="replace"))):
        if time.monotonic() - began > HEAL_SECONDS_MAX:
            raise RuntimeError(f"{third} is not healed in time, see {log}")
        if not writers or writers[-1].poll() is not None:
            writers.append(cluster.start_writer(WRITER_SECONDS))
        time.sleep(0.1)
    yield "a third member without the keys is healed in", f"{time.monotonic() - began:.1f} s; {mib(int(found[2]))} received"
    for writer in writers:
        yield "writes meanwhile", seen(writer)
    yield "its memory", f"{resident_mib(cluster, [third]):.0f} MiB"


def main():
    parser = Parser(__doc__)
    parser.add_argument("--keys", type=int, nargs="+", default=[1_000_000, 100_000_000])
    parser.add_argument("--memory", type=int, default=2, help="GB for each Ozone Manager")
    options = parser.parse_args()
    for keys in options.keys:
        with contextlib.ExitStack() as stack:
            names = ("om1", "om2", "om3") if options.memory else ()
            limits = {name: stack.enter_context(contextlib.closing(control_group.memory(name, options.memory * GIB))) for name in names}
            cluster = stack.enter_context(running(options.ozone, SETTINGS, {"keys": OBS, "other": OBS}, oms=3))
            print(f"\n| {keys} keys | figure |\n|---|---|", flush=True)
            for row in measure(Namespace(cluster, keys, limits)):
                print_row(*row)
