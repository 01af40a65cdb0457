"""The SDKs of other languages, with their default settings. One whose language or packages are not available is skipped."""

import os
import pathlib
import shutil
import subprocess

import pytest

from tests.harness.prerequisites import TARGET, Unavailable, require_programs
from tests.s3.gateway import ACCESS_CONTROL, S3Cluster, unique

pytestmark = pytest.mark.s3_cluster(ACCESS_CONTROL)

# The first run compiles the SDK for Go.
BUILD_SECONDS_MAX = 900
SECONDS_MAX = 180


def attempt(project: pathlib.Path, *words: str, **variables: str) -> subprocess.CompletedProcess[str]:
    environment = {name: value for name, value in os.environ.items() if not name.startswith("AWS_")} | variables
    seconds = BUILD_SECONDS_MAX if words[0] == "go" else SECONDS_MAX
    return subprocess.run(words, env=environment, cwd=project, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=seconds, check=False)


def run(project: pathlib.Path, *words: str, **variables: str) -> str:
    done = attempt(project, *words, **variables)
    assert done.returncode == 0, f"{words}: {done.stdout}{done.stderr}"
    return done.stdout


def install(name: str, *download: str) -> pathlib.Path:
    """Copies a program to where its packages and build products outlast the run."""
    require_programs(download[0])
    project = shutil.copytree(pathlib.Path(__file__).parent / "sdks" / name, TARGET / "s3/sdks" / name, dirs_exist_ok=True)
    if (done := attempt(project, *download)).returncode:
        raise Unavailable(f"failed to download the packages: {(done.stdout + done.stderr)[-500:]}")
    return project


def run_program(cluster: S3Cluster, project: pathlib.Path, *words: str) -> None:
    """Runs an SDK's program, and gives it the name of a bucket that does not exist yet."""
    variables = {"AWS_ACCESS_KEY_ID": "alice", "AWS_SECRET_ACCESS_KEY": cluster.secret("alice"), "AWS_ENDPOINT_URL": cluster.endpoint}
    run(project, *words, unique("sdk"), **variables, AWS_REGION="us-east-1", AWS_EC2_METADATA_DISABLED="true")


def test_javascript(cluster: S3Cluster) -> None:
    project = install("node", "npm", "install", "--no-audit", "--no-fund", "--prefer-offline")
    run(project, "node_modules/.bin/prettier", "--check", "program.js", "eslint.config.js")
    run(project, "node_modules/.bin/eslint", "program.js", "eslint.config.js")
    run_program(cluster, project, "node", "program.js")


def test_go(cluster: S3Cluster) -> None:
    project = install("go", "go", "mod", "download")
    assert run(project, "gofmt", "-l", ".") == ""
    run(project, "go", "vet", ".")
    run(project, "go", "build", "-o", "program", ".")
    run_program(cluster, project, "./program")


def test_java(cluster: S3Cluster) -> None:
    project = install("java", "mvn", "-q", "-B", "dependency:build-classpath", "-Dmdep.outputFile=classpath")
    jars = (project / "classpath").read_text()
    run(project, "javac", "-Xlint:all,-processing,-classfile", "-Werror", "-cp", jars, "-d", "classes", "Program.java")
    run_program(cluster, project, "java", "-cp", f"classes:{jars}", "Program")
