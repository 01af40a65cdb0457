"""The scenarios of `archive`."""

import base64
import datetime
import os
import pathlib
import re
import shutil
import signal
import subprocess
import time
from collections.abc import Callable

from tests.faults.archive_load import Features, Writer
from tests.faults.kerberos_scenarios import kerberized
from tests.faults.reply_dropper import ReplyDropper
from tests.harness import manual
from tests.harness.configuration import read_site
from tests.harness.deployed import GATEWAY
from tests.harness.machines import BUCKET, Machines
from tests.harness.operated import Operated
from tests.harness.options import Options
from tests.harness.prerequisites import Unavailable
from tests.harness.restorable import ARCHIVE, SETTINGS, Restorable, restorable

PAGE = "recover/archive.md"
KEYS_FILE = "ozonide.om.archive.keys.file"
# Blocks are freed within seconds, and checkpoints are frequent.
BUSY = ARCHIVE | {key: value for key, value in SETTINGS.items() if "deleting" in key} | {"ozonide.om.archive.log.size": "32KB"}
WINDOW = {"ozonide.om.archive.window": "10m"}
NBD_PROXY = {f"hadoop.proxyuser.{user}.{what}": "*" for user in ("nbd", "admin") for what in ("users", "hosts")}
LOAD_SECONDS = 4
SHORT_WINDOW_SECONDS = 20


class Wide(Operated):
    """Erasure-coded keys can be repaired after two losses."""

    DATANODES = 7


def new_key(root: pathlib.Path, name: str = "key1") -> dict[str, object]:
    path = root / "archive.keys"
    path.touch(mode=0o600)
    path.write_text(f"{name} = {base64.b64encode(os.urandom(32)).decode()}\n{path.read_text()}")
    return {KEYS_FILE: path}


def await_complete(it: Machines) -> None:
    def count() -> int:
        return len(re.findall(r"B\)\n  complete from", it.admin.run("admin", "archive", "status")))

    it.until("each OM has a complete archive", lambda: count() == len(it.oms), lambda: it.admin.attempt("admin", "archive", "status"))


def lose_twice(it: Operated, start_gateway: Callable[[], object], replace_datanode: Callable[[str], object]) -> str:
    if not shutil.which("qemu-io"):
        raise Unavailable("install qemu-utils")
    features, writers, lost = [], [], []
    for turn in ("one", "two"):
        await_complete(it)
        features.append(Features(it, turn))
        active = [Writer(it, f"{turn}{number}") for number in range(2)]
        writers += active
        for writer in active:
            writer.start()
        for service in ("scms", "ozoneManagers", "ozoneManagers"):
            time.sleep(LOAD_SECONDS)
            it.admin.close_containers()
            it.crash(leader := it.leader(service))
            it.leader(service)
            it.up(leader)
        it.on("om2", "admin", "archive", "test")
        time.sleep(LOAD_SECONDS)
        # A datanode with the end of the log.
        newest = max(row["containerID"] for row in it.admin.query("container", "list", "--all") if row["owner"].endswith("#archive"))
        victim, cluster_id = min(it.until("it has replicas", lambda newest=newest: it.admin.replicas(newest))), it.cluster_id()
        lost_at = time.monotonic()
        it.wipe(*it.oms, *it.scms, victim)
        it.crash(GATEWAY)
        for writer in active:
            writer.stopped.set()
            writer.join()

        (_, *rebuild), *_ = manual.commands(PAGE, "Rebuild the cluster")
        output = it.on("om1", *it.as_scm("scm1"), *(cluster_id if word == "CID" else word for word in rebuild))
        assert "has all changes up to" in output, output
        it.up("scm1", "om1")
        it.await_ready("om1")
        start_gateway()
        lost.append(max(writer.verify(it, lost_at) for writer in writers))
        replace_datanode(victim)
        it.replace("scm2", "scm3", "om2", "om3")
        it.release()
        for stored in features:
            stored.verify()
        it.verify()
    return f"{sum(len(writer.history) for writer in writers)} objects; the oldest lost writes were {lost[0]:.2f} and {lost[1]:.2f} s old"


