"""A lone machine goes on after a long sleep or pause, which its timers do not count. Needs root."""

import datetime
import time

import pytest

from tests.faults.clocked import DAY
from tests.faults.local_run import READY, LocalRun
from tests.faults.test_clock_corrections import lone_machine, run_on
from tests.harness.archives import LOSS_SECONDS, await_complete
from tests.harness.clocks import clocks
from tests.harness.clusters import Clusters
from tests.harness.machines import BUCKET
from tests.harness.process import run

pytestmark = pytest.mark.virtual

# In this time the daemons notice the new time of day, SCM generates a secret key, and the OM fetches it.
WAKING_SECONDS = 5


class Laptop(LocalRun):
    def __init__(self, clusters: Clusters) -> None:
        super().__init__(clusters.binary, clusters.root, {})
        self.clock = clocks(clusters, ["local"])
        clusters.enter_context(self.clock.entered("local"))

    def launcher(self, name: str) -> list[str]:
        return self.clock.prefix(name)

    def fs(self, *words: object) -> str:
        return run(*self.launcher("local"), self.binary, "--config", self.conf, "fs", *words, seconds=20).stdout


@pytest.mark.hosts
def test_a_secure_cluster_serves_after_its_secret_key_has_expired_in_a_sleep(clusters: Clusters) -> None:
    laptop, file = clusters.add(Laptop(clusters)), clusters.root / "file"
    laptop.wait_for("ozone local run", lambda: READY in laptop.log("local"), laptop.launch("--secure"))
    file.write_text("data")
    laptop.fs("-mkdir", "-p", BUCKET)
    laptop.fs("-put", file, f"{BUCKET}/before")
    laptop.clock.jump("local", 14 * DAY)
    time.sleep(WAKING_SECONDS)
    assert laptop.fs("-cat", f"{BUCKET}/before") == "data"
    laptop.fs("-put", file, f"{BUCKET}/after")
    assert laptop.fs("-cat", f"{BUCKET}/after") == "data"


def test_a_deletion_after_a_pause_can_be_undone(clusters: Clusters) -> None:
    cluster, pause = lone_machine(clusters, {"ozonide.om.archive.window": "1d"}), datetime.timedelta(hours=8)
    await_complete(cluster)
    cluster.clock.jump("a", pause.seconds)
    cluster.admin.run("fs", "-touch", f"{BUCKET}/precious")
    time.sleep(LOSS_SECONDS)
    before_deletion = (datetime.datetime.now(datetime.UTC) + pause).isoformat()
    time.sleep(LOSS_SECONDS)
    cluster.admin.run("fs", "-rm", "-skipTrash", f"{BUCKET}/precious")
    time.sleep(LOSS_SECONDS)
    cluster.down("om1")
    print(run_on(cluster, "a", "repair", "restore", "--from-datanodes", "--om", "--at", before_deletion))
    cluster.up("om1")
    cluster.leader("ozoneManagers")
    assert "precious" in cluster.admin.run("fs", "-ls", BUCKET)
