"""No restore, upgrade or lower feature level disables a guard of S3 access (docs/s3/users.md)."""

import json
import time

import pytest

from tests.faults.test_restore_choice import RETENTION, moment
from tests.harness import sigv4
from tests.harness.archives import await_complete
from tests.harness.objects import Objects
from tests.harness.restorable import Restorable, restorable
from tests.harness.settings import NO_ARCHIVE
from tests.s3.errors import assert_fails
from tests.s3.gateway import S3Cluster, policy
from tests.s3.guards import SETTING, VARIABLES, add_gateway, guards, restart, switch
from tests.s3.principals import REVOCATION_TIMEOUT_SECONDS, add_role
from tests.s3.provider import Provider

BOTH = {"accessControl": True, "singleAccount": True, "administrator": None}


def stored(cluster: Restorable) -> dict[str, object]:
    return json.loads(cluster.admin.run("admin", "guard", "show", "--json"))


@pytest.mark.virtual
def test_a_restore_to_an_earlier_time_keeps_the_guards(clusters):
    cluster = restorable(clusters, settings=RETENTION)
    await_complete(cluster)
    earlier = moment()
    cluster.admin.run("admin", "guard", "enable", "single-account")
    cluster.await_archive()
    cluster.down("om1")
    assert "the guard single-account was enabled" in cluster.offline("om1", "repair", "restore", "--om", "--at", earlier)
    cluster.up("om1")
    cluster.await_hold()
    assert stored(cluster) == BOTH
    assert "belong to one account" in cluster.admin.attempt("admin", "om", "lower-feature-level", "5").stderr


@pytest.mark.virtual
def test_a_running_gateway_stores_the_guards_that_a_backup_lacks(clusters):
    cluster = restorable(clusters, settings=NO_ARCHIVE)
    objects = Objects(cluster)
    objects.start_gateway()
    backup = cluster.back_up("backup")
    cluster.admin.run("admin", "guard", "enable", "single-account")

    def stranger_lists() -> int:
        time.sleep(2)
        return sigv4.request(objects.s3_address, "GET", "/", "nobody", "any")[0]

    assert stranger_lists() == 403
    cluster.repair("om1", "restore", backup, "--undo-revocations")
    assert not stored(cluster)["singleAccount"]
    assert stranger_lists() == 403
    cluster.until("the guards are stored again", lambda: stored(cluster) == BOTH)


def test_a_released_cluster_stores_its_access_control_once_the_upgrade_is_finalized(clusters, format_5):
    cluster = clusters.add(S3Cluster(format_5, clusters.directory("released"), {}, "--datanodes", "1"))
    restart(cluster, VARIABLES)
    cluster.binary = str(clusters.binary)
    restart(cluster, VARIABLES | {"OZONIDE_SINGLE_ACCOUNT": "true"})
    assert_fails("InvalidAccessKeyId", cluster.client("nobody").list_buckets)
    cluster.attempt("admin", "om", "finalizeupgrade")
    cluster.wait_for("the stored guard", lambda: guards(cluster)["accessControl"])
    restart(cluster, {})
    assert_fails("InvalidAccessKeyId", cluster.client("nobody").list_buckets)
    assert not guards(cluster)["singleAccount"]


def with_an_older_gateway(clusters, format_5) -> tuple[S3Cluster, str]:
    cluster = clusters.add(S3Cluster(clusters.binary, clusters.directory("mixed"), {}, "--datanodes", "1"))
    restart(cluster, VARIABLES)
    cluster.binary = str(format_5)
    address = add_gateway(cluster, "older", {SETTING: "true"})
    cluster.binary = str(clusters.binary)
    return cluster, address


def test_an_older_gateway_admits_no_user_of_a_single_account(clusters, format_5):
    cluster, older = with_an_older_gateway(clusters, format_5)
    assert sigv4.request(older, "PUT", "/before", "ann", cluster.secret("ann"))[0] == 200
    switch(cluster, "enable", "single-account")
    assert sigv4.request(older, "PUT", "/after", "bob", cluster.secret("bob"))[0] == 403


def test_an_older_gateway_accepts_no_ended_session(clusters, format_5):
    cluster, older = with_an_older_gateway(clusters, format_5)
    with Provider(cluster.root) as provider:
        federated = cluster.ozone("admin", "provider", "set", provider.issuer, "--audience", "storage").strip()
        is_ann = {"StringEquals": {f"{provider.name}:sub": "ann"}}
        trust = {"Effect": "Allow", "Principal": {"Federated": federated}, "Action": "sts:AssumeRoleWithWebIdentity", "Condition": is_ann}
        _, arn = add_role(cluster, policy(trust))
        sts = cluster.client_of(None, "sts")
        session = sts.assume_role_with_web_identity(RoleArn=arn, RoleSessionName="test", WebIdentityToken=provider.token())["Credentials"]
        provider.shutdown()

    def lists() -> bool:
        token = {"x-amz-security-token": session["SessionToken"]}
        return sigv4.request(older, "GET", "/", session["AccessKeyId"], session["SecretAccessKey"], headers=token)[0] == 200

    assert lists()
    cluster.ozone("admin", "user", "end-sessions", "ann", "--provider", provider.issuer)
    time.sleep(REVOCATION_TIMEOUT_SECONDS)
    assert not lists()
