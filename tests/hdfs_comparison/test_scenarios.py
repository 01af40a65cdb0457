"""What jobs rely on in HDFS and random calls do not reach: lost replies, leases, failing gateways, DistCp and MapReduce's checks."""

import concurrent.futures
import pathlib
import re
from collections.abc import Callable

import pytest

from tests.harness.apache_hdfs import USERS, Client, defined
from tests.harness.clusters import Clusters
from tests.harness.ozonide_hdfs import LAYOUTS, start_gateway
from tests.hdfs_comparison.multiuser import QuickHdfs, TwoGateways, keep_data_in_memory

HERE = pathlib.Path(__file__).resolve().parent

# The tests of Timeouts come first, because they wait while the others run.
SOURCES = sorted((HERE / "scenarios").glob("*.java"), key=lambda source: (source.stem != "Timeouts", source.stem))
# The soft and the hard limit of a lease in seconds. Clients renew every 30 seconds, and HDFS's soft limit is fixed.
HDFS_LIMITS, OUR_LIMITS = (60, 70), (37, 45)
HDFS: dict[str, object] = {"dfs.namenode.lease-hard-limit-sec": HDFS_LIMITS[1], "fs.trash.interval": 1}
OURS: dict[str, object] = {
    "ozone.om.lease.soft.limit": f"{OUR_LIMITS[0]}s",
    "ozonide.hdfs.lease.hard-limit": f"{OUR_LIMITS[1]}s",
    "ozone.om.lease.hard.limit": f"{HDFS_LIMITS[1]}s",
    "ozone.om.open.key.cleanup.service.interval": "1s",
    "ozone.fs.trash.interval": 1,
    "ozone.fs.trash.checkpoint.interval": 0.5,
    "ozonide.hdfs.block-size": "1MB",
}
# A client with default settings needs a spare DataNode to repair a pipeline of three.
DATANODES = 4
VICTIMS = [f"victim{number}" for number in range(6)]


@pytest.mark.parametrize("layout", LAYOUTS)
def test_scenarios_end_as_on_hdfs(clusters: Clusters, layout: str, pytestconfig: pytest.Config, note: Callable[[str], None]) -> None:
    """All scenarios share a JVM and a cluster, so that their waits overlap."""
    names = [f"{source.stem}.{name}" for source in SOURCES for name in re.findall(r"@Test\s+public void (\w+)", source.read_text())]
    names = [name for name in names if re.search(pytestconfig.option.hdfs_scenarios, name)]
    assert names, "--hdfs-scenarios matches no scenario"
    client, is_control = Client(clusters.root / "client", "file:///", USERS), pytestconfig.option.hdfs_control
    cluster = QuickHdfs(clusters.root, HDFS, DATANODES, "1s") if is_control else TwoGateways(clusters.binary, clusters.root, OURS, layout)
    keep_data_in_memory(clusters, cluster)
    with concurrent.futures.ThreadPoolExecutor() as pool:
        compiled = pool.submit(client.compile, *SOURCES)
        clusters.start(cluster)
        compiled.result()
    soft, hard = HDFS_LIMITS if is_control else OUR_LIMITS
    properties = {"first": cluster.address, "second": cluster.second, "web": cluster.web, "rootless": cluster.address, "soft": soft, "hard": hard}
    # The scenarios kill all of these gateways but the last, in the order of their ports, so that the peer of each is still alive.
    victims = [] if is_control else sorted((start_gateway(cluster, name), name) for name in VICTIMS)
    if not is_control:
        properties["victims"] = ",".join(f"{address}/{cluster.processes[name].child.pid}" for address, name in victims)
        properties["rootless"] = start_gateway(cluster, "rootless", {"ozonide.hdfs.root": "/"})
        properties |= {"ozone": cluster.binary, "ozone.conf": cluster.conf}
    print(output := client.run(*defined(properties), "Runner", *names, seconds=None))
    note(output.splitlines()[-1])
    cluster.crash(*(name for _, name in victims[:-1]))
