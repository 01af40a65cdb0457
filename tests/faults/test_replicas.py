"""Datanodes are away, differ in their settings, or have a failing disk. Every acknowledged object must read back."""

import contextlib
import itertools
import os
import pathlib
import shutil
import subprocess
import time
from collections.abc import Iterator

import pytest

from tests.harness import logs
from tests.harness.disks import mounted
from tests.harness.machines import BUCKET, Machines, machines
from tests.harness.objects import Objects
from tests.harness.prerequisites import Unavailable, require_programs

PACKED = "ozonide.datanode.small.blocks.packed"
# A closed container with fewer small blocks keeps their files.
PACKED_FILES_MIN = 100
# With a lost disk, a read may take twice as long as the slowest one before, plus this many seconds.
READ_DELAY_MAX = 1
# The reads go on for longer than a datanode waits for a failing disk.
READ_SECONDS = 30
# A writer sends this much in several chunks.
CHUNKS_BYTES = 20 << 20


def decommission(cluster: Machines, *names: str) -> None:
    known = cluster.admin.datanodes()
    cluster.admin.run("admin", "datanode", "decommission", *(f"{known[name]['ipAddress']}:{cluster.admin.port(name)}" for name in names))
    is_done = lambda: all(cluster.admin.datanodes()[name]["opState"] == "DECOMMISSIONED" for name in names)  # noqa: E731
    cluster.until("the decommissioning ends", is_done, lambda: (cluster.admin.report()[1], cluster.replica_states()))


@pytest.mark.virtual
def test_a_lagging_replica_replaces_no_complete_one(clusters, note):
    """All writers are away; the one that lagged returns first. Its replicas must not replace the complete ones."""
    containers = {"ozone.scm.pipeline.owner.container.count": 12, "ozone.scm.pipeline.per.metadata.disk": 12, "ozone.scm.datanode.pipeline.limit": 1}
    cluster = machines(clusters, containers, datanodes=6, on_images=False)
    cluster.begin()
    objects, pipelines = Objects(cluster), cluster.admin.pipelines()
    for _ in range(3):
        objects.put([4096] * 400)
    cluster.down("dn3")
    objects.put([4096] * 600)
    cluster.down("dn1", "dn2")
    cluster.up("dn4", "dn5", "dn6")
    cluster.await_removal(pipelines)
    cluster.until("the writers are dead", lambda: cluster.admin.datanodes()["dn2"]["healthState"] == "DEAD")
    for returning in (["dn3"], ["dn1", "dn2"]):
        cluster.await_replication_passes(6)
        cluster.up(*returning)
        cluster.await_registration(*returning)
    cluster.await_replication_passes(7)

    def replicas_agree() -> bool:
        replicas = [list(cluster.admin.replicas(id).values()) for id in cluster.admin.containers()]
        return all(len(of) == 3 and len({(row["state"], row["sequenceId"]) for row in of}) == 1 for of in replicas if of)

    cluster.until("each container has three replicas with one sequence id", replicas_agree, cluster.replica_states)
    note(objects.verify())


@pytest.mark.virtual
def test_imported_replicas_are_packed_once_packing_is_enabled(clusters, note):
    """Datanodes that do not pack small blocks import packed replicas, and begin to pack at a restart."""
    cluster = machines(clusters, datanodes=6, on_images=False)
    cluster.begin()
    objects, old, new = Objects(cluster), cluster.datanodes[:3], cluster.datanodes[3:]
    objects.put([4096] * 1000)
    for name in new:
        cluster.configure(name, {PACKED: "false"})
    cluster.up(*new)
    cluster.await_registration(*new)
    decommission(cluster, *old)
    cluster.down(*old)
    objects.verify()
    worth_packing = [row["containerID"] for row in cluster.admin.container_rows() if row["numberOfKeys"] >= PACKED_FILES_MIN]

    def block_files() -> list[pathlib.Path]:
        """The block files of the containers that are worth packing. The archive's blocks are left out, because they grow and keep their files."""
        replicas = ([*(cluster.root / "data" / name).glob(f"hdds/hdds/*/current/*/{id}/chunks/*.block")] for name in new for id in worth_packing)
        return [file for files in replicas for file in files]

    assert block_files(), "the imported replicas are packed already"
    cluster.down(*new)
    for name in new:
        cluster.configure(name, {PACKED: "true"})
    cluster.up(*new)
    cluster.until("the blocks are packed", lambda: not block_files(), block_files)
    note(objects.verify())


