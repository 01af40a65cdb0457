"""The faults. Each is begun, lasts a while, and is ended; after that the cluster has to work without a hand.

A fault damages at most one datanode: three replicas promise no more. Bit errors in erasure-coded containers are the
exception. Power cuts and outages hit any number, since what was acknowledged
has to be durable.
"""

import contextlib
import json
import os
import pathlib
import re
import shutil
import signal
import time
from collections.abc import Callable
from typing import Any

from tests.harness import logs
from tests.harness.configuration import read_site
from tests.harness.disks import sync
from tests.harness.ports import listens
from tests.harness.process import run
from tests.torture import attribution

DATANODES = "datanodes"
EVERY = "every"
PACKED = "ozonide.datanode.small.blocks.packed"
ARCHIVE_LAG_SECONDS = 2
# How long SCM may take to remove a pipeline whose datanodes are away.
REMOVAL_SECONDS_MAX = 180
IO_ERRORS = ("Input/output error", "unrecoverable write error in om.db", *logs.VOLUME_FAILED)


class Fault:
    """`hold`: shortest and longest time in seconds. `supervised`: the daemon may end itself, and is started again, as by a
    service manager."""

    name = ""
    needs: str | None = None
    targets: str | tuple[str] = EVERY
    hold: tuple[float, float] = (1, 12)
    supervised = False
    # Which errors it may cause.
    effect = attribution.UNAVAILABLE
    # Takes replicas away: comes only when every container has all of them.
    takes_replicas = False
    # The daemons are wholly gone or silent, so the others must take over in the times of `latency.py`.
    is_clean = False
    # What the daemons that it hits may log as errors.
    logged: tuple[str, ...] = ()

    def __init__(self, cluster, target, random):
        self.cluster = cluster
        self.target = target
        self.random = random
        self.note = ""
        self.hits = self.choose_hits()

    def choose_hits(self) -> list[str]:
        """The daemons that it hits."""
        return {"all": self.cluster.names, "datanodes": self.cluster.datanodes}.get(self.target, [self.target])

    def begin(self):
        raise NotImplementedError

    def end(self):
        raise NotImplementedError


class Kill(Fault):
    name = "kill -9"
    is_clean = True

    def begin(self):
        self.cluster.crash(self.target)

    def end(self):
        self.cluster.start_daemon(self.target)


class Restart(Kill):
    name = "stop and start"

    def begin(self):
        self.cluster.down(self.target)


class KillAll(Fault):
    name = "kill -9 of all"
    targets = ("all",)
    hold = (0, 3)

    def begin(self):
        self.cluster.kill()

    def end(self):
        names = list(self.cluster.names)
        self.random.shuffle(names)
        self.note = "started again: " + " ".join(names)
        for name in names:
            self.cluster.start_daemon(name)


class TotalLoss(Fault):
    """All OMs and SCMs lose their disks. The load stands still for the time that the archive may lack, so nothing acknowledged may be lost."""

    name = attribution.TOTAL_LOSS
    targets = ("all",)
    hold = (0, 3)
    takes_replicas = True

    def begin(self) -> None:
        cluster = self.cluster
        self.retry(lambda: json.loads(cluster.admin.attempt("admin", "status", "--json").stdout)["archive"]["restorable"])
        cluster.load.send_signal(signal.SIGSTOP)
        time.sleep(ARCHIVE_LAG_SECONDS)
        cluster.crash(*cluster.oms, *cluster.scms)
        cluster.load.send_signal(signal.SIGCONT)
        for name in cluster.oms + cluster.scms:
            cluster.wipe(name)
        cluster.was_rebuilt = True

    def end(self) -> None:
        cluster = self.cluster
        for name, kind in (("scm1", "--scm"), ("om1", "--om")):
            run(*cluster.launcher(name), cluster.binary, *cluster.config(name), "repair", "rebuild", kind, "--clusterid", cluster.cluster_id())
            cluster.start_daemon(name)
            self.retry(lambda: listens(cluster.scm_address("scm1")))
        for name in cluster.scms[1:]:
            cluster.format_now(name, "scm")
            cluster.start_daemon(name)
        self.retry(lambda: cluster.admin.attempt("admin", "recovery", "release").returncode == 0)
        for name in cluster.oms[1:]:
            cluster.spawn(name, *cluster.config(name), "om", "--bootstrap")
        self.retry(lambda: all(it["readiness"] and it["readiness"]["ready"] for it in self.members()))

    def members(self) -> list[dict[str, Any]]:
        report = json.loads(self.cluster.admin.attempt("admin", "status", "--json").stdout)
        return report["ozoneManagers"] + report["scms"]

    def retry(self, is_done: Callable[[], object]) -> None:
        end = time.monotonic() + REMOVAL_SECONDS_MAX
        while not is_done():
            if time.monotonic() > end:
                raise RuntimeError(f"{self.name} timed out: {self.cluster.admin.attempt('admin', 'status').stdout}")
            time.sleep(0.5)


