"""`ozone local run` on a large disk of which little is left. Needs root."""

import time

import pytest

from tests.faults.local_run import READY, LocalRun
from tests.faults.small_disks import MB
from tests.harness import hosts
from tests.harness.clusters import Clusters
from tests.harness.disks import mounted
from tests.harness.machines import BUCKET
from tests.harness.process import run

pytestmark = [pytest.mark.virtual, pytest.mark.hosts]


def test_pipelines_are_replaced_for_as_long_as_the_disk_takes_writes(clusters: Clusters) -> None:
    clusters.enter_context(hosts.private_namespaces(clusters.root))
    disks = clusters.enter_context(mounted(clusters.root, ["local"], 60_000 * MB))
    cluster, file = clusters.add(LocalRun(clusters.binary, clusters.root, {})), clusters.root / "file"
    cluster.wait_for("ozone local run", lambda: READY in cluster.log("local"), cluster.launch())
    file.write_text("data")
    cluster.admin.run("fs", "-mkdir", "-p", BUCKET)
    disks.fill("local", 900 * MB)
    # Datanodes measure their disks once a second.
    time.sleep(4)
    for pipeline in cluster.admin.query("pipeline", "list", "--json"):
        cluster.admin.run("admin", "pipeline", "close", pipeline["id"]["id"])
    run(cluster.binary, "--config", cluster.conf, "fs", "-put", file, BUCKET, seconds=20)
    assert cluster.admin.run("fs", "-cat", f"{BUCKET}/file") == "data"
