"""The repair of one erasure-coded container with lost, empty and corrupt replicas. In the end its keys depend on the repaired ones."""

import contextlib
import pathlib
import re
import shutil

import pytest

from tests.faults.erasure_coded import CELL, EC, SETTINGS, await_complete
from tests.harness import logs
from tests.harness.clusters import Clusters
from tests.harness.machines import BUCKET, Machines, machines
from tests.harness.objects import Objects, digest

pytestmark = pytest.mark.virtual


def one_container(clusters: Clusters, datanodes: int, settings: dict[str, object] | None = None) -> tuple[Machines, Objects, int]:
    """A cluster with eight keys of one stripe in one open container."""
    single = {"ozone.scm.ec.pipeline.minimum": 1, "ozone.scm.ec.pipeline.per.volume.factor": 0}
    cluster = machines(clusters, SETTINGS | single | (settings or {}), datanodes, on_images=False)
    cluster.begin(datanodes)
    cluster.await_registration(*cluster.datanodes)
    cluster.admin.run("sh", "bucket", "set-replication-config", BUCKET, *EC)
    objects = Objects(cluster)
    objects.put([3 * CELL] * 8)
    [container] = cluster.admin.query("container", "list", "--all", *EC)
    return cluster, objects, container["containerID"]


def directories(cluster: Machines, container: int) -> dict[int, tuple[str, pathlib.Path]]:
    """The running datanode and the directory of each replica index."""
    found = {}
    for name in set(cluster.datanodes) & cluster.processes.keys():
        for descriptor in (cluster.root / "data" / name).glob(f"**/current/*/{container}/metadata/{container}.container"):
            found[int(re.search(r"^replicaIndex: (\d+)", descriptor.read_text(), re.MULTILINE)[1])] = name, descriptor.parents[1]
    return found


def flip_bit(cluster: Machines, name: str, directory: pathlib.Path, key: int) -> None:
    cluster.expect_errors(*(f"^{name}: .*{error}" for error in logs.CORRUPT_BLOCK))
    file = sorted(directory.glob("chunks/*.block"))[key]
    data = bytearray(file.read_bytes())
    data[0] ^= 1
    file.write_bytes(data)


def await_blocks(cluster: Machines, container: int, state: str, indexes: int, blocks: int) -> None:
    """Waits until `indexes` replica indexes on running datanodes are in `state`, each with `blocks` blocks."""

    def look() -> dict[str, tuple[int, str, int]]:
        replicas = cluster.admin.replicas(container).items()
        return {name: (row["replicaIndex"], row["state"], row["keyCount"]) for name, row in replicas if name in cluster.processes}

    cluster.until(
        f"{indexes} replica indexes are {state} with {blocks} blocks",
        lambda: len({index for index, *rest in look().values() if rest == [state, blocks]}) == indexes,
        look,
    )


def replace(cluster: Machines, *names: str) -> None:
    """Replaces these datanodes by empty ones at the same addresses."""
    cluster.crash(*names)
    for name in names:
        shutil.rmtree(cluster.root / "data" / name)
    cluster.up(*names)


def test_datanodes_replaced_at_their_addresses_get_the_replicas(clusters, note):
    """Two datanodes are replaced at their addresses while a client writes to their old ids. The keys then depend on the new ones."""
    cluster, objects, container = one_container(clusters, 5)
    before = directories(cluster, container)
    replace(cluster, before[1][0], before[2][0])
    cluster.until("the new datanodes register", lambda: len(cluster.admin.query("datanode", "list", "--json")) == 7)
    # The write may fail until the old ids are stale.
    with contextlib.suppress(RuntimeError):
        objects.put([3 * CELL])
    cluster.until("SCM finds the old ids dead", lambda: str(cluster.admin.query("datanode", "list", "--json")).count("DEAD") == 2)
    await_blocks(cluster, container, "CLOSED", 5, 8)
    await_complete(cluster)
    cluster.crash(before[3][0], before[4][0])
    note(objects.verify())
    cluster.start_missing()


def test_an_empty_closed_replica_is_reconstructed(clusters, note):
    """A datanode starts with a CLOSED replica without blocks, as earlier releases left one. No datanode is free."""
    cluster, objects, container = one_container(clusters, 5)
    await_complete(cluster)
    before = directories(cluster, container)
    name, directory = before[1]
    descriptor = directory / "metadata" / f"{container}.container"
    text = descriptor.read_text()
    cluster.admin.run("admin", "replicationmanager", "stop")
    replace(cluster, name)
    cluster.until("the new datanode registers", lambda: len(cluster.admin.query("datanode", "list", "--json")) == 6)
    cluster.down(name)
    (directory / "chunks").mkdir(parents=True)
    descriptor.parent.mkdir()
    descriptor.write_text(text)
    cluster.up(name)
    cluster.until("SCM finds the old id dead", lambda: "DEAD" in str(cluster.admin.query("datanode", "list", "--json")))
    await_blocks(cluster, container, "CLOSED", 1, 0)
    explained = cluster.admin.run("admin", "container", "info", container, "--explain")
    assert "It is UNDER_REPLICATED" in explained, f"the empty replica counts: {explained}"
    cluster.admin.run("admin", "replicationmanager", "start")
    await_blocks(cluster, container, "CLOSED", 5, 8)
    cluster.crash(before[2][0], before[3][0])
    note(objects.verify())
    cluster.start_missing()


