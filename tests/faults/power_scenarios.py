"""Scenarios in which machines lose power."""

import contextlib
import os
import pathlib
import random
import threading
import time
from collections.abc import Callable, Iterator

from tests.harness import clients
from tests.harness.cluster import Cluster
from tests.harness.disks import mounted
from tests.harness.machines import Machines, machines
from tests.harness.objects import HSYNC, HsyncedFile, Objects
from tests.harness.options import Options
from tests.harness.ports import HOST, free_ports, listens
from tests.harness.process import run

# Around the limits of small blocks, chunks and flushes; the largest first, so that the last writes are fresh at the cut.
SIZES = (100_000_000, 17 << 20, (4 << 20) + 1, 1 << 20, 102_400, 65_537, 65_536, 4096, 100, 1)
LOAD_SIZES = SIZES[2:]
# Between the starts of datanodes that return in turn, the replication manager runs so often.
PASSES_BETWEEN_RETURNS = 3
# Files that a later start of a daemon depends on.
MILESTONES = ("VERSION", "CURRENT", "raft-meta", "private.pem", "certificate.crt", "ports", "datanode.id")
# Each step of a writer takes a size.
Step = Callable[[int], None]


class Clients:
    """All kinds of clients, each a writer of its own."""

    def __init__(self, daemons: Machines) -> None:
        self.daemons = daemons
        self.objects = Objects(daemons)
        self.objects.start_gateway()
        self.steps: list[Step] = [lambda size: self.objects.put([size] * (1 if size > 1 << 20 else 4)), self.objects.put_s3]
        self.writers: list[threading.Thread] = []
        self.java = self.hsynced = None
        if daemons.options.java:
            self.java, self.hsynced = clients.JavaClient(daemons.conf, self.objects.work), HsyncedFile(daemons)
            self.steps += [lambda size: self.objects.put_java(self.java, size), lambda size: self.hsynced.append(min(size, 5 << 20))]

    def write_every_size(self) -> None:
        self.objects.put_s3_multipart()
        for size in sorted({min(size, self.daemons.options.bytes_max) for size in SIZES}, reverse=True):
            for step in self.steps:
                step(size)

    @contextlib.contextmanager
    def load(self) -> Iterator[None]:
        """Every client writes without a pause. A write that fails after the cut is simply not acknowledged."""
        stop = threading.Event()

        def write(step: Step, dice: random.Random) -> None:
            while not stop.is_set():
                try:
                    step(min(dice.choice(LOAD_SIZES), self.daemons.options.bytes_max))
                except (RuntimeError, OSError):
                    stop.wait(0.1)

        steps = self.steps + self.steps[:2]
        seed, before = self.daemons.options.seed, len(self.objects)
        self.writers = [threading.Thread(target=write, args=(step, random.Random(seed + n)), daemon=True) for n, step in enumerate(steps)]
        for writer in self.writers:
            writer.start()
        try:
            self.daemons.until("the load is under way", lambda: len(self.objects) > before + 50)
            time.sleep(random.Random(seed).uniform(0, 3))
            yield
        finally:
            stop.set()

    def kill_java(self) -> None:
        """The clients' machine loses power, too."""
        if self.java:
            self.java.process.kill()
            self.hsynced.kill()

    def verify(self) -> str:
        for writer in self.writers:
            writer.join()
        return self.objects.verify() + (f", {self.hsynced.verify()}" if self.hsynced else "")


def return_after_seconds(daemons: Machines, _pipelines: dict[str, list[str]]) -> None:
    time.sleep(2)
    names = daemons.managers + daemons.datanodes
    daemons.up(*random.Random(daemons.options.seed).sample(names, len(names)))


def start_managers_until_pipelines_are_removed(daemons: Machines, pipelines: dict[str, list[str]]) -> None:
    """A restarted SCM waits in safe mode for datanodes that it has not heard from, so an operator gives their pipelines up."""
    daemons.up(*daemons.managers)
    daemons.until("SCM answers", daemons.admin.pipelines)
    daemons.admin.run("admin", "safemode", "exit")
    for pipeline in pipelines:
        daemons.admin.attempt("admin", "pipeline", "close", pipeline)
    daemons.await_removal(pipelines)


def return_together(daemons: Machines, pipelines: dict[str, list[str]]) -> None:
    start_managers_until_pipelines_are_removed(daemons, pipelines)
    daemons.up(*daemons.datanodes)


def return_in_turn(daemons: Machines, pipelines: dict[str, list[str]]) -> None:
    start_managers_until_pipelines_are_removed(daemons, pipelines)
    for name in random.Random(daemons.options.seed).sample(daemons.datanodes, len(daemons.datanodes)):
        daemons.up(name)
        daemons.await_registration(name)
        daemons.await_replication_passes(PASSES_BETWEEN_RETURNS)


def cut_everything(options: Options, under_load: bool, come_back: Callable[[Machines, dict[str, list[str]]], None]) -> str:
    with machines(options, HSYNC) as daemons, contextlib.ExitStack() as cleanup:
        daemons.begin()
        writers = Clients(daemons)
        cleanup.callback(writers.kill_java)
        pipelines = daemons.admin.pipelines()
        writers.write_every_size()
        with writers.load() if under_load else contextlib.nullcontext():
            daemons.cut_power(*daemons.processes)
            writers.kill_java()
        come_back(daemons, pipelines)
        writers.objects.start_gateway()
        daemons.until("SCM leaves safe mode", daemons.is_out_of_safe_mode)
        writers.verify()
        # Again after SCM has chosen which replicas stay, and with a new object to show that the cluster works.
        daemons.until("an object can be written", lambda: writers.objects.put([102_400]) or True)
        daemons.close_containers()
        daemons.await_replication_passes(2)
        return writers.verify()


