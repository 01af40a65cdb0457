"""Event notifications to a webhook."""

import http.server
import json
import queue
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest
import urllib3
from botocore.exceptions import ClientError

from tests.harness.ports import HOST
from tests.s3.gateway import SHORT_PAGES, WEBHOOK, Bucket, Client, S3Cluster

pytestmark = pytest.mark.s3_cluster(SHORT_PAGES | WEBHOOK)

SECONDS_MAX = 20


class Webhook(http.server.ThreadingHTTPServer):
    def __init__(self, port: int) -> None:
        super().__init__((HOST, port), Handler)
        self.received: queue.Queue[tuple[str, Any]] = queue.Queue()
        # The statuses of the webhook's next responses.
        self.failures: list[int] = []


class Handler(http.server.BaseHTTPRequestHandler):
    server: Webhook

    def do_POST(self):
        # The event is recorded before the response is sent, because the response lets the next event come.
        self.server.received.put((self.path, json.loads(self.rfile.read(int(self.headers["Content-Length"])))))
        self.send_response_only(self.server.failures.pop() if self.server.failures else 200)
        self.send_header("Content-Length", "0")
        self.end_headers()


@pytest.fixture
def webhook(cluster: S3Cluster) -> Iterator[Webhook]:
    with Webhook(cluster.webhook_port) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield server
        server.shutdown()


def subscribe(bucket, events, arn="arn:minio:sqs::audit:webhook"):
    rule = {"QueueArn": arn, "Events": events, "Filter": {"Key": {"FilterRules": [{"Name": "prefix", "Value": "in/"}]}}}
    bucket.s3.put_bucket_notification_configuration(Bucket=bucket, NotificationConfiguration={"QueueConfigurations": [rule]})


def test_events_are_retried_in_order_until_the_webhook_accepts_them(s3: Client, bucket: Bucket, webhook: Webhook) -> None:
    webhook.failures.append(503)
    subscribe(bucket, ["s3:ObjectCreated:*", "s3:ObjectRemoved:*"])
    s3.put_object(Bucket=bucket, Key="out/a", Body=b"1")
    s3.put_object(Bucket=bucket, Key="in/a", Body=b"123")
    s3.copy_object(Bucket=bucket, Key="in/b", CopySource={"Bucket": bucket, "Key": "in/a"})
    s3.delete_objects(Bucket=bucket, Delete={"Objects": [{"Key": "in/a"}, {"Key": "out/a"}]})
    # The first event is sent twice, because the webhook rejects it once.
    messages = [webhook.received.get(timeout=SECONDS_MAX) for _ in range(4)]
    assert {path for path, _ in messages} == {"/told"}
    seen = [(message["EventName"], message["Key"].split("/", 1)[1]) for _, message in messages]
    put = ("s3:ObjectCreated:Put", "in/a")
    assert seen == [put, put, ("s3:ObjectCreated:Copy", "in/b"), ("s3:ObjectRemoved:Delete", "in/a")]
    record = messages[0][1]["Records"][0]["s3"]
    assert (record["bucket"]["name"], record["object"]["size"]) == (bucket, 3)
    assert webhook.received.empty()


def assert_event(webhook, name, **fields):
    record = webhook.received.get(timeout=SECONDS_MAX)[1]["Records"][0]
    assert (record["eventName"], {field: record["s3"]["object"].get(field) for field in fields}) == (name, fields)


def test_every_kind_of_upload_reports_its_kind_and_the_stored_size(s3: Client, bucket: Bucket, webhook: Webhook) -> None:
    subscribe(bucket, ["s3:ObjectCreated:*"])
    web, at = urllib3.PoolManager(), {"Bucket": bucket, "Key": "in/a"}
    form = s3.generate_presigned_post(**at)
    web.request("POST", form["url"], fields=form["fields"] | {"file": ("a", b"12345")})
    assert_event(webhook, "ObjectCreated:Post", size=5)
    web.request("PUT", s3.generate_presigned_url("put_object", at), body=iter([b"1", b"23"]), chunked=True)
    assert_event(webhook, "ObjectCreated:Put", size=3)
    for key in ("in/a", "in/b"):
        s3.copy_object(Bucket=bucket, Key=key, CopySource=at, MetadataDirective="REPLACE")
        assert_event(webhook, "ObjectCreated:Copy", size=3)
    at["UploadId"] = s3.create_multipart_upload(**at)["UploadId"]
    bodies = enumerate([bytes(5 << 20), b"1234", b"left out"], 1)
    parts = [{"PartNumber": n, "ETag": s3.upload_part(**at, PartNumber=n, Body=body)["ETag"]} for n, body in bodies]
    for _ in range(2):
        s3.complete_multipart_upload(**at, MultipartUpload={"Parts": parts[:2]})
        assert_event(webhook, "ObjectCreated:CompleteMultipartUpload", size=(5 << 20) + 4)


