"""The clusters of this suite."""

import pathlib
from typing import Any

import pytest

from tests.harness import clients
from tests.harness.cluster import Cluster, Local, Running, Separate
from tests.harness.clusters import Clusters
from tests.harness.settings import WITH_JAVA_DAEMONS
from tests.interop.shell import Shell, connect

# By default, a Java datanode needs 20 GB of free space.
LITTLE_FREE_SPACE = {"hdds.datanode.volume.min.free.space": "100MB", "hdds.datanode.volume.min.free.space.percent": "0.001"}
# With these settings, the rows of deleted keys remain in their tables.
NO_DELETION = {"ozone.block.deleting.service.interval": "1h", "ozone.directory.deleting.service.interval": "1h"}


class Mixed(Separate):
    """A cluster in which Java Ozone runs the daemons in `java`, from their next start on. At first, `java` has all daemons."""

    def __init__(self, binary: pathlib.Path, root: pathlib.Path, settings: dict[str, Any], **counts: int) -> None:
        clients.require_java()
        super().__init__(binary, root, WITH_JAVA_DAEMONS | settings, **counts)
        self.java = {*self.scms, *self.oms, *self.datanodes}

    def program(self, name: str) -> pathlib.Path | str:
        return clients.JAVA if name in self.java else self.binary

    def describe(self, name: str) -> str:
        return f"{name} ({'Java' if name in self.java else 'Ozonide'})"

    def swap(self, name: str) -> None:
        """Restarts a daemon on its directories with the other implementation."""
        self.down(name)
        self.java ^= {name}
        # docs/deploy/migrate.md has this step for the return of a datanode that Ozonide has initialized.
        if name in self.java and (logs := self.root / "data" / name / "hdds/raft-log").is_dir():
            self.configure(name, {"hdds.container.ratis.datanode.storage.dir": logs})
        self.start_daemon(name)


def start_cluster(clusters: Clusters, config: pytest.Config, client: str, settings: dict[str, Any] | None = None) -> Shell:
    """Starts the kind of cluster that the options select, and returns a client once it can write."""
    if config.option.conf:
        return connect(clusters, clusters.add(Running(config.option.conf)), client)
    kind: type[Cluster] = Mixed if config.option.java_daemons else Separate if config.option.separate else Local
    shell = connect(clusters, clusters.start(kind(clusters.binary, clusters.root, settings or {})), client)
    shell.await_writable()
    return shell


def local_ports(cluster: Local) -> dict[str, int]:
    """The ports that `ozone local run` has chosen, by name."""
    lines = (cluster.root / "data" / "ports").read_text().splitlines()
    return {name: int(port) for name, port in (line.split("=") for line in lines if "=" in line)}
