"""A plugin for the pytest that runs ceph/s3-tests, so that its tests can run side by side and one failure causes no other.

Each test gets its own bucket prefix, and only its body decides its outcome. A line with the name and the outcome of each test is appended to the
file in S3_OUTCOMES.
"""

import contextlib
import functools
import os
import uuid
from typing import Any

import pytest
import s3tests.functional as suite
from botocore.exceptions import BotoCoreError, ClientError

IS_ALONE = "PYTEST_XDIST_WORKER" not in os.environ
# Cleaning up may fail, because a test may leave a bucket that Object Lock or a policy keeps from being deleted.
BEST_EFFORT = contextlib.suppress(BotoCoreError, ClientError)


@functools.cache
def clients() -> list[Any]:
    return [suite.get_client(), suite.get_alt_client(), suite.get_tenant_client()]


def remove_bucket(client: Any, bucket: str) -> None:
    with BEST_EFFORT:
        for page in client.get_paginator("list_object_versions").paginate(Bucket=bucket):
            if versions := page.get("Versions", []) + page.get("DeleteMarkers", []):
                objects = [{"Key": version["Key"], "VersionId": version["VersionId"]} for version in versions]
                client.delete_objects(Bucket=bucket, Delete={"Objects": objects}, BypassGovernanceRetention=True)
        for upload in client.list_multipart_uploads(Bucket=bucket).get("Uploads", []):
            client.abort_multipart_upload(Bucket=bucket, Key=upload["Key"], UploadId=upload["UploadId"])
        client.delete_bucket(Bucket=bucket)


def begin_test() -> None:
    suite.prefix = f"test-{uuid.uuid4().hex[:24]}-"


def end_test() -> None:
    for client in clients():
        with BEST_EFFORT:
            for bucket in client.list_buckets()["Buckets"]:
                if suite.prefix in bucket["Name"]:
                    remove_bucket(client, bucket["Name"])
    if IS_ALONE:
        iam = suite.get_iam_client()
        for provider in iam.list_open_id_connect_providers()["OpenIDConnectProviderList"]:
            iam.delete_open_id_connect_provider(OpenIDConnectProviderArn=provider["Arn"])


suite.setup, suite.teardown, suite.nuke_bucket = begin_test, end_test, remove_bucket


def pytest_runtest_logreport(report: pytest.TestReport) -> None:
    # Only the process that starts the workers writes outcomes, because it gets all of their reports.
    if IS_ALONE and report.when != "teardown" and (report.when == "call" or not report.passed):
        with open(os.environ["S3_OUTCOMES"], "a") as outcomes:
            print(report.nodeid.removeprefix("s3tests/functional/"), report.outcome, sep="\t", file=outcomes)
