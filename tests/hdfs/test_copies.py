"""What the `-p` of `ozone fs` preserves in a bucket that enforces permissions, as Hadoop's shell sees it."""

import os
import subprocess

import pytest

from tests.harness.apache_hdfs import Client
from tests.harness.clusters import Clusters
from tests.harness.machines import BUCKET
from tests.harness.ozonide_hdfs import HSYNC
from tests.harness.restorable import Restorable, restorable


def test_copies_keep_owners_modes_acls_and_extended_attributes(clusters: Clusters, client: Client, monkeypatch: pytest.MonkeyPatch) -> None:
    cluster = clusters.add(Restorable(clusters.options, 3, HSYNC))
    namenode = cluster.embed_hdfs()["om1"]
    cluster.begin()
    run, source, copy = cluster.admin.run, f"{BUCKET}/source", f"{BUCKET}/copy"

    def hadoop(*words: str) -> str:
        return client.run("org.apache.hadoop.fs.FsShell", "-fs", f"hdfs://{namenode}", *words)

    def shown(path: str) -> list[str]:
        mode, _, owner, group, *_ = run("fs", "-ls", "-d", path).split()
        return [mode, owner, group]

    cluster.put("old/key", 100)
    run("sh", "bucket", "permissions", "enable", BUCKET)
    cluster.put("source/inner/file", 100)
    run("fs", "-chown", "-R", "alice:hr", source)
    hadoop("-setfacl", "-R", "-m", "user:bob:r-x,group::---,other::---,default:group:audit:r-x", source)
    hadoop("-setfattr", "-n", "user.origin", "-v", "payroll", f"{source}/inner/file")
    run("fs", "-cp", "-ptopax", source, copy)
    expected = hadoop("-getfacl", "-R", source)
    assert "user:bob:r-x" in expected and "default:group:audit:r-x" in expected, expected
    assert hadoop("-getfacl", "-R", copy) == expected.replace(source, copy)
    assert 'user.origin="payroll"' in hadoop("-getfattr", "-d", f"{copy}/inner/file")

    run("fs", "-cp", "-p", f"{BUCKET}/old", f"{BUCKET}/new")
    assert [shown(f"{BUCKET}/{name}")[0] for name in ("new", "new/key")] == ["drwx------", "-rw-------"]

    (local := cluster.root / "local").mkdir()
    local.chmod(0o750)
    run("fs", "-put", "-p", local, BUCKET)
    assert shown(f"{BUCKET}/local") == ["drwxr-x---", local.owner(), local.group()]

    # The owner of a new file cannot set its times here, so the copy fails midway and keeps the mode with which it was created.
    run("fs", "-mkdir", frozen := f"{BUCKET}/frozen")
    hadoop("-setfacl", "-m", "other::rwx,default:user::r--,default:other::r--", frozen)
    (local / "file").write_text("private")
    with monkeypatch.context() as patch:
        patch.setenv("HADOOP_USER_NAME", "alice")
        assert cluster.admin.attempt("fs", "-put", "-p", local / "file", frozen).returncode
    assert shown(f"{frozen}/file")[:2] == ["-r--------", "alice"]


class TestNoCopyIsPublished:
    OPEN, PLAIN = f"{BUCKET}/open", "/vol1/plain"

    @pytest.fixture(scope="class")
    @classmethod
    def cluster(cls, class_clusters: Clusters) -> Restorable:
        cluster = restorable(class_clusters)
        cluster.admin.run("sh", "bucket", "permissions", "enable", BUCKET)
        cluster.admin.run("fs", "-mkdir", "-p", cls.OPEN, f"{cls.PLAIN}/dir/inner")
        cluster.admin.run("fs", "-chmod", "777", cls.OPEN)
        for name, size in (("dir/inner/small", 100), ("dir/large", 5_000_000)):
            (local := cluster.root / "data.bin").write_bytes(bytes(size))
            cluster.admin.run("fs", "-put", local, f"{cls.PLAIN}/{name}")
        return cluster

    def modes(self, cluster: Restorable, *words: str) -> list[str]:
        return [line.split()[0] for line in cluster.admin.run("fs", "-ls", *words).splitlines()]

    def test_from_a_bucket_without_enforced_modes(self, cluster: Restorable) -> None:
        """A download has the modes that `-ls` shows, as with Hadoop's shell."""
        for target, directory, file in (
            (f"{BUCKET}/from-plain", "drwx------", "-rw-------"),
            (f"file://{cluster.root}/from-plain", "drwxrwxrwx", "-rw-rw-rw-"),
        ):
            cluster.admin.run("fs", "-cp", "-p", f"{self.PLAIN}/dir", target)
            assert self.modes(cluster, "-d", target) + self.modes(cluster, "-R", target) == [directory] * 2 + [file] * 2
            assert cluster.admin.run("fs", "-cat", f"{target}/inner/small") == "\0" * 100
        cluster.admin.run("fs", "-chmod", "644", replaced := f"{BUCKET}/from-plain/large")
        cluster.admin.run("fs", "-touchz", empty := f"{self.PLAIN}/empty")
        cluster.admin.run("fs", "-cp", "-f", "-p", empty, replaced)
        assert (self.modes(cluster, "-d", replaced), cluster.admin.run("fs", "-cat", replaced)) == (["-rw-------"], "")
        cluster.admin.run("fs", "-cp", "-pt", f"{self.PLAIN}/dir/large", f"{BUCKET}/times")
        assert self.modes(cluster, "-d", f"{BUCKET}/times") == ["-rw-r--r--"]

    def test_while_it_is_made(self, cluster: Restorable) -> None:
        """Checks a copy into an existing directory while it is in progress. A pipe in the private source directory halts it."""
        (source := cluster.root / "slow").mkdir(0o700)
        (source / "inner").mkdir()
        os.mkfifo(pipe := source / "inner/pipe")
        local = f"file://{cluster.root}/local"
        for target, expected in ((BUCKET, []), (local, ["-rw-------"])):
            cluster.admin.run("fs", "-mkdir", "-p", f"{target}/slow")
            command = [cluster.binary, "--config", cluster.conf, "fs", "-cp", "-p", f"file://{source}", target]
            with subprocess.Popen(command) as copy, pipe.open("wb"):
                seen = self.modes(cluster, "-d", f"{target}/slow") + self.modes(cluster, "-R", f"{target}/slow")
            assert (seen, copy.returncode) == (["drwx------"] * 2 + expected, 0)

    def test_if_its_group_is_denied(self, cluster: Restorable, monkeypatch: pytest.MonkeyPatch) -> None:
        source = f"{self.OPEN}/pay"
        cluster.admin.run("fs", "-cp", f"{self.PLAIN}/dir/inner/small", source)
        cluster.admin.run("fs", "-chown", "alice:hr", source)
        cluster.admin.run("fs", "-chmod", "640", source)
        with monkeypatch.context() as patch:
            patch.setenv("HADOOP_USER_NAME", "alice")
            assert "does not belong to hr" in cluster.admin.attempt("fs", "-cp", "-p", source, f"{self.OPEN}/copy").stderr
        assert self.modes(cluster, "-d", f"{self.OPEN}/copy") == ["-rw-------"]
