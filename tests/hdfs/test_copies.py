"""What the `-p` of `ozone fs` preserves in a bucket that enforces permissions, as Hadoop's shell sees it."""

from tests.harness.apache_hdfs import Client
from tests.harness.clusters import Clusters
from tests.harness.machines import BUCKET
from tests.harness.ozonide_hdfs import HSYNC
from tests.harness.restorable import Restorable


def test_copies_keep_owners_modes_acls_and_extended_attributes(clusters: Clusters, client: Client) -> None:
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
