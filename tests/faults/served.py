"""Five datanodes on a machine each (`hosts.py`). One more machine has the OM, the SCM and the gateways."""

import contextlib
import http.client
import json
import re
from typing import Any

from tests.harness import hosts
from tests.harness.clusters import Clusters
from tests.harness.machines import Machines
from tests.harness.options import Options
from tests.harness.ports import listens

MASTER = "master"
DATANODES = [f"dn{number}" for number in range(1, 6)]
PORTS = {"s3g": 9878, "hdfs": 8020, "httpfs": 14000, "nbd": 10809, "recon": 9888}
S3_PAGES = 19878


class Served(Machines):
    def __init__(self, options: Options, network: hosts.Network, settings: dict[str, object]) -> None:
        self.network = network
        super().__init__(options, len(DATANODES), settings | {"ozonide.nbd.address": "0.0.0.0", "hdds.scm.safemode.min.datanode": len(DATANODES)})

    def host(self, name: str) -> str:
        return self.network.addresses[name if name in DATANODES else MASTER]

    def launcher(self, name: str) -> list[str]:
        return self.network.prefix(name if name in DATANODES else MASTER)

    def serve(self, command: str, name: str = "", port: int = 0) -> None:
        """Starts a gateway or the console; with `port`, a further S3 gateway."""
        own = ["-D", f"ozone.s3g.http-address=0.0.0.0:{port}"] if port else []
        process = self.spawn(name or command, "--config", self.conf, command, *own)
        self.wait_for(command, lambda: listens(f"{self.host(MASTER)}:{port or PORTS[command]}"), process)

    def send(
        self, method: str, path: str, body: bytes = b"", headers: dict[str, str] | None = None, port: int = PORTS["s3g"]
    ) -> http.client.HTTPConnection:
        connection = http.client.HTTPConnection(self.host(MASTER), port, timeout=self.options.patience)
        usual = {"Authorization": "AWS alice:any", "Content-Type": "application/octet-stream"}
        connection.request(method, path, body, usual | (headers or {}))
        return connection

    def call(self, method: str, path: str, body: bytes = b"", headers: dict[str, str] | None = None, port: int = PORTS["s3g"]) -> bytes:
        return finish(self.send(method, path, body, headers, port))

    def metric(self, name: str, port: int = S3_PAGES) -> float:
        values = re.findall(rf"^{name}\{{.* (\S+)$", self.call("GET", "/prom", port=port).decode(), re.MULTILINE)
        assert values, f"there is no metric {name}"
        return sum(map(float, values))

    def status(self, *words: str) -> dict[str, Any]:
        return json.loads(self.admin.attempt("admin", "status", "--json", *words).stdout)


def finish(connection: http.client.HTTPConnection) -> bytes:
    with contextlib.closing(connection):
        response = connection.getresponse()
        body = response.read()
    assert response.status < 300, f"a request failed with {response.status}: {body[:300]!r}"
    return body


def served(clusters: Clusters, settings: dict[str, object]) -> Served:
    """A running cluster with an S3 gateway, and the buckets `flat` and `coded`. The rest of the test runs on the client's machine."""
    network = clusters.enter_context(hosts.network(clusters.root / "hosts", [MASTER, *DATANODES]))
    clusters.enter_context(network.entered())
    cluster = clusters.add(Served(clusters.options, network, settings))
    cluster.start_new(len(DATANODES))
    cluster.until("a pipeline opens", lambda: "3" in (cluster.status()["storage"] or {}).get("openPipelines", {}) and cluster.is_out_of_safe_mode())
    cluster.serve("s3g")
    cluster.call("PUT", "/flat")
    cluster.admin.run("sh", "bucket", "create", "/s3v/coded", "--type", "EC", "--replication", "rs-3-2-1024k")
    return cluster
