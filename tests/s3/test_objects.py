"""Single objects: metadata, conditions, ACLs, checksums, storage classes and copies."""

import datetime
import io
import json
import urllib.error
import urllib.request

import pytest

from tests.s3.errors import assert_rejected
from tests.s3.gateway import MB, SHORT_PAGES, Bucket, Client, S3Cluster

pytestmark = pytest.mark.s3_cluster(SHORT_PAGES)


def test_an_object_is_returned_with_its_metadata_and_tags(s3: Client, bucket: Bucket) -> None:
    put = s3.put_object(Bucket=bucket, Key="a/1", Body=b"hello", ContentType="text/plain", Metadata={"colour": "blue"}, Tagging="x=1&y=2")
    assert put["ETag"] == '"5d41402abc4b2a76b9719d911017c592"'
    got = s3.get_object(Bucket=bucket, Key="a/1")
    assert (got["Body"].read(), got["ContentType"], got["Metadata"], got["ETag"], got["TagCount"]) == (
        b"hello",
        "text/plain",
        {"colour": "blue"},
        put["ETag"],
        2,
    )
    head = s3.head_object(Bucket=bucket, Key="a/1")
    assert (head["ContentLength"], head["ETag"]) == (5, put["ETag"])
    assert abs(head["LastModified"] - datetime.datetime.now(datetime.UTC)) < datetime.timedelta(minutes=1)
    assert s3.get_object(Bucket=bucket, Key="a/1", ResponseContentType="x/y")["ContentType"] == "x/y"


def test_a_range_returns_a_part_of_the_data(s3: Client, bucket: Bucket) -> None:
    s3.put_object(Bucket=bucket, Key="a", Body=b"0123456789")
    for wanted, found in [("bytes=1-3", b"123"), ("bytes=7-", b"789"), ("bytes=-2", b"89"), ("bytes=8-99", b"89")]:
        assert bucket.get("a", Range=wanted) == found
    assert_rejected("InvalidRange", 416, s3.get_object, Bucket=bucket, Key="a", Range="bytes=10-")


def test_a_missing_key_or_bucket_is_a_404(s3: Client, bucket: Bucket) -> None:
    assert_rejected("NoSuchKey", 404, s3.get_object, Bucket=bucket, Key="none")
    assert_rejected("404", 404, s3.head_object, Bucket=bucket, Key="none")
    assert_rejected("NoSuchBucket", 404, s3.get_object, Bucket="no-such-bucket", Key="none")
    s3.delete_object(Bucket=bucket, Key="none")


def test_conditional_reads_and_writes_compare_the_etag(s3: Client, bucket: Bucket) -> None:
    first = s3.put_object(Bucket=bucket, Key="a", Body=b"1", IfNoneMatch="*")["ETag"]
    assert_rejected("PreconditionFailed", 412, s3.put_object, Bucket=bucket, Key="a", Body=b"2", IfNoneMatch="*")
    assert_rejected("PreconditionFailed", 412, s3.put_object, Bucket=bucket, Key="a", Body=b"2", IfMatch='"other"')
    second = s3.put_object(Bucket=bucket, Key="a", Body=b"2", IfMatch=first)["ETag"]
    assert_rejected("304", 304, s3.get_object, Bucket=bucket, Key="a", IfNoneMatch=second)
    assert_rejected("PreconditionFailed", 412, s3.get_object, Bucket=bucket, Key="a", IfMatch=first)
    assert bucket.get("a", IfMatch=second) == b"2"


def test_a_write_can_depend_on_any_object_or_on_another_one(s3: Client, bucket: Bucket) -> None:
    name = {"Bucket": bucket, "Key": "a"}
    assert_rejected("NoSuchKey", 404, s3.put_object, **name, IfMatch="*")
    etag = s3.put_object(**name, Body=b"1", IfNoneMatch='"other"')["ETag"]
    assert_rejected("PreconditionFailed", 412, s3.put_object, **name, IfNoneMatch=etag)
    s3.put_object(**name, Body=b"2", IfMatch="*")
    assert bucket.get("a") == b"2"


