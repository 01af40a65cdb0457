"""In `ozone local run --secure`, S3 and `ozone sh` agree on what is denied, with and without access control."""

import json
import re
import subprocess
import urllib.error
import urllib.request

import pytest

from tests.harness.clusters import Clusters
from tests.harness.configuration import read_site
from tests.s3.errors import assert_denied
from tests.s3.gateway import ACCESS_CONTROL, Client, S3Cluster, cluster_variants, exported, unique
from tests.s3.guards import restart

KEY_FILE = "ozonide.security.key.file"
WITHOUT_ACCESS_CONTROL = pytest.mark.s3_cluster({"ozonide.s3.access.control": "false"}, "--secure")
WITH_ACCESS_CONTROL = pytest.mark.s3_cluster(ACCESS_CONTROL, "--secure")
BOTH_MODES = cluster_variants(acls=WITHOUT_ACCESS_CONTROL, access_control=WITH_ACCESS_CONTROL)


class Team:
    """alice owns a bucket with one object. bob has a key file, and an access key for each of his two names."""

    def __init__(self, cluster: S3Cluster) -> None:
        self.cluster, self.root = cluster, cluster.root
        # Gateways cache the policies of a user, so each test has users of its own.
        self.alice, self.bob, self.name = map(unique, ("alice", "bob", "bucket"))
        self.keys = {}
        for user in (self.alice, self.bob):
            self.ozone("-D", f"{KEY_FILE}={self.root}/data/cluster.keys", "keys", "give", user, "-o", self.root / user)
            self.ozone("sh", "volume", "addacl", "-a", f"user:{user}:rwlc", "/s3v")
            self.keys[user] = self.ozone("admin", "user", "add", user, "-e")
        self.keys[f"{self.bob}@KEYS"] = self.ozone("s3", "getsecret", "-e", user=self.bob)
        self.owner, self.key = self.s3(self.alice), {"Bucket": self.name, "Key": "k"}
        self.owner.create_bucket(Bucket=self.name, ObjectLockEnabledForBucket=True)
        self.version = self.owner.put_object(**self.key, Body=b"1")["VersionId"]

    def login(self, user: str | None) -> list[str]:
        return ["-D", f"{KEY_FILE}={self.root / user}"] if user else []

    def attempt(self, *words: object, user: str | None = None, given: str = "") -> subprocess.CompletedProcess[str]:
        return self.cluster.attempt(*self.login(user), *words, given=given)

    def ozone(self, *words: object, user: str | None = None, given: str = "") -> str:
        return self.cluster.ozone(*self.login(user), *words, given=given)

    def s3(self, access_id: str, service: str = "s3") -> Client:
        return self.cluster.client(access_id, exported(self.keys[access_id])["SecretAccessKey"], service)

    def grant_bob(self, on_bucket, on_key=None):
        self.ozone("sh", "bucket", "addacl", "-a", f"user:{self.bob}:{on_bucket}", f"/s3v/{self.name}")
        if on_key:
            self.ozone("sh", "key", "addacl", "-a", f"user:{self.bob}:{on_key}", f"/s3v/{self.name}/k")

    def deny_reading(self, access_id):
        statement = {"Effect": "Deny", "Action": "s3:GetObject", "Resource": f"arn:aws:s3:::{self.name}/*"}
        self.ozone("admin", "policy", "set", access_id, "deny", "-", given=json.dumps({"Statement": statement}))

    def assert_bob_cannot_read(self, bucket):
        for access_id in (self.bob, f"{self.bob}@KEYS"):
            assert_denied(self.s3(access_id).get_object, Bucket=bucket, Key="k")
            assert re.search("^denied", self.attempt("admin", "policy", "check", access_id, "s3:GetObject", f"{bucket}/k").stdout)
        assert "PERMISSION_DENIED" in self.attempt("sh", "key", "cat", f"/s3v/{bucket}/k", user=self.bob).stderr
        assert re.search(r"READ +no +a policy", self.ozone("sh", "key", "getacl", f"/s3v/{bucket}/k", f"--explain={self.bob}"))


@pytest.fixture
def team(cluster: S3Cluster) -> Team:
    return Team(cluster)


@BOTH_MODES
def test_acls_let_a_user_read_under_each_name(team: Team) -> None:
    team.grant_bob("r", "r")
    for access_id in (team.bob, f"{team.bob}@KEYS"):
        assert team.s3(access_id).get_object(**team.key)["Body"].read() == b"1"
    assert team.ozone("sh", "key", "cat", f"/s3v/{team.name}/k", user=team.bob) == "1"


