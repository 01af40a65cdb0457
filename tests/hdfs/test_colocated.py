"""A gateway beside each datanode, and one more that the client names."""

import pathlib

from tests.harness import junit
from tests.harness.apache_hdfs import Client
from tests.harness.cluster import START_SECONDS_MAX, Separate
from tests.harness.clusters import Clusters
from tests.harness.ozonide_hdfs import HSYNC, start_gateway
from tests.harness.ports import HOST, free_ports

SETTINGS = HSYNC | {
    "ozonide.hdfs.colocated": "true",
    "ozonide.hdfs.block-size": "1MB",
    # Datanodes are addressed by host name, because SCM sees all of them connect from 127.0.0.1.
    "hdds.datanode.use.datanode.hostname": "true",
}


class Hosts(Separate):
    """Each datanode has a loopback address of its own. The last datanode has the address that clients connect from."""

    def host(self, name: str) -> str:
        return {"dn1": "127.0.0.2", "dn2": "127.0.0.3", "entry": "127.0.0.9"}.get(name.removeprefix("gateway-"), HOST)


def test_a_client_reads_from_the_gateway_on_its_host(clusters: Clusters, client: Client) -> None:
    cluster, port = clusters.start(Hosts(clusters.binary, clusters.root, SETTINGS)), free_ports(2)
    addresses = {name: start_gateway(cluster, f"gateway-{name}", port=port) for name in [*cluster.datanodes, "entry"]}
    cluster.admin.run("admin", "safemode", "wait", "-t", START_SECONDS_MAX)
    properties = {"hdfs": f"hdfs://{addresses['entry']}", "local.pid": cluster.processes["gateway-dn3"].child.pid}
    junit.check_class(client, pathlib.Path(__file__).with_name("Colocated.java"), properties)
    cluster.crash("gateway-dn3")
