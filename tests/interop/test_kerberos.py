"""Three OMs, SCMs and datanodes with Kerberos, TLS, tokens and ACLs.

Secret keys and certificates expire within seconds, so that all of them are renewed while Alice writes in the background.
"""

import os
import pathlib
import re
import threading
import time
from collections.abc import Callable, Iterator

import pytest

from tests.harness import kerberos, sigv4
from tests.harness.cluster import START_SECONDS_MAX
from tests.harness.clusters import Clusters
from tests.harness.configuration import read_site
from tests.harness.process import run
from tests.harness.secure_cluster import SERVICES, Secure
from tests.interop import open_ports
from tests.interop.shell import Shell, connect_as

KEY_BYTES = 100_000
# What was signed before the first SCM crashed has expired after this time.
SECONDS_AFTER_CRASH = 35
COMMAND_SECONDS_MAX = 60
ROOT_SECONDS = 70
# As the product requires, the secret keys and the root certificate live longer than what they sign.
SHORT_LIVES = {
    "hdds.secret.key.rotate.duration": "10s",
    "hdds.secret.key.rotate.check.duration": "1s",
    "hdds.secret.key.expiry.duration": "200s",
    "hdds.block.token.expiry.time": "10s",
    "hdds.x509.default.duration": "PT30S",
    "hdds.x509.renew.grace.duration": "PT15S",
    "hdds.x509.max.duration": f"PT{ROOT_SECONDS}S",
    "hdds.x509.ca.rotation.enabled": "true",
    # Java clients check that these two are shorter than the grace period.
    "hdds.x509.ca.rotation.check.interval": "PT1S",
    "hdds.x509.ca.rotation.ack.timeout": "PT5S",
}
# The protection of each port, by the setting that names it. The settings of a member end with a service id and a node id.
PROTECTIONS = (
    (
        "sasl",
        r"ozone\.scm\.(client|datanode|block\.client|security\.service)\.(address|port)|ozone\.om\.address"
        r"|hdds\.datanode\.client\.address|ozone\.scm\.names",
    ),
    (
        "mutual tls",
        r"ozone\.om\.ratis\.port|ozone\.scm\.(ratis|grpc)\.port|hdds\.container\.ratis\.(admin|server)\.port"
        r"|hdds\.datanode\.replication\.port",
    ),
    ("tls", r"hdds\.container\.(ratis\.)?ipc\.port|ozone\.om\.grpc\.port"),
    ("http signature", r"ozone\.s3g\.http-address"),
    ("https signature", r"ozone\.s3g\.https-address"),
    ("http login", r"(ozone|hdds)\.(om|scm|datanode|s3g\.webadmin)\.http-address"),
    ("https login", r"(ozone|hdds)\.(om|scm|datanode|s3g\.webadmin)\.https-address"),
)

# A `Login` takes a user and returns that user's client, by default Ozonide's.
Login = Callable[..., Shell]


class Load(threading.Thread):
    """Writes keys and reads them back."""

    def __init__(self, shell: Shell) -> None:
        super().__init__(daemon=True)
        self.shell = shell
        self.stopping = threading.Event()
        self.keys = 0
        self.failures: list[str] = []

    def run(self) -> None:
        while not self.stopping.is_set():
            key, content = f"/vol/bucket/steady{self.keys}", os.urandom(KEY_BYTES)
            self.keys += 1
            try:
                (self.shell.work / "written").write_bytes(content)
                self.shell.run(f"sh key put {key} written")
                self.shell.run(f"sh key get {key} read --force")
                assert (self.shell.work / "read").read_bytes() == content, key
            except Exception as failure:
                self.failures.append(str(failure))

    def stop(self) -> None:
        self.stopping.set()
        self.join()


@pytest.fixture(scope="module")
def cluster(module_clusters: Clusters) -> Secure:
    realm = module_clusters.enter_context(kerberos.Realm(module_clusters.root / "realm", tuple(SERVICES), ("admin", "alice", "bob")))
    return module_clusters.start(Secure(module_clusters.binary, module_clusters.root, realm, SHORT_LIVES, oms=3, scms=3))


@pytest.fixture(scope="module")
def first_root_expiry(cluster: Secure) -> float:
    return time.monotonic() + ROOT_SECONDS


@pytest.fixture(scope="module")
def login(module_clusters: Clusters, cluster: Secure) -> Login:
    """`nobody` has no ticket, and `job` has only the file `token`."""
    realm = cluster.realm
    users = {name: realm.of(name) for name in realm.people} | {"nobody": realm.of_nobody()}
    users["job"] = realm.of_nobody() | {"HADOOP_TOKEN_FILE_LOCATION": str(module_clusters.root / "work/token")}
    return lambda user, client="ours": connect_as(module_clusters, cluster, client, users[user], COMMAND_SECONDS_MAX)


@pytest.fixture(scope="module", autouse=True)
def load(first_root_expiry: float, login: Login) -> Iterator[Load]:
    admin = login("admin")
    admin.await_safe_mode_exit(START_SECONDS_MAX)
    admin.run("sh volume create /vol")
    for volume in ("/vol", "/s3v"):
        admin.run(f"sh volume addacl -a user:alice:a {volume}")
    login("alice").run("sh bucket create /vol/bucket")
    load = Load(login("alice"))
    load.start()
    yield load
    load.stop()


