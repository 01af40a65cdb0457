"""A cluster with an FSO and a LEGACY bucket, and Hadoop's client with Ozone's file systems."""

import shutil

import pytest

from tests.harness.apache_hdfs import Client
from tests.harness.cluster import Cluster, Local, Running
from tests.harness.clusters import Clusters


@pytest.fixture(scope="module")
def cluster(module_clusters: Clusters, pytestconfig: pytest.Config) -> Cluster:
    if conf := pytestconfig.option.contract_conf:
        return Running(conf)
    local = module_clusters.start(Local(module_clusters.binary, module_clusters.root, {}))
    local.admin.run("sh", "volume", "create", "vol1")
    local.admin.run("sh", "bucket", "create", "vol1/fso", "--layout", "FILE_SYSTEM_OPTIMIZED")
    local.admin.run("sh", "bucket", "create", "vol1/leg", "--layout", "LEGACY")
    return local


@pytest.fixture(scope="module")
def client(module_clusters: Clusters, cluster: Cluster) -> Client:
    client = Client(module_clusters.root / "client", "file:///")
    client.add_ozone_jars()
    shutil.copytree(cluster.conf, client.root, dirs_exist_ok=True)
    return client
