"""Roles that users and other roles assume."""

import base64
import json
import urllib.request

import pytest

from tests.s3.errors import assert_denied, assert_fails
from tests.s3.gateway import ACCESS_CONTROL, ENCRYPTED_SECRETS, Bucket, Credentials, S3Cluster, exported, policy, unique
from tests.s3.principals import add_bucket, add_role, add_user, allow, assert_revoked, assume, deny, trusting

pytestmark = pytest.mark.s3_cluster(ACCESS_CONTROL | ENCRYPTED_SECRETS)


@pytest.fixture
def bucket(cluster: S3Cluster, user_key: Credentials) -> Bucket:
    return add_bucket(cluster, user_key, "open/a", "closed/a")


def test_a_made_up_role_yields_the_callers_permissions_until_a_role_is_defined(cluster: S3Cluster) -> None:
    """This must be the first test on its cluster, because no role may have been defined yet."""
    user, key = add_user(cluster)
    bucket, made_up = add_bucket(cluster, key, "a"), "arn:xxx:xxx:xxx:xxxx:role/readonly"
    cluster.client_of(assume(cluster, key, made_up)).put_object(Bucket=bucket, Key="b")
    role, arn = add_role(cluster, trusting(user))
    assert_denied(assume, cluster, key, made_up)
    reads = policy(allow("s3:GetObject"))
    cluster.client_of(assume(cluster, key, made_up, Policy=reads)).get_object(Bucket=bucket, Key="a")
    cluster.ozone("admin", "role", "remove", role)
    assert_denied(assume, cluster, key, arn, Policy=reads)


@pytest.mark.parametrize("form", ["arn:minio:iam:::role/{}", "arn:aws-us-gov:iam::123456789012:role/{}", "arn:aws:iam:us-east-1::role/{}\n"])
def test_a_role_is_found_in_any_partition(cluster: S3Cluster, bucket: Bucket, user: str, user_key: Credentials, form: str) -> None:
    role, _ = add_role(cluster, trusting(user), allow("s3:GetObject"))
    s3 = cluster.client_of(assume(cluster, user_key, form.format(role), Policy=policy(allow("s3:*"))))
    s3.get_object(Bucket=bucket, Key="open/a")
    assert_denied(s3.put_object, Bucket=bucket, Key="open/b")


def test_a_malformed_arn_of_a_role_does_not_yield_the_callers_permissions(cluster: S3Cluster, user: str, user_key: Credentials) -> None:
    role, arn = add_role(cluster, trusting(user))
    sts = cluster.client(user, service="sts", parameter_validation=False)
    assert_denied(sts.assume_role, RoleArn="", RoleSessionName="test")
    for wrong in (role, f"{arn}/", f"{arn}/job", f'"{arn}"', arn.upper(), arn.replace("/", "%2F"), f"arn:aws:sts:::assumed-role/{role}/job"):
        assert_denied(sts.assume_role, RoleArn=wrong, RoleSessionName="test", Policy=policy(allow("s3:*")))


def test_a_header_outside_ascii_does_not_pass_a_deny(cluster: S3Cluster, bucket: Bucket, user: str, user_key: Credentials) -> None:
    no_crawlers = deny("s3:GetObject", Condition={"StringLike": {"aws:UserAgent": "crawler*"}})
    s3 = cluster.client_of(assume(cluster, user_key, add_role(cluster, trusting(user), allow("s3:GetObject"), no_crawlers)[1]))
    s3.get_object(Bucket=bucket, Key="open/a")
    s3.meta.events.register("before-send", lambda request, **_: request.headers.update({"User-Agent": "crawler é"}))
    assert_denied(s3.get_object, Bucket=bucket, Key="open/a")


def test_a_session_has_the_permissions_of_the_role_and_not_of_its_caller(
    cluster: S3Cluster, bucket: Bucket, user: str, user_key: Credentials
) -> None:
    s3 = cluster.client_of(assume(cluster, user_key, add_role(cluster, trusting(user), allow("s3:GetObject", f"{bucket.arn}/open/*"))[1]))
    s3.get_object(Bucket=bucket, Key="open/a")
    assert_denied(s3.get_object, Bucket=bucket, Key="closed/a")
    assert_denied(s3.put_object, Bucket=bucket, Key="open/b")
    assert_denied(s3.get_object, Bucket=bucket, Key="open/absent")
    assert_denied(s3.create_bucket, Bucket=unique("bucket"))
    assert_denied(s3.copy_object, Bucket=bucket, Key="open/b", CopySource=f"{bucket}/open/a")
    with urllib.request.urlopen(s3.generate_presigned_url("get_object", {"Bucket": bucket, "Key": "open/a"})) as response:
        assert response.read() == b"open/a"