class KillTwice(Fault):
    """Killed again while it recovers."""

    name = "kill -9 while starting"
    hold = (1, 4)

    def begin(self):
        self.cluster.crash(self.target)
        for _ in range(3):
            self.cluster.start_daemon(self.target)
            time.sleep(self.random.uniform(0.02, 1.5))
            self.cluster.crash(self.target)

    def end(self):
        self.cluster.start_daemon(self.target)


class PowerCut(Fault):
    name = "power cut"
    is_clean = True
    needs = "disks"

    def begin(self) -> None:
        self.cluster.cut_power(self.hits)

    def end(self) -> None:
        names = list(self.hits)
        self.random.shuffle(names)
        for name in names:
            self.cluster.start_daemon(name)


class PowerCutTwice(PowerCut):
    """After `kill -9` a daemon finds in the page cache what it never synced, and must not take that for durable."""

    name = "power cut while starting"
    is_clean = False
    hold = (1, 4)

    def begin(self) -> None:
        self.cluster.crash(self.target)
        for _ in range(2):
            self.cluster.start_daemon(self.target)
            time.sleep(self.random.uniform(0.02, 2))
            self.cluster.cut_power(self.hits)


class PowerCutAll(PowerCut):
    name = "power cut of all"
    targets = ("all",)
    hold = (0, 3)


class PowerCutSeveral(PowerCut):
    name = "power cut of several"
    targets = ("several",)
    hold = (0, 8)

    def choose_hits(self) -> list[str]:
        names = sorted(self.random.sample(self.cluster.names, self.random.randrange(2, len(self.cluster.names))))
        self.note = " ".join(names)
        return names


class PipelineAway(Fault):
    """All datanodes of a pipeline stay away until SCM has removed it, and return together or one after the other."""

    name = "pipeline away"
    targets = ("pipeline",)
    hold = (0, 5)

    def choose_hits(self) -> list[str]:
        pipelines = sorted(self.cluster.admin.pipelines("OPEN").values()) or [self.cluster.datanodes[:3]]
        return pipelines[int(self.random.random() * len(pipelines))]

    def take_away(self) -> None:
        self.cluster.crash(*self.hits)

    def begin(self) -> None:
        # An SCM that has just started removes no pipeline of datanodes that it has not heard from.
        self.cluster.admin.run("admin", "safemode", "wait", "-t", 30)
        self.take_away()
        began = time.monotonic()
        while self.hits in self.cluster.admin.pipelines().values():
            if time.monotonic() - began > REMOVAL_SECONDS_MAX:
                raise RuntimeError(f"SCM did not remove the pipeline of {self.hits} within {REMOVAL_SECONDS_MAX} s")
            time.sleep(1)
        self.note = f"{' '.join(self.hits)}, removed after {time.monotonic() - began:.0f} s"

    def end(self) -> None:
        gap = self.random.choice((0, 6))
        self.note += ", back in turn" if gap else ", back together"
        for turn, name in enumerate(self.random.sample(self.hits, len(self.hits))):
            time.sleep(gap if turn else 0)
            self.cluster.start_daemon(name)


class PipelineWithoutPower(PipelineAway):
    name = "pipeline without power"
    needs = "disks"

    def take_away(self) -> None:
        self.cluster.cut_power(self.hits)


class ChangedPacking(Restart):
    """For good, so that datanodes differ from each other and from what they stored before."""

    name = "packing changed at a restart"
    targets = DATANODES
    hold = (0, 3)

    def end(self) -> None:
        was_packing = read_site(self.cluster.root / "conf" / self.target).get(PACKED, "true") == "true"
        self.cluster.configure(self.target, {PACKED: "false" if was_packing else "true"})
        self.note = "off" if was_packing else "on"
        super().end()


