"""Clusters for benchmarks, in temporary directories."""

import contextlib
import pathlib
import shutil
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator, Mapping
from typing import Any

from tests.bench.measure import READY_SECONDS_MAX, cpu_clock, wait_ready
from tests.harness.clients import JAVA
from tests.harness.cluster import Cluster, Separate
from tests.harness.clusters import Clusters
from tests.harness.options import Options
from tests.harness.prerequisites import Unavailable

OBS, FSO = "OBJECT_STORE", "FILE_SYSTEM_OPTIMIZED"


@contextlib.contextmanager
def temporary_clusters(binary: pathlib.Path, parent: pathlib.Path | None = None, **options: Any) -> Iterator[Clusters]:
    """`options` are those of `Options`. After a failure, only the logs are kept, since the data can be large."""
    with tempfile.TemporaryDirectory(prefix="ozonide-bench-", dir=parent) as root:
        try:
            with Clusters(Options(binary, pathlib.Path(root), **options)) as clusters:
                yield clusters
        except Unavailable:
            raise
        except Exception as error:
            kept = tempfile.mkdtemp(prefix="ozonide-bench-logs-")
            for log in pathlib.Path(root).glob("*.log"):
                shutil.copy(log, kept)
            error.add_note(f"the logs of {root} are now in {kept}")
            raise


class Commands:
    """Ozonide's client. Unlike `Admin`, it has no time limit, and its output includes standard error."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster

    def spawn(self, *words: object, output: int = subprocess.PIPE) -> subprocess.Popen[str]:
        command = [self.cluster.binary, "--config", str(self.cluster.conf), *map(str, words)]
        environment = self.cluster.admin_environment()
        return subprocess.Popen(command, env=environment, stdin=subprocess.DEVNULL, stdout=output, stderr=subprocess.STDOUT, text=True)

    def run(self, *words: object) -> str:
        return output_of(self.spawn(*words))

    def succeeds(self, *words: object) -> bool:
        return self.spawn(*words, output=subprocess.DEVNULL).wait() == 0

    def can_write(self, prefix: str = "ready") -> bool:
        return self.succeeds("freon", "ockg", "-n", 1, "-t", 1, "-s", 1, "-p", prefix)


def output_of(command: subprocess.Popen[str]) -> str:
    """Waits for a command, which must succeed, and returns its output."""
    try:
        output, _ = command.communicate()
    finally:
        command.kill()
    if command.returncode:
        raise RuntimeError(f"{command.args!r} failed with {command.returncode}:\n{output[-2000:]}")
    return output


class Bench(Separate):
    """A cluster for a benchmark. The client runs `binary`, and so do the daemons, unless `programs` names another program for them."""

    def __init__(self, clusters: Clusters, settings: dict[str, Any], program: pathlib.Path | None = None, **members: int) -> None:
        super().__init__(clusters.binary, clusters.root, {"ozone.http.basedir": clusters.root} | settings, **members)
        self.programs = dict.fromkeys([*self.scms, *self.oms, *self.datanodes, "s3g"], program or clusters.binary)
        self.client = Commands(self)
        self.run = self.client.run

    def program(self, name: str) -> pathlib.Path:
        return self.programs[name]

    def await_pipeline(self) -> None:
        """Waits until keys with three replicas can be written."""
        if JAVA in self.programs.values():
            wait_ready(self)
        else:
            self.run("admin", "safemode", "wait", "-t", READY_SECONDS_MAX)
            self.wait_for("a pipeline", lambda: self.admin.pipelines("OPEN"), interval=0.5)

    def create_buckets(self, layouts: Mapping[str, str]) -> None:
        """Waits until the cluster accepts writes, and creates the volume `vol` with these buckets."""
        self.await_pipeline()
        self.run("sh", "volume", "create", "vol")
        for bucket, layout in layouts.items():
            self.run("sh", "bucket", "create", f"vol/{bucket}", "--layout", layout)

    def start_writer(self, seconds: int, *words: str) -> subprocess.Popen[str]:
        """Starts a freon whose four threads create empty keys in vol/other."""
        load = ("--operation", "CREATE_KEY", "-t", 4, "-n", 100_000_000, "--duration", f"{seconds}s", "-v", "vol", "-b", "other")
        return self.client.spawn("freon", "ommg", *load, *words)

    def database(self, om: str = "om1") -> pathlib.Path:
        return self.root / "data" / om / "om.db"

    def om_cpu_ms(self) -> float:
        return cpu_clock(self.processes["om1"].child.pid) * 1000

    def om_cost_ms(self, work: Callable[[], object], settle_seconds: float) -> float:
        """The CPU time that the OM spends on `work`, including what it does in the `settle_seconds` afterwards."""
        before = self.om_cpu_ms()
        work()
        time.sleep(settle_seconds)
        return self.om_cpu_ms() - before


@contextlib.contextmanager
def running(
    binary: pathlib.Path, settings: dict[str, Any], buckets: Mapping[str, str] | None = None, program: pathlib.Path | None = None, **members: int
) -> Iterator[Bench]:
    """Yields a cluster that accepts writes. Its volume `vol` has `buckets`, which maps each name to a layout."""
    with temporary_clusters(binary) as clusters:
        cluster = clusters.start(Bench(clusters, settings, program, **members))
        cluster.create_buckets(buckets or {})
        yield cluster
