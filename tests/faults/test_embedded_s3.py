"""An S3 gateway inside a datanode never takes the datanode down with it (docs/s3/gateway.md). Needs root."""

import http.client
import time

import pytest

from tests.harness import sigv4
from tests.harness.clusters import Clusters
from tests.harness.deployed import S3_PORT, deployed
from tests.harness.ports import listens
from tests.harness.s3_user import MB, S3User

pytestmark = [pytest.mark.virtual, pytest.mark.usefixtures("private_namespaces")]

EMBEDDED: dict[str, object] = {"ozonide.s3.embedded": "true"}
# A gateway waits this long for the Ozone Managers.
START_SECONDS_MAX = 300


def test_a_stalled_download_does_not_keep_its_datanode_from_stopping_cleanly(clusters: Clusters) -> None:
    cluster = deployed(clusters, EMBEDDED)
    cluster.begin()
    user, datanode = S3User(f"{cluster.host('dn1')}:{S3_PORT}", "alice", "any"), cluster.processes["dn1"]
    user.send("PUT", "/key", bytes(30 * MB))
    connection = http.client.HTTPConnection(user.address)
    connection.request("GET", "/bucket/key", headers=sigv4.signed_headers(user.address, "GET", "/bucket/key", *user.credentials, b"", None))
    response = connection.getresponse()
    assert response.read(1000) == bytes(1000)
    cluster.down("dn1")
    connection.close()
    assert datanode.child.returncode == 0
    cluster.up("dn1")


def test_a_datanode_outlasts_the_wait_of_its_gateway_for_the_oms(clusters: Clusters, monkeypatch: pytest.MonkeyPatch) -> None:
    cluster = deployed(clusters, EMBEDDED)
    cluster.begin()
    cluster.expect_errors("^dn1: .*the datanode runs without S3")
    cluster.down("om2", "om3", "dn1")
    with monkeypatch.context() as variables:
        variables.setenv("OZONIDE_ACCESS_KEY", "administrator")
        variables.setenv("OZONIDE_SECRET_KEY", "a-secret-of-some-length")
        cluster.up("dn1")
    time.sleep(START_SECONDS_MAX + 100)
    assert cluster.processes["dn1"].alive()
    cluster.up("om2", "om3")
    cluster.until("it serves S3", lambda: listens(f"{cluster.host('dn1')}:{S3_PORT}"))