class Hang(Fault):
    name = "SIGSTOP"
    is_clean = True
    hold = (1, 20)

    def begin(self):
        self.cluster.signal(self.target, signal.SIGSTOP)

    def end(self):
        self.cluster.signal(self.target, signal.SIGCONT)


class HangDatanodes(Fault):
    """Short, so that leases and elections meet a group that comes back as one."""

    name = "SIGSTOP of all datanodes"
    targets = ("datanodes",)
    hold = (1, 8)

    def begin(self):
        for name in self.cluster.datanodes:
            self.cluster.signal(name, signal.SIGSTOP)

    def end(self):
        names = list(self.cluster.datanodes)
        self.random.shuffle(names)
        for name in names:
            self.cluster.signal(name, signal.SIGCONT)


class FullDisk(Fault):
    name = "full disk"
    logged = logs.DISK_FULL
    effect = attribution.DISK
    needs = "disks"
    hold = (3, 15)
    supervised = True

    def begin(self):
        leave = self.random.choice((0, 4096, 300_000, 5 << 20))
        self.note = f"{leave} bytes left"
        for name in self.hits:
            self.cluster.disks.fill(name, leave)

    def end(self):
        for name in self.hits:
            self.cluster.disks.empty(name)


class ReadOnly(Fault):
    name = "read-only file system"
    logged = ("Read-only file system", *IO_ERRORS)
    effect = attribution.DISK
    needs = "disks"
    hold = (3, 12)
    supervised = True

    def begin(self):
        self.cluster.disks.abort(self.target)

    def end(self):
        self.cluster.crash(self.target)
        self.cluster.disks.repair(self.target)
        self.cluster.start_daemon(self.target)


class PassingErrors(Fault):
    """A database, or all that the daemon has, fails for a while; nobody starts the daemon again but itself."""

    name = "passing I/O errors"
    logged = IO_ERRORS
    effect = attribution.DISK
    needs = "errors"
    hold = (0.2, 12)
    supervised = True

    def begin(self):
        databases = {file.parent for file in self.cluster.files(self.target, "CURRENT")}
        directory = self.random.choice([self.cluster.root / "data" / self.target, *sorted(databases)])
        what = self.random.choice(("writes", "all"))
        self.note = f"{what} in {directory.relative_to(self.cluster.root / 'data')}"
        self.cluster.errors.begin(self.target, directory, what)

    def end(self):
        self.cluster.errors.end(self.target)


class LastingErrors(PassingErrors):
    """Longer than anybody waits for a disk. Whoever mends it starts the daemon again."""

    name = "lasting I/O errors"
    hold = (25, 35)

    def end(self):
        super().end()
        self.cluster.crash(self.target)
        self.cluster.start_daemon(self.target)


class Cut(Fault):
    name = "cut from all"
    is_clean = True
    needs = "network"
    hold = (1, 20)

    def begin(self):
        for name in self.hits:
            self.cluster.network.cut(name)

    def end(self):
        for name in self.hits:
            self.cluster.network.join(name)


class Deaf(Fault):
    name = "one direction cut"
    needs = "network"
    hold = (3, 20)

    def begin(self):
        self.other = self.random.choice([name for name in self.cluster.names if name != self.target])
        self.note = f"to {self.other}"
        self.cluster.network.deafen(self.target, self.other)

    def end(self):
        self.cluster.network.undeafen(self.target, self.other)


class Slow(Fault):
    name = "slow connection"
    needs = "network"
    hold = (5, 20)

    def begin(self):
        rate = self.random.choice(("64kbit", "512kbit", "4mbit"))
        self.note = rate
        for name in self.hits:
            self.cluster.network.slow(name, rate)

    def end(self):
        for name in self.hits:
            self.cluster.network.unslow(name)


class OfMachine(Fault):
    """Hits the datanode, the OM and the SCM with one number, as if they shared a machine."""

    targets = ("machine",)

    def choose_hits(self) -> list[str]:
        number = self.random.choice(self.cluster.datanodes).removeprefix("dn")
        self.target = f"m{number}"
        return [name for name in (f"scm{number}", f"om{number}", f"dn{number}") if name in self.cluster.names]


