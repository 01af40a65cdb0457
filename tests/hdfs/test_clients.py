"""HDFS clients, unmodified, against the gateways of `ozone local run`."""

import filecmp
import getpass
import os
import pathlib
import re
import subprocess
from collections.abc import Callable

import pytest

from tests.harness import hadoop_jars, junit
from tests.harness.apache_hdfs import SECONDS_MAX, Client
from tests.harness.cluster import Local
from tests.harness.clusters import Clusters
from tests.harness.ozonide_hdfs import start_gateway
from tests.harness.prerequisites import Unavailable, require_programs
from tests.harness.process import Process

HERE = pathlib.Path(__file__).resolve().parent
GO_CLIENT = "github.com/colinmarc/hdfs/v2/cmd/hdfs@v2.4.0"
SETTINGS = {
    "ozonide.hdfs.block-size": "4MB",
    "ozone.acl.enabled": "true",
    "ozone.administrators": getpass.getuser(),
    "ozone.acl.authorizer.class": "org.apache.hadoop.ozone.security.acl.OzoneNativeAuthorizer",
    "ozone.test.authorization.enabled": "true",
}
# These contract tests may fail, because Hadoop's WebHDFS client does not check a seek.
MAY_FAIL = {"hdfs": [], "webhdfs": ["Seek.testNegativeSeek", "Seek.testSeekReadClosedFile", "Seek.testSeekPastEndOfFileThenReseekAndRead"]}


class Gateways(Local):
    """A local cluster with enough datanodes for erasure coding. After `start`, `hdfs`, `webhdfs` and `s3` are the URIs of its gateways."""

    def start(self) -> None:
        super().start()
        self.wait_for("the banner", lambda: "webhdfs://" in self.log("local"), self.processes["local"])
        self.hdfs, self.webhdfs = re.findall(r"\b(?:web)?hdfs://[\d.:]+", self.log("local"))
        self.s3 = re.findall(r"S3 +(http://[\d.:]+)", self.log("local"))[0]

    def spawn(self, name: str, *words: str) -> Process:
        return super().spawn(name, *words, *(["--datanodes", "5"] if name == "local" else []))


@pytest.fixture(scope="module")
def cluster(module_clusters: Clusters) -> Gateways:
    cluster = module_clusters.start(Gateways(module_clusters.binary, module_clusters.root, SETTINGS))
    cluster.admin.run("sh", "volume", "create", "vol1")
    for bucket, layout in (("vol1/fso", "FILE_SYSTEM_OPTIMIZED"), ("vol1/leg", "LEGACY"), ("s3v/files", "FILE_SYSTEM_OPTIMIZED")):
        cluster.admin.run("sh", "bucket", "create", bucket, "--layout", layout)
    cluster.admin.run("sh", "bucket", "create", "vol1/coded", "--type", "EC", "--replication", "rs-3-2-1024k")
    return cluster


@pytest.fixture
def go_client() -> pathlib.Path:
    program = hadoop_jars.CACHE / "go" / "hdfs"
    if not program.exists():
        require_programs("go")
        if subprocess.call(["go", "install", GO_CLIENT], env=os.environ | {"GOBIN": str(program.parent), "CGO_ENABLED": "0"}, timeout=SECONDS_MAX):
            raise Unavailable(f"failed to install {GO_CLIENT}")
    return program


@pytest.mark.parametrize("scheme", MAY_FAIL)
def test_contract_tests_pass(cluster: Gateways, client: Client, scheme: str, note: Callable[[str], None]) -> None:
    client.compile(junit.CONTRACTS)
    results = junit.run(client, {"contract.uri": getattr(cluster, scheme), "contract.directory": f"/vol1/fso/{scheme}"})
    note(junit.check(results, junit.CONTRACT_TESTS, MAY_FAIL[scheme]))


def test_behaviours_that_engines_rely_on_hold(cluster: Gateways, client: Client, note: Callable[[str], None]) -> None:
    properties: dict[str, object] = {"hdfs": cluster.hdfs, "webhdfs": cluster.webhdfs, "ofs": f"ofs://{cluster.om}/"}
    properties |= {name: f"hdfs://{start_gateway(cluster, name, {'ozonide.hdfs.root': '/vol1/fso'})}" for name in ("second", "third")}
    properties |= {"second.pid": cluster.processes["second"].child.pid, "ozone": cluster.binary, "ozone.conf": cluster.conf}
    client.add_ozone_jars()
    note(junit.check_class(client, HERE / "Behaviours.java", properties))
    cluster.crash("second")


@pytest.mark.parametrize("name", ["hdfs-native", "hdfs", "fsspec"])
def test_a_python_client_writes_lists_and_reads(cluster: Gateways, python: pathlib.Path, name: str) -> None:
    command = [str(python), "-B", str(HERE / "other_clients.py"), name, cluster.hdfs, cluster.webhdfs.split("/")[-1], cluster.s3]
    subprocess.run(command, env={"no_proxy": "*"}, timeout=SECONDS_MAX, check=True)


def test_the_go_client_writes_renames_lists_and_reads(cluster: Gateways, go_client: pathlib.Path) -> None:
    def hdfs(*words: pathlib.Path | str) -> str:
        environment = {"HADOOP_NAMENODE": cluster.hdfs.split("/")[-1], "HADOOP_USER_NAME": getpass.getuser()}
        return subprocess.check_output([go_client, *words], env=environment, text=True, timeout=SECONDS_MAX)

    sent, received, key = (cluster.root / f"go-{name}" for name in ("sent", "received", "key"))
    sent.write_bytes(os.urandom(9 * 2**20 + 5))
    hdfs("mkdir", "-p", "/vol1/fso/go")
    hdfs("put", sent, "/vol1/fso/go/first")
    hdfs("mv", "/vol1/fso/go/first", "/vol1/fso/go/file")
    hdfs("get", "/vol1/fso/go/file", received)
    cluster.admin.run("sh", "key", "get", "vol1/fso/go/file", key)
    assert hdfs("ls", "/vol1/fso/go").split() == ["file"]
    assert filecmp.cmp(sent, received, shallow=False) and filecmp.cmp(sent, key, shallow=False)


@pytest.mark.usefixtures("go_client")
def test_the_go_client_reaches_the_end_of_every_file_with_small_reads(cluster: Gateways) -> None:
    command = ["go", "run", ".", cluster.hdfs.split("/")[-1], getpass.getuser(), "/vol1/fso"]
    subprocess.run(command, cwd=HERE / "go", env=os.environ | {"CGO_ENABLED": "0"}, timeout=SECONDS_MAX, check=True)
