"""Operates an HA cluster with Kerberos on three machines in namespaces. Needs root and an MIT KDC."""

import os
from unittest import mock

import pytest

from tests.faults.realms import LOAD_BALANCER, kerberized
from tests.harness.deployed import GATEWAY, HTTP_PORTS
from tests.harness.machines import BUCKET

pytestmark = [pytest.mark.virtual, pytest.mark.hosts]

AUTHORIZER = "ozone.acl.authorizer.class"


def test_spnego_works_with_every_name_of_a_host(clusters, note):
    """_HOST is the full host name for every daemon. SPNEGO works with a short name, an address, and a load balancer's name."""
    cluster, realms = kerberized(clusters)
    cluster.require_full_host_names()
    cluster.add_gateway()
    cluster.network.write_hosts([f"{cluster.network.addresses['m2']} {LOAD_BALANCER}"])
    for host in (cluster.network.fqdn("m1"), "m1", cluster.network.addresses["m1"], LOAD_BALANCER):
        for service in ("om", "scm", "dn"):
            realms.expect({}, f"daemonlog -getlevel {host}:{HTTP_PORTS[service]} ozone", "Effective Level")
    realms.expect({}, f"daemonlog -getlevel {cluster.http_address(GATEWAY)} ozone", "Effective Level")
    cluster.admin.run("admin", "backup", cluster.backup)
    cluster.wipe("om2", "scm2")
    cluster.replace("scm2", "om2")
    note(cluster.verify())


def test_users_of_a_trusted_realm_are_served(clusters, note):
    """Users of a trusted realm reach OM, SCM and the HTTP ports, under the names that a Java regular expression gives them."""
    cluster, realms = kerberized(clusters)
    source = cluster.root / "source"
    source.write_text("from another realm")
    cluster.admin.run("sh", "volume", "create", "--user", "bob", "/bob")
    realms.expect(realms.login("bob"), "sh bucket create /bob/bucket")
    for maps_domain in (True, False):
        bob = realms.login("bob", maps_domain)
        realms.expect(bob, f"sh key put /bob/bucket/key {source}")
        realms.expect(bob, "sh key cat /bob/bucket/key", source.read_text())
        realms.expect(bob, "sh volume create /other", "PERMISSION_DENIED", fails=True)
        realms.expect(bob, "admin safemode status", "out of safe mode")
    carol = realms.login("carol")
    realms.expect(carol, f"daemonlog -getlevel {cluster.http_address('om1')} ozone", "Effective Level")
    realms.expect(carol, f"admin backup {cluster.backup}")
    with mock.patch.dict(os.environ, carol):
        note(cluster.verify())


def test_acls_apply_to_kerberos_users(clusters, note):
    """ACLs are enforced with the manual's settings, and the OM warns of the default authorizer.

    The test also tries a login with a keytab, and one from a keyring."""
    cluster, realms = kerberized(clusters)
    alice, key = realms.login("alice"), f"{BUCKET}/{next(iter(cluster.objects.files))}"
    for command in (f"sh key cat {key}", f"sh key delete {key}", "sh volume create /alice"):
        realms.expect(alice, command, "PERMISSION_DENIED", fails=True)
    login = f"-D ozonide.login.principal=admin -D ozonide.login.keytab={realms.own.keytab('admin')}"
    realms.expect({"KRB5CCNAME": f"FILE:{cluster.root}/none"}, f"{login} sh volume create /by-keytab")
    realms.expect({"KRB5CCNAME": "KEYRING:process:test"}, "sh volume list", "KRB5CCNAME=FILE:", fails=True)

    def warns() -> bool:
        return any("WARN" in line and AUTHORIZER in line for line in cluster.log("om1").splitlines())

    assert not warns(), "the OM warns of the native authorizer"
    cluster.configure("om1", {AUTHORIZER: "org.apache.hadoop.ozone.security.acl.OzoneAccessAuthorizer"})
    cluster.restart("om1")
    cluster.until("the OM warns that ACLs have no effect", warns)
    note(cluster.objects.verify())
