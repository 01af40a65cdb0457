"""The clients of the four interfaces. A request that fails raises `RuntimeError`, and the test never repeats it."""

import contextlib
import http.client
import pathlib
import re
import socket
import struct

from tests.harness import apache_hdfs, manual, nbd, sigv4, traffic
from tests.harness.configuration import read_site, write_site
from tests.harness.ports import HOST, free_ports, listens
from tests.harness.prerequisites import REPOSITORY
from tests.harness.process import Process
from tests.harness.secure_gateways import java_properties
from tests.rehearsal.cluster import HDFS_GATEWAYS, USER, Site
from tests.rehearsal.timeline import HDFS, JAVA

NAMESERVICE = "prod"


class S3Client(traffic.S3Client):
    """An S3 client whose object names are paths in Ozone."""

    def __init__(self, site: Site) -> None:
        self.site = site

    def request(self, method: str, path: str, body: bytes = b"", user: str = "") -> bytes:
        site, path, (key, secret) = self.site, path.removeprefix("//s3v"), self.site.s3_credentials
        with site.balancer.pick() as gateway:
            try:
                status, response = sigv4.request(site.balancer.addresses[gateway], method, path, key, secret, body, seconds=site.options.patience)
            except (OSError, http.client.HTTPException) as error:
                raise RuntimeError(f"{gateway}: {error!r}") from None
        if method == "GET" and status == 404 and b"NoSuchKey" in response:
            raise FileNotFoundError(path)
        if status not in (200, 204) or method == "POST" and b"<Error>" in response:
            raise RuntimeError(f"{gateway}: {status} {response[:400]!r}")
        return response


class Jvm:
    """The published clients of Hadoop and Ozone with their default retry policies (`Server.java`)."""

    def __init__(self, site: Site, stack: contextlib.ExitStack) -> None:
        settings: dict[str, object] = {
            "hadoop.security.authentication": "kerberos",
            "fs.ofs.impl": "org.apache.hadoop.fs.ozone.RootedOzoneFileSystem",
            "dfs.nameservices": NAMESERVICE,
            f"dfs.ha.namenodes.{NAMESERVICE}": ",".join(HDFS_GATEWAYS),
            **{f"dfs.namenode.rpc-address.{NAMESERVICE}.{name}": f"{site.host(name)}:8020" for name in HDFS_GATEWAYS},
            f"dfs.client.failover.proxy.provider.{NAMESERVICE}": "org.apache.hadoop.hdfs.server.namenode.ha.ConfiguredFailoverProxyProvider",
            "dfs.namenode.kerberos.principal": site.settings["ozonide.hdfs.kerberos.principal"],
        }
        self.roots = {JAVA: f"ofs://{site.om}", HDFS: f"hdfs://{NAMESERVICE}"}
        client, self.port = apache_hdfs.Client(site.root / "jvm", self.roots[JAVA], settings), free_ports(1)
        write_site(client.root, read_site(site.conf))
        client.add_ozone_jars()
        client.compile(REPOSITORY / "tests/rehearsal/Server.java")
        command = client.command(*apache_hdfs.defined(java_properties(site.realm)), "Server", self.port)
        process = Process(["env", f"KRB5CCNAME={site.realm.of(USER)['KRB5CCNAME']}", *command], site.root / "jvm.log")
        stack.callback(process.kill)
        site.wait_for("the JVM", lambda: listens(f"{HOST}:{self.port}"), process)


def java_sleeps(root: pathlib.Path) -> list[tuple[float, float]]:
    """The intervals in which Ozone's Java client slept to close a connection, in the time of `time.monotonic`."""
    text = path.read_text(errors="replace") if (path := root / "jvm.log").exists() else ""
    return [(int(began) / 1e9, int(ended) / 1e9) for began, ended in re.findall(r"closing a connection from (\d+) to (\d+) ns", text)]


class HadoopClient:
    def __init__(self, jvm: Jvm, interface: str) -> None:
        self.root = jvm.roots[interface]
        self.socket = socket.create_connection((HOST, jvm.port))
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.input = self.socket.makefile("rb")

    def request(self, operation: str, name: str, data: bytes = b"") -> bytes:
        self.socket.sendall(b"".join(struct.pack(">I", len(part)) + part for part in (f"{operation} {self.root}{name}".encode(), data)))
        status, response = (self.input.read(*struct.unpack(">I", self.input.read(4))) for _ in range(2))
        if status != b"ok":
            raise (FileNotFoundError if status == b"missing" else RuntimeError)(response.decode())
        return response

    def put(self, name: str, data: bytes) -> None:
        self.request("put", name, data)

    def get(self, name: str) -> bytes:
        return self.request("get", name)

    def delete(self, name: str) -> None:
        self.request("delete", name)


class Guest:
    """QEMU's block layer with the options of the manual, to which `qemu-nbd` gives access."""

    def __init__(self, site: Site, export: str) -> None:
        ((assignment,), *_), port = manual.commands("clients/block-volumes.md", "QEMU"), free_ports(1)
        options = f"{assignment.removeprefix('nbd=').replace('$export', export)},tls-creds=tls"
        command = ["qemu-nbd", "--persistent", f"--bind={HOST}", f"--port={port}", "--cache=writeback", "--discard=unmap", "--image-opts", options]
        self.process = Process([*command, "--object", f"tls-creds-x509,id=tls,endpoint=client,dir={site.nbd_certificates}"], site.root / "qemu.log")
        try:
            site.wait_for("QEMU", lambda: listens(f"{HOST}:{port}"), self.process)
            self.client = nbd.Client(port)
            assert self.client.go("")[0] == nbd.ACK, "qemu-nbd has rejected the export"
        except BaseException:
            self.process.kill()
            raise

    def request(self, command: int, offset: int = 0, length: int = 0, data: bytes = b"") -> bytes:
        try:
            error, response = self.client.request(command, offset, length, data)
        except OSError as problem:
            raise RuntimeError(f"QEMU: {problem!r}") from None
        if error:
            raise RuntimeError(f"QEMU returned error {error}")
        return response
