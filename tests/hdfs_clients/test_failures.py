"""Each client writes, appends and reads across a failure of what serves its data, on Apache HDFS and on Ozonide.

A transfer is `whole`, or `failed` with an error and without losing a byte that was acknowledged. Ozonide may fail only where HDFS does.
"""

import pathlib
import random
import re
import select
import subprocess
import time
from collections.abc import Callable

import pytest

from tests.harness.process import run
from tests.hdfs_clients.programs import HERE, NEW_GO, OLD_GO
from tests.hdfs_clients.systems import Outcome, Outcomes, Reference, System

CLIENTS = [f"go-{OLD_GO}", f"go-{NEW_GO}", "hdfs-native", "pyarrow", "fsspec"]
FAULTS = ["cut", "stop", "kill"]
# What is read exceeds the buffers of the sockets and the clients, so the fault interrupts a response.
BYTES = {"write": 3_000_000, "append": 3_000_000, "read": 48 << 20}
# fsspec cannot open a file to append, on any server. Its writes consist of appends.
TRANSFERS = [(client, operation) for client in CLIENTS for operation in BYTES if (client, operation) != ("fsspec", "append")]
# The content of a file before an append. It ends in the middle of a checksum's chunk.
OLD_CONTENT = b"old" * 333
BLOCK_BYTES = 128 << 20
TRANSFER_SECONDS_MAX = 90


def source(system: System, operation: str) -> pathlib.Path:
    """The local file with the data of a transfer. For a read, the file is also put into the cluster."""
    file = system.cluster.root / f"source-{operation}"
    if not file.exists():
        file.write_bytes(random.Random(1).randbytes(BYTES[operation]))
        if operation == "read":
            system.go("driver", "put", "/source", file, BLOCK_BYTES)
    return file


def driver(system: System, client: str) -> list[str | pathlib.Path]:
    if client.startswith("go-"):
        return [system.programs.go[client.removeprefix("go-")] / "driver"]
    return [system.programs.python, "-P", HERE / "inner/driver.py", client]


def data_connection(system: System, pid: int) -> tuple[int, int] | None:
    """The client's port and the server's port of the process's data connection, if it has one."""
    for line in run("ss", "--tcp", "--numeric", "--processes", "--no-header", "state", "established").stdout.splitlines():
        own, peer = map(int, re.findall(r":(\d+)\s", line + " ")[:2])
        if f"pid={pid}," in line and peer in system.ports:
            return own, peer
    return None


def cut(server_port: int, client_port: int) -> None:
    """Destroys the server's socket, which resets the client's."""
    selection = ["--tcp", "--numeric", "--no-header", "state", "established", f"sport = :{server_port} and dport = :{client_port}"]
    run("ss", "--kill", *selection)
    assert not run("ss", *selection).stdout, "failed to cut the connection: the kernel needs CONFIG_INET_DIAG_DESTROY"


def transfer(system: System, client: str, operation: str, fault: str) -> Outcome:
    cluster, name = system.cluster, f"{client}-{operation}-{fault}"
    original, copy, log = source(system, operation), cluster.root / "copy", cluster.root / f"{name}.txt"
    copy.unlink(missing_ok=True)
    if old := OLD_CONTENT if operation == "append" else b"":
        (cluster.root / "old").write_bytes(old)
        system.go("driver", "put", f"/{name}", cluster.root / "old", BLOCK_BYTES)
    arguments: list[str | pathlib.Path] = ["/source", copy] if operation == "read" else [f"/{name}", original]
    with log.open("w") as errors:
        command = [*driver(system, client), operation, *arguments]
        child = subprocess.Popen(command, env=system.environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=errors, text=True)
    stopped: dict[str, list[str]] = {}
    try:
        assert child.stdout
        paused = select.select([child.stdout], [], [], TRANSFER_SECONDS_MAX)[0] and child.stdout.readline()
        assert paused, f"the client failed before the fault:\n{log.read_text()[-3000:]}"
        durable_bytes, *web_port = map(int, paused.split())
        # Hadoop's client connects in the background.
        cluster.wait_for("a data connection", lambda: web_port or data_connection(system, child.pid))
        connection = data_connection(system, child.pid)
        if fault != "cut":
            victim = system.ports[connection[1] if connection else web_port[0]]
            stopped[victim] = cluster.processes[victim].command
            (cluster.down if fault == "stop" else cluster.crash)(victim)
            # The daemon is restarted at once, because a WebHDFS client has no other address to try.
            if web_port:
                system.start_again(*stopped.popitem())
        elif connection:
            cut(connection[1], connection[0])
        start = time.monotonic()
        try:
            child.communicate("\n", timeout=TRANSFER_SECONDS_MAX)
        except subprocess.TimeoutExpired:
            return Outcome("hung", log.read_text()[-2000:])
        detail = f"after {time.monotonic() - start:.1f} s {log.read_text()[-2000:] if child.returncode else ''}".strip()
    finally:
        child.kill()
        child.wait()
        for daemon in stopped.items():
            system.start_again(*daemon)
    if operation != "read":
        system.go("driver", "salvage", f"/{name}", copy)
    sent, received = old + original.read_bytes(), copy.read_bytes()
    if not sent.startswith(received) or len(received) < (len(old) + durable_bytes if child.returncode else len(sent)):
        return Outcome("damaged", f"{len(received)} bytes of {len(sent)}, of which {durable_bytes} were acknowledged, {detail}")
    return Outcome("failed" if child.returncode else "whole", detail)


@pytest.mark.parametrize("fault", FAULTS)
@pytest.mark.parametrize(("client", "operation"), TRANSFERS)
def test_a_transfer_survives_what_it_survives_on_hdfs(
    system: System, reference: Reference, client: str, operation: str, fault: str, note: Callable[[str], None]
) -> None:
    hdfs = reference.outcomes(f"{client}-{operation}-{fault}", lambda on: {fault: transfer(on, client, operation, fault)})[fault]
    ozonide = transfer(system, client, operation, fault)
    note(f"{ozonide.verdict}, on HDFS {hdfs.verdict}")
    assert ozonide.verdict in ({"whole"} if hdfs.verdict == "whole" else {"whole", "failed"}), f"{ozonide.detail}\nHDFS: {hdfs.detail}"


def test_the_rate_of_the_go_clients_writes_is_reported(system: System, reference: Reference, note: Callable[[str], None]) -> None:
    """The client waits for acknowledgements after about six packets, so a server that delays them for more packets limits its rate."""

    def measure(on: System) -> Outcomes:
        file, seconds = source(on, "read"), []
        for number in range(3):
            start = time.monotonic()
            on.go("driver", "put", f"/rate-{number}", file, BLOCK_BYTES, version=OLD_GO)
            seconds.append(time.monotonic() - start)
        on.go("driver", "salvage", "/rate-0", copy := on.cluster.root / "rate")
        assert copy.read_bytes() == file.read_bytes()
        return {"rate": Outcome(f"{BYTES['read'] / min(seconds) / 1e6:.0f} MB/s")}

    note(f"{measure(system)['rate'].verdict}, on HDFS {reference.outcomes('go-rate', measure)['rate'].verdict}")
