"""With access control, a request needs every action that it amounts to, on everything that it touches."""

import datetime

import pytest
from botocore import UNSIGNED

from tests.s3.errors import assert_denied, assert_fails
from tests.s3.gateway import ACCESS_CONTROL, MASTER_KEYS, Bucket, Client, Request, S3Cluster

pytestmark = pytest.mark.s3_cluster(ACCESS_CONTROL | MASTER_KEYS)


@pytest.fixture
def bucket(locked: Bucket, bob: Client) -> Bucket:
    """A bucket with Object Lock and one object. It depends on `bob`, because a policy can name him only if he exists."""
    locked.s3.put_object(Bucket=locked, Key="k", Body=b"1")
    return locked


@pytest.fixture
def key(bucket: Bucket) -> Request:
    return {"Bucket": bucket, "Key": "k"}


@pytest.fixture
def version(alice: Client, key: Request) -> str:
    return alice.head_object(**key)["VersionId"]


@pytest.fixture
def anonymous(cluster: S3Cluster) -> Client:
    return cluster.client("bob", signature_version=UNSIGNED)


def statement(bucket, effect, *actions, keys="*", principal="bob", **condition):
    rule = {"Effect": effect, "Principal": {"AWS": principal}, "Action": [f"s3:{action}" for action in actions], "Resource": f"{bucket.arn}/{keys}"}
    return rule | ({"Condition": condition} if condition else {})


def test_the_write_permission_deletes_no_version(alice: Client, bob: Client, anonymous: Client, bucket: Bucket, key: Request, version: str) -> None:
    alice.put_bucket_acl(Bucket=bucket, ACL="public-read-write")
    for writer in (bob, anonymous):
        assert_denied(writer.delete_object, **key, VersionId=version)
        assert writer.delete_object(**key)["DeleteMarker"]


def test_a_deny_holds_through_links(cluster: S3Cluster, alice: Client, bucket: Bucket, version: str) -> None:
    bucket.put_policy(statement(bucket, "Deny", "DeleteObjectVersion", principal="*"))
    source = bucket
    for link in (f"{bucket}-1", f"{bucket}-2"):
        cluster.ozone("sh", "bucket", "link", f"/s3v/{source}", f"/s3v/{link}")
        cluster.ozone("sh", "bucket", "update", f"/s3v/{link}", "--user", "alice")
        alice.head_object(Bucket=link, Key="k")
        assert_denied(alice.delete_object, Bucket=link, Key="k", VersionId=version)
        source = link


def test_an_empty_version_id_does_not_pass_a_deny(alice: Client, bucket: Bucket, key: Request) -> None:
    bucket.put_policy(statement(bucket, "Deny", "GetObject", principal="*"))
    assert_fails("InvalidArgument", alice.get_object, **key, VersionId="")


def test_attributes_need_the_permission_to_read(bob: Client, bucket: Bucket, key: Request, version: str) -> None:
    attributes = key | {"ObjectAttributes": ["ETag"]}
    bucket.put_policy(statement(bucket, "Allow", "GetObjectAttributes"))
    assert_denied(bob.get_object_attributes, **attributes)
    bucket.put_policy(statement(bucket, "Allow", "GetObjectAttributes", "GetObject", "GetObjectVersion"))
    bob.get_object_attributes(**attributes)
    assert_denied(bob.get_object_attributes, **attributes, VersionId=version)


def test_a_batch_reports_each_denied_key_and_deletes_the_others(alice: Client, bob: Client, bucket: Bucket, key: Request) -> None:
    bucket.put_policy(statement(bucket, "Allow", "DeleteObject", keys="open*"))
    objects = [{"Key": "k"}, {"Key": "open"}, {"Key": "open", "VersionId": "null"}]
    done = bob.delete_objects(Bucket=bucket, Delete={"Objects": objects})
    assert [it["Key"] for it in done["Deleted"]] == ["open"]
    errors = sorted((it["Key"], it.get("VersionId"), it["Code"]) for it in done["Errors"])
    assert errors == [("k", None, "AccessDenied"), ("open", "null", "AccessDenied")]
    alice.head_object(**key)


