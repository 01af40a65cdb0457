"""CPU time, memory and disk space of Ozonide and of MinIO under the same S3 load, as medians of alternating rounds.

Ozonide has a process for each daemon, and either three replicas on three datanodes or rs-3-2 on five. Once, the gateway is inside a datanode.
MinIO erasure-codes over four directories, with four processes or with one. Needs Go, root, and `minio` in PATH.
"""

import collections
import contextlib
import ctypes
import pathlib
import statistics
import subprocess
import tempfile
import time
from collections.abc import Iterator

from tests.bench.arguments import Parser
from tests.bench.cluster import OBS, running, temporary_clusters
from tests.bench.measure import HERE, daemons, print_row, resident_mib_of
from tests.bench.s3 import USER, configure_minio, start_gateway, start_minio
from tests.harness.cluster import Cluster
from tests.harness.ports import HOST, listens

GATEWAY = f"{HOST}:9878"
# Several MinIO processes do not take a loopback address for theirs.
MINIO_HOST = "10.99.0.1"
CLONE_NEWNET = 0x40000000
SETTINGS = {"ozone.s3g.http-address": GATEWAY, "ozonide.s3.access.control": "true"}
# Rows of s3_load.go, and the bytes that the large ones write.
SMALL = {"put10k": "10 KB PUT", "get10k": "10 KB GET", "head": "HEAD", "list1000": "listing of 1,000 objects", "delete": "DELETE"}
LARGE = {"put1m": "1 MB PUT", "get1m": "1 MB GET", "put32m": "32 MB PUT", "get32m": "32 MB GET", "range8k": "8 KB range of such an object"}
LARGE_BYTES = 400 + 24 * 32 << 20

# The daemons, their S3 address, and the user's secret.
Store = tuple[Cluster, str, str]


@contextlib.contextmanager
def ozonide(ozone: pathlib.Path, datanodes: int, kind: str, replication: str, is_embedded: bool = False) -> Iterator[Store]:
    with running(ozone, SETTINGS | {"hdds.scm.safemode.min.datanode": datanodes}, datanodes=datanodes) as cluster:
        secret = start_gateway(cluster, GATEWAY)
        if is_embedded:
            cluster.down("s3g", "dn1")
            cluster.configure("dn1", {"ozonide.s3.embedded": "true"})
            cluster.wait_for("the gateway", lambda: listens(GATEWAY), cluster.start_daemon("dn1"))
            cluster.wait_for("writes", cluster.client.can_write, interval=1)
        cluster.run("sh", "bucket", "create", "/s3v/bench", "--layout", OBS, "--user", USER, "--type", kind, "--replication", replication)
        yield cluster, GATEWAY, secret


@contextlib.contextmanager
def minio(is_distributed: bool) -> Iterator[Store]:
    ports = range(9001, 9005)
    with temporary_clusters(pathlib.Path("minio")) as clusters:
        cluster, address = clusters.add(Cluster(clusters.binary, clusters.root, {})), f"{HOST}:{ports[0]}"
        if is_distributed:
            secret, disks = configure_minio(), [f"http://{MINIO_HOST}:{port}{cluster.root}/disk{port}" for port in ports]
            for port in ports:
                cluster.spawn(f"minio{port}", "server", "--address", f":{port}", *disks)
            time.sleep(15)
        else:
            secret = start_minio(cluster, address)
        yield cluster, address, secret


def measure(client: str, cluster: Cluster, address: str, secret: str) -> Iterator[tuple[str, float]]:
    def data_bytes() -> int:
        return sum(file.stat().st_blocks * 512 for file in cluster.root.rglob("*") if file.suffix == ".block" or file.name.startswith("part."))

    pids = daemons(cluster)
    for rows in (SMALL, LARGE):
        before = data_bytes() if rows is LARGE else 0
        command = [client, f"http://{address}", ",".join(map(str, pids)), USER, secret, "warm", *rows]
        for name, _, cpu, _, _, failures in map(str.split, subprocess.check_output(command, text=True).splitlines()):
            assert failures == "0", f"{failures} calls of {name} failed"
            if name in rows:
                yield f"CPU per {rows[name]} (ms)", float(cpu)
    yield "Memory afterwards (MiB)", resident_mib_of(pids)
    yield "Disk space per byte of these objects", (data_bytes() - before) / LARGE_BYTES


def main() -> None:
    parser = Parser(__doc__)
    parser.add_argument("--rounds", type=int, default=3)
    options = parser.parse_args()
    stores = {
        "Three replicas": lambda: ozonide(options.ozone, 3, "RATIS", "THREE"),
        "Inside a datanode": lambda: ozonide(options.ozone, 3, "RATIS", "THREE", is_embedded=True),
        "rs-3-2": lambda: ozonide(options.ozone, 5, "EC", "rs-3-2-1024k"),
        "MinIO, four processes": lambda: minio(is_distributed=True),
        "MinIO, one process": lambda: minio(is_distributed=False),
    }
    figures: dict[str, dict[str, list[float]]] = collections.defaultdict(lambda: collections.defaultdict(list))
    with tempfile.TemporaryDirectory() as work:
        subprocess.run(["go", "build", "-o", client := f"{work}/s3_load", HERE / "s3_load.go"], check=True)
        if ctypes.CDLL(None).unshare(CLONE_NEWNET):
            raise SystemExit("failed to create a network namespace: run this as root")
        subprocess.run(f"ip link set lo up && ip address add {MINIO_HOST}/32 dev lo", shell=True, check=True)
        for _ in range(options.rounds):
            for name, start in stores.items():
                with start() as store:
                    for row, value in measure(client, *store):
                        figures[row][name].append(value)
    print_row("Server cost", *stores)
    print(f"|---|{'--:|' * len(stores)}")
    for row, values in figures.items():
        print_row(row, *(f"{statistics.median(values[name]):.2f}" for name in stores))
