"""No part of a request is dropped, and errors are those of AWS: requests that SDKs do not send, or that `s3s` reads wrongly."""

import base64
import hashlib
import http.client
import json
import os
import pathlib
import re
import socket
import unittest
import urllib.parse
import uuid
import zlib
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple

from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

from tests.s3.access import client, secret
from tests.s3.cases import ENDPOINT, ozone

PLACE = urllib.parse.urlsplit(ENDPOINT)
WRONG_MD5 = "1B2M2Y8AsgTpgAmY7PhCfg=="
DELETE = "<Delete><Object><Key>{}</Key></Object></Delete>"
RULE = "<LifecycleConfiguration><Rule>{}<Status>Enabled</Status><Expiration><Days>{}</Days></Expiration></Rule></LifecycleConfiguration>"


class Response(NamedTuple):
    status: int
    headers: http.client.HTTPMessage
    body: bytes

    def element(self, name):
        return "".join(re.findall(f"<{name}>(.*?)</{name}>", self.body.decode(errors="replace"), re.DOTALL))

    @property
    def outcome(self):
        return self.status, self.element("Code")


def send(method, url, body=b"", headers=()):
    connection = http.client.HTTPConnection(PLACE.hostname, PLACE.port, timeout=50)
    try:
        connection.request(method, url.removeprefix(ENDPOINT), body, {name: value.encode() for name, value in dict(headers).items()})
        response = connection.getresponse()
        return Response(response.status, response.headers, response.read())
    finally:
        connection.close()


class Signer(S3SigV4Auth):
    """Signs whatever the test says of the body."""

    def __init__(self, payload):
        super().__init__(Credentials("alice", secret("alice")), "s3", "us-east-1")
        self.payload = lambda _: payload


def signed(method, path, body=b"", headers=(), payload="UNSIGNED-PAYLOAD"):
    request = AWSRequest(method, ENDPOINT + path, headers=dict(headers))
    Signer(payload).add_auth(request)
    return send(method, path, body.encode() if isinstance(body, str) else body, request.headers.items())


def b64(data):
    return base64.b64encode(data).decode()


def crc32(data):
    return b64(zlib.crc32(data).to_bytes(4, "big"))


class Case(unittest.TestCase):
    def setUp(self):
        self.s3, self.bucket = client("alice", signature_version="s3v4"), f"p-{uuid.uuid4().hex[:12]}"
        self.b = {"Bucket": self.bucket}
        self.s3.create_bucket(**self.b)
        self.etag = self.s3.put_object(**self.b, Key="k", Body=b"hello")["ETag"]

    def call(self, method, rest, *more, **named):
        return signed(method, f"/{self.bucket}{rest}", *more, **named)

    def keys(self):
        return [found["Key"] for found in self.s3.list_objects_v2(**self.b).get("Contents", [])]

    def assert_untouched(self):
        self.assertEqual((self.keys(), self.call("GET", "/k").body), (["k"], b"hello"))


