"""The default memory budgets on a small machine, which the daemons see in `/proc/meminfo`. Needs root."""

import concurrent.futures
import os
import pathlib
import re
import urllib.request
from collections.abc import Callable

import boto3
import pytest
from botocore.config import Config

from tests.harness.clusters import Clusters
from tests.harness.ports import HOST, free_ports, listens
from tests.harness.prerequisites import Unavailable
from tests.s3.gateway import MB, S3Cluster

# The setting for the port with the metrics of each gateway.
PAGES = {
    "s3g": "ozone.s3g.webadmin.http-address",
    "hdfs": "ozonide.hdfs.http-address",
    "httpfs": "ozonide.httpfs.http-address",
    "nbd": "ozonide.nbd.http-address",
    "recon": "ozone.recon.http-address",
}
LOCAL_BYTES, GATEWAY_BYTES = 1024 * MB, 256 * MB


def free_addresses(*keys: str) -> dict[str, str]:
    return {key: f"{HOST}:{port}" for port, key in enumerate(keys, free_ports(len(keys)))}


class SmallMachines(S3Cluster):
    def launcher(self, name: str) -> list[str]:
        meminfo = self.root / f"{name}.meminfo"
        meminfo.write_text(f"MemTotal: {(LOCAL_BYTES if name == 'local' else GATEWAY_BYTES) >> 10} kB\n")
        return ["unshare", "--mount", "sh", "-c", 'mount --bind "$0" /proc/meminfo && exec "$@"', str(meminfo)]

    def serve(self, command: str) -> dict[str, str]:
        """Starts a gateway in a process of its own, and returns its addresses."""
        own = free_addresses(*PAGES.values(), "ozone.s3g.http-address", "ozonide.hdfs.address", "ozonide.hdfs.data-address", "ozonide.nbd.address")
        options = [f"-D{key}={value}" for key, value in (own | {"ozonide.nbd.journal.dir": self.root / "journals"}).items()]
        process = self.spawn(command, "--config", str(self.conf), *options, command)
        self.wait_for(command, lambda: listens(own[PAGES[command]]), process)
        return own


@pytest.fixture(scope="module")
def cluster(module_clusters: Clusters) -> SmallMachines:
    if os.geteuid():
        raise Unavailable("a mount namespace needs root")
    settings = free_addresses(*PAGES.values()) | {"ozonide.hdfs.http.enabled": "true"}
    return module_clusters.start(SmallMachines(module_clusters.binary, module_clusters.root, settings, "--nbd", "--datanodes", "1"))


def budget_bytes(address: str) -> float:
    with urllib.request.urlopen(f"http://{address}/prom") as response:
        return sum(map(float, re.findall(r"^gateway_memory_limit_bytes\{.* (\S+)$", response.read().decode(), re.MULTILINE)))


def test_the_gateways_of_one_process_divide_a_quarter_of_its_memory(cluster: SmallMachines) -> None:
    budgets = [budget_bytes(cluster.settings[key]) for key in PAGES.values()]
    assert all(budgets) and sum(budgets) == LOCAL_BYTES / 4, budgets


@pytest.mark.parametrize("command", PAGES)
def test_a_gateway_takes_a_quarter_of_its_memory(cluster: SmallMachines, command: str) -> None:
    budget = budget_bytes(cluster.serve(command)[PAGES[command]])
    cluster.down(command)
    assert budget == GATEWAY_BYTES / 4


def test_parallel_transfers_that_exceed_the_memory_stay_within_it(cluster: SmallMachines, note: Callable[[str], None]) -> None:
    endpoint, data = cluster.serve("s3g")["ozone.s3g.http-address"], os.urandom(16 * MB)
    keys = {"aws_access_key_id": "alice", "aws_secret_access_key": "any"}
    s3 = boto3.client("s3", "us-east-1", endpoint_url=f"http://{endpoint}", config=Config(max_pool_connections=24), **keys)
    s3.create_bucket(Bucket="large")

    def round_trip(number: int) -> bool:
        s3.put_object(Bucket="large", Key=str(number), Body=data)
        return s3.get_object(Bucket="large", Key=str(number))["Body"].read() == data

    with concurrent.futures.ThreadPoolExecutor(24) as pool:
        assert all(pool.map(round_trip, range(24)))
    status = pathlib.Path(f"/proc/{cluster.processes['s3g'].child.pid}/status").read_text()
    peak = int(re.findall(r"VmHWM:\s+(\d+)", status)[0]) << 10
    cluster.down("s3g")
    note(f"at most {peak // MB} MiB")
    assert peak < GATEWAY_BYTES
