"""Clusters made of the binary under test: all in one process (`ozone local run`), or a process for each daemon."""

import json
import os
import pathlib
import re
import subprocess
import time
from collections.abc import Callable, Mapping
from typing import Any

from tests.harness.admin import COMMAND_SECONDS_MAX, Admin
from tests.harness.clients import JAVA
from tests.harness.configuration import read_site, write_site
from tests.harness.ports import HOST, free_ports, listens
from tests.harness.process import Process, cpu_seconds
from tests.harness.settings import ONE_MACHINE

DATANODES = 3
# Service ids of several Ozone Managers, and of several SCMs.
SERVICE = "ring"
SCM_SERVICE = "scms"
SCM_PORTS = ("client", "datanode", "block.client", "security.service", "ratis", "grpc")
START_SECONDS_MAX = 180


class Cluster:
    """Daemons, by name. `root` holds everything: conf/, data, logs.

    `processes` are those that should be running: whoever ends one removes it, as `down` and `crash` do.
    """

    def __init__(self, binary: pathlib.Path | str, root: pathlib.Path, settings: dict[str, Any]) -> None:
        self.binary = str(binary)
        self.root = root
        self.settings = dict(settings)
        self.processes: dict[str, Process] = {}
        self.admin = Admin(self)
        self.expected_errors: list[str] = []
        self.reason_to_skip_fsck: str | None = None

    @property
    def conf(self) -> pathlib.Path:
        """The configuration directory for clients."""
        raise NotImplementedError

    @property
    def om(self) -> str:
        return read_site(self.conf).get("ozone.om.address", SERVICE)

    def start(self) -> None:
        raise NotImplementedError

    def configure_all(self, settings: Mapping[str, object]) -> None:
        """Changes settings of all daemons, from their next start on."""
        self.settings |= settings

    def admin_environment(self) -> Mapping[str, str]:
        """The environment in which a client acts as an administrator."""
        return os.environ

    def host(self, _name: str) -> str:
        """Where a daemon listens."""
        return HOST

    def launcher(self, _name: str) -> list[str]:
        """Words before the command of a daemon."""
        return []

    def program(self, _name: str) -> pathlib.Path | str:
        """What runs a daemon."""
        return self.binary

    def spawn(self, name: str, *words: str) -> Process:
        log = self.root / f"{name}.log"
        self.processes[name] = Process([*self.launcher(name), str(self.program(name)), *words], log)
        return self.processes[name]

    def wait_for(self, what: str, holds: Callable[[], object], *processes: Process, interval: float = 0.05) -> None:
        end = time.monotonic() + START_SECONDS_MAX
        while not holds():
            for process in processes:
                if not process.alive():
                    tail = process.log.read_text(errors="replace")[-3000:]
                    raise RuntimeError(f"{' '.join(process.command)} ended with {process.child.returncode}:\n{tail}")
            if time.monotonic() > end:
                raise RuntimeError(f"{what}: not within {START_SECONDS_MAX} s, see the logs in {self.root}")
            time.sleep(interval)

    def down(self, *names: str) -> None:
        for name in names:
            # It stays listed until it has ended, so that an interrupted test still kills it.
            self.processes[name].stop()
            del self.processes[name]

    def crash(self, *names: str) -> None:
        for name in names:
            self.processes.pop(name).kill()

    def stop(self) -> None:
        for process in reversed(list(self.processes.values())):
            if process.alive():
                process.stop()
        self.processes = {}

    def kill(self) -> None:
        """kill -9 of everything at once."""
        for process in self.processes.values():
            process.child.kill()
        for process in self.processes.values():
            process.child.wait()
        self.processes = {}

    def log(self, name: str) -> str:
        return (self.root / f"{name}.log").read_text(errors="replace")

    def check_alive(self) -> None:
        for name, process in self.processes.items():
            if not process.alive():
                raise AssertionError(f"{name} ended with {process.child.returncode}:\n{process.log.read_text(errors='replace')[-1500:]}")

    def expect_errors(self, *patterns: str) -> None:
        """Allows the errors in which a pattern is found. It is searched in `DAEMON: [SPANS: ]TARGET: MESSAGE FIELDS`."""
        self.expected_errors += patterns

    def skip_fsck(self, reason: str) -> None:
        """For a test that ends without a working cluster, or loses data on purpose."""
        self.reason_to_skip_fsck = reason

    def fsck(self, *options: str, seconds: float = COMMAND_SECONDS_MAX) -> dict[str, Any]:
        """The report of docs/recover/fsck.md, whatever its status."""
        done = self.admin.attempt("admin", "fsck", "--json", *options, seconds=seconds)
        if not done.stdout:
            raise RuntimeError(f"fsck failed with {done.returncode}: {done.stderr.strip()[-500:]}")
        return json.loads(done.stdout)

    def fsck_options(self) -> list[list[str]]:
        """The options of each run of fsck that it takes to check the whole cluster."""
        return [[]]

    def supports_complete_fsck(self) -> bool:
        """Java's daemons lack requests that fsck uses."""
        commands = [set(process.command) for process in self.processes.values()]
        return not any(str(JAVA) in words and words & {"om", "scm", "datanode"} for words in commands)

    def cpu_seconds(self) -> float:
        """What the daemons have used so far."""
        return sum(cpu_seconds(process.child.pid) for process in self.processes.values() if process.alive())

    def find(self, name: str) -> list[pathlib.Path]:
        """Directories or files of this name below the cluster's data."""
        return sorted(self.root.rglob(name))


