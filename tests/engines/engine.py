"""What the engines' tests share: a cluster that stands in for HDFS, and an engine's configuration."""

import getpass
import json
import pathlib
import re
import subprocess
import urllib.error
import urllib.parse
import urllib.request
from collections.abc import Mapping

import pytest

from tests.harness.apache_hdfs import LOG, SHORT_LIVED, resolved, write_hadoop_site
from tests.harness.cluster import START_SECONDS_MAX, Cluster, Local, Separate
from tests.harness.clusters import Clusters
from tests.harness.ozonide_hdfs import BUCKET, HSYNC, VOLUME, start_gateway
from tests.harness.ports import HOST, free_ports, listens

HERE = pathlib.Path(__file__).resolve().parent
SECONDS_MAX = 1200
# The engines run as USER, who is no superuser.
ADMINISTRATOR, USER = getpass.getuser(), "analyst"
HOME = f"/user/{USER}"
SETTINGS = {
    "ozone.administrators": ADMINISTRATOR,
    "hadoop.user.group.static.mapping.overrides": f"{USER}=users",
    # Hive connects as a proxy for HADOOP_USER_NAME even if that is its own user, which a NameNode must allow too.
    f"hadoop.proxyuser.{USER}.users": USER,
    f"hadoop.proxyuser.{USER}.hosts": "*",
    "ozonide.hdfs.root": BUCKET,
    "ozonide.hdfs.block-size": "1MB",
}
OPENED_PACKAGES = "java.io java.lang java.lang.invoke java.lang.reflect java.net java.nio java.util java.util.concurrent"
OPENED_PACKAGES += " java.util.concurrent.atomic java.util.regex jdk.internal.misc jdk.internal.ref sun.nio.ch sun.util.calendar"
# The runs are too short for the optimizing compiler to pay off.
JAVA = ["java", "-Xmx2g", *SHORT_LIVED, "-Djava.net.preferIPv4Stack=true"]
JAVA += [f"--add-opens=java.base/{package}=ALL-UNNAMED" for package in OPENED_PACKAGES.split()]
LOG4J2 = """rootLogger=INFO,err
appender.err.type=Console
appender.err.name=err
appender.err.target=SYSTEM_ERR
appender.err.layout.type=PatternLayout
appender.err.layout.pattern=%d %p %c{1}: %m%n
"""


class Site(Cluster):
    """A cluster with one bucket as the root of hdfs://, and an engine's configuration that names it as the default file system."""

    uri: str
    web: str

    def serve(self) -> list[str]:
        """Starts the daemons that are not running. Returns the NameNode addresses."""
        raise NotImplementedError

    def servers(self) -> list[str]:
        """The names of Ozonide's processes."""
        raise NotImplementedError

    def set_up(self, jars: str) -> None:
        self.classes = self.root / "classes"
        self.classes.mkdir()
        self.class_path = f"{self.classes}:{jars}"
        (self.classes / "log4j.properties").write_text(LOG.format(level="INFO"))
        (self.classes / "log4j2.properties").write_text(LOG4J2)
        self.resume()
        self.admin.run("sh", "volume", "create", VOLUME)
        self.admin.run("sh", "bucket", "create", BUCKET, "--layout", "FILE_SYSTEM_OPTIMIZED")
        self.enforce_permissions()
        self.give(HOME)
        self.webhdfs("PUT", "/tmp", "MKDIRS")
        self.webhdfs("PUT", "/tmp", "SETPERMISSION", permission="1777")

    def resume(self) -> None:
        """Several NameNodes are listed as those of hdfs://prod."""
        namenodes = {f"nn{number}": address for number, address in enumerate(self.serve())}
        self.uri = "hdfs://prod" if len(namenodes) > 1 else f"hdfs://{namenodes['nn0']}"
        self.write_xml("core-site.xml", {"fs.defaultFS": self.uri, "hadoop.tmp.dir": self.root / "tmp"})
        nameservice = {f"dfs.namenode.rpc-address.prod.{name}": address for name, address in namenodes.items()} | {
            "dfs.nameservices": "prod",
            "dfs.ha.namenodes.prod": ",".join(namenodes),
            "dfs.client.failover.proxy.provider.prod": "org.apache.hadoop.hdfs.server.namenode.ha.ConfiguredFailoverProxyProvider",
            "dfs.client.failover.random.order": "true",
        }
        self.write_xml("hdfs-site.xml", nameservice if len(namenodes) > 1 else {})

    def is_running(self, name: str) -> bool:
        return name in self.processes and self.processes[name].alive()

    def enforce_permissions(self) -> None:
        self.admin.run("sh", "bucket", "permissions", "enable", BUCKET)
        with pytest.raises(RuntimeError, match="AccessControlException"):
            self.webhdfs("PUT", "/denied", "MKDIRS", user=USER)

    def webhdfs(self, method: str, path: str, operation: str, user: str = ADMINISTRATOR, **parameters: str) -> str:
        query = urllib.parse.urlencode({"op": operation, "user.name": user} | parameters)
        request = urllib.request.Request(f"http://{self.web}/webhdfs/v1{path}?{query}", method=method)
        try:
            with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=SECONDS_MAX) as response:
                return str(response.read().decode())
        except urllib.error.HTTPError as error:
            raise RuntimeError(f"{operation} of {path} failed: {error.read().decode()}") from None

    def give(self, *directories: str, mode: str = "755") -> None:
        """The administrator creates directories, and makes USER their owner."""
        for directory in directories:
            self.webhdfs("PUT", directory, "MKDIRS", permission=mode)
            self.webhdfs("PUT", directory, "SETOWNER", owner=USER, group="users")

    def owners(self, directory: str) -> dict[str, str]:
        """The owner of each entry, by its name."""
        entries = json.loads(self.webhdfs("GET", directory, "LISTSTATUS"))["FileStatuses"]["FileStatus"]
        return {entry["pathSuffix"]: entry["owner"] for entry in entries}

    def write_xml(self, name: str, settings: Mapping[str, object]) -> None:
        """Puts a site file on the engine's class path."""
        write_hadoop_site(self.classes, name, settings)

    def run(self, name: str, *command: str) -> str:
        """Returns the standard output, and appends the rest to NAME.log."""
        with (self.root / f"{name}.log").open("ab") as log:
            done = subprocess.run(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=log, cwd=self.root, timeout=SECONDS_MAX)
        if done.returncode:
            raise RuntimeError(f"{name} failed with {done.returncode}:\n{(self.root / f'{name}.log').read_text(errors='replace')[-3000:]}")
        return done.stdout.decode()

    def ofs(self, path: str) -> str:
        """The URI over ofs:// of a path of hdfs://."""
        return f"ofs://{self.om}{BUCKET}{path}"

    def compile(self, name: str) -> None:
        self.run("javac", "javac", "-J-XX:TieredStopAtLevel=1", "-proc:none", "-d", str(self.classes), "-cp", self.class_path, str(HERE / name))

    def java(self, *words: str, user: str = USER) -> list[str]:
        login = ["env", f"USER={user}", f"HADOOP_USER_NAME={user}"]
        return [*login, *JAVA, f"-Duser.name={user}", f"-Djava.io.tmpdir={self.root}", "-cp", self.class_path, *words]


