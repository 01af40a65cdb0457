"""Fills a local cluster with small keys and prints the time and peak memory of `ozone admin fsck`."""

import json
import os
import subprocess
import time

from tests.bench.arguments import Parser, program
from tests.bench.cluster import Commands, temporary_clusters
from tests.harness.cluster import Cluster, LocalWithGateways


def measure(cluster: Cluster) -> None:
    began = time.monotonic()
    with subprocess.Popen([cluster.binary, "--config", cluster.conf, "admin", "fsck", "--json"], stdout=subprocess.PIPE) as fsck:
        assert fsck.stdout
        report = json.load(fsck.stdout)
        peak = os.wait4(fsck.pid, 0)[2].ru_maxrss
    print(f"{report['status']}: {time.monotonic() - began:.1f} s, peak RSS {peak // 1024} MB, {report['summary']}")


def main() -> None:
    parser = Parser(__doc__, with_ozone=False)
    parser.add_argument("ozone", type=program)
    parser.add_argument("keys", type=int, nargs="?", default=1_000_000)
    parser.add_argument("datanodes", nargs="?", default="3")
    options = parser.parse_args()
    with temporary_clusters(options.ozone) as clusters:
        cluster = LocalWithGateways(clusters.binary, clusters.root, {}, "--datanodes", options.datanodes)
        # Containers keep their default size.
        cluster.settings.clear()
        clusters.start(cluster)
        Commands(cluster).run("freon", "ockg", "-n", options.keys, "-t", 256, "-s", "100B")
        measure(cluster)
        # Truncating the packs gives the worst case, in which fsck has a finding for every key.
        for pack in cluster.root.rglob("*.pack"):
            os.truncate(pack, 0)
        measure(cluster)
