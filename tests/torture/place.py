"""The cluster under torture: separate processes, each in surroundings of its own."""

import fnmatch
import os
import pathlib
import shutil
import time

from tests.harness import clients
from tests.harness.admin import Admin
from tests.harness.bridge import Bridge
from tests.harness.cluster import DATANODES, Separate
from tests.harness.disks import Disks, sync
from tests.harness.ports import HOST
from tests.harness.preload import Clock, Errors, preloading

# Small, so that blocks, containers and log segments are begun and ended often.
SETTINGS = {
    "ozone.scm.container.size": "64MB",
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
    # The default, 1 GB, is a third of a datanode's disk here.
    "ozone.scm.datanode.ratis.volume.free-space.min": "64MB",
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

ARCHIVE = {"ozonide.om.archive.enabled": "true", "ozonide.om.archive.log.size": "128KB", "ozonide.om.archive.check.interval": "10s"}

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


class Place(Separate):
    """`disks`, `network`, `clock` and `errors` are None where the machine does not permit them; `missing` says so."""

    def __init__(self, binary, root, wanted, settings, disk_bytes, oms=1, scms=1, datanodes=DATANODES, java=()):
        self.java = java
        root.mkdir(parents=True, exist_ok=True)
        self.names = [*(f"scm{i}" for i in range(1, scms + 1)), *(f"om{i}" for i in range(1, oms + 1)), *(f"dn{i}" for i in range(1, datanodes + 1))]
        self.missing = {}
        # The process of the load generator.
        self.load = None
        # A rebuild forgets open keys and queued deletions, whose blocks are then unreferenced.
        self.was_rebuilt = False
        self.admin = Admin(self)
        self.spares = datanodes > DATANODES
        # Containers of which one replica is damaged.
        self.damaged = set()
        self.disks = self.network = self.clock = self.errors = None
        try:
            self.disks = self.made(wanted, "disks", lambda: Disks(root, self.names, disk_bytes))
            self.network = self.made(wanted, "network", lambda: Bridge(self.names))
            self.clock = self.made(wanted, "clock", lambda: Clock(root, self.names))
            self.errors = self.made(wanted, "errors", lambda: Errors(root, self.names))
            super().__init__(binary, root, SETTINGS | (SPARES if self.spares else {}) | settings, oms, scms, datanodes)
            for name in java:
                self.configure(name, JAVA_SETTINGS)
            if self.spares:
                for name in self.datanodes:
                    self.configure(name, {"hdds.datanode.dir": ",".join(map(str, self.disks_of(name)))})
        except BaseException:
            self.close_surroundings()
            raise

    def made(self, wanted, kind, make):
        """Surroundings that work, or None."""
        if kind not in wanted:
            return None
        part = make()
        try:
            part.create()
            part.try_out()
        except (RuntimeError, OSError, ValueError) as problem:
            part.close()
            self.missing[kind] = str(problem)
            return None
        except BaseException:
            part.close()
            raise
        return part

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

    def pause(self, seconds):
        time.sleep(seconds)

    def kill(self, name):
        self.processes[name].kill()

    def cut_power(self, names: list[str]) -> None:
        self.disks.cut_power(names, [self.processes[name].child for name in names])

    def terminate(self, name):
        self.processes[name].stop()

    def signal(self, name, number):
        self.processes[name].child.send_signal(number)

    def ended(self):
        """Daemons that run no more."""
        return [name for name in self.names if not self.processes[name].alive()]

    def close(self):
        for process in self.processes.values():
            if process.alive():
                process.kill()
        self.close_surroundings()

    def close_surroundings(self):
        for part in (self.disks, self.network):
            if part:
                part.close()
