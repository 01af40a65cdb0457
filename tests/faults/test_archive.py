"""The archive of the namespace (docs/recover/archive.md): rebuilds, restores to a point in time, outages, and its space."""

import datetime
import pathlib
import re
import shutil
import subprocess
import time

import pytest

from tests.faults.reply_dropper import ReplyDropper
from tests.harness import manual
from tests.harness.archives import KEYS_FILE, await_complete, new_key
from tests.harness.configuration import read_site
from tests.harness.machines import BUCKET
from tests.harness.operated import RECOVERY_PAGE
from tests.harness.restorable import Restorable, restorable
from tests.harness.settings import FAST_ARCHIVE_CHECKS, FREQUENT_ARCHIVE_CHECKPOINTS, MINUTE, NO_ARCHIVE

WINDOW = {"ozonide.om.archive.window": "1d"}
SHORT_WINDOW_SECONDS = 3 * MINUTE


def moment() -> str:
    time.sleep(0.5)
    return datetime.datetime.now(datetime.UTC).isoformat()


def failure_of(cluster: Restorable, name: str, *words: object) -> str:
    try:
        return f"it succeeded: {cluster.offline(name, *words)}"
    except RuntimeError as error:
        return str(error)


@pytest.mark.virtual
def test_a_point_in_time_restore_undoes_a_mass_deletion(clusters):
    """Deleted keys are read from an earlier state; then the namespace goes back, forward again, and through a total loss."""
    cluster = restorable(clusters, settings=WINDOW)
    await_complete(cluster)
    keys = {f"key{number}": cluster.put(f"key{number}", 300_000) for number in range(5)}
    before = moment()
    cluster.delete(*keys)
    later = {"later": cluster.put("later", 1_000)}
    after = moment()
    cluster.let_deletions_run()
    inspect, restore = (
        [before if word == "TIME" else word for word in manual.commands(RECOVERY_PAGE, *place)[0][1:]]
        for place in (("Inspect an earlier state", 0), ("Undo a mass deletion", 1))
    )
    spare = cluster.spare_om()
    for options, refusal in (([], "Run it on a spare machine"), (["--force"], "in use by a running daemon")):
        error = failure_of(cluster, "om2", "-D", f"ozone.metadata.dirs={cluster.root / 'data/om1'}", *inspect, *options)
        assert refusal in error, error
    cluster.offline("om1", *restore, "--dry-run")
    cluster.offline("om2", *inspect)
    cluster.up("om2")
    cluster.verify(keys, spare)
    assert cluster.status()["status"] == "OK" and cluster.names() == {"later"}, "the inspection has changed the service"
    cluster.down("om2", "om1")
    error = failure_of(cluster, "om1", *restore[:-1], "1h ago")
    assert "no state before" in error, error
    listed = cluster.admin.run("admin", "recovery", "status")
    assert "No hold" in listed and "kept for 24 hours" in listed, f"a rejected restore keeps deleted data: {listed}"
    for at, expected in ((before, keys), (after, later), (before, keys)):
        cluster.offline("om1", *restore[:-1], at)
        cluster.up("om1")
        cluster.await_hold()
        assert cluster.names() == expected.keys(), f"at {at} there were not {cluster.names()}"
        cluster.verify(expected)
        await_complete(cluster)
        cluster.down("om1")
    cluster.up("om1")
    cluster.release()
    cluster.admin.run("admin", "recovery", "unprotect", "--all")
    error = failure_of(cluster, "om2", *inspect)
    assert "has freed the blocks" in error, error
    cluster.let_deletions_run()
    cluster.lose_everything()
    cluster.verify(keys)
    error = failure_of(cluster, "om2", *inspect)
    assert "has freed the blocks" in error or "no state before" in error, f"after a rebuild, {error}"


