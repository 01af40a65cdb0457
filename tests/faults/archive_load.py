"""What clients have stored when a cluster loses all its OMs and SCMs, and what must be back afterwards."""

import contextlib
import http.client
import math
import random
import re
import shutil
import subprocess
import threading
import time
from collections.abc import Iterator

from tests.harness import nbd, sigv4
from tests.harness.archives import LOSS_SECONDS
from tests.harness.objects import S3_BUCKET, digest
from tests.harness.operated import Operated
from tests.harness.ports import HOST, free_ports, listens
from tests.harness.tls import nbd_certificates

NAMES = 30
PAUSE_SECONDS = 0.2
FILES = "/vol1/files"
DISK = "/vol1/vms/disk"


class Writer(threading.Thread):
    """Writes, overwrites and deletes its objects through S3 until it is stopped."""

    def __init__(self, cluster: Operated, name: str) -> None:
        super().__init__(name=name, daemon=True)
        self.objects, self.random = cluster.objects, random.Random(f"{cluster.options.seed} {name}")
        # The writes of each object: the digest, or `None` for a deletion, and the time of the acknowledgement.
        self.history: dict[str, list[tuple[str | None, float]]] = {}
        self.stopped = threading.Event()

    def request(self, method: str, name: str, body: bytes = b"") -> tuple[int, bytes]:
        try:
            return sigv4.request(self.objects.s3_address, method, f"{S3_BUCKET}/{name}", *self.objects.s3_credentials, body, seconds=60)
        except (OSError, http.client.HTTPException) as error:
            return 0, repr(error).encode()

    def run(self) -> None:
        while not self.stopped.wait(PAUSE_SECONDS):
            name = f"{self.name}-{self.random.randrange(NAMES)}"
            data = self.random.randbytes(self.random.choice((100, 10_000, 200_000))) if self.random.random() < 0.75 else None
            status, _ = self.request("PUT", name, data) if data else self.request("DELETE", name)
            acknowledged = time.monotonic() if status in (200, 204) else math.inf
            self.history.setdefault(name, [(None, -math.inf)]).append((digest(data) if data else None, acknowledged))

    def read(self, name: str) -> list[str | None]:
        status, body = self.request("GET", name)
        if status not in (200, 404):
            raise RuntimeError(f"GET {name}: {status} {body[:300]!r}")
        return [digest(body) if status == 200 else None]

    def verify(self, cluster: Operated, lost_at: float) -> float:
        """Returns the age of the oldest acknowledged write that is lost. Whatever it finds must also be there at the next call."""
        oldest = 0.0
        for name, writes in self.history.items():
            (found,) = cluster.until(f"{name} is readable", lambda name=name: self.read(name))
            places = [at for at, (written, _) in enumerate(writes) if written == found]
            assert places, f"{name} has bytes that were never written, or is gone"
            age = max([0.0, *(lost_at - acknowledged for _, acknowledged in writes[places[-1] + 1 :])])
            assert age < LOSS_SECONDS, f"{name} lacks a write that was acknowledged {age:.1f} s before the loss"
            oldest, writes[:] = max(oldest, age), [(found, -math.inf)]
        return oldest


