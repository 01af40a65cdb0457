"""The clients that the tests use, and how they are run."""

import contextlib
import json
import re
import shlex
import shutil
import subprocess
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Any

from tests.harness import hadoop_jars, process
from tests.harness.cluster import Cluster
from tests.harness.clusters import fsck_problem
from tests.harness.prerequisites import Unavailable

OZONE_JAR = "ozone-filesystem-hadoop3-2.2.0.jar"
TIMEOUT_SECONDS = 300
CONTENT = "stored and read back"


class Deployment(Cluster):
    """Daemons that a container engine or a shell starts and stops. Their logs belong in `root`, where the harness searches them."""

    def __init__(self, binary: Path, root: Path) -> None:
        super().__init__(binary, root, {})
        self.ozone: Sequence[object] = ()
        self.skip_fsck("the test runs it inside the deployment, before that is stopped")

    def configure_all(self, settings: object) -> None:
        raise Unavailable("--set does not apply to a deployment")

    def fsck(self, *options: str, seconds: float = 0) -> dict[str, Any]:
        done = process.run(*self.ozone, "admin", "fsck", "--json", *options, check=False)
        if not done.stdout:
            raise RuntimeError(f"fsck failed with {done.returncode}: {done.stderr[-500:]}")
        return json.loads(done.stdout)

    def assert_consistent(self, *ozone: object) -> None:
        """Runs the harness's fsck. `ozone` is the command of a client inside the deployment."""
        self.ozone = ozone
        assert not (problem := fsck_problem(self, [], TIMEOUT_SECONDS / 2)), problem


def run(*command: object) -> str:
    words = [str(word) for word in command]
    done = subprocess.run(words, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=TIMEOUT_SECONDS, check=False)
    if done.returncode:
        raise RuntimeError(f"{shlex.join(words[-8:])} failed with exit code {done.returncode}:\n{done.stdout}{done.stderr}")
    return done.stdout


def eventually(attempt: Callable[..., object], *arguments: object) -> None:
    """Repeats a command until it succeeds."""
    deadline = time.monotonic() + TIMEOUT_SECONDS / 2
    while time.monotonic() < deadline:
        with contextlib.suppress(RuntimeError):
            attempt(*arguments)
            return
        time.sleep(0.5)
    attempt(*arguments)


@contextlib.contextmanager
def background(command: Sequence[object], log: Path) -> Iterator["subprocess.Popen[bytes]"]:
    with log.open("ab") as output:
        child = subprocess.Popen([str(word) for word in command], stdin=subprocess.DEVNULL, stdout=output, stderr=output)
    try:
        yield child
    finally:
        child.kill()
        child.wait()


def s3(prefix: list[str], method: str, url: str, body: str = "", key: str = "any:any") -> str:
    """One signed request, without retries."""
    signature = ("--aws-sigv4", "aws:amz:us-east-1:s3", "--user", key, "--header", "x-amz-content-sha256: UNSIGNED-PAYLOAD")
    data = ("--header", "Content-Type: text/plain", "--data", body) if method == "PUT" else ()
    return run(*prefix, "curl", "--noproxy", "*", "-sS", "--fail-with-body", *signature, *data, "--request", method, url)


def store_and_read(prefix: list[str], bucket_url: str, key: str = "any:any") -> None:
    s3(prefix, "PUT", bucket_url, key=key)
    s3(prefix, "PUT", f"{bucket_url}/key", CONTENT, key)
    read_back(prefix, bucket_url, key)


def read_back(prefix: list[str], bucket_url: str, key: str = "any:any") -> None:
    assert s3(prefix, "GET", f"{bucket_url}/key", key=key) == CONTENT, f"{bucket_url}/key has another content"


def printed_key(log: str) -> str:
    """The administrator's access key and secret, which the first start prints once."""
    secrets = re.findall(r"  secret +(\w+)", log)
    if len(secrets) != 1:
        raise RuntimeError(f"the log has {len(secrets)} secrets")
    return f"admin:{secrets[0]}"


def install_hadoop(directory: Path) -> None:
    """Creates `hdfs`, which takes `--config DIR dfs ...` and has only Hadoop's own jars, and puts Ozone's jar beside it."""
    class_path = hadoop_jars.class_path()
    if not class_path:
        raise Unavailable("failed to download Hadoop")
    jars = class_path.split(":")
    (directory / OZONE_JAR).symlink_to(next(jar for jar in jars if jar.endswith(OZONE_JAR)))
    hadoop = shlex.quote(":".join(jar for jar in jars if not jar.endswith(OZONE_JAR)))
    java = f'{shutil.which("java")} -cp "$conf":{hadoop}:"$HADOOP_CLASSPATH" org.apache.hadoop.fs.FsShell'
    (directory / "hdfs").write_text(f'#!/bin/sh\nconf=$2\nshift 3\nexec {java} "$@"\n')
    (directory / "hdfs").chmod(0o755)
