"""Disks return their space: with a rolling snapshot, and on full datanodes."""

import random
import select
import time
from collections.abc import Callable

import pytest

from tests.harness import logs, nbd
from tests.harness.clusters import Clusters
from tests.harness.machines import BUCKET
from tests.harness.nbd import BLOCK, DISK, MB, attempt, run, served, wait_until
from tests.harness.settings import FAST_DELETION, FAST_FAILURE_DETECTION


def test_a_rolling_snapshot_takes_at_most_twice_the_data(clusters: Clusters, seed: int, note: Callable[[str], None]) -> None:
    """For 200 rounds, a disk that keeps its last snapshot stays within twice its data, and its chain of diffs restores it."""
    it, dice, size = served(clusters), random.Random(seed), 16 * MB
    backup, diff, content, peak = f"{BUCKET}/backup", it.work / "diff", bytearray(size), 0
    it.disk("create", DISK, "--size", "16MB")
    client = it.connect(DISK)
    for day in range(201):
        writes = [(0, 2 * MB if day else size), *((dice.randrange(0, size, BLOCK), BLOCK) for _ in range(16))]
        for offset, length in writes:
            content[offset : offset + length] = data = dice.randbytes(length)
            assert client.write(offset, data) == 0, f"a write failed on day {day}"
        assert client.request(nbd.FLUSH)[0] == 0, f"the flush failed on day {day}"
        it.disk("snapshot", DISK, day)
        it.disk("export-diff", f"{DISK}@{day}", *(("--from", day - 1) if day else ()), diff)
        assert diff.stat().st_size < sum(length for _, length in writes) + BLOCK, f"the diff of day {day} has unchanged data"
        it.disk("import-diff", diff, backup)
        diff.unlink()
        for disk in (DISK, backup) if day else ():
            it.disk("delete", f"{disk}@{day - 1}")
        peak = max(peak, it.info(DISK)["storedBytes"])
        assert peak <= 2 * size, f"{peak // MB} MB are stored on day {day}"
    assert it.connect(backup).request(nbd.READ, 0, size) == (0, content), "the backup differs"
    assert it.info(backup)["storedBytes"] <= 2 * size, "the backup is not compacted"
    note(f"at most {peak / size:.2f} times the data")


@pytest.mark.parametrize(("free_mb", "replication"), [(100, None), (0, None), (100, "rs-3-2-1024k")])
def test_a_disk_is_read_and_trimmed_on_full_datanodes(clusters: Clusters, free_mb: int, replication: str | None) -> None:
    """On full datanodes, a trim frees keys, a restarted server recovers its journal, and disks are attached. Writes wait for space."""
    it, other = served(clusters, datanodes=5 if replication else 3, on_images=True), f"{BUCKET}/other"
    cluster = it.daemons
    cluster.expect_errors(*(f"^dn[0-9]+: .*{error}" for error in logs.DISK_FULL))
    if replication:
        run(*it.ozone, "sh", "bucket", "set-replication-config", "--type", "EC", "--replication", replication, BUCKET)
    for disk in (DISK, other):
        it.disk("create", disk, "--size", "32MB")
    export = it.attach(DISK)
    client = it.connect(export)
    client.socket.settimeout(cluster.options.patience)
    assert client.write(0, b"a" * (32 * MB), nbd.FUA) == 0, "the first write"
    for datanode in cluster.datanodes:
        cluster.disks.fill(datanode, free_mb * MB)
    wait_until("the datanodes are full", lambda: "out of space" in attempt(*it.ozone, "admin", "status").stdout)

    assert client.write(30 * MB, b"b" * (256 << 10)) == 0, "the journal takes no write"
    assert client.request(nbd.TRIM, 0, 16 * MB)[0] == client.request(nbd.FLUSH)[0] == 0, "the trim failed"
    wait_until("the trimmed keys are deleted", lambda: it.info(DISK)["storedBytes"] < 17 * MB)
    assert client.write(31 * MB, b"c") == 0, "the journal takes no write"
    it.restart()
    client = it.connect(export)
    assert [client.request(nbd.READ, at * MB, 1)[1] for at in (0, 20, 30, 31)] == [b"\0", b"a", b"b", b"c"], "wrong data after the restart"
    it.attach(other)
    it.disk("snapshot", DISK, "full")

    client.send(nbd.WRITE, 0, 1, b"d", nbd.FUA)
    assert it.connect(export).request(nbd.TRIM, 16 * MB, MB, flags=nbd.FUA)[0] == 0, "a waiting write holds up a trim"
    for datanode in cluster.datanodes:
        cluster.disks.empty(datanode)
    assert client.reply() == 0 and client.request(nbd.READ, 0, 1) == (0, b"d"), "the write does not go on"
    run(*it.ozone, "admin", "fsck")


