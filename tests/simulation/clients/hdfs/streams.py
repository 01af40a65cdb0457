"""Open files over the data transfer protocol, with the pipeline recovery of Hadoop's client."""

import contextlib
import struct
import time
import zlib

from tests.simulation.clients.hdfs.rpc import NameService
from tests.simulation.clients.hdfs.wire import Connection, Fields, Message, delimited, read_message, signed
from tests.simulation.outcomes import Failed

VERSION, WRITE_BLOCK, READ_BLOCK = 28, 80, 81
RECOVERY_STAGE, CREATE_STAGE = 3, 6
CRC32, CHUNK_BYTES = 1, 512
# Hadoop's defaults.
TIMEOUT_SECONDS, BLOCK_ATTEMPTS, RECOVERIES_MAX, READ_ATTEMPTS, READ_PAUSE_SECONDS = 60, 4, 5, 4, 3
# The shares of hsyncs that meet a broken connection, that end their block, and that have `UPDATE_LENGTH`.
BREAK_SHARE, NEW_BLOCK_SHARE, UPDATE_LENGTH_SHARE = 0.05, 0.03, 0.05


class LocatedBlock:
    def __init__(self, message: Message) -> None:
        self.block: Fields = message.child(1)
        self.offset, self.length, self.nodes, self.token = message.number(2), message.child(1).number(4), message.children(3), message.child(5)

    def connect(self, node: Message, client: str, operation: int, request: Fields) -> Connection:
        connection = Connection((node.child(1).text(1), node.child(1).number(4)), TIMEOUT_SECONDS)
        connection.send(struct.pack(">HB", VERSION, operation) + delimited({1: {1: {1: self.block, 2: self.token}, 2: client}} | request))
        if (reply := read_message(connection.read)).number(1):
            connection.close()
            raise ConnectionError(reply.text(5))
        return connection


class HdfsReader:
    def __init__(self, names: NameService, client: str, path: str) -> None:
        self.names, self.client, self.path = names, client, path
        self.length, self.blocks = self.locate()

    def locate(self) -> tuple[int, list[LocatedBlock]]:
        located = self.names.call("getBlockLocations", {1: self.path, 2: 0, 3: 1 << 40}).child(1)
        return located.number(1), [LocatedBlock(it) for it in located.children(2)]

    def read(self, offset: int, length: int) -> bytes:
        """Reads from the first block only, because no file of the simulation has more than one block for a reader."""
        if not length:
            return b""
        for attempt in range(READ_ATTEMPTS):
            if attempt:
                time.sleep(READ_PAUSE_SECONDS * (attempt - 1))
                blocks = self.locate()[1]
                if [it.block[2] for it in blocks] != [it.block[2] for it in self.blocks]:
                    raise Failed(f"the blocks of {self.path} have changed")
                self.blocks = blocks
            for node in self.blocks[0].nodes:
                try:
                    return self.read_from(node, offset, length)
                except OSError as error:
                    problem = repr(error)
        raise Failed(f"no node serves {self.path}: {problem}")

    def read_from(self, node: Message, offset: int, length: int) -> bytes:
        data = b""
        with contextlib.closing(self.blocks[0].connect(node, self.client, READ_BLOCK, {2: offset, 3: length})) as connection:
            while True:
                packet_bytes, header_bytes = struct.unpack(">IH", connection.read(6))
                header, payload = Message(connection.read(header_bytes)), connection.read(packet_bytes - 4)
                position, is_last, data_bytes = header.number(1), header.number(3), header.number(4)
                # The first packet begins at a chunk boundary, so it can have bytes from before `offset`.
                data += payload[len(payload) - data_bytes + max(offset - position, 0) :]
                if is_last:
                    return data[:length]


def packet(offset: int, sequence: int, data: bytes) -> bytes:
    """Encodes a data packet. A packet without data ends its block."""
    header = struct.pack("<BqBqB?Bi", 0x09, offset, 0x11, sequence, 0x18, not data, 0x25, len(data))
    checksums = b"".join(zlib.crc32(data[at : at + CHUNK_BYTES]).to_bytes(4) for at in range(0, len(data), CHUNK_BYTES))
    return struct.pack(">IH", 4 + len(checksums) + len(data), len(header)) + header + checksums + data