def test_an_acl_tags_and_locks_each_need_their_action(bob: Client, bucket: Bucket, key: Request) -> None:
    until = datetime.datetime.now(datetime.UTC) + datetime.timedelta(days=1)
    writes = [(bob.put_object, {}), (bob.create_multipart_upload, {})]
    writes.append((bob.copy_object, {"CopySource": key, "TaggingDirective": "REPLACE"}))
    for action, headers in [
        ("PutObjectAcl", {"ACL": "public-read"}),
        ("PutObjectAcl", {"GrantRead": "id=bob"}),
        ("PutObjectTagging", {"Tagging": "a=1"}),
        ("PutObjectRetention", {"ObjectLockMode": "GOVERNANCE", "ObjectLockRetainUntilDate": until}),
        ("PutObjectLegalHold", {"ObjectLockLegalHoldStatus": "ON"}),
    ]:
        for write, arguments in writes:
            bucket.put_policy(statement(bucket, "Allow", "GetObject", "PutObject"))
            assert_denied(write, Bucket=bucket, Key="new", **arguments, **headers)
            bucket.put_policy(statement(bucket, "Allow", "GetObject", "PutObject", action))
            write(Bucket=bucket, Key="new", **arguments, **headers)


def test_an_acl_that_opens_nothing_needs_no_action(bob: Client, bucket: Bucket, key: Request) -> None:
    bucket.put_policy(statement(bucket, "Allow", "PutObject"))
    for acl in ("private", "bucket-owner-full-control"):
        assert "VersionId" in bob.put_object(**key, ACL=acl)


def test_conditions_see_the_tags_of_a_body_and_of_a_copied_object(alice: Client, bob: Client, bucket: Bucket, key: Request) -> None:
    public = {"StringEquals": {"s3:RequestObjectTag/public": "yes"}}
    bucket.put_policy(
        statement(bucket, "Allow", "GetObject", "PutObject", "PutObjectTagging"), statement(bucket, "Deny", "PutObjectTagging", **public)
    )
    yes, no = ({"TagSet": [{"Key": "public", "Value": value}]} for value in ("yes", "no"))
    assert_denied(bob.put_object_tagging, **key, Tagging=yes)
    bob.put_object_tagging(**key, Tagging=no)
    bob.copy_object(Bucket=bucket, Key="copy", CopySource=key)
    alice.put_object_tagging(**key, Tagging=yes)
    assert_denied(bob.copy_object, Bucket=bucket, Key="copy", CopySource=key, Tagging="public=no")


def test_an_upload_is_listed_and_aborted_by_its_initiator_and_no_other_writer(alice: Client, bob: Client, bucket: Bucket, key: Request) -> None:
    alice.put_bucket_acl(Bucket=bucket, GrantWrite="id=bob")
    hers, his = (key | {"UploadId": user.create_multipart_upload(**key)["UploadId"]} for user in (alice, bob))
    for call in (bob.list_parts, bob.abort_multipart_upload):
        assert_denied(call, **hers)
    alice.put_bucket_acl(Bucket=bucket, ACL="private")
    bob.list_parts(**his)
    bob.abort_multipart_upload(**his)


def test_an_initiator_who_will_not_own_the_object_lists_and_aborts_the_upload(
    cluster: S3Cluster, alice: Client, bob: Client, bucket: Bucket, key: Request
) -> None:
    bucket.put_policy(statement(bucket, "Allow", "PutObject"))
    for ownership in ("BucketOwnerPreferred", "BucketOwnerEnforced"):
        alice.put_bucket_ownership_controls(Bucket=bucket, OwnershipControls={"Rules": [{"ObjectOwnership": ownership}]})
        hers, aborted, completed = (
            key | {"UploadId": user.create_multipart_upload(**key, ACL="bucket-owner-full-control")["UploadId"]} for user in (alice, bob, bob)
        )
        for call in (bob.list_parts, bob.abort_multipart_upload):
            assert_denied(call, **hers)
        parts = bob.list_parts(**aborted)
        assert (parts["Initiator"]["ID"], parts["Owner"]["ID"]) == ("bob", "alice")
        bob.abort_multipart_upload(**aborted)
        part = {"PartNumber": 1, "ETag": bob.upload_part(**completed, PartNumber=1, Body=b"2")["ETag"]}
        bob.complete_multipart_upload(**completed, MultipartUpload={"Parts": [part]})
        assert (alice.head_object(**key)["Metadata"], alice.get_object_acl(**key)["Owner"]["ID"]) == ({}, "alice")
        assert "Initiator" not in cluster.ozone("sh", "key", "info", f"/s3v/{bucket}/k")


