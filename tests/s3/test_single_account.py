"""Users of one account get only what a policy allows (docs/s3/users.md)."""

import json
import time

import pytest

from tests.harness.clusters import Clusters
from tests.s3.errors import assert_denied, assert_fails
from tests.s3.gateway import FSO, OBS, Bucket, Client, S3Cluster, policy, unique
from tests.s3.guards import ADMIN, FOLLOW_SECONDS, SINGLE_ACCOUNT, VARIABLES, login_of, member, restart, switch
from tests.s3.principals import add_role, allow, assume, deny, trusting

# Only a secure cluster authorizes Ozone's clients.
only_secure = pytest.mark.parametrize("cluster", ["secure"], indirect=True)


def started_with(clusters: Clusters, variables: dict[str, str], *options: str) -> S3Cluster:
    cluster = clusters.add(S3Cluster(clusters.binary, clusters.directory(unique("cluster")), {}, "--datanodes", "1", *options))
    restart(cluster, variables)
    return cluster


@pytest.fixture(scope="module", params=["plain", "secure"])
def cluster(request: pytest.FixtureRequest, module_clusters: Clusters) -> S3Cluster:
    return started_with(module_clusters, SINGLE_ACCOUNT, *["--secure"] * (request.param == "secure"))


@pytest.fixture
def team(cluster: S3Cluster) -> Bucket:
    bucket = Bucket(unique("team"), cluster, cluster.client_of(ADMIN))
    bucket.s3.create_bucket(Bucket=bucket)
    return bucket


def listed(s3: Client) -> set[str]:
    return {it["Name"] for it in s3.list_buckets()["Buckets"]}


def test_a_writer_neither_reads_nor_publishes_the_upload(cluster: S3Cluster, team: Bucket) -> None:
    _, writer = member(cluster, allow("s3:PutObject", f"{team.arn}/*"))
    upload = {"Bucket": team, "Key": "b"}
    writer.put_object(**upload, Body=b"mine", ACL="private")
    assert_denied(writer.get_object, **upload)
    assert_denied(writer.put_object_acl, **upload, ACL="public-read")
    assert_denied(cluster.client_of(None).get_object, **upload)
    assert team.get("b") == b"mine"
    assert team.s3.get_object_acl(**upload)["Owner"] == team.s3.get_bucket_acl(Bucket=team)["Owner"]


def test_a_writer_cannot_test_a_guess_of_the_content(cluster: S3Cluster, team: Bucket) -> None:
    (_, writer), (_, editor) = member(cluster, allow("s3:PutObject")), member(cluster, allow(["s3:PutObject", "s3:GetObject"]))
    at = {"Bucket": team, "Key": "pin"}
    etag = writer.put_object(**at, Body=b"1234", IfNoneMatch="*")["ETag"]
    upload = {"UploadId": writer.create_multipart_upload(**at)["UploadId"], "MultipartUpload": {"Parts": [{"PartNumber": 1, "ETag": etag}]}}
    writer.upload_part(**at, UploadId=upload["UploadId"], PartNumber=1, Body=b"1234")
    for guess in ({"IfMatch": etag}, {"IfMatch": '"00"'}, {"IfNoneMatch": etag}):
        assert_denied(writer.put_object, **at, **guess)
        assert_denied(writer.complete_multipart_upload, **at, **upload, **guess)
    editor.put_object(**at, IfMatch=etag)


def test_a_copy_inherits_only_tags_that_its_user_may_read(cluster: S3Cluster, team: Bucket) -> None:
    copying = allow(["s3:GetObject", "s3:GetObjectVersion", "s3:PutObject", "s3:PutObjectTagging"])
    (_, blind), (_, seeing) = member(cluster, copying), member(cluster, copying, allow("s3:GetObjectTagging", f"{team.arn}/tagged"))
    team.set_versioning()
    team.put("plain")
    version = team.s3.put_object(Bucket=team, Key="tagged", Tagging="salary=high")["VersionId"]
    to, tagged = {"Bucket": team, "Key": "copy"}, {"Bucket": team, "Key": "tagged"}
    assert_denied(blind.copy_object, **to, CopySource=tagged)
    assert_denied(seeing.copy_object, **to, CopySource=tagged | {"VersionId": version})
    blind.copy_object(**to, CopySource=f"{team}/plain")
    blind.copy_object(**to, CopySource=tagged, TaggingDirective="REPLACE")
    assert team.s3.get_object_tagging(**to)["TagSet"] == []
    for s3 in (seeing, team.s3):
        s3.copy_object(**to, CopySource=tagged)
        assert team.s3.get_object_tagging(**to)["TagSet"] == [{"Key": "salary", "Value": "high"}]


