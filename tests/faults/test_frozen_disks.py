"""Disks freeze or disappear, and the cluster goes on without a restart. Needs root."""

import contextlib
import http.client
import json
import re
import shutil
import time
from collections.abc import Iterator

import pytest

from tests.faults.erasure_coded import EC
from tests.faults.small_disks import MANAGERS, MB, MIXED, SmallDisks, of_datanodes, small_disks
from tests.harness import logs
from tests.harness.deployed import deployed, machine_of
from tests.harness.objects import S3_BUCKET
from tests.harness.operated import seconds_of
from tests.harness.ports import listens
from tests.simulation.layouts import ONE_DATANODE

pytestmark = [pytest.mark.virtual, pytest.mark.usefixtures("private_namespaces")]

WRITE_SECONDS_MAX = 2
SLOW_SYNC_SECONDS = 0.3
# A first write to a container takes 10 to 13 syncs. A leadership transfer would add 10.
SYNCS_PER_WRITE_MAX = 16
HUNG_SECONDS = 600
HTTPFS = "127.0.0.1:14000"


def pipeline_leaders(cluster: SmallDisks) -> list[str]:
    """The leader of each open pipeline of three."""
    pipelines, nodes = cluster.admin.query("pipeline", "list", "--json", "--state", "OPEN"), cluster.admin.datanodes()
    leaders = [json.dumps(row["leaderId"]) for row in pipelines if len(row["nodes"]) == 3]
    return [name for leader in leaders for name, node in nodes.items() if node["id"] in leader]


def pipeline_leader(cluster: SmallDisks) -> str:
    return pipeline_leaders(cluster)[0]


def frozen(cluster: SmallDisks, name: str) -> contextlib.AbstractContextManager[None]:
    return cluster.disks.frozen(name)


@contextlib.contextmanager
def gone(cluster: SmallDisks, name: str) -> Iterator[None]:
    disk = cluster.disks.points[name]
    (disk / "hdds").rename(disk / "away")
    (disk / "hdds").touch()
    yield
    (disk / "hdds").unlink()
    (disk / "away").rename(disk / "hdds")


def test_leaders_with_frozen_disks_are_replaced(clusters, note):
    """The disk of the leading OM freezes, and then that of the leading SCM. Writes that need new containers go on."""
    cluster = small_disks(clusters, MANAGERS, 256 * MB, ha=True)
    cluster.serve()
    slowest = {}
    for name in sorted(cluster.leaders()):
        cluster.admin.close_containers()
        with frozen(cluster, name):
            slowest[name] = round(cluster.slowest_write([MB, MB], 10), 1)
            assert name not in cluster.leaders(), f"{name} still leads"
    note(f"the slowest writes in seconds: {slowest}; {cluster.verify()}")


def test_a_replaced_leader_rejects_nothing_by_its_stale_namespace(clusters):
    """A gateway still takes the OM with the frozen disk for the leader, and creates a file where the new leader has deleted a directory."""
    cluster = small_disks(clusters, MANAGERS, 256 * MB, ha=True)
    cluster.serve()
    gateway = cluster.spawn("httpfs", "--config", cluster.conf, "httpfs")
    cluster.wait_for("HttpFS", lambda: listens(HTTPFS), gateway)

    def put(query: str) -> tuple[int, bytes]:
        with contextlib.closing(http.client.HTTPConnection(HTTPFS, timeout=30)) as connection:
            connection.request("PUT", f"/webhdfs/v1/s3v/tree/path?{query}&user.name=root", b"", {"Content-Type": "application/octet-stream"})
            return (response := connection.getresponse()).status, response.read()

    assert put("op=MKDIRS")[0] == 200
    with frozen(cluster, next(name for name in cluster.leaders() if name.startswith("om"))):
        cluster.admin.run("fs", "-rmdir", f"ofs://{cluster.om}/s3v/tree/path")
        status, body = put("op=CREATE&data=true")
    assert status == 201, body


