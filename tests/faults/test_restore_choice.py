"""What `ozone repair restore` and its earlier names choose, keep and print, and that they can be repeated."""

import datetime
import itertools
import os
import re
import shutil
import subprocess
import time

import pytest

from tests.harness.archives import LOSS_SECONDS, await_complete, new_key
from tests.harness.operated import Operated
from tests.harness.restorable import restorable
from tests.harness.settings import NO_ARCHIVE
from tests.lockstep import control

pytestmark = pytest.mark.virtual

RETENTION = {"ozonide.om.archive.window": "1d"}
# A restore has up to 100 syncs. Each attempt is killed this many syncs later than the last, and the seed decides where the first is.
SYNCS_APART = 5


def moment() -> str:
    time.sleep(1)
    return datetime.datetime.now(datetime.UTC).isoformat()


def test_a_backup_does_not_replace_a_newer_archive_unasked(clusters):
    """The restore of a backup names the newer archive and needs --force. A second restore can bring the newer keys back."""
    cluster = restorable(clusters)
    backup = cluster.back_up("backup", "--protect", "7d")
    keys = {"newer": cluster.put("newer", 1_000)}
    cluster.await_archive()
    cluster.crash("om1")
    shutil.rmtree(cluster.root / "data/om1")
    for words in ([backup, "--om"], ["--from", backup]):
        with pytest.raises(RuntimeError, match="archive, is newer than .*--force"):
            cluster.offline("om1", "repair", "restore", *words)
    listed = cluster.offline("om1", "repair", "restore", "--dry-run")
    assert "Taking state 2, archive" in listed and f"3  backup {backup}" in listed, listed
    cluster.offline("om1", "repair", "restore", "--from", backup, "--force")
    cluster.up("om1")
    cluster.await_hold()
    cluster.await_archive()
    assert not cluster.names()
    assert re.search("2  archive .* that a restore has abandoned", cluster.offline("om1", "repair", "restore", "--dry-run"))
    cluster.repair("om1", "restore", "--state", 2)
    cluster.release()
    cluster.verify(keys)


def test_a_restored_backup_does_not_expire_before_the_om_starts(clusters):
    """The backup is within the retention time at the restore, but outside it when the OM starts."""
    cluster = restorable(clusters, settings={"ozonide.recovery.retention": "10m"})
    await_complete(cluster)
    keys = {"key": cluster.put("key", 300_000)}
    backup = cluster.back_up("backup")
    cluster.delete("key")
    cluster.close_containers()
    time.sleep(400)
    cluster.down("om1")
    cluster.offline("om1", "repair", "restore", "--from", backup, "--force")
    time.sleep(480)
    cluster.up("om1")
    cluster.await_hold()
    cluster.release()
    cluster.verify(keys)


def test_decommissioned_datanodes_do_not_vouch_for_the_end_of_the_archive(clusters):
    """The archive has moved to three new datanodes, which are down. The old ones have a complete log that does not name them."""
    cluster = restorable(clusters, datanodes=6, started=3)
    old, new = cluster.datanodes[:3], cluster.datanodes[3:]
    await_complete(cluster)
    # The OM is stopped, because a running one would name the new datanodes in the old container unless that closes first.
    cluster.down("om1")
    cluster.up(*new)
    cluster.await_registration(*new)
    cluster.admin.run("admin", "datanode", "decommission", *(f"{cluster.host(name)}:{cluster.admin.port(name)}" for name in old))
    cluster.until("the old containers are closed", lambda: set(cluster.admin.containers(with_archive=True).values()) == {"CLOSED"})
    cluster.up("om1")
    keys = {"newer": cluster.put("newer", 1_000)}
    cluster.await_archive()
    cluster.wipe_managers()
    cluster.down(*new)
    rebuild = [*cluster.as_scm("scm1"), "repair", "rebuild", "--clusterid", cluster.cluster_id(), "--wait", "70s"]
    with pytest.raises(RuntimeError, match="out of service, and the newer datanodes are absent"):
        cluster.offline("om1", *rebuild)
    cluster.up(*new)
    assert re.search(r"Heard from \d datanodes", cluster.offline("om1", *rebuild))
    cluster.up(*cluster.managers)
    cluster.verify(keys)


