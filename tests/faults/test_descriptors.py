"""Connections do not take the file descriptors that Raft logs and databases need."""

import contextlib
import pathlib
import resource
import socket
import subprocess
from collections.abc import Callable

import pytest

from tests.harness.clusters import Clusters
from tests.harness.machines import BUCKET, machines

OPEN_FILES_MAX = 256
# A Raft log opens a file for each segment, so small segments make it need new descriptors often.
SMALL_SEGMENTS = {f"{log}.ratis.segment{size}": "64KB" for log in ("ozone.om", "hdds.container") for size in (".size", ".preallocated.size")}


@pytest.mark.parametrize("name", ["om1", "dn1"])
def test_a_daemon_keeps_writing_while_idle_connections_exceed_its_limit(clusters: Clusters, note: Callable[[str], None], name: str) -> None:
    cluster = machines(clusters, SMALL_SEGMENTS, on_images=False)
    cluster.begin()
    _, volume, bucket = BUCKET.split("/")
    load = ["freon", "ockg", "-v", volume, "-b", bucket, "-n", "1000000", "-t", "2", "-s", "1024"]
    pid, pipelines = cluster.processes[name].child.pid, cluster.admin.pipelines("OPEN").keys()
    port = cluster.admin.port(name) if name in cluster.datanodes else int(cluster.address_of(name).rsplit(":", 1)[1])

    def await_segments(count: int) -> None:
        def segments() -> set[pathlib.Path]:
            return set((cluster.root / "data" / name).rglob("log_[0-9]*"))

        before = segments()
        cluster.until("the Raft log grows", lambda: len(segments() - before) >= count)

    with contextlib.ExitStack() as stack:
        writer = subprocess.Popen([cluster.binary, "--config", cluster.conf, *load], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        stack.callback(writer.wait)
        stack.callback(writer.kill)
        await_segments(2)
        resource.prlimit(pid, resource.RLIMIT_NOFILE, (OPEN_FILES_MAX, OPEN_FILES_MAX))
        for _ in range(OPEN_FILES_MAX + 50):
            idle = stack.enter_context(socket.socket())
            idle.setblocking(False)
            idle.connect_ex((cluster.host(name), port))
        await_segments(6)
        note(f"{len(list(pathlib.Path(f'/proc/{pid}/fd').iterdir()))} of {OPEN_FILES_MAX} descriptors are in use")
    assert "new connections wait" in cluster.log(name)
    cluster.admin.run("sh", "key", "put", f"{BUCKET}/after", __file__)
    assert pipelines <= cluster.admin.pipelines("OPEN").keys()
