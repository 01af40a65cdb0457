"""The scenarios of `operations` with Kerberos: the cluster is in EXAMPLE.COM, which trusts CORP.TEST. Each realm has an MIT KDC."""

import contextlib
import os
import secrets
from collections.abc import Iterator
from unittest import mock

from tests.faults.operations_scenarios import require_full_host_names
from tests.harness import hosts, kerberos
from tests.harness.deployed import GATEWAY, HTTP_PORTS, MACHINES, Deployed, daemons_of, deployed
from tests.harness.machines import BUCKET
from tests.harness.operated import SECURE
from tests.harness.options import Options
from tests.harness.secure_cluster import SERVICES

REALM = "EXAMPLE.COM"
TRUSTED_REALM = "CORP.TEST"
LOAD_BALANCER = "lb.example.com"
AUTHORIZER = "ozone.acl.authorizer.class"
SETTINGS = SECURE | {
    "hadoop.security.authentication": "kerberos",
    "hadoop.security.auth_to_local": rf"RULE:[1:$1@$0](.*@\Q{TRUSTED_REALM}\E$)s/@\Q{TRUSTED_REALM}\E$//" + "\nDEFAULT",
    "ozone.security.http.kerberos.enabled": "true",
    "ozone.administrators": "admin,carol,om,scm,s3g",
}


class Realms:
    def __init__(self, it: Deployed) -> None:
        self.it = it
        address = it.network.addresses[hosts.CLIENT]
        self.own = kerberos.Realm(it.root / "realm", (), ("admin", "alice"), REALM, address)
        self.trusted = kerberos.Realm(it.root / "trusted-realm", (), ("bob", "carol"), TRUSTED_REALM, address)
        trust = f"addprinc -pw {secrets.token_hex(16)} krbtgt/{REALM}@{TRUSTED_REALM}"
        self.own.administer(trust)
        self.trusted.administer(trust)
        for service, prefix in SERVICES.items():
            it.configure_all(
                {
                    f"{prefix}.kerberos.principal": f"{service}/_HOST@{REALM}",
                    f"{prefix}.http.auth.type": "kerberos",
                    f"{prefix}.http.auth.kerberos.principal": "*" if service == "scm" else f"HTTP/_HOST@{REALM}",
                }
            )
        for name in [*daemons_of(*MACHINES), GATEWAY]:
            service, keytab = name.rstrip("123"), self.own.keytab(name)
            principals = (f"{service}/{it.host(name)}", f"HTTP/{it.host(name)}", f"HTTP/{LOAD_BALANCER}")
            self.own.administer(*(f"addprinc -randkey {one}\nktadd -norandkey -k {keytab} {one}" for one in principals))
            it.configure(name, {f"{SERVICES[service]}.{key}": keytab for key in ("kerberos.keytab.file", "http.auth.kerberos.keytab")})

    def login(self, user: str, maps_domain: bool = True) -> dict[str, str]:
        """The environment of a user after `kinit`, on a machine whose default realm is the user's."""
        home = self.own if user in self.own.people else self.trusted
        conf = self.it.root / f"{user}-{maps_domain}.krb5.conf"
        kdcs = "".join(f"{realm.name} = {{\n kdc = {realm.host}:{realm.port}\n}}\n" for realm in (self.own, self.trusted))
        mapping = f"[domain_realm]\n.{self.it.network.domain} = {REALM}\n" if maps_domain else ""
        conf.write_text(f"[libdefaults]\ndefault_realm = {home.name}\ndns_lookup_kdc = false\n[realms]\n{kdcs}{mapping}")
        return {"KRB5_CONFIG": str(conf), "KRB5CCNAME": home.of(user)["KRB5CCNAME"]}

    def expect(self, environment: dict[str, str], command: str, text: str = "", fails: bool = False) -> None:
        with mock.patch.dict(os.environ, environment):
            done = self.it.admin.attempt(*command.split())
        output = done.stdout + done.stderr
        assert bool(done.returncode) == fails and text in output, f"{command} with {environment} ended with {done.returncode}: {output}"


