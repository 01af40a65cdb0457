"""HDFS gateways on machines that get another address. Needs root."""

import pathlib
import subprocess
import uuid

import pytest

from tests.harness.clusters import Clusters
from tests.harness.deployed import deployed, machine_of
from tests.harness.machines import BUCKET
from tests.harness.ozonide_hdfs import HSYNC

pytestmark = pytest.mark.hosts

# Two heartbeats and a margin.
SECONDS_MAX = 90
ROUND_TRIP = """
import hdfs_native, os, sys
client, data = hdfs_native.Client(sys.argv[1]), os.urandom(100_000)
with client.create(sys.argv[2]) as file:
    file.write(data)
assert client.read(sys.argv[2]).read() == data
"""


@pytest.mark.parametrize("is_embedded", [False, True], ids=["separate", "embedded"])
def test_ports_that_are_bound_to_a_name_follow_it(clusters: Clusters, python: pathlib.Path, is_embedded: bool) -> None:
    cluster = deployed(clusters, HSYNC | {"ozonide.hdfs.embedded": str(is_embedded).lower()})
    gateways = cluster.datanodes if is_embedded else ["s3g"]
    for name in gateways:
        cluster.configure(name, dict.fromkeys(["ozonide.hdfs.data-address", "ozonide.hdfs.datanode.rpc-address"], cluster.host(name)))
    cluster.begin()
    if not is_embedded:
        cluster.spawn("s3g", *cluster.config("s3g"), "hdfs")

    def round_trip() -> bool:
        host = cluster.host(cluster.leader("ozoneManagers") if is_embedded else "s3g")
        command = ["timeout", "20", str(python), "-c", ROUND_TRIP, f"hdfs://{host}:8020", f"{BUCKET}/{uuid.uuid4()}"]
        return subprocess.call(command) == 0

    cluster.until("a file is written and read", round_trip, seconds=SECONDS_MAX)
    for name in gateways:
        cluster.network.change_address(machine_of(name))
    cluster.until("a file is written and read at the new addresses", round_trip, seconds=2 * SECONDS_MAX)
