"""The data of objects: parts, ranges, ETags, checksums of uploads, and copies."""

import base64
import hashlib
import json
import os
import random
import tempfile
import unittest
import urllib.request
import zlib

from tests.s3.cases import SEED, Case, ozone

PART = 5 << 20
CRC32 = base64.b64encode(zlib.crc32(b"data").to_bytes(4, "big")).decode()
SHA256 = base64.b64encode(hashlib.sha256(b"data").digest()).decode()


def upload(s3, bucket, key, parts, begin=None, each=None):
    """A multipart upload of data by part number; returns the response to its completion."""
    place, each = {"Bucket": bucket, "Key": key}, each or {}
    place["UploadId"] = s3.create_multipart_upload(**place, **(begin or {}))["UploadId"]
    sent = [{"PartNumber": number, "ETag": s3.upload_part(**place, PartNumber=number, Body=data, **each)["ETag"]} for number, data in parts.items()]
    return s3.complete_multipart_upload(**place, MultipartUpload={"Parts": sent}, **each)


class Reads(Case):
    layout = "LEGACY"

    def test_an_object_keeps_its_parts_when_its_replication_changes(self):
        upload(self.s3, self.bucket, "k", {1: bytes(PART), 3: b"last"}, {"StorageClass": "STANDARD"})
        ozone("fs", "-setrep", "1", f"ofs://{os.environ['OM']}/s3v/{self.bucket}/k")
        part = self.s3.get_object(Bucket=self.bucket, Key="k", PartNumber=3)
        self.assertEqual((part["Body"].read(), part["PartsCount"], part["StorageClass"]), (b"last", 2, "REDUCED_REDUNDANCY"))
        self.assertEqual(part["Metadata"], {})

    def test_any_range_of_an_object_with_many_blocks_is_read(self):
        parts = {number: random.Random(SEED + number).randbytes(PART if number < 4 else 9) for number in range(1, 5)}
        data = b"".join(parts.values())
        for begin in ({}, {"ServerSideEncryption": "AES256"}):
            upload(self.s3, self.bucket, "k", parts, begin)
            for first, last in [(0, 0), (PART - 1, PART - 1), (PART, PART), (2 * PART - 2, 2 * PART + 1), (3 * PART - 1, 4 * PART)]:
                self.assertEqual(self.get("k", Range=f"bytes={first}-{last}"), data[first : last + 1], (begin, first))
            self.assertEqual(self.get("k", Range="bytes=-20"), data[-20:])
            found = self.s3.get_object(Bucket=self.bucket, Key="k", Range=f"bytes={3 * PART}-")
            self.assertEqual((found["Body"].read(), found["Metadata"]), (parts[4], {}))

    def test_head_describes_the_range_or_part_that_get_returns(self):
        self.put("hello")
        for more, expected in [({"Range": "bytes=1-2"}, (2, "bytes 1-2/5")), ({"PartNumber": 1}, (5, "bytes 0-4/5"))]:
            head = self.s3.head_object(Bucket=self.bucket, Key="hello", **more)
            self.assertEqual((head["ContentLength"], head.get("ContentRange")), expected)
        self.refused("416", 416, self.s3.head_object, Bucket=self.bucket, Key="hello", Range="bytes=5-")
        self.refused("400", 400, self.s3.head_object, Bucket=self.bucket, Key="hello", Range="bytes=0-", PartNumber=1)

    def test_a_range_applies_only_if_the_object_is_the_one_of_if_range(self):
        self.put("hello")
        place = {"Bucket": self.bucket, "Key": "hello"}
        headers = self.s3.head_object(**place)["ResponseMetadata"]["HTTPHeaders"]
        url = self.s3.generate_presigned_url("get_object", Params=place)
        current, stale = [headers["etag"], headers["last-modified"]], ['"old"', f"W/{headers['etag']}", "Sat, 01 Jan 2000 00:00:00 GMT"]
        for value in current + stale:
            with urllib.request.urlopen(urllib.request.Request(url, headers={"Range": "bytes=1-2", "If-Range": value})) as response:
                self.assertEqual((response.status, response.read()), (206, b"el") if value in current else (200, b"hello"), value)

    def test_a_file_of_another_api_has_an_etag_that_conditions_accept(self):
        place = {"Bucket": self.bucket, "Key": "f"}

        def write(data):
            with tempfile.NamedTemporaryFile() as file:
                file.write(data)
                file.flush()
                ozone("fs", "-put", "-f", file.name, f"ofs://{os.environ['OM']}/s3v/{self.bucket}/f")
            return self.s3.head_object(**place)["ETag"]

        old, etag = write(b"one"), write(b"two")
        self.assertEqual(self.s3.list_objects_v2(Bucket=self.bucket)["Contents"][0]["ETag"], etag)
        self.assertEqual(self.get("f", IfMatch=etag), b"two")
        self.refused("PreconditionFailed", 412, self.s3.put_object, **place, Body=b"three", IfMatch=old)
        self.s3.put_object(**place, Body=b"three", IfMatch=etag)
        self.assertEqual(self.get("f"), b"three")


