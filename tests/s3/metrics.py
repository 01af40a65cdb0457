"""The gateway's metrics, under the names that Java Ozone's dashboards query."""

import os
import re
import urllib.request

from tests.s3.cases import Case


def scrape() -> dict[str, float]:
    with urllib.request.urlopen(f"{os.environ['S3_PAGES']}/prom") as response:
        samples = re.findall(r"^s3_gateway_metrics_(\w+)\{(.*)\} (.*)", response.read().decode(), re.MULTILINE)
    assert not any('hostname="0.0.0.0"' in labels for _, labels, _ in samples)
    return {name: float(value) for name, _, value in samples}


class Metrics(Case):
    def test_transferred_bytes_and_listed_keys_are_counted(self) -> None:
        before, source = scrape(), f"{self.bucket}/a"
        self.s3.put_object(Bucket=self.bucket, Key="a", Body=bytes(1000))
        self.refused("BadDigest", 400, self.s3.put_object, Bucket=self.bucket, Key="bad", Body=b"x", ContentMD5="A" * 22 + "==")
        self.get("a", Range="bytes=0-9")
        self.s3.head_object(Bucket=self.bucket, Key="a")
        self.s3.copy_object(Bucket=self.bucket, Key="b", CopySource=source)
        upload = {"Bucket": self.bucket, "Key": "c"}
        upload["UploadId"] = self.s3.create_multipart_upload(**upload)["UploadId"]
        self.s3.upload_part(**upload, PartNumber=1, Body=bytes(200))
        self.s3.upload_part_copy(**upload, PartNumber=2, CopySource=source, CopySourceRange="bytes=0-29")
        self.names()
        after = scrape()
        expected = {
            "put_key_success_length": 1200,
            "get_key_success_length": 10,
            "copy_object_success_length": 1030,
            "list_key_count": 2,
            "get_key_metadata_latency_ns_num_ops": 1,
        }
        self.assertEqual({name: after[name] - before[name] for name in expected}, expected)
        self.assertGreater(after["create_key_success_latency_ns60s99th_percentile_time"], 0)
