"""What a gateway does with requests that are too long, too deep, too many or forged: it says so, and goes on serving others."""

import base64
import contextlib
import hashlib
import http.client
import os
import pathlib
import re
import socket
import unittest
import urllib.parse
import urllib.request
import uuid

from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

from tests.s3.access import client, secret
from tests.s3.cases import ENDPOINT

PLACE = urllib.parse.urlsplit(ENDPOINT)


class Raw(unittest.TestCase):
    def begin(self, method, path, headers=(), body=b""):
        """A connection on which this much was sent; the gateway may answer before it has all."""
        connection = socket.create_connection((PLACE.hostname, PLACE.port), timeout=50)
        self.addCleanup(connection.close)
        lines = "".join(f"{name}: {value}\r\n" for name, value in ({"Host": PLACE.netloc, "Content-Length": len(body)} | dict(headers)).items())
        with contextlib.suppress(ConnectionError):
            connection.sendall(f"{method} {path} HTTP/1.1\r\n{lines}\r\n".encode() + body)
        return connection

    def ask(self, *request):
        """Status, and the code of an error."""
        with http.client.HTTPResponse(self.begin(*request)) as answer:
            answer.begin()
            return answer.status, "".join(re.findall("<Code>(.*?)</Code>", answer.read().decode()))


