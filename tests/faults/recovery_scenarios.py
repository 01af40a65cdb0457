"""The scenarios of `recovery`."""

import contextlib
import dataclasses
import itertools
import json
import pathlib
import stat
import time
from collections.abc import Iterator

from deployed import deployed
from machines import BUCKET, DISK_BYTES, Options
from operated import KINDS, SIZES, Operated, require

STOP_SECONDS_MAX = 10
# The defaults of ozone.scm.dead.node.interval and hdds.scm.wait.time.after.safemode.exit.
DEAD_NODE_SECONDS = 600
AFTER_SAFE_MODE_SECONDS = 300
CHECKSUM_BYTES = 4
NO_SPACE = "No space left on device"


@contextlib.contextmanager
def operated(options: Options, secure: bool = True, disk_bytes: int | None = None, default_wait: int = 0) -> Iterator[Operated]:
    """`default_wait`: the seconds that a step of the scenario waits for a timer, with default timings."""
    if options.on_hosts:
        made = deployed(dataclasses.replace(options, patience=options.patience + default_wait))
    else:
        made = contextlib.nullcontext(Operated(options))
    with made as it, it.running(secure, disk_bytes):
        yield it


def start_as_new(it: Operated, *names: str) -> None:
    """What an entry script does with an empty directory."""
    for name in names:
        it.on(name, name[:-1], "--init")
        it.up(name)


def write_to_new_containers(it: Operated) -> None:
    pipelines = it.admin.pipelines("OPEN").keys()
    it.close_containers()
    require(pipelines <= it.admin.pipelines("OPEN").keys(), "containers closed only with their pipelines")
    it.objects.put(SIZES)


def reset_after_corruption(it: Operated, name: str, pattern: str) -> None:
    kind = KINDS[name[0]]
    it.down(name)
    with next(it.data(name).glob(pattern)).open("r+b") as file:
        file.seek(20)
        file.write(b"corrupt")
    it.on(name, kind, fails=True)
    it.follow("Replace a member", name)
    require(list(it.data(name).glob(f"{kind}.db.before-*")), "the database was not kept")
    it.replace(name)
    it.await_ready(name)


def tear(segment: pathlib.Path) -> None:
    """Appends the first 20 bytes of an entry of 100."""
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


def one_om_lost(options: Options) -> str:
    """An Ozone Manager that lost its disk rejoins, and the service survives the next loss."""
    with operated(options) as it:
        it.wipe("om2")
        it.await_problem("Ozone Manager om2", "down")
        start_as_new(it, "om2")
        it.verify()
        it.crash("om1")
        it.objects.put(SIZES)
        return it.objects.verify()


def two_oms_lost(options: Options) -> str:
    """Two empty Ozone Managers serve nothing, until the survivor has been recovered."""
    with operated(options) as it:
        it.until("om1 has every write", lambda: len({it.readiness(name).get("appliedIndex") for name in it.oms}) == 1)
        it.down("om1")
        it.wipe("om2", "om3")
        start_as_new(it, "om2", "om3")
        it.require_no_leader("om2", "om3")
        it.up("om1")
        it.require_no_leader(*it.oms)
        it.await_problem("Ozone Manager: no leader")
        it.down("om1")
        require("om2 is running" in it.on("om1", "repair", "recover", "--om", fails=True), "recovered beside a running member")
        it.down("om2", "om3")
        it.on("om2", "repair", "recover", "--om", fails=True)
        it.follow("Recover from the survivor", "om1")
        it.await_ready("om1")
        it.replace("om2", "om3")
        it.release()
        return it.verify()