def total_loss(options: Options) -> str:
    """Under load and failovers, a secure cluster loses all OMs, all SCMs and a datanode, twice. Every write of 2 s before is back."""
    with Wide(options, SETTINGS | BUSY | NBD_PROXY | new_key(options.root)).running() as it:
        it.up(*it.datanodes[3:])
        it.await_registration(*it.datanodes)
        it.objects.s3_credentials = [line.split("=", 1)[1] for line in it.admin.run("s3", "getsecret").splitlines() if line.startswith("aws")]
        it.objects.start_gateway()
        return lose_twice(it, it.objects.start_gateway, it.datanodes.remove)


def total_loss_with_kerberos(options: Options) -> str:
    """The same with Kerberos, on three machines with host names."""
    quick = Operated.BASE_SETTINGS | {"hdds.heartbeat.interval": "1s", "hdds.scm.wait.time.after.safemode.exit": "1s"}
    options.settings.update(quick | BUSY | NBD_PROXY | new_key(options.root))
    with kerberized(options) as (it, _):
        it.POLL_SECONDS = Operated.POLL_SECONDS
        it.add_gateway()
        return lose_twice(it, lambda: (it.up(GATEWAY), it.await_ready(GATEWAY)), it.up)


def rebuild_on_two_machines(it: Operated) -> None:
    """The first gets the lower Raft term, and the datanodes have the certificates of the second."""
    it.on("om1", "admin", "archive", "test")
    it.wipe(*it.oms, *it.scms)
    for number in (1, 2):
        it.on(f"om{number}", *it.as_scm(f"scm{number}"), "repair", "rebuild", "--clusterid", it.cluster_id())


def replace_the_others(it: Operated) -> str:
    it.follow("Replace a member", "scm2", "om2")
    it.replace("scm2", "scm3", "om2", "om3")
    it.release()
    return it.verify()


def rebuilt_twice(options: Options) -> str:
    """The command is run on two machines. The first serves all features alone; the second SCM and OM do not start beside it."""
    with Operated(options, ARCHIVE | new_key(options.root)).running() as it:
        rebuild_on_two_machines(it)
        it.up("scm1", "om1")
        it.await_ready("scm1", "om1")
        it.objects.put([10_000])
        it.admin.run("sh", "snapshot", "create", BUCKET, "alone")
        for kind in ("scm", "om"):
            assert "the only member of its service, but" in (error := it.on(f"{kind}2", kind, fails=True)), error
        return replace_the_others(it)


def two_leaders(options: Options) -> str:
    """Two rebuilt machines start without seeing each other. All four daemons suspend themselves, and the manual's procedure keeps one pair."""
    with Operated(options, ARCHIVE).running(secure=False) as it:
        rebuild_on_two_machines(it)
        it.up("scm1", "om1")
        it.await_ready("scm1", "om1")
        for name in ("scm1", "om1"):
            it.processes[name].child.send_signal(signal.SIGSTOP)
        it.up("scm2", "om2")
        it.await_ready("scm2", "om2")
        for name in ("scm1", "om1"):
            it.processes[name].child.send_signal(signal.SIGCONT)
        rivals = ("scm1", "scm2", "om1", "om2")
        it.until("all are suspended", lambda: all("RIVAL" in it.readiness(name).get("conditions", ()) for name in rivals))
        it.await_problem("Ozone Manager", "Two leaders")
        it.down(*rivals)
        it.up("scm1", "om1")
        it.leader("scms")
        return replace_the_others(it)


