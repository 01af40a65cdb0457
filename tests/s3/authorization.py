"""With access control, a request needs every action that it amounts to, on everything that it touches."""

import datetime
import json
import os
import unittest
import uuid

import boto3
from botocore import UNSIGNED
from botocore.exceptions import ClientError

from tests.s3.access import client, secret
from tests.s3.cases import ENDPOINT, ozone


class Case(unittest.TestCase):
    def setUp(self):
        self.alice, self.bob, self.anonymous = client("alice"), client("bob"), client("bob", signature_version=UNSIGNED)
        self.name = f"z-{uuid.uuid4().hex[:12]}"
        self.bucket, self.key = {"Bucket": self.name}, {"Bucket": self.name, "Key": "k"}
        self.alice.create_bucket(**self.bucket, ObjectLockEnabledForBucket=True)
        self.version = self.alice.put_object(**self.key, Body=b"1")["VersionId"]

    def denied(self, call, code="AccessDenied", **arguments):
        with self.assertRaises(ClientError) as caught:
            call(**arguments)
        self.assertEqual(caught.exception.response["Error"]["Code"], code)

    def statement(self, effect, *actions, keys="*", principal="bob", **condition):
        statement = {"Effect": effect, "Principal": {"AWS": principal}, "Action": [f"s3:{action}" for action in actions]}
        return statement | {"Resource": f"arn:aws:s3:::{self.name}/{keys}"} | ({"Condition": condition} if condition else {})

    def policy(self, *statements):
        self.alice.put_bucket_policy(**self.bucket, Policy=json.dumps({"Version": "2012-10-17", "Statement": statements}))


class Versions(Case):
    def test_the_write_permission_deletes_no_version(self):
        self.alice.put_bucket_acl(**self.bucket, ACL="public-read-write")
        for writer in (self.bob, self.anonymous):
            self.denied(writer.delete_object, **self.key, VersionId=self.version)
            self.assertTrue(writer.delete_object(**self.key)["DeleteMarker"])

    def test_a_deny_holds_through_links(self):
        self.policy(self.statement("Deny", "DeleteObjectVersion", principal="*"))
        source = self.name
        for link in (f"{self.name}-1", f"{self.name}-2"):
            ozone("sh", "bucket", "link", f"/s3v/{source}", f"/s3v/{link}")
            ozone("sh", "bucket", "update", f"/s3v/{link}", "--user", "alice")
            self.alice.head_object(Bucket=link, Key="k")
            self.denied(self.alice.delete_object, Bucket=link, Key="k", VersionId=self.version)
            source = link

    def test_an_empty_version_id_does_not_pass_a_deny(self):
        self.policy(self.statement("Deny", "GetObject", principal="*"))
        self.denied(self.alice.get_object, "InvalidArgument", **self.key, VersionId="")

    def test_attributes_need_the_permission_to_read(self):
        attributes = self.key | {"ObjectAttributes": ["ETag"]}
        self.policy(self.statement("Allow", "GetObjectAttributes"))
        self.denied(self.bob.get_object_attributes, **attributes)
        self.policy(self.statement("Allow", "GetObjectAttributes", "GetObject", "GetObjectVersion"))
        self.bob.get_object_attributes(**attributes)
        self.denied(self.bob.get_object_attributes, **attributes, VersionId=self.version)

    def test_a_batch_reports_each_denied_key_and_deletes_the_others(self):
        self.policy(self.statement("Allow", "DeleteObject", keys="open*"))
        objects = [{"Key": "k"}, {"Key": "open"}, {"Key": "open", "VersionId": "null"}]
        done = self.bob.delete_objects(**self.bucket, Delete={"Objects": objects})
        self.assertEqual([it["Key"] for it in done["Deleted"]], ["open"])
        errors = sorted((it["Key"], it.get("VersionId"), it["Code"]) for it in done["Errors"])
        self.assertEqual(errors, [("k", None, "AccessDenied"), ("open", "null", "AccessDenied")])
        self.alice.head_object(**self.key)


