"""A cluster with Kerberos, ACLs, tokens and TLS."""

import shutil
from collections.abc import Mapping

from tests.harness import tls
from tests.harness.cluster import Separate
from tests.harness.configuration import read_site, write_site
from tests.harness.kerberos import REALM
from tests.harness.ports import HOST, free_ports, listens

# The users of daemons, and what their settings begin with.
SERVICES = {"scm": "hdds.scm", "om": "ozone.om", "dn": "hdds.datanode", "s3g": "ozone.s3g"}


class Secure(Separate):
    """Daemons that log in with keytabs."""

    def __init__(self, binary, root, realm, more=None, shown=None, **members):
        self.realm = realm
        self.shown = shown
        settings = {
            "ozone.security.enabled": "true",
            "ozone.acl.enabled": "true",
            "ozone.administrators": "admin,om,scm",
            "ozone.s3.administrators": "s3g",
            "ozone.acl.authorizer.class": "org.apache.hadoop.ozone.security.acl.OzoneNativeAuthorizer",
            "hdds.grpc.tls.enabled": "true",
            "hdds.block.token.enabled": "true",
            "hdds.container.token.enabled": "true",
            "ozone.security.http.kerberos.enabled": "true",
            "ozone.http.policy": "HTTPS_ONLY",
        } | (more or {})
        for name, prefix in SERVICES.items():
            settings |= {
                f"{prefix}.kerberos.principal": realm.principal(name),
                f"{prefix}.kerberos.keytab.file": realm.keytab(name),
                f"{prefix}.http.auth.type": "kerberos",
                f"{prefix}.http.auth.kerberos.keytab": realm.keytab(name),
                f"{prefix}.http.auth.kerberos.principal": f"HTTP/{HOST}@{REALM}",
            }
        super().__init__(binary, root, settings, **members)

    def admin_environment(self) -> Mapping[str, str]:
        return self.realm.of("admin")

    def write_configuration(self) -> None:
        super().write_configuration()
        core = {"hadoop.security.authentication": "kerberos", "hadoop.rpc.protection": "privacy,integrity,authentication"}
        rows = "".join(f"<property><name>{key}</name><value>{value}</value></property>" for key, value in core.items())
        for folder in (self.root / "conf").iterdir():
            (folder / "core-site.xml").write_text(f"<configuration>{rows}</configuration>\n")
        self.shown = self.shown or tls.server_certificate(self.root)
        tls.enable_https(sorted((self.root / "conf").iterdir()), *self.shown)

    def start(self) -> None:
        super().start()
        first = free_ports(4)
        address, secure = f"{HOST}:{first}", f"{HOST}:{first + 1}"
        own = {
            "ozone.s3g.http-address": address,
            "ozone.s3g.https-address": secure,
            "ozone.s3g.webadmin.http-address": f"{HOST}:{first + 2}",
            "ozone.s3g.webadmin.https-address": f"{HOST}:{first + 3}",
            "ozone.http.policy": "HTTP_AND_HTTPS",
        }
        write_site(self.root / "conf" / "s3g", read_site(self.conf) | own)
        tls.write_ssl_configuration(self.root / "conf" / "s3g", *self.shown)
        shutil.copy(self.conf / "core-site.xml", self.root / "conf" / "s3g")
        gateway = self.spawn("s3g", *self.config("s3g"), "s3g")
        self.wait_for("the S3 gateway", lambda: listens(address), gateway)
        self.s3, self.s3_secure = address, secure
