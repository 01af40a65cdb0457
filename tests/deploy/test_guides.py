"""The clusters of docs/deploy/daemons.md, and the guides that continue on them, from the pages' own files and commands."""

import contextlib
import re

import pytest

from tests.deploy.programs import Deployment, background, eventually, read_back, store_and_read
from tests.deploy.servers import CORE_SITE, SITE, Server, installed
from tests.harness import hosts, kerberos, manual

DAEMONS, SECURITY, TLS, KERBEROS = "daemons.md", "security.md", "tls.md", "kerberos.md"
ONE, THREE, SECURE = "One machine", "Three machines", "Three machines with security"
GREETING = "Hello, Ozonide\n"
ALICE = ". ./alice.env; export AWS_DEFAULT_REGION=us-east-1"
BOB = "mkdir -p bob; [ ! -e bob.keys ] || mv bob.keys bob; cd bob; export HOME=$PWD"
# Other warnings are accepted.
ALL_READY = 'status=$(ozone admin status) || [ $? = 1 ]; ! grep -E ": (down|not ready)" <<<"$status"'


def configure(servers: list[Server], heading: str) -> None:
    for server in servers:
        server.follow(DAEMONS, "Preparing the machines")
        server.write(SITE, DAEMONS, heading)
        server.replace(SITE, r"(?<=trusted.networks</name><value>)[^<]*", f"{hosts.SUBNET}.0/24")
        server.write(CORE_SITE, DAEMONS, heading, 1)


def verify(server: Server) -> None:
    eventually(server.follow, DAEMONS, "Verifying the cluster")
    assert server.follow(DAEMONS, "Verifying the cluster", 1).endswith(GREETING)


def assert_consistent(deployment: Deployment, server: Server) -> None:
    assert server.shell("ozone sh key cat /vol/bucket/hello.txt") == GREETING
    deployment.assert_consistent(*server.prefix, "ozone")


def start_secure(servers: list[Server]) -> None:
    for server in servers:
        server.add(SITE, DAEMONS, SECURE)
    servers[0].follow(DAEMONS, SECURE, 0)
    for step in (1, 2):
        for server in servers:
            server.follow(DAEMONS, SECURE, step)


def stop(servers: list[Server]) -> None:
    for line in manual.listing(f"deploy/{DAEMONS}", "Stopping and starting the cluster").splitlines():
        for server in servers:
            server.shell(line)


def restart_in_turn(servers: list[Server], page: str, heading: str, block: int = 0) -> None:
    for server in servers:
        server.follow(page, heading, block)
        server.await_ok()


def test_one_machine_stores_an_object_and_is_reconfigured(deployment: Deployment) -> None:
    with installed(deployment, "a") as [a]:
        configure([a], ONE)
        a.follow(DAEMONS, ONE)
        verify(a)
        store_and_read(a.prefix, "http://a.example.com:9878/first")

        a.replace(SITE, "</configuration>", "<property><name>ozone.administrators</name><value>bob</value></property></configuration>")
        assert "SUCCESS" in a.follow(DAEMONS, "Reconfiguration")
        a.follow(DAEMONS, "Reconfiguration", 1)
        assert_consistent(deployment, a)


def test_three_machines_keep_an_object_over_a_stop_and_without_one_machine(deployment: Deployment) -> None:
    with installed(deployment, "abc") as servers:
        a, b, c = servers
        configure(servers, THREE)
        for server in reversed(servers):
            server.follow(DAEMONS, THREE)
        verify(b)
        store_and_read(a.prefix, "http://c.example.com:9878/first")

        stop(servers)
        for server in servers:
            server.follow(DAEMONS, "Stopping and starting the cluster", 1)
        eventually(a.follow, DAEMONS, "Stopping and starting the cluster", 2)
        assert_consistent(deployment, c)

        stop([a])
        read_back(b.prefix, "http://b.example.com:9878/first")
        store_and_read(b.prefix, "http://b.example.com:9878/second")


