"""Power cuts and long outages: every acknowledged object must read back. Needs root.

Each daemon has a disk of its own, on which a power cut loses what was not synced.
"""

import contextlib
import os
import pathlib
import random
import time

import pytest

from tests.faults.local_run import LocalRun
from tests.faults.writers import Writers
from tests.harness import clients
from tests.harness.clusters import Clusters
from tests.harness.disks import mounted
from tests.harness.machines import BUCKET, Machines, machines
from tests.harness.objects import HSYNC, HsyncedFile, Objects
from tests.harness.ports import HOST, free_ports, listens
from tests.harness.process import run

# When the datanodes return one after another, the replication manager runs this many times between two of their starts.
PASSES_BETWEEN_RETURNS = 3
# Files that a later start of a daemon depends on.
MILESTONES = ("VERSION", "CURRENT", "raft-meta", "private.pem", "certificate.crt", "ports", "datanode.id")


def return_after_seconds(cluster: Machines, _pipelines: dict[str, list[str]]) -> None:
    time.sleep(2)
    names = cluster.managers + cluster.datanodes
    cluster.up(*random.Random(cluster.options.seed).sample(names, len(names)))


def start_managers_until_pipelines_are_removed(cluster: Machines, pipelines: dict[str, list[str]]) -> None:
    """A restarted SCM waits in safe mode for datanodes that it has not heard from, so an operator gives their pipelines up."""
    cluster.up(*cluster.managers)
    cluster.until("SCM answers", cluster.admin.pipelines)
    cluster.admin.run("admin", "safemode", "exit")
    for pipeline in pipelines:
        cluster.admin.attempt("admin", "pipeline", "close", pipeline)
    cluster.await_removal(pipelines)


def return_together(cluster: Machines, pipelines: dict[str, list[str]]) -> None:
    start_managers_until_pipelines_are_removed(cluster, pipelines)
    cluster.up(*cluster.datanodes)


def return_in_turn(cluster: Machines, pipelines: dict[str, list[str]]) -> None:
    start_managers_until_pipelines_are_removed(cluster, pipelines)
    for name in random.Random(cluster.options.seed).sample(cluster.datanodes, len(cluster.datanodes)):
        cluster.up(name)
        cluster.await_registration(name)
        cluster.await_replication_passes(PASSES_BETWEEN_RETURNS)


@pytest.mark.parametrize("under_load", [False, True], ids=["idle", "loaded"])
@pytest.mark.parametrize("come_back", [return_after_seconds, return_together, return_in_turn], ids=["short", "long", "staggered"])
@pytest.mark.virtual
def test_acknowledged_objects_survive_an_outage(clusters, under_load, come_back, note):
    """All machines lose power. The datanodes return after seconds, or after SCM has removed their pipelines: together or in turn."""
    cluster = machines(clusters, HSYNC)
    cluster.begin()
    writers = Writers(cluster)
    clusters.callback(writers.kill_java)
    pipelines = cluster.admin.pipelines()
    writers.write_every_size()
    with writers.load() if under_load else contextlib.nullcontext():
        cluster.cut_power(*cluster.processes)
        writers.kill_java()
    come_back(cluster, pipelines)
    writers.objects.start_gateway()
    cluster.until("SCM leaves safe mode", cluster.is_out_of_safe_mode)
    writers.verify()
    # The objects are verified again after SCM has chosen which replicas stay, with a new one to show that the cluster works.
    cluster.until("an object can be written", lambda: writers.objects.put([102_400]) or True)
    cluster.close_containers()
    cluster.await_replication_passes(2)
    note(writers.verify())


def datanodes_cut(clusters: Clusters, size: int, settings: dict[str, object], close: bool = False) -> tuple[Machines, Objects]:
    """The datanodes lose power after 200 keys of `size`, in containers that are on disk already."""
    cluster = machines(clusters, settings)
    cluster.begin()
    objects = Objects(cluster)
    objects.put([4096] * 20)
    for name in cluster.datanodes:
        run("sync", "-f", cluster.disks.points[name])
    objects.put([size] * 200)
    if close:
        cluster.close_containers()
    cluster.cut_power(*cluster.datanodes)
    return cluster, objects


@pytest.mark.virtual
def test_small_keys_are_replayed_from_the_raft_log(clusters, note):
    """Small keys that only the Raft log has survive the removal of their pipeline."""
    cluster, objects = datanodes_cut(clusters, 4096, {})
    cluster.await_removal(cluster.admin.pipelines())
    cluster.up(*cluster.datanodes)
    cluster.await_registration(*cluster.datanodes)
    cluster.close_containers()
    note(objects.verify())