def test_a_session_policy_only_narrows(cluster: S3Cluster, bucket: Bucket, user: str, user_key: Credentials) -> None:
    arn = add_role(cluster, trusting(user), allow("s3:GetObject"))[1]
    s3 = cluster.client_of(assume(cluster, user_key, arn, Policy=policy(allow("s3:*", f"{bucket.arn}/open/*"))))
    s3.get_object(Bucket=bucket, Key="open/a")
    assert_denied(s3.get_object, Bucket=bucket, Key="closed/a")
    assert_denied(s3.put_object, Bucket=bucket, Key="open/b")


def test_a_denial_is_the_same_for_a_key_that_exists_and_one_that_does_not(
    cluster: S3Cluster, bucket: Bucket, user: str, user_key: Credentials
) -> None:
    arn = add_role(cluster, trusting(user), allow("s3:GetObject"))[1]
    s3, messages = cluster.client_of(assume(cluster, user_key, arn, Policy=policy(allow("s3:*", f"{bucket.arn}/open/*")))), set()
    for key in ("closed/a", "closed/absent"):
        with pytest.raises(s3.exceptions.ClientError) as denied:
            s3.get_object(Bucket=bucket, Key=key)
        messages.add(str(denied.value).replace(key, "KEY"))
    assert len(messages) == 1, messages


def test_a_transitive_tag_passes_to_the_next_role_and_cannot_be_replaced(
    cluster: S3Cluster, bucket: Bucket, user: str, user_key: Credentials
) -> None:
    actions, tags = ["sts:AssumeRole", "sts:TagSession"], [{"Key": "kind", "Value": "closed"}]
    first = add_role(cluster, trusting(user, Action=actions), allow("s3:GetObject"))[1]
    second = add_role(cluster, trusting(first, Action=actions), allow("s3:GetObject", f"{bucket.arn}/${{aws:PrincipalTag/kind}}/*"))[1]
    plain, passing = (assume(cluster, user_key, first, Tags=tags, TransitiveTagKeys=keys) for keys in ([], ["kind"]))
    assert_denied(cluster.client_of(assume(cluster, plain, second)).get_object, Bucket=bucket, Key="closed/a")
    cluster.client_of(assume(cluster, passing, second)).get_object(Bucket=bucket, Key="closed/a")
    assert_fails("ValidationError", lambda: assume(cluster, passing, second, Tags=[{"Key": "Kind", "Value": "open"}]))


def test_a_deny_by_the_tag_of_an_object_stops_its_overwrite(cluster: S3Cluster, bucket: Bucket, user: str, user_key: Credentials) -> None:
    by_tag = deny("s3:PutObject", Condition={"StringEquals": {"s3:ResourceTag/dept": "hr"}})
    s3 = cluster.client_of(assume(cluster, user_key, add_role(cluster, trusting(user), allow("s3:*"), by_tag)[1]))
    s3.put_object(Bucket=bucket, Key="pay", Tagging="dept=hr")
    assert_denied(s3.put_object, Bucket=bucket, Key="pay")
    s3.put_object(Bucket=bucket, Key="open/a")


def test_sessions_that_share_a_role_do_not_reach_each_others_buckets_as_its_owner(cluster: S3Cluster, user: str, user_key: Credentials) -> None:
    own = "arn:aws:s3:::home-${aws:PrincipalTag/name}"
    trust = trusting(user, Action=["sts:AssumeRole", "sts:TagSession"])
    arn, names = add_role(cluster, trust, allow("s3:*", [own, f"{own}/*"]))[1], [unique("ann"), unique("bob")]
    ann, bob = (cluster.client_of(assume(cluster, user_key, arn, Tags=[{"Key": "name", "Value": name}])) for name in names)
    home = {"Bucket": f"home-{names[0]}"}
    ann.create_bucket(**home)
    ann.put_object(**home, Key="a")
    for call in (bob.get_object, bob.delete_object, bob.put_object, bob.get_object_acl):
        assert_denied(call, **home, Key="a")
    assert_denied(bob.delete_bucket_policy, **home)
    assert [[it["Name"] for it in s3.list_buckets()["Buckets"]] for s3 in (ann, bob)] == [[home["Bucket"]], []]


def test_only_a_trusted_principal_assumes_the_role(cluster: S3Cluster, user: str, user_key: Credentials) -> None:
    arn = add_role(cluster, trusting(user, Condition={"StringEquals": {"sts:ExternalId": "secret"}}))[1]
    assume(cluster, user_key, arn, ExternalId="secret")
    assert_denied(assume, cluster, user_key, arn)
    assert_denied(assume, cluster, user_key, arn, ExternalId="secret", Tags=[{"Key": "a", "Value": "b"}])
    assert_denied(assume, cluster, add_user(cluster)[1], arn, ExternalId="secret")
    cluster.ozone("admin", "policy", "set", user, "no", "-", given=policy(deny("sts:AssumeRole")))
    assert_denied(assume, cluster, user_key, arn, ExternalId="secret")


