"""The clients and checkers that the scenarios use, installed on demand, and how they are run."""

import contextlib
import os
import runpy
import shlex
import shutil
import subprocess
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path

from tests.harness.prerequisites import Unavailable

ROOT = Path(__file__).resolve().parents[2]
TARGET = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target"))
OZONE_JAR = "ozone-filesystem-hadoop3-2.2.0.jar"
TIMEOUT_SECONDS = 300
CONTENT = "stored and read back"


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
        process = subprocess.Popen([str(word) for word in command], stdin=subprocess.DEVNULL, stdout=output, stderr=output)
    try:
        yield process
    finally:
        process.kill()
        process.wait()


def s3(prefix: list[str], method: str, url: str, body: str = "", key: str = "any:any") -> str:
    """One signed request, without retries."""
    signature = ("--aws-sigv4", "aws:amz:us-east-1:s3", "--user", key, "--header", "x-amz-content-sha256: UNSIGNED-PAYLOAD")
    data = ("--header", "Content-Type: text/plain", "--data", body) if method == "PUT" else ()
    return run(*prefix, "curl", "--noproxy", "*", "-sS", "--fail-with-body", *signature, *data, "--request", method, url)


def store_and_read(prefix: list[str], bucket_url: str) -> None:
    s3(prefix, "PUT", bucket_url)
    s3(prefix, "PUT", f"{bucket_url}/key", CONTENT)
    read_back(prefix, bucket_url)


def read_back(prefix: list[str], bucket_url: str) -> None:
    assert s3(prefix, "GET", f"{bucket_url}/key") == CONTENT, f"{bucket_url}/key has another content"


def python_programs(suite: str) -> Path:
    """The `bin` directory of an environment with the requirements of a test suite."""
    install = runpy.run_path(str(ROOT / "tests/s3/run"))["python_with"]
    python = install(ROOT / "tests" / suite / "requirements.txt", TARGET / suite / "python")
    if not python:
        raise Unavailable(f"failed to install tests/{suite}/requirements.txt")
    return Path(python).parent


def docker_compose() -> list[str]:
    with contextlib.suppress(RuntimeError, OSError):
        run("docker", "compose", "version")
        return ["docker", "compose"]
    prefix = TARGET / "deploy/compose"
    if not (prefix / "bin/docker-compose").exists():
        try:
            run("micromamba", "create", "-y", "-q", "-p", prefix, "-c", "conda-forge", "docker-compose")
        except (RuntimeError, OSError) as error:
            raise Unavailable(f"Docker Compose is missing, and installing it failed: {error}") from None
    return [str(prefix / "bin/docker-compose")]


def install_hadoop(directory: Path) -> None:
    """Creates `hdfs`, which takes `--config DIR dfs ...` and has only Hadoop's own jars, and puts Ozone's jar beside it."""
    class_path = runpy.run_path(str(ROOT / "tests/contract/hadoop_jars.py"))["class_path"]()
    if not class_path:
        raise Unavailable("failed to download Hadoop")
    jars = class_path.split(":")
    (directory / OZONE_JAR).symlink_to(next(jar for jar in jars if jar.endswith(OZONE_JAR)))
    hadoop = shlex.quote(":".join(jar for jar in jars if not jar.endswith(OZONE_JAR)))
    java = f'{shutil.which("java")} -cp "$conf":{hadoop}:"$HADOOP_CLASSPATH" org.apache.hadoop.fs.FsShell'
    (directory / "hdfs").write_text(f'#!/bin/sh\nconf=$2\nshift 3\nexec {java} "$@"\n')
    (directory / "hdfs").chmod(0o755)
