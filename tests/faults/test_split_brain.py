"""A rebuild from the archive leaves two OMs or SCMs that each take themselves for the leader."""

import signal

import pytest

from tests.harness.archives import new_key
from tests.harness.machines import BUCKET
from tests.harness.operated import Operated

pytestmark = pytest.mark.virtual


def rebuild_on_two_machines(cluster: Operated) -> None:
    """Rebuilds the cluster on two machines. The first gets the lower Raft term, and the datanodes have the certificates of the second."""
    cluster.on("om1", "admin", "archive", "test")
    cluster.wipe(*cluster.oms, *cluster.scms)
    for number in (1, 2):
        cluster.on(f"om{number}", *cluster.as_scm(f"scm{number}"), "repair", "rebuild", "--clusterid", cluster.cluster_id())


def replace_the_others(cluster: Operated) -> str:
    cluster.follow("Replace a member", "scm2", "om2")
    cluster.replace("scm2", "scm3", "om2", "om3")
    cluster.release()
    return cluster.verify()


def test_a_second_rebuilt_machine_does_not_start(clusters, note):
    """The command is run on two machines. The first serves all features alone; the second SCM and OM do not start beside it."""
    cluster = clusters.add(Operated(clusters.options, new_key(clusters.root))).start_with_objects()
    rebuild_on_two_machines(cluster)
    cluster.up("scm1", "om1")
    cluster.await_ready("scm1", "om1")
    cluster.objects.put([10_000])
    cluster.admin.run("sh", "snapshot", "create", BUCKET, "alone")
    for kind in ("scm", "om"):
        error = cluster.on(f"{kind}2", kind, fails=True)
        assert "the only member of its service, but" in error, error
    note(replace_the_others(cluster))


def test_two_rebuilt_leaders_suspend_themselves(clusters, note):
    """Two rebuilt machines start without seeing each other. All four daemons suspend themselves, and the manual's procedure keeps one pair."""
    cluster = clusters.add(Operated(clusters.options)).start_with_objects(secure=False)
    rebuild_on_two_machines(cluster)
    cluster.up("scm1", "om1")
    cluster.await_ready("scm1", "om1")
    for name in ("scm1", "om1"):
        cluster.processes[name].child.send_signal(signal.SIGSTOP)
    cluster.expect_errors("^(om|scm)[12]: .*this member is suspended: it was restored or rebuilt, but")
    cluster.up("scm2", "om2")
    cluster.await_ready("scm2", "om2")
    for name in ("scm1", "om1"):
        cluster.processes[name].child.send_signal(signal.SIGCONT)
    rivals = ("scm1", "scm2", "om1", "om2")
    cluster.until("all are suspended", lambda: all("RIVAL" in cluster.readiness(name).get("conditions", ()) for name in rivals))
    cluster.await_problem("Ozone Manager", "Two leaders")
    cluster.down(*rivals)
    cluster.up("scm1", "om1")
    cluster.leader("scms")
    cluster.leader("ozoneManagers")
    note(replace_the_others(cluster))


def test_former_leaders_stop_after_a_rebuild(clusters, note):
    """Two machines return with their disks after a rebuild on the third. Their daemons give way, and clients are served."""
    cluster = clusters.add(Operated(clusters.options)).start_with_objects(secure=False)
    cluster.on("om3", "admin", "archive", "test")
    former = ("scm1", "scm2", "om1", "om2")
    cluster.crash(*former)
    cluster.wipe("om3", "scm3")
    cluster.on("om3", *cluster.as_scm("scm3"), "repair", "rebuild", "--clusterid", cluster.cluster_id())
    cluster.up("scm3", "om3")
    cluster.await_ready("scm3", "om3")
    cluster.objects.put([10_000])
    cluster.expect_errors("^scm[12]: .*this member is suspended: its state is from before a restore or rebuild")
    cluster.up("scm1", "scm2")
    leader = cluster.await_exit("scm1", "scm2")
    assert "no longer part of its service" in cluster.on(leader, "scm", fails=True), f"{leader} did not explain why it stays down"
    for name in ("om1", "om2"):
        assert "removed from its Raft group" in cluster.on(name, "om"), f"{name} did not explain why it stopped"
    cluster.restart("om3")
    cluster.objects.put([10_000])
    cluster.objects.verify()
    cluster.down(*{"scm1", "scm2"} - {leader})
    cluster.follow("Replace a member", *former)
    cluster.replace(*former)
    cluster.release()
    note(cluster.verify())
