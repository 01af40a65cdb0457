"""A Kerberos cluster with `ozone hdfs` and `ozone httpfs`."""

import os
import pathlib
import socket
import subprocess
from collections.abc import Mapping

from tests.harness import kerberos
from tests.harness.cluster import START_SECONDS_MAX
from tests.harness.ports import HOST, free_ports, listens
from tests.harness.secure_cluster import SERVICES, Secure

PROTECTION = "dfs.data.transfer.protection"
AES = {"dfs.encrypt.data.transfer.cipher.suites": "AES/CTR/NoPadding"}


def create_realm(root: pathlib.Path, users: list[str]) -> kerberos.Realm:
    """Creates a realm with the principals of the daemons, of `users`, and of the administrator `admin`."""
    realm = kerberos.Realm(root, [*SERVICES, "nn", "httpfs"], ["admin", *users])
    # Java asks for a ticket for the host name that the address resolves to, so that name needs a principal too.
    web = f"HTTP/{socket.getnameinfo((HOST, 0), 0)[0]}@{realm.name}"
    realm.administer(f"addprinc -randkey {web}", f"ktadd -norandkey -k {realm.keytab('httpfs')} {web}")
    return realm


def java_properties(realm: kerberos.Realm) -> dict[str, object]:
    return {"java.security.krb5.conf": realm.root / "krb5.conf", "sun.security.krb5.disableReferrals": "true"}


class SecureGateways(Secure):
    """After `start`, `hdfs` and `webhdfs` are the URIs of the gateways."""

    def __init__(self, binary: pathlib.Path, root: pathlib.Path, realm: kerberos.Realm, settings: Mapping[str, object]) -> None:
        own = {f"hadoop.proxyuser.{user}.{what}": "*" for user in ("nn", "httpfs") for what in ("hosts", "users")} | {
            "ozonide.hdfs.http.enabled": "false",
            "ozonide.hdfs.kerberos.principal": realm.principal("nn"),
            "ozonide.hdfs.kerberos.keytab.file": realm.keytab("nn"),
            "ozonide.hdfs.token.secret.file": root / "secret",
            "httpfs.http.hostname": HOST,
            "httpfs.authentication.type": "kerberos",
            "httpfs.authentication.kerberos.principal": "*",
            "httpfs.authentication.kerberos.keytab": realm.keytab("httpfs"),
            "httpfs.hadoop.authentication.kerberos.principal": realm.principal("httpfs"),
            "httpfs.hadoop.authentication.kerberos.keytab": realm.keytab("httpfs"),
            "ozone.fs.hsync.enabled": "true",
            "ozone.hbase.enhancements.allowed": "true",
        }
        super().__init__(binary, root, realm, {**own, **settings})
        (root / "secret").write_text(os.urandom(32).hex())
        self.namenodes: dict[str, str] = {}

    def ozone(self, *words: str, user: str = "admin") -> str:
        command = [self.binary, *self.config("client"), *words]
        done = subprocess.run(command, env=self.realm.of(user), stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
        if done.returncode:
            raise RuntimeError(f"ozone {' '.join(words)} failed with {done.returncode}:\n{done.stderr[-3000:]}")
        return done.stdout

    def serve(self, daemon: str, port: int, settings: Mapping[str, object]) -> str:
        address, defined = f"{HOST}:{port}", [f"-D{key}={value}" for key, value in settings.items()]
        process = self.spawn(f"{daemon}-{port}", *self.config("client"), "-Dozone.http.policy=HTTP_ONLY", *defined, daemon)
        self.wait_for(daemon, lambda: listens(address), process)
        return address

    def gateway(self, settings: Mapping[str, object]) -> str:
        """Starts an `ozone hdfs`, and returns its URI."""
        port = free_ports(2)
        own = {"ozonide.hdfs.address": f"{HOST}:{port}", "ozonide.hdfs.data-address": f"{HOST}:{port + 1}"}
        return f"hdfs://{self.serve('hdfs', port, {**own, **settings})}"

    def start(self) -> None:
        super().start()
        self.hdfs = f"hdfs://{self.namenodes['om1']}" if self.namenodes else self.gateway({})
        port = free_ports(1)
        self.webhdfs = f"webhdfs://{self.serve('httpfs', port, {'httpfs.http.port': port})}"
        self.ozone("admin", "safemode", "wait", "-t", str(START_SECONDS_MAX))
