"""Runs plans on the kernel's ext4 and TCP, with threads that really run in parallel.

This checks the assumptions of the lockstep library. Such a run cannot be replayed."""

import random

from tests.harness import logs
from tests.harness.deployed import machine_of
from tests.simulation.catalog import action
from tests.simulation.fault import HEARTBEAT_SECONDS, Fault
from tests.simulation.plan import REAL_TIME

DURATION_SECONDS_MAX = 20
# A request may spend this long computing, on an otherwise idle machine that runs the whole cluster.
COMPUTING_SECONDS = 2


class RealTime(Fault):
    NAME, CHANCE = REAL_TIME, 0
    EXCLUDES = ("clocks", "damage", "disks", "hangs", "network", "power", "upgrade")

    def configure(self) -> None:
        self.run.latency.allowance = COMPUTING_SECONDS

    @action(weight=3)
    def cut_power(self, choice: random.Random) -> None:
        site = self.site
        names = choice.choice([self.neighbors(self.choose_storage_daemon(choice)), [name for name in site.processes if name not in site.gateways]])
        with self.hitting("power cut", names, kind="power"):
            for machine in sorted({machine_of(name) for name in names}):
                site.images[machine].cut_power([machine], [site.processes.pop(name).child for name in site.daemons_on(machine) if name in names])
            self.hold(names, choice.uniform(0, DURATION_SECONDS_MAX))
            self.start_again(names, choice)

    @action()
    def silence(self, choice: random.Random) -> None:
        names = self.neighbors(self.choose_storage_daemon(choice))
        with self.hitting("silence", names, kind="network"):
            self.site.network.set_silent(machine_of(names[0]), True)
            self.hold(names, choice.uniform(0, DURATION_SECONDS_MAX))
            self.site.network.set_silent(machine_of(names[0]), False)

    @action()
    def fill(self, choice: random.Random) -> None:
        names = self.neighbors(self.choose_storage_daemon(choice))
        machine = machine_of(names[0])
        self.expect_errors(names, logs.DISK_FULL)
        with self.hitting("full disk", names, self.stall_without(names) + HEARTBEAT_SECONDS, kind="disk"):
            self.site.images[machine].fill(machine, 0)
            self.supervise(names, choice.uniform(0, DURATION_SECONDS_MAX))
            self.site.images[machine].empty(machine)
            self.supervise(names, HEARTBEAT_SECONDS)
