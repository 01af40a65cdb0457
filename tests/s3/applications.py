"""OpenTofu's S3 backend, a Docker registry and `rclone sync`, each on a flat bucket and on one with directories."""

import hashlib
import json
import os
import pathlib
import random
import shutil
import subprocess
import tempfile
import time
import unittest
import urllib.request
import uuid
from collections.abc import Callable
from typing import Any

from tests.s3.access import client, secret
from tests.s3.cases import ENDPOINT, SEED, ozone
from tests.s3.tools import same

USER = "alice"
MANIFEST = "application/vnd.docker.distribution.manifest.v2+json"
BACKEND = """
terraform {
  backend "s3" {
    bucket                      = "%s"
    key                         = "states/app.tfstate"
    workspace_key_prefix        = "%s"
    region                      = "us-east-1"
    endpoints                   = { s3 = "%s" }
    use_path_style              = true
    use_lockfile                = true
    skip_credentials_validation = true
    skip_requesting_account_id  = true
    skip_metadata_api_check     = true
  }
}
variable "text" { default = "first" }
resource "terraform_data" "text" { input = var.text }
output "text" { value = terraform_data.text.output }
"""


class Flat(unittest.TestCase):
    layout = "OBJECT_STORE"
    workspaces = "env:"

    def setUp(self) -> None:
        self.directory = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.s3, self.bucket = client(USER), f"a-{uuid.uuid4().hex[:12]}"
        ozone("sh", "bucket", "create", "--layout", self.layout, "--user", USER, f"/s3v/{self.bucket}")
        self.environment = {
            "AWS_ACCESS_KEY_ID": USER,
            "AWS_SECRET_ACCESS_KEY": secret(USER),
            "AWS_EC2_METADATA_DISABLED": "true",
            "HOME": str(self.directory),
            "PATH": os.environ["PATH"],
        }

    def tool(self, *words: str, succeeds: bool = True) -> str:
        done = subprocess.run(
            words, env=self.environment, cwd=self.directory, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=120, check=False
        )
        self.assertEqual(done.returncode == 0, succeeds, f"{words}: {done.stdout}{done.stderr}")
        return done.stdout if succeeds else done.stderr

    def keys(self, prefix: str = "") -> list[str]:
        return [found["Key"] for found in self.s3.list_objects_v2(Bucket=self.bucket, Prefix=prefix).get("Contents", [])]

    def test_opentofu_keeps_and_locks_its_state(self) -> None:
        (self.directory / "main.tf").write_text(BACKEND % (self.bucket, self.workspaces, ENDPOINT))
        self.tool("tofu", "init")
        self.tool("tofu", "apply", "-auto-approve")
        self.assertEqual(self.keys(), ["states/app.tfstate"])
        lock = {"Bucket": self.bucket, "Key": "states/app.tfstate.tflock"}
        self.s3.put_object(**lock, Body=json.dumps({"ID": "other"}).encode())
        self.assertIn("state lock", self.tool("tofu", "apply", "-auto-approve", "-var", "text=second", succeeds=False))
        self.tool("tofu", "force-unlock", "-force", "other")
        self.tool("tofu", "workspace", "new", "test")
        self.tool("tofu", "apply", "-auto-approve", "-var", "text=second")
        self.assertEqual(self.tool("tofu", "output", "-raw", "text"), "second")
        self.tool("tofu", "workspace", "select", "default")
        self.assertEqual(self.tool("tofu", "output", "-raw", "text"), "first")
        self.tool("tofu", "workspace", "delete", "-force", "test")
        self.assertEqual(self.keys(), ["states/app.tfstate"])

    def start_registry(self) -> Callable[..., Any]:
        """Returns a function that sends a request to the registry."""
        address = os.environ["S3_REGISTRY"]
        s3 = {"accesskey": USER, "secretkey": secret(USER), "region": "us-east-1", "regionendpoint": ENDPOINT, "bucket": self.bucket}
        storage = {"s3": s3 | {"secure": False, "chunksize": 5 << 20}, "delete": {"enabled": True}}
        (self.directory / "registry.yml").write_text(json.dumps({"version": "0.1", "storage": storage, "http": {"addr": address}}))
        path = self.directory / "registry.log"
        log = self.enterContext(path.open("w"))
        registry = subprocess.Popen(["docker-registry", "serve", "registry.yml"], env=self.environment, cwd=self.directory, stdout=log, stderr=log)
        self.addCleanup(registry.wait)
        self.addCleanup(registry.kill)

        def call(method: str, url: str, body: bytes | None = None, kind: str = "application/octet-stream") -> Any:
            url = url if url.startswith("http") else f"http://{address}/v2/{url}"
            request = urllib.request.Request(url, body, {"Content-Type": kind, "Accept": MANIFEST}, method=method)
            return self.enterContext(urllib.request.urlopen(request, timeout=60))

        deadline = time.monotonic() + 60
        while "listening on" not in path.read_text():
            self.assertTrue(registry.poll() is None and time.monotonic() < deadline, path.read_text())
            time.sleep(0.05)
        return call

    def test_a_docker_registry_forgets_a_deleted_image(self) -> None:
        call = self.start_registry()

        def push(data: bytes, kind: str) -> dict[str, Any]:
            digest = f"sha256:{hashlib.sha256(data).hexdigest()}"
            upload = call("PATCH", call("POST", "app/blobs/uploads/").headers["Location"], data).headers["Location"]
            call("PUT", f"{upload}&digest={digest}", b"")
            return {"mediaType": f"application/vnd.docker.{kind}", "size": len(data), "digest": digest}

        data = random.Random(SEED).randbytes(11 << 20)
        layer, digests = push(data, "image.rootfs.diff.tar.gzip"), {}
        for tag in ("kept", "old"):
            config = push(json.dumps({"tag": tag}).encode(), "container.image.v1+json")
            manifest = json.dumps({"schemaVersion": 2, "mediaType": MANIFEST, "config": config, "layers": [layer]})
            digests[tag] = call("PUT", f"app/manifests/{tag}", manifest.encode(), MANIFEST).headers["Docker-Content-Digest"]
        self.assertEqual(sorted(json.load(call("GET", "app/tags/list"))["tags"]), ["kept", "old"])
        call("DELETE", f"app/manifests/{digests['old']}")
        self.assertEqual(json.load(call("GET", "app/tags/list"))["tags"], ["kept"])
        self.tool("docker-registry", "garbage-collect", "registry.yml")
        self.assertEqual([key for key in self.keys() if "_uploads" in key or key.endswith("/")], [])
        # The layer, and the configuration and manifest of one image.
        self.assertEqual(len(self.keys("docker/registry/v2/blobs/")), 3)
        self.assertEqual(json.load(call("GET", "app/manifests/kept"))["layers"], [layer])
        self.assertTrue(call("GET", f"app/blobs/{layer['digest']}").read() == data)

    def test_rclone_sync_follows_a_folder_that_becomes_a_file(self) -> None:
        (self.directory / "cfg").write_text(f"[o]\ntype = s3\nprovider = Other\nenv_auth = true\nendpoint = {ENDPOINT}\n")
        files, place = self.directory / "files", f"o:{self.bucket}"

        def sync(*expected: str) -> None:
            # In a tree, the old name has to go before the new one can be written.
            order = ["--delete-before"] if self.layout != "OBJECT_STORE" else []
            self.tool("rclone", "--config", "cfg", "sync", *order, "files", f"{place}/from")
            self.assertEqual(self.keys(), [f"from/{name}" for name in expected])

        (files / "a/b/c").mkdir(parents=True)
        for name in ("a/b/c/1", "a/2", "z"):
            (files / name).write_text(name)
        sync("a/2", "a/b/c/1", "z")
        shutil.rmtree(files / "a")
        (files / "a").write_text("a file")
        (files / "z").unlink()
        (files / "z/y").mkdir(parents=True)
        (files / "z/y/3").write_text("below a former file")
        sync("a", "z/y/3")
        self.tool("rclone", "--config", "cfg", "move", f"{place}/from", f"{place}/to")
        self.assertEqual(self.keys(), ["to/a", "to/z/y/3"])
        self.tool("rclone", "--config", "cfg", "sync", f"{place}/to", "back")
        self.assertTrue(same(files, self.directory / "back"))


class WithDirectories(Flat):
    layout = "FILE_SYSTEM_OPTIMIZED"
    # A name in a tree has no colon.
    workspaces = "workspaces"
