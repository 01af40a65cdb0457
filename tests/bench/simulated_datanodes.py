"""Datanodes that register at a real SCM, send heartbeats, join its pipelines and answer the console's HTTP requests. They hold no data.

They speak Hadoop RPC over one connection; the field numbers are those of `ScmServerDatanodeHeartbeatProtocol.proto`.
"""

import asyncio
import json
import random
import struct
import time
import uuid

PROTOCOL = "org.apache.hadoop.ozone.protocol.StorageContainerDatanodeProtocol"
REGISTER, HEARTBEAT, CREATE_PIPELINE = 2, 3, 6
LAYOUT_VERSION = 10
DISKS = 12
DISK_BYTES = 16 * 10**12


def varint(number: int) -> bytes:
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def read_varint(data: bytes, at: int) -> tuple[int, int]:
    number = shift = 0
    while True:
        number, shift, at = number | (data[at] & 127) << shift, shift + 7, at + 1
        if data[at - 1] < 128:
            return number, at


def delimited(data: bytes) -> bytes:
    return varint(len(data)) + data


def encode(*fields: tuple[int, int | str | bytes]) -> bytes:
    def one(tag: int, value: int | str | bytes) -> bytes:
        if isinstance(value, int):
            return varint(tag << 3) + varint(value)
        return varint(tag << 3 | 2) + delimited(value.encode() if isinstance(value, str) else value)

    return b"".join(one(*field) for field in fields)


def decode(data: bytes) -> dict[int, list]:
    """The values of each field of a message without fixed-width fields."""
    fields, at = {}, 0
    while at < len(data):
        key, at = read_varint(data, at)
        value, at = read_varint(data, at)
        if key & 7 == 2:
            value, at = data[at : at + value], at + value
        fields.setdefault(key >> 3, []).append(value)
    return fields


class Connection:
    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.reader, self.writer, self.client, self.calls = reader, writer, uuid.uuid4().bytes, 0
        writer.write(b"hrpc\x09\x00\x00")
        self.send(5, encode((2, encode((1, "simulator"))), (3, PROTOCOL)))

    def send(self, zigzag_call_id: int, *messages: bytes) -> None:
        frame = b"".join(map(delimited, [encode((1, 2), (2, 0), (3, zigzag_call_id), (4, self.client)), *messages]))
        self.writer.write(struct.pack(">I", len(frame)) + frame)

    async def call(self, kind: int, request: bytes) -> dict[int, list]:
        self.calls += 1
        self.send(2 * self.calls, encode((1, "submitRequest"), (2, PROTOCOL), (3, 1)), encode((1, kind), (kind + 2, request)))
        frame = await self.reader.readexactly(struct.unpack(">I", await self.reader.readexactly(4))[0])
        length, at = read_varint(frame, 0)
        if (header := decode(frame[at : at + length]))[2] != [0]:
            raise RuntimeError(f"SCM rejected a call: {header}")
        return decode(decode(frame[read_varint(frame, at + length)[1] :])[kind + 5][0])


class Datanode:
    def __init__(self, number: int, http_port: int) -> None:
        chance = random.Random(number)
        self.id = str(uuid.UUID(int=chance.getrandbits(128), version=4))
        ports = [(4, encode((1, name), (2, port))) for name, port in (("HTTP", http_port), ("RATIS", 9856), ("STANDALONE", 9859))]
        self.details = encode((1, self.id), (2, "127.0.0.1"), (3, f"simulated{number}"), *ports)
        used = int(DISK_BYTES * min(max(chance.gauss(0.6, 0.07), 0), 0.95))
        disks = [(1, encode((1, f"{self.id}-{n}"), (2, f"/data{n}"), (3, DISK_BYTES), (4, used), (5, DISK_BYTES - used))) for n in range(DISKS)]
        self.report = encode(*disks, (2, encode((1, "/ratis"), (3, DISK_BYTES), (5, DISK_BYTES))))
        self.pipelines = b""

    async def register(self, scm: Connection) -> None:
        layout = encode((1, LAYOUT_VERSION), (2, LAYOUT_VERSION))
        response = await scm.call(REGISTER, encode((1, encode((1, self.details))), (2, self.report), (3, b""), (4, b""), (5, layout)))
        if response[1] != [1]:
            raise RuntimeError(f"SCM rejected a registration: {response}")

    async def heartbeat(self, scm: Connection) -> None:
        layout = encode((1, LAYOUT_VERSION), (2, LAYOUT_VERSION))
        response = await scm.call(HEARTBEAT, encode((1, self.details), (8, self.pipelines), (9, layout)))
        for command in map(decode, response.get(2, [])):
            if command[1] == [CREATE_PIPELINE]:
                pipeline = decode(command[7][0])
                self.pipelines += encode((1, encode((1, pipeline[1][0]), (2, int(self.id.encode() in pipeline[4][0])))))


async def serve_http(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    """All datanodes share this port, so they all report the same disks here."""
    try:
        while request := await reader.readuntil(b"\r\n\r\n"):
            page = {"timeSeconds": int(time.time()), "findings": [], "beans": [{"NumContainersScanned": 20_000}]}
            if b"VolumeInfoMetrics" in request:
                space = {"tag.VolumeState": "NORMAL", "OzoneCapacity": DISK_BYTES, "OzoneUsed": DISK_BYTES // 2, "OzoneAvailable": DISK_BYTES // 2}
                page = {"beans": [space | {"tag.StorageDirectory": f"/data{n}"} for n in range(DISKS)]}
            body = json.dumps(page).encode()
            writer.write(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s" % (len(body), body))
    except (asyncio.IncompleteReadError, ConnectionError):
        writer.close()


async def simulate(address: str, count: int, heartbeat_seconds: float) -> None:
    server = await asyncio.start_server(serve_http, "127.0.0.1", 0, backlog=1024)
    scm = Connection(*await asyncio.open_connection(*address.rsplit(":", 1)))
    nodes = [Datanode(number, server.sockets[0].getsockname()[1]) for number in range(count)]
    for node in nodes:
        await node.register(scm)
    while True:
        began = time.monotonic()
        for number, node in enumerate(nodes, 1):
            await node.heartbeat(scm)
            await asyncio.sleep(began + heartbeat_seconds * number / count - time.monotonic())


def run(address: str, count: int, heartbeat_seconds: float) -> None:
    """Runs until the process is ended. `address` is SCM's port for datanodes."""
    asyncio.run(simulate(address, count, heartbeat_seconds))
