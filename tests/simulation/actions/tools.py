"""Commands that need no model, because each action works on a new bucket and checks its own result."""

import contextlib
import itertools
import random
import subprocess
import time
from collections.abc import Iterator

from tests.simulation.catalog import Feature, action
from tests.simulation.clients.s3 import S3
from tests.simulation.outcomes import Failed, Violation
from tests.simulation.site import COMMAND_SECONDS_MAX

VOLUME = "tools"
# The later workloads of a row use what its first workload has written.
KEY_WORKLOADS = (("ockg", "ockv", "ockr"), ("omkg",))
FILE_WORKLOADS = (("dfsg", "dfsv"),)
UPLOADS, DOWNLOADS = ("-copyFromLocal", "-moveFromLocal"), ("-get", "-copyToLocal", "-getmerge")
QUERIES = ("-head", "-tail", "-text", "-stat", "-du", "-find", "-test", "-checksum", "-getfacl", "-df")
# These commands send dozens of requests.
BATCH_SECONDS_MAX = 5


class Tools(Feature):
    NAME, CHANCE, GATEWAYS = "tools", 0.08, ("s3g",)

    def start(self) -> None:
        self.numbers, self.restored = itertools.count(), 0.0
        self.buckets: list[str] = []
        self.run.ozone("sh", "volume", "create", VOLUME)

    def roll_back(self, since: float) -> None:
        self.restored = time.monotonic()

    def delete_all(self) -> None:
        """Deletes all buckets and snapshots and ignores errors, because a failure or a restore can have left any subset of them."""
        for bucket in self.buckets:
            for name in ("before", "renamed"):
                self.site.command("sh", "snapshot", "delete", bucket, name)
            self.site.command("sh", "bucket", "delete", "-r", "-y", bucket)

    @contextlib.contextmanager
    def bucket(self, volume: str = VOLUME, layout: str = "FILE_SYSTEM_OPTIMIZED") -> Iterator[str]:
        began, bucket = time.monotonic(), f"/{volume}/tools{next(self.numbers)}"
        self.buckets.append(bucket)
        self.run.ozone("sh", "bucket", "create", bucket, "--layout", layout)
        try:
            yield bucket
        except Violation as violation:
            if self.restored < began:
                raise
            raise Failed(f"a restore has intervened: {violation}") from None

    @action(weight=4, covers=[*(f"fs {it}" for it in (*UPLOADS, *DOWNLOADS, *QUERIES, "-touch")), "SetTimes", "GetCapacity"])
    def copy_file(self, choice: random.Random) -> None:
        with self.bucket() as bucket:
            path, local = f"{bucket}/notes", self.site.root / bucket.rpartition("/")[2]
            local.write_text(text := choice.randbytes(choice.choice([10, 3000, 50_000])).hex())
            self.run.ozone("fs", choice.choice(UPLOADS), local, path)
            self.run.ozone("fs", "-touch", "-m", "-t", "20200102:030405", path)
            expected = {
                ("-head",): text[:1024],
                ("-tail",): text[-1024:],
                ("-text",): text,
                ("-stat", "%b %y"): f"{len(text)} 2020-01-02 03:04:05",
                ("-du",): f"{len(text)} ",
                ("-find",): path,
                ("-test", "-s"): "",
                ("-checksum",): "CRC",
                ("-getfacl",): "user::rw",
                ("-df",): "ofs://",
            }
            for words in choice.sample(list(expected), 3):
                expect(f"fs {words[0]} {path}", expected[words], self.run.ozone("fs", *words, path).decode())
            local.unlink(missing_ok=True)
            self.run.ozone("fs", choice.choice(DOWNLOADS), path, local)
            expect(f"the download of {path}", f"<{text}>", f"<{local.read_text()}>")

    @action(covers=["fs -createSnapshot", "fs -deleteSnapshot"])
    def recover_file(self, choice: random.Random) -> None:
        with self.bucket() as bucket:
            self.run.ozone("fs", "-put", "-", f"{bucket}/notes", input=bucket.encode())
            self.run.ozone("fs", "-createSnapshot", bucket, "before")
            self.run.ozone("fs", "-rm", "-skipTrash", f"{bucket}/notes")
            name = "renamed" if SnapshotRenames.NAME in self.run.features else "before"
            if name == "renamed":
                self.run.ozone(*choice.choice(SnapshotRenames.COMMANDS).split(), bucket, "before", name)
            expect(f"the snapshot of {bucket}", bucket, self.run.ozone("fs", "-cat", f"{bucket}/.snapshot/{name}/notes").decode())
            self.run.ozone("fs", "-deleteSnapshot", bucket, name)

    @action(weight=2, covers=[f"freon {it}" for row in (*KEY_WORKLOADS, *FILE_WORKLOADS) for it in row])
    def generate_load(self, choice: random.Random) -> None:
        """Runs freon, a client with several requests in flight. A workload fails if one of its requests fails or returns wrong bytes."""
        with self.bucket() as bucket:
            row = choice.choice([*KEY_WORKLOADS, *FILE_WORKLOADS])
            place = ["-v", VOLUME, "-b", bucket.rpartition("/")[2]] if row in KEY_WORKLOADS else ["--path", f"ofs://{self.site.om}{bucket}"]
            for workload in row:
                options = ["-p", "load", "-n", 12, "-t", threads := choice.choice([1, 4])]
                self.run.ozone("freon", workload, *place, *options, seconds=BATCH_SECONDS_MAX, writes=12 // threads)

    @action(covers=["freon ommg", "freon om-echo", "EchoRPC", "LookupKey", "ListKeys", "LookupFile", "ListStatus"])
    def call_om(self, choice: random.Random) -> None:
        """Sends the requests of older clients, which know only the layout LEGACY."""
        with self.bucket(layout="LEGACY") as bucket:
            options = ["-v", VOLUME, "-b", bucket.rpartition("/")[2], "-p", "load", "-n", 4, "-t", 1, "--batch-size", 2]
            for operation in choice.choice([("CREATE_KEY", "LOOKUP_KEY", "LIST_KEYS"), ("CREATE_FILE", "LOOKUP_FILE", "LIST_STATUS")]):
                self.run.ozone("freon", "ommg", *options, "-o", operation, seconds=BATCH_SECONDS_MAX, writes=4)
            self.run.ozone("freon", "om-echo", "-n", 4, *["--ratis"] * choice.randint(0, 1), seconds=BATCH_SECONDS_MAX)

    @action(covers=["import"])
    def import_bucket(self, choice: random.Random) -> None:
        with self.bucket("s3v") as source, self.bucket("s3v") as target:
            source, target = source.removeprefix("/s3v"), target.removeprefix("/s3v")
            objects = {f"key{number}": choice.randbytes(choice.choice([10, 50_000])).hex() for number in range(3)}
            for key, text in objects.items():
                S3(self.run).call("PUT", f"{source}/{key}", text.encode())
            line, environment = self.site.command_line("import", *(f"http://{self.site.s3_address}{it}" for it in (source, target)))
            for name, value in zip(("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"), self.site.s3_credentials, strict=True):
                environment |= {name: value, f"SOURCE_{name}": value}
            with self.run.request("ozone import", BATCH_SECONDS_MAX):
                if (done := subprocess.run(line, env=environment, capture_output=True, timeout=COMMAND_SECONDS_MAX, check=False)).returncode:
                    raise Failed(done.stderr.decode())
            for key, text in objects.items():
                expect(f"{target}/{key}", f"<{text}>", f"<{S3(self.run).call('GET', f'{target}/{key}').body.decode()}>")


class SnapshotRenames(Feature):
    NAME, CHANCE, NEEDS = "snapshot-renames", 0.05, ("tools",)
    SETTINGS = {"ozone.om.snapshot.rename.allowed": "true"}
    COMMANDS = ("fs -renameSnapshot", "sh snapshot rename")
    COVERS = (*COMMANDS, "RenameSnapshot")


def expect(what: str, part: str, found: str) -> None:
    if part not in found:
        raise Violation("bytes: a command has a wrong result", f"{what} lacks {part!r:.200}: {found!r:.200}")
