"""No part of a request is dropped, and errors are those of AWS: requests that SDKs do not send, or that `s3s` reads wrongly."""

import hashlib
import http.client
import json
import re
import socket
import urllib.parse
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.s3.gateway import ACCESS_CONTROL, MASTER_KEYS, WEBHOOK, WEBSITES, Bucket, Client, S3Cluster
from tests.s3.raw_requests import DELETE, assert_untouched, b64, call, crc32, send, signed

pytestmark = pytest.mark.s3_cluster(ACCESS_CONTROL | MASTER_KEYS | WEBHOOK | WEBSITES)

WRONG_MD5 = "1B2M2Y8AsgTpgAmY7PhCfg=="
# XML 1.0 has no way to write most control characters, U+FFFE and U+FFFF.
NON_XML_KEYS = ("a\x01", "b\x1f\x7f", "c\uffff", "d\ufffe")
RULE = "<LifecycleConfiguration><Rule>{}<Status>Enabled</Status><Expiration><Days>{}</Days></Expiration></Rule></LifecycleConfiguration>"


@pytest.fixture
def s3(cluster: S3Cluster) -> Client:
    return cluster.client(signature_version="s3v4")


@pytest.fixture
def bucket(bucket: Bucket) -> Bucket:
    bucket.s3.put_object(Bucket=bucket, Key="k", Body=b"hello")
    return bucket


def test_cdata_is_text(s3: Client, bucket: Bucket) -> None:
    assert call(bucket, "PUT", "?lifecycle", RULE.format("<Filter><Prefix><![CDATA[tmp/]]></Prefix></Filter>", 1)).status == 200
    assert s3.get_bucket_lifecycle_configuration(Bucket=bucket)["Rules"][0]["Filter"] == {"Prefix": "tmp/"}
    s3.put_object(Bucket=bucket, Key="k&b", Body=b"")
    call(bucket, "POST", "?delete", DELETE.format("k<![CDATA[&b]]>"))
    assert_untouched(bucket)


def test_a_rule_is_never_widened_by_skipping_a_part_of_it(bucket: Bucket) -> None:
    for scope, days in (("<Filter>tmp/</Filter>", 1), ("<Filter Prefix='tmp/'/>", 1), ("tmp/<Filter/>", 1), ("<Filter/>", "1e3")):
        assert call(bucket, "PUT", "?lifecycle", RULE.format(scope, days)).outcome == (400, "MalformedXML"), scope
    assert call(bucket, "GET", "?lifecycle").status == 404


def test_a_misspelled_element_or_value_is_malformed(bucket: Bucket) -> None:
    owner = "<Rule><ObjectOwnership>{}</ObjectOwnership></Rule>"
    for resource, root, content in (
        ("publicAccessBlock", "PublicAccessBlockConfiguration", "<BlockPublicACLs>true</BlockPublicACLs>"),
        ("ownershipControls", "OwnershipControls", owner.format("BucketOwnerEnforcd")),
        ("ownershipControls", "OwnershipControls", owner.format("ObjectWriter") + owner.format("BucketOwnerEnforced")),
        ("versioning", "VersioningConfiguration", "<Status>Enabled</Status><MfaDelete>enabled</MfaDelete>"),
    ):
        assert call(bucket, "PUT", f"?{resource}", f"<{root}>{content}</{root}>").outcome == (400, "MalformedXML"), content


def test_a_website_that_contradicts_itself_is_rejected(bucket: Bucket) -> None:
    index = "<IndexDocument><Suffix>i</Suffix></IndexDocument>"
    redirect = index + "<RoutingRules><RoutingRule><Redirect>{}</Redirect></RoutingRule></RoutingRules>"
    for content in (
        "<RedirectAllRequestsTo><HostName>h</HostName></RedirectAllRequestsTo><ErrorDocument><Key>e</Key></ErrorDocument>",
        redirect.format("<ReplaceKeyWith>a</ReplaceKeyWith><ReplaceKeyPrefixWith>b</ReplaceKeyPrefixWith>"),
        redirect.format("<HttpRedirectCode>200</HttpRedirectCode>"),
        redirect.format("<Protocol>ftp</Protocol>"),
        redirect.format(""),
    ):
        assert call(bucket, "PUT", "?website", f"<WebsiteConfiguration>{content}</WebsiteConfiguration>").status == 400, content


