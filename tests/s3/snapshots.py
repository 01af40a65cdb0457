"""Bucket snapshots through S3: they are listed and read under `.snapshot/`, with the permissions of the keys themselves."""

import json
import unittest
import uuid

from botocore.exceptions import ClientError

from tests.s3.access import client
from tests.s3.cases import MB, ozone


class ObjectStore(unittest.TestCase):
    layout = "OBJECT_STORE"

    def setUp(self):
        self.s3 = client("alice")
        self.bucket = f"s-{uuid.uuid4().hex[:12]}"
        ozone("sh", "bucket", "create", "--layout", self.layout, "--user", "alice", f"/s3v/{self.bucket}")
        for key in ("a", "dir/b", "dir/sub/c", "secret/d"):
            self.put(key, key.encode())

    def put(self, key, body, **more):
        return self.s3.put_object(Bucket=self.bucket, Key=key, Body=body, **more)

    def get(self, key, s3=None, **more):
        return (s3 or self.s3).get_object(Bucket=self.bucket, Key=key, **more)["Body"].read()

    def snapshot(self, verb, *words):
        return ozone("sh", "snapshot", verb, f"/s3v/{self.bucket}", *words)

    def listed(self, prefix, call="list_objects_v2", **more):
        pages = self.s3.get_paginator(call).paginate(Bucket=self.bucket, Prefix=prefix, PaginationConfig={"PageSize": 2}, **more)
        found = [[it["Key"] for it in page.get("Contents", [])] + [it["Prefix"] for it in page.get("CommonPrefixes", [])] for page in pages]
        return sorted(name.removeprefix(prefix) for page in found for name in page)

    def assert_fails(self, code, call, *arguments, **named):
        with self.assertRaises(ClientError) as caught:
            call(*arguments, **named)
        self.assertEqual(caught.exception.response["Error"]["Code"], code)

    def test_a_snapshot_lists_and_reads_as_the_bucket_did(self):
        whole, top = self.listed(""), self.listed("", Delimiter="/")
        etag = self.put("a", b"first", Metadata={"colour": "red"}, Tagging="kind=old")["ETag"]
        self.snapshot("create", "s01")
        self.put("a", b"second")
        self.put("new", b"")
        self.s3.delete_object(Bucket=self.bucket, Key="dir/b")
        self.snapshot("create", "s02")
        self.snapshot("create", "s03")
        self.assertEqual(self.listed(".snapshot/", Delimiter="/"), ["s01/", "s02/", "s03/"])
        for call in ("list_objects", "list_objects_v2"):
            self.assertEqual(self.listed(".snapshot/s01/", call), whole)
            self.assertEqual(self.listed(".snapshot/s01/", call, Delimiter="/"), top)
        self.assertEqual(self.listed(".snapshot/s01/dir/", Delimiter="/"), ["b", "sub/"])
        self.assertEqual([name for name in self.listed("") if name.startswith(".snapshot")], [])
        self.assertEqual((self.get(".snapshot/s01/a"), self.get(".snapshot/s02/a", Range="bytes=1-2")), (b"first", b"ec"))
        old = {"Bucket": self.bucket, "Key": ".snapshot/s01/a"}
        head = self.s3.head_object(**old)
        self.assertEqual((head["ETag"], head["Metadata"]), (etag, {"colour": "red"}))
        self.assertEqual(self.s3.get_object_tagging(**old)["TagSet"], [{"Key": "kind", "Value": "old"}])
        self.assert_fails("NoSuchKey", self.get, ".snapshot/s01/new")
        self.assert_fails("NoSuchKey", self.get, ".snapshot/nope/a")
        self.assertEqual(self.listed(".snapshot/nope/"), [])

    def test_a_snapshot_cannot_be_changed_and_keeps_its_bucket(self):
        self.snapshot("create", "s01")
        old = {"Bucket": self.bucket, "Key": ".snapshot/s01/a"}
        for call, more in (
            (self.s3.put_object, {"Body": b"x"}),
            (self.s3.delete_object, {}),
            (self.s3.create_multipart_upload, {}),
            (self.s3.put_object_tagging, {"Tagging": {"TagSet": [{"Key": "k", "Value": "v"}]}}),
        ):
            with self.subTest(call.__name__), self.assertRaises(ClientError) as caught:
                call(**old, **more)
            self.assertLess(caught.exception.response["ResponseMetadata"]["HTTPStatusCode"], 500)
        with self.assertRaisesRegex(AssertionError, "reserved for snapshot"):
            ozone("sh", "key", "rename", f"/s3v/{self.bucket}", "a", ".snapshot/s01/other")
        for key in reversed(self.listed("")):
            self.s3.delete_object(Bucket=self.bucket, Key=key)
        self.assert_fails("BucketNotEmpty", self.s3.delete_bucket, Bucket=self.bucket)
        self.assertEqual(self.get(".snapshot/s01/a"), b"a")

    def test_a_multipart_object_comes_back_by_copy_and_by_restore(self):
        at = {"Bucket": self.bucket, "Key": "parts"}
        upload = self.s3.create_multipart_upload(**at)["UploadId"]
        bodies = [b"1" * 5 * MB, b"2"]
        parts = [
            {"PartNumber": n, "ETag": self.s3.upload_part(**at, UploadId=upload, PartNumber=n, Body=body)["ETag"]} for n, body in enumerate(bodies, 1)
        ]
        etag = self.s3.complete_multipart_upload(**at, UploadId=upload, MultipartUpload={"Parts": parts})["ETag"]
        self.snapshot("create", "s01")
        self.s3.delete_object(**at)
        self.s3.copy_object(Bucket=self.bucket, Key="copy", CopySource=f"{self.bucket}/.snapshot/s01/parts")
        self.snapshot("restore", "s01", "parts")
        self.snapshot("delete", "s01")
        self.assertEqual([self.get("copy"), self.get("parts"), self.get("parts", PartNumber=2)], [b"".join(bodies)] * 2 + [b"2"])
        self.assertEqual(self.s3.head_object(**at)["ETag"], etag)

    def test_todays_policy_applies_to_the_keys_of_a_snapshot(self):
        self.snapshot("create", "s01")
        bob, arn = client("bob"), f"arn:aws:s3:::{self.bucket}"
        self.assert_fails("AccessDenied", self.get, ".snapshot/s01/a", bob)
        statements = [
            {"Effect": effect, "Principal": {"AWS": "bob"}, "Action": "s3:GetObject", "Resource": f"{arn}/{resource}"}
            for effect, resource in (("Allow", "*"), ("Deny", "secret/*"))
        ]
        self.s3.put_bucket_policy(Bucket=self.bucket, Policy=json.dumps({"Version": "2012-10-17", "Statement": statements}))
        self.assertEqual(self.get(".snapshot/s01/a", bob), b"a")
        self.assert_fails("AccessDenied", self.get, ".snapshot/s01/secret/d", bob)
        self.assert_fails("AccessDenied", bob.list_objects_v2, Bucket=self.bucket, Prefix=".snapshot/s01/")

    def test_a_tag_that_withdraws_access_withdraws_it_in_earlier_snapshots(self):
        self.snapshot("create", "s01")
        self.s3.put_object_tagging(Bucket=self.bucket, Key="a", Tagging={"TagSet": [{"Key": "class", "Value": "secret"}]})
        allow = {"Effect": "Allow", "Principal": {"AWS": "bob"}, "Action": "s3:GetObject", "Resource": f"arn:aws:s3:::{self.bucket}/*"}
        bob, tag = client("bob"), {"s3:ExistingObjectTag/class": "secret"}
        for statements in (
            [allow, {**allow, "Effect": "Deny", "Condition": {"StringEquals": tag}}],
            [{**allow, "Condition": {"StringNotEquals": tag}}],
        ):
            self.s3.put_bucket_policy(Bucket=self.bucket, Policy=json.dumps({"Version": "2012-10-17", "Statement": statements}))
            self.assertEqual(self.get(".snapshot/s01/dir/b", bob), b"dir/b")
            self.assert_fails("AccessDenied", self.get, ".snapshot/s01/a", bob)

    def test_a_batch_delete_reports_an_error_for_each_path_in_a_snapshot(self):
        self.snapshot("create", "s01")
        objects = [{"Key": "a"}, {"Key": ".snapshot/s01/a"}, {"Key": ".snapshot/s01/dir/b", "VersionId": "null"}]
        report = self.s3.delete_objects(Bucket=self.bucket, Delete={"Objects": objects})
        self.assertEqual(([it["Key"] for it in report["Deleted"]], len(report.get("Errors", []))), (["a"], 2))

    def test_the_listed_versions_of_a_snapshot_can_be_read(self):
        self.put("dir/b", b"first")
        self.snapshot("create", "s01")
        self.put("dir/b", b"second")
        paginator = self.s3.get_paginator("list_object_versions")
        pages = paginator.paginate(Bucket=self.bucket, Prefix=".snapshot/s01/dir/", PaginationConfig={"PageSize": 1})
        found = [self.get(it["Key"], VersionId=it["VersionId"]) for page in pages for it in page.get("Versions", [])]
        self.assertEqual(found, [b"first", b"dir/sub/c"])
        self.assertEqual(self.listed(".snapshot/", "list_object_versions", Delimiter="/"), ["s01/"])
        self.assertEqual(self.listed(".snapshot/nope/", "list_object_versions"), [])


class FileSystem(ObjectStore):
    layout = "FILE_SYSTEM_OPTIMIZED"


class Versioned(ObjectStore):
    def setUp(self):
        super().setUp()
        self.s3.put_bucket_versioning(Bucket=self.bucket, VersioningConfiguration={"Status": "Enabled"})

    def test_a_restore_adds_a_version_and_a_snapshot_outlasts_all_versions(self):
        self.put("key", b"first")
        self.snapshot("create", "s01")
        self.put("key", b"second")
        self.snapshot("restore", "s01", "key")
        versions = [it["VersionId"] for it in self.s3.list_object_versions(Bucket=self.bucket, Prefix="key")["Versions"]]
        self.assertEqual([self.get("key", VersionId=version) for version in versions], [b"first", b"second", b"first"])
        for version in versions:
            self.s3.delete_object(Bucket=self.bucket, Key="key", VersionId=version)
        self.assertEqual(self.get(".snapshot/s01/key"), b"first")