@pytest.mark.parametrize(("names", "heading", "block"), [("a", ONE, 0), ("abc", THREE, 1)], ids=["one", "three"])
def test_the_daemons_run_without_systemd(deployment: Deployment, names: str, heading: str, block: int) -> None:
    with installed(deployment, names) as servers, contextlib.ExitStack() as terminals:
        configure(servers, heading)
        for server in servers:
            for line in manual.listing(f"deploy/{DAEMONS}", "Without systemd", block).splitlines():
                command = [*server.prefix, "setpriv", "--reuid=ozone", "--regid=ozone", "--init-groups", "env", "USER=ozone", "sh", "-c", line]
                terminals.enter_context(background(command, deployment.root / f"{server.name}.{line.split()[1]}.log"))
        verify(servers[0])
        store_and_read(servers[0].prefix, "http://a.example.com:9878/first")
        assert_consistent(deployment, servers[0])


def test_three_machines_with_security_admit_only_their_users(deployment: Deployment) -> None:
    with installed(deployment, "abc") as servers:
        a, b, c = servers
        configure(servers, THREE)
        start_secure(servers)
        verify(c)
        a.follow(DAEMONS, SECURE, 3)
        assert a.follow(DAEMONS, SECURE, 4).endswith(GREETING)
        assert "AccessDenied" in b.shell("curl -sS http://a.example.com:9878/photos/hello.txt")
        b.shell("install -d -o ozone /backup; runuser -u ozone -- ozone admin backup /backup/ozone")

        a.follow(SECURITY, "Adding a user")
        assert '"owner" : "bob"' in a.follow(SECURITY, "Adding a user", 1, before=BOB)
        with pytest.raises(RuntimeError, match="PERMISSION_DENIED"):
            a.shell(f"{BOB}; ozone sh key cat /vol/bucket/hello.txt")
        a.follow(SECURITY, "ACLs")
        assert re.search(r"READ +yes", a.follow(SECURITY, "ACLs", 1))
        assert a.shell(f"{BOB}; ozone sh key cat /vol/bucket/hello.txt") == GREETING
        assert '"beans"' in a.follow(SECURITY, "Web ports")

        enable_https(servers)
        assert "photos" in a.follow(TLS, "4. Verify", before=ALICE)
        assert_consistent(deployment, b)


def enable_https(servers: list[Server]) -> None:
    servers[0].follow(TLS, "1. Get a certificate")
    servers[0].copy(servers[1:], *(f"/etc/ozone/tls/{name}" for name in ("server.pem", "server.key", "ca.pem")))
    for server in servers:
        server.follow(TLS, "1. Get a certificate", 1)
        server.write("/etc/ozone/ssl-server.xml", TLS, "2. Configure it")
        server.write("/etc/ozone/ssl-client.xml", TLS, "2. Configure it", 1)
        server.add(SITE, TLS, "2. Configure it", 2)
    for server in servers:
        server.follow(TLS, "3. Restart the daemons")
        eventually(server.shell, ALL_READY)
    servers[0].await_ok()


def test_an_existing_cluster_is_secured_and_its_key_rotated(deployment: Deployment) -> None:
    with installed(deployment, "abc") as servers:
        a = servers[0]
        configure(servers, THREE)
        for server in servers:
            server.follow(DAEMONS, THREE)
        verify(a)
        stop(servers)
        start_secure(servers)
        a.await_ok()
        with pytest.raises(RuntimeError, match=r"\.ozone\.keys"):
            a.shell(f"{BOB}; ozone admin status")

        a.follow(SECURITY, "Adding a user")
        a.follow(SECURITY, "Adding a user", 1, before=BOB)
        a.follow(SECURITY, "S3")
        secret = dict(re.findall(r"(\w+)=(.*)", a.follow(SECURITY, "S3", 1, before=BOB)))
        credentials = f"AWS_ACCESS_KEY_ID={secret['awsAccessKey']} AWS_SECRET_ACCESS_KEY={secret['awsSecret']}"
        a.shell(f"{credentials} aws --endpoint-url http://b.example.com:9878 s3 mb s3://first")

        a.follow(SECURITY, "Key rotation", 0)
        a.shell("scp new.keys b.example.com:; scp new.keys c.example.com:")
        for server in servers:
            server.follow(SECURITY, "Key rotation", 1)
        restart_in_turn(servers, SECURITY, "Key rotation", 2)
        for step in (3, 4):
            for server in servers:
                server.follow(SECURITY, "Key rotation", step)
        restart_in_turn(servers, SECURITY, "Key rotation", 2)
        with pytest.raises(RuntimeError, match="unknown shared key"):
            a.shell(f"{BOB}; ozone sh bucket info /bob/notes")
        assert_consistent(deployment, a)


