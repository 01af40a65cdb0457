"""`ozone admin apply` means what the file says: revocations, widenings, pruning, the export, and the settings of buckets."""

import getpass
import json
import pathlib
import re
import subprocess
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest

from tests.harness.clusters import Clusters
from tests.s3.errors import assert_denied, assert_fails, error_of
from tests.s3.gateway import ACCESS_CONTROL, MASTER_KEYS, Bucket, S3Cluster, policy, unique
from tests.s3.principals import add_user, allow, deny, trusting

pytestmark = pytest.mark.s3_cluster(ACCESS_CONTROL | MASTER_KEYS)

NOTHING = "Nothing to change\n"
SECRET = "a-secret-of-the-file"
JWKS = {"keys": [{"kty": "OKP", "crv": "Ed25519", "x": "A" * 43}]}
SETTINGS = {
    "lifecycle": [{"Status": "Enabled", "Filter": {"And": {"Prefix": "a&b/", "Tags": [{"Key": "k", "Value": "v"}]}}, "Expiration": {"Days": 3}}],
    "object-lock": {"Mode": "GOVERNANCE", "Days": 2},
    "encryption": {"SSEAlgorithm": "aws:kms", "KMSMasterKeyID": "second"},
    "block-public-access": True,
    "ownership": "BucketOwnerEnforced",
    "cors": [{"AllowedOrigins": ["https://example.com"], "AllowedMethods": ["GET", "PUT"]}],
    "tags": {"env": "prod"},
}


def attempt(cluster: S3Cluster, manifest: object, *options: str) -> subprocess.CompletedProcess[str]:
    return cluster.attempt("admin", "apply", "-", *options, given=manifest if isinstance(manifest, str) else json.dumps(manifest))


def apply(cluster: S3Cluster, manifest: object, *options: str) -> subprocess.CompletedProcess[str]:
    done = attempt(cluster, manifest, *options)
    assert done.returncode == 0, done.stderr
    return done


def mistake(cluster: S3Cluster, manifest: object) -> str:
    done = attempt(cluster, manifest)
    assert (done.returncode != 0, done.stdout) == (True, ""), done.stderr
    return done.stderr


def widenings(done: subprocess.CompletedProcess[str]) -> list[str]:
    return re.findall(r"^(?:Widens|Would widen) access: (.*)", done.stderr, re.MULTILINE)


def verdict(cluster: S3Cluster, user: str, action: str, resource: str) -> str:
    """The verdict of `admin policy check`, which the gateway's caches do not delay."""
    return cluster.attempt("admin", "policy", "check", user, action, resource).stdout.split(":")[0]


def public(bucket: str) -> str:
    return policy(allow("s3:GetObject", f"arn:aws:s3:::{bucket}/*", Principal="*"))


def start(cluster: S3Cluster, **variables: str) -> str:
    """Restarts the cluster with these variables, and returns what it has logged meanwhile."""
    before = len(cluster.log("local")) if cluster.starts else 0
    cluster.stop()
    with pytest.MonkeyPatch.context() as patch:
        for name, value in ({"ACCESS_KEY": "admin", "SECRET_KEY": "secret-of-admin"} | variables).items():
            patch.setenv(f"OZONIDE_{name}", value)
        cluster.start()
    return cluster.log("local")[before:]


@pytest.fixture
def own(clusters: Clusters) -> S3Cluster:
    """A cluster for this test alone, which is not started yet."""
    return clusters.add(S3Cluster(clusters.binary, clusters.root, MASTER_KEYS, "--datanodes", "1"))


