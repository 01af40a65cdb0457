"""Bucket snapshots through S3: they are listed and read under `.snapshot/`, with the permissions of the keys themselves."""

import pytest
from botocore.exceptions import ClientError

from tests.s3.errors import assert_denied, assert_fails
from tests.s3.gateway import ACCESS_CONTROL, FSO, MB, OBS, Bucket, Client, S3Cluster
from tests.s3.principals import allow, deny

pytestmark = pytest.mark.s3_cluster(ACCESS_CONTROL)

EVERY_KIND = pytest.mark.parametrize(("layout", "is_versioned"), [(OBS, False), (FSO, False), (OBS, True)], ids=["OBS", "FSO", "versioned"])


@pytest.fixture
def bucket(bucket: Bucket, is_versioned: bool) -> Bucket:
    bucket.put("a", "dir/b", "dir/sub/c", "secret/d")
    if is_versioned:
        bucket.set_versioning()
    return bucket


def put(bucket, key, body, **more):
    return bucket.s3.put_object(Bucket=bucket, Key=key, Body=body, **more)


def get(bucket, key, reader=None, **more):
    return (reader or bucket.s3).get_object(Bucket=bucket, Key=key, **more)["Body"].read()


def snapshot(bucket, verb, *words):
    return bucket.cluster.ozone("sh", "snapshot", verb, f"/s3v/{bucket}", *words)


def listed(bucket, prefix, call="list_objects_v2", **more):
    pages = bucket.s3.get_paginator(call).paginate(Bucket=bucket, Prefix=prefix, PaginationConfig={"PageSize": 2}, **more)
    found = [[it["Key"] for it in page.get("Contents", [])] + [it["Prefix"] for it in page.get("CommonPrefixes", [])] for page in pages]
    return sorted(name.removeprefix(prefix) for page in found for name in page)


@EVERY_KIND
def test_a_snapshot_lists_and_reads_as_the_bucket_did(s3: Client, bucket: Bucket) -> None:
    whole, top = listed(bucket, ""), listed(bucket, "", Delimiter="/")
    etag = put(bucket, "a", b"first", Metadata={"colour": "red"}, Tagging="kind=old")["ETag"]
    snapshot(bucket, "create", "s01")
    put(bucket, "a", b"second")
    put(bucket, "new", b"")
    s3.delete_object(Bucket=bucket, Key="dir/b")
    snapshot(bucket, "create", "s02")
    snapshot(bucket, "create", "s03")
    assert listed(bucket, ".snapshot/", Delimiter="/") == ["s01/", "s02/", "s03/"]
    for call in ("list_objects", "list_objects_v2"):
        assert listed(bucket, ".snapshot/s01/", call) == whole
        assert listed(bucket, ".snapshot/s01/", call, Delimiter="/") == top
    assert listed(bucket, ".snapshot/s01/dir/", Delimiter="/") == ["b", "sub/"]
    assert [name for name in listed(bucket, "") if name.startswith(".snapshot")] == []
    assert (get(bucket, ".snapshot/s01/a"), get(bucket, ".snapshot/s02/a", Range="bytes=1-2")) == (b"first", b"ec")
    old = {"Bucket": bucket, "Key": ".snapshot/s01/a"}
    head = s3.head_object(**old)
    assert (head["ETag"], head["Metadata"]) == (etag, {"colour": "red"})
    assert s3.get_object_tagging(**old)["TagSet"] == [{"Key": "kind", "Value": "old"}]
    assert_fails("NoSuchKey", get, bucket, ".snapshot/s01/new")
    assert_fails("NoSuchKey", get, bucket, ".snapshot/nope/a")
    assert listed(bucket, ".snapshot/nope/") == []


@EVERY_KIND
def test_a_snapshot_cannot_be_changed_and_keeps_its_bucket(cluster: S3Cluster, s3: Client, bucket: Bucket) -> None:
    snapshot(bucket, "create", "s01")
    old = {"Bucket": bucket, "Key": ".snapshot/s01/a"}
    for call, more in (
        (s3.put_object, {"Body": b"x"}),
        (s3.delete_object, {}),
        (s3.create_multipart_upload, {}),
        (s3.put_object_tagging, {"Tagging": {"TagSet": [{"Key": "k", "Value": "v"}]}}),
    ):
        with pytest.raises(ClientError) as caught:
            call(**old, **more)
        assert caught.value.response["ResponseMetadata"]["HTTPStatusCode"] < 500
    with pytest.raises(AssertionError, match="reserved for snapshot"):
        cluster.ozone("sh", "key", "rename", f"/s3v/{bucket}", "a", ".snapshot/s01/other")
    for key in reversed(listed(bucket, "")):
        s3.delete_object(Bucket=bucket, Key=key)
    assert_fails("BucketNotEmpty", s3.delete_bucket, Bucket=bucket)
    assert get(bucket, ".snapshot/s01/a") == b"a"


