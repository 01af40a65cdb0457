"""The faults, one at a time, each with what docs/operate/failures.md allows it to cost."""

import contextlib
import math
import random
import shutil
import time
from collections.abc import Callable, Iterator

from tests.harness import latency, logs
from tests.harness.deployed import machine_of
from tests.rehearsal.cluster import BLOCK_BYTES, NBD, S3_GATEWAYS, STORAGE, Site
from tests.rehearsal.timeline import ADMIN, BLOCK, HDFS, JAVA, READ, S3, Request
from tests.rehearsal.workloads import Load

HOLD_SECONDS_MIN, HOLD_SECONDS_MAX = 5, 60
# The Java client's own timeouts at a silent machine.
JAVA_BLOCK_READ_SECONDS, JAVA_WRITE_SECONDS, JAVA_OM_SECONDS = 30, 300, 900
# Before the Java client decodes an erasure-coded block, it tries a dead datanode three times (ozone.client.read.max.retries), a second apart.
JAVA_RETRIES_SECONDS = 2


def one_away(site: Site, daemons: list[str], is_silent: bool = False, is_converting: bool = False) -> Callable[[Request], float]:
    """The delay that a request may suffer while these daemons are away. `is_converting` means that any key may be erasure-coded."""

    def delay(request: Request) -> float:
        is_read = request.operation == READ
        # Every failed pipeline ends a block early.
        blocks = math.ceil(request.size / BLOCK_BYTES) + 1
        if is_silent and request.interface == JAVA:
            return JAVA_OM_SECONDS if set(daemons) & set(site.oms) else blocks * JAVA_BLOCK_READ_SECONDS if is_read else JAVA_WRITE_SECONDS
        pause = 0.0
        if request.interface == JAVA and set(daemons) & set(site.datanodes):
            pause = blocks * JAVA_RETRIES_SECONDS * is_converting if is_read else latency.JAVA_PAUSE_SECONDS
        if set(daemons) & set(site.managers):
            return pause + latency.FAILOVER_SECONDS
        return pause + (latency.READ_SECONDS if is_read else latency.WRITE_SECONDS)

    return delay


def waiting(*interfaces: str) -> Callable[[Request], float | None]:
    """The delay of an event for whose end these interfaces may wait, while the others must not be delayed at all."""
    return lambda request: None if request.interface in interfaces else 0


def hdfs_failover(request: Request) -> float:
    """The delay of a failover between HDFS gateways, for which the manual gives no time. Hadoop's client pauses for seconds before a retry."""
    return latency.RECOVERY_SECONDS if request.interface == HDFS else 0


class Faults:
    def __init__(self, load: Load) -> None:
        self.load, self.site, self.timeline = load, load.site, load.timeline
        self.random = random.Random(f"{self.site.options.seed} faults")

    def inject_each(self) -> None:
        faults = [self.crash, self.silence, self.full_disk, self.power_cut, self.gateway_crash, self.blackout, self.nbd_crash, self.hypervisor_reboot]
        for fault in self.random.sample(faults, len(faults)):
            with fault():
                time.sleep(self.random.uniform(HOLD_SECONDS_MIN, HOLD_SECONDS_MAX))
            time.sleep(latency.RECOVERY_SECONDS)
            self.load.await_progress()

    @contextlib.contextmanager
    def hit(self, kind: str, is_silent: bool = False, kills: bool = False) -> Iterator[tuple[str, list[str]]]:
        """Chooses a machine, most often a leader's. The fault lasts until its daemons are ready again."""
        leaders = {"OM": machine_of(self.site.leader("ozoneManagers")), "SCM": machine_of(self.site.leader("scms"))}
        machine = self.random.choice([*leaders.values(), self.random.choice(STORAGE[3:])])
        daemons, roles = self.site.daemons_on(machine), [f"{service} leader" for service, leader in leaders.items() if leader == machine]
        with self.timeline.event(kind, ", ".join([machine, *roles]), one_away(self.site, daemons, is_silent, is_converting=True), (ADMIN,)):
            yield machine, daemons
            self.site.up(*(daemons if kills else ()))
            self.site.await_ready(*daemons)

    @contextlib.contextmanager
    def crash(self) -> Iterator[None]:
        with self.hit("crash", kills=True) as (_, daemons):
            self.site.crash(*daemons)
            yield

    @contextlib.contextmanager
    def silence(self) -> Iterator[None]:
        with self.hit("silence", is_silent=True) as (machine, _):
            self.site.network.set_silent(machine, True)
            yield
            self.site.network.set_silent(machine, False)

    @contextlib.contextmanager
    def full_disk(self) -> Iterator[None]:
        with self.hit("full disk") as (machine, daemons):
            # A daemon reports each write that the file system rejects.
            self.site.expect_errors(*(f"^{name}: .*{error}" for name in daemons for error in logs.DISK_FULL))
            self.site.disks.fill(machine, 0)
            yield
            self.site.disks.empty(machine)

    def cut_power(self, machines: list[str]) -> None:
        self.site.disks.cut_power(machines, [self.site.processes.pop(name).child for name in self.site.daemons_on(*machines)])

    @contextlib.contextmanager
    def power_cut(self) -> Iterator[None]:
        with self.hit("power cut", is_silent=True, kills=True) as (machine, _):
            self.site.network.set_silent(machine, True)
            self.cut_power([machine])
            yield
            self.site.network.set_silent(machine, False)

    @contextlib.contextmanager
    def blackout(self) -> Iterator[None]:
        """All machines with disks lose power at once."""
        with self.timeline.event("blackout", "m1 to m5", waiting(S3, JAVA, HDFS, BLOCK), (ADMIN,)):
            self.cut_power(STORAGE)
            yield
            self.site.up(*self.site.daemons_on(*STORAGE))
            self.site.await_ready(*self.site.daemons_on(*STORAGE))

    @contextlib.contextmanager
    def gateway_crash(self) -> Iterator[None]:
        """Crashes a machine's gateways. Only those S3 requests may fail that reach the gateway before the load balancer has noticed."""
        machine = machine_of(self.random.choice(S3_GATEWAYS))
        s3, hdfs = self.site.daemons_on(machine)
        with self.timeline.event("gateway crash", hdfs, hdfs_failover), contextlib.ExitStack() as stack:
            with self.timeline.event("gateway crash", s3, waiting(), (S3,)):
                self.site.crash(s3, hdfs)
                stack.enter_context(self.site.balancer.drained(s3))
            yield
            self.site.up(s3, hdfs)
            self.site.await_ready(s3, hdfs)

    @contextlib.contextmanager
    def nbd_crash(self) -> Iterator[None]:
        """Crashes the NBD server. The guest waits, and keeps its unflushed writes."""
        with self.timeline.event("crash", NBD, waiting(BLOCK)):
            self.site.crash(NBD)
            yield
            self.site.up(NBD)
            self.site.await_ready(NBD)

    @contextlib.contextmanager
    def hypervisor_reboot(self) -> Iterator[None]:
        """Removes the guest, its NBD server and the journal. Only the flushed writes have to survive."""
        with self.timeline.event("reboot", "the hypervisor", waiting(BLOCK), (BLOCK,)):
            self.site.crash(NBD)
            self.load.disk.guest.process.kill()
            with self.load.disk.busy:
                self.load.disk.forget_unflushed()
                shutil.rmtree(self.site.journals)
                yield
                self.site.up(NBD)
                self.site.await_ready(NBD)
                self.load.disk.boot("--force")
