"""Virtual TCP. With `--real-time`, `TestAsLinux` shows that the kernel behaves the same."""

import concurrent.futures
import contextlib
import os
import socket
import subprocess
import sys
import time

import pytest

from tests.harness import hosts

pytestmark = pytest.mark.virtual
ADDRESS = ("server", 7000)


@pytest.fixture
def network(tmp_path):
    with hosts.network(tmp_path, ["server"]) as made, made.entered():
        yield made


@contextlib.contextmanager
def connection(network):
    with network.entered("server"):
        listener = socket.create_server(ADDRESS)
    with listener, socket.create_connection(ADDRESS) as client, listener.accept()[0] as server:
        yield client, server


@contextlib.contextmanager
def lasting(seconds):
    """Asserts that the block takes about `seconds`. It may take longer, because the kernel rounds its timers up."""
    began = time.monotonic()
    yield
    assert seconds - 0.2 < time.monotonic() - began < seconds + 0.7


class TestAsLinux:
    def test_bytes_arrive_in_order_until_an_end_or_a_reset(self, network):
        with pytest.raises(ConnectionRefusedError):
            socket.create_connection(ADDRESS)
        content = os.urandom(20 << 20)
        with connection(network) as (client, server), concurrent.futures.ThreadPoolExecutor() as pool:
            sending = pool.submit(lambda: (client.sendall(content), client.shutdown(socket.SHUT_WR)))
            time.sleep(1)
            assert not sending.done()
            assert server.recv(len(content) + 1, socket.MSG_WAITALL) == content
        with connection(network) as (client, server):
            client.send(b"unread")
            server.recv(1)
            server.close()
            with pytest.raises(ConnectionResetError):
                client.recv(1)

    def test_a_healed_link_waits_for_the_next_retransmission(self, network):
        with connection(network) as (client, server):
            network.set_silent("server", True)
            with lasting(6.2):
                client.send(b"x")
                time.sleep(4)
                network.set_silent("server", False)
                assert server.recv(1) == b"x"

    def test_silence_is_noticed_only_by_a_timeout_or_by_keepalive(self, network):
        with connection(network) as (client, server):
            network.set_silent("server", True)
            client.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, 2000)
            with lasting(2), pytest.raises(TimeoutError):
                client.send(b"x")
                client.recv(1)
            for option, value in {socket.TCP_KEEPINTVL: 1, socket.TCP_KEEPCNT: 3}.items():
                server.setsockopt(socket.IPPROTO_TCP, option, value)
            server.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
            with lasting(3), pytest.raises(TimeoutError):
                server.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, 1)
                server.recv(1)


def test_a_cut_in_one_direction_loses_the_response(network):
    with connection(network) as (client, server):
        network.set_cut("server", hosts.CLIENT, True)
        client.send(b"x")
        server.send(server.recv(1))
        with lasting(924.6), pytest.raises(TimeoutError):
            client.recv(1)


def test_a_rebooted_machine_resets_a_connection_only_when_it_is_used(network):
    boot_id = network.run("server", "cat", "/proc/sys/kernel/random/boot_id")
    with connection(network) as (client, _):
        network.cut_power(["server"])
        with lasting(3), pytest.raises(OSError, match="No route to host"):
            socket.create_connection(ADDRESS)
        network.set_connected("server", True)
        client.settimeout(1000)
        with lasting(1000), pytest.raises(TimeoutError):
            client.recv(1)
        client.send(b"x")
        with lasting(0), pytest.raises(ConnectionResetError):
            client.recv(1)
    assert network.run("server", "cat", "/proc/sys/kernel/random/boot_id") != boot_id


def test_a_suspension_stops_the_monotonic_clock_and_a_pause_all_clocks(network):
    clocks = [time.CLOCK_MONOTONIC, time.CLOCK_BOOTTIME, time.CLOCK_REALTIME]
    code = f"import time\nfor _ in 1, 2: print(*map(time.clock_gettime, {clocks})); time.sleep(10)"
    for was_suspended, expected in ((True, [10, 110, 110]), (False, [10, 10, 10])):
        child = subprocess.Popen([*network.prefix("server"), sys.executable, "-Sc", code], stdout=subprocess.PIPE)
        time.sleep(5)
        network.pause("server")
        time.sleep(100)
        network.resume("server", was_suspended)
        before, after = (map(float, line.split()) for line in child.communicate()[0].splitlines())
        assert [round(end - start) for start, end in zip(before, after, strict=True)] == expected
