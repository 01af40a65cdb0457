"""An idle HA cluster sleeps, and still notices a failure at once. Needs root."""

import signal
import time
from collections.abc import Callable

import pytest

from tests.harness.clusters import Clusters
from tests.harness.deployed import Deployed, deployed
from tests.lockstep import control

pytestmark = [pytest.mark.virtual, pytest.mark.usefixtures("private_namespaces")]

# This is a third of the thread switches of the release with data format 5.
SWITCHES_PER_SECOND_MAX = 232
FAILOVER_SECONDS_MAX = {signal.SIGKILL: 0.3, signal.SIGSTOP: 2}
IDLE_SECONDS = 60


def failover_seconds(cluster: Deployed, service: str, fault: signal.Signals) -> float:
    members, leader = cluster.scms if service == "scms" else cluster.oms, cluster.leader(service)

    def elections() -> int:
        return sum(cluster.log(name).count("Leader { ready: true }") for name in members)

    before, began = elections(), time.monotonic()
    cluster.processes[leader].child.send_signal(fault)
    cluster.wait_for("an election", lambda: elections() > before, interval=0.01)
    seconds = time.monotonic() - began
    cluster.crash(leader)
    cluster.up(leader)
    cluster.await_ready(leader)
    return round(seconds, 2)


def test_an_idle_cluster_rarely_wakes_and_fails_over_quickly(clusters: Clusters, note: Callable[[str], None]) -> None:
    cluster = deployed(clusters)
    cluster.begin()
    cluster.add_gateway(secure=False)
    time.sleep(20)
    slept = {name: control.wakeups(process.child.pid) for name, process in cluster.processes.items()}
    before = control.progress().switches
    time.sleep(IDLE_SECONDS)
    rate = (control.progress().switches - before) // IDLE_SECONDS
    for name, process in cluster.processes.items():
        note(f"{name}: {dict(control.wakeups(process.child.pid) - slept[name])}")
    for fault, limit in FAILOVER_SECONDS_MAX.items():
        seconds = {service: failover_seconds(cluster, service, fault) for service in ("ozoneManagers", "scms")}
        note(f"failovers after {fault.name}: {seconds}")
        assert max(seconds.values()) <= limit
    note(f"{rate} switches per second")
    assert rate <= SWITCHES_PER_SECOND_MAX
