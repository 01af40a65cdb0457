"""Sends the same random calls to Apache HDFS and to Ozonide's gateways. Each difference needs a reason in differential/Accepted.java.

`api` compares results, exceptions, listings and bytes. `shell` compares output, exit codes and effects of `hdfs dfs`, `dfsadmin` and `snapshotDiff`.
"""

import concurrent.futures
import pathlib
from collections.abc import Callable

import pytest

from tests.harness.apache_hdfs import DAEMONS_POM, LOG, Client, defined, resolved, write_hadoop_site
from tests.harness.clusters import Clusters
from tests.harness.ozonide_hdfs import LAYOUTS
from tests.hdfs_comparison.multiuser import QUICK_CLOSE, QuickHdfs, TwoGateways, keep_data_in_memory

CALLS = {"api": 100_000, "shell": 3_000}
# HDFS has one DataNode, whatever the replication factor of a file.
SETTINGS: dict[str, object] = {"dfs.replication": 1, "dfs.blocksize": "1m", "dfs.client.block.write.replace-datanode-on-failure.policy": "NEVER"}
# Each byte has its own checksum, because HDFS corrupts a file on append if its last block does not begin at a checksum boundary, as after concat.
SERVER = SETTINGS | {"dfs.bytes-per-checksum": 1}
# Composite CRCs do not depend on block boundaries.
CLIENT: dict[str, object] = {"dfs.client.retry.window.base": 10, "dfs.checksum.combine.mode": "COMPOSITE_CRC"}
OZONIDE: dict[str, object] = {"ozone.om.snapshot.rename.allowed": "true"}
HEARTBEAT = "20ms"


@pytest.mark.parametrize("layout", LAYOUTS)
@pytest.mark.parametrize("generator", CALLS)
def test_random_calls_match_hdfs(clusters: Clusters, generator: str, layout: str, pytestconfig: pytest.Config, note: Callable[[str], None]) -> None:
    given, client = pytestconfig.option, Client(clusters.root / "client", "file:///")
    write_hadoop_site(client.root, "hdfs-site.xml", SETTINGS | QUICK_CLOSE | CLIENT)
    # The shaded client has no dfsadmin.
    client.jars = ":".join(resolved(DAEMONS_POM))
    (client.root / "log4j.properties").write_text(LOG.format(level="OFF"))
    theirs, root = QuickHdfs(clusters.root / "hdfs", SERVER, 1, HEARTBEAT), clusters.root / "ozonide"
    ours = QuickHdfs(root, SERVER, 1, HEARTBEAT) if given.hdfs_control else TwoGateways(clusters.binary, root, OZONIDE, layout)
    for cluster in (theirs, ours):
        keep_data_in_memory(clusters, clusters.add(cluster))
    with concurrent.futures.ThreadPoolExecutor() as pool:
        sources = pathlib.Path(__file__).with_name("differential").glob("*.java")
        for started in [pool.submit(theirs.start), pool.submit(ours.start), pool.submit(client.compile, *sources)]:
            started.result()
    calls = given.hdfs_calls or CALLS[generator]
    properties = {"generator": generator, "seed": clusters.options.seed, "calls": calls, "episodes": given.hdfs_episodes or max(1, calls // 100)}
    properties |= {"without": given.hdfs_without, "ignore": given.hdfs_ignore, "trace": given.hdfs_trace}
    properties |= {"theirs": f"{theirs.address},{theirs.second},{theirs.web}", "ours": f"{ours.address},{ours.second},{ours.web}"}
    print(report := client.run("-Xmn16m", "-Dfile.encoding=UTF-8", *defined(properties), "Comparison", seconds=None))
    note(report.splitlines()[-1])