@BOTH_MODES
def test_a_deny_for_the_short_name_holds_for_the_principal(team: Team) -> None:
    team.grant_bob("r", "r")
    team.deny_reading(team.bob)
    team.assert_bob_cannot_read(team.name)


@BOTH_MODES
def test_a_deny_for_the_principal_holds_for_the_short_name(team: Team) -> None:
    team.grant_bob("r", "r")
    team.deny_reading(f"{team.bob}@KEYS")
    team.assert_bob_cannot_read(team.name)


@BOTH_MODES
def test_a_deny_holds_through_a_link_of_the_user(team: Team) -> None:
    team.grant_bob("r", "r")
    team.deny_reading(team.bob)
    team.ozone("sh", "bucket", "link", f"/s3v/{team.name}", f"/s3v/{team.name}-link", user=team.bob)
    team.assert_bob_cannot_read(f"{team.name}-link")


@BOTH_MODES
def test_a_user_without_rights_neither_deletes_a_hidden_version_nor_leaves_a_delete_marker(team: Team) -> None:
    bob = team.s3(team.bob)
    team.owner.delete_object(**team.key)
    assert_denied(bob.delete_object, **team.key, VersionId=team.version)
    done = bob.delete_objects(Bucket=team.name, Delete={"Objects": [{"Key": "new"}]})
    assert [error["Code"] for error in done.get("Errors", [])] == ["AccessDenied"]
    listed = team.owner.list_object_versions(Bucket=team.name)
    assert (len(listed["Versions"]), len(listed["DeleteMarkers"])) == (1, 1)


@BOTH_MODES
def test_the_right_to_write_changes_neither_locks_nor_acls(team: Team) -> None:
    bob = team.s3(team.bob)
    team.grant_bob("rw", "r")
    team.owner.put_object_legal_hold(**team.key, LegalHold={"Status": "ON"})
    assert_denied(bob.put_object_legal_hold, **team.key, LegalHold={"Status": "OFF"})
    assert_denied(bob.put_object_acl, **team.key, ACL="public-read")
    assert_denied(bob.put_object, Bucket=team.name, Key="his", ObjectLockLegalHoldStatus="ON")
    bob.put_object(Bucket=team.name, Key="his")


@BOTH_MODES
def test_a_directory_operation_that_a_policy_stops_halfway_fails_and_says_so(team: Team) -> None:
    bucket = f"/s3v/{team.name}-legacy"
    team.ozone("sh", "bucket", "create", "--layout", "LEGACY", bucket)
    team.ozone("sh", "bucket", "addacl", "-a", f"user:{team.bob}:a,user:{team.bob}:a[DEFAULT]", bucket)
    for name in ("top/open", "top/secret/x", "other/open", "other/secret/x"):
        team.ozone("sh", "key", "put", f"{bucket}/{name}", __file__)
    deny = {"Effect": "Deny", "Action": "s3:DeleteObject", "Resource": f"arn:aws:s3:::{team.name}-legacy/*/secret/x"}
    team.ozone("admin", "policy", "set", team.bob, "deny", "-", given=json.dumps({"Statement": deny}))
    deleted = team.attempt("fs", "-rm", "-r", "-skipTrash", f"{bucket}/top", user=team.bob)
    assert (deleted.returncode, deleted.stdout) == (1, "")
    assert "top/secret/x" in deleted.stderr
    moved = team.attempt("fs", "-mv", f"{bucket}/other", f"{bucket}/moved", user=team.bob)
    assert re.search("keys, which stay under the new name.*explicit Deny", moved.stderr)


@BOTH_MODES
def test_a_policy_for_a_group_without_members_gets_a_warning(team: Team) -> None:
    deny = json.dumps({"Statement": {"Effect": "Deny", "Action": "s3:GetObject", "Resource": "*"}})
    team.ozone("admin", "group", "add", team.name, team.bob)
    for group, warning in ((team.name, "^$"), (f"{team.name}x", "has no members")):
        assert re.search(warning, team.attempt("admin", "policy", "set", "--group", group, "deny", "-", given=deny).stderr)


@BOTH_MODES
def test_deleting_a_bucket_recursively_destroys_no_version_that_a_policy_protects(team: Team) -> None:
    everything = {"Effect": "Allow", "Action": "s3:*", "Resource": "*"}
    statements = [everything, everything | {"Effect": "Deny", "Action": ["s3:DeleteObjectVersion", "s3:DeleteBucket"]}]
    team.ozone("admin", "policy", "set", team.bob, "writer", "-", given=json.dumps({"Statement": statements}))
    result = team.attempt("sh", "bucket", "delete", "-r", "-y", f"/s3v/{team.name}", user=team.bob)
    assert "Could not delete" in result.stdout + result.stderr
    assert team.owner.get_object(**team.key)["Body"].read() == b"1"


