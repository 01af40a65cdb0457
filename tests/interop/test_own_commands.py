"""Ozonide's commands work where Java's fail or print something false."""

import pytest

from tests.harness import logs
from tests.interop.shell import MIB, Shell

pytestmark = pytest.mark.clients("ours")


@pytest.fixture
def directory(shell: Shell) -> str:
    """The URI of a directory with one file."""
    uri = f"ofs://{shell.cluster.om}/own/tree/directory"
    shell.random_file("source", MIB)
    for line in ("sh volume create own", "sh bucket create own/tree", f"fs -mkdir {uri}", f"fs -put source {uri}/file"):
        shell.run(line)
    return uri


def test_fs_changes_and_shows_replication(shell: Shell, directory: str) -> None:
    for factor in ("1", "3"):
        shell.run(f"fs -setrep {factor} {directory}")
        assert shell.run(f"fs -stat %r {directory}/file").strip() == factor
    assert "Replicated" in shell.run(f"fs -ls -e {directory}")
    assert "Replicated" in shell.run(f"fs -count -e {directory}")


def test_a_failed_download_keeps_the_local_file(shell: Shell, directory: str) -> None:
    (shell.work / "local").write_text("precious")
    shell.cluster.expect_errors(*logs.CORRUPT_BLOCK)
    for block in shell.cluster.find("*.block"):
        with block.open("r+b") as file:
            file.seek(100)
            file.write(b"damaged")
    for line in ("sh key get --force own/tree/directory/file local", f"fs -getmerge {directory} local"):
        shell.fail(line)
        assert (shell.work / "local").read_text() == "precious", line
