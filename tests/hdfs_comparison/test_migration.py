"""The manual's DistCp moves a tree from Apache HDFS to Ozonide, with Kerberos and `privacy` on both sides."""

import pathlib
import re
from collections.abc import Callable

import pytest

from tests.harness.apache_hdfs import Client, defined
from tests.harness.clusters import Clusters
from tests.harness.configuration import read_site, write_site
from tests.harness.ozonide_hdfs import BUCKET, VOLUME
from tests.harness.secure_gateways import AES, PROTECTION, SecureGateways, create_realm, java_properties
from tests.hdfs_comparison.options import INTERFACES
from tests.hdfs_comparison.secure_hdfs import SecureHdfs

USERS = ["alice", "bob", "carol"]
# For both clusters and the client.
SETTINGS = AES | {
    PROTECTION: "privacy",
    "hadoop.rpc.protection": "privacy",
    "hadoop.user.group.static.mapping.overrides": "admin=supergroup;alice=staff,hr;bob=staff;carol=guests",
}


def prepare(ozonide: SecureGateways) -> dict[str, object]:
    """Creates the bucket, and returns how SecureMigration reaches it."""
    ozonide.ozone("sh", "volume", "create", VOLUME)
    ozonide.ozone("sh", "bucket", "create", BUCKET, "--layout", "FILE_SYSTEM_OPTIMIZED")
    ozonide.ozone("sh", "bucket", "permissions", "enable", BUCKET)
    ozonide.ozone("sh", "bucket", "link", BUCKET, "/s3v/prod")
    properties: dict[str, object] = {"hdfs": ozonide.hdfs, "webhdfs": ozonide.webhdfs, "ofs": f"ofs://{ozonide.om}{BUCKET}"}
    for user in USERS:
        ozonide.ozone("sh", "volume", "addacl", "-a", f"user:{user}:r", "/s3v")
        exports = ozonide.ozone("s3", "getsecret", "-e", user=user)
        properties[f"s3.{user}"] = ":".join(re.findall(r"AWS_\w+='?([^'\s]+)", exports))
    return properties | {"s3": f"http://{ozonide.s3}/prod"}


def test_distcp_preserves_metadata_bytes_and_access(clusters: Clusters, pytestconfig: pytest.Config, note: Callable[[str], None]) -> None:
    """Each of three users may do exactly what HDFS allows: over hdfs://, WebHDFS, ofs:// and S3, and in a snapshot."""
    realm = clusters.enter_context(create_realm(clusters.root / "realm", USERS))
    own = {
        "hadoop.security.authentication": "kerberos",
        "dfs.namenode.kerberos.principal": realm.principal("nn"),
        # This principal is the renewer of the job's delegation tokens.
        "yarn.resourcemanager.principal": realm.principal("admin"),
        "fs.ofs.impl": "org.apache.hadoop.fs.ozone.RootedOzoneFileSystem",
    }
    client = Client(clusters.root / "client", "file:///", {**SETTINGS, **own})
    client.add_ozone_jars()
    properties = java_properties(realm) | {"keytabs": realm.root}
    if pytestconfig.option.hdfs_control:
        control = clusters.start(SecureHdfs(clusters.root / "target", realm, SETTINGS))
        properties |= {"hdfs": f"hdfs://{control.address}", "interfaces": "hdfs"}
        write_site(client.root, {})
    else:
        target = clusters.start(SecureGateways(clusters.binary, clusters.root / "target", realm, SETTINGS | {"ozonide.hdfs.root": BUCKET}))
        properties |= prepare(target) | {"interfaces": ",".join(pytestconfig.option.hdfs_interface or INTERFACES)}
        write_site(client.root, read_site(target.conf))
    source = clusters.start(SecureHdfs(clusters.root / "source", realm, SETTINGS))
    client.compile(*pathlib.Path(__file__).parent.glob("Secure*.java"))
    note(client.run(*defined(properties | {"source": f"hdfs://{source.address}"}), "SecureMigration", env=realm.of_nobody()).strip())