class Documents(Case):
    def test_cdata_is_text(self):
        self.assertEqual(self.call("PUT", "?lifecycle", RULE.format("<Filter><Prefix><![CDATA[tmp/]]></Prefix></Filter>", 1)).status, 200)
        self.assertEqual(self.s3.get_bucket_lifecycle_configuration(**self.b)["Rules"][0]["Filter"], {"Prefix": "tmp/"})
        self.s3.put_object(**self.b, Key="k&b", Body=b"")
        self.call("POST", "?delete", DELETE.format("k<![CDATA[&b]]>"))
        self.assert_untouched()

    def test_a_rule_is_never_widened_by_skipping_a_part_of_it(self):
        for scope, days in (("<Filter>tmp/</Filter>", 1), ("<Filter Prefix='tmp/'/>", 1), ("tmp/<Filter/>", 1), ("<Filter/>", "1e3")):
            with self.subTest(scope):
                self.assertEqual(self.call("PUT", "?lifecycle", RULE.format(scope, days)).outcome, (400, "MalformedXML"))
        self.assertEqual(self.call("GET", "?lifecycle").status, 404)

    def test_a_misspelled_element_or_value_is_malformed(self):
        owner = "<Rule><ObjectOwnership>{}</ObjectOwnership></Rule>"
        for resource, root, content in (
            ("publicAccessBlock", "PublicAccessBlockConfiguration", "<BlockPublicACLs>true</BlockPublicACLs>"),
            ("ownershipControls", "OwnershipControls", owner.format("BucketOwnerEnforcd")),
            ("ownershipControls", "OwnershipControls", owner.format("ObjectWriter") + owner.format("BucketOwnerEnforced")),
            ("versioning", "VersioningConfiguration", "<Status>Enabled</Status><MfaDelete>enabled</MfaDelete>"),
        ):
            with self.subTest(content):
                self.assertEqual(self.call("PUT", f"?{resource}", f"<{root}>{content}</{root}>").outcome, (400, "MalformedXML"))

    def test_a_website_that_contradicts_itself_is_rejected(self):
        index = "<IndexDocument><Suffix>i</Suffix></IndexDocument>"
        redirect = index + "<RoutingRules><RoutingRule><Redirect>{}</Redirect></RoutingRule></RoutingRules>"
        for content in (
            "<RedirectAllRequestsTo><HostName>h</HostName></RedirectAllRequestsTo><ErrorDocument><Key>e</Key></ErrorDocument>",
            redirect.format("<ReplaceKeyWith>a</ReplaceKeyWith><ReplaceKeyPrefixWith>b</ReplaceKeyPrefixWith>"),
            redirect.format("<HttpRedirectCode>200</HttpRedirectCode>"),
            redirect.format("<Protocol>ftp</Protocol>"),
            redirect.format(""),
        ):
            with self.subTest(content):
                self.assertEqual(self.call("PUT", "?website", f"<WebsiteConfiguration>{content}</WebsiteConfiguration>").status, 400)

    def test_a_tag_has_the_characters_that_aws_allows(self):
        for tags in ("a=%3Cb%3E", "a%0A=b", "aws:a=b"):
            self.assertEqual(self.call("PUT", "/t", headers={"x-amz-tagging": tags}).outcome, (400, "InvalidTag"), tags)

    def test_a_carriage_return_in_a_key_survives_an_xml_parser(self):
        self.call("PUT", "/Icon%0D")
        self.call("POST", "/Icon%0D?uploads")
        for listing in ("?prefix=Icon", "?versions&prefix=Icon", "?uploads"):
            self.assertEqual(self.call("GET", listing).element("Key"), "Icon&#13;", listing)


class IllegalCharacters(Case):
    """XML 1.0 has no way to write most control characters, U+FFFE and U+FFFF."""

    KEYS = ("a\x01", "b\x1f\x7f", "c\uffff", "d\ufffe")

    def test_an_upload_of_such_a_key_has_responses_that_parse(self):
        for key in self.KEYS:
            upload = self.b | {"Key": key, "UploadId": self.s3.create_multipart_upload(**self.b, Key=key)["UploadId"]}
            part = {"PartNumber": 1, "ETag": self.s3.upload_part(**upload, PartNumber=1, Body=b"x")["ETag"]}
            self.assertEqual(len(self.s3.list_parts(**upload)["Parts"]), 1)
            listed = self.s3.list_multipart_uploads(**self.b, EncodingType="url", UploadIdMarker="\x01")["Uploads"]
            self.assertEqual([urllib.parse.unquote(found["Key"]) for found in listed], [key])
            location = self.s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": [part]})["Location"]
            self.assertEqual(urllib.parse.unquote(location), f"{ENDPOINT}/{self.bucket}/{key}")
            with self.assertRaises(self.s3.exceptions.NoSuchKey):
                self.s3.get_object(**self.b, Key=key + key)
        self.assertEqual(self.keys(), [*self.KEYS, "k"])
        deleted = self.s3.delete_objects(**self.b, Delete={"Objects": [{"Key": key} for key in self.KEYS]})["Deleted"]
        self.assertEqual((len(deleted), self.keys()), (len(self.KEYS), ["k"]))

    def test_a_form_upload_and_a_list_of_buckets_have_responses_that_parse(self):
        self.assertEqual(self.s3.list_buckets(Prefix="\x01")["Buckets"], [])
        for name, value, status in (("success_action_status", "201", 201), ("success_action_redirect", "http://a.test/\x01", 303)):
            form = self.s3.generate_presigned_post(**self.b, Key="a\x01", Fields={name: value}, Conditions=[{name: value}])["fields"]
            fields = "".join(f'--x\r\nContent-Disposition: form-data; name="{field}"\r\n\r\n{text}\r\n' for field, text in form.items())
            body = fields + '--x\r\nContent-Disposition: form-data; name="file"; filename="f"\r\n\r\ndata\r\n--x--\r\n'
            response = send("POST", f"/{self.bucket}", body.encode(), {"Content-Type": "multipart/form-data; boundary=x"})
            self.assertEqual(response.status, status)
            self.assertNotIn(b"\x01", response.body)

    def test_a_listing_without_url_encoding_keeps_the_name_as_a_character_reference(self):
        self.s3.put_object(**self.b, Key="a\x01\uffff")
        self.assertEqual(self.call("GET", "?prefix=a").element("Key"), "a&#1;&#65535;")

    def test_a_configuration_that_could_not_be_returned_is_rejected(self):
        for text in ("&#1;", "\x01", "\uffff"):
            self.assertEqual(
                self.call("PUT", "?lifecycle", RULE.format(f"<Filter><Prefix>{text}</Prefix></Filter>", 1)).outcome, (400, "MalformedXML")
            )


