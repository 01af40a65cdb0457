"""Scenarios in which datanodes are away, differ in their settings, or have a failing disk. None cuts power."""

import contextlib
import itertools
import os
import pathlib
import shutil
import subprocess
import time
from collections.abc import Callable, Iterator

from tests.harness.machines import BUCKET, Machines, machines
from tests.harness.objects import Objects
from tests.harness.options import Options
from tests.harness.preload import Errors
from tests.harness.prerequisites import Unavailable

PACKED = "ozonide.datanode.small.blocks.packed"
# A lost disk may add so much to twice the slowest read before it, in seconds.
READ_DELAY_MAX = 1
# Longer than a datanode waits for a failing disk.
READ_SECONDS = 30


def decommission(daemons: Machines, *names: str) -> None:
    known = daemons.admin.datanodes()
    daemons.admin.run("admin", "datanode", "decommission", *(f"{known[name]['ipAddress']}:{daemons.admin.port(name)}" for name in names))
    is_done = lambda: all(daemons.admin.datanodes()[name]["opState"] == "DECOMMISSIONED" for name in names)  # noqa: E731
    daemons.until("the decommissioning ends", is_done, lambda: (daemons.admin.report()[1], daemons.replica_states()))


def lagging_replica(options: Options) -> str:
    """All writers are away; the one that lagged returns first. Its replicas must not replace the complete ones."""
    containers = {"ozone.scm.pipeline.owner.container.count": 12, "ozone.scm.pipeline.per.metadata.disk": 12, "ozone.scm.datanode.pipeline.limit": 1}
    with machines(options, containers, datanodes=6, on_images=False) as daemons:
        daemons.begin()
        objects, pipelines = Objects(daemons), daemons.admin.pipelines()
        for _ in range(3):
            objects.put([4096] * 400)
        daemons.down("dn3")
        objects.put([4096] * 600)
        daemons.down("dn1", "dn2")
        daemons.up("dn4", "dn5", "dn6")
        daemons.await_removal(pipelines)
        daemons.until("the writers are dead", lambda: daemons.admin.datanodes()["dn2"]["healthState"] == "DEAD")
        for returning in (["dn3"], ["dn1", "dn2"]):
            daemons.await_replication_passes(6)
            daemons.up(*returning)
            daemons.await_registration(*returning)
        daemons.await_replication_passes(7)

        def replicas_agree() -> bool:
            replicas = [list(daemons.admin.replicas(id).values()) for id in daemons.admin.containers()]
            return all(len(of) == 3 and len({(row["state"], row["sequenceId"]) for row in of}) == 1 for of in replicas if of)

        daemons.until("each container has three replicas with one sequence id", replicas_agree, daemons.replica_states)
        return objects.verify()


def packing_enabled(options: Options) -> str:
    """Datanodes that do not pack small blocks import packed replicas, and begin to pack at a restart."""
    with machines(options, {"hdds.datanode.block.deleting.service.interval": "2s"}, datanodes=6, on_images=False) as daemons:
        daemons.begin()
        objects, old, new = Objects(daemons), daemons.datanodes[:3], daemons.datanodes[3:]
        objects.put([4096] * 1000)
        for name in new:
            daemons.configure(name, {PACKED: "false"})
        daemons.up(*new)
        daemons.await_registration(*new)
        decommission(daemons, *old)
        daemons.down(*old)
        objects.verify()
        daemons.down(*new)
        for name in new:
            daemons.configure(name, {PACKED: "true"})
        daemons.up(*new)
        daemons.until("the blocks are packed", lambda: not any(any((daemons.root / "data" / name).rglob("*.block")) for name in new))
        return objects.verify()


@contextlib.contextmanager
def first_sync_fails(pid: int, file: pathlib.Path, trace: pathlib.Path) -> Iterator[None]:
    """In each thread of a process. Syncs and writes of the file are recorded in `trace`."""
    if not shutil.which("strace"):
        raise Unavailable("strace is not installed")
    calls = ["-e", "trace=fdatasync,fsync,pwrite64,pwritev,write", "-e", "inject=fdatasync,fsync:error=EIO:when=1"]
    with subprocess.Popen(["strace", "-f", "-o", trace, "-P", file, *calls, "-p", str(pid)], stderr=subprocess.PIPE, text=True) as strace:
        try:
            if "attached" not in (said := strace.stderr.readline()):
                raise Unavailable(f"strace cannot attach: {said.strip()}")
            yield
        finally:
            strace.terminate()


