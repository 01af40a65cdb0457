"""Listings of objects, versions and uploads, compared with S3's definition of them."""

import itertools
import random
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.s3.errors import assert_rejected
from tests.s3.gateway import FSO, LEGACY_PATHS, SHORT_PAGES, Bucket, Client

pytestmark = pytest.mark.s3_cluster(SHORT_PAGES)

LAST = "\U0010ffff"
# S3 sorts these names in another order than Ozone's rows or directory entries have.
PATHS = [" ", "#h", "a-b", "a.d/1", "a/b-c/1", "a/b/1", "a/b/2", "a/b0", "a0", "d/x", f"d/{LAST}", f"d/{LAST}z", "e/", "ü/x&y"]
# Only a flat bucket can hold these as well.
FLAT = sorted([*PATHS, "/", "//", "/x", "a", "a/", "a/b", "d//y"])
PREFIXES = ["", "/", "a", "a/", "a/b", "d/", "e/", "none"]
UPLOADS = sorted([*FLAT, "a", "a/0", "a/z"])
UPLOADS_IN_DIRECTORIES = sorted([*(key for key in PATHS if key != "e/"), "a0"])
# As directories, these sort differently by name and by full name.
SEGMENTS = ["a", "a-b", "a.c", "a0", "b", "b c", "ü"]
DELIMITERS = ["", "/", "b", "/1"]


def listing(keys, prefix="", delimiter=""):
    """Objects and groups, as S3 defines them."""
    objects, groups = [], []
    for key in filter(lambda key: key.startswith(prefix), keys):
        end = key.find(delimiter, len(prefix)) if delimiter else -1
        if end < 0:
            objects.append(key)
        elif key[: end + len(delimiter)] not in groups:
            groups.append(key[: end + len(delimiter)])
    return objects, groups


def after(entries, marker):
    """S3 leaves out what is not greater than the marker, common prefixes included."""
    return tuple([name for name in names if name > marker] for names in entries)


def pages_of(bucket, call, size, **arguments):
    pages = list(itertools.islice(bucket.s3.get_paginator(call).paginate(Bucket=bucket, PaginationConfig={"PageSize": size}, **arguments), 100))
    assert len(pages) < 100, "the listing does not end"
    return pages


def listed(bucket, call, field, size, **arguments):
    pages = pages_of(bucket, call, size, **arguments)
    names = [entry["Key"] for page in pages for entry in page.get(field, [])]
    return names, [entry["Prefix"] for page in pages for entry in page.get("CommonPrefixes", [])]


def assert_every_listing(bucket, seed, call, field, keys, marker_parameter):
    chance = random.Random(seed)
    for prefix in PREFIXES:
        for delimiter in DELIMITERS:
            expected = listing(keys, prefix, delimiter)
            for size, marker in [(1, ""), (1000, ""), (chance.randrange(1, 5), chance.choice([*FLAT, "a/..", "b"]))]:
                found = listed(bucket, call, field, size, Prefix=prefix, Delimiter=delimiter, **{marker_parameter: marker})
                assert found == after(expected, marker), (call, prefix, delimiter, size, marker)


@pytest.mark.parametrize(("layout", "keys"), [(None, FLAT), ("LEGACY", FLAT), (FSO, PATHS)], ids=["OBS", "LEGACY", "FSO"])
def test_every_page_size_and_marker_lists_the_same_names(s3: Client, bucket: Bucket, keys: list[str], seed: int) -> None:
    for key in keys:
        s3.put_object(Bucket=bucket, Key=key)
    assert_every_listing(bucket, seed, "list_objects_v2", "Contents", keys, "StartAfter")
    assert_every_listing(bucket, seed, "list_object_versions", "Versions", keys, "KeyMarker")


@pytest.mark.parametrize("layout", [None, "LEGACY", FSO])
def test_long_and_short_common_prefixes_are_each_listed_once(bucket: Bucket) -> None:
    keys = [f"t/{day}/{n:02}" for day, count in enumerate([1, 20, 2, 20, 1]) for n in range(count)]
    bucket.put(*keys)
    for size in (2, 1000):
        assert bucket.names(size=size, Prefix="t/", Delimiter="/") == listing(keys, "t/", "/")


@pytest.mark.parametrize("layout", [None, "LEGACY", FSO])
def test_a_listing_names_the_checksum_of_an_object(s3: Client, bucket: Bucket) -> None:
    s3.put_object(Bucket=bucket, Key="d/whole", Body=b"x", ChecksumAlgorithm="SHA256")
    upload = bucket.begin_upload("d/parts", ChecksumAlgorithm="CRC32")
    part = s3.upload_part(**upload, PartNumber=1, Body=b"x", ChecksumAlgorithm="CRC32")
    parts = [{"PartNumber": 1, "ETag": part["ETag"], "ChecksumCRC32": part["ChecksumCRC32"]}]
    s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts})
    for call, field in [("list_objects", "Contents"), ("list_objects_v2", "Contents"), ("list_object_versions", "Versions")]:
        found = [(entry.get("ChecksumAlgorithm"), entry.get("ChecksumType")) for entry in pages_of(bucket, call, 10)[0][field]]
        assert found == [(["CRC32"], "COMPOSITE"), (["SHA256"], "FULL_OBJECT")], call


