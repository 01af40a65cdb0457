"""data_tools.py CASE ENDPOINT BUCKET: a case of test_data_tools.py.

It is a program of its own, because s3fs needs another botocore than the AWS CLI. Each case imports only its own libraries, which is faster.
"""

import os
import sys

import boto3

ROWS = {"n": [1, 2, 3, 4], "p": ["a", "a", "b", "c"]}


class Cases:
    def __init__(self, endpoint: str, bucket: str) -> None:
        self.endpoint, self.bucket = endpoint, bucket
        self.s3 = boto3.client("s3", "us-east-1", endpoint_url=endpoint, aws_access_key_id="alice", aws_secret_access_key="any")
        self.fsspec = {"key": "alice", "secret": "any", "endpoint_url": endpoint, "client_kwargs": {"region_name": "us-east-1"}}
        self.fsspec |= {"use_listings_cache": False}
        self.config = {"aws_access_key_id": "alice", "aws_secret_access_key": "any", "aws_endpoint": endpoint, "aws_region": "us-east-1"}

    def put(self, *keys: str) -> None:
        for key in keys:
            self.s3.put_object(Bucket=self.bucket, Key=key, Body=key.encode())

    def keys(self) -> list[str]:
        return [found["Key"] for found in self.s3.list_objects_v2(Bucket=self.bucket).get("Contents", [])]

    def files(self) -> list[str]:
        """Without the empty directories that deletions leave in a FILE_SYSTEM_OPTIMIZED bucket."""
        return [key for key in self.keys() if not key.endswith("/")]

    def object_store(self, **more):
        import obstore

        return obstore.store.S3Store(self.bucket, config=self.config, client_options={"allow_http": True}, **more)

    def pandas_reads_partitioned_parquet_also_after_a_partition_is_removed(self) -> None:
        import pandas as pd
        import s3fs

        def read():
            frame = pd.read_parquet(f"s3://{self.bucket}/t", storage_options=self.fsspec).sort_values("n")
            return {column: list(frame[column]) for column in ROWS}

        pd.DataFrame(ROWS).to_parquet(f"s3://{self.bucket}/t", partition_cols=["p"], storage_options=self.fsspec)
        assert read() == ROWS, read()
        files = s3fs.S3FileSystem(**self.fsspec)
        files.rm(f"{self.bucket}/t/p=a")
        assert read() == ROWS, read()
        files.rm(f"{self.bucket}/t/p=a", recursive=True)
        assert read() == {"n": [3, 4], "p": ["b", "c"]}, read()
        files.rm(f"{self.bucket}/t", recursive=True)
        assert self.keys() == [], self.keys()

    def a_full_vacuum_of_delta_lake_deletes_only_unused_files(self) -> None:
        import deltalake
        import pyarrow as pa

        uri, options = f"s3://{self.bucket}/t", self.config | {"allow_http": "true"}
        deltalake.write_deltalake(uri, pa.table(ROWS), partition_by=["p"], storage_options=options)
        replaced = {key.removeprefix("t/") for key in self.files() if key.endswith(".parquet")}
        deltalake.write_deltalake(uri, pa.table({"n": [5], "p": ["a"]}), mode="overwrite", storage_options=options)
        self.put("t/p=a/orphan.parquet")
        table = deltalake.DeltaTable(uri, storage_options=options)
        removed = table.vacuum(retention_hours=0, enforce_retention_duration=False, full=True, dry_run=False)
        assert set(removed) == replaced | {"p=a/orphan.parquet"}, removed
        assert len([key for key in self.files() if key.endswith(".parquet")]) == 1, self.files()
        rows = deltalake.DeltaTable(uri, storage_options=options).to_pyarrow_table().to_pydict()
        assert rows == {"n": [5], "p": ["a"]}, rows

    def pyiceberg_appends_deletes_and_purges(self) -> None:
        import pyarrow as pa
        from pyiceberg.catalog.sql import SqlCatalog

        properties = {
            "uri": f"sqlite:///{os.getcwd()}/catalog",
            "warehouse": f"s3://{self.bucket}/w",
            "py-io-impl": "pyiceberg.io.fsspec.FsspecFileIO",
            "s3.endpoint": self.endpoint,
            "s3.region": "us-east-1",
            "s3.access-key-id": "alice",
            "s3.secret-access-key": "any",
        }
        catalog = SqlCatalog("test", **properties)
        catalog.create_namespace("db")
        table = catalog.create_table("db.t", schema=pa.table(ROWS).schema)
        with table.update_spec() as spec:
            spec.add_identity("p")
        table.append(pa.table(ROWS))
        table.delete("p = 'a'")
        assert (rows := table.scan().to_arrow().sort_by("n").to_pydict()) == {"n": [3, 4], "p": ["b", "c"]}, rows
        assert self.keys() == self.files(), self.keys()
        catalog.purge_table("db.t")
        assert self.files() == [], self.files()

    def a_zarr_group_has_its_arrays_and_is_empty_when_it_is_replaced(self) -> None:
        import numpy as np
        import zarr

        data = np.arange(16).reshape(4, 4)
        for store in (
            zarr.storage.FsspecStore.from_url(f"s3://{self.bucket}/by-s3fs", storage_options=self.fsspec),
            zarr.storage.ObjectStore(self.object_store(prefix="by-obstore")),
        ):
            group = zarr.open_group(store, mode="w")
            group.create_array("x", data=data, chunks=(2, 2))
            group.create_group("sub").create_array("y", data=data, chunks=(4, 2))
            group = zarr.open_group(store, mode="r")
            assert (names := sorted(name for name, _ in group.members(max_depth=None))) == ["sub", "sub/y", "x"], (store, names)
            assert group["sub/y"][:].tolist() == data.tolist(), store
            assert zarr.open_group(store, mode="w").members() == (), store

    def obstore_finds_each_object_that_it_lists(self) -> None:
        self.put("a/b/1", "a/b/2", "a/c/3")
        store = self.object_store()
        paths = [entry["path"] for entry in store.list().collect()]
        assert [store.head(path)["path"] for path in paths] == ["a/b/1", "a/b/2", "a/c/3"], paths


if __name__ == "__main__":
    getattr(Cases(*sys.argv[2:]), sys.argv[1])()
    # Threads of pyarrow can abort the interpreter while it shuts down.
    os._exit(0)
