"""A disk as a block device: below ext4 on a loop device, and behind an iSCSI target."""

import contextlib
import hashlib
import os
import pathlib
import random
import signal
import subprocess
import threading
import time
from collections.abc import Callable, Iterator

from tests.harness import nbd
from tests.harness.clusters import Clusters
from tests.harness.nbd import DISK, MB, Served, attempt, compare, image, run, served, wait_until
from tests.harness.ports import HOST, free_ports
from tests.harness.prerequisites import Unavailable, require_programs
from tests.harness.process import Process


@contextlib.contextmanager
def as_file(it: Served, uri: str) -> Iterator[pathlib.Path]:
    """The disk as a file, through FUSE."""
    require_programs("nbdfuse")
    if os.geteuid() or not os.path.exists("/dev/fuse"):
        raise Unavailable("FUSE needs root and /dev/fuse")
    directory = it.work / f"fuse-{time.monotonic_ns()}"
    directory.mkdir()
    process = subprocess.Popen(["nbdfuse", directory / "disk", uri], stdin=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    try:
        wait_until("nbdfuse has mounted", lambda: process.poll() is not None or (directory / "disk").exists())
        assert process.poll() is None, "nbdfuse has failed"
        yield directory / "disk"
    finally:
        attempt("umount", "--lazy", directory)
        process.kill()
        process.wait()


@contextlib.contextmanager
def mounted(file: pathlib.Path, directory: pathlib.Path, *options: str) -> Iterator[pathlib.Path]:
    directory.mkdir(exist_ok=True)
    run("mount", "-o", ",".join(("loop", *options)), file, directory)
    try:
        yield directory
    finally:
        attempt("umount", directory)


def write_files(directory: pathlib.Path, synced: dict[str, str], dice: random.Random) -> None:
    """Writes and syncs files until the disk fails."""
    with contextlib.suppress(OSError):
        while True:
            name, data = f"{dice.getrandbits(64):x}", dice.randbytes(dice.choice((100, 9_000, 300_000)))
            with (directory / name).open("wb") as file:
                file.write(data)
                file.flush()
                os.fsync(file.fileno())
            synced[name] = hashlib.sha256(data).hexdigest()
            if len(synced) % 3 == 0 and dice.random() < 0.5:
                del synced[oldest := next(iter(synced))]
                (directory / oldest).unlink()


def test_ext4_keeps_synced_files_through_takeovers(clusters: Clusters, seed: int, note: Callable[[str], None]) -> None:
    """An ext4 passes e2fsck and has every synced file after its server was killed or frozen under load and another took over."""
    require_programs("mkfs.ext4", "e2fsck")
    dice, synced = random.Random(seed), {}
    it = served(clusters)
    it.disk("create", DISK, "--size", "256MB")
    with as_file(it, it.uri(DISK)) as file:
        run("mkfs.ext4", "-q", "-F", file)
    export = it.attach(DISK)
    for server, other, stop in (("nbd1", "nbd2", signal.SIGKILL), ("nbd2", "nbd3", signal.SIGSTOP)):
        it.start(other)
        with as_file(it, it.uri(export, server)) as file, mounted(file, it.work / "mnt", "discard") as directory:
            load, wanted = threading.Thread(target=write_files, args=(directory, synced, dice)), len(synced) + 60
            load.start()
            try:
                wait_until("files are written", lambda wanted=wanted: len(synced) >= wanted)
                it.daemons.processes[server].child.send_signal(stop)
                export = it.attach(DISK, "--force")
                it.daemons.processes[server].child.send_signal(signal.SIGCONT)
                load.join(60)
                assert not load.is_alive(), "the fenced server goes on taking writes"
            finally:
                it.kill(server)
                load.join()
        with as_file(it, it.uri(export, other)) as file:
            run("e2fsck", "-p", "-E", "journal_only", file)
            run("e2fsck", "-f", "-n", file)
            with mounted(file, it.work / "mnt", "ro") as directory:
                for name, digest in synced.items():
                    assert hashlib.sha256((directory / name).read_bytes()).hexdigest() == digest, f"{name} differs"
    note(f"{len(synced)} synced files")


def test_iscsi_survives_a_server_crash(clusters: Clusters, seed: int) -> None:
    """With the manual's commands, an iSCSI initiator keeps its disk through a crash of the server, and frees space by a discard."""
    require_programs("tgtd", "tgtadm", "iscsi-readcapacity16", "qemu-img", "qemu-storage-daemon")
    if "iscsi" not in run("qemu-img", "--help") or os.geteuid() or not os.path.exists("/dev/fuse"):
        raise Unavailable("this needs root, /dev/fuse and the iSCSI driver of qemu-img")
    it = served(clusters)
    with contextlib.ExitStack() as cleanup:
        it.disk("create", DISK, "--size", "32MB")
        source, port, file = image(it.work / "source", 32 * MB, random.Random(seed)), free_ports(1), it.work / "web.disk"
        recipe = nbd.MANUAL.read_text().split("### iSCSI")[1].split("```")[1].replace("$nbd", it.qemu_options(it.attach(DISK)))
        recipe = recipe.replace("/run/web.disk", str(file)).replace("192.0.2.7", HOST).replace("tgtadm", f"tgtadm -C {port}")
        _, touch, export, *administration = (line.removesuffix("&").split() for line in recipe.splitlines())
        run(*touch)
        cleanup.callback(attempt, "umount", "--lazy", file)
        for daemon in (export, ["tgtd", "-f", "-C", str(port), "--iscsi", f"portal={HOST}:{port}"]):
            cleanup.callback(Process(daemon, it.work / f"{daemon[0]}.log").kill)
        wait_until("both run", lambda: file.stat().st_size and not attempt("tgtadm", "-C", port, "--op", "show", "--mode", "target").returncode)
        for command in administration:
            run(*command)
        url = f"iscsi://{HOST}:{port}/{administration[0][-1]}/1"
        assert run("iscsi-readcapacity16", "-s", url).strip() == str(32 * MB), "the size differs"
        run("qemu-img", "convert", "-n", "-t", "writeback", "-f", "raw", "-O", "raw", source, url)
        # What the initiator has flushed is in the cluster.
        compare(source, it.uri(DISK))
        it.restart()
        compare(source, url)
        run("qemu-io", "-f", "raw", "--discard", "unmap", url, "-c", "discard 0 32M", "-c", "write -P 7 0 1M")
        it.io(DISK, "read -P 7 0 1M")
        assert it.info(DISK)["allocatedBytes"] == MB, f"the discard has freed too little: {it.info(DISK)}"