@contextlib.contextmanager
def first_sync_fails(pid: int, file: pathlib.Path, trace: pathlib.Path) -> Iterator[None]:
    """Makes the first sync of `file` fail in each thread of a process. Syncs and writes of the file are recorded in `trace`."""
    require_programs("strace")
    calls = ["-e", "trace=fdatasync,fsync,pwrite64,pwritev,write", "-e", "inject=fdatasync,fsync:error=EIO:when=1"]
    with subprocess.Popen(["strace", "-f", "-o", trace, "-P", file, *calls, "-p", str(pid)], stderr=subprocess.PIPE, text=True) as strace:
        try:
            if "attached" not in (said := strace.stderr.readline()):
                raise Unavailable(f"strace cannot attach: {said.strip()}")
            yield
        finally:
            strace.terminate()


def test_a_failed_sync_never_closes_a_replica(clusters, note):
    """A sync of a pack fails. Linux reports that once, so the replica is rewritten or UNHEALTHY, never CLOSED by a second sync."""
    cluster = machines(clusters, on_images=False)
    cluster.expect_errors("^dn1: .*Input/output error")
    cluster.begin()
    objects, trace, data = Objects(cluster), cluster.root / "strace.txt", cluster.root / "data" / "dn1"
    objects.put([4096] * 50)
    pack = cluster.until("dn1 has a pack", lambda: max(data.rglob("*.pack"), key=lambda path: path.stat().st_size, default=None))
    container = int(pack.parent.parent.name)

    def final_state() -> str | None:
        state = cluster.admin.replicas(container).get("dn1", {"state": "deleted"})["state"]
        return None if state in ("OPEN", "CLOSING") else state

    # The pack is held open, to see whether it is replaced by another file.
    with pack.open("rb") as original, first_sync_fails(cluster.processes["dn1"].child.pid, pack, trace):
        cluster.admin.run("admin", "container", "close", container)
        cluster.until("a sync of the pack fails", lambda: "INJECTED" in trace.read_text())
        state = cluster.until("the replica closes or fails", final_state)
        is_replaced = os.fstat(original.fileno()).st_nlink == 0
    is_rewritten = "write" in trace.read_text().partition("INJECTED")[2]
    assert state not in ("CLOSED", "QUASI_CLOSED") or is_rewritten or is_replaced, f"nothing was written after the failed sync: see {trace}"
    note(f"the replica is {'replaced' if is_replaced else 'rewritten' if is_rewritten else state}; {objects.verify()}")


def slowest_read(cluster: Machines, names: list[str], seconds: float) -> float:
    slowest, end = 0.0, time.monotonic() + seconds
    for name in itertools.takewhile(lambda _: time.monotonic() < end, itertools.cycle(names)):
        began = time.monotonic()
        cluster.admin.run("fs", "-get", "-f", f"{BUCKET}/{name}", cluster.root / "work" / "read")
        slowest = max(slowest, time.monotonic() - began)
        time.sleep(0.2)
    return slowest


def busiest_disk(cluster: Machines, names: list[str]) -> tuple[str, pathlib.Path]:
    """The datanode that serves most of the reads, and its disk with the most blocks."""

    def read_bytes(name: str) -> int:
        return int(pathlib.Path(f"/proc/{cluster.processes[name].child.pid}/io").read_text().split()[1])

    before = {name: read_bytes(name) for name in cluster.datanodes}
    slowest_read(cluster, names, 2)
    name = max(cluster.datanodes, key=lambda name: read_bytes(name) - before[name])
    return name, max(sorted(cluster.root.glob(f"data/{name}-disk*/volume")), key=lambda disk: len(list(disk.rglob("*.block"))))


@pytest.mark.parametrize("fault", ["removed", "eio"])
@pytest.mark.virtual
def test_no_read_waits_for_a_failed_disk(clusters, fault, note):
    """One of a datanode's two disks disappears, or fails every operation with EIO."""
    cluster = machines(clusters, on_images=False)
    disks = clusters.enter_context(mounted(cluster.root, [f"{name}-disk{n}" for name in cluster.datanodes for n in (1, 2)]))
    for name in cluster.datanodes:
        cluster.configure(name, {"hdds.datanode.dir": ",".join(str(disks.points[f"{name}-disk{n}"] / "volume") for n in (1, 2))})
    cluster.begin()
    objects = Objects(cluster)
    for _ in range(3):
        objects.put([300_000] * 10)
        cluster.close_containers()
    names = sorted(objects.files)
    before = slowest_read(cluster, names, 3)
    name, disk = busiest_disk(cluster, names)
    cluster.expect_errors(*(f"^{name}: .*{error}" for error in (*logs.VOLUME_FAILED, f"{disk}/")))
    if fault == "removed":
        shutil.rmtree(disk, ignore_errors=True)
    else:
        cluster.expect_errors(f"^{name}: .*Input/output error")
        disks.fail(disk.parent.name)
    after = slowest_read(cluster, names, READ_SECONDS)
    result = f"the slowest read takes {after:.2f} s, and {before:.2f} s before the fault"
    assert after <= 2 * before + READ_DELAY_MAX, result
    note(f"{result}; {objects.verify()}")


