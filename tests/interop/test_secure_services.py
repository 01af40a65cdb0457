"""A Kerberos cluster with Hadoop's KMS behind HTTPS and SPNEGO, and groups from OpenLDAP over TLS, whose password is in a credential provider."""

import pathlib
import subprocess

import pytest

from tests.harness import clients, kerberos, sigv4, tls
from tests.harness.cluster import START_SECONDS_MAX
from tests.harness.clusters import Clusters
from tests.harness.configuration import read_site
from tests.harness.ports import HOST, free_ports
from tests.harness.prerequisites import REPOSITORY
from tests.harness.secure_cluster import SERVICES, Secure
from tests.interop import kms, ldap
from tests.interop.shell import Shell, connect_as

COMMAND_SECONDS_MAX = 120
TEXT = "plain text of an encrypted key"


def settings(directory: ldap.Directory, server: kms.SecureKms, certificate: pathlib.Path) -> dict[str, object]:
    of_ldap = {
        # Nothing listens on the first port.
        "url": f"ldaps://{HOST}:{free_ports(1)},ldaps://{HOST}:{directory.port}",
        "ssl.truststore": certificate,
        "bind.user": f"cn=reader,{ldap.BASE}",
        "bind.password.alias": "ssl.server.keystore.password",
        "base": ldap.BASE,
        "search.filter.user": "(&(objectClass=person)(cn={0}))",
        "search.filter.group": "(objectClass=groupOfNames)",
        "search.group.hierarchy.levels": 1,
    }
    return {f"hadoop.security.group.mapping.ldap.{name}": value for name, value in of_ldap.items()} | {
        "hadoop.security.group.mapping": "org.apache.hadoop.security.LdapGroupsMapping",
        "hadoop.security.credential.provider.path": f"localjceks://file{REPOSITORY}/golden/credentials/default.jceks",
        "hadoop.security.key.provider.path": server.provider,
        "ozone.administrators.groups": "operators",
        "hdds.scm.http.auth.kerberos.principal": "*",
    }


@pytest.fixture(scope="module")
def cluster(module_clusters: Clusters) -> Secure:
    """Carol is an administrator through a nested group."""
    clients.require_java()
    root = module_clusters.root
    realm = module_clusters.enter_context(kerberos.Realm(root / "realm", tuple(SERVICES), ("admin", "alice", "carol", "stranger")))
    both, certificate = tls.server_certificate(root / "tls")
    directory = ldap.Directory(root / "ldap", both, "storepass", {"staff": ["alice"], "oncall": ["carol"], "operators": ["oncall"]})
    server = kms.SecureKms(root / "kms", realm, both, certificate)
    for service in (directory, server):
        module_clusters.callback(service.stop)
        service.start()
    server.create("key1", 128)
    return module_clusters.start(Secure(module_clusters.binary, root, realm, settings(directory, server, certificate), shown=(both, certificate)))


@pytest.fixture(scope="module")
def users(module_clusters: Clusters, cluster: Secure) -> dict[str, Shell]:
    users = {name: connect_as(module_clusters, cluster, "ours", cluster.realm.of(name), COMMAND_SECONDS_MAX) for name in cluster.realm.people}
    users["admin"].await_safe_mode_exit(START_SECONDS_MAX)
    return users


def test_ldap_groups_grant_permissions(users: dict[str, Shell]) -> None:
    for line, denial in (("sh volume create /vol", "PERMISSION_DENIED"), ("admin replicationmanager start", "Access denied")):
        users["alice"].fail(line, denial)
        users["carol"].run(line)
    users["carol"].run("sh volume addacl -a group:staff:a /vol")
    users["alice"].run("sh volume info /vol")
    users["stranger"].fail("sh volume info /vol", "PERMISSION_DENIED")


def test_the_kms_decides_who_may_decrypt(cluster: Secure, users: dict[str, Shell]) -> None:
    admin, alice = users["admin"], users["alice"]
    (alice.work / "plain").write_text(TEXT)
    admin.run("sh volume create /encrypted")
    admin.run("sh volume addacl -a group:staff:a /encrypted")
    alice.run("sh bucket create -k key1 /encrypted/bucket")
    alice.run("sh key put /encrypted/bucket/key plain")
    alice.run("sh key cat /encrypted/bucket/key", TEXT)
    admin.fail("sh key cat /encrypted/bucket/key", "not authorized")
    admin.run("sh bucket link /encrypted/bucket /s3v/bucket")
    admin.run("sh volume addacl -a user:alice:a /s3v")
    admin.run("sh bucket addacl -a user:alice:a /s3v/bucket")
    assert sigv4.request(cluster.s3, "GET", "/bucket/key", *alice.s3_credentials())[1] == TEXT.encode()
    assert sigv4.request(cluster.s3, "GET", "/bucket/key", *admin.s3_credentials())[1] != TEXT.encode()


def test_spnego_works_with_a_wildcard_principal(cluster: Secure, users: dict[str, Shell]) -> None:
    address = read_site(cluster.conf)["ozone.scm.https-address"]
    users["carol"].run(f"daemonlog -getlevel {address} scm --protocol https", "Effective Level")
    users["alice"].fail(f"daemonlog -getlevel {address} scm --protocol https", "403")
    curl = ["curl", "-sSik", "--noproxy", "*", "--negotiate", "-u", ":", f"https://{address}/jmx?qry=none"]
    response = subprocess.run(curl, env=cluster.realm.of("carol"), capture_output=True, text=True, check=False).stdout
    cookies = [line for line in response.splitlines() if 'hadoop.auth="' in line]
    assert len(cookies) == 1 and "; Secure" in cookies[0], response[:500]


def test_scm_creates_no_root_ca_in_place_of_an_external_one(ozone: pathlib.Path, tmp_path: pathlib.Path) -> None:
    words = "local run --secure --scm-port 0 --om-port 0 -Dhdds.x509.rootca.certificate.file=root.crt --data-dir".split()
    done = subprocess.run([ozone, *words, tmp_path / "data"], capture_output=True, text=True, timeout=COMMAND_SECONDS_MAX, check=False)
    assert done.returncode != 0 and "external root CA" in done.stderr
