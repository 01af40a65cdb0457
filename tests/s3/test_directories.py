"""In a bucket with directories, a call touches the objects that it names and no others."""

import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from botocore.exceptions import ClientError

from tests.s3.errors import assert_rejected
from tests.s3.gateway import FSO, LEGACY_PATHS, SHORT_PAGES, Bucket, Client, Request, S3Cluster

pytestmark = pytest.mark.s3_cluster(SHORT_PAGES)

# Names that the Ozone Manager normalizes to `d/report`.
ALIASES = ["d/report/", "/d/report", "d//report", "d/./report", "x/../d/report", "d/report/."]
WITH_DIRECTORIES = pytest.mark.parametrize("layout", [FSO, pytest.param("LEGACY", marks=pytest.mark.s3_cluster(LEGACY_PATHS))])
ONLY_FSO = pytest.mark.parametrize("layout", [FSO])


def failing(cluster: S3Cluster, *words: str) -> str:
    """The message of a command that must fail."""
    done = cluster.attempt(*words)
    assert done.returncode, f"{words[:3]} succeeded: {done.stdout}"
    return done.stderr


@pytest.fixture
def marker(s3: Client, bucket: Bucket) -> Request:
    """s3fs-fuse keeps the mode and owner of a directory in the metadata of such an object."""
    place = {"Bucket": bucket, "Key": "a/b/"}
    s3.put_object(**place, ContentType="application/x-directory", Metadata={"mode": "493", "uid": "7"})
    return place


def delete(bucket, *keys, **more):
    answer = bucket.s3.delete_objects(Bucket=bucket, Delete={"Objects": [{"Key": key, **more} for key in keys]})
    assert (sorted(entry["Key"] for entry in answer["Deleted"]), answer.get("Errors")) == (sorted(keys), None)


@WITH_DIRECTORIES
def test_no_other_name_reads_changes_or_deletes_a_file(s3: Client, bucket: Bucket) -> None:
    bucket.put("d/report", "other")
    for name in ALIASES:
        for call in (s3.get_object, s3.get_object_tagging, s3.delete_object_tagging, s3.get_object_acl):
            assert_rejected("NoSuchKey", 404, call, Bucket=bucket, Key=name)
        assert_rejected("404", 404, s3.head_object, Bucket=bucket, Key=name)
        assert_rejected("NoSuchKey", 404, s3.put_object_tagging, Bucket=bucket, Key=name, Tagging={"TagSet": []})
        assert_rejected("NoSuchKey", 404, s3.copy_object, Bucket=bucket, Key="copy", CopySource={"Bucket": bucket, "Key": name})
        assert_rejected("NoSuchKey", 404, s3.delete_object, Bucket=bucket, Key=name, IfMatch="*")
        assert_rejected("InvalidRequest", 400, s3.put_object, Bucket=bucket, Key=name, Body=b"new")
        assert_rejected("InvalidRequest", 400, s3.copy_object, Bucket=bucket, Key=name, CopySource={"Bucket": bucket, "Key": "other"})
        assert_rejected("InvalidRequest", 400, s3.create_multipart_upload, Bucket=bucket, Key=name)
        s3.delete_object(Bucket=bucket, Key=name)
        s3.delete_object(Bucket=bucket, Key=name, VersionId="null")
        delete(bucket, name)
        assert bucket.get("d/report") == b"d/report", name


@WITH_DIRECTORIES
def test_no_other_name_reaches_an_upload(s3: Client, bucket: Bucket) -> None:
    upload = {"Bucket": bucket, "UploadId": s3.create_multipart_upload(Bucket=bucket, Key="d/report")["UploadId"]}
    for name in ALIASES:
        assert_rejected("NoSuchUpload", 404, s3.upload_part, **upload, Key=name, PartNumber=1, Body=b"x")
        assert_rejected("NoSuchUpload", 404, s3.abort_multipart_upload, **upload, Key=name)
    s3.abort_multipart_upload(**upload, Key="d/report")