def test_a_stated_owner_has_full_control_and_a_former_one_nothing(cluster: S3Cluster, team: Bucket) -> None:
    (first, former), (second, present) = member(cluster), member(cluster)
    cluster.ozone("sh", "bucket", "update", "--user", first, f"/s3v/{team}")
    time.sleep(FOLLOW_SECONDS)
    former.put_object(Bucket=team, Key="k", Body=b"1")
    cluster.ozone("sh", "bucket", "update", "--user", second, f"/s3v/{team}")
    time.sleep(FOLLOW_SECONDS)
    assert_denied(former.get_object, Bucket=team, Key="k")
    assert present.get_object(Bucket=team, Key="k")["Body"].read() == b"1"
    assert (listed(former), listed(present)) == (set(), {team})


def test_a_new_bucket_needs_an_allow_and_gives_its_creator_nothing(cluster: S3Cluster) -> None:
    (reader, reads), (creator, creates), name = member(cluster, allow("s3:GetObject")), member(cluster, allow("s3:CreateBucket")), unique("new")
    assert_denied(reads.create_bucket, Bucket=name)
    verdicts = [cluster.attempt("admin", "policy", "check", user, "s3:CreateBucket", name).stdout.split(":")[0] for user in (reader, creator)]
    assert verdicts == ["denied", "allowed"]
    creates.create_bucket(Bucket=name)
    creates.create_bucket(Bucket=name)
    assert_fails("BucketAlreadyOwnedByYou", cluster.client_of(ADMIN).create_bucket, Bucket=name, ObjectLockEnabledForBucket=True)
    assert_denied(creates.put_object, Bucket=name, Key="k", Body=b"")
    assert_denied(creates.delete_bucket, Bucket=name)


def test_a_listing_shows_the_buckets_that_the_user_may_use(cluster: S3Cluster, team: Bucket) -> None:
    other = Bucket(unique("other"), cluster, member(cluster, allow("s3:*"))[1])
    other.s3.create_bucket(Bucket=other)
    named, by_bucket_policy = member(cluster)
    other.put_policy(allow("s3:GetObject", f"{other.arn}/shared/*", Principal={"AWS": named}))
    for s3, expected in [
        (other.s3, {team, other}),
        (team.s3, {team, other}),
        (member(cluster, allow("s3:PutObject"))[1], {team, other}),
        (member(cluster, allow("s3:*"), deny("s3:*", [other.arn, f"{other.arn}/*"]))[1], {team}),
        (member(cluster, allow("s3:GetObject", f"{team.arn}/docs/*"))[1], {team}),
        (by_bucket_policy, {other}),
        (member(cluster)[1], set()),
    ]:
        assert listed(s3) & {team, other} == expected


def test_an_administrator_uses_every_bucket_unless_a_deny_or_a_limit_forbids_it(cluster: S3Cluster) -> None:
    (name, s3), admin = member(cluster), cluster.client_of(ADMIN)
    hers = Bucket(unique("hers"), cluster, s3)
    cluster.ozone("sh", "bucket", "create", "--layout", OBS, "--user", name, f"/s3v/{hers}")
    hers.put("k")
    assert admin.get_object(Bucket=hers, Key="k")["Body"].read() == b"k"
    assert "is an administrator" in cluster.ozone("admin", "policy", "check", "admin", "s3:GetObject", f"{hers}/k")

    _, role = add_role(cluster, trusting("admin"))
    assert_denied(cluster.client_of(assume(cluster, ADMIN, role)).get_object, Bucket=hers, Key="k")
    hers.put_policy(deny("s3:*", [hers.arn, f"{hers.arn}/*"], Principal="*"))
    assert_denied(admin.get_object, Bucket=hers, Key="k")
    admin.delete_bucket_policy(Bucket=hers)
    assert hers.get("k") == b"k"