class Features:
    """Uses each feature that has its own rows in the OM's database once."""

    def __init__(self, cluster: Operated, name: str) -> None:
        self.cluster, self.name, run = cluster, name, cluster.admin.run
        self.bucket, self.disk, self.sectors = f"{FILES}-{name}", f"{DISK}-{name}", random.Random(name).randbytes(2 * nbd.MB)
        self.files: dict[str, bytes] = {}
        run("sh", "bucket", "create", self.bucket)
        self.put("file", 50_000)
        run("sh", "snapshot", "create", self.bucket, "before")
        self.files[".snapshot/before/file"] = self.files["file"]
        self.put("file", 60_000)
        if len(cluster.datanodes) >= 5:
            self.put("coded", 3_500_000, "--type", "EC", "--replication", "rs-3-2-1024k")
        run("sh", "bucket", "permissions", "enable", self.bucket)
        run("fs", "-chmod", "641", f"{self.bucket}/file")
        self.user = re.findall(r"AWS_(?:SECRET_)?ACCESS_KEY(?:_ID)?='?([^'\s]+)", run("admin", "user", "add", f"user-{name}", "-e"))
        self.s3("PUT", "")
        self.s3("PUT", "?versioning", b"<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>")
        for body in (b"first", b"second"):
            self.s3("PUT", "/object", body)
        self.s3("DELETE", "/object")
        cluster.admin.attempt("sh", "bucket", "create", DISK.rsplit("/", 1)[0])
        run("disk", "create", self.disk, "--size", "64MB")
        (tls := cluster.root / f"tls-{name}").mkdir()
        self.server_tls, self.client_tls = nbd_certificates(tls, "ca", "server", "server"), nbd_certificates(tls, "ca", "admin", "client")
        with self.guest() as guest:
            assert not guest.write(nbd.MB, self.sectors), f"failed to write {self.disk}"

    def put(self, name: str, size: int, *options: str) -> None:
        source, self.files[name] = self.cluster.root / "source", self.cluster.objects.new(name, size)[1]
        source.write_bytes(self.files[name])
        self.cluster.until(f"{name} is written", lambda: [self.cluster.admin.run("sh", "key", "put", *options, f"{self.bucket}/{name}", source)])

    def s3(self, method: str, path: str, body: bytes = b"") -> bytes:
        objects = self.cluster.objects
        status, response = sigv4.request(objects.s3_address, method, f"/versions-{self.name}{path}", *objects.s3_credentials, body, seconds=60)
        assert status in (200, 204), f"{method} {path}: {status} {response[:300]!r}"
        return response

    @contextlib.contextmanager
    def nbd_server(self) -> Iterator[int]:
        """Runs an NBD server that lacks the journal of any earlier one, and yields its port."""
        cluster, port = self.cluster, free_ports(1)
        address = f"{HOST}:{port}"
        own = {"address": address, "http.enabled": "false", "journal.dir": cluster.root / "journal", "tls.dir": self.server_tls}
        if (keytab := cluster.root / "realm/admin.keytab").exists():
            own |= {"kerberos.keytab.file": keytab, "kerberos.principal": "admin@EXAMPLE.COM"}
        words = [word for key, value in own.items() for word in ("-D", f"ozonide.nbd.{key}={value}")]
        with (
            (cluster.root / "nbd.log").open("ab") as log,
            subprocess.Popen([cluster.binary, "--config", cluster.conf, "nbd", *words], stderr=log, stdout=log) as server,
        ):
            try:
                cluster.until("the NBD server listens", lambda: server.poll() is not None or listens(address))
                yield port
            finally:
                server.terminate()
        cluster.admin.attempt("admin", "status", "--forget-gateways")
        shutil.rmtree(cluster.root / "journal", ignore_errors=True)

    @contextlib.contextmanager
    def guest(self) -> Iterator[nbd.Client]:
        with self.nbd_server() as port, contextlib.closing(nbd.Client(port)) as client:
            client.start_tls(self.client_tls)
            kind, message = client.go(self.disk)
            assert kind == nbd.ACK, f"failed to open {self.disk}: {message!r}"
            yield client
            assert not client.request(nbd.FLUSH)[0], f"failed to flush {self.disk}"
            client.disconnect()

    def verify(self) -> None:
        cluster, target = self.cluster, self.cluster.root / "target"
        for name, data in self.files.items():
            cluster.until(
                f"{name} is readable", lambda name=name: [cluster.admin.run("sh", "key", "get", "--force", f"{self.bucket}/{name}", target)]
            )
            assert target.read_bytes() == data, f"{name} has wrong bytes"
        assert "rw-r----x" in cluster.admin.run("fs", "-ls", f"{self.bucket}/file"), "the mode is gone"
        listed = self.s3("GET", "?versions").decode()
        versions = [self.s3("GET", f"/object?versionId={id}") for id in re.findall(r"<Version>.*?<VersionId>(.*?)<", listed)]
        assert versions == [b"second", b"first"] and "<DeleteMarker>" in listed, f"the versions have changed: {listed}"
        status, response = sigv4.request(cluster.objects.s3_address, "GET", "/", *self.user, b"", seconds=60)
        assert status == 200 or b"<Code>AccessDenied" in response, f"the user's key is gone: {response!r}"
        with self.guest() as guest:
            error, sectors = guest.request(nbd.READ, nbd.MB, len(self.sectors))
        assert (error, digest(sectors)) == (0, digest(self.sectors)), f"{self.disk} has wrong bytes"
