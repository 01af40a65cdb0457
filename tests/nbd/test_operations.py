"""`ozone disk`, and the other features of a bucket with disks."""

import json
import random
import signal

from tests.harness import nbd
from tests.harness.clusters import Clusters
from tests.harness.machines import BUCKET
from tests.harness.nbd import BLOCK, DISK, MB, attempt, compare, fails, image, run, served, wait_until
from tests.harness.objects import S3_BUCKET, Objects
from tests.harness.prerequisites import require_programs

EXPIRE_ALL = b"<LifecycleConfiguration><Rule><Filter/><Status>Enabled</Status><Expiration><Days>1</Days></Expiration></Rule></LifecycleConfiguration>"
VERSIONING = b"<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"


def test_resize_diff_rollback_clone_and_rename_keep_the_data(clusters: Clusters, seed: int) -> None:
    """A disk grows in use, is backed up by its changes, rolled back, cloned, flattened and renamed."""
    require_programs("qemu-img")
    it = served(clusters)
    monday, backup, clone = image(it.work / "monday", 32 * MB, random.Random(seed)), f"{BUCKET}/backup", f"{BUCKET}/clone"
    it.disk("create", DISK, "--size", "32MB")
    run("qemu-img", "convert", "-n", "-f", "raw", "-O", "raw", monday, it.uri(DISK))
    it.disk("snapshot", DISK, "monday")
    with it.qemu(DISK) as vm:
        vm.require("write -P 1 0 4k")
        it.disk("resize", DISK, "--size", "64MB")
        it.io(DISK, "write -P 2 60M 4k")
        vm.require("write -f -P 3 4k 4k")
    it.disk("snapshot", DISK, "tuesday")
    changes = json.loads(it.disk("diff", f"{DISK}@tuesday", "--from", "monday"))
    assert [(row["offset"], row["length"]) for row in changes] == [(0, 2 * BLOCK), (60 * MB, BLOCK)], f"wrong changes: {changes}"
    for snapshot, *start in (("monday",), ("tuesday", "--from", f"{DISK}@monday")):
        it.disk("export-diff", f"{DISK}@{snapshot}", *start, it.work / f"{snapshot}.diff")
        it.disk("import-diff", it.work / f"{snapshot}.diff", backup)
        compare(it.uri(f"{DISK}@{snapshot}"), it.uri(backup))

    export = it.attach(DISK)
    fails("is attached", *it.ozone, "disk", "rollback", f"{DISK}@monday")
    it.disk("detach", export)
    it.disk("rollback", f"{DISK}@monday")
    it.disk("clone", DISK, clone)
    it.disk("snapshot", clone, "new")
    it.disk("rename", DISK, "old")
    assert it.info(clone)["parent"] == "old", "the clone does not follow its parent"
    it.disk("flatten", clone)
    for name in ("old@monday", "old@tuesday", "old"):
        it.disk("delete", f"{BUCKET}/{name}")
    it.disk("rename", clone, DISK)
    for path in (DISK, f"{DISK}@new"):
        compare(monday, it.uri(path))
    run(*it.ozone, "admin", "fsck")


def test_an_interrupted_export_can_be_repeated(clusters: Clusters) -> None:
    """A diff gets its name only when it is complete, and replaces no file."""
    it, directory = served(clusters), clusters.root / "diffs"
    directory.mkdir()
    it.disk("create", DISK, "--size", "64MB")
    it.io(DISK, "write -P 1 0 8M")
    it.disk("snapshot", DISK, "monday")
    export = (*it.ozone, "disk", "export-diff", f"{DISK}@monday", directory / "full")
    # The kernel kills the command when the file reaches this size.
    assert attempt("prlimit", f"--fsize={MB}", "--core=0", *export).returncode == -signal.SIGXFSZ, "the export was not interrupted"
    assert not (directory / "full").exists(), "an incomplete diff has the final name"
    run(*export)
    fails("File exists", *export)
    assert [file.name for file in directory.iterdir()] == ["full"], "a temporary file is left"


