"""Protocol Buffers by field number, and connections that carry them. crates/gateways/hdfs-gateway/hdfs.proto names the fields."""

import io
import socket
from collections.abc import Callable
from typing import Any

from tests.simulation.oracle.latency import note_timeout

# A value is a number, a string, bytes, a message, a list of these, or `None` for an absent field.
Fields = dict[int, Any]
Address = tuple[str, int]
Read = Callable[[int], bytes]
VARINT, FIXED64, DELIMITED, FIXED32 = 0, 1, 2, 5


def varint(number: int) -> bytes:
    return bytes([number]) if number < 0x80 else bytes([number & 0x7F | 0x80]) + varint(number >> 7)


def signed(number: int) -> int:
    """The value of a `sint32` or `sint64` field."""
    return number << 1 ^ number >> 63


def delimited(value: Fields | str | bytes) -> bytes:
    data = encode(value) if isinstance(value, dict) else value.encode() if isinstance(value, str) else value
    return varint(len(data)) + data


def encode(fields: Fields) -> bytes:
    data = b""
    for number, values in fields.items():
        for value in values if isinstance(values, list) else [values]:
            if isinstance(value, int):
                data += varint(number << 3 | VARINT) + varint(value)
            elif value is not None:
                data += varint(number << 3 | DELIMITED) + delimited(value)
    return data


def read_varint(read: Read) -> int:
    byte = read(1)[0]
    return byte if byte < 0x80 else byte & 0x7F | read_varint(read) << 7


class Message(dict[int, list[Any]]):
    """A decoded message, which can be sent back as a field of another."""

    def __init__(self, data: bytes) -> None:
        stream = io.BytesIO(data)
        while stream.tell() < len(data):
            number, kind = divmod(read_varint(stream.read), 8)
            size = {FIXED64: 8, FIXED32: 4}.get(kind)
            value = int.from_bytes(stream.read(size), "little") if size else read_varint(stream.read)
            self.setdefault(number, []).append(stream.read(value) if kind == DELIMITED else value)

    def number(self, field: int) -> int:
        return self.get(field, [0])[0]

    def text(self, field: int) -> str:
        return self.get(field, [b""])[0].decode()

    def child(self, field: int) -> "Message":
        return Message(self.get(field, [b""])[0])

    def children(self, field: int) -> list["Message"]:
        return [Message(it) for it in self.get(field, [])]


def read_message(read: Read) -> Message:
    return Message(read(read_varint(read)))


class Connection:
    """A TCP connection whose methods raise `OSError` for every failure, including the end of the stream."""

    def __init__(self, address: Address, timeout: float) -> None:
        self.socket = socket.create_connection(address, timeout)
        self.stream = self.socket.makefile("rb")

    def send(self, data: bytes) -> None:
        self.socket.sendall(data)

    def read(self, count: int) -> bytes:
        try:
            data = self.stream.read(count)
        except TimeoutError:
            note_timeout()
            raise
        if len(data) < count:
            raise ConnectionError("the gateway has closed the connection")
        return data

    def close(self) -> None:
        self.stream.close()
        self.socket.close()
