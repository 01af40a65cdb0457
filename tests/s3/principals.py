"""What the tests of users, access keys and roles share."""

import json
import os
import subprocess
import time
import unittest
import uuid

import boto3
from botocore import UNSIGNED
from botocore.config import Config
from botocore.exceptions import ClientError

# The manual promises 10 s.
REVOCATION_TIMEOUT_SECONDS = 20
ARN = "arn:aws:s3:::"


def unique(front):
    return f"{front}-{uuid.uuid4().hex[:8]}"


def policy(*statements):
    return json.dumps({"Version": "2012-10-17", "Statement": statements})


def allow(action, resource="*", **more):
    return {"Effect": "Allow", "Action": action, "Resource": resource} | more


def deny(action, resource="*", **more):
    return allow(action, resource, **more) | {"Effect": "Deny"}


def trusting(principal, **more):
    return policy({"Effect": "Allow", "Principal": {"AWS": principal}, "Action": "sts:AssumeRole"} | more)


def exported(lines):
    """The credentials in the `export` lines of a command."""
    return dict(zip(("AccessKeyId", "SecretAccessKey"), lines.split("'")[1::2], strict=True))


def error_of(call, *arguments, **named):
    """The error code; None if the call succeeds."""
    try:
        call(*arguments, **named)
    except ClientError as error:
        return error.response["Error"]["Code"]
    return None


class Case(unittest.TestCase):
    endpoint = os.environ["S3_ENDPOINT"]
    conf = os.environ["OZONE_CONF_DIR"]

    def command(self, *words, given="", **variables):
        environment = os.environ | {"OZONE_CONF_DIR": self.conf} | variables
        return subprocess.run([os.environ["OZONE"], *map(str, words)], input=given, env=environment, capture_output=True, text=True, check=False)

    def done(self, *words, **options):
        result = self.command(*words, **options)
        self.assertEqual(result.returncode, 0, f"{words}: {result.stderr}")
        return result.stdout

    def client(self, credentials, service="s3"):
        """Without credentials, it is anonymous."""
        keys = [(credentials or {}).get(name) for name in ("AccessKeyId", "SecretAccessKey", "SessionToken")]
        config = Config(retries={"total_max_attempts": 1}, signature_version=None if credentials else UNSIGNED)
        return boto3.client(service, "us-east-1", None, False, None, self.endpoint, *keys, config=config)

    def add_user(self, front="user"):
        name = unique(front)
        return name, exported(self.done("admin", "user", "add", name, "-e"))

    def add_role(self, trust, *statements):
        name = unique("role")
        arn = self.done("admin", "role", "add", name, "--trust", "-", given=trust).strip()
        if statements:
            self.done("admin", "policy", "set", "--role", name, "work", "-", given=policy(*statements))
        return name, arn

    def assume(self, credentials, arn, **more):
        return self.client(credentials, "sts").assume_role(RoleArn=arn, RoleSessionName="test", **more)["Credentials"]

    def add_bucket(self, owner, *keys):
        name, s3 = unique("bucket"), self.client(owner)
        s3.create_bucket(Bucket=name)
        for key in keys:
            s3.put_object(Bucket=name, Key=key, Body=key)
        return name

    def fails(self, code, call, *arguments, **named):
        self.assertEqual(error_of(call, *arguments, **named), code)

    def assert_revoked(self, *credentials):
        """IAM and STS reject them at once, and S3 when its cache ends."""
        deadline = time.monotonic() + REVOCATION_TIMEOUT_SECONDS
        for one in credentials:
            self.assertIn(error_of(self.client(one, "sts").get_caller_identity), ("InvalidAccessKeyId", "SignatureDoesNotMatch"))
        for s3 in map(self.client, credentials):
            while error_of(s3.list_buckets) not in ("InvalidAccessKeyId", "SignatureDoesNotMatch"):
                self.assertLess(time.monotonic(), deadline)
                time.sleep(0.2)
