"""`Copy.java` for `hdfs://`, with the package hdfs-native."""

import pathlib
import sys

import hdfs_native


def main() -> None:
    client, local = hdfs_native.Client(sys.argv[1]), pathlib.Path(sys.argv[2])
    for operation, path in map(str.split, sys.stdin):
        try:
            if operation == "put":
                with client.create(path, hdfs_native.WriteOptions(create_parent=True, overwrite=True)) as out:
                    out.write(local.read_bytes())
            elif operation == "get":
                with client.read(path) as source:
                    local.write_bytes(source.read())
            else:
                client.delete(path)
            print("result ok", flush=True)
        except Exception as error:
            print(f"result {error!r}", flush=True)


if __name__ == "__main__":
    main()
