"""Quotas of directories also limit the writes that no client sends, such as those of a conversion."""

import json
import pathlib

from tests.harness.apache_hdfs import Client
from tests.harness.clusters import Clusters
from tests.harness.machines import BUCKET
from tests.harness.ozonide_hdfs import HSYNC
from tests.harness.restorable import Restorable

KEYS, KEY_BYTES = 12, 1000


def test_concurrent_conversions_stop_at_the_quota_of_a_directory(clusters: Clusters, client: Client) -> None:
    cluster = clusters.add(Restorable(clusters.options, 3, HSYNC))
    namenode = cluster.embed_hdfs()["om1"]
    cluster.begin()
    run, directory = cluster.admin.run, f"{BUCKET}/limited"
    (file := cluster.root / "file").write_bytes(b"x" * KEY_BYTES)
    for number in range(KEYS):
        run("sh", "key", "put", "--type", "RATIS", "--replication", "ONE", f"{directory}/{number}", file)
    # There is space for two more replicas of two keys.
    quota = str((KEYS + 2 * 2) * KEY_BYTES)
    client.compile(pathlib.Path(__file__).with_name("SetSpaceQuota.java"))
    client.run("SetSpaceQuota", f"hdfs://{namenode}{directory}", quota)

    def job() -> dict:
        return json.loads(cluster.admin.attempt("sh", "bucket", "convert", BUCKET, "--status", "--json").stdout)

    run("sh", "bucket", "convert", BUCKET, "--type", "RATIS", "--replication", "THREE")
    cluster.until("the conversion ends", lambda: job()["state"] not in ("COUNTING", "RUNNING"), job)
    assert job()["converted"]["keys"] == 2, job()
