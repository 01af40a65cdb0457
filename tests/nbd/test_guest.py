"""Block volumes under a real Linux guest, whose kernel is downloaded from Debian. Needs qemu-system-x86, cpio and e2fsprogs."""

import random
import time
from collections.abc import Callable

from tests.harness.clusters import Clusters
from tests.harness.machines import BUCKET
from tests.harness.nbd import DISK, MB, Served, run, served, wait_until
from tests.harness.prerequisites import require_programs
from tests.nbd import linux
from tests.nbd.linux import Linux, booted

KILLS = 20
OUTAGE_SECONDS = 180
# The data reach the disk before the pause, and only the sync after it flushes them.
WRITE_FILES = (
    "(n=0; while [ ! -e /tmp/stop ]; do n=$((n+1)); head -c $((4096 * (n % 50 + 1))) /dev/urandom > /tmp/data;"
    " dd if=/tmp/data of=/vm/$n bs=64k oflag=direct status=none && usleep 200000 && sync /vm/$n /vm || touch /tmp/failed /tmp/stop;"
    ' echo "$(md5sum < /tmp/data | cut -c-32)  /vm/$n" >> /tmp/sums; done) &'
)


def create_ext4(it: Served, disk: str) -> str:
    require_programs("mkfs.ext4", "qemu-img")
    it.disk("create", disk, "--size", "256MB")
    export = it.attach(disk)
    run("mkfs.ext4", "-q", "-F", it.work / "ext4", "256M")
    run("qemu-img", "convert", "-n", "-f", "raw", "-O", "raw", it.work / "ext4", it.uri(export))
    return export


def stop_cluster(it: Served) -> list[str]:
    names = [*it.daemons.managers, *it.daemons.datanodes]
    for name in names:
        it.kill(name)
    return names


def await_files(guest: Linux, more: int) -> None:
    def count() -> int:
        return int(guest.sh("if [ -e /tmp/failed ]; then dmesg | tail; false; else wc -l < /tmp/sums; fi"))

    goal = count() + more
    wait_until("the guest syncs files", lambda: count() >= goal, 300)


def test_a_virtio_guest_keeps_its_synced_files(clusters: Clusters, seed: int, note: Callable[[str], None]) -> None:
    """A guest with the manual's options syncs files through 20 kills and a restart of its server, an outage, and the growth of its disk."""
    dice = random.Random(seed)
    it = served(clusters)
    with booted(it.work, "-drive", f"{it.qemu_options(create_ext4(it, DISK))},id=web,if=virtio,discard=unmap") as guest:
        guest.sh("mkdir /vm && mount -o discard /dev/vda /vm && touch /tmp/sums")
        guest.sh(WRITE_FILES)
        for _ in range(KILLS):
            await_files(guest, 2)
            time.sleep(dice.random() / 2)
            it.restart()
        await_files(guest, 2)
        it.daemons.down("nbd1")
        it.start()
        await_files(guest, 2)
        names = stop_cluster(it)
        time.sleep(OUTAGE_SECONDS)
        it.daemons.up(*names)
        await_files(guest, 5)
        sums = guest.sh("touch /tmp/stop; wait; cat /tmp/sums")

        it.disk("resize", DISK, "--size", "512MB", "--reconnect")
        guest.monitor('qemu-io web "read 0 512"')
        guest.monitor("block_resize web 512M")
        wait_until("the guest sees the new size", lambda: guest.sh("blockdev --getsize64 /dev/vda") == str(512 * MB))
        guest.sh("dd if=/init of=/dev/vda bs=1M seek=500 conv=fsync")
        guest.sh("[ ! -e /tmp/failed ] && ! dmesg | grep -E 'I/O error|EXT4-fs (error|warning)|Aborting'")
        it.restart(loses_journals=True)
    with booted(it.work, "-drive", f"{it.qemu_options(it.attach(DISK, '--force'))},if=virtio") as guest:
        found = guest.sh("mkdir /vm && mount /dev/vda /vm && md5sum /vm/[0-9]*")
    wrong = set(sums.splitlines()) - set(found.splitlines())
    assert not wrong, f"synced files differ after a power cut: {wrong}"
    note(f"{len(sums.splitlines())} synced files are right, and the guest saw no error")


def test_kernel_nbd_clients_survive_an_outage(clusters: Clusters, note: Callable[[str], None]) -> None:
    """Which ways to connect the kernel's NBD driver survive an outage of the cluster, and which a restart of the server."""
    it = served(clusters)
    with booted(it.work, "-nic", "user,model=virtio-net-pci") as guest:
        clients = ("qemu-nbd", "nbd-client", "nbd-client -persist", "nbd-client -connections 4", "nbd-client -timeout 30")
        for number, client in enumerate(clients):
            export, device = create_ext4(it, f"{BUCKET}/vm{number}"), f"/dev/nbd{number}"
            if client == "qemu-nbd":
                guest.sh(f"qemu-nbd --connect {device} --discard unmap --image-opts {it.qemu_options(export, host=linux.HOST)}")
            else:
                guest.sh(f"{client} {linux.HOST} {it.ports['nbd1']} {device} -name {export}")
            guest.sh(f"sleep 1; mkdir /vm{number} && mount {device} /vm{number}")
        write = f"rm -f /tmp/ok*; for n in $(seq 0 {len(clients) - 1}); do (cp /init /vm$n && sync /vm$n/init && echo $n > /tmp/ok$n) 2>&- & done"

        def survivors() -> list[str]:
            return [clients[int(number)] for number in guest.sh("wait; cat /tmp/ok*").split()]

        names = stop_cluster(it)
        guest.sh(write)
        time.sleep(OUTAGE_SECONDS)
        it.daemons.up(*names)
        of_outage = survivors()
        it.restart()
        guest.sh(write)
        of_restart = survivors()
    result = f"the outage: {of_outage}; the restart too: {of_restart}"
    assert {"qemu-nbd", "nbd-client"} <= set(of_outage) and "qemu-nbd" in of_restart, result
    note(result)
