"""Multipart uploads, and POST Object as browsers use it."""

import io
import random
import urllib.error
import urllib.request

import pytest

from tests.s3.errors import assert_rejected
from tests.s3.gateway import MB, SHORT_PAGES, Bucket, Client

pytestmark = pytest.mark.s3_cluster(SHORT_PAGES)


@pytest.fixture
def data(seed: int) -> bytes:
    return random.Random(seed).randbytes(20 * MB)


def test_a_large_file_is_uploaded_in_parts_and_read_back(s3: Client, bucket: Bucket, data: bytes) -> None:
    s3.upload_fileobj(io.BytesIO(data), bucket, "big")
    back = io.BytesIO()
    s3.download_fileobj(bucket, "big", back)
    assert back.getvalue() == data


def test_parts_make_an_object_when_they_are_complete(s3: Client, bucket: Bucket, data: bytes) -> None:
    s3.put_object(Bucket=bucket, Key="source", Body=b"0123456789")
    name = {"Bucket": bucket, "Key": "whole"}
    begun = s3.create_multipart_upload(**name, ContentType="a/b", Tagging="k=v")
    upload = name | {"UploadId": begun["UploadId"]}
    first = s3.upload_part(**upload, PartNumber=1, Body=data[: 5 * MB])["ETag"]
    copied = s3.upload_part_copy(**upload, PartNumber=2, CopySource=f"{bucket}/source", CopySourceRange="bytes=0-3")
    second = copied["CopyPartResult"]["ETag"]
    parts = s3.list_parts(**upload)["Parts"]
    assert [(part["PartNumber"], part["Size"], part["ETag"]) for part in parts] == [(1, 5 * MB, first), (2, 4, second)]
    assert [found["Key"] for found in s3.list_multipart_uploads(Bucket=bucket)["Uploads"]] == ["whole"]
    assert_rejected("InvalidPart", 400, s3.complete_multipart_upload, **upload, MultipartUpload={"Parts": [{"PartNumber": 1, "ETag": '"other"'}]})
    assert_rejected("NoSuchKey", 404, s3.get_object, **name)
    named = [{"PartNumber": 1, "ETag": first}, {"PartNumber": 2, "ETag": second}]
    done = s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": named})
    got = s3.get_object(**name)
    assert (got["ETag"], got["ContentType"]) == (done["ETag"], "a/b")
    assert got["Body"].read() == data[: 5 * MB] + b"0123"
    part = s3.get_object(**name, PartNumber=2)
    assert (part["Body"].read(), part["PartsCount"]) == (b"0123", 2)
    assert s3.head_object(**name, PartNumber=1)["ContentLength"] == 5 * MB
    assert_rejected("InvalidPart", 400, s3.get_object, **name, PartNumber=3)
    again = s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": named})
    assert again["ETag"] == done["ETag"], "a lost response can be requested again"


def test_an_aborted_upload_leaves_nothing(s3: Client, bucket: Bucket) -> None:
    upload = bucket.begin_upload("never")
    s3.upload_part(**upload, PartNumber=1, Body=b"x")
    s3.abort_multipart_upload(**upload)
    assert_rejected("NoSuchUpload", 404, s3.list_parts, **upload)
    assert bucket.names() == ([], [])
    s3.delete_bucket(Bucket=bucket)


def post_form(bucket, key, data, conditions=(), **fields):
    form = bucket.s3.generate_presigned_post(bucket, key, Fields=fields, Conditions=[*conditions, *({k: v} for k, v in fields.items())])
    line = "--limit\r\nContent-Disposition: form-data; name="
    parts = [f'{line}"{name}"\r\n\r\n{value}\r\n' for name, value in form["fields"].items()]
    file = f'{line}"file"; filename="tree ü.txt"\r\n\r\n'
    body = "".join(parts).encode() + file.encode() + data + b"\r\n--limit--\r\n"
    request = urllib.request.Request(form["url"], body, {"Content-Type": "multipart/form-data; boundary=limit"})
    try:
        with urllib.request.urlopen(request) as answer:
            return answer.status, answer.read().decode()
    except urllib.error.HTTPError as error:
        return error.code, error.read().decode()


def test_a_form_stores_its_file(s3: Client, bucket: Bucket, seed: int) -> None:
    data = random.Random(seed).randbytes(3 * MB)
    assert post_form(bucket, "up/${filename}", data, **{"Content-Type": "text/x", "x-amz-meta-k": "v"}) == (204, "")
    got = s3.get_object(Bucket=bucket, Key="up/tree ü.txt")
    assert (got["Body"].read(), got["ContentType"], got["Metadata"]) == (data, "text/x", {"k": "v"})
    status, text = post_form(bucket, "a&b", b"x", success_action_status="201")
    assert status == 201
    assert "<Key>a&amp;b</Key>" in text


def test_a_post_policy_limits_the_size_of_the_file(bucket: Bucket) -> None:
    for length, code in ((range(4, 9), "EntityTooSmall"), (range(0, 2), "EntityTooLarge")):
        status, text = post_form(bucket, "a", b"123", [["content-length-range", length[0], length[-1]]])
        assert status == 400
        assert code in text
    assert bucket.names() == ([], [])