class Presigned(Case):
    def url(self, operation, version, **parameters):
        """Version 2 carries headers in the query by itself; for version 4 they are moved there, as the SDK for JavaScript does."""
        s3 = client("alice", signature_version=version)

        def hoist(request, **_):
            moved = {name: request.headers[name] for name in request.headers if name.lower().startswith("x-amz-")}
            for name in moved:
                del request.headers[name]
            request.url += "?" + urllib.parse.urlencode(moved, quote_via=urllib.parse.quote)

        if version == "s3v4":
            s3.meta.events.register("before-sign.s3", hoist)
        return s3.generate_presigned_url(operation, Params=self.b | parameters)

    def test_headers_in_the_query_take_effect(self):
        for version in ("s3", "s3v4"):
            with self.subTest(version):
                more = {"Metadata": {"by": "ann b"}, "Tagging": "a=1&b=2", "ServerSideEncryption": "AES256", "ACL": "public-read"}
                self.assertEqual(send("PUT", self.url("put_object", version, Key=version, **more), b"data").status, 200)
                found = self.s3.get_object(**self.b, Key=version)
                self.assertEqual((found["Metadata"], found.get("TagCount"), found.get("ServerSideEncryption")), ({"by": "ann b"}, 2, "AES256"))
                self.assertEqual(send("GET", f"/{self.bucket}/{version}").body, b"data")
                self.assertEqual(send("PUT", self.url("copy_object", version, Key=version, CopySource=f"{self.bucket}/k")).status, 200)
                self.assertEqual(self.call("GET", f"/{version}").body, b"hello")

    def test_a_policy_sees_headers_in_the_query(self):
        deny = '{"Statement": {"Effect": "Deny", "Principal": "*", "Action": "s3:PutObject", "Resource": "arn:aws:s3:::BUCKET/*", "Condition": {"StringEquals": {"s3:x-amz-acl": "public-read"}}}}'
        self.s3.put_bucket_policy(**self.b, Policy=deny.replace("BUCKET", self.bucket))
        for version in ("s3", "s3v4"):
            self.assertEqual(send("PUT", self.url("put_object", version, Key="p", ACL="public-read")).outcome, (403, "AccessDenied"))

    def test_a_header_cannot_be_added_to_a_signed_url(self):
        for version in ("s3", "s3v4"):
            url = self.url("put_object", version, Key="p", Metadata={"a": "1"})
            for added in ("x-amz-acl=public-read", "X-Amz-Acl=public-read", "x-amz-meta-a=2"):
                self.assertIn(send("PUT", f"{url}&{added}").status, (400, 403), (version, added))
        self.assert_untouched()

    def test_a_presigned_checksum_is_verified_unless_it_is_that_of_no_data(self):
        for of, status in ((b"", 200), (b"data", 200), (b"other", 400)):
            self.assertEqual(send("PUT", self.url("put_object", "s3v4", Key="p", ChecksumCRC32=crc32(of)), b"data").status, status, of)

    def test_a_payload_hash_in_the_query_is_verified(self):
        self.s3.put_bucket_acl(**self.b, ACL="public-read-write")
        url = f"/{self.bucket}/p?X-Amz-Content-Sha256={hashlib.sha256(b'data').hexdigest()}"
        self.assertEqual([send("PUT", url, body).outcome for body in (b"other", b"data")], [(400, "XAmzContentSHA256Mismatch"), (200, "")])

    def test_of_concurrent_large_bodies_only_those_with_their_payload_hash_are_stored(self):
        self.s3.put_bucket_acl(**self.b, ACL="public-read-write")

        def put(number):
            body = bytes([number]) * (1_000_000 + 77 * number)
            headers = {"x-amz-content-sha256": hashlib.sha256(body).hexdigest()}
            return send("PUT", f"/{self.bucket}/large{number}", body[:-1] + b"x" if number % 2 else body, headers).outcome

        with ThreadPoolExecutor(6) as pool:
            self.assertEqual(list(pool.map(put, range(6))), [(200, ""), (400, "XAmzContentSHA256Mismatch")] * 3)
        listed = self.s3.list_objects_v2(**self.b, Prefix="large")["Contents"]
        self.assertEqual([it["Key"] for it in listed], ["large0", "large2", "large4"])

    def test_a_malformed_signature_is_a_400(self):
        url = client("alice", signature_version="s3v4").generate_presigned_url("get_object", Params=self.b | {"Key": "k"})
        wrong = [re.sub(f"X-Amz-{part}=", "x-gone=", url) for part in ("Algorithm", "Credential", "Date", "Expires", "SignedHeaders", "Signature")]
        wrong += [url.replace("Expires=3600", "Expires=soon"), url.replace("HMAC-SHA256", "HMAC-MD5"), re.sub(r"%2F\d{8}%2F", "%2F20200101%2F", url)]
        for each in wrong:
            self.assertEqual(send("GET", each).outcome, (400, "AuthorizationQueryParametersError"), each)


