"""What users of S3 expect where access is controlled: signatures count, and S3's own rules say who may do what."""

import http.client
import json
import os
import pathlib
import tempfile
import time
import unittest
import unittest.mock
import urllib.error
import urllib.request
import uuid

import boto3
import urllib3
from botocore import UNSIGNED
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.config import Config
from botocore.credentials import Credentials
from botocore.exceptions import ClientError

from tests.s3.cases import ENDPOINT, ozone

SECRETS = {}
# `run` makes him an administrator.
ADMIN = "carol"


def secret(user):
    """Has the cluster make a key for a user, once."""
    if user not in SECRETS:
        lines = ozone("s3", "getsecret", "-u", user, "-e").decode().split()
        SECRETS[user] = next(line.split("=", 1)[1].strip("'") for line in lines if line.startswith("AWS_SECRET_ACCESS_KEY="))
    return SECRETS[user]


def client(user, key=None, secure=False, **options):
    return boto3.client(
        "s3",
        endpoint_url=os.environ["S3_SECURE"] if secure else ENDPOINT,
        verify=os.environ["S3_CERTIFICATE"] if secure else None,
        aws_access_key_id=user,
        aws_secret_access_key=key or secret(user),
        region_name="us-east-1",
        config=Config(retries={"max_attempts": 1}, **options),
    )


