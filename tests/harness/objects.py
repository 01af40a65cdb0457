"""Writes objects through our client, S3 and the Java client, records which were acknowledged, and reads those back."""

import hashlib
import http.client
import itertools
import random
import shutil
import subprocess
import time
import xml.etree.ElementTree as ElementTree

from tests.harness import clients, sigv4
from tests.harness.configuration import read_site, write_site
from tests.harness.machines import BUCKET, Machines
from tests.harness.ports import free_ports, listens

S3_BUCKET = "/bucket2"
PART_BYTES = 5 << 20
# Servers and the Java client need these for hsync.
HSYNC = dict.fromkeys(("ozone.fs.hsync.enabled", "ozone.hbase.enhancements.allowed", "ozone.client.hbase.enhancements.allowed"), "true")


def digest(data: bytes) -> str:
    return hashlib.sha256(data).hexdigest()


class Objects:
    """Each `put…` raises `RuntimeError` unless it was acknowledged."""

    def __init__(self, machines: Machines) -> None:
        self.machines = machines
        self.work = machines.root / "work"
        self.work.mkdir()
        self.numbers = itertools.count()
        # Digests of what was acknowledged: in the file system's bucket, and in that of S3.
        self.files: dict[str, str] = {}
        self.s3_objects: dict[str, str] = {}
        self.s3_address = ""
        self.s3_credentials = ["tester", "secret"]

    def __len__(self) -> int:
        return len(self.files) + len(self.s3_objects)

    def new(self, prefix: str, size: int) -> tuple[str, bytes]:
        name = f"{prefix}-{next(self.numbers)}-{size}"
        return name, random.Random(f"{self.machines.options.seed} {name}").randbytes(size)

    def put(self, sizes: list[int]) -> None:
        """With one `ozone fs -put`, as small keys take their shortest path only after a client's first."""
        directory = self.work / f"ours-{next(self.numbers)}"
        directory.mkdir()
        written = {}
        for size in sizes:
            name, data = self.new("key", size)
            (directory / name).write_bytes(data)
            written[f"{directory.name}/{name}"] = digest(data)
        self.machines.admin.run("fs", "-put", directory, f"{BUCKET}/{directory.name}")
        self.files |= written
        shutil.rmtree(directory)

    def put_java(self, java: clients.JavaClient, size: int) -> None:
        name, data = self.new("java", size)
        (self.work / name).write_bytes(data)
        answer = java(["sh", "key", "put", f"{BUCKET}/{name}", str(self.work / name)])
        if answer.code:
            raise RuntimeError(f"the Java client failed to put {name}: {answer.err[-300:]}")
        self.files[name] = digest(data)
        (self.work / name).unlink()

    def start_gateway(self) -> None:
        is_first = not self.s3_address
        if is_first:
            host = self.machines.host("s3g")
            self.s3_address = f"{host}:{free_ports(1)}"
            own = {"ozone.s3g.http-address": self.s3_address, "ozone.s3g.http-bind-host": host, "ozone.s3g.webadmin.http.enabled": "false"}
            write_site(self.machines.root / "conf" / "s3g", read_site(self.machines.conf) | own)
        gateway = self.machines.spawn("s3g", *self.machines.config("s3g"), "s3g")
        self.machines.wait_for("the S3 gateway", lambda: listens(self.s3_address), gateway)
        if is_first:
            self.s3("PUT", "")

    def s3(self, method: str, path: str, body: bytes = b"", headers: dict[str, str] | None = None) -> bytes:
        try:
            status, answer = sigv4.request(
                self.s3_address, method, S3_BUCKET + path, *self.s3_credentials, body, seconds=self.machines.options.patience, headers=headers
            )
        except (OSError, http.client.HTTPException) as error:
            raise RuntimeError(f"S3 {method} {path} failed: {error!r}") from None
        if status != 200 or method == "POST" and b"<Error>" in answer:
            raise RuntimeError(f"S3 {method} {path} failed with {status}: {answer[:300]!r}")
        return answer

    def put_s3(self, size: int) -> None:
        name, data = self.new("s3", size)
        self.s3("PUT", f"/{name}", data)
        self.s3_objects[name] = digest(data)

    def put_s3_multipart(self) -> None:
        name, data = self.new("multipart", PART_BYTES + 1000)
        upload = ElementTree.fromstring(self.s3("POST", f"/{name}?uploads")).findtext("{*}UploadId")
        listed = ""
        for number, part in enumerate((data[:PART_BYTES], data[PART_BYTES:]), 1):
            self.s3("PUT", f"/{name}?partNumber={number}&uploadId={upload}", part)
            listed += f"<Part><PartNumber>{number}</PartNumber><ETag>{hashlib.md5(part).hexdigest()}</ETag></Part>"
        self.s3("POST", f"/{name}?uploadId={upload}", f"<CompleteMultipartUpload>{listed}</CompleteMultipartUpload>".encode())
        self.s3_objects[name] = digest(data)

    def read_files(self, names: set[str]) -> dict[str, str]:
        """Digests of those that can be read."""
        back = self.work / "back"
        back.mkdir()
        sources = sorted({f"{BUCKET}/{name.split('/')[0]}" for name in names})
        if sources:
            self.machines.admin.attempt("fs", "-get", *sources, back, seconds=self.machines.options.patience)
        found = {name: digest((back / name).read_bytes()) for name in names if (back / name).exists()}
        shutil.rmtree(back)
        return found

    def read_s3(self, names: set[str], end: float) -> dict[str, str]:
        found = {}
        for name in itertools.takewhile(lambda _: time.monotonic() < end, sorted(names)):
            try:
                found[name] = digest(self.s3("GET", f"/{name}"))
            except RuntimeError:
                continue
        return found

    def verify(self) -> str:
        """Every acknowledged object reads back; one that cannot be read yet is retried, one with wrong bytes is not."""
        expected, end = self.files | self.s3_objects, time.monotonic() + self.machines.options.patience
        left = set(expected)
        while left and time.monotonic() < end:
            self.machines.check_alive()
            found = self.read_s3(left & self.s3_objects.keys(), end) | self.read_files(left & self.files.keys())
            if wrong := sorted(name for name in found if found[name] != expected[name]):
                raise AssertionError(f"{len(wrong)} of {len(expected)} acknowledged objects have wrong bytes: {' '.join(wrong[:5])}")
            left -= found.keys()
            time.sleep(1 if left else 0)
        if left:
            raise AssertionError(f"{len(left)} of {len(expected)} acknowledged objects cannot be read: {' '.join(sorted(left)[:5])}")
        return f"all {len(expected)} acknowledged objects read back"


