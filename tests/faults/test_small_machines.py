"""Small disks with the default sizes of containers and blocks. Needs root."""

import contextlib
import http.client
import random
import shutil
import time
from collections.abc import Callable

import pytest

from tests.faults.small_disks import MB, PUT_SECONDS, SmallDisks, of_datanodes, small_disks
from tests.harness import logs
from tests.harness.deployed import GATEWAY, MACHINES, Deployed, deployed
from tests.harness.objects import S3_BUCKET
from tests.harness.traffic import LoadBalancer, S3Client, Worker

pytestmark = pytest.mark.virtual

GB = 10**9
# docs/operate/failures.md allows 3 s for a silent OM or SCM leader and 2 s for a silent datanode. One machine has all three.
REQUEST_SECONDS_MAX = 5
# By docs/operate/disks.md, a quiet cluster frees deleted data within this time.
RECLAIM_SECONDS_MAX = 600
# That page allows Raft logs, the archive, and less than a megabyte in each open container to stay.
OVERHEAD_BYTES_MAX = 400 * MB
BLOCK_BYTES_LEFT_MAX = 4 * MB
# The first outage outlasts the stale interval. With the pauses, they take 15 minutes.
OUTAGE_SECONDS = (390, 135, 135)
PAUSE_SECONDS = 60


def abort_upload(address: str, sent_bytes: int) -> None:
    """The client goes away in the middle of a PUT."""
    with contextlib.closing(http.client.HTTPConnection(address, timeout=60)) as connection:
        headers = {"Authorization": "AWS tester:any", "Content-Length": str(sent_bytes + 8 * MB)}
        connection.request("PUT", f"{S3_BUCKET}/aborted", bytes(sent_bytes), headers)
        time.sleep(0.5)


def with_large_objects(clusters, disk_bytes: int) -> SmallDisks:
    cluster = small_disks(clusters, of_datanodes(""), disk_bytes)
    cluster.serve()
    assert all(cluster.put(size, cluster.options.patience) for size in [200_000] * 40 + [8 * MB] * 12), cluster.last_error
    return cluster


@pytest.mark.usefixtures("private_namespaces")
@pytest.mark.parametrize("aborted_uploads", [0, 6])
def test_deletions_close_their_containers_and_stop_no_write(clusters, aborted_uploads):
    cluster = with_large_objects(clusters, 25 * GB)
    large = [name for name, size in cluster.sizes.items() if size > MB]
    keys = [cluster.admin.run("sh", "key", "info", f"/s3v{S3_BUCKET}/{name}") for name in large]
    holders = {id for id in cluster.admin.containers() if any(f'"containerID" : {id},' in key for key in keys)}
    assert holders
    for _ in range(aborted_uploads):
        abort_upload(cluster.objects.s3_address, MB)
    for name in large:
        assert cluster.request("DELETE", name, b"", cluster.options.patience), cluster.last_error
        del cluster.sizes[name]
    cluster.until(
        "the containers close", lambda: "OPEN" not in map(cluster.admin.containers().get, holders), cluster.admin.containers, RECLAIM_SECONDS_MAX
    )
    # The OM's pool keeps blocks for five seconds, so the write after this wait needs a new allocation.
    time.sleep(6)
    assert cluster.put(200_000, 5 * PUT_SECONDS), cluster.describe()
    assert "out of space" not in cluster.problems()
    cluster.verify()


@pytest.mark.usefixtures("private_namespaces")
def test_a_disk_takes_writes_until_it_is_full(clusters):
    cluster = with_large_objects(clusters, 10 * GB)
    for disk in cluster.disks.points:
        cluster.disks.fill(disk, 400 * MB)
    for pipeline in cluster.admin.pipelines("OPEN"):
        cluster.admin.run("admin", "pipeline", "close", pipeline)
    cluster.fill([4 * MB], cluster.stored() + 150 * MB)
    cluster.verify()