def test_a_tag_has_the_characters_that_aws_allows(bucket: Bucket) -> None:
    for tags in ("a=%3Cb%3E", "a%0A=b", "aws:a=b"):
        assert call(bucket, "PUT", "/t", headers={"x-amz-tagging": tags}).outcome == (400, "InvalidTag"), tags


def test_a_carriage_return_in_a_key_survives_an_xml_parser(bucket: Bucket) -> None:
    call(bucket, "PUT", "/Icon%0D")
    call(bucket, "POST", "/Icon%0D?uploads")
    for listing in ("?prefix=Icon", "?versions&prefix=Icon", "?uploads"):
        assert call(bucket, "GET", listing).element("Key") == "Icon&#13;", listing


def test_an_upload_of_a_key_that_xml_cannot_hold_has_responses_that_parse(cluster: S3Cluster, s3: Client, bucket: Bucket) -> None:
    for key in NON_XML_KEYS:
        upload = bucket.begin_upload(key)
        part = {"PartNumber": 1, "ETag": s3.upload_part(**upload, PartNumber=1, Body=b"x")["ETag"]}
        assert len(s3.list_parts(**upload)["Parts"]) == 1
        listed = s3.list_multipart_uploads(Bucket=bucket, EncodingType="url", UploadIdMarker="\x01")["Uploads"]
        assert [urllib.parse.unquote(found["Key"]) for found in listed] == [key]
        location = s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": [part]})["Location"]
        assert urllib.parse.unquote(location) == f"{cluster.endpoint}/{bucket}/{key}"
        with pytest.raises(s3.exceptions.NoSuchKey):
            s3.get_object(Bucket=bucket, Key=key + key)
    assert bucket.keys() == [*NON_XML_KEYS, "k"]
    deleted = s3.delete_objects(Bucket=bucket, Delete={"Objects": [{"Key": key} for key in NON_XML_KEYS]})["Deleted"]
    assert (len(deleted), bucket.keys()) == (len(NON_XML_KEYS), ["k"])


def test_a_form_upload_and_a_list_of_buckets_have_responses_that_parse(cluster: S3Cluster, s3: Client, bucket: Bucket) -> None:
    assert s3.list_buckets(Prefix="\x01")["Buckets"] == []
    for name, value, status in (("success_action_status", "201", 201), ("success_action_redirect", "http://a.test/\x01", 303)):
        form = s3.generate_presigned_post(Bucket=bucket, Key="a\x01", Fields={name: value}, Conditions=[{name: value}])["fields"]
        fields = "".join(f'--x\r\nContent-Disposition: form-data; name="{field}"\r\n\r\n{text}\r\n' for field, text in form.items())
        body = fields + '--x\r\nContent-Disposition: form-data; name="file"; filename="f"\r\n\r\ndata\r\n--x--\r\n'
        response = send(cluster, "POST", f"/{bucket}", body.encode(), {"Content-Type": "multipart/form-data; boundary=x"})
        assert response.status == status
        assert b"\x01" not in response.body


def test_a_listing_without_url_encoding_keeps_the_name_as_a_character_reference(s3: Client, bucket: Bucket) -> None:
    s3.put_object(Bucket=bucket, Key="a\x01\uffff")
    assert call(bucket, "GET", "?prefix=a").element("Key") == "a&#1;&#65535;"


def test_a_configuration_that_could_not_be_returned_is_rejected(bucket: Bucket) -> None:
    for text in ("&#1;", "\x01", "\uffff"):
        assert call(bucket, "PUT", "?lifecycle", RULE.format(f"<Filter><Prefix>{text}</Prefix></Filter>", 1)).outcome == (400, "MalformedXML")


def presign(bucket, operation, version, **parameters):
    """Version 2 carries headers in the query by itself; for version 4 they are moved there, as the SDK for JavaScript does."""
    signer = bucket.cluster.client(signature_version=version)

    def hoist(request, **_):
        moved = {name: request.headers[name] for name in request.headers if name.lower().startswith("x-amz-")}
        for name in moved:
            del request.headers[name]
        request.url += "?" + urllib.parse.urlencode(moved, quote_via=urllib.parse.quote)

    if version == "s3v4":
        signer.meta.events.register("before-sign.s3", hoist)
    return signer.generate_presigned_url(operation, Params={"Bucket": bucket} | parameters)


