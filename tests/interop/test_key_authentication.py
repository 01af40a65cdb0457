"""A secure cluster without Kerberos: `ozone local run --secure`."""

import dataclasses
import http.client
import os
import pathlib

import pytest

from tests.harness.cluster import Local
from tests.harness.clusters import Clusters
from tests.harness.ports import HOST
from tests.harness.process import Process
from tests.interop import open_ports
from tests.interop.deployment import local_ports
from tests.interop.shell import Shell, connect_as

KEY_FILE = "ozonide.security.key.file"
KEY_BYTES = 100_000
COMMAND_SECONDS_MAX = 60
# The protection of each port, by the end of its name.
PROTECTIONS = (
    ("mutual tls", ("ratis-admin", "ratis-server", "replication", "om.ratis", "scm.ratis", "scm.grpc")),
    ("tls", ("ipc", "ratis", "om.grpc")),
    ("http signature", ("s3.http",)),
    ("http login", ("http", "s3.pages")),
    ("sasl", ("rpc", "client", "datanode", "block", "security")),
)


class SecureLocal(Local):
    def spawn(self, name: str, *words: str) -> Process:
        return super().spawn(name, *words, "--secure")


def with_keys(shell: Shell, file: pathlib.Path) -> Shell:
    return dataclasses.replace(shell, call=lambda words, stdin: shell.call(["-D", f"{KEY_FILE}={file}", *words], stdin))


@pytest.fixture(scope="module")
def cluster(module_clusters: Clusters) -> Local:
    return module_clusters.start(SecureLocal(module_clusters.binary, module_clusters.root, {"ozone.s3g.secret.http.enabled": "true"}))


@pytest.fixture(scope="module")
def admin(module_clusters: Clusters, cluster: Local) -> Shell:
    """The user who has started the cluster."""
    return connect_as(module_clusters, cluster, "ours", seconds=COMMAND_SECONDS_MAX)


@pytest.fixture(scope="module", autouse=True)
def alice(admin: Shell) -> Shell:
    """The client of Alice, who may write to /vol/bucket."""
    admin.run(f"fs -mkdir -p ofs://{admin.cluster.om}/vol/bucket")
    admin.run("sh volume addacl -a user:alice:a[ACCESS],user:alice:a[DEFAULT] /vol")
    admin.run("sh bucket addacl -a user:alice:a /vol/bucket")
    with_keys(admin, admin.cluster.root / "data/cluster.keys").run(f"keys give alice -o {admin.work}/alice.keys")
    return with_keys(admin, admin.work / "alice.keys")


def test_a_key_authenticates_only_its_user(admin: Shell, alice: Shell) -> None:
    alice.fail("admin safemode exit", "alice@KEYS")
    admin.fail(f"-D {KEY_FILE}= -D ozone.security.enabled=false sh volume list", "not enabled")
    forged = admin.work / "forged.keys"
    forged.write_text((admin.work / "alice.keys").read_text().replace("alice", "root", 1))
    forged.chmod(0o600)
    with_keys(admin, forged).fail("sh volume list")


def test_the_java_client_reads_with_a_delegation_token(module_clusters: Clusters, cluster: Local, alice: Shell) -> None:
    token, content = alice.work / "token", alice.random_file("source", KEY_BYTES)
    alice.run("sh key put /vol/bucket/key source")
    alice.run(f"sh token get -t {token}")
    job = connect_as(module_clusters, cluster, "java", os.environ | {"HADOOP_TOKEN_FILE_LOCATION": str(token)}, COMMAND_SECONDS_MAX)
    job.assert_content("/vol/bucket/key", content)


def test_a_user_manages_only_her_own_s3_secret_over_http(cluster: Local, alice: Shell) -> None:
    name, value = alice.run("keys header").strip().split(": ", 1)
    for method, path, status, text in (
        ("PUT", "/secret", 200, '"awsAccessKey":"alice@KEYS"'),
        ("PUT", "/secret", 400, "S3_SECRET_ALREADY_EXISTS"),
        ("PUT", "/secret/bob", 403, "ozone.s3.administrators"),
        ("DELETE", "/secret", 200, ""),
        ("DELETE", "/secret/alice", 404, "S3_SECRET_NOT_FOUND"),
        ("GET", "/prom", 200, "s3_gateway_metrics_get_key_success"),
    ):
        connection = http.client.HTTPConnection(HOST, local_ports(cluster)["s3.pages"], timeout=COMMAND_SECONDS_MAX)
        connection.request(method, path, headers={name: value, "Accept": "application/json"})
        response = connection.getresponse()
        body = response.read().decode()
        assert response.status == status and text in body, f"{method} {path}"


def test_every_open_port_requires_credentials(cluster: Local) -> None:
    names = {port: name for name, port in local_ports(cluster).items()}
    foreign = open_ports.foreign_certificate(cluster.root)
    for port in open_ports.listening(cluster.processes["local"].child.pid):
        protection = next((protection for protection, ends in PROTECTIONS if names.get(port, "").endswith(ends)), None)
        assert protection, f"unknown port {port} ({names.get(port)})"
        open_ports.assert_protected(port, protection, foreign)
