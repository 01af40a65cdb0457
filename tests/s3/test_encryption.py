"""Server-side encryption: SSE-S3, SSE-KMS and SSE-C."""

import base64
import contextlib
import hashlib
import random
import zlib
from collections.abc import Iterator

import boto3
import pytest

from tests.harness.ports import HOST, free_ports, listens
from tests.s3.errors import assert_rejected
from tests.s3.gateway import MASTER_KEYS, MB, Bucket, Client, S3Cluster, write_keys

pytestmark = pytest.mark.s3_cluster(MASTER_KEYS)

PART = 5 * MB
SEGMENT = 64 << 10
CUSTOMER = {"SSECustomerAlgorithm": "AES256", "SSECustomerKey": "a" * 32}
# For each mode, the parameters that create an object, and those that each later request needs.
MODES = {
    "sse-s3": ({"ServerSideEncryption": "AES256"}, {}),
    "sse-kms": ({"ServerSideEncryption": "aws:kms"}, {}),
    "sse-c": (CUSTOMER, CUSTOMER),
}


@contextlib.contextmanager
def gateway_with_other_master_keys(cluster: S3Cluster) -> Iterator[Client]:
    """A client of a second gateway on the same cluster, which has a different master key under the name `first`."""
    address = f"{HOST}:{free_ports(1)}"
    settings = {"ozone.s3g.http-address": address, "ozone.s3g.webadmin.http.enabled": "false"}
    settings |= dict.fromkeys(MASTER_KEYS, str(write_keys(cluster.root / "other.keys", "first")))
    cluster.expect_errors("^s3g: .*encrypted under another master key of this name")
    gateway = cluster.spawn("s3g", "--config", str(cluster.conf), *(f"-D{name}={value}" for name, value in settings.items()), "s3g")
    cluster.wait_for("the second gateway", lambda: listens(address), gateway)
    yield boto3.client("s3", "us-east-1", endpoint_url=f"http://{address}", aws_access_key_id="alice", aws_secret_access_key="any")
    cluster.down("s3g")


def put_encrypted(bucket, key, **request):
    """Puts an object, and checks that it is stored encrypted."""
    told = bucket.s3.put_object(Bucket=bucket, Key=key, Body=(data := random.randbytes(100)), **request)
    assert bucket.get(key) == data and not bucket.cluster.stores(data[:16])
    head = bucket.s3.head_object(Bucket=bucket, Key=key)
    for answer in (told, head):
        assert answer["ServerSideEncryption"] == request.get("ServerSideEncryption", "AES256")
    assert (head["ETag"], head["ContentLength"]) == (told["ETag"], 100)
    return head


def test_sse_s3_and_sse_kms_store_ciphertext(cluster: S3Cluster, s3: Client, bucket: Bucket) -> None:
    put_encrypted(bucket, "a", ServerSideEncryption="AES256")
    head = put_encrypted(bucket, "b", ServerSideEncryption="aws:kms", SSEKMSKeyId="second")
    assert head["SSEKMSKeyId"] == "second"
    assert_rejected("KMS.NotFoundException", 400, s3.put_object, Bucket=bucket, Key="c", ServerSideEncryption="aws:kms", SSEKMSKeyId="third")
    assert_rejected("InvalidArgument", 400, s3.put_object, Bucket=bucket, Key="c", ServerSideEncryption="rot13")
    s3.copy_object(Bucket=bucket, Key="open", CopySource={"Bucket": bucket, "Key": "b"})
    assert cluster.stores(bucket.get("b"))


