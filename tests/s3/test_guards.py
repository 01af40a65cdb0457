"""The cluster stores access control, so that no start without a setting or a variable opens it (docs/s3/users.md)."""

import json
import time
import urllib.error
import urllib.request

import pytest

from tests.harness.clusters import Clusters
from tests.harness.configuration import read_site, write_site
from tests.harness.ports import HOST, free_ports
from tests.harness.sigv4 import request
from tests.s3.errors import assert_denied, assert_fails
from tests.s3.gateway import ACCESS_CONTROL, S3Cluster, exported, policy, unique
from tests.s3.guards import ADMIN, FOLLOW_SECONDS, SETTING, VARIABLES, add_gateway, guards, restart, switch
from tests.s3.principals import add_user, deny


@pytest.fixture
def own(clusters: Clusters) -> S3Cluster:
    """A cluster for this test alone, which is not started yet."""
    return clusters.add(S3Cluster(clusters.binary, clusters.directory(unique("own")), {}, "--datanodes", "1"))


def stranger_lists(address: str) -> int:
    return request(address, "GET", "/", "nobody", "anything")[0]


def problems(cluster: S3Cluster) -> str:
    return json.dumps([it for it in json.loads(cluster.attempt("admin", "status", "--json").stdout)["problems"] if "S3 gateway" in it["subject"]])


def test_a_start_without_the_variables_keeps_access_control_and_the_administrator(own: S3Cluster) -> None:
    restart(own, VARIABLES | {"OZONIDE_BUCKETS": "private"})
    own.client_of(ADMIN).put_object(Bucket="private", Key="pay", Body=b"secret")
    restart(own, {})
    assert_fails("InvalidAccessKeyId", own.client("nobody").get_object, Bucket="private", Key="pay")
    assert own.client_of(ADMIN).get_object(Bucket="private", Key="pay")["Body"].read() == b"secret"
    own.client_of(ADMIN, "iam").create_user(UserName="by-the-administrator")
    assert own.secret("ann") and "any access key" not in own.log("local")
    assert guards(own) == {"accessControl": True, "singleAccount": False, "administrator": "admin"}
    with pytest.raises(urllib.error.HTTPError, match="401"):
        urllib.request.urlopen(f"{own.url('console')}console/users")


def test_a_replaced_or_removed_administrator_is_none_any_more(own: S3Cluster) -> None:
    restart(own, VARIABLES)
    restart(own, {"OZONIDE_ACCESS_KEY": "boss", "OZONIDE_SECRET_KEY": "secret-of-boss"})
    restart(own, {})
    assert_denied(own.client_of(ADMIN, "iam").create_user, UserName="first")
    own.client("boss", "secret-of-boss", "iam").create_user(UserName="second")
    own.ozone("admin", "user", "remove", "boss")
    assert_denied(own.client_of(exported(own.ozone("admin", "user", "add", "boss", "-e")), "iam").create_user, UserName="third")


def test_an_administrator_who_is_named_before_the_finalization_is_stored_after_it(own: S3Cluster) -> None:
    restart(own, VARIABLES)
    own.ozone("admin", "om", "lower-feature-level", "5")
    restart(own, {"OZONIDE_ACCESS_KEY": "boss", "OZONIDE_SECRET_KEY": "secret-of-boss"})
    own.ozone("admin", "om", "finalizeupgrade")
    own.wait_for("the new administrator", lambda: guards(own)["administrator"] == "boss")


@pytest.mark.parametrize("listed", ["bob", "*"])
def test_a_disabled_user_is_no_administrator(own: S3Cluster, listed: str) -> None:
    restart(own, VARIABLES)
    own.secret("bob")
    own.ozone("admin", "user", "disable", "bob")
    own.settings |= {"ozone.administrators": listed}
    restart(own, VARIABLES)
    commands = [("admin", "user", "enable", "bob"), ("admin", "user", "add", "accomplice"), ("admin", "group", "create", "staff")]
    assert all(own.attempt(*words, HADOOP_USER_NAME="bob").returncode for words in commands)
    own.ozone(*commands[0])
    assert not any(own.attempt(*words, HADOOP_USER_NAME="bob").returncode for words in commands)


def test_the_user_of_a_gateway_is_not_disabled(own: S3Cluster, monkeypatch: pytest.MonkeyPatch) -> None:
    own.settings |= {"ozone.administrators": "*"}
    restart(own, VARIABLES)
    own.secret("s3g")
    with monkeypatch.context() as patch:
        patch.setenv("HADOOP_USER_NAME", "s3g")
        address = add_gateway(own, "second", {})
    own.wait_for("its heartbeat", lambda: address.rpartition(":")[2] in own.attempt("admin", "status", "--json").stdout)
    assert "runs as s3g" in own.attempt("admin", "user", "disable", "s3g").stderr
    assert request(address, "GET", "/", ADMIN["AccessKeyId"], ADMIN["SecretAccessKey"])[0] == 200


def test_an_administrator_is_not_disabled_and_outlives_a_revoked_secret(own: S3Cluster) -> None:
    own.settings |= {"ozone.administrators": "ops"}
    restart(own, VARIABLES)
    restart(own, {})
    own.secret("ops")
    for name in ("admin", "ops"):
        assert f"{name} is an administrator, and so cannot be disabled" in own.attempt("admin", "user", "disable", name).stderr

    own.ozone("s3", "revokesecret", "-y", "-u", "admin")
    assert_fails("InvalidAccessKeyId", own.client_of(ADMIN).list_buckets)
    assert guards(own)["administrator"] == "admin"
    own.client_of(exported(own.ozone("s3", "getsecret", "-e", "-u", "admin")), "iam").create_user(UserName="ann")
    own.ozone("s3", "revokesecret", "-y", "-u", "admin")
    assert "was the cluster's stored administrator" in own.attempt("admin", "user", "remove", "admin").stderr
    assert guards(own)["administrator"] is None


