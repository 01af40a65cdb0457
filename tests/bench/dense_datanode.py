"""A dense datanode: how long it takes to start with many containers, and what deleting a small object costs in a large container.

start    seconds from the start of the process until it is ready, with a warm page cache
delete   microseconds per object in the container store, for a tenth of --objects and for all
"""

import argparse
import re
import subprocess
import time
import urllib.request

from tests.bench.arguments import Parser, program
from tests.bench.cluster import temporary_clusters
from tests.bench.measure import HERE, resident_mib, wait_until
from tests.harness.cluster import Separate
from tests.harness.clusters import Clusters
from tests.harness.configuration import read_site


def store(options: argparse.Namespace, *words: object) -> str:
    command = [options.program] if options.program else ["cargo", "bench", "-q", "-p", "benches", "--bench", "dense_datanode", "--"]
    return subprocess.run([*command, *map(str, words)], cwd=HERE, stdout=subprocess.PIPE, text=True, check=True).stdout.strip()


def start(options: argparse.Namespace, clusters: Clusters) -> None:
    settings = {"hdds.scm.safemode.min.datanode": 1, "hdds.datanode.volume.min.free.space": "100MB"}
    cluster, data = Separate(clusters.binary, clusters.root, settings, datanodes=1), clusters.root / "data/dn1"
    disks = [data / f"disk{at}" for at in range(options.disks)]
    cluster.configure("dn1", {"hdds.datanode.dir": ",".join(map(str, disks))})

    def is_ready() -> bool:
        try:
            with urllib.request.urlopen(f"http://{read_site(cluster.root / 'conf/dn1')['hdds.datanode.http-address']}/health/ready"):
                return True
        except OSError:
            return False

    clusters.start(cluster)
    wait_until(is_ready)
    cluster.down("dn1")
    version = dict(re.findall(r"(\w+)=(.*)", (disks[0] / "hdds/VERSION").read_text()))
    store(options, "fill", options.containers, version["clusterID"], version["datanodeUuid"], data / "meta", *disks)
    for _ in range(3):
        began = time.monotonic()
        cluster.start_daemon("dn1")
        wait_until(is_ready)
        seconds = time.monotonic() - began
        loaded = re.findall(r"volume loaded.*containers=(\d+)", cluster.log("dn1"))[-options.disks :]
        print(f"ready after {seconds:.1f} s with {sum(map(int, loaded))} containers, in {resident_mib(cluster, ['dn1']):.0f} MiB")
        cluster.down("dn1")


def delete(options: argparse.Namespace, clusters: Clusters) -> None:
    for objects in (options.objects // 10, options.objects):
        print(f"{objects} objects: {store(options, 'delete', objects, clusters.root / str(objects))} microseconds each")


def main() -> None:
    parts = {part.__name__: part for part in (start, delete)}
    parser = Parser(__doc__)
    parser.add_argument("part", choices=parts)
    parser.add_argument("--program", type=program, help="the benchmark dense_datanode, if it is built already")
    parser.add_argument("--disks", type=int, default=12)
    parser.add_argument("--containers", type=int, default=100_000)
    parser.add_argument("--objects", type=int, default=1_000_000)
    parser.add_argument("--directory", default="/dev/shm", help="on a disk, filling takes a million syncs")
    options = parser.parse_args()
    with temporary_clusters(options.ozone, options.directory) as clusters:
        parts[options.part](options, clusters)
