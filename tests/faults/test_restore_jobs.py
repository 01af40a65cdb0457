"""Commands, uploads and block volumes that are in the middle of their work when the OM begins a new epoch."""

import http.client
import json
import signal
import struct
import subprocess
import tempfile
import time

import pytest

from tests.faults.reply_dropper import ReplyDropper
from tests.harness import nbd
from tests.harness.clusters import Clusters
from tests.harness.configuration import read_site
from tests.harness.machines import BUCKET
from tests.harness.objects import S3_BUCKET, Objects
from tests.harness.restorable import Restorable, restorable

pytestmark = pytest.mark.virtual

NAMES = {f"key{number}" for number in range(40)}
LEGACY = "/vol1/legacy"
BLOCK_ADDRESS = "ozone.scm.block.client.address"


def names_in(cluster: Restorable, bucket: str) -> set[str]:
    return {key["name"] for key in json.loads(cluster.admin.run("sh", "key", "list", "--all", bucket))}


def started(clusters: Clusters, cluster: Restorable, *words: object) -> subprocess.Popen[bytes]:
    command = [cluster.binary, "--config", str(cluster.conf), *map(str, words)]
    process = clusters.enter_context(subprocess.Popen(command, bufsize=0, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT))
    clusters.callback(process.kill)
    return process


def halted_midway(clusters: Clusters, cluster: Restorable, bucket: str, *words: object) -> subprocess.Popen[bytes]:
    """Starts a command, and stops it as soon as it has changed the bucket."""
    before, process = names_in(cluster, bucket), started(clusters, cluster, *words)
    while True:
        time.sleep(0.01)
        assert process.poll() is None, f"{words} has ended too early"
        process.send_signal(signal.SIGSTOP)
        if names_in(cluster, bucket) != before:
            return process
        process.send_signal(signal.SIGCONT)


def test_commands_change_nothing_after_a_restore(clusters: Clusters) -> None:
    """Otherwise a mass deletion would go on after it was undone, and a rename would succeed with half of a directory."""
    cluster = restorable(clusters)
    (tree := cluster.root / "tree").mkdir()
    for name in NAMES:
        (tree / name).touch()
    cluster.admin.run("sh", "bucket", "create", LEGACY, "--layout", "LEGACY")
    for bucket in (BUCKET, LEGACY):
        cluster.admin.run("fs", "-put", tree, f"{bucket}/tree")
    before, backup = [names_in(cluster, it) for it in (BUCKET, LEGACY)], cluster.back_up("backup")
    commands = [
        halted_midway(clusters, cluster, BUCKET, "fs", "-rm", "-skipTrash", f"{BUCKET}/tree/*"),
        halted_midway(clusters, cluster, LEGACY, "fs", "-mv", f"{LEGACY}/tree", f"{LEGACY}/moved"),
    ]
    cluster.repair("om1", "restore", backup)
    for process in commands:
        process.send_signal(signal.SIGCONT)
    errors = [process.communicate()[0].decode() for process in commands]
    assert [names_in(cluster, it) for it in (BUCKET, LEGACY)] == before
    assert all(it.returncode for it in commands) and all("was restored or recovered" in it for it in errors), errors
    cluster.admin.run("fs", "-mv", f"{LEGACY}/tree", f"{LEGACY}/moved")


def test_the_import_of_a_diff_ends_at_a_restore(clusters: Clusters) -> None:
    """The import writes as an NBD server does, and a server would go on or retry without end."""
    cluster = restorable(clusters)
    process = started(clusters, cluster, "disk", "import-diff", "-", f"{BUCKET}/disk")
    assert process.stdin
    process.stdin.write(b"rbd diff v1\n" + struct.pack("<cQcQQ", b"s", 64 * nbd.MB, b"w", 0, nbd.BLOCK))
    time.sleep(5)
    before = names_in(cluster, BUCKET)
    cluster.repair("om1", "restore", cluster.back_up("backup"))
    output, _ = process.communicate(b"\1" * nbd.BLOCK + b"e", timeout=60)
    assert process.returncode and b"was restored or recovered" in output, output
    assert before and names_in(cluster, BUCKET) == before


def test_fsck_reclaims_nothing_that_a_later_restore_has_brought_back(clusters: Clusters) -> None:
    cluster = restorable(clusters)
    older, keys, newer = cluster.back_up("older"), {"key": cluster.put("key", 300_000)}, cluster.back_up("newer")
    cluster.repair("om1", "restore", older)
    cluster.release()
    cluster.close_containers()
    # After this wait, the key's block is old enough to be reclaimed.
    time.sleep(90)
    # Only the deletion uses this port, and it asks for the cluster id first. Dropping that reply halts fsck just before it deletes.
    relay = clusters.enter_context(ReplyDropper(read_site(cluster.conf)[BLOCK_ADDRESS], b"hrpc"))
    process = started(clusters, cluster, f"-D{BLOCK_ADDRESS}={relay.address}", "-Dhdds.scmclient.rpc.timeout=20s", "admin", "fsck", "--reclaim")
    cluster.until("fsck is about to delete", lambda: relay.has_dropped)
    process.send_signal(signal.SIGSTOP)
    cluster.repair("om1", "restore", newer)
    cluster.release()
    cluster.admin.run("admin", "recovery", "unprotect", "--all")
    process.send_signal(signal.SIGCONT)
    output, _ = process.communicate()
    cluster.let_deletions_run()
    assert cluster.read("key") == keys["key"], output
    assert process.returncode and b"failed to reclaim blocks" in output and b"epoch" in output, output


def test_gateways_continue_only_what_a_restore_has_left_whole(clusters: Clusters) -> None:
    cluster = restorable(clusters)
    objects, served = Objects(cluster), nbd.Served(cluster, clusters.enter_context(tempfile.TemporaryDirectory(dir="/dev/shm")))
    objects.start_gateway()
    served.start()
    for name in ("kept", "undone"):
        served.disk("create", f"{BUCKET}/{name}", "--size", "64MB")
    kept, undone = served.connect(f"{BUCKET}/kept"), served.connect(f"{BUCKET}/undone")
    assert [it.write(0, b"\1" * nbd.BLOCK, nbd.FUA) for it in (kept, undone)] == [0, 0]
    # The server records the end of a log within a second.
    time.sleep(2)
    before, backup = names_in(cluster, BUCKET), cluster.back_up("backup", "--protect", "1d")
    assert undone.write(0, b"\2" * nbd.BLOCK, nbd.FUA) == 0
    upload = http.client.HTTPConnection(objects.s3_address)
    clusters.callback(upload.close)
    upload.request("PUT", f"{S3_BUCKET}/late", bytes(nbd.MB), {"Authorization": "AWS tester:any", "Content-Length": str(nbd.MB + 1)})
    time.sleep(0.1)

    cluster.processes["om1"].child.send_signal(signal.SIGSTOP)
    upload.send(b"\0")
    for disk in (kept, undone):
        disk.send(nbd.WRITE, nbd.BLOCK, nbd.BLOCK, b"\3" * nbd.BLOCK, nbd.FUA)
    cluster.repair("om1", "restore", backup)
    assert (kept.reply(), undone.reply()) == (0, nbd.EIO)
    assert not [name for name in names_in(cluster, BUCKET) - before if "/undone/" in name], "a server has written behind a gap"
    assert kept.request(nbd.READ, 0, 2 * nbd.BLOCK) == (0, b"\1" * nbd.BLOCK + b"\3" * nbd.BLOCK)
    response = upload.getresponse()
    assert response.status == 503 and b"was restored or recovered" in response.read()
    objects.put_s3(1_000)
