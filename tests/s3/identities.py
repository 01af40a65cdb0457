"""Tenants, groups and secrets, where both S3's rules and Ozone's ACLs are in force."""

import json
import os
import pathlib
import subprocess
import unittest
import uuid

from botocore.exceptions import ClientError

from tests.s3.access import client, secret
from tests.s3.cases import ozone


def name(front):
    return f"{front}-{uuid.uuid4().hex[:8]}"


def run(line, user=None, given=""):
    """A command of the administrator, or of a user."""
    environment = os.environ | ({"HADOOP_USER_NAME": user} if user else {})
    return subprocess.run([os.environ["OZONE"], *line.split()], input=given, env=environment, capture_output=True, text=True, check=False)


class Case(unittest.TestCase):
    def refused(self, call, code="AccessDenied", **arguments):
        with self.assertRaises(ClientError) as caught:
            call(**arguments)
        self.assertEqual(caught.exception.response["Error"]["Code"], code)

    def done(self, *command):
        answer = run(*command)
        self.assertEqual(answer.returncode, 0, answer.stderr)
        return answer.stdout

    def denied(self, *command):
        answer = run(*command)
        self.assertNotEqual(answer.returncode, 0)
        self.assertRegex(answer.stderr, "PERMISSION_DENIED|permission")


class Tenants(Case):
    def setUp(self):
        self.first, self.second = name("first"), name("second")
        for tenant in (self.first, self.second):
            ozone("tenant", "create", tenant)

    def assign(self, tenant, user, by=None):
        _, access_id, _, key, _ = self.done(f"tenant user assign {user} -t {tenant}", by).split("'")
        return client(access_id, key)

    def test_each_tenant_has_buckets_of_its_own(self):
        for tenant in (self.first, self.second):
            ann = self.assign(tenant, "ann")
            self.assertEqual(ann.list_buckets()["Buckets"], [])
            ann.create_bucket(Bucket="notes")
            ann.put_object(Bucket="notes", Key="a", Body=tenant.encode())
            self.assertEqual(ann.get_object(Bucket="notes", Key="a")["Body"].read(), tenant.encode())
        self.assertEqual(self.done(f"sh key cat /{self.first}/notes/a", "ann"), self.first)
        self.refused(self.assign(self.first, "bob").get_object, Bucket="notes", Key="a")
        self.denied(f"sh key cat /{self.first}/notes/a", "bob")
        self.denied(f"sh bucket create /{self.second}/mine", "bob")
        self.denied(f"sh volume setquota --space-quota 1GB /{self.first}", "bob")
        self.refused(client("ann").get_object, "NoSuchBucket", Bucket="notes", Key="a")

    def test_an_administrator_manages_one_tenant(self):
        boss = self.assign(self.first, "boss")
        self.denied(f"tenant user assign ann -t {self.first}", "boss")
        self.done(f"tenant user assign-admin {self.first}$boss")
        ann = self.assign(self.first, "ann", "boss")
        ann.create_bucket(Bucket="notes")
        ann.put_object(Bucket="notes", Key="a", Body=b"1")
        self.assertEqual(boss.get_object(Bucket="notes", Key="a")["Body"].read(), b"1")
        self.assertEqual(self.done(f"sh key cat /{self.first}/notes/a", "boss"), "1")
        self.assign(self.second, "cid")
        for line in (f"user assign-admin {self.first}$ann", f"user revoke {self.second}$cid", f"user list {self.second}", "list", "create more"):
            self.denied(f"tenant {line}", "boss")
        gone = self.assign(self.first, "gone", "boss")
        self.done(f"tenant user revoke {self.first}$gone", "boss")
        self.refused(gone.list_buckets, "InvalidAccessKeyId")

    def test_an_administrator_does_not_become_a_user_outside_the_tenant(self):
        self.assign(self.first, "boss")
        self.done(f"tenant user assign-admin {self.first}$boss")
        ann = self.assign(self.second, "ann")
        ann.create_bucket(Bucket="notes")
        ann.put_object(Bucket="notes", Key="a", Body=b"1")
        self.denied(f"tenant linkbucket /{self.second}/notes /{self.first}/notes", "boss")