def test_headers_in_the_query_take_effect(cluster: S3Cluster, s3: Client, bucket: Bucket) -> None:
    for version in ("s3", "s3v4"):
        more = {"Metadata": {"by": "ann b"}, "Tagging": "a=1&b=2", "ServerSideEncryption": "AES256", "ACL": "public-read"}
        assert send(cluster, "PUT", presign(bucket, "put_object", version, Key=version, **more), b"data").status == 200, version
        found = s3.get_object(Bucket=bucket, Key=version)
        assert (found["Metadata"], found.get("TagCount"), found.get("ServerSideEncryption")) == ({"by": "ann b"}, 2, "AES256"), version
        assert send(cluster, "GET", f"/{bucket}/{version}").body == b"data", version
        assert send(cluster, "PUT", presign(bucket, "copy_object", version, Key=version, CopySource=f"{bucket}/k")).status == 200, version
        assert call(bucket, "GET", f"/{version}").body == b"hello", version


def test_a_policy_sees_headers_in_the_query(cluster: S3Cluster, s3: Client, bucket: Bucket) -> None:
    deny = '{"Statement": {"Effect": "Deny", "Principal": "*", "Action": "s3:PutObject", "Resource": "arn:aws:s3:::BUCKET/*", "Condition": {"StringEquals": {"s3:x-amz-acl": "public-read"}}}}'
    s3.put_bucket_policy(Bucket=bucket, Policy=deny.replace("BUCKET", bucket))
    for version in ("s3", "s3v4"):
        assert send(cluster, "PUT", presign(bucket, "put_object", version, Key="p", ACL="public-read")).outcome == (403, "AccessDenied")


def test_a_header_cannot_be_added_to_a_signed_url(cluster: S3Cluster, bucket: Bucket) -> None:
    for version in ("s3", "s3v4"):
        url = presign(bucket, "put_object", version, Key="p", Metadata={"a": "1"})
        for added in ("x-amz-acl=public-read", "X-Amz-Acl=public-read", "x-amz-meta-a=2"):
            assert send(cluster, "PUT", f"{url}&{added}").status in (400, 403), (version, added)
    assert_untouched(bucket)


def test_a_presigned_checksum_is_verified_unless_it_is_that_of_no_data(cluster: S3Cluster, bucket: Bucket) -> None:
    for of, status in ((b"", 200), (b"data", 200), (b"other", 400)):
        assert send(cluster, "PUT", presign(bucket, "put_object", "s3v4", Key="p", ChecksumCRC32=crc32(of)), b"data").status == status, of


def test_a_payload_hash_in_the_query_is_verified(cluster: S3Cluster, s3: Client, bucket: Bucket) -> None:
    s3.put_bucket_acl(Bucket=bucket, ACL="public-read-write")
    url = f"/{bucket}/p?X-Amz-Content-Sha256={hashlib.sha256(b'data').hexdigest()}"
    assert [send(cluster, "PUT", url, body).outcome for body in (b"other", b"data")] == [(400, "XAmzContentSHA256Mismatch"), (200, "")]


def test_of_concurrent_large_bodies_only_those_with_their_payload_hash_are_stored(cluster: S3Cluster, s3: Client, bucket: Bucket) -> None:
    s3.put_bucket_acl(Bucket=bucket, ACL="public-read-write")

    def put(number):
        body = bytes([number]) * (1_000_000 + 77 * number)
        headers = {"x-amz-content-sha256": hashlib.sha256(body).hexdigest()}
        return send(cluster, "PUT", f"/{bucket}/large{number}", body[:-1] + b"x" if number % 2 else body, headers).outcome

    with ThreadPoolExecutor(6) as pool:
        assert list(pool.map(put, range(6))) == [(200, ""), (400, "XAmzContentSHA256Mismatch")] * 3
    listed = s3.list_objects_v2(Bucket=bucket, Prefix="large")["Contents"]
    assert [it["Key"] for it in listed] == ["large0", "large2", "large4"]


def test_a_malformed_signature_is_a_400(cluster: S3Cluster, bucket: Bucket) -> None:
    url = cluster.client(signature_version="s3v4").generate_presigned_url("get_object", Params={"Bucket": bucket, "Key": "k"})
    wrong = [re.sub(f"X-Amz-{part}=", "x-gone=", url) for part in ("Algorithm", "Credential", "Date", "Expires", "SignedHeaders", "Signature")]
    wrong += [url.replace("Expires=3600", "Expires=soon"), url.replace("HMAC-SHA256", "HMAC-MD5"), re.sub(r"%2F\d{8}%2F", "%2F20200101%2F", url)]
    for each in wrong:
        assert send(cluster, "GET", each).outcome == (400, "AuthorizationQueryParametersError"), each


