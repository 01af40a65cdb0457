"""What users of S3 expect of buckets that keep versions, and of objects that can be locked."""

import datetime
import os
import tempfile

from tests.s3.cases import Case, client, ozone

SOON = datetime.datetime.now(datetime.UTC) + datetime.timedelta(days=2)


class Versions(Case):
    def setUp(self):
        super().setUp()
        self.s3.put_bucket_versioning(Bucket=self.bucket, VersioningConfiguration={"Status": "Enabled"})

    def write(self, key, data, **more):
        return self.s3.put_object(Bucket=self.bucket, Key=key, Body=data, **more)["VersionId"]

    def listed(self, size=1000, **more):
        found = []
        for page in self.s3.get_paginator("list_object_versions").paginate(Bucket=self.bucket, PaginationConfig={"PageSize": size}, **more):
            found += [(v["Key"], v["VersionId"], v["IsLatest"]) for v in page.get("Versions", []) + page.get("DeleteMarkers", [])]
        return sorted(found)

    def test_mfa_delete_is_returned_once_it_was_set(self):
        self.assertNotIn("MFADelete", self.s3.get_bucket_versioning(Bucket=self.bucket))
        self.s3.put_bucket_versioning(Bucket=self.bucket, VersioningConfiguration={"Status": "Enabled", "MFADelete": "Disabled"})
        self.assertEqual(self.s3.get_bucket_versioning(Bucket=self.bucket)["MFADelete"], "Disabled")

    def test_a_recursive_deletion_leaves_no_version(self):
        for number in range(7):
            self.write(f"a/{number % 3}", b"1")
        self.s3.delete_object(Bucket=self.bucket, Key="a/0")
        self.assertIn(b"is deleted", ozone("sh", "bucket", "delete", "-r", "-y", f"/s3v/{self.bucket}"))
        self.refused("NoSuchBucket", 404, self.s3.list_object_versions, Bucket=self.bucket)

    def test_each_write_makes_a_version_and_a_deletion_hides_them(self):
        b = {"Bucket": self.bucket}
        ids = [self.write("a", data) for data in (b"1", b"22", b"333")]
        self.assertEqual([self.get("a", VersionId=id) for id in ids], [b"1", b"22", b"333"])
        marker = self.s3.delete_object(**b, Key="a")
        self.assertTrue(marker["DeleteMarker"])
        self.refused("NoSuchKey", 404, self.s3.get_object, **b, Key="a")
        self.refused("MethodNotAllowed", 405, self.s3.get_object, **b, Key="a", VersionId=marker["VersionId"])
        self.refused("NoSuchVersion", 404, self.s3.get_object, **b, Key="a", VersionId="f" * 16)
        self.assertEqual(self.get("a", VersionId=ids[1]), b"22")
        self.s3.copy_object(**b, Key="b", CopySource={**b, "Key": "a", "VersionId": ids[0]})
        self.assertEqual(self.get("b"), b"1")
        self.refused("BucketNotEmpty", 409, self.s3.delete_bucket, **b)
        self.s3.delete_object(**b, Key="a", VersionId=marker["VersionId"])
        self.assertEqual(self.get("a"), b"333")
        entries = [{"Key": key, "VersionId": id} for key, id, _ in self.listed()]
        self.assertEqual(len(self.s3.delete_objects(**b, Delete={"Objects": entries})["Deleted"]), 4)
        self.s3.delete_bucket(**b)

    def test_a_deletion_under_a_condition_looks_at_the_newest_version(self):
        name = {"Bucket": self.bucket, "Key": "a"}
        old, new = (self.s3.put_object(**name, Body=data) for data in (b"1", b"2"))
        self.refused("PreconditionFailed", 412, self.s3.delete_object, **name, IfMatch=old["ETag"])
        self.refused("NotImplemented", 501, self.s3.delete_object, **name, IfMatch=new["ETag"], VersionId=old["VersionId"])
        self.assertTrue(self.s3.delete_object(**name, IfMatch=new["ETag"])["DeleteMarker"])
        self.refused("PreconditionFailed", 412, self.s3.delete_object, **name, IfMatch="*")
        self.assertEqual(len(self.s3.list_object_versions(Bucket=self.bucket)["DeleteMarkers"]), 1)

    def test_all_versions_are_listed_in_pages_of_any_size(self):
        newest = {}
        for key in ("a", "b/1", "b/2", "ü x&y"):
            for data in (b"1", b"2", b"3"):
                newest[key] = self.write(key, data)
        newest["a"] = self.s3.delete_object(Bucket=self.bucket, Key="a")["VersionId"]
        for size in (1, 2, 5, 1000):
            found = self.listed(size)
            self.assertEqual((len(found), {key: id for key, id, latest in found if latest}), (13, newest), size)
            self.assertEqual({key for key, _, _ in self.listed(size, Delimiter="/")}, {"a", "ü x&y"})

    def test_a_suspended_bucket_replaces_the_version_null_and_keeps_the_others(self):
        first = self.write("a", b"1")
        self.s3.put_bucket_versioning(Bucket=self.bucket, VersioningConfiguration={"Status": "Suspended"})
        for data in (b"2", b"3"):
            self.assertNotIn("VersionId", self.s3.put_object(Bucket=self.bucket, Key="a", Body=data))
        self.assertEqual(self.listed(), [("a", first, False), ("a", "null", True)])
        self.assertEqual((self.get("a"), self.get("a", VersionId="null"), self.get("a", VersionId=first)), (b"3", b"3", b"1"))

    def test_what_is_deleted_through_another_door_stays_a_version(self):
        id = self.write("a", b"1")
        ozone("sh", "key", "delete", f"/s3v/{self.bucket}/a")
        self.refused("NoSuchKey", 404, self.s3.get_object, Bucket=self.bucket, Key="a")
        self.assertEqual(self.get("a", VersionId=id), b"1")

    def test_each_version_belongs_to_its_writer(self):
        name, eve = {"Bucket": self.bucket, "Key": "a"}, client("eve")
        # Later small objects are opened and committed with one request.
        for _ in range(3):
            eve.put_object(**name, Body=b"1")
            self.write("a", b"2")
        upload = {**name, "UploadId": eve.create_multipart_upload(**name)["UploadId"]}
        etag = eve.upload_part(**upload, PartNumber=1, Body=b"3")["ETag"]
        self.s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": [{"PartNumber": 1, "ETag": etag}]})
        owners = [version["Owner"]["ID"] for version in self.s3.list_object_versions(Bucket=self.bucket)["Versions"]]
        self.assertEqual(owners, ["eve", *["alice", "eve"] * 3])

    def test_a_rename_leaves_a_delete_marker(self):
        self.write("a", b"1")
        ozone("sh", "key", "rename", f"/s3v/{self.bucket}", "a", "b")
        found = self.s3.list_object_versions(Bucket=self.bucket)
        self.assertEqual([[entry["Key"] for entry in found.get(kind, [])] for kind in ("DeleteMarkers", "Versions")], [["a"], ["b"]])

    def test_tags_belong_to_a_version(self):
        ids = [self.write("a", b"1", Tagging="k=1"), self.write("a", b"2", Tagging="k=2")]
        name = {"Bucket": self.bucket, "Key": "a"}
        self.s3.put_object_tagging(**name, VersionId=ids[0], Tagging={"TagSet": [{"Key": "k", "Value": "3"}]})
        tags = [self.s3.get_object_tagging(**name, VersionId=id)["TagSet"][0]["Value"] for id in ids]
        self.assertEqual(tags, ["3", "2"])


