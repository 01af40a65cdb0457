"""The data of objects: parts, ranges, ETags, checksums of uploads, and copies."""

import base64
import hashlib
import json
import random
import tempfile
import urllib.request
import zlib

import pytest

from tests.s3.errors import assert_rejected
from tests.s3.gateway import MASTER_KEYS, MB, Bucket, Client, S3Cluster

pytestmark = pytest.mark.s3_cluster(MASTER_KEYS)

PART = 5 * MB
CRC32 = base64.b64encode(zlib.crc32(b"data").to_bytes(4, "big")).decode()
SHA256 = base64.b64encode(hashlib.sha256(b"data").digest()).decode()


@pytest.mark.parametrize("layout", ["LEGACY"])
def test_an_object_keeps_its_parts_when_its_replication_changes(cluster: S3Cluster, s3: Client, bucket: Bucket) -> None:
    bucket.upload("k", {1: bytes(PART), 3: b"last"}, {"StorageClass": "STANDARD"})
    cluster.ozone("fs", "-setrep", "1", bucket.ofs("k"))
    part = s3.get_object(Bucket=bucket, Key="k", PartNumber=3)
    assert (part["Body"].read(), part["PartsCount"], part["StorageClass"]) == (b"last", 2, "REDUCED_REDUNDANCY")
    assert part["Metadata"] == {}


@pytest.mark.parametrize("layout", ["LEGACY"])
def test_any_range_of_an_object_with_many_blocks_is_read(s3: Client, bucket: Bucket, seed: int) -> None:
    parts = {number: random.Random(seed + number).randbytes(PART if number < 4 else 9) for number in range(1, 5)}
    data = b"".join(parts.values())
    for begin in ({}, {"ServerSideEncryption": "AES256"}):
        bucket.upload("k", parts, begin)
        for first, last in [(0, 0), (PART - 1, PART - 1), (PART, PART), (2 * PART - 2, 2 * PART + 1), (3 * PART - 1, 4 * PART)]:
            assert bucket.get("k", Range=f"bytes={first}-{last}") == data[first : last + 1], (begin, first)
        assert bucket.get("k", Range="bytes=-20") == data[-20:]
        found = s3.get_object(Bucket=bucket, Key="k", Range=f"bytes={3 * PART}-")
        assert (found["Body"].read(), found["Metadata"]) == (parts[4], {})


@pytest.mark.parametrize("layout", ["LEGACY"])
def test_head_describes_the_range_or_part_that_get_returns(s3: Client, bucket: Bucket) -> None:
    bucket.put("hello")
    for more, expected in [({"Range": "bytes=1-2"}, (2, "bytes 1-2/5")), ({"PartNumber": 1}, (5, "bytes 0-4/5"))]:
        head = s3.head_object(Bucket=bucket, Key="hello", **more)
        assert (head["ContentLength"], head.get("ContentRange")) == expected
    assert_rejected("416", 416, s3.head_object, Bucket=bucket, Key="hello", Range="bytes=5-")
    assert_rejected("400", 400, s3.head_object, Bucket=bucket, Key="hello", Range="bytes=0-", PartNumber=1)


@pytest.mark.parametrize("layout", ["LEGACY"])
def test_a_range_applies_only_if_the_object_is_the_one_of_if_range(s3: Client, bucket: Bucket) -> None:
    bucket.put("hello")
    place = {"Bucket": bucket, "Key": "hello"}
    headers = s3.head_object(**place)["ResponseMetadata"]["HTTPHeaders"]
    url = s3.generate_presigned_url("get_object", Params=place)
    current, stale = [headers["etag"], headers["last-modified"]], ['"old"', f"W/{headers['etag']}", "Sat, 01 Jan 2000 00:00:00 GMT"]
    for value in current + stale:
        with urllib.request.urlopen(urllib.request.Request(url, headers={"Range": "bytes=1-2", "If-Range": value})) as response:
            assert (response.status, response.read()) == ((206, b"el") if value in current else (200, b"hello")), value


@pytest.mark.parametrize("layout", ["LEGACY"])
def test_a_file_of_another_api_has_an_etag_that_conditions_accept(cluster: S3Cluster, s3: Client, bucket: Bucket) -> None:
    place = {"Bucket": bucket, "Key": "f"}

    def write(data):
        with tempfile.NamedTemporaryFile() as file:
            file.write(data)
            file.flush()
            cluster.ozone("fs", "-put", "-f", file.name, bucket.ofs("f"))
        return s3.head_object(**place)["ETag"]

    old, etag = write(b"one"), write(b"two")
    assert s3.list_objects_v2(Bucket=bucket)["Contents"][0]["ETag"] == etag
    assert bucket.get("f", IfMatch=etag) == b"two"
    assert_rejected("PreconditionFailed", 412, s3.put_object, **place, Body=b"three", IfMatch=old)
    s3.put_object(**place, Body=b"three", IfMatch=etag)
    assert bucket.get("f") == b"three"


def upload_part(s3, place, **request):
    return {"PartNumber": 1, "ETag": s3.upload_part(**place, PartNumber=1, Body=b"data", **request)["ETag"]}


def test_only_the_upload_that_created_an_object_can_be_completed_again(s3: Client, bucket: Bucket) -> None:
    bucket.set_versioning()
    first, aborted = bucket.begin_upload("k"), bucket.begin_upload("k")
    parts = {"Parts": [upload_part(s3, first)]}
    upload_part(s3, aborted)
    version = s3.complete_multipart_upload(**first, MultipartUpload=parts)["VersionId"]
    s3.abort_multipart_upload(**aborted)
    assert_rejected("NoSuchUpload", 404, s3.complete_multipart_upload, **aborted, MultipartUpload=parts)
    assert s3.complete_multipart_upload(**first, MultipartUpload=parts)["VersionId"] == version