def test_a_header_that_asks_for_more_than_is_done_is_rejected(bucket: Bucket) -> None:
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
        assert call(bucket, "PUT", "/k", "abc", {name: value}).outcome == (501, "NotImplemented"), name
    assert_untouched(bucket)


def test_an_unknown_header_stops_a_deletion_and_no_read(bucket: Bucket) -> None:
    assert call(bucket, "DELETE", "/k", headers={"x-amz-dry-run": "true"}).outcome == (501, "NotImplemented")
    assert call(bucket, "GET", "/k", headers={"x-amz-dry-run": "true"}).body == b"hello"


def test_a_subresource_that_is_not_served_is_not_taken_for_the_object(bucket: Bucket) -> None:
    for method, rest in (("GET", "/k?annotation"), ("GET", "?abac"), ("PUT", "/k?tagging&annotation"), ("GET", "/k?versionid=1")):
        assert call(bucket, method, rest).outcome == (501, "NotImplemented"), rest
    assert call(bucket, "GET", "/k?v=3").body == b"hello"


def test_a_value_outside_its_enum_is_invalid(bucket: Bucket) -> None:
    copy = {"x-amz-copy-source": f"{bucket}/k"}
    for method, rest, headers in (
        ("PUT", "/c", copy | {"x-amz-metadata-directive": "REPLACED"}),
        ("PUT", "/c", copy | {"x-amz-tagging-directive": "replace"}),
        ("PUT", "-new", {"x-amz-object-ownership": "BucketOwnerEnforcd"}),
        ("GET", "/k?attributes", {"x-amz-object-attributes": "ETag,Size"}),
        ("GET", "?encoding-type=base64", {}),
        ("GET", "?list-type=3", {}),
        ("GET", "/k?versionId=no%20such", {}),
    ):
        assert call(bucket, method, rest, headers=headers).outcome == (400, "InvalidArgument"), (rest, headers)


def test_user_metadata_may_have_the_name_of_another_property(s3: Client, bucket: Bucket) -> None:
    metadata = {"x-amz-checksum-crc32": "AAAAAA==", "x-amz-checksum-type": "t", "x-amz-checksum-parts": "p", "secret": "s", "algorithm": "a"}
    s3.put_object(Bucket=bucket, Key="m", Body=b"data", Metadata=metadata)
    s3.copy_object(Bucket=bucket, Key="c", CopySource=f"{bucket}/m")
    for key in "mc":
        found = s3.get_object(Bucket=bucket, Key=key, ChecksumMode="ENABLED")
        assert (found["Metadata"], found["Body"].read()) == (metadata, b"data")


def test_a_stored_header_comes_back_as_it_was_sent(bucket: Bucket) -> None:
    sent = {"Expires": "0", "Content-Disposition": "inline; filename=ü", "Content-Encoding": "gzip,br", "x-amz-meta-a": "=?x?Q?y?="}
    assert call(bucket, "PUT", "/s", headers=sent).status == 200
    found = call(bucket, "HEAD", "/s").headers
    assert {name: found[name].encode("latin-1").decode() for name in sent} == sent
    assert call(bucket, "POST", "/s?uploads", headers={"Content-Type": "multipart/form-data; boundary=b"}).status == 200


def test_get_and_head_override_response_headers_alike(bucket: Bucket) -> None:
    for method in ("GET", "HEAD"):
        found = call(bucket, method, "/k?response-expires=0&response-content-type=a%2Fb").headers
        assert (found["Expires"], found.get_all("Content-Type")) == ("0", ["a/b"]), method


def test_a_range_or_date_that_makes_no_sense_is_ignored(bucket: Bucket) -> None:
    for header in ({"Range": "bytes=0-1,3-4"}, {"Range": "bytes=3-1"}, {"Range": "lines=1-2"}, {"If-Modified-Since": "yesterday"}):
        response = call(bucket, "GET", "/k", headers=header)
        assert (response.status, response.body) == (200, b"hello"), header


def test_a_condition_may_list_etags(s3: Client, bucket: Bucket) -> None:
    etag = s3.head_object(Bucket=bucket, Key="k")["ETag"]
    among, others = f'"a", {etag}', '"a", "b"'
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
        assert call(bucket, method, "/k", headers={name: value}).status == status, (method, name, value)


