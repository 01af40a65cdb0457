"""Daemons and short commands."""

import os
import pathlib
import signal
import subprocess
import sys

# A daemon that has not closed its ports and files after this time fails the test.
STOP_SECONDS_MAX = 90


def end_on_sigterm() -> None:
    """Makes SIGTERM raise an exception in a benchmark, so that its `finally` blocks stop the daemons, which have sessions of their own."""
    signal.signal(signal.SIGTERM, lambda number, _frame: sys.exit(128 + number))


def cpu_seconds(pid: int) -> float:
    """User and system time of a process."""
    fields = pathlib.Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def run(*command: object, check: bool = True, seconds: float | None = None) -> subprocess.CompletedProcess[str]:
    try:
        done = subprocess.run([str(word) for word in command], stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=seconds, check=False)
    except OSError as missing:
        done = subprocess.CompletedProcess(list(map(str, command)), 127, "", str(missing))
    if check and done.returncode:
        raise RuntimeError(f"{' '.join(map(str, command))}: {done.stderr.strip() or done.stdout.strip()}")
    return done


class Process:
    """One daemon process with its log file."""

    def __init__(self, command: list[str], log: pathlib.Path) -> None:
        with log.open("ab") as out:
            self.log_start = out.tell()
            self.child = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=out, stderr=out, start_new_session=True)
        self.command = command
        self.log = log

    def alive(self) -> bool:
        return self.child.poll() is None

    def stop(self) -> None:
        self.child.send_signal(signal.SIGTERM)
        try:
            self.child.wait(STOP_SECONDS_MAX)
        except subprocess.TimeoutExpired:
            self.kill()
            raise RuntimeError(f"{' '.join(self.command)} did not stop in {STOP_SECONDS_MAX} s, see {self.log}") from None

    def kill(self) -> None:
        self.child.kill()
        self.child.wait()
