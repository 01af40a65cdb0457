"""The gateway rejects requests that are too long, too deep, too many or forged, and goes on serving others."""

import base64
import contextlib
import hashlib
import http.client
import os
import re
import socket
import time
import urllib.request
import uuid
from collections.abc import Iterator

import botocore.credentials
import pytest
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest

from tests.s3.gateway import ACCESS_CONTROL, AUDIT_LOG, Bucket, Client, S3Cluster

pytestmark = pytest.mark.s3_cluster(ACCESS_CONTROL | AUDIT_LOG | {"ozonide.s3.memory.max": "64MB"})


class RawClient(contextlib.ExitStack):
    """A client whose connections stay open until the end of the test."""

    def __init__(self, cluster: S3Cluster) -> None:
        super().__init__()
        self.cluster = cluster

    def begin(self, method, path, headers=(), body=b""):
        """Opens a connection and sends this much of a request. The gateway may respond before it has received all of it."""
        connection = self.enter_context(socket.create_connection(self.cluster.host_and_port, timeout=50))
        headers = {"Host": self.cluster.address, "Content-Length": len(body)} | dict(headers)
        lines = "".join(f"{name}: {value}\r\n" for name, value in headers.items())
        with contextlib.suppress(ConnectionError):
            connection.sendall(f"{method} {path} HTTP/1.1\r\n{lines}\r\n".encode() + body)
        return connection

    def send(self, *request):
        """Sends a request, and returns the status and the error code, if any."""
        with http.client.HTTPResponse(self.begin(*request)) as answer:
            answer.begin()
            return answer.status, "".join(re.findall("<Code>(.*?)</Code>", answer.read().decode()))

    def sign(self, method, path, **more):
        self.signer = SigV4Auth(botocore.credentials.Credentials("alice", self.cluster.secret("alice")), "s3", "us-east-1")
        headers = {"x-amz-content-sha256": "UNSIGNED-PAYLOAD"} | {name.replace("_", "-"): value for name, value in more.items()}
        self.request = AWSRequest(method, self.cluster.endpoint + path, headers=headers)
        self.signer.add_auth(self.request)
        return dict(self.request.headers)


@pytest.fixture
def raw(cluster: S3Cluster) -> Iterator[RawClient]:
    with RawClient(cluster) as client:
        yield client


@pytest.fixture
def s3(cluster: S3Cluster) -> Client:
    return cluster.client(signature_version="s3v4")


def test_a_too_long_document_is_rejected_before_it_is_sent(bucket: Bucket, raw: RawClient) -> None:
    for more in ({}, {"Expect": "100-continue"}):
        assert raw.send("POST", f"/{bucket}?delete", {"Content-Length": 1 << 30} | more) == (400, "MaxMessageLengthExceeded")


def test_a_chunk_longer_than_its_object_is_rejected_before_its_end(bucket: Bucket, raw: RawClient) -> None:
    path = f"/{bucket}/longer"
    headers = raw.sign("PUT", path, x_amz_content_sha256="STREAMING-UNSIGNED-PAYLOAD-TRAILER", x_amz_decoded_content_length="10")
    assert raw.send("PUT", path, headers | {"Content-Length": 1 << 30}, b"1000000\r\n" + bytes(9000)) == (400, "IncompleteBody")


def test_entities_and_deep_documents_are_malformed(bucket: Bucket, raw: RawClient) -> None:
    entities = "".join(f'<!ENTITY e{n + 1} "{f"&e{n};" * 10}">' for n in range(12))
    tags = "<Tagging><TagSet><Tag><Key>k</Key><Value>{}</Value></Tag></TagSet></Tagging>"
    for part, text, code in (
        ("tagging", f'<!DOCTYPE Tagging [<!ENTITY e0 "ha">{entities}]>' + tags.format("&e12;"), "MalformedXML"),
        ("tagging", tags.format("<a>" * 300_000 + "</a>" * 300_000), "MalformedXML"),
        ("tagging", "<Tagging>" + "<a>" * 1_000_000, "MalformedXML"),
        ("policy", '{"Statement":' + "[" * 19_000, "MalformedPolicy"),
    ):
        path = f"/{bucket}?{part}"
        assert raw.send("PUT", path, raw.sign("PUT", path), text.encode()) == (400, code), text[:40]


def test_too_large_and_too_many_headers_are_rejected(raw: RawClient) -> None:
    assert raw.send("GET", "/", {"x-long": "a" * 20_000}) == (400, "RequestHeaderSectionTooLarge")
    assert raw.send("GET", "/", {"x-long": "a" * 2_000_000})[0] == 431
    assert raw.send("GET", "/", {f"x-{n}": "a" for n in range(5000)})[0] == 431