def after_last_write(options: Options) -> str:
    """All machines lose power right after the last acknowledgement, and return after seconds."""
    return cut_everything(options, False, return_after_seconds)


def under_load(options: Options) -> str:
    """The same in the middle of a load."""
    return cut_everything(options, True, return_after_seconds)


def outage(options: Options) -> str:
    """All lose power after the last acknowledgement; the datanodes return together after SCM has removed their pipelines."""
    return cut_everything(options, False, return_together)


def outage_in_turn(options: Options) -> str:
    """The same, and the datanodes return one after the other."""
    return cut_everything(options, False, return_in_turn)


def outage_under_load(options: Options) -> str:
    """As `outage`, in the middle of a load."""
    return cut_everything(options, True, return_together)


def outage_under_load_in_turn(options: Options) -> str:
    """As `outage-in-turn`, in the middle of a load."""
    return cut_everything(options, True, return_in_turn)


@contextlib.contextmanager
def datanodes_cut(options: Options, size: int, settings: dict[str, object], close: bool = False) -> Iterator[tuple[Machines, Objects]]:
    """The datanodes lose power after 200 keys of `size`, in containers that are on disk already."""
    with machines(options, settings) as daemons:
        daemons.begin()
        objects = Objects(daemons)
        objects.put([4096] * 20)
        for name in daemons.datanodes:
            run("sync", "-f", daemons.disks.points[name])
        objects.put([size] * 200)
        if close:
            daemons.close_containers()
        daemons.cut_power(*daemons.datanodes)
        yield daemons, objects


def log_replay(options: Options) -> str:
    """Small keys that only the Raft log has survive the removal of their pipeline."""
    with datanodes_cut(options, 4096, {}) as (daemons, objects):
        daemons.await_removal(daemons.admin.pipelines())
        daemons.up(*daemons.datanodes)
        daemons.await_registration(*daemons.datanodes)
        daemons.close_containers()
        return objects.verify()


def block_files(options: Options) -> str:
    """Keys of 100 KB in open containers survive a power cut of all datanodes."""
    with datanodes_cut(options, 102_400, {}) as (daemons, objects):
        daemons.up(*daemons.datanodes)
        return objects.verify()


def closed_containers(options: Options) -> str:
    """A CLOSED container is on disk, also with `hdds.container.chunk.write.sync=false`."""
    with datanodes_cut(options, 102_400, {"hdds.container.chunk.write.sync": "false"}, close=True) as (daemons, objects):
        daemons.up(*daemons.datanodes)
        return objects.verify()


def bytes_used(options: Options) -> str:
    """After a replay of the Raft log, each closed replica counts the bytes of all its blocks."""
    written = 20 * 4096 + 200 * 102_400
    with datanodes_cut(options, 102_400, {"hdds.container.chunk.write.sync": "true"}) as (daemons, objects):
        daemons.up(*daemons.datanodes)
        result = objects.verify()
        daemons.close_containers()
        replicas = [daemons.admin.replicas(id) for id in daemons.admin.containers()]
        counted = {name: sum(of[name]["bytesUsed"] for of in replicas if name in of) for name in daemons.datanodes}
        if set(counted.values()) != {written}:
            raise AssertionError(f"{written} bytes were written, and the replicas count {counted}")
        return f"{result}; each datanode counts {written} bytes"


def milestones(data: pathlib.Path) -> set[str]:
    return {f"{directory}/{name}" for directory, _, names in os.walk(data) for name in names if name in MILESTONES}


def first_start(options: Options) -> str:
    """`ozone local run --secure` loses power again and again during its first start, and starts all the same."""
    members, port = "3" if options.ha else "1", free_ports(3)
    local, om = Cluster(options.binary, options.root, {}), f"{HOST}:{port + 1}"
    with mounted(options.root, ["local"]) as disks, contextlib.ExitStack() as cleanup:
        cleanup.callback(local.kill)
        data = disks.points["local"] / "cluster"
        words = [
            "-D",
            f"ozone.s3g.http-address={HOST}:{port + 2}",
            "local",
            "run",
            "--secure",
            "--data-dir",
            str(data),
            "--om",
            members,
            "--scm",
            members,
        ]
        words += ["--scm-port", str(port), "--om-port", str(port + 1)]
        cuts, seen = 0, set()
        while True:
            process = local.spawn("local", *words)
            local.wait_for("ozone local run", lambda: milestones(data) - seen or listens(om), process, interval=0.001)
            if not (new := milestones(data) - seen):
                break
            # Right after each new file, whether or not it is durable yet.
            disks.cut_power(["local"], [process.child])
            seen.update(new)
            cuts += 1
        client = [options.binary, "--config", data / "conf", "sh"]
        run(*client, "bucket", "create", "/s3v/first")
        run(*client, "key", "put", "/s3v/first/key", __file__)
    return f"a key is written after {cuts} power cuts"


ALL = (
    after_last_write,
    under_load,
    outage,
    outage_in_turn,
    outage_under_load,
    outage_under_load_in_turn,
    log_replay,
    block_files,
    closed_containers,
    bytes_used,
    first_start,
)
