"""A writer whose calls and data reach different gateways, while these are restarted in turn."""

import pathlib
import select
import subprocess

from tests.harness.apache_hdfs import SECONDS_MAX
from tests.harness.clusters import Clusters
from tests.harness.ozonide_hdfs import BUCKET, Ozonide, start_gateway
from tests.harness.ports import free_ports

HSYNC_SECONDS_MAX = 30


def test_hdfs_native_writes_on_through_a_restart_of_three_gateways(clusters: Clusters, python: pathlib.Path) -> None:
    cluster, first, written = clusters.start(Ozonide(clusters.binary, clusters.root, {}, [])), free_ports(6), []
    ports = {"a": first, "b": first + 2, "c": first + 4}
    addresses = {name: start_gateway(cluster, name, port=port) for name, port in ports.items()}
    cluster.wait_for(
        "the gateways' heartbeats", lambda: all(str(it) in cluster.admin.attempt("admin", "status", "--json").stdout for it in ports.values())
    )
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