def test_members_that_were_started_on_empty_disks_join_the_restored_ones(clusters):
    """All OMs and SCMs of a secure cluster are lost, and their units create a new cluster before the operator arrives."""
    cluster = clusters.add(Operated(clusters.options, new_key(clusters.root))).start_with_objects()
    await_complete(cluster)
    time.sleep(LOSS_SECONDS)
    cluster.expect_errors("cluster id mismatch")
    cluster.wipe(*cluster.managers)
    cluster.start_new(datanodes=0)
    cluster.leader("ozoneManagers")
    advice = cluster.admin.attempt("admin", "status").stdout
    cluster.down("om1", "scm1")
    refusal = cluster.on("om1", *cluster.as_scm("scm1"), "repair", "restore", fails=True)
    cluster.down("om2", "om3", "scm2", "scm3")
    cluster.on("om1", *cluster.as_scm("scm1"), "repair", "rebuild", "--clusterid", cluster.cluster_id())
    cluster.up("scm1", "om1")
    cluster.await_ready("om1")
    cluster.on("om2", "repair", "reset", "--om")
    cluster.replace("om2")
    cluster.await_ready("om2")
    cluster.follow("Replace a member", "scm2", "scm3", "om3")
    cluster.replace("scm2", "scm3", "om3")
    cluster.release()
    cluster.verify()
    assert "repair restore" in advice and "safemode exit" not in advice, advice
    assert "started on an empty disk" in refusal, refusal


def test_the_printed_steps_wait_long_enough_and_name_the_repair_of_disks(clusters):
    """With default timers, safe mode outlasts the default of `safemode wait`."""
    cluster = restorable(clusters)
    keys = {"key": cluster.put("key", 1_000)}
    cluster.await_archive()
    cluster.wipe_managers()
    printed = cluster.offline("om1", *cluster.as_scm("scm1"), "repair", "rebuild", "--clusterid", cluster.cluster_id())
    cluster.up(*cluster.managers)
    assert "CORRUPT_DISK, run `ozone disk repair" in printed, printed
    (wait,) = re.findall("`ozone (admin safemode .*?)`", printed)
    cluster.offline("om1", *wait.split())
    cluster.verify(keys)


def test_a_survivor_that_was_behind_gets_the_archive(clusters):
    """Restoring the survivor's own state needs --force, and its corrupt database does not prevent a restore from the archive."""
    cluster = clusters.add(Operated(clusters.options)).start_with_objects(secure=False)
    await_complete(cluster)
    cluster.down("om1")
    cluster.objects.put([1_000])
    time.sleep(LOSS_SECONDS)
    cluster.wipe("om2", "om3")
    restore = ("repair", "restore", "--om")
    for state, error in ((1, "archive, is newer than om1"), (3, "run this on its machine"), (0, "between 1 and 4")):
        assert error in cluster.on("om1", *restore, "--state", state, fails=True)
    assert "Taking state 2, archive" in cluster.on("om1", *restore, "--dry-run")
    next(cluster.data("om1").glob("om.db/MANIFEST-*")).write_bytes(b"corrupt")
    assert "unusable" in cluster.on("om1", *restore)
    cluster.up("om1")
    cluster.await_ready("om1")
    cluster.objects.verify()


def take_newest(cluster: Operated, om: str) -> None:
    """Restores this OM, and checks that the restore chooses the archive, which has writes that the OM lacks."""
    printed = cluster.on(om, "repair", "restore", "--om")
    assert re.search(r"Taking state \d, archive", printed), printed
    cluster.up(om)
    cluster.await_ready(om)
    cluster.objects.verify()


def leave_former_leader(cluster: Operated, uncommitted: int) -> str:
    """Crashes the OM leader, lets the other OMs go on without it, and then wipes them. Returns the former leader.

    With enough uncommitted entries, its log is longer than theirs was."""
    former = cluster.leader("ozoneManagers")
    cluster.crash(*(others := [name for name in cluster.oms if name != former]))
    create = [cluster.binary, "--config", cluster.conf, "sh", "volume", "create"]
    clients = [subprocess.Popen([*create, f"/uncommitted{number}"]) for number in range(uncommitted)]
    time.sleep(1)
    for client in clients:
        client.kill()
        client.wait()
    cluster.crash(former)
    cluster.up(*others)
    cluster.objects.put([1_000])
    time.sleep(LOSS_SECONDS)
    cluster.wipe(*others)
    return former


def test_the_uncommitted_entries_of_a_former_leader_do_not_outrank_the_archive(clusters):
    cluster = clusters.add(Operated(clusters.options)).start_with_objects(secure=False)
    await_complete(cluster)
    former = leave_former_leader(cluster, 12)
    assert "archive, is newer" in cluster.on(former, "repair", "restore", "--om", "--state", 1, fails=True)
    take_newest(cluster, former)


