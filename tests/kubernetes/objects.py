"""An S3 client that never retries, and knows the bytes of all that it has stored."""

import concurrent.futures
import contextlib
import hashlib
import http.client
import itertools
import random
import threading
import time
import urllib.parse
from collections.abc import Iterator

import boto3
import botocore.config

from tests.deploy.programs import eventually, run

BUCKET = "objects"
SIZES = (0, 100, 200_000, 9 << 20)
# No request of a restart under load may take longer.
LATENCY_SECONDS_MAX = 3
UPLOAD_SECONDS = 70


def content(key: str, size: int) -> bytes:
    return random.Random(key).randbytes(size)


class Objects:
    def __init__(self, address: str, access_key: str, secret: str) -> None:
        self.credentials = {"aws_access_key_id": access_key, "aws_secret_access_key": secret}
        self.sizes: dict[str, int] = {}
        self.numbers = itertools.count()
        self.connect(address)
        self.s3.create_bucket(Bucket=BUCKET)

    def connect(self, address: str) -> None:
        """Waits until the Service responds before it creates the client, because kube-proxy adds a pod only a moment after the pod is ready."""
        eventually(run, "curl", "--noproxy", "*", "--silent", "--max-time", "2", f"http://{address}:9878/")
        config = botocore.config.Config(retries={"total_max_attempts": 1}, signature_version="s3v4", proxies={})
        self.s3 = boto3.client("s3", "us-east-1", endpoint_url=f"http://{address}:9878", config=config, **self.credentials)

    def put(self, size: int, **options: str) -> str:
        key = f"key-{next(self.numbers)}"
        self.s3.put_object(Bucket=BUCKET, Key=key, Body=content(key, size), **options)
        self.sizes[key] = size
        return key

    def check(self, key: str) -> None:
        read = self.s3.get_object(Bucket=BUCKET, Key=key)["Body"].read()
        assert hashlib.sha256(read).digest() == hashlib.sha256(content(key, self.sizes[key])).digest(), key

    def add_and_check_all(self) -> None:
        for size in SIZES:
            self.put(size)
        for key in self.sizes:
            self.check(key)

    def upload_slowly(self) -> None:
        key, piece = f"slow-{next(self.numbers)}", 100_000
        url = urllib.parse.urlsplit(self.s3.generate_presigned_url("put_object", {"Bucket": BUCKET, "Key": key}))
        body = content(key, UPLOAD_SECONDS * piece)
        pieces = (time.sleep(1) or body[at : at + piece] for at in range(0, len(body), piece))
        with contextlib.closing(http.client.HTTPConnection(url.netloc, timeout=60)) as connection:
            connection.request("PUT", f"{url.path}?{url.query}", pieces, {"Content-Length": str(len(body))})
            assert (response := connection.getresponse()).status == 200, response.read()
        self.sizes[key] = len(body)

    @contextlib.contextmanager
    def under_load(self) -> Iterator[list[float]]:
        """Yields the latencies. No request may fail or be slow, and a slow upload is in progress all the time."""
        ended, latencies, faults = threading.Event(), [], []

        def timed(name: str, request) -> None:
            at, began = time.strftime("%T"), time.monotonic()
            try:
                request()
            except Exception as error:
                faults.append(f"{at} {name}: {error!r}")
            latencies.append(seconds := time.monotonic() - began)
            if seconds > LATENCY_SECONDS_MAX:
                faults.append(f"{at} {name}: {seconds:.1f} s")

        def repeat(size: int, keeps_connection: bool) -> None:
            while not ended.wait(0.2):
                timed(f"PUT of {size} bytes", lambda: self.put(size))
                timed("GET", lambda: self.check(random.choice([key for key, length in list(self.sizes.items()) if length < 1 << 20])))
                if not keeps_connection:
                    timed("connect", self._connect_anew)

        def upload() -> None:
            while not ended.is_set():
                self.upload_slowly()

        self.put(100)
        with concurrent.futures.ThreadPoolExecutor(3) as pool:
            clients = [pool.submit(repeat, 100, False), pool.submit(repeat, 200_000, True), pool.submit(upload)]
            try:
                yield latencies
            finally:
                ended.set()
        assert not faults + [repr(error) for client in clients if (error := client.exception())]

    def _connect_anew(self) -> None:
        with contextlib.closing(http.client.HTTPConnection(urllib.parse.urlsplit(self.s3.meta.endpoint_url).netloc, timeout=60)) as connection:
            connection.request("GET", f"/{BUCKET}/key-0")
            assert connection.getresponse().status == 403
