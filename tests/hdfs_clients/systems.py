"""Apache HDFS and the layouts of Ozonide, each with the configuration of its clients."""

import dataclasses
import functools
import getpass
import json
import os
import pathlib
import subprocess
from collections.abc import Callable
from typing import NamedTuple
from xml.etree import ElementTree

from tests.harness.apache_hdfs import SHORT_LIVED, USERS, Client, Hdfs, write_hadoop_site
from tests.harness.cluster import Cluster
from tests.harness.clusters import Clusters
from tests.harness.configuration import read_site
from tests.harness.ozonide_hdfs import Ozonide, start_gateway
from tests.harness.ports import listens
from tests.hdfs_clients.programs import NEW_GO, Programs

# The suite of hdfs-native expects a trash.
TRASH: dict[str, object] = {"fs.trash.interval": 60}
# With four datanodes, a pipeline of three can replace a failed member.
DATANODES = 4
CHORE_SECONDS_MAX = 120


class Outcome(NamedTuple):
    verdict: str
    detail: str = ""


Outcomes = dict[str, Outcome]


@dataclasses.dataclass
class System:
    """`namenodes` and `web` are where clients begin, and `ports` names the daemon behind each port that serves file data."""

    cluster: Cluster
    programs: Programs
    namenodes: list[str]
    web: str
    ports: dict[int, str]

    @functools.cached_property
    def hadoop(self) -> Client:
        return Client(self.cluster.root / "client", f"hdfs://{self.namenodes[0]}", TRASH)

    @functools.cached_property
    def environment(self) -> dict[str, str]:
        """The environment of the clients. Their default file system is the first NameNode, and the nameservice `prod` has all NameNodes."""
        names = {f"nn{number}": address for number, address in enumerate(self.namenodes)}
        nameservice = {f"dfs.namenode.rpc-address.prod.{name}": address for name, address in names.items()} | {
            "dfs.nameservices": "prod",
            "dfs.ha.namenodes.prod": ",".join(names),
            "dfs.client.failover.proxy.provider.prod": "org.apache.hadoop.hdfs.server.namenode.ha.ConfiguredFailoverProxyProvider",
        }
        write_hadoop_site(self.hadoop.root, "hdfs-site.xml", nameservice)
        return {
            "PATH": os.environ["PATH"],
            "HOME": str(self.hadoop.root),
            "TMPDIR": str(self.hadoop.root),
            "PYTHONDONTWRITEBYTECODE": "1",
            "HADOOP_CONF_DIR": str(self.hadoop.root),
            "HADOOP_NAMENODE": self.namenodes[0],
            "HADOOP_USER_NAME": getpass.getuser(),
            "WEBHDFS": self.web,
            "JAVA_HOME": str(self.programs.java_home),
            "CLASSPATH": f"{self.hadoop.root}:{self.hadoop.jars}",
            "ARROW_LIBHDFS_DIR": str(self.programs.libhdfs),
            "LIBHDFS_OPTS": " ".join(SHORT_LIVED),
        }

    def go(self, program: str, *words: object, version: str = NEW_GO) -> None:
        command = [str(word) for word in (self.programs.go[version] / program, *words)]
        done = subprocess.run(command, env=self.environment, capture_output=True, text=True, timeout=CHORE_SECONDS_MAX, check=False)
        assert done.returncode == 0, done.stderr

    def start_again(self, name: str, command: list[str]) -> None:
        process = self.cluster.spawn(name, *command[1:])
        for port in [port for port, daemon in self.ports.items() if daemon == name]:
            self.cluster.wait_for(name, functools.partial(listens, f"{self.cluster.host(name)}:{port}"), process)
        if isinstance(self.cluster, Hdfs):
            self.cluster.wait_for(name, lambda: b"Successfully sent block report" in process.log.read_bytes()[process.log_start :], process)


def port_of(address: str) -> int:
    return int(address.rpartition(":")[2])


class LightHdfs(Hdfs):
    def words(self, name: str) -> list[str]:
        return [*SHORT_LIVED, "-Xmx1g", *super().words(name)]


class FourDatanodes(Ozonide):
    def write_configuration(self) -> None:
        self.datanodes = [f"dn{number}" for number in range(1, DATANODES + 1)]
        super().write_configuration()


def start_hdfs(clusters: Clusters, programs: Programs) -> System:
    settings = USERS | TRASH | {"dfs.namenode.redundancy.considerLoad": "false", "dfs.heartbeat.interval": 1}
    hdfs = clusters.start(LightHdfs(clusters.directory("hdfs"), settings, DATANODES))
    ports = {}
    for name in hdfs.datanodes:
        for entry in ElementTree.parse(hdfs.root / "conf" / name / "hdfs-site.xml").iter("property"):
            if entry.findtext("name") in ("dfs.datanode.address", "dfs.datanode.http.address"):
                ports[port_of(entry.findtext("value", ""))] = name
    return System(hdfs, programs, [hdfs.address], hdfs.web, ports)


def start_ozonide(clusters: Clusters, programs: Programs, layout: str) -> System:
    settings = USERS | TRASH | {"ozone.administrators": getpass.getuser()}
    cluster = FourDatanodes(clusters.binary, clusters.directory(layout), settings, ["hdfs", "httpfs"], embedded=layout == "embedded")
    clusters.start(cluster).enforce_permissions()
    namenodes, ports = [cluster.address], {port_of(cluster.web): "httpfs"}
    for name in cluster.datanodes if layout == "embedded" else ["hdfs"]:
        ports[port_of(read_site(cluster.conf if name == "hdfs" else cluster.root / "conf" / name)["ozonide.hdfs.data-address"])] = name
    if layout == "standalone":
        namenodes.append(start_gateway(cluster, "second"))
        ports[port_of(namenodes[1]) + 1] = "second"
    return System(cluster, programs, namenodes, cluster.web, ports)


class Reference:
    """The outcomes on Apache HDFS, cached in `directory`. HDFS starts only when an outcome is missing there."""

    def __init__(self, clusters: Clusters, programs: Programs, directory: pathlib.Path) -> None:
        self.clusters, self.programs, self.directory = clusters, programs, directory
        directory.mkdir(parents=True, exist_ok=True)

    @functools.cached_property
    def system(self) -> System:
        return start_hdfs(self.clusters, self.programs)

    def outcomes(self, name: str, run: Callable[[System], Outcomes]) -> Outcomes:
        file = self.directory / f"{name}.json"
        if not file.exists():
            file.write_text(json.dumps(run(self.system), indent=1))
        return {test: Outcome(*outcome) for test, outcome in json.loads(file.read_text()).items()}
