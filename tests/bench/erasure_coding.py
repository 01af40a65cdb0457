"""What erasure coding costs, as medians of alternating rounds.

coder   one core beside ISA-L; needs libisal2
keys    32 MB keys with Ozonide's client, rs-3-2 beside three replicas, and reads with two datanodes just killed
java    32 MB keys with the Java client and rs-3-2, on Ozonide's daemons and on Java's
s3      an EC bucket beside a replicated one and four MinIO processes; needs Go, root, and `minio` in PATH
"""

import argparse
import contextlib
import ctypes
import pathlib
import statistics
import subprocess
import tempfile
import time
from collections import defaultdict
from collections.abc import Callable, Iterator

from tests.bench.arguments import Parser
from tests.bench.cluster import OBS, Bench, running, temporary_clusters
from tests.bench.measure import HERE, children_seconds, cpu_seconds, daemons, freon
from tests.bench.s3 import USER, configure_minio, start_gateway
from tests.harness.clients import JAVA
from tests.harness.cluster import Cluster
from tests.harness.ports import HOST

MB = 1 << 20
EC = ("--type", "EC", "--replication", "rs-3-2-1024k")
REPLICAS = ("--type", "RATIS", "--replication", "THREE")
KEYS = 24
GATEWAY = f"{HOST}:9878"
# Several MinIO processes do not take a loopback address for theirs.
MINIO_HOST = "10.99.0.1"
SETTINGS = {
    "ozone.scm.container.size": "2GB",
    "hdds.heartbeat.interval": "5s",
    "hdds.scm.safemode.min.datanode": 5,
    "ozone.s3g.http-address": GATEWAY,
    "ozonide.s3.access.control": "true",
}

# The values of each measure and subject.
Figures = dict[tuple[str, str], list[float]]


def isal_rate(data: int, parity: int) -> float:
    """Decoding is the same call with another matrix."""
    isal = ctypes.CDLL("libisal.so.2")
    matrix, tables = ctypes.create_string_buffer((data + parity) * data), ctypes.create_string_buffer(32 * data * parity)
    isal.gf_gen_cauchy1_matrix(matrix, data + parity, data)
    isal.ec_init_tables(data, parity, ctypes.byref(matrix, data * data), tables)
    memory = ctypes.create_string_buffer(b"\xa7" * (data + parity) * MB)
    cells = [ctypes.addressof(memory) + unit * MB for unit in range(data + parity)]
    inputs, outputs = (ctypes.c_void_p * data)(*cells[:data]), (ctypes.c_void_p * parity)(*cells[data:])
    began, stripes = time.monotonic(), 0
    while time.monotonic() - began < 0.5:
        isal.ec_encode_data(MB, data, parity, tables, inputs, outputs)
        stripes += 1
    return stripes * data / (time.monotonic() - began)


def coder(options: argparse.Namespace, figures: Figures) -> None:
    ours = ["cargo", "run", "-q", "--release", "-p", "erasure-code", "--example", "throughput"]
    for _ in range(options.rounds):
        for line in subprocess.run(ours, cwd=HERE, stdout=subprocess.PIPE, text=True, check=True).stdout.splitlines():
            data, parity, encode, decode = map(int, line.split())
            for subject, rate in (("encoding", encode), ("decoding", decode), ("ISA-L", isal_rate(data, parity))):
                figures[f"rs-{data}-{parity} (MB/s)", subject].append(rate)


@contextlib.contextmanager
def with_buckets(ozone: pathlib.Path, binary: pathlib.Path | None = None) -> Iterator[Bench]:
    """Five datanodes, with the buckets /vol/coded and /vol/replicated."""
    with running(ozone, SETTINGS, program=binary, datanodes=5) as cluster:
        for bucket, replication in (("coded", EC), ("replicated", REPLICAS)):
            cluster.run("sh", "bucket", "create", f"/vol/{bucket}", "--layout", OBS, *replication)
        yield cluster


def load(kind: str, bucket: str, prefix: str) -> list[str]:
    size = ["-s", "32MB"] if kind == "ockg" else []
    return [kind, "-n", str(KEYS), "-t", "4", *size, "-p", prefix, "-v", "vol", "-b", bucket]


