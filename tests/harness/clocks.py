"""Machines that have a time of day, an uptime and a boot id of their own. Needs root, and gcc in real time."""

import contextlib
import os
import uuid
from collections.abc import Collection
from typing import cast

from tests.harness import hosts
from tests.harness.clusters import Clusters
from tests.harness.ports import HOST
from tests.harness.preload import Clock
from tests.harness.prerequisites import Unavailable
from tests.lockstep.control import is_virtual
from tests.lockstep.network import VirtualNetwork


class RealClocks:
    """Clocks in real time. The machines share the network of the host, and a preloaded library moves their time of day."""

    def __init__(self, clusters: Clusters, machines: Collection[str]) -> None:
        if os.geteuid():
            raise Unavailable("only root can give a daemon another boot id")
        self.root, self.clock = clusters.root, Clock(clusters.root, machines)
        self.extra_uptime = dict.fromkeys(machines, 0)
        self.clock.create()
        self.clock.try_out()
        for machine in machines:
            self.reboot(machine)

    def host(self, _machine: str) -> str:
        return HOST

    def prefix(self, machine: str) -> list[str]:
        """The words before a command that is to run on a machine."""
        script = 'mount --bind "$0" /proc/sys/kernel/random/boot_id && exec "$@"'
        uptime = ["--time", f"--boottime={self.extra_uptime[machine]}"] if self.extra_uptime[machine] else []
        return ["unshare", "--mount", *uptime, "sh", "-c", script, str(self.root / f"{machine}.boot"), *self.clock.launcher(machine)]

    def entered(self, _machine: str) -> contextlib.AbstractContextManager[None]:
        """Enters private namespaces, in which the test and the machine share a loopback interface."""
        return hosts.private_namespaces(self.root)

    def jump(self, machine: str, seconds: float) -> None:
        """Makes the machine's time of day wrong by `seconds` from now on. This replaces any earlier offset."""
        self.clock.jump(machine, seconds)

    def add_uptime(self, machine: str, seconds: int) -> None:
        """Adds to the machine's uptime. Stop its daemons first, because a process gets its uptime when it starts."""
        self.extra_uptime[machine] += seconds

    def reboot(self, machine: str) -> None:
        """Gives the machine a new boot id. Stop its daemons first, as a real reboot would."""
        (self.root / f"{machine}.boot").write_text(f"{uuid.uuid4()}\n")


class VirtualClocks:
    """Clocks in virtual time, where each machine has its own address. The test runs on a further machine, whose clock is right."""

    def __init__(self, clusters: Clusters, machines: Collection[str]) -> None:
        self.names = {machine: f"m-{machine}" for machine in machines}
        self.errors = dict.fromkeys(machines, 0.0)
        self.network = cast(VirtualNetwork, clusters.enter_context(hosts.network(clusters.root / "hosts", self.names.values())))
        clusters.enter_context(self.network.entered())

    def host(self, machine: str) -> str:
        return self.network.addresses[self.names[machine]]

    def prefix(self, machine: str) -> list[str]:
        return self.network.prefix(self.names[machine])

    def entered(self, machine: str) -> contextlib.AbstractContextManager[None]:
        return self.network.entered(self.names[machine])

    def jump(self, machine: str, seconds: float) -> None:
        self.network.shift_clock(self.names[machine], seconds - self.errors[machine])
        self.errors[machine] = seconds

    def add_uptime(self, machine: str, seconds: int) -> None:
        self.network.add_uptime(self.names[machine], seconds)

    def reboot(self, machine: str) -> None:
        self.network.cut_power([self.names[machine]])
        self.network.set_connected(self.names[machine], True)


def clocks(clusters: Clusters, machines: Collection[str]) -> RealClocks | VirtualClocks:
    return (VirtualClocks if is_virtual() else RealClocks)(clusters, machines)
