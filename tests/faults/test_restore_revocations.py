"""A restore keeps what was revoked since its state, and takes no other right away (docs/recover/restores.md)."""

import json
import re
import subprocess
import time

import pytest

from tests.faults.test_restore_choice import RETENTION, moment
from tests.harness import sigv4
from tests.harness.archives import LOSS_SECONDS, await_complete
from tests.harness.machines import BUCKET
from tests.harness.objects import Objects
from tests.harness.restorable import restorable
from tests.harness.settings import NO_ARCHIVE

pytestmark = pytest.mark.virtual

# For how long the S3 gateway caches an access key.
CACHE_SECONDS = 11


def test_revocations_outlast_a_restore_to_an_earlier_time(clusters):
    """A removed user and removed ACLs stay removed in an inspection and through several restores, until the operator asks for them."""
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

    # The current history has never had Carol, so her absence does not count as a revocation.
    cluster.await_archive()
    run("admin", "user", "remove", "bob")
    restore("--at", second)
    assert admitted() == {"carol"}
    assert "are undone:\n  access key alice" in restore("--at", second, "--undo-revocations")
    assert admitted() == {"alice", "bob", "carol"}


def test_a_restore_undoes_no_detachment_or_disabling(clusters):
    cluster = restorable(clusters, settings=RETENTION | {"ozonide.s3.access.control": "true"})
    await_complete(cluster)

    def admin(line: str) -> str:
        return cluster.admin.run("admin", *line.split())

    def set_policy(name: str, effect: str, action: str) -> None:
        (file := cluster.root / "policy.json").write_text(json.dumps({"Statement": {"Effect": effect, "Action": action, "Resource": "*"}}))
        admin(f"named-policy set {name} {file}")

    for name in ("detached", "disabled", "denied", "granted", "joined", "kept"):
        admin(f"user add {name}")
    for name in ("narrowed", "removed"):
        set_policy(name, "Allow", "s3:*")
    admin("named-policy attach removed --user detached")
    admin("named-policy attach narrowed --user kept")
    earlier = moment()
    time.sleep(LOSS_SECONDS)
    set_policy("narrowed", "Allow", "s3:GetObject")
    set_policy("locks", "Deny", "s3:*")
    for line in (
        "named-policy detach removed --user detached",
        "named-policy remove removed",
        "named-policy attach readwrite --user granted",
        "group add locked joined",
        "named-policy attach locks --user denied --group locked",
        "user disable disabled",
    ):
        admin(line)
    cluster.await_archive()
    cluster.repair("om1", "restore", "--at", earlier)
    assert admin("user list").splitlines() == ["denied\tnamed:locks", "detached", "disabled\t\tdisabled", "granted", "joined", "kept\tnamed:narrowed"]
    assert admin("group list").strip() == "locked\tjoined\tnamed:locks"
    assert "s3:GetObject" in admin("named-policy show narrowed")
    assert "removed" not in admin("named-policy list")


def test_an_acl_that_was_removed_after_an_overwrite_stays_removed(clusters):
    """The overwritten key has inherited the ACL from the original."""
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