@pytest.mark.usefixtures("private_namespaces")
def test_a_follower_that_fills_up_during_an_upload_is_not_reported_as_unreachable(clusters):
    cluster = small_disks(clusters, of_datanodes(""), 10 * GB)
    cluster.serve()
    cluster.expect_errors(*(f"^dn[0-9]+: .*{error}" for error in logs.DISK_FULL))
    with contextlib.closing(http.client.HTTPConnection(cluster.objects.s3_address, timeout=60)) as connection:
        connection.request("PUT", f"{S3_BUCKET}/large", bytes(20 * MB), {"Authorization": "AWS tester:any", "Content-Length": str(30 * MB)})
        cluster.until("the block is being written", lambda: any(cluster.replica_states().values()))
        leaders = str([row["leaderId"] for row in cluster.admin.query("pipeline", "list", "--json") if len(row["nodes"]) == 3])
        follower = next(name for name, row in cluster.admin.datanodes().items() if row["id"] not in leaders)
        cluster.disks.fill(follower, 80 * MB)
        cluster.until("its volume is full", lambda: "is full" in cluster.problems())
        connection.send(bytes(10 * MB))
        assert connection.getresponse().status == 200
    cluster.until("its pipeline fails", lambda: cluster.admin.pipelines("CLOSED"))
    for _ in range(5):
        time.sleep(3)
        assert "not reachable" not in cluster.problems()


@pytest.mark.usefixtures("private_namespaces")
def test_uploads_that_queue_for_a_slow_disk_do_not_overfill_it(clusters):
    cluster = small_disks(clusters, of_datanodes(""), 10 * GB)
    cluster.serve()
    cluster.expect_errors(*(f"^dn[0-9]+: .*{error}" for error in logs.DISK_FULL))
    assert all(cluster.put(200_000, cluster.options.patience) for _ in range(12)), cluster.last_error
    uploads = [http.client.HTTPConnection(cluster.objects.s3_address, timeout=60) for _ in range(64)]
    for number, upload in enumerate(uploads):
        clusters.callback(upload.close)
        upload.request("PUT", f"{S3_BUCKET}/{number}", bytes(4 * MB - 1), {"Authorization": "AWS tester:any", "Content-Length": str(4 * MB)})
    for disk in cluster.disks.points:
        cluster.disks.fill(disk, 210 * MB)
    # Datanodes measure their disks once a second.
    time.sleep(2)
    with contextlib.ExitStack() as frozen:
        for disk in cluster.disks.points:
            frozen.enter_context(cluster.disks.frozen(disk))
        for upload in uploads:
            upload.send(b"x")
        time.sleep(3)
    time.sleep(8)
    # Writes stop at 105 MB. The last chunks, the growing reserve and new Raft logs take some more.
    assert min(map(cluster.free, cluster.disks.points)) > 80 * MB, cluster.describe()
    cluster.verify()


class LargeObjects(Worker):
    def size(self) -> int:
        return 4 * MB if self.random.random() < 0.2 else 200_000


def block_bytes(cluster: Deployed, machine: str) -> int:
    """The size of the block files and packs of keys."""
    directories = (cluster.disks.points[machine] / "hdds").glob("hdds/*/current/containerDir*/*")
    rows = cluster.admin.query("container", "list", "--all")
    of_archive = {str(row["containerID"]) for row in rows if row["owner"].endswith("#archive")}
    total = 0
    for directory in directories:
        with contextlib.suppress(FileNotFoundError):
            total += sum(file.stat().st_size for file in directory.glob("chunks/*") if directory.name not in of_archive)
    return total


def repeat_for(seconds: float, action: Callable[[], object]) -> None:
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        action()
        time.sleep(5)