def test_the_option_of_a_bucket_key_is_returned_as_it_was_written(s3: Client, bucket: Bucket) -> None:
    place, kms = {"Bucket": bucket, "Key": "k"}, {"ServerSideEncryption": "aws:kms"}
    assert s3.put_object(**place, **kms, BucketKeyEnabled=True)["BucketKeyEnabled"]
    head = s3.head_object(**place)
    assert (head["BucketKeyEnabled"], head["Metadata"]) == (True, {})
    s3.copy_object(**place, **kms, CopySource=place)
    assert "BucketKeyEnabled" not in s3.head_object(**place)
    rule = {"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "aws:kms"}, "BucketKeyEnabled": True}
    s3.put_bucket_encryption(Bucket=bucket, ServerSideEncryptionConfiguration={"Rules": [rule]})
    assert bucket.upload("k", {1: b"data"})["BucketKeyEnabled"]


def test_default_encryption_applies_to_new_objects(s3: Client, bucket: Bucket) -> None:
    assert_rejected("ServerSideEncryptionConfigurationNotFoundError", 404, s3.get_bucket_encryption, Bucket=bucket)
    rules = {"Rules": [{"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "AES256"}}]}
    s3.put_bucket_encryption(Bucket=bucket, ServerSideEncryptionConfiguration=rules)
    found = s3.get_bucket_encryption(Bucket=bucket)["ServerSideEncryptionConfiguration"]["Rules"][0]
    assert found["ApplyServerSideEncryptionByDefault"] == {"SSEAlgorithm": "AES256"}
    put_encrypted(bucket, "a")
    s3.delete_bucket_encryption(Bucket=bucket)
    assert_rejected("ServerSideEncryptionConfigurationNotFoundError", 404, s3.get_bucket_encryption, Bucket=bucket)


def test_parts_are_encrypted_as_their_upload_began(cluster: S3Cluster, s3: Client, bucket: Bucket) -> None:
    data = bytes(range(256)) * (PART // 256) + b"the last part"
    for key, begin, each in [("server", {"ServerSideEncryption": "AES256"}, {}), ("customer", CUSTOMER, CUSTOMER)]:
        place = {"Bucket": bucket, "Key": key}
        upload = bucket.begin_upload(key, **begin)
        parts = []
        for number, start in enumerate(range(0, len(data), PART), 1):
            part = s3.upload_part(**upload, PartNumber=number, Body=data[start : start + PART], **each)
            parts.append({"PartNumber": number, "ETag": part["ETag"]})
        if each:
            other = each | {"SSECustomerKey": "b" * 32}
            for wrong in ({}, other):
                assert_rejected("InvalidRequest", 400, s3.upload_part, **upload, PartNumber=3, Body=b"x", **wrong)
        s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts}, **each)
        assert s3.get_object(**place, **each)["Body"].read() == data
        across = s3.get_object(**place, Range=f"bytes={PART - 3}-{PART + 2}", **each)["Body"].read()
        assert across == data[PART - 3 : PART + 3]
        assert s3.get_object(**place, PartNumber=2, **each)["Body"].read() == b"the last part"
        assert not cluster.stores(b"the last part")


def test_a_multipart_object_survives_rewrite_and_copy_by_other_commands(cluster: S3Cluster, s3: Client, bucket: Bucket, seed: int) -> None:
    parts = {2: random.Random(seed).randbytes(PART + 1), 7: b"the last part"}
    for key, (begin, each) in MODES.items():
        bucket.upload(key, parts, begin | {"StorageClass": "STANDARD"}, each)
        cluster.ozone("sh", "key", "cp", f"/s3v/{bucket}", key, f"{key}-copy")
        cluster.ozone("sh", "key", "rewrite", "-t", "RATIS", "-r", "ONE", f"/s3v/{bucket}/{key}")
        for name in (key, f"{key}-copy"):
            assert bucket.get(name, **each) == parts[2] + parts[7], name
            assert bucket.get(name, PartNumber=7, **each) == parts[7]
            assert_rejected("InvalidPart", 400, s3.get_object, Bucket=bucket, Key=name, PartNumber=3)


def test_sizes_and_ranges_are_those_of_the_plaintext(s3: Client, bucket: Bucket, seed: int) -> None:
    data = random.Random(seed).randbytes(3 * SEGMENT + 1)
    sizes = {f"{size:07}": size for size in (0, 1, SEGMENT, len(data))}
    for mode, (begin, each) in MODES.items():
        for key, size in sizes.items():
            s3.put_object(Bucket=bucket, Key=key, Body=data[:size], **begin)
            assert bucket.get(key, **each) == data[:size], (mode, size)
        for first, last in [(0, 0), (SEGMENT - 1, SEGMENT), (SEGMENT, 2 * SEGMENT - 1), (5, 3 * SEGMENT)]:
            assert bucket.get(key, Range=f"bytes={first}-{last}", **each) == data[first : last + 1], (mode, first)
        etag = bucket.upload("parts", {1: bytes(PART), 2: b""}, begin, each)["ETag"]
        assert bucket.get("parts", Range="bytes=-2", **each) == bytes(2)
        listings = [s3.list_objects_v2(Bucket=bucket)["Contents"], s3.list_object_versions(Bucket=bucket)["Versions"]]
        for listed in listings:
            assert {row["Key"]: row["Size"] for row in listed} == sizes | {"parts": PART}
            assert listed[-1]["ETag"] == etag


def test_parts_are_listed_and_limited_by_their_plaintext_size(s3: Client, bucket: Bucket) -> None:
    place = bucket.begin_upload("k", **CUSTOMER)
    sent = [s3.upload_part(**place, PartNumber=number, Body=bytes(PART - 1), **CUSTOMER) for number in (1, 2)]
    # boto3 does not encode the key for this operation.
    key, md5 = (base64.b64encode(value).decode() for value in (b"a" * 32, hashlib.md5(b"a" * 32).digest()))
    listed = s3.list_parts(**place, SSECustomerAlgorithm="AES256", SSECustomerKey=key, SSECustomerKeyMD5=md5)["Parts"]
    assert [(part["Size"], part["ChecksumCRC32"]) for part in listed] == [(PART - 1, part["ChecksumCRC32"]) for part in sent]
    assert "ChecksumCRC32" not in s3.list_parts(**place)["Parts"][0]
    parts = [{"PartNumber": part["PartNumber"], "ETag": part["ETag"]} for part in listed]
    assert_rejected("EntityTooSmall", 400, s3.complete_multipart_upload, **place, MultipartUpload={"Parts": parts}, **CUSTOMER)


def test_no_digest_of_the_data_or_the_key_is_visible_without_the_key(cluster: S3Cluster, s3: Client, bucket: Bucket) -> None:
    crc = base64.b64encode(zlib.crc32(b"4711").to_bytes(4, "big")).decode()
    md5, key_md5 = hashlib.md5(b"4711").hexdigest(), base64.b64encode(hashlib.md5(b"a" * 32).digest()).decode()
    for mode in ("sse-kms", "sse-c"):
        begin, each = MODES[mode]
        s3.put_object(Bucket=bucket, Key="put", Body=b"4711", **begin)
        bucket.upload("parts", {1: b"4711"}, begin | {"ChecksumAlgorithm": "CRC32", "ChecksumType": "FULL_OBJECT"}, each)
        s3.put_object(Bucket=bucket, Key="plain", Body=b"4711")
        s3.copy_object(Bucket=bucket, Key="copy", CopySource={"Bucket": bucket, "Key": "plain"}, **begin)
        for key in ("put", "parts", "copy"):
            visible = cluster.ozone("sh", "key", "info", f"/s3v/{bucket}/{key}").replace("\\u003d", "=")
            for digest in (crc, md5, key_md5, hashlib.md5(bytes.fromhex(md5)).hexdigest()):
                assert digest not in visible
            assert s3.head_object(Bucket=bucket, Key=key, ChecksumMode="ENABLED", **each)["ChecksumCRC32"] == crc
    assert s3.put_object(Bucket=bucket, Key="put", Body=b"4711", ServerSideEncryption="AES256")["ETag"] == f'"{md5}"'


def test_another_master_key_of_the_same_name_is_an_error(cluster: S3Cluster, s3: Client, bucket: Bucket) -> None:
    place = {"Bucket": bucket, "Key": "k"}
    s3.put_object(**place, Body=b"plain text", ServerSideEncryption="AES256")
    with gateway_with_other_master_keys(cluster) as other:
        assert_rejected("KMS.IncorrectKeyException", 400, other.get_object, **place, Range="bytes=1-2")
        assert_rejected("KMS.IncorrectKeyException", 400, other.copy_object, **place, CopySource=place, ServerSideEncryption="AES256")
    assert bucket.get("k") == b"plain text"


def test_a_copy_onto_itself_changes_the_key_or_only_the_metadata(s3: Client, bucket: Bucket) -> None:
    place = {"Bucket": bucket, "Key": "k"}
    s3.put_object(**place, Body=b"plain text", **CUSTOMER)
    source = {"CopySource": place, "CopySourceSSECustomerAlgorithm": "AES256", "CopySourceSSECustomerKey": "a" * 32}
    s3.copy_object(**place, **source, **CUSTOMER, MetadataDirective="REPLACE", Metadata={"a": "b"})
    assert bucket.get("k", **CUSTOMER) == b"plain text"
    other = CUSTOMER | {"SSECustomerKey": "b" * 32}
    s3.copy_object(**place, **source, **other)
    assert_rejected("InvalidRequest", 400, s3.get_object, **place, **CUSTOMER)
    found = s3.get_object(**place, **other)
    assert (found["Body"].read(), found["Metadata"]) == (b"plain text", {"a": "b"})
