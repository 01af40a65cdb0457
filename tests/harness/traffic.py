"""Clients that write, overwrite, delete and read until they are stopped, and never retry a request themselves."""

import contextlib
import hashlib
import http.client
import random
import subprocess
import threading
import time
import xml.etree.ElementTree as ElementTree
from collections.abc import Callable, Iterator
from typing import Protocol

from tests.harness import clients, sigv4
from tests.harness.machines import BUCKET, Machines
from tests.harness.objects import PART_BYTES, digest
from tests.lockstep.control import is_virtual

SIZES = (0, 1, 10_000, 10_000, 10_000, 300_000)
# One object in so many has two parts.
LARGE_ONE_IN = 40
# Few enough that many writes are overwrites, enough that objects of every step survive.
NAMES = 300
# A request takes next to no virtual time, so the pause alone limits what a load costs there.
PAUSE_SECONDS = 2 if is_virtual() else 0.1
# The longest that an S3 client waits for a response; the default of the AWS SDKs for Python.
S3_TIMEOUT_SECONDS = 60


class Client(Protocol):
    """A method raises `RuntimeError` if a request fails."""

    def put(self, name: str, data: bytes) -> None: ...
    def get(self, name: str) -> bytes: ...
    def delete(self, name: str) -> None: ...


class LoadBalancer:
    """Sends requests to the gateways in turn."""

    def __init__(self, addresses: dict[str, str]) -> None:
        self.addresses = addresses
        self.rotation = list(addresses)
        self.in_flight = dict.fromkeys(addresses, 0)
        self.changed = threading.Condition()

    @contextlib.contextmanager
    def pick(self) -> Iterator[str]:
        with self.changed:
            name = self.rotation.pop(0)
            self.rotation.append(name)
            self.in_flight[name] += 1
        try:
            yield name
        finally:
            with self.changed:
                self.in_flight[name] -= 1
                self.changed.notify_all()

    @contextlib.contextmanager
    def drained(self, name: str) -> Iterator[None]:
        with self.changed:
            self.rotation.remove(name)
            self.changed.wait_for(lambda: not self.in_flight[name])
        yield
        with self.changed:
            self.rotation.append(name)


class S3Client:
    def __init__(self, balancer: LoadBalancer, bucket: str, is_versioned: bool) -> None:
        self.balancer, self.bucket = balancer, bucket
        self.request("PUT", "")
        if is_versioned:
            self.request("PUT", "?versioning", b"<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>")

    def request(self, method: str, path: str, body: bytes = b"", user: str = "tester") -> bytes:
        with self.balancer.pick() as gateway:
            try:
                address = self.balancer.addresses[gateway]
                status, response = sigv4.request(address, method, f"/{self.bucket}{path}", user, "secret", body, seconds=S3_TIMEOUT_SECONDS)
            except (OSError, http.client.HTTPException) as error:
                raise RuntimeError(f"{method} {path} at {gateway}: {error!r}") from None
        if status not in (200, 204) or method == "POST" and b"<Error>" in response:
            raise RuntimeError(f"{method} {path} at {gateway}: {status} {response[:400]!r}")
        return response

    def put(self, name: str, data: bytes) -> None:
        if len(data) <= PART_BYTES:
            # Releases differ in who owns a key that another user has overwritten.
            self.request("PUT", f"/{name}", data, user=("tester", "other")[len(data) % 2])
            return
        upload = ElementTree.fromstring(self.request("POST", f"/{name}?uploads")).findtext("{*}UploadId")
        listed = ""
        for number, part in enumerate((data[:PART_BYTES], data[PART_BYTES:]), 1):
            self.request("PUT", f"/{name}?partNumber={number}&uploadId={upload}", part)
            listed += f"<Part><PartNumber>{number}</PartNumber><ETag>{hashlib.md5(part).hexdigest()}</ETag></Part>"
        self.request("POST", f"/{name}?uploadId={upload}", f"<CompleteMultipartUpload>{listed}</CompleteMultipartUpload>".encode())

    def get(self, name: str) -> bytes:
        return self.request("GET", f"/{name}")

    def delete(self, name: str) -> None:
        self.request("DELETE", f"/{name}")


