"""Table and array formats give the same results in buckets with and without directories."""

import pathlib
import subprocess

import pytest

from tests.harness.prerequisites import virtual_environment
from tests.s3.gateway import FSO, OBS, Bucket

CASES = [
    "pandas_reads_partitioned_parquet_also_after_a_partition_is_removed",
    "a_full_vacuum_of_delta_lake_deletes_only_unused_files",
    "pyiceberg_appends_deletes_and_purges",
    "a_zarr_group_has_its_arrays_and_is_empty_when_it_is_replaced",
    "obstore_finds_each_object_that_it_lists",
]


@pytest.mark.parametrize("layout", [OBS, FSO])
@pytest.mark.parametrize("case", CASES)
def test_library(bucket: Bucket, directory: pathlib.Path, case: str) -> None:
    python = virtual_environment(pathlib.Path(__file__).with_name("data-requirements.txt"))
    subprocess.run([python, "-m", "tests.s3.data_tools", case, bucket.cluster.endpoint, bucket], cwd=directory, check=True)