@EVERY_KIND
def test_a_multipart_object_comes_back_by_copy_and_by_restore(s3: Client, bucket: Bucket) -> None:
    at = {"Bucket": bucket, "Key": "parts"}
    bodies = [b"1" * 5 * MB, b"2"]
    etag = bucket.upload("parts", dict(enumerate(bodies, 1)))["ETag"]
    snapshot(bucket, "create", "s01")
    s3.delete_object(**at)
    s3.copy_object(Bucket=bucket, Key="copy", CopySource=f"{bucket}/.snapshot/s01/parts")
    snapshot(bucket, "restore", "s01", "parts")
    snapshot(bucket, "delete", "s01")
    assert [get(bucket, "copy"), get(bucket, "parts"), get(bucket, "parts", PartNumber=2)] == [b"".join(bodies)] * 2 + [b"2"]
    assert s3.head_object(**at)["ETag"] == etag


@EVERY_KIND
def test_todays_policy_applies_to_the_keys_of_a_snapshot(bob: Client, bucket: Bucket) -> None:
    snapshot(bucket, "create", "s01")
    assert_denied(get, bucket, ".snapshot/s01/a", bob)
    named = {"Principal": {"AWS": "bob"}}
    bucket.put_policy(allow("s3:GetObject", f"{bucket.arn}/*", **named), deny("s3:GetObject", f"{bucket.arn}/secret/*", **named))
    assert get(bucket, ".snapshot/s01/a", bob) == b"a"
    assert_denied(get, bucket, ".snapshot/s01/secret/d", bob)
    assert_denied(bob.list_objects_v2, Bucket=bucket, Prefix=".snapshot/s01/")


@EVERY_KIND
def test_a_tag_that_withdraws_access_withdraws_it_in_earlier_snapshots(s3: Client, bob: Client, bucket: Bucket) -> None:
    snapshot(bucket, "create", "s01")
    s3.put_object_tagging(Bucket=bucket, Key="a", Tagging={"TagSet": [{"Key": "class", "Value": "secret"}]})
    reads, tag = allow("s3:GetObject", f"{bucket.arn}/*", Principal={"AWS": "bob"}), {"s3:ExistingObjectTag/class": "secret"}
    for statements in ([reads, reads | {"Effect": "Deny", "Condition": {"StringEquals": tag}}], [reads | {"Condition": {"StringNotEquals": tag}}]):
        bucket.put_policy(*statements)
        assert get(bucket, ".snapshot/s01/dir/b", bob) == b"dir/b"
        assert_denied(get, bucket, ".snapshot/s01/a", bob)


@EVERY_KIND
def test_a_batch_delete_reports_an_error_for_each_path_in_a_snapshot(s3: Client, bucket: Bucket) -> None:
    snapshot(bucket, "create", "s01")
    objects = [{"Key": "a"}, {"Key": ".snapshot/s01/a"}, {"Key": ".snapshot/s01/dir/b", "VersionId": "null"}]
    report = s3.delete_objects(Bucket=bucket, Delete={"Objects": objects})
    assert ([it["Key"] for it in report["Deleted"]], len(report.get("Errors", []))) == (["a"], 2)


@EVERY_KIND
def test_the_listed_versions_of_a_snapshot_can_be_read(s3: Client, bucket: Bucket) -> None:
    put(bucket, "dir/b", b"first")
    snapshot(bucket, "create", "s01")
    put(bucket, "dir/b", b"second")
    paginator = s3.get_paginator("list_object_versions")
    pages = paginator.paginate(Bucket=bucket, Prefix=".snapshot/s01/dir/", PaginationConfig={"PageSize": 1})
    found = [get(bucket, it["Key"], VersionId=it["VersionId"]) for page in pages for it in page.get("Versions", [])]
    assert found == [b"first", b"dir/sub/c"]
    assert listed(bucket, ".snapshot/", "list_object_versions", Delimiter="/") == ["s01/"]
    assert listed(bucket, ".snapshot/nope/", "list_object_versions") == []


@pytest.mark.parametrize(("layout", "is_versioned"), [(OBS, True)])
def test_a_restore_adds_a_version_and_a_snapshot_outlasts_all_versions(s3: Client, bucket: Bucket) -> None:
    put(bucket, "key", b"first")
    snapshot(bucket, "create", "s01")
    put(bucket, "key", b"second")
    snapshot(bucket, "restore", "s01", "key")
    versions = [it["VersionId"] for it in s3.list_object_versions(Bucket=bucket, Prefix="key")["Versions"]]
    assert [get(bucket, "key", VersionId=version) for version in versions] == [b"first", b"second", b"first"]
    for version in versions:
        s3.delete_object(Bucket=bucket, Key="key", VersionId=version)
    assert get(bucket, ".snapshot/s01/key") == b"first"
