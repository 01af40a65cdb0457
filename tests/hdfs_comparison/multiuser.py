"""HDFS and Ozonide with the same users and groups, enforced permissions and two addresses each, set up for many small calls."""

import getpass
import os
import pathlib
import shutil
import tempfile

from tests.harness.apache_hdfs import LOG, SHORT_LIVED, USERS, Hdfs
from tests.harness.cluster import Cluster
from tests.harness.clusters import Clusters
from tests.harness.ozonide_hdfs import Ozonide, start_gateway

# A client that closes a file waits 400 ms by default if the DataNode has not reported the block yet.
QUICK_CLOSE: dict[str, object] = {
    "dfs.client.block.write.locateFollowingBlock.initial.delay.ms": 1,
    "dfs.client.block.write.locateFollowingBlock.retries": 15,
}
NAMENODE: dict[str, object] = {
    "dfs.namenode.redundancy.considerLoad": "false",
    "dfs.namenode.accesstime.precision": 0,
    "dfs.namenode.edits.asynclogging": "false",
    "dfs.namenode.top.enabled": "false",
    "dfs.namenode.handler.count": 2,
}
MEMORY, MEMORY_BYTES_MIN = pathlib.Path("/dev/shm"), 16 << 30


def keep_data_in_memory(clusters: Clusters, cluster: Cluster) -> None:
    """Puts the cluster's data on a tmpfs, where syncs are cheap. Only the logs then outlive a failed test."""
    if "TMPDIR" not in os.environ and MEMORY.is_dir() and shutil.disk_usage(MEMORY).free >= MEMORY_BYTES_MIN:
        (cluster.root / "data").symlink_to(clusters.enter_context(tempfile.TemporaryDirectory(prefix="ozonide-hdfs-", dir=MEMORY)))


class QuickHdfs(Hdfs):
    """An HDFS cluster whose one NameNode stands in for both of Ozonide's gateways."""

    def __init__(self, root: pathlib.Path, settings: dict[str, object], datanodes: int, heartbeat: str) -> None:
        super().__init__(root, USERS | QUICK_CLOSE | NAMENODE | settings, datanodes)
        self.second, self.heartbeat = self.address, heartbeat
        for name in ["namenode", *self.datanodes]:
            (root / "conf" / name / "log4j.properties").write_text(LOG.format(level="WARN"))

    def words(self, name: str) -> list[str]:
        # The heartbeat is short, because a block recovery begins only with the next one. The NameNode does not get the setting, because it would
        # round the interval down to 0 seconds.
        heartbeat = [] if name == "namenode" else [f"-Ddfs.heartbeat.interval={self.heartbeat}"]
        return [*SHORT_LIVED, "-Xmx1g", "-Xmn16m", *super().words(name), *heartbeat]


class TwoGateways(Ozonide):
    """`address` and `second` serve hdfs://, and `web` WebHDFS."""

    def __init__(self, binary: pathlib.Path, root: pathlib.Path, settings: dict[str, object], layout: str) -> None:
        own = USERS | {"ozone.administrators": getpass.getuser()} | settings
        super().__init__(binary, root, own, ["hdfs", "httpfs"], embedded=layout == "embedded")

    def start(self) -> None:
        super().start()
        self.second = start_gateway(self, "second")
        self.enforce_permissions()
