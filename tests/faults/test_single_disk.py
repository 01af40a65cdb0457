"""A datanode of the manual's three machines loses its only data disk, and with it its Raft logs."""

import time

import pytest

from tests.harness.clusters import Clusters
from tests.harness.deployed import deployed
from tests.harness.operated import SIZES, remove

pytestmark = pytest.mark.virtual

# This is the manual's time for open containers to close, plus a round of re-replication.
REPAIR_SECONDS_MAX = 900


def test_an_empty_disk_is_used_only_as_a_declared_replacement(clusters: Clusters) -> None:
    cluster = deployed(clusters).start_with_objects(secure=False)
    cluster.expect_errors("^dn3: .*is empty")
    disk, *_ = cluster.files("dn3")
    assert any((disk / "raft-log").iterdir())
    cluster.down("dn3")
    remove(list(disk.iterdir()))
    cluster.up("dn3")
    time.sleep(10)
    assert not cluster.readiness("dn3")["ready"] and not any(disk.iterdir())

    (disk / "replacement").touch()
    cluster.restart("dn3")
    cluster.await_ready("dn3")
    cluster.objects.put(SIZES)
    cluster.until("status is clean", lambda: not cluster.problems(), cluster.problems, REPAIR_SECONDS_MAX)
    assert not cluster.fsck()["keys"], "status is OK before the replicas are back"
    cluster.verify()
    assert any((disk / "raft-log").iterdir()) and not (cluster.metadata("dn3") / "datanode.ratis").exists()
