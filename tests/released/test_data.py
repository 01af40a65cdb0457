"""What a released commit has stored opens whole.

Each `data/FORMAT-COMMIT-….tar.xz` is the data directory of an `ozone local run` of that commit, filled as in stored/. In one, a backup takes
the place of the OM's directory. The keys and secrets in them protect nothing.
"""

import json
import pathlib
import shutil
import tarfile

import pytest

from tests.harness import clients
from tests.harness.clusters import Clusters
from tests.harness.process import run
from tests.released.cluster import Released
from tests.released.stored import FORMATS
from tests.s3.gateway import write_keys

DATA = pathlib.Path(__file__).with_name("data")
# The tables that no background service changes in an idle cluster. The volume s3v is in no log.
REPLAYED_TABLES = ("bucketTable", "keyTable", "fileTable", "directoryTable", "s3VersionTable", "s3SecretTable", "s3UserPolicyTable")


@pytest.mark.parametrize("name", sorted(path.name.removesuffix(".tar.xz") for path in DATA.glob("*.tar.xz")))
def test_released_data_opens_whole(clusters: Clusters, name: str) -> None:
    data_format = int(name.partition("-")[0])
    assert data_format <= len(FORMATS), "stored/ has no module for this format"
    cluster = Released(clusters, data_format)
    cluster.unpack(DATA / f"{name}.tar.xz")
    if name.endswith("-backup"):
        om = (f"-Dozone.metadata.dirs={cluster.data_directory}/om", f"-Dozone.om.address={cluster.om}")
        run(cluster.binary, *om, "repair", "restore", cluster.data_directory / "backup", "--om")
    clusters.start(cluster)
    for stored in FORMATS[:data_format]:
        stored.check(cluster)


@pytest.mark.parametrize("archive", sorted(DATA.glob("*-killed.tar.xz")), ids=lambda path: path.name.removesuffix(".tar.xz"))
def test_the_whole_log_replays_to_the_stored_rows(clusters: Clusters, archive: pathlib.Path) -> None:
    """A killed OM replays each entry by the rules of its own feature level, and few archives end with an entry that is not applied."""
    cluster = clusters.add(Released(clusters, int(archive.name.partition("-")[0])))
    database = cluster.data_directory / "om/om.db"
    cluster.skip_fsck("the cluster is stopped")

    def rows(keeps_database: bool) -> dict[str, object]:
        shutil.rmtree(cluster.data_directory, ignore_errors=True)
        cluster.unpack(archive)
        if not keeps_database:
            shutil.rmtree(database)
        cluster.start()
        cluster.stop()
        scans = {table: run(cluster.binary, "debug", "ldb", f"--db={database}", "scan", f"--cf={table}").stdout for table in REPLAYED_TABLES}
        # Both numbers mean that a block is in no part. Format 1 stored 0 where a commit named none.
        return {table: json.loads(text.replace('"partNumber" : -1', '"partNumber" : 0')) for table, text in scans.items()}

    stored = rows(keeps_database=True)
    assert stored["keyTable"]
    for table, replayed in rows(keeps_database=False).items():
        assert replayed == stored[table], table


def test_the_data_of_the_next_release_opens_whole(clusters: Clusters, pytestconfig: pytest.Config) -> None:
    """The cluster is killed, so that later releases also have to replay its logs."""
    clients.require_java()
    cluster = Released(clusters, len(FORMATS))
    # A new cluster needs an empty directory, so the keys move into it afterwards.
    keys = cluster.settings["ozonide.s3.encryption.keys.file"] = write_keys(clusters.root / "master-keys", "first")
    clusters.start(cluster)
    cluster.master_keys.hardlink_to(keys)
    for stored in FORMATS:
        stored.fill(cluster)
    cluster.kill()
    if release := pytestconfig.option.released_as:
        with tarfile.open(DATA / f"{release}-killed.tar.xz", "x:xz", preset=9) as tar:
            tar.add(cluster.data_directory, release)
    cluster.start()
    for stored in FORMATS:
        stored.check(cluster)