def send_chunked(bucket, rest, data, trailers, announced="x-amz-checksum-crc32", method="PUT"):
    headers = {"x-amz-decoded-content-length": str(len(data))} | ({"x-amz-trailer": announced} if announced else {})
    body = f"{len(data):x}\r\n{data}\r\n0\r\n{trailers}\r\n"
    return call(bucket, method, rest, body, headers, payload="STREAMING-UNSIGNED-PAYLOAD-TRAILER").outcome


def test_every_algorithm_is_verified(bucket: Bucket) -> None:
    for name in ("md5", "sha1", "sha256", "sha512"):
        header = {f"x-amz-checksum-{name}": b64(hashlib.new(name, b"hello").digest())}
        assert call(bucket, "PUT", "/k", "hello", header).status == 200, name
        assert call(bucket, "PUT", "/k", "other", header).outcome == (400, "BadDigest"), name
    for name, size in (("xxhash64", 8), ("xxhash3", 8), ("xxhash128", 16)):
        assert call(bucket, "PUT", "/k", "other", {f"x-amz-checksum-{name}": b64(bytes(size))}).outcome == (400, "BadDigest"), name
    assert call(bucket, "PUT", "/k", "other", payload="not-a-hash").outcome == (400, "InvalidArgument")
    assert_untouched(bucket)


def test_the_checksum_of_a_document_is_verified(bucket: Bucket) -> None:
    documents = (("POST", "?delete", DELETE.format("k")), ("PUT", "?lifecycle", RULE.format("<Filter/>", 1)), ("PUT", "?policy", "{}"))
    for header in ({"Content-MD5": WRONG_MD5}, {"x-amz-checksum-crc32": crc32(b"other")}):
        for method, rest, body in documents:
            assert call(bucket, method, rest, body, header).outcome == (400, "BadDigest"), (rest, header)
    wrong = f"x-amz-checksum-crc32:{crc32(b'other')}\r\n"
    assert send_chunked(bucket, "?delete", DELETE.format("k"), wrong, method="POST") == (400, "BadDigest")
    assert_untouched(bucket)


def test_trailers_are_exactly_those_that_were_announced(bucket: Bucket) -> None:
    right = f"x-amz-checksum-crc32:{crc32(b'other')}\r\n"
    assert send_chunked(bucket, "/k", "other", "") == (400, "MalformedTrailerError")
    assert send_chunked(bucket, "/k", "other", right, announced=None) == (400, "MalformedTrailerError")
    assert send_chunked(bucket, "/k", "other", "x-amz-checksum-blake3:AA==\r\n", announced="x-amz-checksum-blake3") == (400, "InvalidRequest")
    assert send_chunked(bucket, "/k", "wrong", "\r\n" + right) == (400, "BadDigest")
    framed = call(bucket, "PUT", "/k", "5\r\nother\r\n0\r\n\r\n", payload="STREAMING-UNSIGNED-PAYLOAD-TRAILER")
    assert framed.outcome == (411, "MissingContentLength")
    assert_untouched(bucket)
    assert send_chunked(bucket, "/k", "other", right) == (200, "")


def test_the_checksum_of_a_form_is_verified(cluster: S3Cluster, s3: Client, bucket: Bucket) -> None:
    for field in ("Content-MD5", "x-amz-checksum-md5"):
        form = s3.generate_presigned_post(bucket, "k", {field: WRONG_MD5}, [{field: WRONG_MD5}])
        fields = form["fields"] | {"file": "other"}
        body = "".join(f'--b\r\nContent-Disposition: form-data; name="{name}"\r\n\r\n{value}\r\n' for name, value in fields.items()) + "--b--\r\n"
        assert send(cluster, "POST", form["url"], body.encode(), {"Content-Type": "multipart/form-data; boundary=b"}).outcome == (400, "BadDigest")
    assert_untouched(bucket)


def test_a_new_bucket_has_its_tags_and_region(s3: Client, bucket: Bucket) -> None:
    name, tags = f"{bucket}-eu", [{"Key": "a", "Value": "b"}]
    s3.create_bucket(Bucket=name, CreateBucketConfiguration={"LocationConstraint": bucket, "Tags": tags})
    assert s3.get_bucket_tagging(Bucket=name)["TagSet"] == tags
    assert [s3.head_bucket(Bucket=each)["BucketRegion"] for each in (name, bucket)] == [bucket, "us-east-1"]
    assert [found["Name"] for found in s3.list_buckets(BucketRegion=bucket)["Buckets"]] == [name]


