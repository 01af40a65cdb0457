"""In `ozone local run --secure`, S3 and `ozone sh` agree on what is denied, with and without access control."""

import json
import os
import pathlib
import subprocess
import tempfile
import unittest
import uuid

import boto3
from botocore.config import Config
from botocore.exceptions import ClientError

KEY_FILE = "ozonide.security.key.file"


class WithoutAccessControl(unittest.TestCase):
    access_control = "false"

    @classmethod
    def setUpClass(cls):
        cls.root = pathlib.Path(cls.enterClassContext(tempfile.TemporaryDirectory(prefix="ozonide-secure-")))
        ports = ["--scm-port", "0", "--om-port", "0"]
        command = [os.environ["OZONE"], "-D", f"ozonide.s3.access.control={cls.access_control}", "local", "run", "--secure", *ports]
        environment = {name: value for name, value in os.environ.items() if name != "OZONE_CONF_DIR"}
        command += ["--data-dir", cls.root / "data"]
        log = cls.enterClassContext((cls.root / "log").open("w"))
        process = cls.enterClassContext(subprocess.Popen(command, env=environment, stdout=subprocess.PIPE, stderr=log, text=True))
        cls.addClassCleanup(process.terminate)
        cls.endpoint = next(line.split()[1] for line in process.stdout if line.split()[:1] == ["S3"])

    def setUp(self):
        # Gateways cache the policies of a user, so each test has users of its own.
        self.alice, self.bob, self.name = (f"{name}-{uuid.uuid4().hex[:8]}" for name in ("alice", "bob", "bucket"))
        self.keys = {}
        for user in (self.alice, self.bob):
            self.done("-D", f"{KEY_FILE}={self.root}/data/cluster.keys", "keys", "give", user, "-o", self.root / user)
            self.done("sh", "volume", "addacl", "-a", f"user:{user}:rwlc", "/s3v")
            self.keys[user] = self.done("admin", "user", "add", user, "-e")
        self.keys[f"{self.bob}@KEYS"] = self.done("s3", "getsecret", "-e", user=self.bob)
        self.owner, self.key = self.s3(self.alice), {"Bucket": self.name, "Key": "k"}
        self.owner.create_bucket(Bucket=self.name, ObjectLockEnabledForBucket=True)
        self.version = self.owner.put_object(**self.key, Body=b"1")["VersionId"]

    def ozone(self, *words, user=None, given=""):
        login = ["-D", f"{KEY_FILE}={self.root / user}"] if user else []
        environment = os.environ | {"OZONE_CONF_DIR": str(self.root / "data" / "conf")}
        return subprocess.run([os.environ["OZONE"], *login, *words], input=given, env=environment, capture_output=True, text=True, check=False)

    def done(self, *words, **options):
        result = self.ozone(*words, **options)
        self.assertEqual(result.returncode, 0, result.stderr)
        return result.stdout

    def s3(self, access_id, service="s3"):
        secret = self.keys[access_id].split("AWS_SECRET_ACCESS_KEY=")[1].split()[0].strip("'")
        credentials = {"aws_access_key_id": access_id, "aws_secret_access_key": secret}
        return boto3.client(service, endpoint_url=self.endpoint, region_name="us-east-1", config=Config(retries={"max_attempts": 1}), **credentials)

    def denied(self, call, **arguments):
        with self.assertRaises(ClientError) as caught:
            call(**arguments)
        self.assertEqual(caught.exception.response["Error"]["Code"], "AccessDenied")

    def grant_bob(self, on_bucket, on_key=None):
        self.done("sh", "bucket", "addacl", "-a", f"user:{self.bob}:{on_bucket}", f"/s3v/{self.name}")
        if on_key:
            self.done("sh", "key", "addacl", "-a", f"user:{self.bob}:{on_key}", f"/s3v/{self.name}/k")

    def deny_reading(self, access_id):
        statement = {"Effect": "Deny", "Action": "s3:GetObject", "Resource": f"arn:aws:s3:::{self.name}/*"}
        self.done("admin", "policy", "set", access_id, "deny", "-", given=json.dumps({"Statement": statement}))

    def assert_bob_cannot_read(self, bucket):
        for access_id in (self.bob, f"{self.bob}@KEYS"):
            self.denied(self.s3(access_id).get_object, Bucket=bucket, Key="k")
            self.assertRegex(self.ozone("admin", "policy", "check", access_id, "s3:GetObject", f"{bucket}/k").stdout, "^denied")
        self.assertIn("PERMISSION_DENIED", self.ozone("sh", "key", "cat", f"/s3v/{bucket}/k", user=self.bob).stderr)
        self.assertRegex(self.done("sh", "key", "getacl", f"/s3v/{bucket}/k", f"--explain={self.bob}"), r"READ +no +a policy")

    def test_no_tls_handshake_fails(self):
        self.assertNotIn("TLS handshake failed", (self.root / "log").read_text())

    def test_acls_let_a_user_read_under_each_name(self):
        self.grant_bob("r", "r")
        for access_id in (self.bob, f"{self.bob}@KEYS"):
            self.assertEqual(self.s3(access_id).get_object(**self.key)["Body"].read(), b"1")
        self.assertEqual(self.done("sh", "key", "cat", f"/s3v/{self.name}/k", user=self.bob), "1")

    def test_a_deny_for_the_short_name_holds_for_the_principal(self):
        self.grant_bob("r", "r")
        self.deny_reading(self.bob)
        self.assert_bob_cannot_read(self.name)

    def test_a_deny_for_the_principal_holds_for_the_short_name(self):
        self.grant_bob("r", "r")
        self.deny_reading(f"{self.bob}@KEYS")
        self.assert_bob_cannot_read(self.name)

    def test_a_deny_holds_through_a_link_of_the_user(self):
        self.grant_bob("r", "r")
        self.deny_reading(self.bob)
        self.done("sh", "bucket", "link", f"/s3v/{self.name}", f"/s3v/{self.name}-link", user=self.bob)
        self.assert_bob_cannot_read(f"{self.name}-link")

    def test_a_user_without_rights_neither_deletes_a_hidden_version_nor_leaves_a_delete_marker(self):
        bob = self.s3(self.bob)
        self.owner.delete_object(**self.key)
        self.denied(bob.delete_object, **self.key, VersionId=self.version)
        done = bob.delete_objects(Bucket=self.name, Delete={"Objects": [{"Key": "new"}]})
        self.assertEqual([error["Code"] for error in done.get("Errors", [])], ["AccessDenied"])
        listed = self.owner.list_object_versions(Bucket=self.name)
        self.assertEqual((len(listed["Versions"]), len(listed["DeleteMarkers"])), (1, 1))

    def test_the_right_to_write_changes_neither_locks_nor_acls(self):
        bob = self.s3(self.bob)
        self.grant_bob("rw", "r")
        self.owner.put_object_legal_hold(**self.key, LegalHold={"Status": "ON"})
        self.denied(bob.put_object_legal_hold, **self.key, LegalHold={"Status": "OFF"})
        self.denied(bob.put_object_acl, **self.key, ACL="public-read")
        self.denied(bob.put_object, Bucket=self.name, Key="his", ObjectLockLegalHoldStatus="ON")
        bob.put_object(Bucket=self.name, Key="his")

    def test_a_directory_operation_that_a_policy_stops_halfway_fails_and_says_so(self):
        bucket = f"/s3v/{self.name}-legacy"
        self.done("sh", "bucket", "create", "--layout", "LEGACY", bucket)
        self.done("sh", "bucket", "addacl", "-a", f"user:{self.bob}:a,user:{self.bob}:a[DEFAULT]", bucket)
        for name in ("top/open", "top/secret/x", "other/open", "other/secret/x"):
            self.done("sh", "key", "put", f"{bucket}/{name}", __file__)
        deny = {"Effect": "Deny", "Action": "s3:DeleteObject", "Resource": f"arn:aws:s3:::{self.name}-legacy/*/secret/x"}
        self.done("admin", "policy", "set", self.bob, "deny", "-", given=json.dumps({"Statement": deny}))
        deleted = self.ozone("fs", "-rm", "-r", "-skipTrash", f"{bucket}/top", user=self.bob)
        self.assertEqual((deleted.returncode, deleted.stdout), (1, ""))
        self.assertIn("top/secret/x", deleted.stderr)
        moved = self.ozone("fs", "-mv", f"{bucket}/other", f"{bucket}/moved", user=self.bob)
        self.assertRegex(moved.stderr, "keys, which stay under the new name.*explicit Deny")

    def test_a_policy_for_a_group_without_members_gets_a_warning(self):
        deny = json.dumps({"Statement": {"Effect": "Deny", "Action": "s3:GetObject", "Resource": "*"}})
        self.done("admin", "group", "add", self.name, self.bob)
        for group, warning in ((self.name, "^$"), (f"{self.name}x", "has no members")):
            self.assertRegex(self.ozone("admin", "policy", "set", "--group", group, "deny", "-", given=deny).stderr, warning)

    def test_deleting_a_bucket_recursively_destroys_no_version_that_a_policy_protects(self):
        everything = {"Effect": "Allow", "Action": "s3:*", "Resource": "*"}
        statements = [everything, everything | {"Effect": "Deny", "Action": ["s3:DeleteObjectVersion", "s3:DeleteBucket"]}]
        self.done("admin", "policy", "set", self.bob, "writer", "-", given=json.dumps({"Statement": statements}))
        result = self.ozone("sh", "bucket", "delete", "-r", "-y", f"/s3v/{self.name}", user=self.bob)
        self.assertIn("Could not delete", result.stdout + result.stderr)
        self.assertEqual(self.owner.get_object(**self.key)["Body"].read(), b"1")