class Writes(Case):
    def test_an_acl_tags_and_locks_each_need_their_action(self):
        until = datetime.datetime.now(datetime.UTC) + datetime.timedelta(days=1)
        writes = [(self.bob.put_object, {}), (self.bob.create_multipart_upload, {})]
        writes.append((self.bob.copy_object, {"CopySource": self.key, "TaggingDirective": "REPLACE"}))
        for action, headers in [
            ("PutObjectAcl", {"ACL": "public-read"}),
            ("PutObjectAcl", {"GrantRead": "id=bob"}),
            ("PutObjectTagging", {"Tagging": "a=1"}),
            ("PutObjectRetention", {"ObjectLockMode": "GOVERNANCE", "ObjectLockRetainUntilDate": until}),
            ("PutObjectLegalHold", {"ObjectLockLegalHoldStatus": "ON"}),
        ]:
            for write, arguments in writes:
                with self.subTest(action=action, write=write.__name__):
                    self.policy(self.statement("Allow", "GetObject", "PutObject"))
                    self.denied(write, **self.bucket, Key="new", **arguments, **headers)
                    self.policy(self.statement("Allow", "GetObject", "PutObject", action))
                    write(**self.bucket, Key="new", **arguments, **headers)

    def test_an_acl_that_opens_nothing_needs_no_action(self):
        self.policy(self.statement("Allow", "PutObject"))
        for acl in ("private", "bucket-owner-full-control"):
            self.assertIn("VersionId", self.bob.put_object(**self.key, ACL=acl))

    def test_conditions_see_the_tags_of_a_body_and_of_a_copied_object(self):
        public = {"StringEquals": {"s3:RequestObjectTag/public": "yes"}}
        self.policy(self.statement("Allow", "GetObject", "PutObject", "PutObjectTagging"), self.statement("Deny", "PutObjectTagging", **public))
        yes, no = ({"TagSet": [{"Key": "public", "Value": value}]} for value in ("yes", "no"))
        self.denied(self.bob.put_object_tagging, **self.key, Tagging=yes)
        self.bob.put_object_tagging(**self.key, Tagging=no)
        self.bob.copy_object(**self.bucket, Key="copy", CopySource=self.key)
        self.alice.put_object_tagging(**self.key, Tagging=yes)
        self.denied(self.bob.copy_object, **self.bucket, Key="copy", CopySource=self.key, Tagging="public=no")

    def test_an_upload_is_listed_and_aborted_by_its_initiator_and_no_other_writer(self):
        self.alice.put_bucket_acl(**self.bucket, GrantWrite="id=bob")
        hers, his = (self.key | {"UploadId": user.create_multipart_upload(**self.key)["UploadId"]} for user in (self.alice, self.bob))
        for call in (self.bob.list_parts, self.bob.abort_multipart_upload):
            self.denied(call, **hers)
        self.alice.put_bucket_acl(**self.bucket, ACL="private")
        self.bob.list_parts(**his)
        self.bob.abort_multipart_upload(**his)

    def test_an_initiator_who_will_not_own_the_object_lists_and_aborts_the_upload(self):
        self.policy(self.statement("Allow", "PutObject"))
        for ownership in ("BucketOwnerPreferred", "BucketOwnerEnforced"):
            self.alice.put_bucket_ownership_controls(**self.bucket, OwnershipControls={"Rules": [{"ObjectOwnership": ownership}]})
            hers, aborted, completed = (
                self.key | {"UploadId": user.create_multipart_upload(**self.key, ACL="bucket-owner-full-control")["UploadId"]}
                for user in (self.alice, self.bob, self.bob)
            )
            for call in (self.bob.list_parts, self.bob.abort_multipart_upload):
                self.denied(call, **hers)
            parts = self.bob.list_parts(**aborted)
            self.assertEqual((parts["Initiator"]["ID"], parts["Owner"]["ID"]), ("bob", "alice"))
            self.bob.abort_multipart_upload(**aborted)
            part = {"PartNumber": 1, "ETag": self.bob.upload_part(**completed, PartNumber=1, Body=b"2")["ETag"]}
            self.bob.complete_multipart_upload(**completed, MultipartUpload={"Parts": [part]})
            self.assertEqual((self.alice.head_object(**self.key)["Metadata"], self.alice.get_object_acl(**self.key)["Owner"]["ID"]), ({}, "alice"))
            self.assertNotIn(b"Initiator", ozone("sh", "key", "info", f"/s3v/{self.name}/k"))


