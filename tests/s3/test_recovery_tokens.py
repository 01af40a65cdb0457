"""A user who may only write recovers a lease, and cannot read the file that way (docs/clients/permissions.md)."""

import json
import pathlib
import time

import pytest

from tests.harness.clusters import Clusters
from tests.harness.objects import HSYNC
from tests.s3.gateway import FSO, S3Cluster, unique
from tests.s3.guards import ADMIN, SINGLE_ACCOUNT, login_of, member, restart
from tests.s3.ozone_rpc import OK, STATUS, submit
from tests.s3.principals import allow
from tests.simulation.clients.hdfs.wire import Fields, Message

COMMIT_KEY, CREATE_FILE, RECOVER_LEASE = 36, 72, 119
# The access modes of a block token.
READ, WRITE = 1, 2
FILE = "logs/today"
CONTAINERS_MAX, CLOSE_SECONDS_MAX = 30, 30


@pytest.fixture(scope="module")
def cluster(module_clusters: Clusters) -> S3Cluster:
    settings = HSYNC | {
        "hadoop.rpc.protection": "authentication,privacy",
        "ozone.om.lease.soft.limit": "0s",
        "ozone.scm.close.container.wait.duration": "0s",
    }
    cluster = S3Cluster(module_clusters.binary, module_clusters.directory(unique("cluster")), settings, "--datanodes", "1", "--secure")
    restart(module_clusters.add(cluster), SINGLE_ACCOUNT)
    return cluster


def token_of(cluster: S3Cluster, name: str) -> pathlib.Path:
    file = cluster.root / f"{name}.token"
    cluster.ozone(*login_of(cluster, name), "sh", "token", "get", "-t", file)
    return file


def served(cluster: S3Cluster, token: pathlib.Path, kind: int, request: Fields) -> Message:
    reply = submit(cluster, token, kind, request)
    assert reply.number(STATUS) == OK, reply.text(4)
    return reply.child(kind)


def last_block(key: Message) -> Message:
    return key.children(7)[-1].children(2)[-1]


def container_of(cluster: S3Cluster, path: str) -> int:
    return json.loads(cluster.ozone("sh", "key", "info", path))["ozoneKeyLocations"][-1]["containerID"]


@pytest.fixture
def bucket(cluster: S3Cluster) -> str:
    """A bucket with an open file, whose block is still empty."""
    bucket, token = unique("open"), token_of(cluster, member(cluster, allow("s3:*"))[0])
    cluster.ozone("sh", "bucket", "create", "--layout", FSO, f"/s3v/{bucket}")
    key = {1: "s3v", 2: bucket, 3: FILE}
    created = served(cluster, token, CREATE_FILE, {1: key | {4: 1}, 2: True, 3: False})
    block = {1: last_block(created.child(1))[1], 3: 0, 4: 0}
    served(cluster, token, COMMIT_KEY, {1: key | {4: 0, 7: block}, 2: created.number(2), 3: True})
    return bucket


@pytest.mark.parametrize(("readable", "expected"), [("other/*", [WRITE]), ("logs/*", [READ, WRITE])])
def test_only_a_reader_gets_a_read_token(cluster: S3Cluster, bucket: str, readable: str, expected: list[int]) -> None:
    name, _ = member(cluster, allow("s3:PutObject"), allow("s3:GetObject", f"arn:aws:s3:::{bucket}/{readable}"))
    recovery = served(cluster, token_of(cluster, name), RECOVER_LEASE, {1: "s3v", 2: bucket, 3: FILE, 4: True})
    assert [last_block(recovery.child(it)).child(6).child(1)[5] for it in (2, 3)] == [expected, expected]


def test_a_writer_recovers_a_file_whose_container_is_closed(cluster: S3Cluster, bucket: str) -> None:
    login = login_of(cluster, member(cluster)[0])
    # The command first reads the file's status. Only modes can allow that without also allowing to read the data.
    cluster.ozone("sh", "bucket", "permissions", "enable", f"/s3v/{bucket}")
    cluster.ozone("fs", "-chmod", "622", f"/s3v/{bucket}/{FILE}")
    container = container_of(cluster, f"/s3v/{bucket}/{FILE}")
    # A container exists on its datanode once it has data.
    for _ in range(CONTAINERS_MAX):
        cluster.client_of(ADMIN).put_object(Bucket=bucket, Key="other", Body=bytes(1 << 20))
        if container_of(cluster, f"/s3v/{bucket}/other") == container:
            break
    cluster.ozone("admin", "container", "close", container)
    end = time.monotonic() + CLOSE_SECONDS_MAX
    while (state := json.loads(cluster.ozone("admin", "container", "info", "--json", container))["containerInfo"]["state"]) != "CLOSED":
        assert time.monotonic() < end, f"the container stays {state}"
        time.sleep(0.5)
    cluster.ozone(*login, "admin", "om", "lease", "recover", "--path", f"/s3v/{bucket}/{FILE}")
    assert "hsyncClientId" not in json.loads(cluster.ozone("sh", "key", "info", f"/s3v/{bucket}/{FILE}"))["metadata"]
