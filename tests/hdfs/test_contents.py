"""What appends, truncates, new times and conversions do to a file's blocks, its ETag and its snapshots."""

import concurrent.futures
import getpass
import http.client
import json
import os
import random
import re
import urllib.parse
from typing import Any

import pytest

from tests.harness.cluster import LocalWithGateways
from tests.harness.clusters import Clusters

BUCKET = "/s3v/files"
EC = ("--type", "EC", "--replication", "rs-3-2-1024k")
# A smaller file is not erasure-coded.
CONVERTIBLE_BYTES = 100_000


class Files(LocalWithGateways):
    """A local cluster with helpers for files. Their paths are relative to the bucket."""

    def web(self, method: str, path: str, operation: str, body: bytes = b"", bucket: str = BUCKET, **parameters: object) -> bytes:
        connection = http.client.HTTPConnection(re.findall(r"webhdfs://([\d.:]+)", self.log("local"))[-1])
        query = urllib.parse.urlencode({"op": operation, "user.name": getpass.getuser(), "data": "true", **parameters})
        connection.request(method, f"/webhdfs/v1{bucket}/{path}?{query}", body, {"Content-Type": "application/octet-stream"})
        response = connection.getresponse()
        content = response.read()
        assert response.status < 300, content
        return content

    def create(self, path: str, data: bytes) -> None:
        self.web("PUT", path, "CREATE", data, overwrite="true")

    def append(self, path: str, data: bytes) -> None:
        self.web("POST", path, "APPEND", data)

    def read(self, path: str) -> bytes:
        return self.web("GET", path, "OPEN")

    def s3(self, method: str, path: str, body: bytes | None = None) -> str:
        """Returns the ETag. A local cluster without security accepts any signature."""
        connection = http.client.HTTPConnection(urllib.parse.urlsplit(self.url("S3")).netloc)
        connection.request(method, f"/files/{path}", body, {"Authorization": f"AWS {getpass.getuser()}:signature"})
        response = connection.getresponse()
        assert response.status == 200, response.read()
        return response.headers["ETag"]

    def info(self, path: str) -> dict[str, Any]:
        return dict(json.loads(self.admin.run("sh", "key", "info", f"{BUCKET}/{path}")))

    def blocks(self, path: str) -> list[int]:
        return [block["localID"] for block in self.info(path)["ozoneKeyLocations"]]

    def convert(self, path: str) -> None:
        self.admin.run("sh", "bucket", "convert", BUCKET, *EC, "--prefix", path, "--wait")
        assert self.info(path)["replicationConfig"]["replicationType"] == "EC"


@pytest.fixture(scope="module")
def files(module_clusters: Clusters) -> Files:
    cluster = module_clusters.start(Files(module_clusters.binary, module_clusters.root, {}, "--datanodes", "5"))
    cluster.admin.run("sh", "bucket", "create", BUCKET, "--layout", "FILE_SYSTEM_OPTIMIZED")
    return cluster


def test_a_converted_file_is_appended_to_truncated_and_joined(files: Files) -> None:
    files.create("converted", data := random.randbytes(CONVERTIBLE_BYTES))
    files.convert("converted")
    files.append("converted", b"line")
    assert files.read("converted") == data + b"line"
    files.web("POST", "converted", "TRUNCATE", newlength=70_000)
    files.create("small", b"tail")
    files.web("POST", "converted", "CONCAT", sources=f"{BUCKET}/small")
    assert files.read("converted") == data[:70_000] + b"tail"


def test_a_log_keeps_few_blocks(files: Files) -> None:
    lines = [f"{number:99}\n".encode() for number in range(200)]
    files.create("log", b"")
    for line in lines:
        files.append("log", line)
    files.wait_for("the merges", lambda: len(files.blocks("log")) <= 25, interval=1)
    assert files.read("log") == b"".join(lines)