def test_acls_are_disabled_until_the_bucket_enables_them_and_then_grant_only_to_groups(cluster: S3Cluster, team: Bucket) -> None:
    name, s3 = member(cluster)
    assert_fails("AccessControlListNotSupported", team.s3.put_object, Bucket=team, Key="public", ACL="public-read")
    team.s3.put_bucket_ownership_controls(Bucket=team, OwnershipControls={"Rules": [{"ObjectOwnership": "BucketOwnerPreferred"}]})
    team.s3.put_object(Bucket=team, Key="public", ACL="public-read")
    team.s3.put_object(Bucket=team, Key="named", GrantRead=f"id={name}")
    cluster.client_of(None).get_object(Bucket=team, Key="public")
    assert_denied(s3.get_object, Bucket=team, Key="named")


@only_secure
def test_the_ozone_manager_grants_nothing_by_ozone_acls_either(cluster: S3Cluster, team: Bucket) -> None:
    (name, s3), new = member(cluster), unique("new")
    login = login_of(cluster, name)
    team.put("k")
    for kind, path in (("volume", "/s3v"), ("bucket", f"/s3v/{team}"), ("key", f"/s3v/{team}/k")):
        cluster.ozone("sh", kind, "addacl", "-a", f"user:{name}:rwlc", path)
    assert "PERMISSION_DENIED" in cluster.attempt(*login, "sh", "key", "cat", f"/s3v/{team}/k").stderr
    assert "PERMISSION_DENIED" in cluster.attempt(*login, "sh", "bucket", "create", f"/s3v/{new}").stderr
    assert_denied(s3.get_object, Bucket=team, Key="k")

    cluster.ozone("admin", "policy", "set", name, "own", "-", given=policy(allow(["s3:GetObject", "s3:CreateBucket"])))
    assert cluster.ozone(*login, "sh", "key", "cat", f"/s3v/{team}/k") == "k"
    cluster.ozone(*login, "sh", "bucket", "create", f"/s3v/{new}")
    assert "PERMISSION_DENIED" in cluster.attempt(*login, "sh", "bucket", "delete", f"/s3v/{new}").stderr


@only_secure
def test_a_link_gives_its_creator_no_other_bucket(cluster: S3Cluster, team: Bucket) -> None:
    link = unique("link")
    name, s3 = member(cluster, allow("s3:*", [f"arn:aws:s3:::{link}", f"arn:aws:s3:::{link}/*"]))
    login = login_of(cluster, name)
    team.put("k")
    assert "create a link" in cluster.attempt(*login, "sh", "bucket", "link", f"/s3v/{team}", f"/s3v/{link}").stderr
    assert_fails("NoSuchBucket", s3.get_object, Bucket=link, Key="k")

    owner = team.s3.get_bucket_acl(Bucket=team)["Owner"]["ID"]
    switch(cluster, "disable", "single-account")
    try:
        cluster.ozone(*login, "sh", "bucket", "link", f"/s3v/{team}", f"/s3v/{link}")
        assert "owner of a link" in cluster.attempt(*login, "sh", "bucket", "update", "--user", owner, f"/s3v/{link}").stderr
        assert_denied(s3.get_object, Bucket=link, Key="k")
    finally:
        switch(cluster, "enable", "single-account")
    assert_denied(s3.get_object, Bucket=link, Key="k")


@pytest.mark.parametrize("kind", ["bucket", "volume"])
@only_secure
def test_no_policy_or_acl_lets_a_user_become_an_owner(cluster: S3Cluster, team: Bucket, kind: str) -> None:
    (name, _), path = member(cluster, allow("s3:*")), f"/s3v/{team}" if kind == "bucket" else "/s3v"
    login = login_of(cluster, name)
    cluster.ozone("sh", "volume", "addacl", "-a", f"user:{name}:a", "/s3v")
    assert "change the owner" in cluster.attempt(*login, "sh", kind, "update", "--user", name, path).stderr
    assert json.loads(cluster.ozone("sh", kind, "info", path))["owner"] != name


@only_secure
def test_a_disabled_owner_keeps_no_power_over_snapshots(cluster: S3Cluster, team: Bucket) -> None:
    name, _ = member(cluster)
    snapshot = [*login_of(cluster, name), "sh", "snapshot"]
    cluster.ozone("sh", "bucket", "update", "--user", name, f"/s3v/{team}")
    cluster.ozone(*snapshot, "create", f"/s3v/{team}", "monday")
    cluster.ozone("admin", "user", "disable", name)
    for verb, which in (("delete", "monday"), ("create", "tuesday")):
        assert "is disabled" in cluster.attempt(*snapshot, verb, f"/s3v/{team}", which).stderr
    # S3 requests must still work, although the gateway sends those of other users as the disabled owner.
    team.set_versioning()
    cluster.ozone("admin", "user", "enable", name)
    cluster.ozone(*snapshot, "delete", f"/s3v/{team}", "monday")