class HdfsWriter:
    def __init__(self, names: NameService, client: str, path: str, status: Message) -> None:
        self.names, self.client, self.file_id = names, client, status.number(13)
        self.file = {1: path, 2: client}
        self.previous: Fields | None = None
        self.current: LocatedBlock | None = None
        self.connection: Connection | None = None
        # The last partial chunk is sent again with the next packet.
        self.partial_chunk = b""
        self.sequence = 0
        # As in Hadoop's client, the first error closes the stream.
        self.has_failed = False

    def hsync(self, data: bytes) -> None:
        if self.has_failed:
            raise Failed("the stream is closed")
        self.has_failed = True
        self.flush(data, ends_block=self.names.choice.random() < NEW_BLOCK_SHARE)
        if self.names.choice.random() < UPDATE_LENGTH_SHARE and self.current:
            self.names.call("fsync", self.file | {3: signed(self.current.length), 4: self.file_id})
        self.has_failed = False

    def close(self, data: bytes) -> None:
        self.hsync(data)
        self.flush(b"", ends_block=True)
        self.names.call("complete", self.file | {3: self.previous, 4: self.file_id})

    def abandon(self) -> None:
        if self.connection:
            self.connection.close()
        self.connection = None

    def flush(self, data: bytes, ends_block: bool) -> None:
        if data:
            block = self.current = self.current or self.add_block()
            chunks = self.partial_chunk + data
            self.deliver(block, packet(block.length - len(self.partial_chunk), self.sequence, chunks))
            block.length += len(data)
            block.block[4] = block.length
            self.partial_chunk = chunks[len(chunks) // CHUNK_BYTES * CHUNK_BYTES :]
        if ends_block and self.current:
            self.deliver(self.current, packet(self.current.length, self.sequence, b""))
            self.abandon()
            self.previous, self.current, self.partial_chunk = self.current.block, None, b""

    def connect(self, block: LocatedBlock, stage: int) -> Connection:
        return block.connect(block.nodes[0], self.client, WRITE_BLOCK, {2: block.nodes[1:], 4: stage, 9: {1: CRC32, 2: CHUNK_BYTES}})

    def add_block(self) -> LocatedBlock:
        excluded: list[Message] = []
        for _ in range(BLOCK_ATTEMPTS):
            block = LocatedBlock(self.names.call("addBlock", self.file | {3: self.previous, 4: excluded, 5: self.file_id}).child(1))
            with contextlib.suppress(OSError):
                self.connection = self.connect(block, CREATE_STAGE)
                return block
            excluded.append(block.nodes[0])
        raise Failed("no node takes a new block")

    def deliver(self, block: LocatedBlock, encoded: bytes) -> None:
        self.sequence += 1
        failed: list[Message] = []
        for attempt in range(RECOVERIES_MAX + 1):
            while not self.connection:
                failed.append(block.nodes.pop(0))
                self.recover_pipeline(block, failed)
            with contextlib.suppress(OSError):
                self.connection.send(encoded)
                is_broken = not attempt and self.names.choice.random() < BREAK_SHARE
                if not is_broken and not any(read_message(self.connection.read)[2]):
                    return
            self.abandon()
        raise Failed(f"a packet has failed after {RECOVERIES_MAX} pipeline recoveries")

    def recover_pipeline(self, block: LocatedBlock, failed: list[Message]) -> None:
        request = self.file | {2: block.block, 3: block.nodes, 4: failed, 6: self.client}
        block.nodes = LocatedBlock(self.names.call("getAdditionalDatanode", request).child(1)).nodes
        updated = LocatedBlock(self.names.call("updateBlockForPipeline", {1: block.block, 2: self.client}).child(1))
        block.block, block.token = updated.block, updated.token
        with contextlib.suppress(OSError):
            self.connection = self.connect(block, RECOVERY_STAGE)
