"""Writers and gateways that keep running while the OM returns to an earlier state."""

import datetime
import pathlib
import subprocess
import time

from tests.harness.apache_hdfs import Client
from tests.harness.archives import await_complete
from tests.harness.clusters import Clusters
from tests.harness.machines import BUCKET
from tests.harness.ozonide_hdfs import HSYNC
from tests.harness.restorable import Restorable, restorable
from tests.harness.settings import FAST_ARCHIVE_CHECKS

SETTINGS: dict[str, object] = {"ozonide.om.archive.window": "1h", "ozone.scm.block.size": "4MB", "ozone.om.open.key.expire.threshold": "7d"}
HEARTBEAT_SECONDS = 5


def test_hflush_fails_for_files_and_blocks_that_a_restore_has_lost(clusters: Clusters, client: Client) -> None:
    cluster = clusters.add(Restorable(clusters.options, 3, FAST_ARCHIVE_CHECKS | HSYNC | SETTINGS))
    namenode = cluster.embed_hdfs()["om1"]
    cluster.begin()
    await_complete(cluster)
    client.compile(pathlib.Path(__file__).with_name("Flushes.java"))
    log = clusters.enter_context((client.root / "client.log").open("w"))
    command = client.command("Flushes", f"hdfs://{namenode}")
    writer = clusters.enter_context(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, text=True))
    clusters.callback(writer.kill)

    def flush(name: str, size: int = 100) -> str:
        assert writer.stdout
        print(f"{BUCKET}/{name} {size}", file=writer.stdin, flush=True)
        return writer.stdout.readline().strip()

    assert [flush("kept"), flush("grown")] == ["flushed"] * 2
    time.sleep(1)
    before = datetime.datetime.now(datetime.UTC).isoformat()
    time.sleep(1)
    assert [flush("kept"), flush("grown", 5_000_000), flush("new")] == ["flushed"] * 3
    cluster.await_archive()
    cluster.repair("om1", "restore", "--from-datanodes", "--at", before)
    time.sleep(2 * HEARTBEAT_SECONDS)
    assert {name: flush(name) for name in ("kept", "grown", "new")} == {"kept": "flushed", "grown": "failed", "new": "failed"}
    cluster.verify({"kept": bytes(300)})
    cluster.release()


def test_hsync_of_our_client_fails_only_for_a_file_that_a_restore_has_lost(clusters: Clusters) -> None:
    cluster = restorable(clusters, settings=FAST_ARCHIVE_CHECKS | HSYNC | SETTINGS)
    await_complete(cluster)

    def start_writer(name: str) -> subprocess.Popen[bytes]:
        """Starts a writer that is so slow that it stays in its first block until the test ends."""
        words = f"freon hg -t 1 --rate 1 -n 1000 -p {name} --path ofs://{cluster.om}{BUCKET}".split()
        writer = clusters.enter_context(subprocess.Popen([cluster.binary, "--config", cluster.conf, *words]))
        clusters.callback(writer.kill)
        cluster.until(f"{name} is synced", lambda: cluster.read(f"{name}/0"))
        return writer

    kept = start_writer("kept")
    time.sleep(1)
    before = datetime.datetime.now(datetime.UTC).isoformat()
    time.sleep(1)
    lost = start_writer("lost")
    cluster.await_archive()
    cluster.repair("om1", "restore", "--from-datanodes", "--at", before)
    time.sleep(2 * HEARTBEAT_SECONDS)
    assert lost.poll() and kept.poll() is None
    length = len(cluster.read("kept/0") or b"")
    cluster.until("the other file grows", lambda: len(cluster.read("kept/0") or b"") > length)
    cluster.release()
