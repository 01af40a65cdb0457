"""Whether S3 calls cost the servers more per item when there are ten times as many items, or the object is ten times as large.

  tests/bench/run s3-growth [--parts 15] [GROUP ...]

Measures the CPU time of `ozone local run` at size N and at 10 N, less what it uses while idle, and prints their ratio. The limit is 1.5.
Listing 1,000 folders must also cost no more than listing 2,000 keys. Needs about 6 GB of disk. Exit code: 1 if a row is over its limit.
"""

import functools
import http.client
import itertools
import os
import re
import statistics
import time
import urllib.parse
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple

from tests.bench.arguments import Parser
from tests.bench.cluster import Commands, temporary_clusters
from tests.bench.measure import cpu_clock, daemons
from tests.harness.cluster import Local
from tests.harness.ports import HOST, free_ports, listens

LIMIT = 1.5
MB = 1 << 20
PART_BYTES_MIN = 5 * MB
PAGE = 1000
# A cheap call is measured so many times, and the median counts.
ROUNDS = 7
SETTLE_SECONDS_MAX = 20
# Without access control the gateway reads only the user's name.
AUTHORIZATION = "AWS4-HMAC-SHA256 Credential=bench/20260101/us-east-1/s3/aws4_request, SignedHeaders=host, Signature=" + "0" * 64
# What boto3 asks for. The object then stores a checksum for each part.
CHECKSUM = {"x-amz-checksum-algorithm": "CRC32"}
FOOTER = {"Range": "bytes=-8192"}


class Row(NamedTuple):
    """CPU seconds for an item in two cases."""

    name: str
    cases: str
    small: float
    large: float
    limit: float = LIMIT


class Server:
    """The gateway of a running cluster, and the CPU time of its process."""

    def __init__(self, cluster: Local, address: str, part_count: int) -> None:
        self.commands, self.address = Commands(cluster), address
        self.connections: list[http.client.HTTPConnection] = []
        self.buckets, self.part_count = itertools.count(), part_count
        self.cpu_seconds = functools.partial(cpu_clock, daemons(cluster)[0])
        self.idle_load = 0.0

    def request(self, method: str, path: str, body: bytes | str = b"", headers: dict[str, str] | None = None) -> tuple[http.client.HTTPMessage, str]:
        try:
            connection = self.connections.pop()
        except IndexError:
            connection = http.client.HTTPConnection(self.address, timeout=600)
        connection.request(method, path, body, {"Authorization": AUTHORIZATION} | (headers or {}))
        response = connection.getresponse()
        text = response.read().decode(errors="replace")
        if response.status >= 300 or "<Error>" in text:
            raise RuntimeError(f"{method} {path} failed with {response.status}: {text[:500]}")
        self.connections.append(connection)
        return response.headers, text

    def load(self) -> float:
        before = self.cpu_seconds()
        time.sleep(0.25)
        return (self.cpu_seconds() - before) / 0.25

    def settle(self) -> None:
        """Waits until the background work that earlier calls caused is done."""
        end = time.monotonic() + SETTLE_SECONDS_MAX
        while self.load() > 2 * self.idle_load + 0.01 and time.monotonic() < end:
            pass
        # The gateway may have closed them meanwhile.
        while self.connections:
            self.connections.pop().close()

    def cost(self, work: Callable[[], object]) -> float:
        began, before = time.monotonic(), self.cpu_seconds()
        work()
        return self.cpu_seconds() - before - self.idle_load * (time.monotonic() - began)

    def medians(self, *calls: Callable[[], object], repeats: int = 1) -> list[float]:
        """The cost of each call. They take turns, so that a busy machine slows all alike."""
        self.settle()
        rounds = [[self.cost(lambda call=call: [call() for _ in range(repeats)]) / repeats for call in calls] for _ in range(ROUNDS)]
        return [statistics.median(costs) for costs in zip(*rounds)]

    def bucket(self, layout: str = "OBJECT_STORE", versioning: bool = False) -> str:
        path = f"/growth-{next(self.buckets)}"
        self.commands.run("sh", "bucket", "create", "--layout", layout, f"/s3v{path}")
        if versioning:
            self.request("PUT", f"{path}?versioning", "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>")
        return path

    def put_empty(self, paths: Iterable[str]) -> None:
        with ThreadPoolExecutor(16) as pool:
            list(pool.map(lambda path: self.request("PUT", path), paths))

    def begin_upload(self, path: str) -> str:
        return f"{path}?uploadId={elements('UploadId', self.request('POST', f'{path}?uploads', b'', CHECKSUM)[1])[0]}"

    def put_parts(self, upload: str, numbers: range, data: bytes) -> str:
        """Returns the document that completes the upload."""
        document = []
        for number in numbers:
            headers = self.request("PUT", f"{upload}&partNumber={number}", data)[0]
            identity = f"<ETag>{headers['ETag']}</ETag><ChecksumCRC32>{headers['x-amz-checksum-crc32']}</ChecksumCRC32>"
            document.append(f"<Part><PartNumber>{number}</PartNumber>{identity}</Part>")
        return f"<CompleteMultipartUpload>{''.join(document)}</CompleteMultipartUpload>"

    def list_all(self, bucket: str, expected: int, delimiter: str = "") -> None:
        query, count = {"list-type": "2", "prefix": "t/", "delimiter": delimiter}, 0
        while True:
            page = self.request("GET", f"{bucket}?{urllib.parse.urlencode(query)}")[1]
            count += int(elements("KeyCount", page)[0])
            if not (token := elements("NextContinuationToken", page)):
                break
            query["continuation-token"] = token[0]
        if count != expected:
            raise RuntimeError(f"{bucket} lists {count} entries, not {expected}")


