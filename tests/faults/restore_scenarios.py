"""The scenarios of `restores` that show one behaviour each."""

import signal
import threading
import time
import urllib.request

from tests.harness.configuration import read_site
from tests.harness.machines import BUCKET
from tests.harness.objects import Objects
from tests.harness.options import Options
from tests.harness.ports import HOST, free_ports
from tests.harness.restorable import DELETION_SECONDS, ONE, restorable

LIFECYCLE = b"<LifecycleConfiguration><Rule><ID>r</ID><Status>Enabled</Status><Filter/><Expiration><Days>4</Days></Expiration></Rule></LifecycleConfiguration>"


def withdrawn_lifecycle_rule(options: Options) -> str:
    """A rule that was deleted after the backup expires nothing until the hold is released."""
    with restorable(options) as it:
        objects = Objects(it)
        objects.start_gateway()
        objects.put_s3(1000)
        objects.s3("PUT", "?lifecycle", LIFECYCLE)
        backup = it.back_up("backup")
        it.down("om1")
        time.sleep(10)
        it.offline("om1", "repair", "restore", backup, "--om")
        it.up("om1")
        it.await_hold()
        time.sleep(DELETION_SECONDS)
        read = objects.verify()
        it.release()
        it.until("the rule applies after the release", lambda: b"<Key>" not in objects.s3("GET", "?list-type=2"))
        return read


def queued_deletions(options: Options) -> str:
    """Keys whose blocks SCM had queued in open containers are back after a restore, and stay."""
    with restorable(options, settings={"ozonide.scm.container.close.deleted.share": 0}) as it:
        saved = {f"key{number}": it.put(f"key{number}", 100_000) for number in range(6)}
        backup = it.back_up("backup")
        it.delete("key0", "key1", "key2")
        it.put("key3", 10)
        time.sleep(DELETION_SECONDS)
        it.repair("om1", "restore", backup)
        it.let_deletions_run()
        it.verify(saved)
        assert "on hold" in " ".join(it.fsck("--reclaim")["problems"]), "fsck reclaimed during the hold"
        released = it.release()
        assert "deletion of 4 blocks" in released, released
        it.let_deletions_run()
        it.verify(saved)
        it.require_no_space_left_over()
        return released.strip()


def mass_deletion(options: Options) -> str:
    """A protected backup undoes a deletion in closed containers; status, a metric and the test know of it."""
    with restorable(options) as it:
        saved = {f"key{number}": it.put(f"key{number}", 100_000) for number in range(4)}
        backup = it.back_up("backup", "--protect", "1h")
        it.delete(*saved)
        it.let_deletions_run()
        recovery = it.status()["storage"]["recovery"]
        assert recovery["protectedBytes"] == 3 * 400_000 and recovery["newestBackupAgeSeconds"] < 600, recovery
        url = f"http://{read_site(it.conf)['ozone.scm.http-address']}/prom"
        metrics = urllib.request.build_opener(urllib.request.ProxyHandler({})).open(url, timeout=10).read().decode()
        assert "scm_recovery_metrics_newest_backup_age_seconds{" in metrics, "the age of the backup is no metric"
        it.admin.run("admin", "backup", backup, "--test")

        it.repair("om1", "restore", backup)
        it.release()
        it.admin.run("admin", "recovery", "unprotect", "1")
        it.let_deletions_run()
        it.verify(saved)
        it.require_no_space_left_over()
        tested = it.admin.attempt("admin", "backup", backup, "--test")
        assert tested.returncode == 1 and tested.stdout.count("MISSING /") == len(saved), tested.stdout + tested.stderr
        return f"{len(saved)} keys came back"


def trial_restore(options: Options) -> str:
    """An OM that is restored beside the running one, with or without --inspect, costs it no block."""
    with restorable(options) as it:
        saved = {"old": it.put("old", 100_000)}
        backup, spare = it.back_up("backup"), it.spare_om()
        newer = {"new": it.put("new", 100_000)}
        it.offline("om2", "repair", "restore", backup, "--om", "--inspect")
        it.up("om2")
        it.verify(saved, spare)
        rejected = it.admin.attempt("fs", "-rm", "-skipTrash", f"ofs://{spare}{BUCKET}/old")
        assert "read-only" in rejected.stderr, rejected.stderr
        it.await_clean_status()

        it.down("om2")
        it.offline("om2", "repair", "restore", backup, "--om")
        # The running service cannot announce itself between the start of the copy and the release.
        running = it.processes["om1"].child
        running.send_signal(signal.SIGSTOP)
        try:
            it.up("om2")
        finally:
            threading.Timer(5, running.send_signal, [signal.SIGCONT]).start()
        rejected = it.admin.attempt(f"-Dozone.om.address={spare}", "admin", "recovery", "release")
        assert "still running" in rejected.stderr, rejected.stdout + rejected.stderr
        it.await_hold()
        it.until("the copy deletes the key", lambda: it.admin.run("fs", "-rm", "-skipTrash", f"ofs://{spare}{BUCKET}/old"))
        it.let_deletions_run()
        rejected = it.admin.attempt(f"-Dozone.om.address={spare}", "admin", "recovery", "release")
        assert "still running" in rejected.stderr, rejected.stdout + rejected.stderr
        copy = it.processes.pop("om2")
        try:
            it.release()
            it.until("the copy exits", lambda: not copy.alive())
        finally:
            copy.kill()
        it.let_deletions_run()
        it.verify(saved | newer)
        it.await_clean_status()
        return "the running service kept its keys"


