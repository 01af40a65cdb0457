"""What S3 calls cost the servers: ours with three replicas, beside MinIO with four directories and beside Java Ozone.

  tests/bench/run s3 [--minio PROGRAM] [--java] [CLIENT [WORD ...]]

Starts each store in turn and runs `CLIENT ENDPOINT PIDS ACCESS_KEY SECRET`, which makes the load and reads the CPU time of those
processes. The default client is s3_load.py, with boto3. Ozonide checks signatures, as MinIO does; Java's gateway does not.
"""

import os
import pathlib
import re
import subprocess
import urllib.request

from tests.bench.arguments import Parser, program
from tests.bench.cluster import Bench, running, temporary_clusters
from tests.bench.measure import HERE, daemons
from tests.harness.clients import JAVA
from tests.harness.cluster import Cluster
from tests.harness.ports import HOST, free_ports, listens
from tests.harness.prerequisites import REPOSITORY, virtual_environment

USER = "bench"


def gateway_settings(port: int) -> dict[str, str]:
    return {
        "ozone.s3g.http-address": f"{HOST}:{port}",
        "ozone.s3g.webadmin.http-address": f"{HOST}:{port + 1}",
        "ozonide.s3.access.control": "true",
    }


def start_gateway(cluster: Bench, address: str) -> str:
    """Returns the secret of the user."""
    cluster.wait_for("the gateway", lambda: listens(address), cluster.spawn("s3g", *cluster.config("client"), "s3g"))
    if cluster.program("s3g") == JAVA:
        return "any"
    return re.findall(r"SECRET_ACCESS_KEY='?(\w+)", cluster.run("admin", "user", "add", USER, "-e"))[0]


def configure_minio() -> str:
    """Returns the secret of the user."""
    secret = os.urandom(16).hex()
    os.environ.update(MINIO_ROOT_USER=USER, MINIO_ROOT_PASSWORD=secret, MINIO_BROWSER="off", MINIO_UPDATE="off", MINIO_CI_CD="on")
    return secret


def start_minio(cluster: Cluster, address: str) -> str:
    def is_ready() -> bool:
        try:
            with urllib.request.urlopen(f"http://{address}/minio/health/cluster", timeout=5):
                return True
        except OSError:
            return False

    secret = configure_minio()
    cluster.wait_for("MinIO", is_ready, cluster.spawn("minio", "server", "--address", address, f"{cluster.root}/disk{{1...4}}"))
    return secret


def main() -> None:
    parser = Parser(__doc__)
    parser.add_argument("--minio", type=program)
    parser.add_argument("--java", action="store_true")
    parser.add_argument("client", nargs="*")
    options = parser.parse_args()
    client = options.client or [virtual_environment(REPOSITORY / "tests/requirements.txt"), "-P", HERE / "s3_load.py"]

    def load(server: pathlib.Path, cluster: Cluster, secret: str) -> None:
        print(server.name, flush=True)
        subprocess.run([*client, f"http://{address}", ",".join(map(str, daemons(cluster))), USER, secret], check=True)

    for server in filter(None, [options.ozone, options.minio, options.java and JAVA]):
        port = free_ports(2)
        address = f"{HOST}:{port}"
        if server is options.minio:
            with temporary_clusters(server) as clusters:
                minio = clusters.add(Cluster(server, clusters.root, {}))
                load(server, minio, start_minio(minio, address))
        else:
            with running(options.ozone, gateway_settings(port), program=server) as cluster:
                load(server, cluster, start_gateway(cluster, address))
