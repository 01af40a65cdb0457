"""What people use instead of an SDK, as they use it. `aws` and `s3cmd` come from PyPI; `rclone` and `restic` are asked where they are installed."""

import filecmp
import json
import os
import pathlib
import random
import re
import shutil
import subprocess
import sys
import tempfile
import unittest
import urllib.request
import uuid

from tests.s3.access import secret
from tests.s3.cases import ENDPOINT, SEED

USER = "alice"
HOST = ENDPOINT.split("//")[1]
# Midnight Commander has the same name.
MC = next((path for path in map(shutil.which, ("mcli", "mc")) if path and b"minio" in pathlib.Path(path).read_bytes()), None)
BINARIES = pathlib.Path(sys.executable).parent


def same(one, other):
    """Whether two directories hold the same files."""
    found = filecmp.dircmp(one, other)
    alike = not (found.left_only or found.right_only or found.funny_files)
    alike = alike and filecmp.cmpfiles(one, other, found.common_files, shallow=False)[0] == found.common_files
    return alike and all(same(pathlib.Path(one, name), pathlib.Path(other, name)) for name in found.common_dirs)


class Tools(unittest.TestCase):
    def setUp(self):
        self.directory = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.bucket = f"t-{uuid.uuid4().hex[:12]}"
        self.files = self.directory / "files"
        (self.files / "sub dir").mkdir(parents=True)
        (self.files / "large").write_bytes(random.Random(SEED).randbytes(20_000_000))
        (self.files / "sub dir" / "ü +&%.txt").write_text("text\n")
        (self.files / "empty").touch()

    def run_tool(self, *words, **more):
        settings = {
            "AWS_ACCESS_KEY_ID": USER,
            "AWS_SECRET_ACCESS_KEY": secret(USER),
            "AWS_ENDPOINT_URL": ENDPOINT,
            "AWS_REGION": "us-east-1",
            "AWS_EC2_METADATA_DISABLED": "true",
            "HOME": str(self.directory),
            "PATH": f"{BINARIES}:{os.environ['PATH']}",
        }
        kept = {name: value for name, value in os.environ.items() if not name.startswith("AWS_")}
        done = subprocess.run(
            [str(word) for word in words],
            env=kept | settings | more,
            cwd=self.directory,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=120,
            check=False,
        )
        self.assertEqual(done.returncode, 0, f"{words}: {done.stdout}{done.stderr}")
        return done.stdout

    def test_aws(self):
        def s3(*words):
            return self.run_tool("aws", "s3", *words)

        bucket = f"s3://{self.bucket}"
        s3("mb", bucket)
        for turn in range(3):
            s3("sync", self.files, f"{bucket}/{turn}", "--no-progress")
        self.assertEqual(s3("sync", self.files, f"{bucket}/0"), "")
        s3("sync", f"{bucket}/2", "back", "--no-progress")
        self.assertTrue(same(self.files, self.directory / "back"))
        s3("mv", f"{bucket}/1/large", f"{bucket}/moved")
        url = s3("presign", f"{bucket}/moved").strip()
        self.assertEqual(urllib.request.urlopen(url).read(), (self.files / "large").read_bytes())
        head = json.loads(self.run_tool("aws", "s3api", "head-object", "--bucket", self.bucket, "--key", "moved"))
        self.assertEqual(head["ContentLength"], 20_000_000)
        s3("rb", "--force", bucket)

    def test_the_manual_example_grants_read_access_to_one_prefix(self) -> None:
        manual = (pathlib.Path(__file__).resolve().parents[2] / "docs/s3/users.md").read_text()
        section = manual.split("\n## Example: read access to one prefix\n")[1].split("\n## ")[0]
        # Other tests have already created these users.
        section = re.sub(r"\b(alice|bob)\b", rf"\1-{self.bucket}", section)
        prelude = 'exec 2>&1; ozone() { "$OZONE" "$@"; }\n'
        self.run_tool("bash", "-ec", prelude + "".join(re.findall(r"```sh\n(.*?)```", section, re.DOTALL)))
        lines = "".join(re.findall(r"```console\n(.*?)```", section, re.DOTALL)).splitlines()
        output = self.run_tool("bash", "-c", prelude + "\n".join(line[2:] for line in lines if line.startswith("$ ")))
        self.assertIn("AccessDenied", output)
        for line in lines:
            if not line.startswith("$ "):
                self.assertIn(re.sub(r"^\d{4}-\S+ \S+", "", line), output)

    def test_s3cmd(self):
        (self.directory / "cfg").write_text(
            f"[default]\naccess_key = {USER}\nsecret_key = {secret(USER)}\nhost_base = {HOST}\nhost_bucket = {HOST}\nuse_https = False\n"
        )

        def s3cmd(*words):
            return self.run_tool("s3cmd", "-c", "cfg", "--no-progress", *words)

        bucket = f"s3://{self.bucket}"
        s3cmd("mb", bucket)
        s3cmd("sync", f"{self.files}/", f"{bucket}/files/")
        (self.directory / "back").mkdir()
        s3cmd("get", "--recursive", f"{bucket}/files/", "back/")
        self.assertTrue(same(self.files, self.directory / "back"))
        s3cmd("setacl", "--acl-public", f"{bucket}/files/empty")
        self.assertEqual(urllib.request.urlopen(f"{ENDPOINT}/{self.bucket}/files/empty").read(), b"")
        s3cmd("rb", "--recursive", "--force", bucket)

    @unittest.skipUnless(shutil.which("rclone"), "rclone is not installed")
    def test_rclone(self):
        (self.directory / "cfg").write_text(
            f"[o]\ntype = s3\nprovider = Other\naccess_key_id = {USER}\nsecret_access_key = {secret(USER)}\nendpoint = {ENDPOINT}\n"
        )

        def rclone(*words):
            return self.run_tool("rclone", "--config", "cfg", "--s3-chunk-size", "5M", "--s3-upload-cutoff", "5M", *words)

        place = f"o:{self.bucket}/files"
        rclone("sync", self.files, place)
        rclone("check", self.files, place)
        rclone("moveto", f"{place}/large", f"{place}/other")
        rclone("sync", place, "back")
        self.assertEqual((self.directory / "back" / "other").read_bytes(), (self.files / "large").read_bytes())
        rclone("purge", f"o:{self.bucket}")

    @unittest.skipUnless(shutil.which("restic"), "restic is not installed")
    def test_restic(self):
        def restic(*words):
            return self.run_tool("restic", *words, RESTIC_REPOSITORY=f"s3:{ENDPOINT}/{self.bucket}", RESTIC_PASSWORD="any")

        restic("init")
        restic("backup", "files")
        (self.files / "empty").write_text("not any more")
        restic("backup", "files")
        restic("check", "--read-data")
        restic("restore", "latest", "--target", "back")
        self.assertTrue(same(self.files, self.directory / "back" / "files"))
        restic("forget", "--prune", "--keep-last", "1")

    @unittest.skipUnless(MC, "mc is not installed")
    def test_mc(self):
        def mc(*words):
            return self.run_tool(MC, "--config-dir", "cfg", "--no-color", *words)

        bucket = f"o/{self.bucket}"
        mc("alias", "set", "o", ENDPOINT, USER, secret(USER))
        mc("mb", bucket)
        for path in self.files.rglob("*"):
            # A file that is newer than its object differs for mc, and objects have whole seconds.
            os.utime(path, (0, 0))
        mc("mirror", "files", f"{bucket}/files")
        self.assertEqual(mc("diff", "files", f"{bucket}/files"), "")
        mc("mv", f"{bucket}/files/large", f"{bucket}/moved")
        mc("cp", f"{bucket}/moved", "back")
        self.assertEqual((self.directory / "back").read_bytes(), (self.files / "large").read_bytes())
        mc("tag", "set", f"{bucket}/moved", "a=b")
        mc("anonymous", "set", "download", bucket)
        self.assertIn("download", mc("anonymous", "get", bucket))
        self.assertEqual(urllib.request.urlopen(f"{ENDPOINT}/{self.bucket}/files/empty").read(), b"")
        mc("version", "enable", bucket)
        mc("ilm", "rule", "add", "--expire-days", "3", bucket)
        mc("rm", "--recursive", "--force", "--versions", bucket)
        mc("rb", "--force", bucket)


if __name__ == "__main__":
    unittest.main()
