"""The data of disks under real clients, power cuts and conversions."""

import contextlib
import json
import random
import struct
import threading
import urllib.request
from collections.abc import Callable

from tests.harness import nbd
from tests.harness.clusters import Clusters
from tests.harness.machines import BUCKET
from tests.harness.nbd import BLOCK, DISK, MB, Served, compare, image, run, served, wait_until
from tests.harness.ports import HOST
from tests.harness.prerequisites import require_programs


def fio(it: Served, uri: str, *options: str) -> None:
    common = ("--ioengine=nbd", "--size=16M", "--bsrange=512-64k", "--iodepth=16", "--verify=crc32c", "--verify_state_save=0")
    run("fio", f"--aux-path={it.work}", "--name=verify", *common, f"--uri={uri}", *options)


def test_disks_snapshots_and_clones_verify_in_every_layout(clusters: Clusters, seed: int) -> None:
    """In every layout, qemu-img and fio verify a disk, a snapshot and a clone, also after the server was killed."""
    require_programs("qemu-img", "nbdcopy", "nbdinfo", "fio")
    dice = random.Random(seed)
    it = served(clusters)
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


def test_flushed_writes_survive_power_cuts(clusters: Clusters, seed: int, note: Callable[[str], None]) -> None:
    """What was flushed survives power cuts of the whole cluster under load, and no sector is torn."""
    dice, allowed, flushes = random.Random(seed), [[0] for _ in range(2048)], 0
    it = served(clusters, on_images=True)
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
    note(f"3 power cuts, {flushes} flushes")


def test_a_disk_survives_conversion_to_erasure_coding(clusters: Clusters, seed: int, note: Callable[[str], None]) -> None:
    """A disk stays intact while its keys are converted to erasure coding under load, and `fsck` finds it healthy."""
    dice, allowed = random.Random(seed), [[0] for _ in range(2048)]
    it = served(clusters, {"ozonide.om.conversion.grace.period": "1s"}, datanodes=5)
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
    note(f"{ledger.flushes} flushes meanwhile")