def failed_sync(options: Options) -> str:
    """A sync of a pack fails. Linux reports that once, so the replica is rewritten or UNHEALTHY, never CLOSED by a second sync."""
    with machines(options, on_images=False) as daemons:
        daemons.begin()
        objects, trace, data = Objects(daemons), daemons.root / "strace.txt", daemons.root / "data" / "dn1"
        objects.put([4096] * 50)
        pack = daemons.until("dn1 has a pack", lambda: max(data.rglob("*.pack"), key=lambda path: path.stat().st_size, default=None))
        container = int(pack.parent.parent.name)

        def final_state() -> str | None:
            state = daemons.admin.replicas(container).get("dn1", {"state": "deleted"})["state"]
            return None if state in ("OPEN", "CLOSING") else state

        # Held open, to see whether the pack is replaced by another file.
        with pack.open("rb") as original, first_sync_fails(daemons.processes["dn1"].child.pid, pack, trace):
            daemons.admin.run("admin", "container", "close", container)
            daemons.until("a sync of the pack fails", lambda: "INJECTED" in trace.read_text())
            state = daemons.until("the replica closes or fails", final_state)
            is_replaced = os.fstat(original.fileno()).st_nlink == 0
        is_rewritten = "write" in trace.read_text().partition("INJECTED")[2]
        if state in ("CLOSED", "QUASI_CLOSED") and not is_rewritten and not is_replaced:
            raise AssertionError(f"the replica is {state} after a failed sync, and nothing was written again: see {trace.name}")
        return f"the replica is {'replaced' if is_replaced else 'rewritten' if is_rewritten else state}; {objects.verify()}"


def slowest_read(daemons: Machines, names: list[str], seconds: float) -> float:
    slowest, end = 0.0, time.monotonic() + seconds
    for name in itertools.takewhile(lambda _: time.monotonic() < end, itertools.cycle(names)):
        began = time.monotonic()
        daemons.admin.run("fs", "-get", "-f", f"{BUCKET}/{name}", daemons.root / "work" / "read")
        slowest = max(slowest, time.monotonic() - began)
    return slowest


def reads_beside(options: Options, break_disk: Callable[[Machines, str, pathlib.Path], None]) -> str:
    with machines(options, {"hdds.container.report.interval": "3s"}, on_images=False) as daemons:
        daemons.errors = Errors(daemons.root, daemons.datanodes)
        daemons.errors.create()
        for name in daemons.datanodes:
            daemons.configure(name, {"hdds.datanode.dir": ",".join(str(daemons.root / "data" / name / f"disk{n}") for n in (1, 2))})
        daemons.begin()
        objects = Objects(daemons)
        for _ in range(3):
            objects.put([300_000] * 10)
            daemons.close_containers()
        names = sorted(objects.files)
        before = slowest_read(daemons, names, 3)
        name, disk = busiest_disk(daemons, names)
        break_disk(daemons, name, disk)
        after = slowest_read(daemons, names, READ_SECONDS)
        result = f"the slowest read takes {after:.2f} s, and {before:.2f} s before the fault"
        if after > 2 * before + READ_DELAY_MAX:
            raise AssertionError(result)
        return f"{result}; {objects.verify()}"


def busiest_disk(daemons: Machines, names: list[str]) -> tuple[str, pathlib.Path]:
    """The datanode that serves most of the reads, and its disk with the most blocks."""

    def read_bytes(name: str) -> int:
        return int(pathlib.Path(f"/proc/{daemons.processes[name].child.pid}/io").read_text().split()[1])

    before = {name: read_bytes(name) for name in daemons.datanodes}
    slowest_read(daemons, names, 2)
    name = max(daemons.datanodes, key=lambda name: read_bytes(name) - before[name])
    return name, max((daemons.root / "data" / name).glob("disk*"), key=lambda disk: len(list(disk.rglob("*.block"))))


def lost_disk(options: Options) -> str:
    """One of a datanode's two disks disappears; no read waits for it."""
    return reads_beside(options, lambda _daemons, _name, disk: shutil.rmtree(disk, ignore_errors=True))


def failing_disk(options: Options) -> str:
    """The same disk fails every operation with EIO."""
    return reads_beside(options, lambda daemons, name, disk: daemons.errors.begin(name, disk, "all"))


def writer_never_returns(options: Options) -> str:
    """Two writers are away until the pipeline is removed, and one never returns. A decommissioning still ends."""
    with machines(options, {"hdds.scm.replication.thread.interval": "8s"}, datanodes=5, on_images=False) as daemons:
        daemons.begin()
        objects, pipelines = Objects(daemons), daemons.admin.pipelines()
        objects.put([4096] * 50)
        daemons.down("dn2", "dn3")
        daemons.await_removal(pipelines)
        daemons.up("dn2", "dn4", "dn5")
        daemons.await_registration("dn2", "dn4", "dn5")
        daemons.await_replication_passes(3)
        # One that holds a replica, if either does.
        holders = {name for id in daemons.admin.containers() for name in daemons.admin.replicas(id)}
        decommission(daemons, "dn4" if "dn5" not in holders else "dn5")
        daemons.await_replication_passes(1)
        is_replicated = lambda: not any("UNDER_REPLICATED" in state or "MISSING" in state for state in daemons.admin.report()[1])  # noqa: E731
        daemons.until("no container is under-replicated", is_replicated, daemons.admin.report)
        return objects.verify()


ALL = (lagging_replica, packing_enabled, failed_sync, lost_disk, failing_disk, writer_never_returns)
