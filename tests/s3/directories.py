"""In a bucket with directories, a call touches the objects that it names and no others."""

import os
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor

from botocore.exceptions import ClientError

from tests.s3.cases import Case, client, ozone

# Names that the Ozone Manager normalizes to `d/report`.
ALIASES = ["d/report/", "/d/report", "d//report", "d/./report", "x/../d/report", "d/report/."]


def failing(*words):
    """The output of a command that must fail."""
    done = subprocess.run([os.environ["OZONE"], *words], stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=300, check=False)
    if done.returncode == 0:
        raise AssertionError(f"{words[:3]} succeeded: {done.stdout}")
    return done.stderr


class Directories(Case):
    layout = "FILE_SYSTEM_OPTIMIZED"

    def delete(self, *keys, **more):
        answer = self.s3.delete_objects(Bucket=self.bucket, Delete={"Objects": [{"Key": key, **more} for key in keys]})
        self.assertEqual((sorted(entry["Key"] for entry in answer["Deleted"]), answer.get("Errors")), (sorted(keys), None))

    def keys(self):
        return self.names()[0]


class Aliases(Directories):
    def test_no_other_name_reads_changes_or_deletes_a_file(self):
        self.put("d/report", "other")
        b = {"Bucket": self.bucket}
        for name in ALIASES:
            with self.subTest(name=name):
                for call in (self.s3.get_object, self.s3.get_object_tagging, self.s3.delete_object_tagging, self.s3.get_object_acl):
                    self.refused("NoSuchKey", 404, call, **b, Key=name)
                self.refused("404", 404, self.s3.head_object, **b, Key=name)
                self.refused("NoSuchKey", 404, self.s3.put_object_tagging, **b, Key=name, Tagging={"TagSet": []})
                self.refused("NoSuchKey", 404, self.s3.copy_object, **b, Key="copy", CopySource={**b, "Key": name})
                self.refused("NoSuchKey", 404, self.s3.delete_object, **b, Key=name, IfMatch="*")
                self.refused("InvalidRequest", 400, self.s3.put_object, **b, Key=name, Body=b"new")
                self.refused("InvalidRequest", 400, self.s3.copy_object, **b, Key=name, CopySource={**b, "Key": "other"})
                self.refused("InvalidRequest", 400, self.s3.create_multipart_upload, **b, Key=name)
                self.s3.delete_object(**b, Key=name)
                self.s3.delete_object(**b, Key=name, VersionId="null")
                self.delete(name)
                self.assertEqual(self.get("d/report"), b"d/report")

    def test_no_other_name_reaches_an_upload(self):
        upload = {"Bucket": self.bucket, "UploadId": self.s3.create_multipart_upload(Bucket=self.bucket, Key="d/report")["UploadId"]}
        for name in ALIASES:
            self.refused("NoSuchUpload", 404, self.s3.upload_part, **upload, Key=name, PartNumber=1, Body=b"x")
            self.refused("NoSuchUpload", 404, self.s3.abort_multipart_upload, **upload, Key=name)
        self.s3.abort_multipart_upload(**upload, Key="d/report")

    def test_an_empty_directory_is_deleted_only_by_its_name_with_a_slash(self):
        self.s3.put_object(Bucket=self.bucket, Key="empty/")
        self.s3.delete_object(Bucket=self.bucket, Key="empty")
        self.delete("empty", "empty/missing", "empty//")
        self.assertEqual(self.keys(), ["empty/"])
        self.delete("empty/")
        self.assertEqual(self.keys(), [])

    def test_the_error_for_a_colon_names_it_and_the_layout_that_accepts_it(self):
        with self.assertRaisesRegex(ClientError, "colon.*OBJECT_STORE"):
            self.put("ts=2026-01-01 10:00:00/f")
        self.refused("NoSuchKey", 404, self.s3.get_object, Bucket=self.bucket, Key="ts=2026-01-01 10:00:00/f")