def test_a_mode_that_was_narrowed_after_an_overwrite_stays_so(clusters):
    """The new key has inherited the mode and the ACL, but has another id. An overwrite with a mode of its own has revoked nothing."""
    cluster = restorable(clusters, settings=RETENTION)
    run = cluster.admin.run
    await_complete(cluster)
    run("sh", "bucket", "permissions", "enable", BUCKET)
    keys = {name: cluster.put(name, 1_000) for name in ("overwritten", "renamed", "replaced", "unchanged", "new")}
    run("sh", "key", "addacl", "-a", "user:eve:r", f"{BUCKET}/overwritten")
    earlier = moment()
    time.sleep(LOSS_SECONDS)
    run("fs", "-mv", f"{BUCKET}/renamed", f"{BUCKET}/moved")
    for name in ("overwritten", "overwritten", "moved", "replaced._COPYING_", "unchanged"):
        cluster.put(name, 2_000)
    cluster.delete("replaced")
    run("fs", "-mv", f"{BUCKET}/replaced._COPYING_", f"{BUCKET}/replaced")
    run("fs", "-chmod", "600", *(f"{BUCKET}/{name}" for name in ("overwritten", "moved", "replaced")))
    run("sh", "key", "removeacl", "-a", "user:eve:r", f"{BUCKET}/overwritten")
    run("fs", "-cp", "-f", "-p", f"{BUCKET}/moved", f"{BUCKET}/new")
    cluster.await_archive()
    cluster.repair("om1", "restore", "--at", earlier)
    modes = {line.rpartition("/")[2]: line.split()[0] for line in run("fs", "-ls", BUCKET).splitlines()[1:]}
    assert modes == dict.fromkeys(("overwritten", "renamed", "replaced"), "-rw-------") | dict.fromkeys(("unchanged", "new"), "-rw-r--r--")
    assert "eve" not in run("sh", "key", "getacl", f"{BUCKET}/overwritten")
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


def test_keys_that_were_made_private_before_the_log_and_removed_within_it_stay_private(clusters):
    """The log lacks their permissions, and the last state lacks the keys. Only the oldest checkpoint has both."""
    cluster = restorable(clusters, settings=NO_ARCHIVE)
    run, keys = cluster.admin.run, {name: cluster.put(name, 1_000) for name in ("deleted", "renamed", "later", "regranted", "public")}

    def change_acl(verb: str, *names: str) -> None:
        for name in names:
            run("sh", "key", verb, "-a", "user:eve:r", f"{BUCKET}/{name}")

    change_acl("addacl", *keys)
    backup = cluster.back_up("backup", "--protect", "7d")
    change_acl("removeacl", "deleted", "renamed", "regranted")
    cluster.configure("om1", dict.fromkeys(NO_ARCHIVE, "true"))
    cluster.down("om1")
    cluster.up("om1")
    await_complete(cluster)
    time.sleep(LOSS_SECONDS)
    change_acl("removeacl", "later")
    change_acl("addacl", "regranted")
    run("sh", "key", "rename", BUCKET, "renamed", "other")
    cluster.delete("deleted", "later", "regranted", "public")
    cluster.await_archive()
    cluster.repair("om1", "restore", "--from", backup, "--force")
    assert {name for name in keys if "eve" in run("sh", "key", "getacl", f"{BUCKET}/{name}")} == {"regranted", "public"}
    cluster.verify(keys)


def test_an_acl_that_was_removed_just_before_the_deletion_stays_removed(clusters):
    """Both changes are in one batch of the archive, which has only the last value of each row."""
    cluster = restorable(clusters, settings=RETENTION)
    await_complete(cluster)
    keys = {name: cluster.put(name, 1_000) for name in ("private", "public")}
    for name in keys:
        cluster.admin.run("sh", "key", "addacl", "-a", "user:eve:r", f"{BUCKET}/{name}")
    time.sleep(LOSS_SECONDS)
    earlier = moment()
    time.sleep(LOSS_SECONDS)
    cluster.admin.run("sh", "key", "removeacl", "-a", "user:eve:r", f"{BUCKET}/private")
    cluster.delete(*keys)
    cluster.await_archive()
    cluster.repair("om1", "restore", "--at", earlier)
    assert [name for name in keys if "eve" in cluster.admin.run("sh", "key", "getacl", f"{BUCKET}/{name}")] == ["public"]
    cluster.verify(keys)