class Headers(Case):
    def test_a_header_that_asks_for_more_than_is_done_is_rejected(self):
        for name, value in (
            ("x-amz-write-offset-bytes", "5"),
            ("x-amz-tags", "a=1"),
            ("x-amz-storageclass", "GLACIER"),
            ("x-amz-expected-owner", "bob"),
            ("x-amz-metadata-colour", "blue"),
            ("x-amz-object-lock-event-hold", "ON"),
            ("x-amz-object-lock-legalhold", "ON"),
            ("x-amz-server-side-encryption-algorithm", "AES256"),
            ("Content-Range", "bytes 5-7/8"),
            ("If-Unmodified-Since", "Sat, 29 Oct 1994 19:43:31 GMT"),
        ):
            self.assertEqual(self.call("PUT", "/k", "abc", {name: value}).outcome, (501, "NotImplemented"), name)
        self.assert_untouched()

    def test_an_unknown_header_stops_a_deletion_and_no_read(self):
        self.assertEqual(self.call("DELETE", "/k", headers={"x-amz-dry-run": "true"}).outcome, (501, "NotImplemented"))
        self.assertEqual(self.call("GET", "/k", headers={"x-amz-dry-run": "true"}).body, b"hello")

    def test_a_subresource_that_is_not_served_is_not_taken_for_the_object(self):
        for method, rest in (("GET", "/k?annotation"), ("GET", "?abac"), ("PUT", "/k?tagging&annotation"), ("GET", "/k?versionid=1")):
            self.assertEqual(self.call(method, rest).outcome, (501, "NotImplemented"), rest)
        self.assertEqual(self.call("GET", "/k?v=3").body, b"hello")

    def test_a_value_outside_its_enum_is_invalid(self):
        copy = {"x-amz-copy-source": f"{self.bucket}/k"}
        for method, rest, headers in (
            ("PUT", "/c", copy | {"x-amz-metadata-directive": "REPLACED"}),
            ("PUT", "/c", copy | {"x-amz-tagging-directive": "replace"}),
            ("PUT", "-new", {"x-amz-object-ownership": "BucketOwnerEnforcd"}),
            ("GET", "/k?attributes", {"x-amz-object-attributes": "ETag,Size"}),
            ("GET", "?encoding-type=base64", {}),
            ("GET", "?list-type=3", {}),
            ("GET", "/k?versionId=no%20such", {}),
        ):
            self.assertEqual(self.call(method, rest, headers=headers).outcome, (400, "InvalidArgument"), (rest, headers))

    def test_user_metadata_may_have_the_name_of_another_property(self):
        metadata = {"x-amz-checksum-crc32": "AAAAAA==", "x-amz-checksum-type": "t", "x-amz-checksum-parts": "p", "secret": "s", "algorithm": "a"}
        self.s3.put_object(**self.b, Key="m", Body=b"data", Metadata=metadata)
        self.s3.copy_object(**self.b, Key="c", CopySource=f"{self.bucket}/m")
        for key in "mc":
            found = self.s3.get_object(**self.b, Key=key, ChecksumMode="ENABLED")
            self.assertEqual((found["Metadata"], found["Body"].read()), (metadata, b"data"))

    def test_a_stored_header_comes_back_as_it_was_sent(self):
        sent = {"Expires": "0", "Content-Disposition": "inline; filename=ü", "Content-Encoding": "gzip,br", "x-amz-meta-a": "=?x?Q?y?="}
        self.assertEqual(self.call("PUT", "/s", headers=sent).status, 200)
        found = self.call("HEAD", "/s").headers
        self.assertEqual({name: found[name].encode("latin-1").decode() for name in sent}, sent)
        self.assertEqual(self.call("POST", "/s?uploads", headers={"Content-Type": "multipart/form-data; boundary=b"}).status, 200)

    def test_get_and_head_override_response_headers_alike(self):
        for method in ("GET", "HEAD"):
            found = self.call(method, "/k?response-expires=0&response-content-type=a%2Fb").headers
            self.assertEqual((found["Expires"], found.get_all("Content-Type")), ("0", ["a/b"]), method)

    def test_a_range_or_date_that_makes_no_sense_is_ignored(self):
        for header in ({"Range": "bytes=0-1,3-4"}, {"Range": "bytes=3-1"}, {"Range": "lines=1-2"}, {"If-Modified-Since": "yesterday"}):
            response = self.call("GET", "/k", headers=header)
            self.assertEqual((response.status, response.body), (200, b"hello"), header)

    def test_a_condition_may_list_etags(self):
        among, others = f'"a", {self.etag}', '"a", "b"'
        for method, name, value, status in (
            ("GET", "If-Match", among, 200),
            ("GET", "If-Match", others, 412),
            ("GET", "If-Match", "not_it", 412),
            ("GET", "If-None-Match", among, 304),
            ("GET", "If-None-Match", others, 200),
            ("PUT", "If-Match", others, 412),
            ("PUT", "If-None-Match", among, 412),
            ("DELETE", "If-Match", others, 412),
            ("PUT", "If-Match", among, 200),
            ("DELETE", "If-Match", f'"a", "{hashlib.md5().hexdigest()}"', 204),
        ):
            self.assertEqual(self.call(method, "/k", headers={name: value}).status, status, (method, name, value))