def former_leaders(options: Options) -> str:
    """Two machines return with their disks after a rebuild on the third. Their daemons give way, and clients are served."""
    with Operated(options, ARCHIVE).running(secure=False) as it:
        it.on("om3", "admin", "archive", "test")
        former = ("scm1", "scm2", "om1", "om2")
        it.crash(*former)
        it.wipe("om3", "scm3")
        it.on("om3", *it.as_scm("scm3"), "repair", "rebuild", "--clusterid", it.cluster_id())
        it.up("scm3", "om3")
        it.await_ready("scm3", "om3")
        it.objects.put([10_000])
        it.up("scm1", "scm2")
        # One of them is expected to end.
        returned = {name: it.processes.pop(name) for name in ("scm1", "scm2")}
        try:
            (leader,) = it.until("their leader stops", lambda: [name for name, process in returned.items() if not process.alive()])
        finally:
            it.processes |= {name: process for name, process in returned.items() if process.alive()}
        assert "no longer part of its service" in it.on(leader, "scm", fails=True), f"{leader} did not explain why it stays down"
        for name in ("om1", "om2"):
            assert "removed from its Raft group" in it.on(name, "om"), f"{name} did not explain why it stopped"
        it.restart("om3")
        it.objects.put([10_000])
        it.objects.verify()
        it.down(*returned.keys() - {leader})
        it.follow("Replace a member", *former)
        it.replace(*former)
        it.release()
        return it.verify()


def moment() -> str:
    time.sleep(0.5)
    return datetime.datetime.now(datetime.UTC).isoformat()


def failure_of(it: Restorable, name: str, *words: object) -> str:
    try:
        return f"it succeeded: {it.offline(name, *words)}"
    except RuntimeError as error:
        return str(error)


def mass_deletion(options: Options) -> str:
    """Deleted keys are read from an earlier state; then the namespace goes back, forward again, and through a total loss."""
    with restorable(options, settings=ARCHIVE | WINDOW) as it:
        await_complete(it)
        keys = {f"key{number}": it.put(f"key{number}", 300_000) for number in range(5)}
        before = moment()
        it.delete(*keys)
        later = {"later": it.put("later", 1_000)}
        after = moment()
        it.let_deletions_run()
        inspect, restore = (
            [before if word == "TIME" else word for word in manual.commands(PAGE, "Undo a mass deletion", block)[0][1:]] for block in (0, 1)
        )
        spare = it.spare_om()
        error = failure_of(it, "om2", "-D", f"ozone.metadata.dirs={it.root / 'data/om1'}", *inspect)
        assert "in use by a running daemon" in error, error
        it.offline("om1", *restore, "--dry-run")
        it.offline("om2", *inspect)
        it.up("om2")
        it.verify(keys, spare)
        assert it.status()["status"] == "OK" and it.names() == {"later"}, "the inspection has changed the service"
        it.down("om2", "om1")
        error = failure_of(it, "om1", *restore[:-1], "1h ago")
        assert "no state before" in error, error
        for at, expected in ((before, keys), (after, later), (before, keys)):
            it.offline("om1", *restore[:-1], at)
            it.up("om1")
            it.await_hold()
            assert it.names() == expected.keys(), f"at {at} there were not {it.names()}"
            it.verify(expected)
            await_complete(it)
            it.down("om1")
        it.up("om1")
        it.release()
        it.admin.run("admin", "recovery", "unprotect", "--all")
        assert "has freed the blocks" in (error := failure_of(it, "om2", *inspect)), error
        it.let_deletions_run()
        it.lose_everything()
        it.verify(keys)
        assert "has freed the blocks" in (error := failure_of(it, "om2", *inspect)), f"after a rebuild, {error}"
        return f"{len(keys)} keys came back"


def late_start(options: Options) -> str:
    """The window ends between a restore and the start of its OM. Later the archive is disabled, and a restore says so."""
    with restorable(options, settings=ARCHIVE | {"ozonide.om.archive.window": f"{SHORT_WINDOW_SECONDS}s"}) as it:
        await_complete(it)
        keys = {"key": it.put("key", 300_000)}
        it.close_containers()
        before = moment()
        it.delete(*keys)
        it.until("SCM has queued the block", lambda: "sent the blocks of deleted keys" in (it.root / "om1.log").read_text())
        it.down("om1")
        restore = ("repair", "restore", "--from-datanodes", "--om")
        it.offline("om1", *restore, "--at", before)
        time.sleep(SHORT_WINDOW_SECONDS)
        it.let_deletions_run()
        it.up("om1")
        it.verify(keys)
        it.release()
        await_complete(it)
        it.configure("om1", {"ozonide.om.archive.enabled": "false"})
        it.down("om1")
        it.up("om1")
        it.until("a restore is rejected", lambda: "was disabled" in failure_of(it, "om1", *restore, "--dry-run"))
        return "the key came back"


