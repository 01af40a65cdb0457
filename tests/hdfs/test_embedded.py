"""Three OMs and the datanodes serve hdfs://, without `ozone hdfs`."""

import pathlib
import subprocess
from collections.abc import Callable

import pytest

from tests.harness import junit
from tests.harness.apache_hdfs import SECONDS_MAX, Client
from tests.harness.cluster import SERVICE, START_SECONDS_MAX, Separate
from tests.harness.clusters import Clusters
from tests.harness.configuration import read_site
from tests.harness.ozonide_hdfs import HSYNC
from tests.harness.ports import listens

ROUND_TRIP = """
import hdfs_native, os, sys
client, data = hdfs_native.Client(sys.argv[1]), os.urandom(100_000)
with client.create("/vol/bucket/file") as file:
    file.write(data)
assert client.read("/vol/bucket/file").read() == data
"""


class Embedded(Separate):
    def __init__(self, clusters: Clusters, settings: dict[str, object], datanodes: int) -> None:
        super().__init__(clusters.binary, clusters.root, HSYNC | settings, oms=3, datanodes=datanodes)
        self.namenodes = self.embed_hdfs()

    def start(self) -> None:
        super().start()
        self.admin.run("admin", "safemode", "wait", "-t", START_SECONDS_MAX)


@pytest.fixture
def cluster(clusters: Clusters) -> Embedded:
    cluster = clusters.start(Embedded(clusters, {"ozonide.hdfs.block-size": "1MB"}, datanodes=6))
    cluster.admin.run("sh", "volume", "create", "vol1")
    for bucket, *options in (["fso"], ["leg", "--layout", "LEGACY"], ["coded", "--type", "EC", "--replication", "rs-3-2-1024k"]):
        cluster.admin.run("sh", "bucket", "create", f"vol1/{bucket}", *options)
    return cluster


def test_contract_tests_pass(cluster: Embedded, client: Client, note: Callable[[str], None]) -> None:
    client.compile(junit.CONTRACTS)
    leader = next(line.split()[0] for line in cluster.admin.run("admin", "om", "roles").splitlines() if "LEADER" in line)
    results = junit.run(client, {"contract.uri": f"hdfs://{cluster.namenodes[leader]}", "contract.directory": "/vol1/fso/hdfs"})
    note(junit.check(results, junit.CONTRACT_TESTS))


def test_clients_survive_killed_oms_and_datanodes(cluster: Embedded, client: Client, note: Callable[[str], None]) -> None:
    addresses = cluster.namenodes | {name: read_site(cluster.root / "conf" / name)["ozonide.hdfs.data-address"] for name in cluster.datanodes}
    properties: dict[str, object] = {f"pid.{address}": cluster.processes[name].child.pid for name, address in addresses.items()}
    properties["namenodes"] = ",".join(cluster.namenodes.values())
    note(junit.check_class(client, pathlib.Path(__file__).with_name("Embedded.java"), properties))
    killed = [name for name in cluster.datanodes if not cluster.processes[name].alive()]
    assert len(killed) == 2
    for name in [*cluster.oms, *killed]:
        cluster.crash(name)
        cluster.start_daemon(name)


def test_datanodes_serve_a_leader_that_is_not_in_their_configuration(clusters: Clusters, python: pathlib.Path) -> None:
    cluster = Embedded(clusters, {}, datanodes=3)
    nodes, new = f"ozone.om.nodes.{SERVICE}", cluster.oms.pop()
    for name in [*cluster.oms, *cluster.datanodes]:
        cluster.configure(name, {nodes: ",".join(cluster.oms)})
    clusters.start(cluster)
    for name in cluster.oms:
        cluster.configure(name, {nodes: ",".join([*cluster.oms, new])})
    cluster.format(new, "om")
    joining = cluster.spawn(new, *cluster.config(new), "om", "--bootstrap")
    cluster.wait_for(new, lambda: listens(cluster.namenodes[new]), joining)
    cluster.admin.run("admin", "om", "transfer", "-n", new)
    subprocess.run([python, "-c", ROUND_TRIP, f"hdfs://{cluster.namenodes[new]}"], timeout=SECONDS_MAX, check=True)
