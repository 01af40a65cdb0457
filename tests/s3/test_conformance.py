"""Checksums, error codes and fields of responses, as the S3 API reference has them."""

import hashlib
import json
import urllib.parse
from typing import Any

import pytest

from tests.s3.gateway import ACCESS_CONTROL, MASTER_KEYS, WEBHOOK, WEBSITES, Bucket, Client, S3Cluster
from tests.s3.raw_requests import DELETE, Response, assert_untouched, b64, call, crc32, send, signed

pytestmark = pytest.mark.s3_cluster(ACCESS_CONTROL | MASTER_KEYS | WEBHOOK | WEBSITES)

# The published checksums of no data.
OF_NOTHING = {"XXHASH64": "ef46db3751d8e999", "XXHASH3": "2d06800538d394c2", "XXHASH128": "99aa06d3014798d86001c324468d497f"}
OF_NOTHING |= {name: hashlib.new(name.lower()).hexdigest() for name in ("MD5", "SHA512")}
# The check value of CRC-64/NVME, for the digits 1 to 9.
CRC64 = b64(bytes.fromhex("ae8b14860a799888"))
SHOW = {"x-amz-checksum-mode": "ENABLED"}
PART = "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>{}</ETag>{}</Part></CompleteMultipartUpload>"
HOLD = "<LegalHold><Status>ON</Status></LegalHold>"
CHANGES = (("tagging", "<Tagging><TagSet/></Tagging>"), ("legal-hold", HOLD), ("retention", "<Retention/>"))


@pytest.fixture
def s3(cluster: S3Cluster) -> Client:
    return cluster.client(signature_version="s3v4")


@pytest.fixture
def bucket(bucket: Bucket) -> Bucket:
    bucket.s3.put_object(Bucket=bucket, Key="k", Body=b"hello")
    return bucket


@pytest.fixture
def lockable(bucket: Bucket) -> Bucket:
    """A bucket on which Object Lock was enabled after it got its object."""
    bucket.set_versioning()
    bucket.s3.put_object_lock_configuration(Bucket=bucket, ObjectLockConfiguration={"ObjectLockEnabled": "Enabled"})
    return bucket


def begin_upload(bucket: Bucket, key: str, headers: dict[str, str]) -> str:
    return f"/{key}?uploadId={call(bucket, 'POST', f'/{key}?uploads', headers=headers).element('UploadId')}"


def post_form(bucket: Bucket, fields: dict[str, str]) -> Response:
    parts = [f'--b\r\nContent-Disposition: form-data; name="{name}"\r\n\r\n{value}\r\n' for name, value in (fields | {"file": "data"}).items()]
    return send(bucket.cluster, "POST", f"/{bucket}", ("".join(parts) + "--b--\r\n").encode(), {"Content-Type": "multipart/form-data; boundary=b"})


@pytest.mark.parametrize(("name", "digits"), OF_NOTHING.items(), ids=OF_NOTHING)
def test_every_algorithm_is_stored_and_returned(bucket: Bucket, name: str, digits: str) -> None:
    header, value = f"x-amz-checksum-{name.lower()}", b64(bytes.fromhex(digits))
    assert call(bucket, "PUT", "/e", headers={header: value}).headers[header] == value
    for method in ("GET", "HEAD"):
        assert call(bucket, method, "/e", headers=SHOW).headers[header] == value
    assert call(bucket, "GET", "?prefix=e").element("ChecksumAlgorithm") == name
    attributes = call(bucket, "GET", "/e?attributes", headers={"x-amz-object-attributes": "Checksum"})
    copy = call(bucket, "PUT", "/copy", headers={"x-amz-copy-source": f"{bucket}/e"})
    assert [it.element(f"Checksum{name}") for it in (attributes, copy)] == [value] * 2


