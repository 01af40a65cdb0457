"""Lifecycle rules. Their day lasts a second here."""

import datetime
import functools
import re
import time

import pytest

from tests.s3.errors import assert_rejected
from tests.s3.gateway import Bucket, Client

pytestmark = pytest.mark.s3_cluster({"ozonide.s3.lifecycle.day": "1s"})

MIDNIGHT = datetime.datetime(2020, 1, 1, tzinfo=datetime.UTC)


def rule(name, prefix="", **what):
    return {"ID": name, "Status": "Enabled", "Filter": {"Prefix": prefix}, **what}


def put_rules(bucket, *rules):
    bucket.s3.put_bucket_lifecycle_configuration(Bucket=bucket, LifecycleConfiguration={"Rules": rules})


def await_names(bucket, *expected, call="list_objects_v2", kinds=("Contents",)):
    end = time.monotonic() + 30
    while True:
        page = getattr(bucket.s3, call)(Bucket=bucket)
        found = [entry["Key"] for kind in kinds for entry in page.get(kind, [])]
        if found == list(expected):
            return
        assert time.monotonic() < end, found
        time.sleep(0.2)


def test_an_upload_reports_when_the_earliest_rule_aborts_it(s3: Client, bucket: Bucket) -> None:
    days = {"late": ("logs/", 900), "early one": ("logs/a", 800), "früh": ("logs/b", 700)}
    put_rules(bucket, *(rule(name, prefix, AbortIncompleteMultipartUpload={"DaysAfterInitiation": n}) for name, (prefix, n) in days.items()))
    for key, name, count in (("logs/a", "early one", 800), ("logs/b", "fr%C3%BCh", 700), ("other", None, None)):
        created = s3.create_multipart_upload(Bucket=bucket, Key=key)
        begun = s3.list_multipart_uploads(Bucket=bucket, Prefix=key)["Uploads"][0]["Initiated"]
        date = count and begun.replace(hour=0, minute=0, second=0) + datetime.timedelta(days=count + 1)
        for response in (created, s3.list_parts(Bucket=bucket, Key=key, UploadId=created["UploadId"])):
            assert (response.get("AbortRuleId"), response.get("AbortDate")) == (name, date)


def test_the_minimum_object_size_is_returned_as_it_was_set(s3: Client, bucket: Bucket) -> None:
    name, rules = "TransitionDefaultMinimumObjectSize", {"Rules": [rule("r", "p", Expiration={"Days": 900})]}
    put = functools.partial(s3.put_bucket_lifecycle_configuration, Bucket=bucket, LifecycleConfiguration=rules)
    for given, expected in (({name: "varies_by_storage_class"}, "varies_by_storage_class"), ({}, "all_storage_classes_128K")):
        assert put(**given)[name] == expected
        assert s3.get_bucket_lifecycle_configuration(Bucket=bucket)[name] == expected
    assert_rejected("InvalidArgument", 400, put, **{name: "any"})


def test_rules_are_kept_until_they_are_deleted(s3: Client, bucket: Bucket) -> None:
    assert_rejected("NoSuchLifecycleConfiguration", 404, s3.get_bucket_lifecycle_configuration, Bucket=bucket)
    rules = [rule("logs", "logs/", Expiration={"Days": 9}), rule("old", Expiration={"Date": MIDNIGHT}) | {"Status": "Disabled"}]
    put_rules(bucket, *rules)
    assert s3.get_bucket_lifecycle_configuration(Bucket=bucket)["Rules"] == rules
    told = s3.put_object(Bucket=bucket, Key="logs/a", Body=b"")["Expiration"]
    assert re.search(r'^expiry-date="\w{3}, \d\d \w{3} \d{4} 00:00:00 GMT", rule-id="logs"$', told)
    assert s3.head_object(Bucket=bucket, Key="logs/a")["Expiration"] == told
    assert "Expiration" not in s3.put_object(Bucket=bucket, Key="b", Body=b"")
    s3.delete_bucket_lifecycle(Bucket=bucket)
    assert_rejected("NoSuchLifecycleConfiguration", 404, s3.get_bucket_lifecycle_configuration, Bucket=bucket)


