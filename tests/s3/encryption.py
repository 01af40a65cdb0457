"""What users of S3 expect of objects that are encrypted: with a key of the client, or by the server."""

import base64
import contextlib
import hashlib
import os
import pathlib
import random
import socket
import subprocess
import tempfile
import time
import unittest
import uuid
import zlib

import boto3

from tests.s3.cases import SEED, Case, ozone
from tests.s3.objects import PART, upload

SEGMENT = 64 << 10
CUSTOMER = {"SSECustomerAlgorithm": "AES256", "SSECustomerKey": "a" * 32}
# What creates an object, and what each later request needs.
MODES = {
    "sse-s3": ({"ServerSideEncryption": "AES256"}, {}),
    "sse-kms": ({"ServerSideEncryption": "aws:kms"}, {}),
    "sse-c": (CUSTOMER, CUSTOMER),
}


@contextlib.contextmanager
def gateway_with_other_master_keys():
    """A client of a second gateway on the same cluster, whose key `first` is another one."""
    with tempfile.TemporaryDirectory() as work:
        keys = pathlib.Path(work, "keys")
        keys.touch(mode=0o600)
        keys.write_text(f"first = {base64.b64encode(os.urandom(32)).decode()}\n")
        with socket.create_server(("127.0.0.1", 0)) as probe:
            address = probe.getsockname()
        settings = {
            "ozonide.s3.encryption.keys.file": keys,
            "ozone.s3g.http-address": f"{address[0]}:{address[1]}",
            "ozone.s3g.webadmin.http.enabled": "false",
            "ozone.http.policy": "HTTP_ONLY",
        }
        options = [f"-D{name}={value}" for name, value in settings.items()]
        gateway = subprocess.Popen([os.environ["OZONE"], *options, "s3g"], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        try:
            deadline = time.monotonic() + 60
            while gateway.poll() is None and time.monotonic() < deadline:
                with contextlib.suppress(OSError), socket.create_connection(address):
                    break
                time.sleep(0.1)
            endpoint = f"http://{settings['ozone.s3g.http-address']}"
            yield boto3.client("s3", endpoint_url=endpoint, aws_access_key_id="alice", aws_secret_access_key="any", region_name="us-east-1")
        finally:
            gateway.kill()
            gateway.wait()


class Encryption(Case):
    def encrypted(self, key, **request):
        """What the cluster keeps of such an object, as another door shows it."""
        told = self.s3.put_object(Bucket=self.bucket, Key=key, Body=b"plain text" * 10, **request)
        self.assertEqual(self.get(key), b"plain text" * 10)
        stored = ozone("sh", "key", "cat", f"/s3v/{self.bucket}/{key}")
        self.assertNotIn(b"plain", stored)
        head = self.s3.head_object(Bucket=self.bucket, Key=key)
        for answer in (told, head):
            self.assertEqual(answer["ServerSideEncryption"], request.get("ServerSideEncryption", "AES256"))
        self.assertEqual((head["ETag"], head["ContentLength"]), (told["ETag"], 100))
        return head

    def test_the_server_encrypts_what_asks_for_it(self):
        self.encrypted("a", ServerSideEncryption="AES256")
        head = self.encrypted("b", ServerSideEncryption="aws:kms", SSEKMSKeyId="second")
        self.assertEqual(head["SSEKMSKeyId"], "second")
        self.refused(
            "KMS.NotFoundException", 400, self.s3.put_object, Bucket=self.bucket, Key="c", ServerSideEncryption="aws:kms", SSEKMSKeyId="third"
        )
        self.refused("InvalidArgument", 400, self.s3.put_object, Bucket=self.bucket, Key="c", ServerSideEncryption="rot13")
        self.s3.copy_object(Bucket=self.bucket, Key="open", CopySource={"Bucket": self.bucket, "Key": "b"})
        self.assertEqual(ozone("sh", "key", "cat", f"/s3v/{self.bucket}/open"), b"plain text" * 10)

    def test_the_option_of_a_bucket_key_is_returned_as_it_was_written(self):
        place, kms = {"Bucket": self.bucket, "Key": "k"}, {"ServerSideEncryption": "aws:kms"}
        self.assertTrue(self.s3.put_object(**place, **kms, BucketKeyEnabled=True)["BucketKeyEnabled"])
        head = self.s3.head_object(**place)
        self.assertEqual((head["BucketKeyEnabled"], head["Metadata"]), (True, {}))
        self.s3.copy_object(**place, **kms, CopySource=place)
        self.assertNotIn("BucketKeyEnabled", self.s3.head_object(**place))
        rule = {"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "aws:kms"}, "BucketKeyEnabled": True}
        self.s3.put_bucket_encryption(Bucket=self.bucket, ServerSideEncryptionConfiguration={"Rules": [rule]})
        self.assertTrue(upload(self.s3, self.bucket, "k", {1: b"data"})["BucketKeyEnabled"])

    def test_a_bucket_can_want_everything_encrypted(self):
        bucket = {"Bucket": f"e-{uuid.uuid4().hex[:12]}"}
        self.s3.create_bucket(**bucket)
        self.refused("ServerSideEncryptionConfigurationNotFoundError", 404, self.s3.get_bucket_encryption, **bucket)
        rules = {"Rules": [{"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "AES256"}}]}
        self.s3.put_bucket_encryption(**bucket, ServerSideEncryptionConfiguration=rules)
        self.assertEqual(
            self.s3.get_bucket_encryption(**bucket)["ServerSideEncryptionConfiguration"]["Rules"][0]["ApplyServerSideEncryptionByDefault"],
            rules["Rules"][0]["ApplyServerSideEncryptionByDefault"],
        )
        self.bucket = bucket["Bucket"]
        self.encrypted("a")
        self.s3.delete_bucket_encryption(**bucket)
        self.refused("ServerSideEncryptionConfigurationNotFoundError", 404, self.s3.get_bucket_encryption, **bucket)

    def test_parts_are_encrypted_as_their_upload_began(self):
        customer = {"SSECustomerAlgorithm": "AES256", "SSECustomerKey": "a" * 32}
        data = bytes(range(256)) * (PART // 256) + b"the last part"
        for key, begin, each in [("server", {"ServerSideEncryption": "AES256"}, {}), ("customer", customer, customer)]:
            place = {"Bucket": self.bucket, "Key": key}
            upload = self.s3.create_multipart_upload(**place, **begin)["UploadId"]
            parts = []
            for number, start in enumerate(range(0, len(data), PART), 1):
                part = self.s3.upload_part(**place, UploadId=upload, PartNumber=number, Body=data[start : start + PART], **each)
                parts.append({"PartNumber": number, "ETag": part["ETag"]})
            if each:
                other = each | {"SSECustomerKey": "b" * 32}
                for wrong in ({}, other):
                    self.refused("InvalidRequest", 400, self.s3.upload_part, **place, UploadId=upload, PartNumber=3, Body=b"x", **wrong)
            self.s3.complete_multipart_upload(**place, UploadId=upload, MultipartUpload={"Parts": parts}, **each)
            self.assertEqual(self.s3.get_object(**place, **each)["Body"].read(), data)
            across = self.s3.get_object(**place, Range=f"bytes={PART - 3}-{PART + 2}", **each)["Body"].read()
            self.assertEqual(across, data[PART - 3 : PART + 3])
            self.assertEqual(self.s3.get_object(**place, PartNumber=2, **each)["Body"].read(), b"the last part")
            self.assertNotIn(b"the last part", ozone("sh", "key", "cat", f"/s3v/{self.bucket}/{key}"))

    def test_a_multipart_object_survives_rewrite_and_copy_by_other_commands(self):
        parts = {2: random.Random(SEED).randbytes(PART + 1), 7: b"the last part"}
        for key, (begin, each) in MODES.items():
            upload(self.s3, self.bucket, key, parts, begin | {"StorageClass": "STANDARD"}, each)
            ozone("sh", "key", "cp", f"/s3v/{self.bucket}", key, f"{key}-copy")
            ozone("sh", "key", "rewrite", "-t", "RATIS", "-r", "ONE", f"/s3v/{self.bucket}/{key}")
            for name in (key, f"{key}-copy"):
                self.assertTrue(self.get(name, **each) == parts[2] + parts[7], name)
                self.assertEqual(self.get(name, PartNumber=7, **each), parts[7])
                self.refused("InvalidPart", 400, self.s3.get_object, Bucket=self.bucket, Key=name, PartNumber=3)

    def test_sizes_and_ranges_are_those_of_the_plaintext(self):
        data = random.Random(SEED).randbytes(3 * SEGMENT + 1)
        sizes = {f"{size:07}": size for size in (0, 1, SEGMENT, len(data))}
        for mode, (begin, each) in MODES.items():
            for key, size in sizes.items():
                self.s3.put_object(Bucket=self.bucket, Key=key, Body=data[:size], **begin)
                self.assertTrue(self.get(key, **each) == data[:size], (mode, size))
            for first, last in [(0, 0), (SEGMENT - 1, SEGMENT), (SEGMENT, 2 * SEGMENT - 1), (5, 3 * SEGMENT)]:
                self.assertTrue(self.get(key, Range=f"bytes={first}-{last}", **each) == data[first : last + 1], (mode, first))
            etag = upload(self.s3, self.bucket, "parts", {1: bytes(PART), 2: b""}, begin, each)["ETag"]
            self.assertEqual(self.get("parts", Range="bytes=-2", **each), bytes(2))
            listings = [self.s3.list_objects_v2(Bucket=self.bucket)["Contents"], self.s3.list_object_versions(Bucket=self.bucket)["Versions"]]
            for listed in listings:
                self.assertEqual({row["Key"]: row["Size"] for row in listed}, sizes | {"parts": PART})
                self.assertEqual(listed[-1]["ETag"], etag)

    def test_parts_are_listed_and_limited_by_their_plaintext_size(self):
        place = {"Bucket": self.bucket, "Key": "k"}
        place["UploadId"] = self.s3.create_multipart_upload(**place, **CUSTOMER)["UploadId"]
        sent = [self.s3.upload_part(**place, PartNumber=number, Body=bytes(PART - 1), **CUSTOMER) for number in (1, 2)]
        # boto3 does not encode the key for this operation.
        key, md5 = (base64.b64encode(value).decode() for value in (b"a" * 32, hashlib.md5(b"a" * 32).digest()))
        listed = self.s3.list_parts(**place, SSECustomerAlgorithm="AES256", SSECustomerKey=key, SSECustomerKeyMD5=md5)["Parts"]
        self.assertEqual([(part["Size"], part["ChecksumCRC32"]) for part in listed], [(PART - 1, part["ChecksumCRC32"]) for part in sent])
        self.assertNotIn("ChecksumCRC32", self.s3.list_parts(**place)["Parts"][0])
        parts = [{"PartNumber": part["PartNumber"], "ETag": part["ETag"]} for part in listed]
        self.refused("EntityTooSmall", 400, self.s3.complete_multipart_upload, **place, MultipartUpload={"Parts": parts}, **CUSTOMER)

    def test_no_digest_of_the_data_or_the_key_is_visible_without_the_key(self):
        crc = base64.b64encode(zlib.crc32(b"4711").to_bytes(4, "big")).decode()
        md5, key_md5 = hashlib.md5(b"4711").hexdigest(), base64.b64encode(hashlib.md5(b"a" * 32).digest()).decode()
        for mode in ("sse-kms", "sse-c"):
            begin, each = MODES[mode]
            self.s3.put_object(Bucket=self.bucket, Key="put", Body=b"4711", **begin)
            upload(self.s3, self.bucket, "parts", {1: b"4711"}, begin | {"ChecksumAlgorithm": "CRC32", "ChecksumType": "FULL_OBJECT"}, each)
            self.s3.put_object(Bucket=self.bucket, Key="plain", Body=b"4711")
            self.s3.copy_object(Bucket=self.bucket, Key="copy", CopySource={"Bucket": self.bucket, "Key": "plain"}, **begin)
            for key in ("put", "parts", "copy"):
                visible = ozone("sh", "key", "info", f"/s3v/{self.bucket}/{key}").decode().replace("\\u003d", "=")
                for digest in (crc, md5, key_md5, hashlib.md5(bytes.fromhex(md5)).hexdigest()):
                    self.assertNotIn(digest, visible)
                self.assertEqual(self.s3.head_object(Bucket=self.bucket, Key=key, ChecksumMode="ENABLED", **each)["ChecksumCRC32"], crc)
        self.assertEqual(self.s3.put_object(Bucket=self.bucket, Key="put", Body=b"4711", ServerSideEncryption="AES256")["ETag"], f'"{md5}"')

    def test_another_master_key_of_the_same_name_is_an_error(self):
        place = {"Bucket": self.bucket, "Key": "k"}
        self.s3.put_object(**place, Body=b"plain text", ServerSideEncryption="AES256")
        with gateway_with_other_master_keys() as other:
            self.refused("KMS.IncorrectKeyException", 400, other.get_object, **place, Range="bytes=1-2")
            self.refused("KMS.IncorrectKeyException", 400, other.copy_object, **place, CopySource=place, ServerSideEncryption="AES256")
        self.assertEqual(self.get("k"), b"plain text")

    def test_a_copy_onto_itself_changes_the_key_or_only_the_metadata(self):
        place = {"Bucket": self.bucket, "Key": "k"}
        self.s3.put_object(**place, Body=b"plain text", **CUSTOMER)
        source = {"CopySource": place, "CopySourceSSECustomerAlgorithm": "AES256", "CopySourceSSECustomerKey": "a" * 32}
        self.s3.copy_object(**place, **source, **CUSTOMER, MetadataDirective="REPLACE", Metadata={"a": "b"})
        self.assertEqual(self.get("k", **CUSTOMER), b"plain text")
        other = CUSTOMER | {"SSECustomerKey": "b" * 32}
        self.s3.copy_object(**place, **source, **other)
        self.refused("InvalidRequest", 400, self.s3.get_object, **place, **CUSTOMER)
        found = self.s3.get_object(**place, **other)
        self.assertEqual((found["Body"].read(), found["Metadata"]), (b"plain text", {"a": "b"}))


if __name__ == "__main__":
    unittest.main()
