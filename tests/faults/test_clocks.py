"""One wrong clock deletes, unlocks and frees nothing early, neither at once nor after its correction. Needs root."""

import time

import pytest

from tests.faults.clocked import COMPARISON_SECONDS, DAY, EXPIRY_SECONDS, YEAR, Clocked, Perishables, clocked
from tests.harness.clusters import Clusters

pytestmark = pytest.mark.virtual

DATE_ERROR_SECONDS_MAX = 60


def endure(cluster: Clocked, data: Perishables, machine: str, error_seconds: int) -> None:
    """Sets a machine's clock wrong and corrects it. The cluster must go by the right time both during the fault and after it."""
    print(f"the clock of {machine} is off by {error_seconds} s")
    cluster.clock.jump(machine, error_seconds)
    ahead = data.add()
    time.sleep(EXPIRY_SECONDS)
    data.await_expiry()
    data.verify()
    cluster.clock.jump(machine, 0)
    time.sleep(EXPIRY_SECONDS)
    data.await_expiry()
    data.verify()
    assert abs(ahead) < DATE_ERROR_SECONDS_MAX, "an object was dated by the wrong clock"


def test_each_kind_of_daemon_is_outvoted(clusters: Clusters) -> None:
    names = [f"{kind}{number}" for kind in ("om", "scm", "dn") for number in (1, 2, 3)]
    cluster, data = clocked(clusters, {name: [name] for name in [*names, "s3g"]})
    for error_seconds in (YEAR, -YEAR):
        endure(cluster, data, cluster.leader("ozoneManagers"), error_seconds)
        endure(cluster, data, cluster.leader("scms"), error_seconds)
        endure(cluster, data, "dn1", error_seconds)
        endure(cluster, data, "s3g", error_seconds)


def test_datanodes_outvote_the_machine_of_the_only_om_and_scm(clusters: Clusters) -> None:
    """They also outvote it after a reboot with the wrong clock, and while one of the three machines is off."""
    cluster, data = clocked(clusters, {"a": ["om1", "scm1", "dn1", "s3g"], "b": ["dn2"], "c": ["dn3"]})
    endure(cluster, data, "a", -YEAR)
    cluster.restart("a", YEAR, reboots=True)
    cluster.await_suspended(0)
    endure(cluster, data, "a", YEAR)
    cluster.down("dn3")
    endure(cluster, data, "a", YEAR)
    cluster.start_missing()


def test_the_first_write_after_a_pause_gets_its_whole_retention(clusters: Clusters) -> None:
    """The uptime of a virtual machine does not count a pause, so afterwards all clocks seem to it to have jumped."""
    layout = {"a": ["om1", "scm1", "dn1", "s3g"], "b": ["dn2"], "c": ["dn3"]}
    cluster, data = clocked(clusters, layout)
    for years in (1, 2):
        for machine in reversed(layout):
            cluster.clock.jump(machine, years * YEAR)
        version = data.s3("PUT", "/vault/record", b"data")[0]["x-amz-version-id"]
        time.sleep(COMPARISON_SECONDS)
        cluster.await_suspended(0)
        data.s3("DELETE", f"/vault/record?versionId={version}", expected=403)


def test_of_two_machines_the_one_that_was_paused_does_not_backdate(clusters: Clusters) -> None:
    """The clock and the uptime of the paused machine have both stood still, so it sees those of the other machine leap ahead."""
    cluster, data = clocked(clusters, {"a": ["om1", "scm1", "s3g"], "b": ["dn1", "dn2", "dn3"]})
    cluster.restart("b", YEAR, reboots=False, extra_uptime=YEAR)
    cluster.await_registration(*cluster.datanodes)
    time.sleep(2 * COMPARISON_SECONDS)
    version = data.s3("PUT", "/vault/record", b"data")[0]["x-amz-version-id"]
    cluster.clock.jump("a", YEAR)
    time.sleep(COMPARISON_SECONDS)
    cluster.await_suspended(0)
    data.s3("DELETE", f"/vault/record?versionId={version}", expected=403)


def test_a_lone_machine_suspends_expiry_until_its_clock_is_corrected_or_accepted(clusters: Clusters) -> None:
    cluster, data = clocked(clusters, {"a": ["om1", "scm1", "dn1", "dn2", "dn3", "s3g"]})

    def verify_suspension() -> None:
        time.sleep(EXPIRY_SECONDS)
        data.verify()
        cluster.await_suspended(2)

    for error_seconds in (YEAR, -YEAR):
        cluster.clock.jump("a", error_seconds)
        assert data.add() > max(0, error_seconds) - DATE_ERROR_SECONDS_MAX, "an object was dated by the earlier time"
        verify_suspension()
        cluster.clock.jump("a", 0)
        cluster.await_suspended(0)
        data.await_expiry()
        data.verify()
    assert all("ozone admin clock accept" in cluster.log(name) for name in cluster.managers)

    for error_seconds, reboots in ((7 * DAY, False), (2 * YEAR, True)):
        cluster.restart("a", error_seconds, reboots)
        verify_suspension()

    cluster.admin.run("admin", "clock", "accept")
    cluster.await_suspended(0)
    cluster.until("objects and uploads expire", lambda: not data.keys("/logs") and not data.keys("/logs?uploads"))
    data.s3("DELETE", f"/vault/record?versionId={data.versions[-1]}", expected=204)
    assert "Protection" not in cluster.admin.run("admin", "recovery", "status")
