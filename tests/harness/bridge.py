"""A network namespace for each daemon, so that its link can fail. Needs root. For machines with host names, see `hosts`."""

import os
import socket

from tests.harness.process import run


class Bridge:
    """A namespace for each daemon, all on one bridge; clients stay outside."""

    def __init__(self, names):
        tag = os.getpid() % 10000
        # The subnet is part of 198.18.0.0/15, which is reserved for tests.
        third = next(number % 250 for number in range(os.getpid(), os.getpid() + 250) if self.reserve(number % 250))
        self.bridge = f"ozt{tag}"
        self.gateway = f"198.18.{third}.1"
        self.spaces = {name: f"ozt{tag}-{name}" for name in names}
        self.addresses = {name: f"198.18.{third}.{10 + i}" for i, name in enumerate(names)}

    def reserve(self, subnet):
        """Reserves a subnet for this run. Returns False if another run on this machine has reserved it."""
        self.reservation = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        try:
            self.reservation.bind(f"\0ozonide-bridge/{subnet}")
        except OSError:
            return False
        return True

    def create(self):
        run("ip", "link", "add", self.bridge, "type", "bridge")
        run("ip", "addr", "add", f"{self.gateway}/24", "dev", self.bridge)
        run("ip", "link", "set", self.bridge, "up")
        for name, space in self.spaces.items():
            run("ip", "netns", "add", space)
            run("ip", "link", "add", self.outer(name), "type", "veth", "peer", "name", "eth0", "netns", space)
            run("ip", "link", "set", self.outer(name), "master", self.bridge, "up")
            run("ip", "-n", space, "addr", "add", f"{self.addresses[name]}/24", "dev", "eth0")
            run("ip", "-n", space, "link", "set", "eth0", "up")
            run("ip", "-n", space, "link", "set", "lo", "up")

    def outer(self, name):
        return f"{self.bridge}{name}"

    def launcher(self, name):
        return ["nsenter", f"--net=/run/netns/{self.spaces[name]}"]

    def cut(self, name):
        """Disconnects a daemon from all other daemons and from the clients."""
        run("ip", "link", "set", self.outer(name), "down")

    def join(self, name):
        run("ip", "link", "set", self.outer(name), "up")

    def close(self):
        for name, space in self.spaces.items():
            run("ip", "link", "del", self.outer(name), check=False)
            run("ip", "netns", "del", space, check=False)
        run("ip", "link", "del", self.bridge, check=False)
