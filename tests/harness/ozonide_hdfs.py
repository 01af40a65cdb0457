"""A cluster of Ozonide that stands in for one of HDFS: a process for each daemon, and gateways whose root is one bucket."""

import pathlib
import subprocess
from collections.abc import Mapping

from tests.harness.apache_hdfs import defined
from tests.harness.cluster import START_SECONDS_MAX, Cluster, Separate
from tests.harness.ports import HOST, free_ports, listens

VOLUME, BUCKET = "/hdfs", "/hdfs/prod"
# hdfs:// is served either by `ozone hdfs` (standalone) or by the OMs and datanodes (embedded).
LAYOUTS = ["standalone", "embedded"]
HSYNC: dict[str, object] = {"ozone.fs.hsync.enabled": "true", "ozone.hbase.enhancements.allowed": "true"}


def start_gateway(cluster: Cluster, name: str, settings: Mapping[str, object] | None = None, port: int | None = None) -> str:
    """Starts an `ozone hdfs` whose data port follows its NameNode port, and returns the address of the latter."""
    host, port = cluster.host(name), port or free_ports(2)
    own = {"ozonide.hdfs.address": f"{host}:{port}", "ozonide.hdfs.data-address": f"{host}:{port + 1}", "ozonide.hdfs.http.enabled": "false"}
    gateway = cluster.spawn(name, "--config", str(cluster.conf), *defined({**(settings or {}), **own}), "hdfs")
    cluster.wait_for(name, lambda: listens(f"{host}:{port}"), gateway)
    return f"{host}:{port}"


class Ozonide(Separate):
    """`gateways` names the gateways to start: `hdfs`, which listens on `address`, and `httpfs`, which listens on `web`.

    If `embedded` is set, no `hdfs` gateway starts, and `address` is the NameNode port of the OM leader."""

    def __init__(
        self, binary: pathlib.Path, root: pathlib.Path, settings: dict[str, object], gateways: list[str], oms: int = 1, embedded: bool = False
    ) -> None:
        port = free_ports(3)
        self.gateways, self.address, self.web = gateways, f"{HOST}:{port}", f"{HOST}:{port + 1}"
        own = HSYNC | {
            "ozonide.hdfs.root": BUCKET,
            "ozonide.hdfs.address": self.address,
            "ozonide.hdfs.data-address": f"{HOST}:{port + 2}",
            "ozonide.hdfs.http.enabled": "false",
            "ozonide.httpfs.http-address": self.web,
        }
        super().__init__(binary, root, own | settings, oms=oms)
        self.namenodes = self.embed_hdfs() if embedded else {}

    def ozone(self, *words: str) -> str:
        command = [self.binary, *self.config("client"), *words]
        return subprocess.run(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True, check=True).stdout

    def leader(self) -> str:
        if len(self.oms) == 1:
            return self.oms[0]
        return next(line.split()[0] for line in self.ozone("admin", "om", "roles").splitlines() if "LEADER" in line)

    def enforce_permissions(self) -> None:
        self.ozone("sh", "bucket", "permissions", "enable", BUCKET)

    def start(self) -> None:
        super().start()
        self.ozone("admin", "safemode", "wait", "-t", str(START_SECONDS_MAX))
        self.wait_for("a pipeline", lambda: "THREE" in self.ozone("admin", "pipeline", "list", "--state", "OPEN"), interval=0.5)
        self.ozone("sh", "volume", "create", VOLUME)
        self.ozone("sh", "bucket", "create", BUCKET, "--layout", "FILE_SYSTEM_OPTIMIZED", "--type", "RATIS", "--replication", "THREE")
        if self.namenodes:
            self.address = self.namenodes[self.leader()]
        for name in [name for name in self.gateways if name != "hdfs" or not self.namenodes]:
            address = self.address if name == "hdfs" else self.web
            self.wait_for(name, lambda address=address: listens(address), self.spawn(name, *self.config("client"), name))
