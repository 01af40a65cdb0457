"""What an append costs as a log grows, and how fast the log reads beside a file of its size that was written at once.

  tests/bench/run appends [--appends 100000] [--bytes 100] [--batch 1000]

The appends go over WebHDFS. After a quarter and after three quarters of them a snapshot is taken, and half way the log is converted.
"""

import http.client
import json
import pathlib
import statistics
import time

from tests.bench.arguments import Parser
from tests.bench.cluster import temporary_clusters
from tests.harness.apache_hdfs import Client
from tests.harness.ozonide_hdfs import BUCKET, Ozonide

READS = 21
# Three datanodes are too few for erasure coding, so the log is converted to one replica and back.
CONVERSIONS = ("ONE", "THREE")


def call(connection: http.client.HTTPConnection, method: str, name: str, operation: str, body: bytes = b"") -> bytes:
    connection.request(method, f"/webhdfs/v1/{name}?op={operation}&data=true&user.name=root", body, {"Content-Type": "application/octet-stream"})
    response = connection.getresponse()
    content = response.read()
    assert response.status < 300, content
    return content


def read_ms(connection: http.client.HTTPConnection, name: str) -> float:
    def once() -> float:
        began = time.monotonic()
        call(connection, "GET", name, "OPEN")
        return (time.monotonic() - began) * 1000

    return statistics.median(once() for _ in range(READS))


def main() -> None:
    parser = Parser(__doc__)
    parser.add_argument("--appends", type=int, default=100_000)
    parser.add_argument("--bytes", type=int, default=100, help="of an append")
    parser.add_argument("--batch", type=int, default=1000, help="appends that are measured together")
    options = parser.parse_args()
    batches = max(options.appends // options.batch, 1)
    with temporary_clusters(options.ozone) as clusters:
        cluster = clusters.start(Ozonide(clusters.binary, clusters.root, {}, ["httpfs"]))
        connection, written, costs = http.client.HTTPConnection(cluster.web), bytearray(), []
        call(connection, "PUT", "log", "CREATE")
        print("| appends | time of one (ms) | CPU of all daemons (ms) | blocks |\n|--:|--:|--:|--:|")
        for batch in range(1, batches + 1):
            began, used = time.monotonic(), cluster.cpu_seconds()
            for _ in range(options.batch):
                written += (line := f"{len(written)}\n".rjust(options.bytes).encode())
                call(connection, "POST", "log", "APPEND", line)
            costs.append([it * 1000 / options.batch for it in (time.monotonic() - began, cluster.cpu_seconds() - used)])
            if batch == 1 or batch % max(batches // 10, 1) == 0:
                blocks = len(json.loads(cluster.ozone("sh", "key", "info", f"{BUCKET}/log"))["ozoneKeyLocations"])
                print(f"| {batch * options.batch} | {costs[-1][0]:.1f} | {costs[-1][1]:.1f} | {blocks} |", flush=True)
            if batch in (batches // 4, batches * 3 // 4):
                cluster.ozone("sh", "snapshot", "create", BUCKET, f"after-{batch}")
            for factor in CONVERSIONS if batch == batches // 2 else ():
                cluster.ozone("sh", "bucket", "convert", BUCKET, "--type", "RATIS", "--replication", factor, "--wait")
        print(f"| last to first | {costs[-1][0] / costs[0][0]:.2f} | {costs[-1][1] / costs[0][1]:.2f} | |")
        assert call(connection, "GET", "log", "OPEN") == written
        call(connection, "PUT", "whole", "CREATE", bytes(written))
        (root := clusters.root / "java").mkdir()
        java = Client(root, f"ofs://{cluster.om}")
        java.add_ozone_jars()
        java.compile(pathlib.Path(__file__).with_name("Reads.java"))
        times = {
            "WebHDFS": [read_ms(connection, name) for name in ("log", "whole")],
            "Java's `ofs://`": [float(it) for it in java.run("Reads", READS, f"{BUCKET}/log", f"{BUCKET}/whole").split()],
        }
        print("\n| reader | log (ms) | written at once (ms) | ratio |\n|---|--:|--:|--:|")
        for reader, (log, whole) in times.items():
            print(f"| {reader} | {log:.1f} | {whole:.1f} | {log / whole:.1f} |")