def test_a_form_whose_first_field_never_ends_is_rejected(bucket: Bucket, raw: RawClient) -> None:
    form = {"Content-Type": "multipart/form-data; boundary=b", "Content-Length": 1 << 40}
    assert raw.send("POST", f"/{bucket}", form, b"--b\r\nname: " + b"a" * (6 << 20)) == (400, "MaxMessageLengthExceeded")


def test_a_signed_chunk_counts_once_and_in_its_place(s3: Client, bucket: Bucket, raw: RawClient) -> None:
    path = f"/{bucket}/chunks"
    headers = raw.sign("PUT", path, x_amz_content_sha256="STREAMING-AWS4-HMAC-SHA256-PAYLOAD", x_amz_decoded_content_length="16384")
    signature, chunks = headers["Authorization"][-64:], []
    for data in (b"a" * 8192, b"b" * 8192, b""):
        lines = ["AWS4-HMAC-SHA256-PAYLOAD", headers["X-Amz-Date"], raw.signer.credential_scope(raw.request), signature]
        signature = raw.signer.signature("\n".join(lines + [hashlib.sha256(it).hexdigest() for it in (b"", data)]), raw.request)
        chunks.append(f"{len(data):x};chunk-signature={signature}\r\n".encode() + data + b"\r\n")
    for order in ((0, 0, 2), (1, 0, 2)):
        assert raw.send("PUT", path, headers, b"".join(chunks[at] for at in order)) == (403, "SignatureDoesNotMatch")
    assert s3.list_objects_v2(Bucket=bucket)["KeyCount"] == 0
    assert raw.send("PUT", path, headers, b"".join(chunks)) == (200, "")


def test_a_path_does_not_leave_its_bucket(s3: Client, bucket: Bucket, raw: RawClient) -> None:
    s3.put_object(Bucket=bucket, Key="own", Body=b"1")
    s3.create_bucket(Bucket=f"{bucket}-open", ACL="public-read")
    for up in ("../", "%2e%2e/", "..%2f"):
        assert raw.send("GET", f"/{bucket}-open/{up}{bucket}/own") == (404, "NoSuchKey")


def test_stalled_uploads_delay_no_other_transfer(s3: Client, bucket: Bucket, raw: RawClient) -> None:
    data, path = os.urandom(9 << 20), f"/{bucket}/slow"
    upload = s3.create_multipart_upload(Bucket=bucket, Key="slow")["UploadId"]
    for slow in [path, f"{path}?partNumber=1&uploadId={upload}"] * 20:
        connection = raw.begin("PUT", slow, raw.sign("PUT", slow) | {"Content-Length": 100 << 20, "Expect": "100-continue"})
        assert b" 100 " in connection.recv(99)
        connection.sendall(bytes(10_000))
    s3.put_object(Bucket=bucket, Key="large", Body=data)
    s3.put_object(Bucket=bucket, Key="small", Body=b"1")
    assert s3.get_object(Bucket=bucket, Key="large", Range="bytes=7-9000000")["Body"].read() == data[7:9000001]


def test_neither_a_log_nor_the_settings_show_a_secret(
    cluster: S3Cluster, s3: Client, bucket: Bucket, raw: RawClient, request: pytest.FixtureRequest
) -> None:
    pages, key = cluster.web_admin, uuid.uuid4().hex
    urllib.request.urlopen(f"{pages}/logLevel?log=root&level=DEBUG").close()
    request.addfinalizer(lambda: urllib.request.urlopen(f"{pages}/logLevel?log=root&level=INFO").close())
    url = cluster.client(bucket, signature_version="s3v4").generate_presigned_url("get_object", Params={"Bucket": bucket, "Key": "none"})
    assert raw.send("GET", url.removeprefix(cluster.endpoint)) == (403, "AccessDenied")
    s3.put_object(Bucket=bucket, Key="hidden", Body=b"1", SSECustomerAlgorithm="AES256", SSECustomerKey=key)
    shown = "".join(log.read_text(errors="replace") for log in cluster.root.glob("*.log"))
    assert "DEBUG" in shown
    shown += urllib.request.urlopen(f"{pages}/conf").read().decode()
    assert [it for it in (cluster.secret(bucket), url[-64:], base64.b64encode(key.encode()).decode()) if it in shown] == []


@pytest.mark.s3_cluster({"ozonide.s3.requests.per.second": "3"})
def test_requests_above_the_rate_limit_are_throttled_for_that_second(raw: RawClient) -> None:
    assert (503, "SlowDown") in [raw.send("GET", "/") for _ in range(30)]
    time.sleep(1.1)
    assert raw.send("GET", "/") == (403, "AccessDenied")
