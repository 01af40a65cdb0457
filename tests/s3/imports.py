"""`ozone import` from the gateway itself, through a proxy that alters its responses, and from a mock of Java Ozone's gateway."""

import contextlib
import datetime
import hashlib
import http.client
import http.server
import io
import os
import random
import subprocess
import tempfile
import threading
import time
import urllib.parse

from tests.s3.cases import ENDPOINT, MB, SEED, Case, ozone

KEYS = {f"{front}AWS_{name}": "alice" for front in ("", "SOURCE_") for name in ("ACCESS_KEY_ID", "SECRET_ACCESS_KEY")}
LOCK = "x-amz-object-lock"


@contextlib.contextmanager
def serving(respond):
    """The address of a server for reads; `respond` makes status, headers and body of a request."""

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


def forwarded(request):
    with contextlib.closing(http.client.HTTPConnection(ENDPOINT.removeprefix("http://"))) as source:
        source.request(request.command, request.path, headers=dict(request.headers))
        response = source.getresponse()
        return response.status, {name.lower(): value for name, value in response.getheaders() if name.lower() != "transfer-encoding"}, response.read()


def error(status, code):
    return status, {}, f"<Error><Code>{code}</Code><Message>by the test</Message></Error>".encode()


def damaging(request):
    """Flips a bit in the data of every object whose name begins with `hurt`."""
    status, headers, data = forwarded(request)
    if "/hurt" in request.path and "tagging" not in request.path and data:
        data = bytes([data[0] ^ 1]) + data[1:]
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


