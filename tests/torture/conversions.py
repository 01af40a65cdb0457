"""One bucket is erasure coded, and the keys of both are converted back and forth under the faults."""

import json
import random

from tests.torture.cluster import TortureCluster

EC = ("--type", "EC", "--replication", "rs-3-2-1024k")
REPLICAS = ("--type", "RATIS", "--replication", "THREE")
BUCKETS = ("/torture/objects", "/torture/files")
# Old blocks are deleted under their readers, which have to go on in the new ones.
SETTINGS = {"ozonide.om.conversion.grace.period": "1s", "ozonide.om.conversion.bandwidth": "10MB", "ozone.scm.ec.pipeline.minimum": 2}


class Conversions:
    def __init__(self, cluster: TortureCluster, seed: int) -> None:
        self.admin = cluster.admin
        self.random = random.Random(seed)
        self.started = 0

    def start(self) -> None:
        """Fails while the bucket does not exist yet, or another job runs."""
        self.admin.attempt("sh", "bucket", "set-replication-config", BUCKETS[0], *EC)
        for bucket in BUCKETS:
            self.started += self.admin.attempt("sh", "bucket", "convert", bucket, *self.random.choice((EC, EC, REPLICAS))).returncode == 0

    def end(self) -> str | None:
        """Waits for the jobs; no key may fail once the faults are over. The load still runs, so some keys may have been overwritten in every pass."""
        for bucket in BUCKETS:
            self.admin.attempt("sh", "bucket", "convert", bucket, "--cancel")
            done = self.admin.attempt("sh", "bucket", "convert", bucket, *EC, "--wait", "--json", seconds=600)
            if not done.stdout or json.loads(done.stdout)["error"]:
                return f"failed to convert {bucket}: {done.stdout[-500:]} {done.stderr[-500:]}"
        return None if self.started else "no conversion was started under the faults"
