"""Buckets with versioning, and those that cannot have it."""

import pytest

from tests.s3.errors import assert_rejected
from tests.s3.gateway import FSO, SHORT_PAGES, Bucket, Client, S3Cluster

pytestmark = pytest.mark.s3_cluster(SHORT_PAGES)


@pytest.fixture
def versioned(bucket: Bucket) -> Bucket:
    bucket.set_versioning()
    return bucket


def write(bucket, key, data, **more):
    return bucket.s3.put_object(Bucket=bucket, Key=key, Body=data, **more)["VersionId"]


def listed(bucket, size=1000, **more):
    found = []
    for page in bucket.s3.get_paginator("list_object_versions").paginate(Bucket=bucket, PaginationConfig={"PageSize": size}, **more):
        found += [(v["Key"], v["VersionId"], v["IsLatest"]) for v in page.get("Versions", []) + page.get("DeleteMarkers", [])]
    return sorted(found)


def test_mfa_delete_is_returned_once_it_was_set(s3: Client, versioned: Bucket) -> None:
    assert "MFADelete" not in s3.get_bucket_versioning(Bucket=versioned)
    s3.put_bucket_versioning(Bucket=versioned, VersioningConfiguration={"Status": "Enabled", "MFADelete": "Disabled"})
    assert s3.get_bucket_versioning(Bucket=versioned)["MFADelete"] == "Disabled"


def test_a_recursive_deletion_leaves_no_version(cluster: S3Cluster, s3: Client, versioned: Bucket) -> None:
    for number in range(7):
        write(versioned, f"a/{number % 3}", b"1")
    s3.delete_object(Bucket=versioned, Key="a/0")
    assert "is deleted" in cluster.ozone("sh", "bucket", "delete", "-r", "-y", f"/s3v/{versioned}")
    assert_rejected("NoSuchBucket", 404, s3.list_object_versions, Bucket=versioned)


def test_each_write_makes_a_version_and_a_deletion_hides_them(s3: Client, versioned: Bucket) -> None:
    ids = [write(versioned, "a", data) for data in (b"1", b"22", b"333")]
    assert [versioned.get("a", VersionId=id) for id in ids] == [b"1", b"22", b"333"]
    marker = s3.delete_object(Bucket=versioned, Key="a")
    assert marker["DeleteMarker"]
    assert_rejected("NoSuchKey", 404, s3.get_object, Bucket=versioned, Key="a")
    assert_rejected("MethodNotAllowed", 405, s3.get_object, Bucket=versioned, Key="a", VersionId=marker["VersionId"])
    assert_rejected("NoSuchVersion", 404, s3.get_object, Bucket=versioned, Key="a", VersionId="f" * 16)
    assert versioned.get("a", VersionId=ids[1]) == b"22"
    s3.copy_object(Bucket=versioned, Key="b", CopySource={"Bucket": versioned, "Key": "a", "VersionId": ids[0]})
    assert versioned.get("b") == b"1"
    assert_rejected("BucketNotEmpty", 409, s3.delete_bucket, Bucket=versioned)
    s3.delete_object(Bucket=versioned, Key="a", VersionId=marker["VersionId"])
    assert versioned.get("a") == b"333"
    entries = [{"Key": key, "VersionId": id} for key, id, _ in listed(versioned)]
    assert len(s3.delete_objects(Bucket=versioned, Delete={"Objects": entries})["Deleted"]) == 4
    s3.delete_bucket(Bucket=versioned)


def test_a_deletion_under_a_condition_looks_at_the_newest_version(s3: Client, versioned: Bucket) -> None:
    name = {"Bucket": versioned, "Key": "a"}
    old, new = (s3.put_object(**name, Body=data) for data in (b"1", b"2"))
    assert_rejected("PreconditionFailed", 412, s3.delete_object, **name, IfMatch=old["ETag"])
    assert_rejected("NotImplemented", 501, s3.delete_object, **name, IfMatch=new["ETag"], VersionId=old["VersionId"])
    assert s3.delete_object(**name, IfMatch=new["ETag"])["DeleteMarker"]
    assert_rejected("PreconditionFailed", 412, s3.delete_object, **name, IfMatch="*")
    assert len(s3.list_object_versions(Bucket=versioned)["DeleteMarkers"]) == 1


