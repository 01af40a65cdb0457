"""A Python client copies a file, and pauses after its first part.

Arguments: the client, `write`, `append` or `read`, the remote path and the local path.

To pause, the program prints how many bytes the cluster has acknowledged as durable, and waits for a line of input. fsspec keeps no connection to a
DataNode, so for fsspec it also prints the port that served the last request.
"""

import os
import pathlib
import sys
import urllib.parse
from collections.abc import Callable, Iterator
from typing import Any

PART_BYTES = 70_000
NAMESERVICE = "hdfs://prod"


def pause(*words: int) -> None:
    print(*words, flush=True)
    input()


class Client:
    ports: list[int] = []
    flush_is_durable = True

    def open(self, path: str, append: bool) -> tuple[Any, Callable[[], None]]:
        """Opens a file for writing, and returns it with the client's strongest flush function."""
        raise NotImplementedError

    def pieces(self, path: str) -> Iterator[bytes]:
        raise NotImplementedError


class HdfsNative(Client):
    def __init__(self) -> None:
        import hdfs_native

        self.client = hdfs_native.Client(NAMESERVICE)

    def open(self, path: str, append: bool) -> tuple[Any, Callable[[], None]]:
        file = self.client.append(path) if append else self.client.create(path)
        return file, file.hsync

    def pieces(self, path: str) -> Iterator[bytes]:
        file = self.client.read(path)
        yield from file.read_range_stream(0, file.size)


class Pyarrow(Client):
    # pyarrow's flush calls hdfsFlush, which unlike hflush does not wait for the DataNodes.
    flush_is_durable = False

    def __init__(self) -> None:
        import pyarrow.fs

        self.files = pyarrow.fs.HadoopFileSystem(NAMESERVICE, 0)

    def open(self, path: str, append: bool) -> tuple[Any, Callable[[], None]]:
        file = self.files.open_append_stream(path) if append else self.files.open_output_stream(path)
        return file, file.flush

    def pieces(self, path: str) -> Iterator[bytes]:
        file = self.files.open_input_stream(path)
        yield from iter(lambda: file.read(PART_BYTES), b"")


class Fsspec(Client):
    def __init__(self) -> None:
        from fsspec.implementations.webhdfs import WebHDFS

        host, port = os.environ["WEBHDFS"].split(":")
        self.files = WebHDFS(host, int(port), user=os.environ["HADOOP_USER_NAME"])
        self.files.session.hooks["response"].append(self.note_port)

    def note_port(self, response: Any, **_options: object) -> None:
        self.ports = [urllib.parse.urlsplit(response.url).port or 80]

    def open(self, path: str, append: bool) -> tuple[Any, Callable[[], None]]:
        # The buffer has the size of one part, because a flush appends only a full buffer.
        file = self.files.open(path, "ab" if append else "wb", block_size=PART_BYTES)
        return file, file.flush

    def pieces(self, path: str) -> Iterator[bytes]:
        file = self.files.open(path, "rb")
        yield from iter(lambda: file.read(PART_BYTES), b"")


def write(client: Client, remote: str, local: pathlib.Path, append: bool) -> None:
    data, (file, flush) = local.read_bytes(), client.open(remote, append)
    file.write(data[:PART_BYTES])
    flush()
    pause(PART_BYTES if client.flush_is_durable else 0, *client.ports)
    file.write(data[PART_BYTES : 2 * PART_BYTES])
    flush()
    file.write(data[2 * PART_BYTES :])
    file.close()


def read(client: Client, remote: str, local: pathlib.Path) -> None:
    pieces = client.pieces(remote)
    with local.open("wb") as copy:
        copy.write(next(pieces))
        pause(0, *client.ports)
        copy.writelines(pieces)


if __name__ == "__main__":
    name, operation, remote, local = sys.argv[1:]
    client = {"hdfs-native": HdfsNative, "pyarrow": Pyarrow, "fsspec": Fsspec}[name]()
    if operation == "read":
        read(client, remote, pathlib.Path(local))
    else:
        write(client, remote, pathlib.Path(local), operation == "append")
