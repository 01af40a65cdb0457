"""The HA cluster of the manual on three machines (`hosts.py`), with default ports and no setting changed.

Machine `mN` runs `scmN`, `omN` and `dnN`, which share its metadata directory and find themselves by host name. The S3 gateway has a fourth machine.
"""

import pathlib
import re
from typing import Any

from tests.harness import hosts
from tests.harness.admin import Admin
from tests.harness.cluster import SCM_SERVICE, SERVICE
from tests.harness.clusters import Clusters
from tests.harness.configuration import write_site
from tests.harness.operated import KINDS, Operated
from tests.harness.options import Options
from tests.harness.ports import listens
from tests.harness.process import Process

MACHINES = ("m1", "m2", "m3")
GATEWAY = "s3g"
GATEWAY_MACHINE = "m4"
HTTP_PORTS = {"om": 9874, "scm": 9876, "dn": 9882, GATEWAY: 19878}
SCM_CLIENT_PORT = 9860
S3_PORT = 9878


def machine_of(name: str) -> str:
    return GATEWAY_MACHINE if name == GATEWAY else f"m{name[-1]}"


def daemons_of(*machines: str) -> list[str]:
    return [f"{kind}{machine[-1]}" for machine in machines for kind in ("scm", "om", "dn")]


def registered_host(details: dict[str, Any]) -> str:
    return details.get("hostName") or details["hostname"]


class AdminByHost(Admin):
    def name(self, details: dict[str, Any]) -> str:
        return "dn" + registered_host(details).split(".")[0].removeprefix("m")


class Deployed(Operated):
    SHORT_TIMERS = {}
    POLL_SECONDS = 5

    def __init__(self, options: Options, network: hosts.Network, settings: dict[str, object] | None) -> None:
        self.network = network
        super().__init__(options, settings)
        self.admin = AdminByHost(self)

    def write_configuration(self) -> None:
        common = self.settings | self.ha_settings()
        write_site(self.conf, common)
        for name in [*self.scms, *self.oms, *self.datanodes, GATEWAY]:
            write_site(self.root / "conf" / name, common | self.directory_settings(name))

    def ha_settings(self) -> dict[str, object]:
        settings: dict[str, object] = {}
        for kind, service, members in (("om", SERVICE, self.oms), ("scm", SCM_SERVICE, self.scms)):
            settings |= {f"ozone.{kind}.service.ids": service, f"ozone.{kind}.nodes.{service}": ",".join(members)}
            settings |= {f"ozone.{kind}.address.{service}.{name}": self.host(name) for name in members}
        return settings

    def directory_settings(self, name: str) -> dict[str, object]:
        return {"ozone.metadata.dirs": self.metadata(name), "hdds.datanode.dir": self.metadata(name).with_name("hdds")}

    def host(self, name: str) -> str:
        return self.network.fqdn(machine_of(name))

    def launcher(self, name: str) -> list[str]:
        return self.network.prefix(machine_of(name))

    def scm_address(self, name: str) -> str:
        return f"{self.host(name)}:{SCM_CLIENT_PORT}"

    def http_address(self, name: str) -> str:
        return f"{self.host(name)}:{HTTP_PORTS[name.rstrip('12345')]}"

    def disk(self, name: str) -> str:
        return machine_of(name)

    def metadata(self, name: str) -> pathlib.Path:
        return self.root / "data" / self.disk(name) / "meta"

    def data(self, name: str) -> pathlib.Path:
        return self.metadata(name).parent if name in self.datanodes else self.metadata(name)

    def files(self, name: str) -> list[pathlib.Path]:
        if name in self.datanodes:
            return [self.data(name) / "hdds", *(path for path in self.metadata(name).iterdir() if not path.name.startswith(("om", "scm")))]
        kind = KINDS[name[0]]
        return [*self.metadata(name).glob(f"{kind}*"), *self.metadata(name).glob(f"db.checkpoints/served-{kind}.db-*")]

    def start_daemon(self, name: str) -> Process:
        return self.spawn(name, *self.config(name), "s3g") if name == GATEWAY else super().start_daemon(name)

    def add_gateway(self, secure: bool = True) -> None:
        """Starts it, and writes a first object through it."""
        self.up(GATEWAY)
        self.await_ready(GATEWAY)
        self.objects.s3_address = f"{self.host(GATEWAY)}:{S3_PORT}"
        if secure:
            self.objects.s3_credentials = [line.split("=", 1)[1] for line in self.admin.run("s3", "getsecret").splitlines() if line.startswith("aws")]
        self.objects.s3("PUT", "")
        self.objects.put_s3(10_000)

    def serve_s3(self, machine: str, user: str = "alice") -> tuple[str, str, str]:
        """Starts a further gateway on a machine. Returns its address, and the access key and the secret of a new user."""
        secret = re.findall(r"SECRET_ACCESS_KEY='?(\w+)", self.admin.run("admin", "user", "add", user, "-e"))[0]
        gateway, address = self.spawn(f"{GATEWAY}{machine[-1]}", *self.config(GATEWAY), "s3g"), f"{self.network.fqdn(machine)}:{S3_PORT}"
        self.wait_for("the gateway", lambda: listens(address), gateway)
        return address, user, secret

    def machine_of_an_om_follower(self) -> str:
        leader = self.leader("ozoneManagers")
        return next(machine_of(name) for name in self.oms if name != leader)

    def require_full_host_names(self) -> None:
        names = sorted(map(registered_host, self.admin.datanodes().values()))
        assert names == [self.host(name) for name in self.datanodes], f"the datanodes registered as {names}"

    def switch_off(self, machine: str) -> None:
        """Its peers get no connection reset."""
        self.network.set_connected(machine, False)
        self.crash(*daemons_of(machine))

    def switch_on(self, machine: str) -> None:
        self.network.set_connected(machine, True)
        self.up(*daemons_of(machine))


def deployed(clusters: Clusters, settings: dict[str, object] | None = None) -> Deployed:
    """A cluster that is configured and not started. The rest of the test runs on the client's machine."""
    network = clusters.enter_context(hosts.network(clusters.root / "hosts", [*MACHINES, GATEWAY_MACHINE]))
    clusters.enter_context(network.entered())
    return clusters.add(Deployed(clusters.options, network, settings))
