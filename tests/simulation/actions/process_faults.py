"""Daemons that crash or hang, and machines that lose power or are paused."""

import random
import signal
import time

from tests.harness.deployed import machine_of
from tests.lockstep.disk import SYNC_SECONDS
from tests.simulation.catalog import action
from tests.simulation.fault import Fault, duration
from tests.simulation.layouts import Layout
from tests.simulation.oracle.latency import OUTAGE, Disturbance
from tests.simulation.outcomes import Inapplicable

# Together the failovers outlast each timer of a leader, while one interval between them is shorter than most of those timers.
FAILOVERS, FAILOVER_INTERVAL_SECONDS = 3, 120
# The share of the faults that coincide with a hang of the SCM leader, in the seeds that have `coincidences`.
COINCIDENCE_SHARE = 0.8
# After a boot, the disks are slow for `BOOT_SECONDS`. That prolongs each stage of a start, so that requests arrive during it.
BOOT_SECONDS, BOOT_SYNC_SECONDS = 6, 0.08


class Crashes(Fault):
    NAME = "crashes"

    @action(weight=4)
    def kill(self, choice: random.Random) -> None:
        name = self.choose_daemon(choice)
        with self.hitting("crash", [name]):
            for _ in range(choice.choice([1, 1, 1, 3])):
                with self.aimed_at(name, choice):
                    self.site.crash(name)
                self.hold([name], duration(choice))
                self.start_again([name], choice)

    @action()
    def terminate(self, choice: random.Random) -> None:
        name = self.choose_daemon(choice)
        with self.hitting("stop", [name]):
            self.site.down(name)
            self.hold([] if self.run.has_twin(name) else [name], duration(choice))
            self.start_again([name], choice)


class Failovers(Fault):
    """Kills one leader after another. Work that takes longer than any one leader lasts has to finish nevertheless."""

    NAME, CHANCE, NEEDS = "failovers", 0.2, ("turnover",)

    @staticmethod
    def fits(layout: Layout) -> bool:
        return layout.is_ha

    def start(self) -> None:
        self.service = "scms" if self.run.plan.schedule % 3 else "ozoneManagers"
        self.has_repeated = False

    @action()
    def kill_leader(self, choice: random.Random) -> None:
        """Kills the leader. On its first call it also kills the successors, with no other fault in between that could excuse a delay."""
        intervals, self.has_repeated = [0] if self.has_repeated else [FAILOVER_INTERVAL_SECONDS] * FAILOVERS, True
        for interval in intervals:
            leader = self.choose_daemon(choice, [self.site.leader(self.service)])
            with self.hitting("crash of the leader", [leader]):
                self.site.crash(leader)
                time.sleep(choice.uniform(1, 5))
                self.start_again([leader], choice)
            time.sleep(interval * choice.uniform(0.8, 1.1))


class Coincidences(Fault):
    """The SCM leader hangs as another fault begins, so that whatever the datanodes report of that fault reaches no leader."""

    NAME, CHANCE, NEEDS = "coincidences", 0.3, ("truth",)
    PREFERS = ("disks",)

    @staticmethod
    def fits(layout: Layout) -> bool:
        return layout.is_ha

    def configure(self) -> None:
        self.choice = random.Random(f"{self.run.plan.schedule} {self.NAME}")

    def meet_disturbance(self) -> None:
        met = self.run.latency.since(time.monotonic())
        # Clock faults are left out, because a hung member could not help to outvote a wrong clock.
        if len(met) == 1 and met[0].kind not in ("procedure", "clock") and met[0].machines and self.choice.random() < COINCIDENCE_SHARE:
            self.run.spawn("coincidence", lambda: self.hang_leader(met[0]))

    def hang_leader(self, fault: Disturbance) -> None:
        leaders = [it for it in self.run.leaders if it in self.site.scms and it in self.site.processes]
        # The fault of a disk leaves its machine's processes alone, so one of them can hang too.
        if fault.kind == "disk" and (sharing := [it for it in leaders if machine_of(it) in fault.machines]):
            name = sharing[0]
            hang = self.run.disturbance(f"hang of the leader ({name})", self.stall_without([name]), fault.machines, fault.recovery, "hang")
        else:
            hang = self.hitting("hang of the leader", [name := self.choose_daemon(self.choice, leaders or self.site.scms)], kind="hang")
        with hang as disturbance:
            disturbance.daemons, child = [name], self.site.processes[name].child
            child.send_signal(signal.SIGSTOP)
            time.sleep(self.choice.uniform(1, 4))
            child.send_signal(signal.SIGCONT)


