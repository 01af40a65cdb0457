"""The cluster under torture: each daemon has its own disk, network namespace and clock."""

import fnmatch
import os
import pathlib
import shutil
import subprocess
from typing import TypeVar

from tests.harness import clients
from tests.harness.bridge import Bridge
from tests.harness.cluster import DATANODES, Separate
from tests.harness.clusters import Clusters
from tests.harness.disks import Disks, sync
from tests.harness.ports import HOST
from tests.harness.preload import Clock, Errors, preloading
from tests.harness.prerequisites import Unavailable
from tests.harness.settings import NO_ARCHIVE, RESERVING_ON_SMALL_DISKS
from tests.torture.scenario import Scenario

Injector = TypeVar("Injector", Disks, Bridge, Clock, Errors)

# Small, so that blocks and log segments are begun and ended often.
SETTINGS = {
    "ozone.scm.block.size": "8MB",
    "hdds.container.ratis.segment.size": "4MB",
    "hdds.container.ratis.segment.preallocated.size": "256KB",
    "hdds.ratis.snapshot.threshold": 300,
    "hdds.container.ratis.log.purge.gap": 200,
    "ozone.om.ratis.segment.size": "1MB",
    "ozone.om.ratis.segment.preallocated.size": "64KB",
    "ozone.om.ratis.snapshot.auto.trigger.threshold": 500,
    "ozone.om.ratis.log.purge.gap": 300,
    "ozone.scm.ha.ratis.segment.size": "1MB",
    "ozone.scm.ha.ratis.segment.preallocated.size": "64KB",
    "ozone.scm.ha.ratis.snapshot.threshold": 100,
    "ozone.block.deleting.service.interval": "10s",
    "hdds.scm.block.deleting.service.interval": "5s",
    "hdds.datanode.block.deleting.service.interval": "5s",
    "ozone.scm.pipeline.creation.interval": "5s",
    # A datanode that could not make its part of a pipeline blocks it for this long.
    "ozone.scm.pipeline.allocated.timeout": "20s",
    "ozone.scm.pipeline.scrub.interval": "5s",
    "hdds.pipeline.report.interval": "5s",
    "hdds.node.report.interval": "5s",
    "hdds.container.report.interval": "30s",
    "hdds.heartbeat.initial-interval": "1s",
    # SCM removes a pipeline whose datanodes are away for half a minute; most other faults are shorter.
    "ozone.scm.stale.node.interval": "20s",
    "ozone.scm.dead.node.interval": "40s",
    "ozone.scm.heartbeat.thread.interval": "1s",
    "ozone.scm.pipeline.destroy.timeout": "3s",
    "ozone.scm.close.container.wait.duration": "3s",
    "hdds.scm.replication.thread.interval": "3s",
    "hdds.scm.replication.event.timeout": "60s",
    "hdds.scm.replication.event.timeout.datanode.offset": "10s",
    "ozone.directory.deleting.service.interval": "2s",
}

# The archive writes checkpoints and frees its garbage during the faults.
ARCHIVE = {"ozonide.om.archive.log.size": "128KB", "ozonide.om.archive.check.interval": "10s"}

# A Java datanode does not start with segments smaller than its largest request, and keeps 20 GB of each disk free.
JAVA_SETTINGS: dict[str, object] = {"hdds.container.ratis.segment.size": "64MB", "hdds.datanode.volume.min.free.space": "64MB"}

# With more datanodes than a container needs, what is lost is replaced within a minute, and damage is looked for.
SPARES = {
    "ozone.scm.stale.node.interval": "10s",
    "ozone.scm.dead.node.interval": "20s",
    "hdds.scm.replication.thread.interval": "10s",
    # Nothing is copied for so long after another SCM leads; five minutes are the default.
    "hdds.scm.wait.time.after.safemode.exit": "20s",
    "ozone.scm.close.container.wait.duration": "10s",
    "hdds.container.scrub.data.scan.interval": "20s",
    "hdds.container.scrub.volume.bytes.per.second": "200MB",
    "hdds.datanode.periodic.disk.check.interval.minutes": "1",
}