@pytest.mark.parametrize(
    ("directory", "fault", "errors"),
    [
        pytest.param("", frozen, (), id="disk-frozen"),
        pytest.param("/hdds", frozen, (), id="volume-frozen"),
        pytest.param("/hdds", gone, (*logs.VOLUME_FAILED, "Not a directory"), id="volume-gone"),
    ],
)
def test_a_pipeline_leader_with_a_failing_disk_is_replaced(clusters, directory, fault, errors, note):
    """The leader's disk freezes, with or without its Raft log, or the directory of its containers disappears. No write takes over 2 s."""
    cluster = small_disks(clusters, of_datanodes(directory), 4096 * MB)
    if directory:
        cluster.move_raft_logs()
    cluster.serve()
    cluster.slowest_write(MIXED, 2)
    leader = pipeline_leader(cluster)
    cluster.expect_errors(*(f"^{leader}: .*{error}" for error in errors))
    with fault(cluster, leader + directory):
        slowest = cluster.slowest_write(MIXED, 8)
    after = cluster.slowest_write(MIXED, 8)
    times = f"the slowest write took {slowest:.1f} s, and {after:.1f} s when the disk was back"
    assert max(slowest, after) <= WRITE_SECONDS_MAX, times
    note(f"{times}; {cluster.verify()}")


def test_a_datanode_with_the_only_slow_disk_leads_no_pipeline_until_it_is_fast_again(clusters, note):
    """As a leader, it would hold up all writers of its pipeline while it creates a container."""
    cluster = small_disks(clusters, of_datanodes(""), 4096 * MB)
    cluster.serve()
    cluster.slowest_write(MIXED, 2)
    slow = pipeline_leader(cluster)
    cluster.disks.disks[slow].slow(SLOW_SYNC_SECONDS)
    for _ in range(4):
        slowest = cluster.slowest_write(MIXED, 10)
        assert slow not in pipeline_leaders(cluster)
    cluster.disks.disks[slow].heal()
    cluster.slowest_write(MIXED, 10)
    assert slow in pipeline_leaders(cluster)
    note(f"the slowest write took {slowest:.1f} s; {cluster.verify()}")


def test_an_election_on_slow_disks_is_not_repeated(clusters, note):
    """The votes take longer to sync than an election lasts. Each new term would sync them again."""
    cluster = small_disks(clusters, of_datanodes(""), 4096 * MB)
    cluster.serve()
    cluster.slowest_write(MIXED, 2)

    def terms() -> dict[str, int]:
        texts = "".join((cluster.root / f"{name}.log").read_text() for name in cluster.datanodes)
        return dict(sorted((group, int(term)) for group, term in re.findall(r"leadership changed group=(\S+) term=(\d+) role=Leader", texts)))

    leader, before = pipeline_leader(cluster), terms()
    for disk in cluster.disks.disks.values():
        disk.slow(SLOW_SYNC_SECONDS)
    cluster.crash(leader)
    slowest = cluster.slowest_write(MIXED, 10)
    elections = max(term - before.get(group, term) for group, term in terms().items())
    assert elections == 1, f"the slowest write took {slowest:.1f} s"
    note(f"the slowest write took {slowest:.1f} s")
    cluster.start_missing()


def test_slow_disks_do_not_count_as_stalled(clusters, note):
    """After a restart, all groups of a disk sync their votes and entries in one long round. A hand-over would only cost elections."""
    cluster = small_disks(clusters, of_datanodes(""), 4096 * MB)
    cluster.serve()
    cluster.slowest_write(MIXED, 2)
    for disk in cluster.disks.disks.values():
        disk.slow(SLOW_SYNC_SECONDS)
    cluster.crash(*cluster.datanodes)
    cluster.start_missing()
    slowest = cluster.slowest_write(MIXED, 40)
    assert not [name for name in cluster.datanodes if "has stalled" in (cluster.root / f"{name}.log").read_text()]
    note(f"the slowest write took {slowest:.1f} s")


