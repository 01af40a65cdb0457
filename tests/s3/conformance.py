"""Checksums, error codes and fields of responses, as the S3 API reference has them."""

import hashlib
import json
import urllib.parse
from typing import Any

from tests.s3 import protocol
from tests.s3.cases import ENDPOINT
from tests.s3.protocol import Response, b64, send, signed

# The published checksums of no data.
OF_NOTHING = {"XXHASH64": "ef46db3751d8e999", "XXHASH3": "2d06800538d394c2", "XXHASH128": "99aa06d3014798d86001c324468d497f"}
OF_NOTHING |= {name: hashlib.new(name.lower()).hexdigest() for name in ("MD5", "SHA512")}
# The check value of CRC-64/NVME, for the digits 1 to 9.
CRC64 = b64(bytes.fromhex("ae8b14860a799888"))
SHOW = {"x-amz-checksum-mode": "ENABLED"}
PART = "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>{}</ETag>{}</Part></CompleteMultipartUpload>"


class Case(protocol.Case):
    def begin(self, key: str, headers: dict[str, str]) -> str:
        return f"/{key}?uploadId={self.call('POST', f'/{key}?uploads', headers=headers).element('UploadId')}"

    def form(self, fields: dict[str, str]) -> Response:
        parts = [f'--b\r\nContent-Disposition: form-data; name="{name}"\r\n\r\n{value}\r\n' for name, value in (fields | {"file": "data"}).items()]
        return send("POST", f"/{self.bucket}", ("".join(parts) + "--b--\r\n").encode(), {"Content-Type": "multipart/form-data; boundary=b"})


class Checksums(Case):
    def test_every_algorithm_is_stored_and_returned(self) -> None:
        for name, digits in OF_NOTHING.items():
            with self.subTest(name):
                header, value = f"x-amz-checksum-{name.lower()}", b64(bytes.fromhex(digits))
                self.assertEqual(self.call("PUT", "/e", headers={header: value}).headers[header], value)
                for method in ("GET", "HEAD"):
                    self.assertEqual(self.call(method, "/e", headers=SHOW).headers[header], value)
                self.assertEqual(self.call("GET", "?prefix=e").element("ChecksumAlgorithm"), name)
                attributes = self.call("GET", "/e?attributes", headers={"x-amz-object-attributes": "Checksum"})
                copy = self.call("PUT", "/copy", headers={"x-amz-copy-source": f"{self.bucket}/e"})
                self.assertEqual([it.element(f"Checksum{name}") for it in (attributes, copy)], [value] * 2)

    def test_every_algorithm_serves_a_multipart_upload(self) -> None:
        for name, digits in OF_NOTHING.items():
            with self.subTest(name):
                header, value, element = f"x-amz-checksum-{name.lower()}", b64(bytes.fromhex(digits)), f"Checksum{name}"
                upload = self.begin("m", {"x-amz-checksum-algorithm": name})
                self.assertEqual(self.call("PUT", f"{upload}&partNumber=1").outcome, (400, "InvalidRequest"))
                etag = self.call("PUT", f"{upload}&partNumber=1", headers={header: value}).headers["ETag"]
                self.assertEqual(self.call("GET", upload).element(element), value)
                self.assertEqual(self.call("POST", upload, PART.format(etag, f"<{element}>AAAA</{element}>")).outcome, (400, "InvalidPart"))
                whole = self.call("POST", upload, PART.format(etag, f"<{element}>{value}</{element}>")).element(element)
                # The checksum of the parts' checksums is that of an object with those bytes.
                of_sums = self.call("PUT", "/sums", bytes.fromhex(digits), {"x-amz-sdk-checksum-algorithm": name}).headers[header]
                self.assertEqual([whole, self.call("HEAD", "/m", headers=SHOW).headers[header]], [f"{of_sums}-1"] * 2)

    def test_an_object_without_a_checksum_gets_crc64nvme(self) -> None:
        self.assertEqual(self.call("PUT", "/one", "123456789").headers["x-amz-checksum-crc64nvme"], CRC64)
        upload = self.begin("parts", {})
        self.call("POST", upload, PART.format(self.call("PUT", f"{upload}&partNumber=1", "123456789").headers["ETag"], ""))
        for key in ("/one", "/parts"):
            headers = self.call("HEAD", key, headers=SHOW).headers
            self.assertEqual((headers["x-amz-checksum-crc64nvme"], headers["x-amz-checksum-type"]), (CRC64, "FULL_OBJECT"))

    def test_a_completion_names_the_checksum_of_each_part_of_a_composite_one(self) -> None:
        for kind, outcome in (("COMPOSITE", (400, "InvalidRequest")), ("FULL_OBJECT", (200, ""))):
            upload = self.begin(kind, {"x-amz-checksum-algorithm": "CRC32", "x-amz-checksum-type": kind})
            listed = self.call("GET", f"?uploads&prefix={kind}")
            self.assertEqual((listed.element("ChecksumAlgorithm"), listed.element("ChecksumType")), ("CRC32", kind))
            etag = self.call("PUT", f"{upload}&partNumber=1", headers={"x-amz-checksum-crc32": "AAAAAA=="}).headers["ETag"]
            self.assertEqual(self.call("POST", upload, PART.format(etag, "")).outcome, outcome)

    def test_a_request_has_one_algorithm(self) -> None:
        for other in ({"x-amz-checksum-crc32": protocol.crc32(b"123456789")}, {"x-amz-sdk-checksum-algorithm": "SHA1"}):
            self.assertEqual(self.call("PUT", "/k", "123456789", {"x-amz-checksum-crc64nvme": CRC64} | other).outcome, (400, "InvalidRequest"))
        self.assert_untouched()


