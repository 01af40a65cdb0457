"""The machines of `tests.harness.hosts` in virtual time, where their links, clocks and power can fail in more ways."""

import contextlib
import os
import pathlib
import signal
import time
from collections.abc import Iterable

from tests.harness import hosts
from tests.lockstep.control import command, nanoseconds
from tests.lockstep.disk import Disk

LATENCY_SECONDS = 0.0002
BYTES_PER_SECOND = 10**9


class VirtualNetwork(hosts.Network):
    """The kernel still provides host names, interfaces and UDP, so the faults of links affect only TCP. Several faults can apply at once."""

    # IPv6 is disabled, because the kernel would derive an address from a random MAC address, which differs between runs.
    SETUP = "echo 1 >/proc/sys/net/ipv6/conf/default/disable_ipv6 || true; mount --make-private /dev/shm; mount -t tmpfs none /dev/shm"

    def __init__(self, directory: pathlib.Path, domain: str) -> None:
        super().__init__(directory, domain)
        self._disconnected: set[str] = set()
        self._silent: set[str] = set()
        self._cuts: set[tuple[str, str]] = set()
        self._paused_since: dict[str, float] = {}
        self._round_trip, self._varying_share = 0.0, 0.0
        # Latency in seconds and bytes per second, by sender and receiver.
        self._speeds: dict[tuple[str, str], tuple[float, int]] = {}

    def _id(self, name: str) -> str:
        return command("machine-of", self._holders[name].pid)

    def change_address(self, name: str, address: str = "") -> str:
        address = super().change_address(name, address)
        command("machine", self._id(name), "address", address)
        self._update_links()
        return address

    def set_connected(self, name: str, connected: bool) -> None:
        (self._disconnected.discard if connected else self._disconnected.add)(name)
        self._update_links()

    def set_silent(self, name: str, silent: bool) -> None:
        (self._silent.add if silent else self._silent.discard)(name)
        self._update_links()

    def set_cut(self, sender: str, receiver: str, cut: bool) -> None:
        """Drops the packets from `sender` to `receiver`.

        Bytes in the other direction still arrive until their first retransmission, so a request can arrive while its response is lost."""
        (self._cuts.add if cut else self._cuts.discard)((sender, receiver))
        self._update_links()

    def set_speed(self, name: str, latency_seconds: float = LATENCY_SECONDS, bytes_per_second: int = BYTES_PER_SECOND) -> None:
        """Sets the latency and the bandwidth of each connection from and to a machine, in each direction."""
        for other in self._holders:
            self._speeds |= dict.fromkeys([(name, other), (other, name)], (latency_seconds, bytes_per_second))
        self._update_links()

    def flip_bits(self, sender: str, receiver: str, port: int, count: int) -> None:
        """Flips one bit in each of the next `count` segments with bulk data between two machines, from or to `port`."""
        command("link", self._id(sender), self._id(receiver), "flip", count, port)

    def set_round_trip(self, seconds: float, jitter: float = 0) -> None:
        """Adds `seconds` to the round trip between any two machines, including those that are added later. The clients' machine is exempt.

        The added delay of each transmission deviates from half of `seconds` by up to the fraction `jitter`, which is at most 0.5.
        """
        self._round_trip, self._varying_share = seconds, 2 * jitter
        self._update_links()

    def _update_links(self) -> None:
        ids = {name: self._id(name) for name in self._holders}
        for sender in ids:
            for receiver in ids:
                is_silent = {sender, receiver} & {*self._silent, *self._paused_since} or (sender, receiver) in self._cuts
                loss = "silent" if is_silent else "unreachable" if {sender, receiver} & self._disconnected else "none"
                command("link", ids[sender], ids[receiver], "loss", loss)
                one_way = 0 if hosts.CLIENT in (sender, receiver) else self._round_trip / 2
                latency, rate = self._speeds.get((sender, receiver), (LATENCY_SECONDS, BYTES_PER_SECOND))
                command("link", ids[sender], ids[receiver], "delay", nanoseconds(one_way * (1 - self._varying_share)))
                command("link", ids[sender], ids[receiver], "speed", nanoseconds(latency + one_way * self._varying_share), rate)

    def set_cores(self, name: str, count: int) -> None:
        """Sets the number of cores that the machine's programs see from their next start on. The default is 2."""
        command("machine", self._id(name), "cores", count)

    def shift_clock(self, name: str, seconds: float) -> None:
        """Moves the time of day of a machine. Shifts add up."""
        command("machine", self._id(name), "shift-clocks", nanoseconds(seconds))

    def add_uptime(self, name: str, seconds: float) -> None:
        command("machine", self._id(name), "shift-clocks", 0, 0, nanoseconds(seconds))

    def pause(self, name: str) -> None:
        """Stops all processes of a machine, and drops its packets."""
        self._paused_since[name] = time.monotonic()
        self._signal(name, signal.SIGSTOP)
        self._update_links()

    def resume(self, name: str, was_suspended: bool = True) -> float:
        """Resumes a paused machine, and returns by how many seconds its time of day has fallen behind.

        After a suspension, only the monotonic clock has missed the pause. After the pause of a VM, all clocks have missed it.
        """
        missed = time.monotonic() - self._paused_since.pop(name)
        behind = 0 if was_suspended else missed
        command("machine", self._id(name), "shift-clocks", *(nanoseconds(-seconds) for seconds in (behind, missed, behind)))
        self._update_links()
        self._signal(name, signal.SIGCONT)
        return behind

    def cut_power(self, names: Iterable[str], disks: Iterable[Disk] = ()) -> None:
        """Kills the processes of the machines at one moment, without resetting their connections. `set_connected` switches a machine on again.

        Each machine then has a new boot id and an empty /dev/shm. The caller must still wait for the processes that it has started.
        """
        names = list(names)
        for name in names:
            self._signal(name, signal.SIGSTOP)
        for name in names:
            self._paused_since.pop(name, None)
            self.set_connected(name, False)
            command("machine", self._id(name), "reboot")
            self._signal(name, signal.SIGKILL)
        for disk in disks:
            disk.cut_power()
        for name in names:
            self.run(name, "find", "/dev/shm", "-mindepth", 1, "-delete")

    def _signal(self, name: str, number: int) -> None:
        for pid in map(int, command("processes-on", self._id(name)).split()):
            if pid not in (self._holders[name].pid, os.getpid()):
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, number)
