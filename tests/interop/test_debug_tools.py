"""Java's `ozone debug` reads Ozonide's databases, and its container files if packing is disabled."""

from collections.abc import Callable

from tests.harness.clusters import Clusters
from tests.harness.prerequisites import REPOSITORY
from tests.interop.shell import MIB, Shell, connect

# Each row has a database, its directory in golden/, a table, and words of which the scan must print one.
SCANS = (
    ("om.db", "om", "keyTable", ("/disk/disk/THREE",)),
    ("om.db", "om", "volumeTable", ("/disk",)),
    ("om.db", "om", "bucketTable", ("/disk/disk",)),
    ("scm.db", "scm", "containers", ("OPEN", "CLOSED")),
    ("scm.db", "scm", "pipelines", ("RATIS",)),
    ("container.db", "datanode", "block_data", ("chunkName_",)),
    ("container.db", "datanode", "metadata", ("#BLOCKCOUNT",)),
)


def test_java_tools_read_databases_and_container_files(clusters: Clusters, start: Callable[..., Shell]) -> None:
    shell = start({"ozonide.datanode.small.blocks.packed": "false"})
    cluster, bucket = shell.cluster, shell.create_bucket("disk")
    shell.random_file("five", 5 * MIB)
    for factor in ("ONE", "THREE"):
        shell.run(f"sh key put {bucket}/{factor} five -t RATIS -r {factor}")
    cluster.stop()

    java = connect(clusters, cluster, "java")
    for database, golden, table, words in SCANS:
        ldb = f"debug ldb --db={cluster.find(database)[0]}"
        tables = {line.split("\t")[0].strip() for line in (REPOSITORY / "golden" / golden / "rows.tsv").read_text().splitlines()}
        assert tables <= set(java.attempt(f"{ldb} list_column_families").out.split()), database
        rows = java.run(f"{ldb} scan --cf={table}")
        assert any(word in rows for word in words), f"{table} of {database}: {rows[:1500]}"

    volume = next(parent for parent in cluster.find("container.db")[0].parents if (parent / "VERSION").exists())
    files = list(volume.rglob("*.container"))
    # The tool omits container files whose checksum is wrong.
    listing = java.attempt(f"debug -D hdds.datanode.dir={volume.parent} datanode container list")
    assert files and listing.out.count('"containerID"') == len(files), listing.out[:1500] + listing.err
    cluster.start()