def test_all_versions_are_listed_in_pages_of_any_size(s3: Client, versioned: Bucket) -> None:
    newest = {}
    for key in ("a", "b/1", "b/2", "ü x&y"):
        for data in (b"1", b"2", b"3"):
            newest[key] = write(versioned, key, data)
    newest["a"] = s3.delete_object(Bucket=versioned, Key="a")["VersionId"]
    for size in (1, 2, 5, 1000):
        found = listed(versioned, size)
        assert (len(found), {key: id for key, id, latest in found if latest}) == (13, newest), size
        assert {key for key, _, _ in listed(versioned, size, Delimiter="/")} == {"a", "ü x&y"}


def test_a_suspended_bucket_replaces_the_version_null_and_keeps_the_others(s3: Client, versioned: Bucket) -> None:
    first = write(versioned, "a", b"1")
    versioned.set_versioning("Suspended")
    for data in (b"2", b"3"):
        assert "VersionId" not in s3.put_object(Bucket=versioned, Key="a", Body=data)
    assert listed(versioned) == [("a", first, False), ("a", "null", True)]
    assert (versioned.get("a"), versioned.get("a", VersionId="null"), versioned.get("a", VersionId=first)) == (b"3", b"3", b"1")


def test_a_deletion_by_the_shell_keeps_the_version(cluster: S3Cluster, s3: Client, versioned: Bucket) -> None:
    id = write(versioned, "a", b"1")
    cluster.ozone("sh", "key", "delete", f"/s3v/{versioned}/a")
    assert_rejected("NoSuchKey", 404, s3.get_object, Bucket=versioned, Key="a")
    assert versioned.get("a", VersionId=id) == b"1"


def test_each_version_belongs_to_its_writer(cluster: S3Cluster, s3: Client, versioned: Bucket) -> None:
    name, eve = {"Bucket": versioned, "Key": "a"}, cluster.client("eve")
    # Later small objects are opened and committed with one request.
    for _ in range(3):
        eve.put_object(**name, Body=b"1")
        write(versioned, "a", b"2")
    upload = {**name, "UploadId": eve.create_multipart_upload(**name)["UploadId"]}
    etag = eve.upload_part(**upload, PartNumber=1, Body=b"3")["ETag"]
    s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": [{"PartNumber": 1, "ETag": etag}]})
    owners = [version["Owner"]["ID"] for version in s3.list_object_versions(Bucket=versioned)["Versions"]]
    assert owners == ["eve", *["alice", "eve"] * 3]


def test_a_rename_leaves_a_delete_marker(cluster: S3Cluster, s3: Client, versioned: Bucket) -> None:
    write(versioned, "a", b"1")
    cluster.ozone("sh", "key", "rename", f"/s3v/{versioned}", "a", "b")
    found = s3.list_object_versions(Bucket=versioned)
    assert [[entry["Key"] for entry in found.get(kind, [])] for kind in ("DeleteMarkers", "Versions")] == [["a"], ["b"]]


def test_tags_belong_to_a_version(s3: Client, versioned: Bucket) -> None:
    ids = [write(versioned, "a", b"1", Tagging="k=1"), write(versioned, "a", b"2", Tagging="k=2")]
    name = {"Bucket": versioned, "Key": "a"}
    s3.put_object_tagging(**name, VersionId=ids[0], Tagging={"TagSet": [{"Key": "k", "Value": "3"}]})
    tags = [s3.get_object_tagging(**name, VersionId=id)["TagSet"][0]["Value"] for id in ids]
    assert tags == ["3", "2"]


@pytest.mark.parametrize("layout", [FSO])
def test_an_fso_bucket_rejects_versioning_and_lists_null_versions(s3: Client, bucket: Bucket) -> None:
    on = {"Status": "Enabled"}
    assert_rejected("NotImplemented", 501, s3.put_bucket_versioning, Bucket=bucket, VersioningConfiguration=on)
    bucket.put("a/b")
    found = s3.list_object_versions(Bucket=bucket, Prefix="a/b")["Versions"]
    assert [(v["Key"], v["VersionId"], v["IsLatest"]) for v in found] == [("a/b", "null", True)]
    s3.delete_object(Bucket=bucket, Key="a/b", VersionId="null")
    assert_rejected("NoSuchKey", 404, s3.get_object, Bucket=bucket, Key="a/b")


@pytest.mark.parametrize("layout", [FSO])
def test_a_directory_marker_is_read_by_its_listed_version(s3: Client, bucket: Bucket) -> None:
    s3.put_object(Bucket=bucket, Key="d/", Body=b"")
    (version,) = s3.list_object_versions(Bucket=bucket)["Versions"]
    assert bucket.get(version["Key"], VersionId=version["VersionId"]) == b""
