"""Roles that users and other roles assume."""

import base64
import json
import urllib.request

from tests.s3.principals import ARN, Case, allow, deny, exported, policy, trusting, unique


class BeforeAnyRole(Case):
    """It runs first, in the order of the names."""

    def test_a_made_up_role_yields_the_callers_permissions_until_a_role_is_defined(self):
        user, key = self.add_user()
        bucket, made_up = self.add_bucket(key, "a"), "arn:xxx:xxx:xxx:xxxx:role/readonly"
        self.client(self.assume(key, made_up)).put_object(Bucket=bucket, Key="b")
        role, arn = self.add_role(trusting(user))
        self.fails("AccessDenied", self.assume, key, made_up)
        reads = policy(allow("s3:GetObject"))
        self.client(self.assume(key, made_up, Policy=reads)).get_object(Bucket=bucket, Key="a")
        self.done("admin", "role", "remove", role)
        self.fails("AccessDenied", self.assume, key, arn, Policy=reads)


class Roles(Case):
    def setUp(self):
        self.user, self.key = self.add_user()
        self.bucket = self.add_bucket(self.key, "open/a", "closed/a")
        self.objects = f"{ARN}{self.bucket}/"

    def test_a_session_has_the_permissions_of_the_role_and_not_of_its_caller(self):
        s3 = self.client(self.assume(self.key, self.add_role(trusting(self.user), allow("s3:GetObject", f"{self.objects}open/*"))[1]))
        s3.get_object(Bucket=self.bucket, Key="open/a")
        self.fails("AccessDenied", s3.get_object, Bucket=self.bucket, Key="closed/a")
        self.fails("AccessDenied", s3.put_object, Bucket=self.bucket, Key="open/b")
        self.fails("AccessDenied", s3.get_object, Bucket=self.bucket, Key="open/absent")
        self.fails("AccessDenied", s3.create_bucket, Bucket=unique("bucket"))
        self.fails("AccessDenied", s3.copy_object, Bucket=self.bucket, Key="open/b", CopySource=f"{self.bucket}/open/a")
        with urllib.request.urlopen(s3.generate_presigned_url("get_object", {"Bucket": self.bucket, "Key": "open/a"})) as response:
            self.assertEqual(response.read(), b"open/a")

    def test_a_session_policy_only_narrows(self):
        arn = self.add_role(trusting(self.user), allow("s3:GetObject"))[1]
        s3 = self.client(self.assume(self.key, arn, Policy=policy(allow("s3:*", f"{self.objects}open/*"))))
        s3.get_object(Bucket=self.bucket, Key="open/a")
        self.fails("AccessDenied", s3.get_object, Bucket=self.bucket, Key="closed/a")
        self.fails("AccessDenied", s3.put_object, Bucket=self.bucket, Key="open/b")

    def test_a_denial_is_the_same_for_a_key_that_exists_and_one_that_does_not(self):
        arn = self.add_role(trusting(self.user), allow("s3:GetObject"))[1]
        s3, messages = self.client(self.assume(self.key, arn, Policy=policy(allow("s3:*", f"{self.objects}open/*")))), set()
        for key in ("closed/a", "closed/absent"):
            with self.assertRaises(s3.exceptions.ClientError) as denied:
                s3.get_object(Bucket=self.bucket, Key=key)
            messages.add(str(denied.exception).replace(key, "KEY"))
        self.assertEqual(len(messages), 1, messages)

    def test_a_transitive_tag_passes_to_the_next_role_and_cannot_be_replaced(self):
        actions, tags = ["sts:AssumeRole", "sts:TagSession"], [{"Key": "kind", "Value": "closed"}]
        first = self.add_role(trusting(self.user, Action=actions), allow("s3:GetObject"))[1]
        second = self.add_role(trusting(first, Action=actions), allow("s3:GetObject", f"{self.objects}${{aws:PrincipalTag/kind}}/*"))[1]
        plain, passing = (self.assume(self.key, first, Tags=tags, TransitiveTagKeys=keys) for keys in ([], ["kind"]))
        self.fails("AccessDenied", self.client(self.assume(plain, second)).get_object, Bucket=self.bucket, Key="closed/a")
        self.client(self.assume(passing, second)).get_object(Bucket=self.bucket, Key="closed/a")
        self.fails("ValidationError", lambda: self.assume(passing, second, Tags=[{"Key": "Kind", "Value": "open"}]))

    def test_a_deny_by_the_tag_of_an_object_stops_its_overwrite(self):
        deny = {**allow("s3:PutObject"), "Effect": "Deny", "Condition": {"StringEquals": {"s3:ResourceTag/dept": "hr"}}}
        s3 = self.client(self.assume(self.key, self.add_role(trusting(self.user), allow("s3:*"), deny)[1]))
        s3.put_object(Bucket=self.bucket, Key="pay", Tagging="dept=hr")
        self.fails("AccessDenied", s3.put_object, Bucket=self.bucket, Key="pay")
        s3.put_object(Bucket=self.bucket, Key="open/a")

    def test_sessions_that_share_a_role_do_not_reach_each_others_buckets_as_its_owner(self):
        own = f"{ARN}home-${{aws:PrincipalTag/name}}"
        trust = trusting(self.user, Action=["sts:AssumeRole", "sts:TagSession"])
        arn, names = self.add_role(trust, allow("s3:*", [own, f"{own}/*"]))[1], [unique("ann"), unique("bob")]
        ann, bob = (self.client(self.assume(self.key, arn, Tags=[{"Key": "name", "Value": name}])) for name in names)
        home = {"Bucket": f"home-{names[0]}"}
        ann.create_bucket(**home)
        ann.put_object(**home, Key="a")
        for call in (bob.get_object, bob.delete_object, bob.put_object, bob.get_object_acl):
            self.fails("AccessDenied", call, **home, Key="a")
        self.fails("AccessDenied", bob.delete_bucket_policy, **home)
        self.assertEqual([[it["Name"] for it in s3.list_buckets()["Buckets"]] for s3 in (ann, bob)], [[home["Bucket"]], []])

    def test_only_whom_the_trust_policy_names_assumes_the_role(self):
        arn = self.add_role(trusting(self.user, Condition={"StringEquals": {"sts:ExternalId": "secret"}}))[1]
        self.assume(self.key, arn, ExternalId="secret")
        self.fails("AccessDenied", self.assume, self.key, arn)
        self.fails("AccessDenied", self.assume, self.key, arn, ExternalId="secret", Tags=[{"Key": "a", "Value": "b"}])
        self.fails("AccessDenied", self.assume, self.add_user()[1], arn, ExternalId="secret")
        self.done("admin", "policy", "set", self.user, "no", "-", given=policy(deny("sts:AssumeRole")))
        self.fails("AccessDenied", self.assume, self.key, arn, ExternalId="secret")

    def test_a_bucket_policy_grants_and_denies_by_role(self):
        arn = self.add_role(trusting(self.user), allow("s3:GetObject", f"{self.objects}closed/*"))[1]
        named, owner = {"Principal": {"AWS": arn}}, self.client(self.key)
        statements = allow("s3:GetObject", f"{self.objects}open/*", **named), deny("s3:GetObject", f"{self.objects}closed/*", **named)
        owner.put_bucket_policy(Bucket=self.bucket, Policy=policy(*statements))
        s3 = self.client(self.assume(self.key, arn))
        s3.get_object(Bucket=self.bucket, Key="open/a")
        self.fails("AccessDenied", s3.get_object, Bucket=self.bucket, Key="closed/a")
        misspelled = deny("s3:GetObject", f"{self.objects}*", Principal={"AWS": f"{arn}x"})
        self.fails("MalformedPolicy", owner.put_bucket_policy, Bucket=self.bucket, Policy=policy(misspelled))

    def test_a_session_ends_with_everything_that_it_depends_on(self):
        (renewed, _), (removed, _), (recreated, _), (_, kept) = roles = [self.add_role(trusting(self.user)) for _ in range(4)]
        second = exported(self.done("admin", "access-key", "add", "-u", self.user, "-e"))
        sessions = [*(self.assume(self.key, arn) for _, arn in roles[:3]), self.assume(second, kept)]
        sessions.append(self.assume(sessions[0], self.add_role(trusting(roles[0][1]))[1]))
        unaffected = self.assume(self.key, kept)
        for session in sessions:
            self.client(session).list_buckets()
        self.done("admin", "role", "renew", renewed)
        for role in (removed, recreated):
            self.done("admin", "role", "remove", role)
        self.done("admin", "role", "add", recreated, "--trust", "-", given=trusting(self.user))
        self.done("admin", "access-key", "remove", "-u", self.user, second["AccessKeyId"])
        self.assert_revoked(*sessions)
        self.client(unaffected).list_buckets()

    def test_a_changed_token_is_worthless(self):
        weak, strong = self.add_role(trusting(self.user)), self.add_role(trusting(self.user), allow("s3:*"))
        session = self.assume(self.key, weak[1])
        token = json.loads(base64.urlsafe_b64decode(session["SessionToken"] + "=="))
        token["role"]["name"] = strong[0]
        forged = session | {"SessionToken": base64.urlsafe_b64encode(json.dumps(token).encode()).decode().rstrip("=")}
        self.fails("SignatureDoesNotMatch", self.client(forged).get_object, Bucket=self.bucket, Key="open/a")

    def test_a_session_creates_nothing_that_outlives_it(self):
        role, arn = self.add_role(trusting(self.user), allow(["s3:*", "iam:*"]))
        iam = self.client(self.assume(self.key, arn), "iam")
        self.fails("AccessDenied", iam.create_access_key, UserName=self.user)
        self.fails("AccessDenied", iam.create_role, RoleName=unique("role"), AssumeRolePolicyDocument=trusting(self.user))
        self.fails("AccessDenied", self.client(self.key, "iam").delete_role, RoleName=role)
        self.assertNotEqual(self.command("admin", "user", "add", f"role~{role}").returncode, 0)

    def test_an_administrator_manages_roles_through_iam(self):
        self.done("admin", "policy", "set", self.user, "iam", "-", given=policy(allow("iam:*")))
        iam, role = self.client(self.key, "iam"), {"RoleName": unique("role")}
        arn = iam.create_role(**role, AssumeRolePolicyDocument=trusting(self.user), MaxSessionDuration=7200)["Role"]["Arn"]
        self.fails("EntityAlreadyExists", iam.create_role, **role, AssumeRolePolicyDocument=trusting(self.user))
        iam.put_role_policy(**role, PolicyName="reads", PolicyDocument=policy(allow("s3:GetObject")))
        self.assertEqual(iam.get_role_policy(**role, PolicyName="reads")["PolicyDocument"], json.loads(policy(allow("s3:GetObject"))))
        self.client(self.assume(self.key, arn, DurationSeconds=7200)).get_object(Bucket=self.bucket, Key="open/a")
        self.fails("ValidationError", self.assume, self.key, arn, DurationSeconds=7201)
        self.fails("DeleteConflict", iam.delete_role, **role)
        iam.delete_role_policy(**role, PolicyName="reads")
        iam.delete_role(**role)
        self.fails("NoSuchEntity", iam.get_role, **role)