class Completions(Case):
    def begin(self, **request):
        place = {"Bucket": self.bucket, "Key": "k"}
        return place | {"UploadId": self.s3.create_multipart_upload(**place, **request)["UploadId"]}

    def part(self, place, **request):
        return {"PartNumber": 1, "ETag": self.s3.upload_part(**place, PartNumber=1, Body=b"data", **request)["ETag"]}

    def test_only_the_upload_that_created_an_object_can_be_completed_again(self):
        self.s3.put_bucket_versioning(Bucket=self.bucket, VersioningConfiguration={"Status": "Enabled"})
        first, aborted = self.begin(), self.begin()
        parts = {"Parts": [self.part(first)]}
        self.part(aborted)
        version = self.s3.complete_multipart_upload(**first, MultipartUpload=parts)["VersionId"]
        self.s3.abort_multipart_upload(**aborted)
        self.refused("NoSuchUpload", 404, self.s3.complete_multipart_upload, **aborted, MultipartUpload=parts)
        self.assertEqual(self.s3.complete_multipart_upload(**first, MultipartUpload=parts)["VersionId"], version)

    def test_the_checksum_algorithm_and_type_of_an_upload_bind_its_parts_and_completion(self):
        place = self.begin(ChecksumAlgorithm="SHA256")
        self.refused("InvalidRequest", 400, self.part, place=place, ChecksumAlgorithm="CRC32")
        part = self.part(place, ChecksumAlgorithm="SHA256")
        complete = self.s3.complete_multipart_upload
        self.refused("InvalidPart", 400, complete, **place, MultipartUpload={"Parts": [part | {"ChecksumCRC32": CRC32}]})
        parts = {"Parts": [part | {"ChecksumSHA256": SHA256}]}
        self.refused("InvalidRequest", 400, complete, **place, MultipartUpload=parts, ChecksumCRC32=CRC32)
        self.refused("InvalidRequest", 400, complete, **place, MultipartUpload=parts, ChecksumType="FULL_OBJECT")
        complete(**place, MultipartUpload=parts, ChecksumType="COMPOSITE")

    def test_a_checksum_at_completion_is_verified_although_the_upload_named_no_algorithm(self):
        place = self.begin()
        parts = {"Parts": [self.part(place, ChecksumAlgorithm="CRC32")]}
        for wrong in ({"ChecksumCRC32": "AAAAAA=="}, {"ChecksumCRC32C": CRC32}):
            self.refused("BadDigest", 400, self.s3.complete_multipart_upload, **place, MultipartUpload=parts, **wrong)
        self.assertEqual(self.s3.complete_multipart_upload(**place, MultipartUpload=parts, ChecksumCRC32=CRC32)["ChecksumCRC32"], CRC32)


