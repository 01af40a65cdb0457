"""Buckets, their settings and their limits."""

import urllib.error
import urllib.request

import pytest

from tests.s3.errors import assert_rejected
from tests.s3.gateway import SHORT_PAGES, Bucket, Client, S3Cluster

pytestmark = pytest.mark.s3_cluster(SHORT_PAGES)


def test_a_bucket_exists_from_its_creation_to_its_deletion(cluster: S3Cluster, s3: Client, bucket: Bucket) -> None:
    assert bucket in [found["Name"] for found in s3.list_buckets()["Buckets"]]
    assert s3.get_bucket_location(Bucket=bucket)["LocationConstraint"] is None
    s3.create_bucket(Bucket=bucket)
    assert_rejected("BucketAlreadyExists", 409, s3.create_bucket, Bucket=bucket, ACL="public-read")
    assert_rejected("BucketAlreadyExists", 409, cluster.client("bob").create_bucket, Bucket=bucket)
    bucket.put("a")
    assert_rejected("BucketNotEmpty", 409, s3.delete_bucket, Bucket=bucket)
    s3.delete_object(Bucket=bucket, Key="a")
    s3.create_multipart_upload(Bucket=bucket, Key="never completed")
    s3.delete_bucket(Bucket=bucket)
    assert_rejected("404", 404, s3.head_bucket, Bucket=bucket)
    assert_rejected("NoSuchBucket", 404, s3.list_objects_v2, Bucket=bucket)


@pytest.mark.parametrize("layout", ["OBJECT_STORE", "FILE_SYSTEM_OPTIMIZED"])
def test_a_rejected_deletion_keeps_uploads_and_directories(cluster: S3Cluster, s3: Client, bucket: Bucket, layout: str) -> None:
    upload = s3.create_multipart_upload(Bucket=bucket, Key="a/k")["UploadId"]
    cluster.ozone("sh", "snapshot", "create", f"/s3v/{bucket}", "one")
    assert_rejected("BucketNotEmpty", 409, s3.delete_bucket, Bucket=bucket)
    assert s3.list_parts(Bucket=bucket, Key="a/k", UploadId=upload)["UploadId"] == upload
    if layout == "FILE_SYSTEM_OPTIMIZED":
        cluster.ozone("fs", "-test", "-d", bucket.ofs("a"))


def test_an_invalid_bucket_name_is_rejected(s3: Client) -> None:
    assert_rejected("InvalidBucketName", 400, s3.create_bucket, Bucket="Bad_Name")


def test_an_unimplemented_operation_changes_nothing(s3: Client, bucket: Bucket) -> None:
    payer = {"Payer": "Requester"}
    assert_rejected("NotImplemented", 501, s3.put_bucket_request_payment, Bucket=bucket, RequestPaymentConfiguration=payer)
    assert_rejected("NotImplemented", 501, s3.delete_bucket_inventory_configuration, Bucket=bucket, Id="x")
    assert_rejected("NotImplemented", 501, s3.put_object, Bucket=bucket, Key="a", ServerSideEncryption="AES256")
    with pytest.raises(urllib.error.HTTPError) as caught:
        url = s3.generate_presigned_url("delete_bucket", Params={"Bucket": bucket})
        urllib.request.urlopen(urllib.request.Request(url + "&some-configuration", method="DELETE"))
    assert caught.value.code == 501
    assert bucket.names() == ([], [])


