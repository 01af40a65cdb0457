"""What a cluster does after a restore or recovery: holds, protected backups, trial restores, and the adoption of containers."""

import signal
import threading
import time
import urllib.request

import pytest

from tests.harness.configuration import read_site
from tests.harness.machines import BUCKET
from tests.harness.objects import Objects
from tests.harness.ports import HOST, free_ports
from tests.harness.restorable import DELETION_SECONDS, ONE, restorable
from tests.harness.settings import MINUTE, SHORT_CONVERSION_GRACE, SHORT_LIFECYCLE_DAY
from tests.simulation.layouts import ONE_DATANODE

pytestmark = pytest.mark.virtual

LIFECYCLE = b"<LifecycleConfiguration><Rule><ID>r</ID><Status>Enabled</Status><Filter/><Expiration><Days>4</Days></Expiration></Rule></LifecycleConfiguration>"


def test_a_restored_lifecycle_rule_waits_for_the_release(clusters, note):
    """A rule that was deleted after the backup expires nothing until the hold is released."""
    cluster = restorable(clusters, settings=SHORT_LIFECYCLE_DAY)
    objects = Objects(cluster)
    objects.start_gateway()
    objects.put_s3(1000)
    objects.s3("PUT", "?lifecycle", LIFECYCLE)
    backup = cluster.back_up("backup")
    cluster.down("om1")
    time.sleep(5 * MINUTE)
    cluster.offline("om1", "repair", "restore", backup, "--om")
    cluster.up("om1")
    cluster.await_hold()
    time.sleep(DELETION_SECONDS)
    read = objects.verify()
    cluster.release()
    cluster.until("the rule applies after the release", lambda: b"<Key>" not in objects.s3("GET", "?list-type=2"))
    note(read)


def test_a_restore_cancels_queued_deletions(clusters, note):
    """Keys whose blocks SCM had queued in open containers are back after a restore, and stay."""
    cluster = restorable(clusters, settings={"ozonide.scm.container.close.deleted.share": 0})
    saved = {f"key{number}": cluster.put(f"key{number}", 100_000) for number in range(6)}
    backup = cluster.back_up("backup")
    cluster.delete("key0", "key1", "key2")
    cluster.put("key3", 10)
    time.sleep(DELETION_SECONDS)
    cluster.repair("om1", "restore", backup)
    cluster.let_deletions_run()
    cluster.verify(saved)
    assert "on hold" in " ".join(cluster.fsck("--reclaim")["problems"]), "fsck reclaimed during the hold"
    released = cluster.release()
    assert "deletion of 4 blocks" in released, released
    cluster.let_deletions_run()
    cluster.verify(saved)
    cluster.require_no_space_left_over()
    note(released.strip())


def test_a_plain_backup_undoes_a_mass_deletion(clusters):
    """A backup without options undoes a deletion in closed containers; status, a metric and the test know of it."""
    cluster = restorable(clusters)
    saved = {f"key{number}": cluster.put(f"key{number}", 100_000) for number in range(4)}
    cluster.admin.run("admin", "backup", backup := cluster.root / "backup")
    cluster.delete(*saved)
    cluster.let_deletions_run()
    recovery = cluster.status()["storage"]["recovery"]
    assert recovery["protectedBytes"] == 3 * 400_000 and recovery["newestBackupAgeSeconds"] < 600, recovery
    url = f"http://{read_site(cluster.conf)['ozone.scm.http-address']}/prom"
    metrics = urllib.request.build_opener(urllib.request.ProxyHandler({})).open(url, timeout=10).read().decode()
    assert "scm_recovery_metrics_newest_backup_age_seconds{" in metrics, "the age of the backup is no metric"
    cluster.admin.run("admin", "backup", backup, "--test")

    cluster.repair("om1", "restore", backup)
    cluster.release()
    cluster.admin.run("admin", "recovery", "unprotect", "1")
    cluster.let_deletions_run()
    cluster.verify(saved)
    cluster.require_no_space_left_over()
    tested = cluster.admin.attempt("admin", "backup", backup, "--test")
    assert tested.returncode == 1 and tested.stdout.count("MISSING /") == len(saved), tested.stdout + tested.stderr


def test_a_trial_restore_costs_the_running_service_no_block(clusters):
    """An OM that is restored beside the running one, with or without --inspect, costs it no block."""
    cluster = restorable(clusters)
    saved = {"old": cluster.put("old", 100_000)}
    backup, spare = cluster.back_up("backup"), cluster.spare_om()
    newer = {"new": cluster.put("new", 100_000)}
    cluster.offline("om2", "repair", "restore", backup, "--om", "--inspect")
    cluster.up("om2")
    cluster.verify(saved, spare)
    rejected = cluster.admin.attempt("fs", "-rm", "-skipTrash", f"ofs://{spare}{BUCKET}/old")
    assert "read-only" in rejected.stderr, rejected.stderr
    cluster.await_clean_status()

    cluster.down("om2")
    cluster.offline("om2", "repair", "restore", backup, "--om")
    # The running OM is paused, so that it cannot announce itself between the start of the restored OM and the release.
    running = cluster.processes["om1"].child
    running.send_signal(signal.SIGSTOP)
    try:
        cluster.up("om2")
    finally:
        threading.Timer(5, running.send_signal, [signal.SIGCONT]).start()
    rejected = cluster.admin.attempt(f"-Dozone.om.address={spare}", "admin", "recovery", "release")
    assert "still running" in rejected.stderr, rejected.stdout + rejected.stderr
    cluster.await_hold()
    cluster.until("the copy deletes the key", lambda: cluster.admin.run("fs", "-rm", "-skipTrash", f"ofs://{spare}{BUCKET}/old"))
    cluster.let_deletions_run()
    rejected = cluster.admin.attempt(f"-Dozone.om.address={spare}", "admin", "recovery", "release")
    assert "still running" in rejected.stderr, rejected.stdout + rejected.stderr
    cluster.expect_errors("^om2: .*this Ozone Manager stops: .* was replaced by a restore or recovery")
    copy = cluster.processes.pop("om2")
    clusters.callback(copy.kill)
    cluster.release()
    cluster.until("the copy exits", lambda: not copy.alive())
    cluster.let_deletions_run()
    cluster.verify(saved | newer)
    cluster.await_clean_status()


