"""Disabling a user, ending one person's sessions, and the last use of a key."""

import datetime
import json
import time
import urllib.error
import urllib.parse
import urllib.request

import pytest
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials as SigningCredentials

from tests.s3.errors import assert_denied, assert_fails, error_of
from tests.s3.gateway import ACCESS_CONTROL, AUDIT_LOG, ENCRYPTED_SECRETS, Credentials, S3Cluster, exported, policy, unique
from tests.s3.principals import (
    REVOCATION_TIMEOUT_SECONDS,
    add_bucket,
    add_iam_administrator,
    add_role,
    add_user,
    allow,
    assert_revoked,
    assume,
    trusting,
)
from tests.s3.provider import Provider

pytestmark = pytest.mark.s3_cluster(ACCESS_CONTROL | AUDIT_LOG | ENCRYPTED_SECRETS)


def status_of(request: str | urllib.request.Request) -> int:
    try:
        with urllib.request.urlopen(request) as response:
            return response.status
    except urllib.error.HTTPError as error:
        return error.code


def call(cluster: S3Cluster, credentials: Credentials, action: str, user: str) -> int:
    """Sends an IAM action on a user, for the actions that no SDK has. Returns the HTTP status."""
    body = urllib.parse.urlencode({"Action": action, "UserName": user})
    request = AWSRequest("POST", f"{cluster.endpoint}/", {"Content-Type": "application/x-www-form-urlencoded"}, body)
    SigV4Auth(SigningCredentials(credentials["AccessKeyId"], credentials["SecretAccessKey"]), "iam", "us-east-1").add_auth(request)
    return status_of(urllib.request.Request(request.url, body.encode(), dict(request.headers)))


def work(cluster: S3Cluster, *credentials: Credentials) -> list[bool]:
    """Whether each of the credentials works. It asks STS, which uses no cache."""
    return [not error_of(cluster.client_of(it, "sts").get_caller_identity) for it in credentials]


def keys_and_sessions(cluster: S3Cluster, user: str, first: Credentials) -> tuple[list[Credentials], list[Credentials]]:
    keys = [first, exported(cluster.ozone("admin", "access-key", "add", "-u", user, "-e"))]
    outer, outer_arn = add_role(cluster, trusting(user), allow("s3:*"))
    _, inner_arn = add_role(cluster, trusting(f"arn:aws:iam:::role/{outer}"), allow("s3:*"))
    sessions = [cluster.client_of(key, "sts").get_session_token()["Credentials"] for key in keys] + [assume(cluster, key, outer_arn) for key in keys]
    return keys, [*sessions, assume(cluster, sessions[-1], inner_arn)]


def test_disabling_a_user_stops_every_credential_until_they_are_enabled(cluster: S3Cluster, user: str, user_key: Credentials) -> None:
    bucket, (keys, sessions) = add_bucket(cluster, user_key, "a"), keys_and_sessions(cluster, user, user_key)
    signers = [cluster.client(user, signature_version=version) for version in ("s3", "s3v4")]
    links = [s3.generate_presigned_url("get_object", {"Bucket": bucket, "Key": "a"}) for s3 in signers]
    stopped = exported(cluster.ozone("admin", "access-key", "add", "-u", user, "-e"))
    cluster.ozone("admin", "access-key", "disable", "-u", user, stopped["AccessKeyId"])
    assert list(map(status_of, links)) == [200, 200]

    cluster.ozone("admin", "user", "disable", user)
    assert_revoked(cluster, *keys, *sessions)
    assert list(map(status_of, links)) == [403, 403]
    assert f"{user}\t\tdisabled\n" in cluster.ozone("admin", "user", "list")
    assert "the user is disabled" in cluster.attempt("admin", "policy", "check", user, "s3:GetObject", f"{bucket}/a", "--explain").stdout

    cluster.ozone("admin", "user", "enable", user)
    assert work(cluster, *keys, *sessions, stopped) == [True] * 7 + [False]
    assert list(map(status_of, links)) == [200, 200]


def test_a_disabled_user_gets_no_working_key(cluster: S3Cluster, user: str) -> None:
    cluster.ozone("admin", "user", "disable", user)
    for words in ("admin access-key add", "s3 setsecret -s a-new-secret", "s3 revokesecret -y", f"admin user enable {user}"):
        assert "PERMISSION_DENIED" in cluster.attempt(*words.split(), HADOOP_USER_NAME=user).stderr, words
    cluster.ozone("s3", "revokesecret", "-y", "-u", user)
    assert "is disabled" in cluster.attempt("s3", "getsecret", HADOOP_USER_NAME=user).stderr
    assert work(cluster, exported(cluster.ozone("admin", "user", "add", "--inherit", user, "-e"))) == [False]


def test_ending_the_sessions_of_a_user_leaves_their_keys_and_other_users(cluster: S3Cluster, user: str, user_key: Credentials) -> None:
    keys, sessions = keys_and_sessions(cluster, user, user_key)
    other, other_key = add_user(cluster)
    _, shared = add_role(cluster, trusting([user, other]))
    of_other = assume(cluster, other_key, shared)
    for _ in range(2):
        sessions += [assume(cluster, user_key, shared), cluster.client_of(user_key, "sts").get_session_token()["Credentials"]]
        assert all(work(cluster, *sessions[-2:]))
        cluster.ozone("admin", "user", "end-sessions", user)
        assert_revoked(cluster, *sessions)
    assert all(work(cluster, *keys, of_other))
    cluster.client(user, signature_version="s3").list_buckets()