def test_every_page_size_and_marker_lists_the_same_versions(s3: Client, bucket: Bucket, seed: int) -> None:
    bucket.set_versioning()
    bucket.put(*FLAT, *FLAT)
    # Such a key has noncurrent versions only.
    for key in ("/", "a.d/1", "a/b/1"):
        s3.delete_object(Bucket=bucket, Key=key)
    assert_every_listing(bucket, seed, "list_object_versions", "Versions", sorted(FLAT * 2), "KeyMarker")


def test_a_marker_continues_after_its_version_was_deleted(s3: Client, bucket: Bucket) -> None:
    for status in ("Enabled", "Enabled", "Suspended", "Enabled"):
        bucket.set_versioning(status)
        bucket.put("k")
    expected = [version["VersionId"] for version in s3.list_object_versions(Bucket=bucket)["Versions"]]
    assert expected[1] == "null"
    found = []
    for page in s3.get_paginator("list_object_versions").paginate(Bucket=bucket, PaginationConfig={"PageSize": 1}):
        [version] = page["Versions"]
        found.append((version["VersionId"], version["IsLatest"]))
        s3.delete_object(Bucket=bucket, Key="k", VersionId=version["VersionId"])
    assert found == [(version, True) for version in expected]


def test_what_cannot_be_a_version_id_is_rejected(s3: Client, bucket: Bucket) -> None:
    bucket.set_versioning()
    bucket.put("k")
    for call in (s3.get_object, s3.delete_object):
        assert_rejected("InvalidArgument", 400, call, Bucket=bucket, Key="k", VersionId="no such")
    assert_rejected("InvalidArgument", 400, s3.copy_object, Bucket=bucket, Key="c", CopySource={"Bucket": bucket, "Key": "k", "VersionId": "x"})
    assert_rejected("InvalidArgument", 400, s3.list_object_versions, Bucket=bucket, KeyMarker="k", VersionIdMarker="x")
    answer = s3.delete_objects(Bucket=bucket, Delete={"Objects": [{"Key": "k", "VersionId": "x"}]})
    assert [error["Code"] for error in answer["Errors"]] == ["InvalidArgument"]
    assert_rejected("NoSuchVersion", 404, s3.get_object, Bucket=bucket, Key="k", VersionId="f" * 16)


@pytest.mark.parametrize(("layout", "keys"), [(None, UPLOADS), (FSO, UPLOADS_IN_DIRECTORIES)], ids=["OBS", "FSO"])
def test_every_page_size_and_marker_lists_the_same_uploads(s3: Client, bucket: Bucket, keys: list[str], seed: int) -> None:
    for key in keys:
        s3.create_multipart_upload(Bucket=bucket, Key=key)
    assert_every_listing(bucket, seed, "list_multipart_uploads", "Uploads", keys, "KeyMarker")


@pytest.mark.parametrize("layout", [None, FSO])
def test_names_can_be_url_encoded(s3: Client, bucket: Bucket) -> None:
    for key in ("a b/ü", "a b+&"):
        s3.create_multipart_upload(Bucket=bucket, Key=key)
    page = s3.list_multipart_uploads(Bucket=bucket, Prefix="a ", Delimiter="/", EncodingType="url")
    found = (page["Prefix"], page["Uploads"][0]["Key"], page["CommonPrefixes"], page["EncodingType"])
    assert found == ("a%20", "a%20b%2B%26", [{"Prefix": "a%20b/"}], "url")


@pytest.mark.s3_cluster(LEGACY_PATHS)
@pytest.mark.parametrize("layout", [FSO])
def test_a_random_tree_is_listed_with_any_page_size_prefix_and_marker(s3: Client, bucket: Bucket, seed: int) -> None:
    """The Ozone Manager sends small subdirectories along with their parent."""
    chance = random.Random(seed)
    keys = {"/".join([*chance.choices(SEGMENTS, k=chance.randrange(5)), chance.choice(SEGMENTS) + ".f"]) for _ in range(200)}
    # A directory that is too large to be sent along, one that is too deep, and empty ones.
    keys |= {f"a/large/{n}" for n in range(140)} | {"b/" + "deep/" * 20 + "f", "a/empty/", "empty/"}
    keys = sorted(keys)
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(lambda key: s3.put_object(Bucket=bucket, Key=key), keys))
    assert bucket.names() == (keys, [])
    for _ in range(40):
        prefix, marker = (chance.choice(keys)[: chance.randrange(length)] for length in (5, 12))
        size, delimiter = chance.choice([5, 20, 150, 1000]), chance.choice(["", "", "", "/", "b/"])
        expected = after(listing(keys, prefix, delimiter), marker)
        assert bucket.names(size=size, Prefix=prefix, Delimiter=delimiter, StartAfter=marker) == expected, (prefix, marker, size, delimiter)


@pytest.mark.parametrize("layout", [None, FSO])
def test_list_objects_v1_and_v2_honor_prefix_delimiter_and_page_size(bucket: Bucket) -> None:
    keys = ["a/1", "b", "c/2", "c/3", "d/e/f", "ü x&y"]
    bucket.put(*keys)
    prefixes = ("", "c", "c/", "d/", "d/e/f", "none", "ü")
    for call, size, prefix, delimiter in itertools.product(("list_objects", "list_objects_v2"), (1, 2, 5, 1000), prefixes, ("", "/", " x")):
        assert bucket.names(call, size, Prefix=prefix, Delimiter=delimiter) == listing(keys, prefix, delimiter), (call, size, prefix, delimiter)