class SilentMachine(OfMachine, Cut):
    name = "silent machine"
    hold = (8, 16)


class SlowMachine(OfMachine, Slow):
    name = "slow machine"


class FullMachine(OfMachine, FullDisk):
    name = "full machine"


class ClockJump(Fault):
    name = "clock jump"
    effect = attribution.CLOCK
    needs = "clock"
    hold = (3, 15)

    def begin(self):
        seconds = self.random.choice((-3600, -30, 30, 3600, 86400))
        self.note = f"{seconds:+d} s"
        self.cluster.clock.jump(self.target, seconds)

    def end(self):
        self.cluster.clock.jump(self.target, 0)


class FlipBlock(Fault):
    """For good, on a node that runs or not: no replica is repaired, so that one of a container has to be enough."""

    name = "bit flip in a block file"
    logged = logs.CORRUPT_BLOCK
    targets = DATANODES
    hold = (0, 4)

    def begin(self):
        damaged = self.cluster.damaged
        files = [file for file in self.cluster.files(self.target, "*.block") if file.parent.parent.name not in damaged]
        self.stopped = self.random.random() < 0.3
        self.effect = attribution.UNAVAILABLE if self.stopped else attribution.CORRUPTION
        if self.stopped:
            self.cluster.crash(self.target)
        self.note = "no file"
        self.random.shuffle(files)
        for file in files:
            try:
                self.note = f"container {file.parent.parent.name}, {flip(file, self.random)}"
            except (FileNotFoundError, ValueError):
                # Deleted meanwhile, or empty.
                continue
            damaged.add(file.parent.parent.name)
            break

    def end(self):
        if self.stopped:
            self.cluster.start_daemon(self.target)


class FlipFile(Fault):
    """In a file of a stopped daemon, which has to refuse what it cannot trust. Then the file is restored."""

    hold = (3, 9)
    supervised = True

    def choose(self):
        """A file, and the part of it in which a flip is."""
        raise NotImplementedError

    def begin(self):
        self.cluster.crash(self.target)
        self.found = self.choose()
        if self.found:
            self.file, first, end = self.found
            self.offset = self.random.randrange(first, end)
            self.bit = self.random.randrange(8)
            self.log = self.cluster.log_size(self.target)
            self.cluster.expect_errors(f"^{self.target}: .*{re.escape(self.file.name)}")
            xor(self.file, self.offset, self.bit)
        self.cluster.start_daemon(self.target)

    def end(self):
        self.cluster.crash(self.target)
        if self.found:
            told = [line for line in self.cluster.log_since(self.target, self.log) if self.file.name in line]
            self.note = f"{self.file.name} at {self.offset}: {'refused' if told else 'not noticed'}"
            if self.file.exists():
                xor(self.file, self.offset, self.bit)
        else:
            self.note = "no file"
        self.cluster.start_daemon(self.target)


