"""A client without a JVM writes, lists and reads. Arguments: its name, the hdfs:// URI, the host and port of WebHDFS, and the URL of S3."""

import getpass
import pathlib
import random
import sys
import tempfile
import urllib.request

import fsspec
import hdfs
import hdfs_native

DIRECTORY = "/s3v/files/clients"
DATA = random.Random(1).randbytes(9 * 2**20 + 5)


def with_hdfs_native(uri: str, path: str) -> tuple[list[str], bytes]:
    client = hdfs_native.Client(uri)
    with client.create(path, hdfs_native.WriteOptions(create_parent=True)) as out:
        out.write(DATA[:-700])
    with client.append(path) as out:
        out.write(DATA[-700:])
    with client.read(path) as source:
        return [status.path for status in client.list_status(DIRECTORY)], source.read()


def with_hdfs(address: str, path: str) -> tuple[list[str], bytes]:
    client = hdfs.InsecureClient(f"http://{address}", user=getpass.getuser())
    with tempfile.TemporaryDirectory() as directory:
        local = pathlib.Path(directory) / "file"
        local.write_bytes(DATA[:-700])
        client.upload(path, str(local))
    client.write(path, DATA[-700:], append=True)
    with client.read(path) as source:
        return [f"{DIRECTORY}/{name}" for name in client.list(DIRECTORY)], source.read()


def with_fsspec(address: str, path: str) -> tuple[list[str], bytes]:
    host, port = address.split(":")
    files = fsspec.filesystem("webhdfs", host=host, port=int(port), user=getpass.getuser())
    with files.open(path, "wb") as out:
        for start in range(0, len(DATA), 2**20):
            out.write(DATA[start : start + 2**20])
    assert files.cat_file(path, 5, 9) == DATA[5:9] and files.ukey(path)
    return files.ls(DIRECTORY, detail=False), files.cat_file(path)


def over_s3(url: str, name: str) -> bytes:
    # A local cluster without security accepts any signature.
    signed = f"AWS {getpass.getuser()}:signature"
    with urllib.request.urlopen(urllib.request.Request(f"{url}/files/clients/{name}", headers={"Authorization": signed})) as reply:
        return bytes(reply.read())


def main() -> None:
    name, uri, web, s3 = sys.argv[1:]
    client, address = {"hdfs-native": (with_hdfs_native, uri), "hdfs": (with_hdfs, web), "fsspec": (with_fsspec, web)}[name]
    path = f"{DIRECTORY}/{name}"
    listed, data = client(address, path)
    assert path in listed, f"{name} lists {listed}"
    assert data == DATA, f"{name} reads other bytes than it wrote"
    assert over_s3(s3, name) == DATA, f"S3 reads other bytes than {name} wrote"


if __name__ == "__main__":
    main()