@WITH_ACCESS_CONTROL
def test_a_deny_of_the_bucket_policy_holds_through_every_api(team: Team) -> None:
    team.grant_bob("r", "r")
    for principal in (team.bob, f"{team.bob}@KEYS"):
        statement = {"Effect": "Deny", "Principal": {"AWS": principal}, "Action": "s3:GetObject", "Resource": f"arn:aws:s3:::{team.name}/*"}
        team.owner.put_bucket_policy(Bucket=team.name, Policy=json.dumps({"Statement": statement}))
        team.assert_bob_cannot_read(team.name)


@WITH_ACCESS_CONTROL
def test_a_deny_on_access_keys_holds_under_every_name(team: Team) -> None:
    for named in (team.bob, f"{team.bob}@KEYS"):
        statement = {"Effect": "Deny", "Action": "iam:CreateAccessKey", "Resource": f"arn:aws:iam:::user/{named}"}
        team.ozone("admin", "policy", "set", named, "keys", "-", given=json.dumps({"Statement": statement}))
        for access_id in (team.bob, f"{team.bob}@KEYS"):
            assert_denied(team.s3(access_id, "iam").create_access_key)
        team.ozone("admin", "policy", "remove", named, "keys")
    team.s3(f"{team.bob}@KEYS", "iam").create_access_key()


@WITH_ACCESS_CONTROL
def test_a_new_user_inherits_nothing_from_a_removed_one_who_had_two_names(team: Team) -> None:
    statement = {"Effect": "Allow", "Action": "s3:*", "Resource": "*"}
    team.ozone("admin", "policy", "set", team.bob, "all", "-", given=json.dumps({"Statement": statement}))
    assert f"{team.bob}@KEYS" in team.attempt("admin", "user", "remove", team.bob).stderr
    assert team.bob not in team.ozone("admin", "user", "list")
    team.ozone("admin", "user", "add", "--inherit", team.bob)
    assert "all" not in team.attempt("admin", "policy", "list", team.bob).stdout


@WITH_ACCESS_CONTROL
def test_removing_one_name_lifts_no_deny_of_the_other(team: Team) -> None:
    team.grant_bob("r", "r")
    team.deny_reading(f"{team.bob}@KEYS")
    assert f"same user as {team.bob}," in team.attempt("admin", "user", "remove", f"{team.bob}@KEYS").stderr
    assert_denied(team.s3(team.bob).get_object, **team.key)


@BOTH_MODES
def test_no_tls_handshake_fails(team: Team) -> None:
    """This test comes last, so that the log has the requests of all other tests."""
    assert "TLS handshake failed" not in team.cluster.log("local")


def test_a_disabled_administrator_gets_no_secret_from_the_web_ports(clusters: Clusters) -> None:
    settings = ACCESS_CONTROL | {"ozone.s3g.secret.http.enabled": "true", "hadoop.user.group.static.mapping.overrides": "bob=ops"}
    cluster = clusters.add(S3Cluster(clusters.binary, clusters.directory("disabled"), settings, "--secure", "--datanodes", "1"))
    restart(cluster, {})
    cluster.ozone("-D", f"{KEY_FILE}={cluster.root}/data/cluster.keys", "keys", "give", "bob", "-o", cluster.root / "bob")
    cluster.ozone("admin", "user", "add", "bob")
    cluster.ozone("admin", "user", "disable", "bob")
    cluster.settings |= {"ozone.administrators.groups": "ops", "ozone.s3.administrators.groups": "ops"}
    restart(cluster, {})

    def status(method: str, url: str) -> int:
        header = cluster.ozone("-D", f"{KEY_FILE}={cluster.root / 'bob'}", "keys", "header").strip().split(": ", 1)
        try:
            with urllib.request.urlopen(urllib.request.Request(url, headers=dict([header]), method=method)) as response:
                return response.status
        except urllib.error.HTTPError as error:
            return error.code

    om = read_site(cluster.conf)["ozone.om.http-address"]
    requests = [("GET", f"http://{om}/dbCheckpoint"), ("PUT", f"{cluster.web_admin}/secret/carol")]
    assert [status(*it) for it in requests] == [403, 403]
    cluster.ozone("admin", "user", "enable", "bob")
    assert [status(*it) for it in requests] == [200, 200]
