"""Clients that reconnect, are replaced, give connections up, or only read."""

import json
import os
import signal
import threading
import time

from tests.harness import nbd
from tests.harness.clusters import Clusters
from tests.harness.machines import BUCKET
from tests.harness.nbd import BLOCK, DISK, MB, Served, fails, run, served, wait_until
from tests.harness.prerequisites import Unavailable, require_programs


def test_unflushed_writes_survive_a_server_crash(clusters: Clusters) -> None:
    """QEMU's unflushed writes survive the death of the server. If the journal is lost too, a QEMU with a token is rejected."""
    it = served(clusters)
    it.disk("create", DISK, "--size", "64MB")
    with it.qemu(DISK) as vm:
        vm.require("write -P 2 0 1M")
        it.restart()
        vm.require("flush", "read -P 2 0 1M", "write -f -P 2 0 4k")
    export = it.attach(DISK)
    with it.qemu(export, delay=1) as vm:
        vm.require("write -P 3 0 1M")
        it.restart(loses_journals=True)
        assert not vm.succeeds("write -f -P 4 1M 4k"), "a client goes on although its writes are lost"
    fails("attach --force", "qemu-img", "info", it.uri(export))
    it.io(it.attach(DISK, "--force"), "read -P 0 1M 4k")


def test_a_client_keeps_its_disk_through_a_server_restart(clusters: Clusters) -> None:
    """After a restart of its server, a client keeps its disk although a reader passes, and is served although its journal is read-only."""
    if os.geteuid():
        raise Unavailable("mounting requires root")
    it = served(clusters)
    it.disk("create", DISK, "--size", "64MB")
    with it.qemu(DISK, delay=5) as vm:
        vm.require("write -P 1 0 1M")
        it.daemons.down("nbd1")
        it.start()
        it.io(DISK, "read -P 1 0 1M")
        fails("is in use", *it.ozone, "disk", "delete", DISK)
        vm.require("write -P 2 0 1M")
        it.kill()
        run("mount", "--bind", "-o", "ro", it.journals, it.journals)
        try:
            it.start()
            vm.require("read -P 2 0 1M", "write -P 3 0 1M")
            it.restart()
            vm.require("read -P 3 0 1M")
        finally:
            run("umount", "--lazy", it.journals)


def test_a_replaced_client_stays_fenced(clusters: Clusters) -> None:
    """Readers disturb no writer, through any server or link. A machine that was replaced stays fenced when it reconnects."""
    require_programs("nbdinfo")
    it = served(clusters)
    it.disk("create", DISK, "--size", "64MB")
    it.start("nbd2")
    run(*it.ozone, "sh", "bucket", "link", BUCKET, "/vol1/link")
    with it.qemu(DISK) as vm:
        vm.require("write -f -P 1 0 1M")
        run("qemu-img", "info", "-U", it.uri(DISK, "nbd2"))
        run("nbdinfo", "--size", it.uri("/vol1/link/vm"))
        vm.require("write -f -P 2 0 1M", "write -P 3 0 1M")
    it.io(DISK, "read -P 3 0 1M", server="nbd2")
    with it.qemu(it.attach(DISK), delay=1) as old:
        old.require("write -f -P 4 0 1M")
        fails("is attached", *it.ozone, "disk", "attach", DISK)
        with it.qemu(it.attach(DISK, "--force"), "nbd2") as new:
            for pattern in (5, 6):
                new.require(f"write -f -P {pattern} 0 1M")
                assert not old.succeeds("write -f -P 9 0 1M"), "the old machine writes"
                it.restart()
            new.require("read -P 6 0 1M")
            assert it.connect(DISK).write(0, b"x") == nbd.EPERM, "the plain name is writable"


def test_a_recreated_snapshot_serves_its_own_content(clusters: Clusters) -> None:
    """A new snapshot is not served with the content of a deleted one that still has a reader."""
    it = served(clusters)
    it.disk("create", DISK, "--size", "64MB")
    it.disk("snapshot", DISK, "nightly")
    hung = it.connect(f"{DISK}@nightly")
    it.io(DISK, "write -P 2 0 1M")
    it.disk("delete", f"{DISK}@nightly")
    it.disk("snapshot", DISK, "nightly")
    it.io(f"{DISK}@nightly", "read -P 2 0 1M")
    wait_until("the old reader fails", lambda: hung.request(nbd.READ, 0, 1)[0] == nbd.EIO)