def test_a_bucket_policy_grants_and_denies_by_role(cluster: S3Cluster, bucket: Bucket, user: str, user_key: Credentials) -> None:
    arn = add_role(cluster, trusting(user), allow("s3:GetObject", f"{bucket.arn}/closed/*"))[1]
    named, owner = {"Principal": {"AWS": arn}}, cluster.client_of(user_key)
    statements = allow("s3:GetObject", f"{bucket.arn}/open/*", **named), deny("s3:GetObject", f"{bucket.arn}/closed/*", **named)
    owner.put_bucket_policy(Bucket=bucket, Policy=policy(*statements))
    s3 = cluster.client_of(assume(cluster, user_key, arn))
    s3.get_object(Bucket=bucket, Key="open/a")
    assert_denied(s3.get_object, Bucket=bucket, Key="closed/a")
    misspelled = deny("s3:GetObject", f"{bucket.arn}/*", Principal={"AWS": f"{arn}x"})
    assert_fails("MalformedPolicy", owner.put_bucket_policy, Bucket=bucket, Policy=policy(misspelled))


def test_a_session_ends_with_everything_that_it_depends_on(cluster: S3Cluster, user: str, user_key: Credentials) -> None:
    (renewed, _), (removed, _), (recreated, _), (_, kept) = roles = [add_role(cluster, trusting(user)) for _ in range(4)]
    second = exported(cluster.ozone("admin", "access-key", "add", "-u", user, "-e"))
    sessions = [*(assume(cluster, user_key, arn) for _, arn in roles[:3]), assume(cluster, second, kept)]
    sessions.append(assume(cluster, sessions[0], add_role(cluster, trusting(roles[0][1]))[1]))
    unaffected = assume(cluster, user_key, kept)
    for session in sessions:
        cluster.client_of(session).list_buckets()
    cluster.ozone("admin", "role", "renew", renewed)
    for role in (removed, recreated):
        cluster.ozone("admin", "role", "remove", role)
    cluster.ozone("admin", "role", "add", recreated, "--trust", "-", given=trusting(user))
    cluster.ozone("admin", "access-key", "remove", "-u", user, second["AccessKeyId"])
    assert_revoked(cluster, *sessions)
    cluster.client_of(unaffected).list_buckets()


def test_a_changed_session_token_is_rejected(cluster: S3Cluster, bucket: Bucket, user: str, user_key: Credentials) -> None:
    weak, strong = add_role(cluster, trusting(user)), add_role(cluster, trusting(user), allow("s3:*"))
    session = assume(cluster, user_key, weak[1])
    token = json.loads(base64.urlsafe_b64decode(session["SessionToken"] + "=="))
    token["role"]["name"] = strong[0]
    forged = session | {"SessionToken": base64.urlsafe_b64encode(json.dumps(token).encode()).decode().rstrip("=")}
    assert_fails("SignatureDoesNotMatch", cluster.client_of(forged).get_object, Bucket=bucket, Key="open/a")


def test_a_session_creates_nothing_that_outlives_it(cluster: S3Cluster, user: str, user_key: Credentials) -> None:
    role, arn = add_role(cluster, trusting(user), allow(["s3:*", "iam:*"]))
    iam = cluster.client_of(assume(cluster, user_key, arn), "iam")
    assert_denied(iam.create_access_key, UserName=user)
    assert_denied(iam.create_role, RoleName=unique("role"), AssumeRolePolicyDocument=trusting(user))
    assert_denied(cluster.client_of(user_key, "iam").delete_role, RoleName=role)
    assert cluster.attempt("admin", "user", "add", f"role~{role}").returncode != 0


def test_an_administrator_manages_roles_through_iam(cluster: S3Cluster, bucket: Bucket, user: str, user_key: Credentials) -> None:
    cluster.ozone("admin", "policy", "set", user, "iam", "-", given=policy(allow("iam:*")))
    iam, role = cluster.client_of(user_key, "iam"), {"RoleName": unique("role")}
    arn = iam.create_role(**role, AssumeRolePolicyDocument=trusting(user), MaxSessionDuration=7200)["Role"]["Arn"]
    assert_fails("EntityAlreadyExists", iam.create_role, **role, AssumeRolePolicyDocument=trusting(user))
    iam.put_role_policy(**role, PolicyName="reads", PolicyDocument=policy(allow("s3:GetObject")))
    assert iam.get_role_policy(**role, PolicyName="reads")["PolicyDocument"] == json.loads(policy(allow("s3:GetObject")))
    cluster.client_of(assume(cluster, user_key, arn, DurationSeconds=7200)).get_object(Bucket=bucket, Key="open/a")
    assert_fails("ValidationError", assume, cluster, user_key, arn, DurationSeconds=7201)
    assert_fails("DeleteConflict", iam.delete_role, **role)
    iam.delete_role_policy(**role, PolicyName="reads")
    iam.delete_role(**role)
    assert_fails("NoSuchEntity", iam.get_role, **role)
