"""The scenarios of `space`."""

import contextlib
import dataclasses
import json
import os
import pathlib
from collections.abc import Callable, Iterator

from tests.faults.small_disks import MB, SmallDisks, small_disks
from tests.harness.objects import S3_BUCKET
from tests.harness.operated import seconds_of
from tests.harness.options import Options
from tests.harness.process import run
from tests.harness.restorable import ARCHIVE

CYCLES = 5
DISK_BYTES = 96 * MB
SMALL = [60_000, 60_000, 45_000, 700]
LARGE = [300_000, 1_000_000, 2_500_000]
MIXED = [10_000, 10_000, 200_000, 200_000]
# Space is handed out in containers, each a tenth of a disk.
REFILLED_SHARE_MIN = 0.85
WRITE_SECONDS_MAX = 2
MANAGERS = [f"{kind}{number}" for kind in ("om", "scm") for number in (1, 2, 3)]
NO_SPACE = "No space left on device"


def of_datanodes(directory: str, count: int = 3) -> list[str]:
    return [f"dn{number}{directory}" for number in range(1, count + 1)]


def cycles(options: Options, sizes: list[int], container_bytes: int, datanodes: int = 3, *bucket_options: str, per_disk: int = 12) -> str:
    disk_bytes = per_disk * container_bytes
    settings: dict[str, object] = {"ozone.scm.container.size": f"{container_bytes}B", "ozone.scm.block.size": f"{container_bytes // 4}B"}
    with small_disks(options, of_datanodes("/hdds", datanodes), disk_bytes, datanodes, settings) as it:
        it.serve(*bucket_options)
        stored = [it.fill(sizes, disk_bytes / 2)]
        for _ in range(CYCLES):
            it.delete_a_third()
            stored.append(it.fill(sizes, REFILLED_SHARE_MIN * stored[0]))
        return f"full at {', '.join(str(size // MB) for size in stored)} MB; {it.verify()}"


def small_objects(options: Options) -> str:
    """Fills the cluster with packed objects; then deletes a third and fills it again, five times."""
    return cycles(options, SMALL, 4 * MB)


def large_objects(options: Options) -> str:
    """The same with objects that have block files."""
    return cycles(options, LARGE, 8 * MB)


def erasure_coded_objects(options: Options) -> str:
    """The same with erasure-coded objects."""
    return cycles(options, [3 * MB, 3 * MB - 1000], 4 * MB, 5, "--type", "EC", "--replication", "rs-3-2-1024k")


def mixed_objects(options: Options) -> str:
    """The same with small objects in the erasure-coded bucket, which are replicated."""
    # Their open containers stay nearly empty but reserve their full size, which would be a quarter of the smaller disks.
    return cycles(options, [3 * MB, 60_000, 3 * MB - 1000, 700], 4 * MB, 5, "--type", "EC", "--replication", "rs-3-2-1024k", per_disk=48)


def open_containers(options: Options) -> str:
    """Other software takes the last byte while all containers are open. Deleting a third frees its space."""
    disks = of_datanodes("/hdds")
    with small_disks(options, disks, 300 * MB, settings={"ozone.scm.container.size": "32MB"}) as it:
        it.serve()
        while it.stored() < 24 * MB:
            assert it.put(60_000, options.patience), it.last_error
        for disk in disks:
            it.disks.fill(disk, 0)
        it.delete_a_third()
        it.until("the space is free", lambda: min(map(it.free, disks)) > 7 * MB, it.describe)
        return it.verify()


def left_at_zero(options: Options) -> str:
    """Datanodes start on disks without a free byte or a reserve, after failed compactions of the previous release."""
    previous = pathlib.Path(os.environ.get("OZONIDE_PREVIOUS", ""))
    previous, disks = previous.resolve() if previous.is_file() else options.binary, of_datanodes("/hdds")
    sizes: dict[str, object] = {"ozone.scm.container.size": "64MB", "ozone.scm.block.size": "8MB"}
    with small_disks(dataclasses.replace(options, binary=previous), disks, 300 * MB, settings=sizes) as it:
        it.serve()
        it.fill([60_000], 150 * MB)
        for disk in disks:
            (it.disks.points[disk] / "others").write_bytes(bytes(max(0, it.free(disk) - 20 * MB)))
        it.delete_a_third()
        it.until("deletion has begun", lambda: all("failed to delete" in it.log(dn) or "blocks removed" in it.log(dn) for dn in it.datanodes))
        it.down(*it.datanodes)
        for disk in disks:
            for reserve in it.disks.points[disk].glob("hdds/*/tmp/reserve"):
                reserve.unlink()
            it.disks.fill(disk, 0)
        it.binary = options.binary
        it.up(*it.datanodes)
        it.delete_a_third()
        it.delete_a_third()
        wanted = it.stored() + 30 * MB
        it.until("writes resume", lambda: all(it.put(MB) for _ in range(10)) and it.stored() >= wanted, it.describe)
        it.verify()
        it.down(*it.datanodes)
        it.binary = previous
        it.up(*it.datanodes)
        return f"{it.verify()}, also with {previous.name}"