class Limits(Raw):
    """`run` gives this gateway 64 MB."""

    def setUp(self):
        self.alice, self.bucket = client("alice", signature_version="s3v4"), f"l-{uuid.uuid4().hex[:12]}"
        self.alice.create_bucket(Bucket=self.bucket)

    def signed(self, method, path, **more):
        self.signer = SigV4Auth(Credentials("alice", secret("alice")), "s3", "us-east-1")
        headers = {"x-amz-content-sha256": "UNSIGNED-PAYLOAD"} | {name.replace("_", "-"): value for name, value in more.items()}
        self.request = AWSRequest(method, ENDPOINT + path, headers=headers)
        self.signer.add_auth(self.request)
        return dict(self.request.headers)

    def test_a_document_that_is_said_to_be_too_long_is_refused_before_it_is_sent(self):
        for more in ({}, {"Expect": "100-continue"}):
            self.assertEqual(self.ask("POST", f"/{self.bucket}?delete", {"Content-Length": 1 << 30} | more), (400, "MaxMessageLengthExceeded"))

    def test_chunks_that_are_longer_than_their_object_are_refused_before_their_end(self):
        path = f"/{self.bucket}/longer"
        headers = self.signed("PUT", path, x_amz_content_sha256="STREAMING-UNSIGNED-PAYLOAD-TRAILER", x_amz_decoded_content_length="10")
        self.assertEqual(self.ask("PUT", path, headers | {"Content-Length": 1 << 30}, b"1000000\r\n" + bytes(9000)), (400, "IncompleteBody"))

    def test_entities_and_deep_documents_are_malformed(self):
        entities = "".join(f'<!ENTITY e{n + 1} "{f"&e{n};" * 10}">' for n in range(12))
        tags = "<Tagging><TagSet><Tag><Key>k</Key><Value>{}</Value></Tag></TagSet></Tagging>"
        for part, text, code in (
            ("tagging", f'<!DOCTYPE Tagging [<!ENTITY e0 "ha">{entities}]>' + tags.format("&e12;"), "MalformedXML"),
            ("tagging", tags.format("<a>" * 300_000 + "</a>" * 300_000), "MalformedXML"),
            ("tagging", "<Tagging>" + "<a>" * 1_000_000, "MalformedXML"),
            ("policy", '{"Statement":' + "[" * 19_000, "MalformedPolicy"),
        ):
            with self.subTest(text[:40]):
                path = f"/{self.bucket}?{part}"
                self.assertEqual(self.ask("PUT", path, self.signed("PUT", path), text.encode()), (400, code))

    def test_headers_without_end_are_refused(self):
        self.assertEqual(self.ask("GET", "/", {"x-long": "a" * 20_000}), (400, "RequestHeaderSectionTooLarge"))
        self.assertEqual(self.ask("GET", "/", {"x-long": "a" * 2_000_000})[0], 431)
        self.assertEqual(self.ask("GET", "/", {f"x-{n}": "a" for n in range(5000)})[0], 431)

    def test_a_form_whose_first_field_never_comes_is_refused(self):
        form = {"Content-Type": "multipart/form-data; boundary=b", "Content-Length": 1 << 40}
        self.assertEqual(self.ask("POST", f"/{self.bucket}", form, b"--b\r\nname: " + b"a" * (6 << 20)), (400, "MaxMessageLengthExceeded"))

    def test_a_signed_chunk_counts_once_and_in_its_place(self):
        path = f"/{self.bucket}/chunks"
        headers = self.signed("PUT", path, x_amz_content_sha256="STREAMING-AWS4-HMAC-SHA256-PAYLOAD", x_amz_decoded_content_length="16384")
        signature, chunks = headers["Authorization"][-64:], []
        for data in (b"a" * 8192, b"b" * 8192, b""):
            lines = ["AWS4-HMAC-SHA256-PAYLOAD", headers["X-Amz-Date"], self.signer.credential_scope(self.request), signature]
            signature = self.signer.signature("\n".join(lines + [hashlib.sha256(it).hexdigest() for it in (b"", data)]), self.request)
            chunks.append(f"{len(data):x};chunk-signature={signature}\r\n".encode() + data + b"\r\n")
        for order in ((0, 0, 2), (1, 0, 2)):
            self.assertEqual(self.ask("PUT", path, headers, b"".join(chunks[at] for at in order)), (403, "SignatureDoesNotMatch"))
        self.assertEqual(self.alice.list_objects_v2(Bucket=self.bucket)["KeyCount"], 0)
        self.assertEqual(self.ask("PUT", path, headers, b"".join(chunks)), (200, ""))

    def test_a_path_does_not_leave_its_bucket(self):
        self.alice.put_object(Bucket=self.bucket, Key="own", Body=b"1")
        self.alice.create_bucket(Bucket=f"{self.bucket}-open", ACL="public-read")
        for up in ("../", "%2e%2e/", "..%2f"):
            self.assertEqual(self.ask("GET", f"/{self.bucket}-open/{up}{self.bucket}/own"), (404, "NoSuchKey"))

    def test_uploads_and_parts_that_send_little_put_off_no_other_transfer(self):
        data, path = os.urandom(9 << 20), f"/{self.bucket}/slow"
        upload = self.alice.create_multipart_upload(Bucket=self.bucket, Key="slow")["UploadId"]
        for slow in [path, f"{path}?partNumber=1&uploadId={upload}"] * 20:
            connection = self.begin("PUT", slow, self.signed("PUT", slow) | {"Content-Length": 100 << 20, "Expect": "100-continue"})
            self.assertIn(b" 100 ", connection.recv(99))
            connection.sendall(bytes(10_000))
        self.alice.put_object(Bucket=self.bucket, Key="large", Body=data)
        self.alice.put_object(Bucket=self.bucket, Key="small", Body=b"1")
        self.assertTrue(self.alice.get_object(Bucket=self.bucket, Key="large", Range="bytes=7-9000000")["Body"].read() == data[7:9000001])

    def test_neither_a_log_nor_the_settings_show_a_secret(self):
        pages, key = os.environ["S3_PAGES"], uuid.uuid4().hex
        urllib.request.urlopen(f"{pages}/logLevel?log=root&level=DEBUG").close()
        self.addCleanup(lambda: urllib.request.urlopen(f"{pages}/logLevel?log=root&level=INFO").close())
        url = client(self.bucket, signature_version="s3v4").generate_presigned_url("get_object", Params={"Bucket": self.bucket, "Key": "none"})
        self.assertEqual(self.ask("GET", url.removeprefix(ENDPOINT)), (403, "AccessDenied"))
        self.alice.put_object(Bucket=self.bucket, Key="hidden", Body=b"1", SSECustomerAlgorithm="AES256", SSECustomerKey=key)
        shown = "".join(log.read_text(errors="replace") for log in pathlib.Path(os.environ["S3_WORK"]).glob("*.log"))
        self.assertTrue("DEBUG" in shown)
        shown += urllib.request.urlopen(f"{pages}/conf").read().decode()
        self.assertEqual([it for it in (secret(self.bucket), url[-64:], base64.b64encode(key.encode()).decode()) if it in shown], [])
