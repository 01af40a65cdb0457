"""Several access keys of one user."""

import concurrent.futures
import json
import re
import threading
import time

import pytest

from tests.s3.errors import assert_denied, assert_fails, error_of
from tests.s3.gateway import ACCESS_CONTROL, ENCRYPTED_SECRETS, Bucket, Client, Credentials, S3Cluster, exported, policy, unique
from tests.s3.principals import add_bucket, add_role, add_user, allow, assert_revoked, assume, deny, trusting

pytestmark = pytest.mark.s3_cluster(ACCESS_CONTROL | ENCRYPTED_SECRETS)


@pytest.fixture
def bucket(cluster: S3Cluster, user_key: Credentials) -> Bucket:
    return add_bucket(cluster, user_key, "open/a", "closed/a")


@pytest.fixture
def iam(cluster: S3Cluster, user_key: Credentials) -> Client:
    return cluster.client_of(user_key, "iam")


def add_key(cluster, user, *options, given=""):
    return exported(cluster.ozone("admin", "access-key", "add", "-u", user, "-e", *options, given=given))


def test_a_second_key_is_the_same_user(cluster: S3Cluster, iam: Client, bucket: Bucket, user: str) -> None:
    second = iam.create_access_key()["AccessKey"]
    s3 = cluster.client_of(second)
    s3.put_object(Bucket=bucket, Key="new")
    assert s3.get_object_acl(Bucket=bucket, Key="new")["Owner"]["ID"] == user
    assert [it["Name"] for it in s3.list_buckets()["Buckets"]] == [bucket]
    assert cluster.client_of(second, "sts").get_caller_identity()["UserId"] == user
    listed = json.loads(cluster.ozone("admin", "access-key", "list", "-u", user, "--json"))
    assert [it["accessKey"] for it in listed] == [user, second["AccessKeyId"]]


def test_a_deny_of_the_user_holds_for_every_key(cluster: S3Cluster, bucket: Bucket, user: str) -> None:
    cluster.ozone("admin", "policy", "set", user, "no", "-", given=policy(deny("s3:GetObject")))
    assert_denied(cluster.client_of(add_key(cluster, user)).get_object, Bucket=bucket, Key="open/a")


def test_a_key_is_rotated_under_load_without_a_failed_request(cluster: S3Cluster, bucket: Bucket, user_key: Credentials) -> None:
    stop, current, used = threading.Event(), [cluster.client_of(user_key)], set()

    def work(name):
        while not stop.is_set():
            s3 = current[0]
            s3.put_object(Bucket=bucket, Key=name, Body=name)
            assert s3.get_object(Bucket=bucket, Key=name)["Body"].read().decode() == name
            used.add((name, s3))

    old, retired = user_key, []
    with concurrent.futures.ThreadPoolExecutor() as pool:
        workers = {name: pool.submit(work, name) for name in "abcd"}
        try:
            for _ in range(5):
                new = cluster.client_of(old, "iam").create_access_key()["AccessKey"]
                current[0], iam = cluster.client_of(new), cluster.client_of(new, "iam")
                while not all((name, current[0]) in used or worker.done() for name, worker in workers.items()):
                    time.sleep(0.01)
                iam.update_access_key(AccessKeyId=old["AccessKeyId"], Status="Inactive")
                iam.delete_access_key(AccessKeyId=old["AccessKeyId"])
                old, retired = new, [*retired, old]
        finally:
            stop.set()
        for worker in workers.values():
            worker.result()
    assert_revoked(cluster, *retired)


def test_a_limited_key_escapes_its_policy_by_no_other_credential(cluster: S3Cluster, bucket: Bucket, user: str, user_key: Credentials) -> None:
    limited = add_key(cluster, user, "--policy", "-", given=policy(allow("s3:GetObject", f"{bucket.arn}/open/*")))
    session = cluster.client_of(limited, "sts").get_session_token()["Credentials"]
    for s3 in map(cluster.client_of, (limited, session)):
        s3.get_object(Bucket=bucket, Key="open/a")
        assert_denied(s3.get_object, Bucket=bucket, Key="closed/a")
        assert_denied(s3.create_bucket, Bucket=unique("bucket"))
        assert_denied(s3.delete_bucket_policy, Bucket=bucket)
    assert_denied(assume, cluster, limited, add_role(cluster, trusting(user), allow("s3:*"))[1])
    for credentials in (limited, add_key(cluster, user, "--expires", "1d"), cluster.client_of(user_key, "sts").get_session_token()["Credentials"]):
        assert_denied(cluster.client_of(credentials, "iam").create_access_key)


