"""The protocol, and the data of disks under real clients and failures of the cluster."""

import contextlib
import hashlib
import json
import os
import pathlib
import random
import signal
import struct
import subprocess
import threading
import time
import urllib.request
from collections.abc import Iterator

from tests.harness import nbd
from tests.harness.machines import BUCKET
from tests.harness.nbd import BLOCK, DISK, MB, Served, attempt, compare, fails, image, run, served, wait_until
from tests.harness.options import Options
from tests.harness.ports import HOST, free_ports
from tests.harness.prerequisites import Unavailable, require_programs
from tests.harness.process import Process
from tests.harness.tls import nbd_certificates


def fio(it: Served, uri: str, *options: str) -> None:
    common = ("--ioengine=nbd", "--size=16M", "--bsrange=512-64k", "--iodepth=16", "--verify=crc32c", "--verify_state_save=0")
    run("fio", f"--aux-path={it.work}", "--name=verify", *common, f"--uri={uri}", *options)


def images(options: Options) -> str:
    """In every layout, qemu-img and fio verify a disk, a snapshot and a clone, also after the server was killed."""
    require_programs("qemu-img", "nbdcopy", "nbdinfo", "fio")
    dice = random.Random(options.seed)
    with served(options) as it:
        first, second = (image(it.work / name, 64 * MB, dice) for name in ("first", "second"))
        for layout in ("FILE_SYSTEM_OPTIMIZED", "OBJECT_STORE", "LEGACY"):
            bucket = f"/vol1/{layout.lower().replace('_', '-')}"
            disk, clone, snapshot = f"{bucket}/vm", f"{bucket}/copy", f"{bucket}/vm@one"
            run(*it.ozone, "sh", "bucket", "create", bucket, "--layout", layout)
            it.disk("create", disk, "--size", "64MB")
            run("nbdcopy", "--flush", first, it.uri(disk))
            it.kill()
            it.start()
            compare(first, it.uri(disk))
            totals = {row["description"]: row["size"] for row in json.loads(run("nbdinfo", "--map", "--totals", "--json", it.uri(disk)))}
            assert 0 < totals["data"] == it.info(disk)["allocatedBytes"] < 64 * MB, f"the disk is not thin: {totals}"

            it.disk("snapshot", disk, "one")
            it.disk("clone", snapshot, clone)
            run("qemu-img", "convert", "-n", "-f", "raw", "-O", "raw", second, it.uri(disk))
            compare(second, it.uri(disk))
            compare(first, it.uri(snapshot))
            compare(first, it.uri(clone))
            for path in (disk, clone):
                fio(it, it.uri(path), "--rw=randwrite", "--end_fsync=1")
            it.disk("snapshot", f"{clone}@two")
            fio(it, it.uri(f"{clone}@two"), "--rw=randwrite", "--verify_only")
            run("qemu-img", "convert", "-f", "raw", "-O", "raw", it.uri(snapshot), it.work / "back")
            assert (it.work / "back").read_bytes() == first.read_bytes(), "the snapshot has changed"

            assert snapshot[1:] in run("nbdinfo", "--list", it.uri("")), "the snapshot is not listed"
            it.disk("resize", clone, "--size", "1TB")
            assert run("nbdinfo", "--size", it.uri(clone)).strip() == str(1 << 40), "the size has not changed"
            for path in (f"{clone}@two", clone, snapshot, disk):
                it.disk("delete", path)
            assert it.key_names(bucket) == [], f"keys are left: {it.key_names(bucket)}"
            run(*it.ozone, "sh", "bucket", "delete", bucket)
        with urllib.request.urlopen(f"http://{HOST}:{it.ports['nbd1'] + 1}/prom") as page:
            assert b"nbd_metrics_written_bytes" in page.read(), "no metrics"
        urllib.request.urlopen(f"http://{HOST}:{it.ports['nbd1'] + 1}/health/ready").close()
    return "three layouts"