def test_a_copy_can_depend_on_what_it_would_replace(s3: Client, bucket: Bucket) -> None:
    s3.put_object(Bucket=bucket, Key="a", Body=b"1")
    etag = s3.put_object(Bucket=bucket, Key="b", Body=b"2")["ETag"]
    copy = {"Bucket": bucket, "CopySource": f"{bucket}/a"}
    assert_rejected("PreconditionFailed", 412, s3.copy_object, **copy, Key="b", IfNoneMatch="*")
    assert_rejected("PreconditionFailed", 412, s3.copy_object, **copy, Key="b", IfMatch='"other"')
    assert bucket.get("b") == b"2"
    s3.copy_object(**copy, Key="b", IfMatch=etag)
    s3.copy_object(**copy, Key="c", IfNoneMatch="*")
    assert (bucket.get("b"), bucket.get("c")) == (b"1", b"1")


def test_a_deletion_can_depend_on_the_etag(s3: Client, bucket: Bucket) -> None:
    name = {"Bucket": bucket, "Key": "a"}
    assert_rejected("NoSuchKey", 404, s3.delete_object, **name, IfMatch="*")
    etag = s3.put_object(**name, Body=b"1")["ETag"]
    assert_rejected("PreconditionFailed", 412, s3.delete_object, **name, IfMatch='"other"')
    assert_rejected("NotImplemented", 501, s3.delete_object, **name, IfMatchSize=2)
    assert_rejected("NotImplemented", 501, s3.delete_objects, Bucket=bucket, Delete={"Objects": [{"Key": "a", "Size": 2}]})
    assert bucket.get("a") == b"1"
    s3.delete_object(**name, IfMatch=etag)
    assert_rejected("NoSuchKey", 404, s3.delete_object, **name, IfMatch=etag)


def test_each_of_many_deletions_has_its_own_condition(s3: Client, bucket: Bucket) -> None:
    etags = {key: s3.put_object(Bucket=bucket, Key=key, Body=key.encode())["ETag"] for key in "abcd"}
    objects = [{"Key": "a", "ETag": etags["a"]}, {"Key": "b", "ETag": etags["a"]}, {"Key": "c", "ETag": "*"}, {"Key": "d"}]
    done = s3.delete_objects(Bucket=bucket, Delete={"Objects": objects})
    assert sorted(it["Key"] for it in done["Deleted"]) == ["a", "c", "d"]
    assert [(it["Key"], it["Code"]) for it in done["Errors"]] == [("b", "PreconditionFailed")]
    assert [it["Key"] for it in s3.list_objects_v2(Bucket=bucket)["Contents"]] == ["b"]


def test_get_object_attributes_returns_the_requested_attributes(s3: Client, bucket: Bucket) -> None:
    etag = s3.put_object(Bucket=bucket, Key="a", Body=b"123", Tagging="k=v", ChecksumAlgorithm="SHA256")["ETag"]
    told = s3.get_object_attributes(Bucket=bucket, Key="a", ObjectAttributes=["ETag", "ObjectSize", "ObjectParts", "Checksum"])
    assert (told["ETag"], told["ObjectSize"], "ObjectParts" in told) == (etag.strip('"'), 3, False)
    assert told["Checksum"]["ChecksumSHA256"]
    head = s3.head_object(Bucket=bucket, Key="a")
    assert head["ResponseMetadata"]["HTTPHeaders"]["x-amz-tagging-count"] == "1"


def test_acls_are_private_by_default(s3: Client, bucket: Bucket) -> None:
    bucket.put("a")
    for acl in (s3.get_bucket_acl(Bucket=bucket), s3.get_object_acl(Bucket=bucket, Key="a")):
        assert [(grant["Grantee"]["ID"], grant["Permission"]) for grant in acl["Grants"]] == [("alice", "FULL_CONTROL")]
        policy = {key: acl[key] for key in ("Grants", "Owner")}
        s3.put_object_acl(Bucket=bucket, Key="a", AccessControlPolicy=policy)
    s3.put_bucket_acl(Bucket=bucket, ACL="private")
    s3.put_bucket_acl(Bucket=bucket, ACL="authenticated-read")
    assert len(s3.get_bucket_acl(Bucket=bucket)["Grants"]) == 2
    assert_rejected("InvalidArgument", 400, s3.put_object_acl, Bucket=bucket, Key="a", ACL="nonsense")