def test_an_overwrite_by_another_user_revokes_nothing_and_the_right_none_does(clusters):
    """An overwrite by another user gets an ACL of its own, so the missing entries are no revocation."""
    cluster = restorable(clusters, settings=RETENTION)
    await_complete(cluster)
    run, keys = cluster.admin.run, {name: cluster.put(name, 1_000) for name in ("overwritten", "voided")}
    for name in keys:
        run("sh", "key", "addacl", "-a", "user:eve:a", f"{BUCKET}/{name}")
    acl, earlier = run("sh", "key", "getacl", f"{BUCKET}/overwritten"), moment()
    time.sleep(LOSS_SECONDS)
    put = ["sh", "key", "put", f"{BUCKET}/overwritten", cluster.root / "source"]
    subprocess.run(["env", "HADOOP_USER_NAME=mallory", cluster.binary, "--config", cluster.conf, *put], check=True)
    run("sh", "key", "addacl", "-a", "user:eve:n", f"{BUCKET}/voided")
    cluster.await_archive()
    cluster.repair("om1", "restore", "--at", earlier)
    assert run("sh", "key", "getacl", f"{BUCKET}/overwritten") == acl
    assert "eve" not in run("sh", "key", "getacl", f"{BUCKET}/voided")
    cluster.verify(keys)


def test_the_first_acl_of_a_prefix_stays(clusters):
    """Without an ACL, a prefix denies nobody, so its first ACL counts as a revocation."""
    cluster = restorable(clusters, settings=RETENTION)
    await_complete(cluster)
    earlier = moment()
    time.sleep(LOSS_SECONDS)
    cluster.admin.run("sh", "prefix", "setacl", "-a", "user:alice:r", prefix := f"{BUCKET}/dir/")
    acl = cluster.admin.run("sh", "prefix", "getacl", prefix)
    cluster.await_archive()
    cluster.repair("om1", "restore", "--at", earlier)
    assert "alice" in acl and cluster.admin.run("sh", "prefix", "getacl", prefix) == acl


def test_a_version_that_was_made_private_when_it_was_noncurrent_stays_private(clusters):
    cluster = restorable(clusters, settings=RETENTION)
    await_complete(cluster)
    objects = Objects(cluster)
    objects.start_gateway()
    objects.s3("PUT", "?versioning", b"<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>")
    objects.s3("PUT", "/key", b"secret", {"x-amz-acl": "public-read"})
    (version,), earlier = re.findall(r"<VersionId>(\w+)", objects.s3("GET", "?versions").decode()), moment()
    assert b"AllUsers" in objects.s3("GET", "/key?acl")
    time.sleep(LOSS_SECONDS)
    objects.s3("PUT", "/key", b"harmless")
    time.sleep(1)
    objects.s3("PUT", f"/key?acl&versionId={version}", b"", {"x-amz-acl": "private"})
    cluster.await_archive()
    cluster.repair("om1", "restore", "--at", earlier)
    assert objects.s3("GET", "/key") == b"secret" and b"AllUsers" not in objects.s3("GET", "/key?acl")


@pytest.mark.parametrize("cause", ["failing", "disabled"])
def test_a_revocation_that_the_archive_lacks_is_taken_from_the_member_or_warned_of(clusters, cause):
    cluster = restorable(clusters, settings=RETENTION)
    await_complete(cluster)
    cluster.admin.run("admin", "user", "add", "alice")
    earlier = moment()
    time.sleep(LOSS_SECONDS)
    cluster.put("key", 1_000)
    cluster.await_archive()
    cluster.down(*(stopped := ["dn2", "dn3"] if cause == "failing" else []))
    if cause == "disabled":
        cluster.configure("om1", NO_ARCHIVE)
        cluster.down("om1")
        cluster.up("om1")
        time.sleep(10)
        cluster.spare_om()
        assert "may be valid again" in cluster.offline("om2", "repair", "restore", "--inspect", "--at", earlier)
    cluster.admin.run("admin", "user", "remove", "alice")
    cluster.down("om1")
    cluster.up(*stopped)
    printed = cluster.offline("om1", "repair", "restore", "--at", earlier)
    cluster.up("om1")
    assert "alice" not in cluster.admin.run("admin", "user", "list")
    assert "access key alice was removed" in printed and "valid again" not in printed, printed
