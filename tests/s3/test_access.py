"""Access control: signatures, ACLs, bucket policies, user policies and the audit log."""

import json
import tempfile
import time
import urllib.error
import urllib.request

import pytest
import urllib3
from botocore import UNSIGNED
from botocore.exceptions import ClientError

from tests.s3.errors import assert_denied, assert_fails
from tests.s3.gateway import ACCESS_CONTROL, AUDIT_LOG, HTTPS, Bucket, Client, S3Cluster, unique
from tests.s3.principals import add_user, allow, deny
from tests.s3.raw_requests import signed

ADMIN = "carol"

pytestmark = pytest.mark.s3_cluster(ACCESS_CONTROL | AUDIT_LOG | HTTPS | {"ozone.administrators": ADMIN})


@pytest.fixture
def bucket(bucket: Bucket, bob: Client) -> Bucket:
    """A bucket with one object. It depends on `bob`, because a policy can name him only if he exists."""
    bucket.s3.put_object(Bucket=bucket, Key="team/a", Body=b"1", Tagging="kind=open")
    return bucket


def test_another_spelling_of_a_path_does_not_bypass_a_policy(cluster: S3Cluster, bucket: Bucket) -> None:
    tree, link = f"{bucket}-tree", f"{bucket}-link"
    cluster.ozone("sh", "bucket", "create", "-l", "FILE_SYSTEM_OPTIMIZED", f"/s3v/{tree}")
    cluster.ozone("sh", "bucket", "link", f"/s3v/{tree}", f"/s3v/{link}")
    for key in ("team/a", "team/b", "other"):
        cluster.ozone("sh", "key", "put", f"/s3v/{tree}/{key}", __file__)
    effects = (("Allow", "*"), ("Deny", "b"))
    rules = [{"Effect": effect, "Action": "s3:GetObject", "Resource": f"arn:aws:s3:::*/team/{name}"} for effect, name in effects]
    policy = cluster.root / "team.json"
    policy.write_text(json.dumps({"Statement": rules}))
    reader = cluster.client(bucket)
    cluster.ozone("admin", "policy", "set", bucket, "team", str(policy))
    for name in (tree, link):
        reader.get_object(Bucket=name, Key="team/a")["Body"].read()
        for key in ("team/../other", "team//b", "team/./b", "team/b/"):
            assert_denied(reader.get_object, Bucket=name, Key=key)


def test_the_permission_to_delete_objects_deletes_no_version(bob: Client, bucket: Bucket) -> None:
    bucket.set_versioning()
    bucket.put_policy({"Effect": "Allow", "Principal": "*", "Action": "s3:DeleteObject", "Resource": f"{bucket.arn}/*"})
    version = {"Key": "team/a", "VersionId": "null"}
    bob.delete_objects(Bucket=bucket, Delete={"Objects": [{"Key": "team/a"}]})
    assert_denied(bob.delete_object, Bucket=bucket, **version)
    assert bob.delete_objects(Bucket=bucket, Delete={"Objects": [version]})["Errors"][0]["Code"] == "AccessDenied"


def test_a_policy_can_require_conditions_and_an_etag_needs_read_permission(alice: Client, bob: Client, bucket: Bucket) -> None:
    name = {"Bucket": bucket, "Key": "team/a"}
    rule = {"Effect": "Allow", "Principal": "*", "Resource": f"{bucket.arn}/*"}
    deletes = rule | {"Action": "s3:DeleteObject", "Condition": {"Null": {"s3:if-match": "false"}}}
    creates = rule | {"Action": "s3:PutObject", "Condition": {"Null": {"s3:if-none-match": "false"}}}
    bucket.put_policy(deletes, creates)
    etag = alice.head_object(**name)["ETag"]
    assert_denied(bob.delete_object, **name)
    assert bob.delete_objects(Bucket=bucket, Delete={"Objects": [{"Key": "team/a"}]})["Errors"][0]["Code"] == "AccessDenied"
    assert_denied(bob.delete_object, **name, IfMatch=etag)
    bob.delete_object(**name, IfMatch="*")
    assert_denied(bob.put_object, **name, Body=b"1")
    bob.put_object(**name, Body=b"1", IfNoneMatch="*")
    bucket.put_policy(deletes, rule | {"Action": "s3:GetObject"})
    done = bob.delete_objects(Bucket=bucket, Delete={"Objects": [{"Key": "team/a", "ETag": etag}]})
    assert [it["Key"] for it in done["Deleted"]] == ["team/a"]


