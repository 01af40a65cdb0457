"""Lease recovery of a file that the Java client has hsynced, while datanodes are away. Needs root."""

import contextlib
import signal
import time

import pytest

from tests.faults.timeouts import SHORT_TIMEOUTS
from tests.harness import clients
from tests.harness.clusters import Clusters
from tests.harness.deployed import Deployed, daemons_of, deployed, machine_of
from tests.harness.objects import HSYNC, HsyncedFile

pytestmark = pytest.mark.hosts

OM_NOTICES_SECONDS = 5
RECOVER = ("admin", "om", "lease", "recover", "--path")


def hsynced_file(clusters: Clusters, settings: dict[str, object] | None = None) -> tuple[Deployed, HsyncedFile]:
    clients.require_java()
    cluster = deployed(clusters, (settings or {}) | HSYNC | {"ozone.om.lease.soft.limit": "1s"}).start_with_objects(secure=False)
    file = HsyncedFile(cluster)
    clusters.callback(file.kill)
    return cluster, file


@pytest.mark.parametrize("is_closed", [True, False], ids=["closed", "open"])
def test_a_lagging_replica_does_not_truncate_a_file(clusters, is_closed, note):
    """Only a replica that has missed an hsync is left. Neither a reader nor a lease recovery accepts its length."""
    cluster, file = hsynced_file(clusters, SHORT_TIMEOUTS if is_closed else {})
    file.append(1000)
    cluster.crash("dn3")
    file.append(2000)
    file.kill()
    if is_closed:
        cluster.close_containers()
    cluster.crash("dn1", "dn2")
    if is_closed:
        cluster.until("SCM knows no replica", lambda: not any(map(cluster.admin.replicas, cluster.admin.containers())), cluster.replica_states)
    cluster.up("dn3")
    cluster.await_ready("dn3")
    time.sleep(OM_NOTICES_SECONDS)
    path = f"ofs://{cluster.om}{file.PATH}"
    recover = (*RECOVER, path)
    assert cluster.admin.attempt("fs", "-get", path, clusters.root / "short").returncode, "a reader got a truncated file"
    assert cluster.admin.attempt(*recover).returncode, "the lease was recovered from a replica that is behind"
    cluster.up("dn1", "dn2")
    cluster.until("the lease is recovered", lambda: not cluster.admin.attempt(*recover).returncode)
    note(file.verify())


def test_a_lagging_member_with_a_new_address_loses_no_byte(clusters, note):
    """A member misses an hsync, and returns with another address, which closes its pipeline. Java's recovery keeps all synced bytes."""
    cluster, file = hsynced_file(clusters)
    file.append(1000)
    # Java's client asks the first replica, and SCM lists them in this order.
    first = next(name for id in cluster.admin.containers() for name in cluster.admin.replicas(id))
    machine = machine_of(first)
    cluster.crash(*daemons_of(machine))
    file.append(2000)
    file.kill()
    cluster.network.change_address(machine)
    cluster.up(*daemons_of(machine))
    cluster.await_ready(first)
    cluster.until("the lease is recovered", lambda: not clients.java(cluster.conf, *RECOVER, f"ofs://{cluster.om}{file.PATH}").code)
    note(file.verify())


def test_a_recovery_fences_the_writer_of_a_closing_container(clusters, note):
    """A lease recovery fences the writer while its container waits to be closed, as it does after the failure of a datanode."""
    cluster, file = hsynced_file(clusters)
    file.append(1000)
    file.append(1000)
    cluster.admin.close_containers()
    cluster.until("the lease is recovered", lambda: not cluster.admin.attempt(*RECOVER, f"ofs://{cluster.om}{file.PATH}").returncode)
    with contextlib.suppress(RuntimeError):
        file.append(1000)
    note(file.verify())


def test_a_hung_datanode_fails_no_recovery_in_a_closed_container(clusters, note):
    cluster, file = hsynced_file(clusters, {"ozone.scm.close.container.wait.duration": "2s"})
    file.append(1000)
    file.append(2000)
    file.kill()
    cluster.close_containers()
    cluster.processes["dn2"].child.send_signal(signal.SIGSTOP)
    try:
        cluster.admin.run(*RECOVER, f"ofs://{cluster.om}{file.PATH}")
    finally:
        cluster.processes["dn2"].child.send_signal(signal.SIGCONT)
    note(file.verify())


def test_a_lease_with_an_unwritten_block_is_recovered(clusters):
    """A writer dies with one datanode, before it has written to its block. The lease is recovered at the first attempt."""
    cluster, file = hsynced_file(clusters)
    file.append(0)
    cluster.crash("dn3")
    time.sleep(OM_NOTICES_SECONDS)
    cluster.admin.run(*RECOVER, f"ofs://{cluster.om}{file.PATH}")
    cluster.start_missing()