def test_a_list_of_groups_is_the_result(cluster: S3Cluster, bucket: Bucket, user: str) -> None:
    group = unique("readers")
    joined = apply(cluster, {"users": {user: {"groups": [group]}}, "groups": {group: {"policies": {"reads": policy(allow("s3:GetObject"))}}}})
    assert apply(cluster, {"users": {user: {}}}).stdout == NOTHING
    assert verdict(cluster, user, "s3:GetObject", f"{bucket}/a") == "allowed"
    left = apply(cluster, {"users": {user: {"groups": []}}})
    assert (left.stdout, widenings(left)) == (f"remove user {user} from group {group}\n", [])
    assert verdict(cluster, user, "s3:GetObject", f"{bucket}/a") == "denied"
    assert f"add user {user} to group {group}: allows s3:GetObject on *" in widenings(joined)


def test_versioning_false_suspends_it(cluster: S3Cluster, bucket: Bucket) -> None:
    off = {"buckets": {bucket: {"versioning": False}}}
    assert apply(cluster, off).stdout == NOTHING
    bucket.set_versioning()
    assert [apply(cluster, off).stdout, apply(cluster, off).stdout] == [f"suspend the versioning of bucket {bucket}\n", NOTHING]
    assert bucket.s3.get_bucket_versioning(Bucket=bucket)["Status"] == "Suspended"


def test_an_omitted_public_policy_is_reported_and_none_removes_it(cluster: S3Cluster, bucket: Bucket) -> None:
    bucket.s3.put_bucket_policy(Bucket=bucket, Policy=public(bucket))
    omitted = apply(cluster, {"buckets": {bucket: {}}})
    assert (omitted.stdout, "keeps a public policy" in omitted.stderr) == (NOTHING, True)
    assert apply(cluster, {"buckets": {bucket: {"policy": "none"}}}).stdout == f"remove the policy of bucket {bucket}\n"
    assert_fails("NoSuchBucketPolicy", bucket.s3.get_bucket_policy, Bucket=bucket)


def test_a_replaced_audience_is_gone(cluster: S3Cluster) -> None:
    url = f"https://{unique('id')}.invalid"
    apply(cluster, {"providers": {url: {"audiences": ["a"], "jwks": JWKS}}})
    replaced = apply(cluster, {"providers": {url: {"audiences": ["b"]}}})
    assert f"{url}\tb\n" in cluster.ozone("admin", "provider", "list")
    assert widenings(replaced) == [f"update provider {url}: accepts tokens for b"]


def test_setting_a_provider_again_adds_or_prints_what_it_removes(cluster: S3Cluster, directory: pathlib.Path) -> None:
    def set(audience: str, *options: object) -> str:
        return cluster.attempt("admin", "provider", "set", url, "--audience", audience, *options).stderr

    url, keys = f"https://{unique('id')}.invalid", directory / "keys.json"
    keys.write_text(json.dumps(JWKS))
    assert set("jobs", "--jwks", keys) == ""
    assert "remove its audience jobs" in set("tools", "--jwks", keys)
    assert "remove" not in set("console", "--add")
    found = next(it for it in json.loads(cluster.ozone("admin", "provider", "list", "--json")) if it["issuer"] == url)
    assert (found["audiences"], found["hasJwks"]) == (["tools", "console"], True)
    assert "requires --role" in set("console", "--add", "--policy-claim", "policy")


def test_dropping_a_deny_widens_and_narrowing_an_allow_does_not(cluster: S3Cluster, bucket: Bucket, user: str) -> None:
    def change(policies: object, *options: str) -> list[str]:
        return widenings(apply(cluster, {"users": {user: {"policies": policies}}}, *options))

    change({"work": policy(allow("s3:*")), "limit": policy(deny("s3:PutObject"))})
    assert change({"work": policy(allow(["s3:Get*", "s3:PutObject"]))}) == []
    assert verdict(cluster, user, "s3:PutObject", f"{bucket}/a") == "denied"
    lifted = [f"remove policy limit of user {user}: no longer denies s3:PutObject on *"]
    assert [change({"limit": "none"}, "--dry-run"), change({"limit": "none"}), change({"limit": "none"})] == [lifted, lifted, []]
    assert verdict(cluster, user, "s3:PutObject", f"{bucket}/a") == "allowed"
    change({})
    assert cluster.ozone("admin", "policy", "list", user) == ""


