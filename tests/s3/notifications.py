"""Webhooks are told what happens in a bucket."""

import http.server
import json
import os
import queue
import threading
import unittest
from concurrent.futures import ThreadPoolExecutor

import urllib3
from botocore.exceptions import ClientError

from tests.s3.cases import Case

SECONDS_MAX = 20
HOOK = int(os.environ["S3_HOOK"])


class Notifications(Case):
    def setUp(self):
        super().setUp()
        self.told = queue.Queue()
        told, self.failures = self.told, [503]
        failures = self.failures

        class Hook(http.server.BaseHTTPRequestHandler):
            def do_POST(self):
                body = self.rfile.read(int(self.headers["Content-Length"]))
                # Before the answer, after which the next one comes.
                told.put((self.path, json.loads(body)))
                self.send_response(failures.pop() if failures else 200)
                self.send_header("Content-Length", "0")
                self.end_headers()

            def log_message(self, *_):
                pass

        server = http.server.ThreadingHTTPServer(("127.0.0.1", HOOK), Hook)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        self.addCleanup(server.server_close)
        self.addCleanup(server.shutdown)

    def ask_for(self, arn, events):
        rule = {"QueueArn": arn, "Events": events, "Filter": {"Key": {"FilterRules": [{"Name": "prefix", "Value": "in/"}]}}}
        self.s3.put_bucket_notification_configuration(Bucket=self.bucket, NotificationConfiguration={"QueueConfigurations": [rule]})

    def test_a_webhook_is_told_once_it_answers(self):
        self.ask_for("arn:minio:sqs::audit:webhook", ["s3:ObjectCreated:*", "s3:ObjectRemoved:*"])
        self.s3.put_object(Bucket=self.bucket, Key="out/a", Body=b"1")
        self.s3.put_object(Bucket=self.bucket, Key="in/a", Body=b"123")
        self.s3.copy_object(Bucket=self.bucket, Key="in/b", CopySource={"Bucket": self.bucket, "Key": "in/a"})
        self.s3.delete_objects(Bucket=self.bucket, Delete={"Objects": [{"Key": "in/a"}, {"Key": "out/a"}]})
        # The first was not taken at once.
        messages = [self.told.get(timeout=SECONDS_MAX) for _ in range(4)]
        self.assertEqual({path for path, _ in messages}, {"/told"})
        seen = [(message["EventName"], message["Key"].split("/", 1)[1]) for _, message in messages]
        put = ("s3:ObjectCreated:Put", "in/a")
        self.assertEqual(seen, [put, put, ("s3:ObjectCreated:Copy", "in/b"), ("s3:ObjectRemoved:Delete", "in/a")])
        record = messages[0][1]["Records"][0]["s3"]
        self.assertEqual((record["bucket"]["name"], record["object"]["size"]), (self.bucket, 3))
        self.assertTrue(self.told.empty())

    def expect(self, name, **fields):
        record = self.told.get(timeout=SECONDS_MAX)[1]["Records"][0]
        with self.subTest(name, **fields):
            self.assertEqual((record["eventName"], {field: record["s3"]["object"].get(field) for field in fields}), (name, fields))

    def test_every_kind_of_upload_reports_its_kind_and_the_stored_size(self):
        self.failures.clear()
        self.ask_for("arn:minio:sqs::audit:webhook", ["s3:ObjectCreated:*"])
        web, at = urllib3.PoolManager(), {"Bucket": self.bucket, "Key": "in/a"}
        form = self.s3.generate_presigned_post(**at)
        web.request("POST", form["url"], fields=form["fields"] | {"file": ("a", b"12345")})
        self.expect("ObjectCreated:Post", size=5)
        web.request("PUT", self.s3.generate_presigned_url("put_object", at), body=iter([b"1", b"23"]), chunked=True)
        self.expect("ObjectCreated:Put", size=3)
        for key in ("in/a", "in/b"):
            self.s3.copy_object(Bucket=self.bucket, Key=key, CopySource=at, MetadataDirective="REPLACE")
            self.expect("ObjectCreated:Copy", size=3)
        at["UploadId"] = self.s3.create_multipart_upload(**at)["UploadId"]
        bodies = enumerate([bytes(5 << 20), b"1234", b"left out"], 1)
        parts = [{"PartNumber": n, "ETag": self.s3.upload_part(**at, PartNumber=n, Body=body)["ETag"]} for n, body in bodies]
        for _ in range(2):
            self.s3.complete_multipart_upload(**at, MultipartUpload={"Parts": parts[:2]})
            self.expect("ObjectCreated:CompleteMultipartUpload", size=(5 << 20) + 4)

    def test_deletions_tell_new_markers_from_deleted_versions(self):
        self.failures.clear()
        self.ask_for("arn:minio:sqs::audit:webhook", ["s3:ObjectRemoved:*"])
        self.s3.put_bucket_versioning(Bucket=self.bucket, VersioningConfiguration={"Status": "Enabled"})
        for quiet in (True, False):
            version = self.s3.put_object(Bucket=self.bucket, Key="in/a", Body=b"1")["VersionId"]
            self.s3.delete_objects(Bucket=self.bucket, Delete={"Objects": [{"Key": "in/a"}], "Quiet": quiet})
            marker = self.s3.list_object_versions(Bucket=self.bucket)["DeleteMarkers"][0]["VersionId"]
            self.expect("ObjectRemoved:DeleteMarkerCreated", versionId=marker)
            self.s3.delete_object(Bucket=self.bucket, Key="in/a", VersionId=marker)
            self.expect("ObjectRemoved:Delete", versionId=marker)
            self.s3.delete_objects(Bucket=self.bucket, Delete={"Objects": [{"Key": "in/a", "VersionId": version}], "Quiet": quiet})
            self.expect("ObjectRemoved:Delete", versionId=version)

    def test_changed_properties_are_reported_and_deletions_of_missing_keys_are_not(self):
        self.failures.clear()
        self.ask_for("arn:minio:sqs::audit:webhook", ["s3:ObjectRemoved:*", "s3:ObjectTagging:*", "s3:ObjectAcl:Put"])
        at = {"Bucket": self.bucket, "Key": "in/a"}
        self.s3.delete_object(**at)
        self.s3.put_object(**at, Body=b"1")
        self.s3.put_object_tagging(**at, Tagging={"TagSet": [{"Key": "a", "Value": "b"}]})
        self.s3.delete_object_tagging(**at)
        self.s3.put_object_acl(**at, ACL="private")
        self.s3.delete_object(**at)
        for name in ("ObjectTagging:Put", "ObjectTagging:Delete", "ObjectAcl:Put", "ObjectRemoved:Delete"):
            self.expect(name)

    def objects_of_events(self, count):
        return [self.told.get(timeout=SECONDS_MAX)[1]["Records"][0]["s3"]["object"] for _ in range(count)]

    def test_the_highest_sequencer_of_concurrent_changes_is_that_of_the_stored_object(self):
        self.failures.clear()
        self.ask_for("arn:minio:sqs::audit:webhook", ["s3:ObjectCreated:*", "s3:ObjectRemoved:*"])
        self.s3.put_bucket_versioning(Bucket=self.bucket, VersioningConfiguration={"Status": "Enabled"})
        self.s3.put_object(Bucket=self.bucket, Key="source", Body=b"1")
        changes = [
            *[lambda key: self.s3.put_object(Bucket=self.bucket, Key=key, Body=b"small")] * 4,
            lambda key: self.s3.put_object(Bucket=self.bucket, Key=key, Body=bytes(100_000)),
            lambda key: self.s3.copy_object(Bucket=self.bucket, Key=key, CopySource=f"{self.bucket}/source"),
            lambda key: self.s3.delete_object(Bucket=self.bucket, Key=key),
            lambda key: self.s3.delete_objects(Bucket=self.bucket, Delete={"Objects": [{"Key": key}]}),
        ]
        with ThreadPoolExecutor(len(changes)) as pool:
            for key in (f"in/{number:02}" for number in range(30)):
                for done in [pool.submit(change, key) for change in changes]:
                    done.result()
                events = sorted(self.objects_of_events(len(changes)), key=lambda it: it["sequencer"], reverse=True)
                pages = self.s3.get_paginator("list_object_versions").paginate(Bucket=self.bucket, Prefix=key, PaginationConfig={"PageSize": 1})
                stored = [it["VersionId"] for page in pages for it in page.get("Versions", []) + page.get("DeleteMarkers", [])]
                self.assertEqual([it["versionId"] for it in events], stored)

    def test_a_repeated_completion_keeps_its_sequencer_and_later_changes_follow_it(self):
        self.failures.clear()
        self.ask_for("arn:minio:sqs::audit:webhook", ["s3:ObjectCreated:*", "s3:ObjectRemoved:*"])
        at = {"Bucket": self.bucket, "Key": "in/a"}
        upload = at | {"UploadId": self.s3.create_multipart_upload(**at)["UploadId"]}
        parts = [{"PartNumber": 1, "ETag": self.s3.upload_part(**upload, PartNumber=1, Body=b"1")["ETag"]}]
        for _ in range(2):
            self.s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts})
        for _ in range(2):
            self.s3.copy_object(**at, CopySource=at, MetadataDirective="REPLACE")
        self.s3.delete_object(**at)
        first, *others = (it["sequencer"] for it in self.objects_of_events(5))
        self.assertEqual((first, others), (others[0], sorted(set(others))))

    def test_only_webhooks_that_an_administrator_has_listed_count(self):
        with self.assertRaisesRegex(ClientError, "ozonide.s3.webhooks"):
            self.ask_for("arn:aws:sqs:us-east-1:1:elsewhere", ["s3:ObjectCreated:*"])
        self.assertNotIn("QueueConfigurations", self.s3.get_bucket_notification_configuration(Bucket=self.bucket))


if __name__ == "__main__":
    unittest.main()