class Groups(Case):
    def setUp(self):
        self.user, self.group, self.bucket = name("user"), name("group"), name("bucket")
        secret(self.user)
        self.done(f"sh bucket create -l FILE_SYSTEM_OPTIMIZED /s3v/{self.bucket}")
        for key in ("team/open", "team/deep/secret", "other"):
            self.done(f"sh key put /s3v/{self.bucket}/{key} /dev/stdin", None, "1")
        arn = f"arn:aws:s3:::{self.bucket}"
        statements = [
            {"Effect": "Allow", "Action": "s3:*Object", "Resource": f"{arn}/team/*"},
            {"Effect": "Deny", "Action": "s3:*", "Resource": f"{arn}/team/deep/secret"},
        ]
        self.done(f"admin policy set --group {self.group} work -", None, json.dumps({"Statement": statements}))
        self.done(f"admin group add {self.group} {self.user}")

    def test_the_policy_of_a_group_holds_at_both_doors(self):
        s3, at = client(self.user), f"/s3v/{self.bucket}"
        self.assertIn(f"{self.group}\t{self.user}\twork\n", self.done("admin group list"))
        self.assertEqual(s3.get_object(Bucket=self.bucket, Key="team/open")["Body"].read(), b"1")
        self.assertEqual(self.done(f"sh key cat {at}/team/open", self.user), "1")
        self.done(f"sh key put {at}/team/new /dev/stdin", self.user, "2")
        self.done(f"sh key rename {at} team/new team/newer", self.user)
        for key in ("team/deep/secret", "other"):
            self.refused(s3.get_object, Bucket=self.bucket, Key=key)
            self.denied(f"sh key cat {at}/{key}", self.user)
        self.denied(f"sh key cat {at}/team/x/../deep//secret", self.user)
        self.denied(f"sh key rename {at} team/deep team/moved", self.user)
        self.done(f"admin group remove {self.group} {self.user}")
        self.denied(f"sh key cat {at}/team/open", self.user)

    def test_each_key_of_a_batch_is_deleted_by_its_own_grant_or_denied(self):
        s3, at = client(self.user), f"/s3v/{self.bucket}"
        for key in ("team/matched", "shared"):
            self.done(f"sh key put {at}/{key} /dev/stdin", None, "1")
        for kind, path, rights in (("volume", "/s3v", "r"), ("bucket", at, "rl"), ("key", f"{at}/shared", "rd")):
            self.done(f"sh {kind} addacl -a user:{self.user}:{rights} {path}")
        granted = [{"Key": "shared"}, {"Key": "team/matched", "ETag": "*"}, {"Key": "team/open"}]
        denied = [{"Key": "other"}, {"Key": "team/deep/secret"}]
        done = s3.delete_objects(Bucket=self.bucket, Delete={"Objects": denied + granted})
        self.assertEqual(sorted(it["Key"] for it in done.get("Deleted", [])), [it["Key"] for it in granted])
        self.assertEqual(sorted((it["Key"], it["Code"]) for it in done["Errors"]), [(it["Key"], "AccessDenied") for it in denied])
        self.assertEqual(self.done(f"sh key cat {at}/other"), "1")
        self.refused(s3.get_object, Bucket=self.bucket, Key="other")

    def test_a_listing_includes_no_subdirectory_that_its_acl_hides(self):
        user, at = name("user"), f"/s3v/{self.bucket}"
        for kind, path in (("volume", "/s3v"), ("bucket", at), ("key", f"{at}/team")):
            self.done(f"sh {kind} addacl -a user:{user}:rl {path}")
        self.denied(f"sh key list {at}", user)
        self.done(f"sh key addacl -a user:{user}:rl {at}/team/deep")
        self.assertIn("team/deep/secret", self.done(f"sh key list {at}", user))

    def test_an_acl_of_ozone_can_name_a_group(self):
        for kind, path in (("volume", ""), ("bucket", f"/{self.bucket}"), ("key", f"/{self.bucket}/other")):
            self.done(f"sh {kind} addacl -a group:{self.group}:r /s3v{path}")
        self.assertEqual(self.done(f"sh key cat /s3v/{self.bucket}/other", self.user), "1")

    def test_a_denial_is_explained(self):
        check = f"admin policy check --explain {self.user} s3:GetObject s3://{self.bucket}/team"
        self.assertRegex(self.done(f"{check}/open"), "^allowed")
        self.assertRegex(run(f"{check}/deep/secret").stdout, f"^denied.*\n  group policy {self.group}/work denies it")


class Secrets(Case):
    def test_no_file_of_the_cluster_holds_a_secret(self):
        user, chosen = name("user"), name("chosen")
        drawn = secret(user)
        self.assertIn(chosen, self.done(f"s3 setsecret -u {user} -s {chosen}"))
        self.done(f"sh volume addacl -a user:{user}:rl /s3v")
        client(user, chosen).list_buckets()
        stored = [path.read_bytes() for path in pathlib.Path(os.environ["S3_WORK"]).rglob("*") if path.is_file()]
        self.assertEqual([any(text.encode() in data for data in stored) for text in (user, drawn, chosen)], [True, False, False])