@WITH_DIRECTORIES
def test_an_empty_directory_is_deleted_only_by_its_name_with_a_slash(s3: Client, bucket: Bucket) -> None:
    s3.put_object(Bucket=bucket, Key="empty/")
    s3.delete_object(Bucket=bucket, Key="empty")
    delete(bucket, "empty", "empty/missing", "empty//")
    assert bucket.keys() == ["empty/"]
    delete(bucket, "empty/")
    assert bucket.keys() == []


@WITH_DIRECTORIES
def test_the_error_for_a_colon_names_it_and_the_layout_that_accepts_it(s3: Client, bucket: Bucket) -> None:
    with pytest.raises(ClientError, match="colon.*OBJECT_STORE"):
        bucket.put("ts=2026-01-01 10:00:00/f")
    assert_rejected("NoSuchKey", 404, s3.get_object, Bucket=bucket, Key="ts=2026-01-01 10:00:00/f")


@ONLY_FSO
def test_the_name_of_a_directory_deletes_nothing_below_it(cluster: S3Cluster, bucket: Bucket) -> None:
    bucket.put("d/1", "d/e/2")
    link = bucket.sibling("-link")
    cluster.ozone("sh", "bucket", "link", f"/s3v/{bucket}", f"/s3v/{link}")
    for target in (bucket, link):
        for name in ("d", "d/", "d//", "d/.", "d/e/..", "/", "."):
            delete(target, name)
            delete(target, name, VersionId="null")
            assert target.keys() == ["d/1", "d/e/2"], name


@ONLY_FSO
def test_a_named_directory_goes_if_the_same_request_empties_it(bucket: Bucket) -> None:
    bucket.put("d/1", "d/e/2", "kept/1", "kept/2", "s3fs/a/1")
    delete(bucket, "d/", "d/1", "d/e/", "d/e/2", "kept", "kept/", "kept/1", "s3fs", "s3fs/a", "s3fs/a/1")
    assert bucket.keys() == ["kept/2"]


@ONLY_FSO
def test_what_is_written_into_a_directory_meanwhile_stays(cluster: S3Cluster, bucket: Bucket) -> None:
    written = []

    def write():
        other = cluster.client()
        for n in range(40):
            try:
                other.put_object(Bucket=bucket, Key=f"d{n:02}/new", Body=b"x")
                written.append(f"d{n:02}/new")
            except ClientError:
                # The object's directory was deleted while it was still empty.
                continue

    writer = threading.Thread(target=write)
    writer.start()
    while writer.is_alive():
        delete(bucket, *(f"d{n:02}{slash}" for n in range(len(written), len(written) + 3) for slash in ("", "/")))
    assert written
    assert [key for key in bucket.keys() if not key.endswith("/")] == written


@ONLY_FSO
def test_a_multipart_upload_outlives_its_empty_directory(s3: Client, bucket: Bucket) -> None:
    upload = bucket.begin_upload("d/new")
    delete(bucket, "d/")
    assert bucket.keys() == []
    etag = s3.upload_part(**upload, PartNumber=1, Body=b"x")["ETag"]
    s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": [{"PartNumber": 1, "ETag": etag}]})
    assert bucket.get("d/new") == b"x"


@ONLY_FSO
def test_a_bucket_can_be_deleted_after_all_listed_objects(s3: Client, bucket: Bucket) -> None:
    bucket.put("a/b/c/1", "a/d/2")
    delete(bucket, "a/b/c/1")
    assert_rejected("BucketNotEmpty", 409, s3.delete_bucket, Bucket=bucket)
    assert bucket.keys() == ["a/d/2"]
    delete(bucket, *bucket.keys())
    s3.delete_bucket(Bucket=bucket)


def stored(bucket: Bucket) -> list[str]:
    """The entries of the bucket, as the file system lists them."""
    lines = bucket.cluster.ozone("fs", "-ls", "-R", bucket.ofs()).splitlines()
    return [line.split(f"/{bucket}/")[1] for line in lines]


