"""Ozonide takes over Java clusters that began with layout version 0; see golden/clusters."""

import hashlib

import pytest

from tests.faults import java_clusters
from tests.faults.snapshot_model import Swappable
from tests.harness.clusters import Clusters


class AsJavaLeftIt(Swappable):
    def write_configuration(self) -> None:
        """The recorded configuration stays unchanged."""


@pytest.mark.usefixtures("private_namespaces")
@pytest.mark.parametrize(("name", "count"), [("prefinal-killed", 13), ("upgraded-clean", 67)])
def test_every_key_that_java_has_left_reads_back(clusters: Clusters, name: str, count: int) -> None:
    keys = java_clusters.digests(java_clusters.unpack(name, clusters.root))
    assert len(keys) == count
    cluster = clusters.start(AsJavaLeftIt(clusters.options, datanodes=1))
    assert {key: hashlib.sha256(cluster.read(key)).hexdigest()[:12] for key in keys} == keys
