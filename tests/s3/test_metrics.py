"""The gateway's metrics, under the names that Java Ozone's dashboards query."""

import re
import urllib.request

from tests.s3.errors import assert_rejected
from tests.s3.gateway import Bucket, Client, S3Cluster


def scrape(cluster: S3Cluster) -> dict[str, float]:
    with urllib.request.urlopen(f"{cluster.web_admin}/prom") as response:
        samples = re.findall(r"^s3_gateway_metrics_(\w+)\{(.*)\} (.*)", response.read().decode(), re.MULTILINE)
    assert not any('hostname="0.0.0.0"' in labels for _, labels, _ in samples)
    return {name: float(value) for name, _, value in samples}


def test_transferred_bytes_and_listed_keys_are_counted(cluster: S3Cluster, s3: Client, bucket: Bucket) -> None:
    before, source = scrape(cluster), f"{bucket}/a"
    s3.put_object(Bucket=bucket, Key="a", Body=bytes(1000))
    assert_rejected("BadDigest", 400, s3.put_object, Bucket=bucket, Key="bad", Body=b"x", ContentMD5="A" * 22 + "==")
    bucket.get("a", Range="bytes=0-9")
    s3.head_object(Bucket=bucket, Key="a")
    s3.copy_object(Bucket=bucket, Key="b", CopySource=source)
    upload = bucket.begin_upload("c")
    s3.upload_part(**upload, PartNumber=1, Body=bytes(200))
    s3.upload_part_copy(**upload, PartNumber=2, CopySource=source, CopySourceRange="bytes=0-29")
    bucket.names()
    after = scrape(cluster)
    expected = {
        "put_key_success_length": 1200,
        "get_key_success_length": 10,
        "copy_object_success_length": 1030,
        "list_key_count": 2,
        "get_key_metadata_latency_ns_num_ops": 1,
    }
    assert {name: after[name] - before[name] for name in expected} == expected
    assert after["create_key_success_latency_ns60s99th_percentile_time"] > 0
