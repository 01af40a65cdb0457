"""Disks that return to a snapshot while the rest of the cluster does not. `test_machine_identity.py` has those of a whole datanode."""

import time
from collections.abc import Callable

import pytest

from tests.harness import archives, logs
from tests.harness.clusters import Clusters
from tests.harness.disk_snapshot import DiskSnapshot
from tests.harness.machines import BUCKET
from tests.harness.operated import MEMBERS_PAGE, SIZES, Operated
from tests.harness.settings import NO_ARCHIVE

pytestmark = pytest.mark.virtual

# So many blocks reach each open container.
MANY = SIZES * 20
SERVICES = {"om": "ozoneManagers", "scm": "scms"}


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
    leader = cluster.await_exit(*names, seconds=30)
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


@pytest.mark.parametrize("later_terms", [0, 3])
@pytest.mark.parametrize("lagging_role", ["leader", "follower"])
@pytest.mark.parametrize("kind", ["om", "scm"])
def test_a_member_that_returns_with_entries_that_the_majority_has_lost_stops(
    clusters: Clusters, note: Callable[[str], None], kind: str, lagging_role: str, later_terms: int
) -> None:
    """If the lagging member was the leader, both histories go on in the same term. With later terms, the returning member wins the election."""
    cluster = clusters.add(Operated(clusters.options, NO_ARCHIVE)).start_with_objects(secure=False)
    reverted = f"{kind}3"
    snapshot = snapshot_of(cluster, reverted)
    cluster.await_ready(reverted)
    leader = cluster.leader(SERVICES[kind])
    [follower] = {f"{kind}1", f"{kind}2"} - {leader}
    lagging, returning = (leader, follower) if lagging_role == "leader" else (follower, leader)
    cluster.down(lagging)
    earlier = dict(cluster.objects.files)
    for _ in range(later_terms):
        cluster.restart(returning, reverted)
        cluster.leader(SERVICES[kind])
    # The lost history is the longer one. Otherwise only the digests of the tables could tell two histories of one term apart.
    for _ in range(2):
        cluster.write_to_new_containers()
    cluster.objects.put(MANY)
    cluster.down(returning, reverted)
    snapshot.restore()
    cluster.up(lagging, reverted)
    cluster.await_ready(lagging, reverted)
    if kind == "om":
        cluster.objects.files = earlier
    cluster.objects.put(SIZES)
    cluster.expect_errors(f"^{returning}: .*has diverged from the majority")
    cluster.up(returning)
    cluster.await_exit(returning, seconds=30)
    assert "contradicts committed entries" in cluster.on(returning, kind, fails=True)
    cluster.objects.put(SIZES)
    cluster.follow("Replace a member", returning)
    cluster.replace(returning)
    if kind == "scm":
        cluster.release()
    note(cluster.verify())


@pytest.mark.parametrize("later_writes", [SIZES, MANY * 2], ids=["shorter", "longer"])
@pytest.mark.parametrize("stops_cleanly", [False, True], ids=["crashed", "stopped"])
def test_a_datanode_that_returns_with_entries_that_the_majority_has_lost_undoes_no_later_write(
    clusters: Clusters, note: Callable[[str], None], stops_cleanly: bool, later_writes: list[int]
) -> None:
    """SCM restarts, so that nothing shows the reverted datanode to be stale. After a crash, dn1 does not know that the entries were committed."""
    cluster = clusters.add(Single(clusters.options)).start_with_objects(secure=False)
    snapshot = snapshot_of(cluster, "dn3")
    cluster.await_ready("dn3")
    cluster.down("dn2")
    earlier = dict(cluster.objects.files)
    cluster.objects.put(MANY)
    [lost] = {name.partition("/")[0] for name in cluster.objects.files.keys() - earlier.keys()}
    (cluster.down if stops_cleanly else cluster.crash)("dn1", "dn3")
    cluster.down("scm1")
    snapshot.restore()
    cluster.objects.files = earlier
    cluster.up("scm1", "dn2", "dn3")
    cluster.objects.put(later_writes)
    cluster.expect_errors("^dn1: .*contradicts committed entries")
    cluster.up("dn1")
    cluster.await_registration("dn1", "dn2", "dn3")
    cluster.objects.put(SIZES)
    cluster.admin.close_containers()
    cluster.await_replication_passes(6)
    cluster.admin.run("fs", "-rm", "-r", "-skipTrash", f"{BUCKET}/{lost}")
    note(cluster.verify())
