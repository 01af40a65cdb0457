"""Which ports a daemon has opened, and what each answers to a caller who proves nothing."""

import os
import pathlib
import re
import socket
import ssl
import urllib.error
import urllib.request

from tests.harness import tls
from tests.harness.ports import HOST

SECONDS_MAX = 5
# What a port has to ask for, by the setting that names it. Settings of a member end with a service and a node.
ASKS = (
    (
        "hadoop rpc",
        r"ozone\.scm\.(client|datanode|block\.client|security\.service)\.(address|port)|ozone\.om\.address"
        r"|hdds\.datanode\.client\.address|ozone\.scm\.names",
    ),
    (
        "certificate of a daemon",
        r"ozone\.om\.ratis\.port|ozone\.scm\.(ratis|grpc)\.port|hdds\.container\.ratis\.(admin|server)\.port"
        r"|hdds\.datanode\.replication\.port",
    ),
    ("tls", r"hdds\.container\.(ratis\.)?ipc\.port|ozone\.om\.grpc\.port"),
    ("signature of s3", r"ozone\.s3g\.http-address"),
    ("signature of s3 by https", r"ozone\.s3g\.https-address"),
    ("ticket on http", r"(ozone|hdds)\.(om|scm|datanode|s3g\.webadmin)\.http-address"),
    ("ticket on https", r"(ozone|hdds)\.(om|scm|datanode|s3g\.webadmin)\.https-address"),
)
LISTENS = "0A"


def opened(pid):
    """Ports on which a process listens."""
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


def asks(port, settings, name):
    """What this port of the daemon `name` has to ask for; `None` if no setting that is known here names it."""
    for key, value in settings.items():
        if value.rsplit(":", 1)[-1] != str(port):
            continue
        if re.search(r"\.(om|scm)\d$", key) and not key.endswith(f".{name}"):
            continue
        for kind, keys in ASKS:
            if re.match(rf"({keys})(\.|$)", key):
                return kind
    return None


def is_closed(kind, port, stranger):
    """Whether a caller without proof gets nowhere, and what was seen. `stranger` has a certificate of another cluster."""
    return {
        "hadoop rpc": without_sasl,
        "tls": in_clear,
        "certificate of a daemon": lambda port: of_others(port, stranger),
        "ticket on http": without_ticket,
        "ticket on https": lambda port: without_ticket(port, "https"),
        "signature of s3": without_signature,
        "signature of s3 by https": lambda port: without_signature(port, "https"),
    }[kind](port)


def read(connection):
    """What comes back: bytes, or nothing when the other side ends it."""
    try:
        return connection.recv(4096)
    except (ConnectionResetError, ssl.SSLError):
        return b""


def without_sasl(port):
    with socket.create_connection((HOST, port), SECONDS_MAX) as connection:
        # Version 9, service class 0, no authentication, and a context that is never read.
        connection.sendall(b"hrpc\x09\x00\x00" + b"\x00\x00\x00\x02\x00\x00")
        answer = read(connection)
    return b"SIMPLE authentication is not enabled" in answer, answer


def in_clear(port):
    with socket.create_connection((HOST, port), SECONDS_MAX) as connection:
        connection.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\x00\x00\x00\x04\x00\x00\x00\x00\x00")
        answer = read(connection)
    # An alert of TLS at most, no frame of HTTP/2.
    return not answer or answer.startswith(b"\x15\x03"), answer


def of_others(port, stranger):
    is_fine, answer = in_clear(port)
    if not is_fine:
        return False, answer
    for certificate in (None, stranger):
        context = ssl.create_default_context()
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        context.set_alpn_protocols(["h2"])
        if certificate:
            context.load_cert_chain(certificate)
        try:
            with socket.create_connection((HOST, port), SECONDS_MAX) as plain, context.wrap_socket(plain) as connection:
                connection.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\x00\x00\x00\x04\x00\x00\x00\x00\x00")
                answer = read(connection)
        except (ConnectionResetError, ssl.SSLError) as error:
            answer = b""
            del error
        if answer:
            return False, answer
    return True, b""


def page(port, scheme, path):
    """A page of a port, whatever certificate it shows."""
    context = ssl.create_default_context()
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    return urllib.request.urlopen(f"{scheme}://{HOST}:{port}{path}", timeout=SECONDS_MAX, context=context)


def without_ticket(port, scheme="http"):
    try:
        with page(port, scheme, "/conf") as answer:
            return False, answer.status
    except urllib.error.HTTPError as error:
        return error.code == 401 and error.headers["WWW-Authenticate"] in ("Negotiate", "Bearer"), error.code


def without_signature(port, scheme="http"):
    try:
        with page(port, scheme, "/bucket") as answer:
            return False, answer.status
    except urllib.error.HTTPError as error:
        # That there is no such bucket is no secret.
        return error.code in (403, 404), error.code


def make_stranger(path):
    """A certificate that another authority signed, with its key."""
    return tls.self_signed_certificate(path, "/CN=om@elsewhere")[0]


def certificate_of(data, path):
    """The certificate that a daemon uses now, with its key; `data` is its directory."""
    key = next(data.rglob("private.pem"))
    own = [file for file in key.parents[1].rglob("*.crt") if "CA" not in file.name]
    newest = max(own, key=lambda file: file.stat().st_mtime)
    path.write_text(key.read_text() + newest.read_text())
    return path
