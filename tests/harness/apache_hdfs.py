"""A cluster of Apache HDFS with a JVM for each daemon, and Hadoop's client without any Ozone jar."""

import functools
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
MAINS = {
    "namenode": f"{SERVER}.namenode.NameNode",
    "dn": f"{SERVER}.datanode.DataNode",
    "journal": "org.apache.hadoop.hdfs.qjournal.server.JournalNode",
}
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
        self.datanodes = [f"dn{i}" for i in range(1, datanodes + 1)]
        addresses = (f"{HOST}:{port}" for port in range(free_ports(2 + 3 * datanodes), 65536))
        self.address, self.web = next(addresses), next(addresses)
        common = {"dfs.namenode.http-address": self.web, "dfs.datanode.hostname": HOST} | settings
        for name in ["namenode", *self.datanodes]:
            own = {f"dfs.datanode.{port}": next(addresses) for port in ("address", "ipc.address", "http.address") if name != "namenode"}
            self.configure(name, common | own)

    @functools.cached_property
    def jars(self) -> str:
        return ":".join(resolved(DAEMONS_POM))

    def configure(self, name: str, settings: dict[str, object]) -> None:
        conf, data = self.root / "conf" / name, self.root / "data" / name
        write_hadoop_site(conf, "core-site.xml", {"fs.defaultFS": f"hdfs://{self.address}", "hadoop.tmp.dir": data})
        write_hadoop_site(conf, "hdfs-site.xml", settings)
        (conf / "log4j.properties").write_text(SERVER_LOG)
        (conf / "options").write_text(f'{SERVER_OPTIONS} -cp "{conf}:{self.jars}"')

    def words(self, name: str) -> list[str]:
        return [f"@{self.root / 'conf' / name / 'options'}", MAINS[name.rstrip("0123456789")]]

    def live_datanodes(self) -> int:
        direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with direct.open(f"http://{self.web}/jmx?qry=Hadoop:service=NameNode,name=FSNamesystemState", timeout=60) as response:
            return sum(bean["NumLiveDataNodes"] for bean in json.load(response)["beans"])

    def start_namenode(self, name: str, address: str, preparation: str) -> None:
        formatting = self.spawn(name, *self.words(name), preparation, "-nonInteractive")
        if formatting.child.wait(START_SECONDS_MAX):
            raise RuntimeError(f"failed to format the NameNode:\n{formatting.log.read_text()[-3000:]}")
        self.wait_for("the NameNode", lambda: listens(address), self.spawn(name, *self.words(name)))

    def start_namenodes(self) -> None:
        self.start_namenode("namenode", self.address, "-format")

    def start(self) -> None:
        self.start_namenodes()
        for name in self.datanodes:
            self.spawn(name, *self.words(name))
        self.wait_for("the DataNodes", lambda: self.live_datanodes() == len(self.datanodes), *self.processes.values(), interval=1)


class HdfsWithStandby(Hdfs):
    """Adds a standby NameNode and three JournalNodes. The standby follows each edit, so that it could take over at once."""

    JOURNALS = ("journal1", "journal2", "journal3")

    def __init__(self, root: pathlib.Path, settings: dict[str, object]) -> None:
        addresses = (f"{HOST}:{port}" for port in range(free_ports(4 + 2 * len(self.JOURNALS)), 65536))
        active, self.standby, journals = next(addresses), next(addresses), {name: next(addresses) for name in self.JOURNALS}
        web = next(addresses)
        self.common = settings | {
            "dfs.nameservices": "bench",
            "dfs.ha.namenodes.bench": "first,second",
            "dfs.namenode.rpc-address.bench.first": active,
            "dfs.namenode.rpc-address.bench.second": self.standby,
            "dfs.namenode.http-address.bench.first": web,
            "dfs.namenode.http-address.bench.second": next(addresses),
            "dfs.namenode.shared.edits.dir": f"qjournal://{';'.join(journals.values())}/bench",
            # By default the standby would catch up only every two minutes, so most of its work would fall outside the measured jobs.
            "dfs.ha.tail-edits.in-progress": "true",
            "dfs.ha.tail-edits.period": "1s",
        }
        super().__init__(root, self.common)
        self.address, self.web = active, web
        self.configure("namenode", self.common | {"dfs.ha.namenode.id": "first"})
        self.configure("namenode2", self.common | {"dfs.ha.namenode.id": "second"})
        for name, address in journals.items():
            own = {"rpc-address": address, "http-address": next(addresses), "edits.dir": root / "data" / name}
            self.configure(name, self.common | {f"dfs.journalnode.{key}": value for key, value in own.items()})
        self.journal_addresses = list(journals.values())

    def start_namenodes(self) -> None:
        journals = [self.spawn(name, *self.words(name)) for name in self.JOURNALS]
        self.wait_for("the JournalNodes", lambda: all(map(listens, self.journal_addresses)), *journals)
        self.start_namenode("namenode", self.address, "-format")
        self.start_namenode("namenode2", self.standby, "-bootstrapStandby")
        activation = [self.words("namenode")[0], "org.apache.hadoop.hdfs.tools.DFSHAAdmin", "-transitionToActive", "first"]
        subprocess.run(["java", *activation], capture_output=True, timeout=START_SECONDS_MAX, check=True)