def test_other_bytes_with_the_same_size_and_time_have_another_etag(files: Files) -> None:
    etags = set()
    for data in (b"aaaa", b"bbbb"):
        files.create("with-mode", data)
        files.web("PUT", "with-mode", "SETTIMES", modificationtime=1000)
        (local := files.root / "local-file").write_bytes(data)
        os.utime(local, (1, 1))
        files.admin.run("fs", "-put", "-f", "-p", "-d", local, f"ofs://{files.om}{BUCKET}/without-mode")
        etags |= {files.s3("HEAD", "with-mode"), files.s3("HEAD", "without-mode")}
    assert len(etags) == 4


def test_an_append_of_nothing_keeps_the_etag(files: Files) -> None:
    files.s3("PUT", "object", b"data")
    files.create("file", b"data")
    for path in ("object", "file"):
        etag = files.s3("HEAD", path)
        files.append(path, b"")
        assert files.s3("HEAD", path) == etag
        files.append(path, b"more")
        assert files.s3("HEAD", path) != etag


def test_a_truncate_gives_up_the_block_that_its_quota_no_longer_counts(files: Files) -> None:
    files.create("cut", data := random.randbytes(4 << 20))
    for length in (4_000_000, 1):
        before = files.blocks("cut")
        files.web("POST", "cut", "TRUNCATE", newlength=length)
        assert files.blocks("cut") != before and files.read("cut") == data[:length]


def test_replaced_blocks_count_while_a_snapshot_keeps_them(files: Files) -> None:
    def retained_bytes() -> int:
        return int(json.loads(files.admin.run("sh", "bucket", "info", BUCKET))["pendingDeleteBytes"])

    files.create("held", random.randbytes(size := 16 << 20))
    files.web("PUT", "", "CREATESNAPSHOT", snapshotname="holder")
    files.web("POST", "held", "TRUNCATE", newlength=1)
    assert retained_bytes() >= 3 * size


def test_truncates_of_what_a_snapshot_keeps_stay_within_the_quota(files: Files) -> None:
    """The six files take 72 MiB with their replicas. Each truncate copies a file, and only one such copy fits into the quota."""
    bucket, names, size = "/s3v/limited", "abcdef", 4 << 20
    files.admin.run("sh", "bucket", "create", bucket, "--layout", "FILE_SYSTEM_OPTIMIZED", "--space-quota", "85MB")
    for name in names:
        files.web("PUT", name, "CREATE", random.randbytes(size), bucket)
    files.web("PUT", "", "CREATESNAPSHOT", b"", bucket)
    with concurrent.futures.ThreadPoolExecutor(len(names)) as pool:
        truncates = [pool.submit(files.web, "POST", name, "TRUNCATE", b"", bucket, newlength=size - 1) for name in names]
    rejections = [str(it.exception()) for it in truncates if it.exception()]
    assert len(rejections) == 5 and all("DSQuotaExceededException" in it for it in rejections), rejections


def test_a_conversion_is_no_difference_between_snapshots(files: Files) -> None:
    files.create("kept", random.randbytes(CONVERTIBLE_BYTES))
    files.web("PUT", "", "CREATESNAPSHOT", snapshotname="before")
    files.convert("kept")
    files.web("PUT", "", "CREATESNAPSHOT", snapshotname="after")
    report = json.loads(files.web("GET", "", "GETSNAPSHOTDIFF", oldsnapshotname="before", snapshotname="after"))
    assert report["SnapshotDiffReport"]["diffList"] == []


def test_a_listing_of_snapshots_goes_on_behind_its_start(files: Files) -> None:
    for name in ("page1", "page2"):
        files.web("PUT", "", "CREATESNAPSHOT", snapshotname=name)
    listing = json.loads(files.web("GET", ".snapshot", "LISTSTATUS_BATCH", startafter="page1"))
    assert [it["pathSuffix"] for it in listing["DirectoryListing"]["partialListing"]["FileStatuses"]["FileStatus"]] == ["page2"]
