"""An OM of an HA service returns to Java Ozone, although nobody has lowered the feature level."""

from tests.harness.clusters import Clusters
from tests.interop.deployment import NO_DELETION, Mixed
from tests.interop.shell import connect
from tests.interop.writer import Writer

BUCKET = "/returns/keys"
SETTINGS = {"hdds.datanode.volume.min.free.space": "500MB", "ozone.scm.block.size": "16MB"} | NO_DELETION
SECONDS_MAX = 400
LOWERED = "lowering the OM feature level for an older member"


def test_the_leader_lowers_the_feature_level_and_no_write_fails(clusters: Clusters) -> None:
    cluster = Mixed(clusters.binary, clusters.root, SETTINGS, oms=3)
    cluster.java = set()
    clusters.start(cluster)
    ours = connect(clusters, cluster, "ours")
    for line in ("sh volume create /returns", f"sh bucket create {BUCKET} --layout OBJECT_STORE"):
        ours.retry(line, SECONDS_MAX)

    with Writer(connect(clusters, cluster, "ours"), f"{BUCKET}/k", [20_000], pause=2) as writer:
        writer.await_keys(2, SECONDS_MAX)
        cluster.swap("om3")
        cluster.wait_for("a lower level", lambda: any(LOWERED in cluster.log(name) for name in ("om1", "om2")))
        writer.await_keys(2, SECONDS_MAX)
    assert not writer.failed

    ours.retry("admin om transfer -n om3", SECONDS_MAX)
    writer.verify(ours)