def test_a_truncated_full_diff_leaves_no_disk(clusters: Clusters) -> None:
    """A failed import removes the disk that it has created."""
    it = served(clusters)
    diff, backup = it.work / "full", f"{BUCKET}/backup"
    it.disk("create", DISK, "--size", "64MB")
    it.io(DISK, "write -P 1 0 8M")
    it.disk("snapshot", DISK, "monday")
    it.disk("export-diff", f"{DISK}@monday", diff)
    diff.write_bytes(diff.read_bytes()[: 6 * MB])
    fails("truncated", *it.ozone, "disk", "import-diff", diff, backup)
    fails("not found", *it.ozone, "disk", "info", backup)


def test_a_disk_stays_usable_at_its_quota(clusters: Clusters) -> None:
    """Overwrites go on within a quota of bytes or names. When the quota is exhausted, a disk can still be read, trimmed and deleted."""
    require_programs("fio")
    it = served(clusters)
    disk = "/vol1/small/vm"
    run(*it.ozone, "sh", "bucket", "create", "/vol1/small", "--type", "RATIS", "--replication", "ONE", "--space-quota", "96MB")
    it.disk("create", disk, "--size", "1GB")
    load = ("fio", "--name=load", "--ioengine=nbd", f"--uri={it.uri(disk)}", "--bs=64k", "--iodepth=32", "--end_fsync=1")
    run(*load, "--size=64M", "--rw=write")
    run(*load, "--size=64M", "--rw=randwrite", "--norandommap", "--io_size=200M")
    client = it.connect(disk)
    assert nbd.ENOSPC in (client.write(at * MB, b"x" * MB) for at in range(200)), "the quota does not apply"
    assert client.request(nbd.READ, 0, 1) == (0, b"x"), "the full disk cannot be read"
    assert client.request(nbd.TRIM, 0, 1024 * MB)[0] == client.write(0, b"y" * MB, nbd.FUA) == 0, "a trim frees nothing"

    run(*it.ozone, "sh", "bucket", "setquota", "/vol1/small", "--namespace-quota", 40)
    assert not any(client.write(at * BLOCK, b"z" * BLOCK, nbd.FUA) for at in range(200)), "flushes use up the names"
    assert nbd.ENOSPC in (client.write(at * MB, b"x" * MB) for at in range(200)), "the quota does not apply"
    it.disk("delete", "--force", disk)
    run(*it.ozone, "sh", "bucket", "delete", "/vol1/small")


def test_a_bucket_restore_skips_existing_disks(clusters: Clusters) -> None:
    """A restore of a bucket snapshot leaves disks and their clones alone, and brings a deleted disk back."""
    it = served(clusters)
    restore, clone = (*it.ozone, "sh", "snapshot", "restore", BUCKET, "monday"), f"{BUCKET}/copy"
    it.disk("create", DISK, "--size", "64MB")
    it.io(DISK, "write -P 1 0 1M")
    wait_until("the disk is released", lambda: not it.info(DISK)["inUse"])
    run(*it.ozone, "sh", "snapshot", "create", BUCKET, "monday")
    it.io(DISK, "write -P 2 0 1M")
    it.disk("clone", DISK, clone)
    rejection = attempt(*restore, ".disks/vm", "--delete")
    it.io(DISK, "write -P 3 0 1M")
    it.io(clone, "read -P 2 0 1M")
    assert "ozone disk" in rejection.stderr, f"{rejection}"
    run(*restore, "--delete")
    it.io(DISK, "read -P 3 0 1M")
    for path in (clone, DISK):
        it.disk("delete", path)
    run(*restore)
    it.io(DISK, "read -P 1 0 1M")