def test_a_user_who_may_not_tag_buckets_creates_none_with_tags(cluster: S3Cluster, bucket: Bucket) -> None:
    user, policy = cluster.client(bucket), cluster.root / "no-tags.json"
    policy.write_text(json.dumps({"Statement": {"Effect": "Deny", "Action": "s3:PutBucketTagging", "Resource": "*"}}))
    cluster.ozone("admin", "policy", "set", bucket, "no-tags", str(policy))
    with pytest.raises(user.exceptions.ClientError, match="AccessDenied"):
        user.create_bucket(Bucket=f"{bucket}-new", CreateBucketConfiguration={"Tags": [{"Key": "a", "Value": "b"}]})
    user.create_bucket(Bucket=f"{bucket}-new")


def test_buckets_of_others_do_not_end_a_listing(cluster: S3Cluster, s3: Client, bucket: Bucket) -> None:
    for user, suffix in (("bob", "a"), ("bob", "b"), ("alice", "c")):
        cluster.client(user).create_bucket(Bucket=f"{bucket}-{suffix}")
    pages = s3.get_paginator("list_buckets").paginate(Prefix=bucket, PaginationConfig={"PageSize": 1})
    assert [found["Name"] for page in pages for found in page["Buckets"]] == [bucket, f"{bucket}-c"]


def test_a_message_begins_with_the_sentence_of_aws_and_names_the_limit(cluster: S3Cluster, bucket: Bucket) -> None:
    for response, begins, holds in (
        (call(bucket, "GET", "/k", headers={"If-Match": '"other"'}), "At least one of the pre-conditions", ""),
        (call(bucket, "GET", "", headers={"x-amz-expected-bucket-owner": "bob"}), "Access Denied", ""),
        (call(bucket, "GET", "/none"), "The specified key does not exist.", ""),
        (call(bucket, "PUT", "/" + "k" * 1025), "Your key is too long", "1024"),
        (call(bucket, "PUT", "/k", headers={"x-amz-meta-a": "x" * 2048}), "Your metadata headers exceed", "2048"),
        (signed(cluster, "PUT", "/Bad_Name"), "The specified bucket is not valid.", "Bad_Name"),
    ):
        assert re.search(f"^{begins}.*{holds}", response.element("Message"))
        assert response.element("RequestId") == response.headers["x-amz-request-id"]


def test_an_error_names_what_it_is_about(cluster: S3Cluster, s3: Client, bucket: Bucket) -> None:
    missing = call(bucket, "GET", "-none")
    assert (missing.element("Message"), missing.element("BucketName")) == ("The specified bucket does not exist", f"{bucket}-none")
    assert call(bucket, "PUT", "/k", headers={"If-None-Match": "*"}).element("Condition") == "If-None-Match"
    with pytest.raises(s3.exceptions.NoSuchKey):
        s3.get_object(Bucket=bucket, Key="control\x01")
    preflight = send(cluster, "OPTIONS", f"/{bucket}/k", headers={"Origin": "http://a.test", "Access-Control-Request-Method": "GET"})
    assert preflight.outcome == (403, "AccessForbidden")


def test_the_mistake_of_a_client_is_no_error_in_the_log(cluster: S3Cluster, bucket: Bucket) -> None:
    def errors():
        return cluster.log("local").count("ERROR")

    before = errors()
    mistakes = (signed(cluster, "PUT", "/Bad_Name"), call(bucket, "GET", "?max-keys=many"), call(bucket, "PUT", "?tagging", "<Tagging/>"))
    assert ([response.status for response in mistakes], errors()) == ([400] * 3, before)


def test_a_rejection_keeps_the_connection_or_says_that_it_ends(cluster: S3Cluster) -> None:
    for length, sent in ((5, b"hello"), (5, b""), (1 << 20, b"hello")):
        with socket.create_connection(cluster.host_and_port, timeout=50) as connection:
            connection.sendall(f"PUT /no-such-bucket/k HTTP/1.1\r\nHost: h\r\nContent-Length: {length}\r\n\r\n".encode() + sent)
            response = http.client.HTTPResponse(connection)
            response.begin()
            response.read()
            assert (response.status, response.will_close) == (404, len(sent) < length)
            if not response.will_close:
                connection.sendall(b"GET / HTTP/1.1\r\nHost: h\r\n\r\n")
                assert b" 403 " in connection.recv(99)
