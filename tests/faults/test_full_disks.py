"""Small disks fill up, and the cluster goes on without a restart. Needs root."""

import os
from pathlib import Path

import pytest

from tests.faults.erasure_coded import EC
from tests.faults.small_disks import MANAGERS, MB, MIXED, PUT_SECONDS, SmallDisks, of_datanodes, small_disks
from tests.harness.clusters import Clusters
from tests.harness.objects import S3_BUCKET
from tests.harness.operated import seconds_of
from tests.harness.process import run
from tests.harness.settings import RESERVING_ON_SMALL_DISKS

pytestmark = [pytest.mark.virtual, pytest.mark.usefixtures("private_namespaces")]

CYCLES = 5
DISK_BYTES = 96 * MB
SMALL = [60_000, 60_000, 45_000, 700]
LARGE = [300_000, 1_000_000, 2_500_000]
# A refill stores less than the first fill, because the archive and the block metadata grow, and packs keep some deleted blocks.
REFILLED_SHARE_MIN = 0.85
REJECTION_SECONDS_MAX = 7
NO_SPACE = "No space left on device"


@pytest.mark.parametrize(
    ("sizes", "disk_bytes", "bucket_options"),
    [
        pytest.param(SMALL, DISK_BYTES // 2, (), id="packed"),
        pytest.param(LARGE, DISK_BYTES, (), id="block-files"),
        pytest.param(LARGE, 400 * MB, (), id="beside-raft-logs"),
        pytest.param([3 * MB, 3 * MB - 1000], DISK_BYTES // 2, EC, id="erasure-coded"),
        # The small objects are replicated.
        pytest.param([3 * MB, 60_000, 3 * MB - 1000, 700], 2 * DISK_BYTES, EC, id="mixed"),
    ],
)
def test_a_full_cluster_is_refilled_after_deletions(clusters, sizes, disk_bytes, bucket_options, note):
    """Fills the cluster; then deletes a third and fills it again, five times."""
    datanodes = 5 if bucket_options else 3
    cluster = small_disks(clusters, of_datanodes("/hdds", datanodes), disk_bytes, datanodes)
    cluster.serve(*bucket_options)
    stored = [cluster.fill(sizes, disk_bytes / 2)]
    for _ in range(CYCLES):
        cluster.delete_a_third()
        stored.append(cluster.fill(sizes, REFILLED_SHARE_MIN * stored[0]))
    note(f"full at {', '.join(str(size // MB) for size in stored)} MB; {cluster.verify()}")


def test_a_write_to_a_full_cluster_fails_quickly(clusters, note):
    cluster = small_disks(clusters, of_datanodes("/hdds"), DISK_BYTES)
    cluster.serve()
    cluster.fill(LARGE, DISK_BYTES / 2)
    (sample := cluster.root / "sample").write_bytes(cluster.random.randbytes(MB))

    def put_key() -> None:
        done = cluster.admin.attempt("sh", "key", "put", f"/s3v{S3_BUCKET}/new", sample)
        assert done.returncode and "out of space" in done.stderr, done.stderr

    def put_object() -> None:
        assert not cluster.put(MB, cluster.options.patience) and ": 503 " in cluster.last_error, cluster.last_error

    seconds = [round(seconds_of(write), 1) for write in (put_key, put_object)]
    assert max(seconds) <= REJECTION_SECONDS_MAX, seconds
    note(f"rejected after {seconds} s")


def test_deletions_free_space_in_open_containers(clusters, note):
    """Other software takes the last byte while all containers are open. Deleting a third frees its space."""
    disks = of_datanodes("/hdds")
    cluster = small_disks(clusters, disks, 300 * MB)
    cluster.serve()
    while cluster.stored() < 24 * MB:
        assert cluster.put(60_000, cluster.options.patience), cluster.last_error
    cluster.take_all_space(*disks)
    cluster.delete_a_third()
    cluster.until("the space is free", lambda: min(map(cluster.free, disks)) > 7 * MB, cluster.describe)
    note(cluster.verify())


def restarted_without_a_free_byte(clusters: Clusters, ozone: Path, previous: Path, separate_logs: bool) -> SmallDisks:
    """A cluster whose datanodes have started without a free byte or a reserve, after `previous` had begun to delete blocks."""
    disks = of_datanodes("/hdds")
    cluster = small_disks(clusters, disks, 300 * MB, settings=RESERVING_ON_SMALL_DISKS if previous != ozone else {}, binary=previous)
    if separate_logs:
        cluster.move_raft_logs()
    cluster.serve()
    cluster.fill([60_000], 150 * MB)
    cluster.leave_free(20 * MB)
    cluster.delete_a_third()
    cluster.until(
        "deletion has begun", lambda: all("failed to delete" in cluster.log(dn) or "blocks removed" in cluster.log(dn) for dn in cluster.datanodes)
    )
    cluster.down(*cluster.datanodes)
    for disk in disks:
        for reserve in cluster.reserves(disk):
            reserve.unlink()
        cluster.take_all_space(disk)
    cluster.binary = ozone
    cluster.up(*cluster.datanodes)
    return cluster


def suspend_archive_if_advised(cluster: SmallDisks) -> None:
    """Unless an earlier deletion frees space, the archive has no room to record new ones, and none of them reaches a datanode."""
    if "archive suspend" in cluster.admin.attempt("admin", "status").stdout:
        cluster.admin.run("admin", "archive", "suspend")


def await_writes(cluster: SmallDisks) -> None:
    wanted = cluster.stored() + 30 * MB

    def writes_resume() -> bool:
        suspend_archive_if_advised(cluster)
        return all(cluster.put(MB) for _ in range(10)) and cluster.stored() >= wanted

    cluster.until("writes resume", writes_resume, cluster.describe)


def verify_also_with(cluster: SmallDisks, previous: Path) -> str:
    ozone = cluster.binary
    cluster.verify()
    cluster.down(*cluster.datanodes)
    cluster.binary = previous
    cluster.up(*cluster.datanodes)
    verified = f"{cluster.verify()}, also with {previous.name}"
    # Only this release supports a complete fsck.
    cluster.stop()
    cluster.binary = ozone
    cluster.start_missing()
    return verified


def test_datanodes_recover_on_disks_without_a_free_byte(clusters, ozone, pytestconfig, note):
    """The Raft logs are on another disk. If a --previous release is named, its failed compactions have filled the disks."""
    previous = pytestconfig.option.previous or ozone
    cluster = restarted_without_a_free_byte(clusters, ozone, previous, separate_logs=True)
    cluster.delete_a_third()
    cluster.delete_a_third()
    await_writes(cluster)
    note(verify_also_with(cluster, previous))


def test_one_megabyte_frees_disks_that_have_lost_even_what_the_start_freed(clusters, ozone, pytestconfig, note):
    """Raft logs on the volume, or other software, can take that space. Status reports it, and the operator frees 1 MB."""
    previous = pytestconfig.option.previous or ozone
    cluster = restarted_without_a_free_byte(clusters, ozone, previous, separate_logs=False)
    cluster.take_all_space(*of_datanodes("/hdds"))
    cluster.delete_a_third()
    cluster.delete_a_third()

    def status_reports_it() -> bool:
        # A small deletion may still fit into the last page of the write-ahead log, and would free enough space for all others.
        cluster.take_all_space(*of_datanodes("/hdds"))
        suspend_archive_if_advised(cluster)
        return "failed to delete blocks" in cluster.problems()

    cluster.until("status reports it", status_reports_it, cluster.problems)
    for ballast in cluster.disks.ballast.values():
        os.truncate(ballast, max(0, ballast.stat().st_size - MB))
    await_writes(cluster)
    note(verify_also_with(cluster, previous))


def test_a_full_cluster_with_the_archive_frees_space(clusters, note):
    """With the archive, deletions free a full cluster even without pipelines, and after other software has taken the last byte."""
    disks = of_datanodes("/hdds")
    cluster = small_disks(clusters, disks, DISK_BYTES)
    cluster.serve()
    stored = [cluster.fill(LARGE, DISK_BYTES / 2)]
    for pipeline in cluster.admin.pipelines("OPEN"):
        cluster.admin.run("admin", "pipeline", "close", pipeline)
    cluster.down("om1")
    cluster.up("om1")
    cluster.delete_a_third()
    stored.append(cluster.fill(LARGE, REFILLED_SHARE_MIN * stored[0]))
    # On disks this small, one chunk can take the space below which a datanode releases its reserve.
    cluster.delete_a_third()
    cluster.until("the datanodes have their reserves", lambda: all(map(cluster.reserves, disks)), cluster.describe)
    cluster.take_all_space(*disks)
    cluster.delete_a_third()
    stored.append(cluster.fill(LARGE, cluster.stored() + 4 * MB))
    assert "is complete" in cluster.admin.run("admin", "fsck"), "the archive is incomplete"
    note(f"full at {', '.join(str(size // MB) for size in stored)} MB; {cluster.verify()}")


def test_status_reports_a_failing_deletion(clusters, note):
    """Block files cannot be removed. Status reports that until they can."""
    cluster = small_disks(clusters, ["dn1/hdds"], 300 * MB)
    cluster.serve()
    assert all(cluster.put(200_000, cluster.options.patience) for _ in range(9)), cluster.last_error
    cluster.close_containers()
    files = list(cluster.disks.points["dn1/hdds"].rglob("*.block"))
    run("chattr", "+i", *files)
    cluster.delete_a_third()
    cluster.until("status reports it", lambda: "failed to delete blocks" in cluster.problems(), cluster.problems)
    run("chattr", "-i", *files)
    cluster.until("status is clean", lambda: "failed to delete blocks" not in cluster.problems(), cluster.problems)
    note(cluster.verify())


@pytest.mark.parametrize(
    ("disks", "settings", "restarts"),
    [
        pytest.param(of_datanodes("/ratis"), {}, False, id="datanode-log"),
        pytest.param(of_datanodes("/meta"), {}, True, id="datanode"),
        pytest.param(["om1"], {}, False, id="om"),
        pytest.param(["om1/log"], {"ozone.om.ratis.storage.dir": "{root}/data/om1/log/ratis"}, False, id="om-log"),
        pytest.param(["scm1"], {"ozone.scm.ha.ratis.segment.preallocated.size": "1KB"}, False, id="scm"),
    ],
)
def test_writes_resume_once_a_full_metadata_disk_has_room(clusters, disks, settings, restarts, note):
    """Writes fail while the metadata disks are full, and resume once they have room. Reads go on.

    With `restarts`, the daemons start on the full disks."""
    settings = {key: value.format(root=clusters.root) for key, value in settings.items()}
    # A full OM or SCM is tested without HA, because otherwise another member would take over.
    cluster = small_disks(clusters, disks, 256 * MB, settings=settings, ha=clusters.options.ha and disks[0].startswith("dn"))
    if disks[0].endswith("/ratis"):
        cluster.move_raft_logs()
    cluster.serve()
    cluster.slowest_write(MIXED, 1)
    daemons = [disk.split("/")[0] for disk in disks]
    restarted = daemons if restarts else []
    cluster.down(*restarted)
    cluster.take_all_space(*disks)
    cluster.up(*restarted)

    def is_rejected() -> bool:
        # New pipelines and containers make SCM and the datanodes write metadata.
        for pipeline in cluster.admin.pipelines("OPEN"):
            cluster.admin.attempt("admin", "pipeline", "close", pipeline, seconds=5)
        return not all(map(cluster.put, MIXED * 20)) and any(NO_SPACE in cluster.log(name) for name in daemons)

    if all(map(cluster.put, [10_000] * 200)) and not restarts:
        cluster.until("writes fail, and a log names the cause", is_rejected, cluster.describe)
    cluster.until("status names the cause", lambda: "is full" in cluster.problems(), cluster.problems)
    cluster.verify()
    for disk in disks:
        cluster.disks.empty(disk)
    cluster.until("writes resume", lambda: all(map(cluster.put, MIXED * 5)), cluster.describe)
    cluster.verify()
    everybody = [*cluster.managers, *cluster.datanodes]
    cluster.disks.cut_power(disks, [cluster.processes.pop(name).child for name in everybody])
    cluster.up(*everybody)
    note(f"{cluster.verify()}, also after a power cut")


@pytest.mark.parametrize("role", ["leader", "follower"])
def test_writes_wait_for_no_heartbeat_if_a_full_datanode_was_in_every_pipeline(clusters, role, note):
    settings = {"ozone.scm.datanode.pipeline.limit": 1}
    cluster = small_disks(clusters, of_datanodes("/hdds", 4), 300 * MB, 4, settings)
    cluster.serve()
    cluster.slowest_write(MIXED, 1)
    (pipeline,) = (row for row in cluster.admin.query("pipeline", "list", "--json") if len(row["nodes"]) == 3)
    victim = next(cluster.admin.name(node) for node in pipeline["nodes"] if (node["id"] == pipeline["leaderId"]) == (role == "leader"))
    cluster.take_all_space(f"{victim}/hdds")
    slowest = cluster.slowest_write(MIXED, 5)
    assert slowest < PUT_SECONDS
    cluster.disks.empty(f"{victim}/hdds")
    note(f"the slowest write took {slowest:.1f} s; {cluster.verify()}")


def test_leaders_with_full_disks_are_replaced(clusters, note):
    """The disks of the leading OM and SCM fill up. No write fails, and both catch up once there is room."""
    cluster = small_disks(clusters, MANAGERS, 256 * MB, ha=True)
    cluster.serve()
    full = cluster.leaders()
    cluster.take_all_space(*full)
    slowest = cluster.slowest_write(MIXED, 10)
    cluster.until("others lead", lambda: len(now := cluster.leaders()) == 2 and not now & full)
    for name in full:
        cluster.disks.empty(name)
    # The majorities now need the members whose disks were full.
    cluster.down(*cluster.leaders())
    cluster.admin.close_containers()
    cluster.slowest_write(MIXED, 2)
    note(f"the slowest write took {slowest:.1f} s; {cluster.verify()}")