def archived(options: Options) -> str:
    """With the archive, a full cluster deletes its way out: without pipelines, and after other software has taken the last byte."""
    disks = of_datanodes("/hdds")
    with small_disks(options, disks, DISK_BYTES, settings=ARCHIVE) as it:
        it.serve()
        stored = [it.fill(LARGE, DISK_BYTES / 2)]
        for pipeline in it.admin.pipelines("OPEN"):
            it.admin.run("admin", "pipeline", "close", pipeline)
        it.down("om1")
        it.up("om1")
        it.delete_a_third()
        stored.append(it.fill(LARGE, REFILLED_SHARE_MIN * stored[0]))
        for disk in disks:
            it.disks.fill(disk, 0)
        it.delete_a_third()
        stored.append(it.fill(LARGE, it.stored() + 4 * MB))
        assert "is complete" in it.admin.run("admin", "fsck"), "the archive is incomplete"
        return f"full at {', '.join(str(size // MB) for size in stored)} MB; {it.verify()}"


def failing_deletion(options: Options) -> str:
    """Block files cannot be removed. Status reports that until they can."""
    with small_disks(options, ["dn1/hdds"], DISK_BYTES) as it:
        it.serve()
        assert all(it.put(200_000, options.patience) for _ in range(9)), it.last_error
        it.close_containers()
        files = list(it.disks.points["dn1/hdds"].rglob("*.block"))
        run("chattr", "+i", *files)
        it.delete_a_third()
        it.until("status reports it", lambda: "failed to delete blocks" in it.problems(), it.problems)
        run("chattr", "-i", *files)
        it.until("status is clean", lambda: "failed to delete blocks" not in it.problems(), it.problems)
        return it.verify()


def survives_full(options: Options, disks: list[str], settings: dict[str, object] | None = None, restarts: bool = False) -> str:
    """Writes until the full disks stop that, and again once they have room."""
    with small_disks(options, disks, 256 * MB, settings=settings) as it:
        it.serve()
        it.slowest_write(MIXED, 1)
        daemons = [disk.split("/")[0] for disk in disks]
        restarted = daemons if restarts else []
        it.down(*restarted)
        for disk in disks:
            it.disks.fill(disk, 0)
        it.up(*restarted)

        def is_rejected() -> bool:
            # New pipelines and containers make SCM and the datanodes write metadata.
            for pipeline in it.admin.pipelines("OPEN"):
                it.admin.attempt("admin", "pipeline", "close", pipeline, seconds=5)
            return not all(map(it.put, MIXED * 20)) and any(NO_SPACE in it.log(name) for name in daemons)

        if all(map(it.put, [10_000] * 200)) and not restarts:
            it.until("writes fail, and a log names the cause", is_rejected, it.describe)
        it.until("status names the cause", lambda: "is full" in it.problems(), it.problems)
        it.verify()
        for disk in disks:
            it.disks.empty(disk)
        it.until("writes resume", lambda: all(map(it.put, MIXED * 5)), it.describe)
        it.verify()
        everybody = [*it.managers, *it.datanodes]
        it.disks.cut_power(disks, [it.processes.pop(name).child for name in everybody])
        it.up(*everybody)
        return f"{it.verify()}, also after a power cut"


def datanode_log_full(options: Options) -> str:
    """The Raft log disks of all datanodes fill up. Reads go on, and writes resume once there is room."""
    return survives_full(options, of_datanodes("/ratis"))


def datanode_metadata_full(options: Options) -> str:
    """The same for their metadata disks, which are full when they start."""
    return survives_full(options, of_datanodes("/meta"), restarts=True)


def om_full(options: Options) -> str:
    """The same for the disk of the only OM."""
    return survives_full(dataclasses.replace(options, ha=False), ["om1"])


def om_log_full(options: Options) -> str:
    """The same for a disk that has only the OM's Raft log."""
    settings: dict[str, object] = {"ozone.om.ratis.storage.dir": options.root / "data/om1/log/ratis"}
    return survives_full(dataclasses.replace(options, ha=False), ["om1/log"], settings)


def scm_full(options: Options) -> str:
    """The same for the disk of the only SCM."""
    return survives_full(dataclasses.replace(options, ha=False), ["scm1"], {"ozone.scm.ha.ratis.segment.preallocated.size": "1KB"})


def leaders(it: SmallDisks) -> set[str]:
    status = json.loads(it.admin.attempt("admin", "status", "--json").stdout)
    return {member["id"] for member in status["ozoneManagers"] + status["scms"] if member["role"] == "LEADER"}


def leaders_frozen(options: Options) -> str:
    """The disk of the leading OM freezes, and then that of the leading SCM. Writes that need new containers go on."""
    with small_disks(dataclasses.replace(options, ha=True), MANAGERS, 256 * MB) as it:
        it.serve()
        slowest = {}
        for name in sorted(leaders(it)):
            with frozen(it.disks.points[name]):
                slowest[name] = round(it.slowest_write([MB, MB], 10), 1)
                assert name not in leaders(it), f"{name} still leads"
        return f"the slowest writes in seconds: {slowest}; {it.verify()}"


