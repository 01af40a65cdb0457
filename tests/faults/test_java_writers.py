"""How long a Java writer waits when it loses its pipeline or its leader, with the default retry policy.

The `ofs://` jar that Hadoop users deploy is shaded: it cannot load the exception classes of Ratis by their usual names.
"""

import concurrent.futures
import re
import signal
import subprocess
import time

import pytest

from tests.harness import apache_hdfs, clients
from tests.harness.clusters import Clusters
from tests.harness.configuration import read_site, write_site
from tests.harness.latency import JAVA_PAUSE_SECONDS
from tests.harness.machines import Machines, machines
from tests.harness.objects import HSYNC, HsyncedFile
from tests.harness.operated import seconds_of

# A write that is not retried takes at most this long.
WRITE_SECONDS_MAX = 5


class ShadedHsyncedFile(HsyncedFile):
    """An hsynced file that is written with Hadoop's client and the shaded jar ozone-filesystem-hadoop3."""

    def __init__(self, cluster: Machines) -> None:
        self.machines, self.synced_bytes = cluster, 0
        root = f"ofs://{cluster.om}"
        client = apache_hdfs.Client(cluster.root / "jvm", root, {"fs.ofs.impl": "org.apache.hadoop.fs.ozone.RootedOzoneFileSystem"})
        write_site(client.root, read_site(cluster.conf))
        client.add_ozone_jars()
        client.compile(clients.JAVA_SOURCES / "Hsync.java")
        command = client.command("Hsync", root + self.PATH)
        with (cluster.root / "hsync.log").open("ab") as log:
            self.child = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, text=True, bufsize=1)


def open_file(clusters: Clusters, kind: type[HsyncedFile], settings: dict[str, object] | None = None) -> tuple[Machines, HsyncedFile]:
    """A file with hsynced data, on the cluster's only pipeline."""
    clients.require_java()
    cluster = machines(clusters, HSYNC | {"ozone.scm.datanode.pipeline.limit": 1} | (settings or {}), on_images=False)
    cluster.begin()
    (cluster.root / "work").mkdir()
    file = kind(cluster)
    clusters.callback(file.kill)
    file.append(1000)
    return cluster, file


def timed_append(file: HsyncedFile, seconds_max: float) -> float:
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        appended = pool.submit(seconds_of, lambda: file.append(2000))
        if concurrent.futures.wait([appended], seconds_max).not_done:
            file.kill()
            raise AssertionError(f"the hsync took more than {seconds_max} s, see hsync.log")
        return appended.result()


@pytest.mark.parametrize("kind", [ShadedHsyncedFile, HsyncedFile], ids=["shaded", "unshaded"])
def test_a_writer_leaves_a_removed_pipeline_at_once(clusters, kind, note):
    cluster, file = open_file(clusters, kind)
    (pipeline,) = cluster.admin.pipelines()
    cluster.admin.run("admin", "pipeline", "close", pipeline)
    removed = f"pipeline removed pipeline={pipeline}"
    cluster.until("the datanodes remove the pipeline", lambda: all(removed in cluster.log(name) for name in cluster.datanodes))
    cluster.until("another pipeline opens", lambda: cluster.admin.pipelines("OPEN"))
    logged = len(cluster.log("hsync"))
    note(f"the hsync took {timed_append(file, WRITE_SECONDS_MAX):.2f} s")
    # Ratis logs this before each retry.
    assert not re.search(rf"Failed\* .*@group-{pipeline[-12:].upper()}", cluster.log("hsync")[logged:])
    file.verify()


def leader(cluster: Machines) -> str:
    (pipeline,) = (row for row in cluster.admin.query("pipeline", "list", "--json") if len(row["nodes"]) == 3)
    return next(cluster.admin.name(node) for node in pipeline["nodes"] if node["id"] == pipeline["leaderId"])


def test_a_crashed_leader_costs_a_writer_one_pause(clusters, note):
    cluster, file = open_file(clusters, ShadedHsyncedFile)
    cluster.crash(leader(cluster))
    note(f"the hsync took {timed_append(file, JAVA_PAUSE_SECONDS + WRITE_SECONDS_MAX):.2f} s")
    file.verify()
    cluster.start_missing()


def test_a_leader_that_crashes_during_a_watch_stalls_no_later_write(clusters, note):
    """The client then continues its sliding window at the new leader, without marking a request as the first."""
    patient = {"hdds.container.ratis.watch.silence.timeout": "20s", "ozone.scm.stale.node.interval": "5m", "ozone.scm.dead.node.interval": "10m"}
    cluster, file = open_file(clusters, ShadedHsyncedFile, patient)
    old = leader(cluster)
    follower = cluster.processes[next(name for name in cluster.datanodes if name != old)].child
    follower.send_signal(signal.SIGSTOP)
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        appended = pool.submit(timed_append, file, cluster.options.patience)
        # The majority commits the write, and the watch waits for the follower.
        time.sleep(3)
        assert not appended.done(), "the hsync did not wait for all datanodes"
        cluster.crash(old)
        follower.send_signal(signal.SIGCONT)
        appended.result()
    note(f"the next hsync took {timed_append(file, JAVA_PAUSE_SECONDS + WRITE_SECONDS_MAX):.2f} s")
    file.verify()
    cluster.start_missing()