class Imports(Case):
    @property
    def copy(self):
        return f"{self.bucket}-copy"

    def run_import(self, *options, source=ENDPOINT):
        command = [os.environ["OZONE"], "import", *options, f"{source}/{self.bucket}", f"{ENDPOINT}/{self.copy}"]
        return subprocess.run(command, env=os.environ | KEYS, capture_output=True, text=True, check=False)

    def expect(self, code, summary, *options, source=ENDPOINT):
        """Runs an import, and returns its messages."""
        done = self.run_import(*options, source=source)
        self.assertEqual(done.returncode, code, done.stdout + done.stderr)
        self.assertRegex(done.stdout, summary, done.stderr)
        return done.stderr

    def copied(self, key):
        return self.s3.get_object(Bucket=self.copy, Key=key)["Body"].read()

    def with_locks(self):
        self.bucket += "-locks"
        self.s3.create_bucket(Bucket=self.bucket, ObjectLockEnabledForBucket=True)

    def imported(self, told):
        done = self.run_import()
        self.assertEqual((done.returncode, done.stderr), (0, ""))
        self.assertRegex(done.stdout, told)
        self.assertEqual(self.content(self.copy), self.content(self.bucket))

    def content(self, bucket):
        found = []
        for page in self.s3.get_paginator("list_object_versions").paginate(Bucket=bucket, PaginationConfig={"PageSize": 1}):
            found += [(mark["Key"], "deleted") for mark in page.get("DeleteMarkers", [])]
            for row in page.get("Versions", []):
                version = {"Bucket": bucket, "Key": row["Key"], "VersionId": row["VersionId"]}
                got, tags = self.s3.get_object(**version), self.s3.get_object_tagging(**version)["TagSet"]
                found.append((row["Key"], got["ETag"], hash(got["Body"].read()), got["Metadata"], got["ContentType"], tags))
        return found

    def in_parts(self, key):
        self.s3.upload_fileobj(io.BytesIO(random.Random(SEED).randbytes(9 * MB)), self.bucket, key, {"Tagging": "size=large"})

    def test_versions_come_in_their_order_and_only_once(self):
        b = {"Bucket": self.bucket}
        self.put("story")
        self.s3.put_bucket_versioning(**b, VersioningConfiguration={"Status": "Enabled"})
        for text in (b"second", b"", b"fourth"):
            self.s3.delete_object(**b, Key="story")
            self.s3.put_object(**b, Key="story", Body=text, Metadata={"by": "ann"}, ContentType="text/x-tale", Tagging="a%20b=c%2Bd&e=")
        self.put("a b+c&d/é?#%41", "up/../down", "folder/", "gone")
        self.s3.delete_object(**b, Key="gone")
        self.in_parts("film")
        self.imported("^13 copied .* 0 there")
        self.put("story")
        self.imported(r"^1 copied \(5 bytes\), 13 there")
        self.s3.put_object(Bucket=self.copy, Key="story", Body=b"written here")
        self.assertIn("story: the target has versions that the source lacks", self.run_import().stderr)
        self.assertEqual(self.copied("story"), b"written here")
        self.expect(0, "^1 copied", "--overwrite")
        self.assertEqual(self.copied("story"), b"story")
        self.expect(0, "^0 copied")

    def test_damaged_data_never_appear_and_come_with_the_next_run(self):
        self.put("sound", "hurt")
        self.in_parts("hurt-film")
        with serving(damaging) as proxy:
            done = self.run_import(source=proxy)
        self.assertEqual((done.returncode, done.stdout), (255, "1 copied (5 bytes), 0 there already, 2 failed\n"), done.stderr)
        self.assertEqual([row[0] for row in self.content(self.copy)], ["sound"])
        self.assertNotIn("Uploads", self.s3.list_multipart_uploads(Bucket=self.copy))
        self.imported("^2 copied .* 1 there")
        self.s3.put_object(Bucket=self.bucket, Key="sound", Body=b"SOUND")
        self.imported("^1 copied .* 2 there")

    def test_keys_that_are_listed_out_of_order_are_all_copied(self):
        names = ["logs/0", "logs/1", "logs/2", "logs/3", "logs-old/0", "logs-old/1", "logs.csv"]
        with serving(JavaGateway({name: {1: name.encode()} for name in names})) as java:
            self.assertEqual(self.expect(0, "^7 copied", source=java), "")
            self.expect(0, "^0 copied .* 7 there", source=java)
        self.assertEqual([self.copied(name).decode() for name in names], names)

    def test_metadata_of_java_ozone_are_copied_and_its_cache_headers_are_not(self):
        with serving(JavaGateway({"a": {1: b"a"}})) as java:
            self.expect(0, "^1 copied", source=java)
        head = self.s3.head_object(Bucket=self.copy, Key="a")
        self.assertEqual((head["Metadata"], head.get("CacheControl"), head.get("ExpiresString")), ({"by": "ann"}, None, None))

    def test_multipart_objects_of_java_ozone_are_copied_once(self):
        large = random.Random(SEED).randbytes(5 * MB)
        for key, shows_itself in [("direct", True), ("behind-a-proxy", False)]:
            with serving(JavaGateway({key: {1: large, 2: b"end"}}, shows_itself)) as java:
                self.expect(0, "^1 copied", source=java)
                self.expect(0, "^0 copied .* 1 there", source=java)
            self.assertEqual(md5(self.copied(key)), md5(large + b"end"))

    def test_objects_whose_parts_cannot_be_uploaded_as_they_are_are_copied_too(self):
        large = random.Random(SEED).randbytes(5 * MB)
        source = JavaGateway({"gaps": {2: large, 5: b"end"}, "late-gap": {1: large, 3: b"end"}, "small": {1: b"a", 2: b"b"}, "file": {0: large * 13}})
        with serving(source) as java:
            self.assertIn("--verify compares the data", self.expect(0, "^4 copied", source=java))
            self.expect(0, "^0 copied .* 4 there", source=java)
        for key in source.objects:
            self.assertEqual(md5(self.copied(key)), md5(source.data(key)), key)
        self.assertNotIn("Uploads", self.s3.list_multipart_uploads(Bucket=self.copy))

    def test_our_own_objects_with_gaps_in_their_parts_or_without_a_digest_are_copied(self):
        upload = {"Bucket": self.bucket, "Key": "gaps"}
        upload["UploadId"] = self.s3.create_multipart_upload(**upload)["UploadId"]
        parts = [{"PartNumber": n, "ETag": self.s3.upload_part(**upload, PartNumber=n, Body=bytes([n]) * 5 * MB)["ETag"]} for n in (2, 7)]
        self.s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts})
        ozone("sh", "key", "put", f"/s3v/{self.bucket}/file", __file__)
        self.expect(0, "^2 copied")
        self.expect(0, "^0 copied .* 2 there")
        self.expect(0, "^2 identical", "--verify")

    def test_a_file_without_an_etag_is_copied_again_when_it_changes(self):
        source = JavaGateway({"file": {0: b"old"}})
        with serving(source) as java:
            self.expect(0, "^1 copied", source=java)
            source.objects["file"], source.modified = {0: b"new"}, "2100-01-01T00:00:00.001Z"
            self.expect(0, "^1 copied", source=java)
        self.assertEqual(self.copied("file"), b"new")

    def test_newer_data_in_the_target_stay_unless_overwrite_is_given(self):
        self.put("a", "b")
        self.imported("^2 copied")
        self.s3.put_object(Bucket=self.copy, Key="a", Body=b"newer")
        self.assertIn("a: kept: the target is newer", self.expect(255, "^0 copied .* 1 there already, 0 failed, 1 kept"))
        self.assertEqual(self.copied("a"), b"newer")
        self.expect(0, "^1 copied", "--overwrite")
        self.assertEqual(self.copied("a"), b"a")

    def test_a_later_write_to_the_target_stays_whatever_its_modification_time(self):
        self.put("a")
        ozone("sh", "bucket", "create", "--layout", "LEGACY", "--user", "alice", f"/s3v/{self.copy}")
        with tempfile.NamedTemporaryFile(buffering=0) as file:
            file.write(b"newer")
            os.utime(file.name, (1e9, 1e9))
            ozone("fs", "-put", "-p", file.name, f"ofs://{os.environ['OM']}/s3v/{self.copy}/a")
        self.expect(255, "1 kept")
        self.assertEqual(self.copied("a"), b"newer")

    def test_a_write_to_the_target_during_the_copy_stays(self):
        def racing(request):
            if request.command == "GET" and request.path.endswith("/a"):
                self.s3.put_object(Bucket=self.copy, Key="a", Body=b"newer")
            return forwarded(request)

        self.put("a")
        with serving(racing) as proxy:
            self.expect(255, "1 kept", source=proxy)
        self.assertEqual(self.copied("a"), b"newer")

    def test_later_locks_are_applied_and_later_tags_are_reported(self):
        self.with_locks()
        self.put("a")
        self.imported("^1 copied")
        a, until = {"Bucket": self.bucket, "Key": "a"}, datetime.datetime.now(datetime.UTC).replace(microsecond=0) + datetime.timedelta(hours=1)
        self.s3.put_object_legal_hold(**a, LegalHold={"Status": "ON"})
        self.s3.put_object_retention(**a, Retention={"Mode": "COMPLIANCE", "RetainUntilDate": until})
        self.s3.put_object_tagging(**a, Tagging={"TagSet": [{"Key": "case", "Value": "7"}]})
        self.assertIn("other tags", self.expect(255, "1 updated, 1 kept"))
        head = self.s3.head_object(Bucket=self.copy, Key="a")
        self.assertEqual([head[f"ObjectLock{name}"] for name in ("LegalHoldStatus", "Mode", "RetainUntilDate")], ["ON", "COMPLIANCE", until])
        self.expect(0, "1 updated$", "--overwrite")
        self.imported("0 failed$")

    def test_later_metadata_are_copied(self):
        self.put("a")
        self.imported("^1 copied")
        # LastModified has whole seconds.
        time.sleep(1)
        self.s3.put_object(Bucket=self.bucket, Key="a", Body=b"a", ContentType="text/x-new")
        self.imported("^1 copied")

    def test_user_metadata_of_directories_with_entries_are_copied_and_verified(self):
        self.bucket += "-tree"
        for bucket in (self.bucket, self.copy):
            ozone("sh", "bucket", "create", "-l", "FILE_SYSTEM_OPTIMIZED", f"/s3v/{bucket}")
        self.put("a/b/file")
        self.s3.put_object(Bucket=self.bucket, Key="a/", Metadata={"mode": "493"})
        self.expect(0, "^2 copied")
        self.assertEqual(self.s3.head_object(Bucket=self.copy, Key="a/")["Metadata"], {"mode": "493"})
        self.expect(0, "^2 identical .* 0 different", "--verify")
        self.s3.delete_object(Bucket=self.copy, Key="a/")
        self.assertEqual(self.expect(255, "1 different", "--verify"), "a/: differs in metadata\n")

    def test_objects_with_sse_s3_are_checked_against_their_etag(self):
        def encrypted(request):
            status, headers, data = damaging(request)
            return status, headers | {"x-amz-server-side-encryption": "AES256"}, data

        self.put("sound", "hurt")
        with serving(encrypted) as proxy:
            self.assertIn("stored unencrypted", self.expect(255, "^1 copied .* 1 failed", source=proxy))
        self.assertEqual([row[0] for row in self.content(self.copy)], ["sound"])

    def test_throttling_is_waited_out(self):
        first = {}

        def throttling(request):
            if request.path.endswith("/a") and time.monotonic() < first.setdefault(request.command, time.monotonic()) + 3:
                return error(503, "SlowDown")
            return forwarded(request)

        self.put("a")
        with serving(throttling) as proxy:
            self.expect(0, "^1 copied", source=proxy)

    def test_tags_and_locks_that_the_source_hides_are_reported(self):
        def denying(request):
            if any(f"{name}=" in request.path for name in ("retention", "legal-hold", "tagging")) and "/a?" in request.path:
                return error(403, "AccessDenied")
            status, headers, data = forwarded(request)
            return status, {name: value for name, value in headers.items() if not name.startswith((LOCK, "x-amz-tagging"))}, data

        self.with_locks()
        self.s3.put_object(Bucket=self.bucket, Key="a", Body=b"a", Tagging="a=b", ObjectLockLegalHoldStatus="ON")
        with serving(denying) as proxy:
            messages = self.expect(255, "1 failed", source=proxy)
        self.assertIn("denies reading its legal hold and retention", messages)
        self.assertIn("denies s3:GetObjectTagging", messages)

    def test_settings_of_the_bucket_that_are_not_copied_are_named(self):
        self.s3.put_bucket_cors(Bucket=self.bucket, CORSConfiguration={"CORSRules": [{"AllowedMethods": ["GET"], "AllowedOrigins": ["*"]}]})
        self.assertIn("CORS rules", self.expect(0, "^0 copied"))

    def test_verify_reports_the_differences_of_both_sides_and_changes_nothing(self):
        self.put("same", "hurt", "gone", "changed", "tagged")
        self.assertIn("does not exist", self.expect(255, "^$", "--verify"))
        self.imported("^5 copied")
        self.expect(0, "^5 identical .* 0 different", "--verify")
        self.s3.delete_object(Bucket=self.copy, Key="gone")
        for key in ("changed", "extra"):
            self.s3.put_object(Bucket=self.copy, Key=key, Body=b"CHANGED")
        self.s3.put_object_tagging(Bucket=self.copy, Key="tagged", Tagging={"TagSet": [{"Key": "a", "Value": "b"}]})
        before = self.content(self.copy)
        with serving(damaging) as proxy:
            messages = self.expect(255, "^1 identical .* 5 different, 0 failed", "--verify", source=proxy)
        expected = [
            "changed: differs in data",
            "extra: only in the target",
            "gone: missing in the target",
            "hurt: differs in data",
            "tagged: differs in tags",
        ]
        self.assertEqual(sorted(messages.splitlines()), expected)
        self.assertEqual(self.content(self.copy), before)