def test_keys_converted_after_a_backup_are_restored(clusters):
    """Keys that were converted after an unprotected backup are readable after its restore; the next backup frees their old blocks."""
    cluster = restorable(clusters, 5, SHORT_CONVERSION_GRACE)

    def convert() -> None:
        cluster.admin.run("sh", "bucket", "convert", BUCKET, "--type", "EC", "--replication", "rs-3-2-1024k", "--wait")
        cluster.let_deletions_run()

    saved = {f"key{number}": cluster.put(f"key{number}", 1 << 20) for number in range(2)}
    backup = cluster.back_up("backup")
    convert()
    cluster.repair("om1", "restore", backup)
    cluster.release()
    cluster.verify(saved)
    # The history that the restore has abandoned would keep all blocks for a week.
    cluster.admin.run("admin", "recovery", "expire", "--before", "now", "--force")
    convert()
    assert cluster.fsck()["summary"]["pendingDeletionBlocks"] >= len(saved), "the old blocks are gone"
    cluster.back_up("backup")
    cluster.until("the old blocks are freed", lambda: not cluster.fsck()["summary"]["pendingDeletionBlocks"])
    cluster.verify(saved)


def test_a_restored_scm_adopts_erasure_coded_containers(clusters):
    """An SCM from before a recovery adopts containers whose configs differ only in the cell size, and rebuilds a lost replica."""
    cluster = restorable(clusters, 6)
    backup = cluster.back_up("backup")
    cluster.repair("scm1", "recover")
    configs = ("rs-3-2-512k", "rs-3-2-1024k")
    saved = {config: cluster.put(config, 1_300_000, ("EC", config)) for config in configs}
    cluster.repair("scm1", "restore", backup)
    cluster.verify(saved)
    cluster.release()
    cluster.close_containers()
    coded = [row for row in cluster.admin.query("container", "list", "--all") if row["replicationConfig"]["replicationType"] == "EC"]
    cells = {row["replicationConfig"]["ecChunkSize"] for row in coded}
    assert cells == {512 << 10, 1 << 20}, f"adopted as {coded}"
    cluster.down("dn1")
    cluster.until("dn1 is dead", lambda: cluster.admin.datanodes()["dn1"]["healthState"] == "DEAD")
    cluster.until("its replicas are rebuilt", lambda: cluster.fsck()["status"] == "HEALTHY", cluster.fsck)
    cluster.down("dn2", "dn3")
    cluster.verify(saved)
    cluster.start_missing()


def test_a_restored_scm_adopts_containers_with_one_replica(clusters):
    """Containers with one replica are adopted as such by a restored SCM and by an empty one, and their space is freed."""
    cluster = restorable(clusters, 1, ONE_DATANODE)
    backup = cluster.back_up("backup")
    saved = {"first": cluster.put("first", 2_000_000, ONE)}
    cluster.repair("scm1", "restore", backup)
    cluster.verify(saved)
    cluster.release()
    saved["second"] = cluster.put("second", 2_000_000, ONE)
    cluster.lose_scm()
    cluster.await_hold()
    cluster.verify(saved)
    saved["third"] = cluster.put("third", 1000, ONE)
    cluster.verify(saved)
    cluster.require_no_space_left_over()


def test_a_backup_cleans_up_after_a_failed_one(clusters):
    """A backup removes what a failed one has left before it needs the space, and says what to do about a corrupt manifest."""
    cluster = restorable(clusters)
    backup = cluster.back_up("backup")
    leftover = backup / "om/elsewhere/(dev=1,ino=2)"
    leftover.parent.mkdir()
    leftover.write_bytes(b"partial")
    failed = cluster.admin.attempt(f"-Dozone.om.http-address={HOST}:{free_ports(1)}", "admin", "backup", backup, "--protect", "1h")
    assert failed.returncode and not leftover.exists(), f"the leftover stays: {failed.stderr}"
    assert not cluster.status()["storage"]["recovery"]["protectedBackups"], "a failed backup is protected"
    (backup / "backup.json").write_text('{"format": 1, "clu')
    assert "delete this file" in cluster.admin.attempt("admin", "backup", backup).stderr, "no advice"
    (backup / "backup.json").unlink()
    cluster.admin.run("admin", "backup", cluster.back_up("backup"), "--test")