def test_a_start_names_what_it_widens(own: S3Cluster) -> None:
    (file := own.root / "start.json").write_text(json.dumps({"buckets": {"site": {"owner": "admin", "policy": public("site")}}}))
    assert "create access key admin" not in start(own, APPLY=str(file))
    own.client("admin", "secret-of-admin").delete_bucket_policy(Bucket="site")
    own.ozone("admin", "user", "renew", "admin")
    log = start(own, APPLY=str(file))
    assert re.search(r"WARN.*widens access: set the policy of bucket site: allows s3:GetObject on arn:aws:s3:::site/\* to everybody", log), log
    assert "widens access: update access key admin" in log
    assert "widens" not in start(own, APPLY=str(file))


def test_moving_between_groups_allows_no_moment_what_both_deny(cluster: S3Cluster, bucket: Bucket, user: str) -> None:
    def manifest(group: str) -> dict[str, Any]:
        limits = {name: {"policies": {"limit": policy(allow("s3:ListBucket"), deny("s3:GetObject"))}} for name in groups}
        return {"users": {user: {"groups": [group], "policies": {"work": policy(allow("s3:GetObject"))}}}, "groups": limits}

    groups, verdicts = [unique("day"), unique("night")], set()
    apply(cluster, manifest(groups[0]))
    with ThreadPoolExecutor(1) as pool:
        moves = pool.submit(lambda: [apply(cluster, manifest(groups[turn % 2])) for turn in range(1, 20)])
        while not moves.done():
            verdicts.add(verdict(cluster, user, "s3:GetObject", f"{bucket}/a"))
        moves.result()
    assert verdicts == {"denied"}
    assert {"user": user, "policies": ["work"], "groups": groups[1:]}.items() <= listed(cluster)[user].items()


def listed(cluster: S3Cluster) -> dict[str, Any]:
    return {it["user"]: it for it in json.loads(cluster.ozone("admin", "user", "list", "--json"))}


def test_a_mistyped_group_is_a_mistake_and_a_new_one_a_warning(cluster: S3Cluster, user: str) -> None:
    text = f"groups:\n  analysts-{user}: {{}}\nusers:\n  {user}:\n    groups:\n      - analsts-{user}\n"
    assert f"standard input:6: group analsts-{user} does not exist, but analysts-{user} does" in mistake(cluster, text)
    assert "is new" in apply(cluster, text.replace("analsts", "others")).stderr


def test_a_mistake_inside_a_policy_names_its_own_line(cluster: S3Cluster) -> None:
    text = """\
groups:
  typists:
    policies:
      work:
        Statement:
          - {Effect: Allow, Action: "s3:ListBucket", Resource: "*"}
          - Effect: Allow
            Action:
              - s3:GetObject
              - s3:PutObject
            Resource: "*"
"""
    for right, wrong, line in (("s3:PutObject", "s3:PutObjekt", 10), ("- Effect: Allow", "- Effect: Alow", 7), ("  Resource:", "  Resources:", 11)):
        assert f"standard input:{line}: " in mistake(cluster, text.replace(right, wrong))


