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


def test_daemons_start_after_a_torn_append(clusters: Clusters) -> None:
    cluster = deployed(clusters).start_with_objects(secure=False)
    cluster.crash(*DAEMONS)
    for name in DAEMONS:
        with manifest_of(cluster, name).open("ab") as file:
            # A checksum, a length of 1,024, and the type of an unfragmented record.
            file.write(bytes([9, 9, 9, 9, 0, 4, 1]))
            written = -file.tell() % SECTOR_BYTES
            file.write(b"\x09" * written + bytes(1024 - written))
    cluster.up(*DAEMONS)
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
        assert f"{manifest.name} ends in zeros" in cluster.log(name)
        cluster.expect_errors(f"^{name}: .*({manifest.name}|volume)")
        manifest.write_bytes(intact)
    cluster.up(*DAEMONS)
    cluster.verify()