def test_a_policy_can_require_https(cluster: S3Cluster, alice: Client, bucket: Bucket) -> None:
    bucket.put_policy(deny("s3:GetObject", f"{bucket.arn}/*", Principal="*", Condition={"Bool": {"aws:SecureTransport": "false"}}))
    assert_denied(alice.get_object, Bucket=bucket, Key="team/a")
    found = cluster.client("alice", https=True).get_object(Bucket=bucket, Key="team/a")
    assert found["Body"].read() == b"1"


def test_a_wrong_signature_or_access_key_is_rejected(cluster: S3Cluster, bucket: Bucket) -> None:
    assert_fails("SignatureDoesNotMatch", cluster.client("alice", "another-secret").list_buckets)
    assert_fails("InvalidAccessKeyId", cluster.client("nobody", "any-secret").list_buckets)
    for version in ("s3v4", "s3"):
        url = cluster.client(signature_version=version).generate_presigned_url("get_object", Params={"Bucket": bucket, "Key": "team/a"})
        assert urllib.request.urlopen(url).read() == b"1"
        with pytest.raises(urllib.error.HTTPError) as caught:
            urllib.request.urlopen(url.replace("team/a", "team/b"))
        assert caught.value.code == 403


def test_each_request_is_in_the_audit_log(cluster: S3Cluster, bob: Client, bucket: Bucket) -> None:
    assert_denied(bob.get_object, Bucket=bucket, Key="team/a")
    assert_fails("SignatureDoesNotMatch", cluster.client("bob", "another-secret").get_object, Bucket=bucket, Key="team/a")
    lines, end = [], time.monotonic() + 10
    while len(lines) < 4 and time.monotonic() < end:
        time.sleep(0.1)
        (log,) = cluster.root.glob("s3g-audit-*.log")
        lines = [line.split(" | ", 2)[2] for line in log.read_text().splitlines() if bucket in line]
    made, put, got, forged = lines
    assert "user=alice | ip=127.0.0.1 | op=CREATE_KEY" in put
    assert "ret=SUCCESS" in made + put
    assert f'user=bob | ip=127.0.0.1 | op=GET_KEY {{"bucket":"[{bucket}]","path":"[team/a]"' in got
    assert "ret=FAILURE | AccessDenied" in got
    assert "user=bob | ip=127.0.0.1 | op=AUTHENTICATE" in forged
    assert "ret=FAILURE | SignatureDoesNotMatch" in forged


def test_a_body_that_differs_from_its_signed_hash_creates_no_object(cluster: S3Cluster, alice: Client, bucket: Bucket) -> None:
    assert signed(cluster, "PUT", f"/{bucket}/forged", b"forged", payload="0" * 64).status == 400
    assert_fails("NoSuchKey", alice.get_object, Bucket=bucket, Key="forged")


