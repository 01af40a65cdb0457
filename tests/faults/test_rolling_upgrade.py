"""The rolling upgrade of docs/operate/upgrade.md, from the release that --previous names."""

import pytest

from tests.harness.cluster import Local
from tests.harness.upgrade import Upgrade


@pytest.mark.virtual
def test_upgrade_rollback_and_finalization_fail_no_request(clusters, previous, pytestconfig, note):
    """Every acknowledged object reads back, and the feature level rises only with the finalization.

    fsck finds nothing but the unreferenced small blocks that the changelog announces.
    """
    cluster = clusters.start(Upgrade(clusters.options, previous, pytestconfig.option.upgrade_datanodes))
    with cluster.under_load():
        cluster.upgrade()
        cluster.roll_back()
        cluster.upgrade("second upgrade")
        cluster.finalize()
    note(f"{3 * len(cluster.order)} restarts, and none of {sum(worker.operations for worker in cluster.workers)} operations failed")


def test_a_single_om_can_be_rolled_back_until_it_is_finalized(clusters, previous):
    cluster = clusters.start(Local(previous, clusters.root, {}))

    def restart(program):
        cluster.stop()
        cluster.binary = str(program)
        cluster.start()

    cluster.admin.run("sh", "volume", "create", "/before")
    restart(clusters.binary)
    cluster.admin.run("sh", "volume", "create", "/after")
    assert cluster.admin.run("admin", "om", "finalizationstatus").strip() == "FINALIZATION_REQUIRED"
    restart(previous)
    cluster.admin.run("sh", "volume", "info", "/after")
    restart(clusters.binary)
    cluster.admin.run("admin", "om", "finalizeupgrade")
    assert cluster.admin.run("admin", "om", "finalizationstatus").strip() == "FINALIZATION_DONE"