def errors(options: Options) -> str:
    """Malformed requests, a quota and a takeover get NBD's errors, and the connection stays in step."""
    with served(options) as it:
        it.disk("create", DISK, "--size", "64MB")
        client = nbd.Client(it.ports["nbd1"])
        for name, text in (("", b"VOLUME/BUCKET/DISK"), (f"{BUCKET}/none", b"disk none not found"), ("/vol1/none/vm", b"bucket /vol1/none")):
            kind, message = client.go(name)
            assert kind == nbd.REPLY_ERROR + 6 and text in message, f"{name}: {kind:#x} {message!r}"
        for code, data, error in ((99, b"x", 1), (7, b"\xff\xff\xff\xff", 3), (3, b"x", 3), (5, b"", 2), (10, bytes(8), 3)):
            assert client.option(code, data)[0] == nbd.REPLY_ERROR + error, f"option {code}"
        assert client.go(DISK)[0] == nbd.ACK, "the handshake cannot go on after errors"
        end, data = 64 * MB, b"x" * BLOCK
        for request, error in (
            ((nbd.WRITE, end - 1, BLOCK, data), nbd.ENOSPC),
            ((nbd.WRITE, (1 << 64) - 1, BLOCK, data), nbd.ENOSPC),
            ((nbd.WRITE, 0, 33 * MB, bytes(33 * MB)), nbd.EINVAL),
            ((nbd.WRITE, 0, BLOCK, data, 1 << 9), nbd.EINVAL),
            ((nbd.WRITE_ZEROES, end, 1), nbd.ENOSPC),
            ((nbd.READ, end - 1, 2), nbd.EINVAL),
            ((nbd.READ, 0, (1 << 32) - 1), nbd.EINVAL),
            ((nbd.TRIM, end, 1), nbd.EINVAL),
            ((nbd.BLOCK_STATUS, 0, 1), nbd.EINVAL),
            ((55,), nbd.EINVAL),
            ((nbd.READ, end, 0), 0),
            ((nbd.WRITE, 3, BLOCK, data, nbd.FUA), 0),
        ):
            assert client.request(*request)[0] == error, f"{request[:3]} should end with {error}"
        assert client.request(nbd.READ, 2, 3) == (0, b"\0xx"), "an unaligned read"
        it.disk("snapshot", DISK, "one")
        assert it.connect(f"{DISK}@one").write(0, data) == nbd.EPERM, "a snapshot takes a write"

        used = json.loads(run(*it.ozone, "sh", "bucket", "info", BUCKET))["usedBytes"]
        run(*it.ozone, "sh", "bucket", "setquota", BUCKET, "--space-quota", f"{used + 100}B")
        assert client.write(MB, b"q" * BLOCK, nbd.FUA) == nbd.ENOSPC, "the quota is not reported"
        run(*it.ozone, "sh", "bucket", "clrquota", BUCKET, "--space-quota")
        wait_until("a flush succeeds", lambda: client.request(nbd.FLUSH)[0] == 0)

        it.start("nbd2")
        other = it.connect(DISK, "nbd2")
        assert other.write(0, data) == 0, "the takeover"
        assert client.write(MB, b"late" * 1024, nbd.FUA) == nbd.EIO, "a fenced server acknowledges a write"
        assert other.request(nbd.READ, MB, 4) == (0, b"qqqq"), "the write that waited for the quota is lost"
        other.socket.sendall(bytes(28))
        assert other.input.read(1) == b"", "a request without the magic number does not end the connection"
    return "all answered as specified"


