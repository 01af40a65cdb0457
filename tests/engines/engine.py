"""What the engines' scripts share: their jars, a cluster that stands in for HDFS, and the command line."""

import argparse
import getpass
import hashlib
import json
import os
import pathlib
import random
import re
import shutil
import subprocess
import tempfile
import time
import urllib.error
import urllib.parse
import urllib.request
from collections.abc import Callable, Mapping
from xml.sax.saxutils import escape

from tests.harness import hadoop_jars
from tests.harness.cluster import START_SECONDS_MAX, Cluster, Local, Separate
from tests.harness.ports import HOST, free_ports, listens
from tests.harness.prerequisites import UNAVAILABLE
from tests.harness.process import end_on_sigterm

HERE = pathlib.Path(__file__).resolve().parent


SECONDS_MAX = 1200
ROOT_VOLUME, ROOT_BUCKET = "/hdfs", "/hdfs/prod"
# The engines run as USER, who is no superuser.
ADMINISTRATOR, USER = getpass.getuser(), "analyst"
HOME = f"/user/{USER}"
SETTINGS = {
    "ozone.administrators": ADMINISTRATOR,
    "hadoop.user.group.static.mapping.overrides": f"{USER}=users",
    # Hive connects as a proxy for HADOOP_USER_NAME even if that is its own user, which a NameNode must allow too.
    f"hadoop.proxyuser.{USER}.users": USER,
    f"hadoop.proxyuser.{USER}.hosts": "*",
    "ozonide.hdfs.root": ROOT_BUCKET,
    "ozonide.hdfs.block-size": "1MB",
}
OPENED_PACKAGES = "java.io java.lang java.lang.invoke java.lang.reflect java.net java.nio java.util java.util.concurrent"
OPENED_PACKAGES += " java.util.concurrent.atomic java.util.regex jdk.internal.misc jdk.internal.ref sun.nio.ch sun.util.calendar"
# The runs are too short for the optimizing compiler to pay off.
JAVA = ["java", "-Xmx2g", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Djava.net.preferIPv4Stack=true"]
JAVA += [f"--add-opens=java.base/{package}=ALL-UNNAMED" for package in OPENED_PACKAGES.split()]
LOG4J = """log4j.rootLogger=INFO,err
log4j.appender.err=org.apache.log4j.ConsoleAppender
log4j.appender.err.target=System.err
log4j.appender.err.layout=org.apache.log4j.PatternLayout
log4j.appender.err.layout.ConversionPattern=%d %p %c{1}: %m%n
"""
LOG4J2 = """rootLogger=INFO,err
appender.err.type=Console
appender.err.name=err
appender.err.target=SYSTEM_ERR
appender.err.layout.type=PatternLayout
appender.err.layout.pattern=%d %p %c{1}: %m%n
"""


def class_path(profile: str) -> str | None:
    """The jars of a profile of pom.xml, resolved once; None if they cannot be downloaded."""
    pom = HERE / "pom.xml"
    known = hadoop_jars.CACHE / f"{profile}-{hashlib.sha256(pom.read_bytes()).hexdigest()[:16]}"
    known.parent.mkdir(parents=True, exist_ok=True)
    command = ["mvn", "-q", "-B", "-f", str(pom), f"-P{profile}", "dependency:build-classpath", f"-Dmdep.outputFile={known}"]
    if not known.exists() and (not shutil.which("mvn") or subprocess.run(command, stdin=subprocess.DEVNULL, check=False).returncode):
        return None
    return known.read_text().strip()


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
        (self.classes / "log4j.properties").write_text(LOG4J)
        (self.classes / "log4j2.properties").write_text(LOG4J2)
        self.resume()
        self.ozone("sh", "volume", "create", ROOT_VOLUME)
        self.ozone("sh", "bucket", "create", ROOT_BUCKET, "--layout", "FILE_SYSTEM_OPTIMIZED")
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

    def start_gateway(self, name: str, address: str, settings: Mapping[str, object]) -> None:
        """`name` is also the command."""
        if not self.is_running(name):
            gateway = self.spawn(name, "--config", str(self.conf), *(f"-D{key}={value}" for key, value in settings.items()), name)
            self.wait_for(name, lambda: listens(address), gateway)

    def enforce_permissions(self) -> None:
        self.ozone("sh", "bucket", "permissions", "enable", ROOT_BUCKET)
        try:
            self.webhdfs("PUT", "/denied", "MKDIRS", user=USER)
        except RuntimeError as error:
            if "AccessControlException" not in str(error):
                raise
        else:
            raise RuntimeError(f"permissions are not enforced: {USER} may write to /")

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
        rows = "".join(f"<property><name>{key}</name><value>{escape(str(value))}</value></property>\n" for key, value in settings.items())
        (self.classes / name).write_text(f"<configuration>\n{rows}</configuration>\n")

    def run(self, name: str, *command: str) -> str:
        """Returns the standard output, and appends the rest to NAME.log."""
        with (self.root / f"{name}.log").open("ab") as log:
            done = subprocess.run(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=log, cwd=self.root, timeout=SECONDS_MAX)
        if done.returncode:
            raise RuntimeError(f"{name} failed with {done.returncode}:\n{(self.root / f'{name}.log').read_text(errors='replace')[-3000:]}")
        return done.stdout.decode()

    def ozone(self, *words: str) -> str:
        return self.run("ozone", self.binary, "--config", str(self.conf), *words)

    def ofs(self, path: str) -> str:
        """The URI over ofs:// of a path of hdfs://."""
        return f"ofs://{self.om}{ROOT_BUCKET}{path}"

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
        second = f"{HOST}:{self.second_port}"
        own = {"address": second, "data-address": f"{HOST}:{self.second_port + 1}", "http.enabled": "false"}
        self.start_gateway("hdfs", second, self.settings | {f"ozonide.hdfs.{key}": value for key, value in own.items()})
        return [self.first, second]

    def start_local(self) -> None:
        log = self.root / "local.log"
        earlier = log.stat().st_size if log.exists() else 0
        self.start()

        def addresses() -> list[str]:
            return re.findall(r"\b(?:web)?hdfs://([\d.]+:\d+)", log.read_bytes()[earlier:].decode())

        self.wait_for("the banner", lambda: len(addresses()) > 1, self.processes["local"])
        self.first, self.web = addresses()[:2]


class Embedded(Site, Separate):
    """Three OMs and the datanodes serve hdfs://, and `ozone httpfs` the script's own calls."""

    def __init__(self, binary: pathlib.Path, work: pathlib.Path) -> None:
        super().__init__(binary, work, SETTINGS | {"ozone.fs.hsync.enabled": "true", "ozone.hbase.enhancements.allowed": "true"}, oms=3)
        self.namenodes, self.web = self.embed_hdfs(), f"{HOST}:{free_ports(1)}"

    def servers(self) -> list[str]:
        return [*self.scms, *self.oms, *self.datanodes, "httpfs"]

    def serve(self) -> list[str]:
        if not self.is_running(self.scms[0]):
            self.start()
            self.ozone("admin", "safemode", "wait", "-t", str(START_SECONDS_MAX))
        self.start_gateway("httpfs", self.web, {"ozonide.httpfs.http-address": self.web})
        return list(self.namenodes.values())


def main(profile: str, description: str | None, test: Callable[[Site, random.Random], None], needs_failover: bool = False) -> int:
    epilog = "Needs a JDK 17 and Maven. Exit code: 0 passed, 1 failed, 69 the engine could not be downloaded."
    parser = argparse.ArgumentParser(description=description, epilog=epilog, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--ozone", type=pathlib.Path, help="the binary under test (default: the release build)")
    parser.add_argument("--seed", type=int, default=random.randrange(2**32), help="of the rows (default: random)")
    parser.add_argument("--embedded", action="store_true", help="use the gateways inside the OMs and datanodes")
    parser.add_argument("--download", action="store_true", help="only download the engine")
    parser.add_argument("--keep", action="store_true", help="keep data and logs after a pass too")
    options = parser.parse_args()
    if (jars := class_path(profile)) is None:
        print(f"SKIPPED: failed to download {profile}")
        return UNAVAILABLE
    if options.download:
        return 0
    print(f"seed {options.seed}", flush=True)
    target = pathlib.Path(os.environ.get("CARGO_TARGET_DIR", HERE.parents[1] / "target"))
    work, began = pathlib.Path(tempfile.mkdtemp(prefix=f"ozonide-{profile}-")), time.monotonic()
    binary = (options.ozone or target / "release" / "ozone").resolve()
    site = Embedded(binary, work) if options.embedded else Standalone(binary, work, needs_failover)
    end_on_sigterm()
    try:
        site.set_up(jars)
        test(site, random.Random(options.seed))
    except (RuntimeError, subprocess.TimeoutExpired) as error:
        print(f"FAILED: {str(error)[-4000:]}\ndata and logs: {work}")
        return 1
    finally:
        site.kill()
    print(f"passed in {time.monotonic() - began:.0f} s")
    if options.keep:
        print(f"data and logs: {work}")
    else:
        shutil.rmtree(work)
    return 0
