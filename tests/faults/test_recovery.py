"""Breaks a secure cluster of three Ozone Managers and three SCMs, and repairs it with the commands of docs/recover/recovery.md.

The daemons share this host, unless --hosts is given.
A test passes if every object that can have survived reads back, `ozone admin fsck` agrees, and `ozone admin status` is clean.
"""

import dataclasses
import itertools
import json
import pathlib
import stat
import time

import pytest

from tests.harness import logs
from tests.harness.clusters import Clusters
from tests.harness.deployed import deployed
from tests.harness.disks import DISK_BYTES
from tests.harness.machines import BUCKET
from tests.harness.operated import KINDS, MEMBERS_PAGE, SHUTDOWN_SECONDS_MAX, SIZES, Operated

pytestmark = pytest.mark.virtual

# The defaults of ozone.scm.dead.node.interval and hdds.scm.wait.time.after.safemode.exit.
DEAD_NODE_SECONDS = 600
AFTER_SAFE_MODE_SECONDS = 300
CHECKSUM_BYTES = 4


@pytest.fixture
def unstarted(clusters: Clusters) -> Operated:
    return deployed(clusters) if clusters.options.on_hosts else clusters.add(Operated(clusters.options))


@pytest.fixture
def cluster(unstarted: Operated) -> Operated:
    """A running secure cluster with some objects."""
    return unstarted.start_with_objects()


def allow_default_timer(cluster: Operated, seconds: int) -> None:
    """Extends the test's time limits by `seconds`, because one of its steps waits that long for a default timer."""
    cluster.options = dataclasses.replace(cluster.options, patience=cluster.options.patience + seconds)


def start_as_new(cluster: Operated, *names: str) -> None:
    """Initializes and starts these daemons, as a container's entry script does with an empty directory."""
    for name in names:
        cluster.on(name, name[:-1], "--init")
        cluster.up(name)


def reset_after_corruption(cluster: Operated, name: str, pattern: str) -> None:
    kind = KINDS[name[0]]
    cluster.down(name)
    with next(cluster.data(name).glob(pattern)).open("r+b") as file:
        file.seek(20)
        file.write(b"corrupt")
    cluster.on(name, kind, fails=True)
    cluster.follow("Replace a member", name)
    assert list(cluster.data(name).glob(f"{kind}.db.before-*")), "the database was not kept"
    cluster.replace(name)
    cluster.await_ready(name)


def tear(segment: pathlib.Path) -> None:
    """Appends the first 20 bytes of a 100-byte entry."""
    data, end = segment.read_bytes(), len(b"RaftLog1")
    while end < len(data) and data[end]:
        length = 0
        for shift in itertools.count(0, 7):
            length, end = length | (data[end] & 0x7F) << shift, end + 1
            if data[end - 1] < 0x80:
                break
        end += length + CHECKSUM_BYTES
    with segment.open("r+b") as file:
        file.seek(end)
        file.write(bytes([100, *range(1, 21)]))


def test_an_om_that_lost_its_disk_rejoins(cluster, note):
    """An Ozone Manager that lost its disk rejoins, and the service survives the next loss."""
    cluster.wipe("om2")
    cluster.await_problem("Ozone Manager om2", "down")
    start_as_new(cluster, "om2")
    cluster.verify()
    cluster.crash("om1")
    cluster.objects.put(SIZES)
    note(cluster.objects.verify())


def test_two_lost_oms_are_recovered_from_the_survivor(cluster, note):
    """Two empty Ozone Managers serve nothing, until the survivor has been recovered."""
    cluster.until("om1 has every write", lambda: len({cluster.readiness(name).get("appliedIndex") for name in cluster.oms}) == 1)
    cluster.down("om1")
    cluster.wipe("om2", "om3")
    start_as_new(cluster, "om2", "om3")
    cluster.require_no_leader("om2", "om3")
    cluster.up("om1")
    cluster.require_no_leader(*cluster.oms)
    cluster.await_problem("Ozone Manager: no leader")
    cluster.down("om1")
    assert "om2 is running" in cluster.on("om1", "repair", "recover", "--om", fails=True), "recovered beside a running member"
    cluster.down("om2", "om3")
    cluster.on("om2", "repair", "recover", "--om", fails=True)
    cluster.follow("Recover from the survivor", "om1")
    cluster.await_ready("om1")
    cluster.replace("om2", "om3")
    cluster.release()
    note(cluster.verify())