def test_new_containers_on_slow_disks_cost_no_election(clusters, note):
    """A new container takes six syncs, for which all writers of its pipeline wait. That must not look like a stall."""
    cluster = small_disks(clusters, of_datanodes(""), 200_000 * MB)
    cluster.serve()
    cluster.admin.close_containers()
    cluster.until("no container takes writes", lambda: not {"OPEN", "CLOSING"} & set(cluster.admin.containers().values()))
    for disk in cluster.disks.disks.values():
        disk.slow(SLOW_SYNC_SECONDS)
    syncs = cluster.slowest_write([1000] * 12, 10) / SLOW_SYNC_SECONDS
    note(f"the slowest write took as long as {syncs:.0f} syncs")
    assert syncs <= SYNCS_PER_WRITE_MAX


def test_status_names_a_slow_disk_while_it_is_slow(clusters):
    """The slow disk never stalls, so it stays in use and delays every write. A short slowdown must not be reported."""
    cluster = deployed(clusters)
    cluster.mount_disks(clusters, 20 << 30)
    cluster.start_with_objects(secure=False)
    disk = cluster.disks.disks["m2"]
    disk.slow(SLOW_SYNC_SECONDS)
    for _ in range(2):
        assert not cluster.problems()
        time.sleep(5)
    time.sleep(50)
    problems = cluster.problems()
    assert all("m2.example.com" in it and "slow disk" in it for it in problems), problems
    assert {it.split()[0] for it in problems} == {"Ozone", "SCM", "datanode"}
    assert any(str(cluster.data("dn2") / "hdds") in it for it in problems), problems
    disk.heal()
    time.sleep(5)
    assert not cluster.problems()


def test_status_does_not_say_that_a_service_with_a_leader_has_none(clusters):
    """The former leader rejects its successor's requests while its disk is frozen."""
    cluster = deployed(clusters)
    cluster.mount_disks(clusters, 20 << 30)
    cluster.start_with_objects(secure=False)
    with cluster.disks.frozen(machine_of(cluster.leader("scms"))):
        cluster.admin.attempt("admin", "pipeline", "close", "--all", seconds=20)
        time.sleep(20)
        problems = cluster.problems()
    assert not [it for it in problems if "no leader" in it]
    assert [it for it in problems if it.startswith("SCM") and "out of contact with the leader" in it], problems


def test_erasure_coded_writes_avoid_a_frozen_disk(clusters, note):
    """Erasure-coded writes need every datanode of a block group. They avoid a frozen disk, and `status` reports when too few are left."""
    disks = of_datanodes("/hdds", 6)
    cluster = small_disks(clusters, disks, 4096 * MB, len(disks))
    cluster.serve(*EC)
    cluster.slowest_write([4 * MB], 1)
    (sample := cluster.root / "sample").write_bytes(cluster.random.randbytes(4 * MB))
    groups = (row["nodes"] for row in cluster.admin.query("pipeline", "list", "--json", "--state", "OPEN") if len(row["nodes"]) == 5)
    first, second, *_ = map(cluster.admin.name, next(groups))
    with frozen(cluster, f"{first}/hdds"):
        noticing = cluster.slowest_write([4 * MB], 15)
        # Each command is a new client, which knows nothing of the disk.
        later = max(seconds_of(lambda: cluster.admin.run("sh", "key", "put", f"/s3v{S3_BUCKET}/new", sample)) for _ in range(10))
        assert later <= WRITE_SECONDS_MAX, f"a write took {later:.1f} s"
        with frozen(cluster, f"{second}/hdds"):
            cluster.until("status reports it", lambda: not cluster.put(4 * MB) and "no writable pipeline for" in cluster.problems(), cluster.problems)
    cluster.until("writes resume", lambda: cluster.put(4 * MB), cluster.describe)
    note(f"the slowest write took {noticing:.1f} s, and later {later:.1f} s; {cluster.verify()}")