class FoldersKeepNoVersions(Case):
    layout = "FILE_SYSTEM_OPTIMIZED"

    def test_they_are_refused_and_each_file_is_its_only_version(self):
        on = {"Status": "Enabled"}
        self.refused("NotImplemented", 501, self.s3.put_bucket_versioning, Bucket=self.bucket, VersioningConfiguration=on)
        self.put("a/b")
        found = self.s3.list_object_versions(Bucket=self.bucket, Prefix="a/b")["Versions"]
        self.assertEqual([(v["Key"], v["VersionId"], v["IsLatest"]) for v in found], [("a/b", "null", True)])
        self.s3.delete_object(Bucket=self.bucket, Key="a/b", VersionId="null")
        self.refused("NoSuchKey", 404, self.s3.get_object, Bucket=self.bucket, Key="a/b")


class LimitsOfS3(Case):
    def test_a_bucket_takes_1000_lifecycle_rules_and_more_settings_beside_them(self):
        rules = [{"ID": f"rule-{n}", "Status": "Enabled", "Filter": {"Prefix": f"tables/{n}/"}, "Expiration": {"Days": 30}} for n in range(1000)]
        self.s3.put_bucket_lifecycle_configuration(Bucket=self.bucket, LifecycleConfiguration={"Rules": rules})
        self.s3.put_bucket_tagging(Bucket=self.bucket, Tagging={"TagSet": [{"Key": "a", "Value": "b"}]})
        self.assertEqual(self.s3.get_bucket_lifecycle_configuration(Bucket=self.bucket)["Rules"], rules)
        self.put("tables/7/a")
        self.s3.delete_bucket_lifecycle(Bucket=self.bucket)

    def test_all_parts_of_a_long_upload_are_listed_and_can_be_named(self):
        name = {"Bucket": self.bucket, "Key": "a"}
        upload = {**name, "UploadId": self.s3.create_multipart_upload(**name)["UploadId"]}
        etags = [self.s3.upload_part(**upload, PartNumber=n, Body=b"%d" % n)["ETag"] for n in range(1, 81)]
        pages = self.s3.get_paginator("list_parts").paginate(**upload, PaginationConfig={"PageSize": 30})
        self.assertEqual([part["ETag"] for page in pages for part in page["Parts"]], etags)
        self.s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": [{"PartNumber": 80, "ETag": etags[-1]}]})
        self.assertEqual(self.get("a"), b"80")


