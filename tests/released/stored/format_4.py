"""Snapshots with a restore and a schedule, an appended file, directory sizes, a key of the Java client, and a disk with a snapshot and a clone."""

import contextlib
from collections.abc import Iterator

from tests.harness import clients, nbd
from tests.released.cluster import Released
from tests.released.stored.format_1 import lines

BUCKETS = {"/vol4/files": "FILE_SYSTEM_OPTIMIZED", "/vol4/objects": "OBJECT_STORE"}
NAMES = ("changed", "deleted", "renamed", "restored")
DISK_BYTES = 4 * nbd.MB


def changes(seed: int) -> list[tuple[int, int, int, bytes]]:
    """NBD requests, each with its command, offset, length and data."""
    writes = [(nbd.WRITE, (number * 37 + seed * 11) % 1000 * 4096, 8192, bytes([seed, number]) * 4096) for number in range(120)]
    return [*writes, (nbd.TRIM, seed << 19, 1 << 18, b"")]


@contextlib.contextmanager
def attached(cluster: Released, disk: str) -> Iterator[nbd.Client]:
    client = nbd.Client(cluster.port("nbd"))
    assert client.go(f"vol4/vms/{disk}") == (nbd.ACK, b"")
    yield client
    client.disconnect()


def change_disk(cluster: Released, disk: str, seed: int) -> None:
    with attached(cluster, disk) as client:
        for change in changes(seed):
            assert client.request(*change) == client.request(nbd.FLUSH) == (0, b"")


def check_disk(cluster: Released, disk: str, *seeds: int) -> None:
    image = bytearray(DISK_BYTES)
    for _, offset, length, data in (change for seed in seeds for change in changes(seed)):
        image[offset : offset + length] = data or bytes(length)
    with attached(cluster, disk) as client:
        differing = [at for at in range(0, DISK_BYTES, nbd.MB) if client.request(nbd.READ, at, nbd.MB) != (0, image[at : at + nbd.MB])]
        assert not differing, disk
        assert client.request(nbd.READ, DISK_BYTES, nbd.BLOCK)[0] == nbd.EINVAL, f"{disk} has grown"


def fill(cluster: Released) -> None:
    cluster.ozone("sh volume create /vol4")
    for bucket, layout in BUCKETS.items():
        cluster.ozone(f"sh bucket create {bucket} --layout {layout}")
        for name in NAMES:
            cluster.put(f"{bucket}/d/{name}", f"first {name}")
        cluster.ozone(f"sh snapshot create {bucket} monday")
        cluster.put(f"{bucket}/d/changed", "second")
        cluster.put(f"{bucket}/d/restored", "spoilt")
        cluster.ozone(f"sh key delete {bucket}/d/deleted")
        cluster.ozone(f"sh key rename {bucket} d/renamed d/moved")
        cluster.ozone(f"sh snapshot create {bucket} tuesday")
        cluster.ozone(f"sh snapshot restore {bucket} monday d/restored")
    cluster.ozone("sh snapshot schedule /vol4/objects --every 7d --keep 17")
    cluster.webhdfs("POST", "/vol4/files/d/changed", "APPEND&data=true", b" and more")
    answer = clients.java(cluster.conf, "sh", "key", "put", "/vol4/objects/java", cluster.file(lines(900, "java")))
    assert answer.code == 0, answer.err

    cluster.ozone("sh bucket create /vol4/vms")
    cluster.ozone("disk create /vol4/vms/web --size 4MB")
    change_disk(cluster, "web", 1)
    cluster.ozone("disk snapshot /vol4/vms/web monday")
    cluster.ozone("disk clone /vol4/vms/web@monday test")
    change_disk(cluster, "web", 2)
    change_disk(cluster, "test", 3)


def check(cluster: Released) -> None:
    keys = {f".snapshot/monday/d/{name}": f"first {name}" for name in NAMES} | {"d/moved": "first renamed", "d/restored": "first restored"}
    keys |= {".snapshot/tuesday/d/changed": "second", ".snapshot/tuesday/d/restored": "spoilt"}
    cluster.assert_contents({f"{bucket}/{key}": text for bucket in BUCKETS for key, text in keys.items()})
    cluster.assert_contents({"/vol4/files/d/changed": "second and more", "/vol4/objects/d/changed": "second"})
    cluster.assert_contents({"/vol4/objects/java": lines(900, "java")})
    assert "17" in cluster.ozone("sh snapshot schedule /vol4/objects")
    assert cluster.ozone("fs -count /vol4/files/d").split()[:3] == ["1", "3", "42"]
    check_disk(cluster, "web@monday", 1)
    check_disk(cluster, "web", 1, 2)
    check_disk(cluster, "test", 1, 3)
