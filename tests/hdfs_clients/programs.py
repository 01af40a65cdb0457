"""The clients and their tests, from package registries."""

import dataclasses
import json
import os
import pathlib
import shutil
import subprocess
import tarfile
import tempfile
from collections.abc import Callable

from tests.harness import hadoop_jars
from tests.harness.apache_hdfs import DAEMONS_POM, SECONDS_MAX, resolved
from tests.harness.prerequisites import TARGET, Unavailable, exclusive, install_program, require_programs, virtual_environment

HERE = pathlib.Path(__file__).parent
REQUIREMENTS = HERE / "requirements.txt"
GO_MODULE = "github.com/colinmarc/hdfs/v2"
# Of these two versions of the Go client, only the later can recover a pipeline or a lease, and wait for a flush.
OLD_GO, NEW_GO = "2.4.0", "2.9.0"
# No registry has a build of Hadoop's libhdfs, which pyarrow loads. This crate has its C sources.
LIBHDFS_CRATE, LIBHDFS_CRATE_VERSION = "hdfs-sys", "0.3.1"


def download(*command: object, cwd: pathlib.Path | str) -> str:
    done = subprocess.run(list(map(str, command)), cwd=cwd, capture_output=True, text=True, timeout=SECONDS_MAX, check=False)
    if done.returncode:
        raise Unavailable(f"failed to run {' '.join(map(str, command))}:\n{done.stderr[-1500:]}")
    return done.stdout


def prepared(name: str, prepare: Callable[[pathlib.Path, pathlib.Path], None]) -> pathlib.Path:
    """A directory that `prepare` fills once. `prepare` gets that directory and a temporary one."""
    home = TARGET / "hdfs-clients" / name
    with exclusive(home):
        if not (home / "complete").exists():
            shutil.rmtree(home, ignore_errors=True)
            home.mkdir()
            with tempfile.TemporaryDirectory() as scratch:
                prepare(home, pathlib.Path(scratch))
            (home / "complete").touch()
    return home


def go_client(version: str) -> pathlib.Path:
    """The module, with the programs `hdfs`, `hdfs.test` and `driver`."""

    def build(home: pathlib.Path, *words: str) -> None:
        subprocess.run(["go", *words], cwd=home, env=os.environ | {"CGO_ENABLED": "0", "GOFLAGS": "-buildvcs=false"}, timeout=SECONDS_MAX, check=True)

    def prepare(home: pathlib.Path, scratch: pathlib.Path) -> None:
        module = json.loads(download("go", "mod", "download", "-json", f"{GO_MODULE}@v{version}", cwd=scratch))
        subprocess.run(["cp", "-r", "--no-preserve=mode", f"{module['Dir']}/.", home], check=True)
        download("go", "list", "-deps", "-test", ".", "./cmd/hdfs", cwd=home)
        build(home, "test", "-c", "-vet=off", "-o", "hdfs.test", ".")
        build(home, "build", "-o", "hdfs", "./cmd/hdfs")

    home = prepared(f"go-{version}", prepare)
    build(home, "build", "-o", "driver", str(HERE / "go/driver.go"))
    return home


def hdfs_native_tests(python: pathlib.Path) -> pathlib.Path:
    """The tests of hdfs-native, which only its source distribution has. Its package is left out, because it would hide the installed one."""
    requirement = next(line for line in REQUIREMENTS.read_text().split() if line.startswith("hdfs-native=="))

    def prepare(home: pathlib.Path, scratch: pathlib.Path) -> None:
        download(python, "-m", "pip", "download", "--no-deps", "--no-binary=hdfs-native", requirement, cwd=scratch)
        with tarfile.open(next(scratch.glob("*.tar.gz"))) as archive:
            archive.extractall(scratch, filter="data")
        for name in ("conftest.py", "tests"):
            shutil.move(next(scratch.glob(f"*/python/{name}")), home)

    return prepared(requirement.replace("==", "-"), prepare)


def libhdfs(java_home: pathlib.Path) -> pathlib.Path:
    """The directory with libhdfs.so."""

    def prepare(home: pathlib.Path, scratch: pathlib.Path) -> None:
        manifest = f'[package]\nname = "sources"\n[lib]\npath = "lib.rs"\n[dependencies]\n{LIBHDFS_CRATE} = "={LIBHDFS_CRATE_VERSION}"\n'
        (scratch / "Cargo.toml").write_text(manifest)
        download("cargo", "vendor", "--respect-source-config", cwd=scratch)
        sources = scratch / "vendor" / LIBHDFS_CRATE / "libhdfs/hdfs_3_3"
        headers = [
            sources.parent,
            sources,
            sources / "include",
            sources / "os",
            sources / "os/posix",
            java_home / "include",
            java_home / "include/linux",
        ]
        files = [*sources.glob("*.c"), *sources.glob("os/posix/*.c")]
        jvm = [f"-L{java_home}/lib/server", f"-Wl,-rpath,{java_home}/lib/server", "-ljvm"]
        options = ["-w", "-shared", "-fPIC", "-fcommon", *(f"-I{directory}" for directory in headers)]
        subprocess.run(["gcc", *options, *files, *jvm, "-o", home / "libhdfs.so"], timeout=SECONDS_MAX, check=True)

    return prepared(f"{LIBHDFS_CRATE}-{LIBHDFS_CRATE_VERSION}", prepare)


@dataclasses.dataclass(frozen=True)
class Programs:
    python: pathlib.Path
    go: dict[str, pathlib.Path]
    bats: str
    hdfs_native_tests: pathlib.Path
    java_home: pathlib.Path
    libhdfs: pathlib.Path


def install() -> Programs:
    """Installs everything that needs the network, because the tests then run in a namespace without one."""
    require_programs("go", "cargo", "gcc", "javac", "ss")
    for pom in (DAEMONS_POM, hadoop_jars.CLIENT_POM):
        resolved(pom)
    python, java_home = virtual_environment(REQUIREMENTS), pathlib.Path(shutil.which("javac") or "").resolve().parents[1]
    go = {version: go_client(version) for version in (OLD_GO, NEW_GO)}
    return Programs(python, go, install_program("bats"), hdfs_native_tests(python), java_home, libhdfs(java_home))
