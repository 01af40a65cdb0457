"""Tenants, groups and secrets, where both S3's rules and Ozone's ACLs are in force."""

import json
import re

import pytest

from tests.s3.errors import assert_denied, assert_fails
from tests.s3.gateway import ACCESS_CONTROL, ENCRYPTED_SECRETS, S3Cluster, unique
from tests.s3.principals import allow, deny

ACLS = {"ozone.acl.enabled": "true", "ozone.acl.authorizer.class": "org.apache.hadoop.ozone.security.acl.OzoneNativeAuthorizer"}
TENANTS = {"ozone.om.multitenancy.enabled": "true", "ozone.test.authorization.enabled": "true"}

pytestmark = pytest.mark.s3_cluster(ACCESS_CONTROL | ENCRYPTED_SECRETS | ACLS | TENANTS)


def run(cluster: S3Cluster, line: str, user: str | None = None, given: str = "") -> str:
    """Runs a command as `user`, or by default as the administrator."""
    return cluster.ozone(*line.split(), given=given, **({"HADOOP_USER_NAME": user} if user else {}))


def assert_command_denied(cluster: S3Cluster, line: str, user: str) -> None:
    done = cluster.attempt(*line.split(), HADOOP_USER_NAME=user)
    assert done.returncode != 0, line
    assert re.search("PERMISSION_DENIED|permission", done.stderr), line


def new_tenant(cluster: S3Cluster) -> str:
    cluster.ozone("tenant", "create", name := unique("tenant"))
    return name


first = pytest.fixture(new_tenant, name="first")
second = pytest.fixture(new_tenant, name="second")


@pytest.fixture
def group() -> str:
    return unique("group")


@pytest.fixture
def tree(cluster: S3Cluster, user: str, group: str) -> str:
    """A bucket in which a policy of the user's group allows team/, except for one key."""
    name = unique("bucket")
    run(cluster, f"sh bucket create -l FILE_SYSTEM_OPTIMIZED /s3v/{name}")
    for key in ("team/open", "team/deep/secret", "other"):
        run(cluster, f"sh key put /s3v/{name}/{key} /dev/stdin", None, "1")
    statements = [allow("s3:*Object", f"arn:aws:s3:::{name}/team/*"), deny("s3:*", f"arn:aws:s3:::{name}/team/deep/secret")]
    run(cluster, f"admin policy set --group {group} work -", None, json.dumps({"Statement": statements}))
    run(cluster, f"admin group add {group} {user}")
    return name


def assign(cluster, tenant, user, by=None):
    _, access_id, _, key, _ = run(cluster, f"tenant user assign {user} -t {tenant}", by).split("'")
    return cluster.client(access_id, key)


def test_each_tenant_has_buckets_of_its_own(cluster: S3Cluster, first: str, second: str) -> None:
    for tenant in (first, second):
        ann = assign(cluster, tenant, "ann")
        assert ann.list_buckets()["Buckets"] == []
        ann.create_bucket(Bucket="notes")
        ann.put_object(Bucket="notes", Key="a", Body=tenant.encode())
        assert ann.get_object(Bucket="notes", Key="a")["Body"].read() == tenant.encode()
    assert run(cluster, f"sh key cat /{first}/notes/a", "ann") == first
    assert_denied(assign(cluster, first, "bob").get_object, Bucket="notes", Key="a")
    assert_command_denied(cluster, f"sh key cat /{first}/notes/a", "bob")
    assert_command_denied(cluster, f"sh bucket create /{second}/mine", "bob")
    assert_command_denied(cluster, f"sh volume setquota --space-quota 1GB /{first}", "bob")
    assert_fails("NoSuchBucket", cluster.client("ann").get_object, Bucket="notes", Key="a")


def test_a_tenant_administrator_manages_one_tenant(cluster: S3Cluster, first: str, second: str) -> None:
    boss = assign(cluster, first, "boss")
    assert_command_denied(cluster, f"tenant user assign ann -t {first}", "boss")
    run(cluster, f"tenant user assign-admin {first}$boss")
    ann = assign(cluster, first, "ann", "boss")
    ann.create_bucket(Bucket="notes")
    ann.put_object(Bucket="notes", Key="a", Body=b"1")
    assert boss.get_object(Bucket="notes", Key="a")["Body"].read() == b"1"
    assert run(cluster, f"sh key cat /{first}/notes/a", "boss") == "1"
    assign(cluster, second, "cid")
    for line in (f"user assign-admin {first}$ann", f"user revoke {second}$cid", f"user list {second}", "list", "create more"):
        assert_command_denied(cluster, f"tenant {line}", "boss")
    gone = assign(cluster, first, "gone", "boss")
    run(cluster, f"tenant user revoke {first}$gone", "boss")
    assert_fails("InvalidAccessKeyId", gone.list_buckets)


def test_an_administrator_does_not_become_a_user_outside_the_tenant(cluster: S3Cluster, first: str, second: str) -> None:
    assign(cluster, first, "boss")
    run(cluster, f"tenant user assign-admin {first}$boss")
    ann = assign(cluster, second, "ann")
    ann.create_bucket(Bucket="notes")
    ann.put_object(Bucket="notes", Key="a", Body=b"1")
    assert_command_denied(cluster, f"tenant linkbucket /{second}/notes /{first}/notes", "boss")


