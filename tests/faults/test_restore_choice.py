"""What `ozone repair restore` and its earlier names choose, keep and print, and that they can be repeated."""

import datetime
import itertools
import re
import shutil
import subprocess
import time

import pytest

from tests.harness import sigv4
from tests.harness.archives import LOSS_SECONDS, await_complete, new_key
from tests.harness.machines import BUCKET
from tests.harness.objects import Objects
from tests.harness.operated import Operated
from tests.harness.restorable import restorable
from tests.harness.settings import NO_ARCHIVE
from tests.lockstep import control

pytestmark = pytest.mark.virtual

RETENTION = {"ozonide.om.archive.window": "1d"}
# For how long the S3 gateway caches an access key.
CACHE_SECONDS = 11
# A restore has up to 100 syncs; the seed decides at which of them it is killed.
SYNCS_APART = 5


def moment() -> str:
    time.sleep(1)
    return datetime.datetime.now(datetime.UTC).isoformat()


def test_a_backup_does_not_replace_a_newer_archive_unasked(clusters):
    """The restore of a backup names the archive and needs --force. Second thoughts bring the newer keys back."""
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
    """It is within the retention time at the restore, and outside at the start."""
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
    # A running OM names the new datanodes in the old container, unless that closes first.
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


def test_revocations_outlast_a_restore_to_an_earlier_time(clusters):
    """A removed user and removed ACLs stay so in an inspection and through several restores, until the operator asks for them."""
    cluster = restorable(clusters, settings=RETENTION | {"ozonide.s3.access.control": "true"})
    run, objects = cluster.admin.run, Objects(cluster)
    await_complete(cluster)
    secrets: dict[str, str] = {}

    def add_user(name: str) -> None:
        (secrets[name],) = re.findall(r"SECRET_ACCESS_KEY='?([^'\s]+)", run("admin", "user", "add", name, "-e"))

    def admitted() -> set[str]:
        time.sleep(CACHE_SECONDS)
        return {name for name, secret in secrets.items() if sigv4.request(objects.s3_address, "GET", "/", name, secret)[0] == 200}

    def restore(*words: str) -> str:
        cluster.await_archive()
        cluster.down("om1")
        printed = cluster.offline("om1", "repair", "restore", "--from-datanodes", "--om", *words)
        cluster.up("om1")
        cluster.await_hold()
        return printed

    add_user("alice")
    add_user("bob")
    objects.s3_credentials = ["bob", secrets["bob"]]
    objects.start_gateway()
    keys, shared = {"dir/key": cluster.put("dir/key", 1_000)}, (("bucket", BUCKET), ("key", f"{BUCKET}/dir/key"))
    for kind, path in shared:
        run("sh", kind, "addacl", "-a", "user:eve:r", path)
    run("sh", "snapshot", "create", BUCKET, "before")
    first = moment()
    add_user("carol")
    second = moment()
    run("admin", "user", "remove", "alice")
    for kind, path in shared:
        run("sh", kind, "removeacl", "-a", "user:eve:r", path)

    printed = restore("--at", first)
    assert admitted() == {"bob"}
    assert "access key alice was removed" in printed and f"bucket {BUCKET} were restricted" in printed, printed
    assert not any("eve" in run("sh", kind, "getacl", path) for kind, path in shared)
    assert "eve" in run("sh", "key", "getacl", f"{BUCKET}/.snapshot/before/dir/key"), "the snapshot has changed"
    run("sh", "snapshot", "delete", BUCKET, "before")

    spare = cluster.spare_om()
    cluster.offline("om2", "repair", "restore", "--at", first, "--inspect")
    cluster.up("om2")
    cluster.verify(keys, spare)
    assert "alice" not in cluster.offline("om2", "admin", "user", "list")
    cluster.down("om2")

    # This history has never had Carol, which is no revocation.
    cluster.await_archive()
    run("admin", "user", "remove", "bob")
    restore("--at", second)
    assert admitted() == {"carol"}
    assert "are undone:\n  access key alice" in restore("--at", second, "--undo-revocations")
    assert admitted() == {"alice", "bob", "carol"}


def test_an_acl_that_was_removed_after_an_overwrite_stays_removed(clusters):
    """The overwrite has inherited it."""
    cluster = restorable(clusters, settings=RETENTION)
    await_complete(cluster)
    keys, acl = {"key": cluster.put("key", 1_000)}, ("-a", "user:eve:r", f"{BUCKET}/key")
    cluster.admin.run("sh", "key", "addacl", *acl)
    earlier = moment()
    time.sleep(LOSS_SECONDS)
    cluster.put("key", 2_000)
    cluster.admin.run("sh", "key", "removeacl", *acl)
    cluster.await_archive()
    cluster.repair("om1", "restore", "--at", earlier)
    assert "eve" not in cluster.admin.run("sh", "key", "getacl", f"{BUCKET}/key")
    cluster.verify(keys)


def test_revocations_outlast_a_backup_from_before_the_archive(clusters):
    """The archive has no log of the revocation, only a later checkpoint."""
    cluster = restorable(clusters, settings=NO_ARCHIVE)
    for name in ("alice", "bob"):
        cluster.admin.run("admin", "user", "add", name)
    backup = cluster.back_up("backup")
    cluster.admin.run("admin", "user", "remove", "alice")
    cluster.configure("om1", dict.fromkeys(NO_ARCHIVE, "true"))
    cluster.down("om1")
    cluster.up("om1")
    await_complete(cluster)
    cluster.repair("om1", "restore", backup)
    users = cluster.admin.run("admin", "user", "list")
    assert "bob" in users and "alice" not in users, users


def test_a_survivor_that_was_behind_gets_the_archive(clusters):
    """Its own state needs --force, and a corrupt database is no obstacle."""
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


@pytest.mark.parametrize("form", ["recover --om", "recover --scm", "restore --from-datanodes --om"])
def test_a_restore_can_be_repeated_after_a_kill_at_any_sync(clusters, form, note):
    """Each run is killed a few syncs later than the one before, also while it undoes that one."""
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
