"""A bucket of one million keys: how long it takes to list it, to delete it in one call, and to restart the OM that has it.

  tests/bench/run million [--keys 1000000] [LAYOUT ...]

Starts an SCM, an OM and three datanodes as separate processes, with deleting services that run every 5 s instead of every minute. For each layout
(`fso`, `obs`), `freon omkg` creates the empty keys in ten directories. Prints Markdown:
  - the time of a page of 1000 keys, at the beginning of the bucket and deep in it;
  - the time from the start of the OM to its first response, after SIGTERM and after SIGKILL;
  - the latencies of a writer in another bucket (`freon ommg`, four threads) while all keys are deleted.

The keys are deleted by `fs -rm -r -skipTrash` of their top directory, or by `bucket delete -r` in a layout without directories. The benchmark ends
when the bucket's usage is zero.
"""

import json
import statistics
import time

from tests.bench.arguments import Parser
from tests.bench.cluster import FSO, OBS, output_of, running
from tests.bench.measure import cpu_seconds, latencies, print_row, resident_mib

LAYOUTS = {"fso": FSO, "obs": OBS}
FOLDERS = 10
PAGE = 1000
LOOKS = 5
WRITER_SECONDS = 20
FREED_SECONDS_MAX = 900
READY_SECONDS_MAX = 120
SETTINGS = {
    "hdds.heartbeat.interval": "5s",
    "ozone.directory.deleting.service.interval": "5s",
    "ozone.block.deleting.service.interval": "5s",
}


class Steps:
    """The steps of the benchmark, each of which yields rows of the table."""

    def __init__(self, cluster):
        self.cluster, self.run = cluster, cluster.run

    def cpu(self):
        return cpu_seconds(self.cluster, ["om1"])

    def make(self, bucket, keys):
        before, began = self.cpu(), time.monotonic()
        for folder in range(FOLDERS):
            self.run("freon", "omkg", "-n", str(keys // FOLDERS), "-t", "64", "-v", "vol", "-b", bucket, "-p", f"tree/d{folder}")
        took = time.monotonic() - began
        yield "keys made a second", f"{keys / took:.0f}"
        yield "OM CPU per key made", f"{(self.cpu() - before) / keys * 1e6:.0f} µs"
        yield "OM resident", f"{resident_mib(self.cluster, ['om1']):.0f} MiB"

    def list(self, bucket):
        for what, words in (("first page of 1000", ()), ("page of 1000 below the last folder", ("--prefix", f"tree/d{FOLDERS - 1}/"))):
            times = []
            before = self.cpu()
            for _ in range(LOOKS):
                began = time.monotonic()
                out = self.cluster.admin.run("sh", "key", "list", f"vol/{bucket}", "--length", PAGE, *words)
                times.append(time.monotonic() - began)
            rows = len(json.loads(out))
            yield what, f"{statistics.median(times) * 1000:.0f} ms ({rows} rows; OM CPU {(self.cpu() - before) / LOOKS * 1000:.0f} ms)"

    def restart(self):
        for what, end in (("SIGTERM", self.cluster.down), ("SIGKILL", self.cluster.crash)):
            end("om1")
            began = time.monotonic()
            self.cluster.start_daemon("om1")
            while not self.cluster.client.succeeds("-D", "ozone.client.failover.max.attempts=0", "sh", "volume", "info", "vol"):
                if time.monotonic() - began > READY_SECONDS_MAX:
                    raise RuntimeError("the OM does not answer")
            yield f"restart after {what} to the first answer", f"{time.monotonic() - began:.2f} s"

    def writer(self, prefix):
        return self.cluster.start_writer(WRITER_SECONDS, "-p", prefix)

    def delete(self, bucket, layout):
        yield "a writer before", latencies(output_of(self.writer("before")))
        before, began = self.cpu(), time.monotonic()
        writers = [self.writer("during")]
        if layout == "fso":
            self.run("fs", "-rm", "-r", "-skipTrash", f"ofs://{self.cluster.om}/vol/{bucket}/tree")
        else:
            self.run("sh", "bucket", "delete", "-r", "--yes", f"vol/{bucket}")
        yield "the deletion returns after", f"{time.monotonic() - began:.2f} s"
        while layout == "fso" and json.loads(self.cluster.admin.run("sh", "bucket", "info", f"vol/{bucket}")).get("usedNamespace", 0) > 0:
            if time.monotonic() - began > FREED_SECONDS_MAX:
                raise RuntimeError("the bucket is not empty in time")
            if writers[-1].poll() is not None:
                writers.append(self.writer("during"))
            time.sleep(0.2)
        yield "everything is gone after", f"{time.monotonic() - began:.1f} s"
        for writer in writers:
            yield "a writer during the deletion", latencies(output_of(writer))
        yield "OM CPU of deletion and writers", f"{self.cpu() - before:.1f} s"
        yield "OM resident afterwards", f"{resident_mib(self.cluster, ['om1']):.0f} MiB"


def measure(steps, layout, keys):
    steps.run("sh", "bucket", "create", f"vol/{layout}", "--layout", LAYOUTS[layout])
    yield from steps.make(layout, keys)
    yield from steps.list(layout)
    yield from steps.restart()
    yield from steps.delete(layout, layout)


def main():
    parser = Parser(__doc__)
    parser.add_argument("--keys", type=int, default=1_000_000)
    parser.add_argument("layouts", nargs="*", metavar="LAYOUT", help="fso, obs; both when none is named")
    options = parser.parse_args()
    with running(options.ozone, SETTINGS, {"other": OBS}) as cluster:
        print(f"| {options.keys} keys | layout | figure |\n|---|---|---|", flush=True)
        for layout in options.layouts or LAYOUTS:
            for what, figure in measure(Steps(cluster), layout, options.keys):
                print_row(what, layout, figure)