@pytest.mark.virtual
def test_keys_copied_from_an_earlier_state_keep_their_permissions(clusters):
    """The manual's copy from an inspected state brings back owners, groups and modes."""
    cluster = restorable(clusters, settings=WINDOW)
    await_complete(cluster)
    run, top = cluster.admin.run, f"{BUCKET}/dir"
    run("sh", "bucket", "permissions", "enable", BUCKET)
    modes = {"dir/pay": "600", "dir/large": "640", "dir/shared/notes": "666"}
    keys = {name: cluster.put(name, 5_000_000 if "large" in name else 1_000) for name in modes}
    run("fs", "-chown", "-R", "alice:hr", top)
    for name, mode in (modes | {"dir": "700", "dir/shared": "777"}).items():
        run("fs", "-chmod", mode, f"{BUCKET}/{name}")
    expected, before = run("fs", "-getfacl", "-R", top), moment()
    run("fs", "-rm", "-r", "-skipTrash", top)
    cluster.await_archive()
    spare = cluster.spare_om()
    cluster.offline("om2", "repair", "restore", "--from-datanodes", "--om", "--at", before, "--inspect")
    cluster.up("om2")
    cluster.verify(keys, spare)
    (copy,) = re.findall(r"`ozone (fs -cp .*SPARE_HOST.*?)`", (manual.DOCS / "recover/recovery.md").read_text())
    run(*copy.replace("SPARE_HOST", spare).replace("cluster1", cluster.om).split())
    cluster.down("om2")
    assert run("fs", "-getfacl", "-R", top) == expected
    cluster.verify(keys)


@pytest.mark.virtual
def test_a_restored_om_may_start_after_the_window(clusters):
    """The window ends between a restore and the start of its OM. Later the archive is disabled, and a restore says so."""
    cluster = restorable(clusters, settings={"ozonide.om.archive.window": f"{SHORT_WINDOW_SECONDS}s"})
    await_complete(cluster)
    keys = {"key": cluster.put("key", 300_000)}
    cluster.close_containers()
    before = moment()
    cluster.delete(*keys)
    cluster.until("SCM has queued the block", lambda: "sent the blocks of deleted keys" in cluster.log("om1"))
    cluster.down("om1")
    restore = ("repair", "restore", "--from-datanodes", "--om")
    cluster.offline("om1", *restore, "--at", before)
    time.sleep(SHORT_WINDOW_SECONDS)
    cluster.let_deletions_run()
    cluster.up("om1")
    cluster.verify(keys)
    cluster.release()
    await_complete(cluster)
    cluster.configure("om1", NO_ARCHIVE)
    cluster.down("om1")
    cluster.up("om1")
    cluster.until("a restore is rejected", lambda: "was disabled" in failure_of(cluster, "om1", *restore, "--dry-run"))


@pytest.mark.virtual
def test_changes_of_the_key_file_keep_the_window(clusters):
    """The key file is added, replaced by a wrong one, and repaired. Status says what can be restored, and the deleted key comes back."""
    cluster = restorable(clusters, settings=WINDOW)
    await_complete(cluster)
    keys = {"key": cluster.put("key", 300_000)}
    restore = ("repair", "restore", "--from-datanodes", "--om", "--at")
    unencrypted = moment()
    cluster.delete(*keys)

    def restart_with(key_file: dict[str, object]) -> None:
        cluster.configure("om1", key_file)
        cluster.down("om1")
        cluster.up("om1")
        cluster.until("there is a new checkpoint", lambda: cluster.om_metric("archive_metrics_checkpoints"))
        cluster.let_deletions_run()

    restart_with(right := new_key(cluster.root))
    cluster.offline("om1", *restore, unencrypted, "--dry-run")
    cluster.await_clean_status()
    (oldest,) = re.findall(r"can restore from (.*? UTC)", cluster.admin.run("admin", "status"))
    cluster.offline("om1", *restore, oldest, "--dry-run")
    cluster.put("later", 1_000)
    encrypted = moment()
    cluster.delete("later")

    (other := cluster.root / "other").mkdir()
    restart_with(new_key(other))
    assert any("cannot be read" in found["message"] for found in cluster.status()["problems"]), cluster.status()
    assert "another key of the same name" in failure_of(cluster, "om1", *restore, encrypted, "--dry-run")
    with (cluster.root / "archive.keys").open("a") as file:
        file.write((other / "archive.keys").read_text().replace("key1 =", "wrong ="))
    restart_with(right)
    cluster.await_clean_status()
    assert f"can restore from {oldest}" in cluster.admin.run("admin", "status")
    cluster.offline("om1", *restore, encrypted, "--dry-run")
    cluster.down("om1")
    cluster.offline("om1", *restore, unencrypted)
    cluster.up("om1")
    cluster.verify(keys)


