"""Certificates for the HTTP servers of daemons, and for NBD."""

import pathlib
import subprocess

from tests.harness.configuration import read_site, write_site
from tests.harness.ports import HOST, free_ports

PORTS_MAX = 30


def self_signed_certificate(path: pathlib.Path, subject: str, *more: str) -> tuple[pathlib.Path, pathlib.Path]:
    """Returns `path`, which has the key and the certificate, and `<path>.crt`, which has only the certificate."""
    certificate = path.with_name(f"{path.name}.crt")
    made = ["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-days", "2", "-subj", subject, *more]
    subprocess.run([*made, "-keyout", path, "-out", certificate], check=True, capture_output=True)
    with path.open("a") as both:
        both.write(certificate.read_text())
    return path, certificate


def server_certificate(folder: pathlib.Path) -> tuple[pathlib.Path, pathlib.Path]:
    """A self-signed certificate for HTTP servers on this host."""
    folder.mkdir(parents=True, exist_ok=True)
    return self_signed_certificate(folder / "pages.pem", f"/CN={HOST}", "-addext", f"subjectAltName=IP:{HOST}")


def enable_https(folders: list[pathlib.Path], both: pathlib.Path, certificate: pathlib.Path) -> None:
    """Adds an HTTPS address for each HTTP address, the same in all configuration directories."""
    ports = iter(range(free_ports(PORTS_MAX), 65536))
    known = {}
    for folder in folders:
        settings = read_site(folder)
        for key, value in list(settings.items()):
            if ".http-address" in key:
                known.setdefault((key, value), next(ports))
                settings[key.replace(".http-address", ".https-address")] = f"{HOST}:{known[key, value]}"
        write_site(folder, settings)
        write_ssl_configuration(folder, both, certificate)


def write_ssl_configuration(folder: pathlib.Path, both: pathlib.Path, certificate: pathlib.Path) -> None:
    """Sets the key store and the trust store of a configuration directory."""
    for file, property_, path in (
        ("ssl-server.xml", "ssl.server.keystore.location", both),
        ("ssl-client.xml", "ssl.client.truststore.location", certificate),
    ):
        row = f"<property><name>{property_}</name><value>{path}</value></property>"
        (folder / file).write_text(f"<configuration>{row}</configuration>\n")


def openssl(*words: object) -> None:
    subprocess.run(["openssl", *map(str, words)], capture_output=True, check=True)


def nbd_certificates(root: pathlib.Path, issuer: str, name: str, kind: str) -> pathlib.Path:
    """Creates a directory as QEMU and libnbd expect it, with a certificate that `issuer` has signed for `name`.

    The directory always trusts the authority `ca`, whatever the issuer is."""
    new_key = ("-newkey", "rsa:2048", "-nodes", "-days", 2)
    if not (root / f"{issuer}.pem").exists():
        usage = ("-addext", "keyUsage=critical,keyCertSign,cRLSign")
        openssl("req", "-x509", *new_key, *usage, "-subj", f"/CN={issuer}", "-keyout", root / f"{issuer}.key", "-out", root / f"{issuer}.pem")
    directory = root / f"{name}-of-{issuer}"
    directory.mkdir()
    extensions = ("basicConstraints=critical,CA:FALSE", f"extendedKeyUsage={kind}Auth", f"subjectAltName=IP:{HOST}")
    signing = ("-CA", root / f"{issuer}.pem", "-CAkey", root / f"{issuer}.key", *(word for it in extensions for word in ("-addext", it)))
    files = ("-keyout", directory / f"{kind}-key.pem", "-out", directory / f"{kind}-cert.pem")
    openssl("req", "-x509", *new_key, *signing, "-subj", f"/CN={name}", *files)
    (directory / "ca-cert.pem").write_bytes((root / "ca.pem").read_bytes())
    return directory