def all_oms_lost(options: Options) -> str:
    """The namespace comes back from a backup, and fsck names what has changed since."""
    with operated(options, default_wait=AFTER_SAFE_MODE_SECONDS) as it:
        it.back_up()
        it.objects.put(SIZES)
        it.back_up()
        saved = dict(it.objects.files)
        deleted = max(saved, key=lambda name: int(name.rsplit("-", 1)[1]))
        write_to_new_containers(it)
        it.admin.run("admin", "recovery", "unprotect", "--all")
        if not options.on_hosts:
            for name in it.datanodes:
                it.configure(name, {"hdds.datanode.block.deleting.service.interval": "1s"})
            for name in it.managers:
                it.configure(name, {"ozone.block.deleting.service.interval": "1s", "hdds.scm.block.deleting.service.interval": "1s"})
            it.restart(*it.managers, *it.datanodes)
        it.admin.run("fs", "-rm", "-skipTrash", f"{BUCKET}/{deleted}")
        it.until("its block is pending deletion", lambda: it.fsck()["summary"]["pendingDeletionBlocks"])
        it.until("its block is deleted", lambda: not it.fsck()["summary"]["pendingDeletionBlocks"])

        it.wipe(*it.oms)
        it.on("om1", "repair", "restore", it.backup, "--om", "--dry-run")
        require(not (it.data("om1") / "om.db").exists(), "a dry run has restored")
        it.follow("Restore", "om1")
        it.await_ready("om1")
        it.replace("om2", "om3")
        it.await_ready(*it.oms)
        report = it.fsck()
        require([key["path"] for key in report["keys"]] == [f"{BUCKET}/{deleted}"], f"fsck: {report}")
        require(report["summary"]["unreferencedBlocks"] == len(SIZES), f"fsck: {report}")
        it.admin.run("fs", "-rm", "-skipTrash", f"{BUCKET}/{deleted}")
        it.objects.files = {name: digest for name, digest in saved.items() if name != deleted}
        it.release()
        return it.verify()


def former_members(options: Options) -> str:
    """After a lagging survivor was recovered, the former majority stays down, and no object ID of its history is used again."""
    with operated(options, secure=False) as it:

        def generation() -> int:
            name = f"{BUCKET}/{it.objects.new('probe', 0)[0]}"
            it.admin.run("fs", "-touch", name)
            return json.loads(it.admin.run("sh", "key", "info", name))["generation"]

        it.until("om3 has every write", lambda: len({it.readiness(name).get("appliedIndex") for name in it.oms}) == 1)
        it.down("om3")
        lost = max(generation() for _ in range(5))
        it.down("om1", "om2")
        it.follow("Recover from the survivor", "om3")
        it.await_problem("deletions: on hold")
        require(generation() > lost, "an ID of the lost history was used again")
        it.down("om3")
        for name in ("om1", "om2", "om1"):
            require("no longer part of its service" in it.on(name, "om", fails=True), f"{name} did not explain why it stays down")
        it.up("om3")
        it.await_ready("om3")
        it.follow("Replace a member", "om1")
        it.replace("om1", "om2")
        it.release()
        return it.verify()


def scm_without_backup(options: Options) -> str:
    """All SCMs of a secure cluster are lost, and there is no backup."""
    with operated(options) as it:
        write_to_new_containers(it)
        it.wipe(*it.scms)
        it.down(*it.oms, "dn1")
        it.follow("Rebuild SCM", "scm1", CID=it.cluster_id())
        it.up(*it.oms, "dn1")
        it.replace("scm2", "scm3")
        it.release()
        return it.verify()


def corrupt_om(options: Options) -> str:
    """An Ozone Manager with a corrupt database, and one with a corrupt log, are reset; their files are kept."""
    with operated(options) as it:
        for name, pattern in [("om1", "om.db/MANIFEST-*"), ("om2", "om.ratis/*/current/log_inprogress_*")]:
            reset_after_corruption(it, name, pattern)
        return it.verify()


def one_scm_lost(options: Options) -> str:
    """The first SCM loses its disk: --init joins the others, and it takes the place of its former self."""
    with operated(options) as it:
        it.wipe("scm1")
        it.await_problem("SCM scm1", "down")
        it.until("another SCM leads", lambda: not any("no leader" in problem for problem in it.problems()))
        start_as_new(it, "scm1")
        it.verify()
        roles = it.admin.run("admin", "scm", "roles")
        require(len(roles.splitlines()) == 3, roles)
        it.crash("scm1")
        write_to_new_containers(it)
        return it.objects.verify()