def test_a_guest_that_has_filled_the_datanodes_goes_on_after_a_trim(clusters: Clusters, note: Callable[[str], None]) -> None:
    """The trim alone returns enough space on the datanodes for the writes that wait."""
    it = served(clusters, FAST_DELETION, on_images=True)
    cluster, piece = it.daemons, b"a" * (4 * MB)
    cluster.expect_errors(*(f"^dn[0-9]+: .*{error}" for error in logs.DISK_FULL))
    it.disk("create", DISK, "--size", "1GB")
    client = it.connect(DISK)
    assert client.write(0, b"a" * (32 * MB), nbd.FUA) == 0, "the first write"
    for datanode in cluster.datanodes:
        cluster.disks.fill(datanode, 450 * MB)
    for offset in range(32 * MB, 1024 * MB, len(piece)):
        client.send(nbd.WRITE, offset, len(piece), piece)
        if not select.select([client.socket], [], [], 10)[0] and "out of space" in attempt(*it.ozone, "admin", "status").stdout:
            break
        assert client.reply() == 0, "a write failed instead of waiting"
    assert it.connect(DISK).request(nbd.TRIM, 0, offset, flags=nbd.FUA)[0] == 0, "the trim failed"
    assert client.reply() == client.write(0, piece, nbd.FUA) == 0, "the writes do not go on"
    assert client.request(nbd.READ, offset, len(piece)) == (0, piece), "the write that waited is lost"
    note(f"full after {offset // MB} MB")


def test_reads_and_trims_pass_the_waiting_writes_of_their_connection(clusters: Clusters) -> None:
    """The waiting writes keep their order, and a trim of their range keeps its place among them."""
    it = served(clusters, on_images=True)
    cluster = it.daemons
    cluster.expect_errors(*(f"^dn[0-9]+: .*{error}" for error in logs.DISK_FULL))
    it.disk("create", DISK, "--size", "32MB")
    client = it.connect(DISK)
    assert client.write(0, b"a" * (8 * MB), nbd.FUA) == 0, "the first write"
    for datanode in cluster.datanodes:
        cluster.disks.fill(datanode, 100 * MB)
    wait_until("the datanodes are full", lambda: "out of space" in attempt(*it.ozone, "admin", "status").stdout)
    # A server that starts on full datanodes buffers no write.
    it.restart()
    client = it.connect(DISK)
    client.socket.settimeout(30)
    client.send(nbd.WRITE, 0, 3, b"bbb")
    client.send(nbd.TRIM, 1, 2)
    client.send(nbd.WRITE, 2, 1, b"c")
    assert client.request(nbd.READ, MB, 1) == (0, b"a"), "the read failed"
    assert client.request(nbd.TRIM, 4 * MB, 4 * MB, flags=nbd.FUA)[0] == 0, "the trim failed"
    wait_until("the trimmed keys are deleted", lambda: it.info(DISK)["storedBytes"] < 5 * MB)
    for datanode in cluster.datanodes:
        cluster.disks.empty(datanode)
    assert [client.reply() for _ in range(3)] == [0] * 3, "the writes do not go on"
    assert client.request(nbd.READ, 0, 4) == (0, b"b\0ca"), "the writes were reordered"


def test_trims_that_exhaust_the_reserve_damage_no_container(clusters: Clusters) -> None:
    """The writes before the trims of three disks do not fit. Datanodes reject some chunks of their blocks, and have space for others."""
    it = served(clusters, on_images=True)
    cluster, disks, data = it.daemons, [f"{DISK}{number}" for number in range(3)], b"b" * (28 * MB)
    cluster.expect_errors(*(f"^dn[0-9]+: .*{error}" for error in logs.DISK_FULL))
    for disk in disks:
        it.disk("create", disk, "--size", "32MB")
    clients = [it.connect(disk) for disk in disks]
    assert all(client.write(0, b"a" * MB, nbd.FUA) == 0 for client in clients), "the first writes"
    for datanode in cluster.datanodes:
        cluster.disks.fill(datanode, 40 * MB)
    wait_until("the datanodes are full", lambda: "out of space" in attempt(*it.ozone, "admin", "status").stdout)
    for client in clients:
        assert client.write(MB, data) == 0, "the journal takes no write"
        client.send(nbd.TRIM, 0, MB, flags=nbd.FUA)
    wait_until("the reserve is exhausted", lambda: "failed to store a batch" in (cluster.root / "nbd1.log").read_text())
    for datanode in cluster.datanodes:
        cluster.disks.empty(datanode)
    for client in clients:
        assert client.reply() == 0 and client.request(nbd.READ, 0, MB + len(data)) == (0, bytes(MB) + data), "the disk does not go on"
    assert "UNHEALTHY" not in str(cluster.replica_states())


