"""A name carries no rights: who has left stays out on every interface, and the next user of that name inherits nothing."""

import json
import urllib.error
import urllib.request

import pytest

from tests.harness.clusters import Clusters
from tests.harness.configuration import read_site
from tests.s3.errors import assert_denied
from tests.s3.gateway import ACCESS_CONTROL, S3Cluster, exported, unique
from tests.s3.guards import ADMIN, ADMINISTRATOR, KEY_FILE, login_of, member, restart
from tests.s3.principals import allow

SECURE = pytest.mark.s3_cluster(ACCESS_CONTROL, "--secure")


class Person:
    """A user with a key file, and a volume with one key."""

    def __init__(self, cluster: S3Cluster) -> None:
        self.cluster, self.name = cluster, unique("bob")
        self.login, self.key = login_of(cluster, self.name), f"/{self.name}/notes/n"
        cluster.ozone("sh", "volume", "create", "--user", self.name, f"/{self.name}")
        cluster.ozone(*self.login, "sh", "bucket", "create", f"/{self.name}/notes")
        cluster.ozone(*self.login, "sh", "key", "put", self.key, "/etc/hosts")

    def error(self, *words: str) -> str:
        return self.cluster.attempt(*self.login, *(words or ("sh", "key", "cat", self.key))).stderr

    def renew_key_file(self) -> None:
        (self.cluster.root / self.name).unlink()
        login_of(self.cluster, self.name)


def console(cluster: S3Cluster, call: str, token: str = "guest", body: object = None, **headers: str) -> tuple[int, str]:
    """A GET, or with a body a PUT."""
    url = cluster.url("console") + call
    data = None if body is None else json.dumps(body).encode()
    request = urllib.request.Request(url, data, {"X-Console-Session": token} | headers, method="PUT" if data else "GET")
    try:
        with urllib.request.urlopen(request) as response:
            return response.status, response.read().decode()
    except urllib.error.HTTPError as error:
        return error.code, error.read().decode()


def log_in(cluster: S3Cluster, keys: dict[str, str]) -> str:
    login = {"accessKey": keys["AccessKeyId"], "secret": keys["SecretAccessKey"]}
    return json.loads(console(cluster, "console/s3/session", body=login)[1])["token"]


@pytest.fixture
def team(clusters: Clusters) -> S3Cluster:
    """A new cluster that starts with nothing but an administrator."""
    cluster = clusters.add(S3Cluster(clusters.binary, clusters.directory("team"), {}))
    restart(cluster, ADMINISTRATOR)
    return cluster


@SECURE
def test_a_user_with_only_a_key_file_is_disabled_in_every_volume(cluster: S3Cluster) -> None:
    bob = Person(cluster)
    cluster.ozone("admin", "user", "disable", bob.name)
    assert "is disabled" in bob.error()
    cluster.ozone("admin", "user", "enable", bob.name)
    assert not bob.error()


@SECURE
def test_a_removed_user_gets_no_new_key_and_the_old_key_file_stays_invalid_for_a_successor(cluster: S3Cluster) -> None:
    bob = Person(cluster)
    cluster.ozone(*bob.login, "s3", "getsecret")
    cluster.ozone("admin", "user", "remove", bob.name)
    assert "was removed" in bob.error() and "was removed" in bob.error("s3", "getsecret")
    assert bob.name not in cluster.ozone("admin", "user", "list")
    assert "--inherit" in cluster.attempt("admin", "user", "add", bob.name).stderr
    cluster.ozone("admin", "user", "add", "--inherit", bob.name)
    assert "revoked" in bob.error()
    bob.renew_key_file()
    assert not bob.error()


@SECURE
def test_one_key_file_is_revoked_alone_and_also_at_the_console(cluster: S3Cluster) -> None:
    bob, other = Person(cluster), Person(cluster)

    def status_at_console() -> int:
        header = cluster.ozone(*bob.login, "keys", "header").strip().removeprefix("Authorization: ")
        return console(cluster, "console/own-keys", Authorization=header)[0]

    assert status_at_console() == 200
    cluster.ozone("keys", "revoke", bob.name)
    assert "revoked" in bob.error() and status_at_console() == 403 and not other.error()
    bob.renew_key_file()
    assert not bob.error()


@SECURE
def test_a_user_who_is_locked_out_gets_no_page_of_the_om(cluster: S3Cluster) -> None:
    address = read_site(cluster.conf)["ozone.om.http-address"]
    for words in (("keys", "revoke"), ("admin", "user", "disable"), ("admin", "user", "remove")):
        bob = Person(cluster)
        name, value = cluster.ozone(*bob.login, "keys", "header").strip().split(": ")
        request = urllib.request.Request(f"http://{address}/jmx", headers={name: value})
        urllib.request.urlopen(request).close()
        cluster.ozone(*words, bob.name)
        with pytest.raises(urllib.error.HTTPError, match="403"):
            urllib.request.urlopen(request)