class FlipLog(FlipFile):
    name = "bit flip in a Raft log"

    def choose(self):
        files = []
        for file in self.cluster.files(self.target, "log_*"):
            used = used_bytes(file)
            if re.fullmatch(r"log_\d+-\d+", file.name):
                files.append((file, 8, used))
            elif used > 20_000:
                # A damaged last entry looks like one that was never finished; no entry takes half of so much.
                files.append((file, 8, used // 2))
        files = [row for row in files if row[1] < row[2]]
        return self.random.choice(sorted(files)) if files else None


class FlipTable(FlipFile):
    name = "bit flip in a RocksDB table"

    def choose(self):
        files = [(file, 0, file.stat().st_size) for file in self.cluster.files(self.target, "*.sst")]
        return self.random.choice(sorted(files)) if files else None


def used_bytes(file):
    """Bytes before the zeros that a segment is filled with ahead of use."""
    return len(file.read_bytes().rstrip(b"\0"))


def xor(file, offset, bit):
    with file.open("r+b") as data:
        data.seek(offset)
        old = data.read(1)[0]
        data.seek(offset)
        data.write(bytes([old ^ (1 << bit)]))
        data.flush()
        os.fsync(data.fileno())


def flip(file, random):
    offset, bit = random.randrange(file.stat().st_size), random.randrange(8)
    xor(file, offset, bit)
    return f"{file.name} byte {offset} bit {bit}"


class LostDatanode(Fault):
    """Its machine is replaced by an empty one with the same name."""

    name = "datanode lost for good"
    needs = "spares"
    targets = DATANODES
    hold = (0, 30)
    takes_replicas = True

    def begin(self):
        self.cluster.crash(self.target)
        self.cluster.wipe(self.target)

    def end(self):
        self.cluster.start_daemon(self.target)


class ReplacedDatanode(LostDatanode):
    """The empty one starts at once, so that writers reach it while SCM still counts on the old one."""

    name = "datanode replaced empty at the same address"
    hold = (0, 1)


class FlipSeveral(Fault):
    """In up to four replicas of an erasure-coded container, but in at most two of each block: that many can be decoded."""

    name = "bit errors in several replicas"
    logged = logs.CORRUPT_BLOCK
    needs = "spares"
    targets = ("datanodes",)
    hold = (0, 4)
    effect = attribution.CORRUPTION
    takes_replicas = True

    def begin(self) -> None:
        containers: dict[str, list[list[pathlib.Path]]] = {}
        for name in self.cluster.datanodes:
            for descriptor in self.cluster.files(name, "*.container"):
                with contextlib.suppress(FileNotFoundError):
                    blocks = sorted(descriptor.parent.with_name("chunks").glob("*.block"))
                    if blocks and re.search(r"^replicaIndex: [1-9]", descriptor.read_text(), re.MULTILINE):
                        containers.setdefault(descriptor.stem, []).append(blocks)
        self.note, self.container = "no erasure-coded container", None
        if not containers:
            return
        container = self.container = self.random.choice(sorted(containers))
        replicas, flipped = containers[container], []
        for blocks in self.random.sample(replicas, min(len(replicas), self.random.randint(2, 4))):
            again = [file for file in blocks if flipped.count(file.name) == 1 and self.random.random() < 0.5]
            if files := again or [file for file in blocks if file.name not in flipped]:
                file = self.random.choice(files)
                # It may be deleted meanwhile, or empty.
                with contextlib.suppress(FileNotFoundError, ValueError):
                    flip(file, self.random)
                    flipped.append(file.name)
        self.note = f"container {container}, {' '.join(flipped)}"
        self.cluster.damaged.add(container)
        # Only a closed container is scanned and repaired.
        self.cluster.admin.attempt("admin", "container", "close", container)

    def end(self) -> None:
        if self.container:
            self.cluster.admin.attempt("admin", "container", "scan", "--wait", self.container, seconds=40)


class LostDisk(Fault):
    """While the datanode runs; a new disk comes with its next start."""

    name = "disk lost for good"
    logged = logs.VOLUME_FAILED
    effect = attribution.DISK
    needs = "spares"
    targets = DATANODES
    hold = (5, 30)
    takes_replicas = True

    def begin(self):
        self.disk = self.random.choice(self.cluster.disks_of(self.target))
        self.note = self.disk.name
        self.cluster.expect_errors(f"^{self.target}: .*{re.escape(str(self.disk))}")
        shutil.rmtree(self.disk, ignore_errors=True)
        sync(self.disk.parent)

    def end(self):
        self.cluster.crash(self.target)
        self.disk.mkdir(exist_ok=True)
        (self.disk / "replacement").touch()
        sync(self.disk)
        sync(self.disk.parent)
        self.cluster.start_daemon(self.target)


ALL: tuple[type[Fault], ...] = (
    Kill,
    Restart,
    KillAll,
    KillTwice,
    PowerCut,
    PowerCutTwice,
    PowerCutSeveral,
    PowerCutAll,
    PipelineAway,
    PipelineWithoutPower,
    ChangedPacking,
    Hang,
    HangDatanodes,
    FullDisk,
    ReadOnly,
    PassingErrors,
    LastingErrors,
    Cut,
    Deaf,
    Slow,
    SilentMachine,
    SlowMachine,
    FullMachine,
    ClockJump,
    FlipBlock,
    FlipLog,
    FlipTable,
    LostDatanode,
    LostDisk,
)
ARCHIVED = (TotalLoss,)
ERASURE_CODED = (ReplacedDatanode, FlipSeveral)
BY_NAME = {kind.name: kind for kind in ALL + ERASURE_CODED + ARCHIVED}