def test_a_snapshot_during_the_replay_has_every_hsynced_byte(clusters, note):
    """The datanodes serve reads before their pipeline has a leader, while the latest hsyncs are only in its log."""
    clients.require_java()
    cluster = machines(clusters, HSYNC | {"hdds.ratis.leader.election.minimum.timeout.duration": "5s"})
    cluster.begin()
    clusters.callback((file := HsyncedFile(cluster)).kill)
    # This append is so large that the block gets a file, whose row the sync then puts on disk.
    file.append(1_000_000)
    for name in cluster.datanodes:
        run("sync", "-f", cluster.disks.points[name])
    for _ in range(5):
        file.append(1000)
    file.kill()
    cluster.cut_power(*cluster.datanodes)
    cluster.up(*cluster.datanodes)
    cluster.POLL_SECONDS = 0.01
    cluster.until("a snapshot is created", lambda: not cluster.admin.attempt("sh", "snapshot", "create", BUCKET, "early").returncode)
    size = int(cluster.admin.run("fs", "-stat", "%b", file.PATH.replace(BUCKET, f"{BUCKET}/.snapshot/early")))
    assert size == file.synced_bytes
    cluster.await_registration(*cluster.datanodes)
    note(f"the snapshot has {size} bytes")


@pytest.mark.virtual
def test_block_files_of_open_containers_survive(clusters, note):
    """Keys of 100 KB in open containers survive a power cut of all datanodes."""
    cluster, objects = datanodes_cut(clusters, 102_400, {})
    cluster.up(*cluster.datanodes)
    note(objects.verify())


@pytest.mark.virtual
def test_closed_containers_survive_without_chunk_sync(clusters, note):
    """A CLOSED container is on disk, also with `hdds.container.chunk.write.sync=false`."""
    cluster, objects = datanodes_cut(clusters, 102_400, {"hdds.container.chunk.write.sync": "false"}, close=True)
    cluster.up(*cluster.datanodes)
    note(objects.verify())


@pytest.mark.virtual
def test_a_replay_counts_the_bytes_of_all_blocks(clusters, note):
    """After a replay of the Raft log, each closed replica counts the bytes of all its blocks."""
    written = 20 * 4096 + 200 * 102_400
    cluster, objects = datanodes_cut(clusters, 102_400, {"hdds.container.chunk.write.sync": "true"})
    cluster.up(*cluster.datanodes)
    result = objects.verify()
    cluster.close_containers()
    replicas = [cluster.admin.replicas(id) for id in cluster.admin.containers()]
    counted = {name: sum(of[name]["bytesUsed"] for of in replicas if name in of) for name in cluster.datanodes}
    assert set(counted.values()) == {written}, f"{written} bytes were written, and the replicas count {counted}"
    note(f"{result}; each datanode counts {written} bytes")


@pytest.mark.virtual
def test_a_deleted_replica_is_not_missing_after_a_power_cut(clusters):
    cluster = machines(clusters)
    cluster.begin()
    objects = Objects(cluster)
    objects.put([100_000])
    cluster.close_containers()
    cluster.admin.run("fs", "-rm", "-skipTrash", *(f"{BUCKET}/{name}" for name in objects.files))
    cluster.POLL_SECONDS_MAX = cluster.POLL_SECONDS
    cluster.until("its replicas are deleted", lambda: all("to=DELETED" in cluster.log(name) for name in cluster.datanodes))
    # This is longer than a deletion takes, and much shorter than the delay of the kernel's write-back.
    time.sleep(1)
    cluster.cut_power(*cluster.datanodes)
    cluster.up(*cluster.datanodes)
    cluster.until("the datanodes serve again", lambda: all(cluster.log(name).count("serving requests") == 2 for name in cluster.datanodes))
    assert not [name for name in cluster.datanodes if "missing containers" in cluster.log(name)]


def milestones(data: pathlib.Path) -> set[str]:
    return {f"{directory}/{name}" for directory, _, names in os.walk(data) for name in names if name in MILESTONES}


@pytest.mark.virtual
def test_a_first_start_survives_power_cuts(clusters, note):
    """`ozone local run --secure` loses power again and again during its first start, and starts all the same."""
    members, port = 3 if clusters.options.ha else 1, free_ports(3)
    local = clusters.add(LocalRun(clusters.binary, clusters.root, {"ozone.s3g.http-address": f"{HOST}:{port + 2}"}))
    disks = clusters.enter_context(mounted(clusters.root, ["local"]))
    cuts, seen = 0, set()
    while True:
        process = local.launch("--secure", "--om", members, "--scm", members, "--scm-port", port, "--om-port", port + 1)
        local.wait_for("ozone local run", lambda: milestones(local.data) - seen or listens(f"{HOST}:{port + 1}"), process, interval=0.001)
        if not (new := milestones(local.data) - seen):
            break
        # The power is cut right after each new file appears, whether or not it is durable yet.
        disks.cut_power(["local"], [process.child])
        seen.update(new)
        cuts += 1
    local.admin.run("sh", "bucket", "create", "/s3v/first")
    local.admin.run("sh", "key", "put", "/s3v/first/key", __file__)
    note(f"a key is written after {cuts} power cuts")
