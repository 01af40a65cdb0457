"""`ofs://` through one long-lived process of crates/testing/simulation-client, with the retries of `ozone-client`."""

import itertools
import json
import queue
import subprocess
import threading
from typing import Any

from tests.simulation.clients.file_system import REFUSAL, Listing, Refused, logged_request, require
from tests.simulation.oracle.latency import UNDISTURBED_SECONDS_MAX
from tests.simulation.outcomes import Failed, Violation
from tests.simulation.run import Run

# After an error of these kinds, the call may or may not have taken effect.
FAILURES = ("Other", "NotConnected")


class Ofs:
    seconds = UNDISTURBED_SECONDS_MAX

    def __init__(self, run: Run) -> None:
        self.run, self.numbers = run, itertools.count(1)
        self.replies: dict[int, queue.SimpleQueue[Any]] = {}
        with (run.site.root / "client.log").open("ab") as log:
            command, pipe = [run.programs["client"], run.site.conf], subprocess.PIPE
            self.process = subprocess.Popen(command, env=run.site.admin_environment(), stdin=pipe, stdout=pipe, stderr=log)
        threading.Thread(target=self.receive, name="ofs", daemon=True).start()

    def receive(self) -> None:
        assert self.process.stdout
        for reply in map(json.loads, self.process.stdout):
            self.replies.pop(reply["id"]).put(reply)
        self.run.report(Violation("end: the client has exited", "see client.log"))

    def send(self, call: str, **arguments: object) -> Any:
        number, replies = next(self.numbers), queue.SimpleQueue[Any]()
        self.replies[number] = replies
        assert self.process.stdin
        self.process.stdin.write(json.dumps({"id": number, "call": call, **arguments}).encode() + b"\n")
        self.process.stdin.flush()
        reply = replies.get()
        if not (error := reply.get("error")):
            return reply["value"]
        message = f"{error['status'] or ''} {error['message']}".strip()
        if error["kind"] in FAILURES and error["status"] != "KEY_RENAME_ERROR" and not REFUSAL.search(message):
            raise Failed(message)
        raise Refused(error["kind"], message)

    def call(self, call: str, **arguments: object) -> Any:
        with logged_request(self.run, " ".join(map(str, ["ofs", call, *arguments.values()]))):
            value = self.send(call, **arguments)
            require(value is not False or call == "recover_lease")
            return value

    def open(self, path: str) -> "OfsFile":
        return OfsFile(self, "open", path=path)

    def create(self, path: str, overwrite: bool = True) -> "OfsFile":
        return OfsFile(self, "create" if overwrite else "create_file", path=path, overwrite=overwrite, recursive=True)

    def reopen(self, path: str) -> "OfsFile":
        return OfsFile(self, "append", path=path)

    def read(self, path: str) -> bytes:
        file = self.open(path)
        try:
            with logged_request(self.run, f"ofs read {path}"):
                return file.read(0, file.length)
        finally:
            file.abandon()

    def listing(self, path: str) -> Listing:
        return {it["path"][len(path) + 1 :]: None if it["is_directory"] else it["length"] for it in self.call("list", path=path)}

    def put(self, path: str, content: bytes, overwrite: bool = True) -> None:
        file = self.create(path, overwrite)
        with logged_request(self.run, f"ofs close {path}"):
            file.close(content)

    def append(self, path: str, content: bytes) -> None:
        file = self.reopen(path)
        with logged_request(self.run, f"ofs close {path}"):
            file.close(content)

    def mkdirs(self, path: str) -> None:
        self.call("mkdirs", path=path)

    def rename(self, path: str, to: str) -> None:
        self.call("rename", path=path, to=to)

    def replace(self, path: str, to: str) -> None:
        self.call("move", path=path, to=to, overwrite=True)

    def delete(self, path: str, recursive: bool = False) -> None:
        self.call("delete", path=path, recursive=recursive)

    def recover_lease(self, path: str) -> None:
        self.call("recover_lease", path=path, force=True)

    def create_snapshot(self, bucket: str, name: str) -> None:
        _, volume, bucket = bucket.split("/")
        self.call("create_snapshot", volume=volume, bucket=bucket, snapshot=name)

    def delete_snapshot(self, bucket: str, name: str) -> None:
        _, volume, bucket = bucket.split("/")
        self.call("delete_snapshot", volume=volume, bucket=bucket, snapshot=name)


class OfsFile:
    """A `Reader` or a `Writer`, for one thread at a time."""

    def __init__(self, ofs: Ofs, call: str, **arguments: object) -> None:
        self.ofs, self.handle = ofs, next(ofs.numbers)
        self.buffer = ofs.run.site.root / f"buffer-{self.handle}"
        self.length: int = ofs.call(call, **arguments, handle=self.handle)

    def send(self, call: str, **arguments: object) -> None:
        self.ofs.send(call, handle=self.handle, buffer=str(self.buffer), **arguments)

    def read(self, offset: int, length: int) -> bytes:
        self.send("seek", offset=offset, length=length)
        self.send("read", length=length)
        return self.buffer.read_bytes()

    def write(self, data: bytes) -> None:
        if data:
            self.buffer.write_bytes(data)
            self.send("write")

    def hsync(self, data: bytes) -> None:
        self.write(data)
        self.send("hsync")

    def close(self, data: bytes) -> None:
        try:
            self.write(data)
            self.send("close")
        finally:
            self.abandon()

    def abandon(self) -> None:
        self.send("drop")
        self.buffer.unlink(missing_ok=True)