@WITH_DIRECTORIES
def test_one_recursive_delete_leaves_nothing(bucket: Bucket) -> None:
    bucket.put("t/1", "t/a/b/c/1", "t/a/b/c/2", "t/d/3")
    assert bucket.names(size=2) == (["t/1", "t/a/b/c/1", "t/a/b/c/2", "t/d/3"], [])
    delete(bucket, *bucket.keys())
    assert (bucket.names(Delimiter="/"), stored(bucket)) == (([], []), [])
    bucket.put("t/a")


@WITH_DIRECTORIES
def test_an_explicitly_created_directory_stays(cluster: S3Cluster, s3: Client, bucket: Bucket) -> None:
    cluster.ozone("fs", "-mkdir", "-p", bucket.ofs("made"))
    bucket.put("made/x/1", "put/x/1", "shared/1")
    s3.put_object(Bucket=bucket, Key="put/", IfNoneMatch="*")
    cluster.ozone("sh", "key", "addacl", "-a", "user:bob:r", f"/s3v/{bucket}/shared")
    delete(bucket, "made/x/1", "put/x/1", "shared/1")
    assert bucket.keys() == ["made/", "put/", "shared/"]


@WITH_DIRECTORIES
def test_an_unfinished_upload_shows_no_directory_and_leaves_none(s3: Client, bucket: Bucket) -> None:
    bucket.put("d/e/1")
    upload = bucket.begin_upload("d/e/2")
    s3.upload_part(**upload, PartNumber=1, Body=b"x")
    delete(bucket, "d/e/1")
    assert [bucket.names(), bucket.names(Delimiter="/"), bucket.names(Prefix="d/e/")] == [([], [])] * 3
    assert_rejected("NoSuchKey", 404, s3.get_object, Bucket=bucket, Key="d/e/")
    s3.abort_multipart_upload(**upload)
    assert stored(bucket) == []


@WITH_DIRECTORIES
def test_what_another_api_has_emptied_is_hidden_and_gives_way(cluster: S3Cluster, s3: Client, bucket: Bucket) -> None:
    keys = [f"{name}/x/1" for name in "abcde"]
    bucket.put(*keys, "f")
    cluster.ozone("fs", "-rm", "-skipTrash", *map(bucket.ofs, keys))
    assert bucket.names(Delimiter="/") == (["f"], [])
    bucket.put("a")
    delete(bucket, *bucket.keys())
    s3.delete_bucket(Bucket=bucket)


@WITH_DIRECTORIES
def test_no_write_fails_beside_deletions_in_its_directory(s3: Client, bucket: Bucket) -> None:
    def churn(name: int) -> None:
        for size in [1, 100_000] * 8:
            s3.put_object(Bucket=bucket, Key=f"a/b/{name}", Body=bytes(size))
            assert len(bucket.get(f"a/b/{name}")) == size
            s3.delete_object(Bucket=bucket, Key=f"a/b/{name}")

    with ThreadPoolExecutor(3) as pool:
        list(pool.map(churn, range(3)))
    assert stored(bucket) == []


@WITH_DIRECTORIES
def test_a_snapshot_keeps_the_directories_of_its_keys(cluster: S3Cluster, bucket: Bucket) -> None:
    bucket.put("a/b/1")
    cluster.ozone("sh", "snapshot", "create", f"/s3v/{bucket}", "before")
    delete(bucket, "a/b/1")
    assert (stored(bucket), bucket.names(Prefix=".snapshot/before/")[0]) == ([], [".snapshot/before/a/b/1"])
    assert bucket.get(".snapshot/before/a/b/1") == b"a/b/1"


