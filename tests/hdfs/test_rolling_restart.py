"""Writers keep their open files while the gateways are restarted in turn."""

import json
import pathlib
import select
import subprocess
import time
from unittest import mock

import pytest

from tests.harness.apache_hdfs import SECONDS_MAX, Client
from tests.harness.clusters import Clusters
from tests.harness.ozonide_hdfs import BUCKET, Ozonide, start_gateway
from tests.harness.ports import free_ports

HSYNC_SECONDS_MAX = 30
UPGRADE_PAUSE_SECONDS = 5


def await_heartbeats(cluster: Ozonide, *ports: int) -> None:
    def running() -> set[int]:
        gateways = json.loads(cluster.admin.attempt("admin", "status", "--json").stdout)["gateways"]
        return {int(it["address"].rpartition(":")[2]) for it in gateways if it["state"] == "UP"}

    cluster.wait_for("the gateways' heartbeats", lambda: running() >= set(ports))


def test_hdfs_native_writes_on_through_a_restart_of_three_gateways(clusters: Clusters, python: pathlib.Path) -> None:
    cluster, first, written = clusters.start(Ozonide(clusters.binary, clusters.root, {}, [])), free_ports(6), []
    ports = {"a": first, "b": first + 2, "c": first + 4}
    addresses = {name: start_gateway(cluster, name, port=port) for name, port in ports.items()}
    await_heartbeats(cluster, *ports.values())
    # The data go to the gateways in the order of their addresses. The client gets another order, so that its calls go elsewhere.
    command = [str(python), "-B", str(pathlib.Path(__file__).with_name("native_log.py")), *(addresses[name] for name in "acb")]
    writer = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

    def write(step: str) -> None:
        assert writer.stdin and writer.stdout
        for number in range(3):
            written.append(f"{step} {number}\n")
            print(written[-1], end="", file=writer.stdin, flush=True)
            assert select.select([writer.stdout], [], [], HSYNC_SECONDS_MAX)[0] and writer.stdout.readline() == written[-1]

    try:
        write("all run")
        for name, port in ports.items():
            cluster.down(name)
            write(f"{name} is down")
            start_gateway(cluster, name, port=port)
        writer.communicate(timeout=SECONDS_MAX)
    finally:
        writer.kill()
    assert (writer.wait(), cluster.ozone("sh", "key", "cat", f"{BUCKET}/log")) == (0, "".join(written))


class TwoGateways:
    """A cluster with the gateways `a` and `b`, and a Java client that appends to one file."""

    def __init__(self, clusters: Clusters, client: Client, program: pathlib.Path) -> None:
        self.cluster, first = clusters.start(Ozonide(clusters.binary, clusters.root, {}, [])), free_ports(4)
        self.ports = {"a": first, "b": first + 2}
        settings = {f"dfs.namenode.rpc-address.prod.{name}": self.start(name, program) for name in self.ports} | {
            "dfs.nameservices": "prod",
            "dfs.ha.namenodes.prod": ",".join(self.ports),
            "dfs.client.failover.proxy.provider.prod": "org.apache.hadoop.hdfs.server.namenode.ha.ConfiguredFailoverProxyProvider",
        }
        client.compile(pathlib.Path(__file__).with_name("Flushes.java"))
        log = clusters.enter_context((client.root / "client.log").open("w"))
        command = client.command("Flushes", "hdfs://prod", *(f"{key}={value}" for key, value in settings.items()))
        self.writer = clusters.enter_context(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, text=True))
        clusters.callback(self.writer.kill)
        self.length = 0

    def start(self, name: str, program: pathlib.Path) -> str:
        with mock.patch.object(self.cluster, "binary", program):
            address = start_gateway(self.cluster, name, port=self.ports[name])
        await_heartbeats(self.cluster, self.ports[name])
        return address

    def flush(self) -> None:
        assert self.writer.stdout
        print("/log 100", file=self.writer.stdin, flush=True)
        assert self.writer.stdout.readline().strip() == "flushed"
        self.length += 100

    def verify(self) -> None:
        assert self.cluster.ozone("sh", "key", "cat", f"{BUCKET}/log") == "\0" * self.length


def test_a_block_that_began_while_the_peer_was_down_survives_the_next_restart(clusters: Clusters, client: Client) -> None:
    """The second gateway stops as soon as the first is back, as it does when a script restarts them."""
    site = TwoGateways(clusters, client, clusters.binary)
    site.cluster.down("b")
    site.flush()
    site.start("b", clusters.binary)
    site.cluster.down("a")
    site.flush()
    site.verify()


@pytest.mark.parametrize("order", ["ab", "ba"])
def test_an_open_file_survives_the_upgrade_of_two_gateways_with_the_changelogs_pause(
    clusters: Clusters, client: Client, format_5: pathlib.Path, order: str
) -> None:
    site = TwoGateways(clusters, client, format_5)
    time.sleep(UPGRADE_PAUSE_SECONDS)
    site.flush()
    for name in order:
        site.cluster.down(name)
        site.flush()
        site.start(name, clusters.binary)
        time.sleep(UPGRADE_PAUSE_SECONDS)
    site.flush()
    site.verify()