def test_deletion_events_distinguish_new_markers_from_deleted_versions(s3: Client, bucket: Bucket, webhook: Webhook) -> None:
    subscribe(bucket, ["s3:ObjectRemoved:*"])
    bucket.set_versioning()
    for quiet in (True, False):
        version = s3.put_object(Bucket=bucket, Key="in/a", Body=b"1")["VersionId"]
        s3.delete_objects(Bucket=bucket, Delete={"Objects": [{"Key": "in/a"}], "Quiet": quiet})
        marker = s3.list_object_versions(Bucket=bucket)["DeleteMarkers"][0]["VersionId"]
        assert_event(webhook, "ObjectRemoved:DeleteMarkerCreated", versionId=marker)
        s3.delete_object(Bucket=bucket, Key="in/a", VersionId=marker)
        assert_event(webhook, "ObjectRemoved:Delete", versionId=marker)
        s3.delete_objects(Bucket=bucket, Delete={"Objects": [{"Key": "in/a", "VersionId": version}], "Quiet": quiet})
        assert_event(webhook, "ObjectRemoved:Delete", versionId=version)


def test_changed_properties_are_reported_and_deletions_of_missing_keys_are_not(s3: Client, bucket: Bucket, webhook: Webhook) -> None:
    subscribe(bucket, ["s3:ObjectRemoved:*", "s3:ObjectTagging:*", "s3:ObjectAcl:Put"])
    at = {"Bucket": bucket, "Key": "in/a"}
    s3.delete_object(**at)
    s3.put_object(**at, Body=b"1")
    s3.put_object_tagging(**at, Tagging={"TagSet": [{"Key": "a", "Value": "b"}]})
    s3.delete_object_tagging(**at)
    s3.put_object_acl(**at, ACL="private")
    s3.delete_object(**at)
    for name in ("ObjectTagging:Put", "ObjectTagging:Delete", "ObjectAcl:Put", "ObjectRemoved:Delete"):
        assert_event(webhook, name)


def objects_of_events(webhook, count):
    return [webhook.received.get(timeout=SECONDS_MAX)[1]["Records"][0]["s3"]["object"] for _ in range(count)]


def test_the_highest_sequencer_of_concurrent_changes_is_that_of_the_stored_object(s3: Client, bucket: Bucket, webhook: Webhook) -> None:
    subscribe(bucket, ["s3:ObjectCreated:*", "s3:ObjectRemoved:*"])
    bucket.set_versioning()
    s3.put_object(Bucket=bucket, Key="source", Body=b"1")
    changes = [
        *[lambda key: s3.put_object(Bucket=bucket, Key=key, Body=b"small")] * 4,
        lambda key: s3.put_object(Bucket=bucket, Key=key, Body=bytes(100_000)),
        lambda key: s3.copy_object(Bucket=bucket, Key=key, CopySource=f"{bucket}/source"),
        lambda key: s3.delete_object(Bucket=bucket, Key=key),
        lambda key: s3.delete_objects(Bucket=bucket, Delete={"Objects": [{"Key": key}]}),
    ]
    with ThreadPoolExecutor(len(changes)) as pool:
        for key in (f"in/{number:02}" for number in range(30)):
            for done in [pool.submit(change, key) for change in changes]:
                done.result()
            events = sorted(objects_of_events(webhook, len(changes)), key=lambda it: it["sequencer"], reverse=True)
            pages = s3.get_paginator("list_object_versions").paginate(Bucket=bucket, Prefix=key, PaginationConfig={"PageSize": 1})
            stored = [it["VersionId"] for page in pages for it in page.get("Versions", []) + page.get("DeleteMarkers", [])]
            assert [it["versionId"] for it in events] == stored


def test_a_repeated_completion_keeps_its_sequencer_and_later_changes_follow_it(s3: Client, bucket: Bucket, webhook: Webhook) -> None:
    subscribe(bucket, ["s3:ObjectCreated:*", "s3:ObjectRemoved:*"])
    at = {"Bucket": bucket, "Key": "in/a"}
    upload = at | {"UploadId": s3.create_multipart_upload(**at)["UploadId"]}
    parts = [{"PartNumber": 1, "ETag": s3.upload_part(**upload, PartNumber=1, Body=b"1")["ETag"]}]
    for _ in range(2):
        s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts})
    for _ in range(2):
        s3.copy_object(**at, CopySource=at, MetadataDirective="REPLACE")
    s3.delete_object(**at)
    first, *others = (it["sequencer"] for it in objects_of_events(webhook, 5))
    assert (first, others) == (others[0], sorted(set(others)))


def test_a_webhook_that_is_not_configured_is_rejected(s3: Client, bucket: Bucket) -> None:
    with pytest.raises(ClientError, match="ozonide.s3.webhooks"):
        subscribe(bucket, ["s3:ObjectCreated:*"], "arn:aws:sqs:us-east-1:1:elsewhere")
    assert "QueueConfigurations" not in s3.get_bucket_notification_configuration(Bucket=bucket)