def elements(name: str, document: str) -> list[str]:
    return re.findall(f"<{name}>(.*?)</{name}>", document)


def parts(server: Server) -> Iterator[Row]:
    buckets = [server.bucket() for _ in range(2)]
    uploads, costs = [server.begin_upload(f"{bucket}/k") for bucket in buckets], []
    for upload, count in zip(uploads, (500, 5000)):
        server.settle()
        costs.append(server.cost(functools.partial(server.put_parts, upload, range(1, count + 1), b"x")) / count)
    yield Row("UploadPart", "500 / 5,000 parts", *costs)
    pages = [f"{upload}&max-parts=500" for upload in uploads]
    for name, paths in (("ListParts, a page", pages), ("ListMultipartUploads", [f"{bucket}?uploads" for bucket in buckets])):
        yield Row(name, "500 / 5,000 parts", *server.medians(*(functools.partial(server.request, "GET", path) for path in paths), repeats=5))


def listings(server: Server) -> Iterator[Row]:
    for layout in ("OBJECT_STORE", "FILE_SYSTEM_OPTIMIZED"):
        calls = []
        for folders, keys in ((100, 2), (1000, 2), (100, 20)):
            bucket = server.bucket(layout)
            server.put_empty(f"{bucket}/t/day-{folder:05}/{key}" for folder in range(folders) for key in range(keys))
            calls += [functools.partial(server.list_all, bucket, folders, "/"), functools.partial(server.list_all, bucket, folders * keys)]
        few_folders, few_keys, many_folders, many_keys, large_folders, _ = server.medians(*calls, repeats=2)
        yield Row(f"{layout}: list a folder", "100 / 1,000 folders", few_folders / 100, many_folders / 1000)
        yield Row(f"{layout}: list a folder", "2 / 20 keys in it", few_folders / 100, large_folders / 100)
        yield Row(f"{layout}: list a key", "200 / 2,000 keys", few_keys / 200, many_keys / 2000)
        yield Row(f"{layout}: a whole listing", "2,000 keys / their 1,000 folders", many_keys, many_folders, limit=1)


def reads(server: Server, paths: list[str], cases: str) -> Iterator[Row]:
    for name, method, headers in (("HeadObject", "HEAD", {}), ("GetObject, the same 8 KB", "GET", FOOTER)):
        yield Row(name, cases, *server.medians(*(functools.partial(server.request, method, path, b"", headers) for path in paths), repeats=40))


def sizes(server: Server) -> Iterator[Row]:
    bucket, data = server.bucket(), os.urandom(MB)
    paths = [[f"{bucket}/{size}-{number}" for number in range(3)] for size in (24, 240)]
    for size, objects in zip((24, 240), paths):
        for path in objects:
            server.request("PUT", path, data * size)
    # Only the first range of a block finds nothing cached, so each object is measured once.
    server.settle()
    firsts = []
    for pair in zip(*paths):
        server.request("HEAD", pair[0])
        firsts.append([server.cost(functools.partial(server.request, "GET", path, b"", FOOTER)) for path in pair])
    yield Row("GetObject, the first 8 KB that are read", "24 / 240 MB", *map(statistics.median, zip(*firsts)))
    yield from reads(server, [objects[0] for objects in paths], "24 / 240 MB")


