"""Datanodes in racks, each with an address of its own and two disks, that hold many small closed containers."""

import collections
import dataclasses
import json
import pathlib
import re
import subprocess
from collections.abc import Collection

from tests.harness import clients
from tests.harness.machines import Machines
from tests.harness.options import Options
from tests.harness.ports import HOST
from tests.harness.settings import WITH_JAVA_DAEMONS
from tests.lockstep.control import is_virtual

KEY_BYTES = 300_000
# This many keys are written before each closing of the containers.
KEYS = 60
# SCM gives writers 150 s before it closes a container, and the command and its report take a heartbeat each.
CLOSE_SECONDS_MAX = 240


class Racks(Machines):
    """The daemons whose names begin with one of `java` are Java Ozone's. Commands and load are always Ozonide's."""

    # In real time the tests are benchmarks, and these settings keep the wait for timers out of their results.
    SHORT_TIMERS = {
        "ozone.scm.stale.node.interval": "6s",
        "ozone.scm.dead.node.interval": "10s",
        "ozone.scm.heartbeat.thread.interval": "1s",
        "hdds.scm.replication.thread.interval": "5s",
        "hdds.scm.replication.under.replicated.interval": "5s",
        "hdds.scm.replication.over.replicated.interval": "5s",
        # A replication command without a result is sent again after this long.
        "hdds.scm.replication.event.timeout": "40s",
        "hdds.scm.replication.event.timeout.datanode.offset": "10s",
        "ozone.scm.close.container.wait.duration": "1s",
        "hdds.container.report.interval": "30s",
        "hdds.node.report.interval": "5s",
        "hdds.datanode.periodic.disk.check.interval.minutes": "1",
        "hdds.datanode.disk.check.min.gap": "1s",
        "hdds.container.scrub.data.scan.interval": "20s",
        "hdds.container.scrub.min.gap": "10s",
        "hdds.container.scrub.volume.bytes.per.second": "100000000",
        "hdds.scm.wait.time.after.safemode.exit": "5s",
        "ozone.scm.pipeline.creation.interval": "5s",
        # The open containers of a pipeline without a majority are re-replicated only after its removal.
        "ozone.scm.pipeline.destroy.timeout": "10s",
        "ozone.scm.pipeline.scrub.interval": "5s",
    }

    def __init__(self, options: Options, datanodes: int, racks: int, java: Collection[str], settings: dict[str, object]) -> None:
        if java:
            clients.require_java()
            settings = WITH_JAVA_DAEMONS | settings
        self.racks, self.java, table = racks, tuple(java), options.root / "racks"
        if racks > 1:
            settings = settings | {
                "net.topology.node.switch.mapping.impl": "org.apache.hadoop.net.TableMapping",
                "net.topology.table.file.name": table,
            }
        settings = settings | {"hdds.scm.safemode.min.datanode": datanodes, "hdds.datanode.use.datanode.hostname": "true"}
        super().__init__(dataclasses.replace(options, ha=False, default_timers=is_virtual()), datanodes, settings)
        table.write_text("".join(f"{self.host(name)}\t{self.rack(name)}\n" for name in self.datanodes))
        for name in self.datanodes:
            self.configure(name, {"hdds.datanode.dir": ",".join(str(self.root / "data" / name / f"disk{number}") for number in (1, 2))})
        # The containers that `fill` has closed.
        self.filled: list[int] = []

    def is_java(self, name: str) -> bool:
        return name.startswith(self.java)

    def program(self, name: str) -> pathlib.Path | str:
        return clients.JAVA if self.is_java(name) else self.binary

    def host(self, name: str) -> str:
        return f"127.0.0.{10 + int(name[2:])}" if name.startswith("dn") else HOST

    def rack(self, name: str) -> str:
        return f"/rack{1 + int(name[2:]) % self.racks}"

    def in_service(self) -> dict[str, str]:
        """The rack of each healthy datanode that is not decommissioned, as SCM knows it."""
        known = self.admin.datanodes().items()
        return {name: node["networkLocation"] for name, node in known if node["healthState"] == "HEALTHY" and node["opState"] != "DECOMMISSIONED"}

    def replicas(self, ids: list[int]) -> dict[int, dict[str, int]]:
        """For each container, the bytes of its closed replicas on datanodes in service."""
        in_service, found = self.in_service(), {}
        for start in range(0, len(ids), 100):
            # An id that does not exist is added, so that the command prints a list even for one container.
            listed = self.admin.attempt("admin", "container", "info", "--json", *ids[start : start + 100], 1_000_000_000).stdout
            for row in json.loads(re.sub(r",\s*\]\s*$", "]", listed)):
                closed = {self.admin.name(it["datanodeDetails"]): it["bytesUsed"] for it in row["replicas"] if it["state"] == "CLOSED"}
                found[row["containerInfo"]["containerID"]] = {name: size for name, size in closed.items() if name in in_service}
        return found

    def holders(self) -> list[str]:
        """The running datanodes with a replica of a filled container."""
        return sorted({name for names in self.replicas(self.filled).values() for name in names} & self.processes.keys())

    def directories(self) -> dict[int, set[pathlib.Path]]:
        """The directories of each container on the remaining disks of running datanodes."""
        found = collections.defaultdict(set)
        for name in self.processes.keys() & set(self.datanodes):
            for path in (self.root / "data" / name).glob("disk*/hdds/*/current/containerDir*/[0-9]*"):
                found[int(path.name)].add(path)
        return found

    def unhealthy(self, ids: list[int]) -> list[int]:
        """The containers that have fewer than three replicas, or all replicas in one of several racks."""
        replicas, racks = self.replicas(ids), self.in_service()
        racks_min = min(2, len(set(racks.values())))
        return [id for id, names in replicas.items() if len(names) < 3 or len({racks[name] for name in names if name in racks}) < racks_min]

    def fill(self, containers: int) -> None:
        """Writes keys, and closes their containers after a few each."""
        keys = 0

        def are_closed() -> bool:
            # Containers without keys are ignored. They were allocated for writers that ended before they wrote to them.
            rows = [row for row in self.admin.container_rows() if row["numberOfKeys"]]
            self.filled = [row["containerID"] for row in rows]
            return sum(row["numberOfKeys"] for row in rows) == keys and not self.unhealthy(self.filled)

        while len(self.directories().keys() & self.admin.containers().keys()) < containers:
            self.admin.run("freon", "ockg", "-n", KEYS, "-t", 8, "-s", KEY_BYTES, "-p", f"fill{keys}")
            keys += KEYS
            self.admin.close_containers()
        self.until(f"closed containers have all {keys} keys", are_closed, self.explain, CLOSE_SECONDS_MAX)

    def explain(self) -> str:
        return self.admin.attempt("admin", "container", "info", "--explain", *self.unhealthy(self.filled)[:3]).stdout

    def start_load(self, prefix: str, seconds: int, rate: float) -> list[subprocess.Popen[str]]:
        """A freon that writes, and one that reads."""
        shared = ["-t", 2, "--duration", f"{seconds}s", *(["--rate", rate] if rate else [])]
        loads = (["ockg", "-s", KEY_BYTES, "-p", prefix, "-n", 100_000_000], ["ockv", "-p", "fill0", "-n", KEYS])
        commands = ([self.binary, "--config", self.conf, "freon", *words, *shared] for words in loads)
        return [subprocess.Popen(list(map(str, command)), stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) for command in commands]