class Credentials(Case):
    def test_anonymous_requests_get_neither_the_policy_nor_other_response_headers(self):
        everything = self.statement("Allow", "*", principal="*")
        self.policy(everything | {"Resource": [everything["Resource"], f"arn:aws:s3:::{self.name}"]})
        self.assertEqual(self.anonymous.get_object(**self.key)["Body"].read(), b"1")
        self.denied(self.anonymous.get_object, "InvalidRequest", **self.key, ResponseContentType="text/html")
        for call in (self.anonymous.get_bucket_policy, self.anonymous.delete_bucket_policy):
            self.denied(call, **self.bucket)

    def test_a_session_cannot_be_limited_by_managed_policies(self):
        sts = boto3.client("sts", endpoint_url=ENDPOINT, aws_access_key_id="alice", aws_secret_access_key=secret("alice"), region_name="us-east-1")
        role = {"RoleArn": "arn:aws:iam::alice:role/any", "RoleSessionName": "test"}
        self.denied(sts.assume_role, "ValidationError", **role, PolicyArns=[{"arn": "arn:aws:iam::aws:policy/AmazonS3ReadOnlyAccess"}])


class Modes(Case):
    def test_the_owner_and_acl_of_an_object_do_not_pass_enforced_modes(self):
        name = f"{self.name}-tree"
        key = {"Bucket": name, "Key": "team/k"}
        ozone("sh", "bucket", "create", f"/s3v/{name}", "--layout", "FILE_SYSTEM_OPTIMIZED", "--user", "alice")
        ozone("sh", "bucket", "permissions", "enable", f"/s3v/{name}")
        self.alice.put_bucket_acl(Bucket=name, GrantWrite="id=bob")
        self.alice.put_object(Bucket=name, Key="team/first", ACL="public-read")
        self.bob.put_object(**key, Body=b"1")
        ozone("fs", "-chmod", "700", f"ofs://{os.environ['OM']}/s3v/{name}/team")
        self.denied(self.bob.get_object, **key)
        self.denied(self.bob.put_object_acl, **key, ACL="public-read")
        self.denied(self.anonymous.get_object, Bucket=name, Key="team/first")
        self.assertEqual(self.alice.get_object(**key)["Body"].read(), b"1")


class Encryption(Case):
    def test_anonymous_requests_do_not_read_what_kms_encrypts(self):
        self.alice.put_object(**self.key, Body=b"2", ACL="public-read", ServerSideEncryption="aws:kms")
        self.denied(self.anonymous.get_object, **self.key)
        self.policy(self.statement("Allow", "GetObject", principal="*"))
        self.denied(self.anonymous.get_object, **self.key)
        self.assertEqual(self.bob.get_object(**self.key)["Body"].read(), b"2")
        self.alice.put_object(**self.key, Body=b"3", ServerSideEncryption="AES256")
        self.assertEqual(self.anonymous.get_object(**self.key)["Body"].read(), b"3")

    def test_parts_are_authorized_with_the_encryption_of_their_upload(self):
        plain = self.key | {"UploadId": self.alice.create_multipart_upload(**self.key)["UploadId"]}
        self.policy(self.statement("Deny", "PutObject", principal="*", Null={"s3:x-amz-server-side-encryption": "true"}))
        self.denied(self.alice.upload_part, **plain, PartNumber=1, Body=b"2")
        upload = self.key | {"UploadId": self.alice.create_multipart_upload(**self.key, ServerSideEncryption="AES256")["UploadId"]}
        etag = self.alice.upload_part(**upload, PartNumber=1, Body=b"2")["ETag"]
        self.alice.complete_multipart_upload(**upload, MultipartUpload={"Parts": [{"PartNumber": 1, "ETag": etag}]})
        self.assertEqual(self.alice.get_object(**self.key)["Body"].read(), b"2")
