"""Objects in buckets of each layout, through S3 and `ozone sh`. Any number of concurrent requests may use the same key."""

import collections
import contextlib
import json
import math
import random
import time
import zlib
from collections.abc import Callable, Iterable, Iterator

from tests.simulation.catalog import Feature, action
from tests.simulation.clients.admin import open_keys
from tests.simulation.clients.object_store import PIECES, ObjectStore, parse, text, xml
from tests.simulation.clients.shell import local_file, shell
from tests.simulation.oracle.ending import POLL_SECONDS, REPAIR_SECONDS_MAX
from tests.simulation.oracle.objects import MB, Key, Sizes, check_content, content, etag
from tests.simulation.outcomes import Failed, Inapplicable, Violation
from tests.simulation.run import Run

NAMES = ("a", "d-b", "d/c", "d/e/f")
BATCH = tuple(f"batch/{number}" for number in range(12))
# This key is written only once, so its data have to outlast every fault.
COLD = "cold"
PART_BYTES_MIN = 5 * MB
NOT_FOUND = "KEY_NOT_FOUND"


class SmallBlocks(Feature):
    """Makes blocks small, so that the objects and files of the other features have several."""

    NAME, CHANCE = "small-blocks", 0.5
    SETTINGS = {"ozone.scm.block.size": "1MB"}


