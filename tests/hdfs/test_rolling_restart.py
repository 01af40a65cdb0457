"""Writers keep their open files while the gateways are restarted in turn."""

import json
import pathlib
import select
import subprocess

from tests.harness.apache_hdfs import SECONDS_MAX, Client
from tests.harness.clusters import Clusters
from tests.harness.ozonide_hdfs import BUCKET, Ozonide, start_gateway
from tests.harness.ports import free_ports

HSYNC_SECONDS_MAX = 30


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


def test_a_block_that_began_while_the_peer_was_down_survives_the_next_restart(clusters: Clusters, client: Client) -> None:
    """The second gateway stops as soon as the first is back, as it does when a script restarts them."""
    cluster, first = clusters.start(Ozonide(clusters.binary, clusters.root, {}, [])), free_ports(4)
    ports = {"a": first, "b": first + 2}

    def start(name: str) -> str:
        address = start_gateway(cluster, name, port=ports[name])
        await_heartbeats(cluster, ports[name])
        return address

    settings = {f"dfs.namenode.rpc-address.prod.{name}": start(name) for name in ports} | {
        "dfs.nameservices": "prod",
        "dfs.ha.namenodes.prod": ",".join(ports),
        "dfs.client.failover.proxy.provider.prod": "org.apache.hadoop.hdfs.server.namenode.ha.ConfiguredFailoverProxyProvider",
    }
    client.compile(pathlib.Path(__file__).with_name("Flushes.java"))
    log = clusters.enter_context((client.root / "client.log").open("w"))
    command = client.command("Flushes", "hdfs://prod", *(f"{key}={value}" for key, value in settings.items()))
    writer = clusters.enter_context(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, text=True))
    clusters.callback(writer.kill)

    def flush() -> str:
        assert writer.stdout
        print("/log 100", file=writer.stdin, flush=True)
        return writer.stdout.readline().strip()

    cluster.down("b")
    assert flush() == "flushed"
    start("b")
    cluster.down("a")
    assert flush() == "flushed"
    assert cluster.ozone("sh", "key", "cat", f"{BUCKET}/log") == "\0" * 200