class Local(Cluster):
    """`ozone local run`."""

    kind = "local run"

    def __init__(self, binary: pathlib.Path | str, root: pathlib.Path, settings: dict[str, Any]) -> None:
        super().__init__(binary, root, settings)
        self.scm_port = free_ports(2)
        self.data_directory = root / "data"
        self.run_options: list[str] = []

    @property
    def conf(self) -> pathlib.Path:
        return self.root / "conf" / "client"

    def start(self) -> None:
        overrides = [word for key, value in self.settings.items() for word in ("-D", f"{key}={value}")]
        process = self.spawn(
            "local",
            *overrides,
            "local",
            "run",
            *self.run_options,
            "--data-dir",
            str(self.data_directory),
            "--scm-port",
            str(self.scm_port),
            "--om-port",
            str(self.scm_port + 1),
        )
        made = self.data_directory / "conf"

        def answers():
            if not (made / "ozone-site.xml").exists():
                return False
            # Without the core-site.xml beside it: in recorded commands a path without a scheme is one of this machine.
            write_site(self.conf, read_site(made))
            return listens(self.om)

        self.wait_for("ozone local run", answers, process)


class LocalWithGateways(Local):
    """`start` waits for the banner, which follows when keys can be written and the gateways and the console listen."""

    def __init__(self, binary: pathlib.Path | str, root: pathlib.Path, settings: dict[str, Any], *run_options: str) -> None:
        super().__init__(binary, root, settings)
        self.run_options = ["--startup-timeout", "120", *run_options]
        self.starts = 0

    def start(self) -> None:
        super().start()
        self.await_banner()

    def await_banner(self) -> None:
        self.starts += 1
        self.wait_for("the banner", lambda: self.log("local").count("Press Ctrl-C") >= self.starts, self.processes["local"])

    def url(self, service: str) -> str:
        """Of `S3` or `console`, as the last banner has it."""
        return re.findall(rf"^  {service} +(\S+)", self.log("local"), re.MULTILINE)[-1]


