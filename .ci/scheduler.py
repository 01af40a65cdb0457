"""Runs steps side by side, in the order of their importance, within a time limit."""

import contextlib
import os
import signal
import subprocess
import tempfile
import time
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Literal, Protocol

# The exit code of a step that lacks a tool or a download (EX_UNAVAILABLE).
UNAVAILABLE = 69
# How long a step may take to stop its daemons after SIGTERM.
STOP_SECONDS = 30
POLL_SECONDS = 0.2
# A step starts only if it can take this many times its expected duration before the deadline.
SAFETY_FACTOR = 3

Verdict = Literal["passed", "failed", "timed out", "incomplete", "left out"]


@dataclass(frozen=True)
class Step:
    name: str
    # A shell command.
    command: str
    # The expected duration on a slow machine with two cores.
    seconds: int = 0
    # The cores that it keeps busy. A step that needs the machine for itself has the default.
    cores: float = float("inf")
    # Prefixes of the paths whose change moves it to the front.
    covers: tuple[str, ...] = ()


@dataclass(frozen=True)
class Result:
    step: Step
    verdict: Verdict
    seconds: float = 0

    @property
    def is_failure(self) -> bool:
        return self.verdict in ("failed", "timed out")


class Job(Protocol):
    def exit_code(self) -> int | None: ...

    def stop(self) -> None: ...


class Machine(Protocol):
    """What the scheduler needs of the outside. Times are seconds since the start of the run."""

    def now(self) -> float: ...

    def pause(self) -> None: ...

    def start(self, step: Step) -> Job: ...


def needs(condition: str, what: str) -> str:
    """A line of a command that ends its step as incomplete unless the shell condition holds."""
    return f'{condition} || {{ echo "{what} is not available"; exit {UNAVAILABLE}; }}\n'


def by_importance(steps: Sequence[Step], changed: Sequence[str]) -> list[Step]:
    """The steps that cover a changed path, then the others; each in the given order."""
    return sorted(steps, key=lambda step: not any(path.startswith(step.covers) for path in changed))


@dataclass
class Scheduler:
    machine: Machine
    cores: float
    # No step is started that is expected to end later.
    budget: float = float("inf")
    # Steps that still run then are stopped, and fail.
    deadline: float = float("inf")
    running: list[tuple[Step, Job, float]] = field(default_factory=list)
    results: list[Result] = field(default_factory=list)

    def run(self, steps: Sequence[Step]) -> list[Result]:
        waiting = list(steps)
        try:
            while waiting or self.running:
                waiting = [step for step in waiting if not self.dispatch(step)]
                self.machine.pause()
                self.collect()
        finally:
            for _, job, _ in self.running:
                job.stop()
        return self.results

    def dispatch(self, step: Step) -> bool:
        """Starts the step or leaves it out. Returns false if it has to wait."""
        now = self.machine.now()
        if now + step.seconds > self.budget or step.seconds and now + SAFETY_FACTOR * step.seconds > self.deadline:
            self.results.append(Result(step, "left out"))
        elif not self.running or sum(other.cores for other, _, _ in self.running) + step.cores <= self.cores:
            self.running.append((step, self.machine.start(step), now))
        else:
            return False
        return True

    def collect(self) -> None:
        for entry in list(self.running):
            step, job, started = entry
            code, now = job.exit_code(), self.machine.now()
            if code is None and now < self.deadline:
                continue
            job.stop()
            verdict: Verdict = "timed out" if code is None else "passed" if code == 0 else "incomplete" if code == UNAVAILABLE else "failed"
            self.results.append(Result(step, verdict, now - started))
            self.running.remove(entry)


class Process:
    """A step in a process group of its own. If it shares the machine, its output is printed in one piece when it ends."""

    def __init__(self, step: Step) -> None:
        self.step = step
        self.output = tempfile.TemporaryFile() if step.cores != float("inf") else None
        command = ["bash", "-euo", "pipefail", "-c", step.command]
        self.child = subprocess.Popen(command, stdout=self.output, stderr=subprocess.STDOUT, start_new_session=True)

    def exit_code(self) -> int | None:
        return self.child.poll()

    def stop(self) -> None:
        if self.child.poll() is None:
            os.killpg(self.child.pid, signal.SIGTERM)
            with contextlib.suppress(subprocess.TimeoutExpired):
                self.child.wait(STOP_SECONDS)
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self.child.pid, signal.SIGKILL)
        self.child.wait()
        if self.output:
            self.output.seek(0)
            print(f"\n--- output of {self.step.name}\n{self.output.read().decode(errors='replace')}", flush=True)


@dataclass(frozen=True)
class Host:
    # The start of the run, in seconds since 1970.
    started: float

    def now(self) -> float:
        return time.time() - self.started

    def pause(self) -> None:
        time.sleep(POLL_SECONDS)

    def start(self, step: Step) -> Job:
        print(f"\n=== {step.name} (at {self.now():.0f} s)", flush=True)
        return Process(step)
