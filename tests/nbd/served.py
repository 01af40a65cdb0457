"""A cluster with NBD servers, and a minimal NBD client that can also send what real ones do not."""

import contextlib
import json
import pathlib
import shutil
import socket
import struct
import subprocess
import time
from collections.abc import Callable, Iterator

import cluster
from machines import BUCKET, Failed, Machines, Options, machines
from suite import Unavailable

COMMAND_SECONDS_MAX = 300
READ, WRITE, DISCONNECT, FLUSH, TRIM, WRITE_ZEROES, BLOCK_STATUS = 0, 1, 2, 3, 4, 6, 7
FUA = 1
EPERM, EIO, EINVAL, ENOSPC = 1, 5, 22, 28
ACK, REPLY_ERROR = 1, 1 << 31


def require(condition: object, message: str) -> None:
    if not condition:
        raise Failed(message)


def need(*programs: str) -> None:
    if missing := [program for program in programs if not shutil.which(program)]:
        raise Unavailable(f"{', '.join(missing)} is not installed")


def attempt(*command: object) -> subprocess.CompletedProcess[str]:
    words = [str(word) for word in command]
    return subprocess.run(words, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=COMMAND_SECONDS_MAX, check=False)


def run(*command: object) -> str:
    done = attempt(*command)
    require(done.returncode == 0, f"{' '.join(done.args)} failed with {done.returncode}: {done.stdout[-1500:]}{done.stderr[-1500:]}")
    return done.stdout


def fails(text: str, *command: object) -> None:
    done = attempt(*command)
    require(done.returncode and text in done.stdout + done.stderr, f"{' '.join(done.args)} should fail with {text!r}: {done}")


def wait_until(what: str, holds: Callable[[], object], seconds: float = 120) -> None:
    end = time.monotonic() + seconds
    while not holds():
        require(time.monotonic() < end, f"timed out waiting until {what}")
        time.sleep(0.1)


class Served:
    """`ozone disk` and `ozone nbd` on a running cluster."""

    def __init__(self, daemons: Machines) -> None:
        self.daemons, self.work = daemons, daemons.root
        self.ports: dict[str, int] = {}
        self.ozone = [daemons.binary, "--config", daemons.conf]

    def start(self, name: str = "nbd1") -> None:
        port = self.ports.setdefault(name, cluster.free_ports(2))
        settings = (f"-Dozonide.nbd.address={cluster.HOST}:{port}", f"-Dozonide.nbd.http-address={cluster.HOST}:{port + 1}")
        process = self.daemons.spawn(name, "--config", str(self.daemons.conf), *settings, f"-Dozonide.nbd.http-bind-host={cluster.HOST}", "nbd")
        self.daemons.wait_for(name, lambda: cluster.listens(f"{cluster.HOST}:{port + 1}"), process)

    def kill(self, name: str = "nbd1") -> None:
        self.daemons.processes.pop(name).kill()

    def disk(self, *words: object) -> str:
        return run(*self.ozone, "disk", *words)

    def info(self, path: str) -> dict:
        return json.loads(self.disk("info", path))

    def uri(self, path: str, server: str = "nbd1") -> str:
        return f"nbd://{cluster.HOST}:{self.ports[server]}{path}"

    def connect(self, path: str, server: str = "nbd1") -> "Client":
        client = Client(self.ports[server])
        kind, message = client.go(path)
        require(kind == ACK, f"failed to attach {path}: {message!r}")
        return client

    def key_names(self, bucket: str = BUCKET) -> list[str]:
        return [key["name"] for key in json.loads(run(*self.ozone, "sh", "key", "list", "--all", bucket))]


@contextlib.contextmanager
def served(options: Options, settings: dict[str, object] | None = None, datanodes: int = 3, on_images: bool = False) -> Iterator[Served]:
    with machines(options, settings, datanodes, on_images) as daemons:
        daemons.begin(datanodes)
        it = Served(daemons)
        it.start()
        yield it


class Client:
    """One request at a time, with simple replies."""

    def __init__(self, port: int) -> None:
        self.socket = socket.create_connection((cluster.HOST, port), timeout=COMMAND_SECONDS_MAX)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.input = self.socket.makefile("rb")
        require(self.receive(18)[:16] == b"NBDMAGICIHAVEOPT", "wrong greeting")
        self.socket.sendall(struct.pack(">I", 3))

    def receive(self, length: int) -> bytes:
        data = self.input.read(length)
        if len(data) < length:
            raise ConnectionResetError("the server has closed the connection")
        return data

    def option(self, code: int, data: bytes = b"") -> tuple[int, bytes]:
        """The type and the data of its last reply."""
        self.socket.sendall(b"IHAVEOPT" + struct.pack(">II", code, len(data)) + data)
        while True:
            _, _, kind, length = struct.unpack(">QIII", self.receive(20))
            body = self.receive(length)
            if kind == ACK or kind > REPLY_ERROR:
                return kind, body

    def go(self, name: str) -> tuple[int, bytes]:
        return self.option(7, struct.pack(">I", len(name.encode())) + name.encode() + b"\0\0")

    def request(self, command: int, offset: int = 0, length: int = 0, data: bytes = b"", flags: int = 0) -> tuple[int, bytes]:
        """The error, and the data of a read."""
        self.socket.sendall(struct.pack(">IHHQQI", 0x25609513, flags, command, 77, offset, length) + data)
        magic, error, cookie = struct.unpack(">IIQ", self.receive(16))
        require((magic, cookie) == (0x67446698, 77), f"wrong reply {magic:#x} for {cookie}")
        return error, self.receive(length) if command == READ and not error else b""

    def write(self, offset: int, data: bytes, flags: int = 0) -> int:
        return self.request(WRITE, offset, len(data), data, flags)[0]

    def close(self) -> None:
        self.input.close()
        self.socket.close()


def image(path: pathlib.Path, size: int, dice) -> pathlib.Path:
    """A file of random runs of data and holes."""
    with path.open("wb") as file:
        file.truncate(size)
        for _ in range(40):
            length = dice.choice((512, 4096, 70_000, 1 << 20, 5 << 20))
            file.seek(dice.randrange(size - length))
            file.write(dice.randbytes(length))
    return path
