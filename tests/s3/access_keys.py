"""Several access keys of one user."""

import concurrent.futures
import json
import threading
import time

from tests.s3.principals import ARN, Case, allow, deny, error_of, exported, policy, trusting, unique


class AccessKeys(Case):
    def setUp(self):
        self.user, self.first = self.add_user("long-enough")
        self.bucket = self.add_bucket(self.first, "open/a", "closed/a")
        self.iam = self.client(self.first, "iam")

    def add_key(self, *options, given=""):
        return exported(self.done("admin", "access-key", "add", "-u", self.user, "-e", *options, given=given))

    def test_a_second_key_is_the_same_user(self):
        second = self.iam.create_access_key()["AccessKey"]
        s3 = self.client(second)
        s3.put_object(Bucket=self.bucket, Key="new")
        self.assertEqual(s3.get_object_acl(Bucket=self.bucket, Key="new")["Owner"]["ID"], self.user)
        self.assertEqual([it["Name"] for it in s3.list_buckets()["Buckets"]], [self.bucket])
        self.assertEqual(self.client(second, "sts").get_caller_identity()["UserId"], self.user)
        listed = json.loads(self.done("admin", "access-key", "list", "-u", self.user, "--json"))
        self.assertEqual([it["accessKey"] for it in listed], [self.user, second["AccessKeyId"]])

    def test_a_deny_of_the_user_holds_for_every_key(self):
        self.done("admin", "policy", "set", self.user, "no", "-", given=policy(deny("s3:GetObject")))
        self.fails("AccessDenied", self.client(self.add_key()).get_object, Bucket=self.bucket, Key="open/a")

    def test_a_key_is_rotated_under_load_without_a_failed_request(self):
        stop, current, used = threading.Event(), [self.client(self.first)], set()

        def work(name):
            while not stop.is_set():
                s3 = current[0]
                s3.put_object(Bucket=self.bucket, Key=name, Body=name)
                self.assertEqual(s3.get_object(Bucket=self.bucket, Key=name)["Body"].read().decode(), name)
                used.add((name, s3))

        old, retired = self.first, []
        with concurrent.futures.ThreadPoolExecutor() as pool:
            workers = {name: pool.submit(work, name) for name in "abcd"}
            try:
                for _ in range(5):
                    new = self.client(old, "iam").create_access_key()["AccessKey"]
                    current[0], iam = self.client(new), self.client(new, "iam")
                    while not all((name, current[0]) in used or worker.done() for name, worker in workers.items()):
                        time.sleep(0.01)
                    iam.update_access_key(AccessKeyId=old["AccessKeyId"], Status="Inactive")
                    iam.delete_access_key(AccessKeyId=old["AccessKeyId"])
                    old, retired = new, [*retired, old]
            finally:
                stop.set()
            for worker in workers.values():
                worker.result()
        self.assert_revoked(*retired)

    def test_a_limited_key_escapes_its_policy_by_no_other_credential(self):
        limited = self.add_key("--policy", "-", given=policy(allow("s3:GetObject", f"{ARN}{self.bucket}/open/*")))
        session = self.client(limited, "sts").get_session_token()["Credentials"]
        for s3 in map(self.client, (limited, session)):
            s3.get_object(Bucket=self.bucket, Key="open/a")
            self.fails("AccessDenied", s3.get_object, Bucket=self.bucket, Key="closed/a")
            self.fails("AccessDenied", s3.create_bucket, Bucket=unique("bucket"))
            self.fails("AccessDenied", s3.delete_bucket_policy, Bucket=self.bucket)
        self.fails("AccessDenied", self.assume, limited, self.add_role(trusting(self.user), allow("s3:*"))[1])
        for credentials in (limited, self.add_key("--expires", "1d"), self.client(self.first, "sts").get_session_token()["Credentials"]):
            self.fails("AccessDenied", self.client(credentials, "iam").create_access_key)

    def test_no_change_through_iam_is_open_to_a_credential_with_an_end(self):
        self.done("admin", "policy", "set", self.user, "iam", "-", given=policy(allow("iam:*")))
        iam, named = self.client(self.add_key("--expires", "1d"), "iam"), {"UserName": self.user, "PolicyName": "iam"}
        iam.get_user_policy(**named)
        self.fails("AccessDenied", iam.put_user_policy, **named, PolicyDocument=policy(allow("s3:*")))
        self.fails("AccessDenied", iam.delete_user_policy, **named)
        self.fails("AccessDenied", iam.create_user, UserName=unique("user"))

    def test_sessions_end_with_their_key(self):
        keys = [self.add_key(), self.add_key(), self.add_key("--expires", "8s")]
        sessions = [self.client(key, "sts").get_session_token()["Credentials"] for key in keys]
        for credentials in keys + sessions:
            self.client(credentials).list_buckets()
        self.done("admin", "access-key", "disable", "-u", self.user, keys[0]["AccessKeyId"])
        self.done("admin", "access-key", "remove", "-u", self.user, keys[1]["AccessKeyId"])
        self.assert_revoked(*keys[:2], *sessions[:2])
        self.assertRegex(self.command("admin", "policy", "check", keys[0]["AccessKeyId"], "s3:ListBucket", self.bucket).stdout, "^denied")
        self.assertEqual([error_of(self.client(it[2]).list_buckets) for it in (keys, sessions)], ["InvalidAccessKeyId", "ExpiredToken"])
        self.done("admin", "access-key", "enable", "-u", self.user, keys[0]["AccessKeyId"])
        self.client(keys[0]).list_buckets()

    def test_a_removed_user_leaves_neither_keys_nor_policies_to_a_successor(self):
        second = self.add_key()
        self.done("admin", "policy", "set", self.user, "all", "-", given=policy(allow("s3:*")))
        self.done("admin", "user", "remove", self.user)
        self.done("admin", "user", "add", self.user)
        self.assert_revoked(second)
        self.assertEqual(self.done("admin", "policy", "list", self.user), "")

    def test_renewing_the_first_key_keeps_the_others(self):
        second = self.add_key()
        self.done("admin", "user", "renew", self.user)
        self.assertEqual(self.client(second, "sts").get_caller_identity()["UserId"], self.user)

    def test_a_user_manages_no_other_users_keys(self):
        other, credentials = self.add_user()
        key = self.client(credentials, "iam").create_access_key()["AccessKey"]["AccessKeyId"]
        self.fails("AccessDenied", self.iam.create_access_key, UserName=other)
        self.fails("AccessDenied", self.iam.list_access_keys, UserName=other)
        self.fails("AccessDenied", self.iam.delete_access_key, UserName=other, AccessKeyId=key)
        self.fails("NoSuchEntity", self.iam.delete_access_key, AccessKeyId=key)
        self.fails("AccessDenied", self.iam.create_user, UserName=unique("user"))
        self.assertNotEqual(self.command("admin", "user", "add", key).returncode, 0)

    def test_a_policy_can_forbid_own_keys_through_every_interface(self):
        self.done(
            "admin", "policy", "set", self.user, "no", "-", given=policy(deny("iam:*AccessKey", Condition={"Bool": {"aws:SecureTransport": "false"}}))
        )
        self.fails("AccessDenied", self.iam.create_access_key)
        self.assertIn("denies iam:CreateAccessKey", self.command("admin", "access-key", "add", HADOOP_USER_NAME=self.user).stderr)
        for words in (("revokesecret", "-y"), ("setsecret", "--secret", "another-secret")):
            self.assertIn("denies iam:", self.command("s3", *words, HADOOP_USER_NAME=self.user).stderr)