class Codes(Case):
    def test_an_invalid_acl(self) -> None:
        acl = "<AccessControlPolicy><AccessControlList>{}</AccessControlList></AccessControlPolicy>"
        grant = '<Grant><Grantee xmlns:xsi="x" xsi:type="CanonicalUser"><ID>{}</ID></Grantee><Permission>{}</Permission></Grant>'
        canned = {"x-amz-acl": "private"}
        for rest in ("?acl", "/k?acl"):
            for body in ("<AccessControlPolicy>", acl.format(grant.format("alice", "ALL")), acl.format(grant.format("", "READ"))):
                self.assertEqual(self.call("PUT", rest, body).outcome, (400, "MalformedACLError"), body)
            self.assertEqual(self.call("PUT", rest, acl.format(""), canned).outcome, (400, "UnexpectedContent"))
        for rest in ("?acl", "/k?acl", "/k"):
            self.assertEqual(self.call("PUT", rest, headers=canned | {"x-amz-grant-read": "id=alice"}).outcome, (400, "InvalidRequest"))

    def test_a_malformed_form(self) -> None:
        for kind, outcome in (("multipart/form-data", (400, "MalformedPOSTRequest")), ("application/json", (412, "PreconditionFailed"))):
            self.assertEqual(send("POST", f"/{self.bucket}", b"body", {"Content-Type": kind}).outcome, outcome)
        fields = self.s3.generate_presigned_post(self.bucket, "new")["fields"]
        for name in ("x-amz-algorithm", "x-amz-credential", "x-amz-date"):
            self.assertEqual(self.form(fields | {name: "wrong"}).outcome, (400, "InvalidArgument"), name)
            self.assertEqual(self.form({it: fields[it] for it in fields if it != name}).outcome, (400, "InvalidArgument"), name)
        self.assert_untouched()

    def test_a_query_that_names_no_operation(self) -> None:
        for method, rest in (("GET", "/k?uploads"), ("GET", "/k?versions"), ("DELETE", "?acl"), ("PUT", "/k?partNumber=1")):
            self.assertEqual(self.call(method, rest).status, 400, rest)
        self.assert_untouched()

    def test_a_missing_bucket_is_reported_before_an_invalid_document(self) -> None:
        for rest in ("tagging", "policy", "cors", "website", "lifecycle", "versioning", "object-lock"):
            self.assertEqual(signed("PUT", f"/{self.bucket}-missing?{rest}", "<Wrong/>").outcome, (404, "NoSuchBucket"), rest)

    def test_a_large_body_for_a_missing_bucket_does_not_cost_the_response(self) -> None:
        """As nginx does, this client sends the whole body before it reads."""
        self.assertEqual(signed("PUT", f"/{self.bucket}-missing/k", bytes(17 << 20)).outcome, (404, "NoSuchBucket"))

    def test_a_document_in_another_encoding_deletes_nothing(self) -> None:
        self.s3.put_object(**self.b, Key="é")
        for key, status in (("é", 400), ("k", 200)):
            self.assertEqual(self.call("POST", "?delete", '<?xml version="1.0" encoding="ISO-8859-1"?>' + protocol.DELETE.format(key)).status, status)
        self.assertEqual(self.keys(), ["é"])

    def test_a_redirect_code_that_http_does_not_define(self) -> None:
        site = "<WebsiteConfiguration><IndexDocument><Suffix>i</Suffix></IndexDocument><RoutingRules><RoutingRule><Redirect>{}</Redirect></RoutingRule></RoutingRules></WebsiteConfiguration>"
        for code, status in ((306, 400), (309, 400), (308, 200)):
            self.assertEqual(self.call("PUT", "?website", site.format(f"<HttpRedirectCode>{code}</HttpRedirectCode>")).status, status)

    def test_a_policy_that_can_never_apply(self) -> None:
        def put(**more: Any) -> tuple[int, str]:
            statement = {"Effect": "Allow", "Principal": {"AWS": "alice"}, "Action": "s3:GetObject", "Resource": f"arn:aws:s3:::{self.bucket}/*"}
            return self.call("PUT", "?policy", json.dumps({"Statement": statement | more})).outcome

        condition = {"StringEquals": {"s3:x-amz-acl": "private"}}
        self.assertEqual(put(Condition=condition), (400, "MalformedPolicy"))
        self.assertEqual(put(Principal={"AWS": ["alice", "arn:aws:iam:::user/unknown"]}), (400, "MalformedPolicy"))
        for operator, address in (("IpAddress", "10.0.0/8"), ("StringEquals", "localhost"), ("StringLike", "office-*")):
            self.assertEqual(put(Condition={operator: {"aws:SourceIp": address}}), (400, "MalformedPolicy"), address)
        for key in ("s3:x-amz-object-lock-mode", "s3:x-amz-server-side-encryption-aws-kms-key-id"):
            self.assertEqual(put(Condition={"StringEquals": {key: "x"}}), (400, "MalformedPolicy"), key)
        self.assertEqual(put(Condition=condition, Action="s3:PutObject"), (204, ""))


