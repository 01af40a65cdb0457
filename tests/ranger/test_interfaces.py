"""No interface passes a deny of Ranger, whatever S3 policies, ACLs, modes or ownership allow."""

import json
import re
import urllib.error
import urllib.request

import pytest

from tests.harness.ranger import item, policy
from tests.ranger.guarded import BUCKET, Guarded, statement

CONTENT = b"classified"
KEEPS_ACLS = b"<OwnershipControls><Rule><ObjectOwnership>BucketOwnerPreferred</ObjectOwnership></Rule></OwnershipControls>"


@pytest.fixture
def guarded(start) -> Guarded:
    """Everybody may do everything, except below `secret/`."""
    guarded = start(settings={"ozonide.s3.access.control": "true"})
    guarded.run("sh", "bucket", "create", f"s3v/{BUCKET}", "--layout", "FILE_SYSTEM_OPTIMIZED", "--user", "ann")
    for key in ("secret/x", "open/x"):
        guarded.put(f"s3v/{BUCKET}/{key}", CONTENT)
    guarded.enforce(policy("*/*/*", [item("@public")]), policy(f"s3v/{BUCKET}/secret/*", deny=[item("@public")]))
    return guarded


def test_neither_owners_nor_administrators_pass_it(guarded):
    for user in ("ann", "administrator"):
        assert guarded.run("sh", "key", "cat", f"s3v/{BUCKET}/open/x", user=user) == CONTENT.decode()
        assert "denies it" in guarded.denied("sh", "key", "cat", f"s3v/{BUCKET}/secret/x", user=user)


def test_no_spelling_of_the_name_passes_it(guarded):
    guarded.run("sh", "snapshot", "create", f"s3v/{BUCKET}", "daily")
    guarded.run("sh", "bucket", "link", f"s3v/{BUCKET}", "s3v/alias")
    names = ["open/../secret/x", "./secret/x", "secret//x", "secret/x/", ".snapshot/daily/secret/x", ".snapshot/daily/open/../secret/x"]
    for bucket in (BUCKET, "alias"):
        assert guarded.s3("ann", "GET", f"/{bucket}/.snapshot/daily/open/x") == (200, CONTENT)
        for name in names:
            assert CONTENT not in guarded.s3("ann", "GET", f"/{bucket}/{name}")[1], name
            assert CONTENT.decode() not in guarded.attempt("sh", "key", "cat", f"s3v/{bucket}/{name}", user="ann").stdout, name


def test_bucket_policies_and_public_access_grant_only_what_ranger_allows(guarded):
    assert guarded.s3(None, "GET", f"/{BUCKET}/open/x")[0] == 403, "Ranger alone opens nothing to anonymous requests"
    guarded.s3("ann", "DELETE", f"/{BUCKET}?publicAccessBlock=")
    assert guarded.s3("ann", "PUT", f"/{BUCKET}?policy=", statement("Allow", "*"))[0] == 204
    # The owner, as whom such requests run without Ranger, may now read everything.
    guarded.enforce(policy("*/*/*", [item("@public")]), policy(f"s3v/{BUCKET}/secret/*", deny=[item("@public")], denyExceptions=[item("ann")]))
    for user in ("bob", None):
        assert guarded.s3(user, "GET", f"/{BUCKET}/open/x") == (200, CONTENT)
        for method in ("GET", "PUT", "DELETE"):
            assert guarded.s3(user, method, f"/{BUCKET}/secret/x")[0] == 403, (user, method)
    assert guarded.s3("bob", "PUT", f"/{BUCKET}/open/copy", headers={"x-amz-copy-source": f"/{BUCKET}/secret/x"})[0] == 403
    deletion = guarded.s3("bob", "POST", f"/{BUCKET}?delete=", b"<Delete><Object><Key>secret/x</Key></Object></Delete>")
    assert b"AccessDenied" in deletion[1]
    assert guarded.s3("ann", "GET", f"/{BUCKET}/secret/x") == (200, CONTENT)


