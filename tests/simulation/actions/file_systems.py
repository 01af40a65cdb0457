"""The interfaces through which the features for files reach the cluster. If a plan has a gateway, all of these features use it."""

import random
from collections.abc import Iterable

from tests.harness.deployed import machine_of
from tests.simulation.catalog import Feature
from tests.simulation.clients.file_system import Refused
from tests.simulation.clients.hdfs import Hdfs
from tests.simulation.clients.hdfs.rpc import PAUSE_SECONDS_MAX
from tests.simulation.clients.ofs import Ofs
from tests.simulation.clients.s3 import S3
from tests.simulation.clients.webhdfs import WebHdfs
from tests.simulation.oracle.latency import UNDISTURBED_SECONDS_MAX
from tests.simulation.run import Run
from tests.simulation.site import kind

VOLUME = "/s3v"
HSYNC: dict[str, object] = {"ozone.fs.hsync.enabled": "true", "ozone.hbase.enhancements.allowed": "true"}
# Hadoop's client waits a minute for a silent OM, and another for each attempt at the datanode on the same machine.
SILENCE_SECONDS_MAX = 300
SECOND_GATEWAY = "hdfs8"


def hdfs_clients(run: Run, users: Iterable[str]) -> dict[str, Hdfs]:
    """An `hdfs://` client for each user, or none if the plan has no `ozone hdfs`."""
    hosts = [run.site.host(name) for name in run.site.gateways if kind(name) == "hdfs"]
    return {user: Hdfs(run, lambda: hosts, UNDISTURBED_SECONDS_MAX, user) for user in users if hosts}


class FileSystems(Feature):
    NAME, CHANCE, PROGRAMS = "ofs", 0, ("client",)

    def start(self) -> None:
        self.ofs = Ofs(self.run)
        self.is_embedded = Embedded.NAME in self.run.features
        seconds = self.embedded_limit if self.is_embedded else UNDISTURBED_SECONDS_MAX
        hdfs = [Hdfs(self.run, self.name_nodes, seconds)] if self.name_nodes() else []
        self.has_hsync = HSYNC.items() <= self.site.settings.items()
        self.streaming: list[Ofs | Hdfs] = [self.ofs, *(hdfs if self.has_hsync else [])]
        self.gateways: list[Hdfs | WebHdfs] = [*hdfs, *([WebHdfs(self.run)] if self.hosts("httpfs") else [])]
        self.clients: list[Ofs | Hdfs | WebHdfs] = [self.ofs, *self.gateways]
        self.readers = [it.read for it in self.clients] + ([self.read_object] if self.hosts("s3g") else [])

    def embedded_limit(self, began: float) -> float:
        """The time limit of a request when the OMs and datanodes serve hdfs:// themselves.

        Without a gateway in between, Hadoop's own timeouts and pauses add to a fault. A change of address counts for the rest of the run, because
        a connection to the former address stays silent."""
        latency = self.run.latency
        if latency.since(began, "hang", "pause", "power", "network", "disk") or latency.since(0, "address"):
            return SILENCE_SECONDS_MAX
        return PAUSE_SECONDS_MAX if latency.since(began) else UNDISTURBED_SECONDS_MAX

    def hosts(self, daemon: str) -> list[str]:
        return [self.site.host(name) for name in self.site.daemons if kind(name) == daemon]

    def name_nodes(self) -> list[str]:
        return self.hosts("hdfs") + (self.hosts("om") if self.is_embedded else [])

    def had_spare_gateway(self, began: float) -> bool:
        """Whether only the machine of one of two HDFS gateways has been disturbed since `began`."""
        machines = {machine for it in self.run.latency.since(began) for machine in it.machines or [""]}
        gateways = {machine_of(name) for name in self.site.gateways if kind(name) == "hdfs"}
        return bool(machines) and machines < gateways

    def uri(self, path: str) -> str:
        return f"ofs://{self.site.ha_settings()['ozone.om.service.ids'] if self.site.layout.is_ha else self.hosts('om')[0]}{path}"

    def read_object(self, path: str) -> bytes:
        response = S3(self.run).call("GET", path.removeprefix(VOLUME), refusals=[404])
        if response.status == 404:
            raise Refused("NotFound")
        return response.body

    def empty_bucket(self, bucket: str) -> bool:
        """Deletes the snapshots and entries of a bucket. Returns False if the bucket does not exist, since a restore may have lost it."""
        if bucket.removeprefix(f"{VOLUME}/") not in self.ofs.listing(VOLUME):
            return False
        for name in self.ofs.listing(f"{bucket}/.snapshot"):
            self.ofs.delete_snapshot(bucket, name)
        for name in self.ofs.listing(bucket):
            self.ofs.delete(f"{bucket}/{name}", recursive=True)
        return True


class HttpFs(Feature):
    NAME, CHANCE, NEEDS, GATEWAYS = "webhdfs", 0.12, ("files",), ("httpfs",)


class HdfsGateways(Feature):
    NAME, CHANCE, NEEDS, GATEWAYS = "hdfs", 0.35, ("logs",), ("hdfs",)
    COVERS = ("hdfs",)

    def configure(self) -> None:
        if random.Random(f"{self.run.plan.schedule} {self.NAME}").random() < 0.7:
            self.site.add_further_gateway(SECOND_GATEWAY)


class Embedded(Feature):
    NAME, CHANCE, NEEDS, SETTINGS = "embedded", 0.15, ("logs",), {"ozonide.hdfs.embedded": "true"}