def test_writers_on_full_datanodes_stay_within_the_memory_budget(clusters: Clusters, note: Callable[[str], None]) -> None:
    """Each of five disks gets a part of the budget, and goes on when there is space."""
    it = served(clusters, {"ozonide.nbd.memory.max": "64MB"}, on_images=True)
    cluster, disks, piece = it.daemons, [f"{DISK}{number}" for number in range(5)], b"b" * MB
    cluster.expect_errors(*(f"^dn[0-9]+: .*{error}" for error in logs.DISK_FULL))
    for disk in disks:
        it.disk("create", disk, "--size", "128MB")
    clients = [it.connect(disk) for disk in disks]
    assert all(client.write(127 * MB, b"a", nbd.FUA) == 0 for client in clients), "the first writes"
    for datanode in cluster.datanodes:
        cluster.disks.fill(datanode, 100 * MB)
    wait_until("the datanodes are full", lambda: "out of space" in attempt(*it.ozone, "admin", "status").stdout)
    accepted_mb = []
    for client in clients:
        for count in range(127):
            client.send(nbd.WRITE, count * MB, MB, piece)
            if not select.select([client.socket], [], [], 2)[0]:
                break
            assert client.reply() == 0, "a write failed instead of waiting"
        accepted_mb.append(count)
    journals_mb = sum(file.stat().st_blocks * 512 for file in it.journals.rglob("*.journal")) // MB
    note(f"{accepted_mb} MB of writes, {journals_mb} MB of journals")
    assert min(accepted_mb) > 0 and 0 < journals_mb <= 64 - sum(accepted_mb), f"{accepted_mb} MB of writes, {journals_mb} MB of journals"
    for datanode in cluster.datanodes:
        cluster.disks.empty(datanode)
    for client, count in zip(clients, accepted_mb, strict=True):
        assert client.reply() == client.request(nbd.FLUSH)[0] == 0, "the disk does not go on"
        assert client.request(nbd.READ, 0, (count + 1) * MB) == (0, piece * (count + 1)), "wrong data"


def test_reads_pass_a_trim_that_waits_for_the_reserve(clusters: Clusters) -> None:
    """A later write to the trimmed range still comes after the trim."""
    it = served(clusters, on_images=True)
    cluster, piece = it.daemons, b"b" * (4 * MB)
    cluster.expect_errors(*(f"^dn[0-9]+: .*{error}" for error in logs.DISK_FULL))
    it.disk("create", DISK, "--size", "128MB")
    writer, client = it.connect(DISK), it.connect(DISK)
    assert writer.write(0, b"a" * (8 * MB), nbd.FUA) == 0, "the first write"
    for datanode in cluster.datanodes:
        cluster.disks.fill(datanode, 0)
    wait_until("the datanodes are full", lambda: "out of space" in attempt(*it.ozone, "admin", "status").stdout)
    for offset in range(8 * MB, 128 * MB, len(piece)):
        writer.send(nbd.WRITE, offset, len(piece), piece)
        if not select.select([writer.socket], [], [], 3)[0]:
            break
        assert writer.reply() == 0, "a write failed instead of waiting"
    client.socket.settimeout(15)
    client.send(nbd.TRIM, 0, 2)
    client.send(nbd.TRIM, 3, 1)
    assert client.request(nbd.READ, MB, 1) == (0, b"a"), "the read failed"
    client.send(nbd.WRITE, 3, 1, b"c")
    for datanode in cluster.datanodes:
        cluster.disks.empty(datanode)
    client.socket.settimeout(cluster.options.patience)
    assert [client.reply() for _ in range(3)] == [0] * 3, "the trims do not go on"
    assert client.request(nbd.READ, 0, 5) == (0, b"\0\0aca"), "the write has passed the trim"


def test_a_follower_without_space_for_large_writes_still_takes_trims(clusters: Clusters, note: Callable[[str], None]) -> None:
    """Otherwise each trim would fail a pipeline, and the new pipelines would use up the follower's reserve."""
    it = served(clusters, dict.fromkeys(FAST_FAILURE_DETECTION), on_images=True)
    cluster = it.daemons
    cluster.expect_errors(*(f"^dn[0-9]+: .*{error}" for error in logs.DISK_FULL))
    it.disk("create", DISK, "--size", "128MB")
    client = it.connect(DISK)
    client.socket.settimeout(cluster.options.patience)
    assert client.write(0, b"a" * (32 * MB), nbd.FUA) == 0, "the first write"
    leaders = str([row["leaderId"] for row in cluster.admin.query("pipeline", "list", "--json") if len(row["nodes"]) == 3])
    follower = next(name for name, row in cluster.admin.datanodes().items() if row["id"] not in leaders)
    for datanode in set(cluster.datanodes) - {follower}:
        cluster.disks.fill(datanode, 200 * MB)
    # If the follower were full first, the others would get a degraded pipeline.
    time.sleep(3)
    cluster.disks.fill(follower, 2 * MB)
    wait_until("the datanodes are full", lambda: attempt(*it.ozone, "admin", "status").stdout.count("is full") == 3)
    assert client.write(32 * MB, b"b" * (12 * MB)) == 0, "the journal takes no write"
    for number in range(8):
        assert client.request(nbd.TRIM, number * 4 * MB, 4 * MB, flags=nbd.FUA)[0] == 0, "the trim failed"
        # SCM learns of a failed pipeline with a heartbeat.
        time.sleep(2)
    failures = (cluster.root / f"{follower}.log").read_text().count("raft group failed")
    note(f"{failures} pipelines failed")
    assert failures <= 4, "the trims have failed pipelines"
    assert client.request(nbd.READ, 31 * MB, 13 * MB) == (0, bytes(MB) + b"b" * (12 * MB)), "wrong data"