class Deletion(Directories):
    def test_the_name_of_a_directory_deletes_nothing_below_it(self):
        self.put("d/1", "d/e/2")
        link = f"{self.bucket}-link"
        ozone("sh", "bucket", "link", f"/s3v/{self.bucket}", f"/s3v/{link}")
        for bucket in (self.bucket, link):
            self.bucket = bucket
            for name in ("d", "d/", "d//", "d/.", "d/e/..", "/", "."):
                self.delete(name)
                self.delete(name, VersionId="null")
                self.assertEqual(self.keys(), ["d/1", "d/e/2"], name)

    def test_a_named_directory_goes_if_the_same_request_empties_it(self):
        self.put("d/1", "d/e/2", "kept/1", "kept/2", "s3fs/a/1")
        self.delete("d/", "d/1", "d/e/", "d/e/2", "kept", "kept/", "kept/1", "s3fs", "s3fs/a", "s3fs/a/1")
        self.assertEqual(self.keys(), ["kept/2"])

    def test_what_is_written_into_a_directory_meanwhile_stays(self):
        written = []

        def write():
            s3 = client()
            for n in range(40):
                try:
                    s3.put_object(Bucket=self.bucket, Key=f"d{n:02}/new", Body=b"x")
                    written.append(f"d{n:02}/new")
                except ClientError:
                    # Its directory was deleted while it was still empty.
                    continue

        writer = threading.Thread(target=write)
        writer.start()
        while writer.is_alive():
            self.delete(*(f"d{n:02}{slash}" for n in range(len(written), len(written) + 3) for slash in ("", "/")))
        self.assertTrue(written)
        self.assertEqual([key for key in self.keys() if not key.endswith("/")], written)

    def test_a_multipart_upload_outlives_its_empty_directory(self):
        upload = {"Bucket": self.bucket, "Key": "d/new"}
        upload["UploadId"] = self.s3.create_multipart_upload(**upload)["UploadId"]
        self.delete("d/")
        self.assertEqual(self.keys(), [])
        etag = self.s3.upload_part(**upload, PartNumber=1, Body=b"x")["ETag"]
        self.s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": [{"PartNumber": 1, "ETag": etag}]})
        self.assertEqual(self.get("d/new"), b"x")

    def test_a_bucket_can_be_deleted_after_all_listed_objects(self):
        self.put("a/b/c/1", "a/d/2")
        self.delete("a/b/c/1")
        self.refused("BucketNotEmpty", 409, self.s3.delete_bucket, Bucket=self.bucket)
        self.assertEqual(self.keys(), ["a/d/2"])
        self.delete(*self.keys())
        self.s3.delete_bucket(Bucket=self.bucket)