def give_up(it: Served, sector: int, is_socket_full: bool) -> bytes:
    """Returns what a sector holds after a connection with a waiting write to it was closed."""
    old, new, om = it.connect(DISK), it.connect(DISK), it.daemons.processes["om1"].child
    assert new.write(sector, b"0" * BLOCK, nbd.FUA) == 0, "the first write"
    om.send_signal(signal.SIGSTOP)
    try:
        for offset in (sector + MB, sector + 33 * MB, sector + 65 * MB)[: 2 + is_socket_full]:
            old.socket.settimeout(2)
            old.send(nbd.WRITE, offset, 32 * MB, b"x" * (32 * MB))
            old.send(nbd.WRITE, sector, BLOCK, b"1" * BLOCK)
            if offset == sector + MB:
                assert old.reply() == old.reply() == 0, "the window is too small"
    except TimeoutError:
        assert is_socket_full, "the server has stopped reading"
    finally:
        old.close()
        threading.Timer(2, om.send_signal, [signal.SIGCONT]).start()
    assert new.write(sector, b"1" * BLOCK) == new.write(sector, b"2" * BLOCK, nbd.FUA) == 0, "the repeated write"
    time.sleep(2)
    return new.request(nbd.READ, sector, 1)[1]


def test_writes_of_a_closed_connection_do_not_overwrite_newer_ones(clusters: Clusters) -> None:
    """The waiting writes of a closed connection do not overwrite newer ones. Writes that precede a disconnect request are executed."""
    it = served(clusters)
    it.disk("create", DISK, "--size", "1GB")
    for number in range(4):
        assert give_up(it, number * 128 * MB, number % 2 == 1) == b"2", "a write of a closed connection came last"
    client = it.connect(DISK)
    for index in range(50):
        client.send(nbd.WRITE, index, 1, b"d")
    client.disconnect()
    assert it.connect(DISK).request(nbd.READ, 0, 50)[1] == b"d" * 50, "writes before a disconnect request are lost"


def test_reads_wait_while_all_datanodes_are_down(clusters: Clusters) -> None:
    """A read waits while all datanodes are down, and so does QEMU while its server is restarted meanwhile."""
    it = served(clusters)
    it.disk("create", DISK, "--size", "64MB")
    with it.qemu(DISK, delay=300) as vm:
        vm.require("write -f -P 1 0 1M")
        it.daemons.down(*it.daemons.datanodes)
        vm.require("write -P 2 1M 1M")

        def recover() -> None:
            it.daemons.down("nbd1")
            it.start()
            it.daemons.up(*it.daemons.datanodes)

        (timer := threading.Timer(20, recover)).start()
        try:
            vm.require("read -P 1 0 1M", "flush", "read -P 2 1M 1M")
        finally:
            timer.join()


def test_qemu_img_maps_a_sparse_disk(clusters: Clusters) -> None:
    """`qemu-img` maps a disk of which every second block is written. It asks for one run at a time."""
    require_programs("fio", "qemu-img")
    it = served(clusters)
    it.disk("create", DISK, "--size", "128MB")
    run("fio", "--name=sparse", "--ioengine=nbd", f"--uri={it.uri(DISK)}", "--rw=write:4k", "--bs=4k", "--iodepth=32", "--io_size=64M")
    runs = json.loads(run("timeout", 60, "qemu-img", "map", "--output=json", "-f", "raw", it.uri(DISK)))
    assert [(row["length"], row["data"]) for row in runs] == [(BLOCK, True), (BLOCK, False)] * 16_384, f"a wrong map: {runs[:4]}"


def test_an_idle_client_keeps_its_token_through_a_power_cut(clusters: Clusters) -> None:
    """The token of a client that was idle when its machine lost power stays valid."""
    it = served(clusters)
    it.disk("create", DISK, "--size", "64MB")
    export = it.attach(DISK)
    client = it.connect(export)
    assert client.write(0, b"a") == 0, "the write"
    time.sleep(20)
    it.restart(loses_journals=True)
    assert it.connect(export).request(nbd.READ, 0, 1) == (0, b"a"), "the write is lost"


def test_a_removed_directory_of_journals_comes_back(clusters: Clusters) -> None:
    """A disk gets a journal although the directory was removed under the server."""
    it = served(clusters)
    it.disk("create", DISK, "--size", "64MB")
    next(it.journals.iterdir()).rmdir()
    client = it.connect(DISK)
    assert client.write(0, b"a") == 0 and list(it.journals.glob("*/*.journal")), "the disk has no journal"
