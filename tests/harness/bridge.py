"""A network namespace for each daemon, so that its link can fail. Needs root. For machines with host names, see `hosts`."""

import os
import socket
import subprocess
import sys

from tests.harness.process import run

# A frame to this address goes nowhere.
NOWHERE = "02:00:00:00:00:99"
TRY_SECONDS_MAX = 60
# What `Bridge.try_out` sends through each connection.
GREETING = "hello"


class Bridge:
    """A namespace for each daemon, all on one bridge; clients stay outside."""

    def __init__(self, names):
        tag = os.getpid() % 10000
        # Of 198.18.0.0/15, which is kept free for tests.
        third = next(number % 250 for number in range(os.getpid(), os.getpid() + 250) if self.reserve(number % 250))
        self.bridge = f"ozt{tag}"
        self.gateway = f"198.18.{third}.1"
        self.spaces = {name: f"ozt{tag}-{name}" for name in names}
        self.addresses = {name: f"198.18.{third}.{10 + i}" for i, name in enumerate(names)}

    def reserve(self, subnet):
        """False if another run on this machine has the subnet."""
        self.reservation = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        try:
            self.reservation.bind(f"\0ozonide-torture/{subnet}")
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

    def try_out(self):
        """Whether everybody reaches everybody (a firewall may look at bridges, too), and all that faults will do."""
        for name, other in zip(self.spaces, [*list(self.spaces)[1:], None], strict=True):
            self.talk(name, other)
        name, other = list(self.spaces)[:2]
        for begin, end in (
            (self.cut, self.join),
            (lambda n: self.deafen(n, other), lambda n: self.undeafen(n, other)),
            (lambda n: self.slow(n, "4mbit"), self.unslow),
        ):
            begin(name)
            end(name)
        self.talk(name, other)

    def talk(self, name, other):
        """Something listens at `name`, and `other`, or a client outside, hears it."""
        listen = (
            f"import socket; s = socket.create_server(({self.addresses[name]!r}, 7)); print(flush=True); "
            f"s.settimeout({TRY_SECONDS_MAX}); s.accept()[0].sendall(b{GREETING!r})"
        )
        hear = f"import socket; s = socket.create_connection(({self.addresses[name]!r}, 7), {TRY_SECONDS_MAX}); print(s.recv(99).decode())"
        server = subprocess.Popen(
            [*self.launcher(name), sys.executable, "-c", listen], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL
        )
        try:
            server.stdout.readline()
            heard = run(*(self.launcher(other) if other else []), sys.executable, "-c", hear)
        finally:
            server.kill()
            server.wait()
        if heard.stdout.strip() != GREETING:
            raise RuntimeError(f"{other or 'a client'} does not reach {name}")

    def outer(self, name):
        return f"{self.bridge}{name}"

    def launcher(self, name):
        return ["nsenter", f"--net=/run/netns/{self.spaces[name]}"]

    def cut(self, name):
        """From everybody."""
        run("ip", "link", "set", self.outer(name), "down")

    def join(self, name):
        run("ip", "link", "set", self.outer(name), "up")

    def deafen(self, name, other):
        """What `name` sends to `other` is lost; the other direction works."""
        run("ip", "-n", self.spaces[name], "neigh", "replace", self.addresses[other], "lladdr", NOWHERE, "nud", "permanent", "dev", "eth0")

    def undeafen(self, name, other):
        run("ip", "-n", self.spaces[name], "neigh", "del", self.addresses[other], "dev", "eth0", check=False)

    def slow(self, name, rate):
        """Limits what comes to the daemon and what leaves it."""
        limit = ("root", "tbf", "rate", rate, "burst", "16kb", "latency", "400ms")
        run("tc", "qdisc", "replace", "dev", self.outer(name), *limit)
        run("tc", "-n", self.spaces[name], "qdisc", "replace", "dev", "eth0", *limit)

    def unslow(self, name):
        run("tc", "qdisc", "del", "dev", self.outer(name), "root", check=False)
        run("tc", "-n", self.spaces[name], "qdisc", "del", "dev", "eth0", "root", check=False)

    def close(self):
        for name, space in self.spaces.items():
            run("ip", "link", "del", self.outer(name), check=False)
            run("ip", "netns", "del", space, check=False)
        run("ip", "link", "del", self.bridge, check=False)
