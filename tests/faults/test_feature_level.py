"""What an operator sees of a lowered feature level. Needs root."""

import time

import pytest

from tests.harness.clusters import Clusters
from tests.harness.deployed import deployed
from tests.harness.machines import BUCKET

pytestmark = [pytest.mark.virtual, pytest.mark.usefixtures("private_namespaces")]

# Several reviews of the level.
REVIEW_SECONDS = 3


def test_errors_and_status_follow_a_lowered_level_and_its_finalization(clusters: Clusters, subtests: pytest.Subtests) -> None:
    cluster = deployed(clusters)
    cluster.begin()
    cluster.admin.run("admin", "om", "lower-feature-level", 1)
    time.sleep(REVIEW_SECONDS)
    with subtests.test("a rejection names the level"):
        assert "level 3, but the level is 1" in cluster.admin.attempt("sh", "snapshot", "create", BUCKET, "monday").stderr

    leader = cluster.leader("ozoneManagers")
    cluster.down(absent := next(name for name in cluster.oms if name != leader))
    time.sleep(REVIEW_SECONDS)
    assert any("not finalized" in it for it in cluster.problems())
    cluster.admin.run("admin", "om", "finalizeupgrade")
    time.sleep(REVIEW_SECONDS)
    with subtests.test("a member that is down does not make status ask for another finalization"):
        assert not [it for it in cluster.problems() if "not finalized" in it]

    cluster.up(absent)
    time.sleep(2 * REVIEW_SECONDS)
    cluster.admin.run("sh", "snapshot", "create", BUCKET, "monday")
