"""Ports on which the daemons of concurrent tests do not collide."""

import collections
import errno
import random
import socket

HOST = "127.0.0.1"
# These sockets keep other suites and `ozone local run` off the ports that were returned last, whose daemons may not listen yet. An abstract socket
# name suits this, because it belongs to the network namespace, as a port does, and ends with its process.
RESERVATIONS: collections.deque[socket.socket] = collections.deque(maxlen=500)


def free_ports(count: int) -> int:
    """Returns the first of `count` consecutive free ports.

    They lie below the range that systems give to outgoing connections, so that a restarted daemon finds them free again."""
    while True:
        first = random.randrange(20000, 32000 - count)
        names = [socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) for _ in range(count)]
        try:
            for port, name in enumerate(names, first):
                name.bind(f"\0ozone-local/{HOST}:{port}")
                with socket.socket() as probe:
                    probe.bind((HOST, port))
            RESERVATIONS.extend(names)
            return first
        except OSError as error:
            if error.errno != errno.EADDRINUSE:
                raise


def listens(address: str) -> bool:
    host, port = address.rsplit(":", 1)
    with socket.socket() as probe:
        probe.settimeout(1)
        return probe.connect_ex((host, int(port))) == 0
