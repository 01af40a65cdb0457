"""Table and array formats give the same results in buckets with and without directories.

These libraries have an environment of their own, from data-requirements.txt.
"""

import tempfile

import deltalake
import numpy as np
import obstore
import pandas as pd
import pyarrow as pa
import s3fs
import zarr
from pyiceberg.catalog.sql import SqlCatalog

from tests.s3.cases import ENDPOINT, Case

FSSPEC = {"key": "alice", "secret": "any", "endpoint_url": ENDPOINT, "client_kwargs": {"region_name": "us-east-1"}, "use_listings_cache": False}
OBJECT_STORE = {"aws_access_key_id": "alice", "aws_secret_access_key": "any", "aws_endpoint": ENDPOINT, "aws_region": "us-east-1"}
ROWS = {"n": [1, 2, 3, 4], "p": ["a", "a", "b", "c"]}


class ObjectStore(Case):
    layout = "OBJECT_STORE"

    def files(self):
        """Without the empty directories that deletions leave in a FILE_SYSTEM_OPTIMIZED bucket."""
        return [key for key in self.names()[0] if not key.endswith("/")]

    def object_store(self, **more):
        return obstore.store.S3Store(self.bucket, config=OBJECT_STORE, client_options={"allow_http": True}, **more)

    def test_pandas_reads_partitioned_parquet_also_after_a_partition_is_removed(self):
        def read():
            frame = pd.read_parquet(f"s3://{self.bucket}/t", storage_options=FSSPEC).sort_values("n")
            return {column: list(frame[column]) for column in ROWS}

        pd.DataFrame(ROWS).to_parquet(f"s3://{self.bucket}/t", partition_cols=["p"], storage_options=FSSPEC)
        self.assertEqual(read(), ROWS)
        files = s3fs.S3FileSystem(**FSSPEC)
        files.rm(f"{self.bucket}/t/p=a")
        self.assertEqual(read(), ROWS)
        files.rm(f"{self.bucket}/t/p=a", recursive=True)
        self.assertEqual(read(), {"n": [3, 4], "p": ["b", "c"]})
        files.rm(f"{self.bucket}/t", recursive=True)
        self.assertEqual(self.names(), ([], []))

    def test_a_full_vacuum_of_delta_lake_deletes_only_unused_files(self):
        uri, options = f"s3://{self.bucket}/t", OBJECT_STORE | {"allow_http": "true"}
        deltalake.write_deltalake(uri, pa.table(ROWS), partition_by=["p"], storage_options=options)
        replaced = {key.removeprefix("t/") for key in self.files() if key.endswith(".parquet")}
        deltalake.write_deltalake(uri, pa.table({"n": [5], "p": ["a"]}), mode="overwrite", storage_options=options)
        self.put("t/p=a/orphan.parquet")
        table = deltalake.DeltaTable(uri, storage_options=options)
        removed = table.vacuum(retention_hours=0, enforce_retention_duration=False, full=True, dry_run=False)
        self.assertEqual(set(removed), replaced | {"p=a/orphan.parquet"})
        self.assertEqual(len([key for key in self.files() if key.endswith(".parquet")]), 1)
        table = deltalake.DeltaTable(uri, storage_options=options)
        self.assertEqual(table.to_pyarrow_table().to_pydict(), {"n": [5], "p": ["a"]})

    def test_pyiceberg_appends_deletes_and_purges(self):
        properties = {
            "uri": f"sqlite:///{self.enterContext(tempfile.TemporaryDirectory())}/catalog",
            "warehouse": f"s3://{self.bucket}/w",
            "py-io-impl": "pyiceberg.io.fsspec.FsspecFileIO",
            "s3.endpoint": ENDPOINT,
            "s3.region": "us-east-1",
            "s3.access-key-id": "alice",
            "s3.secret-access-key": "any",
        }
        catalog = SqlCatalog("test", **properties)
        self.addCleanup(catalog.close)
        catalog.create_namespace("db")
        table = catalog.create_table("db.t", schema=pa.table(ROWS).schema)
        with table.update_spec() as spec:
            spec.add_identity("p")
        table.append(pa.table(ROWS))
        table.delete("p = 'a'")
        self.assertEqual(table.scan().to_arrow().sort_by("n").to_pydict(), {"n": [3, 4], "p": ["b", "c"]})
        self.assertEqual(self.names()[0], self.files())
        catalog.purge_table("db.t")
        self.assertEqual(self.files(), [])

    def test_a_zarr_group_has_its_arrays_and_is_empty_when_it_is_replaced(self):
        stores = [
            zarr.storage.FsspecStore.from_url(f"s3://{self.bucket}/by-s3fs", storage_options=FSSPEC),
            zarr.storage.ObjectStore(self.object_store(prefix="by-obstore")),
        ]
        data = np.arange(16).reshape(4, 4)
        for store in stores:
            with self.subTest(store=type(store).__name__):
                group = zarr.open_group(store, mode="w")
                group.create_array("x", data=data, chunks=(2, 2))
                group.create_group("sub").create_array("y", data=data, chunks=(4, 2))
                group = zarr.open_group(store, mode="r")
                self.assertEqual(sorted(name for name, _ in group.members(max_depth=None)), ["sub", "sub/y", "x"])
                self.assertEqual(group["sub/y"][:].tolist(), data.tolist())
                self.assertEqual(zarr.open_group(store, mode="w").members(), ())

    def test_obstore_finds_each_object_that_it_lists(self):
        self.put("a/b/1", "a/b/2", "a/c/3")
        store = self.object_store()
        paths = [entry["path"] for entry in store.list().collect()]
        self.assertEqual([store.head(path)["path"] for path in paths], ["a/b/1", "a/b/2", "a/c/3"])


class FileSystemOptimized(ObjectStore):
    layout = "FILE_SYSTEM_OPTIMIZED"
