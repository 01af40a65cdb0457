"""Daemons return to Java Ozone, although nobody has prepared for that."""

import pytest

from tests.harness.clusters import Clusters
from tests.harness.configuration import read_site
from tests.harness.ports import listens
from tests.harness.process import run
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


@pytest.mark.parametrize(
    ("name", "error", "repair"),
    [("om1", "JAVA_OZONE_WOULD_LOSE_DATA", "om snapshot export"), ("dn1", "DATANODE_WITH_PACKS", "datanode unpack")],
    ids=["snapshots", "packs"],
)
def test_java_starts_only_once_it_would_destroy_nothing(clusters: Clusters, name: str, error: str, repair: str) -> None:
    cluster = Mixed(clusters.binary, clusters.root, SETTINGS | {"ozonide.datanode.small.blocks.packed": "true"})
    cluster.java = set()
    clusters.start(cluster)
    ours = connect(clusters, cluster, "ours")
    content = ours.random_file("small", 1000)
    for line in ("sh volume create /returns", f"sh bucket create {BUCKET}", f"sh key put {BUCKET}/k small", f"sh snapshot create {BUCKET} monday"):
        ours.retry(line, SECONDS_MAX)

    ours.run("admin om lower-feature-level 1")
    cluster.swap(name)
    assert cluster.processes.pop(name).child.wait(SECONDS_MAX) != 0
    assert error in cluster.log(name)

    run(clusters.binary, *cluster.config(name), "repair", *repair.split())
    cluster.start_daemon(name)
    port = read_site(cluster.root / "conf" / name)["ozone.om.address" if name == "om1" else "hdds.container.ipc.port"].rpartition(":")[2]
    cluster.wait_for("Java's daemon", lambda: listens(f"{cluster.host(name)}:{port}"), cluster.processes[name])
    ours.retry(f"sh key info {BUCKET}/k", SECONDS_MAX)
    ours.assert_content(f"{BUCKET}/k", content)
