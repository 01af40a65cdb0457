"""An OpenLDAP server on this machine, with TLS. It needs the Debian package slapd."""

import pathlib
import shutil
import subprocess
import time

from tests.harness.kerberos import TOOLS
from tests.harness.ports import HOST, free_ports, listens
from tests.harness.prerequisites import Unavailable
from tests.harness.process import Process

BASE = "dc=ozonide,dc=test"
START_SECONDS_MAX = 60


def program() -> str:
    if not (slapd := shutil.which("slapd", path=TOOLS)):
        raise Unavailable("not installed: slapd")
    return slapd


class Directory:
    """`groups` maps each group to its members, which are users or other groups. Only the bind user may search."""

    def __init__(self, root: pathlib.Path, certificate: pathlib.Path, password: str, groups: dict[str, list[str]]) -> None:
        self.root, self.port = root, free_ports(1)
        self.process: Process | None = None
        (root / "db").mkdir(parents=True)
        schema = pathlib.Path(program()).parents[2] / "etc/ldap/schema/core.schema"
        (root / "slapd.conf").write_text(
            f"include {schema}\nTLSCertificateFile {certificate}\nTLSCertificateKeyFile {certificate}\naccess to * by users read\n"
            f"database ldif\ndirectory {root / 'db'}\nsuffix {BASE}\nrootdn cn=reader,{BASE}\nrootpw {password}\n"
        )
        entries = [f"dn: {BASE}\nobjectClass: dcObject\nobjectClass: organization\ndc: ozonide\no: ozonide\n"]
        for user in {member for members in groups.values() for member in members} - set(groups):
            entries.append(f"dn: cn={user},{BASE}\nobjectClass: person\ncn: {user}\nsn: {user}\n")
        for group, members in groups.items():
            listed = "".join(f"member: cn={member},{BASE}\n" for member in members)
            entries.append(f"dn: cn={group},{BASE}\nobjectClass: groupOfNames\ncn: {group}\n{listed}")
        subprocess.run([program(), "-T", "add", "-f", root / "slapd.conf"], input="\n".join(entries), text=True, check=True)

    def start(self) -> None:
        command = [program(), "-d", "stats", "-f", str(self.root / "slapd.conf"), "-h", f"ldaps://{HOST}:{self.port}"]
        self.process = Process(command, self.root / "slapd.log")
        end = time.monotonic() + START_SECONDS_MAX
        while not listens(f"{HOST}:{self.port}"):
            if not self.process.alive() or time.monotonic() > end:
                raise RuntimeError(f"slapd failed to start, see {self.process.log}")
            time.sleep(0.1)

    def stop(self) -> None:
        if self.process:
            self.process.kill()
            self.process = None
