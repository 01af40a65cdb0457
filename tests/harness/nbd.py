"""A cluster with NBD servers, and a minimal NBD client that can also send what real ones do not."""

import contextlib
import json
import pathlib
import re
import socket
import ssl
import struct
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator

from tests.harness.clusters import Clusters
from tests.harness.machines import BUCKET, Machines, machines
from tests.harness.ports import HOST, free_ports, listens
from tests.harness.prerequisites import require_programs

MANUAL = pathlib.Path(__file__).resolve().parents[2] / "docs/clients/block-volumes.md"
DISK = f"{BUCKET}/vm"
MB = 1 << 20
BLOCK = 4096
COMMAND_SECONDS_MAX = 300
READ, WRITE, DISCONNECT, FLUSH, TRIM, WRITE_ZEROES, BLOCK_STATUS = 0, 1, 2, 3, 4, 6, 7
FUA = 1
EPERM, EIO, EINVAL, ENOSPC = 1, 5, 22, 28
ACK, REPLY_ERROR = 1, 1 << 31


def attempt(*command: object) -> subprocess.CompletedProcess[str]:
    words = [str(word) for word in command]
    return subprocess.run(words, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=COMMAND_SECONDS_MAX, check=False)


def run(*command: object) -> str:
    done = attempt(*command)
    assert done.returncode == 0, f"{' '.join(done.args)} failed with {done.returncode}: {done.stdout[-1500:]}{done.stderr[-1500:]}"
    return done.stdout


def fails(text: str, *command: object) -> None:
    done = attempt(*command)
    assert done.returncode and text in done.stdout + done.stderr, f"{' '.join(done.args)} should fail with {text!r}: {done}"


def compare(first: object, second: object) -> None:
    run("qemu-img", "compare", "-f", "raw", "-F", "raw", first, second)


def wait_until(what: str, holds: Callable[[], object], seconds: float = 120) -> None:
    end = time.monotonic() + seconds
    while not holds():
        assert time.monotonic() < end, f"timed out waiting until {what}"
        time.sleep(0.1)


class Served:
    """`ozone disk` and `ozone nbd` on a running cluster."""

    def __init__(self, daemons: Machines, journals: str) -> None:
        self.daemons, self.work, self.journals = daemons, daemons.root, pathlib.Path(journals)
        self.ports: dict[str, int] = {}
        self.ozone = [daemons.binary, "--config", daemons.conf]

    def start(self, name: str = "nbd1") -> None:
        port = self.ports.setdefault(name, free_ports(2))
        settings = [f"-Dozonide.nbd.address={HOST}:{port}", f"-Dozonide.nbd.http-address={HOST}:{port + 1}"]
        settings += [f"-Dozonide.nbd.http-bind-host={HOST}", f"-Dozonide.nbd.journal.dir={self.journals}"]
        process = self.daemons.spawn(name, "--config", str(self.daemons.conf), *settings, "nbd")
        self.daemons.wait_for(name, lambda: listens(f"{HOST}:{port + 1}"), process)

    def kill(self, name: str = "nbd1") -> None:
        self.daemons.processes.pop(name).kill()

    def restart(self, loses_journals: bool = False) -> None:
        self.kill()
        for journal in self.journals.glob("*/*") if loses_journals else ():
            journal.unlink()
        self.start()

    def attach(self, path: str, *options: str) -> str:
        return self.disk("attach", path, *options).strip()

    def io(self, path: str, *commands: str, server: str = "nbd1") -> None:
        """Runs commands of `qemu-io` on a block volume. `qemu-io` flushes each write."""
        require_programs("qemu-io")
        mode = ["-r"] if all(command.startswith("read") for command in commands) else []
        run("qemu-io", *mode, "-f", "raw", self.uri(path, server), *(f"--cmd={command}" for command in commands))

    def qemu_options(self, export: str, server: str = "nbd1", host: str = HOST) -> str:
        """The QEMU options that the manual recommends, with this server's address and the export filled in."""
        (options,) = re.findall(r"(?m)^nbd=(\S+)$", MANUAL.read_text())
        return options.replace("127.0.0.1", host).replace("10809", str(self.ports[server])).replace("$export", export)

    @contextlib.contextmanager
    def qemu(self, export: str, server: str = "nbd1", delay: int = 60) -> Iterator["Qemu"]:
        require_programs("qemu-io")
        options = f"{self.qemu_options(export, server)},reconnect-delay={delay}"
        command = ["timeout", str(COMMAND_SECONDS_MAX), "qemu-io", "-t", "writeback", "--image-opts", options]
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, bufsize=0) as child:
            yield Qemu(child)

    def disk(self, *words: object) -> str:
        return run(*self.ozone, "disk", *words)

    def info(self, path: str) -> dict:
        return json.loads(self.disk("info", path))

    def uri(self, path: str, server: str = "nbd1") -> str:
        return f"nbd://{HOST}:{self.ports[server]}{path}"

    def connect(self, path: str, server: str = "nbd1") -> "Client":
        client = Client(self.ports[server])
        kind, message = client.go(path)
        assert kind == ACK, f"failed to attach {path}: {message!r}"
        return client

    def key_names(self, bucket: str = BUCKET) -> list[str]:
        return [key["name"] for key in json.loads(run(*self.ozone, "sh", "key", "list", "--all", bucket))]