def rejections(options: Options) -> str:
    """A rebuild names a wrong cluster id, absent datanodes and a wrong key; killed at any moment, it can be repeated."""
    with restorable(options, settings=ARCHIVE | new_key(options.root)) as it:
        keys = {"very-secret-name": it.put("very-secret-name", 1_000)}
        it.offline("om1", "admin", "archive", "test")
        assert not any(b"very-secret" in file.read_bytes() for file in it.stored_files()), "a name is stored in the clear"
        it.wipe_managers()
        rebuild = [*it.as_scm("scm1"), "repair", "rebuild", "--wait", "8s", "--clusterid", it.cluster_id()]

        def expect(text: str, *words: object) -> None:
            assert text in (error := failure_of(it, "om1", *words)), f"expected {text!r}, but {error}"

        expect("--clusterid is required", *rebuild[:-2])
        expect("no archive was found", *rebuild[:-1], "CID-11111111-2222-3333-4444-555555555555")
        it.down("dn1", "dn2")
        expect("2 of 3 datanodes are absent", *rebuild)
        it.up("dn1", "dn2")
        expect('key "key1" is not in', "-D", f"{KEYS_FILE}=", *rebuild)
        (other := it.root / "other").mkdir()
        expect("forged", "-D", f"{KEYS_FILE}={new_key(other)[KEYS_FILE]}", *rebuild)
        shutil.rmtree(it.root / "data/scm1")
        for step in ("Initializing SCM", "Searching", "Downloading", "Replaying", "Restoring"):
            with subprocess.Popen([it.binary, *it.config("om1"), *rebuild], stdout=subprocess.PIPE, text=True) as command:
                assert any(line.startswith(step) for line in command.stdout), f"the command ended before {step}"
                command.kill()
        it.rebuild()
        it.verify(keys)
        return "five rejections, five interruptions"


def restarts(options: Options) -> str:
    """An idle OM writes nothing; its stream continues across a restart and a crash, and across a new SCM; a key is rotated."""
    with restorable(options, settings=ARCHIVE | new_key(options.root)) as it:
        keys = {"key": it.put("key", 1_000)}
        await_complete(it)
        it.let_deletions_run()
        written = it.om_metric("archive_metrics_written_bytes")
        time.sleep(6)
        assert it.om_metric("archive_metrics_written_bytes") == written, "an idle OM has written to the archive"
        for end in ("stop", "kill"):
            keys[end] = it.put(end, 1_000)
            getattr(it.processes.pop("om1"), end)()
            it.up("om1")
            it.offline("om1", "admin", "archive", "test")
            assert it.om_metric("archive_metrics_checkpoints") == 0, f"a {end} has cost a checkpoint"
        it.lose_scm()
        it.await_hold()
        it.release()
        assert not it.fsck()["summary"]["unreferencedBlocks"], "the archive's blocks count as unreferenced"
        path = pathlib.Path(str(new_key(options.root, "key2")[KEYS_FILE]))
        it.down("om1")
        it.up("om1")
        it.until("there is a new checkpoint", lambda: it.om_metric("archive_metrics_checkpoints"))
        path.write_text(path.read_text().splitlines()[0])
        it.lose_everything()
        it.verify(keys)
        it.require_no_space_left_over()
        return "no checkpoint after a restart"


def churn(options: Options) -> str:
    """The same keys are written and deleted again and again. The archive's space stays bounded."""
    with restorable(options, settings=BUSY) as it:
        volume, bucket = BUCKET.split("/")[1:]
        sizes = []
        while it.om_metric("archive_metrics_checkpoints") < 20:
            for generator in ("omkg", "ockr"):
                it.admin.run("freon", generator, "-n", 1_000, "-t", 8, "--volume", volume, "--bucket", bucket, "--prefix", "churn")
            sizes.append(it.om_metric("archive_metrics_stored_bytes"))
        written = it.om_metric("archive_metrics_written_bytes")

        def stored() -> int:
            return sum(file.stat().st_size for file in it.stored_files() if file.exists()) // 3

        it.until("the garbage is freed", lambda: stored() < written / 4, stored)
        it.offline("om1", "admin", "archive", "test")
        return f"{written / 1e6:.1f} MB written, at most {max(sizes) / 1e6:.1f} MB stored, {stored() / 1e6:.1f} MB in the end"