def test_all_lost_oms_are_restored_from_a_backup(cluster, note):
    """The namespace comes back from a backup, and fsck names what has changed since."""
    allow_default_timer(cluster, AFTER_SAFE_MODE_SECONDS)
    cluster.back_up()
    cluster.objects.put(SIZES)
    cluster.back_up()
    saved = dict(cluster.objects.files)
    deleted = max(saved, key=lambda name: int(name.rsplit("-", 1)[1]))
    cluster.write_to_new_containers()
    cluster.admin.run("admin", "recovery", "unprotect", "--all")
    cluster.admin.run("fs", "-rm", "-skipTrash", f"{BUCKET}/{deleted}")
    cluster.until("its block is pending deletion", lambda: cluster.fsck()["summary"]["pendingDeletionBlocks"])
    cluster.until("its block is deleted", lambda: not cluster.fsck()["summary"]["pendingDeletionBlocks"])

    cluster.wipe(*cluster.oms)
    cluster.on("om1", "repair", "restore", cluster.backup, "--om", "--dry-run")
    assert not (cluster.data("om1") / "om.db").exists(), "a dry run has restored"
    cluster.follow("Rebuild the cluster", "om1", block=1, options=["--force"])
    cluster.await_ready("om1")
    cluster.replace("om2", "om3")
    cluster.await_ready(*cluster.oms)
    report = cluster.fsck()
    assert [key["path"] for key in report["keys"]] == [f"{BUCKET}/{deleted}"], f"fsck: {report}"
    assert report["summary"]["unreferencedBlocks"] == len(SIZES), f"fsck: {report}"
    cluster.admin.run("fs", "-rm", "-skipTrash", f"{BUCKET}/{deleted}")
    cluster.objects.files = {name: digest for name, digest in saved.items() if name != deleted}
    cluster.release()
    note(cluster.verify())


def test_former_oms_stay_down_after_a_recovery(unstarted, note):
    """After a lagging survivor was recovered, the former majority stays down, and no object ID of its history is used again."""
    cluster = unstarted.start_with_objects(secure=False)

    def generation() -> int:
        name = f"{BUCKET}/{cluster.objects.new('probe', 0)[0]}"
        cluster.admin.run("fs", "-touch", name)
        return json.loads(cluster.admin.run("sh", "key", "info", name))["generation"]

    cluster.until("om3 has every write", lambda: len({cluster.readiness(name).get("appliedIndex") for name in cluster.oms}) == 1)
    cluster.down("om3")
    lost = max(generation() for _ in range(5))
    cluster.down("om1", "om2")
    cluster.follow("Recover from the survivor", "om3", options=["--state", "1", "--force"])
    cluster.await_problem("deletions: on hold")
    assert generation() > lost, "an ID of the lost history was used again"
    cluster.down("om3")
    for name in ("om1", "om2", "om1"):
        assert "no longer part of its service" in cluster.on(name, "om", fails=True), f"{name} did not explain why it stays down"
    cluster.up("om3")
    cluster.await_ready("om3")
    cluster.follow("Replace a member", "om1")
    cluster.replace("om1", "om2")
    cluster.release()
    note(cluster.verify())


def test_scm_is_rebuilt_without_a_backup(cluster, note):
    """All SCMs of a secure cluster are lost, and there is no backup."""
    cluster.write_to_new_containers()
    cluster.wipe(*cluster.scms)
    cluster.down(*cluster.oms, "dn1")
    cluster.follow("Rebuild the cluster", "scm1", CID=cluster.cluster_id())
    cluster.up(*cluster.oms, "dn1")
    cluster.replace("scm2", "scm3")
    cluster.release()
    note(cluster.verify())


def test_a_corrupt_om_is_reset(cluster, note):
    """An Ozone Manager with a corrupt database, and one with a corrupt log, are reset; their files are kept."""
    for name, pattern in [("om1", "om.db/MANIFEST-*"), ("om2", "om.ratis/*/current/log_inprogress_*")]:
        reset_after_corruption(cluster, name, pattern)
    note(cluster.verify())