def test_a_renamed_clone_is_restored_whole(clusters: Clusters) -> None:
    """A renamed clone is restored by its name, with the data that its parent has freed since. A part of a disk is not restored."""
    it = served(clusters)
    restore, clone = (*it.ozone, "sh", "snapshot", "restore", BUCKET, "monday"), f"{BUCKET}/web"
    it.disk("create", DISK, "--size", "64MB")
    it.io(DISK, "write -P 1 0 8M")
    it.disk("clone", DISK, "new")
    it.disk("rename", f"{BUCKET}/new", clone)
    run(*it.ozone, "sh", "snapshot", "create", BUCKET, "monday")
    it.disk("delete", clone)
    it.io(DISK, "discard 0 8M", "write -P 2 0 4k")
    wait_until("the shared keys are deleted", lambda: it.info(DISK)["storedBytes"] < MB)
    run(*restore, ".disks/web")
    it.io(clone, "read -P 1 0 8M")
    it.io(DISK, "read -P 2 0 4k")
    run(*it.ozone, "admin", "fsck")
    for path in (clone, DISK):
        it.disk("delete", path)
    fails("belongs to a block volume", *restore, ".disks/new")
    fails("Restore .disks/vm first", *restore, ".disks/web")
    run(*restore, ".disks/vm")
    assert not it.info(DISK)["clones"], "the parent names a deleted clone"
    run(*restore)
    it.io(clone, "read -P 1 0 8M")


def test_a_header_copied_by_s3_cannot_be_attached(clusters: Clusters) -> None:
    """CopyObject keeps the properties of a header, but its copy does not lead to the original."""
    it = served(clusters)
    (objects := Objects(it.daemons)).start_gateway()
    bucket = f"/s3v{S3_BUCKET}"
    it.disk("create", f"{bucket}/vm", "--size", "64MB")
    it.disk("rename", f"{bucket}/vm", "web")
    for name in ("alias", "vm"):
        objects.s3("PUT", f"/.disks/{name}/header", headers={"x-amz-copy-source": f"{S3_BUCKET}/.disks/web/header"})
        fails("only a copy of the header", *it.ozone, "disk", "attach", f"{bucket}/{name}")
        it.disk("delete", "--force", f"{bucket}/{name}")
    it.io(f"{bucket}/web", "write -P 1 0 1M")


def test_a_copy_of_a_renamed_disk_is_protected(clusters: Clusters) -> None:
    """The copy of a renamed disk is protected, and a copy of only its header does not lead to the original."""
    it = served(clusters)
    other = "/vol1/other"
    run(*it.ozone, "sh", "bucket", "create", other)
    it.disk("create", DISK, "--size", "64MB")
    it.io(DISK, "write -P 1 0 1M")
    it.disk("rename", DISK, "web")
    run(*it.ozone, "fs", "-cp", f"{BUCKET}/.disks", f"{other}/.disks")
    for name in ("vm", "web"):
        rejection = attempt(*it.ozone, "fs", "-rm", "-r", "-skipTrash", f"{other}/.disks/{name}")
        assert rejection.returncode != 0, f"{rejection}"
    it.io(f"{other}/web", "read -P 1 0 1M")
    run(*it.ozone, "fs", "-cp", f"{BUCKET}/.disks/web", f"{BUCKET}/.disks/alias")
    rejection = attempt(*it.ozone, "disk", "attach", f"{BUCKET}/alias")
    assert "only a copy of the header" in rejection.stderr, f"{rejection}"
    it.disk("delete", "--force", f"{BUCKET}/alias")
    it.io(f"{BUCKET}/web", "read -P 1 0 1M")