def test_the_checksum_algorithm_and_type_of_an_upload_bind_its_parts_and_completion(s3: Client, bucket: Bucket) -> None:
    place = bucket.begin_upload("k", ChecksumAlgorithm="SHA256")
    assert_rejected("InvalidRequest", 400, upload_part, s3, place, ChecksumAlgorithm="CRC32")
    part = upload_part(s3, place, ChecksumAlgorithm="SHA256")
    complete = s3.complete_multipart_upload
    assert_rejected("InvalidPart", 400, complete, **place, MultipartUpload={"Parts": [part | {"ChecksumCRC32": CRC32}]})
    parts = {"Parts": [part | {"ChecksumSHA256": SHA256}]}
    assert_rejected("InvalidRequest", 400, complete, **place, MultipartUpload=parts, ChecksumCRC32=CRC32)
    assert_rejected("InvalidRequest", 400, complete, **place, MultipartUpload=parts, ChecksumType="FULL_OBJECT")
    complete(**place, MultipartUpload=parts, ChecksumType="COMPOSITE")


def test_a_checksum_at_completion_is_verified_although_the_upload_named_no_algorithm(s3: Client, bucket: Bucket) -> None:
    place = bucket.begin_upload("k")
    parts = {"Parts": [upload_part(s3, place, ChecksumAlgorithm="CRC32")]}
    for wrong in ({"ChecksumCRC32": "AAAAAA=="}, {"ChecksumCRC32C": CRC32}):
        assert_rejected("BadDigest", 400, s3.complete_multipart_upload, **place, MultipartUpload=parts, **wrong)
    assert s3.complete_multipart_upload(**place, MultipartUpload=parts, ChecksumCRC32=CRC32)["ChecksumCRC32"] == CRC32


def blocks_and_time(bucket, key):
    info = json.loads(bucket.cluster.ozone("sh", "key", "info", f"/s3v/{bucket}/{key}"))
    return [block["localID"] for block in info["ozoneKeyLocations"]], info["modificationTime"]


def test_new_metadata_for_the_same_data_move_no_data(s3: Client, bucket: Bucket) -> None:
    place = {"Bucket": bucket, "Key": "k"}
    etag = s3.put_object(**place, Body=b"data", Metadata={"old": "1"}, CacheControl="no-cache", Tagging="a=b", ACL="public-read")["ETag"]
    blocks, modified = blocks_and_time(bucket, "k")
    copied = s3.copy_object(**place, CopySource=place, MetadataDirective="REPLACE", Metadata={"new": "2"}, ContentType="text/plain")
    assert blocks_and_time(bucket, "k")[0] == blocks
    assert blocks_and_time(bucket, "k")[1] != modified
    found = s3.get_object(**place)
    assert (copied["CopyObjectResult"]["ETag"], found["ETag"], found["Body"].read()) == (etag, etag, b"data")
    assert (found["Metadata"], found["ContentType"], found.get("CacheControl"), found["TagCount"]) == ({"new": "2"}, "text/plain", None, 1)
    assert [grant["Permission"] for grant in s3.get_object_acl(**place)["Grants"]] == ["FULL_CONTROL"]


def test_a_copy_onto_itself_is_a_new_version_once_the_bucket_has_versioning(s3: Client, bucket: Bucket) -> None:
    place = {"Bucket": bucket, "Key": "k"}
    s3.put_object(**place, Body=b"data", Metadata={"old": "1"})
    bucket.set_versioning()
    version = s3.copy_object(**place, CopySource=place, MetadataDirective="REPLACE")["VersionId"]
    assert [s3.head_object(**place, VersionId=id)["Metadata"] for id in ("null", version)] == [{"old": "1"}, {}]


def test_a_copy_from_a_link_to_a_bucket_of_the_same_name_is_no_copy_onto_itself(cluster: S3Cluster, s3: Client, bucket: Bucket) -> None:
    name = bucket
    cluster.ozone("sh", "volume", "create", name)
    cluster.ozone("sh", "bucket", "create", f"/{name}/{name}")
    cluster.ozone("sh", "bucket", "link", f"/{name}/{name}", f"/s3v/{name}-link")
    source = {"Bucket": f"{name}-link", "Key": "k"}
    s3.put_object(**source, Body=b"data", Metadata={"old": "1"})
    s3.copy_object(Bucket=name, Key="k", CopySource=source, MetadataDirective="REPLACE")
    assert (bucket.get("k"), s3.head_object(**source)["Metadata"]) == (b"data", {"old": "1"})


def test_a_large_copy_returns_its_result_and_headers(s3: Client, bucket: Bucket, seed: int) -> None:
    data = random.Random(seed).randbytes(24 << 20)
    source = {"Bucket": bucket, "Key": "source"}
    etag = s3.put_object(**source, Body=data)["ETag"]
    copied = s3.copy_object(Bucket=bucket, Key="k", CopySource=source, ServerSideEncryption="AES256")
    assert (copied["CopyObjectResult"]["ETag"], copied["ServerSideEncryption"]) == (etag, "AES256")
    place = bucket.begin_upload("parts")
    part = s3.upload_part_copy(**place, PartNumber=1, CopySource=source | {"Key": "k"}, CopySourceRange=f"bytes=3-{len(data) - 1}")
    assert part["CopyPartResult"]["ETag"] == f'"{hashlib.md5(data[3:]).hexdigest()}"'
