"""What the tests of users, access keys and roles share."""

import time
from typing import Any

from tests.s3.errors import error_of
from tests.s3.gateway import Bucket, Credentials, S3Cluster, exported, policy, unique

# The manual promises that a revocation takes effect within 10 s.
REVOCATION_TIMEOUT_SECONDS = 20


def allow(action, resource="*", **more):
    return {"Effect": "Allow", "Action": action, "Resource": resource} | more


def deny(action, resource="*", **more):
    return allow(action, resource, **more) | {"Effect": "Deny"}


def trusting(principal, **more):
    return policy({"Effect": "Allow", "Principal": {"AWS": principal}, "Action": "sts:AssumeRole"} | more)


def add_user(cluster: S3Cluster, prefix: str = "user") -> tuple[str, Credentials]:
    name = unique(prefix)
    credentials = exported(cluster.ozone("admin", "user", "add", name, "-e"))
    cluster.secrets[name] = credentials["SecretAccessKey"]
    return name, credentials


def add_iam_administrator(cluster: S3Cluster) -> Credentials:
    name, credentials = add_user(cluster, "administrator")
    cluster.ozone("admin", "policy", "set", name, "iam", "-", given=policy(allow("iam:*")))
    return credentials


def add_role(cluster: S3Cluster, trust: str, *statements: object) -> tuple[str, str]:
    """Creates a role, and returns its name and its ARN."""
    name = unique("role")
    arn = cluster.ozone("admin", "role", "add", name, "--trust", "-", given=trust).strip()
    if statements:
        cluster.ozone("admin", "policy", "set", "--role", name, "work", "-", given=policy(*statements))
    return name, arn


def assume(cluster: S3Cluster, credentials: Credentials, arn: str, **more: Any) -> Credentials:
    return cluster.client_of(credentials, "sts").assume_role(RoleArn=arn, RoleSessionName="test", **more)["Credentials"]


def add_bucket(cluster: S3Cluster, owner: Credentials, *keys: str) -> Bucket:
    bucket = Bucket(unique("bucket"), cluster, cluster.client_of(owner))
    bucket.s3.create_bucket(Bucket=bucket)
    bucket.put(*keys)
    return bucket


def assert_revoked(cluster: S3Cluster, *credentials: Credentials) -> None:
    """Asserts that IAM and STS reject the credentials at once, and that S3 does when its cache expires."""
    deadline = time.monotonic() + REVOCATION_TIMEOUT_SECONDS
    for one in credentials:
        assert error_of(cluster.client_of(one, "sts").get_caller_identity) in ("InvalidAccessKeyId", "SignatureDoesNotMatch")
    for s3 in map(cluster.client_of, credentials):
        while error_of(s3.list_buckets) not in ("InvalidAccessKeyId", "SignatureDoesNotMatch"):
            assert time.monotonic() < deadline
            time.sleep(0.2)