def test_anonymous_requests_get_neither_the_policy_nor_other_response_headers(anonymous: Client, bucket: Bucket, key: Request) -> None:
    everything = statement(bucket, "Allow", "*", principal="*")
    bucket.put_policy(everything | {"Resource": [everything["Resource"], bucket.arn]})
    assert anonymous.get_object(**key)["Body"].read() == b"1"
    assert_fails("InvalidRequest", anonymous.get_object, **key, ResponseContentType="text/html")
    for call in (anonymous.get_bucket_policy, anonymous.delete_bucket_policy):
        assert_denied(call, Bucket=bucket)


def test_the_owner_and_acl_of_an_object_do_not_pass_enforced_modes(
    cluster: S3Cluster, alice: Client, bob: Client, anonymous: Client, bucket: Bucket
) -> None:
    name = f"{bucket}-tree"
    key = {"Bucket": name, "Key": "team/k"}
    cluster.ozone("sh", "bucket", "create", f"/s3v/{name}", "--layout", "FILE_SYSTEM_OPTIMIZED", "--user", "alice")
    cluster.ozone("sh", "bucket", "permissions", "enable", f"/s3v/{name}")
    alice.put_bucket_acl(Bucket=name, GrantWrite="id=bob")
    alice.put_object(Bucket=name, Key="team/first", ACL="public-read")
    bob.put_object(**key, Body=b"1")
    cluster.ozone("fs", "-chmod", "700", f"ofs://{cluster.om}/s3v/{name}/team")
    assert_denied(bob.get_object, **key)
    assert_denied(bob.put_object_acl, **key, ACL="public-read")
    assert_denied(anonymous.get_object, Bucket=name, Key="team/first")
    assert alice.get_object(**key)["Body"].read() == b"1"


def test_anonymous_requests_do_not_read_what_kms_encrypts(alice: Client, bob: Client, anonymous: Client, bucket: Bucket, key: Request) -> None:
    alice.put_object(**key, Body=b"2", ACL="public-read", ServerSideEncryption="aws:kms")
    assert_denied(anonymous.get_object, **key)
    bucket.put_policy(statement(bucket, "Allow", "GetObject", principal="*"))
    assert_denied(anonymous.get_object, **key)
    assert bob.get_object(**key)["Body"].read() == b"2"
    alice.put_object(**key, Body=b"3", ServerSideEncryption="AES256")
    assert anonymous.get_object(**key)["Body"].read() == b"3"


def test_parts_are_authorized_with_the_encryption_of_their_upload(alice: Client, bucket: Bucket, key: Request) -> None:
    plain = key | {"UploadId": alice.create_multipart_upload(**key)["UploadId"]}
    bucket.put_policy(statement(bucket, "Deny", "PutObject", principal="*", Null={"s3:x-amz-server-side-encryption": "true"}))
    assert_denied(alice.upload_part, **plain, PartNumber=1, Body=b"2")
    upload = key | {"UploadId": alice.create_multipart_upload(**key, ServerSideEncryption="AES256")["UploadId"]}
    etag = alice.upload_part(**upload, PartNumber=1, Body=b"2")["ETag"]
    alice.complete_multipart_upload(**upload, MultipartUpload={"Parts": [{"PartNumber": 1, "ETag": etag}]})
    assert alice.get_object(**key)["Body"].read() == b"2"
