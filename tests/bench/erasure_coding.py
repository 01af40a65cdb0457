"""What erasure coding costs, as medians of alternating rounds.

coder   one core beside ISA-L; needs libisal2
keys    32 MB keys with Ozonide's client, rs-3-2 beside three replicas, and reads with two datanodes just killed
java    32 MB keys with the Java client and rs-3-2, on Ozonide's daemons and on Java's
"""

import argparse
import contextlib
import ctypes
import pathlib
import statistics
import subprocess
import time
from collections import defaultdict
from collections.abc import Iterator

from tests.bench.arguments import Parser
from tests.bench.cluster import OBS, Bench, running
from tests.bench.measure import HERE, children_seconds, cpu_seconds, freon
from tests.harness.clients import JAVA

MB = 1 << 20
EC = ("--type", "EC", "--replication", "rs-3-2-1024k")
REPLICAS = ("--type", "RATIS", "--replication", "THREE")
KEYS = 24
SETTINGS = {
    "hdds.heartbeat.interval": "5s",
    "hdds.scm.safemode.min.datanode": 5,
}

# The values of each measure and subject.
Figures = dict[tuple[str, str], list[float]]


def isal_rate(data: int, parity: int) -> float:
    """ISA-L's encoding rate. It also stands for decoding, which is the same call with another matrix."""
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


def main() -> None:
    parts = {part.__name__: part for part in (coder, keys, java)}
    parser = Parser(__doc__)
    parser.add_argument("part", choices=parts)
    parser.add_argument("--rounds", type=int, default=3)
    options = parser.parse_args()
    figures: Figures = defaultdict(list)
    parts[options.part](options, figures)
    for (measure, subject), values in sorted(figures.items(), key=lambda item: item[0][0]):
        print(f"{measure:42} {subject:15} {statistics.median(values):10.2f}   ({min(values):.2f} to {max(values):.2f})")
