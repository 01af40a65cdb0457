"""With `ozone.om.enable.filesystem.paths`, LEGACY buckets have directories, too."""

from tests.s3 import directories


class Aliases(directories.Aliases):
    layout = "LEGACY"


class DirectoryMetadata(directories.DirectoryMetadata):
    layout = "LEGACY"


class ImplicitDirectories(directories.ImplicitDirectories):
    layout = "LEGACY"

    def test_with_versioning_they_leave_no_version(self) -> None:
        self.s3.put_bucket_versioning(Bucket=self.bucket, VersioningConfiguration={"Status": "Enabled"})
        self.put("a/b/1", "a/c/2")
        self.delete("a/b/1", "a/c/")
        found = self.s3.list_object_versions(Bucket=self.bucket)
        versions = found["Versions"] + found["DeleteMarkers"]
        self.assertEqual([version["Key"] for version in versions], ["a/b/1", "a/c/2", "a/b/1"])
        self.s3.delete_objects(Bucket=self.bucket, Delete={"Objects": [{"Key": it["Key"], "VersionId": it["VersionId"]} for it in versions]})
        self.assertEqual(self.stored(), [])
        self.s3.delete_bucket(Bucket=self.bucket)
