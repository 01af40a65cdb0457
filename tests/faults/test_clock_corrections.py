"""Timestamps from a time when the only clock was ahead do no harm after its correction. Needs root."""

import datetime
import re
import subprocess
import time

import pytest

from tests.faults.clocked import DAY, YEAR, Clocked
from tests.harness.archives import await_complete
from tests.harness.clusters import Clusters
from tests.harness.machines import BUCKET

pytestmark = pytest.mark.virtual

# This is more than two rounds of the trash emptier.
EMPTIER_SECONDS = 8


def lone_machine(clusters: Clusters, om_settings: dict[str, object]) -> Clocked:
    cluster = clusters.add(Clocked(clusters, {"a": ["om1", "scm1", "dn1", "dn2", "dn3"], "client": []}))
    cluster.configure("om1", om_settings)
    cluster.begin()
    return cluster


def run_on(cluster: Clocked, machine: str, *words: str) -> str:
    command = [*cluster.clock.prefix(machine), cluster.binary, *cluster.config("om1"), *words]
    done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=cluster.options.patience, check=False)
    assert done.returncode == 0, done.stderr
    return done.stdout


def move_to_trash(cluster: Clocked, name: str) -> None:
    cluster.admin.run("fs", "-touch", f"{BUCKET}/{name}")
    cluster.until("the file is in the trash", lambda: cluster.admin.attempt("fs", "-rm", f"{BUCKET}/{name}").returncode == 0)


def trash(cluster: Clocked) -> list[str]:
    return sorted(re.findall(r"item-\d+", cluster.admin.run("fs", "-ls", "-R", BUCKET)))


@pytest.mark.parametrize("error_seconds", [YEAR, DAY // 3, DAY // 48], ids=["a-year", "a-night", "half-an-hour"])
def test_a_time_after_the_correction_can_be_restored(clusters: Clusters, error_seconds: int) -> None:
    cluster = lone_machine(clusters, {"ozonide.om.archive.window": "1d"})
    await_complete(cluster)
    for name, seconds in (("during", error_seconds), ("after", 0)):
        cluster.clock.jump("a", seconds)
        cluster.admin.run("fs", "-touch", f"{BUCKET}/{name}")
        time.sleep(EMPTIER_SECONDS)
    before_deletion = datetime.datetime.now(datetime.UTC).isoformat()
    cluster.admin.run("fs", "-rm", "-skipTrash", f"{BUCKET}/during", f"{BUCKET}/after")
    cluster.down("om1")
    print(run_on(cluster, "a", "repair", "restore", "--from-datanodes", "--om", "--at", before_deletion))
    cluster.up("om1")
    cluster.leader("ozoneManagers")
    assert re.findall("during|after", cluster.admin.run("fs", "-ls", BUCKET)) == ["after", "during"]


def test_the_trash_outlasts_a_year_that_two_digits_cannot_name(clusters: Clusters) -> None:
    cluster = lone_machine(clusters, {})
    cluster.clock.jump("a", 70 * YEAR)
    move_to_trash(cluster, "item-0")
    time.sleep(EMPTIER_SECONDS)
    cluster.clock.jump("a", 0)
    cluster.until("the trash has a checkpoint", lambda: "Current" not in cluster.admin.run("fs", "-ls", "-R", BUCKET))
    assert trash(cluster) == ["item-0"]


def test_expunge_goes_by_the_cluster_time(clusters: Clusters) -> None:
    cluster = lone_machine(clusters, {"fs.trash.checkpoint.interval": 1440})
    expunge = ("fs", "-expunge", "-fs", f"ofs://{cluster.om}/")
    names: list[str] = []
    for machine, error_seconds in (("client", 0), ("client", YEAR), ("client", -YEAR), ("a", YEAR), ("a", -YEAR), ("a", 70 * YEAR)):
        names.append(f"item-{len(names)}")
        move_to_trash(cluster, names[-1])
        for seconds in (error_seconds, 0):
            cluster.clock.jump(machine, seconds)
            run_on(cluster, machine, *expunge)
            assert trash(cluster) == names, f"the clock of {machine} was off by {error_seconds} s"
    assert "Current" not in cluster.admin.run("fs", "-ls", "-R", BUCKET)
    cluster.clock.jump("a", 2 * DAY)
    cluster.admin.run("admin", "clock", "accept")
    run_on(cluster, "a", *expunge)
    assert not trash(cluster)


@pytest.mark.parametrize("zone", ["JST-9", "PST8"])
def test_expunge_goes_by_the_time_zone_of_the_ozone_manager(clusters: Clusters, monkeypatch: pytest.MonkeyPatch, zone: str) -> None:
    monkeypatch.setenv("TZ", "CET-1")
    cluster = lone_machine(clusters, {"fs.trash.interval": 360, "fs.trash.checkpoint.interval": 360})

    def expunge(client_zone: str) -> list[str]:
        monkeypatch.setenv("TZ", client_zone)
        run_on(cluster, "client", "fs", "-expunge", "-fs", f"ofs://{cluster.om}/")
        return trash(cluster)

    for name, client_zone in (("item-0", "CET-1"), ("item-1", zone)):
        move_to_trash(cluster, name)
        expunge(client_zone)
    assert expunge("CET-1") == ["item-0", "item-1"]
    for minutes, kept in ((330, ["item-0", "item-1"]), (390, [])):
        cluster.clock.jump("a", minutes * 60)
        cluster.admin.run("admin", "clock", "accept")
        assert expunge(zone) == kept


def test_touch_goes_by_the_cluster_time(clusters: Clusters) -> None:
    """Lifecycle rules count from the modification time, so a time from a client whose clock is behind would get the file deleted."""
    cluster = lone_machine(clusters, {})
    cluster.admin.run("fs", "-touch", f"{BUCKET}/kept")
    cluster.clock.jump("client", -YEAR)
    before_ms = int(time.time() * 1000)
    run_on(cluster, "client", "fs", "-touch", f"ofs://{cluster.om}{BUCKET}/kept")
    assert before_ms <= int(cluster.admin.run("fs", "-stat", "%Y", f"{BUCKET}/kept")) <= time.time() * 1000


def test_the_trash_outlasts_the_end_of_daylight_saving_time(clusters: Clusters, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TZ", "CET-1CEST,M3.5.0,M10.5.0/3")
    cluster = lone_machine(clusters, {"fs.trash.interval": 30})
    in_repeated_hour = datetime.datetime(2040, 10, 28, 1, 10, tzinfo=datetime.UTC)
    cluster.clock.jump("a", int(in_repeated_hour.timestamp() - time.time()))
    cluster.admin.run("admin", "clock", "accept")
    move_to_trash(cluster, "item-0")
    time.sleep(EMPTIER_SECONDS)
    run_on(cluster, "a", "fs", "-expunge", "-fs", f"ofs://{cluster.om}/")
    assert trash(cluster) == ["item-0"]