@pytest.mark.virtual
def test_decommissioning_ends_though_a_writer_never_returns(clusters, note):
    """Two writers are away until the pipeline is removed, and one never returns. A decommissioning still ends."""
    cluster = machines(clusters, datanodes=5, on_images=False)
    cluster.begin()
    objects, pipelines = Objects(cluster), cluster.admin.pipelines()
    objects.put([4096] * 50)
    cluster.down("dn2", "dn3")
    cluster.await_removal(pipelines)
    cluster.up("dn2", "dn4", "dn5")
    cluster.await_registration("dn2", "dn4", "dn5")
    cluster.await_replication_passes(3)
    # The decommissioned datanode is one that holds a replica, if either does.
    holders = {name for id in cluster.admin.containers() for name in cluster.admin.replicas(id)}
    decommission(cluster, "dn4" if "dn5" not in holders else "dn5")
    cluster.await_replication_passes(1)
    is_replicated = lambda: not any("UNDER_REPLICATED" in state or "MISSING" in state for state in cluster.admin.report()[1])  # noqa: E731
    cluster.until("no container is under-replicated", is_replicated, cluster.admin.report)
    note(objects.verify())


@pytest.mark.virtual
def test_the_replay_for_a_corrupt_replica_fails_no_pipeline(clusters, note):
    """A closed replica is found corrupt while its pipeline lives on. Its datanode then crashes, and replays the entries that wrote it."""
    cluster = machines(clusters, on_images=False)
    cluster.begin()
    objects = Objects(cluster)
    objects.put([100, 70_000, 5 << 20])
    cluster.close_containers()
    pipelines = cluster.admin.pipelines("OPEN")
    block = max((cluster.root / "data/dn1").rglob("chunks/*.block"), key=lambda file: file.stat().st_size)
    with block.open("r+b") as file:
        file.write(b"corrupt")
    cluster.expect_errors(*(f"^dn1: .*{error}" for error in logs.CORRUPT_BLOCK))
    # Without its peers, nothing repairs the replica before the crash.
    cluster.down("dn2", "dn3")
    cluster.admin.attempt("admin", "container", "scan", block.parents[1].name)
    cluster.until("the replica is found corrupt", lambda: "to=UNHEALTHY" in cluster.log("dn1"))
    cluster.crash("dn1")
    cluster.up("dn1", "dn2", "dn3")
    time.sleep(60)
    assert pipelines.keys() <= cluster.admin.pipelines("OPEN").keys()
    note(objects.verify())


@pytest.mark.virtual
def test_a_container_whose_replicas_all_reject_a_chunk_keeps_its_other_blocks(clusters, note):
    """A new leader does not know the chunks that its predecessor rejected, so it admits a chunk behind a gap. Here a truncation makes the gap."""
    one_container = {"ozone.scm.pipeline.owner.container.count": 1, "ozone.scm.pipeline.per.metadata.disk": 1, "ozone.scm.datanode.pipeline.limit": 1}
    cluster = machines(clusters, one_container, datanodes=6, on_images=False)
    cluster.begin()
    objects, writers = Objects(cluster), cluster.datanodes[:3]
    objects.put([100, 70_000, 5 << 20])
    block_files = lambda: {file for name in writers for file in (cluster.root / "data" / name).rglob("chunks/*.block")}  # noqa: E731
    earlier = block_files()
    cluster.skip_fsck("it cannot verify the blocks of UNHEALTHY replicas")
    cluster.expect_errors("the state machine of the pipeline failed .* the replica is incomplete")
    command = [cluster.binary, "--config", cluster.conf, "fs", "-put", "-", f"{BUCKET}/interrupted"]
    with subprocess.Popen(command, stdin=subprocess.PIPE) as writer:
        writer.stdin.write(bytes(CHUNKS_BYTES))
        time.sleep(5)
        written = [file for file in block_files() - earlier if file.stat().st_size > CHUNKS_BYTES / 2]
        for file in written:
            os.truncate(file, 1)
        writer.communicate(bytes(CHUNKS_BYTES))
    [container] = {int(file.parents[1].name) for file in written}
    holders = lambda: {name: row["state"] for name, row in cluster.admin.replicas(container).items()}  # noqa: E731
    cluster.until("all replicas are UNHEALTHY", lambda: holders() == dict.fromkeys(writers, "UNHEALTHY"), cluster.replica_states)
    objects.put([100, 5 << 20])
    objects.verify()
    cluster.up(*cluster.datanodes[3:])
    for name in writers:
        cluster.down(name)
        cluster.until(f"the replica of {name} is replaced", lambda name=name: name not in holders() and len(holders()) >= 3, cluster.replica_states)
    note(objects.verify())
