"""Command-line clients, as people use them. `restic` and `mc` are skipped unless they are installed."""

import json
import os
import pathlib
import random
import re
import shutil
import sys
import urllib.request

import pytest

from tests.harness.prerequisites import REPOSITORY, Unavailable, install_program, require_programs
from tests.s3.gateway import ACCESS_CONTROL, S3Cluster, unique
from tests.s3.tools import Tool, assert_same_files, run_tool

pytestmark = pytest.mark.s3_cluster(ACCESS_CONTROL)


@pytest.fixture
def name() -> str:
    """The name of a bucket that does not exist."""
    return unique("tool")


@pytest.fixture
def files(directory: pathlib.Path, seed: int) -> pathlib.Path:
    files = directory / "files"
    (files / "sub dir").mkdir(parents=True)
    (files / "large").write_bytes(random.Random(seed).randbytes(20_000_000))
    (files / "sub dir" / "ü +&%.txt").write_text("text\n")
    (files / "empty").touch()
    return files


@pytest.fixture
def tool(cluster: S3Cluster, directory: pathlib.Path) -> Tool:
    environment = {name: value for name, value in os.environ.items() if not name.startswith("AWS_")} | {
        "AWS_ACCESS_KEY_ID": "alice",
        "AWS_SECRET_ACCESS_KEY": cluster.secret("alice"),
        "AWS_ENDPOINT_URL": cluster.endpoint,
        "AWS_REGION": "us-east-1",
        "AWS_EC2_METADATA_DISABLED": "true",
        "HOME": str(directory),
        "PATH": f"{os.path.dirname(sys.executable)}:{os.environ['PATH']}",
    }
    return lambda *words, **variables: run_tool(words, environment | variables, directory)


def test_aws(name: str, tool: Tool, files: pathlib.Path, directory: pathlib.Path) -> None:
    def s3(*words):
        return tool("aws", "s3", *words)

    bucket = f"s3://{name}"
    s3("mb", bucket)
    for turn in range(3):
        s3("sync", files, f"{bucket}/{turn}", "--no-progress")
    assert s3("sync", files, f"{bucket}/0") == ""
    s3("sync", f"{bucket}/2", "back", "--no-progress")
    assert_same_files(files, directory / "back")
    s3("mv", f"{bucket}/1/large", f"{bucket}/moved")
    url = s3("presign", f"{bucket}/moved").strip()
    assert urllib.request.urlopen(url).read() == (files / "large").read_bytes()
    head = json.loads(tool("aws", "s3api", "head-object", "--bucket", name, "--key", "moved"))
    assert head["ContentLength"] == 20_000_000
    s3("rb", "--force", bucket)


def test_the_manual_example_grants_read_access_to_one_prefix(cluster: S3Cluster, name: str, tool: Tool) -> None:
    manual = (REPOSITORY / "docs/s3/users.md").read_text()
    section = manual.split("\n## Example: read access to one prefix\n")[1].split("\n## ")[0]
    # The users get new names, because other tests have already created alice and bob.
    section = re.sub(r"\b(alice|bob)\b", rf"\1-{name}", section)
    prelude = f'exec 2>&1; ozone() {{ "{cluster.binary}" --config "{cluster.conf}" "$@"; }}\n'
    tool("bash", "-ec", prelude + "".join(re.findall(r"```sh\n(.*?)```", section, re.DOTALL)))
    lines = "".join(re.findall(r"```console\n(.*?)```", section, re.DOTALL)).splitlines()
    output = tool("bash", "-c", prelude + "\n".join(line[2:] for line in lines if line.startswith("$ ")))
    assert "AccessDenied" in output
    for line in lines:
        if not line.startswith("$ "):
            assert re.sub(r"^\d{4}-\S+ \S+", "", line) in output


