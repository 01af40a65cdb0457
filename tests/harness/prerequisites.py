"""What tests need from the machine.

As a program, this installs a requirements file and prints the interpreter that has it.
"""

import contextlib
import fcntl
import hashlib
import os
import pathlib
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator

REPOSITORY = pathlib.Path(__file__).resolve().parents[2]
# The directory for builds and downloads.
TARGET = pathlib.Path(os.environ.get("CARGO_TARGET_DIR", REPOSITORY / "target")).resolve()
# The exit code of a run that skipped a test, and in which none failed (EX_UNAVAILABLE).
UNAVAILABLE = 69


class Unavailable(Exception):
    """This machine lacks something that the test needs. The test is skipped."""


def require_programs(*names: str) -> None:
    if missing := [name for name in names if not shutil.which(name)]:
        raise Unavailable(f"not installed: {', '.join(missing)}")


@contextlib.contextmanager
def exclusive(cached: pathlib.Path) -> Iterator[None]:
    """Locks a file or directory of a cache, which tests that run side by side would otherwise fill at the same time."""
    cached.parent.mkdir(parents=True, exist_ok=True)
    with cached.with_name(f"{cached.name}.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield


def _install(name: str, *command: str | pathlib.Path, cwd: str | None = None) -> None:
    try:
        subprocess.run(command, cwd=cwd, capture_output=True, check=True)
    except (OSError, subprocess.CalledProcessError) as error:
        raise Unavailable(f"failed to install {name}: {error}") from None


def install_program(name: str, conda_package: str | None = None) -> str:
    """The path of a program. If the program is missing, it is taken from `conda_package` or, without one, from the Debian package of its name.

    A Debian package is only unpacked, so that no service is started.
    """
    home = TARGET / "programs" / name
    path = f"{os.environ['PATH']}:{home}/bin:{home}/usr/bin"
    if not shutil.which(name, path=path):
        if conda_package:
            conda_environment(name, conda_package)
        else:
            debian_packages(name)
    found = shutil.which(name, path=path)
    assert found, f"the package has no {name}"
    return found


def debian_packages(name: str, *others: str) -> pathlib.Path:
    """The directory with the files of these Debian packages."""
    home = TARGET / "programs" / name
    complete = home / "complete"
    with exclusive(home):
        if not complete.exists() or complete.read_text() != repr(others):
            with tempfile.TemporaryDirectory() as downloads:
                _install(name, "apt-get", "download", "-qq", name, *others, cwd=downloads)
                for package in pathlib.Path(downloads).glob("*.deb"):
                    _install(name, "dpkg", "--extract", package, home)
            complete.write_text(repr(others))
    return home


def conda_environment(name: str, *packages: str) -> pathlib.Path:
    """The directory with these packages of conda-forge."""
    home = TARGET / "programs" / name
    complete = home / "complete"
    with exclusive(home):
        if not complete.exists() or complete.read_text() != repr(packages):
            _install(name, "micromamba", "create", "-y", "-q", "-p", home, "-c", "conda-forge", *packages)
            complete.write_text(repr(packages))
    return home


def virtual_environment(requirements: pathlib.Path) -> pathlib.Path:
    """The interpreter of an environment with these packages. Concurrent runs share it, and it never changes once it is complete."""
    digest = hashlib.sha256(sys.version.encode() + requirements.read_bytes()).hexdigest()
    home = TARGET / "python" / digest[:16]
    python, complete = home / "bin/python", home / "complete"
    with exclusive(home):
        if not complete.exists():
            create = [sys.executable, "-m", "venv", "--clear", str(home)]
            install = [str(python), "-m", "pip", "install", "--quiet", "--disable-pip-version-check", "--requirement", str(requirements)]
            for command in (create, install):
                done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
                if done.returncode:
                    raise Unavailable(f"failed to install {requirements}:\n{(done.stdout + done.stderr)[-1500:]}")
            complete.touch()
    return python


if __name__ == "__main__":
    try:
        print(virtual_environment(pathlib.Path(sys.argv[1])))
    except Unavailable as reason:
        print(reason, file=sys.stderr)
        sys.exit(UNAVAILABLE)