@pytest.mark.s3_cluster(LEGACY_PATHS)
@pytest.mark.parametrize("layout", ["LEGACY"])
def test_implicit_directories_leave_no_version(s3: Client, bucket: Bucket) -> None:
    bucket.set_versioning()
    bucket.put("a/b/1", "a/c/2")
    delete(bucket, "a/b/1", "a/c/")
    found = s3.list_object_versions(Bucket=bucket)
    versions = found["Versions"] + found["DeleteMarkers"]
    assert [version["Key"] for version in versions] == ["a/b/1", "a/c/2", "a/b/1"]
    s3.delete_objects(Bucket=bucket, Delete={"Objects": [{"Key": it["Key"], "VersionId": it["VersionId"]} for it in versions]})
    assert stored(bucket) == []
    s3.delete_bucket(Bucket=bucket)


@ONLY_FSO
def test_a_directory_is_an_object_only_while_it_is_empty(s3: Client, bucket: Bucket) -> None:
    etag = s3.put_object(Bucket=bucket, Key="t/p=a/")["ETag"]
    assert (bucket.keys(), bucket.get("t/p=a/", IfMatch=etag)) == (["t/p=a/"], b"")
    bucket.put("t/p=a/f")
    assert bucket.keys() == ["t/p=a/f"]
    assert bucket.names(Prefix="t/", Delimiter="/") == ([], ["t/p=a/"])
    for name in ("t", "t/", "t/p=a/"):
        assert_rejected("NoSuchKey", 404, s3.get_object, Bucket=bucket, Key=name)


@ONLY_FSO
def test_a_put_of_a_directory_honours_its_condition_and_drops_nothing(s3: Client, bucket: Bucket) -> None:
    put = {"Bucket": bucket, "Key": "folder/"}
    assert_rejected("NotImplemented", 501, s3.put_object, **put, Tagging="a=1")
    assert_rejected("NoSuchKey", 404, s3.put_object, **put, IfMatch='"0"')
    s3.put_object(**put, IfNoneMatch="*")
    assert_rejected("PreconditionFailed", 412, s3.put_object, **put, IfNoneMatch="*")
    assert_rejected("PreconditionFailed", 412, s3.put_object, **put, IfMatch='"0"')


@ONLY_FSO
def test_the_copy_of_an_empty_directory_is_a_directory(s3: Client, bucket: Bucket) -> None:
    s3.put_object(Bucket=bucket, Key="from/")
    s3.copy_object(Bucket=bucket, Key="to/", CopySource={"Bucket": bucket, "Key": "from/"})
    assert bucket.keys() == ["from/", "to/"]


def metadata(bucket, key="a/b/"):
    return bucket.s3.head_object(Bucket=bucket, Key=key)["Metadata"]


@WITH_DIRECTORIES
def test_a_directory_returns_the_metadata_that_it_was_put_with(s3: Client, bucket: Bucket, marker: Request) -> None:
    for call in (s3.head_object, s3.get_object):
        found = call(**marker)
        assert (found["ContentType"], found["Metadata"], found["ContentLength"]) == ("application/x-directory", {"mode": "493", "uid": "7"}, 0)
    assert_rejected("NoSuchKey", 404, s3.get_object, Bucket=bucket, Key="a/")


@WITH_DIRECTORIES
def test_a_put_or_copy_replaces_the_metadata_and_mkdir_does_not(cluster: S3Cluster, s3: Client, bucket: Bucket, marker: Request) -> None:
    s3.copy_object(**marker, CopySource=marker, MetadataDirective="REPLACE", Metadata={"mode": "448"})
    assert_rejected("PreconditionFailed", 412, s3.put_object, **marker, IfNoneMatch="*")
    cluster.ozone("fs", "-mkdir", "-p", bucket.ofs("a/b"))
    s3.copy_object(Bucket=bucket, Key="copy/", CopySource=marker)
    assert [metadata(bucket), metadata(bucket, "copy/")] == [{"mode": "448"}] * 2
    s3.put_object(**marker)
    assert metadata(bucket) == {}


