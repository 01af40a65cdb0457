"""A cluster on small disks, which S3 clients fill and empty."""

import concurrent.futures
import dataclasses
import http.client
import itertools
import json
import pathlib
import random
import shutil
import time
from typing import Any

from tests.harness import logs, sigv4
from tests.harness.clusters import Clusters
from tests.harness.disks import mounted
from tests.harness.machines import Machines
from tests.harness.objects import S3_BUCKET, Objects, digest
from tests.harness.options import Options
from tests.harness.process import run
from tests.lockstep.control import is_virtual

MB = 1 << 20
MIXED = [10_000, 10_000, 200_000, 200_000]
MANAGERS = [f"{kind}{number}" for kind in ("om", "scm") for number in (1, 2, 3)]
CLIENTS = 4
# A disk takes Raft logs only while it has 128 MB free, so the logs of smaller data disks have to be elsewhere.
LOG_DISK_BYTES_MIN = 256 * MB
# A write to a full cluster waits for space. After this time, the client asks `status` why.
PUT_SECONDS = 4
PAUSE_SECONDS = 0.2 if is_virtual() else 0.05


class SmallDisks(Machines):
    def __init__(self, options: Options, datanodes: int, settings: dict[str, object]) -> None:
        super().__init__(options, datanodes, settings)
        self.objects = Objects(self)
        self.random = random.Random(options.seed)
        self.sizes: dict[str, int] = {}
        # The objects whose write has timed out. Such a write may still be committed.
        self.unacknowledged: list[str] = []
        self.last_error = ""

    def serve(self, *bucket_options: str) -> None:
        self.begin(len(self.datanodes))
        self.await_registration(*self.datanodes)
        self.objects.start_gateway()
        if bucket_options:
            self.admin.run("sh", "bucket", "set-replication-config", *bucket_options, f"/s3v{S3_BUCKET}")

    def request(self, method: str, name: str, body: bytes, seconds: float) -> bool:
        try:
            status, answer = sigv4.request(self.objects.s3_address, method, f"{S3_BUCKET}/{name}", "tester", "secret", body, seconds=seconds)
        except (OSError, http.client.HTTPException) as error:
            status, answer = 0, repr(error).encode()
        if status not in (200, 204):
            self.last_error = f"{method} {name}: {status} {answer[:400]!r}"
        return status in (200, 204)

    def put(self, size: int, seconds: float = PUT_SECONDS) -> bool:
        name, data = self.objects.new("s3", size)
        if not self.request("PUT", name, data, seconds):
            self.unacknowledged.append(name)
            return False
        self.objects.s3_objects[name], self.sizes[name] = digest(data), size
        return True

    def use_as_volumes(self, datanode: str, disks: list[str]) -> None:
        self.configure(datanode, {"hdds.datanode.dir": ",".join(str(self.disks.points[disk]) for disk in disks)})

    def move_raft_logs(self) -> None:
        """Gives each datanode the directory `ratis` for its Raft logs, which are otherwise on its data disks."""
        for name in self.datanodes:
            self.configure(name, {"hdds.container.ratis.datanode.storage.dir": self.root / "data" / name / "ratis"})

    def leave_free(self, free_bytes: int) -> None:
        """Permanently takes all but `free_bytes` of every disk, as other software might."""
        for disk, point in self.disks.points.items():
            if (excess := self.free(disk) - free_bytes) > 0:
                run("fallocate", "--length", excess, point / "others")

    def take_all_space(self, *disks: str) -> None:
        """Fills these disks completely, as other software might."""
        for disk in disks:
            self.expect_errors(*(f"^{disk.split('/')[0]}: .*{error}" for error in logs.DISK_FULL))
            self.disks.fill(disk, 0)

    def leaders(self) -> set[str]:
        status = json.loads(self.admin.attempt("admin", "status", "--json").stdout)
        return {member["id"] for member in status["ozoneManagers"] + status["scms"] if member["role"] == "LEADER"}

    def stored(self) -> int:
        return sum(self.sizes.values())

    def free(self, disk: str) -> int:
        return shutil.disk_usage(self.root / "data" / disk).free

    def reserves(self, disk: str) -> list[pathlib.Path]:
        return list(self.disks.points[disk].glob("hdds/*/tmp/reserve"))

    def problems(self) -> str:
        report = json.loads(self.admin.attempt("admin", "status", "--json").stdout)
        return "; ".join(f"{it['subject']}: {it['message']}" for it in report["problems"])

    def describe(self) -> str:
        free = {disk: self.free(disk) // 1024 for disk in self.disks.points}
        return f"{self.stored() // MB} MB stored, KB free: {free}; {self.last_error}; status: {self.problems()}"

    def fill(self, sizes: list[int], bytes_min: float) -> int:
        """Writes until at least `bytes_min` are stored and writes are rejected. Returns the stored bytes."""
        # Disks fill within a heartbeat here, so SCM allocates by outdated reports, and datanodes reject the writes.
        self.expect_errors(*(f"^dn[0-9]+: .*{error}" for error in logs.DISK_FULL))

        def is_full() -> bool:
            with concurrent.futures.ThreadPoolExecutor(CLIENTS) as pool:
                list(pool.map(lambda _: all(map(self.put, itertools.cycle(sizes))), range(CLIENTS)))
            return self.stored() >= bytes_min and "out of space" in self.problems()

        self.until(f"the cluster is full with {bytes_min / MB:.0f} MB or more", is_full, self.describe)
        return self.stored()

    def delete_a_third(self) -> None:
        by_size = sorted(self.sizes, key=lambda name: (self.sizes[name], self.random.random()))
        for name in by_size[::3] + self.unacknowledged:
            assert self.request("DELETE", name, b"", self.options.patience), self.last_error
            self.sizes.pop(name, None)
            self.objects.s3_objects.pop(name, None)
        self.unacknowledged.clear()

    def verify(self) -> str:
        """Checks that every acknowledged object reads back. The time limit is per object, since there are thousands."""

        def read(name: str) -> None:
            data = self.until(f"{name} can be read", lambda: self.objects.s3("GET", f"/{name}"))
            assert digest(data) == self.objects.s3_objects[name], f"{name} has wrong bytes"

        with concurrent.futures.ThreadPoolExecutor(CLIENTS) as pool:
            return f"all {len(list(pool.map(read, self.sizes)))} acknowledged objects read back"

    def slowest_write(self, sizes: list[int], seconds: float) -> float:
        """Writes for `seconds`, and returns the duration of the slowest write. No write may fail."""
        end = time.monotonic() + seconds

        def client(size: int) -> float:
            slowest = 0.0
            while (began := time.monotonic()) < end:
                assert self.put(size, self.options.patience), self.last_error
                slowest = max(slowest, time.monotonic() - began)
                time.sleep(PAUSE_SECONDS)
            return slowest

        with concurrent.futures.ThreadPoolExecutor(len(sizes)) as pool:
            return max(pool.map(client, sizes))


def of_datanodes(directory: str, count: int = 3) -> list[str]:
    return [f"dn{number}{directory}" for number in range(1, count + 1)]


def small_disks(
    clusters: Clusters, disks: list[str], disk_bytes: int, datanodes: int = 3, settings: dict[str, object] | None = None, **options: Any
) -> SmallDisks:
    """A cluster that is not started. `disks` are directories of its daemons, such as `om1` or `dn1/hdds`. `options` replace those of the run."""
    cluster = clusters.add(SmallDisks(dataclasses.replace(clusters.options, **options), datanodes, settings or {}))
    clusters.directory("disks")
    cluster.disks = clusters.enter_context(mounted(clusters.root, disks, disk_bytes))
    if disk_bytes < LOG_DISK_BYTES_MIN and disks[0].endswith("/hdds"):
        cluster.move_raft_logs()
    return cluster