@pytest.mark.hosts
@pytest.mark.parametrize("gigabytes", [10, 25])
def test_three_small_machines_need_no_setting(clusters, gigabytes, note):
    """For 15 minutes, clients write, abort and delete, while each machine is away in turn. Then all is deleted, and the space returns."""
    cluster = deployed(clusters)
    cluster.mount_disks(clusters, gigabytes * GB)
    cluster.begin()
    cluster.add_gateway(secure=False)
    address, chance, step = cluster.objects.s3_address, random.Random(clusters.options.seed), "at the start"

    def used() -> list[int]:
        return [shutil.disk_usage(cluster.disks.points[machine]).used for machine in MACHINES]

    def abort() -> None:
        abort_upload(address, chance.choice([100_000, MB, 9 * MB]))

    empty, balancer = max(used()), LoadBalancer({GATEWAY: address})
    kinds = {"small": Worker, "large": LargeObjects}
    workers = [kind(name, S3Client(balancer, name, False), clusters.options.seed, lambda: step) for name, kind in kinds.items()]
    for worker in workers:
        clusters.callback(worker.stopped.set)
        worker.start()
    repeat_for(PAUSE_SECONDS, abort)
    for machine, seconds in zip(chance.sample(MACHINES, 3), OUTAGE_SECONDS, strict=True):
        step = f"while {machine} is away"
        cluster.switch_off(machine)
        repeat_for(seconds, abort)
        step = f"after {machine} has returned"
        cluster.switch_on(machine)
        repeat_for(PAUSE_SECONDS, abort)
    for worker in workers:
        worker.stopped.set()
        worker.join()
        worker.read_all()
        for name in list(worker.objects):
            worker.attempt(worker.delete, name)
        note(worker.summary())
    assert not [failure for worker in workers for failure in worker.failures]

    def left() -> list[int]:
        return [block_bytes(cluster, machine) for machine in MACHINES]

    began, before = time.monotonic(), max(used())
    cluster.until("the blocks are gone", lambda: max(left()) < BLOCK_BYTES_LEFT_MAX, lambda: (left(), cluster.replica_states()), RECLAIM_SECONDS_MAX)
    note(f"the fullest disk went from {(before - empty) // MB} to {(max(used()) - empty) // MB} MB in {time.monotonic() - began:.0f} s")
    assert max(used()) - empty < OVERHEAD_BYTES_MAX
    assert max(worker.slowest[0] for worker in workers) < REQUEST_SECONDS_MAX


@pytest.mark.parametrize("left", [120 * MB, 0])
def test_writes_move_on_when_other_software_fills_one_of_two_disks(clusters, left):
    """The Raft logs are on the data disks, as they are by default."""
    cluster = small_disks(clusters, of_datanodes("/a") + of_datanodes("/b"), 10 * GB)
    for name in cluster.datanodes:
        cluster.use_as_volumes(name, [f"{name}/a", f"{name}/b"])
    cluster.serve()
    cluster.expect_errors(*(f"^dn[0-9]+: .*{error}" for error in logs.DISK_FULL))
    assert all(cluster.put(200_000, 30) for _ in range(12))
    for disk in ("dn1/a", "dn2/b", "dn3/a"):
        cluster.disks.fill(disk, left)
    assert cluster.slowest_write([60_000, 200_000], 12) < REQUEST_SECONDS_MAX
    cluster.verify()


def test_scm_leaves_safe_mode_on_full_datanodes_without_a_pipeline(clusters):
    cluster = small_disks(clusters, of_datanodes(""), 10 * GB)
    cluster.serve()
    assert cluster.put(200_000, 30)
    # The OM is stopped, because its archive would ask for another pipeline.
    cluster.down("om1")
    for disk in cluster.disks.points:
        cluster.disks.fill(disk, 100 * MB)
    cluster.until("status reports full datanodes", lambda: "out of space" in cluster.admin.attempt("admin", "status").stdout)
    for pipeline in cluster.admin.pipelines("OPEN"):
        cluster.admin.run("admin", "pipeline", "close", pipeline)
    cluster.down("scm1")
    cluster.up("scm1")
    # The datanodes register after their next heartbeat.
    cluster.admin.run("admin", "safemode", "wait", "-t", 60)
    cluster.up("om1")