def test_invalid_and_unimplemented_rules_are_rejected(s3: Client, bucket: Bucket) -> None:
    put, b = s3.put_bucket_lifecycle_configuration, {"Bucket": bucket}
    for code, status, what in [
        ("InvalidArgument", 400, {"Expiration": {"Days": 0}}),
        ("MalformedXML", 400, {}),
        ("InvalidArgument", 400, {"Expiration": {"Date": MIDNIGHT + datetime.timedelta(hours=1)}}),
        ("MalformedXML", 400, {"Expiration": {"Days": 1}, "Prefix": "and a filter"}),
        ("NotImplemented", 501, {"Transitions": [{"Days": 1, "StorageClass": "GLACIER"}]}),
    ]:
        assert_rejected(code, status, put, **b, LifecycleConfiguration={"Rules": [rule("a", **what)]})


def test_rules_that_aws_rejects_are_rejected(s3: Client, bucket: Bucket) -> None:
    def tags(*pairs):
        return [{"Key": key, "Value": value} for key, value in pairs]

    def keeping(count):
        return {"NoncurrentVersionExpiration": {"NoncurrentDays": 1, "NewerNoncurrentVersions": count}}

    good = rule("a", Expiration={"Days": 1})
    for code, changes in [
        ("InvalidRequest", {"Filter": {"And": {"Tags": tags("a1", "a2")}}}),
        ("InvalidTag", {"Filter": {"And": {"Tags": tags(*(f"{key}1" for key in "abcdefghijk"))}}}),
        ("InvalidTag", {"Filter": {"Tag": {"Key": "a", "Value": "v" * 257}}}),
        ("InvalidArgument", keeping(-1)),
        ("InvalidArgument", keeping(0)),
        ("InvalidArgument", keeping(101)),
        ("InvalidRequest", keeping(1) | {"Filter": None, "Prefix": ""}),
        ("MalformedXML", {"Filter": None}),
        ("MalformedXML", {"Filter": {}, "Prefix": "a"}),
        ("MalformedXML", {"Filter": {"And": {}}}),
        ("InvalidRequest", {"Filter": {"Prefix": "a" * 1025}}),
        ("InvalidRequest", {"Filter": {"And": {"ObjectSizeGreaterThan": 5, "ObjectSizeLessThan": 5}}}),
        ("InvalidArgument", {"Filter": {"ObjectSizeLessThan": 0}}),
        ("MalformedXML", {"NoncurrentVersionExpiration": {}}),
        ("MalformedXML", {"AbortIncompleteMultipartUpload": {}}),
        ("MalformedXML", keeping(1) | {"Expiration": {}}),
        ("InvalidRequest", {"Filter": {"Tag": tags("a1")[0]}, "AbortIncompleteMultipartUpload": {"DaysAfterInitiation": 1}}),
    ]:
        bad = {name: value for name, value in (good | changes).items() if value is not None}
        assert_rejected(code, 400, s3.put_bucket_lifecycle_configuration, Bucket=bucket, LifecycleConfiguration={"Rules": [bad]})
    put_rules(bucket, good | keeping(100) | {"ID": "é" * 255, "Filter": {"And": {"Tags": tags("a1", "b1"), "ObjectSizeGreaterThan": 0}}})


def test_objects_expire_by_prefix_and_by_tag(s3: Client, bucket: Bucket) -> None:
    bucket.put("keep", "logs/a", "logs/b")
    s3.put_object(Bucket=bucket, Key="marked", Body=b"", Tagging="for=a-day")
    put_rules(
        bucket,
        rule("logs", "logs/", Expiration={"Days": 1}),
        rule("tag", Expiration={"Days": 1}) | {"Filter": {"Tag": {"Key": "for", "Value": "a-day"}}},
    )
    await_names(bucket, "keep")


def test_noncurrent_versions_expire_and_then_their_delete_markers(s3: Client, bucket: Bucket) -> None:
    bucket.set_versioning()
    bucket.put("a", "a", "b")
    s3.delete_object(Bucket=bucket, Key="a")
    put_rules(bucket, rule("all", Expiration={"ExpiredObjectDeleteMarker": True}, NoncurrentVersionExpiration={"NoncurrentDays": 1}))
    await_names(bucket, "b", call="list_object_versions", kinds=("Versions", "DeleteMarkers"))


def test_incomplete_uploads_are_aborted(s3: Client, bucket: Bucket) -> None:
    s3.create_multipart_upload(Bucket=bucket, Key="a")
    put_rules(bucket, rule("uploads", AbortIncompleteMultipartUpload={"DaysAfterInitiation": 1}))
    await_names(bucket, call="list_multipart_uploads", kinds=("Uploads",))
