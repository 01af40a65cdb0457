"""OpenTofu's S3 backend, a Docker registry and `rclone sync`, each on a flat bucket and on one with directories.

Unless they are installed, OpenTofu comes from conda-forge and the others from Debian.
"""

import hashlib
import json
import os
import pathlib
import random
import shutil
import urllib.request
from collections.abc import Callable, Iterator
from typing import Any

import pytest

from tests.harness.ports import HOST, free_ports
from tests.harness.prerequisites import install_program
from tests.harness.process import Process
from tests.s3.gateway import ACCESS_CONTROL, FSO, OBS, Bucket, Client, S3Cluster
from tests.s3.tools import Tool, assert_same_files, run_tool

pytestmark = [pytest.mark.s3_cluster(ACCESS_CONTROL), pytest.mark.parametrize("layout", [OBS, FSO])]

CONDA_PACKAGES = {"tofu": "opentofu=1.11"}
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


@pytest.fixture
def environment(cluster: S3Cluster, directory: pathlib.Path) -> dict[str, str]:
    credentials = {"AWS_ACCESS_KEY_ID": "alice", "AWS_SECRET_ACCESS_KEY": cluster.secret("alice"), "AWS_EC2_METADATA_DISABLED": "true"}
    return credentials | {"HOME": str(directory), "PATH": os.environ["PATH"]}


@pytest.fixture
def tool(environment: dict[str, str], directory: pathlib.Path) -> Tool:
    def run(program: str, *words: str, succeeds: bool = True) -> str:
        return run_tool([install_program(program, CONDA_PACKAGES.get(program)), *words], environment, directory, succeeds)

    return run


@pytest.fixture
def registry(cluster: S3Cluster, bucket: Bucket, environment: dict[str, str], directory: pathlib.Path) -> Iterator[Callable[..., Any]]:
    """Runs a Docker registry, and yields a function that sends requests to it."""
    address, log = f"{HOST}:{free_ports(1)}", directory / "registry.log"
    s3 = {"accesskey": "alice", "secretkey": cluster.secret("alice"), "region": "us-east-1", "regionendpoint": cluster.endpoint, "bucket": bucket}
    storage = {"s3": s3 | {"secure": False, "chunksize": 5 << 20}, "delete": {"enabled": True}}
    (directory / "registry.yml").write_text(json.dumps({"version": "0.1", "storage": storage, "http": {"addr": address}}))
    variables = [f"{name}={value}" for name, value in environment.items()]

    def call(method: str, url: str, body: bytes | None = None, kind: str = "application/octet-stream") -> Any:
        url = url if url.startswith("http") else f"http://{address}/v2/{url}"
        return urllib.request.urlopen(urllib.request.Request(url, body, {"Content-Type": kind, "Accept": MANIFEST}, method=method), timeout=60)

    process = Process(["env", "-i", *variables, install_program("docker-registry"), "serve", str(directory / "registry.yml")], log)
    try:
        cluster.wait_for("the registry", lambda: "listening on" in log.read_text(), process)
        yield call
    finally:
        process.kill()


def test_opentofu_keeps_and_locks_its_state(cluster: S3Cluster, s3: Client, bucket: Bucket, layout: str, tool: Tool, directory: pathlib.Path) -> None:
    # A name in a bucket with directories cannot have a colon.
    workspaces = "env:" if layout == OBS else "workspaces"
    (directory / "main.tf").write_text(BACKEND % (bucket, workspaces, cluster.endpoint))
    tool("tofu", "init")
    tool("tofu", "apply", "-auto-approve")
    assert bucket.keys() == ["states/app.tfstate"]
    lock = {"Bucket": bucket, "Key": "states/app.tfstate.tflock"}
    s3.put_object(**lock, Body=json.dumps({"ID": "other"}).encode())
    assert "state lock" in tool("tofu", "apply", "-auto-approve", "-var", "text=second", succeeds=False)
    tool("tofu", "force-unlock", "-force", "other")
    tool("tofu", "workspace", "new", "test")
    tool("tofu", "apply", "-auto-approve", "-var", "text=second")
    assert tool("tofu", "output", "-raw", "text") == "second"
    tool("tofu", "workspace", "select", "default")
    assert tool("tofu", "output", "-raw", "text") == "first"
    tool("tofu", "workspace", "delete", "-force", "test")
    assert bucket.keys() == ["states/app.tfstate"]


def test_a_docker_registry_collects_a_deleted_image(bucket: Bucket, tool: Tool, registry: Callable[..., Any], seed: int) -> None:
    def push(data: bytes, kind: str) -> dict[str, Any]:
        digest = f"sha256:{hashlib.sha256(data).hexdigest()}"
        upload = registry("PATCH", registry("POST", "app/blobs/uploads/").headers["Location"], data).headers["Location"]
        registry("PUT", f"{upload}&digest={digest}", b"")
        return {"mediaType": f"application/vnd.docker.{kind}", "size": len(data), "digest": digest}

    data = random.Random(seed).randbytes(11 << 20)
    layer, digests = push(data, "image.rootfs.diff.tar.gzip"), {}
    for tag in ("kept", "old"):
        config = push(json.dumps({"tag": tag}).encode(), "container.image.v1+json")
        manifest = json.dumps({"schemaVersion": 2, "mediaType": MANIFEST, "config": config, "layers": [layer]})
        digests[tag] = registry("PUT", f"app/manifests/{tag}", manifest.encode(), MANIFEST).headers["Docker-Content-Digest"]
    assert sorted(json.load(registry("GET", "app/tags/list"))["tags"]) == ["kept", "old"]
    registry("DELETE", f"app/manifests/{digests['old']}")
    assert json.load(registry("GET", "app/tags/list"))["tags"] == ["kept"]
    tool("docker-registry", "garbage-collect", "registry.yml")
    assert [key for key in bucket.keys() if "_uploads" in key or key.endswith("/")] == []
    # The remaining blobs are the layer, and the configuration and the manifest of one image.
    assert len(bucket.keys(Prefix="docker/registry/v2/blobs/")) == 3
    assert json.load(registry("GET", "app/manifests/kept"))["layers"] == [layer]
    assert registry("GET", f"app/blobs/{layer['digest']}").read() == data


def test_rclone_sync_follows_a_folder_that_becomes_a_file(
    cluster: S3Cluster, bucket: Bucket, layout: str, tool: Tool, directory: pathlib.Path
) -> None:
    (directory / "cfg").write_text(f"[o]\ntype = s3\nprovider = Other\nenv_auth = true\nendpoint = {cluster.endpoint}\n")
    files, place = directory / "files", f"o:{bucket}"

    def sync(*expected: str) -> None:
        # In a bucket with directories, the old name has to be deleted before the new one can be written.
        order = ["--delete-before"] if layout != OBS else []
        tool("rclone", "--config", "cfg", "sync", *order, "files", f"{place}/from")
        assert bucket.keys() == [f"from/{name}" for name in expected]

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
    tool("rclone", "--config", "cfg", "move", f"{place}/from", f"{place}/to")
    assert bucket.keys() == ["to/a", "to/z/y/3"]
    tool("rclone", "--config", "cfg", "sync", f"{place}/to", "back")
    assert_same_files(files, directory / "back")
