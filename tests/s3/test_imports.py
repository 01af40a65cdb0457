"""`ozone import` from the gateway itself, through a proxy that alters its responses, and from a mock of Java Ozone's gateway."""

import contextlib
import datetime
import functools
import hashlib
import http.client
import http.server
import io
import os
import random
import re
import tempfile
import threading
import time
import urllib.parse

import pytest

from tests.s3.gateway import FSO, MB, SHORT_PAGES, Bucket, Client, S3Cluster

pytestmark = pytest.mark.s3_cluster(SHORT_PAGES)

KEYS = {f"{front}AWS_{name}": "alice" for front in ("", "SOURCE_") for name in ("ACCESS_KEY_ID", "SECRET_ACCESS_KEY")}
LOCK = "x-amz-object-lock"


@contextlib.contextmanager
def serving(respond):
    """Serves GET and HEAD requests, and yields the server's address. `respond` returns the status, headers and body for a request."""

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            status, headers, data = respond(self)
            self.send_response_only(status)
            for name, value in ({"content-length": len(data)} | headers | {"connection": "close"}).items():
                self.send_header(name, value)
            # An import hangs up on a response that it cannot use.
            with contextlib.suppress(ConnectionError):
                self.end_headers()
                self.wfile.write(data if self.command == "GET" else b"")

        def do_HEAD(self):
            self.do_GET()

    class Server(http.server.ThreadingHTTPServer):
        request_queue_size = 128

    with Server(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()


def forwarded(cluster, request):
    with contextlib.closing(http.client.HTTPConnection(cluster.address)) as source:
        source.request(request.command, request.path, headers=dict(request.headers))
        response = source.getresponse()
        return response.status, {name.lower(): value for name, value in response.getheaders() if name.lower() != "transfer-encoding"}, response.read()


def error(status, code):
    return status, {}, f"<Error><Code>{code}</Code><Message>by the test</Message></Error>".encode()


def damaging(cluster, request):
    """Flips a bit in the data of every object whose name begins with `hurt`."""
    status, headers, data = forwarded(cluster, request)
    if "/hurt" in request.path and "tagging" not in request.path and data:
        data = bytes([data[0] ^ 1]) + data[1:]
    return status, headers, data


def damaging_at_random(cluster, request):
    """As `damaging`, but with other damage in each response."""
    status, headers, data = forwarded(cluster, request)
    if "/hurt" in request.path and "tagging" not in request.path and data:
        data = os.urandom(4) + data[4:]
    return status, headers, data


def md5(data):
    return hashlib.md5(data, usedforsecurity=False).hexdigest()


class JavaGateway:
    """Responds as Java Ozone 2.2.0 does for a FILE_SYSTEM_OPTIMIZED bucket. An object is its parts by number; part 0 is a file without an ETag."""

    PAGE = 3

    def __init__(self, objects, shows_itself=True):
        self.objects, self.modified = objects, "2020-01-01T00:00:00.001Z"
        self.headers = {"cache-control": "no-cache", "pragma": "no-cache", "expires": "Wed, 01 Jan 2020 00:00:00 GMT"} if shows_itself else {}

    def etag(self, key):
        parts = self.objects[key]
        if 0 in parts:
            return ""
        return md5(parts[1]) if len(parts) == 1 else f"{md5(''.join(map(md5, parts.values())).encode())}-{len(parts)}"

    def data(self, key):
        return b"".join(self.objects[key].values())

    def listing(self, query):
        keys, start = [key for key in self.objects if key.startswith(query.get("prefix", ""))], int(query.get("continuation-token", 0))
        rows = "".join(
            f"<Contents><Key>{key}</Key><LastModified>{self.modified}</LastModified><ETag>{self.etag(key)}</ETag><Size>{len(self.data(key))}</Size></Contents>"
            for key in keys[start : start + self.PAGE]
        )
        more = f"<IsTruncated>{str(start + self.PAGE < len(keys)).lower()}</IsTruncated><NextContinuationToken>{start + self.PAGE}</NextContinuationToken>"
        return 200, {}, f"<ListBucketResult>{more}{rows}</ListBucketResult>".encode()

    def __call__(self, request):
        url = urllib.parse.urlsplit(request.path)
        key, query = url.path[1:].partition("/")[2], dict(urllib.parse.parse_qsl(url.query, keep_blank_values=True))
        if not key:
            return self.listing(query)
        if key not in self.objects:
            return error(404, "NoSuchKey")
        if "tagging" in query:
            return 200, {}, b"<Tagging><TagSet/></Tagging>"
        data = self.objects[key].get(int(query["partNumber"]), b"") if "partNumber" in query else self.data(key)
        if "range" in request.headers:
            first, last = map(int, request.headers["range"].removeprefix("bytes=").split("-"))
            data = data[first : last + 1]
        return 200, self.headers | ({"x-amz-meta-by": "ann"} if request.command == "HEAD" else {}), data


def copy_of(bucket: Bucket) -> Bucket:
    """The bucket into which `bucket` is imported."""
    return bucket.sibling("-copy")


def run_import(bucket, *options, source=None):
    endpoint = bucket.cluster.endpoint
    return bucket.cluster.attempt("import", *options, f"{source or endpoint}/{bucket}", f"{endpoint}/{copy_of(bucket)}", **KEYS)


def expect_import(bucket, code, summary, *options, source=None):
    """Runs an import, and returns its messages."""
    done = run_import(bucket, *options, source=source)
    assert done.returncode == code, done.stdout + done.stderr
    assert re.search(summary, done.stdout), done.stderr
    return done.stderr


def assert_imported(bucket, summary):
    done = run_import(bucket)
    assert (done.returncode, done.stderr) == (0, "")
    assert re.search(summary, done.stdout)
    assert content(copy_of(bucket)) == content(bucket)


def content(bucket):
    found = []
    for page in bucket.s3.get_paginator("list_object_versions").paginate(Bucket=bucket, PaginationConfig={"PageSize": 1}):
        found += [(mark["Key"], "deleted") for mark in page.get("DeleteMarkers", [])]
        for row in page.get("Versions", []):
            version = {"Bucket": bucket, "Key": row["Key"], "VersionId": row["VersionId"]}
            got, tags = bucket.s3.get_object(**version), bucket.s3.get_object_tagging(**version)["TagSet"]
            found.append((row["Key"], got["ETag"], hash(got["Body"].read()), got["Metadata"], got["ContentType"], tags))
    return found


def upload_in_parts(bucket, seed, key):
    bucket.s3.upload_fileobj(io.BytesIO(random.Random(seed).randbytes(9 * MB)), bucket, key, {"Tagging": "size=large"})


def test_versions_are_copied_in_order_and_only_once(s3: Client, bucket: Bucket, seed: int) -> None:
    bucket.put("story")
    bucket.set_versioning()
    for text in (b"second", b"", b"fourth"):
        s3.delete_object(Bucket=bucket, Key="story")
        s3.put_object(Bucket=bucket, Key="story", Body=text, Metadata={"by": "ann"}, ContentType="text/x-tale", Tagging="a%20b=c%2Bd&e=")
    bucket.put("a b+c&d/é?#%41", "up/../down", "folder/", "gone")
    s3.delete_object(Bucket=bucket, Key="gone")
    upload_in_parts(bucket, seed, "film")
    assert_imported(bucket, "^13 copied .* 0 there")
    bucket.put("story")
    assert_imported(bucket, r"^1 copied \(5 bytes\), 13 there")
    s3.put_object(Bucket=copy_of(bucket), Key="story", Body=b"written here")
    assert "story: the target has versions that the source lacks" in run_import(bucket).stderr
    assert copy_of(bucket).get("story") == b"written here"
    expect_import(bucket, 0, "^1 copied", "--overwrite")
    assert copy_of(bucket).get("story") == b"story"
    expect_import(bucket, 0, "^0 copied")


def test_damaged_data_never_appear_and_come_with_the_next_run(cluster: S3Cluster, s3: Client, bucket: Bucket, seed: int) -> None:
    bucket.put("sound", "hurt")
    upload_in_parts(bucket, seed, "hurt-film")
    with serving(functools.partial(damaging_at_random, cluster)) as proxy:
        done = run_import(bucket, source=proxy)
    assert (done.returncode, done.stdout) == (255, "1 copied (5 bytes), 0 there already, 2 failed\n"), done.stderr
    assert [row[0] for row in content(copy_of(bucket))] == ["sound"]
    assert "Uploads" not in s3.list_multipart_uploads(Bucket=copy_of(bucket))
    assert_imported(bucket, "^2 copied .* 1 there")
    s3.put_object(Bucket=bucket, Key="sound", Body=b"SOUND")
    assert_imported(bucket, "^1 copied .* 2 there")


def test_keys_that_are_listed_out_of_order_are_all_copied(bucket: Bucket) -> None:
    names = ["logs/0", "logs/1", "logs/2", "logs/3", "logs-old/0", "logs-old/1", "logs.csv"]
    with serving(JavaGateway({name: {1: name.encode()} for name in names})) as java:
        assert expect_import(bucket, 0, "^7 copied", source=java) == ""
        expect_import(bucket, 0, "^0 copied .* 7 there", source=java)
    assert [copy_of(bucket).get(name).decode() for name in names] == names


def test_metadata_of_java_ozone_are_copied_and_its_cache_headers_are_not(s3: Client, bucket: Bucket) -> None:
    with serving(JavaGateway({"a": {1: b"a"}})) as java:
        expect_import(bucket, 0, "^1 copied", source=java)
    head = s3.head_object(Bucket=copy_of(bucket), Key="a")
    assert (head["Metadata"], head.get("CacheControl"), head.get("ExpiresString")) == ({"by": "ann"}, None, None)


def test_multipart_objects_of_java_ozone_are_copied_once(bucket: Bucket, seed: int) -> None:
    large = random.Random(seed).randbytes(5 * MB)
    for key, shows_itself in [("direct", True), ("behind-a-proxy", False)]:
        with serving(JavaGateway({key: {1: large, 2: b"end"}}, shows_itself)) as java:
            expect_import(bucket, 0, "^1 copied", source=java)
            expect_import(bucket, 0, "^0 copied .* 1 there", source=java)
        assert md5(copy_of(bucket).get(key)) == md5(large + b"end")


def test_objects_whose_parts_cannot_be_uploaded_as_they_are_are_copied_too(s3: Client, bucket: Bucket, seed: int) -> None:
    large = random.Random(seed).randbytes(5 * MB)
    source = JavaGateway({"gaps": {2: large, 5: b"end"}, "late-gap": {1: large, 3: b"end"}, "small": {1: b"a", 2: b"b"}, "file": {0: large * 13}})
    with serving(source) as java:
        assert "--verify compares the data" in expect_import(bucket, 0, "^4 copied", source=java)
        expect_import(bucket, 0, "^0 copied .* 4 there", source=java)
    for key in source.objects:
        assert md5(copy_of(bucket).get(key)) == md5(source.data(key)), key
    assert "Uploads" not in s3.list_multipart_uploads(Bucket=copy_of(bucket))


def test_objects_with_gaps_in_their_parts_or_without_a_digest_are_copied(cluster: S3Cluster, bucket: Bucket) -> None:
    bucket.upload("gaps", {number: bytes([number]) * 5 * MB for number in (2, 7)})
    cluster.ozone("sh", "key", "put", f"/s3v/{bucket}/file", __file__)
    expect_import(bucket, 0, "^2 copied")
    expect_import(bucket, 0, "^0 copied .* 2 there")
    expect_import(bucket, 0, "^2 identical", "--verify")


def test_a_file_without_an_etag_is_copied_again_when_it_changes(bucket: Bucket) -> None:
    source = JavaGateway({"file": {0: b"old"}})
    with serving(source) as java:
        expect_import(bucket, 0, "^1 copied", source=java)
        source.objects["file"], source.modified = {0: b"new"}, "2001-01-01T00:00:00.001Z"
        expect_import(bucket, 0, "^1 copied", source=java)
    assert copy_of(bucket).get("file") == b"new"


def test_newer_data_in_the_target_stay_unless_overwrite_is_given(s3: Client, bucket: Bucket) -> None:
    bucket.put("a", "b")
    assert_imported(bucket, "^2 copied")
    s3.put_object(Bucket=copy_of(bucket), Key="a", Body=b"newer")
    assert "a: kept: the target is newer" in expect_import(bucket, 255, "^0 copied .* 1 there already, 0 failed, 1 kept")
    assert copy_of(bucket).get("a") == b"newer"
    expect_import(bucket, 0, "^1 copied", "--overwrite")
    assert copy_of(bucket).get("a") == b"a"


def test_a_later_write_to_the_target_stays_whatever_its_modification_time(cluster: S3Cluster, bucket: Bucket) -> None:
    bucket.put("a")
    cluster.ozone("sh", "bucket", "create", "--layout", "LEGACY", "--user", "alice", f"/s3v/{copy_of(bucket)}")
    with tempfile.NamedTemporaryFile(buffering=0) as file:
        file.write(b"newer")
        os.utime(file.name, (1e9, 1e9))
        cluster.ozone("fs", "-put", "-p", file.name, copy_of(bucket).ofs("a"))
    expect_import(bucket, 255, "1 kept")
    assert copy_of(bucket).get("a") == b"newer"


def test_a_write_to_the_target_during_the_copy_stays(cluster: S3Cluster, s3: Client, bucket: Bucket) -> None:
    def racing(request):
        if request.command == "GET" and request.path.endswith("/a"):
            s3.put_object(Bucket=copy_of(bucket), Key="a", Body=b"newer")
        return forwarded(cluster, request)

    bucket.put("a")
    with serving(racing) as proxy:
        expect_import(bucket, 255, "1 kept", source=proxy)
    assert copy_of(bucket).get("a") == b"newer"


def test_an_overwrite_during_the_copy_arrives_with_the_next_run_and_survives_the_way_back(cluster: S3Cluster, s3: Client, bucket: Bucket) -> None:
    def overtaken(request):
        response = forwarded(cluster, request)
        if request.command == "GET" and request.path.endswith("/a"):
            s3.put_object(Bucket=bucket, Key="a", Body=b"new")
        return response

    s3.put_object(Bucket=bucket, Key="a", Body=b"old")
    with serving(overtaken) as proxy:
        expect_import(bucket, 0, "^1 copied", source=proxy)
    back = cluster.attempt("import", f"{cluster.endpoint}/{copy_of(bucket)}", f"{cluster.endpoint}/{bucket}", **KEYS)
    assert (back.returncode, bucket.get("a"), copy_of(bucket).get("a")) == (255, b"new", b"old")
    assert_imported(bucket, "^1 copied")


def test_a_copy_of_another_source_and_a_changed_copy_stay(cluster: S3Cluster, s3: Client, bucket: Bucket) -> None:
    other = bucket.sibling("-other")
    s3.create_bucket(Bucket=other)
    s3.put_object(Bucket=other, Key="merged", Body=b"first source")
    assert cluster.attempt("import", f"{cluster.endpoint}/{other}", f"{cluster.endpoint}/{copy_of(bucket)}", **KEYS).returncode == 0
    bucket.put("a", "b")
    expect_import(bucket, 0, "^2 copied")
    s3.copy_object(Bucket=copy_of(bucket), Key="a", CopySource=f"{copy_of(bucket)}/b")
    for key in ("merged", "a", "b"):
        s3.put_object(Bucket=bucket, Key=key, Body=b"later")
    expect_import(bucket, 255, "^1 copied .* 2 kept")
    assert [copy_of(bucket).get(key) for key in ("merged", "a", "b")] == [b"first source", b"b", b"later"]


def test_etags_that_only_look_like_digests_stop_no_copy(bucket: Bucket, seed: int) -> None:
    class WithoutDigests(JavaGateway):
        def etag(self, key):
            return "0" * 32 + (f"-{len(self.objects[key])}" if key != "plain" else "")

    source = WithoutDigests(
        {"plain": {1: b"old"}, "single": {1: b"one"}, "parts": {1: random.Random(seed).randbytes(5 * MB), 2: b"end"}}, shows_itself=False
    )
    with serving(source) as store:
        assert "does not match its ETag" in expect_import(bucket, 0, "^3 copied", source=store)
        expect_import(bucket, 0, "^0 copied .* 3 there", source=store)
        source.objects["plain"], source.modified = {1: b"new"}, "2020-01-02T00:00:00.001Z"
        expect_import(bucket, 0, "0 failed$", source=store)
    assert [copy_of(bucket).get(key) for key in source.objects] == [source.data(key) for key in source.objects]


def test_suspended_versioning_arrives_suspended(s3: Client, bucket: Bucket) -> None:
    bucket.set_versioning()
    bucket.put("story", "story")
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Suspended"})
    bucket.put("note")
    for summary in ("^3 copied", "^0 copied"):
        assert_imported(bucket, summary)
        assert s3.get_bucket_versioning(Bucket=copy_of(bucket))["Status"] == "Suspended"
    s3.put_object(Bucket=bucket, Key="note", Body=b"replaced")
    assert_imported(bucket, "^1 copied")
    copy_of(bucket).set_versioning()
    assert "Suspended only in the source" in expect_import(bucket, 255, "1 different", "--verify")


def test_a_target_keeps_its_versioning_and_its_versions(s3: Client, bucket: Bucket) -> None:
    bucket.set_versioning("Suspended")
    bucket.put("k")
    s3.create_bucket(Bucket=(copy := copy_of(bucket)))
    s3.put_object(Bucket=copy, Key="k", Body=b"precious")
    copy.set_versioning()
    assert "stays enabled" in expect_import(bucket, 0, "^1 copied", "--overwrite")
    assert (copy.get("k"), copy.get("k", VersionId="null")) == (b"k", b"precious")


def test_a_new_bucket_of_the_same_name_is_another_source(s3: Client, bucket: Bucket) -> None:
    bucket.put("k")
    assert_imported(bucket, "^1 copied")
    s3.delete_object(Bucket=bucket, Key="k")
    s3.delete_bucket(Bucket=bucket)
    time.sleep(1)
    s3.create_bucket(Bucket=bucket)
    s3.put_object(Bucket=bucket, Key="k", Body=b"fresh")
    assert "kept" in expect_import(bucket, 255, "^0 copied")
    assert copy_of(bucket).get("k") == b"k"


def test_an_equal_object_follows_the_source_after_one_overwrite(s3: Client, bucket: Bucket) -> None:
    s3.create_bucket(Bucket=copy_of(bucket))
    for it in (bucket, copy_of(bucket)):
        it.put("k")
    for summary in ("^1 copied", "^0 copied"):
        expect_import(bucket, 0, summary, "--overwrite")
    s3.put_object(Bucket=bucket, Key="k", Body=b"changed")
    assert_imported(bucket, "^1 copied")


def test_keys_that_the_source_does_not_list_are_copied_from_a_file(bucket: Bucket, tmp_path) -> None:
    class Hiding(JavaGateway):
        def listing(self, query):
            return JavaGateway({"report": self.objects["report"]}).listing(query)

    keys = tmp_path / "keys.txt"
    keys.write_bytes("\ufeffreport\r\nreport/2027.csv\r\n\r\ngone\r\n".encode())
    with serving(Hiding({"report": {0: b"r"}, "report/2027.csv": {0: b"csv"}})) as store:
        expect_import(bucket, 0, "^1 copied", source=store)
        assert "only the keys that the source lists" in expect_import(bucket, 0, "^1 identical", "--verify", source=store)
        assert "report/2027.csv: missing" in expect_import(bucket, 255, "1 different", "--verify", "--keys", str(keys), source=store)
        assert "gone: not in the source" in expect_import(bucket, 0, "^1 copied .* 1 there", "--keys", str(keys), source=store)
    assert copy_of(bucket).get("report/2027.csv") == b"csv"


def test_later_locks_are_applied_and_later_tags_are_reported(s3: Client, locked: Bucket) -> None:
    locked.put("a")
    assert_imported(locked, "^1 copied")
    a, until = {"Bucket": locked, "Key": "a"}, datetime.datetime.now(datetime.UTC).replace(microsecond=0) + datetime.timedelta(hours=1)
    s3.put_object_legal_hold(**a, LegalHold={"Status": "ON"})
    s3.put_object_retention(**a, Retention={"Mode": "COMPLIANCE", "RetainUntilDate": until})
    s3.put_object_tagging(**a, Tagging={"TagSet": [{"Key": "case", "Value": "7"}]})
    assert "other tags" in expect_import(locked, 255, "1 updated, 1 kept")
    head = s3.head_object(Bucket=copy_of(locked), Key="a")
    assert [head[f"ObjectLock{name}"] for name in ("LegalHoldStatus", "Mode", "RetainUntilDate")] == ["ON", "COMPLIANCE", until]
    expect_import(locked, 0, "1 updated$", "--overwrite")
    assert_imported(locked, "0 failed$")


def test_later_metadata_are_copied(s3: Client, bucket: Bucket) -> None:
    bucket.put("a")
    assert_imported(bucket, "^1 copied")
    s3.put_object(Bucket=bucket, Key="a", Body=b"a", ContentType="text/x-new")
    assert_imported(bucket, "^1 copied")


@pytest.mark.parametrize("layout", [FSO])
def test_user_metadata_of_directories_with_entries_are_copied_and_verified(cluster: S3Cluster, s3: Client, bucket: Bucket) -> None:
    cluster.ozone("sh", "bucket", "create", "-l", FSO, f"/s3v/{copy_of(bucket)}")
    bucket.put("a/b/file")
    s3.put_object(Bucket=bucket, Key="a/", Metadata={"mode": "493"})
    expect_import(bucket, 0, "^2 copied")
    assert s3.head_object(Bucket=copy_of(bucket), Key="a/")["Metadata"] == {"mode": "493"}
    expect_import(bucket, 0, "^2 identical .* 0 different", "--verify")
    s3.delete_object(Bucket=copy_of(bucket), Key="a/")
    assert expect_import(bucket, 255, "1 different", "--verify") == "a/: differs in metadata\n"


def test_objects_with_sse_s3_are_checked_against_their_etag(cluster: S3Cluster, bucket: Bucket) -> None:
    def encrypted(request):
        status, headers, data = damaging_at_random(cluster, request)
        return status, headers | {"x-amz-server-side-encryption": "AES256"}, data

    bucket.put("sound", "hurt")
    with serving(encrypted) as proxy:
        assert "add --allow-plaintext" in expect_import(bucket, 255, "^0 copied .* 2 failed", source=proxy)
        expect_import(bucket, 255, "^1 copied .* 1 failed", "--allow-plaintext", source=proxy)
        assert "sound: differs in encryption" in expect_import(bucket, 255, "^0 identical", "--verify", source=proxy)
        expect_import(bucket, 255, "^1 identical", "--verify", "--allow-plaintext", source=proxy)
    assert [row[0] for row in content(copy_of(bucket))] == ["sound"]


def test_a_throttled_request_is_retried(cluster: S3Cluster, bucket: Bucket) -> None:
    first = {}

    def throttling(request):
        if request.path.endswith("/a") and time.monotonic() < first.setdefault(request.command, time.monotonic()) + 3:
            return error(503, "SlowDown")
        return forwarded(cluster, request)

    bucket.put("a")
    with serving(throttling) as proxy:
        expect_import(bucket, 0, "^1 copied", source=proxy)


def test_tags_and_locks_that_the_source_hides_are_reported(cluster: S3Cluster, s3: Client, locked: Bucket) -> None:
    def denying(request):
        if any(f"{name}=" in request.path for name in ("retention", "legal-hold", "tagging")) and "/a?" in request.path:
            return error(403, "AccessDenied")
        status, headers, data = forwarded(cluster, request)
        return status, {name: value for name, value in headers.items() if not name.startswith((LOCK, "x-amz-tagging"))}, data

    s3.put_object(Bucket=locked, Key="a", Body=b"a", Tagging="a=b", ObjectLockLegalHoldStatus="ON")
    with serving(denying) as proxy:
        messages = expect_import(locked, 255, "1 failed", source=proxy)
    assert "denies reading its legal hold and retention" in messages
    assert "denies s3:GetObjectTagging" in messages


def test_settings_of_the_bucket_that_are_not_copied_are_named(s3: Client, bucket: Bucket) -> None:
    s3.put_bucket_cors(Bucket=bucket, CORSConfiguration={"CORSRules": [{"AllowedMethods": ["GET"], "AllowedOrigins": ["*"]}]})
    assert "CORS rules" in expect_import(bucket, 0, "^0 copied")


def test_verify_reports_the_differences_of_both_sides_and_changes_nothing(cluster: S3Cluster, s3: Client, bucket: Bucket) -> None:
    bucket.put("same", "hurt", "gone", "changed", "tagged")
    assert "does not exist" in expect_import(bucket, 255, "^$", "--verify")
    assert_imported(bucket, "^5 copied")
    expect_import(bucket, 0, "^5 identical .* 0 different", "--verify")
    s3.delete_object(Bucket=copy_of(bucket), Key="gone")
    for key in ("changed", "extra"):
        s3.put_object(Bucket=copy_of(bucket), Key=key, Body=b"CHANGED")
    s3.put_object_tagging(Bucket=copy_of(bucket), Key="tagged", Tagging={"TagSet": [{"Key": "a", "Value": "b"}]})
    before = content(copy_of(bucket))
    with serving(functools.partial(damaging, cluster)) as proxy:
        messages = expect_import(bucket, 255, "^1 identical .* 5 different, 0 failed", "--verify", source=proxy)
    reasons = {"changed": "differs in data", "extra": "only in the target", "gone": "missing in the target", "hurt": "differs in data"}
    assert sorted(messages.splitlines()) == [f"{key}: {reason}" for key, reason in (reasons | {"tagged": "differs in tags"}).items()]
    assert content(copy_of(bucket)) == before
