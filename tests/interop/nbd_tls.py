"""Certificates for NBD servers and their clients."""

import pathlib
import subprocess

import cluster


def openssl(*words: object) -> None:
    subprocess.run(["openssl", *map(str, words)], capture_output=True, check=True)


def certificates(root: pathlib.Path, issuer: str, name: str, kind: str) -> pathlib.Path:
    """A directory as QEMU and libnbd expect it, with a certificate for `name`. It trusts the authority `ca`."""
    new_key = ("-newkey", "rsa:2048", "-nodes", "-days", 2)
    if not (root / f"{issuer}.pem").exists():
        usage = ("-addext", "keyUsage=critical,keyCertSign,cRLSign")
        openssl("req", "-x509", *new_key, *usage, "-subj", f"/CN={issuer}", "-keyout", root / f"{issuer}.key", "-out", root / f"{issuer}.pem")
    directory = root / f"{name}-of-{issuer}"
    directory.mkdir()
    extensions = ("basicConstraints=critical,CA:FALSE", f"extendedKeyUsage={kind}Auth", f"subjectAltName=IP:{cluster.HOST}")
    signing = ("-CA", root / f"{issuer}.pem", "-CAkey", root / f"{issuer}.key", *(word for it in extensions for word in ("-addext", it)))
    files = ("-keyout", directory / f"{kind}-key.pem", "-out", directory / f"{kind}-cert.pem")
    openssl("req", "-x509", *new_key, *signing, "-subj", f"/CN={name}", *files)
    (directory / "ca-cert.pem").write_bytes((root / "ca.pem").read_bytes())
    return directory
