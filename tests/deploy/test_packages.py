"""The archive and the Debian package in target/package/, installed in a minimal Debian 11."""

import contextlib
import re
import shlex
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.deploy.programs import CONTENT, Deployment, background, eventually, read_back, run, store_and_read
from tests.harness import hosts, invariants
from tests.harness.prerequisites import REPOSITORY, TARGET, exclusive, require_programs

SUITE = "bullseye"
# Libraries are linked statically, and the maintainer is whoever builds the package.
ACCEPTED_LINTIAN_TAGS = ("embedded-library", "bogus-mail-host", "bogus-mail-host-in-debian-changelog", "root-in-contact")
BUCKET_URL = "http://127.0.0.1:9878/first"


@pytest.fixture
def ozone() -> Path:
    """The program under test is the packaged one, so no build is needed."""
    return Path("/usr/bin/ozone")


def newest(pattern: str) -> Path:
    found = list((REPOSITORY / "target/package").glob(pattern))
    assert found, f"target/package has no {pattern}: run `tools/package archive deb`"
    return max(found, key=lambda file: file.stat().st_mtime)


def base_system() -> Path:
    cached = TARGET / "deploy" / SUITE
    with exclusive(cached):
        if not cached.exists():
            require_programs("debootstrap")
            partial = cached.with_suffix(".partial")
            partial.mkdir(parents=True, exist_ok=True)
            run("unshare", "--mount", "debootstrap", "--variant=minbase", SUITE, partial)
            partial.rename(cached)
    return cached


@contextlib.contextmanager
def units_running(root: Path, inside: list[str]) -> Iterator[None]:
    """Runs the command of each unit of ozone.target, as its user and with its variables."""

    def values(unit: str, key: str) -> list[str]:
        return shlex.split(" ".join(re.findall(rf"^{key}=(.*)", (root / "lib/systemd/system" / unit).read_text(), re.MULTILINE)))

    with contextlib.ExitStack() as stack:
        processes = {}
        for unit in reversed(values("ozone.target", "Wants")):
            user = ("setpriv", "--reuid", *values(unit, "User"), "--regid", *values(unit, "Group"), "--init-groups")
            command = [*inside, *values(unit, "Environment"), *user, *values(unit, "ExecStart")]
            processes[unit] = stack.enter_context(background(command, root.parent / f"{unit}.log"))
        eventually(run, *inside, "ozone", "admin", "status")
        yield
        for unit, process in processes.items():
            process.terminate()
            assert process.wait(10) == 0, f"{unit} did not exit with 0 after SIGTERM"


def archive_works(root: Path, machine: list[str], inside: list[str]) -> None:
    run("tar", "-xzf", newest("*.tar.gz"), "-C", root / "opt", "--strip-components=1")
    log = root.parent / "archive.log"
    with background([*inside, "/opt/bin/ozone", "local", "run"], log):
        eventually(run, "grep", "Ctrl-C", log)
        store_and_read(machine, BUCKET_URL)


def debian_package_works(deployment: Deployment, root: Path, machine: list[str], inside: list[str]) -> None:
    shutil.copy(newest("*.deb"), root / "ozonide.deb")
    run(*inside, "dpkg", "--install", "/ozonide.deb")
    with units_running(root, inside):
        store_and_read(machine, BUCKET_URL)
        run(*inside, "ozone", "fs", "-mkdir", "-p", "/vol/bucket")
        run(*inside, "ozone", "fs", "-put", "/etc/hosts", "/vol/bucket/")
        assert run(*inside, "ozone", "sh", "key", "cat", "/vol/bucket/hosts") == run(*inside, "cat", "/etc/hosts")
        exposed = [line for line in run(*machine, "ss", "-Hltn").splitlines() if "127.0.0.1:" not in line]
        assert not exposed, f"the example configuration listens beyond loopback: {exposed}"
    run(*inside, "dpkg", "--purge", "ozonide")
    assert not (root / "usr/bin/ozone").exists(), "the purge left the program"
    run(*inside, "dpkg", "--install", "/ozonide.deb")
    with units_running(root, inside):
        read_back(machine, BUCKET_URL)
        assert run(*inside, "ozone", "sh", "key", "cat", "/s3v/first/key") == CONTENT
        deployment.assert_consistent(*inside, "ozone")


def test_archive_and_debian_package_store_an_object_on_debian_11(deployment: Deployment) -> None:
    root = deployment.root / "root"
    run("cp", "--archive", base_system(), root)
    for library in root.glob("usr/lib/*/libstdc++*"):
        library.unlink()
    # The harness's file is outside the chroot.
    violations = root / "violations"
    violations.touch()
    violations.chmod(0o666)
    with hosts.network(deployment.root / "hosts", []) as network:
        machine = network.prefix(hosts.CLIENT)
        run(*machine, "cp", "/etc/hosts", "/etc/resolv.conf", root / "etc")
        run(*machine, "mount", "--types", "proc", "proc", root / "proc")
        inside = [*machine, "chroot", str(root), "env", "-i", "HOME=/root", "PATH=/usr/sbin:/usr/bin:/sbin:/bin"]
        inside += [f"{invariants.CHECK}=1", f"{invariants.FILE}=/violations"]
        archive_works(root, machine, inside)
        debian_package_works(deployment, root, machine, inside)
    assert not violations.read_text(), violations.read_text()


def test_lintian_finds_no_error_in_the_debian_package() -> None:
    require_programs("lintian")
    run("lintian", "--fail-on", "error", "--suppress-tags", ",".join(ACCEPTED_LINTIAN_TAGS), newest("*.deb"))
