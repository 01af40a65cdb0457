"""The console and `ozone admin policy check` agree with real requests, over random policies, ACLs, modes and roles."""

import collections
import getpass
import json
import random
import urllib.parse
import urllib.request

import pytest

from tests.s3.errors import error_of
from tests.s3.gateway import ACCESS_CONTROL, S3Cluster, cluster_variants, exported, policy, unique
from tests.s3.principals import add_role, add_user, allow, assume, trusting

KEYS = ("a", "shared/a", "shared/deep/a", "private/a")
OBJECT_ACTIONS = ("s3:GetObject", "s3:PutObject", "s3:DeleteObject")
CONNECTION = ("aws:SourceIp=127.0.0.1", "aws:SecureTransport=false")
CONDITIONS = (
    {"IpAddress": {"aws:SourceIp": "127.0.0.0/8"}},
    {"IpAddress": {"aws:SourceIp": "192.0.2.0/24"}},
    {"NotIpAddress": {"aws:SourceIp": "127.0.0.0/8"}},
    {"Bool": {"aws:SecureTransport": "false"}},
)


class Trial:
    """Arranges random buckets, and compares the verdicts on them with real requests."""

    def __init__(self, cluster: S3Cluster, seed: int) -> None:
        self.cluster, self.console, self.random = cluster, cluster.url("console"), random.Random(seed)
        self.is_secure, self.has_access_control = "--secure" in cluster.run_options, cluster.has_access_control
        self.seen: collections.Counter[str] = collections.Counter()
        if self.is_secure:
            self.cluster.ozone("sh", "volume", "addacl", "-a", "world::rwlc", "/s3v")
            login = urllib.request.Request(f"{self.console}console/session", headers=dict([self.cluster.ozone("keys", "header").strip().split(": ")]))
            login.method = "POST"
        else:
            key = exported(self.cluster.ozone("admin", "user", "add", "--inherit", getpass.getuser(), "-e"))
            body = json.dumps({"accessKey": key["AccessKeyId"], "secret": key["SecretAccessKey"]}).encode()
            login = urllib.request.Request(f"{self.console}console/s3/session", body, method="PUT")
        with urllib.request.urlopen(login) as response:
            self.session = {"X-Console-Session": json.load(response)["token"]}

    def page(self, call, **query):
        request = urllib.request.Request(f"{self.console}console/{call}?{urllib.parse.urlencode(query)}", None, self.session)
        with urllib.request.urlopen(request) as it:
            return json.load(it)

    def statements(self, principals=()):
        def one():
            action = self.random.choice(("s3:GetObject", "s3:GetObject", "s3:*", "s3:ListBucket", *OBJECT_ACTIONS))
            objects = f"arn:aws:s3:::{self.bucket}/{self.random.choice(('*', '*', 'shared/*', 'shared/deep/*', 'private/*', '*/a'))}"
            resource = {"s3:ListBucket": f"arn:aws:s3:::{self.bucket}", "s3:*": [objects, f"arn:aws:s3:::{self.bucket}"]}.get(action, objects)
            statement = allow(action, resource, Effect=self.random.choice(("Allow", "Allow", "Deny")))
            if self.random.random() < 0.35:
                by_tag = [{"StringEquals": {"s3:ExistingObjectTag/kind": "open"}}] * 2 * (action == "s3:GetObject")
                statement["Condition"] = self.random.choice([*CONDITIONS, *by_tag])
            return statement | ({"Principal": {"AWS": self.random.choice(principals)}} if principals else {})

        return [one() for _ in range(self.random.randint(1, 3))]

    def set_policy(self, *holder):
        if self.random.random() < 0.6:
            self.story.append((holder, statements := self.statements()))
            self.cluster.ozone("admin", "policy", "set", *holder, "random", "-", given=policy(*statements))

    def change(self, *words):
        self.story.append(words)
        self.cluster.ozone(*words)

    def arrange(self):
        """Sets up a random bucket. Returns the senders, each with the way a check names it and with its credentials."""
        pick, self.bucket, self.story = self.random.choice, unique("bucket"), []
        (owner, of_owner), (user, of_user), (member, of_member) = (add_user(self.cluster, it) for it in ("owner", "user", "member"))
        has_modes, path = self.random.random() < 0.4, f"/s3v/{self.bucket}"
        layout = "FILE_SYSTEM_OPTIMIZED" if has_modes else pick(("OBJECT_STORE", "FILE_SYSTEM_OPTIMIZED"))
        self.change("sh", "bucket", "create", path, "--user", owner, "--layout", layout)
        s3 = self.cluster.client_of(of_owner)
        for key in KEYS:
            acl = {"ACL": pick(("private", "private", "public-read"))} if self.has_access_control else {}
            self.story.append((key, more := acl | {"Tagging": f"kind={pick(('open', 'closed'))}"}))
            s3.put_object(Bucket=self.bucket, Key=key, Body=b"1", **more)
        for name in (user, member) if self.is_secure else ():
            self.change("sh", "bucket", "addacl", "-a", f"user:{name}:{pick(('r', 'rl', 'rwl', 'a', 'n'))}", path)
            self.change("sh", "key", "addacl", "-a", f"user:{name}:{pick(('r', 'rd', 'a'))}", f"{path}/{pick(KEYS)}")
        if has_modes:
            self.change("sh", "bucket", "permissions", "enable", path)
            self.change("fs", "-chmod", "-R", pick(("777", "755")), f"{path}/shared", f"{path}/private", f"{path}/a")
            self.change("fs", "-chmod", "700", f"{path}/{pick(('private', 'shared/deep', 'a'))}")
        self.cluster.ozone("admin", "group", "add", group := unique("group"), member)
        self.set_policy(user)
        self.set_policy("--group", group)
        self.story.append(("key", limit := self.statements()))
        limited = exported(self.cluster.ozone("admin", "access-key", "add", "-u", pick((owner, user)), "--policy", "-", "-e", given=policy(*limit)))
        senders = [("user", user, of_user), ("user", member, of_member), ("user", limited["AccessKeyId"], limited), ("user", "*", None)]
        if self.has_access_control:
            role, arn = add_role(self.cluster, trusting(owner))
            self.set_policy("--role", role)
            senders.append(("role", role, assume(self.cluster, of_owner, arn)))
            self.story.append(("bucket", acl := pick(("private", "private", "public-read")), statements := self.statements(("*", user, arn, owner))))
            s3.put_bucket_acl(Bucket=self.bucket, ACL=acl)
            s3.put_bucket_policy(Bucket=self.bucket, Policy=policy(*statements))
        return [(kind, name, self.cluster.client_of(credentials)) for kind, name, credentials in (*senders, ("user", owner, of_owner))]

    def is_allowed(self, s3, action, key):
        call = {"s3:GetObject": s3.get_object, "s3:PutObject": s3.put_object, "s3:DeleteObject": s3.delete_object}.get(action)
        code = error_of(call, Bucket=self.bucket, Key=key) if call else error_of(s3.list_objects_v2, Bucket=self.bucket, Delimiter="/")
        assert code in (None, "AccessDenied")
        return code is None

    def compare(self, sender, action, key):
        (kind, name, s3), path = sender, f"{self.bucket}/{key}".rstrip("/")
        vague = self.page("decision", **{kind: name}, action=action, path=path)
        exact = self.page("decision", **{kind: name, "with": " ".join(CONNECTION)}, action=action, path=path)
        if self.random.random() < 0.1:
            options = [*(["--role"] if kind == "role" else []), *(f"--with={it}" for it in CONNECTION)]
            printed = self.cluster.attempt("admin", "policy", "check", name, action, path, *options).stdout
            assert printed == f"{exact['verdict']}: {exact['reason']}\n"
        real = "allowed" if self.is_allowed(s3, action, key) else "denied"
        question = f"{name} {action} {path}: {exact}, {vague}, after {self.story}"
        assert exact["verdict"] == real, question
        assert vague["verdict"] in (real, "conditional"), question
        self.seen[vague["verdict"]] += 1

    def compare_readers(self, senders, folder):
        rows = self.page("readers", path=f"/s3v/{self.bucket}/{folder}")["s3"]["readers"]
        assert rows[0]["kind"] == "anonymous"
        for _, name, s3 in senders:
            for row in (it for it in rows if it["who"] == name):
                real = {self.is_allowed(s3, "s3:GetObject", key) for key in KEYS if key.startswith(folder)}
                possible = {"allowed": {True}, "denied": {False}, "partly": {True, False}, "conditional": {True, False}}
                assert real <= possible.get(row["verdict"], set()), f"{folder}: {row}, after {self.story}"
                self.seen[row["verdict"]] += 1


@cluster_variants(
    access_control=pytest.mark.s3_cluster(ACCESS_CONTROL, "--datanodes", "1"),
    secure=pytest.mark.s3_cluster({}, "--secure", "--datanodes", "1"),
    secure_with_access_control=pytest.mark.s3_cluster(ACCESS_CONTROL, "--secure", "--datanodes", "1"),
)
def test_every_verdict_is_what_a_real_request_gets(cluster: S3Cluster, seed: int, pytestconfig: pytest.Config) -> None:
    trial = Trial(cluster, seed)
    for _ in range(pytestconfig.getoption("s3_verdict_rounds")):
        senders = trial.arrange()
        trial.compare_readers(senders, trial.random.choice(("", "shared/")))
        for sender in senders:
            for action, key in [("s3:ListBucket", ""), *(("s3:GetObject", key) for key in KEYS)]:
                trial.compare(sender, action, key)
        for sender in senders:
            trial.compare(sender, "s3:PutObject", trial.random.choice([*KEYS, "shared/new", "private/new"]))
        for sender, key in zip(trial.random.sample(senders, len(KEYS)), KEYS, strict=True):
            trial.compare(sender, "s3:DeleteObject", key)
    assert {"allowed", "denied"} <= trial.seen.keys()
