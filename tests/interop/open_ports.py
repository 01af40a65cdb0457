"""The ports on which a daemon listens, and probes that tell whether a port rejects a caller without credentials."""

import os
import pathlib
import re
import socket
import ssl
import urllib.error
import urllib.request
from collections.abc import Callable
from typing import Any

from tests.harness import tls
from tests.harness.ports import HOST

SECONDS_MAX = 5
LISTENS = "0A"
HTTP2_PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\x00\x00\x00\x04\x00\x00\x00\x00\x00"


def listening(pid: int) -> list[int]:
    sockets = set()
    for entry in pathlib.Path(f"/proc/{pid}/fd").iterdir():
        try:
            found = re.fullmatch(r"socket:\[(\d+)\]", os.readlink(entry))
        except FileNotFoundError:
            continue
        if found:
            sockets.add(found[1])
    ports = set()
    for table in ("tcp", "tcp6"):
        for line in pathlib.Path(f"/proc/{pid}/net/{table}").read_text().splitlines()[1:]:
            columns = line.split()
            if columns[3] == LISTENS and columns[9] in sockets:
                ports.add(int(columns[1].rsplit(":", 1)[1], 16))
    return sorted(ports)


def foreign_certificate(directory: pathlib.Path) -> pathlib.Path:
    """A certificate of another authority, with its key."""
    return tls.self_signed_certificate(directory / "foreign.pem", "/CN=om@elsewhere")[0]


def assert_protected(port: int, protection: str, foreign: pathlib.Path) -> None:
    probes: dict[str, Callable[[], bool]] = {
        "sasl": lambda: requires_sasl(port),
        "tls": lambda: requires_tls(port),
        "mutual tls": lambda: rejects_certificate(port, foreign),
        "http login": lambda: requires_login(f"http://{HOST}:{port}"),
        "https login": lambda: requires_login(f"https://{HOST}:{port}"),
        "http signature": lambda: requires_signature(f"http://{HOST}:{port}"),
        "https signature": lambda: requires_signature(f"https://{HOST}:{port}"),
    }
    assert probes[protection](), f"port {port} is not protected by {protection}"


def exchange(port: int, request: bytes, context: ssl.SSLContext | None = None) -> bytes:
    """The start of the response, which is empty if the server closes the connection."""
    try:
        with socket.create_connection((HOST, port), SECONDS_MAX) as plain, context.wrap_socket(plain) if context else plain as connection:
            connection.sendall(request)
            response = connection.recv(4096)
    except (ConnectionResetError, ssl.SSLError):
        response = b""
    print(f"port {port} responds {response!r}")
    return response


def unverified_context() -> ssl.SSLContext:
    context = ssl.create_default_context()
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    return context


def requires_sasl(port: int) -> bool:
    # The request has version 9, service class 0, no authentication, and a context that is never read.
    return b"SIMPLE authentication is not enabled" in exchange(port, b"hrpc\x09\x00\x00" + b"\x00\x00\x00\x02\x00\x00")


def requires_tls(port: int) -> bool:
    response = exchange(port, HTTP2_PREFACE)
    # The response may be a TLS alert, but not an HTTP/2 frame.
    return not response or response.startswith(b"\x15\x03")


def rejects_certificate(port: int, certificate: pathlib.Path) -> bool:
    """Whether the port rejects plain text, TLS without a client certificate, and TLS with this one."""
    anonymous, authenticated = unverified_context(), unverified_context()
    authenticated.load_cert_chain(certificate)
    for context in (anonymous, authenticated):
        context.set_alpn_protocols(["h2"])
    return requires_tls(port) and not exchange(port, HTTP2_PREFACE, anonymous) and not exchange(port, HTTP2_PREFACE, authenticated)


def get(url: str) -> Any:
    try:
        response = urllib.request.urlopen(url, timeout=SECONDS_MAX, context=unverified_context())
    except urllib.error.HTTPError as error:
        response = error
    response.close()
    print(f"{url} responds {response.status}")
    return response


def requires_login(server: str) -> bool:
    response = get(f"{server}/conf")
    return response.status == 401 and response.headers["WWW-Authenticate"] in ("Negotiate", "Bearer")


def requires_signature(server: str) -> bool:
    # 404 is acceptable too, because it is no secret that the bucket does not exist.
    return get(f"{server}/bucket").status in (403, 404)