@pytest.fixture
def all_clients(pytestconfig: pytest.Config) -> list[str]:
    return ["ours"] if pytestconfig.option.client == "ours" else ["ours", "java"]


def protections(cluster: Secure, daemon: str) -> dict[int, str | None]:
    """What each open port of a daemon must require; None if no known setting names the port."""
    settings = read_site(cluster.root / "conf" / daemon)
    own = {key: value for key, value in settings.items() if key.endswith(f".{daemon}") or not re.search(r"\.(om|scm)\d$", key)}

    def protection(port: int) -> str | None:
        keys = [key for key, value in own.items() if value.rsplit(":", 1)[-1] == str(port)]
        return next((name for key in keys for name, pattern in PROTECTIONS if re.match(rf"({pattern})(\.|$)", key)), None)

    return {port: protection(port) for port in open_ports.listening(cluster.processes[daemon].child.pid)}


def copy_certificate(data: pathlib.Path, copy: pathlib.Path) -> pathlib.Path:
    """Copies the current certificate and key from the directory of a daemon."""
    key = next(data.rglob("private.pem"))
    newest = max((file for file in key.parents[1].rglob("*.crt") if "CA" not in file.name), key=lambda file: file.stat().st_mtime)
    copy.write_text(key.read_text() + newest.read_text())
    return copy


@pytest.mark.clients("ours", "java")
def test_only_the_owner_reads_a_key(login: Login, client: str, all_clients: list[str]) -> None:
    alice, key = login("alice", client), f"/vol/bucket/of-{client}"
    content = alice.random_file("source", KEY_BYTES)
    alice.run(f"sh key put {key} source")
    login("bob", client).fail(f"sh key get {key} never", "PERMISSION_DENIED")
    login("nobody", client).fail("sh volume list")
    for reader in all_clients:
        login("alice", reader).assert_content(key, content)


@pytest.mark.clients("ours", "java")
def test_a_delegation_token_works_until_it_is_canceled(login: Login, client: str, all_clients: list[str]) -> None:
    alice, key = login("alice", client), f"/vol/bucket/for-job-of-{client}"
    token, content = alice.work / "token", alice.random_file("source", KEY_BYTES)
    login("alice").run(f"sh key put {key} source")
    token.unlink(missing_ok=True)
    issued = alice.run(f"sh token get -r alice -t {token}")
    for other in all_clients:
        assert login("nobody", other).run(f"sh token print -t {token}").strip() in issued, other
        login("job", other).assert_content(key, content)
        login("job", other).fail(f"sh token get -t {alice.work / 'second'}", "only with kerberos")
    login("bob", client).fail(f"sh token renew -t {token}")
    alice.run(f"sh token renew -t {token}", "expiry time")
    alice.run(f"sh token cancel -t {token}", "canceled")
    login("job", client).fail("sh volume list", "can't be found")


def test_s3_requests_have_the_permissions_of_the_secrets_owner(cluster: Secure, login: Login, all_clients: list[str]) -> None:
    alice, bob = login("alice").s3_credentials(), login("bob", all_clients[-1]).s3_credentials()
    for method, path, body in (
        ("PUT", "/pictures", b""),
        ("PUT", "/pictures/cat", b"miaow"),
        ("GET", "/pictures/cat", b""),
        # All OMs must support versioning.
        ("PUT", "/pictures?versioning", b"<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"),
    ):
        status, response = sigv4.request(cluster.s3, method, path, *alice, body)
        assert status == 200, f"{method} {path}: {response}"
    assert sigv4.request(cluster.s3_secure, "GET", "/pictures/cat", *alice, trusted=cluster.shown[1]) == (200, b"miaow")
    assert sigv4.request(cluster.s3, "GET", "/pictures/cat", *bob)[0] == 403
    status, response = sigv4.request(cluster.s3, "GET", "/pictures/cat", alice[0], "guess")
    assert status == 403 and b"SignatureDoesNotMatch" in response
    login("alice").run("sh key info /s3v/pictures/cat")


def test_every_open_port_requires_credentials(cluster: Secure) -> None:
    foreign = open_ports.foreign_certificate(cluster.root)
    for daemon in cluster.processes:
        print(daemon)
        for port, protection in protections(cluster, daemon).items():
            assert protection, f"{daemon} listens on the unknown port {port}"
            open_ports.assert_protected(port, protection, foreign)


def test_no_request_fails_during_renewals_and_crashes(cluster: Secure, login: Login, load: Load, first_root_expiry: float) -> None:
    """This test runs last, so that the load also covers the other tests."""
    certificate = copy_certificate(cluster.root / "data/om1", cluster.root / "om1.pem")
    port = next(port for port, protection in protections(cluster, "om2").items() if protection == "mutual tls")
    assert not open_ports.rejects_certificate(port, certificate)
    cluster.check_alive()
    for name in ("om1", "scm1"):
        cluster.crash(name)
        login("alice").run("sh key list /vol/bucket")
        cluster.start_daemon(name)
    time.sleep(max(SECONDS_AFTER_CRASH, first_root_expiry + 5 - time.monotonic()))
    for name in cluster.scms:
        run("openssl", "x509", "-checkend", "0", "-in", next((cluster.root / "data" / name).rglob("sub-ca/certs/certificate.crt")))
    assert open_ports.rejects_certificate(port, certificate), "an expired certificate is accepted"
    load.stop()
    assert not load.failures, f"{len(load.failures)} of {load.keys} keys failed:\n" + "\n".join(load.failures[:5])
