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
import sys
import tempfile
import time
import urllib.error
import urllib.parse
import urllib.request
from collections.abc import Callable, Mapping
from xml.sax.saxutils import escape

HERE = pathlib.Path(__file__).resolve().parent
sys.path[:0] = [str(HERE.parent / "interop"), str(HERE.parent / "contract")]

import cluster  # noqa: E402
import hadoop_jars  # noqa: E402
import suite  # noqa: E402

SECONDS_MAX = 1200
ROOT_VOLUME, ROOT_BUCKET = "/hdfs", "/hdfs/prod"
# The engines run as USER, who is no superuser.
ADMINISTRATOR, USER = getpass.getuser(), "analyst"
HOME = f"/user/{USER}"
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


class Site(cluster.Local):
    """`ozone local run` with one bucket as the root of hdfs://, and an engine's configuration that names it as the default file system."""

    def __init__(self, binary: pathlib.Path, work: pathlib.Path, jars: str) -> None:
        users = {"ozone.administrators": ADMINISTRATOR, "hadoop.user.group.static.mapping.overrides": f"{USER}=users"}
        # Hive connects as a proxy for HADOOP_USER_NAME even if that is its own user, which a NameNode must allow too.
        users |= {f"hadoop.proxyuser.{USER}.users": USER, f"hadoop.proxyuser.{USER}.hosts": "*"}
        super().__init__(binary, work, users | {"ozonide.hdfs.root": ROOT_BUCKET, "ozonide.hdfs.block-size": "1MB"})
        self.classes = work / "classes"
        self.classes.mkdir()
        self.class_path = f"{self.classes}:{jars}"
        (self.classes / "log4j.properties").write_text(LOG4J)
        (self.classes / "log4j2.properties").write_text(LOG4J2)

    def start(self) -> None:
        log = self.root / "local.log"
        earlier = log.stat().st_size if log.exists() else 0
        super().start()

        def addresses() -> list[str]:
            return re.findall(r"\b(?:web)?hdfs://[\d.]+:\d+", log.read_bytes()[earlier:].decode())

        self.wait_for("the banner", lambda: len(addresses()) > 1, self.processes["local"])
        self.uri, self.web = addresses()[0], addresses()[1].removeprefix("webhdfs://")
        self.write_xml("core-site.xml", {"fs.defaultFS": self.uri, "hadoop.tmp.dir": self.root / "tmp"})
        if not earlier:
            self.ozone("sh", "volume", "create", ROOT_VOLUME)
            self.ozone("sh", "bucket", "create", ROOT_BUCKET, "--layout", "FILE_SYSTEM_OPTIMIZED")
            self.enforce_permissions()
            self.give(HOME)
            self.webhdfs("PUT", "/tmp", "MKDIRS")
            self.webhdfs("PUT", "/tmp", "SETPERMISSION", permission="1777")

    def add_gateway(self, port: int) -> None:
        """Starts a second HDFS gateway on this port and the next, and lists both as the NameNodes of hdfs://prod."""
        address = f"{cluster.HOST}:{port}"
        own = {"address": address, "data-address": f"{cluster.HOST}:{port + 1}", "http.enabled": "false"}
        settings = self.settings | {f"ozonide.hdfs.{key}": value for key, value in own.items()}
        gateway = self.spawn("gateway", "--config", str(self.conf), *(f"-D{key}={value}" for key, value in settings.items()), "hdfs")
        self.wait_for("the second gateway", lambda: cluster.listens(address), gateway)
        nameservice = {
            "dfs.nameservices": "prod",
            "dfs.ha.namenodes.prod": "a,b",
            "dfs.namenode.rpc-address.prod.a": self.uri.removeprefix("hdfs://"),
            "dfs.namenode.rpc-address.prod.b": address,
            "dfs.client.failover.proxy.provider.prod": "org.apache.hadoop.hdfs.server.namenode.ha.ConfiguredFailoverProxyProvider",
            "dfs.client.failover.random.order": "true",
        }
        self.write_xml("hdfs-site.xml", nameservice)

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


def main(profile: str, description: str | None, test: Callable[[Site, random.Random], None]) -> int:
    epilog = "Needs a JDK 17 and Maven. Exit code: 0 passed, 1 failed, 69 the engine could not be downloaded."
    parser = argparse.ArgumentParser(description=description, epilog=epilog, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--ozone", type=pathlib.Path, help="the binary under test (default: the release build)")
    parser.add_argument("--seed", type=int, default=random.randrange(2**32), help="of the rows (default: random)")
    parser.add_argument("--download", action="store_true", help="only download the engine")
    parser.add_argument("--keep", action="store_true", help="keep data and logs after a pass too")
    options = parser.parse_args()
    if (jars := class_path(profile)) is None:
        print(f"SKIPPED: failed to download {profile}")
        return suite.UNAVAILABLE
    if options.download:
        return 0
    print(f"seed {options.seed}", flush=True)
    target = pathlib.Path(os.environ.get("CARGO_TARGET_DIR", HERE.parents[1] / "target"))
    work, began = pathlib.Path(tempfile.mkdtemp(prefix=f"ozonide-{profile}-")), time.monotonic()
    site = Site((options.ozone or target / "release" / "ozone").resolve(), work, jars)
    cluster.end_on_sigterm()
    try:
        site.start()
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