def test_users_have_policies_of_their_own(cluster: S3Cluster, bob: Client, bucket: Bucket) -> None:
    root = cluster.client(ADMIN, service="iam")
    reads = allow(["s3:ListBucket", "s3:GetObject"], [bucket.arn, f"{bucket.arn}/*"])
    sts = cluster.client("bob", service="sts")
    assert sts.get_caller_identity()["UserId"] == "bob"
    of_bob, b = {"UserName": "bob", "PolicyName": "reads"}, {"Bucket": bucket}
    assert_denied(bob.list_objects_v2, **b)
    root.put_user_policy(**of_bob, PolicyDocument=json.dumps({"Version": "2012-10-17", "Statement": reads}))
    assert root.get_user_policy(**of_bob)["PolicyDocument"]["Statement"] == reads
    assert root.list_user_policies(UserName="bob")["PolicyNames"] == ["reads"]
    assert bob.get_object(**b, Key="team/a")["Body"].read() == b"1"
    assert_denied(bob.delete_object, **b, Key="team/a")
    # A user who is denied something is denied it in his own buckets, too.
    denies = {"Effect": "Deny", "Action": "s3:ListBucket", "Resource": "*"}
    root.put_user_policy(**of_bob, PolicyDocument=json.dumps({"Statement": [reads, denies]}))
    mine = unique("bucket")
    bob.create_bucket(Bucket=mine)
    for name in (bucket, mine):
        assert_denied(bob.list_objects_v2, Bucket=name)
    root.delete_user_policy(**of_bob)
    assert bob.list_objects_v2(Bucket=mine)["KeyCount"] == 0
    assert_denied(bob.get_object, **b, Key="team/a")
    assert_fails("NoSuchEntity", root.get_user_policy, **of_bob)
    assert_fails("NoSuchEntity", root.list_user_policies, UserName="nobody")
    assert_fails("MalformedPolicyDocument", root.put_user_policy, **of_bob, PolicyDocument=json.dumps({"Statement": {**reads, "Principal": "*"}}))
    by_bob = cluster.client("bob", service="iam")
    assert_denied(by_bob.put_user_policy, **of_bob, PolicyDocument=json.dumps({"Statement": reads}))


def test_a_temporary_key_can_do_no_more_than_it_was_given(cluster: S3Cluster, bucket: Bucket) -> None:
    sts = cluster.client(service="sts")
    policy = json.dumps({"Statement": {"Effect": "Allow", "Action": "s3:GetObject", "Resource": f"{bucket.arn}/team/*"}})
    role = {"RoleArn": "arn:aws:iam::alice:role/any", "RoleSessionName": "test"}
    reader = sts.assume_role(**role, Policy=policy)["Credentials"]
    s3 = cluster.client_of(reader)
    assert s3.get_object(Bucket=bucket, Key="team/a")["Body"].read() == b"1"
    url = s3.generate_presigned_url("get_object", Params={"Bucket": bucket, "Key": "team/a"})
    assert urllib.request.urlopen(url).read() == b"1"
    assert_denied(s3.put_object, Bucket=bucket, Key="team/a")
    assert_denied(s3.list_buckets)
    assert_denied(cluster.client_of(reader, "sts").assume_role, **role)
    everything = sts.get_session_token()["Credentials"]
    cluster.client_of(everything).put_object(Bucket=bucket, Key="b")
    assert_fails("InvalidToken", cluster.client_of(everything | {"AccessKeyId": "bob"}).list_buckets)
    assert_fails("SignatureDoesNotMatch", cluster.client_of(everything | {"SessionToken": reader["SessionToken"]}).list_buckets)


def test_a_bucket_is_private_until_its_owner_shares_it(alice: Client, bob: Client, bucket: Bucket) -> None:
    for call in (bob.list_objects_v2, bob.get_bucket_acl, bob.delete_bucket, bob.get_bucket_policy):
        assert_denied(call, Bucket=bucket)
    for call, key in ((bob.get_object, "team/a"), (bob.put_object, "b"), (bob.delete_object, "team/a")):
        assert_denied(call, Bucket=bucket, Key=key)
    assert bucket not in [found["Name"] for found in bob.list_buckets()["Buckets"]]
    alice.put_bucket_acl(Bucket=bucket, GrantRead="id=bob", GrantWrite="id=bob", GrantFullControl="id=alice")
    bob.put_object(Bucket=bucket, Key="of-bob", Body=b"2")
    assert len(bob.list_objects_v2(Bucket=bucket)["Contents"]) == 2
    assert alice.get_object_acl(Bucket=bucket, Key="of-bob")["Owner"]["ID"] == "bob"
    assert_denied(bob.get_object, Bucket=bucket, Key="team/a")
    assert_fails("InvalidArgument", alice.put_bucket_acl, Bucket=bucket, GrantRead="id=nobody")