def test_anonymous_access_follows_acls_policy_and_block_public_access(cluster: S3Cluster, s3: Client, bucket: Bucket) -> None:
    def status(key="", method="GET", data=None):
        try:
            url = f"{cluster.endpoint}/{bucket}/{key}"
            return urllib.request.urlopen(urllib.request.Request(url, data, method=method)).status
        except urllib.error.HTTPError as error:
            return error.code

    bucket.put("a")
    s3.put_object(Bucket=bucket, Key="open", Body=b"1", ACL="public-read")
    assert [status("a"), status("open"), status(), status("none")] == [403, 200, 403, 403]
    s3.put_bucket_acl(Bucket=bucket, ACL="public-read")
    assert [status("a"), status(), status("none"), status("a", "DELETE")] == [403, 200, 404, 403]
    assert s3.get_bucket_policy_status(Bucket=bucket)["PolicyStatus"]["IsPublic"]
    s3.put_bucket_acl(Bucket=bucket, ACL="private")
    allow = {"Effect": "Allow", "Principal": "*", "Action": ["s3:GetObject", "s3:PutObject"], "Resource": f"{bucket.arn}/a*"}
    policy = json.dumps({"Version": "2012-10-17", "Statement": allow})
    s3.put_bucket_policy(Bucket=bucket, Policy=policy)
    assert s3.get_bucket_policy(Bucket=bucket)["Policy"] == policy
    assert [status("a"), status("a/b", "PUT", b"2"), status("b", "PUT", b"2"), status()] == [200, 200, 403, 403]
    block = {"RestrictPublicBuckets": True, "IgnorePublicAcls": True, "BlockPublicPolicy": True, "BlockPublicAcls": True}
    s3.put_public_access_block(Bucket=bucket, PublicAccessBlockConfiguration=block)
    assert [status("a"), status("open")] == [403, 403]
    assert_rejected("AccessDenied", 403, s3.put_bucket_policy, Bucket=bucket, Policy=policy)
    assert_rejected("AccessDenied", 403, s3.put_object, Bucket=bucket, Key="c", ACL="public-read")
    deny = policy.replace("Allow", "Deny")
    assert_rejected("NotImplemented", 501, s3.put_bucket_policy, Bucket=bucket, Policy=deny)


def test_a_wrong_checksum_creates_no_object(s3: Client, bucket: Bucket) -> None:
    for said in ({"ContentMD5": "XrY7u+Ae7tCTyyK7j1rNww=="}, {"ChecksumSHA256": "A" * 43 + "="}, {"ChecksumCRC32": "AAAAAA=="}):
        assert_rejected("BadDigest", 400, s3.put_object, Bucket=bucket, Key="a", Body=b"others", **said)
    assert bucket.names() == ([], [])


def test_checksums_that_the_client_chose_are_kept(s3: Client, bucket: Bucket) -> None:
    for kind in ("CRC32", "SHA1", "SHA256"):
        put = s3.put_object(Bucket=bucket, Key=kind, Body=b"data", ChecksumAlgorithm=kind)
        head = s3.head_object(Bucket=bucket, Key=kind, ChecksumMode="ENABLED")
        assert put[f"Checksum{kind}"]
        assert head[f"Checksum{kind}"] == put[f"Checksum{kind}"]