class Locks(Case):
    def setUp(self):
        super().setUp()
        self.bucket += "-l"
        self.s3.create_bucket(Bucket=self.bucket, ObjectLockEnabledForBucket=True)

    def test_a_locked_version_cannot_be_deleted_and_only_its_lock_can_be_lengthened(self):
        name = {"Bucket": self.bucket, "Key": "a"}
        lock = {"ObjectLockMode": "COMPLIANCE", "ObjectLockRetainUntilDate": SOON}
        id = self.s3.put_object(**name, Body=b"1", **lock)["VersionId"]
        head = self.s3.head_object(**name)
        self.assertEqual(head["ObjectLockMode"], "COMPLIANCE")
        self.s3.delete_object(**name)
        for bypass in (False, True):
            self.refused("AccessDenied", 403, self.s3.delete_object, **name, VersionId=id, BypassGovernanceRetention=bypass)
        shorter = {"Mode": "COMPLIANCE", "RetainUntilDate": SOON - datetime.timedelta(days=1)}
        self.refused("AccessDenied", 403, self.s3.put_object_retention, **name, VersionId=id, Retention=shorter)
        longer = {"Mode": "COMPLIANCE", "RetainUntilDate": (SOON + datetime.timedelta(days=1)).replace(microsecond=0)}
        self.s3.put_object_retention(**name, VersionId=id, Retention=longer)
        self.assertEqual(self.s3.get_object_retention(**name, VersionId=id)["Retention"], longer)
        self.refused("InvalidBucketState", 409, self.s3.put_bucket_versioning, Bucket=self.bucket, VersioningConfiguration={"Status": "Suspended"})

    def test_new_versions_get_the_lock_of_their_bucket_through_every_door(self):
        rule = {"DefaultRetention": {"Mode": "GOVERNANCE", "Days": 1}}
        configuration = {"ObjectLockEnabled": "Enabled", "Rule": rule}
        self.s3.put_object_lock_configuration(Bucket=self.bucket, ObjectLockConfiguration=configuration)
        self.assertEqual(self.s3.get_object_lock_configuration(Bucket=self.bucket)["ObjectLockConfiguration"], configuration)
        ozone("sh", "key", "put", f"/s3v/{self.bucket}/a", __file__)
        name = {"Bucket": self.bucket, "Key": "a"}
        head = self.s3.head_object(**name)
        self.assertEqual(head["ObjectLockMode"], "GOVERNANCE")
        self.refused("AccessDenied", 403, self.s3.delete_object, **name, VersionId=head["VersionId"])
        self.s3.delete_object(**name, VersionId=head["VersionId"], BypassGovernanceRetention=True)
        self.refused("NoSuchKey", 404, self.s3.get_object, **name)

    def test_fs_put_works_under_a_default_retention_and_leaves_no_temporary_version(self):
        bucket = f"{self.bucket}-files"
        ozone("sh", "bucket", "create", "-l", "LEGACY", f"/s3v/{bucket}")
        self.s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
        rule = {"DefaultRetention": {"Mode": "GOVERNANCE", "Days": 1}}
        self.s3.put_object_lock_configuration(Bucket=bucket, ObjectLockConfiguration={"ObjectLockEnabled": "Enabled", "Rule": rule})
        with tempfile.NamedTemporaryFile() as file:
            file.truncate(5 << 20)
            ozone("fs", "-put", file.name, f"ofs://{os.environ['OM']}/s3v/{bucket}/a")
        self.assertEqual([row["Key"] for row in self.s3.list_object_versions(Bucket=bucket)["Versions"]], ["a"])
        self.assertEqual(self.s3.head_object(Bucket=bucket, Key="a")["ObjectLockMode"], "GOVERNANCE")

    def test_a_copy_by_ozone_has_no_lock_and_a_rewrite_keeps_it(self):
        self.s3.put_object(Bucket=self.bucket, Key="a", Body=b"1", ObjectLockLegalHoldStatus="ON", Tagging="t=1")
        ozone("sh", "key", "cp", f"/s3v/{self.bucket}", "a", "copy")
        ozone("sh", "key", "rewrite", "-t", "RATIS", "-r", "ONE", f"/s3v/{self.bucket}/a")
        holds = [self.s3.head_object(Bucket=self.bucket, Key=key).get("ObjectLockLegalHoldStatus") for key in ("a", "copy")]
        self.assertEqual(holds, ["ON", None])
        versions = self.s3.list_object_versions(Bucket=self.bucket, Prefix="a")["Versions"]
        self.assertEqual([version["Owner"]["ID"] for version in versions], ["alice", "alice"])


class UnversionedTree(Case):
    layout = "FILE_SYSTEM_OPTIMIZED"

    def test_a_directory_marker_is_read_by_its_listed_version(self):
        self.s3.put_object(Bucket=self.bucket, Key="d/", Body=b"")
        (version,) = self.s3.list_object_versions(Bucket=self.bucket)["Versions"]
        self.assertEqual(self.get(version["Key"], VersionId=version["VersionId"]), b"")