def test_s3cmd(cluster: S3Cluster, name: str, tool: Tool, files: pathlib.Path, directory: pathlib.Path) -> None:
    hosts = f"host_base = {cluster.address}\nhost_bucket = {cluster.address}\nuse_https = False\n"
    (directory / "cfg").write_text(f"[default]\naccess_key = alice\nsecret_key = {cluster.secret('alice')}\n{hosts}")

    def s3cmd(*words):
        return tool("s3cmd", "-c", "cfg", "--no-progress", *words)

    bucket = f"s3://{name}"
    s3cmd("mb", bucket)
    s3cmd("sync", f"{files}/", f"{bucket}/files/")
    (directory / "back").mkdir()
    s3cmd("get", "--recursive", f"{bucket}/files/", "back/")
    assert_same_files(files, directory / "back")
    s3cmd("setacl", "--acl-public", f"{bucket}/files/empty")
    assert urllib.request.urlopen(f"{cluster.endpoint}/{name}/files/empty").read() == b""
    s3cmd("rb", "--recursive", "--force", bucket)


def test_rclone(cluster: S3Cluster, name: str, tool: Tool, files: pathlib.Path, directory: pathlib.Path) -> None:
    (directory / "cfg").write_text(
        f"[o]\ntype = s3\nprovider = Other\naccess_key_id = alice\nsecret_access_key = {cluster.secret('alice')}\nendpoint = {cluster.endpoint}\n"
    )

    def rclone(*words):
        return tool(install_program("rclone"), "--config", "cfg", "--s3-chunk-size", "5M", "--s3-upload-cutoff", "5M", *words)

    place = f"o:{name}/files"
    rclone("sync", files, place)
    rclone("check", files, place)
    rclone("moveto", f"{place}/large", f"{place}/other")
    rclone("sync", place, "back")
    assert (directory / "back" / "other").read_bytes() == (files / "large").read_bytes()
    rclone("purge", f"o:{name}")


def test_restic(cluster: S3Cluster, name: str, tool: Tool, files: pathlib.Path, directory: pathlib.Path) -> None:
    require_programs("restic")

    def restic(*words):
        return tool("restic", *words, RESTIC_REPOSITORY=f"s3:{cluster.endpoint}/{name}", RESTIC_PASSWORD="any")

    restic("init")
    restic("backup", "files")
    (files / "empty").write_text("not any more")
    restic("backup", "files")
    restic("check", "--read-data")
    restic("restore", "latest", "--target", "back")
    assert_same_files(files, directory / "back" / "files")
    restic("forget", "--prune", "--keep-last", "1")


def test_mc(cluster: S3Cluster, name: str, tool: Tool, files: pathlib.Path, directory: pathlib.Path) -> None:
    # The content is checked, because Midnight Commander is also called `mc`.
    found = [path for path in map(shutil.which, ("mcli", "mc")) if path and b"minio" in pathlib.Path(path).read_bytes()]
    if not found:
        raise Unavailable("not installed: MinIO's mc")

    def mc(*words):
        return tool(found[0], "--config-dir", "cfg", "--no-color", *words)

    bucket = f"o/{name}"
    mc("alias", "set", "o", cluster.endpoint, "alice", cluster.secret("alice"))
    mc("mb", bucket)
    for path in files.rglob("*"):
        # A file that is newer than its object differs for mc, and objects have whole seconds.
        os.utime(path, (0, 0))
    mc("mirror", "files", f"{bucket}/files")
    assert mc("diff", "files", f"{bucket}/files") == ""
    mc("mv", f"{bucket}/files/large", f"{bucket}/moved")
    mc("cp", f"{bucket}/moved", "back")
    assert (directory / "back").read_bytes() == (files / "large").read_bytes()
    mc("tag", "set", f"{bucket}/moved", "a=b")
    mc("anonymous", "set", "download", bucket)
    assert "download" in mc("anonymous", "get", bucket)
    assert urllib.request.urlopen(f"{cluster.endpoint}/{name}/files/empty").read() == b""
    mc("version", "enable", bucket)
    mc("ilm", "rule", "add", "--expire-days", "3", bucket)
    mc("rm", "--recursive", "--force", "--versions", bucket)
    mc("rb", "--force", bucket)