def test_bucket_settings_are_those_of_the_s3_api(cluster: S3Cluster, s3: Any) -> None:
    cluster.secret("alice")
    named = {"Bucket": (name := unique("settings"))}
    manifest = {"buckets": {name: {"owner": "alice"} | SETTINGS}}
    assert [apply(cluster, manifest).stdout, apply(cluster, manifest).stdout] == [f"create bucket {name}\n", NOTHING]
    assert s3.get_bucket_lifecycle_configuration(**named)["Rules"] == [SETTINGS["lifecycle"][0] | {"ID": "rule-1"}]
    assert s3.get_bucket_cors(**named)["CORSRules"] == SETTINGS["cors"]
    assert s3.get_bucket_tagging(**named)["TagSet"] == [{"Key": "env", "Value": "prod"}]
    written = s3.put_object(**named, Key="a&b/c", Tagging="k=v")
    assert (written["SSEKMSKeyId"], "rule-1" in written["Expiration"]) == ("second", True)
    assert_denied(s3.delete_object, **named, Key="a&b/c", VersionId=written["VersionId"])
    assert_denied(s3.put_bucket_policy, **named, Policy=public(name))
    assert_fails("AccessControlListNotSupported", s3.put_object, **named, Key="b", ACL="public-read")
    removed = apply(cluster, {"buckets": {name: {field: "none" for field in SETTINGS.keys() - {"object-lock"}}}})
    assert "turns BlockPublicAcls off" in widenings(removed)[0]
    assert_fails("NoSuchLifecycleConfiguration", s3.get_bucket_lifecycle_configuration, **named)
    cluster.wait_for("the gateway's cache", lambda: not error_of(s3.put_object, **named, Key="b", ACL="public-read"))
    assert {"Expiration", "SSEKMSKeyId"}.isdisjoint(s3.put_object(**named, Key="a&b/d", Tagging="k=v"))


@pytest.mark.parametrize(
    ("settings", "cause"),
    [
        ({"lifecycle": [{"Status": "Enabled", "Filter": {"Prefx": "a/"}, "Expiration": {"Days": 1}}]}, "Filter has no element"),
        ({"lifecycle": [{"Status": "Enabled", "Filter": {"Prefix": None}, "Expiration": {"Days": 1}}]}, "Prefix has no value"),
        ({"lifecycle": [{"Status": "Enabled", "Filter": {"Prefix": []}, "Expiration": {"Days": 1}}]}, "Prefix of a filter must not be an empty list"),
        (
            {"lifecycle": [{"Status": "Enabled", "Filter": {"And": {"Tags": []}}, "Expiration": {"Days": 1}}]},
            "Tags of a filter must not be an empty list",
        ),
        ({"lifecycle": [{"Status": "Enabled", "Filter": {"Prefix": {}}, "Expiration": {"Days": 1}}]}, "Prefix has no value"),
        ({"lifecycle": [{"Status": "Enabled", "Filter": "", "Expiration": {"Days": 1}}]}, "Filter must have fields"),
        ({"lifecycle": [{"Status": "Enabled", "Prefix": [], "Expiration": {"Days": 1}}]}, "Prefix must be a single value"),
        ({"lifecycle": [{"Status": "Enabled", "Filter": {}, "Expiration": {"Days": 0}}]}, "must be a positive integer"),
        ({"object-lock": False}, "cannot be disabled"),
        ({"versioning": False}, "Object Lock requires versioning"),
        ({"encryption": {"SSEAlgorithm": "aws:kms", "KMSMasterKeyID": "third"}}, "master key third does not exist"),
        ({"cors": [{"AllowedOrigins": "*", "AllowedMethods": "PATCH"}]}, "PATCH is not one of"),
        ({"ownership": "Enforced"}, "ObjectOwnership must be"),
        ({"tags": {"aws:a": "b"}}, "reserved"),
        ({"block-public-access": True, "policy": public("*")}, "Block Public Access denies"),
    ],
)
def test_a_setting_that_the_s3_api_rejects_is_a_mistake(cluster: S3Cluster, locked: Bucket, settings: object, cause: str) -> None:
    assert cause in mistake(cluster, {"users": {unique("first"): {}}, "buckets": {locked: settings}})