@pytest.mark.parametrize(("name", "digits"), OF_NOTHING.items(), ids=OF_NOTHING)
def test_every_algorithm_serves_a_multipart_upload(bucket: Bucket, name: str, digits: str) -> None:
    header, value, element = f"x-amz-checksum-{name.lower()}", b64(bytes.fromhex(digits)), f"Checksum{name}"
    upload = begin_upload(bucket, "m", {"x-amz-checksum-algorithm": name})
    assert call(bucket, "PUT", f"{upload}&partNumber=1").outcome == (400, "InvalidRequest")
    etag = call(bucket, "PUT", f"{upload}&partNumber=1", headers={header: value}).headers["ETag"]
    assert call(bucket, "GET", upload).element(element) == value
    assert call(bucket, "POST", upload, PART.format(etag, f"<{element}>AAAA</{element}>")).outcome == (400, "InvalidPart")
    whole = call(bucket, "POST", upload, PART.format(etag, f"<{element}>{value}</{element}>")).element(element)
    # The checksum of the parts' checksums is that of an object with those bytes.
    of_sums = call(bucket, "PUT", "/sums", bytes.fromhex(digits), {"x-amz-sdk-checksum-algorithm": name}).headers[header]
    assert [whole, call(bucket, "HEAD", "/m", headers=SHOW).headers[header]] == [f"{of_sums}-1"] * 2


def test_an_object_without_a_checksum_gets_crc64nvme(bucket: Bucket) -> None:
    assert call(bucket, "PUT", "/one", "123456789").headers["x-amz-checksum-crc64nvme"] == CRC64
    upload = begin_upload(bucket, "parts", {})
    call(bucket, "POST", upload, PART.format(call(bucket, "PUT", f"{upload}&partNumber=1", "123456789").headers["ETag"], ""))
    for key in ("/one", "/parts"):
        headers = call(bucket, "HEAD", key, headers=SHOW).headers
        assert (headers["x-amz-checksum-crc64nvme"], headers["x-amz-checksum-type"]) == (CRC64, "FULL_OBJECT")


def test_a_completion_names_the_checksum_of_each_part_of_a_composite_one(bucket: Bucket) -> None:
    for kind, outcome in (("COMPOSITE", (400, "InvalidRequest")), ("FULL_OBJECT", (200, ""))):
        upload = begin_upload(bucket, kind, {"x-amz-checksum-algorithm": "CRC32", "x-amz-checksum-type": kind})
        listed = call(bucket, "GET", f"?uploads&prefix={kind}")
        assert (listed.element("ChecksumAlgorithm"), listed.element("ChecksumType")) == ("CRC32", kind)
        etag = call(bucket, "PUT", f"{upload}&partNumber=1", headers={"x-amz-checksum-crc32": "AAAAAA=="}).headers["ETag"]
        assert call(bucket, "POST", upload, PART.format(etag, "")).outcome == outcome


def test_a_request_has_one_algorithm(bucket: Bucket) -> None:
    for other in ({"x-amz-checksum-crc32": crc32(b"123456789")}, {"x-amz-sdk-checksum-algorithm": "SHA1"}):
        assert call(bucket, "PUT", "/k", "123456789", {"x-amz-checksum-crc64nvme": CRC64} | other).outcome == (400, "InvalidRequest")
    assert_untouched(bucket)


def test_an_invalid_acl_is_rejected(bucket: Bucket) -> None:
    acl = "<AccessControlPolicy><AccessControlList>{}</AccessControlList></AccessControlPolicy>"
    grant = '<Grant><Grantee xmlns:xsi="x" xsi:type="CanonicalUser"><ID>{}</ID></Grantee><Permission>{}</Permission></Grant>'
    canned = {"x-amz-acl": "private"}
    for rest in ("?acl", "/k?acl"):
        for body in ("<AccessControlPolicy>", acl.format(grant.format("alice", "ALL")), acl.format(grant.format("", "READ"))):
            assert call(bucket, "PUT", rest, body).outcome == (400, "MalformedACLError"), body
        assert call(bucket, "PUT", rest, acl.format(""), canned).outcome == (400, "UnexpectedContent")
    for rest in ("?acl", "/k?acl", "/k"):
        assert call(bucket, "PUT", rest, headers=canned | {"x-amz-grant-read": "id=alice"}).outcome == (400, "InvalidRequest")


