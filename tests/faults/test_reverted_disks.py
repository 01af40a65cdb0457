"""Disks that return to a snapshot while the rest of the cluster does not. `test_machine_identity.py` has those of a whole datanode."""

import time
from collections.abc import Callable

import pytest

from tests.harness import archives, logs
from tests.harness.clusters import Clusters
from tests.harness.disk_snapshot import DiskSnapshot
from tests.harness.machines import BUCKET
from tests.harness.operated import MEMBERS_PAGE, SIZES, Operated

pytestmark = pytest.mark.virtual

# So many blocks reach each open container.
MANY = SIZES * 20


class Single(Operated):
    IS_HA = False


def snapshot_of(cluster: Operated, *names: str) -> DiskSnapshot:
    cluster.down(*names)
    snapshot = DiskSnapshot(cluster, map(cluster.data, names))
    cluster.up(*names)
    return snapshot


def await_stale_leader(cluster: Operated, *names: str) -> str:
    """Starts OMs, and returns the one that stops."""
    cluster.expect_errors(f"^om.: .*{logs.STALE_OM}")
    cluster.up(*names)
    started = {name: cluster.processes.pop(name) for name in names}
    try:
        [leader] = cluster.until("the leader stops", lambda: [name for name, process in started.items() if not process.alive()], seconds=30)
    finally:
        cluster.processes |= {name: process for name, process in started.items() if process.alive()}
    assert logs.STALE_OM in cluster.on(leader, "om", fails=True)
    return leader


@pytest.mark.parametrize("layout", [Single, Operated])
def test_reverted_scms_overwrite_no_block(clusters: Clusters, note: Callable[[str], None], layout: type[Operated]) -> None:
    """No container is newer than the snapshot, so nothing shows that it is stale."""
    cluster = clusters.add(layout(clusters.options)).start_with_objects(secure=False)
    cluster.objects.put(MANY)
    snapshot = snapshot_of(cluster, *cluster.scms)
    for _ in range(2):
        # A restarted OM has no blocks in stock.
        cluster.restart(*cluster.oms)
        cluster.objects.put(MANY)
        cluster.down(*cluster.scms)
        snapshot.restore()
        cluster.up(*cluster.scms)
    note(cluster.verify())


def test_containers_that_a_reverted_scm_adopts_close_soon_through_their_pipelines(clusters: Clusters, note: Callable[[str], None]) -> None:
    """Until then, no lease in them can be recovered."""
    cluster = clusters.add(Single(clusters.options)).start_with_objects(secure=False)
    snapshot, known = snapshot_of(cluster, "scm1"), cluster.admin.containers().keys()
    cluster.await_registration(*cluster.datanodes)
    cluster.write_to_new_containers()
    newer = [id for id in cluster.admin.containers().keys() - known if cluster.admin.replicas(id)]
    cluster.down("scm1")
    snapshot.restore()
    cluster.up("scm1")

    def are_closed() -> bool:
        return {cluster.admin.containers().get(id) for id in newer} == {"CLOSED"}

    cluster.await_problem("deletions: on hold")
    cluster.until("the adopted containers are closed", are_closed, cluster.replica_states, 45)
    assert "QuasiClose" not in cluster.log("scm1")
    cluster.release()
    note(cluster.verify())


def test_datanodes_obey_a_reverted_scm_whose_term_is_lower(clusters: Clusters, note: Callable[[str], None]) -> None:
    cluster = clusters.add(Single(clusters.options)).start_with_objects(secure=False)
    cluster.objects.put(MANY)
    snapshot = snapshot_of(cluster, "scm1")
    for _ in range(2):
        cluster.await_registration(*cluster.datanodes)
        cluster.restart("scm1")
    cluster.await_registration(*cluster.datanodes)
    time.sleep(60)
    cluster.down("scm1")
    snapshot.restore()
    cluster.up("scm1")
    cluster.close_containers()
    note(cluster.verify())


@pytest.mark.parametrize("count", [1, 3])
def test_reverted_raft_logs_lose_no_write_to_their_newer_replicas(clusters: Clusters, note: Callable[[str], None], count: int) -> None:
    """Java Ozone keeps the logs on the system disk. SCM restarts too, and so forgets how far they went."""
    cluster = clusters.add(Single(clusters.options)).start_with_objects(secure=False)
    cluster.objects.put(MANY)
    cluster.expect_errors(logs.STALE_LOG)
    cluster.down(*(reverted := cluster.datanodes[:count]))
    snapshot = DiskSnapshot(cluster, [cluster.data(name) / "hdds/raft-log" for name in reverted])
    cluster.up(*reverted)
    cluster.objects.put(MANY)
    cluster.down(*reverted, "scm1")
    snapshot.restore()
    cluster.up("scm1", *reverted)
    cluster.objects.put(MANY)
    note(cluster.verify())


@pytest.mark.parametrize("keeps_snapshot", [False, True], ids=["newest", "snapshot"])
def test_a_reverted_om_stops_until_the_operator_chooses_a_state(clusters: Clusters, note: Callable[[str], None], keeps_snapshot: bool) -> None:
    cluster = clusters.add(Single(clusters.options)).start_with_objects(secure=False)
    archives.await_complete(cluster)
    snapshot, earlier = snapshot_of(cluster, "om1"), dict(cluster.objects.files)
    cluster.objects.put(MANY)
    cluster.down("om1")
    snapshot.restore()
    await_stale_leader(cluster, "om1")
    cluster.follow("A reverted disk", "om1", page=MEMBERS_PAGE, options=["--state", "1"] if keeps_snapshot else [])
    cluster.release()
    if keeps_snapshot:
        cluster.objects.files = earlier
        assert len(cluster.admin.run("fs", "-ls", "-C", BUCKET).split()) == 1
    cluster.restart("om1")
    note(cluster.verify())


@pytest.mark.parametrize("returns", [False, True], ids=["third-stays-down", "third-returns"])
def test_a_reverted_om_and_a_lagging_one_undo_no_write(clusters: Clusters, note: Callable[[str], None], returns: bool) -> None:
    cluster = clusters.add(Operated(clusters.options)).start_with_objects(secure=False)
    archives.await_complete(cluster)
    snapshot = snapshot_of(cluster, "om3")
    cluster.objects.put(SIZES)
    cluster.down("om2")
    cluster.objects.put(MANY)
    cluster.down("om1", "om3")
    snapshot.restore()
    leader = await_stale_leader(cluster, "om2", "om3")
    if returns:
        cluster.up("om1")
        time.sleep(60)
    cluster.crash(*(name for name in cluster.oms if name in cluster.processes))
    cluster.follow("A reverted disk", leader, page=MEMBERS_PAGE)
    cluster.await_ready(leader)
    others = [name for name in cluster.oms if name != leader]
    cluster.follow("Replace a member", *others)
    cluster.replace(*others)
    cluster.release()
    note(cluster.verify())


@pytest.mark.parametrize("name", ["om3", "scm3"])
def test_a_reverted_member_catches_up_while_its_peers_run(clusters: Clusters, note: Callable[[str], None], name: str) -> None:
    cluster = clusters.add(Operated(clusters.options)).start_with_objects(secure=False)
    snapshot = snapshot_of(cluster, name)
    cluster.write_to_new_containers()
    cluster.down(name)
    snapshot.restore()
    cluster.up(name)
    cluster.await_ready(name)
    for other in (name[:-1] + "1", name[:-1] + "2"):
        cluster.restart(other)
        cluster.objects.put(SIZES)
    note(cluster.verify())