def test_named_policies_and_disabled_users(cluster: S3Cluster, bucket: Bucket) -> None:
    def change(**fields: object) -> list[str]:
        manifest = {"policies": {name: policy(allow("s3:PutObject"))}, "users": {user: fields}}
        apply(cluster, manifest)
        assert apply(cluster, manifest).stdout == NOTHING
        return [verdict(cluster, user, action, f"{bucket}/a") for action in ("s3:GetObject", "s3:PutObject")]

    name, user = unique("writes"), unique("user")
    assert change(secret=SECRET, attach=["readonly", name]) == ["allowed", "allowed"]
    assert change(attach=[name]) == ["denied", "allowed"]
    assert "allowed" not in change(disabled=True, secret=SECRET)
    assert change(disabled=False) == ["denied", "allowed"]
    assert "policy readonli does not exist" in mistake(cluster, {"users": {user: {"attach": "readonli"}}})
    assert "is built in" in mistake(cluster, {"policies": {"readonly": policy(allow("s3:*"))}})


def test_a_deny_can_name_what_the_same_file_creates(cluster: S3Cluster) -> None:
    user, first, second, host = unique("user"), unique("a"), unique("b"), f"{unique('id')}.invalid"
    federated = {"Principal": {"Federated": f"arn:aws:iam:::oidc-provider/{host}"}, "Action": "sts:AssumeRoleWithWebIdentity"}
    trust = policy(
        {"Effect": "Allow", "Condition": {"StringEquals": {f"{host}:aud": "a"}}} | federated,
        {"Effect": "Deny", "Condition": {"StringEquals": {f"{host}:sub": "eve"}}} | federated,
        {"Effect": "Deny", "Principal": {"AWS": [user, f"arn:aws:iam:::role/{second}"]}, "Action": "sts:AssumeRole"},
    )
    manifest = {
        "roles": {first: {"trust": trust}, second: {"trust": trusting(user)}},
        "providers": {f"https://{host}": {"audiences": "a", "jwks": JWKS, "role": first, "policy-claim": "policy"}},
    }
    assert f"user {user} does not exist" in mistake(cluster, manifest)
    apply(cluster, manifest := manifest | {"users": {user: {}}})
    assert apply(cluster, manifest, "--dry-run").stdout == NOTHING
    assert cluster.ozone("admin", "policy", "list", "--role", first) == ""


def everything() -> dict[str, Any]:
    key = {"secret": SECRET, "expires": "2040-01-31T01:02:03.456Z", "policy": policy(allow("s3:GetObject")), "description": "Nächtlich: #1"}
    conditional = policy(deny("s3:*", Condition={"Bool": {"aws:SecureTransport": False}, "NumericLessThan": {"aws:EpochTime": 5}}))
    return {
        "policies": {"tls": conditional},
        "users": {
            "ann": {"secret": SECRET, "groups": ["staff"], "keys": {"job": key, "idle": {"secret": SECRET, "disabled": True}}, "path": "/hr/"},
            "ben": {"secret": SECRET, "attach": ["readonly", "tls"], "policies": {"own": conditional}, "disabled": True},
        },
        "groups": {"staff": {"attach": ["tls"], "policies": {"own": conditional}}, "empty": {}},
        "providers": {"https://id.invalid": {"audiences": ["a", "b"], "jwks": JWKS}},
        "roles": {"auditor": {"trust": trusting("ann"), "attach": ["readonly"], "session-duration": "2h", "tags": {"a": "b"}}},
        "buckets": {"full": {"owner": "ann", "quota": "1234567"} | SETTINGS, "site": {"owner": "admin", "policy": public("site")}},
    }


def test_an_export_has_no_secret_changes_nothing_and_rebuilds_the_state(own: S3Cluster) -> None:
    start(own)
    apply(own, everything())
    own.ozone("sh", "bucket", "link", "/s3v/site", "/s3v/alias")
    own.client("admin", "secret-of-admin").put_bucket_tagging(Bucket="site", Tagging={"TagSet": [{"Key": it, "Value": ""} for it in "zya"]})
    exported = own.ozone("admin", "export")
    assert "secret" not in exported
    assert [apply(own, exported, *options).stdout for options in ([], ["--prune"])] == [NOTHING, NOTHING]
    apply(own, {section: {} for section in ("policies", "users", "groups", "providers", "roles")}, "--prune")
    for name in ("full", "alias"):
        own.ozone("sh", "bucket", "delete", f"/s3v/{name}")
    assert list(listed(own)) == ["admin"]
    assert "secret is required" in mistake(own, exported)
    apply(own, re.sub(r"^( +)(job|idle):\n", rf"\g<0>\1  secret: {SECRET}\n", exported, flags=re.MULTILINE))
    assert own.ozone("admin", "export") == exported


