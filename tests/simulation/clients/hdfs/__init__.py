"""An `hdfs://` client that behaves like Hadoop's, which cannot be used here because a seed would not replay it.

It also loses some replies and connections on purpose."""

import contextlib
import random
import time
from collections.abc import Callable

from tests.simulation.clients.file_system import Listing, Refused, logged_request, require
from tests.simulation.clients.hdfs.rpc import NameService
from tests.simulation.clients.hdfs.streams import HdfsReader, HdfsWriter
from tests.simulation.clients.hdfs.wire import Fields, Message
from tests.simulation.oracle.latency import Limit
from tests.simulation.outcomes import Failed
from tests.simulation.run import Run

CREATE, OVERWRITE = 1, 2
DIRECTORY = 1
RENEWAL_SECONDS = 30


class Hdfs:
    def __init__(self, run: Run, hosts: Callable[[], list[str]], seconds: Limit, user: str = "root") -> None:
        self.run, self.seconds, self.name = run, seconds, f"DFSClient_{user}"
        self.names = NameService(hosts, user, random.Random(f"{run.plan.schedule} {self.name}"), run.log)
        run.spawn("lease renewer", self.renew_leases)

    def renew_leases(self) -> None:
        while not self.run.steps_have_ended.wait(RENEWAL_SECONDS):
            with contextlib.suppress(Failed):
                self.call("renewLease", {1: self.name})

    def call(self, method: str, request: Fields) -> Message:
        with logged_request(self.run, " ".join(map(str, ["hdfs", method, *request.values()])), self.seconds):
            return self.names.call(method, request)

    def open(self, path: str) -> HdfsReader:
        with logged_request(self.run, f"hdfs open {path}", self.seconds):
            return HdfsReader(self.names, self.name, path)

    def create(self, path: str, overwrite: bool = True) -> HdfsWriter:
        reply = self.call("create", {1: path, 2: {1: 0o644}, 3: self.name, 4: CREATE | OVERWRITE * overwrite, 5: True})
        return HdfsWriter(self.names, self.name, path, reply.child(1))

    def reopen(self, path: str) -> HdfsWriter:
        return HdfsWriter(self.names, self.name, path, self.call("append", {1: path, 2: self.name}).child(2))

    def read(self, path: str) -> bytes:
        file = self.open(path)
        with logged_request(self.run, f"hdfs read {path}", self.seconds):
            return file.read(0, file.length)

    def listing(self, path: str) -> Listing:
        if not (reply := self.call("getListing", {1: path, 2: b"", 3: False})):
            raise Refused("FileNotFound")
        return {it.text(2): None if it.number(1) == DIRECTORY else it.number(3) for it in reply.child(1).children(1)}

    def put(self, path: str, content: bytes, overwrite: bool = True) -> None:
        file = self.create(path, overwrite)
        self.close(file, path, content)

    def append(self, path: str, content: bytes) -> None:
        file = self.reopen(path)
        self.close(file, path, content)

    def close(self, file: HdfsWriter, path: str, content: bytes) -> None:
        """Writes the content, calls hsync and closes the file.

        An outage can end the lease, because the last gateway to stop closes the file with any part of the content. That counts as `Failed`."""
        began = time.monotonic()
        with logged_request(self.run, f"hdfs close {path}", self.run.latency.after_another_write(self.seconds)):
            try:
                file.close(content)
            except Refused as refusal:
                if refusal.kind == "LeaseExpired" and self.run.latency.is_outage(began):
                    raise Failed(str(refusal)) from None
                raise

    def truncate(self, path: str, length: int) -> None:
        self.call("truncate", {1: path, 2: length, 3: self.name})

    def concat(self, path: str, source: str) -> None:
        self.call("concat", {1: path, 2: source})

    def mkdirs(self, path: str) -> None:
        self.call("mkdirs", {1: path, 2: {1: 0o755}, 3: True})

    def rename(self, path: str, to: str) -> None:
        require(self.call("rename", {1: path, 2: to}).number(1))

    def replace(self, path: str, to: str) -> None:
        self.call("rename2", {1: path, 2: to, 3: True})

    def delete(self, path: str, recursive: bool = False) -> None:
        require(self.call("delete", {1: path, 2: recursive}).number(1))

    def recover_lease(self, path: str) -> None:
        self.call("recoverLease", {1: path, 2: self.name})

    def create_snapshot(self, bucket: str, name: str) -> None:
        self.call("createSnapshot", {1: bucket, 2: name})

    def delete_snapshot(self, bucket: str, name: str) -> None:
        self.call("deleteSnapshot", {1: bucket, 2: name})