def test_bit_errors_are_repaired_without_a_spare_datanode(clusters, note):
    """Of five datanodes one is dead, and two have a bit error each. A reader finds one, and a requested scan the other."""
    cluster, objects, container = one_container(clusters, 5, {"ozone.client.verify.checksum": "false"})
    cluster.configure(cluster.conf.name, {"ozone.client.verify.checksum": "true"})
    await_complete(cluster)
    before = directories(cluster, container)
    files = [file for index in (1, 5) for file in before[index][1].glob("chunks/*.block")]
    intact = {file: digest(file.read_bytes()) for file in files}

    def corrupt() -> int:
        return sum(digest(file.read_bytes()) != intact[file] for file in files)

    cluster.crash(before[3][0])
    cluster.until("SCM finds it dead", lambda: before[3][0] not in cluster.admin.replicas(container))
    flip_bit(cluster, *before[1], 0)
    flip_bit(cluster, *before[5], 4)
    objects.verify()
    cluster.until("the cell that the reader reported is repaired", lambda: corrupt() <= 1)
    scan = cluster.admin.attempt("admin", "container", "scan", "--wait", container)
    assert scan.stdout.count(": HEALTHY;") >= 3 and scan.returncode == ("CORRUPT" in scan.stdout), f"the scan failed: {scan}"
    cluster.until("both cells are repaired", lambda: corrupt() == 0)
    await_blocks(cluster, container, "CLOSED", 4, 8)
    cluster.crash(before[2][0])
    note(objects.verify())
    cluster.start_missing()


def test_reconstruction_reads_around_corrupt_sources(clusters, note):
    """One datanode is dead, and three of the other four replicas are known to be corrupt, each in another key."""
    cluster, objects, container = one_container(clusters, 6)
    await_complete(cluster)
    before = directories(cluster, container)
    cluster.admin.run("admin", "replicationmanager", "stop")
    for index in (1, 2, 4):
        flip_bit(cluster, *before[index], index)
    assert cluster.admin.attempt("admin", "container", "scan", "--wait", container).returncode == 1, "the scan found nothing"
    cluster.crash(before[3][0])
    cluster.until("SCM finds it dead", lambda: before[3][0] not in cluster.admin.replicas(container))
    cluster.admin.run("admin", "replicationmanager", "start")
    await_blocks(cluster, container, "CLOSED", 5, 8)
    cluster.crash(before[4][0], before[5][0])
    note(objects.verify())
    cluster.start_missing()


def test_an_undecodable_block_holds_back_no_other(clusters, note):
    """Two datanodes are dead and a third has a bit error. The other keys are rebuilt, and the last once a datanode returns."""
    cluster, objects, container = one_container(clusters, 7)
    await_complete(cluster)
    before = directories(cluster, container)
    flip_bit(cluster, *before[4], 7)
    cluster.expect_errors("failed to decode a block")
    cluster.crash(before[1][0], before[2][0])
    await_blocks(cluster, container, "UNHEALTHY", 2, 7)
    explained = cluster.admin.run("admin", "container", "info", container, "--explain")
    assert "1 undecodable blocks" in explained and "It is UNHEALTHY" in explained, f"the loss is not reported: {explained}"
    cluster.up(before[1][0])
    await_blocks(cluster, container, "CLOSED", 5, 8)
    cluster.crash(before[3][0], before[5][0])
    note(objects.verify())
    cluster.start_missing()


@pytest.mark.parametrize("is_deletion_late", [False, True], ids=["deleted", "repaired"])
def test_a_crashed_datanode_lacks_only_the_blocks_of_failed_writes(clusters, is_deletion_late, note):
    """The crashed datanode has no cell of a short stripe, so the write fails only at its commit, which the other datanodes execute.

    By default, the other datanodes delete those blocks before a repair can add them.
    """
    cluster, objects, container = one_container(clusters, 5, {"hdds.scm.block.deleting.service.interval": "1h"} if is_deletion_late else {})
    before = {index: name for index, (name, _) in directories(cluster, container).items()}
    cluster.admin.run("admin", "replicationmanager", "stop")
    cluster.crash(before[2])
    with pytest.raises(RuntimeError):
        objects.put([CELL // 2])
    cluster.up(before[2])
    await_complete(cluster)
    blocks = {name: row["keyCount"] for name, row in cluster.admin.replicas(container).items()}
    assert blocks[before[2]] == 8 < blocks[before[1]], blocks
    cluster.admin.run("admin", "replicationmanager", "start")
    if is_deletion_late:
        cluster.until("the replica is repaired", lambda: "repaired blocks in place" in cluster.log(before[2]))
    else:
        await_blocks(cluster, container, "CLOSED", 5, 8)
    cluster.crash(before[1], before[3])
    note(f"{objects.verify()}; blocks before the repair: {blocks}")
    cluster.start_missing()
