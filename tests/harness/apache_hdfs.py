"""A cluster of Apache HDFS with a JVM for each daemon, and Hadoop's client without any Ozone jar."""

import getpass
import json
import pathlib
import subprocess
import urllib.request
from collections.abc import Mapping

from tests.harness import hadoop_jars
from tests.harness.clients import JAVA_SOURCES
from tests.harness.cluster import DATANODES, START_SECONDS_MAX, Cluster
from tests.harness.configuration import write_site
from tests.harness.ports import HOST, free_ports, listens
from tests.harness.prerequisites import Unavailable

DAEMONS_POM = JAVA_SOURCES / "hdfs-daemons.xml"
GROUPS = f"alice=staff,hr;bob=staff,eng;carol=eng,hr;admin=supergroup;{getpass.getuser()}="
USERS: dict[str, object] = {"hadoop.user.group.static.mapping.overrides": GROUPS}


SECONDS_MAX = 900
SERVER = "org.apache.hadoop.hdfs.server"
# WebHDFS needs the first option on Java 17. The second keeps the compiler threads alive, and with them their CPU time in /proc.
SERVER_OPTIONS = "--add-opens=java.base/java.lang=ALL-UNNAMED -XX:-UseDynamicNumberOfCompilerThreads"
SHORT_LIVED = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]
LOG = """\
log4j.rootLogger={level},err
log4j.appender.err=org.apache.log4j.ConsoleAppender
log4j.appender.err.target=System.err
log4j.appender.err.layout=org.apache.log4j.PatternLayout
log4j.appender.err.layout.ConversionPattern=%d %p %c: %m%n
"""
# A distribution of Hadoop logs at INFO, and has the audit log off.
SERVER_LOG = LOG.format(level="INFO") + f"log4j.logger.{SERVER}.namenode.FSNamesystem.audit=WARN\n"


def resolved(pom: pathlib.Path, profile: str = "") -> list[str]:
    if (jars := hadoop_jars.class_path(pom, profile)) is None:
        raise Unavailable(f"failed to download the jars of {profile or 'Hadoop'}")
    return jars.split(":")


def defined(properties: Mapping[str, object]) -> list[str]:
    return [f"-D{key}={value}" for key, value in properties.items()]


def write_hadoop_site(conf: pathlib.Path, name: str, settings: Mapping[str, object]) -> None:
    write_site(conf, settings)
    (conf / "ozone-site.xml").rename(conf / name)


class Client:
    """Hadoop's client. Its jobs run in its own JVM."""

    def __init__(self, root: pathlib.Path, default: str, settings: dict[str, object] | None = None) -> None:
        self.root = root
        self.jars = ":".join(jar for jar in resolved(hadoop_jars.CLIENT_POM) if "/org/apache/ozone/" not in jar)
        write_hadoop_site(root, "core-site.xml", {"fs.defaultFS": default, "hadoop.tmp.dir": root / "tmp"} | (settings or {}))
        local = {"mapreduce.jobtracker.staging.root.dir": root / "staging", "mapreduce.client.completion.pollinterval": 100}
        write_hadoop_site(root, "mapred-site.xml", local)
        (root / "log4j.properties").write_text(LOG.format(level="WARN"))

    def add_ozone_jars(self) -> None:
        self.jars = ":".join(resolved(hadoop_jars.CLIENT_POM))

    def compile(self, *sources: pathlib.Path) -> None:
        javac = ["javac", *(f"-J{option}" for option in SHORT_LIVED), "-nowarn", "-proc:none"]
        subprocess.run([*javac, "-d", self.root, "-cp", f"{self.root}:{self.jars}", *sources], timeout=SECONDS_MAX, check=True)

    def command(self, *words: object) -> list[str]:
        return ["java", "-Xmx1g", *SHORT_LIVED, "-cp", f"{self.root}:{self.jars}", *map(str, words)]

    def attempt(
        self, *words: object, given: str = "", env: Mapping[str, str] | None = None, seconds: int = SECONDS_MAX
    ) -> subprocess.CompletedProcess[str]:
        return subprocess.run(self.command(*words), cwd=self.root, env=env, input=given, capture_output=True, text=True, timeout=seconds, check=False)

    def run(self, *words: object, env: Mapping[str, str] | None = None, seconds: int | None = SECONDS_MAX) -> str:
        """Returns the output of a program that must succeed. While it runs, `client.out` and `client.log` show its progress."""
        output, log = self.root / "client.out", self.root / "client.log"
        with output.open("w") as out, log.open("w") as err:
            done = subprocess.run(self.command(*words), cwd=self.root, env=env, stdin=subprocess.DEVNULL, stdout=out, stderr=err, timeout=seconds)
        printed = output.read_text(errors="replace")
        assert done.returncode == 0, f"{printed}\nThe end of {log}:\n{log.read_text(errors='replace')[-3000:]}"
        return printed


class Hdfs(Cluster):
    """A NameNode and DataNodes with default settings, except for addresses, directories and `settings`."""

    def __init__(self, root: pathlib.Path, settings: dict[str, object], datanodes: int = DATANODES) -> None:
        super().__init__("java", root, {})
        self.skip_fsck("this is not Ozone")
        jars = ":".join(resolved(DAEMONS_POM))
        self.datanodes = [f"dn{i}" for i in range(1, datanodes + 1)]
        addresses = (f"{HOST}:{port}" for port in range(free_ports(2 + 3 * datanodes), 65536))
        self.address, self.web = next(addresses), next(addresses)
        common = {"dfs.namenode.http-address": self.web, "dfs.datanode.hostname": HOST} | settings
        for name in ["namenode", *self.datanodes]:
            conf, data = root / "conf" / name, root / "data" / name
            own = {f"dfs.datanode.{port}": next(addresses) for port in ("address", "ipc.address", "http.address") if name != "namenode"}
            write_hadoop_site(conf, "core-site.xml", {"fs.defaultFS": f"hdfs://{self.address}", "hadoop.tmp.dir": data})
            write_hadoop_site(conf, "hdfs-site.xml", common | own)
            (conf / "log4j.properties").write_text(SERVER_LOG)
            (conf / "options").write_text(f'{SERVER_OPTIONS} -cp "{conf}:{jars}"')

    def words(self, name: str) -> list[str]:
        main = "namenode.NameNode" if name == "namenode" else "datanode.DataNode"
        return [f"@{self.root / 'conf' / name / 'options'}", f"{SERVER}.{main}"]

    def live_datanodes(self) -> int:
        direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with direct.open(f"http://{self.web}/jmx?qry=Hadoop:service=NameNode,name=FSNamesystemState", timeout=60) as response:
            return sum(bean["NumLiveDataNodes"] for bean in json.load(response)["beans"])

    def start(self) -> None:
        formatting = self.spawn("namenode", *self.words("namenode"), "-format", "-nonInteractive")
        if formatting.child.wait(START_SECONDS_MAX):
            raise RuntimeError(f"failed to format the NameNode:\n{formatting.log.read_text()[-3000:]}")
        namenode = self.spawn("namenode", *self.words("namenode"))
        self.wait_for("the NameNode", lambda: listens(self.address), namenode)
        for name in self.datanodes:
            self.spawn(name, *self.words(name))
        self.wait_for("the DataNodes", lambda: self.live_datanodes() == len(self.datanodes), *self.processes.values(), interval=1)