class Hangs(Fault):
    NAME = "hangs"

    @action(weight=3)
    def stop_process(self, choice: random.Random) -> None:
        name = self.choose_daemon(choice)
        with self.hitting("hang", [name], kind="hang"), self.aimed_at(name, choice):
            self.site.processes[name].child.send_signal(signal.SIGSTOP)
            self.hold([name], duration(choice))

    @action()
    def pause_machine(self, choice: random.Random) -> None:
        """Suspends a machine, or pauses it as a virtual machine. After such a pause, NTP takes a while to correct the clock."""
        name, is_suspended = self.choose_daemon(choice), choice.random() < 0.5
        machine, network = machine_of(name), self.site.network
        with self.hitting("suspension" if is_suspended else "pause", self.neighbors(name), kind="hang" if is_suspended else "pause"):
            network.pause(machine)
            self.silence_machine(self.neighbors(name), duration(choice))
            if behind := network.resume(machine, is_suspended):
                time.sleep(choice.choice([0, 3, 20]))
                network.shift_clock(machine, behind)


class Power(Fault):
    NAME, CHANCE = "power", 0.25

    def cut(self, names: list[str], choice: random.Random, may_write_back: bool = True) -> None:
        site, machines = self.site, sorted({machine_of(name) for name in names})
        disks = [site.drives[machine] for machine in machines]
        # This imitates the kernel's write-back, which leaves the disk with a state that is recent but not the latest.
        if may_write_back and choice.random() < 0.6:
            for disk in disks:
                disk.sync()
            time.sleep(choice.uniform(1, 4))
        with self.aimed_at(choice.choice(names), choice):
            self.run.log(f"cutting the power of {' '.join(machines)}")
            site.network.cut_power(machines, disks)
            site.crash(*names)
        if set(names) & set(site.gateways):
            self.run.latency.gateway_cuts.append(time.monotonic())
        self.silence_machine(names, duration(choice))
        for machine in machines:
            site.network.set_connected(machine, True)
        busy = disks if self.stall_without(names) == OUTAGE and choice.random() < 0.6 else []
        for disk in busy:
            disk.slow(BOOT_SYNC_SECONDS)
        self.start_again(names, choice)
        time.sleep(BOOT_SECONDS if busy else 0)
        for disk in busy:
            disk.slow(SYNC_SECONDS)

    @action(weight=2)
    def of_machine(self, choice: random.Random) -> None:
        names = self.neighbors(self.choose_daemon(choice))
        with self.hitting("power cut", names, kind="power"):
            self.cut(names, choice)

    @action()
    def after_crash(self, choice: random.Random) -> None:
        """Cuts the power soon after a crash. The restarted daemon finds unsynced data in the page cache, and must not take them for durable."""
        names = self.neighbors(name := self.choose_storage_daemon(choice))
        with self.hitting("crash and power cut", names, kind="power"):
            with self.aimed_at(name, choice):
                self.site.crash(*names)
            self.site.up(*names)
            time.sleep(choice.choice([0, 0.03, 2]))
            self.cut(names, choice, may_write_back=False)

    @action(weight=2)
    def of_several_machines(self, choice: random.Random) -> None:
        machines = sorted({machine_of(name) for name in self.site.processes if name not in self.site.gateways})
        chosen = choice.sample(machines, choice.choice([len(machines), len(machines), min(2, len(machines))]))
        names = [name for name in self.site.daemons_on(*chosen) if name in self.site.processes]
        if not names:
            raise Inapplicable
        with self.hitting("power cut", names, kind="power"):
            self.cut(names, choice)
            # Power that has just returned often fails again.
            for _ in range(choice.choice([0, 1, 2])):
                time.sleep(choice.uniform(1, 6))
                self.cut(names, choice)


class Outages(Fault):
    NAME, CHANCE = "outages", 0.2

    @action(weight=2)
    def kill(self, choice: random.Random) -> None:
        with self.hitting("crash", names := self.choose_group(choice)):
            with self.aimed_at(choice.choice(names), choice):
                self.site.crash(*names)
            self.hold(names, max(duration(choice), duration(choice)))
            self.start_again(names, choice)

    @action(weight=2)
    def leave_stale_member(self, choice: random.Random) -> None:
        """Restarts a member that has missed writes while its peers are down. It is alone at first, and then part of a bare majority."""
        site = self.site
        group = choice.choice([site.datanodes, site.datanodes, *([site.oms, site.scms] if site.layout.is_ha else [])])
        stale = self.choose_daemon(choice, group)
        if self.run.faulty_machines or not (peers := [name for name in group if name != stale and name in site.processes]):
            raise Inapplicable
        with self.hitting("crash of one and then of the others", [stale, *peers]):
            site.crash(stale)
            time.sleep(max(duration(choice), duration(choice)))
            with self.aimed_at(choice.choice(peers), choice):
                site.crash(*peers)
            choice.shuffle(peers)
            for returning in ([stale], peers[1:]):
                self.start_again(returning, choice)
                time.sleep(duration(choice))
            self.start_again(peers[:1], choice)

    @action()
    def hang(self, choice: random.Random) -> None:
        with self.hitting("hang", names := self.choose_group(choice), kind="hang"):
            for name in names:
                self.site.processes[name].child.send_signal(signal.SIGSTOP)
            self.hold(names, duration(choice))
            for name in names:
                self.site.processes[name].child.send_signal(signal.SIGCONT)