def test_three_machines_authenticate_with_kerberos(deployment: Deployment) -> None:
    realm = kerberos.Realm(deployment.root / "realm", [], ["admin", "backup"], "EXAMPLE.COM", "a.example.com")
    # The realm's database is on a shared disk, so no kadmind is needed.
    kadmin = f'export KRB5_KDC_PROFILE={realm.root}/kdc.conf; kadmin() {{ kadmin.local "$@"; }}'
    with installed(deployment, "abc") as servers:
        a, b, _ = servers
        configure(servers, THREE)
        for server in servers:
            server.shell(f"cp {realm.root}/krb5.conf /etc")
            server.follow(KERBEROS, "Setup", before=kadmin)
            server.add(SITE, SECURITY, "Common settings")
            server.add(SITE, KERBEROS, "Setup")
            server.add(SITE, KERBEROS, "SPNEGO")
            server.add(CORE_SITE, KERBEROS, "Setup", 1)
        a.shell(f"{kadmin}; krb5kdc")
        a.follow(KERBEROS, "Setup", 1)
        a.copy(servers[1:], "/etc/ozone/archive.keys")
        for server in servers:
            server.follow(KERBEROS, "Setup", 2)
        b.shell(f"kinit -kt {realm.keytab('admin')} admin; cp {realm.keytab('backup')} .")
        verify(b)
        b.follow(KERBEROS, "Logging in")
        assert '"beans"' in b.follow(KERBEROS, "SPNEGO")
        assert b.shell("curl -so /dev/null -w %{http_code} http://a.example.com:9874/jmx") == "401"
        assert GREETING in b.follow(KERBEROS, "Delegation tokens")
        assert_consistent(deployment, b)


def test_the_packaged_cluster_grows_to_three_datanodes(deployment: Deployment) -> None:
    with installed(deployment, "abc") as servers:
        a = servers[0]
        a.follow("install.md", "Debian and Ubuntu", 1, before='sudo() { "$@"; }')
        verify(a)
        store_and_read(a.prefix, "http://127.0.0.1:9878/first")

        addresses = "".join(f"<property><name>{key}</name><value>a.example.com</value></property>" for key in ("ozone.scm.names", "ozone.om.address"))
        a.replace(SITE, r"(?s)<!-- All other ports.*(?=</configuration>)", addresses)
        a.replace(CORE_SITE, "127.0.0.1", "a.example.com")
        a.shell("systemctl restart ozone.target")
        a.copy(servers[1:], SITE)
        for server in servers[1:]:
            server.shell("systemctl start ozone-datanode")
        eventually(a.shell, "ozone admin status | grep '3 HEALTHY'")
        a.replace(SITE, r"<property><name>[\w.]*(replication|safemode\.min\.datanode).*", "")
        a.shell("systemctl restart ozone-scm; systemctl restart ozone-om; systemctl restart ozone-s3g")
        a.await_ok()
        a.shell(manual.listing(f"deploy/{DAEMONS}", "Growing to several machines").replace("BUCKET", "first"))
        eventually(a.shell, "ozone sh key info /s3v/first/key | grep THREE")
        read_back(a.prefix, "http://127.0.0.1:9878/first")
        assert_consistent(deployment, a)