class Checksums(Case):
    def chunked(self, rest, data, trailers, announced="x-amz-checksum-crc32", method="PUT"):
        headers = {"x-amz-decoded-content-length": str(len(data))} | ({"x-amz-trailer": announced} if announced else {})
        body = f"{len(data):x}\r\n{data}\r\n0\r\n{trailers}\r\n"
        return self.call(method, rest, body, headers, payload="STREAMING-UNSIGNED-PAYLOAD-TRAILER").outcome

    def test_every_algorithm_is_verified(self):
        for name in ("md5", "sha1", "sha256", "sha512"):
            header = {f"x-amz-checksum-{name}": b64(hashlib.new(name, b"hello").digest())}
            self.assertEqual(self.call("PUT", "/k", "hello", header).status, 200, name)
            self.assertEqual(self.call("PUT", "/k", "other", header).outcome, (400, "BadDigest"), name)
        for name, size in (("xxhash64", 8), ("xxhash3", 8), ("xxhash128", 16)):
            self.assertEqual(self.call("PUT", "/k", "other", {f"x-amz-checksum-{name}": b64(bytes(size))}).outcome, (400, "BadDigest"), name)
        self.assertEqual(self.call("PUT", "/k", "other", payload="not-a-hash").outcome, (400, "InvalidArgument"))
        self.assert_untouched()

    def test_the_checksum_of_a_document_is_verified(self):
        for header in ({"Content-MD5": WRONG_MD5}, {"x-amz-checksum-crc32": crc32(b"other")}):
            for method, rest, body in (
                ("POST", "?delete", DELETE.format("k")),
                ("PUT", "?lifecycle", RULE.format("<Filter/>", 1)),
                ("PUT", "?policy", "{}"),
            ):
                self.assertEqual(self.call(method, rest, body, header).outcome, (400, "BadDigest"), (rest, header))
        wrong = f"x-amz-checksum-crc32:{crc32(b'other')}\r\n"
        self.assertEqual(self.chunked("?delete", DELETE.format("k"), wrong, method="POST"), (400, "BadDigest"))
        self.assert_untouched()

    def test_trailers_are_exactly_those_that_were_announced(self):
        right = f"x-amz-checksum-crc32:{crc32(b'other')}\r\n"
        self.assertEqual(self.chunked("/k", "other", ""), (400, "MalformedTrailerError"))
        self.assertEqual(self.chunked("/k", "other", right, announced=None), (400, "MalformedTrailerError"))
        self.assertEqual(self.chunked("/k", "other", "x-amz-checksum-blake3:AA==\r\n", announced="x-amz-checksum-blake3"), (400, "InvalidRequest"))
        self.assertEqual(self.chunked("/k", "wrong", "\r\n" + right), (400, "BadDigest"))
        framed = self.call("PUT", "/k", "5\r\nother\r\n0\r\n\r\n", payload="STREAMING-UNSIGNED-PAYLOAD-TRAILER")
        self.assertEqual(framed.outcome, (411, "MissingContentLength"))
        self.assert_untouched()
        self.assertEqual(self.chunked("/k", "other", right), (200, ""))

    def test_the_checksum_of_a_form_is_verified(self):
        for field in ("Content-MD5", "x-amz-checksum-md5"):
            form = self.s3.generate_presigned_post(self.bucket, "k", {field: WRONG_MD5}, [{field: WRONG_MD5}])
            fields = form["fields"] | {"file": "other"}
            body = "".join(f'--b\r\nContent-Disposition: form-data; name="{name}"\r\n\r\n{value}\r\n' for name, value in fields.items()) + "--b--\r\n"
            self.assertEqual(
                send("POST", form["url"], body.encode(), {"Content-Type": "multipart/form-data; boundary=b"}).outcome, (400, "BadDigest")
            )
        self.assert_untouched()