class WithAccessControl(WithoutAccessControl):
    access_control = "true"

    def test_a_deny_of_the_bucket_policy_holds_through_every_api(self):
        self.grant_bob("r", "r")
        for principal in (self.bob, f"{self.bob}@KEYS"):
            statement = {"Effect": "Deny", "Principal": {"AWS": principal}, "Action": "s3:GetObject", "Resource": f"arn:aws:s3:::{self.name}/*"}
            self.owner.put_bucket_policy(Bucket=self.name, Policy=json.dumps({"Statement": statement}))
            self.assert_bob_cannot_read(self.name)

    def test_a_deny_on_access_keys_holds_under_every_name(self):
        for named in (self.bob, f"{self.bob}@KEYS"):
            statement = {"Effect": "Deny", "Action": "iam:CreateAccessKey", "Resource": f"arn:aws:iam:::user/{named}"}
            self.done("admin", "policy", "set", named, "keys", "-", given=json.dumps({"Statement": statement}))
            for access_id in (self.bob, f"{self.bob}@KEYS"):
                self.denied(self.s3(access_id, "iam").create_access_key)
            self.done("admin", "policy", "remove", named, "keys")
        self.s3(f"{self.bob}@KEYS", "iam").create_access_key()

    def test_a_new_user_inherits_nothing_from_a_removed_one_who_had_two_names(self):
        statement = {"Effect": "Allow", "Action": "s3:*", "Resource": "*"}
        self.done("admin", "policy", "set", self.bob, "all", "-", given=json.dumps({"Statement": statement}))
        for name in (self.bob, f"{self.bob}@KEYS"):
            self.assertEqual(self.ozone("admin", "user", "remove", name).returncode, 0)
        self.done("admin", "user", "add", self.bob)
        self.assertNotIn("all", self.ozone("admin", "policy", "list", self.bob).stdout)

    def test_removing_one_name_lifts_no_deny_of_the_other(self):
        self.grant_bob("r", "r")
        self.deny_reading(self.bob)
        self.assertIn(f"{self.bob}@KEYS", self.ozone("admin", "user", "remove", self.bob).stderr)
        self.denied(self.s3(f"{self.bob}@KEYS").get_object, **self.key)