def two_scms_lost(options: Options) -> str:
    """The survivor was down while containers were created: it adopts them."""
    with operated(options) as it:
        it.await_ready("scm3")
        it.down("scm3")
        write_to_new_containers(it)
        it.wipe("scm1", "scm2")
        it.up("scm3")
        it.require_no_leader("scm3")
        it.until("scm3 listens", lambda: any("SCM: no leader" in problem for problem in it.problems()))
        require("without a leader" in it.on("scm1", "scm", "--init", fails=True), "--init did not explain")
        it.down("scm3")
        it.follow("Recover from the survivor", "scm3")
        it.replace("scm1", "scm2")
        it.restart(*it.oms, *it.datanodes)
        it.release()
        return it.verify()


def all_scms_lost(options: Options) -> str:
    """SCM comes back from a backup under a new root certificate, and loses none of the newer objects."""
    with operated(options) as it:
        it.back_up()
        write_to_new_containers(it)
        write_to_new_containers(it)
        containers = set(it.admin.containers())
        it.wipe(*it.scms)
        it.follow("Restore", "scm2")
        it.replace("scm1", "scm3")
        it.restart(*it.oms, *it.datanodes)
        it.release()
        read = it.verify()
        new = set(it.admin.containers()) - containers
        require(min(new) > max(containers) + 1000, f"container ids {new} after {containers}")
        return read


def corrupt_scm(options: Options) -> str:
    """An SCM with a corrupt database, and one with a corrupt log, are reset."""
    with operated(options) as it:
        for name, pattern in [("scm1", "scm.db/MANIFEST-*"), ("scm2", "scm.ratis/*/current/log_inprogress_*")]:
            reset_after_corruption(it, name, pattern)
        return it.verify()


def torn_log(options: Options) -> str:
    """A machine crashes in the middle of an append to each of its Raft logs. Its daemons only need to be started."""
    with operated(options) as it:
        machine = ("scm1", "om1", "dn1")
        it.crash(*machine)
        for name in machine:
            segments = [segment for path in it.files(name) for segment in path.rglob("log_inprogress_*")]
            require(segments, f"{name} has no open segment")
            for segment in segments:
                tear(segment)
        it.follow("A torn log", *machine)
        it.verify()
        # The majorities now need the members whose logs were torn.
        it.crash("scm2", "om2", "dn2")
        it.objects.put(SIZES)
        return it.objects.verify()


def full_disk(options: Options) -> str:
    """The disks of the leading OM, an SCM and a datanode fill up. No request fails, status names all three, and none needs a restart."""
    with operated(options, disk_bytes=DISK_BYTES) as it:
        om = it.leader("ozoneManagers")
        # The daemons of a machine share its disk.
        scm = f"scm{om[-1]}" if options.on_hosts else it.leader("scms")
        full = {it.disk(name) for name in (om, scm, f"dn{om[-1]}")}
        for disk in full:
            it.disks.fill(disk, 0)
        it.await_problem("datanode", "full")
        it.admin.run("freon", "omkg", "-n", "4000", "-v", "vol1", "-b", "filler")
        for name in (om, scm):
            it.await_problem(name, "full")
            require(NO_SPACE in it.log(name), f"{name} did not name the cause")
        it.objects.verify()
        for disk in full:
            it.disks.empty(disk)
        return it.verify()