class Versions(Case):
    HOLD = "<LegalHold><Status>ON</Status></LegalHold>"
    CHANGES = (("tagging", "<Tagging><TagSet/></Tagging>"), ("legal-hold", HOLD), ("retention", "<Retention/>"))

    def setUp(self) -> None:
        super().setUp()
        self.s3.put_bucket_versioning(**self.b, VersioningConfiguration={"Status": "Enabled"})
        self.s3.put_object_lock_configuration(**self.b, ObjectLockConfiguration={"ObjectLockEnabled": "Enabled"})

    def test_a_delete_marker_has_no_tags_and_no_lock(self) -> None:
        marker = self.s3.delete_object(**self.b, Key="k")["VersionId"]
        for name, body in self.CHANGES:
            for rest in (f"/k?{name}", f"/k?{name}&versionId={marker}"):
                self.assertEqual([self.call("GET", rest).outcome, self.call("PUT", rest, body).outcome], [(405, "MethodNotAllowed")] * 2, rest)

    def test_a_version_that_does_not_exist(self) -> None:
        for version in ("0123456789abcdef", "3HL4kqtJlcpXroDTDmjVBH40Nrjfkd.x"):
            copy = self.call("PUT", "/copy", headers={"x-amz-copy-source": f"{self.bucket}/k?versionId={version}"})
            changes = [self.call("PUT", f"/k?{name}&versionId={version}", body) for name, body in self.CHANGES]
            self.assertEqual([it.outcome for it in (copy, *changes)], [(404, "NoSuchVersion")] * 4, version)

    def test_an_empty_version_id_is_the_current_version_only_for_a_lock(self) -> None:
        self.assertEqual(self.call("PUT", "/k?legal-hold&versionId=", self.HOLD).status, 200)
        self.assertEqual(self.call("GET", "/k?legal-hold&versionId=").element("Status"), "ON")
        self.assertEqual(self.call("DELETE", "/k?versionId=").outcome, (400, "InvalidArgument"))
        deny = {"Effect": "Deny", "Principal": "*", "Action": "s3:PutObjectLegalHold", "Resource": f"arn:aws:s3:::{self.bucket}/*"}
        self.s3.put_bucket_policy(**self.b, Policy=json.dumps({"Statement": deny}))
        self.assertEqual(self.call("PUT", "/k?legal-hold&versionId=", self.HOLD).outcome, (403, "AccessDenied"))


class Fields(Case):
    def test_the_location_of_an_upload_is_its_url(self) -> None:
        upload = self.begin("d/a%20b", {})
        done = self.call("POST", upload, PART.format(self.call("PUT", f"{upload}&partNumber=1", "x").headers["ETag"], ""))
        posted = self.form(self.s3.generate_presigned_post(self.bucket, "d/a b")["fields"])
        self.assertEqual([done.element("Location"), posted.headers["Location"]], [f"{ENDPOINT}/{self.bucket}/d/a%20b"] * 2)

    def test_a_page_of_uploads_that_ends_with_a_common_prefix(self) -> None:
        first, *_ = (self.begin(key, {}).split("=")[1] for key in ("a/1", "a/2", "b"))
        page = self.call("GET", "?uploads&delimiter=%2F&max-uploads=1")
        self.assertEqual((page.element("NextKeyMarker"), page.element("NextUploadIdMarker")), ("a/", first))
        page = self.call("GET", f"?uploads&delimiter=%2F&key-marker=a%2F&upload-id-marker={urllib.parse.quote(first)}&max-uploads=1343235")
        self.assertEqual((page.element("Key"), page.element("CommonPrefixes"), page.element("MaxUploads")), ("b", "", "1000"))

    def test_a_copy_has_no_website_redirect(self) -> None:
        self.s3.put_object(**self.b, Key="from", WebsiteRedirectLocation="/k")
        self.s3.copy_object(**self.b, Key="to", CopySource={**self.b, "Key": "from"})
        self.assertNotIn("WebsiteRedirectLocation", self.s3.head_object(**self.b, Key="to"))