def test_parts_and_their_object_have_checksums(s3: Client, bucket: Bucket) -> None:
    for algorithm, kind in [("SHA256", "COMPOSITE"), ("CRC32", "FULL_OBJECT")]:
        place, name = {"Bucket": bucket, "Key": algorithm}, f"Checksum{algorithm}"
        begun = s3.create_multipart_upload(**place, ChecksumAlgorithm=algorithm, ChecksumType=kind)
        assert (begun["ChecksumAlgorithm"], begun["ChecksumType"]) == (algorithm, kind)
        upload, parts = {**place, "UploadId": begun["UploadId"]}, []
        for number, body in [(1, b"a" * 5 * MB), (2, b"b")]:
            part = s3.upload_part(**upload, PartNumber=number, Body=body, ChecksumAlgorithm=algorithm)
            parts.append({"PartNumber": number, "ETag": part["ETag"], name: part[name]})
        assert [part[name] for part in s3.list_parts(**upload)["Parts"]] == [part[name] for part in parts]
        wrong = [parts[0], parts[1] | {name: parts[0][name]}]
        assert_rejected("InvalidPart", 400, s3.complete_multipart_upload, **upload, MultipartUpload={"Parts": wrong})
        assert_rejected("BadDigest", 400, s3.complete_multipart_upload, **upload, MultipartUpload={"Parts": parts}, **{name: parts[0][name]})
        whole = s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts})
        assert whole["ChecksumType"] == kind
        head = s3.head_object(**place, ChecksumMode="ENABLED")
        assert (head[name], head["ChecksumType"]) == (whole[name], kind)
        assert s3.get_object(**place, PartNumber=2)[name] == parts[1][name]
        described = s3.get_object_attributes(**place, ObjectAttributes=["Checksum", "ObjectParts"])
        assert described["Checksum"][name] == whole[name]
        assert [part[name] for part in described["ObjectParts"]["Parts"]] == [part[name] for part in parts]
        copied = s3.copy_object(Bucket=bucket, Key="copy", CopySource=place)["CopyObjectResult"][name]
        once = s3.put_object(Bucket=bucket, Key="once", Body=b"a" * 5 * MB + b"b", ChecksumAlgorithm=algorithm)[name]
        assert copied == once


def test_an_sse_c_object_is_read_only_with_its_key(s3: Client, bucket: Bucket) -> None:
    mine, other = ({"SSECustomerAlgorithm": "AES256", "SSECustomerKey": letter * 32} for letter in "ab")
    b = {"Bucket": bucket, "Key": "secret"}
    put = s3.put_object(**b, Body=b"0123456789" * 1000, **mine)
    assert put["SSECustomerAlgorithm"] == "AES256"
    assert s3.get_object(**b, Range="bytes=5005-5008", **mine)["Body"].read() == b"5678"
    assert s3.head_object(**b, **mine)["ContentLength"] == 10_000
    assert_rejected("InvalidRequest", 400, s3.get_object, **b)
    assert_rejected("InvalidRequest", 400, s3.get_object, **b, **other)
    assert_rejected("400", 400, s3.head_object, **b)
    source = {"CopySource": b, "CopySourceSSECustomerAlgorithm": "AES256", "CopySourceSSECustomerKey": "a" * 32}
    s3.copy_object(Bucket=bucket, Key="open", **source)
    assert bucket.get("open", Range="bytes=0-4") == b"01234"
    s3.copy_object(**b, **source, **other)
    assert s3.get_object(**b, Range="bytes=9990-", **other)["Body"].read() == b"0123456789"


def test_a_storage_class_chooses_the_replication(cluster: S3Cluster, s3: Client, bucket: Bucket) -> None:
    s3.put_object(Bucket=bucket, Key="one", Body=b"1", StorageClass="REDUCED_REDUNDANCY")
    bucket.put("usual")
    info = json.loads(cluster.ozone("sh", "key", "info", f"/s3v/{bucket}/one"))
    assert info["replicationConfig"]["replicationFactor"] == "ONE"
    assert s3.head_object(Bucket=bucket, Key="one")["StorageClass"] == "REDUCED_REDUNDANCY"
    classes = [found["StorageClass"] for found in s3.list_objects_v2(Bucket=bucket)["Contents"]]
    assert classes == ["REDUCED_REDUNDANCY", "STANDARD"]
    place = {"Bucket": bucket, "Key": "parts"}
    upload = s3.create_multipart_upload(**place, StorageClass="REDUCED_REDUNDANCY")["UploadId"]
    for listed in (s3.list_parts(**place, UploadId=upload), s3.list_multipart_uploads(Bucket=bucket)["Uploads"][0]):
        assert listed["StorageClass"] == "REDUCED_REDUNDANCY"
    assert_rejected("InvalidStorageClass", 400, s3.put_object, Bucket=bucket, Key="x", Body=b"", StorageClass="GLACIER")


