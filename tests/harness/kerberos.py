"""A Kerberos realm of its own: a key distribution center on this machine, with keytabs for daemons and people.

It needs the Debian packages krb5-kdc, krb5-admin-server (`kadmin.local`) and krb5-user.
"""

import os
import pathlib
import secrets
import shutil
import subprocess
import time
from typing import Self

from tests.harness.ports import HOST, free_ports, listens
from tests.harness.prerequisites import Unavailable
from tests.harness.process import Process

REALM = "OZONIDE.TEST"
# krb5kdc and its tools are for administrators.
TOOLS = f"{os.environ['PATH']}:/usr/sbin:/sbin"


def is_installed() -> bool:
    return all(shutil.which(tool, path=TOOLS) for tool in ("krb5kdc", "kdb5_util", "kadmin.local", "kinit"))


class Realm:
    """`services` have a principal `NAME/HOST`, and one of HTTP in the same keytab; `people` have `NAME`."""

    def __init__(self, root, services, people, name=REALM, host=HOST):
        self.name = name
        self.host = host
        self.root = root
        self.services = services
        self.people = people
        self.port = free_ports(1)
        self.process = None
        self.environment = os.environ | {
            "PATH": TOOLS,
            "KRB5_CONFIG": str(root / "krb5.conf"),
            "KRB5_KDC_PROFILE": str(root / "kdc.conf"),
            "OZONE_JAVA_OPTS": f"-Djava.security.krb5.conf={root}/krb5.conf -Dsun.security.krb5.disableReferrals=true",
        }
        if not is_installed():
            raise Unavailable("Kerberos needs the packages krb5-kdc, krb5-admin-server and krb5-user")
        root.mkdir(parents=True)
        self.write_configuration()
        self.make_principals()

    def write_configuration(self):
        place = f"{self.host}:{self.port}"
        (self.root / "krb5.conf").write_text(
            f"[libdefaults]\ndefault_realm = {self.name}\ndns_lookup_kdc = false\ndns_canonicalize_hostname = false\nrdns = false\n"
            f"udp_preference_limit = 1\nforwardable = true\n[realms]\n{self.name} = {{\n kdc = {place}\n}}\n"
            f"[domain_realm]\n{self.host} = {self.name}\n"
        )
        (self.root / "kdc.conf").write_text(
            f"[kdcdefaults]\nkdc_listen = {place}\nkdc_tcp_listen = {place}\n[realms]\n{self.name} = {{\n"
            f" database_name = {self.root}/principals\n key_stash_file = {self.root}/stash\n acl_file = {self.root}/acl\n}}\n"
        )

    def run(self, *command, **more):
        subprocess.run(command, env=self.environment, check=True, capture_output=True, text=True, **more)

    def keytab(self, name: str) -> pathlib.Path:
        return self.root / f"{name}.keytab"

    def principal(self, name: str) -> str:
        return f"{name}/{self.host}@{self.name}" if name in self.services else f"{name}@{self.name}"

    def make_principals(self):
        self.run("kdb5_util", "create", "-s", "-r", self.name, "-P", secrets.token_hex(16))
        web = f"HTTP/{self.host}@{self.name}"
        orders = [f"addprinc -randkey {web}"]
        for name in (*self.services, *self.people):
            orders += [f"addprinc -randkey {self.principal(name)}", f"ktadd -norandkey -k {self.keytab(name)} {self.principal(name)}"]
            if name in self.services:
                orders.append(f"ktadd -norandkey -k {self.keytab(name)} {web}")
        self.administer(*orders)

    def administer(self, *commands: str) -> None:
        self.run("kadmin.local", "-r", self.name, input="\n".join(commands))

    def start(self) -> None:
        os.environ["PATH"] = TOOLS
        os.environ.update({name: self.environment[name] for name in ("KRB5_CONFIG", "KRB5_KDC_PROFILE")})
        self.process = Process(["krb5kdc", "-n", "-r", self.name], pathlib.Path(self.root / "kdc.log"))
        while not listens(f"{self.host}:{self.port}"):
            if not self.process.alive():
                raise RuntimeError(f"krb5kdc ended, see {self.process.log}")
            time.sleep(0.02)

    def stop(self) -> None:
        if self.process:
            self.process.kill()

    def __enter__(self) -> Self:
        self.outer_environment = dict(os.environ)
        self.start()
        return self

    def __exit__(self, *_exception: object) -> None:
        self.stop()
        os.environ.clear()
        os.environ.update(self.outer_environment)

    def of(self, name: str, life: str = "10h") -> dict[str, str]:
        """The environment of somebody who has just logged in."""
        cache = self.root / f"{name}.tickets"
        environment = self.environment | {"KRB5CCNAME": f"FILE:{cache}"}
        subprocess.run(["kinit", "-l", life, "-k", "-t", str(self.keytab(name)), self.principal(name)], env=environment, check=True)
        return environment

    def of_nobody(self):
        """That of somebody who has not."""
        return self.environment | {"KRB5CCNAME": f"FILE:{self.root}/none"}
