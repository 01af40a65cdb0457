"""The default client of the benchmark `s3`: `s3_load.py ENDPOINT PIDS ACCESS_KEY SECRET`. Prints the servers' CPU time per request."""

import os
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

import boto3
from botocore.config import Config

from tests.bench.measure import cpu_seconds_of, resident_mib_of

SMALL_OBJECTS, LARGE_OBJECTS = 1000, 12


def load(endpoint: str, processes: str, access_key: str, secret: str) -> None:
    pids = [int(pid) for pid in processes.split(",")]
    config = Config(s3={"addressing_style": "path"}, request_checksum_calculation="when_required")
    s3 = boto3.client("s3", "us-east-1", endpoint_url=endpoint, aws_access_key_id=access_key, aws_secret_access_key=secret, config=config)
    s3.create_bucket(Bucket="bench")
    bodies = {"small": os.urandom(10 << 10), "large": os.urandom(32 << 20)}

    def put(key: str) -> None:
        s3.put_object(Bucket="bench", Key=key, Body=bodies[key.split("/")[0]])

    def get(key: str) -> None:
        assert s3.get_object(Bucket="bench", Key=key)["Body"].read() == bodies[key.split("/")[0]], key

    def list_page(prefix: str) -> None:
        assert s3.list_objects_v2(Bucket="bench", Prefix=prefix)["KeyCount"] == SMALL_OBJECTS

    # The first round lets a JVM compile its code.
    for turn in ("warm-up", "measured"):
        small, large = ([f"{size}/{turn}/{n}" for n in range(count)] for size, count in (("small", SMALL_OBJECTS), ("large", LARGE_OBJECTS)))
        rows: list[tuple[str, Callable[[str], object], list[str], int]] = [
            ("PUT 10 KB", put, small, 8),
            ("GET 10 KB", get, small, 8),
            ("HEAD", lambda key: s3.head_object(Bucket="bench", Key=key), small, 8),
            ("list 1,000 objects", list_page, [f"small/{turn}/"] * 30, 1),
            ("PUT 32 MB", put, large, 2),
            ("GET 32 MB", get, large, 2),
        ]
        for name, request, keys, threads in rows:
            before, began = cpu_seconds_of(pids), time.monotonic()
            with ThreadPoolExecutor(threads) as pool:
                list(pool.map(request, keys))
            cost, rate = (cpu_seconds_of(pids) - before) / len(keys), len(keys) / (time.monotonic() - began)
            if turn == "measured":
                print(f"  {name:<20}{cost * 1000:9.2f} ms{rate:8.0f} /s{resident_mib_of(pids):7.0f} MiB", flush=True)


if __name__ == "__main__":
    load(*sys.argv[1:])
