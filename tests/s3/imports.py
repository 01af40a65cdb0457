"""`ozone import` from one bucket into another, through a proxy that can damage what the source sends."""

import contextlib
import http.client
import http.server
import io
import os
import random
import subprocess
import threading

from cases import ENDPOINT, MB, SEED, Case

KEYS = {f"{front}AWS_{name}": "alice" for front in ("", "SOURCE_") for name in ("ACCESS_KEY_ID", "SECRET_ACCESS_KEY")}


class Damaging(http.server.BaseHTTPRequestHandler):
    """Flips a bit in the data of every object whose name begins with `hurt`."""

    def do_GET(self):
        with contextlib.closing(http.client.HTTPConnection(ENDPOINT.removeprefix("http://"))) as source:
            source.request("GET", self.path, headers=dict(self.headers))
            answer = source.getresponse()
            data = bytearray(answer.read())
        if "/hurt" in self.path:
            data[0] ^= 1
        self.send_response_only(answer.status)
        for name, value in answer.getheaders():
            self.send_header(name, value)
        self.end_headers()
        # An import hangs up on what it fetches part by part instead.
        with contextlib.suppress(ConnectionError):
            self.wfile.write(data)


class Imports(Case):
    def run_import(self, source=ENDPOINT):
        command = [os.environ["OZONE"], "import", f"{source}/{self.bucket}", f"{ENDPOINT}/{self.bucket}-copy"]
        return subprocess.run(command, env=os.environ | KEYS, capture_output=True, text=True, check=False)

    def imported(self, told):
        done = self.run_import()
        self.assertEqual((done.returncode, done.stderr), (0, ""))
        self.assertRegex(done.stdout, told)
        self.assertEqual(self.content(f"{self.bucket}-copy"), self.content(self.bucket))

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
        self.s3.put_object(Bucket=f"{self.bucket}-copy", Key="story", Body=b"written here")
        self.assertIn("story: the target has versions that the source has not", self.run_import().stderr)

    def test_damaged_data_never_appear_and_come_with_the_next_run(self):
        self.put("sound", "hurt")
        self.in_parts("hurt-film")
        with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Damaging) as proxy:
            threading.Thread(target=proxy.serve_forever).start()
            done = self.run_import(f"http://127.0.0.1:{proxy.server_port}")
            proxy.shutdown()
        self.assertEqual((done.returncode, done.stdout), (255, "1 copied (5 bytes), 0 there already, 2 failed\n"), done.stderr)
        self.assertEqual([row[0] for row in self.content(f"{self.bucket}-copy")], ["sound"])
        self.assertNotIn("Uploads", self.s3.list_multipart_uploads(Bucket=f"{self.bucket}-copy"))
        self.imported("^2 copied .* 1 there")
        self.s3.put_object(Bucket=self.bucket, Key="sound", Body=b"SOUND")
        self.imported("^1 copied .* 2 there")