def test_an_scm_that_lost_its_disk_rejoins(cluster, note):
    """The first SCM loses its disk: --init joins the others, and it takes the place of its former self."""
    cluster.wipe("scm1")
    cluster.await_problem("SCM scm1", "down")
    cluster.until("another SCM leads", lambda: not any("no leader" in problem for problem in cluster.problems()))
    start_as_new(cluster, "scm1")
    cluster.verify()
    roles = cluster.admin.run("admin", "scm", "roles")
    assert len(roles.splitlines()) == 3, roles
    cluster.crash("scm1")
    cluster.write_to_new_containers()
    note(cluster.objects.verify())


def test_two_lost_scms_are_recovered_from_the_survivor(cluster, note):
    """The survivor was down while containers were created, so it has to adopt them."""
    cluster.await_ready("scm3")
    cluster.down("scm3")
    cluster.write_to_new_containers()
    cluster.wipe("scm1", "scm2")
    cluster.up("scm3")
    cluster.require_no_leader("scm3")
    cluster.until("scm3 listens", lambda: any("SCM: no leader" in problem for problem in cluster.problems()))
    assert "without a leader" in cluster.on("scm1", "scm", "--init", fails=True), "--init did not explain"
    cluster.down("scm3")
    cluster.follow("Recover from the survivor", "scm3")
    cluster.replace("scm1", "scm2")
    cluster.restart(*cluster.oms, *cluster.datanodes)
    cluster.release()
    note(cluster.verify())


def test_all_lost_scms_are_restored_from_a_backup(cluster, note):
    """SCM comes back from a backup under a new root certificate, and loses none of the newer objects."""
    cluster.back_up()
    cluster.write_to_new_containers()
    cluster.write_to_new_containers()
    containers = set(cluster.admin.containers())
    cluster.wipe(*cluster.scms)
    cluster.follow("Rebuild the cluster", "scm2", block=1)
    cluster.replace("scm1", "scm3")
    cluster.restart(*cluster.oms, *cluster.datanodes)
    cluster.release()
    read = cluster.verify()
    new = set(cluster.admin.containers()) - containers
    assert min(new) > max(containers) + 1000, f"container ids {new} after {containers}"
    note(read)


def test_a_corrupt_scm_is_reset(cluster, note):
    """An SCM with a corrupt database, and one with a corrupt log, are reset."""
    for name, pattern in [("scm1", "scm.db/MANIFEST-*"), ("scm2", "scm.ratis/*/current/log_inprogress_*")]:
        reset_after_corruption(cluster, name, pattern)
    note(cluster.verify())


def test_a_torn_raft_log_needs_only_a_restart(cluster, note):
    """A machine crashes in the middle of an append to each of its Raft logs. Its daemons only need to be started."""
    machine = ("scm1", "om1", "dn1")
    cluster.crash(*machine)
    for name in machine:
        segments = [segment for path in cluster.files(name) for segment in path.rglob("log_inprogress_*")]
        assert segments, f"{name} has no open segment"
        for segment in segments:
            tear(segment)
    cluster.follow("A torn log", *machine, page=MEMBERS_PAGE)
    cluster.verify()
    # The majorities now need the members whose logs were torn.
    cluster.crash("scm2", "om2", "dn2")
    cluster.objects.put(SIZES)
    note(cluster.objects.verify())
    # fsck needs every datanode.
    cluster.up("dn2")


def test_full_disks_fail_no_request(clusters, unstarted, note):
    """The disks of the leading OM, an SCM and a datanode fill up. No request fails, status names all three, and none needs a restart."""
    unstarted.mount_disks(clusters, DISK_BYTES)
    cluster = unstarted.start_with_objects()
    # A member that has not received the log yet would be a second fault, because its vote does not count.
    cluster.await_ready(*cluster.managers)
    cluster.expect_errors(*logs.DISK_FULL)
    om = cluster.leader("ozoneManagers")
    # The daemons of a machine share its disk.
    scm = f"scm{om[-1]}" if cluster.options.on_hosts else cluster.leader("scms")
    full = {cluster.disk(name) for name in (om, scm, f"dn{om[-1]}")}
    for disk in full:
        cluster.disks.fill(disk, 0)
    cluster.await_problem("datanode", "full")
    cluster.admin.run("freon", "omkg", "-n", "4000", "-v", "vol1", "-b", "filler")
    for name in (om, scm):
        cluster.await_problem(name, "full")
        assert "No space left on device" in cluster.log(name), f"{name} did not name the cause"
    cluster.objects.verify()
    for disk in full:
        cluster.disks.empty(disk)
    note(cluster.verify())