class Buckets(Case):
    def test_a_new_bucket_has_its_tags_and_region(self):
        name, tags = f"{self.bucket}-eu", [{"Key": "a", "Value": "b"}]
        self.s3.create_bucket(Bucket=name, CreateBucketConfiguration={"LocationConstraint": self.bucket, "Tags": tags})
        self.assertEqual(self.s3.get_bucket_tagging(Bucket=name)["TagSet"], tags)
        self.assertEqual([self.s3.head_bucket(Bucket=each)["BucketRegion"] for each in (name, self.bucket)], [self.bucket, "us-east-1"])
        self.assertEqual([found["Name"] for found in self.s3.list_buckets(BucketRegion=self.bucket)["Buckets"]], [name])

    def test_a_user_who_may_not_tag_buckets_creates_none_with_tags(self):
        user, policy = client(self.bucket), pathlib.Path(os.environ["S3_WORK"]) / "no-tags.json"
        policy.write_text(json.dumps({"Statement": {"Effect": "Deny", "Action": "s3:PutBucketTagging", "Resource": "*"}}))
        ozone("admin", "policy", "set", self.bucket, "no-tags", str(policy))
        with self.assertRaisesRegex(user.exceptions.ClientError, "AccessDenied"):
            user.create_bucket(Bucket=f"{self.bucket}-new", CreateBucketConfiguration={"Tags": [{"Key": "a", "Value": "b"}]})
        user.create_bucket(Bucket=f"{self.bucket}-new")

    def test_buckets_of_others_do_not_end_a_listing(self):
        for user, suffix in (("bob", "a"), ("bob", "b"), ("alice", "c")):
            client(user).create_bucket(Bucket=f"{self.bucket}-{suffix}")
        pages = self.s3.get_paginator("list_buckets").paginate(Prefix=self.bucket, PaginationConfig={"PageSize": 1})
        self.assertEqual([found["Name"] for page in pages for found in page["Buckets"]], [self.bucket, f"{self.bucket}-c"])


