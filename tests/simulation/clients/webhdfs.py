"""WebHDFS requests to `ozone httpfs`, without retries."""

import contextlib
import http.client
import json
import urllib.parse
from typing import Any

from tests.simulation.clients.file_system import Listing, java_error, logged_request, require
from tests.simulation.outcomes import Failed
from tests.simulation.run import Run
from tests.simulation.site import PORTS

# This is the default timeout of Hadoop's client.
TIMEOUT_SECONDS = 60


class WebHdfs:
    def __init__(self, run: Run, user: str = "root", token: str | None = None) -> None:
        """If `token` is given, the client authenticates with that delegation token instead of the user name."""
        self.run = run
        self.identity = {"delegation": token} if token else {"user.name": user}

    def call(self, method: str, path: str, operation: str, body: bytes = b"", **parameters: object) -> bytes:
        """Sends a request. A refusal raises `Refused`, whose kind names the Java exception, such as `AccessControl` or `FileNotFound`."""
        texts = {name: str(value).lower() if isinstance(value, bool) else value for name, value in parameters.items()}
        url = f"/webhdfs/v1{urllib.parse.quote(path)}?{urllib.parse.urlencode({'op': operation, **texts, **self.identity}, safe='/,')}"
        connection = http.client.HTTPConnection(self.run.site.gateway_host, PORTS["httpfs"], timeout=TIMEOUT_SECONDS)
        with logged_request(self.run, f"{method} {url}"):
            try:
                # A refusal can come before the end of a long body (RFC 9112, 9.5).
                with contextlib.suppress(BrokenPipeError, ConnectionResetError):
                    connection.request(method, url, body, {"Content-Type": "application/octet-stream"})
                response = connection.getresponse()
                content = response.read()
            except (OSError, http.client.HTTPException) as error:
                raise Failed(repr(error)) from None
            finally:
                connection.close()
            if response.status >= 500:
                raise Failed(f"{response.status} {content[:400]!r}")
            if response.status >= 400:
                remote = json.loads(content)["RemoteException"]
                raise java_error(remote["javaClassName"], remote["message"])
        return content

    def query(self, method: str, path: str, operation: str, **parameters: Any) -> Any:
        return json.loads(self.call(method, path, operation, **parameters))

    def read(self, path: str) -> bytes:
        return self.call("GET", path, "OPEN")

    def listing(self, path: str) -> Listing:
        entries = self.query("GET", path, "LISTSTATUS")["FileStatuses"]["FileStatus"]
        return {it["pathSuffix"]: it["length"] if it["type"] == "FILE" else None for it in entries}

    def put(self, path: str, content: bytes, overwrite: bool = True) -> None:
        self.call("PUT", path, "CREATE", content, overwrite=overwrite, data=True)

    def append(self, path: str, content: bytes) -> None:
        self.call("POST", path, "APPEND", content, data=True)

    def truncate(self, path: str, length: int) -> None:
        self.call("POST", path, "TRUNCATE", newlength=length)

    def concat(self, path: str, source: str) -> None:
        self.call("POST", path, "CONCAT", sources=source)

    def mkdirs(self, path: str) -> None:
        self.call("PUT", path, "MKDIRS")

    def rename(self, path: str, to: str) -> None:
        require(self.query("PUT", path, "RENAME", destination=to)["boolean"])

    def replace(self, path: str, to: str) -> None:
        self.call("PUT", path, "RENAME", destination=to, renameoptions="OVERWRITE")

    def delete(self, path: str, recursive: bool = False) -> None:
        require(self.query("DELETE", path, "DELETE", recursive=recursive)["boolean"])

    def create_snapshot(self, bucket: str, name: str) -> None:
        self.call("PUT", bucket, "CREATESNAPSHOT", snapshotname=name)

    def delete_snapshot(self, bucket: str, name: str) -> None:
        self.call("DELETE", bucket, "DELETESNAPSHOT", snapshotname=name)