class Copies(Case):
    def blocks(self, key):
        info = json.loads(ozone("sh", "key", "info", f"/s3v/{self.bucket}/{key}"))
        return [block["localID"] for block in info["ozoneKeyLocations"]], info["modificationTime"]

    def test_new_metadata_for_the_same_data_move_no_data(self):
        place = {"Bucket": self.bucket, "Key": "k"}
        etag = self.s3.put_object(**place, Body=b"data", Metadata={"old": "1"}, CacheControl="no-cache", Tagging="a=b", ACL="public-read")["ETag"]
        blocks, modified = self.blocks("k")
        copied = self.s3.copy_object(**place, CopySource=place, MetadataDirective="REPLACE", Metadata={"new": "2"}, ContentType="text/plain")
        self.assertEqual(self.blocks("k")[0], blocks)
        self.assertNotEqual(self.blocks("k")[1], modified)
        found = self.s3.get_object(**place)
        self.assertEqual((copied["CopyObjectResult"]["ETag"], found["ETag"], found["Body"].read()), (etag, etag, b"data"))
        self.assertEqual(
            (found["Metadata"], found["ContentType"], found.get("CacheControl"), found["TagCount"]), ({"new": "2"}, "text/plain", None, 1)
        )
        self.assertEqual([grant["Permission"] for grant in self.s3.get_object_acl(**place)["Grants"]], ["FULL_CONTROL"])

    def test_a_copy_onto_itself_is_a_new_version_once_the_bucket_has_versioning(self):
        place = {"Bucket": self.bucket, "Key": "k"}
        self.s3.put_object(**place, Body=b"data", Metadata={"old": "1"})
        self.s3.put_bucket_versioning(Bucket=self.bucket, VersioningConfiguration={"Status": "Enabled"})
        version = self.s3.copy_object(**place, CopySource=place, MetadataDirective="REPLACE")["VersionId"]
        self.assertEqual([self.s3.head_object(**place, VersionId=id)["Metadata"] for id in ("null", version)], [{"old": "1"}, {}])

    def test_a_copy_from_a_link_to_a_bucket_of_the_same_name_is_no_copy_onto_itself(self):
        name = self.bucket
        ozone("sh", "volume", "create", name)
        ozone("sh", "bucket", "create", f"/{name}/{name}")
        ozone("sh", "bucket", "link", f"/{name}/{name}", f"/s3v/{name}-link")
        source = {"Bucket": f"{name}-link", "Key": "k"}
        self.s3.put_object(**source, Body=b"data", Metadata={"old": "1"})
        self.s3.copy_object(Bucket=name, Key="k", CopySource=source, MetadataDirective="REPLACE")
        self.assertEqual((self.get("k"), self.s3.head_object(**source)["Metadata"]), (b"data", {"old": "1"}))

    def test_a_large_copy_returns_its_result_and_headers(self):
        data = random.Random(SEED).randbytes(24 << 20)
        source = {"Bucket": self.bucket, "Key": "source"}
        etag = self.s3.put_object(**source, Body=data)["ETag"]
        copied = self.s3.copy_object(Bucket=self.bucket, Key="k", CopySource=source, ServerSideEncryption="AES256")
        self.assertEqual((copied["CopyObjectResult"]["ETag"], copied["ServerSideEncryption"]), (etag, "AES256"))
        place = {"Bucket": self.bucket, "Key": "parts"}
        place["UploadId"] = self.s3.create_multipart_upload(**place)["UploadId"]
        part = self.s3.upload_part_copy(**place, PartNumber=1, CopySource=source | {"Key": "k"}, CopySourceRange=f"bytes=3-{len(data) - 1}")
        self.assertEqual(part["CopyPartResult"]["ETag"], f'"{hashlib.md5(data[3:]).hexdigest()}"')


if __name__ == "__main__":
    unittest.main()