def lost_disk(options: Options) -> str:
    """A machine loses the disk of all its daemons, with the only replica of some keys. fsck names exactly those."""
    with operated(options, default_wait=DEAD_NODE_SECONDS) as it:
        source = it.root / "single"
        source.write_text("one replica")
        paths = [f"{BUCKET}/single-{number}" for number in range(6)]
        for path in paths:
            it.admin.run("sh", "key", "put", "--type", "RATIS", "--replication", "ONE", path, source)
        containers = {path: json.loads(it.admin.run("sh", "key", "info", path))["ozoneKeyLocations"][0]["containerID"] for path in paths}
        holders = {id: next(iter(it.until(f"container {id} is reported", lambda id=id: it.admin.replicas(id)))) for id in containers.values()}
        datanode = holders[containers[paths[0]]]
        lost = [path for path in paths if holders[containers[path]] == datanode]
        former_id = it.admin.datanodes()[datanode]["id"]
        machine = (f"scm{datanode[-1]}", f"om{datanode[-1]}", datanode)
        it.wipe(*machine)
        it.await_problem(former_id)
        it.follow("A lost disk", *machine)

        def findings() -> list[tuple[str, str]]:
            return sorted((key["path"], key["status"]) for key in it.fsck()["keys"])

        it.until("fsck names the lost keys, and no others", lambda: findings() == [(path, "MISSING") for path in lost], findings)
        for path in lost:
            it.follow("A lost disk", "om2", block=1, KEY=path, ID=containers[path])
        for path in set(paths) - set(lost):
            require(it.admin.run("sh", "key", "cat", path) == source.read_text(), f"{path} has wrong bytes")
        it.verify()
        # A container that is gone for good must not keep a restarted SCM in safe mode.
        it.restart(*it.scms)
        return f"fsck named the {len(lost)} lost keys; {it.verify()}"


def datanode_lost(options: Options) -> str:
    """Status names a datanode that is down, and is clean once it is back."""
    with operated(options) as it:
        it.crash("dn2")
        it.await_problem("datanode")
        it.up("dn2")
        return it.verify()


def becomes_secure(options: Options) -> str:
    """An open cluster is restarted as a secure one, its first SCM last; the directories are for their owner only."""
    with operated(options, secure=False) as it:
        it.await_ready(*it.scms)
        it.stop()
        it.make_secure()
        it.up(*it.datanodes, *it.oms, *reversed(it.scms))
        read = it.verify()
        folders = ["meta", "hdds/hdds"] if options.on_hosts else ["meta", "hdds/hdds", "ratis"]
        for path in [it.data("om1"), it.data("scm1"), *(it.data("dn1") / folder for folder in folders)]:
            require(stat.S_IMODE(path.stat().st_mode) == 0o700, f"{path} is open to others")
        return read


def key_rotation(options: Options) -> str:
    """The cluster's key changes daemon by daemon, and no write fails."""
    with operated(options) as it:
        it.admin.run("keys", "new", it.root / "new.keys")
        it.key_file.write_text((it.root / "new.keys").read_text() + it.key_file.read_text())
        for name in ("dn1", "om1", "scm1"):
            it.restart(name)
            it.await_ready(name)
            it.objects.put(SIZES)
        return it.verify()


def stops_without_leader(options: Options) -> str:
    """Without a quorum, status responds within 3 s, and SIGTERM ends every daemon within 10 s."""
    with operated(options) as it:
        it.crash("scm1", "scm2", "om1", "om2")
        it.await_problem("SCM: no leader")
        began = time.monotonic()
        it.problems()
        require(time.monotonic() - began < 3, "status took too long")
        slowest = 0.0
        for name in list(it.processes):
            began = time.monotonic()
            it.down(name)
            slowest = max(slowest, time.monotonic() - began)
        require(slowest < STOP_SECONDS_MAX, f"a daemon took {slowest:.0f} s to stop")
        return f"the slowest daemon stopped in {slowest:.1f} s"


ALL = (
    one_om_lost,
    two_oms_lost,
    all_oms_lost,
    former_members,
    corrupt_om,
    one_scm_lost,
    two_scms_lost,
    all_scms_lost,
    scm_without_backup,
    corrupt_scm,
    torn_log,
    full_disk,
    lost_disk,
    datanode_lost,
    becomes_secure,
    key_rotation,
    stops_without_leader,
)