class Errors(Case):
    def test_a_message_begins_with_the_sentence_of_aws_and_names_the_limit(self):
        for response, begins, holds in (
            (self.call("GET", "/k", headers={"If-Match": '"other"'}), "At least one of the pre-conditions", ""),
            (self.call("GET", "", headers={"x-amz-expected-bucket-owner": "bob"}), "Access Denied", ""),
            (self.call("GET", "/none"), "The specified key does not exist.", ""),
            (self.call("PUT", "/" + "k" * 1025), "Your key is too long", "1024"),
            (self.call("PUT", "/k", headers={"x-amz-meta-a": "x" * 2048}), "Your metadata headers exceed", "2048"),
            (signed("PUT", "/Bad_Name"), "The specified bucket is not valid.", "Bad_Name"),
        ):
            self.assertRegex(response.element("Message"), f"^{begins}.*{holds}")
            self.assertEqual(response.element("RequestId"), response.headers["x-amz-request-id"])

    def test_an_error_names_what_it_is_about(self):
        missing = self.call("GET", "-none")
        self.assertEqual((missing.element("Message"), missing.element("BucketName")), ("The specified bucket does not exist", f"{self.bucket}-none"))
        self.assertEqual(self.call("PUT", "/k", headers={"If-None-Match": "*"}).element("Condition"), "If-None-Match")
        with self.assertRaises(self.s3.exceptions.NoSuchKey):
            self.s3.get_object(**self.b, Key="control\x01")
        preflight = send("OPTIONS", f"/{self.bucket}/k", headers={"Origin": "http://a.test", "Access-Control-Request-Method": "GET"})
        self.assertEqual(preflight.outcome, (403, "AccessForbidden"))

    def test_the_mistake_of_a_client_is_no_error_in_the_log(self):
        def errors():
            return sum(
                log.read_text(errors="replace").count("ERROR") for log in pathlib.Path(os.environ["S3_WORK"]).glob("*.log") if "audit" not in log.name
            )

        before = errors()
        mistakes = (signed("PUT", "/Bad_Name"), self.call("GET", "?max-keys=many"), self.call("PUT", "?tagging", "<Tagging/>"))
        self.assertEqual(([response.status for response in mistakes], errors()), ([400] * 3, before))

    def test_a_rejection_keeps_the_connection_or_says_that_it_ends(self):
        for length, sent in ((5, b"hello"), (5, b""), (1 << 20, b"hello")):
            with self.subTest((length, sent)), socket.create_connection((PLACE.hostname, PLACE.port), timeout=50) as connection:
                connection.sendall(f"PUT /no-such-bucket/k HTTP/1.1\r\nHost: h\r\nContent-Length: {length}\r\n\r\n".encode() + sent)
                response = http.client.HTTPResponse(connection)
                response.begin()
                response.read()
                self.assertEqual((response.status, response.will_close), (404, len(sent) < length))
                if not response.will_close:
                    connection.sendall(b"GET / HTTP/1.1\r\nHost: h\r\n\r\n")
                    self.assertIn(b" 403 ", connection.recv(99))