def test_other_interfaces_cannot_modify_a_disk(clusters: Clusters) -> None:
    """The file system, S3, lifecycle rules and versioning cannot harm a disk."""
    it = served(clusters, {"ozonide.s3.lifecycle.day": "1s", "fs.trash.interval": 60})
    (objects := Objects(it.daemons)).start_gateway()
    run(*it.ozone, "sh", "bucket", "create", "/vol1/legacy", "--layout", "LEGACY")
    buckets = (BUCKET, "/vol1/legacy", f"/s3v{S3_BUCKET}")
    for bucket in buckets:
        it.disk("create", f"{bucket}/vm", "--size", "64MB")
        it.io(f"{bucket}/vm", "write -P 1 0 8M")
    objects.s3("PUT", "/ordinary", b"x")
    objects.s3("PUT", "?lifecycle", EXPIRE_ALL)
    wait_until("the rule has run", lambda: "ordinary" not in it.key_names(buckets[2]))
    it.io(f"{buckets[2]}/vm", "read -P 1 0 8M")
    for request in (("PUT", "?versioning", VERSIONING), ("DELETE", "/.disks/vm/header"), ("PUT", "/.disks/vm/header", b"x")):
        try:
            response = objects.s3(*request).decode()
        except RuntimeError as error:
            response = str(error)
        assert "ozone disk" in response, f"{request}: {response}"
    for bucket in buckets[:2]:
        fails("ozone disk", *it.ozone, "fs", "-mv", f"{bucket}/.disks/vm", f"{bucket}/.disks/new")
        for trash in ((), ("-skipTrash",)):
            fails("ozone disk", *it.ozone, "fs", "-rm", "-r", *trash, f"{bucket}/.disks")
    for bucket in buckets:
        fails("ozone disk", *it.ozone, "sh", "bucket", "delete", "-r", "-y", bucket)
        it.io(f"{bucket}/vm", "read -P 1 0 8M", "write -P 2 0 1M")


def test_a_lost_log_key_is_reported_and_repaired(clusters: Clusters) -> None:
    """A copy of a disk that lacks a log key gives I/O errors, `fsck` reports it, and `repair` returns it to the state before."""
    it = served(clusters)
    copy = f"{BUCKET}/copy"
    it.disk("create", DISK, "--size", "64MB")
    it.io(DISK, "write -P 1 0 1M", "write -P 2 1M 2M", "write -P 3 0 4k")
    it.disk("snapshot", DISK, "one")
    run(*it.ozone, "fs", "-get", f"{BUCKET}/.disks/vm", it.work / "keys")
    max(it.work.glob("keys/*/log/*"), key=lambda key: key.stat().st_size).unlink()
    run(*it.ozone, "fs", "-put", it.work / "keys", f"{BUCKET}/.disks/copy")
    assert it.connect(f"{copy}@one").request(nbd.READ, MB, 2 * MB)[0] == nbd.EIO, "missing data read as zeroes"
    fails(f"CORRUPT_DISK {copy}:", *it.ozone, "admin", "fsck")
    it.disk("repair", copy)
    it.io(copy, "read -P 1 0 1M")
    it.disk("delete", f"{copy}@one")
    run(*it.ozone, "admin", "fsck")
    it.disk("delete", copy)
    it.io(DISK, "read -P 2 1M 2M")


def test_no_flush_succeeds_after_an_om_restore(clusters: Clusters) -> None:
    """A server whose writes a restore of the OM has undone acknowledges no flush. `repair` returns the disk to the backup."""
    it = served(clusters)
    it.disk("create", DISK, "--size", "64MB")
    client = it.connect(DISK)
    assert client.write(0, b"\1" * BLOCK, nbd.FUA) == 0, "the first write"
    run(*it.ozone, "admin", "backup", it.work / "backup", "--protect", "1d")
    assert client.write(0, b"\2" * BLOCK, nbd.FUA) == 0, "the second write"
    it.kill("om1")
    client.send(nbd.WRITE, BLOCK, BLOCK, b"\3" * BLOCK, nbd.FUA)
    run(clusters.binary, *it.daemons.config("om1"), "repair", "restore", it.work / "backup", "--om")
    it.daemons.up("om1")
    assert client.reply() == nbd.EIO, "a flush succeeds although earlier writes are gone"
    it.restart()
    assert b"ozone disk repair" in nbd.Client(it.ports["nbd1"]).go(DISK)[1], "a client that reconnects is served"
    it.disk("repair", DISK, "--force")
    it.io(DISK, "read -P 1 0 4k", "read -P 0 4k 4k", "write 0 4k")
