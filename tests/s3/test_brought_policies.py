"""The policies that teams bring from AWS and MinIO."""

import pytest

from tests.s3.errors import assert_denied, assert_fails
from tests.s3.gateway import ACCESS_CONTROL, HTTPS, Bucket, Client, Credentials, S3Cluster, policy, unique
from tests.s3.principals import add_bucket, add_role, add_user, allow, assume, deny, trusting

pytestmark = pytest.mark.s3_cluster(ACCESS_CONTROL | HTTPS)

ALL = "arn:aws:s3:::*"
# The statements of each policy, and whether it allows a write.
BROUGHT = {
    "AmazonS3ReadOnlyAccess": ([allow(["s3:Get*", "s3:List*", "s3:Describe*", "s3-object-lambda:Get*", "s3-object-lambda:List*"])], False),
    "AmazonS3FullAccess": ([allow(["s3:*", "s3-object-lambda:*"])], True),
    "readonly": ([allow(["s3:GetBucketLocation", "s3:GetObject"], ALL), deny("admin:CreateUser", ALL)], False),
    "consoleAdmin": ([{"Effect": "Allow", "Action": ["admin:*"]}, {"Effect": "Allow", "Action": ["kms:*"]}, allow("s3:*", ALL)], True),
    "listener": ([allow(["s3:GetObject", "s3:ListenBucketNotification", "s3:HeadBucket"], ALL)], False),
}


def set_policy(cluster: S3Cluster, user: str, *statements: object) -> str:
    """Sets the user's policy, and returns the command's warnings."""
    done = cluster.attempt("admin", "policy", "set", user, "brought", "-", given=policy(*statements))
    assert done.returncode == 0, done.stderr
    return done.stderr


@pytest.mark.parametrize("name", BROUGHT)
def test_a_built_in_policy_of_another_store_grants_its_access_to_s3_and_no_more(
    cluster: S3Cluster, user: str, user_key: Credentials, name: str
) -> None:
    (statements, writes), bucket, s3 = BROUGHT[name], add_bucket(cluster, add_user(cluster)[1], "a"), cluster.client_of(user_key)
    assert ("admin: actions grant nothing" in set_policy(cluster, user, *statements)) == (name == "consoleAdmin")
    s3.get_object(Bucket=bucket, Key="a")
    assert_fails(None if writes else "AccessDenied", s3.put_object, Bucket=bucket, Key="b")
    assert_denied(cluster.client_of(user_key, "iam").create_user, UserName=unique("user"))


def test_a_deny_of_an_administrative_action_of_minio_denies_its_counterpart_or_is_rejected(
    cluster: S3Cluster, user: str, user_key: Credentials
) -> None:
    iam = cluster.client_of(user_key, "iam")
    iam.create_access_key()
    set_policy(cluster, user, {"Effect": "Deny", "Action": "admin:CreateServiceAccount"})
    assert_denied(iam.create_access_key)
    for action in ("admin:ServerInfo", "s3-object-lambda:*", "s3:HeadBucket"):
        assert "invalid action" in cluster.attempt("admin", "policy", "set", user, "no", "-", given=policy(deny(action))).stderr


def test_the_account_in_the_arn_of_a_role_is_ignored(cluster: S3Cluster, user: str, user_key: Credentials) -> None:
    role, arn = add_role(cluster, trusting("arn:aws:iam:::root"))
    assert_denied(assume, cluster, user_key, arn)
    set_policy(cluster, user, allow("sts:AssumeRole", f"arn:aws:iam::123456789012:role/{role}"))
    assume(cluster, user_key, arn)
    set_policy(cluster, user, allow("sts:AssumeRole"), deny("sts:AssumeRole", f"arn:aws:iam::123456789012:role/{role}"))
    assert_denied(assume, cluster, user_key, arn)


def test_a_deny_of_old_tls_versions_passes_only_tls(cluster: S3Cluster, alice: Client, bucket: Bucket) -> None:
    def deny_below(version: float) -> None:
        bucket.put_policy(deny("s3:PutObject", f"{bucket.arn}/*", Principal="*", Condition={"NumericLessThan": {"s3:TlsVersion": version}}))

    deny_below(1.2)
    cluster.client(https=True).put_object(Bucket=bucket, Key="a")
    assert_denied(alice.put_object, Bucket=bucket, Key="a")
    assert_fails("MalformedPolicy", deny_below, 1.3)


def test_a_deny_of_only_the_objects_of_a_bucket_is_set_with_a_warning(cluster: S3Cluster, user: str) -> None:
    everything, pay = allow("s3:*", ALL), "arn:aws:s3:::pay"
    warning = set_policy(cluster, user, everything, deny("s3:*", f"{pay}/*"))
    assert "does not deny s3:PutBucketPolicy, s3:PutLifecycleConfiguration" in warning
    assert f"policy brought of user {user}: {pay}/* covers only the objects" in cluster.ozone("admin", "policy", "validate")
    assert "does not allow s3:ListBucket" in set_policy(cluster, user, allow("s3:*", f"{pay}/*"))
    for complete in (deny("s3:*", [pay, f"{pay}/*"]), deny("s3:*", f"{pay}/2027/*"), deny("s3:DeleteObject", f"{pay}/*")):
        assert set_policy(cluster, user, everything, complete) == ""


def test_a_stored_deny_that_cannot_apply_is_reported_and_blocks_no_other_change(cluster: S3Cluster, user: str) -> None:
    leaver = add_user(cluster)[0]
    denial = {"Effect": "Deny", "Principal": {"AWS": leaver}, "Action": "sts:AssumeRole"}
    role, _ = add_role(cluster, policy(denial))
    cluster.ozone("admin", "user", "remove", leaver)
    cluster.ozone("admin", "role", "update", role, "--trust", "-", given=policy(denial, denial | {"Effect": "Allow", "Principal": {"AWS": user}}))
    done = cluster.attempt("admin", "policy", "validate")
    cluster.ozone("admin", "role", "remove", role)
    assert done.returncode != 0
    assert f"Error: trust policy of role {role}: a Deny names the user {leaver}, who does not exist" in done.stdout
