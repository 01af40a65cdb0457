"""Runs the ARM64 package under QEMU. These tests are slow, because `tools/package --arch aarch64` takes as long as a first build."""

import os
import pathlib
import platform
import runpy
import shlex
import subprocess
import tarfile
from typing import Any

import pytest

from tests.harness.clusters import Clusters
from tests.harness.prerequisites import REPOSITORY, TARGET, Unavailable, require_programs
from tests.released.cluster import Released
from tests.released.stored import FORMATS
from tests.released.test_data import DATA

KERNELS = ("hash-lanes", "chunk-checksum", "erasure-code")


@pytest.fixture(scope="module")
def package() -> dict[str, Any]:
    """The definitions of `tools/package`."""
    require_programs("qemu-aarch64", "micromamba", "rustup")
    if platform.machine() != "x86_64":
        raise Unavailable("this machine needs no emulation")
    if subprocess.run(["rustup", "target", "add", "aarch64-unknown-linux-gnu"], cwd=REPOSITORY, check=False).returncode:
        raise Unavailable("failed to install Rust's target")
    return runpy.run_path(str(REPOSITORY / "tools/package"))


@pytest.fixture(scope="module")
def emulated(package: dict[str, Any], tmp_path_factory: pytest.TempPathFactory) -> pathlib.Path:
    """A script that runs the binary of the archive."""
    directory = tmp_path_factory.mktemp("arm")
    subprocess.run([REPOSITORY / "tools/package", "archive", "deb", "--arch=aarch64", f"--output={directory}"], check=True)
    assert list(directory.glob("ozonide_*_arm64.deb"))
    with tarfile.open(next(directory.glob("ozonide-*-linux-aarch64.tar.gz"))) as tar:
        tar.extractall(directory, filter="data")
    command = [*package["emulator"](package["ARCHITECTURES"]["aarch64"]), str(next(directory.glob("*/bin/ozone")))]
    (script := directory / "ozone").write_text(f'#!/bin/sh\nexec {shlex.join(command)} "$@"\n')
    script.chmod(0o755)
    return script


def test_hashes_checksums_and_codes_pass_their_tests(package: dict[str, Any]) -> None:
    variables = os.environ | package["cargo_variables"](package["ARCHITECTURES"]["aarch64"])
    command = ["cargo", "test", "--release", "--locked", "--tests", f"--target-dir={TARGET / 'portable'}", *(f"--package={it}" for it in KERNELS)]
    subprocess.run(command, cwd=REPOSITORY, env=variables, check=True)


@pytest.mark.usefixtures("private_namespaces")
def test_a_local_cluster_stores_and_reads_an_object(emulated: pathlib.Path, clusters: Clusters) -> None:
    cluster = Released(clusters, 1)
    cluster.binary = str(emulated)
    cluster.run_options.append("--try")
    clusters.start(cluster).wait_for("the object is read", lambda: "read it back" in cluster.log("local"), cluster.processes["local"])


@pytest.mark.usefixtures("private_namespaces")
def test_data_that_x86_wrote_opens_whole(emulated: pathlib.Path, clusters: Clusters) -> None:
    """The recorded cluster was killed, so its Raft logs are replayed too."""
    archive = max(DATA.glob("*-killed.tar.xz"))
    data_format = int(archive.name.partition("-")[0])
    cluster = Released(clusters, data_format)
    cluster.binary = str(emulated)
    cluster.unpack(archive)
    clusters.start(cluster)
    for stored in FORMATS[:data_format]:
        stored.check(cluster)
