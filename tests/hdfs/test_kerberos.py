"""The gateways of a secure cluster."""

import pathlib
from collections.abc import Callable

import pytest

from tests.harness import junit
from tests.harness.apache_hdfs import Client
from tests.harness.clusters import Clusters
from tests.harness.ozonide_hdfs import LAYOUTS
from tests.harness.secure_gateways import AES, PROTECTION, SecureGateways, create_realm, java_properties


@pytest.mark.parametrize("layout", LAYOUTS)
def test_kerberos_tokens_and_sasl_are_enforced(clusters: Clusters, client: Client, layout: str, note: Callable[[str], None]) -> None:
    """There is one more `ozone hdfs` for each SASL level that can be required."""
    realm = clusters.enter_context(create_realm(clusters.root / "realm", ["alice", "bob"]))
    cluster = SecureGateways(clusters.binary, clusters.root, realm, {"ozonide.hdfs.block-size": "4MB"})
    cluster.namenodes = cluster.embed_hdfs() if layout == "embedded" else {}
    clusters.start(cluster).admin.run("sh", "volume", "create", "/vol", "--user", "alice")
    properties = java_properties(realm) | {"keytabs": realm.root, "namenode": realm.principal("nn")}
    properties |= {"hdfs": cluster.hdfs, "webhdfs": cluster.webhdfs, "second": cluster.gateway({})}
    properties |= {"ozone": cluster.binary, "ozone.conf": cluster.conf, "admin.tickets": realm.of("admin")["KRB5CCNAME"]}
    for level, bits in (("authentication", 192), ("integrity", 256), ("privacy", 128)):
        properties[level] = cluster.gateway({**AES, PROTECTION: level, "dfs.encrypt.data.transfer.cipher.key.bitlength": bits})
    note(junit.check_class(client, pathlib.Path(__file__).with_name("Kerberos.java"), properties, env=realm.of_nobody()))