def test_writes_resume_soon_after_the_only_disk_was_frozen(clusters, note):
    """The pipeline is closed meanwhile, so no write is left that could show that the disk has recovered."""
    cluster = small_disks(clusters, ["dn1"], 4096 * MB, 1, ONE_DATANODE)
    cluster.start_new(1)
    cluster.objects.start_gateway()
    assert cluster.put(1000, seconds=30)
    # The wait lets that quick write drop out of the average that the datanode reports.
    time.sleep(70)
    cluster.expect_errors(*(f"^dn1: .*{error}" for error in logs.VOLUME_FAILED))
    with frozen(cluster, "dn1"):
        assert not cluster.put(1000)
        for pipeline in cluster.admin.pipelines("OPEN"):
            cluster.admin.run("admin", "pipeline", "close", pipeline)
        time.sleep(250)
    time.sleep(15)
    assert cluster.put(1000), cluster.describe()
    note(cluster.verify())


def test_a_volume_that_stays_frozen_fails_and_the_other_volumes_go_on(clusters, note):
    """SCM restores the replicas on the datanode's other disk. The commands and the pipeline that hang on the frozen disk do not block later ones."""
    frozen_disk, other_disk = disks = ["dn1/first", "dn1/second"]
    cluster = small_disks(clusters, disks, 4096 * MB)
    cluster.use_as_volumes("dn1", disks)
    cluster.serve()

    def block_files(disk: str) -> set[str]:
        return {path.name for path in cluster.disks.points[disk].rglob("*.block")}

    while min(len(block_files(disk)) for disk in disks) < 9:
        cluster.slowest_write([200_000] * 4, 1)
        cluster.close_containers()
    containers = [id for id, state in cluster.admin.containers().items() if state == "CLOSED"]
    cluster.expect_errors(*(f"^dn1: .*{error}" for error in (*logs.VOLUME_FAILED, "its log is kept")))
    with frozen(cluster, frozen_disk):
        cluster.delete_a_third()
        slowest = cluster.slowest_write(MIXED, 10)
        assert slowest <= WRITE_SECONDS_MAX
        time.sleep(HUNG_SECONDS - 60)
        assert "first has failed" not in (meanwhile := cluster.problems())
        cluster.until("the volume fails", lambda: "first has failed" in cluster.problems(), cluster.problems, 400)

        def are_restored() -> bool:
            on_other = {int(path.stem) for path in cluster.disks.points[other_disk].glob("hdds/*/current/*/*/metadata/*.container")}
            return on_other >= {id for id in containers if cluster.admin.replicas(id)}

        cluster.until("the other disk has all closed containers", are_restored, cluster.replica_states, 400)
        before = block_files(other_disk)
        cluster.delete_a_third()
        cluster.until("the other disk deletes blocks", lambda: before - block_files(other_disk), seconds=400)
        pipelines = cluster.admin.pipelines().keys()
        cluster.admin.run("admin", "pipeline", "close", "--all")

        def has_new_pipeline() -> bool:
            return any("dn1" in members for id, members in cluster.admin.pipelines("OPEN").items() if id not in pipelines)

        cluster.until("the datanode joins a new pipeline", has_new_pipeline, cluster.admin.pipelines, 200)
        note(f"the slowest write took {slowest:.1f} s; status before the failure: {meanwhile}; {cluster.verify()}")
    cluster.expect_errors("^dn1: .*found duplicate replicas of a container on two volumes")
    cluster.down("dn1")
    cluster.start_missing()
    cluster.verify()


@pytest.mark.parametrize("frozen_disk", ["dn1/first", "dn1/second"])
def test_a_datanode_joins_new_pipelines_while_an_idle_disk_hangs(clusters, frozen_disk):
    """No write reveals the hang, so a new Raft log can be the first to meet it."""
    disks = ["dn1/first", "dn1/second"]
    cluster = small_disks(clusters, disks, 4096 * MB)
    cluster.use_as_volumes("dn1", disks)
    cluster.serve()
    cluster.expect_errors(*(f"^dn1: .*{error}" for error in (*logs.VOLUME_FAILED, "its log is kept", "timed out creating the log")))
    with frozen(cluster, frozen_disk):
        for _ in range(3):
            former = cluster.admin.pipelines().keys()
            cluster.admin.run("admin", "pipeline", "close", "--all")

            def has_new_pipeline(former=former) -> bool:
                return any({"dn1", "dn2", "dn3"} <= set(members) for id, members in cluster.admin.pipelines("OPEN").items() if id not in former)

            cluster.until("the datanode joins a new pipeline", has_new_pipeline, cluster.admin.pipelines, 400)
        assert cluster.slowest_write(MIXED, 2) <= WRITE_SECONDS_MAX
    cluster.verify()