def test_the_class_standard_follows_the_default_replication_unless_that_is_erasure_coding(cluster: S3Cluster, s3: Client, bucket: Bucket) -> None:
    for default, factor in ((("RATIS", "ONE"), "ONE"), (("EC", "rs-3-2-1024k"), "THREE")):
        place = {"Bucket": f"{bucket}-{factor.lower()}", "Key": "k"}
        cluster.ozone("sh", "bucket", "create", f"/s3v/{place['Bucket']}", "--type", default[0], "--replication", default[1])
        s3.put_object(**place, Body=bytes(100_000), StorageClass="STANDARD")
        info = json.loads(cluster.ozone("sh", "key", "info", f"/s3v/{place['Bucket']}/k"))
        assert info["replicationConfig"]["replicationFactor"] == factor
    place = {"Bucket": bucket, "Key": "k"}
    s3.put_object(**place, Body=b"1", StorageClass="REDUCED_REDUNDANCY")
    s3.copy_object(**place, CopySource=place, StorageClass="STANDARD")
    assert "StorageClass" not in s3.head_object(**place)


def test_a_connection_is_closed_if_no_100_continue_was_sent(s3: Client, bucket: Bucket) -> None:
    # Files are sent with `Expect: 100-continue`. Older SDKs (awscli 1) misread what follows a response that came instead of `100 Continue`.
    for size, connection in [(0, "close"), (3, None)]:
        done = s3.put_object(Bucket=bucket, Key="a", Body=io.BytesIO(b"x" * size))
        assert done["ResponseMetadata"]["HTTPHeaders"].get("connection") == connection


def test_a_copy_is_an_object_of_its_own(s3: Client, bucket: Bucket) -> None:
    s3.put_object(Bucket=bucket, Key="a", Body=b"1", Metadata={"k": "v"})
    source = {"Bucket": bucket, "Key": "a"}
    s3.copy_object(Bucket=bucket, Key="b ü", CopySource=source)
    s3.delete_object(Bucket=bucket, Key="a")
    assert s3.get_object(Bucket=bucket, Key="b ü")["Metadata"] == {"k": "v"}
    assert bucket.get("b ü") == b"1"
    assert_rejected("NoSuchKey", 404, s3.copy_object, Bucket=bucket, Key="c", CopySource=source)


def test_tags_can_be_replaced_and_removed(s3: Client, bucket: Bucket) -> None:
    bucket.put("a")
    s3.put_object_tagging(Bucket=bucket, Key="a", Tagging={"TagSet": [{"Key": "k", "Value": "ü"}]})
    assert s3.get_object_tagging(Bucket=bucket, Key="a")["TagSet"] == [{"Key": "k", "Value": "ü"}]
    s3.delete_object_tagging(Bucket=bucket, Key="a")
    assert s3.get_object_tagging(Bucket=bucket, Key="a")["TagSet"] == []


def test_delete_objects_deletes_several_keys(s3: Client, bucket: Bucket) -> None:
    bucket.put("a", "b", "c/d")
    wanted = {"Objects": [{"Key": key} for key in ("a", "c/d", "none")]}
    deleted = s3.delete_objects(Bucket=bucket, Delete=wanted)
    assert (len(deleted["Deleted"]), deleted.get("Errors", [])) == (3, [])
    assert bucket.names() == (["b"], [])


def test_presigned_urls_need_no_key_and_expire(cluster: S3Cluster, s3: Client, bucket: Bucket) -> None:
    bucket.put("ü x&y")
    arguments = {"Bucket": bucket, "Key": "ü x&y"}
    with urllib.request.urlopen(s3.generate_presigned_url("get_object", Params=arguments)) as answer:
        assert answer.read().decode() == "ü x&y"
    for url in (s3.generate_presigned_url("get_object", Params=arguments, ExpiresIn=-5), f"{cluster.endpoint}/{bucket}/x"):
        with pytest.raises(urllib.error.HTTPError) as caught:
            urllib.request.urlopen(url)
        assert caught.value.code == 403
