"""The policy language through the gateway: what is rejected when it is set, and what a stored policy means."""

import json
import unittest
import uuid

from botocore.exceptions import ClientError

from tests.s3.access import client


class Policies(unittest.TestCase):
    def setUp(self):
        self.alice, self.bob = client("alice"), client("bob")
        self.bucket = f"p-{uuid.uuid4().hex[:12]}"
        self.alice.create_bucket(Bucket=self.bucket)
        self.arn = f"arn:aws:s3:::{self.bucket}"

    def put_policy(self, *changes):
        statement = {"Effect": "Allow", "Principal": "*", "Action": "s3:PutObject", "Resource": f"{self.arn}/*"}
        text = json.dumps({"Version": "2012-10-17", "Statement": [statement | change for change in changes]})
        self.alice.put_bucket_policy(Bucket=self.bucket, Policy=text)
        return text

    def assert_fails(self, code, call, *arguments, **named):
        with self.assertRaises(ClientError) as caught:
            call(*arguments, **named)
        self.assertEqual(caught.exception.response["Error"]["Code"], code)

    def test_a_statement_that_can_never_apply_is_rejected(self):
        for change in [
            {"Action": "s3:GetObjekt"},
            {"Action": "s3:DeleteObject", "Resource": self.arn},
            {"Principal": {"AWS": "arn:aws:iam::999999999999:role/bob"}},
            {"Resource": f"{self.arn}/${{aws:usrname}}/*"},
        ]:
            with self.subTest(change):
                self.assert_fails("MalformedPolicy", self.put_policy, {"Effect": "Deny"} | change)

    def test_block_public_access_rejects_a_condition_that_anonymous_callers_meet(self):
        self.alice.put_public_access_block(Bucket=self.bucket, PublicAccessBlockConfiguration={"BlockPublicPolicy": True})
        self.assert_fails("AccessDenied", self.put_policy, {"Condition": {"StringEqualsIfExists": {"aws:username": "bob"}}})
        self.put_policy({"Condition": {"StringEquals": {"aws:username": "bob"}}})

    def test_variables_and_set_operators_work_as_at_aws_and_the_policy_is_returned_unchanged(self):
        other_tags = {"ForAnyValue:StringNotEquals": {"s3:RequestObjectTagKeys": "team"}}
        text = self.put_policy(
            {"Action": ["s3:PutObject", "s3:PutObjectTagging"], "Resource": f"{self.arn}/${{aws:UserName}}/*"},
            {"Effect": "Deny", "Condition": other_tags},
        )
        self.assertEqual(self.alice.get_bucket_policy(Bucket=self.bucket)["Policy"], text)
        self.bob.put_object(Bucket=self.bucket, Key="bob/a", Body=b"")
        self.assert_fails("AccessDenied", self.bob.put_object, Bucket=self.bucket, Key="bob/a", Body=b"", Tagging="team=a&x=1")
        self.assert_fails("AccessDenied", self.bob.put_object, Bucket=self.bucket, Key="ann/a", Body=b"")