def test_fsck_names_the_keys_of_a_lost_disk(cluster, note):
    """A machine loses the disk of all its daemons, with the only replica of some keys. fsck names exactly those."""
    allow_default_timer(cluster, DEAD_NODE_SECONDS)
    source = cluster.root / "single"
    source.write_text("one replica")
    paths = [f"{BUCKET}/single-{number}" for number in range(6)]
    for path in paths:
        cluster.admin.run("sh", "key", "put", "--type", "RATIS", "--replication", "ONE", path, source)
    containers = {path: json.loads(cluster.admin.run("sh", "key", "info", path))["ozoneKeyLocations"][0]["containerID"] for path in paths}
    holders = {id: next(iter(cluster.until(f"container {id} is reported", lambda id=id: cluster.admin.replicas(id)))) for id in containers.values()}
    datanode = holders[containers[paths[0]]]
    lost = [path for path in paths if holders[containers[path]] == datanode]
    former_id = cluster.admin.datanodes()[datanode]["id"]
    machine = (f"scm{datanode[-1]}", f"om{datanode[-1]}", datanode)
    cluster.wipe(*machine)
    cluster.await_problem(former_id)
    cluster.follow("A lost disk", *machine, page=MEMBERS_PAGE)

    def findings() -> list[tuple[str, str]]:
        return sorted((key["path"], key["status"]) for key in cluster.fsck()["keys"])

    cluster.until("fsck names the lost keys, and no others", lambda: findings() == [(path, "MISSING") for path in lost], findings)
    for path in lost:
        cluster.follow("A lost disk", "om2", block=1, page=MEMBERS_PAGE, KEY=path, ID=containers[path])
    for path in set(paths) - set(lost):
        assert cluster.admin.run("sh", "key", "cat", path) == source.read_text(), f"{path} has wrong bytes"
    cluster.verify()
    # A container that is gone for good must not keep a restarted SCM in safe mode.
    cluster.restart(*cluster.scms)
    note(f"fsck named the {len(lost)} lost keys; {cluster.verify()}")


def test_status_names_a_datanode_that_is_down(cluster, note):
    """Status names a datanode that is down, and is clean once it is back."""
    cluster.crash("dn2")
    cluster.await_problem("datanode")
    cluster.up("dn2")
    note(cluster.verify())


def test_an_open_cluster_becomes_secure(unstarted, note):
    """An open cluster is restarted as a secure one, its first SCM last; the directories are for their owner only."""
    cluster = unstarted.start_with_objects(secure=False)
    cluster.await_ready(*cluster.scms)
    cluster.stop()
    cluster.make_secure()
    cluster.up(*cluster.datanodes, *cluster.oms, *reversed(cluster.scms))
    read = cluster.verify()
    folders = ["meta", "hdds/hdds", "hdds/raft-log"]
    for path in [cluster.data("om1"), cluster.data("scm1"), *(cluster.data("dn1") / folder for folder in folders)]:
        assert stat.S_IMODE(path.stat().st_mode) == 0o700, f"{path} is open to others"
    note(read)


def test_key_rotation_fails_no_write(cluster, note):
    """The cluster's key changes daemon by daemon, and no write fails."""
    cluster.admin.run("keys", "new", cluster.root / "new.keys")
    cluster.key_file.write_text((cluster.root / "new.keys").read_text() + cluster.key_file.read_text())
    for name in ("dn1", "om1", "scm1"):
        cluster.restart(name)
        cluster.await_ready(name)
        cluster.objects.put(SIZES)
    note(cluster.verify())


def test_daemons_stop_promptly_without_a_leader(cluster, note):
    """Without a quorum, status responds within 3 s, and SIGTERM ends every daemon within 10 s."""
    cluster.crash("scm1", "scm2", "om1", "om2")
    cluster.skip_fsck("the test stops every daemon")
    cluster.await_problem("SCM: no leader")
    began = time.monotonic()
    cluster.problems()
    assert time.monotonic() - began < 3, "status took too long"
    slowest = 0.0
    for name in list(cluster.processes):
        began = time.monotonic()
        cluster.down(name)
        slowest = max(slowest, time.monotonic() - began)
    assert slowest < SHUTDOWN_SECONDS_MAX, f"a daemon took {slowest:.0f} s to stop"
    note(f"the slowest daemon stopped in {slowest:.1f} s")