class ImplicitDirectories(Directories):
    def path(self, name: str = "") -> str:
        return f"ofs://{os.environ['OM']}/s3v/{self.bucket}/{name}"

    def stored(self) -> list[str]:
        """What the file system sees."""
        lines = ozone("fs", "-ls", "-R", self.path()).decode().splitlines()
        return [line.split(f"/{self.bucket}/")[1] for line in lines]

    def test_one_recursive_delete_leaves_nothing(self) -> None:
        self.put("t/1", "t/a/b/c/1", "t/a/b/c/2", "t/d/3")
        self.assertEqual(self.names(size=2), (["t/1", "t/a/b/c/1", "t/a/b/c/2", "t/d/3"], []))
        self.delete(*self.keys())
        self.assertEqual((self.names(Delimiter="/"), self.stored()), (([], []), []))
        self.put("t/a")

    def test_a_directory_that_was_created_on_purpose_stays(self) -> None:
        ozone("fs", "-mkdir", "-p", self.path("made"))
        self.put("made/x/1", "put/x/1", "shared/1")
        self.s3.put_object(Bucket=self.bucket, Key="put/", IfNoneMatch="*")
        ozone("sh", "key", "addacl", "-a", "user:bob:r", f"/s3v/{self.bucket}/shared")
        self.delete("made/x/1", "put/x/1", "shared/1")
        self.assertEqual(self.keys(), ["made/", "put/", "shared/"])

    def test_an_unfinished_upload_shows_no_directory_and_leaves_none(self) -> None:
        self.put("d/e/1")
        upload = {"Bucket": self.bucket, "Key": "d/e/2"}
        upload["UploadId"] = self.s3.create_multipart_upload(**upload)["UploadId"]
        self.s3.upload_part(**upload, PartNumber=1, Body=b"x")
        self.delete("d/e/1")
        self.assertEqual([self.names(), self.names(Delimiter="/"), self.names(Prefix="d/e/")], [([], [])] * 3)
        self.refused("NoSuchKey", 404, self.s3.get_object, Bucket=self.bucket, Key="d/e/")
        self.s3.abort_multipart_upload(**upload)
        self.assertEqual(self.stored(), [])

    def test_what_another_api_has_emptied_is_hidden_and_gives_way(self) -> None:
        keys = [f"{name}/x/1" for name in "abcde"]
        self.put(*keys, "f")
        ozone("fs", "-rm", "-skipTrash", *map(self.path, keys))
        self.assertEqual(self.names(Delimiter="/"), (["f"], []))
        self.put("a")
        self.delete(*self.keys())
        self.s3.delete_bucket(Bucket=self.bucket)

    def test_no_write_fails_beside_deletions_in_its_directory(self) -> None:
        def churn(name: int) -> None:
            for size in [1, 100_000] * 8:
                self.s3.put_object(Bucket=self.bucket, Key=f"a/b/{name}", Body=bytes(size))
                self.assertEqual(len(self.get(f"a/b/{name}")), size)
                self.s3.delete_object(Bucket=self.bucket, Key=f"a/b/{name}")

        with ThreadPoolExecutor(3) as pool:
            list(pool.map(churn, range(3)))
        self.assertEqual(self.stored(), [])

    def test_a_snapshot_keeps_the_directories_of_its_keys(self) -> None:
        self.put("a/b/1")
        ozone("sh", "snapshot", "create", f"/s3v/{self.bucket}", "before")
        self.delete("a/b/1")
        self.assertEqual((self.stored(), self.names(Prefix=".snapshot/before/")[0]), ([], [".snapshot/before/a/b/1"]))
        self.assertEqual(self.get(".snapshot/before/a/b/1"), b"a/b/1")


class DirectoryObjects(Directories):
    def test_a_directory_is_an_object_only_while_it_is_empty(self):
        etag = self.s3.put_object(Bucket=self.bucket, Key="t/p=a/")["ETag"]
        self.assertEqual((self.keys(), self.get("t/p=a/", IfMatch=etag)), (["t/p=a/"], b""))
        self.put("t/p=a/f")
        self.assertEqual(self.keys(), ["t/p=a/f"])
        self.assertEqual(self.names(Prefix="t/", Delimiter="/"), ([], ["t/p=a/"]))
        for name in ("t", "t/", "t/p=a/"):
            self.refused("NoSuchKey", 404, self.s3.get_object, Bucket=self.bucket, Key=name)

    def test_a_put_of_a_directory_honours_its_condition_and_drops_nothing(self):
        put = {"Bucket": self.bucket, "Key": "folder/"}
        self.refused("NotImplemented", 501, self.s3.put_object, **put, Tagging="a=1")
        self.refused("NoSuchKey", 404, self.s3.put_object, **put, IfMatch='"0"')
        self.s3.put_object(**put, IfNoneMatch="*")
        self.refused("PreconditionFailed", 412, self.s3.put_object, **put, IfNoneMatch="*")
        self.refused("PreconditionFailed", 412, self.s3.put_object, **put, IfMatch='"0"')

    def test_the_copy_of_an_empty_directory_is_a_directory(self):
        self.s3.put_object(Bucket=self.bucket, Key="from/")
        self.s3.copy_object(Bucket=self.bucket, Key="to/", CopySource={"Bucket": self.bucket, "Key": "from/"})
        self.assertEqual(self.keys(), ["from/", "to/"])


