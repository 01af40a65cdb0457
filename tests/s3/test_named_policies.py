"""Named policies and groups, through `ozone admin` and the IAM API."""

import json
from collections.abc import Callable

import pytest

from tests.harness import manual
from tests.s3.errors import assert_denied, assert_fails, error_of
from tests.s3.gateway import ACCESS_CONTROL, Bucket, Client, Credentials, S3Cluster, policy, unique
from tests.s3.principals import add_bucket, add_iam_administrator, add_role, add_user, allow, assume, deny, trusting

pytestmark = pytest.mark.s3_cluster(ACCESS_CONTROL)

BUILT_IN = "arn:aws:iam::aws:policy/"


@pytest.fixture
def iam(cluster: S3Cluster) -> Client:
    """An IAM client. Changes through it empty the gateway's cache, so they take effect at once."""
    return cluster.client_of(add_iam_administrator(cluster), "iam")


@pytest.fixture
def bucket(cluster: S3Cluster) -> Bucket:
    return add_bucket(cluster, add_user(cluster)[1], "a", "b")


def add_policy(iam: Client, *statements: object) -> str:
    return iam.create_policy(PolicyName=unique("policy"), PolicyDocument=policy(*statements))["Policy"]["Arn"]


def add_group(iam: Client, *users: str) -> str:
    iam.create_group(GroupName=(name := unique("group")))
    for user in users:
        iam.add_user_to_group(GroupName=name, UserName=user)
    return name


def readable(cluster: S3Cluster, credentials: Credentials, bucket: Bucket) -> str:
    return "".join(key for key in "ab" if not error_of(cluster.client_of(credentials).get_object, Bucket=bucket, Key=key))


def name_in(arn: str) -> str:
    return arn.rpartition("/")[2]


@pytest.mark.parametrize(
    ("name", "allowed"),
    [
        ("readonly", "get"),
        ("writeonly", "put"),
        ("readwrite", "get list put delete"),
        ("AmazonS3ReadOnlyAccess", "get list"),
        ("AmazonS3FullAccess", "get list put delete"),
    ],
)
def test_a_built_in_policy_allows_what_its_origin_does(cluster: S3Cluster, bucket: Bucket, user: str, name: str, allowed: str) -> None:
    cluster.ozone("admin", "named-policy", "attach", name, "--user", user)
    s3 = cluster.client(user)
    errors = {
        "get": error_of(s3.get_object, Bucket=bucket, Key="a"),
        "list": error_of(s3.list_objects_v2, Bucket=bucket),
        "put": error_of(s3.put_object, Bucket=bucket, Key="c"),
        "delete": error_of(s3.delete_object, Bucket=bucket, Key="b"),
    }
    assert errors == {call: None if call in allowed else "AccessDenied" for call in errors}
    for words in (["set", name, "-"], ["remove", name]):
        assert "built in" in cluster.attempt("admin", "named-policy", *words, given=policy(allow("s3:*"))).stderr


def test_one_policy_holds_for_all_that_it_is_attached_to(cluster: S3Cluster, iam: Client, bucket: Bucket, user: str, user_key: Credentials) -> None:
    (member, member_key), (role, role_arn) = add_user(cluster), add_role(cluster, trusting(user))
    group, arn = add_group(iam, member), add_policy(iam, allow("s3:GetObject", f"{bucket.arn}/a"))
    holders = [user_key, iam.create_access_key(UserName=user)["AccessKey"], member_key, assume(cluster, user_key, role_arn)]

    def reads() -> list[str]:
        return [readable(cluster, it, bucket) for it in holders]

    assert reads() == [""] * 4
    iam.attach_user_policy(UserName=user, PolicyArn=arn)
    iam.attach_group_policy(GroupName=group, PolicyArn=arn)
    iam.attach_role_policy(RoleName=role, PolicyArn=arn)
    assert reads() == ["a"] * 4
    for words, source in (([user], ""), ([member], f" of group {group}"), (["--role", role], "")):
        explained = cluster.ozone("admin", "policy", "check", *words, "s3:GetObject", f"{bucket}/a", "--explain")
        assert f"named policy {name_in(arn)}{source} allows it" in explained
    assert cluster.ozone("admin", "policy", "list", user) == f"named:{name_in(arn)}\n"
    assert f"{name_in(arn)}\tuser {user}, group {group}, role {role}\n" in cluster.ozone("admin", "named-policy", "list")

    iam.create_policy_version(PolicyArn=arn, PolicyDocument=policy(allow("s3:GetObject", f"{bucket.arn}/b")))
    assert reads() == ["a"] * 4
    iam.set_default_policy_version(PolicyArn=arn, VersionId="v2")
    assert reads() == ["b"] * 4

    iam.detach_user_policy(UserName=user, PolicyArn=arn)
    assert reads() == ["", "", "b", "b"]
    iam.remove_user_from_group(GroupName=group, UserName=member)
    iam.detach_role_policy(RoleName=role, PolicyArn=arn)
    assert reads() == [""] * 4


