"""Threads, processes, signals and clocks in virtual time."""

import os
import pathlib
import signal
import socket
import subprocess
import sys
import time

import pytest

from tests.lockstep import control, launch

RACE = """
import os, threading, time
order = []
def work(name):
    for _ in range(20):
        time.sleep(1)
        order.append(name)
threads = [threading.Thread(target=work, args=[name]) for name in "abc"]
for thread in threads: thread.start()
for thread in threads: thread.join()
print("".join(order), os.urandom(8).hex(), open("/dev/urandom", "rb").read(8).hex(), time.time_ns(), sep="\\n")
"""


def run_python(code: str, seed: int, output: pathlib.Path) -> tuple[int, str]:
    return launch.run([sys.executable, "-S", "-c", code], seed, output, timeout=120), output.read_text()


def test_the_seed_decides_order_randomness_and_time(tmp_path):
    first, again, other = (run_python(RACE, seed, tmp_path / name) for name, seed in {"first": 1, "again": 1, "other": 2}.items())
    assert first[0] == 0 and first == again
    assert not set(first[1].split()) & set(other[1].split())


@pytest.mark.parametrize(
    ("code", "reason"),
    [("import threading; threading.Event().wait()", "deadlock"), ("import signal; signal.alarm(1)", "system call 37 is not classified")],
    ids=["deadlock", "unknown-call"],
)
def test_a_run_that_cannot_go_on_ends_with_the_reason(tmp_path, code, reason):
    status, printed = run_python(code, 1, tmp_path / "output")
    assert status == launch.LIBRARY_FAILED and reason in printed


@pytest.mark.virtual
def test_processes_wait_for_each_other_and_for_signals():
    began = time.monotonic()
    script = "sleep 86400; seq 100000 | tail -n 1"
    assert subprocess.check_output(["sh", "-c", script], env={}, text=True).split()[0] == "100000"
    assert time.monotonic() - began == pytest.approx(86400, abs=1)

    for number in (signal.SIGTERM, signal.SIGKILL, signal.SIGSEGV):
        child = subprocess.Popen(["sleep", "1000"])
        time.sleep(1)
        child.send_signal(number)
        assert child.wait(1) == -number

    child = subprocess.Popen(["sleep", "1"])
    child.send_signal(signal.SIGSTOP)
    time.sleep(100)
    assert child.poll() is None
    child.send_signal(signal.SIGCONT)
    assert child.wait(2) == 0


@pytest.mark.virtual
def test_a_process_stops_at_its_breakpoint(tmp_path):
    output = tmp_path / "output"
    with output.open("w") as file:
        child = subprocess.Popen([sys.executable, "-Suc", "import os\nfor n in range(9): os.write(1, b'%d' % n); os.fsync(1)"], stdout=file)
    for event, aim, printed in (("sync", {"count": 3}, "012"), ("output", {"text": "5"}, "012345")):
        assert control.stop_at(child.pid, event, **aim)
        time.sleep(10)
        assert output.read_text() == printed
        os.kill(child.pid, signal.SIGCONT)
    assert not control.stop_at(child.pid, "send")
    assert child.wait() == 0


@pytest.mark.virtual
def test_a_datagram_wakes_its_receiver_and_no_reader_of_a_unix_socket() -> None:
    local, peer = socket.socketpair()
    with local, peer, socket.socket(type=socket.SOCK_DGRAM) as udp:
        udp.bind(("127.0.0.1", 0))
        bystander, receiver = (subprocess.Popen(["cat"], stdin=it, stdout=subprocess.PIPE) for it in (local, udp))
        time.sleep(1)
        before = control.wakeups(bystander.pid)
        with socket.socket(type=socket.SOCK_DGRAM) as sender:
            sender.sendto(b"x", udp.getsockname())
        assert receiver.stdout.read(1) == b"x"
        time.sleep(1)
        assert control.wakeups(bystander.pid) == before
        for child in (bystander, receiver):
            child.kill()
            child.communicate()