class Ledger(threading.Thread):
    """Writes numbered blocks and flushes until the server fails, and knows what each block may hold afterwards."""

    def __init__(self, allowed: list[list[int]], client: nbd.Client, dice: random.Random) -> None:
        super().__init__(daemon=True)
        self.allowed, self.client, self.dice, self.flushes = allowed, client, dice, 0

    @staticmethod
    def content(version: int, block: int) -> bytes:
        return struct.pack(">II", version, block if version else 0) * (BLOCK // 8)

    def run(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                blocks = []
                for _ in range(self.dice.choice((1, 1, 8, 40))):
                    first, version = self.dice.randrange(len(self.allowed) - 16), self.dice.randrange(1, 1 << 32)
                    written = range(first, first + self.dice.choice((1, 16)))
                    for block in written:
                        self.allowed[block].append(version)
                    if self.client.write(first * BLOCK, b"".join(self.content(version, block) for block in written)):
                        return
                    blocks += written
                if self.client.request(nbd.FLUSH)[0]:
                    return
                for block in blocks:
                    del self.allowed[block][:-1]
                self.flushes += 1

    def verify(self, client: nbd.Client) -> None:
        error, data = client.request(nbd.READ, 0, len(self.allowed) * BLOCK)
        assert not error, f"the read fails with {error}"
        for block, versions in enumerate(self.allowed):
            found = data[block * BLOCK : (block + 1) * BLOCK]
            version = struct.unpack_from(">I", found)[0]
            assert version in versions and found == self.content(version, block), f"block {block} has {version}, not one of {versions}"
            versions[:] = [version]


def power_cut(options: Options) -> str:
    """What was flushed survives power cuts of the whole cluster under load, and no sector is torn."""
    dice, allowed, flushes = random.Random(options.seed), [[0] for _ in range(2048)], 0
    with served(options, on_images=True) as it:
        it.disk("create", DISK, "--size", len(allowed) * BLOCK)
        client = it.connect(DISK)
        for _ in range(3):
            ledger, wanted = Ledger(allowed, client, dice), dice.randrange(50, 250)
            ledger.start()
            wait_until("the load runs", lambda ledger=ledger, wanted=wanted: ledger.flushes >= wanted)
            names = [*it.daemons.managers, *it.daemons.datanodes]
            it.daemons.cut_power("nbd1", *names)
            ledger.join()
            it.daemons.up(*names)
            it.daemons.until("SCM leaves safe mode", it.daemons.is_out_of_safe_mode)
            it.start()
            client, flushes = it.connect(DISK), flushes + ledger.flushes
            ledger.verify(client)
    return f"3 power cuts, {flushes} flushes"


def cold_data(options: Options) -> str:
    """A disk stays intact while its keys are converted to erasure coding under load, and `fsck` finds it healthy."""
    dice, allowed = random.Random(options.seed), [[0] for _ in range(2048)]
    with served(options, {"ozonide.om.conversion.grace.period": "1s"}, datanodes=5) as it:
        it.disk("create", DISK, "--size", "64MB")
        cold, client = dice.randbytes(16 * MB), it.connect(DISK)
        assert client.write(32 * MB, cold, nbd.FUA) == 0 and client.request(nbd.READ, 32 * MB, len(cold)) == (0, cold), "the first read"
        ledger = Ledger(allowed, it.connect(DISK), dice)
        ledger.start()
        run(*it.ozone, "sh", "bucket", "convert", BUCKET, "--type", "EC", "--replication", "rs-3-2-1024k", "--wait")
        assert client.request(nbd.READ, 32 * MB, len(cold)) == (0, cold), "the data differ after the conversion"
        it.kill()
        ledger.join()
        it.start()
        client = it.connect(DISK)
        ledger.verify(client)
        assert client.request(nbd.READ, 32 * MB, len(cold)) == (0, cold), "the erasure-coded data differ"
        assert '"EC"' in run(*it.ozone, "sh", "key", "list", "--all", BUCKET), "nothing was converted"
        run(*it.ozone, "admin", "fsck", BUCKET)
    return f"{ledger.flushes} flushes meanwhile"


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
    """Until the disk fails."""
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


def ext4(options: Options) -> str:
    """An ext4 passes e2fsck and has every synced file after its server was killed or frozen under load and another took over."""
    require_programs("mkfs.ext4", "e2fsck")
    dice, synced = random.Random(options.seed), {}
    with served(options) as it:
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
    return f"{len(synced)} synced files"


def iscsi(options: Options) -> str:
    """With the manual's commands, an iSCSI initiator keeps its disk through a crash of the server, and frees space by a discard."""
    require_programs("tgtd", "tgtadm", "iscsi-readcapacity16", "qemu-img", "qemu-storage-daemon")
    if "iscsi" not in run("qemu-img", "--help") or os.geteuid() or not os.path.exists("/dev/fuse"):
        raise Unavailable("this needs root, /dev/fuse and the iSCSI driver of qemu-img")
    with served(options) as it, contextlib.ExitStack() as cleanup:
        it.disk("create", DISK, "--size", "32MB")
        source, port, file = image(it.work / "source", 32 * MB, random.Random(options.seed)), free_ports(1), it.work / "web.disk"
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
    return "32 MB both ways"


def secure(options: Options) -> str:
    """A secure cluster requires TLS, and a client has the rights of the user that its certificate names."""
    require_programs("qemu-io", "openssl")
    root, port = options.root, free_ports(1)
    local = [str(options.binary), *"local run --secure --nbd --datanodes 1 --scm-port 0 --om-port 0 --data-dir".split(), str(root / "data")]
    fails("ozonide.nbd.tls.dir must be set", *local)
    server = nbd_certificates(root, "ca", "server", "server")
    process = Process([*local, f"-Dozonide.nbd.tls.dir={server}", f"-Dozonide.nbd.address={HOST}:{port}"], root / "local.log")

    def qemu_io(directory: pathlib.Path, command: str) -> tuple[str, ...]:
        disk = f"driver=nbd,server.type=inet,server.host={HOST},server.port={port},export=vol/disks/vm,tls-creds=tls"
        return ("qemu-io", "--object", f"tls-creds-x509,id=tls,endpoint=client,dir={directory}", "--image-opts", disk, "-c", command)

    try:
        wait_until("the cluster runs", lambda: "Ctrl-C" in process.log.read_text() or not process.alive())
        assert process.alive(), process.log.read_text()
        ozone = (options.binary, "--config", root / "data/conf")
        run(*ozone, "sh", "volume", "create", "/vol")
        run(*ozone, "sh", "volume", "addacl", "/vol", "-a", "world::r")
        run(*ozone, "sh", "bucket", "create", "/vol/disks")
        run(*ozone, "sh", "bucket", "addacl", "/vol/disks", "-a", "user:alice:a,user:alice:a[DEFAULT],user:carol:rl,user:carol:rl[DEFAULT]")
        run(*ozone, "disk", "create", "/vol/disks/vm", "--size", "16MB")
        alice, bob, forged = (nbd_certificates(root, issuer, user, "client") for issuer, user in (("ca", "alice"), ("ca", "bob"), ("other", "alice")))
        run(*qemu_io(alice, "write -P 7 0 1M"))
        run(*qemu_io(alice, "read -P 7 0 1M"))
        carol = nbd_certificates(root, "ca", "carol", "client")
        fails("not permitted", *qemu_io(carol, "write -P 8 0 1M"))
        run(*qemu_io(carol, "read -P 7 0 1M"))
        fails("PERMISSION_DENIED", *qemu_io(bob, "read 0 512"))
        (forged / "ca-cert.pem").write_bytes((root / "ca.pem").read_bytes() + (root / "other.pem").read_bytes())
        fails("", *qemu_io(forged, "read 0 512"))
        # GnuTLS withholds a certificate from an issuer that the server does not name.
        causes = ("UnknownIssuer", "no certificates")
        wait_until("the foreign certificate is logged", lambda: any(cause in process.log.read_text() for cause in causes))
        assert nbd.Client(port).go("vol/disks/vm")[0] == nbd.REPLY_ERROR + 5, "a client without TLS is served"
        owners = {key["owner"] for key in json.loads(run(*ozone, "sh", "key", "list", "--all", "/vol/disks")) if "/log/" in key["name"]}
        if owners != {"alice"}:
            raise AssertionError(f"the log belongs to {owners}")
    finally:
        process.kill()
    return "alice writes and carol reads; bob, a foreign certificate and plain NBD are rejected"


ALL = [images, errors, ext4, iscsi, secure, power_cut, cold_data]