class Separate(Cluster):
    """A process and a configuration directory for each daemon."""

    kind = "separate processes"
    has_default_timers = False

    def __init__(
        self, binary: pathlib.Path | str, root: pathlib.Path, settings: dict[str, Any], oms: int = 1, scms: int = 1, datanodes: int = DATANODES
    ) -> None:
        # A value of `None` restores the default.
        super().__init__(binary, root, {key: value for key, value in settings.items() if value is not None})
        self.datanodes = [f"dn{i}" for i in range(1, datanodes + 1)]
        self.oms = [f"om{i}" for i in range(1, oms + 1)]
        self.scms = [f"scm{i}" for i in range(1, scms + 1)]
        self.write_configuration()

    @property
    def conf(self) -> pathlib.Path:
        return self.root / "conf" / "client"

    def write_configuration(self) -> None:
        ports = iter(range(free_ports(40 + 12 * len(self.datanodes)), 65536))
        address = lambda name: f"{self.host(name)}:{next(ports)}"  # noqa: E731
        common = ({} if self.has_default_timers else ONE_MACHINE) | self.scm_settings(address, ports) | self.settings
        if len(self.oms) > 1:
            common |= {"ozone.om.service.ids": SERVICE, f"ozone.om.nodes.{SERVICE}": ",".join(self.oms)}
        for name in self.oms:
            suffix = f".{SERVICE}.{name}" if len(self.oms) > 1 else ""
            common |= {
                f"ozone.om.address{suffix}": address(name),
                f"ozone.om.http-address{suffix}": address(name),
                f"ozone.om.grpc.port{suffix}": next(ports),
                f"ozone.om.ratis.port{suffix}": next(ports),
            }
        write_site(self.conf, common)
        for name in self.scms:
            own = {"ozone.scm.node.id": name} if len(self.scms) > 1 else {}
            write_site(self.root / "conf" / name, common | own | {"ozone.metadata.dirs": self.root / "data" / name})
        for name in self.oms:
            own = {"ozone.om.node.id": name} if len(self.oms) > 1 else {}
            write_site(self.root / "conf" / name, common | own | {"ozone.metadata.dirs": self.root / "data" / name})
        for name in self.datanodes:
            data = self.root / "data" / name
            write_site(
                self.root / "conf" / name,
                common
                | {
                    "ozone.metadata.dirs": data / "meta",
                    "ozone.scm.datanode.id.dir": data / "meta",
                    "hdds.datanode.dir": data / "hdds",
                    "hdds.datanode.hostname": self.host(name),
                    "hdds.container.ipc.port": next(ports),
                    "hdds.container.ratis.ipc.port": next(ports),
                    "hdds.container.ratis.admin.port": next(ports),
                    "hdds.container.ratis.server.port": next(ports),
                    "hdds.container.ratis.datastream.port": next(ports),
                    "hdds.datanode.replication.port": next(ports),
                    "hdds.datanode.client.address": address(name),
                    "hdds.datanode.http-address": address(name),
                },
            )

    def scm_settings(self, address, ports):
        """Where SCM listens, or each of several."""
        if len(self.scms) == 1:
            datanodes = address("scm1")
            named = {f"ozone.scm.{port}.address": address("scm1") for port in ("client", "block.client", "security.service")}
            return named | {
                "ozone.scm.names": datanodes,
                "ozone.scm.datanode.address": datanodes,
                "ozone.scm.http-address": address("scm1"),
                "ozone.scm.ratis.port": next(ports),
                "ozone.scm.grpc.port": next(ports),
            }
        settings = {"ozone.scm.service.ids": SCM_SERVICE, f"ozone.scm.nodes.{SCM_SERVICE}": ",".join(self.scms)}
        for name in self.scms:
            settings |= {f"ozone.scm.address.{SCM_SERVICE}.{name}": self.host(name), f"ozone.scm.http-address.{SCM_SERVICE}.{name}": address(name)}
            settings |= {f"ozone.scm.{port}.port.{SCM_SERVICE}.{name}": next(ports) for port in SCM_PORTS}
        return settings

    def scm_address(self, name: str) -> str:
        """Where an SCM answers clients."""
        settings = read_site(self.conf)
        port = settings.get(f"ozone.scm.client.port.{SCM_SERVICE}.{name}")
        return f"{self.host(name)}:{port}" if port else settings["ozone.scm.client.address"]

    def config(self, name: str) -> list[str]:
        return ["--config", str(self.root / "conf" / name)]

    def as_scm(self, name: str) -> list[str]:
        """The options with which a command for another daemon also has the settings of this SCM, as on a machine with both."""
        site = read_site(self.root / "conf" / name)
        home = site["ozone.metadata.dirs"]
        own = {key: value for key, value in site.items() if key == "ozone.scm.node.id" or key.startswith("hdds.scm.") and "keytab" in key}
        own |= {"ozone.scm.db.dirs": home, "hdds.metadata.dir": home, "ozone.scm.ha.ratis.storage.dir": f"{home}/scm.ratis"}
        return [word for key, value in own.items() for word in ("-D", f"{key}={value}")]

    def cluster_id(self) -> str:
        """As the datanodes' disks have it."""
        return next(self.root.glob("data/*/*/hdds/CID-*")).name

    def configure(self, name: str, settings: Mapping[str, object]) -> None:
        """Changes settings of one daemon, from its next start on."""
        conf = self.root / "conf" / name
        write_site(conf, {**read_site(conf), **settings})

    def configure_all(self, settings: Mapping[str, object]) -> None:
        super().configure_all(settings)
        for conf in (self.root / "conf").iterdir():
            self.configure(conf.name, settings)

    def embed_hdfs(self) -> dict[str, str]:
        """Makes OMs and datanodes serve hdfs:// from their next start on. Returns the NameNode address of each OM."""
        ports = iter(range(free_ports(len(self.oms) + 2 * len(self.datanodes)), 65536))
        namenodes = {name: f"{self.host(name)}:{next(ports)}" for name in self.oms}
        for name in [*self.oms, *self.datanodes]:
            own = {"address": namenodes[name]} if name in namenodes else {}
            own = own or {key: f"{self.host(name)}:{next(ports)}" for key in ("data-address", "datanode.rpc-address")}
            self.configure(name, {f"ozonide.hdfs.{key}": value for key, value in (own | {"embedded": "true", "http.enabled": "false"}).items()})
        return namenodes

    def format(self, name: str, kind: str) -> None:
        if not (self.root / "data" / name).exists():
            self.format_now(name, kind)

    def format_now(self, name: str, kind: str) -> None:
        with (self.root / f"{name}.log").open("ab") as log:
            how = "--bootstrap" if kind == "scm" and name != "scm1" else "--init"
            command = [*self.launcher(name), str(self.program(name)), *self.config(name), kind, how]
            subprocess.run(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, timeout=START_SECONDS_MAX, check=True)

    def start_daemon(self, name: str) -> Process:
        kind = {"s": "scm", "o": "om", "d": "datanode"}[name[0]]
        return self.spawn(name, *self.config(name), kind)

    def address_of(self, om: str) -> str:
        """Where an Ozone Manager answers clients."""
        settings = read_site(self.conf)
        return settings.get(f"ozone.om.address.{SERVICE}.{om}") or settings["ozone.om.address"]

    def start(self) -> None:
        for name in self.scms:
            # The first begins the cluster, the others join it.
            self.format(name, "scm")
            scm = self.start_daemon(name)
            self.wait_for(name, lambda: listens(self.scm_address(name)), scm)  # noqa: B023
        for name in self.oms:
            self.format(name, "om")
            self.start_daemon(name)
        for name in self.datanodes:
            self.start_daemon(name)
        for name in self.oms:
            self.wait_for(name, lambda: listens(self.address_of(name)), self.processes[name])  # noqa: B023