def served(clusters: Clusters, settings: dict[str, object] | None = None, datanodes: int = 3, on_images: bool = False) -> Served:
    """A running cluster with one NBD server."""
    journals = clusters.enter_context(tempfile.TemporaryDirectory(dir="/dev/shm", ignore_cleanup_errors=True))
    daemons = machines(clusters, settings, datanodes, on_images)
    daemons.begin(datanodes)
    it = Served(daemons, journals)
    it.start()
    return it


class Qemu:
    """QEMU's block layer, which reconnects by itself, and flushes only on request."""

    def __init__(self, child: subprocess.Popen[bytes]) -> None:
        self.child = child
        self.await_prompt()

    def await_prompt(self) -> None:
        self.output = b""
        while not self.output.endswith(b"qemu-io> "):
            more = self.child.stdout.read(4096)
            assert more, f"qemu-io has ended: {self.output!r}"
            self.output += more

    def succeeds(self, command: str) -> bool:
        self.child.stdin.write(f"{command}\n".encode())
        self.await_prompt()
        return b"failed" not in self.output

    def require(self, *commands: str) -> None:
        for command in commands:
            assert self.succeeds(command), f"{command}: {self.output!r}"


class Client:
    """An NBD client that sends one request at a time and negotiates only simple replies."""

    def __init__(self, port: int, host: str = HOST, seconds: float = COMMAND_SECONDS_MAX) -> None:
        self.socket = socket.create_connection((host, port), timeout=seconds)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.input = self.socket.makefile("rb")
        assert self.receive(18)[:16] == b"NBDMAGICIHAVEOPT", "wrong greeting"
        self.socket.sendall(struct.pack(">I", 3))

    def receive(self, length: int) -> bytes:
        data = self.input.read(length)
        if len(data) < length:
            raise ConnectionResetError("the server has closed the connection")
        return data

    def option(self, code: int, data: bytes = b"") -> tuple[int, bytes]:
        """Sends an option of the handshake, and returns the type and the data of the last reply to it."""
        self.socket.sendall(b"IHAVEOPT" + struct.pack(">II", code, len(data)) + data)
        while True:
            _, _, kind, length = struct.unpack(">QIII", self.receive(20))
            body = self.receive(length)
            if kind == ACK or kind > REPLY_ERROR:
                return kind, body

    def start_tls(self, certificates: pathlib.Path) -> None:
        """Switches the connection to TLS. `certificates` is a directory that `nbd_certificates` has made for a client."""
        assert self.option(5)[0] == ACK, "the server has rejected TLS"
        context = ssl.create_default_context(cafile=certificates / "ca-cert.pem")
        context.load_cert_chain(certificates / "client-cert.pem", certificates / "client-key.pem")
        self.socket = context.wrap_socket(self.socket, server_hostname=self.socket.getpeername()[0])
        self.input = self.socket.makefile("rb")

    def go(self, name: str) -> tuple[int, bytes]:
        return self.option(7, struct.pack(">I", len(name.encode())) + name.encode() + b"\0\0")

    def send(self, command: int, offset: int = 0, length: int = 0, data: bytes = b"", flags: int = 0) -> None:
        self.socket.sendall(struct.pack(">IHHQQI", 0x25609513, flags, command, 77, offset, length) + data)

    def reply(self) -> int:
        magic, error, cookie = struct.unpack(">IIQ", self.receive(16))
        assert (magic, cookie) == (0x67446698, 77), f"wrong reply {magic:#x} for {cookie}"
        return error

    def request(self, command: int, offset: int = 0, length: int = 0, data: bytes = b"", flags: int = 0) -> tuple[int, bytes]:
        """Sends a request, and returns its error number and, for a successful read, the data."""
        self.send(command, offset, length, data, flags)
        error = self.reply()
        return error, self.receive(length) if command == READ and not error else b""

    def write(self, offset: int, data: bytes, flags: int = 0) -> int:
        return self.request(WRITE, offset, len(data), data, flags)[0]

    def disconnect(self) -> None:
        """Disconnects without first waiting for outstanding replies."""
        self.send(DISCONNECT)
        self.socket.shutdown(socket.SHUT_WR)
        self.input.read()
        self.close()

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