class DirectoryMetadata(Directories):
    """s3fs-fuse keeps the mode and owner of a directory in the metadata of `a/`."""

    def setUp(self):
        super().setUp()
        self.directory = {"Bucket": self.bucket, "Key": "a/b/"}
        self.s3.put_object(**self.directory, ContentType="application/x-directory", Metadata={"mode": "493", "uid": "7"})

    def metadata(self, key="a/b/"):
        return self.s3.head_object(Bucket=self.bucket, Key=key)["Metadata"]

    def test_a_directory_returns_the_metadata_that_it_was_put_with(self):
        for call in (self.s3.head_object, self.s3.get_object):
            found = call(**self.directory)
            self.assertEqual(
                (found["ContentType"], found["Metadata"], found["ContentLength"]), ("application/x-directory", {"mode": "493", "uid": "7"}, 0)
            )
        self.refused("NoSuchKey", 404, self.s3.get_object, Bucket=self.bucket, Key="a/")

    def test_a_put_or_copy_replaces_the_metadata_and_mkdir_does_not(self):
        self.s3.copy_object(**self.directory, CopySource=self.directory, MetadataDirective="REPLACE", Metadata={"mode": "448"})
        self.refused("PreconditionFailed", 412, self.s3.put_object, **self.directory, IfNoneMatch="*")
        ozone("fs", "-mkdir", "-p", f"ofs://{os.environ['OM']}/s3v/{self.bucket}/a/b")
        self.s3.copy_object(Bucket=self.bucket, Key="copy/", CopySource=self.directory)
        self.assertEqual([self.metadata(), self.metadata("copy/")], [{"mode": "448"}] * 2)
        self.s3.put_object(**self.directory)
        self.assertEqual(self.metadata(), {})

    def test_the_metadata_of_a_directory_with_files_stay_until_its_name_is_deleted(self):
        self.put("a/b/file")
        ozone("fs", "-mv", *(f"ofs://{os.environ['OM']}/s3v/{self.bucket}/a/{name}" for name in "bc"))
        self.assertEqual(self.metadata("a/c/"), {"mode": "493", "uid": "7"})
        self.delete("a/c/")
        self.refused("NoSuchKey", 404, self.s3.get_object, Bucket=self.bucket, Key="a/c/")
        self.assertEqual(self.get("a/c/file"), b"a/b/file")


class Commands(Case):
    """The other APIs on a bucket that S3 created."""

    def test_a_volume_lists_each_key_behind_a_link_once(self):
        self.put("a/b/c", "plain", "x//y")
        ozone("sh", "volume", "create", self.bucket)
        ozone("sh", "bucket", "link", f"/s3v/{self.bucket}", f"/{self.bucket}/link")
        listed = ozone("sh", "key", "list", "--length", "9", f"/{self.bucket}").decode()
        self.assertEqual([line.split('"')[3] for line in listed.splitlines() if '"name"' in line], ["a/b/c", "plain", "x//y"])

    def test_the_file_system_names_the_layout_and_its_setting_in_a_few_lines(self):
        lines = failing("fs", "-ls", f"ofs://{os.environ['OM']}/s3v/{self.bucket}").splitlines()
        self.assertEqual(len(lines), 3)
        self.assertIn("OBJECT_STORE", lines[0])
        self.assertIn("ozone.s3g.default.bucket.layout", lines[2])

    def test_a_recursive_deletion_that_fails_exits_with_an_error(self):
        self.bucket += "-locked"
        self.s3.create_bucket(Bucket=self.bucket, ObjectLockEnabledForBucket=True)
        self.s3.put_object(Bucket=self.bucket, Key="k", ObjectLockLegalHoldStatus="ON")
        self.assertIn("legal hold", failing("sh", "bucket", "delete", "-r", "-y", f"/s3v/{self.bucket}"))

    def test_a_copy_by_the_shell_keeps_the_tags(self):
        self.s3.put_object(Bucket=self.bucket, Key="from", Body=b"x", Tagging="a=1")
        ozone("sh", "key", "cp", f"/s3v/{self.bucket}", "from", "to")
        self.assertEqual(self.s3.get_object_tagging(Bucket=self.bucket, Key="to")["TagSet"], [{"Key": "a", "Value": "1"}])


class DeepPaths(Directories):
    def test_a_path_of_50000_levels_is_reported_as_missing(self):
        path = f"ofs://{os.environ['OM']}/s3v/{self.bucket}" + "/a" * 50_000
        self.assertTrue(failing("fs", "-ls", path).endswith("No such file or directory\n"))


class DeepPathsOfLegacy(DeepPaths):
    layout = "LEGACY"