def outage(options: Options) -> str:
    """Without datanodes, clients change the namespace, nothing is freed, and status says why; a suspension ends by itself."""
    with restorable(options, settings=ARCHIVE) as it:
        keys = {name: it.put(name, 1_000) for name in ("kept", "deleted")}
        await_complete(it)
        assert it.admin.attempt("admin", "archive", "suspend").returncode, "a working archive was suspended"
        it.down(*it.datanodes)
        it.delete("deleted")

        def has_freed() -> bool:
            return "sent the blocks of deleted keys" in (it.root / "om1.log").read_text()

        it.until("status shows the failure", lambda: any("archive suspend" in found["advice"] for found in it.status()["problems"]), it.status)
        assert not has_freed(), "blocks were freed that the archive refers to"
        it.admin.run("admin", "archive", "suspend")
        it.until("blocks are freed", has_freed)
        assert it.status()["archive"]["suspended"], "status hides the suspension"
        it.up(*it.datanodes)
        it.await_clean_status()
        it.lose_everything()
        assert it.names() == {"kept"}, f"the archive has not caught up: {it.names()}"
        it.verify({"kept": keys["kept"]})
        return "the archive caught up"


def second_service(options: Options) -> str:
    """Another OM service has no archive, and is down while SCM is rebuilt, released and reclaimed. It loses nothing."""
    with restorable(options, settings=ARCHIVE | {"ozone.om.open.key.expire.threshold": "3s"}) as it:
        second, site = it.spare_om(), read_site(it.root / "conf/om2")
        own = {f"ozone.om.{key}.second.om2": site[f"ozone.om.{key}"] for key in ("address", "http-address", "grpc.port", "ratis.port")}
        own |= {"ozone.om.service.ids": "second", "ozone.om.nodes.second": "om2", "ozone.om.node.id": "om2"}
        it.configure("om2", {**own, "ozonide.om.archive.enabled": "false"})
        it.format_now("om2", "om")
        it.spawn("om2", *it.config("om2"), "om", "--empty")
        it.admin.run("sh", "volume", "create", f"o3://{second}/{BUCKET.split('/')[1]}")
        it.admin.run("sh", "bucket", "create", f"o3://{second}{BUCKET}")
        data = it.put("key", 300_000)
        it.admin.run("sh", "key", "put", f"o3://{second}{BUCKET}/key", it.root / "source")
        it.close_containers()
        it.down("om2")
        it.lose_everything()
        it.release()
        it.close_containers()
        time.sleep(4)
        reclaimed = it.fsck("--reclaim")["summary"]
        assert not reclaimed["reclaimedBlocks"] and reclaimed["foreignContainers"], f"the first service took the containers: {reclaimed}"
        it.let_deletions_run()
        it.up("om2")
        it.verify({"key": data}, second)
        return "its key is intact"


def lost_reply(options: Options) -> str:
    """A rename is applied, and all OMs and SCMs are lost before its client has the reply. The retry gets that reply."""
    with restorable(options, settings=ARCHIVE) as it, ReplyDropper(it.om, b"renamed") as relay:
        it.put("key", 1_000)
        command = [it.binary, *it.config("client"), "sh", "key", "rename", f"o3://{relay.address}{BUCKET}", "key", "renamed"]
        with subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as rename:
            try:
                it.until("the rename is applied", lambda: it.names() == {"renamed"})
                data = it.put("key", 2_000)
                it.lose_everything()
                output, _ = rename.communicate(timeout=60)
            finally:
                rename.kill()
        assert rename.returncode == 0, f"the retry was applied again: {output}"
        it.verify({"key": data})
        return "it took effect once"


ALL = (
    total_loss,
    rebuilt_twice,
    two_leaders,
    former_leaders,
    second_service,
    lost_reply,
    mass_deletion,
    late_start,
    rejections,
    restarts,
    churn,
    outage,
    total_loss_with_kerberos,
)