class Standalone(Site, Local):
    """`ozone local run`, optionally with a second HDFS gateway."""

    def __init__(self, binary: pathlib.Path, work: pathlib.Path, has_second_gateway: bool) -> None:
        super().__init__(binary, work, SETTINGS)
        self.second_port = free_ports(2) if has_second_gateway else None

    def servers(self) -> list[str]:
        return ["local", "hdfs"] if self.second_port else ["local"]

    def serve(self) -> list[str]:
        if not self.is_running("local"):
            self.start_local()
        if not self.second_port:
            return [self.first]
        if not self.is_running("hdfs"):
            start_gateway(self, "hdfs", self.settings, self.second_port)
        return [self.first, f"{HOST}:{self.second_port}"]

    def start_local(self) -> None:
        log = self.root / "local.log"
        earlier = log.stat().st_size if log.exists() else 0
        self.start()

        def addresses() -> list[str]:
            return re.findall(r"\b(?:web)?hdfs://([\d.]+:\d+)", log.read_bytes()[earlier:].decode())

        self.wait_for("the banner", lambda: len(addresses()) > 1, self.processes["local"])
        self.first, self.web = addresses()[:2]


class Embedded(Site, Separate):
    """Three OMs and the datanodes serve hdfs://, and `ozone httpfs` the test's own calls."""

    def __init__(self, binary: pathlib.Path, work: pathlib.Path) -> None:
        super().__init__(binary, work, HSYNC | SETTINGS, oms=3)
        self.namenodes, self.web = self.embed_hdfs(), f"{HOST}:{free_ports(1)}"

    def servers(self) -> list[str]:
        return [*self.scms, *self.oms, *self.datanodes, "httpfs"]

    def serve(self) -> list[str]:
        if not self.is_running(self.scms[0]):
            self.start()
            self.admin.run("admin", "safemode", "wait", "-t", START_SECONDS_MAX)
            gateway = self.spawn("httpfs", *self.config("client"), f"-Dozonide.httpfs.http-address={self.web}", "httpfs")
            self.wait_for("httpfs", lambda: listens(self.web), gateway)
        return list(self.namenodes.values())


def start(clusters: Clusters, layout: str, profile: str, needs_failover: bool = False) -> Site:
    """`profile` names the engine's jars in pom.xml."""
    jars = ":".join(resolved(HERE / "pom.xml", profile))
    site = Embedded(clusters.binary, clusters.root) if layout == "embedded" else Standalone(clusters.binary, clusters.root, needs_failover)
    clusters.add(site).set_up(jars)
    return site
