"""Java's OM and Ozonide's take turns on one directory, with Java's SCM, datanodes and client."""

import json
from typing import Any

import pytest

from tests.harness.clusters import Clusters
from tests.harness.ports import listens
from tests.interop.deployment import LITTLE_FREE_SPACE, NO_DELETION, Mixed
from tests.interop.shell import MIB, Shell, connect, connect_as

# The limit is long, because Java daemons start slowly on a busy machine.
READY_SECONDS_MAX = 240
# The tables that a turn leaves rows in.
TABLES = [
    "userTable",
    "volumeTable",
    "bucketTable",
    "keyTable",
    "openKeyTable",
    "fileTable",
    "directoryTable",
    "openFileTable",
    "deletedTable",
    "deletedDirectoryTable",
    "multipartInfoTable",
    "prefixTable",
    "s3SecretTable",
    "transactionInfoTable",
]
LAYOUTS = {"fso": "FILE_SYSTEM_OPTIMIZED", "obs": "OBJECT_STORE", "leg": "LEGACY"}


class Namespace:
    """Changes the volume `vol1`, and knows the content of its keys."""

    def __init__(self, shell: Shell) -> None:
        self.shell = shell
        self.fso = f"ofs://{shell.cluster.om}/vol1/fso"
        self.files = {"small": shell.random_file("small", 6), "large": shell.random_file("large", 9 * MIB)}
        self.keys: dict[str, bytes] = {}

    def create(self) -> None:
        self.shell.retry("sh volume create vol1", READY_SECONDS_MAX)
        for name, layout in LAYOUTS.items():
            self.shell.run(f"sh bucket create vol1/{name} --layout {layout}")
        self.shell.run("sh bucket link vol1/obs vol1/link")
        self.shell.run("sh bucket setquota vol1/obs --space-quota 10GB --namespace-quota 1000")

    def put(self, key: str, file: str, seconds: int = 0) -> None:
        self.shell.retry(f"sh key put {key} {file}", seconds)
        self.keys[key] = self.files[file]

    def write(self, turn: int) -> None:
        for name in LAYOUTS:
            self.put(f"vol1/{name}/{turn}", "large", READY_SECONDS_MAX)
            self.put(f"vol1/{name}/{turn}-gone", "small")
        for directory in (f"tree-{turn}/x/y", f"gone-{turn}/x"):
            self.shell.run(f"fs -mkdir -p {self.fso}/{directory}")
            self.put(f"vol1/fso/{directory}/z", "small")
        self.shell.run(f"sh prefix addacl vol1/obs/prefix-{turn}/ -a user:somebody:rw")

    def rename_and_delete(self, turn: int) -> None:
        self.shell.run(f"fs -mv {self.fso}/tree-{turn} {self.fso}/moved-{turn}")
        self.keys[f"vol1/fso/moved-{turn}/x/y/z"] = self.keys.pop(f"vol1/fso/tree-{turn}/x/y/z")
        self.shell.run(f"fs -rm -r -skipTrash {self.fso}/gone-{turn}")
        del self.keys[f"vol1/fso/gone-{turn}/x/z"]
        for name in LAYOUTS:
            self.shell.run(f"sh key delete vol1/{name}/{turn}-gone")
            del self.keys[f"vol1/{name}/{turn}-gone"]
        self.shell.fail(f"sh key info vol1/fso/gone-{turn}/x/z", "KEY_NOT_FOUND")

    def verify(self) -> None:
        self.shell.retry("sh volume info vol1", READY_SECONDS_MAX)
        for key, content in self.keys.items():
            self.shell.assert_content(key, content)


def start_without_om(clusters: Clusters, datanodes: int) -> Mixed:
    settings = {"hdds.scm.safemode.min.datanode": datanodes, "ozone.replication": 3 if datanodes >= 3 else 1, "ozone.replication.type": "RATIS"}
    cluster = clusters.add(Mixed(clusters.binary, clusters.root, settings | NO_DELETION | LITTLE_FREE_SPACE, datanodes=datanodes))
    cluster.format("scm1", "scm")
    cluster.wait_for("SCM", lambda: listens(cluster.scm_address("scm1")), cluster.start_daemon("scm1"))
    for name in cluster.datanodes:
        cluster.start_daemon(name)
    return cluster


def start_om(cluster: Mixed, is_java: bool) -> None:
    cluster.java = cluster.java | {"om1"} if is_java else cluster.java - {"om1"}
    print(f"starting {cluster.describe('om1')}")
    cluster.format("om1", "om")
    cluster.wait_for("OM", lambda: listens(cluster.om), cluster.start_daemon("om1"))


def scan(tool: Shell, table: str) -> Any:
    """The rows of a table of the stopped OM."""
    return json.loads(tool.run(f"debug ldb --db={tool.cluster.root}/data/om1/om.db scan --cf={table}"))


@pytest.mark.parametrize("first", ["java", "ours"])
def test_each_om_continues_on_the_directory_of_the_other(clusters: Clusters, pytestconfig: pytest.Config, first: str) -> None:
    """Each of four turns reads all keys, completes the uploads of the turn before, renames and deletes its trees, and writes its own."""
    cluster = start_without_om(clusters, pytestconfig.option.swap_datanodes)
    shell, tool = connect(clusters, cluster, "java"), connect_as(clusters, cluster, "java")
    namespace = Namespace(shell)
    for turn in range(1, 5):
        start_om(cluster, is_java=(turn % 2 == 1) == (first == "java"))
        if turn == 1:
            namespace.create()
            namespace.write(0)
        else:
            namespace.verify()
            shell.multipart_uploads("finish", "vol1", str(turn - 1), *LAYOUTS)
        namespace.rename_and_delete(turn - 1)
        namespace.write(turn)
        shell.multipart_uploads("begin", "vol1", str(turn), *LAYOUTS)
        namespace.verify()
        cluster.down("om1")
        assert not [table for table in TABLES if not scan(tool, table)]

    rows = scan(tool, "keyTable")
    start_om(cluster, is_java=True)
    namespace.verify()
    cluster.down("om1")
    assert scan(tool, "keyTable") == rows, "Java's OM has changed rows at its start"
    start_om(cluster, is_java=True)