def test_a_deny_of_an_s3_policy_still_applies_without_a_ranger_policy_for_the_gateway(guarded):
    assert guarded.s3("ann", "PUT", f"/{BUCKET}?policy=", statement("Deny", "*", "open/x"))[0] == 204
    guarded.enforce(policy("s3v", [item("bob", "read")]), policy(f"s3v/{BUCKET}/open/*", [item("bob")]), superuser="nobody")
    assert guarded.s3("bob", "PUT", f"/{BUCKET}/open/x?tagging=", b"<Tagging><TagSet/></Tagging>")[0] == 403
    assert "explicit Deny" in guarded.denied("sh", "key", "addacl", "-a", "world::r", f"s3v/{BUCKET}/open/x", user="bob")
    assert guarded.s3("bob", "GET", f"/{BUCKET}/open/missing")[0] == 404


def test_a_role_needs_its_own_policy_and_ranger(guarded):
    trust = {"Statement": [{"Effect": "Allow", "Principal": {"AWS": "bob"}, "Action": "sts:AssumeRole"}]}
    session = guarded.assume_role("bob", "reader", json.dumps(trust), statement("Allow", None).decode())
    guarded.enforce(policy("*/*/*", [item("@public")]), policy(f"s3v/{BUCKET}/secret/*", deny=[item("role~reader")]))
    assert session("GET", f"/{BUCKET}/open/x") == (200, CONTENT)
    assert session("GET", f"/{BUCKET}/secret/x")[0] == 403


def test_a_lifecycle_rule_needs_the_right_to_delete_every_key(guarded):
    rule = b"<LifecycleConfiguration><Rule><Filter/><Status>Enabled</Status><Expiration><Days>1</Days></Expiration></Rule></LifecycleConfiguration>"
    assert guarded.s3("ann", "PUT", "/logs")[0] == 200
    for denied, status in (("logs", 403), ("other", 200)):
        guarded.enforce(policy("*/*/*", [item("@public")]), policy(f"s3v/{denied}/audit/*", deny=[item("ann", "delete")]))
        assert guarded.s3("ann", "PUT", "/logs?lifecycle=", rule)[0] == status
    guarded.enforce(policy("*/*/*", [item("@public")]), policy("s3v/logs/audit/*", deny=[item("ann", "delete")]))
    assert guarded.s3("ann", "DELETE", "/logs?lifecycle=")[0] == 204, "removing the rule deletes nothing"


def test_the_right_to_create_a_key_does_not_suffice_to_write_it(guarded):
    guarded.run("sh", "snapshot", "create", f"s3v/{BUCKET}", "daily")
    guarded.put(f"s3v/{BUCKET}/secret/x", b"newer")
    guarded.enforce(policy("*/*/*", [item("@public")]), policy(f"s3v/{BUCKET}/secret/*", deny=[item("ann", "write")]))
    for body, headers in ((b"small", {}), (b"", {"x-amz-copy-source": f"/{BUCKET}/open/x"})):
        # From the second small key on, the gateway opens and commits with one request.
        assert guarded.s3("ann", "PUT", f"/{BUCKET}/open/y", b"small")[0] == 200
        assert guarded.s3("ann", "PUT", f"/{BUCKET}/secret/x", body, headers)[0] == 403
    guarded.denied("sh", "snapshot", "restore", f"s3v/{BUCKET}", "daily", user="ann")
    assert guarded.run("sh", "key", "cat", f"s3v/{BUCKET}/secret/x") == "newer"


def test_a_conversion_needs_the_right_to_write_every_key(guarded):
    convert = ("sh", "bucket", "convert", f"s3v/{BUCKET}", "-t", "RATIS", "-r", "ONE")
    guarded.denied(*convert, user="ann")
    guarded.enforce(policy("*/*/*", [item("@public")]))
    guarded.run(*convert, user="ann")


def test_a_condition_on_tags_needs_no_policy_for_the_owner_of_the_bucket(guarded):
    condition = {"StringEquals": {"s3:ExistingObjectTag/class": "secret"}}
    rules = [
        {"Effect": "Allow", "Principal": {"AWS": "bob"}, "Action": "s3:GetObject", "Resource": f"arn:aws:s3:::{BUCKET}/*"},
        {"Effect": "Deny", "Principal": "*", "Action": "s3:GetObject", "Resource": f"arn:aws:s3:::{BUCKET}/*", "Condition": condition},
    ]
    guarded.key_of("bob")
    assert guarded.s3("ann", "PUT", f"/{BUCKET}?policy=", json.dumps({"Statement": rules}).encode())[0] == 204
    guarded.enforce(policy("*/*/*", [item("bob")]))
    assert guarded.s3("bob", "GET", f"/{BUCKET}/open/x") == (200, CONTENT)


