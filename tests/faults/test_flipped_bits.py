"""A bit that changes between two machines is noticed while the sender has the right bytes. Needs root."""

import itertools

import pytest

from tests.harness import hosts
from tests.harness.clusters import Clusters
from tests.harness.deployed import MACHINES, deployed
from tests.harness.machines import BUCKET

pytestmark = [pytest.mark.virtual, pytest.mark.usefixtures("private_namespaces")]

CLIENT_PORT, RAFT_PORT = 9858, 9856


@pytest.mark.parametrize(("senders", "port"), [([hosts.CLIENT], CLIENT_PORT), (MACHINES, RAFT_PORT)], ids=["to the leader", "to a follower"])
def test_a_flipped_bit_reaches_no_replica_and_closes_no_pipeline(clusters: Clusters, senders: list[str], port: int) -> None:
    cluster = deployed(clusters)
    cluster.begin()

    before = cluster.admin.pipelines("OPEN").keys()
    for size in (20_000, 1_000_000, 9_000_000):
        for sender, receiver in itertools.product(senders, MACHINES):
            if sender != receiver:
                cluster.network.flip_bits(sender, receiver, port, 1)
        cluster.objects.put([size])
    for sender, receiver in itertools.product(senders, MACHINES):
        if sender != receiver:
            cluster.network.flip_bits(sender, receiver, port, 0)
    cluster.objects.verify()
    verify = ("debug", "replicas", "verify", "--checksums", BUCKET)
    cluster.until("all replicas are intact", lambda: cluster.admin.attempt(*verify).returncode == 0)
    assert before <= cluster.admin.pipelines("OPEN").keys()
    assert any("checksum" in cluster.log(name).lower() for name in cluster.datanodes), "no bit was flipped"
