"""HDFS writers on a machine that sleeps or is paused. Needs root and gcc."""

import pathlib
import subprocess
import time

import pytest

from tests.faults.clocked import DAY, Clocked
from tests.harness import hosts
from tests.harness.clusters import Clusters
from tests.harness.machines import BUCKET
from tests.harness.ozonide_hdfs import HSYNC
from tests.harness.ports import listens

pytestmark = pytest.mark.hosts

NAMENODE = "127.0.0.1:8020"
# This is longer than two searches for expired leases.
SEARCH_SECONDS = 6
WRITER = """
import hdfs_native, os, sys
client, data = hdfs_native.Client(sys.argv[1]), os.urandom(200_000)
with client.create(sys.argv[2]) as file:
    file.write(data)
    print("open", flush=True)
    sys.stdin.read()
    file.write(data)
assert client.read(sys.argv[2]).read() == 2 * data
"""


def test_a_writer_keeps_its_lease_over_a_night_that_the_machine_has_skipped(clusters: Clusters, python: pathlib.Path) -> None:
    clusters.enter_context(hosts.private_namespaces(clusters.root))
    cluster = clusters.add(Clocked(clusters, {"a": ["om1", "scm1", "dn1", "dn2", "dn3", "hdfs"]}))
    for name in cluster.managers + cluster.datanodes:
        cluster.configure(name, HSYNC)
    cluster.begin()
    cluster.spawn("hdfs", *cluster.config("om1"), "hdfs")
    cluster.until("the gateway listens", lambda: listens(NAMENODE))
    command = ["timeout", "90", str(python), "-c", WRITER, f"hdfs://{NAMENODE}", f"{BUCKET}/log"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as writer:
        assert writer.stdout and writer.stdout.readline() == "open\n"
        time.sleep(SEARCH_SECONDS)
        cluster.clock.jump("a", DAY // 3)
        cluster.admin.run("admin", "clock", "accept")
        time.sleep(SEARCH_SECONDS)
    assert writer.returncode == 0, cluster.log("om1")[-2000:]