def keys(options: argparse.Namespace, figures: Figures) -> None:
    with with_buckets(options.ozone) as cluster:
        for turn in range(options.rounds + 1):
            for bucket in ("coded", "replicated"):
                for name, kind in (("write", "ockg"), ("read", "ockv")):
                    before = cpu_seconds(cluster) + children_seconds()
                    cluster.run("freon", *load(kind, bucket, f"k{turn}"))
                    if turn:
                        spent = cpu_seconds(cluster) + children_seconds() - before
                        figures[f"CPU of client and daemons per {name} (ms)", bucket].append(spent * 1000 / KEYS)
        for turn in range(options.rounds):
            victims = [cluster.datanodes[(turn + at) % 5] for at in (0, 1)]
            for subject, killed in (("healthy", []), ("two killed", victims)):
                cluster.crash(*killed)
                began = time.monotonic()
                cluster.run("freon", *load("ockv", "coded", "k0"))
                figures[f"time to read {KEYS} keys (ms)", subject].append((time.monotonic() - began) * 1000)
            for name in victims:
                cluster.start_daemon(name)
            time.sleep(8)


def java(options: argparse.Namespace, figures: Figures) -> None:
    for subject, binary in (("Ozonide", options.ozone), ("Java Ozone", JAVA)):
        with with_buckets(options.ozone, binary) as cluster:
            for turn in range(options.rounds + 1):
                for name, kind in (("write", "ockg"), ("read", "ockv")):
                    before = cpu_seconds(cluster)
                    freon(cluster, load(kind, "coded", f"k{turn}"))
                    if turn:
                        figures[f"CPU of the daemons per {name} (ms)", subject].append((cpu_seconds(cluster) - before) * 1000 / KEYS)


def ours_s3(options: argparse.Namespace, replication: tuple[str, ...], measure: Callable[[Cluster, str, str], None]) -> None:
    with with_buckets(options.ozone) as cluster:
        secret = start_gateway(cluster, GATEWAY)
        cluster.run("sh", "bucket", "create", "/s3v/bench", "--layout", "OBJECT_STORE", "--user", USER, *replication)
        measure(cluster, GATEWAY, secret)


def minio_s3(measure: Callable[[Cluster, str, str], None]) -> None:
    secret, ports = configure_minio(), range(9001, 9005)
    with temporary_clusters(pathlib.Path("minio")) as clusters:
        cluster = clusters.add(Cluster(clusters.binary, clusters.root, {}))
        for port in ports:
            cluster.spawn(f"minio{port}", "server", "--address", f":{port}", *(f"http://{MINIO_HOST}:{it}{cluster.root}/disk{it}" for it in ports))
        time.sleep(15)
        measure(cluster, f"{HOST}:{ports[0]}", secret)


def s3(options: argparse.Namespace, figures: Figures) -> None:
    def measure(subject: str) -> Callable[[Cluster, str, str], None]:
        def disk_bytes(cluster: Cluster) -> int:
            return sum(file.stat().st_blocks * 512 for file in cluster.root.rglob("*") if file.suffix == ".block" or file.name.startswith("part."))

        def run(cluster: Cluster, address: str, secret: str) -> None:
            for rows in (("warm", "put10k", "get10k"), ("put32m", "get32m", "range8k")):
                before, pids = disk_bytes(cluster), ",".join(map(str, daemons(cluster)))
                done = subprocess.run([client, f"http://{address}", pids, USER, secret, *rows], stdout=subprocess.PIPE, text=True, check=True)
                for name, _, cpu, _, _, failures in map(str.split, done.stdout.splitlines()):
                    if name != "warm":
                        assert failures == "0", f"{failures} calls of {name} failed on {subject}"
                        figures[f"CPU per {name} (ms)", subject].append(float(cpu))
            figures["disk space per byte of 32 MB objects", subject].append((disk_bytes(cluster) - before) / (KEYS * 32 * MB))

        return run

    with tempfile.TemporaryDirectory() as work:
        client = f"{work}/s3_load"
        subprocess.run(["go", "build", "-o", client, HERE / "s3_load.go"], check=True)
        clone_newnet = 0x40000000
        if ctypes.CDLL(None).unshare(clone_newnet):
            raise SystemExit("failed to create a network namespace: run this as root")
        subprocess.run(f"ip link set lo up && ip address add {MINIO_HOST}/32 dev lo", shell=True, check=True)
        for _ in range(options.rounds):
            ours_s3(options, EC, measure("rs-3-2"))
            ours_s3(options, REPLICAS, measure("three replicas"))
            minio_s3(measure("MinIO"))


def main() -> None:
    parts = {part.__name__: part for part in (coder, keys, java, s3)}
    parser = Parser(__doc__)
    parser.add_argument("part", choices=parts)
    parser.add_argument("--rounds", type=int, default=3)
    options = parser.parse_args()
    figures: Figures = defaultdict(list)
    parts[options.part](options, figures)
    for (measure, subject), values in sorted(figures.items(), key=lambda item: item[0][0]):
        print(f"{measure:42} {subject:15} {statistics.median(values):10.2f}   ({min(values):.2f} to {max(values):.2f})")