def test_a_bucket_of_a_file_without_an_owner_belongs_to_the_account_also_in_the_export(cluster: S3Cluster, team: Bucket) -> None:
    name, account = unique("filed"), team.s3.get_bucket_acl(Bucket=team)["Owner"]["ID"]
    login = login_of(cluster, "admin") if "--secure" in cluster.run_options else []

    def owner_after(stated: object) -> str:
        cluster.ozone(*login, "admin", "apply", "-", given=json.dumps({"buckets": {name: stated}}), HADOOP_USER_NAME="admin")
        return json.loads(cluster.ozone("sh", "bucket", "info", f"/s3v/{name}"))["owner"]

    assert [owner_after(it) for it in ({}, {"owner": "admin"}, {"owner": account})] == [account, "admin", account]
    assert f"  {team}: {{}}\n" in cluster.ozone("admin", "export")


def test_the_rights_that_come_with_a_name_need_an_option(cluster: S3Cluster, team: Bucket) -> None:
    (name, _), account = member(cluster), team.s3.get_bucket_acl(Bucket=team)["Owner"]["ID"]
    cluster.ozone("sh", "bucket", "update", "--user", name, f"/s3v/{team}")
    assert f"still belong to {name}: {team}" in cluster.attempt("admin", "user", "remove", name).stderr
    assert "belonged to a removed user" in cluster.attempt("admin", "user", "add", name).stderr
    assert "is the name of an administrator" in cluster.attempt("admin", "user", "add", account).stderr
    cluster.ozone("admin", "user", "add", "--inherit", name)


def test_the_dry_run_lists_exactly_what_the_switch_then_takes(clusters: Clusters) -> None:
    cluster = started_with(clusters, VARIABLES)
    (alice, owner), (bob, writer), (carol, guest) = member(cluster), member(cluster, allow("s3:PutObject")), member(cluster)
    _, colleague = member(cluster, allow("s3:*"))
    anonymous = cluster.client_of(None)
    for name, layout in (("flat", OBS), ("tree", FSO)):
        cluster.ozone("sh", "bucket", "create", "--layout", layout, "--user", alice, f"/s3v/{name}")
        for s3, key in ((writer, "in/1"), (writer, "in/2"), (colleague, "other"), (owner, "private")):
            s3.put_object(Bucket=name, Key=key, Body=b"1")
    owner.put_object(Bucket="flat", Key="logo", ACL="public-read")
    owner.put_bucket_acl(Bucket="flat", GrantRead=f"id={carol}")
    lost = [
        lambda: writer.get_object(Bucket="flat", Key="in/1"),
        lambda: writer.get_object(Bucket="tree", Key="in/2"),
        lambda: anonymous.get_object(Bucket="flat", Key="logo"),
        lambda: guest.list_objects_v2(Bucket="flat"),
        lambda: guest.create_bucket(Bucket="hers"),
    ]

    of_writer = "s3:GetObject, s3:GetObjectAcl, s3:PutObjectAcl"
    assert set(cluster.ozone("admin", "guard", "enable", "single-account", "--dry-run").splitlines()) == {
        *(f"{user} would lose s3:CreateBucket" for user in (alice, bob, carol)),
        *(f"{bob} would lose {of_writer} on {name}/in/1 and 1 more" for name in ("flat", "tree")),
        f"{carol} would lose s3:ListBucket in flat",
        "anonymous clients would lose s3:GetObject on flat/logo",
        "admin would gain all buckets as an administrator",
        f"{alice} would keep full control as the owner of flat, tree",
    }
    for call in lost[:-1]:
        call()
    switch(cluster, "enable", "single-account")
    for call in lost:
        assert_denied(call)
    owner.get_object(Bucket="flat", Key="in/1")
    assert f"{carol} would gain s3:ListBucket in flat" in cluster.ozone("admin", "guard", "disable", "single-account", "--dry-run")
    switch(cluster, "disable", "single-account")
    for call in lost:
        call()