@pytest.mark.s3_cluster(ACCESS_CONTROL | {"ozone.s3g.secret.http.enabled": "true"}, "--secure")
def test_a_revoked_key_file_gets_no_secret_from_a_gateway(cluster: S3Cluster) -> None:
    bob = Person(cluster)
    name, value = cluster.ozone(*bob.login, "keys", "header").strip().split(": ")
    cluster.ozone("keys", "revoke", bob.name)
    with pytest.raises(urllib.error.HTTPError, match="403"):
        urllib.request.urlopen(urllib.request.Request(f"{cluster.web_admin}/secret", headers={name: value}, method="PUT"))


@pytest.mark.s3_cluster(ACCESS_CONTROL | {"ozone.om.multitenancy.enabled": "true"}, "--secure")
def test_a_removed_user_leaves_every_tenant(cluster: S3Cluster) -> None:
    cluster.ozone("tenant", "create", "shop")
    cluster.ozone("tenant", "user", "assign", "bob", "-t", "shop")
    cluster.ozone("tenant", "user", "assign-admin", "shop$bob", "-t", "shop")
    for verb in ("remove", "add"):
        cluster.ozone("admin", "user", verb, "bob")
    assert "bob" not in cluster.ozone("tenant", "user", "list", "shop")


@SECURE
def test_a_key_file_cannot_be_given_a_later_date(cluster: S3Cluster) -> None:
    bob = Person(cluster)
    cluster.ozone("keys", "revoke", bob.name)
    file = cluster.root / bob.name
    file.write_text(file.read_text().replace("+1", "+9", 1))
    assert cluster.attempt("-D", f"{KEY_FILE}={file}", "sh", "key", "cat", bob.key).returncode


@pytest.mark.s3_cluster(ACCESS_CONTROL)
def test_a_new_user_takes_neither_a_former_users_buckets_nor_an_administrators_name(cluster: S3Cluster) -> None:
    owner, idle = unique("bob"), unique("ann")
    cluster.client_of(exported(cluster.ozone("admin", "user", "add", owner, "-e"))).create_bucket(Bucket=owner)
    cluster.ozone("admin", "user", "add", idle)
    for name in (owner, idle):
        cluster.ozone("admin", "user", "remove", name)
    cluster.ozone("admin", "user", "add", idle)
    for name in (owner, "root"):
        assert "--inherit" in cluster.attempt("admin", "user", "add", name).stderr


@pytest.mark.s3_cluster(ACCESS_CONTROL)
def test_user_add_names_the_buckets_that_an_unknown_name_already_owns(cluster: S3Cluster) -> None:
    name = unique("eve")
    cluster.ozone("sh", "bucket", "create", "--user", name, f"/s3v/{name}")
    assert f"already belong to {name}: {name}" in cluster.attempt("admin", "user", "add", name).stderr


def test_a_new_cluster_with_an_administrator_is_a_single_account(team: S3Cluster) -> None:
    team.client_of(ADMIN).create_bucket(Bucket="inbox")
    _, bob = member(team, allow("s3:PutObject"))
    bob.put_object(Bucket="inbox", Key="k", Body=b"1")
    assert_denied(bob.get_object, Bucket="inbox", Key="k")
    assert_denied(bob.create_bucket, Bucket="own")


def test_the_console_adds_no_user_twice_marks_administrators_and_keeps_the_last_one(team: S3Cluster) -> None:
    token = log_in(team, ADMIN)

    def change(what: str, user: str) -> tuple[int, str]:
        return console(team, "console/users", token, {"change": what, "user": user})

    assert change("addUser", "ana")[0] == 200
    team.ozone("admin", "access-key", "add", "-u", "ana")
    team.ozone("admin", "access-key", "remove", "-u", "ana", "ana")
    assert "already exists" in change("addUser", "ana")[1]
    assert "name of an administrator" in change("addUser", "root")[1]
    assert "cannot remove themselves" in change("removeUser", "admin")[1]
    users = json.loads(console(team, "console/users", token)[1])["users"]
    assert {it["name"]: it["isAdministrator"] for it in users} == {"admin": True, "ana": False}


def test_the_console_shows_the_cluster_only_to_operators(team: S3Cluster) -> None:
    user = log_in(team, exported(team.ozone("admin", "user", "add", "ana", "-e")))
    for call in ("console/cluster", "api/v1/datanodes"):
        assert [console(team, call, token)[0] for token in ("guest", user, log_in(team, ADMIN))] == [401, 403, 200]
