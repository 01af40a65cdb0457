"""Commands to the lockstep library (`control.rs`).

No command is needed to control processes: `subprocess`, SIGKILL, SIGTERM, SIGSTOP and SIGCONT work as usual."""

import collections
import ctypes
import os
import pathlib
from typing import Literal, NamedTuple

SYSTEM_CALL = 0x10C5
RESPONSE_BYTES_MAX = 1 << 16
_LIBC = ctypes.CDLL(None)


class Progress(NamedTuple):
    """How far a run has come. Two runs of one seed have equal values at the same point, so a difference shows nondeterminism."""

    seconds: float
    switches: int
    # Digests of when each thread has run, and of all bytes that were sent over TCP.
    schedule: str
    traffic: str


def is_virtual() -> bool:
    """Whether this process runs in virtual time."""
    return "LOCKSTEP_WORLD" in os.environ


def nanoseconds(seconds: float) -> int:
    return round(seconds * 1e9)


def command(*words: object) -> str:
    request, response = "\0".join(map(str, words)).encode(), ctypes.create_string_buffer(RESPONSE_BYTES_MAX)
    if _LIBC.syscall(ctypes.c_long(SYSTEM_CALL), request, ctypes.c_size_t(len(request)), response, ctypes.c_size_t(len(response))):
        raise RuntimeError(f"{' '.join(map(str, words))}: {response.value.decode() or 'this needs virtual time'}")
    return response.value.decode()


def progress() -> Progress:
    now, switches, schedule, traffic = command("progress").split()
    return Progress(int(now) / 1e9, int(switches), schedule, traffic)


def wakeups(pid: int) -> collections.Counter[str]:
    """How often the living threads of a process have slept so far, by their name."""
    counts: collections.Counter[str] = collections.Counter()
    for process, thread, count in (map(int, line.split()) for line in command("waits").splitlines()):
        if process == pid:
            counts[pathlib.Path(f"/proc/{pid}/task/{thread}/comm").read_text().strip()] += count
    return counts


def stop_at(pid: int, event: Literal["send", "sync", "output"], count: int = 1, text: str = "", timeout: float = 60) -> bool:
    """Waits until a process is about to send or sync for the `count`th time, or has printed `text`, and stops it there as SIGSTOP does.

    The caller then injects a fault, and kills the process or sends SIGCONT. Returns False if the process ends or the timeout expires first. In
    real time it always returns False.
    """
    return is_virtual() and command("stop-at", pid, event, text, count, nanoseconds(timeout)) == "true"
