"""OMs are bootstrapped and decommissioned while the Java client writes."""

import time
from collections.abc import Callable

from tests.harness.cluster import SERVICE, Separate
from tests.harness.clusters import Clusters
from tests.harness.configuration import read_site, write_site
from tests.harness.ports import HOST, free_ports
from tests.interop.shell import Shell, connect
from tests.interop.writer import Writer

BUCKET = "/grow/keys"
KEY_SIZES = (20_000, 0, 300_000)
KEYS_PER_STEP = 10
STEP_SECONDS_MAX = 120


def bootstrap(cluster: Separate, ours: Shell, name: str) -> None:
    """Adds an OM, and makes it the leader."""
    suffix, port = f".{SERVICE}.{name}", free_ports(4)
    cluster.oms.append(name)
    cluster.configure_all(
        {
            f"ozone.om.nodes.{SERVICE}": ",".join(cluster.oms),
            f"ozone.om.address{suffix}": f"{HOST}:{port}",
            f"ozone.om.http-address{suffix}": f"{HOST}:{port + 1}",
            f"ozone.om.ratis.port{suffix}": port + 2,
            f"ozone.om.grpc.port{suffix}": port + 3,
        }
    )
    own = {"ozone.om.node.id": name, "ozone.metadata.dirs": cluster.root / "data" / name}
    write_site(cluster.root / "conf" / name, read_site(cluster.conf) | own)
    om = cluster.spawn(name, *cluster.config(name), "om", "--bootstrap")
    cluster.wait_for(name, lambda: "Ozone Manager is running" in cluster.log(name), om)
    ours.run(f"admin om transfer -n {name}")


def decommission(cluster: Separate, ours: Shell, name: str) -> None:
    cluster.oms.remove(name)
    if f"{name} : LEADER" in ours.run("admin om roles"):
        ours.run(f"admin om transfer -n {cluster.oms[-1]}")
    key = f"ozone.om.decommissioned.nodes.{SERVICE}"
    cluster.configure_all({key: f"{cluster.settings[key]},{name}" if key in cluster.settings else name})
    ours.run(f"admin om decommission --nodeid {name} --node-host-address {HOST}")
    assert cluster.processes[name].child.wait(STEP_SECONDS_MAX) == 0
    del cluster.processes[name]


def test_no_put_fails_while_all_oms_are_replaced(clusters: Clusters, note: Callable[[str], None]) -> None:
    cluster = clusters.start(Separate(clusters.binary, clusters.root, {}, oms=3))
    ours = connect(clusters, cluster, "ours")
    (ours.work / "file").write_text("hello\n")
    for line in ("sh volume create /grow", f"sh bucket create {BUCKET}", f"sh key put {BUCKET}/first file"):
        ours.retry(line)
    with Writer(connect(clusters, cluster, "java"), f"{BUCKET}/k", KEY_SIZES, pause=0.1) as writer:
        writer.await_keys(3, STEP_SECONDS_MAX)
        for name in ("om4", "om5", "om1", "om2", "om6", "om3"):
            began, failed = time.monotonic(), len(writer.failed)
            change = decommission if name in cluster.oms else bootstrap
            change(cluster, ours, name)
            seconds = time.monotonic() - began
            writer.await_keys(KEYS_PER_STEP, STEP_SECONDS_MAX)
            note(f"{change.__name__} {name}: {seconds:.1f} s; slowest put {writer.slowest_put_seconds(began):.1f} s")
            assert not writer.failed[failed:]
    writer.verify(ours)
