"""The common S3 requests of one user in one bucket, for measuring what each kind costs."""

import hashlib
import re
import time
from collections.abc import Callable

from tests.harness import sigv4
from tests.harness.operated import seconds_of

MB = 1 << 20
# This is the part size of the AWS CLI.
PART_BYTES = 8 * MB
# The pause outlasts the gateway's cache of buckets, so each round begins without a cached bucket.
PAUSE_SECONDS = 2


class S3User:
    """A user with a newly created bucket. Bodies are not signed, so that the client's hashing does not count in the measurements."""

    def __init__(self, address: str, access_key: str, secret: str, bucket: str = "bucket") -> None:
        self.address, self.credentials, self.bucket = address, (access_key, secret), bucket
        self.send("PUT", "")

    def send(self, method: str, path: str, body: bytes = b"", headers: dict[str, str] | None = None) -> bytes:
        headers = {"x-amz-content-sha256": "UNSIGNED-PAYLOAD"} | (headers or {})
        status, response = sigv4.request(self.address, method, f"/{self.bucket}{path}", *self.credentials, body, headers=headers)
        assert status in (200, 204), response
        return bytes(response)

    def begin_upload(self, path: str) -> str:
        return str(re.findall(r"<UploadId>(.*?)<", self.send("POST", f"{path}?uploads").decode())[0])

    def put_in_parts(self, path: str, data: bytes) -> None:
        upload, parts = self.begin_upload(path), ""
        for number, offset in enumerate(range(0, len(data), PART_BYTES), 1):
            part = data[offset : offset + PART_BYTES]
            self.send("PUT", f"{path}?partNumber={number}&uploadId={upload}", part)
            parts += f"<Part><PartNumber>{number}</PartNumber><ETag>{hashlib.md5(part).hexdigest()}</ETag></Part>"
        self.send("POST", f"{path}?uploadId={upload}", f"<CompleteMultipartUpload>{parts}</CompleteMultipartUpload>".encode())

    def latencies(self, rounds: int) -> dict[str, list[float]]:
        """The sorted latencies in seconds of each kind of request.

        Each round follows a pause. Two extra rounds come first and are not counted, because they open connections and containers."""
        upload, medium = self.begin_upload("/parts"), bytes(100_000)
        requests: dict[str, Callable[[], object]] = {
            "PUT of 4 KB": lambda: self.send("PUT", "/small", bytes(4000)),
            "PUT of 100 KB": lambda: self.send("PUT", "/medium", medium),
            "GET": lambda: self.send("GET", "/small"),
            "HEAD": lambda: self.send("HEAD", "/small"),
            "LIST": lambda: self.send("GET", "?list-type=2"),
            "Part of 100 KB": lambda: self.send("PUT", f"/parts?partNumber=1&uploadId={upload}", medium),
            "Copy of 100 KB": lambda: self.send("PUT", "/copy", headers={"x-amz-copy-source": f"/{self.bucket}/medium"}),
            "DELETE": lambda: self.send("DELETE", "/copy"),
        }
        seconds: dict[str, list[float]] = {name: [] for name in requests}
        for _ in range(2 + rounds):
            time.sleep(PAUSE_SECONDS)
            for name, request in requests.items():
                seconds[name].append(seconds_of(request))
        return {name: sorted(found[2:]) for name, found in seconds.items()}

    def rates(self, data: bytes, rounds: int) -> dict[str, list[float]]:
        """The sorted throughputs of one stream in MiB/s, for each kind of request. An extra first round warms up and is not counted."""

        def get(path: str) -> None:
            assert self.send("GET", path) == data, f"{path} has wrong bytes"

        self.put_in_parts("/in-parts", data)
        requests: dict[str, Callable[[], object]] = {
            "PUT": lambda: self.send("PUT", "/whole", data),
            "GET": lambda: get("/whole"),
            "GET of an object in parts": lambda: get("/in-parts"),
        }
        return {name: sorted([len(data) / MB / seconds_of(request) for _ in range(1 + rounds)][1:]) for name, request in requests.items()}