class JavaClient:
    """The published client with its default retry policy, in one JVM that keeps its connections and caches (`Copy.java`)."""

    def __init__(self, machines: Machines) -> None:
        self.local = machines.root / "java.data"
        command = [clients.JAVA, "--config", machines.conf, clients.JAVA_SOURCES / "Copy.java", f"ofs://{machines.om}/", self.local]
        with (machines.root / "java.log").open("ab") as log:
            self.child = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, text=True, bufsize=1)

    def request(self, operation: str, name: str) -> None:
        try:
            print(operation, f"{BUCKET}/{name}", file=self.child.stdin)
        except OSError as error:
            raise RuntimeError(f"the JVM ended, see java.log: {error}") from None
        result = next((line.removeprefix("result ").strip() for line in self.child.stdout if line.startswith("result ")), "the JVM ended")
        if result != "ok":
            raise RuntimeError(f"{operation} {name}: {result[:400]}")

    def put(self, name: str, data: bytes) -> None:
        self.local.write_bytes(data)
        self.request("put", name)

    def get(self, name: str) -> bytes:
        self.request("get", name)
        return self.local.read_bytes()

    def delete(self, name: str) -> None:
        self.request("delete", name)

    def kill(self) -> None:
        self.child.kill()
        self.child.wait()


class Worker(threading.Thread):
    """The only user of its objects. `step` names what the cluster is going through."""

    def __init__(self, name: str, client: Client, seed: int, step: Callable[[], str]) -> None:
        super().__init__(name=name, daemon=True)
        self.client, self.step = client, step
        self.random = random.Random(f"{seed} {name}")
        # Digests of the acknowledged objects.
        self.objects: dict[str, str] = {}
        self.failures: list[str] = []
        self.rounds = 0
        self.operations = 0
        self.slowest = (0.0, "")
        self.busy = threading.Lock()
        self.stopped = threading.Event()

    def run(self) -> None:
        while self.pause():
            with self.busy:
                name = f"d{self.random.randrange(3)}/key{self.random.randrange(NAMES // 3)}"
                if name in self.objects:
                    # The last chance to notice that it was lost.
                    self.attempt(self.read, name)
                self.attempt(self.delete if name in self.objects and self.random.random() < 0.3 else self.write, name)
                if self.objects:
                    self.attempt(self.read, self.random.choice(list(self.objects)))
                self.rounds += 1

    def pause(self) -> bool:
        """Returns whether to go on. The length varies, so that the workers do not all rest at once."""
        return not self.stopped.wait(self.random.uniform(0, 2 * PAUSE_SECONDS))

    def attempt(self, operation: Callable[[str], None], name: str) -> None:
        began, step = time.monotonic(), self.step()
        try:
            operation(name)
        except RuntimeError as error:
            self.failures.append(f"{self.name}, {step}: {error}")
            print(f"  failed at {time.strftime('%T')}: {self.failures[-1]}", flush=True)
        self.operations += 1
        self.slowest = max(self.slowest, (time.monotonic() - began, step))

    def size(self) -> int:
        return self.random.choice(SIZES) if self.random.randrange(LARGE_ONE_IN) else PART_BYTES + 1000

    def write(self, name: str) -> None:
        data = self.random.randbytes(self.size())
        # After a failed write, either content is valid.
        self.objects.pop(name, None)
        self.client.put(name, data)
        self.objects[name] = digest(data)

    def delete(self, name: str) -> None:
        del self.objects[name]
        self.client.delete(name)

    def read(self, name: str) -> None:
        if digest(self.client.get(name)) != self.objects[name]:
            raise RuntimeError(f"{name} has wrong bytes")

    def read_all(self) -> None:
        with self.busy:
            for name in self.objects:
                self.attempt(self.read, name)

    def rewrite_all(self) -> None:
        with self.busy:
            for name in list(self.objects):
                self.attempt(self.write, name)

    def summary(self) -> str:
        seconds, step = self.slowest
        return (
            f"{self.name}: {self.operations} operations, {len(self.failures)} failed, {len(self.objects)} objects; slowest {seconds:.1f} s ({step})"
        )