class Objects(Feature):
    NAME, CHANCE, GATEWAYS = "objects", 0.3, ("s3g",)
    BUCKET_OPTIONS: tuple[str, ...] = ()

    def adopt(self, buckets: dict[str, dict[str, Key]]) -> None:
        self.s3, self.sizes, self.buckets = ObjectStore(self.run), Sizes(), buckets
        # How many multipart uploads each bucket may have.
        self.uploads: collections.Counter[str] = collections.Counter()

    def start(self) -> None:
        self.adopt({})
        for layout in ("obs", "fso", "legacy"):
            bucket = f"{self.NAME}-{layout}"
            self.run.ozone("sh", "bucket", "create", f"/s3v/{bucket}", "--layout", layout, *self.BUCKET_OPTIONS)
            self.buckets[bucket] = {name: Key(bucket, name) for name in (*NAMES, *BATCH, COLD)}
            for name, size in ((NAMES[0], 1000), (NAMES[2], 70_000), (COLD, 140_000)):
                self.write(self.buckets[bucket][name], self.sizes.near(size))
        steady = [self.put, self.put, self.copy, self.get, self.get_range]
        self.run.load(f"{self.NAME} client", 4, lambda choice: choice.choice(steady)(choice))

    def storing(self) -> contextlib.AbstractContextManager[None]:
        """Surrounds the requests that write blocks."""
        return contextlib.nullcontext()

    def choose_bucket(self, choice: random.Random) -> str:
        return choice.choice(list(self.buckets))

    def choose_target(self, choice: random.Random, bucket: str = "") -> Key:
        return self.buckets[bucket or self.choose_bucket(choice)][choice.choice(NAMES)]

    def choose_source(self, choice: random.Random) -> Key:
        keys = self.buckets[self.choose_bucket(choice)].values()
        return choice.choice([key for key in keys if key.key in NAMES or key.writes[-1].value is not None])

    def write(self, key: Key, size: int) -> None:
        with self.storing(), key.writing(size):
            self.s3.call("PUT", key.name, content(size), {"x-amz-meta-size": str(size)})

    def read(self, key: Key) -> None:
        response = self.s3.call("GET", key.name, refusals=[404])
        key.check_read(response.began, response.body if response.status == 200 else None)
        size, tag = len(response.body), response.headers.get("etag", "-")
        if int(response.headers.get("x-amz-meta-size", size)) != size or "-" not in tag and tag != etag(size):
            raise Violation("bytes: an object has the metadata of another", f"{key.name} with size {size}: {response.headers.items()}")

    def check_listing(self, bucket: str, prefix: str, began: float, sizes: dict[str, int]) -> None:
        keys = {name: key for name, key in self.buckets[bucket].items() if name.startswith(prefix)}
        if unknown := {name for name in sizes.keys() - keys.keys() if not name.startswith(".Trash/")}:
            raise Violation("bytes: a listing has a key that was never written", f"/{bucket}/{prefix}: {sorted(unknown)}")
        for name, key in keys.items():
            key.check(began, sizes.get(name))

    def in_parallel(self, work: Callable[[int], object], numbers: Iterable[int]) -> None:
        for thread in [self.run.spawn(f"{self.NAME} {number}", lambda number=number: work(number)) for number in numbers]:
            thread.join()

    @action(weight=4, covers=["CreateKey", "AllocateBlock", "CommitKey", "GetS3VolumeContext"])
    def put(self, choice: random.Random) -> None:
        # This is the last chance to notice that the old object is lost.
        self.read(key := self.choose_target(choice))
        self.write(key, self.sizes.draw(choice))

    @action(weight=2, covers=["GetKeyInfo"])
    def get(self, choice: random.Random) -> None:
        self.read(self.choose_source(choice))

    @action(weight=2)
    def get_range(self, choice: random.Random) -> None:
        key = self.choose_source(choice)
        start = max(0, (choice.randrange(key.writes[-1].value or 1) & -choice.choice([1, 16_384, MB])) - choice.choice([0, 1]))
        end = start + choice.choice([1, 2, 20_000, 2 * MB])
        response = self.s3.call("GET", key.name, headers={"range": f"bytes={start}-{end - 1}"}, refusals=[404, 416])
        if response.status == 404:
            key.check(response.began, None)
        elif response.status != 416:
            key.check(response.began, size := int(response.headers["content-range"].split("/")[1]))
            check_content(key.name, size, response.body, start, end)
        elif all(size is None or size > start for size in key.possible(response.began)):
            raise Violation("bytes: a valid request is refused", f"the range from {start} of {key.name}")

    @action(weight=1.5)
    def put_slowly(self, choice: random.Random) -> None:
        key, size = self.choose_target(choice), self.sizes.near(choice.choice([30_000, 400_000, 6 * MB]))
        seconds = choice.choice([0.5, 5, 5, 40, 200])

        def upload() -> None:
            with self.storing(), key.writing(size):
                self.s3.put_slowly(key.name, content(size), seconds)

        self.run.spawn("slow upload", upload)

    @action()
    def get_slowly(self, choice: random.Random) -> None:
        key = max((self.choose_source(choice) for _ in range(4)), key=lambda it: it.writes[-1].value or 0)
        seconds, pieces = choice.choice([0.5, 5, 40, 120]), choice.choice([0, 2, PIECES, PIECES])
        self.run.spawn("slow download", lambda: self.download(key, seconds, pieces))

    def download(self, key: Key, seconds: float, pieces: int) -> None:
        """Downloads an object slowly. The download may break off once the object is deleted, but must never continue with another object."""
        began = time.monotonic()
        with self.s3.transfer("GET", key.name, b"", seconds) as connection, connection.getresponse() as response:
            if response.status not in (200, 404):
                raise Failed(f"{response.status} {response.read()[:400]!r}")
            key.check(began, size := response.length if response.status == 200 else None)
            if not size:
                return
            data = b""
            with contextlib.suppress(ConnectionResetError):
                for _ in range(pieces):
                    time.sleep(seconds / PIECES)
                    data += response.read(size // PIECES + 1)
            check_content(key.name, size, data, 0, len(data))
            if pieces == PIECES and len(data) < size and key.possible(began) == [size]:
                raise Failed(f"the download ends after {len(data)} of {size} bytes")

    @action(weight=2)
    def copy(self, choice: random.Random) -> None:
        source, target, began = self.choose_source(choice), self.choose_target(choice), time.monotonic()
        headers = {"x-amz-copy-source": source.name, "x-amz-metadata-directive": "REPLACE" if source is target else "COPY"}
        largest = max(size or 0 for size in source.possible(began))
        with self.storing():
            if not target.copy_from(source, lambda: self.s3.send("PUT", target.name, "", headers, [404], largest).status == 200):
                source.check(began, None)

    @action(weight=2, covers=["DeleteKey"])
    def delete(self, choice: random.Random) -> None:
        with (key := self.choose_target(choice)).writing(None):
            self.s3.call("DELETE", key.name)

    @action(weight=1.5)
    def put_batch(self, choice: random.Random) -> None:
        """Writes a batch of objects and often deletes it again, like a job with temporary output."""
        keys, size = self.buckets[bucket := self.choose_bucket(choice)], choice.choice([3000, 500_000, 2 * MB])
        self.in_parallel(lambda first: [self.write(keys[name], self.sizes.near(size)) for name in BATCH[first::3]], range(3))
        if choice.random() < 0.5:
            self.delete_keys(bucket, BATCH)

    @action(weight=1.5, covers=["DeleteKeys"])
    def delete_batch(self, choice: random.Random) -> None:
        self.delete_keys(self.choose_bucket(choice), choice.choice([BATCH, choice.sample(NAMES + BATCH, 8)]))

    def delete_keys(self, bucket: str, names: Iterable[str]) -> None:
        with self.changing(bucket, dict.fromkeys(names)):
            self.s3.delete_many(bucket, names)

    @contextlib.contextmanager
    def changing(self, bucket: str, sizes: dict[str, int | None]) -> Iterator[None]:
        with contextlib.ExitStack() as stack:
            for name, size in sizes.items():
                stack.enter_context(self.buckets[bucket][name].writing(size))
            yield

    @action(weight=2, covers=["ListKeysLight"])
    def list_objects(self, choice: random.Random) -> None:
        bucket, prefix, began = self.choose_bucket(choice), choice.choice(["", "", "d", "d/", "batch/1"]), time.monotonic()
        self.check_listing(bucket, prefix, began, self.s3.sizes(bucket, prefix, choice.choice([1, 3, 1000]), by_directory=choice.random() < 0.5))

    @action(weight=2, covers=[*(f"{verb}MultiPartUpload" for verb in ("Initiate", "Commit", "Complete", "Abort")), "ListMultiPartUploadParts"])
    def upload_parts(self, choice: random.Random) -> None:
        """Parts come in any order. One is replaced or left out, and the completion may be repeated."""
        key, size = self.choose_target(choice), self.sizes.near(choice.choice([1000, 100_000, PART_BYTES_MIN + 70_000]))
        data = content(size)
        parts = {number: data[start : start + PART_BYTES_MIN] for number, start in enumerate(range(0, size, PART_BYTES_MIN), 1)}
        self.uploads[key.bucket] += 1
        with self.run.within_one_history():
            upload, tags = self.s3.begin_upload(key.name), {}
            for number, part in [(choice.randint(1, 3), content(80_000)), *choice.sample(list(parts.items()), len(parts))]:
                with self.storing():
                    tags[number] = self.s3.call("PUT", f"{upload}&partNumber={number}", part).headers["etag"]
                time.sleep(choice.choice([0, 0, 0, 3]))
            listed = {int(text(it, "PartNumber")): text(it, "ETag") for it in parse(self.s3.call("GET", upload).body).iter("Part")}
            if listed != tags:
                raise Violation("bytes: an upload has other parts", f"{upload}: {listed} instead of {tags}")
            if choice.random() < 0.25:
                self.s3.call("DELETE", upload)
            else:
                completion = xml(CompleteMultipartUpload="".join(xml(Part=xml(PartNumber=it, ETag=tags[it])) for it in parts))
                began = time.monotonic()
                with key.writing(size):
                    self.s3.send("POST", upload, completion)
                if choice.random() < 0.5 and self.s3.send("POST", upload, completion, refusals=[404]).status == 404 and len(key.possible(began)) < 3:
                    raise Violation("bytes: a valid request is refused", f"the repeated completion of {upload}")
        self.uploads[key.bucket] -= 1
        self.read(key)

    @action(weight=0.3, covers=["ListMultipartUploads"])
    def list_uploads(self, choice: random.Random) -> None:
        self.uploads[bucket := self.choose_bucket(choice)] += 1
        with self.run.within_one_history():
            if (upload := self.s3.begin_upload(self.choose_target(choice, bucket).name)) not in self.s3.uploads(bucket):
                raise Violation("bytes: an acknowledged write is lost or undone", f"{upload} is not listed")

    @action(weight=1.5, covers=["sh key put"])
    def shell_put(self, choice: random.Random) -> None:
        key, size = self.choose_target(choice), self.sizes.draw(choice)
        with self.storing(), local_file(content(size)) as file, key.writing(size):
            shell(self.run, "sh", "key", "put", f"/s3v{key.name}", file)

    @action(weight=1.5, covers=["sh key cat", "sh key get", "sh key info", "sh key checksum"])
    def shell_read(self, choice: random.Random) -> None:
        key, verb = self.choose_source(choice), choice.choice(["cat", "get", "info", "checksum"])
        with local_file() as file:
            answer = shell(self.run, "sh", "key", verb, f"/s3v{key.name}", *([file, "--force"] if verb == "get" else []), refusals=[NOT_FOUND])
            if answer.refusal or verb in ("cat", "get"):
                return key.check_read(answer.began, None if answer.refusal else answer.output + file.read_bytes())
        described = json.loads(answer.output)
        key.check(answer.began, size := described["dataSize"])
        if verb == "checksum" and size and int(described["checksum"], 16) != zlib.crc32(content(size)):
            raise Violation("bytes: a wrong checksum", described)

    @action(weight=0.5, covers=["sh key list"])
    def shell_list(self, choice: random.Random) -> None:
        answer = shell(self.run, "sh", "key", "list", "--all", f"/s3v/{(bucket := self.choose_bucket(choice))}")
        self.check_listing(bucket, "", answer.began, {it["name"]: it["dataSize"] for it in json.loads(answer.output) if not it["name"].endswith("/")})

    @action(covers=["sh key delete"])
    def shell_delete(self, choice: random.Random) -> None:
        with (key := self.choose_target(choice)).writing(None) as write:
            if (answer := shell(self.run, "sh", "key", "delete", f"/s3v{key.name}", refusals=[NOT_FOUND])).refusal:
                write.reject()
                key.check(answer.began, None)

    @action(weight=0.7, covers=["sh key cp"])
    def shell_copy(self, choice: random.Random) -> None:
        source, began = self.choose_source(choice), time.monotonic()
        if (target := self.choose_target(choice, source.bucket)) is source:
            raise Inapplicable
        words = ["sh", "key", "cp", f"/s3v/{source.bucket}", source.key, target.key]
        with self.storing():
            if not target.copy_from(source, lambda: not shell(self.run, *words, refusals=[NOT_FOUND]).refusal):
                source.check(began, None)

    @action(weight=1.5, covers=["sh key rename", "RenameKey"])
    def shell_rename(self, choice: random.Random) -> None:
        source = self.choose_target(choice)
        # A rename creates no parent directory.
        target = self.buckets[source.bucket][choice.choice([name for name in NAMES if "/" not in name and name != source.key])]
        if choice.random() < 0.7:
            self.delete_keys(target.bucket, [target.key])
        words, answers = ["sh", "key", "rename", f"/s3v/{source.bucket}", source.key, target.key], []

        def rename() -> bool:
            with source.writing(None) as removal:
                answers.append(shell(self.run, *words, refusals=[NOT_FOUND, "KEY_ALREADY_EXISTS"]))
                if answers[0].refusal:
                    removal.reject()
            return not answers[0].refusal

        if target.copy_from(source, rename):
            self.read(target)
        elif answers[0].refusal == NOT_FOUND:
            source.check(answers[0].began, None)
        else:
            target.check_other_than(answers[0].began, None)

    def roll_back(self, since: float) -> None:
        for keys in self.buckets.values():
            for key in keys.values():
                key.roll_back(since)

    def verify(self) -> None:
        for bucket, keys in self.buckets.items():
            self.check_listing(bucket, "", time.monotonic(), sizes := self.s3.sizes(bucket))
            for name in sorted(sizes.keys() & keys.keys()):
                self.read(keys[name])
            if len(uploads := self.s3.uploads(bucket)) > self.uploads[bucket] and not self.run.roll_backs:
                raise Violation("bytes: a request takes effect twice", f"at most {self.uploads[bucket]} of these uploads may be left: {uploads}")
            self.write(keys[NAMES[0]], self.sizes.near(100_000))
            self.read_replicas(bucket)
        if not self.run.latency.since(-math.inf):
            left = [it for bucket in self.buckets for it in open_keys(self.site, f"/s3v/{bucket}")]
            if len(left) > self.uploads.total():
                raise Violation("space: an aborted write stays open", left)

    def read_replicas(self, bucket: str) -> None:
        """Reads each replica separately.

        It retries, because a replica may still be catching up. With `damage` it does nothing, because a flipped bit may stay until the weekly
        scan."""
        end = time.monotonic() + REPAIR_SECONDS_MAX
        while "damage" not in self.run.features:
            if (report := self.site.admin.attempt("debug", "replicas", "verify", "--checksums", f"/s3v/{bucket}")).returncode == 0:
                return
            if time.monotonic() > end:
                raise Violation("end: a replica cannot be read", report.stdout + report.stderr)
            time.sleep(POLL_SECONDS)

    def delete_all(self) -> None:
        for bucket in self.buckets:
            self.s3.empty(bucket)


def all_objects(run: Run) -> list[Objects]:
    """The features of the run that have buckets of objects: `Objects` and its subclasses."""
    return [feature for feature in run.features.values() if isinstance(feature, Objects)]
