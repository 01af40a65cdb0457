"""Many slow clients of the gateway at once: readers, writers, and writers that give up.

Readers take the first megabyte of an object slowly, then the rest. Each byte is compared.
"""

import asyncio
import pathlib
import random
import resource
import time
import zlib
from collections.abc import Callable

import pytest

from tests.harness.clusters import Clusters
from tests.harness.prerequisites import Unavailable
from tests.s3.gateway import S3Cluster

PIECE = 1 << 16
SIGNED = "Authorization: AWS4-HMAC-SHA256 Credential=any/20260101/us-east-1/s3/aws4_request, SignedHeaders=host, Signature=ab"


class Crowd:
    def __init__(self, cluster: S3Cluster, seed: int, connections: int, megabytes: int) -> None:
        (self.host, self.port), self.pid = cluster.host_and_port, cluster.processes["local"].child.pid
        self.data = random.Random(seed).randbytes(1 << 20)
        self.count, self.megabytes, self.peak = connections, megabytes, 0

    def memory(self):
        """MiB of the cluster."""
        lines = pathlib.Path(f"/proc/{self.pid}/status").read_text().splitlines()
        return next(int(line.split()[1]) // 1024 for line in lines if line.startswith("VmRSS"))

    async def call(self, method, path, body=b"", pause=0.0, gives_up=False):
        """Status of a response and the checksum of its body; both ways take `pause` seconds for each 64 KB of the first megabyte."""
        reader, writer = await asyncio.open_connection(self.host, self.port, limit=PIECE)
        head = f"{method} {path} HTTP/1.1\r\nHost: {self.host}\r\nConnection: close\r\n{SIGNED}\r\nContent-Length: {len(body)}\r\n\r\n"
        writer.write(head.encode())
        for at in range(0, len(body), PIECE):
            if gives_up and at > len(body) // 2:
                writer.transport.abort()
                return 0, 0
            writer.write(body[at : at + PIECE])
            await writer.drain()
            await asyncio.sleep(pause)
        head, found, length = await reader.readuntil(b"\r\n\r\n"), 0, 0
        while piece := await reader.read(PIECE):
            found, length = zlib.crc32(piece, found), length + len(piece)
            if length < len(self.data):
                await asyncio.sleep(pause)
        writer.close()
        return int(head.split()[1]), found

    async def read(self):
        return await self.call("GET", "/crowd/all", pause=1) == (200, self.checksum)

    async def write(self, number):
        mine = self.data[: 300_000 + number]
        status, _ = await self.call("PUT", f"/crowd/{number}", mine, pause=2)
        return status == 200 and await self.call("GET", f"/crowd/{number}") == (200, zlib.crc32(mine))

    async def give_up(self, number):
        await self.call("PUT", f"/crowd/half-{number}", self.data, pause=0.2, gives_up=True)
        return (await self.call("GET", f"/crowd/half-{number}"))[0] == 404

    async def watch(self):
        while True:
            self.peak = max(self.peak, self.memory())
            await asyncio.sleep(0.5)

    async def run(self, note: Callable[[str], None]) -> None:
        await self.call("PUT", "/crowd")
        whole = b"".join(self.data[at:] + self.data[:at] for at in range(self.megabytes))
        self.checksum = zlib.crc32(whole)
        await self.call("PUT", "/crowd/all", whole)
        before, begun, watching = self.memory(), time.monotonic(), asyncio.create_task(self.watch())
        tenth = self.count // 10
        clients = [self.read() for _ in range(6 * tenth)] + [self.write(n) for n in range(3 * tenth)] + [self.give_up(n) for n in range(tenth)]
        done = await asyncio.gather(*clients, return_exceptions=True)
        watching.cancel()
        note(f"{len(done)} clients in {time.monotonic() - begun:.0f} s; memory before {before}, at most {self.peak}, after {self.memory()} MiB")
        assert [outcome for outcome in done if outcome is not True] == []


def test_every_slow_client_is_served_correctly(clusters: Clusters, pytestconfig: pytest.Config, seed: int, note: Callable[[str], None]) -> None:
    connections, limits = pytestconfig.getoption("s3_crowd_connections"), resource.getrlimit(resource.RLIMIT_NOFILE)
    if limits[1] < 2 * connections:
        raise Unavailable(f"{connections} connections need a limit of {2 * connections} open files, got {limits[1]}")
    resource.setrlimit(resource.RLIMIT_NOFILE, (limits[1], limits[1]))
    clusters.callback(resource.setrlimit, resource.RLIMIT_NOFILE, limits)
    cluster = clusters.start(S3Cluster(clusters.binary, clusters.root, {}))
    asyncio.run(Crowd(cluster, seed, connections, pytestconfig.getoption("s3_crowd_megabytes")).run(note))