def test_a_malformed_form_is_rejected(cluster: S3Cluster, s3: Client, bucket: Bucket) -> None:
    for kind, outcome in (("multipart/form-data", (400, "MalformedPOSTRequest")), ("application/json", (412, "PreconditionFailed"))):
        assert send(cluster, "POST", f"/{bucket}", b"body", {"Content-Type": kind}).outcome == outcome
    fields = s3.generate_presigned_post(bucket, "new")["fields"]
    for name in ("x-amz-algorithm", "x-amz-credential", "x-amz-date"):
        assert post_form(bucket, fields | {name: "wrong"}).outcome == (400, "InvalidArgument"), name
        assert post_form(bucket, {it: fields[it] for it in fields if it != name}).outcome == (400, "InvalidArgument"), name
    assert_untouched(bucket)


def test_a_query_that_names_no_operation_is_rejected(bucket: Bucket) -> None:
    for method, rest in (("GET", "/k?uploads"), ("GET", "/k?versions"), ("DELETE", "?acl"), ("PUT", "/k?partNumber=1")):
        assert call(bucket, method, rest).status == 400, rest
    assert_untouched(bucket)


def test_a_missing_bucket_is_reported_before_an_invalid_document(cluster: S3Cluster, bucket: Bucket) -> None:
    for rest in ("tagging", "policy", "cors", "website", "lifecycle", "versioning", "object-lock"):
        assert signed(cluster, "PUT", f"/{bucket}-missing?{rest}", "<Wrong/>").outcome == (404, "NoSuchBucket"), rest


def test_a_large_body_for_a_missing_bucket_does_not_cost_the_response(cluster: S3Cluster, bucket: Bucket) -> None:
    """As nginx does, this client sends the whole body before it reads."""
    assert signed(cluster, "PUT", f"/{bucket}-missing/k", bytes(17 << 20)).outcome == (404, "NoSuchBucket")


def test_a_document_in_another_encoding_deletes_nothing(s3: Client, bucket: Bucket) -> None:
    s3.put_object(Bucket=bucket, Key="é")
    for key, status in (("é", 400), ("k", 200)):
        assert call(bucket, "POST", "?delete", '<?xml version="1.0" encoding="ISO-8859-1"?>' + DELETE.format(key)).status == status
    assert bucket.keys() == ["é"]


def test_a_redirect_code_that_http_does_not_define_is_rejected(bucket: Bucket) -> None:
    site = "<WebsiteConfiguration><IndexDocument><Suffix>i</Suffix></IndexDocument><RoutingRules><RoutingRule><Redirect>{}</Redirect></RoutingRule></RoutingRules></WebsiteConfiguration>"
    for code, status in ((306, 400), (309, 400), (308, 200)):
        assert call(bucket, "PUT", "?website", site.format(f"<HttpRedirectCode>{code}</HttpRedirectCode>")).status == status


def test_a_policy_that_can_never_apply_is_malformed(bucket: Bucket) -> None:
    def put(**more: Any) -> tuple[int, str]:
        statement = {"Effect": "Allow", "Principal": {"AWS": "alice"}, "Action": "s3:GetObject", "Resource": f"{bucket.arn}/*"}
        return call(bucket, "PUT", "?policy", json.dumps({"Statement": statement | more})).outcome

    condition = {"StringEquals": {"s3:x-amz-acl": "private"}}
    assert put(Condition=condition) == (400, "MalformedPolicy")
    assert put(Principal={"AWS": ["alice", "arn:aws:iam:::user/unknown"]}) == (400, "MalformedPolicy")
    for operator, address in (("IpAddress", "10.0.0/8"), ("StringEquals", "localhost"), ("StringLike", "office-*")):
        assert put(Condition={operator: {"aws:SourceIp": address}}) == (400, "MalformedPolicy"), address
    for key in ("s3:x-amz-object-lock-mode", "s3:x-amz-server-side-encryption-aws-kms-key-id"):
        assert put(Condition={"StringEquals": {key: "x"}}) == (400, "MalformedPolicy"), key
    assert put(Condition=condition, Action="s3:PutObject") == (204, "")


