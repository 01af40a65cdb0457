"""The S3 requests whose cost the benchmarks measure with boto3."""

import dataclasses
import os
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

BUCKET = "bench"
BODIES = {"small": os.urandom(10 << 10), "large": os.urandom(32 << 20)}
SMALL_OBJECTS = 1000


class Client:
    def __init__(self, endpoint: str, access_key: str, secret: str) -> None:
        # boto3 is imported late, because a benchmark may add the virtual environment that has it only when it runs.
        import boto3
        from botocore.config import Config

        config = Config(s3={"addressing_style": "path"}, request_checksum_calculation="when_required")
        self.s3 = boto3.client("s3", "us-east-1", endpoint_url=endpoint, aws_access_key_id=access_key, aws_secret_access_key=secret, config=config)
        self.s3.create_bucket(Bucket=BUCKET)

    def put(self, key: str) -> None:
        self.s3.put_object(Bucket=BUCKET, Key=key, Body=BODIES[key.split("/")[0]])

    def get(self, key: str) -> None:
        assert self.s3.get_object(Bucket=BUCKET, Key=key)["Body"].read() == BODIES[key.split("/")[0]], key

    def head(self, key: str) -> None:
        self.s3.head_object(Bucket=BUCKET, Key=key)

    def list_siblings(self, key: str) -> None:
        assert self.s3.list_objects_v2(Bucket=BUCKET, Prefix=key.rpartition("/")[0] + "/")["KeyCount"] == SMALL_OBJECTS


@dataclasses.dataclass(frozen=True)
class Row:
    name: str
    request: Callable[[Client, str], None]
    size: str
    count: int
    threads: int

    def run(self, client: Client, turn: str, numbers: range) -> None:
        with ThreadPoolExecutor(self.threads) as pool:
            list(pool.map(lambda number: self.request(client, f"{self.size}/{turn}/{number}"), numbers))


# A row reads what the earlier ones of its turn have written.
ROWS = [
    Row("PUT 10 KB", Client.put, "small", SMALL_OBJECTS, 8),
    Row("GET 10 KB", Client.get, "small", SMALL_OBJECTS, 8),
    Row("HEAD", Client.head, "small", SMALL_OBJECTS, 8),
    Row("list 1,000 objects", Client.list_siblings, "small", 30, 1),
    Row("PUT 32 MB", Client.put, "large", 12, 2),
    Row("GET 32 MB", Client.get, "large", 12, 2),
]
