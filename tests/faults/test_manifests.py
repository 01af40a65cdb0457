"""A daemon starts with a manifest that a power cut has torn, and never with one that has lost synced records. Needs root."""

import pathlib
import time

import pytest

from tests.harness.clusters import Clusters
from tests.harness.deployed import Deployed, daemons_of, deployed

pytestmark = [pytest.mark.virtual, pytest.mark.usefixtures("private_namespaces")]

SECTOR_BYTES = 512
DAEMONS = daemons_of("m1")


def manifest_of(cluster: Deployed, name: str) -> pathlib.Path:
    database = {"om1": "om.db", "scm1": "scm.db", "dn1": "container.db"}[name]
    (current,) = (it for it in cluster.data("dn1").rglob(f"{database}/CURRENT") if "checkpoint" not in str(it))
    return current.with_name(current.read_text().strip())


def tear(manifest: pathlib.Path, last_sectors: bytes) -> None:
    """Appends a record whose second sector is lost, and whose later ones are filled with `last_sectors`."""
    with manifest.open("ab") as file:
        # The record begins with a checksum, a length of 2,048, and the type of an unfragmented record.
        file.write(bytes([9, 9, 9, 9, 0, 8, 1]))
        file.write((b"\x09" * (-file.tell() % SECTOR_BYTES) + bytes(SECTOR_BYTES)).ljust(2048, last_sectors))


@pytest.mark.parametrize("last_sectors", [b"\0", b"\x09"], ids=["lost", "written"])
def test_daemons_start_after_a_torn_append(clusters: Clusters, last_sectors: bytes) -> None:
    cluster = deployed(clusters).start_with_objects(secure=False)
    cluster.crash(*DAEMONS)
    for name in DAEMONS:
        tear(manifest_of(cluster, name), last_sectors)
    cluster.up(*DAEMONS)
    cluster.verify()


def test_a_restore_takes_a_survivor_with_a_torn_manifest(clusters: Clusters) -> None:
    """The survivor has the last writes, which the archive lacks. Commands that only read must leave its files as they are."""
    cluster = deployed(clusters).start_with_objects(secure=False)
    cluster.crash("om1", "scm1")
    cluster.wipe("om2", "om3", "scm2", "scm3")
    for name in ("scm1", "om1"):
        tear(manifest := manifest_of(cluster, name), b"\0")
        torn = manifest.read_bytes()
        assert "default" in cluster.admin.run("debug", "ldb", "--db", manifest.parent, "list_column_families")
        assert "Taking state 1" in cluster.on(name, "repair", "restore", f"--{name[:-1]}", "--dry-run")
        assert manifest.read_bytes() == torn
        cluster.on(name, "repair", "restore", f"--{name[:-1]}")
        cluster.up(name)
        cluster.await_ready(name)
    cluster.replace("scm2", "scm3", "om2", "om3")
    cluster.release()
    cluster.verify()


def test_daemons_keep_their_tables_and_reject_a_manifest_without_its_synced_end(clusters: Clusters) -> None:
    cluster = deployed(clusters).start_with_objects(secure=False)
    # Each start and stop adds tables, until a manifest has several sectors.
    for _ in range(2):
        cluster.restart(*DAEMONS)
        cluster.verify()
    cluster.down(*DAEMONS)
    for name in reversed(DAEMONS):
        manifest = manifest_of(cluster, name)
        intact, tables = manifest.read_bytes(), set(manifest.parent.glob("*.sst"))
        kept = (len(intact) - SECTOR_BYTES // 2) // SECTOR_BYTES * SECTOR_BYTES
        manifest.write_bytes(intact[:kept].ljust(len(intact), b"\0"))
        cluster.up(name)
        time.sleep(5)
        cluster.crash(name)
        assert tables <= set(manifest.parent.glob("*.sst")), name
        assert f"{manifest.name} has zeros" in cluster.log(name)
        cluster.expect_errors(f"^{name}: .*({manifest.name}|volume)")
        manifest.write_bytes(intact)
    cluster.up(*DAEMONS)
    cluster.verify()