@pytest.mark.parametrize(("claim", "is_verified"), [("sub", True), ("preferred_username", True), ("email", True), ("email", False)])
def test_the_sessions_of_one_person_with_single_sign_on_end(cluster: S3Cluster, claim: str, is_verified: bool) -> None:
    with Provider(cluster.root) as provider:
        federated = cluster.ozone("admin", "provider", "set", provider.issuer, "--audience", "storage").strip()
        staff = {"ForAnyValue:StringEquals": {f"{provider.name}:groups": "staff"}}
        trust = {"Effect": "Allow", "Principal": {"Federated": federated}, "Action": "sts:AssumeRoleWithWebIdentity", "Condition": staff}
        _, arn = add_role(cluster, policy(trust))
        _, further = add_role(cluster, trusting(arn))

        def log_in(name: str, age_seconds: int | None = 0) -> Credentials:
            issued = {} if age_seconds is None else {"iat": int(time.time()) - age_seconds}
            sts, token = cluster.client_of(None, "sts"), provider.token(**{"sub": f"id-of-{name}", claim: name}, **issued, email_verified=is_verified)
            return sts.assume_role_with_web_identity(RoleArn=arn, RoleSessionName="test", WebIdentityToken=token)["Credentials"]

        ann, bob = log_in("ann"), log_in("bob")
        chained = assume(cluster, ann, further)
        cluster.ozone("admin", "user", "end-sessions", "ann", "--provider", provider.issuer)
        assert_revoked(cluster, ann, chained)
        assert_fails("InvalidIdentityToken", log_in, "ann", 300)
        assert_fails("InvalidIdentityToken", log_in, "ann", None)
        assert all(work(cluster, bob, log_in("bob", 300), log_in("bob", None), log_in("ann")))
        provider.shutdown()
    assert "does not exist" in cluster.attempt("admin", "user", "end-sessions", "ann", "--provider", "https://mistyped.test").stderr


def test_iam_disables_users_and_ends_their_sessions(cluster: S3Cluster, user: str, user_key: Credentials) -> None:
    administrator, session = add_iam_administrator(cluster), cluster.client_of(user_key, "sts").get_session_token()["Credentials"]
    assert call(cluster, user_key, "DisableUser", administrator["AccessKeyId"]) == 403
    for action, expected in (("DisableUser", [False, False]), ("EnableUser", [True, True]), ("RevokeUserSessions", [True, False])):
        assert call(cluster, administrator, action, user) == 200
        assert work(cluster, user_key, session) == expected
    assert call(cluster, administrator, "DisableUser", administrator["AccessKeyId"]) == 400
    assert call(cluster, administrator, "DisableUser", unique("absent")) == 404


def test_the_last_use_of_a_key_is_recorded_once_for_many_requests(cluster: S3Cluster, user: str, user_key: Credentials) -> None:
    iam = cluster.client_of(add_iam_administrator(cluster), "iam")
    used, guessed = (iam.create_access_key(UserName=user)["AccessKey"] for _ in range(2))

    def last_use(key: Credentials) -> datetime.datetime | None:
        return iam.get_access_key_last_used(AccessKeyId=key["AccessKeyId"])["AccessKeyLastUsed"].get("LastUsedDate")

    assert [last_use(it) for it in (user_key, used, guessed)] == [None] * 3
    began = time.time()
    assert_fails("SignatureDoesNotMatch", cluster.client_of(guessed | {"SecretAccessKey": "a-wrong-secret"}).list_buckets)
    for key in (user_key, used):
        s3 = cluster.client_of(key)
        for _ in range(50):
            s3.list_buckets()
        while not (first := last_use(key)):
            assert time.time() < began + REVOCATION_TIMEOUT_SECONDS
            time.sleep(0.1)
        assert began - 2 <= first.timestamp() <= time.time() + 2
    assert last_use(guessed) is None
    listed = json.loads(cluster.ozone("admin", "access-key", "list", "-u", user, "--json"))
    assert [bool(it["lastUsed"]) for it in listed] == [True, True, False]
    lines = cluster.ozone("admin", "access-key", "list", "-u", user, "--last-used").splitlines()
    assert [it.split("\t")[-1] for it in lines[1:]] == [f"last used {listed[1]['lastUsed']}", "no use recorded"]

    def reports() -> int:
        lines = (line for path in cluster.root.glob("om-audit*") for line in path.read_text().splitlines())
        return sum("RECORD_ACCESS_KEY_USE" in line and used["AccessKeyId"] in line for line in lines)

    while not reports():
        assert time.time() < began + 2 * REVOCATION_TIMEOUT_SECONDS
        time.sleep(0.1)
    assert reports() == 1
    own = cluster.client_of(user_key, "iam")
    assert own.get_access_key_last_used(AccessKeyId=used["AccessKeyId"])["UserName"] == user
    assert_denied(own.get_access_key_last_used, AccessKeyId=add_iam_administrator(cluster)["AccessKeyId"])