class HsyncedFile:
    """A file that the Java client appends to and hsyncs, and never closes (`Hsync.java`)."""

    PATH = f"{BUCKET}/hsynced"

    def __init__(self, machines: Machines) -> None:
        self.machines = machines
        self.synced_bytes = 0
        command = [str(clients.JAVA), "--config", str(machines.conf), str(clients.JAVA_SOURCES / "Hsync.java"), f"ofs://{machines.om}{self.PATH}"]
        with (machines.root / "hsync.log").open("ab") as log:
            self.child = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, text=True, bufsize=1)

    def append(self, size: int) -> None:
        try:
            print(size, file=self.child.stdin)
        except OSError as error:
            raise RuntimeError(f"the Java client ended: {error}") from None
        for line in self.child.stdout:
            if line.startswith("synced "):
                self.synced_bytes = int(line.split()[1])
                return
        raise RuntimeError("hsync failed, see hsync.log")

    def kill(self) -> None:
        self.child.kill()
        self.child.wait()

    def verify(self) -> str:
        target = self.machines.root / "work" / "hsynced"

        def read() -> bytes:
            target.unlink(missing_ok=True)
            self.machines.admin.run("fs", "-get", self.PATH, target)
            return target.read_bytes()

        data = self.machines.until("the hsynced file can be read", read)
        if len(data) < self.synced_bytes or data != (bytes(range(251)) * (len(data) // 251 + 1))[: len(data)]:
            raise AssertionError(f"{self.synced_bytes} bytes were hsynced; {len(data)} read back, or wrong ones")
        return f"{self.synced_bytes} hsynced bytes, too"
