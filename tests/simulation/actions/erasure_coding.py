"""All actions on objects in erasure-coded buckets, whose keys are converted back and forth meanwhile (docs/operate/erasure-coding.md)."""

import contextlib
import json
import random
import time

from tests.simulation.actions.objects import NOT_FOUND, Objects
from tests.simulation.catalog import action
from tests.simulation.clients.object_store import xml
from tests.simulation.clients.shell import shell
from tests.simulation.layouts import Layout
from tests.simulation.outcomes import Inapplicable, Violation

EC = ("--type", "EC", "--replication", "rs-3-2-1024k")
CONFIGS = (EC, ("--type", "EC", "--replication", "rs-3-2-512k"), *[("--type", "RATIS", "--replication", "THREE")] * 2)
SMALL_BYTES_MAX = 64 << 10
CONVERSION_SECONDS_MAX = 60


class ErasureCoding(Objects):
    NAME, CHANCE, BUCKET_OPTIONS = "erasure-coding", 0.5, EC

    @staticmethod
    def fits(layout: Layout) -> bool:
        return layout.datanodes >= 5

    def storing(self) -> contextlib.AbstractContextManager[None]:
        return self.run.latency.needing_every_machine()

    @action(covers=["sh bucket set-replication-config", "SetBucketProperty"])
    def change_default(self, choice: random.Random) -> None:
        self.run.ozone("sh", "bucket", "set-replication-config", f"/s3v/{self.choose_bucket(choice)}", *choice.choice(CONFIGS))

    @action(weight=4, covers=["sh bucket convert", "ConversionStep"])
    def convert(self, choice: random.Random) -> None:
        options = [*choice.choice(CONFIGS), *choice.choice([[], ["--prefix", "d"], ["--bandwidth", "200KB"]])]
        if shell(self.run, "sh", "bucket", "convert", f"/s3v/{self.choose_bucket(choice)}", *options, refusals=["--cancel"]).refusal:
            raise Inapplicable

    @action(weight=0.5)
    def cancel_conversion(self, choice: random.Random) -> None:
        self.cancel(self.choose_bucket(choice))

    def cancel(self, bucket: str) -> None:
        shell(self.run, "sh", "bucket", "convert", f"/s3v/{bucket}", "--cancel", refusals=["No conversion"])

    @action(weight=0.5)
    def transition(self, choice: random.Random) -> None:
        rule = xml(Transition=xml(Date="2020-01-01T00:00:00Z", StorageClass="STANDARD_IA"))
        self.s3.set_lifecycle(f"{self.NAME}-{choice.choice(['obs', 'legacy'])}", {choice.choice(["", "d", "batch/"]): rule})

    @action(weight=2, covers=["sh key rewrite"])
    def rewrite(self, choice: random.Random) -> None:
        """Rewrites a key with another replication config. The rewrite must give way to any other change of the key, even to a conversion."""
        key = self.choose_source(choice)
        words = ["sh", "key", "rewrite", f"/s3v{key.name}", *choice.choice(CONFIGS)]
        with self.storing():
            if not key.copy_from(key, lambda: not shell(self.run, *words, refusals=[NOT_FOUND, "ATOMIC_WRITE_CONFLICT"]).refusal):
                raise Inapplicable
        self.read(key)

    def verify(self) -> None:
        """Also converts each bucket once more. Without faults and other clients, the conversion must leave out no key."""
        super().verify()
        for bucket, keys in self.buckets.items():
            self.cancel(bucket)
            job = json.loads(self.run.ozone("sh", "bucket", "convert", f"/s3v/{bucket}", *EC, "--wait", "--json", seconds=CONVERSION_SECONDS_MAX))
            listed = [it for it in json.loads(self.run.ozone("sh", "key", "list", "--all", f"/s3v/{bucket}")) if it["dataSize"] > SMALL_BYTES_MAX]
            if (left := [it["name"] for it in listed if it["replicationConfig"]["replicationType"] != "EC"]) or job["error"]:
                raise Violation("end: a conversion is incomplete", f"{job} leaves {left} in {bucket}")
            for key in keys.values():
                if any(key.possible(time.monotonic())):
                    self.read(key)