def test_replicas_are_restored_soon_after_a_disk_with_raft_logs_is_replaced(clusters):
    """A stale replica on the other disk stays as long as its Raft log may return, so the datanode rejects its deletion until then."""
    disks = ["dn1/first", "dn1/second"]
    cluster = small_disks(clusters, disks, 4096 * MB)
    cluster.use_as_volumes("dn1", disks)
    cluster.serve()
    volumes = {disk: cluster.disks.points[disk] for disk in disks}

    def has_log_of_the_other(disk: str) -> bool:
        descriptors = (path.read_text() for it in disks if it != disk for path in volumes[it].rglob("*.container"))
        of_open_replicas = "".join(text for text in descriptors if "state: OPEN" in text)
        return any(log.name in of_open_replicas for log in (volumes[disk] / "raft-log").iterdir())

    def write_to_new_containers() -> str | None:
        cluster.close_containers()
        cluster.slowest_write(MIXED, 3)
        return next(filter(has_log_of_the_other, disks), None)

    lost = cluster.until("a replica is not on the disk of its Raft log", write_to_new_containers, seconds=1800)
    cluster.expect_errors(*(f"^dn1: .*({error})" for error in (*logs.VOLUME_FAILED, "Input/output error", "its log is kept")))
    # A failure closes the pipeline at once. While the disk only hangs, the other datanodes commit writes that the replica lacks.
    cluster.disks.disks[lost].freeze()
    cluster.slowest_write(MIXED, 3)
    cluster.disks.fail(lost)
    cluster.slowest_write(MIXED, 3)
    cluster.until("the deletion is rejected", lambda: "rejected a delete command" in cluster.log("dn1"), seconds=600)
    assert "UNDER_REPLICATED" in cluster.problems()
    cluster.crash("dn1")
    cluster.disks.disks[lost].heal()
    for path in volumes[lost].iterdir():
        shutil.rmtree(path) if path.is_dir() else path.unlink()
    (volumes[lost] / "replacement").touch()
    cluster.start_missing()
    cluster.until("the status is OK", lambda: not cluster.problems(), cluster.problems, 120)
    cluster.verify()


def test_a_datanode_exits_if_its_only_disk_stays_frozen(clusters, note):
    """The disk also has the datanode's metadata and Raft logs."""
    cluster = small_disks(clusters, ["dn1"], 4096 * MB)
    cluster.serve()
    cluster.slowest_write(MIXED, 2)
    cluster.expect_errors(*(f"^dn1: .*{error}" for error in (*logs.VOLUME_FAILED, "every volume of hdds.datanode.dir has failed")))
    with frozen(cluster, "dn1"):
        cluster.slowest_write(MIXED, 10)
        datanode = cluster.processes.pop("dn1").child
        time.sleep(HUNG_SECONDS + 60)
    assert datanode.wait(10) != 0
    cluster.start_missing()
    note(cluster.verify())


def test_a_frozen_metadata_disk_fails_no_volume(clusters, note):
    """The creation of a container waits for both disks."""
    cluster = small_disks(clusters, ["dn1/meta"], 4096 * MB)
    cluster.serve()
    cluster.close_containers()
    with frozen(cluster, "dn1/meta"):
        cluster.slowest_write(MIXED, 5)
        time.sleep(HUNG_SECONDS + 120)
        assert "has failed" not in cluster.problems()
    note(cluster.verify())