def test_pruning_removes_what_the_file_omits_but_no_bucket_data_or_administrator(own: S3Cluster) -> None:
    start(own)
    apply(own, everything())
    s3, (stranger, _) = own.client("admin", "secret-of-admin"), add_user(own)
    s3.put_object(Bucket="site", Key="a", Body=b"data")
    assert "has the name of an administrator" in apply(own, {"users": {(caller := getpass.getuser()): {}}}).stderr
    before, manifest = own.ozone("admin", "export"), {"users": {"ben": {}}, "groups": {}, "buckets": {"site": {}}}
    foreseen = apply(own, manifest, "--prune", "--dry-run")
    assert own.ozone("admin", "export") == before
    done = apply(own, manifest, "--prune")
    assert foreseen.stdout == "".join(f"would {line}\n" for line in done.stdout.splitlines())
    for line in ("user ann", f"user {stranger}", "group staff", "policy own of user ben", "the policy of bucket site"):
        assert f"remove {line}\n" in done.stdout
    assert "user ann is removed, but still owns bucket full" in done.stderr
    assert any(it.startswith("detach policy tls from user ben: no longer denies") for it in widenings(done))
    assert listed(own).keys() == {"admin", "ben", caller}
    assert "auditor" in own.ozone("admin", "role", "list")
    assert s3.get_object(Bucket="site", Key="a")["Body"].read() == b"data"
    assert [it["name"] for it in json.loads(own.ozone("sh", "bucket", "list", "/s3v"))] == ["full", "site"]
    assert apply(own, manifest, "--prune").stdout == NOTHING


def test_the_file_states_the_guards(own: S3Cluster) -> None:
    own.start()
    manifest = {"users": {"ann": {"secret": SECRET, "policies": {"limit": policy(deny("s3:DeleteObject"))}}}, "buckets": {"team": {"owner": "ann"}}}
    assert "access control is off" in apply(own, manifest).stderr
    assert apply(own, {"cluster": {"single-account": True}}).stdout == "enable access-control\nenable single-account\n"
    own.wait_for("the guards", lambda: own.attempt("admin", "policy", "check", "ann", "s3:CreateBucket", "hers").stdout.startswith("denied"))
    assert "requires access-control" in mistake(own, {"cluster": {"access-control": False}})
    opened = apply(own, {"cluster": {"access-control": False, "single-account": False}})
    assert "disable access-control: any client can act as any user" in widenings(opened)


def test_a_widening_names_all_that_a_statement_adds(cluster: S3Cluster) -> None:
    user, _ = add_user(cluster)
    (line,) = widenings(apply(cluster, {"users": {user: {"attach": ["readonly"]}}}))
    assert "allows s3:GetBucketLocation, s3:GetObject on arn:aws:s3:::*" in line


def test_a_second_run_lifts_the_fence_of_a_member_whom_the_file_does_not_name(cluster: S3Cluster) -> None:
    (user, _), group, fence = add_user(cluster), unique("group"), "ozone-admin-apply-in-progress"
    cluster.ozone("admin", "group", "add", group, user)
    cluster.ozone("admin", "policy", "set", user, fence, "-", given=policy(deny("s3:*")))
    assert f"user {user} keeps the policy {fence}" in apply(cluster, {"buckets": {}}).stderr
    assert f"remove policy {fence} of user {user}" in apply(cluster, {"groups": {group: {"attach": ["readonly"]}}}).stdout
