"""One S3 request with a signature of version 4, without any library of S3."""

import datetime
import hashlib
import hmac
import http.client
import ssl
import urllib.parse
from collections.abc import Mapping

REGION = "us-east-1"
SECONDS_MAX = 30


def signature(secret: str, now: str, scope: str, canonical_request: str) -> str:
    text = "\n".join(("AWS4-HMAC-SHA256", now, scope, hashlib.sha256(canonical_request.encode()).hexdigest()))
    key = f"AWS4{secret}".encode()
    for part in (*scope.split("/"), text):
        key = hmac.digest(key, part.encode(), "sha256")
    return key.hex()


def signed_headers(
    address: str, method: str, path: str, access_key: str, secret: str, body: bytes, headers: Mapping[str, str] | None
) -> dict[str, str]:
    now = datetime.datetime.now(datetime.UTC).strftime("%Y%m%dT%H%M%SZ")
    digest = (headers or {}).get("x-amz-content-sha256") or hashlib.sha256(body).hexdigest()
    headers = dict(sorted({"host": address, "x-amz-content-sha256": digest, "x-amz-date": now, **(headers or {})}.items()))
    names = ";".join(headers)
    lines = "".join(f"{name}:{value}\n" for name, value in headers.items())
    place, _, query = path.partition("?")
    query = "&".join(sorted(part if "=" in part else f"{part}=" for part in query.split("&"))) if query else ""
    canonical = "\n".join((method, urllib.parse.quote(place), query, lines, names, digest))
    scope = f"{now[:8]}/{REGION}/s3/aws4_request"
    signed = signature(secret, now, scope, canonical)
    headers["authorization"] = f"AWS4-HMAC-SHA256 Credential={access_key}/{scope}, SignedHeaders={names}, Signature={signed}"
    return headers


def request(address, method, path, access_key, secret, body=b"", trusted=None, seconds=SECONDS_MAX, headers=None):
    """Status and body of the answer. `trusted`: the certificate of a server that speaks HTTPS."""
    headers = signed_headers(address, method, path, access_key, secret, body, headers)
    connection = http.client.HTTPConnection(address, timeout=seconds)
    if trusted:
        context = ssl.create_default_context(cafile=str(trusted))
        connection = http.client.HTTPSConnection(address, timeout=seconds, context=context)
    connection.request(method, path, body, headers)
    answer = connection.getresponse()
    return answer.status, answer.read()
