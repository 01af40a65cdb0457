"""Apache HDFS with Kerberos."""

import pathlib
from collections.abc import Mapping

from tests.harness import kerberos
from tests.harness.apache_hdfs import SHORT_LIVED, Hdfs, defined
from tests.harness.ports import HOST
from tests.harness.secure_gateways import java_properties


class SecureHdfs(Hdfs):
    """A NameNode and one DataNode, with the principals `nn` and `dn` of `realm`."""

    def __init__(self, root: pathlib.Path, realm: kerberos.Realm, settings: Mapping[str, object]) -> None:
        self.realm = realm
        own = {
            "hadoop.security.authentication": "kerberos",
            "dfs.block.access.token.enable": "true",
            "dfs.namenode.kerberos.principal": realm.principal("nn"),
            "dfs.namenode.keytab.file": realm.keytab("nn"),
            "dfs.datanode.kerberos.principal": realm.principal("dn"),
            "dfs.datanode.keytab.file": realm.keytab("dn"),
            "dfs.web.authentication.kerberos.principal": f"HTTP/{HOST}@{realm.name}",
            # This setting lets the DataNode start without HTTPS. It still requires SASL.
            "ignore.secure.ports.for.testing": "true",
        }
        super().__init__(root, {**own, **settings}, datanodes=1)

    def words(self, name: str) -> list[str]:
        return [*SHORT_LIVED, *defined(java_properties(self.realm)), *super().words(name)]
