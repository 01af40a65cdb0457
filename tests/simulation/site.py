"""The machines, disks and daemons of a run, set up as in docs/deploy/daemons.md."""

import dataclasses
import pathlib
import subprocess
from collections.abc import Callable

from tests.harness import hosts
from tests.harness.cluster import SERVICE
from tests.harness.clusters import Clusters
from tests.harness.configuration import write_site
from tests.harness.deployed import HTTP_PORTS, S3_PORT, Deployed, machine_of
from tests.harness.disks import Disks
from tests.harness.process import Process
from tests.lockstep.control import is_virtual
from tests.lockstep.disk import Disk
from tests.lockstep.network import VirtualNetwork
from tests.simulation.layouts import LAYOUTS
from tests.simulation.plan import Plan

# The gateways have a machine of their own.
GATEWAY_DIGIT = 7
PORTS = HTTP_PORTS | {"hdfs": 19870, "httpfs": 14000, "nbd": 19809}
COMMAND_SECONDS_MAX = 900


def kind(name: str) -> str:
    """`om`, `scm`, `dn`, `s3g`, `hdfs`, `httpfs` or `nbd`."""
    return name[:-1]


class Site(Deployed):
    """The cluster of a run. The thread that creates it moves to the clients' machine, as do the threads that it starts afterwards."""

    POLL_SECONDS = 2
    network: VirtualNetwork

    def __init__(self, clusters: Clusters, plan: Plan, gateways: list[str], settings: dict[str, object]) -> None:
        self.layout = LAYOUTS[plan.layout]
        self.DATANODES, self.IS_HA = self.layout.datanodes, self.layout.is_ha
        self.gateways = [f"{gateway}{GATEWAY_DIGIT}" for gateway in gateways]
        self.disk_bytes, self.cores = plan.disk_gigabytes << 30, plan.cores
        # The administrator's S3 credentials. A cluster without security accepts any secret.
        self.s3_credentials = ("root", "any")
        # The disk of each machine is in `drives` in virtual time, and in `images` in real time.
        self.drives: dict[str, Disk] = {}
        self.images: dict[str, Disks] = {}
        # The daemons that run another program than the one under test.
        self.programs: dict[str, pathlib.Path] = {}
        # Further environment variables, by daemon.
        self.variables: dict[str, dict[str, str]] = {}
        # When a daemon is added later, each of these callbacks writes further configuration files beside its site file.
        self.further_files: list[Callable[[str], None]] = []
        self.on_start: Callable[[str, Process], None] = lambda name, process: None
        network = clusters.enter_context(hosts.network(clusters.root / "hosts", []))
        clusters.enter_context(network.entered())
        super().__init__(dataclasses.replace(clusters.options, on_hosts=True), network, self.layout.settings | settings)
        for machine in sorted({machine_of(name) for name in self.daemons}):
            self.add_machine(machine)

    @property
    def daemons(self) -> list[str]:
        return [*self.scms, *self.oms, *self.datanodes, *self.gateways]

    @property
    def om_service(self) -> str:
        """The id under which SCM knows the OMs."""
        return SERVICE if self.layout.is_ha else "omServiceIdDefault"

    @property
    def gateway_host(self) -> str:
        return self.network.fqdn(f"m{GATEWAY_DIGIT}")

    @property
    def s3_address(self) -> str:
        return f"{self.gateway_host}:{S3_PORT}"

    @property
    def s3_addresses(self) -> list[str]:
        return [f"{self.host(name)}:{S3_PORT}" for name in self.gateways if kind(name) == "s3g"]

    def add_further_gateway(self, name: str) -> None:
        """Adds a gateway on a machine of its own. Call this before any daemon runs. Several features may ask for the same gateway."""
        if name not in self.gateways:
            self.gateways.append(name)
            self.add_machine(machine_of(name))
            self.write_configuration()

    def add_machine(self, machine: str) -> None:
        self.network.add(machine)
        if is_virtual():
            self.network.set_cores(machine, self.cores)
            self.drives[machine] = Disk(self.root / "data" / machine, self.disk_bytes)
        else:
            self.images[machine] = Disks(self.root, [machine], self.disk_bytes)
            self.images[machine].create()

    def daemons_on(self, *machines: str) -> list[str]:
        return [name for name in self.daemons if machine_of(name) in machines]

    def write_configuration(self) -> None:
        single = {"ozone.scm.names": self.host("scm1"), "ozone.om.address": self.host("om1")}
        common = self.settings | (self.ha_settings() if self.layout.is_ha else single)
        # Without this, `ozone fs` would act on local files.
        write_site(self.conf, common | {"fs.defaultFS": f"ofs://{SERVICE if self.layout.is_ha else self.host('om1')}/"})
        for name in self.daemons:
            write_site(self.root / "conf" / name, common | self.directory_settings(name))

    def http_address(self, name: str) -> str:
        return f"{self.host(name)}:{PORTS[kind(name)]}"

    def launcher(self, name: str) -> list[str]:
        assignments = [f"{variable}={value}" for variable, value in self.variables.get(name, {}).items()]
        return [*(["env", *assignments] if assignments else []), *super().launcher(name)]

    def program(self, name: str) -> pathlib.Path | str:
        return self.programs.get(name, self.binary)

    def start_daemon(self, name: str) -> Process:
        process = self.spawn(name, *self.config(name), "datanode" if kind(name) == "dn" else kind(name))
        self.on_start(name, process)
        return process

    def start(self) -> None:
        self.start_new(len(self.datanodes))
        self.until("SCM leaves safe mode", self.is_out_of_safe_mode)
        self.await_ready(*self.managers, *self.datanodes)

    def command_line(self, *words: object, user: str | None = None) -> tuple[list[str], dict[str, str]]:
        """The command line and the environment with which `ozone` runs as `user`."""
        login = ["-D", f"ozonide.login.principal={user}"] if user and self.key_file.exists() else []
        environment = {**self.admin_environment(), **({"HADOOP_USER_NAME": user} if user and not login else {})}
        return [self.binary, "--config", str(self.conf), *login, *map(str, words)], environment

    def command(self, *words: object, user: str | None = None, input: bytes = b"") -> subprocess.CompletedProcess[bytes]:
        """Runs `ozone` on the clients' machine, by default as the administrator. A command that hangs ends with 124."""
        command, environment = self.command_line(*words, user=user)
        try:
            return subprocess.run(command, env=environment, input=input, capture_output=True, timeout=COMMAND_SECONDS_MAX, check=False)
        except subprocess.TimeoutExpired:
            return subprocess.CompletedProcess(command, 124, b"", f"timed out after {COMMAND_SECONDS_MAX} s".encode())