def test_an_attached_deny_outlasts_the_users_own_changes_of_keys(cluster: S3Cluster, iam: Client, bucket: Bucket, user: str) -> None:
    cluster.ozone("admin", "policy", "set", user, "reads", "-", given=policy(allow("s3:GetObject")))
    iam.attach_user_policy(UserName=user, PolicyArn=add_policy(iam, deny("s3:GetObject", f"{bucket.arn}/b")))
    cluster.ozone("s3", "revokesecret", "-y", HADOOP_USER_NAME=user)
    del cluster.secrets[user]
    assert readable(cluster, {"AccessKeyId": user, "SecretAccessKey": cluster.secret(user)}, bucket) == "a"


def test_an_inline_policy_cannot_hide_an_attached_one(cluster: S3Cluster, iam: Client, bucket: Bucket, user: str, user_key: Credentials) -> None:
    group, arn = add_group(iam, user), add_policy(iam, deny("s3:GetObject", f"{bucket.arn}/b"))
    iam.attach_group_policy(GroupName=group, PolicyArn=arn)
    for name in (name_in(arn), f"named:{name_in(arn)}", f"named:{name_in(arn)}/{group}"):
        iam.put_group_policy(GroupName=group, PolicyName=name, PolicyDocument=policy(allow("s3:GetObject")))
        iam.put_user_policy(UserName=user, PolicyName=name, PolicyDocument=policy(allow("s3:GetObject")))
    assert readable(cluster, user_key, bucket) == "a"


def test_what_is_in_use_is_not_deleted(cluster: S3Cluster, iam: Client) -> None:
    iam.create_user(UserName=(user := unique("user")))
    group, (role, _), arn = add_group(iam), add_role(cluster, trusting(user)), add_policy(iam, deny("s3:*"))
    for kind, name in (("user", user), ("group", group), ("role", role)):
        holder = {f"{kind.title()}Name": name}
        getattr(iam, f"attach_{kind}_policy")(**holder, PolicyArn=arn)
        assert_fails("DeleteConflict", iam.delete_policy, PolicyArn=arn)
        assert_fails("DeleteConflict", getattr(iam, f"delete_{kind}"), **holder)
        assert f"is attached to {kind} {name}" in cluster.attempt("admin", "named-policy", "remove", name_in(arn)).stderr
        cluster.ozone("admin", "named-policy", "detach", name_in(arn), f"--{kind}", name)
        assert_fails("NoSuchEntity", getattr(iam, f"detach_{kind}_policy"), **holder, PolicyArn=arn)
    iam.add_user_to_group(GroupName=group, UserName=user)
    assert_fails("DeleteConflict", iam.delete_group, GroupName=group)
    iam.delete_policy(PolicyArn=arn)
    assert_fails("NoSuchEntity", iam.attach_user_policy, UserName=user, PolicyArn=arn)


def test_a_name_that_comes_back_inherits_nothing(cluster: S3Cluster, iam: Client, user: str) -> None:
    (member, _), (role, _) = add_user(cluster), add_role(cluster, trusting("*"))
    group, arn = add_group(iam, member), add_policy(iam, allow("s3:*"))
    iam.put_group_policy(GroupName=group, PolicyName="inline", PolicyDocument=policy(allow("s3:*")))
    cluster.ozone("admin", "named-policy", "attach", name_in(arn), "--user", user, "--group", group, "--role", role)
    cluster.ozone("admin", "user", "disable", user)
    for words in (["user", "remove", user], ["group", "delete", group], ["role", "remove", role], ["user", "add", user], ["group", "create", group]):
        cluster.ozone("admin", *words)
    cluster.ozone("admin", "role", "add", role, "--trust", "-", given=trusting("*"))
    assert iam.get_policy(PolicyArn=arn)["Policy"]["AttachmentCount"] == 0
    assert f"\n{group}\t\t\n" in "\n" + cluster.ozone("admin", "group", "list")
    assert user in cluster.ozone("admin", "user", "list").splitlines()