@pytest.mark.virtual
def test_a_rebuild_rejects_wrong_input_and_can_be_repeated(clusters):
    """A rebuild names a wrong cluster id, absent datanodes and a wrong key; killed at any moment, it can be repeated."""
    cluster = restorable(clusters, settings=new_key(clusters.root))
    keys = {"very-secret-name": cluster.put("very-secret-name", 1_000)}
    cluster.offline("om1", "admin", "archive", "test")
    assert not any(b"very-secret" in file.read_bytes() for file in cluster.stored_files()), "a name is stored in the clear"
    cluster.wipe_managers()
    rebuild = [*cluster.as_scm("scm1"), "repair", "rebuild", "--clusterid", cluster.cluster_id()]

    def expect(text: str, *words: object) -> None:
        error = failure_of(cluster, "om1", *words)
        assert text in error, f"expected {text!r}, but {error}"

    expect("--clusterid is required", *rebuild[:-2])
    expect("no archive was found", *rebuild[:-1], "CID-11111111-2222-3333-4444-555555555555")
    cluster.down("dn1", "dn2")
    expect("2 of 3 datanodes are absent", *rebuild)
    cluster.up("dn1", "dn2")
    expect('key "key1" is not in', "-D", f"{KEYS_FILE}=", *rebuild)
    (other := cluster.root / "other").mkdir()
    expect("forged", "-D", f"{KEYS_FILE}={new_key(other)[KEYS_FILE]}", *rebuild)
    shutil.rmtree(cluster.root / "data/scm1")
    for step in ("Initializing SCM", "Searching", "Downloading", "Replaying", "Restoring"):
        with subprocess.Popen([cluster.binary, *cluster.config("om1"), *rebuild], stdout=subprocess.PIPE, text=True) as command:
            assert any(line.startswith(step) for line in command.stdout), f"the command ended before {step}"
            command.kill()
    cluster.rebuild()
    cluster.verify(keys)


@pytest.mark.virtual
def test_the_archive_continues_across_restarts(clusters):
    """An idle OM writes nothing; its stream continues across a restart and a crash, and across a new SCM; a key is rotated."""
    cluster = restorable(clusters, settings=new_key(clusters.root))
    keys = {"key": cluster.put("key", 1_000)}
    await_complete(cluster)
    cluster.let_deletions_run()
    written = cluster.om_metric("archive_metrics_written_bytes")
    time.sleep(3 * MINUTE)
    assert cluster.om_metric("archive_metrics_written_bytes") == written, "an idle OM has written to the archive"
    for end in ("stop", "kill"):
        keys[end] = cluster.put(end, 1_000)
        getattr(cluster.processes.pop("om1"), end)()
        cluster.up("om1")
        cluster.offline("om1", "admin", "archive", "test")
        assert cluster.om_metric("archive_metrics_checkpoints") == 0, f"a {end} has cost a checkpoint"
    cluster.lose_scm()
    cluster.await_hold()
    cluster.release()
    assert not cluster.fsck()["summary"]["unreferencedBlocks"], "the archive's blocks count as unreferenced"
    path = pathlib.Path(str(new_key(clusters.root, "key2")[KEYS_FILE]))
    cluster.down("om1")
    cluster.up("om1")
    cluster.until("there is a new checkpoint", lambda: cluster.om_metric("archive_metrics_checkpoints"))
    path.write_text(path.read_text().splitlines()[0])
    cluster.lose_everything()
    cluster.verify(keys)
    cluster.require_no_space_left_over()


def test_churn_keeps_the_archive_bounded(clusters, note):
    """The same keys are written and deleted again and again. The archive's space stays bounded."""
    cluster = restorable(clusters, settings=FAST_ARCHIVE_CHECKS | FREQUENT_ARCHIVE_CHECKPOINTS)
    volume, bucket = BUCKET.split("/")[1:]
    sizes = []
    while cluster.om_metric("archive_metrics_checkpoints") < 20:
        for generator in ("omkg", "ockr"):
            cluster.admin.run("freon", generator, "-n", 1_000, "-t", 8, "--volume", volume, "--bucket", bucket, "--prefix", "churn")
        sizes.append(cluster.om_metric("archive_metrics_stored_bytes"))
    written = cluster.om_metric("archive_metrics_written_bytes")

    def stored() -> int:
        return sum(file.stat().st_size for file in cluster.stored_files() if file.exists()) // 3

    cluster.until("the garbage is freed", lambda: stored() < written / 4, stored)
    cluster.offline("om1", "admin", "archive", "test")
    note(f"{written / 1e6:.1f} MB written, at most {max(sizes) / 1e6:.1f} MB stored, {stored() / 1e6:.1f} MB in the end")