def test_a_condition_on_an_upload_needs_no_policy_for_the_owner_of_the_bucket(guarded):
    condition = {"StringNotEquals": {"s3:x-amz-acl": "bucket-owner-full-control"}}
    rules = [
        {"Effect": "Allow", "Principal": {"AWS": "bob"}, "Action": "s3:PutObject", "Resource": f"arn:aws:s3:::{BUCKET}/*"},
        {"Effect": "Deny", "Principal": "*", "Action": "s3:PutObject", "Resource": f"arn:aws:s3:::{BUCKET}/*", "Condition": condition},
    ]
    guarded.key_of("bob")
    assert guarded.s3("ann", "PUT", f"/{BUCKET}?policy=", json.dumps({"Statement": rules}).encode())[0] == 204
    guarded.enforce(policy("*/*/*", [item("bob")]))
    _, begun = guarded.s3("bob", "POST", f"/{BUCKET}/big?uploads=", headers={"x-amz-acl": "bucket-owner-full-control"})
    upload = re.findall(r"<UploadId>(.*?)<", begun.decode())[0]
    assert guarded.s3("bob", "PUT", f"/{BUCKET}/big?partNumber=1&uploadId={upload}", CONTENT)[0] == 200


def test_bypassing_a_retention_needs_the_right_to_set_it(guarded):
    assert guarded.s3("ann", "PUT", "/locked", headers={"x-amz-bucket-object-lock-enabled": "true"})[0] == 200
    assert guarded.s3("ann", "PUT", "/locked/x", CONTENT)[0] == 200
    retention = b"<Retention><Mode>GOVERNANCE</Mode><RetainUntilDate>2099-01-01T00:00:00Z</RetainUntilDate></Retention>"
    assert guarded.s3("ann", "PUT", "/locked/x?retention=", retention)[0] == 200
    version = re.findall(r"<VersionId>(.*?)<", guarded.s3("ann", "GET", "/locked?versions=")[1].decode())[0]
    for denied, status in (("ann", 403), ("bob", 204)):
        guarded.enforce(policy("*/*/*", [item("@public")], [item(denied, "write_acl")]))
        assert guarded.s3("ann", "DELETE", f"/locked/x?versionId={version}", headers={"x-amz-bypass-governance-retention": "true"})[0] == status


def test_s3_acls_need_the_accesses_for_acls(guarded):
    guarded.s3("ann", "PUT", f"/{BUCKET}?ownershipControls=", KEEPS_ACLS)
    requests = [
        ("GET", f"/{BUCKET}?acl="),
        ("GET", f"/{BUCKET}/open/x?acl="),
        ("PUT", f"/{BUCKET}/open/y", b"", {"x-amz-grant-read": "id=bob"}),
    ]
    guarded.key_of("bob")
    assert [guarded.s3("ann", *request)[0] for request in requests] == [200] * 3
    guarded.enforce(policy("*/*/*", [item("@public")], [item("ann", "read_acl write_acl")]))
    assert [guarded.s3("ann", *request)[0] for request in requests] == [403] * 3
    assert guarded.s3("ann", "PUT", f"/{BUCKET}/open/y")[0] == 200


def test_a_restore_neither_writes_nor_deletes_a_denied_key(guarded):
    guarded.run("sh", "snapshot", "create", f"s3v/{BUCKET}", "daily")
    guarded.put(f"s3v/{BUCKET}/secret/x", b"newer")
    guarded.put(f"s3v/{BUCKET}/secret/y", b"added")
    assert guarded.attempt("sh", "snapshot", "restore", f"s3v/{BUCKET}", "daily", "--delete", user="ann").returncode
    assert [guarded.run("sh", "key", "cat", f"s3v/{BUCKET}/secret/{name}") for name in "xy"] == ["newer", "added"]


