"""S3 requests, without the retries with which an SDK would hide a failure."""

import http.client
import math
from collections.abc import Collection, Mapping
from typing import NamedTuple

from tests.harness import sigv4
from tests.simulation.oracle.latency import UNDISTURBED_SECONDS_MAX
from tests.simulation.outcomes import Failed, Violation
from tests.simulation.run import Run

# This is the default timeout of botocore.
TIMEOUT_SECONDS = 60


class Response(NamedTuple):
    status: int
    headers: http.client.HTTPMessage
    body: bytes
    # When the request began, which `History.check` needs.
    began: float


class S3:
    def __init__(self, run: Run, credentials: tuple[str, str] | None = None, address: str = "") -> None:
        """By default the client acts as the administrator, through the first gateway."""
        self.run, self.credentials, self.address = run, credentials, address or run.site.s3_address

    def sign(self, method: str, path: str, body: bytes, headers: Mapping[str, str]) -> Mapping[str, str]:
        return sigv4.signed_headers(self.address, method, path, *(self.credentials or self.run.site.s3_credentials), body, headers)

    def connection(self) -> http.client.HTTPConnection:
        return http.client.HTTPConnection(self.address, timeout=TIMEOUT_SECONDS)

    def blocks_of(self, size: int) -> int:
        """The number of blocks of an object, each of which is a separate write. It exceeds 1 only with the 1 MB blocks of `small-blocks`."""
        return max(math.ceil(size / (1 << 20)), 1) if "small-blocks" in self.run.features else 1

    def call(
        self,
        method: str,
        path: str,
        body: bytes = b"",
        headers: Mapping[str, str] | None = None,
        refusals: Collection[int] = (),
        seconds: float = UNDISTURBED_SECONDS_MAX,
        copied_bytes: int = 0,
    ) -> Response:
        """Sends a request. A status of 5xx raises `Failed`, and one of 4xx raises `Violation` unless it is among `refusals`."""
        what, signed = f"{method} {path}", self.sign(method, path, body, headers or {})
        connection = self.connection()
        with self.run.request(what, seconds, self.blocks_of(copied_bytes or len(body))) as began:
            try:
                connection.request(method, path, body, signed)
                response = connection.getresponse()
                content = response.read()
            except (OSError, http.client.HTTPException) as error:
                raise Failed(f"{what}: {error!r}") from None
            finally:
                connection.close()
            self.run.log(f"{what} with {len(body)} bytes: {response.status} with {len(content)}")
            if response.status >= 500:
                raise Failed(f"{what}: {response.status} {content[:400]!r}")
        if response.status >= 400 and response.status not in refusals:
            raise Violation("bytes: a valid request is refused", f"{what}: {response.status} {content[:400]!r}")
        return Response(response.status, response.headers, content, began)