def test_an_administrator_gives_keys_and_policies_by_command(cluster: S3Cluster, bucket: Bucket) -> None:
    user, _ = add_user(cluster, "dora")
    get = {"Bucket": bucket, "Key": "team/a"}
    assert_denied(cluster.client(user).get_object, **get)
    with tempfile.NamedTemporaryFile("w", suffix=".json", encoding="utf-8-sig") as policy:
        json.dump({"Statement": {"Effect": "Allow", "Action": "s3:GetObject", "Resource": "*"}}, policy)
        policy.flush()
        cluster.ozone("admin", "policy", "set", user, "reads", policy.name)
    assert f"{user}\treads" in cluster.ozone("admin", "user", "list").splitlines()
    assert json.loads(cluster.ozone("admin", "policy", "show", user, "reads"))["Statement"]["Resource"] == "*"
    # The request is retried, because gateways cache a user's policies for 10 seconds.
    end = time.monotonic() + 15
    while True:
        try:
            assert cluster.client(user).get_object(**get)["Body"].read() == b"1"
            break
        except ClientError:
            assert time.monotonic() < end
            time.sleep(0.5)
    cluster.ozone("admin", "user", "remove", user)
    assert user not in cluster.ozone("admin", "user", "list")


def test_a_policy_allows_some_and_denies_others(cluster: S3Cluster, alice: Client, bob: Client, bucket: Bucket) -> None:
    b, named = {"Bucket": bucket}, {"AWS": "arn:aws:iam::1:user/bob"}
    lists = allow("s3:ListBucket", bucket.arn, Principal=named, Condition={"StringLike": {"s3:prefix": "team/*"}})
    bucket.put_policy(allow("s3:GetObject", f"{bucket.arn}/team/*", Principal=named), lists)
    assert bob.get_object(**b, Key="team/a")["Body"].read() == b"1"
    assert len(bob.list_objects_v2(**b, Prefix="team/")["Contents"]) == 1
    assert_denied(bob.list_objects_v2, **b)
    assert_denied(cluster.client("carol").get_object, **b, Key="team/a")
    reads = allow("s3:GetObject", f"{bucket.arn}/*", Principal="*", Condition={"StringEquals": {"s3:ExistingObjectTag/kind": "open"}})
    bucket.put_policy(deny("s3:DeleteObject", f"{bucket.arn}/*", Principal="*"), reads)
    assert_denied(alice.delete_object, **b, Key="team/a")
    alice.put_object(**b, Key="closed", Body=b"3")
    assert bob.get_object(**b, Key="team/a")["Body"].read() == b"1"
    assert_denied(bob.get_object, **b, Key="closed")
    alice.delete_bucket_policy(**b)
    alice.delete_object(**b, Key="team/a")


def test_a_copy_needs_the_right_to_read_its_source(alice: Client, bob: Client, bucket: Bucket) -> None:
    source = {"Bucket": bucket, "Key": "team/a"}
    mine = f"{bucket}-bob"
    bob.create_bucket(Bucket=mine)
    assert_denied(bob.copy_object, Bucket=mine, Key="a", CopySource=source)
    alice.put_object_acl(**source, ACL="authenticated-read")
    bob.copy_object(Bucket=mine, Key="a", CopySource=source)
    assert bob.get_object(Bucket=mine, Key="a")["Body"].read() == b"1"