def test_modes_do_not_lift_it_for_webhdfs_and_still_restrict(guarded):
    address = guarded.start_webhdfs()

    def call(operation: str, path: str, method: str = "GET") -> int:
        url = f"http://{address}/webhdfs/v1/s3v/{BUCKET}/{path}?user.name=bob&op={operation}"
        try:
            return urllib.request.build_opener(urllib.request.ProxyHandler({})).open(urllib.request.Request(url, method=method)).status
        except urllib.error.HTTPError as error:
            return error.code

    guarded.run("sh", "bucket", "permissions", "enable", f"s3v/{BUCKET}")
    guarded.run("fs", "-chmod", "-R", "777", f"ofs://{guarded.cluster.om}/s3v/{BUCKET}")
    assert call("OPEN", "open/x") == 200
    assert [call("OPEN", "secret/x"), call("DELETE", "secret/x", "DELETE"), call("MKDIRS", "secret/d", "PUT")] == [403] * 3
    assert call(f"RENAME&destination=/s3v/{BUCKET}/open/y", "secret/x", "PUT") == 403
    guarded.run("fs", "-chmod", "600", f"ofs://{guarded.cluster.om}/s3v/{BUCKET}/open/x")
    assert call("OPEN", "open/x") == 403


def test_a_block_volume_cannot_be_created_or_deleted_against_it(guarded):
    guarded.run("sh", "bucket", "create", "s3v/disks", "--layout", "OBJECT_STORE")
    guarded.run("disk", "create", "s3v/disks/kept", "--size", "64MB", user="ann")
    guarded.enforce(policy("*/*/*", [item("@public")]), policy("s3v/disks/.disks/*", deny=[item("ann", "create write delete")]))
    guarded.denied("disk", "create", "s3v/disks/new", "--size", "64MB", user="ann")
    guarded.denied("disk", "delete", "s3v/disks/kept", user="ann")


@pytest.mark.parametrize("checks_subtrees", [False, True])
def test_deleting_or_renaming_a_directory_asks_about_what_is_below_it_unless_configured(start, checks_subtrees):
    guarded = start(settings={} if checks_subtrees else {"ozonide.ranger.subtrees.checked": False})
    guarded.run("sh", "bucket", "create", f"s3v/{BUCKET}", "--layout", "FILE_SYSTEM_OPTIMIZED")
    for key in ("top/secret/x", "other/x"):
        guarded.put(f"s3v/{BUCKET}/{key}", CONTENT)
    guarded.enforce(policy("*/*/*", [item("@public")]), policy(f"s3v/{BUCKET}/top/secret/*", deny=[item("bob", "delete")]))
    root = f"ofs://{guarded.cluster.om}/s3v/{BUCKET}"
    guarded.run("fs", "-rm", "-r", "-skipTrash", f"{root}/other", user="bob")
    assert bool(guarded.attempt("fs", "-rm", "-r", "-skipTrash", f"{root}/top", user="bob").returncode) == checks_subtrees
    guarded.put(f"s3v/{BUCKET}/moved/x", CONTENT)
    guarded.enforce(policy("*/*/*", [item("@public")]), policy(f"s3v/{BUCKET}/closed/*", deny=[item("bob", "create")]))
    guarded.run("fs", "-mv", f"{root}/moved", f"{root}/free", user="bob")
    assert bool(guarded.attempt("fs", "-mv", f"{root}/free", f"{root}/closed", user="bob").returncode) == checks_subtrees


def test_no_rename_lifts_a_deny(start):
    guarded = start()
    guarded.run("sh", "bucket", "create", f"s3v/{BUCKET}", "--layout", "FILE_SYSTEM_OPTIMIZED")
    for key in ("top/secret/pay", "open/a.key"):
        guarded.put(f"s3v/{BUCKET}/{key}", CONTENT)
    denies = [policy(f"s3v/{BUCKET}/{keys}", deny=[item("bob", "read")]) for keys in ("*.key", "top/secret/*")]
    guarded.enforce(policy("*/*/*", [item("@public")]), *denies)
    for source, target in (("top", "mine"), ("top/secret/pay", "pay"), ("open/a.key", "open/a.txt")):
        guarded.denied("sh", "key", "rename", f"s3v/{BUCKET}", source, target, user="bob")
    for source, target in (("top/secret/pay", "top/secret/wages"), ("open", "other")):
        guarded.run("sh", "key", "rename", f"s3v/{BUCKET}", source, target, user="bob")


def test_changes_to_tenants_are_rejected_by_name(start):
    guarded = start(settings={"ozone.om.multitenancy.enabled": "true"})
    assert "CreateTenant is not supported with Ranger" in guarded.attempt("tenant", "create", "acme").stderr