def leaders_full(options: Options) -> str:
    """The disks of the leading OM and SCM fill up. No write fails, and both catch up once there is room."""
    with small_disks(dataclasses.replace(options, ha=True), MANAGERS, 256 * MB) as it:
        it.serve()
        full = leaders(it)
        for name in full:
            it.disks.fill(name, 0)
        slowest = it.slowest_write(MIXED, 10)
        it.until("others lead", lambda: len(now := leaders(it)) == 2 and not now & full)
        for name in full:
            it.disks.empty(name)
        # The majorities now need the members whose disks were full.
        it.down(*leaders(it))
        it.admin.close_containers()
        it.slowest_write(MIXED, 2)
        return f"the slowest write took {slowest:.1f} s; {it.verify()}"


def hands_over(options: Options, directory: str, fault: Callable[[pathlib.Path], contextlib.AbstractContextManager[None]]) -> str:
    with small_disks(options, of_datanodes(directory), 4096 * MB, settings={"ozone.scm.container.size": "256MB"}) as it:
        it.serve()
        it.slowest_write(MIXED, 2)
        with fault(it.disks.points[pipeline_leader(it) + directory]):
            slowest = it.slowest_write(MIXED, 8)
        after = it.slowest_write(MIXED, 8)
        times = f"the slowest write took {slowest:.1f} s, and {after:.1f} s when the disk was back"
        assert max(slowest, after) <= WRITE_SECONDS_MAX, times
        return f"{times}; {it.verify()}"


def pipeline_leader(it: SmallDisks) -> str:
    pipelines = it.admin.query("pipeline", "list", "--json", "--state", "OPEN")
    leader = next(json.dumps(row["leaderId"]) for row in pipelines if len(row["nodes"]) == 3)
    return next(name for name, node in it.admin.datanodes().items() if node["id"] in leader)


@contextlib.contextmanager
def frozen(disk: pathlib.Path) -> Iterator[None]:
    assert disk.is_mount(), f"{disk} is not a file system of this test"
    try:
        run("fsfreeze", "--freeze", disk)
        yield
    finally:
        run("fsfreeze", "--unfreeze", disk, check=False)


@contextlib.contextmanager
def gone(disk: pathlib.Path) -> Iterator[None]:
    (disk / "hdds").rename(disk / "away")
    (disk / "hdds").touch()
    yield
    (disk / "hdds").unlink()
    (disk / "away").rename(disk / "hdds")


def leader_disk_frozen(options: Options) -> str:
    """The disk with a pipeline leader's containers and Raft log freezes. No write takes over 2 s."""
    return hands_over(options, "", frozen)


def leader_volume_frozen(options: Options) -> str:
    """The same if its Raft log is on another disk."""
    return hands_over(options, "/hdds", frozen)


def leader_volume_gone(options: Options) -> str:
    """The same if the directory of its containers disappears."""
    return hands_over(options, "/hdds", gone)


def frozen_disk_avoided(options: Options) -> str:
    """Erasure-coded writes need every datanode of a block group. They avoid a frozen disk, and `status` reports when too few are left."""
    disks = [f"dn{number}/hdds" for number in range(1, 7)]
    with small_disks(options, disks, 4096 * MB, len(disks), {"ozone.scm.container.size": "64MB"}) as it:
        it.serve("--type", "EC", "--replication", "rs-3-2-1024k")
        it.slowest_write([4 * MB], 1)
        (sample := it.root / "sample").write_bytes(it.random.randbytes(4 * MB))
        groups = (row["nodes"] for row in it.admin.query("pipeline", "list", "--json", "--state", "OPEN") if len(row["nodes"]) == 5)
        first, second, *_ = map(it.admin.name, next(groups))
        with frozen(it.disks.points[f"{first}/hdds"]):
            noticing = it.slowest_write([4 * MB], 15)
            # Each command is a new client, which knows nothing of the disk.
            later = max(seconds_of(lambda: it.admin.run("sh", "key", "put", f"/s3v{S3_BUCKET}/new", sample)) for _ in range(10))
            assert later <= WRITE_SECONDS_MAX, f"a write took {later:.1f} s"
            with frozen(it.disks.points[f"{second}/hdds"]):
                it.until("status reports it", lambda: not it.put(4 * MB) and "no writable pipeline for" in it.problems(), it.problems)
        it.until("writes resume", lambda: it.put(4 * MB), it.describe)
        return f"the slowest write took {noticing:.1f} s, and later {later:.1f} s; {it.verify()}"


ALL = [
    small_objects,
    large_objects,
    erasure_coded_objects,
    mixed_objects,
    open_containers,
    left_at_zero,
    archived,
    failing_deletion,
    datanode_log_full,
    datanode_metadata_full,
    om_full,
    om_log_full,
    scm_full,
    leaders_full,
    leaders_frozen,
    leader_disk_frozen,
    leader_volume_frozen,
    leader_volume_gone,
    frozen_disk_avoided,
]
