"""Listings of objects, versions and uploads, compared with S3's definition of them."""

import random

from tests.s3.cases import SEED, Case, listing

LAST = "\U0010ffff"
# The order of these differs from that of Ozone's rows or directory entries.
PATHS = [" ", "#h", "a-b", "a.d/1", "a/b-c/1", "a/b/1", "a/b/2", "a/b0", "a0", "d/x", f"d/{LAST}", f"d/{LAST}z", "e/", "ü/x&y"]
# Only a flat bucket can hold these as well.
FLAT = sorted([*PATHS, "/", "//", "/x", "a", "a/", "a/b", "d//y"])
PREFIXES = ["", "/", "a", "a/", "a/b", "d/", "e/", "none"]
DELIMITERS = ["", "/", "b", "/1"]


def after(entries, marker):
    """S3 leaves out what is not greater than the marker, common prefixes included."""
    return tuple([name for name in names if name > marker] for names in entries)


class Pages(Case):
    def pages(self, call, size, **arguments):
        paginator = self.s3.get_paginator(call)
        pages = []
        for page in paginator.paginate(Bucket=self.bucket, PaginationConfig={"PageSize": size}, **arguments):
            pages.append(page)
            self.assertLess(len(pages), 100, "the listing does not end")
        return pages

    def listed(self, call, field, size, **arguments):
        pages = self.pages(call, size, **arguments)
        names = [entry["Key"] for page in pages for entry in page.get(field, [])]
        return names, [entry["Prefix"] for page in pages for entry in page.get("CommonPrefixes", [])]

    def check(self, call, field, keys, marker_parameter):
        chance = random.Random(SEED)
        for prefix in PREFIXES:
            for delimiter in DELIMITERS:
                expected = listing(keys, prefix, delimiter)
                for size, marker in [(1, ""), (1000, ""), (chance.randrange(1, 5), chance.choice([*FLAT, "a/..", "b"]))]:
                    with self.subTest(call=call, prefix=prefix, delimiter=delimiter, size=size, marker=marker):
                        found = self.listed(call, field, size, Prefix=prefix, Delimiter=delimiter, **{marker_parameter: marker})
                        self.assertEqual(found, after(expected, marker))


class Objects(Pages):
    KEYS = FLAT

    def test_every_page_size_and_marker_lists_the_same_names(self):
        for key in self.KEYS:
            self.s3.put_object(Bucket=self.bucket, Key=key)
        self.check("list_objects_v2", "Contents", self.KEYS, "StartAfter")
        self.check("list_object_versions", "Versions", self.KEYS, "KeyMarker")

    def test_long_and_short_common_prefixes_are_each_listed_once(self):
        keys = [f"t/{day}/{n:02}" for day, count in enumerate([1, 20, 2, 20, 1]) for n in range(count)]
        self.put(*keys)
        for size in (2, 1000):
            self.assertEqual(self.names(size=size, Prefix="t/", Delimiter="/"), listing(keys, "t/", "/"))

    def test_a_listing_names_the_checksum_of_an_object(self):
        self.s3.put_object(Bucket=self.bucket, Key="d/whole", Body=b"x", ChecksumAlgorithm="SHA256")
        upload = {"Bucket": self.bucket, "Key": "d/parts"}
        upload["UploadId"] = self.s3.create_multipart_upload(**upload, ChecksumAlgorithm="CRC32")["UploadId"]
        part = self.s3.upload_part(**upload, PartNumber=1, Body=b"x", ChecksumAlgorithm="CRC32")
        parts = [{"PartNumber": 1, "ETag": part["ETag"], "ChecksumCRC32": part["ChecksumCRC32"]}]
        self.s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts})
        for call, field in [("list_objects", "Contents"), ("list_objects_v2", "Contents"), ("list_object_versions", "Versions")]:
            found = [(entry.get("ChecksumAlgorithm"), entry.get("ChecksumType")) for entry in self.pages(call, 10)[0][field]]
            self.assertEqual(found, [(["CRC32"], "COMPOSITE"), (["SHA256"], "FULL_OBJECT")], call)


class ObjectsOfLegacy(Objects):
    layout = "LEGACY"


class ObjectsInDirectories(Objects):
    layout = "FILE_SYSTEM_OPTIMIZED"
    KEYS = PATHS


class Versions(Pages):
    def versioning(self, status):
        self.s3.put_bucket_versioning(Bucket=self.bucket, VersioningConfiguration={"Status": status})

    def test_every_page_size_and_marker_lists_the_same_versions(self):
        self.versioning("Enabled")
        self.put(*FLAT, *FLAT)
        # Such a key has noncurrent versions only.
        for key in ("/", "a.d/1", "a/b/1"):
            self.s3.delete_object(Bucket=self.bucket, Key=key)
        self.check("list_object_versions", "Versions", sorted(FLAT * 2), "KeyMarker")

    def test_a_marker_continues_after_its_version_was_deleted(self):
        for status in ("Enabled", "Enabled", "Suspended", "Enabled"):
            self.versioning(status)
            self.put("k")
        expected = [version["VersionId"] for version in self.s3.list_object_versions(Bucket=self.bucket)["Versions"]]
        self.assertEqual(expected[1], "null")
        found = []
        for page in self.s3.get_paginator("list_object_versions").paginate(Bucket=self.bucket, PaginationConfig={"PageSize": 1}):
            [version] = page["Versions"]
            found.append((version["VersionId"], version["IsLatest"]))
            self.s3.delete_object(Bucket=self.bucket, Key="k", VersionId=version["VersionId"])
        self.assertEqual(found, [(version, True) for version in expected])

    def test_what_cannot_be_a_version_id_is_rejected(self):
        self.versioning("Enabled")
        self.put("k")
        b = {"Bucket": self.bucket}
        for call in (self.s3.get_object, self.s3.delete_object):
            self.refused("InvalidArgument", 400, call, **b, Key="k", VersionId="no such")
        self.refused("InvalidArgument", 400, self.s3.copy_object, **b, Key="c", CopySource={**b, "Key": "k", "VersionId": "x"})
        self.refused("InvalidArgument", 400, self.s3.list_object_versions, **b, KeyMarker="k", VersionIdMarker="x")
        answer = self.s3.delete_objects(**b, Delete={"Objects": [{"Key": "k", "VersionId": "x"}]})
        self.assertEqual([error["Code"] for error in answer["Errors"]], ["InvalidArgument"])
        self.refused("NoSuchVersion", 404, self.s3.get_object, **b, Key="k", VersionId="f" * 16)


class Uploads(Pages):
    KEYS = sorted([*FLAT, "a", "a/0", "a/z"])

    def test_every_page_size_and_marker_lists_the_same_uploads(self):
        for key in self.KEYS:
            self.s3.create_multipart_upload(Bucket=self.bucket, Key=key)
        self.check("list_multipart_uploads", "Uploads", self.KEYS, "KeyMarker")

    def test_names_can_be_url_encoded(self):
        for key in ("a b/ü", "a b+&"):
            self.s3.create_multipart_upload(Bucket=self.bucket, Key=key)
        page = self.s3.list_multipart_uploads(Bucket=self.bucket, Prefix="a ", Delimiter="/", EncodingType="url")
        found = (page["Prefix"], page["Uploads"][0]["Key"], page["CommonPrefixes"], page["EncodingType"])
        self.assertEqual(found, ("a%20", "a%20b%2B%26", [{"Prefix": "a%20b/"}], "url"))


class UploadsInDirectories(Uploads):
    layout = "FILE_SYSTEM_OPTIMIZED"
    KEYS = sorted([*(key for key in PATHS if key != "e/"), "a0"])