class Access(unittest.TestCase):
    def setUp(self):
        self.alice, self.bob = client("alice"), client("bob")
        self.bucket = f"a-{uuid.uuid4().hex[:12]}"
        self.alice.create_bucket(Bucket=self.bucket)
        self.alice.put_object(Bucket=self.bucket, Key="team/a", Body=b"1", Tagging="kind=open")

    def refused(self, code, call, **arguments):
        with self.assertRaises(ClientError) as caught:
            call(**arguments)
        self.assertIn(caught.exception.response["Error"]["Code"], (code, "403"))

    def allow(self, *statements):
        self.alice.put_bucket_policy(Bucket=self.bucket, Policy=json.dumps({"Version": "2012-10-17", "Statement": statements}))

    def test_another_spelling_of_a_path_does_not_get_past_a_policy(self):
        tree, link = f"{self.bucket}-tree", f"{self.bucket}-link"
        ozone("sh", "bucket", "create", "-l", "FILE_SYSTEM_OPTIMIZED", f"/s3v/{tree}")
        ozone("sh", "bucket", "link", f"/s3v/{tree}", f"/s3v/{link}")
        for key in ("team/a", "team/b", "other"):
            ozone("sh", "key", "put", f"/s3v/{tree}/{key}", __file__)
        effects = (("Allow", "*"), ("Deny", "b"))
        rules = [{"Effect": effect, "Action": "s3:GetObject", "Resource": f"arn:aws:s3:::*/team/{name}"} for effect, name in effects]
        policy = pathlib.Path(os.environ["S3_WORK"]) / "team.json"
        policy.write_text(json.dumps({"Statement": rules}))
        reader = client(self.bucket)
        ozone("admin", "policy", "set", self.bucket, "team", str(policy))
        for bucket in (tree, link):
            reader.get_object(Bucket=bucket, Key="team/a")["Body"].read()
            for key in ("team/../other", "team//b", "team/./b", "team/b/"):
                with self.subTest(bucket=bucket, key=key):
                    self.refused("AccessDenied", reader.get_object, Bucket=bucket, Key=key)

    def test_who_may_delete_objects_destroys_no_versions(self):
        self.alice.put_bucket_versioning(Bucket=self.bucket, VersioningConfiguration={"Status": "Enabled"})
        self.allow({"Effect": "Allow", "Principal": "*", "Action": "s3:DeleteObject", "Resource": f"arn:aws:s3:::{self.bucket}/*"})
        version = {"Key": "team/a", "VersionId": "null"}
        self.bob.delete_objects(Bucket=self.bucket, Delete={"Objects": [{"Key": "team/a"}]})
        self.refused("AccessDenied", self.bob.delete_object, Bucket=self.bucket, **version)
        self.assertEqual(self.bob.delete_objects(Bucket=self.bucket, Delete={"Objects": [version]})["Errors"][0]["Code"], "AccessDenied")

    def test_a_policy_can_ask_for_conditions_and_an_etag_needs_the_right_to_read(self):
        name = {"Bucket": self.bucket, "Key": "team/a"}
        rule = {"Effect": "Allow", "Principal": "*", "Resource": f"arn:aws:s3:::{self.bucket}/*"}
        deletes = rule | {"Action": "s3:DeleteObject", "Condition": {"Null": {"s3:if-match": "false"}}}
        creates = rule | {"Action": "s3:PutObject", "Condition": {"Null": {"s3:if-none-match": "false"}}}
        self.allow(deletes, creates)
        etag = self.alice.head_object(**name)["ETag"]
        self.refused("AccessDenied", self.bob.delete_object, **name)
        self.assertEqual(self.bob.delete_objects(Bucket=self.bucket, Delete={"Objects": [{"Key": "team/a"}]})["Errors"][0]["Code"], "AccessDenied")
        self.refused("AccessDenied", self.bob.delete_object, **name, IfMatch=etag)
        self.bob.delete_object(**name, IfMatch="*")
        self.refused("AccessDenied", self.bob.put_object, **name, Body=b"1")
        self.bob.put_object(**name, Body=b"1", IfNoneMatch="*")
        self.allow(deletes, rule | {"Action": "s3:GetObject"})
        done = self.bob.delete_objects(Bucket=self.bucket, Delete={"Objects": [{"Key": "team/a", "ETag": etag}]})
        self.assertEqual([it["Key"] for it in done["Deleted"]], ["team/a"])

    def test_a_policy_can_ask_for_https(self):
        place = f"arn:aws:s3:::{self.bucket}/*"
        condition = {"Bool": {"aws:SecureTransport": "false"}}
        self.allow({"Effect": "Deny", "Principal": "*", "Action": "s3:GetObject", "Resource": place, "Condition": condition})
        self.refused("AccessDenied", self.alice.get_object, Bucket=self.bucket, Key="team/a")
        found = client("alice", secure=True).get_object(Bucket=self.bucket, Key="team/a")
        self.assertEqual(found["Body"].read(), b"1")

    def test_only_who_knows_the_secret_is_who_he_says(self):
        self.refused("SignatureDoesNotMatch", client("alice", "another-secret").list_buckets)
        self.refused("InvalidAccessKeyId", client("nobody", "any-secret").list_buckets)
        for version in ("s3v4", "s3"):
            url = client("alice", signature_version=version).generate_presigned_url("get_object", Params={"Bucket": self.bucket, "Key": "team/a"})
            self.assertEqual(urllib.request.urlopen(url).read(), b"1")
            with self.assertRaises(urllib.error.HTTPError) as caught:
                urllib.request.urlopen(url.replace("team/a", "team/b"))
            self.assertEqual(caught.exception.code, 403)

    def test_each_call_stands_in_an_audit_log(self):
        self.refused("AccessDenied", self.bob.get_object, Bucket=self.bucket, Key="team/a")
        self.refused("SignatureDoesNotMatch", client("bob", "another-secret").get_object, Bucket=self.bucket, Key="team/a")
        lines, end = [], time.monotonic() + 10
        while len(lines) < 4 and time.monotonic() < end:
            time.sleep(0.1)
            (log,) = pathlib.Path(os.environ["S3_WORK"]).glob("s3g-audit-*.log")
            lines = [line.split(" | ", 2)[2] for line in log.read_text().splitlines() if self.bucket in line]
        made, put, got, forged = lines
        self.assertIn("user=alice | ip=127.0.0.1 | op=CREATE_KEY", put)
        self.assertIn("ret=SUCCESS", made + put)
        self.assertIn(f'user=bob | ip=127.0.0.1 | op=GET_KEY {{"bucket":"[{self.bucket}]","path":"[team/a]"', got)
        self.assertIn("ret=FAILURE | AccessDenied", got)
        self.assertIn("user=bob | ip=127.0.0.1 | op=AUTHENTICATE", forged)
        self.assertIn("ret=FAILURE | SignatureDoesNotMatch", forged)

    def test_data_that_were_not_signed_make_no_object(self):
        url = f"{ENDPOINT}/{self.bucket}/forged"
        request = AWSRequest("PUT", url, {"x-amz-content-sha256": "0" * 64}, b"forged")
        signer = SigV4Auth(Credentials("alice", secret("alice")), "s3", "us-east-1")
        signer.payload = lambda _: "0" * 64
        signer.add_auth(request)
        host = ENDPOINT.split("//")[1]
        connection = http.client.HTTPConnection(host)
        connection.request("PUT", f"/{self.bucket}/forged", b"forged", dict(request.headers.items()))
        answer = connection.getresponse()
        self.assertEqual(answer.status, 400, answer.read())
        connection.close()
        self.refused("NoSuchKey", self.alice.get_object, Bucket=self.bucket, Key="forged")

    def test_users_have_policies_of_their_own(self):
        root = boto3.client("iam", endpoint_url=ENDPOINT, aws_access_key_id=ADMIN, aws_secret_access_key=secret(ADMIN), region_name="us-east-1")
        reads = {
            "Effect": "Allow",
            "Action": ["s3:ListBucket", "s3:GetObject"],
            "Resource": [f"arn:aws:s3:::{self.bucket}", f"arn:aws:s3:::{self.bucket}/*"],
        }
        sts = boto3.client("sts", endpoint_url=ENDPOINT, aws_access_key_id="bob", aws_secret_access_key=secret("bob"), region_name="us-east-1")
        self.assertEqual(sts.get_caller_identity()["UserId"], "bob")
        of_bob, b = {"UserName": "bob", "PolicyName": "reads"}, {"Bucket": self.bucket}
        self.refused("AccessDenied", self.bob.list_objects_v2, **b)
        root.put_user_policy(**of_bob, PolicyDocument=json.dumps({"Version": "2012-10-17", "Statement": reads}))
        self.assertEqual(root.get_user_policy(**of_bob)["PolicyDocument"]["Statement"], reads)
        self.assertEqual(root.list_user_policies(UserName="bob")["PolicyNames"], ["reads"])
        self.assertEqual(self.bob.get_object(**b, Key="team/a")["Body"].read(), b"1")
        self.refused("AccessDenied", self.bob.delete_object, **b, Key="team/a")
        # A user who is denied something is denied it in his own buckets, too.
        denies = {"Effect": "Deny", "Action": "s3:ListBucket", "Resource": "*"}
        root.put_user_policy(**of_bob, PolicyDocument=json.dumps({"Statement": [reads, denies]}))
        mine = f"b-{uuid.uuid4().hex[:12]}"
        self.bob.create_bucket(Bucket=mine)
        for bucket in (self.bucket, mine):
            self.refused("AccessDenied", self.bob.list_objects_v2, Bucket=bucket)
        root.delete_user_policy(**of_bob)
        self.assertEqual(self.bob.list_objects_v2(Bucket=mine)["KeyCount"], 0)
        self.refused("AccessDenied", self.bob.get_object, **b, Key="team/a")
        self.refused("NoSuchEntity", root.get_user_policy, **of_bob)
        self.refused("NoSuchEntity", root.list_user_policies, UserName="nobody")
        self.refused("MalformedPolicyDocument", root.put_user_policy, **of_bob, PolicyDocument=json.dumps({"Statement": {**reads, "Principal": "*"}}))
        by_bob = boto3.client("iam", endpoint_url=ENDPOINT, aws_access_key_id="bob", aws_secret_access_key=secret("bob"), region_name="us-east-1")
        self.refused("AccessDenied", by_bob.put_user_policy, **of_bob, PolicyDocument=json.dumps({"Statement": reads}))

    def test_a_temporary_key_can_do_no_more_than_it_was_given(self):
        def ask(service, key):
            return boto3.client(
                service,
                endpoint_url=ENDPOINT,
                region_name="us-east-1",
                aws_access_key_id=key["AccessKeyId"],
                aws_secret_access_key=key["SecretAccessKey"],
                aws_session_token=key.get("SessionToken"),
            )

        sts = ask("sts", {"AccessKeyId": "alice", "SecretAccessKey": secret("alice")})
        b = {"Bucket": self.bucket}
        policy = json.dumps({"Statement": {"Effect": "Allow", "Action": "s3:GetObject", "Resource": f"arn:aws:s3:::{self.bucket}/team/*"}})
        role = {"RoleArn": "arn:aws:iam::alice:role/any", "RoleSessionName": "test"}
        reader = sts.assume_role(**role, Policy=policy)["Credentials"]
        s3 = ask("s3", reader)
        self.assertEqual(s3.get_object(**b, Key="team/a")["Body"].read(), b"1")
        url = s3.generate_presigned_url("get_object", Params={**b, "Key": "team/a"})
        self.assertEqual(urllib.request.urlopen(url).read(), b"1")
        self.refused("AccessDenied", s3.put_object, **b, Key="team/a")
        self.refused("AccessDenied", s3.list_buckets)
        self.refused("AccessDenied", ask("sts", reader).assume_role, **role)
        everything = sts.get_session_token()["Credentials"]
        ask("s3", everything).put_object(**b, Key="b")
        self.refused("InvalidToken", ask("s3", everything | {"AccessKeyId": "bob"}).list_buckets)
        self.refused("SignatureDoesNotMatch", ask("s3", everything | {"SessionToken": reader["SessionToken"]}).list_buckets)

    def test_a_bucket_is_its_owners_until_he_shares_it(self):
        b = {"Bucket": self.bucket}
        for call, more in [
            ("list_objects_v2", {}),
            ("get_object", {"Key": "team/a"}),
            ("put_object", {"Key": "b"}),
            ("get_bucket_acl", {}),
            ("delete_object", {"Key": "team/a"}),
            ("delete_bucket", {}),
            ("get_bucket_policy", {}),
        ]:
            self.refused("AccessDenied", getattr(self.bob, call), **b, **more)
        self.assertNotIn(self.bucket, [found["Name"] for found in self.bob.list_buckets()["Buckets"]])
        self.alice.put_bucket_acl(**b, GrantRead="id=bob", GrantWrite="id=bob", GrantFullControl="id=alice")
        self.bob.put_object(**b, Key="of-bob", Body=b"2")
        self.assertEqual(len(self.bob.list_objects_v2(**b)["Contents"]), 2)
        self.assertEqual(self.alice.get_object_acl(**b, Key="of-bob")["Owner"]["ID"], "bob")
        self.refused("AccessDenied", self.bob.get_object, **b, Key="team/a")
        self.refused("InvalidArgument", self.alice.put_bucket_acl, **b, GrantRead="id=nobody")

    def test_an_administrator_gives_keys_and_policies_by_command(self):
        user = f"dora-{uuid.uuid4().hex[:8]}"
        lines = ozone("admin", "user", "add", user, "-e").decode().split()
        SECRETS[user] = next(line.split("=", 1)[1].strip("'") for line in lines if line.startswith("AWS_SECRET_ACCESS_KEY="))
        get = {"Bucket": self.bucket, "Key": "team/a"}
        self.refused("AccessDenied", client(user).get_object, **get)
        with tempfile.NamedTemporaryFile("w", suffix=".json", encoding="utf-8-sig") as policy:
            json.dump({"Statement": {"Effect": "Allow", "Action": "s3:GetObject", "Resource": "*"}}, policy)
            policy.flush()
            ozone("admin", "policy", "set", user, "reads", policy.name)
        self.assertIn(f"{user}\treads".encode(), ozone("admin", "user", "list").splitlines())
        self.assertEqual(json.loads(ozone("admin", "policy", "show", user, "reads"))["Statement"]["Resource"], "*")
        # Gateways keep what they know for 10 seconds.
        end = time.monotonic() + 15
        while True:
            try:
                self.assertEqual(client(user).get_object(**get)["Body"].read(), b"1")
                break
            except ClientError:
                self.assertLess(time.monotonic(), end)
                time.sleep(0.5)
        ozone("admin", "user", "remove", user)
        self.assertNotIn(user.encode(), ozone("admin", "user", "list"))

    def test_a_policy_allows_some_and_denies_others(self):
        b, arn = {"Bucket": self.bucket}, f"arn:aws:s3:::{self.bucket}"
        bob = {"AWS": "arn:aws:iam::1:user/bob"}
        self.allow(
            {"Effect": "Allow", "Principal": bob, "Action": "s3:GetObject", "Resource": f"{arn}/team/*"},
            {"Effect": "Allow", "Principal": bob, "Action": "s3:ListBucket", "Resource": arn, "Condition": {"StringLike": {"s3:prefix": "team/*"}}},
        )
        self.assertEqual(self.bob.get_object(**b, Key="team/a")["Body"].read(), b"1")
        self.assertEqual(len(self.bob.list_objects_v2(**b, Prefix="team/")["Contents"]), 1)
        self.refused("AccessDenied", self.bob.list_objects_v2, **b)
        self.refused("AccessDenied", client("carol").get_object, **b, Key="team/a")
        self.allow(
            {"Effect": "Deny", "Principal": "*", "Action": "s3:DeleteObject", "Resource": f"{arn}/*"},
            {
                "Effect": "Allow",
                "Principal": "*",
                "Action": "s3:GetObject",
                "Resource": f"{arn}/*",
                "Condition": {"StringEquals": {"s3:ExistingObjectTag/kind": "open"}},
            },
        )
        self.refused("AccessDenied", self.alice.delete_object, **b, Key="team/a")
        self.alice.put_object(**b, Key="closed", Body=b"3")
        self.assertEqual(self.bob.get_object(**b, Key="team/a")["Body"].read(), b"1")
        self.refused("AccessDenied", self.bob.get_object, **b, Key="closed")
        self.alice.delete_bucket_policy(**b)
        self.alice.delete_object(**b, Key="team/a")

    def test_a_copy_needs_the_right_to_read_its_source(self):
        source = {"Bucket": self.bucket, "Key": "team/a"}
        mine = f"{self.bucket}-bob"
        self.bob.create_bucket(Bucket=mine)
        self.refused("AccessDenied", self.bob.copy_object, Bucket=mine, Key="a", CopySource=source)
        self.alice.put_object_acl(**source, ACL="authenticated-read")
        self.bob.copy_object(Bucket=mine, Key="a", CopySource=source)
        self.assertEqual(self.bob.get_object(Bucket=mine, Key="a")["Body"].read(), b"1")

    def test_a_denial_holds_by_address_by_kind_of_signature_and_in_any_case_of_letters(self):
        get = {"Bucket": self.bucket, "Key": "team/a"}
        deny = {"Effect": "Deny", "Principal": "*", "Action": "S3:getobject", "Resource": f"arn:aws:s3:::{self.bucket}/*"}
        for operator, name, ours, other in [
            ("IpAddress", "aws:SourceIp", "127.0.0.0/8", "192.0.2.0/24"),
            ("StringEquals", "s3:authType", "REST-HEADER", "REST-QUERY-STRING"),
            ("StringEquals", "s3:signatureversion", "AWS4-HMAC-SHA256", "AWS"),
            ("StringEquals", "aws:PrincipalType", "User", "Anonymous"),
        ]:
            self.allow(deny | {"Condition": {operator: {name: ours}}})
            self.refused("AccessDenied", self.alice.get_object, **get)
            self.allow(deny | {"Condition": {operator: {name: other}}})
            self.alice.get_object(**get)
        self.allow(deny | {"Action": "s3:GetObjectVersionTagging"})
        self.refused("AccessDenied", self.alice.get_object_tagging, **get, VersionId="null")

    def test_a_form_counts_only_for_whose_signature_it_has(self):
        form = client("bob", signature_version="s3").generate_presigned_post(
            self.bucket, "by-form", Conditions=[["starts-with", "$x-amz-credential", ""]]
        )
        mixed = form["fields"] | {"x-amz-credential": "alice/20260101/us-east-1/s3/aws4_request"}
        for fields in (mixed, {name: value for name, value in mixed.items() if name != "AWSAccessKeyId"}):
            body, kind = urllib3.encode_multipart_formdata(fields | {"file": ("a", b"1")})
            with self.assertRaises(urllib.error.HTTPError) as caught:
                urllib.request.urlopen(urllib.request.Request(form["url"], body, {"Content-Type": kind}))
            self.assertIn(caught.exception.code, (400, 403))

    def test_who_may_write_into_a_bucket_does_not_read_as_its_owner(self):
        inbox = f"{self.bucket}-in"
        self.alice.create_bucket(Bucket=inbox, ObjectOwnership="BucketOwnerEnforced")
        writes = {"Effect": "Allow", "Principal": "*", "Action": "s3:PutObject", "Resource": f"arn:aws:s3:::{inbox}/*"}
        self.alice.put_bucket_policy(Bucket=inbox, Policy=json.dumps({"Statement": writes}))
        for writer in (self.bob, client("bob", signature_version=UNSIGNED)):
            writer.put_object(Bucket=inbox, Key="own", Body=b"1")
            self.refused("AccessDenied", writer.copy_object, Bucket=inbox, Key="a", CopySource=f"{self.bucket}/team/a")

    def test_to_get_past_a_lock_is_a_right_of_its_own(self):
        may = {"Effect": "Allow", "Principal": "bob", "Resource": f"arn:aws:s3:::{self.bucket}/*"}
        delete = {"Bucket": self.bucket, "Key": "team/a", "BypassGovernanceRetention": True}
        self.allow(may | {"Action": "s3:DeleteObject"})
        self.refused("AccessDenied", self.bob.delete_object, **delete)
        self.allow(may | {"Action": ["s3:DeleteObject", "s3:BypassGovernanceRetention"]})
        self.bob.delete_object(**delete)

    def test_a_signature_counts_neither_for_more_headers_nor_for_ever(self):
        url = client("alice", signature_version="s3v4").generate_presigned_url("put_object", Params={"Bucket": self.bucket, "Key": "upload"})
        with self.assertRaises(urllib.error.HTTPError) as caught:
            urllib.request.urlopen(urllib.request.Request(url, b"", {"x-amz-copy-source": f"{self.bucket}/team/a"}, method="PUT"))
        self.assertIn(b"is not signed", caught.exception.read())
        with unittest.mock.patch("botocore.auth.HmacV1Auth._get_date", return_value="Thu, 01 Jan 2015 00:00:00 GMT"):
            self.refused("RequestTimeTooSkewed", client("alice", signature_version="s3").list_buckets)