class TortureCluster(Separate):
    """`disks`, `network`, `clock` and `errors` are None unless they are `wanted` and work on this machine; `missing` says why they do not."""

    def __init__(self, clusters: Clusters, scenario: Scenario, wanted: set[str | None], settings: dict[str, object]) -> None:
        root, self.java = clusters.root, scenario.java
        counts = {"scm": scenario.scms, "om": scenario.oms, "dn": scenario.datanodes}
        self.names = [f"{kind}{i}" for kind, count in counts.items() for i in range(1, count + 1)]
        self.missing: dict[str, str] = {}
        # The process of the load generator.
        self.load: subprocess.Popen[str]
        # A rebuild forgets open keys and queued deletions, whose blocks are then unreferenced.
        self.was_rebuilt = False
        self.spares = scenario.datanodes > DATANODES
        # Containers of which one replica is damaged.
        self.damaged: set[str] = set()
        self.disks = self.set_up(clusters, "disks", Disks(root, self.names, scenario.disk_gb << 30)) if "disks" in wanted else None
        self.network = self.set_up(clusters, "network", Bridge(self.names)) if "network" in wanted else None
        self.clock = self.set_up(clusters, "clock", Clock(root, self.names)) if "clock" in wanted else None
        self.errors = self.set_up(clusters, "errors", Errors(root, self.names)) if "errors" in wanted else None
        settings = SETTINGS | (SPARES if self.spares else {}) | (NO_ARCHIVE | RESERVING_ON_SMALL_DISKS if self.java else {}) | settings
        super().__init__(clusters.binary, root, settings, scenario.oms, scenario.scms, scenario.datanodes)
        for name in self.java:
            self.configure(name, JAVA_SETTINGS)
        if self.spares:
            for name in self.datanodes:
                self.configure(name, {"hdds.datanode.dir": ",".join(map(str, self.disks_of(name)))})

    def set_up(self, clusters: Clusters, kind: str, injector: Injector) -> Injector | None:
        clusters.callback(injector.close)
        try:
            injector.create()
            injector.try_out()
        except (RuntimeError, OSError, ValueError, Unavailable) as problem:
            injector.close()
            self.missing[kind] = str(problem)
            return None
        return injector

    def host(self, name):
        return self.network.addresses[name] if self.network else HOST

    def program(self, name: str) -> pathlib.Path | str:
        return clients.JAVA if name in self.java else self.binary

    def launcher(self, name):
        words = self.network.launcher(name) if self.network else []
        return words + preloading(name, *(part for part in (self.clock, self.errors) if part))

    def format(self, name, kind):
        mark = self.root / f"{name}.formatted"
        if not mark.exists():
            (self.root / "data" / name).mkdir(parents=True, exist_ok=True)
            self.format_now(name, kind)
            mark.touch()

    def files(self, name, pattern):
        """Of this name in the directory of a daemon, which may delete some meanwhile."""
        found = []
        for directory, _, files in os.walk(self.root / "data" / name):
            found += [pathlib.Path(directory, file) for file in fnmatch.filter(files, pattern)]
        return sorted(found)

    def log_size(self, name):
        return (self.root / f"{name}.log").stat().st_size

    def log_since(self, name, size):
        with (self.root / f"{name}.log").open("rb") as log:
            log.seek(size)
            return log.read().decode(errors="replace").splitlines()

    def disks_of(self, name):
        """Where a datanode keeps containers."""
        return [self.root / "data" / name / f"disk{i}" for i in (1, 2)]

    def wipe(self, name):
        """Nothing is left of what a daemon had."""
        for path in (self.root / "data" / name).iterdir():
            shutil.rmtree(path) if path.is_dir() else path.unlink()
        sync(self.root / "data" / name)

    def cut_power(self, names: list[str]) -> None:
        self.disks.cut_power(names, [self.processes.pop(name).child for name in names])

    def signal(self, name, number):
        self.processes[name].child.send_signal(number)

    def ended(self):
        """Daemons that run no more."""
        return [name for name in self.names if name not in self.processes or not self.processes[name].alive()]