def test_a_group_policy_applies_to_s3_and_to_the_shell(cluster: S3Cluster, tree: str, user: str, group: str) -> None:
    s3, at = cluster.client(user), f"/s3v/{tree}"
    assert f"{group}\t{user}\twork\n" in run(cluster, "admin group list")
    assert s3.get_object(Bucket=tree, Key="team/open")["Body"].read() == b"1"
    assert run(cluster, f"sh key cat {at}/team/open", user) == "1"
    run(cluster, f"sh key put {at}/team/new /dev/stdin", user, "2")
    run(cluster, f"sh key rename {at} team/new team/newer", user)
    for key in ("team/deep/secret", "other"):
        assert_denied(s3.get_object, Bucket=tree, Key=key)
        assert_command_denied(cluster, f"sh key cat {at}/{key}", user)
    assert_command_denied(cluster, f"sh key cat {at}/team/x/../deep//secret", user)
    assert_command_denied(cluster, f"sh key rename {at} team/deep team/moved", user)
    run(cluster, f"admin group remove {group} {user}")
    assert_command_denied(cluster, f"sh key cat {at}/team/open", user)


def test_attached_policies_and_disabling_apply_to_the_shell(cluster: S3Cluster, tree: str, user: str, group: str) -> None:
    cat, name = f"sh key cat /s3v/{tree}/other", unique("policy")
    run(cluster, f"admin named-policy attach readonly --group {group}")
    assert run(cluster, cat, user) == "1"
    run(cluster, f"admin named-policy set {name} -", None, json.dumps({"Statement": deny("s3:GetObject")}))
    for restrict, lift in ((f"named-policy attach {name} --user", f"named-policy detach {name} --user"), ("user disable", "user enable")):
        run(cluster, f"admin {restrict} {user}")
        assert_command_denied(cluster, cat, user)
        run(cluster, f"admin {lift} {user}")
        assert run(cluster, cat, user) == "1"


def test_the_bucket_of_a_disabled_user_serves_others(cluster: S3Cluster, tree: str, user: str) -> None:
    """The gateway acts on behalf of the bucket's owner, who is disabled here."""
    cluster.secret(owner := unique("owner"))
    run(cluster, f"sh bucket update --user {owner} /s3v/{tree}")
    run(cluster, f"sh volume addacl -a user:{owner}:r /s3v")
    run(cluster, f"admin user disable {owner}")
    cluster.client(user).put_object(Bucket=tree, Key="team/new", Body=b"2")
    assert cluster.client(user).get_object(Bucket=tree, Key="team/open")["Body"].read() == b"1"


def test_each_key_of_a_batch_is_deleted_by_its_own_grant_or_denied(cluster: S3Cluster, tree: str, user: str) -> None:
    s3, at = cluster.client(user), f"/s3v/{tree}"
    for key in ("team/matched", "shared"):
        run(cluster, f"sh key put {at}/{key} /dev/stdin", None, "1")
    for kind, path, rights in (("volume", "/s3v", "r"), ("bucket", at, "rl"), ("key", f"{at}/shared", "rd")):
        run(cluster, f"sh {kind} addacl -a user:{user}:{rights} {path}")
    granted = [{"Key": "shared"}, {"Key": "team/matched", "ETag": "*"}, {"Key": "team/open"}]
    denied = [{"Key": "other"}, {"Key": "team/deep/secret"}]
    done = s3.delete_objects(Bucket=tree, Delete={"Objects": denied + granted})
    assert sorted(it["Key"] for it in done.get("Deleted", [])) == [it["Key"] for it in granted]
    assert sorted((it["Key"], it["Code"]) for it in done["Errors"]) == [(it["Key"], "AccessDenied") for it in denied]
    assert run(cluster, f"sh key cat {at}/other") == "1"
    assert_denied(s3.get_object, Bucket=tree, Key="other")


def test_a_listing_includes_no_subdirectory_that_its_acl_hides(cluster: S3Cluster, tree: str) -> None:
    user, at = unique("user"), f"/s3v/{tree}"
    for kind, path in (("volume", "/s3v"), ("bucket", at), ("key", f"{at}/team")):
        run(cluster, f"sh {kind} addacl -a user:{user}:rl {path}")
    assert_command_denied(cluster, f"sh key list {at}", user)
    run(cluster, f"sh key addacl -a user:{user}:rl {at}/team/deep")
    assert "team/deep/secret" in run(cluster, f"sh key list {at}", user)


def test_an_acl_of_ozone_can_name_a_group(cluster: S3Cluster, tree: str, user: str, group: str) -> None:
    for kind, path in (("volume", ""), ("bucket", f"/{tree}"), ("key", f"/{tree}/other")):
        run(cluster, f"sh {kind} addacl -a group:{group}:r /s3v{path}")
    assert run(cluster, f"sh key cat /s3v/{tree}/other", user) == "1"


def test_a_denial_is_explained(cluster: S3Cluster, tree: str, user: str, group: str) -> None:
    check = f"admin policy check --explain {user} s3:GetObject s3://{tree}/team"
    assert re.search("^allowed", run(cluster, f"{check}/open"))
    assert re.search(f"^denied.*\n  group policy {group}/work denies it", cluster.attempt(*f"{check}/deep/secret".split()).stdout)


def test_no_file_of_the_cluster_holds_a_secret(cluster: S3Cluster) -> None:
    user, chosen = unique("user"), unique("chosen")
    drawn = cluster.secret(user)
    assert chosen in run(cluster, f"s3 setsecret -u {user} -s {chosen}")
    run(cluster, f"sh volume addacl -a user:{user}:rl /s3v")
    cluster.client(user, chosen).list_buckets()
    stored = [path.read_bytes() for path in cluster.root.rglob("*") if path.is_file()]
    assert [any(text.encode() in data for data in stored) for text in (user, drawn, chosen)] == [True, False, False]