@pytest.mark.parametrize("uncommitted", [0, 12])
def test_the_release_names_the_archive_that_a_survivor_was_not_compared_with(clusters, uncommitted):
    """No SCM runs at the restore. The newer keys outlast the release."""
    cluster = clusters.add(Operated(clusters.options)).start_with_objects(secure=False)
    await_complete(cluster)
    former = leave_former_leader(cluster, uncommitted)
    cluster.down(*cluster.scms)
    printed = cluster.on(former, "repair", "restore", "--om")
    cluster.up(*cluster.scms, former)
    cluster.await_problem("deletions: on hold")
    cluster.await_registration(*cluster.datanodes)
    assert "a restore has abandoned" in cluster.on(former, "admin", "recovery", "release")
    assert "are kept for an abandoned history" in cluster.admin.run("admin", "recovery", "status")
    assert "not compared with the archive" in printed, printed
    cluster.down(former)
    cluster.on(former, "repair", "restore", "--om", "--state", 2)
    cluster.up(former)
    cluster.await_ready(former)
    cluster.objects.verify()


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can give a directory away")
def test_force_does_not_let_root_create_the_files_of_another_user(clusters):
    cluster = restorable(clusters, settings=NO_ARCHIVE)
    restore = ("om1", "repair", "restore", "--from", cluster.back_up("backup"), "--force")
    cluster.down("om1")
    os.chown(cluster.root / "data/om1", 1, 1)
    with pytest.raises(RuntimeError, match="belongs to the user 1"):
        cluster.offline(*restore)
    cluster.offline(*restore, "--as-root")
    cluster.up("om1")
    cluster.await_hold()


def test_a_restore_that_was_given_up_does_not_outrank_the_history_that_has_gone_on(clusters):
    cluster = clusters.add(Operated(clusters.options, RETENTION)).start_with_objects(secure=False)
    await_complete(cluster)
    earlier = moment()
    cluster.objects.put([1_000])
    cluster.down(*cluster.oms)
    cluster.on("om1", "repair", "restore", "--om", "--at", earlier)
    cluster.up("om2", "om3")
    cluster.release()
    cluster.objects.put([1_000])
    time.sleep(LOSS_SECONDS)
    cluster.wipe("om2", "om3")
    take_newest(cluster, "om1")


def test_a_survivor_waits_for_the_datanodes_of_an_scm_that_has_just_started(clusters):
    cluster = clusters.add(Operated(clusters.options)).start_with_objects(secure=False)
    await_complete(cluster)
    cluster.down("om1")
    cluster.objects.put([1_000])
    time.sleep(LOSS_SECONDS)
    cluster.wipe("om2", "om3", "scm2", "scm3")
    cluster.down("scm1")
    cluster.on("scm1", "repair", "restore", "--scm")
    cluster.up("scm1")
    cluster.leader("scms")
    take_newest(cluster, "om1")


def test_a_former_history_whose_data_may_be_freed_needs_force(clusters):
    """The former history stays in the list for a week, but a recovery that has abandoned nothing keeps no data for it."""
    cluster = restorable(clusters)
    await_complete(cluster)
    cluster.put("key", 1_000)
    cluster.await_archive()
    cluster.repair("om1", "restore")
    await_complete(cluster)
    former = ("om1", "repair", "restore", "--om", "--state", 2, "--dry-run")
    cluster.offline(*former)
    cluster.release()
    cluster.delete("key")
    time.sleep(60)
    with pytest.raises(RuntimeError, match="may have lost their blocks. With --force"):
        cluster.offline(*former)


def test_an_inspection_does_not_replace_the_keys_of_a_member(clusters):
    cluster = restorable(clusters, settings=NO_ARCHIVE)
    backup, keys = cluster.back_up("backup"), {"key": cluster.put("key", 1_000)}
    cluster.down("om1")
    with pytest.raises(RuntimeError, match="Run it on a spare machine"):
        cluster.offline("om1", "repair", "restore", "--inspect", "--from", backup)
    cluster.up("om1")
    cluster.verify(keys)


@pytest.mark.parametrize("form", ["recover --om", "recover --scm", "restore --from-datanodes --om"])
def test_a_restore_can_be_repeated_after_a_kill_at_any_sync(clusters, form, note):
    """Each run is killed a few syncs later than the one before, which includes kills while it undoes the previous run."""
    cluster, name = restorable(clusters), form.rpartition("--")[2] + "1"
    keys = {"key": cluster.put("key", 1_000)}
    cluster.await_archive()
    cluster.crash(name)
    for syncs in itertools.count(cluster.random.randint(1, SYNCS_APART), SYNCS_APART):
        command = [cluster.binary, *cluster.config(name), "repair", *form.split()]
        with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as child:
            if not control.stop_at(child.pid, "sync", syncs):
                output = child.communicate()[0]
                break
            child.kill()
    assert child.returncode == 0, f"with {syncs} syncs: {output}"
    cluster.up(name)
    cluster.await_hold()
    cluster.release()
    cluster.verify(keys | {"later": cluster.put("later", 1_000)})
    note(f"fewer than {syncs} syncs")
