"""Runs steps in their order, and side by side while they fit on the cores."""

import contextlib
import math
import os
import re
import signal
import subprocess
import time
from collections import deque
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from pathlib import Path
from typing import Literal

# The exit code of a step that lacks a tool or a download (EX_UNAVAILABLE).
UNAVAILABLE = 69
# The cores of a step that needs the machine for itself.
ALONE = math.inf
# How long a step may take to stop its daemons after SIGTERM.
STOP_SECONDS = 30
POLL_SECONDS = 0.1

Verdict = Literal["passed", "failed", "timed out", "skipped"]


@dataclass(frozen=True)
class Step:
    name: str
    # A shell command, which finds `seed` in the shell variable of that name.
    command: str
    # The cores that it keeps busy.
    cores: float = ALONE
    # After this time it is taken to hang.
    minutes_max: float = 180
    # Prefixes of the paths whose change moves it to the front of the long run.
    covers: tuple[str, ...] = ()
    seed: int = 1


@dataclass(frozen=True)
class Result:
    step: Step
    verdict: Verdict
    seconds: float = 0
    log: Path | None = None

    @property
    def is_failure(self) -> bool:
        return self.verdict in ("failed", "timed out")


def needs(condition: str, what: str) -> str:
    """A line of a command that skips its step unless the shell condition holds."""
    return f'{condition} >/dev/null || {{ echo "{what} is not available"; exit {UNAVAILABLE}; }}\n'


class Job:
    """A running step, in a process group of its own."""

    def __init__(self, step: Step, logs: Path | None) -> None:
        print(f"=== {time.strftime('%T')} {step.name}", flush=True)
        self.step, self.started = step, time.monotonic()
        self.log = logs / (re.sub(r"[^\w.]+", "-", step.name)[-200:] + ".log") if logs else None
        command = ["bash", "-euo", "pipefail", "-c", f"seed={step.seed}\n{step.command}"]
        with self.log.open("wb") if self.log else contextlib.nullcontext() as output:
            self.child = subprocess.Popen(command, stdout=output, stderr=subprocess.STDOUT, start_new_session=True)

    def result(self) -> Result | None:
        code, seconds = self.child.poll(), time.monotonic() - self.started
        if code is None and seconds < 60 * self.step.minutes_max:
            return None
        verdicts: dict[int | None, Verdict] = {None: "timed out", 0: "passed", UNAVAILABLE: "skipped"}
        return Result(self.step, verdicts.get(code, "failed"), seconds, self.log)

    def stop(self) -> None:
        if self.child.poll() is None:
            os.killpg(self.child.pid, signal.SIGTERM)
            with contextlib.suppress(subprocess.TimeoutExpired):
                self.child.wait(STOP_SECONDS)
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self.child.pid, signal.SIGKILL)
        self.child.wait()


def run(steps: Iterable[Step], on_result: Callable[[Result], None], cores: float = 1, logs: Path | None = None, until: float = math.inf) -> None:
    """Without `logs`, the steps write to our output. No step starts after the monotonic time `until`."""
    waiting = deque(steps)
    running: list[Job] = []
    try:
        while waiting or running:
            if time.monotonic() > until:
                waiting.clear()
            while waiting and (not running or sum(job.step.cores for job in running) + waiting[0].cores <= cores):
                running.append(Job(waiting.popleft(), logs))
            time.sleep(POLL_SECONDS)
            for job in list(running):
                if result := job.result():
                    job.stop()
                    running.remove(job)
                    on_result(result)
    finally:
        for job in running:
            job.stop()