def test_settings_of_a_bucket_are_kept_and_can_be_removed(s3: Client, bucket: Bucket) -> None:
    tags = [{"Key": "team", "Value": "ü + co/1"}]
    block = {"BlockPublicAcls": True, "IgnorePublicAcls": False, "BlockPublicPolicy": True, "RestrictPublicBuckets": False}
    owner = {"Rules": [{"ObjectOwnership": "BucketOwnerEnforced"}]}
    assert_rejected("NoSuchTagSet", 404, s3.get_bucket_tagging, Bucket=bucket)
    s3.put_bucket_tagging(Bucket=bucket, Tagging={"TagSet": tags})
    assert s3.get_bucket_tagging(Bucket=bucket)["TagSet"] == tags
    s3.delete_bucket_tagging(Bucket=bucket)
    assert_rejected("NoSuchTagSet", 404, s3.get_bucket_tagging, Bucket=bucket)
    s3.put_public_access_block(Bucket=bucket, PublicAccessBlockConfiguration=block)
    assert s3.get_public_access_block(Bucket=bucket)["PublicAccessBlockConfiguration"] == block
    s3.delete_public_access_block(Bucket=bucket)
    assert_rejected("NoSuchPublicAccessBlockConfiguration", 404, s3.get_public_access_block, Bucket=bucket)
    s3.put_bucket_ownership_controls(Bucket=bucket, OwnershipControls=owner)
    assert s3.get_bucket_ownership_controls(Bucket=bucket)["OwnershipControls"] == owner


def test_cors_allows_only_the_configured_origins(s3: Client, bucket: Bucket) -> None:
    assert_rejected("NoSuchCORSConfiguration", 404, s3.get_bucket_cors, Bucket=bucket)
    url = s3.generate_presigned_url("put_object", Params={"Bucket": bucket, "Key": "a"})
    page = {"Origin": "https://a.example.org", "Access-Control-Request-Method": "PUT"}

    def ask(method, headers, data=None):
        return urllib.request.urlopen(urllib.request.Request(url, data, headers, method=method)).headers

    with pytest.raises(urllib.error.HTTPError) as caught:
        ask("OPTIONS", page)
    assert caught.value.code == 403
    rule = {"AllowedMethods": ["PUT"], "AllowedOrigins": ["https://*.example.org"], "ExposeHeaders": ["ETag"]}
    s3.put_bucket_cors(Bucket=bucket, CORSConfiguration={"CORSRules": [rule]})
    assert s3.get_bucket_cors(Bucket=bucket)["CORSRules"] == [rule]
    assert ask("OPTIONS", page)["Access-Control-Allow-Origin"] == page["Origin"]
    answer = ask("PUT", {"Origin": page["Origin"]}, b"from a page")
    assert (answer["Access-Control-Allow-Origin"], answer["Access-Control-Expose-Headers"]) == (page["Origin"], "ETag")
    assert "Access-Control-Allow-Origin" not in ask("PUT", {"Origin": "https://example.net"}, b"x")


def test_a_bucket_takes_1000_lifecycle_rules_and_more_settings_beside_them(s3: Client, bucket: Bucket) -> None:
    rules = [{"ID": f"rule-{n}", "Status": "Enabled", "Filter": {"Prefix": f"tables/{n}/"}, "Expiration": {"Days": 30}} for n in range(1000)]
    s3.put_bucket_lifecycle_configuration(Bucket=bucket, LifecycleConfiguration={"Rules": rules})
    s3.put_bucket_tagging(Bucket=bucket, Tagging={"TagSet": [{"Key": "a", "Value": "b"}]})
    assert s3.get_bucket_lifecycle_configuration(Bucket=bucket)["Rules"] == rules
    bucket.put("tables/7/a")
    s3.delete_bucket_lifecycle(Bucket=bucket)


def test_all_parts_of_a_long_upload_are_listed_and_can_be_named(s3: Client, bucket: Bucket) -> None:
    upload = bucket.begin_upload("a")
    etags = [s3.upload_part(**upload, PartNumber=n, Body=b"%d" % n)["ETag"] for n in range(1, 81)]
    pages = s3.get_paginator("list_parts").paginate(**upload, PaginationConfig={"PageSize": 30})
    assert [part["ETag"] for page in pages for part in page["Parts"]] == etags
    s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": [{"PartNumber": 80, "ETag": etags[-1]}]})
    assert bucket.get("a") == b"80"
