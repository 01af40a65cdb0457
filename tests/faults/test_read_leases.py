"""The machine of the OM leader is paused with its clocks, and gets a read as soon as it resumes. Needs root."""

import json
import random
import time

import pytest

from tests.harness.cluster import SERVICE
from tests.harness.clusters import Clusters
from tests.harness.deployed import S3_PORT, deployed, machine_of
from tests.simulation.clients.hdfs.rpc import NameService

pytestmark = [pytest.mark.virtual, pytest.mark.hosts]

ELECTION_SECONDS = 5
GATEWAY_HEARTBEAT_SECONDS = 5


@pytest.mark.parametrize("settings", [{}, {"ozone.om.ha.raft.server.read.leader.lease.enabled": False}], ids=["defaults", "without leases"])
def test_a_paused_leader_serves_no_stale_read(clusters: Clusters, settings: dict[str, object]) -> None:
    cluster = deployed(clusters, settings).start_with_objects(secure=False)
    cluster.admin.run("sh", "volume", "create", "/paused", "--namespace-quota", 1)
    leader = cluster.leader("ozoneManagers")
    read = (f"-Dozone.om.nodes.{SERVICE}={leader}", "sh", "volume", "info", "/paused")
    cluster.admin.run(*read)
    cluster.network.pause(machine_of(leader))
    time.sleep(ELECTION_SECONDS)
    cluster.admin.run("sh", "volume", "setquota", "--namespace-quota", 2, "/paused")
    cluster.network.resume(machine_of(leader), was_suspended=False)
    done = cluster.admin.attempt(*read)
    assert done.returncode or json.loads(done.stdout)["quotaInNamespace"] == 2


def test_a_gateway_that_is_paused_with_the_leader_serves_no_stale_read(clusters: Clusters) -> None:
    cluster = deployed(clusters, {"ozonide.s3.embedded": True}).start_with_objects(secure=False)
    cluster.add_gateway(secure=False)
    objects, leader = cluster.objects, cluster.leader("ozoneManagers")
    elsewhere, beside_leader = objects.s3_address, f"{cluster.host(leader)}:{S3_PORT}"
    time.sleep(GATEWAY_HEARTBEAT_SECONDS)
    objects.s3("PUT", "/key", b"old")
    objects.s3_address = beside_leader
    assert objects.s3("GET", "/key") == b"old"
    cluster.network.pause(machine_of(leader))
    time.sleep(ELECTION_SECONDS)
    objects.s3_address = elsewhere
    objects.s3("PUT", "/key", b"new")
    cluster.network.resume(machine_of(leader), was_suspended=False)
    objects.s3_address = beside_leader
    assert objects.s3("GET", "/key") == b"new"


def test_the_hdfs_gateway_inside_a_paused_leader_serves_no_stale_read(clusters: Clusters) -> None:
    cluster = deployed(clusters, {"ozonide.hdfs.embedded": True}).start_with_objects(secure=False)
    leader, path = cluster.leader("ozoneManagers"), "/paused/bucket/directory"
    hosts = [cluster.host(name) for name in cluster.oms]
    names = NameService(lambda: hosts, "root", random.Random(0), print)
    time.sleep(GATEWAY_HEARTBEAT_SECONDS)
    assert names.call("mkdirs", {1: path, 2: {1: 0o755}, 3: True}).number(1)
    assert names.call("getFileInfo", {1: path}).children(1)
    cluster.network.pause(machine_of(leader))
    hosts.remove(cluster.host(leader))
    time.sleep(ELECTION_SECONDS)
    assert names.call("delete", {1: path, 2: True}).number(1)
    cluster.network.resume(machine_of(leader), was_suspended=False)
    former_first = NameService(lambda: [cluster.host(leader), *hosts], "root", random.Random(0), print)
    assert not former_first.call("getFileInfo", {1: path}).children(1)
