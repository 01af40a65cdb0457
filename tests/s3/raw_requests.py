"""Requests that no SDK sends."""

import base64
import contextlib
import http.client
import re
import zlib
from typing import Any, NamedTuple

from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

from tests.s3.gateway import Bucket, S3Cluster

DELETE = "<Delete><Object><Key>{}</Key></Object></Delete>"


class Response(NamedTuple):
    status: int
    headers: http.client.HTTPMessage
    body: bytes

    def element(self, name: str) -> str:
        return "".join(re.findall(f"<{name}>(.*?)</{name}>", self.body.decode(errors="replace"), re.DOTALL))

    @property
    def outcome(self) -> tuple[int, str]:
        return self.status, self.element("Code")


def send(cluster: S3Cluster, method: str, url: str, body: bytes = b"", headers: Any = ()) -> Response:
    with contextlib.closing(http.client.HTTPConnection(cluster.address, timeout=50)) as connection:
        connection.request(method, url.removeprefix(cluster.endpoint), body, {name: value.encode() for name, value in dict(headers).items()})
        response = connection.getresponse()
        return Response(response.status, response.headers, response.read())


def signed(cluster: S3Cluster, method: str, path: str, body: bytes | str = b"", headers: Any = (), payload: str = "UNSIGNED-PAYLOAD") -> Response:
    """Signs as alice, with `payload` as the hash of the body."""
    request = AWSRequest(method, cluster.endpoint + path, headers=dict(headers))
    signer = S3SigV4Auth(Credentials("alice", cluster.secret("alice")), "s3", "us-east-1")
    signer.payload = lambda _: payload
    signer.add_auth(request)
    return send(cluster, method, path, body.encode() if isinstance(body, str) else body, request.headers.items())


def call(bucket: Bucket, method: str, rest: str, *more: Any, **named: Any) -> Response:
    return signed(bucket.cluster, method, f"/{bucket}{rest}", *more, **named)


def assert_untouched(bucket: Bucket) -> None:
    assert (bucket.keys(), call(bucket, "GET", "/k").body) == (["k"], b"hello")


def b64(data: bytes) -> str:
    return base64.b64encode(data).decode()


def crc32(data: bytes) -> str:
    return b64(zlib.crc32(data).to_bytes(4, "big"))