def multipart(server: Server) -> Iterator[Row]:
    bucket, data = server.bucket(), os.urandom(PART_BYTES_MIN)
    counts = server.part_count, 10 * server.part_count
    paths, costs, cases = [f"{bucket}/{count}" for count in counts], [], "{:,} / {:,} parts".format(*counts)
    for path, count in zip(paths, counts):
        upload = server.begin_upload(path)
        document = server.put_parts(upload, range(1, count + 1), data)
        server.settle()
        costs.append(server.cost(functools.partial(server.request, "POST", upload, document)) / count)
    yield Row("CompleteMultipartUpload, a part", cases, *costs)
    yield from reads(server, paths, cases)


def copies(server: Server) -> Iterator[Row]:
    for versioning in (False, True):
        bucket, calls = server.bucket(versioning=versioning), []
        for size in (2, 20):
            path = f"{bucket}/{size}"
            server.request("PUT", path, os.urandom(size * MB))
            headers = {"x-amz-copy-source": path, "x-amz-metadata-directive": "REPLACE", "Content-Type": "text/plain"}
            calls.append(functools.partial(server.request, "PUT", path, b"", headers))
        yield Row("CopyObject, new metadata" + ", with versioning" * versioning, "2 / 20 MB", *server.medians(*calls))


def delete_in_batches(server: Server, bucket: str, versions: list[str]) -> None:
    for start in range(0, len(versions), PAGE):
        objects = "".join(f"<Object><Key>k</Key><VersionId>{version}</VersionId></Object>" for version in versions[start : start + PAGE])
        server.request("POST", f"{bucket}?delete", f"<Delete>{objects}</Delete>")


def delete_singly(server: Server, bucket: str, versions: list[str]) -> None:
    for version in versions:
        server.request("DELETE", f"{bucket}/k?versionId={version}")


def versions(server: Server) -> Iterator[Row]:
    for name, method, delete, count in (
        ("DeleteObjects, a version", "PUT", delete_in_batches, 1000),
        ("DeleteObject, a version", "PUT", delete_singly, 300),
        ("DeleteObject, a delete marker", "DELETE", delete_singly, 300),
    ):
        costs = []
        for size in (count, 10 * count):
            bucket = server.bucket(versioning=True)
            oldest_first = [server.request(method, f"{bucket}/k")[0]["x-amz-version-id"] for _ in range(size)]
            server.settle()
            costs.append(server.cost(functools.partial(delete, server, bucket, oldest_first[::-1])) / size)
        yield Row(f"{name}, newest first", f"{count:,} / {10 * count:,} of one key", *costs)


# Those that leave the least background work come first.
GROUPS = {group.__name__: group for group in (listings, sizes, multipart, copies, parts, versions)}


def report(server: Server, groups: list[str]) -> bool:
    """Prints the table, and returns whether every row is within its limit."""
    server.idle_load = statistics.median(server.load() for _ in range(9))
    print("| call | cases | first (µs) | second (µs) | ratio | limit | |\n|---|---|---|---|---|---|---|")
    is_flat = True
    for group in groups:
        for row in GROUPS[group](server):
            ratio = row.large / row.small
            is_flat &= ratio <= row.limit
            verdict = "ok" if ratio <= row.limit else "OVER"
            print(f"| {row.name} | {row.cases} | {row.small * 1e6:.1f} | {row.large * 1e6:.1f} | {ratio:.2f} | {row.limit} | {verdict} |", flush=True)
    print(f"\nThe cluster used {server.cpu_seconds():.0f} s of CPU time; while idle, {server.idle_load:.1%} of a core.")
    return is_flat


def main() -> int:
    parser = Parser(__doc__)
    parser.add_argument("--parts", type=int, default=15, help="of the smaller multipart object; each takes 165 MB of disk in all")
    parser.add_argument("groups", nargs="*", metavar="GROUP", help=f"{', '.join(GROUPS)}; all by default")
    options = parser.parse_args()
    if unknown := set(options.groups) - GROUPS.keys():
        parser.error(f"unknown groups: {', '.join(sorted(unknown))}")
    with temporary_clusters(options.ozone) as clusters:
        port = free_ports(2)
        address = f"{HOST}:{port}"
        settings = {"ozone.s3g.http-address": address, "ozone.s3g.webadmin.http-address": f"{HOST}:{port + 1}"}
        cluster = clusters.start(Local(clusters.binary, clusters.root, settings))
        cluster.wait_for("the S3 gateway", lambda: listens(address), *cluster.processes.values())
        server = Server(cluster, address, options.parts)
        server.commands.run("admin", "safemode", "wait", "-t", "120")
        return 0 if report(server, options.groups or list(GROUPS)) else 1