@contextlib.contextmanager
def kerberized(options: Options) -> Iterator[tuple[Deployed, Realms]]:
    """A running cluster. The caller is logged in as admin."""
    if not kerberos.is_installed():
        raise hosts.Unavailable("install krb5-kdc, krb5-admin-server and krb5-user")
    with deployed(options, SETTINGS) as it, mock.patch.dict(os.environ), contextlib.ExitStack() as started:
        realms = Realms(it)
        for realm in (realms.own, realms.trusted):
            started.callback(realm.stop)
            realm.start()
        os.environ.update(realms.login("admin"))
        with it.running(secure=False):
            yield it, realms


def kerberos_host_names(options: Options) -> str:
    """_HOST is the full host name for every daemon. SPNEGO works with a short name, an address, and a load balancer's name."""
    with kerberized(options) as (it, realms):
        require_full_host_names(it)
        it.add_gateway()
        it.network.write_hosts([f"{it.network.addresses['m2']} {LOAD_BALANCER}"])
        for host in (it.network.fqdn("m1"), "m1", it.network.addresses["m1"], LOAD_BALANCER):
            for service in ("om", "scm", "dn"):
                realms.expect({}, f"daemonlog -getlevel {host}:{HTTP_PORTS[service]} ozone", "Effective Level")
        realms.expect({}, f"daemonlog -getlevel {it.http_address(GATEWAY)} ozone", "Effective Level")
        it.admin.run("admin", "backup", it.backup)
        it.wipe("om2", "scm2")
        it.replace("scm2", "om2")
        return it.verify()


def kerberos_trusted_realm(options: Options) -> str:
    """Users of a trusted realm reach OM, SCM and the HTTP ports, under the names that a Java regular expression gives them."""
    with kerberized(options) as (it, realms):
        source = it.root / "source"
        source.write_text("from another realm")
        it.admin.run("sh", "volume", "create", "--user", "bob", "/bob")
        realms.expect(realms.login("bob"), "sh bucket create /bob/bucket")
        for maps_domain in (True, False):
            bob = realms.login("bob", maps_domain)
            realms.expect(bob, f"sh key put /bob/bucket/key {source}")
            realms.expect(bob, "sh key cat /bob/bucket/key", source.read_text())
            realms.expect(bob, "sh volume create /other", "PERMISSION_DENIED", fails=True)
            realms.expect(bob, "admin safemode status", "out of safe mode")
        carol = realms.login("carol")
        realms.expect(carol, f"daemonlog -getlevel {it.http_address('om1')} ozone", "Effective Level")
        realms.expect(carol, f"admin backup {it.backup}")
        with mock.patch.dict(os.environ, carol):
            return it.verify()


def kerberos_users(options: Options) -> str:
    """ACLs hold with the manual's settings, and the OM warns of the default authorizer. Logins by keytab and from a keyring."""
    with kerberized(options) as (it, realms):
        alice, key = realms.login("alice"), f"{BUCKET}/{next(iter(it.objects.files))}"
        for command in (f"sh key cat {key}", f"sh key delete {key}", "sh volume create /alice"):
            realms.expect(alice, command, "PERMISSION_DENIED", fails=True)
        login = f"-D ozonide.login.principal=admin -D ozonide.login.keytab={realms.own.keytab('admin')}"
        realms.expect({"KRB5CCNAME": f"FILE:{it.root}/none"}, f"{login} sh volume create /by-keytab")
        realms.expect({"KRB5CCNAME": "KEYRING:process:test"}, "sh volume list", "KRB5CCNAME=FILE:", fails=True)

        def warns() -> bool:
            return any("WARN" in line and AUTHORIZER in line for line in it.log("om1").splitlines())

        assert not warns(), "the OM warns of the native authorizer"
        it.configure("om1", {AUTHORIZER: "org.apache.hadoop.ozone.security.acl.OzoneAccessAuthorizer"})
        it.restart("om1")
        it.until("the OM warns that ACLs have no effect", warns)
        return it.objects.verify()


ALL = (kerberos_host_names, kerberos_trusted_realm, kerberos_users)