def test_a_deny_matches_address_signature_type_and_any_letter_case(alice: Client, bucket: Bucket) -> None:
    get = {"Bucket": bucket, "Key": "team/a"}
    rule = deny("S3:getobject", f"{bucket.arn}/*", Principal="*")
    for operator, name, ours, other in [
        ("IpAddress", "aws:SourceIp", "127.0.0.0/8", "192.0.2.0/24"),
        ("StringEquals", "s3:authType", "REST-HEADER", "REST-QUERY-STRING"),
        ("StringEquals", "s3:signatureversion", "AWS4-HMAC-SHA256", "AWS"),
        ("StringEquals", "aws:PrincipalType", "User", "Anonymous"),
    ]:
        bucket.put_policy(rule | {"Condition": {operator: {name: ours}}})
        assert_denied(alice.get_object, **get)
        bucket.put_policy(rule | {"Condition": {operator: {name: other}}})
        alice.get_object(**get)
    bucket.put_policy(rule | {"Action": "s3:GetObjectVersionTagging"})
    assert_denied(alice.get_object_tagging, **get, VersionId="null")


def test_a_form_acts_only_as_its_signer(cluster: S3Cluster, bucket: Bucket) -> None:
    signer = cluster.client("bob", signature_version="s3")
    form = signer.generate_presigned_post(bucket, "by-form", Conditions=[["starts-with", "$x-amz-credential", ""]])
    mixed = form["fields"] | {"x-amz-credential": "alice/20260101/us-east-1/s3/aws4_request"}
    for fields in (mixed, {name: value for name, value in mixed.items() if name != "AWSAccessKeyId"}):
        body, kind = urllib3.encode_multipart_formdata(fields | {"file": ("a", b"1")})
        with pytest.raises(urllib.error.HTTPError) as caught:
            urllib.request.urlopen(urllib.request.Request(form["url"], body, {"Content-Type": kind}))
        assert caught.value.code in (400, 403)


def test_a_writer_of_a_bucket_does_not_copy_as_its_owner(cluster: S3Cluster, alice: Client, bob: Client, bucket: Bucket) -> None:
    inbox = f"{bucket}-in"
    alice.create_bucket(Bucket=inbox, ObjectOwnership="BucketOwnerEnforced")
    writes = {"Effect": "Allow", "Principal": "*", "Action": "s3:PutObject", "Resource": f"arn:aws:s3:::{inbox}/*"}
    alice.put_bucket_policy(Bucket=inbox, Policy=json.dumps({"Statement": writes}))
    for writer in (bob, cluster.client("bob", signature_version=UNSIGNED)):
        writer.put_object(Bucket=inbox, Key="own", Body=b"1")
        assert_denied(writer.copy_object, Bucket=inbox, Key="a", CopySource=f"{bucket}/team/a")


def test_bypassing_governance_retention_needs_its_own_action(bob: Client, bucket: Bucket) -> None:
    may = {"Effect": "Allow", "Principal": "bob", "Resource": f"{bucket.arn}/*"}
    delete = {"Bucket": bucket, "Key": "team/a", "BypassGovernanceRetention": True}
    bucket.put_policy(may | {"Action": "s3:DeleteObject"})
    assert_denied(bob.delete_object, **delete)
    bucket.put_policy(may | {"Action": ["s3:DeleteObject", "s3:BypassGovernanceRetention"]})
    bob.delete_object(**delete)


def test_unsigned_headers_and_old_signatures_are_rejected(cluster: S3Cluster, bucket: Bucket, monkeypatch: pytest.MonkeyPatch) -> None:
    url = cluster.client(signature_version="s3v4").generate_presigned_url("put_object", Params={"Bucket": bucket, "Key": "upload"})
    with pytest.raises(urllib.error.HTTPError) as caught:
        urllib.request.urlopen(urllib.request.Request(url, b"", {"x-amz-copy-source": f"{bucket}/team/a"}, method="PUT"))
    assert b"is not signed" in caught.value.read()
    monkeypatch.setattr("botocore.auth.HmacV1Auth._get_date", lambda _: "Thu, 01 Jan 2015 00:00:00 GMT")
    assert_fails("RequestTimeTooSkewed", cluster.client(signature_version="s3").list_buckets)