def test_a_group_that_only_has_members_or_policies_is_one_of_iam(cluster: S3Cluster, iam: Client, user: str) -> None:
    of_members, of_policies = unique("group"), unique("group")
    cluster.ozone("admin", "group", "add", of_members, user)
    cluster.ozone("admin", "policy", "set", "--group", of_policies, "reads", "-", given=policy(allow("s3:GetObject")))
    pages = iam.get_paginator("list_groups").paginate(PaginationConfig={"PageSize": 1})
    assert {of_members, of_policies} <= {it["GroupName"] for page in pages for it in page["Groups"]}
    assert [it["UserName"] for it in iam.get_group(GroupName=of_members)["Users"]] == [user]
    assert [it["GroupName"] for it in iam.list_groups_for_user(UserName=user)["Groups"]] == [of_members]
    assert iam.list_group_policies(GroupName=of_policies)["PolicyNames"] == ["reads"]
    assert_fails("EntityAlreadyExists", iam.create_group, GroupName=of_members)
    # A mistyped name must not look like a grant or a revocation.
    assert_fails("NoSuchEntity", iam.add_user_to_group, GroupName="mistyped", UserName=user)
    assert "does not exist" in cluster.attempt("admin", "named-policy", "attach", "readonly", "--group", "mistyped").stderr
    cluster.ozone("admin", "group", "delete", of_members)
    assert_fails("NoSuchEntity", iam.get_group, GroupName=of_members)


def test_listings_span_the_pages_of_the_om(cluster: S3Cluster, iam: Client) -> None:
    path = f"/{unique('path')}/"
    names = [f"{unique('many')}-{number}" for number in range(120)]
    for name in names:
        iam.create_group(GroupName=name, Path=path)
        iam.create_policy(PolicyName=name, Path=path, PolicyDocument=policy(allow("s3:GetObject")))
    for call, field, key in (("list_groups", "Groups", "GroupName"), ("list_policies", "Policies", "PolicyName")):
        assert [it[key] for page in iam.get_paginator(call).paginate(PathPrefix=path) for it in page[field]] == sorted(names)
    assert len(iam.list_policies(Scope="AWS")["Policies"]) == 5


def test_versions_and_attachments_are_bounded(cluster: S3Cluster, iam: Client, user: str) -> None:
    arn, documents = add_policy(iam, allow("s3:GetObject")), [policy(allow("s3:GetObject", Sid=f"s{it}")) for it in range(5)]
    for document in documents[:4]:
        iam.create_policy_version(PolicyArn=arn, PolicyDocument=document)
    assert_fails("LimitExceeded", iam.create_policy_version, PolicyArn=arn, PolicyDocument=documents[4])
    assert_fails("DeleteConflict", iam.delete_policy_version, PolicyArn=arn, VersionId="v1")
    assert_fails("NoSuchEntity", iam.set_default_policy_version, PolicyArn=arn, VersionId="v6")
    # The command deletes an old version to make room. Setting the same document again adds no version.
    for _ in range(2):
        cluster.ozone("admin", "named-policy", "set", name_in(arn), "-", given=documents[4])
    assert [it["VersionId"] for it in iam.list_policy_versions(PolicyArn=arn)["Versions"]] == ["v6", "v5", "v4", "v3", "v1"]
    assert json.loads(cluster.ozone("admin", "named-policy", "show", name_in(arn))) == json.loads(documents[4])

    for _ in range(20):
        iam.attach_user_policy(UserName=user, PolicyArn=add_policy(iam, allow("s3:GetObject")))
    assert_fails("LimitExceeded", iam.attach_user_policy, UserName=user, PolicyArn=arn)
    assert_fails("MalformedPolicyDocument", add_policy, iam, allow("s3:GetObject", Sid="x" * 21_000))
    assert_fails("MalformedPolicyDocument", add_policy, iam, deny("s3:GetObjekt"))
    assert_fails("ValidationError", iam.create_policy, PolicyName="a/b", PolicyDocument=documents[0])