class Services(Separate):
    """SCM with a service id, and two Ozone Managers, each the only node of a service of its own, in one configuration."""

    kind = "separate processes with service ids"
    SERVICES = {"om1": "first", "om2": "second"}

    def write_configuration(self) -> None:
        super().write_configuration()
        common = read_site(self.conf)
        ports = iter(range(free_ports(8), 65536))
        named = {}
        for key in [key for key in common if key.startswith(("ozone.om.", "ozone.scm.")) and key.endswith(("address", ".port"))]:
            value = common.pop(key)
            if key.startswith("ozone.om."):
                named[f"{key}.first.om1"] = value
                named[f"{key}.second.om2"] = next(ports) if key.endswith(".port") else f"{HOST}:{next(ports)}"
            elif key.endswith(".http-address") or key.endswith(".port"):
                named[f"{key}.scms.scm1"] = value
            else:
                named[f"{key}.scms.scm1"] = value
                named[f"{key.removesuffix('address')}port.scms.scm1"] = value.rsplit(":", 1)[1]
        common.pop("ozone.scm.names")
        common |= named | {
            "ozone.om.service.ids": "first,second",
            "ozone.om.nodes.first": "om1",
            "ozone.om.nodes.second": "om2",
            "ozone.scm.service.ids": "scms",
            "ozone.scm.nodes.scms": "scm1",
            "ozone.scm.address.scms.scm1": HOST,
        }
        write_site(self.conf, common)
        for name, service in self.SERVICES.items():
            write_site(
                self.root / "conf" / name, common | {"ozone.metadata.dirs": self.root / "data" / name, "ozone.om.internal.service.id": service}
            )
        own = {"scm1": {"ozone.metadata.dirs": self.root / "data" / "scm1"}} | {
            name: {
                key: value
                for key, value in read_site(self.root / "conf" / name).items()
                if key.startswith("hdds.") or key in ("ozone.metadata.dirs", "ozone.scm.datanode.id.dir")
            }
            for name in self.datanodes
        }
        for name, settings in own.items():
            write_site(self.root / "conf" / name, common | settings)

    @property
    def om(self) -> str:
        return read_site(self.conf)["ozone.om.address.first.om1"]

    def fsck_options(self) -> list[list[str]]:
        return [["--om-service-id", service] for service in self.SERVICES.values()]

    def start(self) -> None:
        settings = read_site(self.conf)
        self.format("scm1", "scm")
        scm = self.start_daemon("scm1")
        self.wait_for("SCM", lambda: listens(settings["ozone.scm.client.address.scms.scm1"]), scm)
        for name, service in self.SERVICES.items():
            self.format(name, "om")
            om = self.start_daemon(name)
            self.wait_for("OM", lambda: listens(settings[f"ozone.om.address.{service}.{name}"]), om)  # noqa: B023
        for name in self.datanodes:
            self.start_daemon(name)


class Running(Cluster):
    """A cluster that somebody else started, known by its configuration directory: for recording."""

    kind = "running"

    def __init__(self, conf):
        super().__init__(os.devnull, pathlib.Path(conf), {})
        self.skip_fsck("the cluster is not under test")

    @property
    def conf(self) -> pathlib.Path:
        return self.root

    def start(self) -> None:
        pass

    def stop(self) -> None:
        pass
