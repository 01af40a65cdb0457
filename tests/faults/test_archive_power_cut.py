"""The manual's three machines, each with one data disk, lose power and their metadata disks at once."""

import time

import pytest

from tests.harness.archives import LOSS_SECONDS, await_complete
from tests.harness.clusters import Clusters
from tests.harness.deployed import MACHINES, daemons_of, deployed
from tests.harness.operated import remove

pytestmark = pytest.mark.virtual

DISK_BYTES = 25 << 30
# These sizes give both packed blocks, whose data are in the Raft log, and blocks with files of their own.
SIZES = [1, 1_000, 10_000, 10_000, 300_000, 1_500_000]


@pytest.mark.parametrize("is_upgraded", [False, True], ids=["new", "upgraded"])
def test_the_data_disks_have_all_but_the_last_seconds(clusters: Clusters, is_upgraded: bool) -> None:
    """An upgraded datanode has its Raft logs in the metadata directory."""
    cluster = deployed(clusters)
    cluster.mount_disks(clusters, DISK_BYTES)
    for name in cluster.datanodes if is_upgraded else ():
        (cluster.metadata(name) / "datanode.ratis").mkdir(parents=True)
    cluster.begin()
    await_complete(cluster)
    cluster_id = cluster.cluster_id()
    for _ in range(4):
        cluster.objects.put(SIZES)
        time.sleep(LOSS_SECONDS)
    # The last keys, which may be lost, leave unsynced rows and records behind those that must survive.
    promised = dict(cluster.objects.files)
    cluster.objects.put(SIZES)
    cluster.objects.files = promised

    assert cluster.disks
    cluster.disks.cut_power(list(MACHINES), [cluster.processes.pop(name).child for name in daemons_of(*MACHINES)])
    remove([cluster.metadata(name) for name in cluster.datanodes])
    cluster.up(*cluster.datanodes)
    cluster.on("om1", "repair", "rebuild", "--clusterid", cluster_id)
    cluster.up("scm1", "om1")
    cluster.await_ready("om1")
    cluster.until("SCM leaves safe mode", cluster.is_out_of_safe_mode)
    cluster.objects.put(SIZES)
    found = cluster.objects.read_files(set(cluster.objects.files))
    assert not [name for name, digest in cluster.objects.files.items() if found.get(name) != digest], "acknowledged keys are lost"
