"""What a released commit has stored opens whole.

Each `data/FORMAT-COMMIT-….tar.xz` is the data directory of an `ozone local run` of that commit, filled as in stored/. In one, a backup takes
the place of the OM's directory. The keys and secrets in them protect nothing.
"""

import pathlib
import tarfile

import pytest

from tests.harness import clients
from tests.harness.clusters import Clusters
from tests.harness.process import run
from tests.released.cluster import Released
from tests.released.stored import FORMATS
from tests.s3.gateway import write_keys

DATA = pathlib.Path(__file__).with_name("data")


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
