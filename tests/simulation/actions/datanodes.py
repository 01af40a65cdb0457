"""Datanodes and disks that are added, drained, replaced or restored (docs/operate/datanodes.md and disks.md)."""

import random
import time

from tests.harness import latency, logs
from tests.harness.deployed import machine_of
from tests.harness.disk_snapshot import DiskSnapshot
from tests.harness.operated import remove
from tests.lockstep.disk import Disk
from tests.simulation.catalog import action
from tests.simulation.clients.admin import Json
from tests.simulation.fault import HEARTBEAT_SECONDS
from tests.simulation.layouts import Layout
from tests.simulation.oracle.status import REPAIR_SECONDS_MAX
from tests.simulation.outcomes import Inapplicable, Violation
from tests.simulation.procedure import SPARE, Procedure

# A run has few of the long procedures, because each takes many minutes.
LONG_PROCEDURES_MAX = 2


class Datanodes(Procedure):
    NAME, CHANCE = "datanodes", 0.1
    # With `damage`, a second machine would lose data.
    EXCLUDES = ("damage",)

    @staticmethod
    def fits(layout: Layout) -> bool:
        return layout.datanodes >= 3

    def start(self) -> None:
        self.second_disks: dict[str, Disk] = {}
        self.long_procedures = 0

    def choose_for_long(self, choice: random.Random) -> str:
        if self.long_procedures == LONG_PROCEDURES_MAX:
            raise Inapplicable
        self.begin()
        self.long_procedures += 1
        return choice.choice(self.site.datanodes)

    def await_state(self, name: str, state: str) -> None:
        self.until(f"{name} is {state}", lambda: self.site.admin.datanodes()[name]["opState"] == state, REPAIR_SECONDS_MAX)
        self.until(f"{name} has persisted {state}", lambda: self.site.admin.datanodes()[name]["persistedOpState"] == state)

    def await_replicas(self) -> None:
        self.until("all keys are replicated", lambda: (it := self.site.fsck())["complete"] and not it["keys"], REPAIR_SECONDS_MAX)

    def has_single_replicas(self) -> bool:
        configs = [it["replicationConfig"] for it in self.site.admin.container_rows()]
        return any(it["requiredNodes"] == 1 and it["replicationType"] == "RATIS" for it in configs)

    @action(covers=["datanode"])
    def add(self, _: random.Random) -> None:
        if (name := f"dn{SPARE}") not in self.site.datanodes:
            self.set_up_spare(name)
            self.site.datanodes.append(name)
            self.site.up(name)
            self.await_ready(name)

    @action(weight=2, covers=["admin datanode decommission", "admin datanode recommission"])
    def decommission(self, choice: random.Random) -> None:
        name = self.choose_for_long(choice)
        if len(self.site.datanodes) == 3 and not self.site.command("admin", "datanode", "decommission", self.site.host(name)).returncode:
            raise Violation("truth: one of three datanodes is decommissioned", name)
        self.add(choice)
        self.drain(choice, name, "decommission", "DECOMMISSIONED")

    @action(weight=2, covers=["admin datanode maintenance", "admin datanode recommission"])
    def maintain(self, choice: random.Random) -> None:
        name = self.choose_for_long(choice)
        # A spare datanode is added first, because erasure coding needs five in service.
        if len(self.site.datanodes) == 5:
            self.add(choice)
        self.drain(choice, name, "maintenance", "IN_MAINTENANCE")

    def drain(self, choice: random.Random, name: str, command: str, state: str) -> None:
        """Drains a datanode and recommissions it. Meanwhile SCM often restarts or a fault occurs, and sometimes the operator cancels early."""
        with self.run.disturbance(f"{command} ({name})", latency.WRITE_SECONDS):
            for _ in range(choice.choice([1, 2])):
                self.admin("datanode", command, self.site.host(name))
            if choice.random() < 0.7:
                time.sleep(2 * HEARTBEAT_SECONDS)
                if choice.random() < 0.3:
                    self.restart(self.leader("scm"))
                else:
                    # The drained machine takes no writes, so it counts as the first of two faults.
                    with self.run.disturbance(f"a fault beside {name}", 0, [machine_of(name)], recovery=0):
                        self.admit_fault(choice)
                        self.await_ready(*self.site.daemons)
            if choice.random() > 0.85:
                time.sleep(choice.uniform(0, 200))
            else:
                self.await_state(name, state)
                with self.without(state, name):
                    self.stop(name)
                    time.sleep(choice.choice([5, 60]))
                    if keys := self.keys_that_need(name, state):
                        raise Violation("truth: a drained datanode is still needed", f"{name} is {state}: {keys[:3]}")
                    self.site.up(name)
            self.admin("datanode", "recommission", self.site.host(name))
            self.await_state(name, "IN_SERVICE")

    def keys_that_need(self, name: str, state: str) -> list[Json]:
        """The keys that are damaged or under-replicated because the drained datanode is down.

        Containers that it never had do not count, because a degraded pipeline of the other datanodes can leave them under-replicated."""
        stored = {int(file.stem) for file in self.site.drives[machine_of(name)].point.rglob("metadata/*.container")}

        def lacks_its_replica(key: Json) -> bool:
            return state == "DECOMMISSIONED" and any(block["containerId"] in stored for block in key["blocks"])

        return [key for key in self.site.fsck()["keys"] if key["status"] != "UNDER_REPLICATED" or lacks_its_replica(key)]

    @action(weight=3)
    def replace_disk(self, choice: random.Random) -> None:
        """Replaces the data disk, the metadata disk or all disks of a datanode, unless keys with replication factor 1 would be lost."""
        site, name, lost = self.site, self.choose_for_long(choice), choice.choice(["data", "data", "metadata", "all"])
        self.await_replicas()
        self.expect_errors([name], ["has been lost and cannot be recreated"])
        with self.without(f"loss of disks: {lost}", name):
            (self.stop if lost == "data" else site.crash)(name)
            volume, *metadata = site.files(name)
            if self.has_single_replicas():
                lost = "none"
            second = list(self.second_disks[name].point.iterdir()) if name in self.second_disks else []
            metadata = [path for path in metadata if path.name not in ("db.checkpoints", "db.snapshots")]
            remove({"none": [], "data": [*volume.iterdir()], "metadata": metadata, "all": [volume, *metadata, *second]}[lost])
            if lost == "data":
                (volume / "replacement").touch()
            site.up(name)
            self.await_ready(name)
            if lost == "all":
                self.until("the old id is DEAD", lambda: site.admin.query("datanode", "list", "--json", "--node-state", "DEAD"), REPAIR_SECONDS_MAX)
            self.await_replicas()
        if lost == "all":
            self.restart(*site.scms)
        self.truth.await_clean_status()

    @action(weight=2)
    def restore_snapshot(self, choice: random.Random) -> None:
        """Returns the disks or the Raft logs of a datanode to a snapshot from some minutes ago, unless keys with replication factor 1 would be lost."""
        site, name = self.site, self.choose_for_long(choice)
        if name in self.second_disks:
            raise Inapplicable
        self.await_replicas()
        is_whole = choice.choice([True, False])
        self.expect_errors([name], [logs.STALE_LOG] if is_whole else [logs.STALE_LOG, logs.REPLAY_OF_DELETED_CONTAINER])
        with self.without("snapshot of the disks", name):
            site.crash(name)
            snapshot = DiskSnapshot(site, site.files(name) if is_whole else site.data(name).glob("hdds/raft-log"))
            site.up(name)
            self.await_ready(name)
        time.sleep(choice.choice([5, 2 * HEARTBEAT_SECONDS, 300]))
        with self.without("restore of the disks", name):
            site.crash(name)
            if not self.has_single_replicas():
                snapshot.restore()
                site.drives[machine_of(name)].sync()
            site.up(name)
            self.await_ready(name)
            self.await_replicas()
        self.truth.await_clean_status()

    @action(covers=[f"admin datanode diskbalancer {it}" for it in ("start", "update", "stop", "report")])
    def add_disk(self, choice: random.Random) -> None:
        """Adds a disk to a datanode and starts the disk balancer, which may keep running during the next steps."""
        self.begin()
        site, name = self.site, choice.choice(self.site.datanodes)
        if name not in self.second_disks:
            disk = self.second_disks[name] = Disk(site.root / "data" / f"second-{name}", site.disk_bytes)
            site.configure(name, {"hdds.datanode.dir": f"{site.directory_settings(name)['hdds.datanode.dir']},{disk.point}"})
            self.restart(name)
        if str(self.second_disks[name].point) not in self.admin("datanode", "diskbalancer", "report", site.host(name)):
            raise Violation("truth: an added disk is not listed", name)
        self.admin("datanode", "diskbalancer", "start", site.host(name), "--threshold-percentage", 0.0001, "--stop-after-disk-even", "false")
        time.sleep(choice.choice([0, 70]))
        self.admin("datanode", "diskbalancer", *choice.choice([["stop"], ["update", "--bandwidth-in-mb", "100"]]), site.host(name))
