"""Starts the clusters that harness.cjs asks for, so that the `clusters` fixture owns and checks them."""

import http.server
import json
import re
import threading
import traceback
from typing import Self

from tests.harness.cluster import LocalWithGateways
from tests.harness.clusters import Clusters
from tests.harness.ports import HOST, free_ports


class ConsoleCluster(LocalWithGateways):
    def down(self, *names: str) -> None:
        for name in names:
            process = self.processes[name]
            super().down(name)
            if process.child.returncode:
                raise RuntimeError(f"{name} exited with {process.child.returncode} after SIGTERM, see {process.log}")

    def stop(self) -> None:
        self.down(*reversed(self.processes))


class ClusterService(http.server.HTTPServer):
    """`POST /METHOD` calls a method with the arguments in a JSON array. A cluster is known by its number."""

    def __init__(self, clusters: Clusters) -> None:
        super().__init__((HOST, 0), Handler)
        self.clusters, self.url = clusters, f"http://{HOST}:{self.server_port}"
        self.started: list[ConsoleCluster] = []

    def __enter__(self) -> Self:
        threading.Thread(target=self.serve_forever, daemon=True).start()
        return self

    def __exit__(self, *_exception: object) -> None:
        self.shutdown()
        self.server_close()

    def free_port(self) -> int:
        return free_ports(1)

    def start_cluster(self, name: str, settings: list[str], options: list[str]) -> dict[str, object]:
        number = len(self.started)
        home = self.clusters.directory(f"cluster{number}")
        cluster = ConsoleCluster(self.clusters.binary, home, {"ozonide.audit.dir": home} | dict(it.split("=", 1) for it in settings), *options)
        cluster.data_directory = home / name
        self.started.append(self.clusters.start(cluster))
        return {"number": number, "url": cluster.url("console"), "s3": cluster.url("S3"), "home": str(home), "data": str(home / name)}

    def start_recon(self, number: int, settings: list[str]) -> str:
        cluster, running = self.started[number], re.compile(r"console is running.*?(http:[\d./:]+/)")
        (cluster.root / "recon.log").unlink(missing_ok=True)
        recon = cluster.spawn("recon", "--config", str(cluster.data_directory / "conf"), *(f"-D{it}" for it in settings), "recon")
        cluster.wait_for("ozone recon", lambda: running.search(cluster.log("recon")), recon)
        return running.findall(cluster.log("recon"))[0]

    def stop_recon(self, number: int) -> None:
        self.started[number].down("recon")


class Handler(http.server.BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        arguments = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        try:
            status, body = 200, json.dumps(getattr(self.server, self.path[1:])(*arguments))
        except Exception:
            status, body = 500, traceback.format_exc()
        self.send_response_only(status)
        self.end_headers()
        self.wfile.write(body.encode())