@pytest.mark.virtual
def test_the_archive_catches_up_after_an_outage(clusters):
    """Without datanodes, clients change the namespace, nothing is freed, and status says why; a suspension ends by itself."""
    cluster = restorable(clusters)
    keys = {name: cluster.put(name, 1_000) for name in ("kept", "deleted")}
    await_complete(cluster)
    assert cluster.admin.attempt("admin", "archive", "suspend").returncode, "a working archive was suspended"
    cluster.down(*cluster.datanodes)
    cluster.delete("deleted")

    def has_freed() -> bool:
        return "sent the blocks of deleted keys" in cluster.log("om1")

    cluster.until(
        "status shows the failure", lambda: any("archive suspend" in found["advice"] for found in cluster.status()["problems"]), cluster.status
    )
    time.sleep(2 * MINUTE)
    assert not has_freed(), "blocks were freed that the archive refers to"
    cluster.admin.run("admin", "archive", "suspend")
    cluster.until("blocks are freed", has_freed)
    assert cluster.status()["archive"]["suspended"], "status hides the suspension"
    cluster.up(*cluster.datanodes)
    cluster.await_clean_status()
    cluster.lose_everything()
    assert cluster.names() == {"kept"}, f"the archive has not caught up: {cluster.names()}"
    cluster.verify({"kept": keys["kept"]})


@pytest.mark.virtual
def test_a_rebuild_spares_another_om_service(clusters):
    """Another OM service has no archive, and is down while SCM is rebuilt, released and reclaimed. It loses nothing."""
    cluster = restorable(clusters)
    second, site = cluster.spare_om(), read_site(cluster.root / "conf/om2")
    own = {f"ozone.om.{key}.second.om2": site[f"ozone.om.{key}"] for key in ("address", "http-address", "grpc.port", "ratis.port")}
    own |= {"ozone.om.service.ids": "second", "ozone.om.nodes.second": "om2", "ozone.om.node.id": "om2"}
    cluster.configure("om2", own | NO_ARCHIVE)
    cluster.format_now("om2", "om")
    cluster.spawn("om2", *cluster.config("om2"), "om", "--empty")
    cluster.admin.run("sh", "volume", "create", f"o3://{second}/{BUCKET.split('/')[1]}")
    cluster.admin.run("sh", "bucket", "create", f"o3://{second}{BUCKET}")
    data = cluster.put("key", 300_000)
    cluster.admin.run("sh", "key", "put", f"o3://{second}{BUCKET}/key", cluster.root / "source")
    cluster.close_containers()
    cluster.down("om2")
    cluster.lose_everything()
    cluster.release()
    cluster.close_containers()
    time.sleep(MINUTE)
    reclaimed = cluster.fsck("--reclaim")["summary"]
    assert not reclaimed["reclaimedBlocks"] and reclaimed["foreignContainers"], f"the first service took the containers: {reclaimed}"
    cluster.let_deletions_run()
    cluster.up("om2")
    cluster.verify({"key": data}, second)


@pytest.mark.virtual
def test_the_retry_cache_survives_a_rebuild(clusters):
    """A rename is applied, and all OMs and SCMs are lost before its client has the reply. The retry gets that reply."""
    cluster = restorable(clusters)
    relay = clusters.enter_context(ReplyDropper(cluster.om, b"renamed"))
    cluster.put("key", 1_000)
    command = [cluster.binary, *cluster.config("client"), "sh", "key", "rename", f"o3://{relay.address}{BUCKET}", "key", "renamed"]
    with subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as rename:
        try:
            cluster.until("the rename is applied", lambda: cluster.names() == {"renamed"})
            data = cluster.put("key", 2_000)
            cluster.lose_everything()
            output, _ = rename.communicate(timeout=60)
        finally:
            rename.kill()
    assert rename.returncode == 0, f"the retry was applied again: {output}"
    cluster.verify({"key": data})