@WITH_DIRECTORIES
def test_the_metadata_of_a_directory_with_files_stay_until_its_name_is_deleted(
    cluster: S3Cluster, s3: Client, bucket: Bucket, marker: Request
) -> None:
    bucket.put("a/b/file")
    cluster.ozone("fs", "-mv", *(bucket.ofs(f"a/{name}") for name in "bc"))
    assert metadata(bucket, "a/c/") == {"mode": "493", "uid": "7"}
    delete(bucket, "a/c/")
    assert_rejected("NoSuchKey", 404, s3.get_object, Bucket=bucket, Key="a/c/")
    assert bucket.get("a/c/file") == b"a/b/file"


def test_a_volume_lists_each_key_behind_a_link_once(cluster: S3Cluster, bucket: Bucket) -> None:
    bucket.put("a/b/c", "plain", "x//y")
    cluster.ozone("sh", "volume", "create", bucket)
    cluster.ozone("sh", "bucket", "link", f"/s3v/{bucket}", f"/{bucket}/link")
    listed = cluster.ozone("sh", "key", "list", "--length", "9", f"/{bucket}")
    assert [line.split('"')[3] for line in listed.splitlines() if '"name"' in line] == ["a/b/c", "plain", "x//y"]


def test_the_file_system_names_the_layout_and_its_setting_in_a_few_lines(cluster: S3Cluster, bucket: Bucket) -> None:
    lines = failing(cluster, "fs", "-ls", f"ofs://{cluster.om}/s3v/{bucket}").splitlines()
    assert len(lines) == 3
    assert "OBJECT_STORE" in lines[0]
    assert "ozone.s3g.default.bucket.layout" in lines[2]


def test_a_recursive_deletion_that_fails_exits_with_an_error(cluster: S3Cluster, s3: Client, locked: Bucket) -> None:
    s3.put_object(Bucket=locked, Key="k", ObjectLockLegalHoldStatus="ON")
    assert "legal hold" in failing(cluster, "sh", "bucket", "delete", "-r", "-y", f"/s3v/{locked}")


def test_a_copy_by_the_shell_keeps_the_tags(cluster: S3Cluster, s3: Client, bucket: Bucket) -> None:
    s3.put_object(Bucket=bucket, Key="from", Body=b"x", Tagging="a=1")
    cluster.ozone("sh", "key", "cp", f"/s3v/{bucket}", "from", "to")
    assert s3.get_object_tagging(Bucket=bucket, Key="to")["TagSet"] == [{"Key": "a", "Value": "1"}]


@pytest.mark.parametrize("layout", [FSO, "LEGACY"])
def test_a_path_of_50000_levels_is_reported_as_missing(cluster: S3Cluster, bucket: Bucket) -> None:
    path = f"ofs://{cluster.om}/s3v/{bucket}" + "/a" * 50_000
    assert failing(cluster, "fs", "-ls", path).endswith("No such file or directory\n")


@ONLY_FSO
def test_s3_and_the_file_system_read_each_others_files(cluster: S3Cluster, s3: Client, bucket: Bucket) -> None:
    s3.put_object(Bucket=bucket, Key="dir/one", Body=b"by S3")
    folder = bucket.ofs("dir")
    assert cluster.ozone("fs", "-cat", f"{folder}/one") == "by S3"
    cluster.ozone("fs", "-cp", f"{folder}/one", f"{folder}/two")
    assert bucket.get("dir/two") == b"by S3"
    assert_rejected("NoSuchKey", 404, s3.get_object, Bucket=bucket, Key="dir")


@ONLY_FSO
def test_a_name_with_a_slash_at_its_end_is_a_folder(cluster: S3Cluster, s3: Client, bucket: Bucket) -> None:
    s3.put_object(Bucket=bucket, Key="empty/")
    assert bucket.get("empty/") == b""
    assert "empty" in cluster.ozone("fs", "-ls", f"ofs://{cluster.om}/s3v/{bucket}")
    bucket.put("full/a", "empty/a")
    s3.delete_object(Bucket=bucket, Key="empty/a")
    s3.delete_object(Bucket=bucket, Key="full/")
    assert bucket.get("full/a") == b"full/a"
    s3.delete_object(Bucket=bucket, Key="empty/")
    assert bucket.names() == (["full/a"], [])
