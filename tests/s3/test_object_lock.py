"""Object Lock: retention and legal hold."""

import datetime
import tempfile

import pytest

from tests.s3.errors import assert_rejected
from tests.s3.gateway import SHORT_PAGES, Bucket, Client, S3Cluster

pytestmark = pytest.mark.s3_cluster(SHORT_PAGES)

SOON = datetime.datetime.now(datetime.UTC) + datetime.timedelta(days=2)


def test_a_locked_version_cannot_be_deleted_and_only_its_lock_can_be_lengthened(s3: Client, locked: Bucket) -> None:
    name = {"Bucket": locked, "Key": "a"}
    lock = {"ObjectLockMode": "COMPLIANCE", "ObjectLockRetainUntilDate": SOON}
    id = s3.put_object(**name, Body=b"1", **lock)["VersionId"]
    head = s3.head_object(**name)
    assert head["ObjectLockMode"] == "COMPLIANCE"
    s3.delete_object(**name)
    for bypass in (False, True):
        assert_rejected("AccessDenied", 403, s3.delete_object, **name, VersionId=id, BypassGovernanceRetention=bypass)
    shorter = {"Mode": "COMPLIANCE", "RetainUntilDate": SOON - datetime.timedelta(days=1)}
    assert_rejected("AccessDenied", 403, s3.put_object_retention, **name, VersionId=id, Retention=shorter)
    longer = {"Mode": "COMPLIANCE", "RetainUntilDate": (SOON + datetime.timedelta(days=1)).replace(microsecond=0)}
    s3.put_object_retention(**name, VersionId=id, Retention=longer)
    assert s3.get_object_retention(**name, VersionId=id)["Retention"] == longer
    assert_rejected("InvalidBucketState", 409, s3.put_bucket_versioning, Bucket=locked, VersioningConfiguration={"Status": "Suspended"})


def test_the_default_retention_applies_to_keys_of_the_shell(cluster: S3Cluster, s3: Client, locked: Bucket) -> None:
    rule = {"DefaultRetention": {"Mode": "GOVERNANCE", "Days": 1}}
    configuration = {"ObjectLockEnabled": "Enabled", "Rule": rule}
    s3.put_object_lock_configuration(Bucket=locked, ObjectLockConfiguration=configuration)
    assert s3.get_object_lock_configuration(Bucket=locked)["ObjectLockConfiguration"] == configuration
    cluster.ozone("sh", "key", "put", f"/s3v/{locked}/a", __file__)
    name = {"Bucket": locked, "Key": "a"}
    head = s3.head_object(**name)
    assert head["ObjectLockMode"] == "GOVERNANCE"
    assert_rejected("AccessDenied", 403, s3.delete_object, **name, VersionId=head["VersionId"])
    s3.delete_object(**name, VersionId=head["VersionId"], BypassGovernanceRetention=True)
    assert_rejected("NoSuchKey", 404, s3.get_object, **name)


@pytest.mark.parametrize("layout", ["LEGACY"])
def test_fs_put_works_under_a_default_retention_and_leaves_no_temporary_version(cluster: S3Cluster, s3: Client, bucket: Bucket) -> None:
    bucket.set_versioning()
    rule = {"DefaultRetention": {"Mode": "GOVERNANCE", "Days": 1}}
    s3.put_object_lock_configuration(Bucket=bucket, ObjectLockConfiguration={"ObjectLockEnabled": "Enabled", "Rule": rule})
    with tempfile.NamedTemporaryFile() as file:
        file.truncate(5 << 20)
        cluster.ozone("fs", "-put", file.name, bucket.ofs("a"))
    assert [row["Key"] for row in s3.list_object_versions(Bucket=bucket)["Versions"]] == ["a"]
    assert s3.head_object(Bucket=bucket, Key="a")["ObjectLockMode"] == "GOVERNANCE"


def test_a_copy_by_ozone_has_no_lock_and_a_rewrite_keeps_it(cluster: S3Cluster, s3: Client, locked: Bucket) -> None:
    s3.put_object(Bucket=locked, Key="a", Body=b"1", ObjectLockLegalHoldStatus="ON", Tagging="t=1")
    cluster.ozone("sh", "key", "cp", f"/s3v/{locked}", "a", "copy")
    cluster.ozone("sh", "key", "rewrite", "-t", "RATIS", "-r", "ONE", f"/s3v/{locked}/a")
    holds = [s3.head_object(Bucket=locked, Key=key).get("ObjectLockLegalHoldStatus") for key in ("a", "copy")]
    assert holds == ["ON", None]
    versions = s3.list_object_versions(Bucket=locked, Prefix="a")["Versions"]
    assert [version["Owner"]["ID"] for version in versions] == ["alice", "alice"]