def test_a_deny_that_only_roles_can_meet_holds_only_for_roles(cluster: S3Cluster, iam: Client, user: str) -> None:
    for_roles = deny("s3:GetObject", Condition={"StringEquals": {"aws:ResourceTag/secret": "yes"}})
    arn, attached = add_policy(iam, for_roles), add_policy(iam, deny("s3:GetObject"))
    iam.attach_role_policy(RoleName=add_role(cluster, trusting(user))[0], PolicyArn=arn)
    assert_fails("ValidationError", iam.attach_user_policy, UserName=user, PolicyArn=arn)
    iam.attach_user_policy(UserName=user, PolicyArn=attached)
    assert_fails("ValidationError", iam.create_policy_version, PolicyArn=attached, PolicyDocument=policy(for_roles), SetAsDefault=True)


def test_only_those_who_are_allowed_manage_policies_and_groups(cluster: S3Cluster, iam: Client, user: str, user_key: Credentials) -> None:
    own, arn = cluster.client_of(user_key, "iam"), add_policy(iam, allow("s3:GetObject"))
    led, other = add_group(iam), add_group(iam)
    iam.put_user_policy(UserName=user, PolicyName="lead", PolicyDocument=policy(allow("iam:AddUserToGroup", f"arn:aws:iam:::group/{led}")))
    own.add_user_to_group(GroupName=led, UserName=user)
    assert_denied(own.add_user_to_group, GroupName=other, UserName=user)
    assert_denied(own.attach_user_policy, UserName=user, PolicyArn=f"{BUILT_IN}readwrite")
    assert_denied(own.attach_group_policy, GroupName=led, PolicyArn=arn)
    assert_denied(own.create_policy_version, PolicyArn=arn, PolicyDocument=policy(allow("s3:*")))
    assert_denied(add_policy, own, allow("s3:*"))
    for call in (own.list_policies, own.list_groups, lambda: own.get_policy(PolicyArn=arn), lambda: own.get_group(GroupName="absent")):
        assert_denied(call)
    assert "PERMISSION_DENIED" in cluster.attempt("admin", "named-policy", "attach", "readwrite", "--user", user, HADOOP_USER_NAME=user).stderr

    # Temporary credentials must not change permissions, because that would let them outlast their expiry.
    session = cluster.client_of(add_iam_administrator(cluster), "sts").get_session_token()["Credentials"]
    assert_denied(cluster.client_of(session, "iam").attach_user_policy, UserName=user, PolicyArn=arn)
    assert_denied(cluster.client_of(session, "iam").add_user_to_group, GroupName=other, UserName=user)


def test_the_commands_of_the_manual_work(cluster: S3Cluster) -> None:
    add_bucket(cluster, add_user(cluster)[1]).s3.create_bucket(Bucket="reports")
    (file := cluster.root / "policy.json").write_text(policy(allow("s3:PutObject", "arn:aws:s3:::reports/*")))
    for heading, block in (("Named policies", 0), ("Named policies", 1), ("When someone leaves", 0)):
        for _, *words in manual.commands("s3/iam.md", heading, block):
            cluster.ozone(*(file if word == file.name else word for word in words))


def test_a_policy_names_a_built_in_one_by_its_arn(cluster: S3Cluster, iam: Client, user: str, user_key: Credentials) -> None:
    text = policy(allow("iam:GetPolicy", f"{BUILT_IN}*"), deny("iam:GetPolicy", f"{BUILT_IN}readwrite"))
    iam.put_user_policy(UserName=user, PolicyName="reads", PolicyDocument=text)
    own = cluster.client_of(user_key, "iam")
    own.get_policy(PolicyArn=f"{BUILT_IN}readonly")
    assert_denied(own.get_policy, PolicyArn=f"{BUILT_IN}readwrite")


def test_a_deny_that_only_users_can_meet_reaches_no_role(cluster: S3Cluster, iam: Client, user: str) -> None:
    (role, _), denial = add_role(cluster, trusting(user)), deny("s3:GetObject", "arn:aws:s3:::home/${aws:username}/*")
    arn = add_policy(iam, denial)

    def assert_rejected(call: Callable[..., object], **parameters: object) -> None:
        with pytest.raises(iam.exceptions.ClientError, match="aws:username has no value for roles"):
            call(PolicyArn=arn, **parameters)

    iam.attach_user_policy(UserName=user, PolicyArn=arn)
    assert_rejected(iam.attach_role_policy, RoleName=role)
    iam.create_policy_version(PolicyArn=arn, PolicyDocument=policy(allow("s3:GetObject")), SetAsDefault=True)
    iam.attach_role_policy(RoleName=role, PolicyArn=arn)
    assert_rejected(iam.set_default_policy_version, VersionId="v1")
    assert_rejected(iam.create_policy_version, PolicyDocument=policy(denial), SetAsDefault=True)