def test_an_expiring_key_changes_nothing_through_iam(cluster: S3Cluster, user: str) -> None:
    cluster.ozone("admin", "policy", "set", user, "iam", "-", given=policy(allow("iam:*")))
    expiring, named = cluster.client_of(add_key(cluster, user, "--expires", "1d"), "iam"), {"UserName": user, "PolicyName": "iam"}
    expiring.get_user_policy(**named)
    assert_denied(expiring.put_user_policy, **named, PolicyDocument=policy(allow("s3:*")))
    assert_denied(expiring.delete_user_policy, **named)
    assert_denied(expiring.create_user, UserName=unique("user"))


def test_sessions_end_with_their_key(cluster: S3Cluster, bucket: Bucket, user: str) -> None:
    keys = [add_key(cluster, user), add_key(cluster, user), add_key(cluster, user, "--expires", "8s")]
    sessions = [cluster.client_of(key, "sts").get_session_token()["Credentials"] for key in keys]
    for credentials in keys + sessions:
        cluster.client_of(credentials).list_buckets()
    cluster.ozone("admin", "access-key", "disable", "-u", user, keys[0]["AccessKeyId"])
    cluster.ozone("admin", "access-key", "remove", "-u", user, keys[1]["AccessKeyId"])
    assert_revoked(cluster, *keys[:2], *sessions[:2])
    assert re.search("^denied", cluster.attempt("admin", "policy", "check", keys[0]["AccessKeyId"], "s3:ListBucket", bucket).stdout)
    assert [error_of(cluster.client_of(it[2]).list_buckets) for it in (keys, sessions)] == ["InvalidAccessKeyId", "ExpiredToken"]
    cluster.ozone("admin", "access-key", "enable", "-u", user, keys[0]["AccessKeyId"])
    cluster.client_of(keys[0]).list_buckets()


def test_a_removed_user_leaves_neither_keys_nor_policies_to_a_successor(cluster: S3Cluster, user: str) -> None:
    second = add_key(cluster, user)
    cluster.ozone("admin", "policy", "set", user, "all", "-", given=policy(allow("s3:*")))
    cluster.ozone("admin", "user", "remove", user)
    cluster.ozone("admin", "user", "add", user)
    assert_revoked(cluster, second)
    assert cluster.ozone("admin", "policy", "list", user) == ""


def test_renewing_the_first_key_keeps_the_others(cluster: S3Cluster, user: str) -> None:
    second = add_key(cluster, user)
    cluster.ozone("admin", "user", "renew", user)
    assert cluster.client_of(second, "sts").get_caller_identity()["UserId"] == user


def test_a_user_manages_no_other_users_keys(cluster: S3Cluster, iam: Client) -> None:
    other, credentials = add_user(cluster)
    key = cluster.client_of(credentials, "iam").create_access_key()["AccessKey"]["AccessKeyId"]
    assert_denied(iam.create_access_key, UserName=other)
    assert_denied(iam.list_access_keys, UserName=other)
    assert_denied(iam.delete_access_key, UserName=other, AccessKeyId=key)
    assert_fails("NoSuchEntity", iam.delete_access_key, AccessKeyId=key)
    assert_denied(iam.create_user, UserName=unique("user"))
    assert cluster.attempt("admin", "user", "add", key).returncode != 0


def test_a_policy_can_forbid_own_keys_through_every_interface(cluster: S3Cluster, iam: Client, user: str) -> None:
    without_tls = {"Bool": {"aws:SecureTransport": "false"}}
    cluster.ozone("admin", "policy", "set", user, "no", "-", given=policy(deny("iam:*AccessKey", Condition=without_tls)))
    assert_denied(iam.create_access_key)
    assert "denies iam:CreateAccessKey" in cluster.attempt("admin", "access-key", "add", HADOOP_USER_NAME=user).stderr
    for words in (("revokesecret", "-y"), ("setsecret", "--secret", "another-secret")):
        assert "denies iam:" in cluster.attempt("s3", *words, HADOOP_USER_NAME=user).stderr