def conversion_after_backup(options: Options) -> str:
    """Keys that were converted after an unprotected backup are readable after its restore; the next backup frees their old blocks."""
    with restorable(options, 5) as it:

        def convert() -> None:
            it.admin.run("sh", "bucket", "convert", BUCKET, "--type", "EC", "--replication", "rs-3-2-1024k", "--wait")
            it.let_deletions_run()

        saved = {f"key{number}": it.put(f"key{number}", 1 << 20) for number in range(2)}
        backup = it.back_up("backup")
        convert()
        it.repair("om1", "restore", backup)
        it.release()
        it.verify(saved)
        convert()
        assert it.fsck()["summary"]["pendingDeletionBlocks"] >= len(saved), "the old blocks are gone"
        it.back_up("backup")
        it.until("the old blocks are freed", lambda: not it.fsck()["summary"]["pendingDeletionBlocks"])
        it.verify(saved)
        return f"{len(saved)} converted keys came back"


def erasure_coded_adoption(options: Options) -> str:
    """An SCM from before a recovery adopts containers whose configs differ only in the cell size, and rebuilds a lost replica."""
    with restorable(options, 6) as it:
        backup = it.back_up("backup")
        it.repair("scm1", "recover")
        configs = ("rs-3-2-512k", "rs-3-2-1024k")
        saved = {config: it.put(config, 1_300_000, ("EC", config)) for config in configs}
        it.repair("scm1", "restore", backup)
        it.verify(saved)
        it.release()
        it.close_containers()
        coded = [row for row in it.admin.query("container", "list", "--all") if row["replicationConfig"]["replicationType"] == "EC"]
        cells = {row["replicationConfig"]["ecChunkSize"] for row in coded}
        assert cells == {512 << 10, 1 << 20}, f"adopted as {coded}"
        it.down("dn1")
        it.until("dn1 is dead", lambda: it.admin.datanodes()["dn1"]["healthState"] == "DEAD")
        it.until("its replicas are rebuilt", lambda: it.fsck()["status"] == "HEALTHY", it.fsck)
        it.down("dn2", "dn3")
        it.verify(saved)
        return "both configs were recovered from the keys"


def one_machine(options: Options) -> str:
    """Containers with one replica are adopted as such by a restored SCM and by an empty one, and their space is freed."""
    with restorable(options, 1, {"hdds.scm.safemode.min.datanode": 1, "ozone.replication": "ONE"}) as it:
        backup = it.back_up("backup")
        saved = {"first": it.put("first", 2_000_000, ONE)}
        it.repair("scm1", "restore", backup)
        it.verify(saved)
        it.release()
        saved["second"] = it.put("second", 2_000_000, ONE)
        it.lose_scm()
        it.await_hold()
        it.verify(saved)
        saved["third"] = it.put("third", 1000, ONE)
        it.verify(saved)
        it.require_no_space_left_over()
        return "no space is left"


def failed_backup(options: Options) -> str:
    """A backup removes what a failed one has left before it needs the space, and says what to do about a corrupt manifest."""
    with restorable(options) as it:
        backup = it.back_up("backup")
        leftover = backup / "om/elsewhere/(dev=1,ino=2)"
        leftover.parent.mkdir()
        leftover.write_bytes(b"partial")
        failed = it.admin.attempt(f"-Dozone.om.http-address={HOST}:{free_ports(1)}", "admin", "backup", backup, "--protect", "1h")
        assert failed.returncode and not leftover.exists(), f"the leftover stays: {failed.stderr}"
        assert not it.status()["storage"]["recovery"]["protectedBackups"], "a failed backup is protected"
        (backup / "backup.json").write_text('{"format": 1, "clu')
        assert "delete this file" in it.admin.attempt("admin", "backup", backup).stderr, "no advice"
        (backup / "backup.json").unlink()
        it.admin.run("admin", "backup", it.back_up("backup"), "--test")
        return "the next backup succeeded"


ALL = (
    withdrawn_lifecycle_rule,
    queued_deletions,
    mass_deletion,
    trial_restore,
    conversion_after_backup,
    erasure_coded_adoption,
    one_machine,
    failed_backup,
)