def test_a_delete_marker_has_no_tags_and_no_lock(s3: Client, lockable: Bucket) -> None:
    marker = s3.delete_object(Bucket=lockable, Key="k")["VersionId"]
    for name, body in CHANGES:
        for rest in (f"/k?{name}", f"/k?{name}&versionId={marker}"):
            assert [call(lockable, "GET", rest).outcome, call(lockable, "PUT", rest, body).outcome] == [(405, "MethodNotAllowed")] * 2, rest


def test_a_missing_version_is_a_404(lockable: Bucket) -> None:
    for version in ("0123456789abcdef", "3HL4kqtJlcpXroDTDmjVBH40Nrjfkd.x"):
        copy = call(lockable, "PUT", "/copy", headers={"x-amz-copy-source": f"{lockable}/k?versionId={version}"})
        changes = [call(lockable, "PUT", f"/k?{name}&versionId={version}", body) for name, body in CHANGES]
        assert [it.outcome for it in (copy, *changes)] == [(404, "NoSuchVersion")] * 4, version


def test_an_empty_version_id_is_the_current_version_only_for_a_lock(s3: Client, lockable: Bucket) -> None:
    assert call(lockable, "PUT", "/k?legal-hold&versionId=", HOLD).status == 200
    assert call(lockable, "GET", "/k?legal-hold&versionId=").element("Status") == "ON"
    assert call(lockable, "DELETE", "/k?versionId=").outcome == (400, "InvalidArgument")
    deny = {"Effect": "Deny", "Principal": "*", "Action": "s3:PutObjectLegalHold", "Resource": f"arn:aws:s3:::{lockable}/*"}
    s3.put_bucket_policy(Bucket=lockable, Policy=json.dumps({"Statement": deny}))
    assert call(lockable, "PUT", "/k?legal-hold&versionId=", HOLD).outcome == (403, "AccessDenied")


def test_the_location_of_an_upload_is_its_url(cluster: S3Cluster, s3: Client, bucket: Bucket) -> None:
    upload = begin_upload(bucket, "d/a%20b", {})
    done = call(bucket, "POST", upload, PART.format(call(bucket, "PUT", f"{upload}&partNumber=1", "x").headers["ETag"], ""))
    posted = post_form(bucket, s3.generate_presigned_post(bucket, "d/a b")["fields"])
    assert [done.element("Location"), posted.headers["Location"]] == [f"{cluster.endpoint}/{bucket}/d/a%20b"] * 2


def test_a_listing_of_uploads_continues_after_a_common_prefix(bucket: Bucket) -> None:
    first, *_ = (begin_upload(bucket, key, {}).split("=")[1] for key in ("a/1", "a/2", "b"))
    page = call(bucket, "GET", "?uploads&delimiter=%2F&max-uploads=1")
    assert (page.element("NextKeyMarker"), page.element("NextUploadIdMarker")) == ("a/", first)
    page = call(bucket, "GET", f"?uploads&delimiter=%2F&key-marker=a%2F&upload-id-marker={urllib.parse.quote(first)}&max-uploads=1343235")
    assert (page.element("Key"), page.element("CommonPrefixes"), page.element("MaxUploads")) == ("b", "", "1000")


def test_a_copy_has_no_website_redirect(s3: Client, bucket: Bucket) -> None:
    s3.put_object(Bucket=bucket, Key="from", WebsiteRedirectLocation="/k")
    s3.copy_object(Bucket=bucket, Key="to", CopySource={"Bucket": bucket, "Key": "from"})
    assert "WebsiteRedirectLocation" not in s3.head_object(Bucket=bucket, Key="to")