def test_a_disabled_user_becomes_no_administrator(own: S3Cluster) -> None:
    restart(own, VARIABLES)
    own.secret("boss")
    own.ozone("admin", "user", "disable", "boss")
    site = read_site(own.conf) | {"ozone.s3g.http-address": f"{HOST}:{free_ports(1)}", "ozone.s3g.webadmin.http.enabled": "false"}
    write_site(own.root / "conf" / "other", site)
    started = own.attempt("--config", own.root / "conf" / "other", "s3g", OZONIDE_ACCESS_KEY="boss", OZONIDE_SECRET_KEY="secret-of-boss")
    assert "boss is disabled, and so cannot become an administrator" in started.stderr
    assert guards(own)["administrator"] == "admin"


def test_a_start_without_the_variables_opens_no_cluster_before_its_finalization(own: S3Cluster) -> None:
    own.start()
    own.ozone("admin", "om", "lower-feature-level", "5")
    restart(own, VARIABLES)
    own.wait_for("the gateway's heartbeat", lambda: json.loads(own.attempt("admin", "status", "--json").stdout)["gateways"])
    restart(own, {})
    assert stranger_lists(own.address) == 403
    assert own.client_of(ADMIN).list_buckets()["Buckets"] == []

    own.ozone("admin", "om", "finalizeupgrade")
    # The gateway stores the guard when a request makes it read the guards again.
    for _ in range(2):
        assert stranger_lists(own.address) == 403
        time.sleep(FOLLOW_SECONDS)
    own.stop()
    [note] = own.data_directory.rglob("om.access-control")
    note.unlink()
    own.start()
    assert stranger_lists(own.address) == 403


def test_one_gateways_setting_guards_all_but_those_that_explicitly_differ(own: S3Cluster) -> None:
    own.start()
    assert stranger_lists(own.address) == 200
    add_gateway(own, "guarded", ACCESS_CONTROL)
    time.sleep(2 * FOLLOW_SECONDS)
    assert stranger_lists(own.address) == 403
    own.down("guarded")
    exempt = add_gateway(own, "exempt", {SETTING: "false"})
    assert (stranger_lists(exempt), stranger_lists(own.address)) == (200, 403)
    own.wait_for("the warning", lambda: "overrides the cluster's access control" in problems(own))

    switch(own, "enable", "single-account")
    assert stranger_lists(exempt) == 403 and "overrides" not in problems(own)
    assert "disable single-account first" in own.attempt("admin", "guard", "disable", "access-control").stderr
    switch(own, "disable", "single-account")
    assert stranger_lists(own.address) == 403
    switch(own, "disable", "access-control")
    assert stranger_lists(own.address) == 200


def test_a_gateway_that_cannot_learn_the_guards_serves_nothing(own: S3Cluster) -> None:
    own.settings |= ACCESS_CONTROL
    own.start()
    own.ozone("local", "stop", "om1", "--data-dir", own.data_directory)
    plain = add_gateway(own, "plain", {"ozone.client.failover.max.attempts": "2"})
    # Without access control, this request needs no Ozone Manager.
    identity = {"content-type": "application/x-www-form-urlencoded"}
    assert request(plain, "POST", "/", "nobody", "any", b"Action=GetCallerIdentity&Version=2011-06-15", headers=identity)[0] == 503
    own.ozone("local", "start", "om1", "--data-dir", own.data_directory)
    own.wait_for("the gateway", lambda: stranger_lists(plain) != 503)
    assert stranger_lists(plain) == 403


def test_status_and_apply_name_a_deny_that_has_no_effect(own: S3Cluster) -> None:
    own.start()
    own.wait_for("the gateway's heartbeat", lambda: json.loads(own.attempt("admin", "status", "--json").stdout)["gateways"])
    assert problems(own) == "[]"
    file = {"users": {"eve": {"secret": "secret-of-eve", "policies": {"none": json.loads(policy(deny("s3:*")))}}}}
    applied = own.attempt("admin", "apply", "-", given=json.dumps(file))
    assert "a Deny in the policy of user eve has no effect" in problems(own)
    assert "access control" in applied.stderr
    switch(own, "enable", "access-control")
    assert problems(own) == "[]"


def test_only_administrators_change_the_guards(own: S3Cluster) -> None:
    restart(own, VARIABLES)
    user, _ = add_user(own)
    assert "Only administrators" in own.attempt("admin", "guard", "disable", "access-control", HADOOP_USER_NAME=user).stderr
    assert guards(own)["accessControl"]


def test_the_variable_makes_only_a_new_cluster_a_single_account(own: S3Cluster, clusters: Clusters) -> None:
    wanted = VARIABLES | {"OZONIDE_SINGLE_ACCOUNT": "true"}
    restart(own, wanted)
    assert_denied(own.client_of(add_user(own)[1]).create_bucket, Bucket="mine")
    switch(own, "disable", "single-account")
    restart(own, wanted)
    assert not guards(own)["singleAccount"]
    own.stop()

    older = clusters.add(S3Cluster(clusters.binary, clusters.directory("older"), {}, "--datanodes", "1"))
    restart(older, VARIABLES)
    restart(older, wanted)
    older.client_of(add_user(older)[1]).create_bucket(Bucket="mine")
    assert "OZONIDE_SINGLE_ACCOUNT has no effect" in older.log("local")
    own.start()
