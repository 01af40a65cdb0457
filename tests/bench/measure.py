"""Figures of daemons from /proc, the reports of freon, and Markdown tables."""

import pathlib
import re
import resource
import subprocess
import time
from collections.abc import Callable, Collection

from tests.harness import clients, process
from tests.harness.cluster import Cluster
from tests.harness.prerequisites import REPOSITORY

HERE = pathlib.Path(__file__).resolve().parent
READY_SECONDS_MAX = 300
# In the log of an Ozone Manager that has caught up: how long that took, and how many bytes came.
INSTALLED = re.compile(r"installed a Raft snapshot from the leader .*took=(\S+) received=(\d+)")


class FreonError(RuntimeError):
    """A freon command failed, wholly or for some operations."""


def wait_until(condition: Callable[[], object], seconds_max: float = READY_SECONDS_MAX) -> None:
    end = time.monotonic() + seconds_max
    while not condition():
        if time.monotonic() > end:
            raise RuntimeError(f"timed out after {seconds_max} s")
        time.sleep(0.2)


def daemons(cluster: Cluster, names: Collection[str] | None = None) -> list[int]:
    """Process ids of all daemons, or of those named."""
    return [daemon.child.pid for name, daemon in cluster.processes.items() if names is None or name in names]


def cpu_seconds(cluster: Cluster, names: Collection[str] | None = None) -> float:
    """CPU time that daemons have taken since their start, user and system."""
    return cpu_seconds_of(daemons(cluster, names))


def cpu_seconds_of(pids: list[int]) -> float:
    return sum(map(process.cpu_seconds, pids))


def cpu_clock(pid: int) -> float:
    """CPU seconds by the clock of a process, whose id Linux derives from the process id. /proc counts only in ticks."""
    return time.clock_gettime(~pid << 3 | 2)


def children_seconds() -> float:
    """CPU time of the commands that have ended."""
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def resident_mib(cluster: Cluster, names: Collection[str] | None = None) -> float:
    return resident_mib_of(daemons(cluster, names))


def resident_mib_of(pids: list[int]) -> float:
    return sum(int(re.findall(r"VmRSS:\s+(\d+)", pathlib.Path(f"/proc/{pid}/status").read_text())[0]) for pid in pids) / 1024


def freon(cluster: Cluster, words: list[str]) -> float | None:
    """Runs the Java client; returns operations per second by the timers of its report, which leave out the start of the JVM."""
    answer = clients.java(cluster.conf, "freon", *words)
    text = answer.out + answer.err
    failures = re.search(r"Failures: (\d+)", text)
    if answer.code != 0 or not failures or failures.group(1) != "0":
        raise FreonError(f"freon {' '.join(words)} ended with {answer.code}:\n{text[-3000:]}")
    # A mixture has a timer for each of its operations.
    rates = re.findall(r"type=TIMER.*?mean_rate=([\d.]+)", text) or re.findall(r"mean_rate=([\d.]+)", text)[-1:]
    return sum(map(float, rates)) if rates else None


def timer(report: str, *names: str) -> list[float]:
    """Fields of the timer in a report of freon. Latencies are in milliseconds."""
    return [float(re.findall(rf"\b{name}=([\d.]+)", report)[0]) for name in names]


def operations_per_second(report: str) -> float:
    return float(re.findall(r"Operations per second: ([\d.]+)", report)[0])


def latencies(report: str) -> str:
    return "p50 {:.1f} ms, p99 {:.1f} ms, longest {:.0f} ms, {:.0f}/s".format(*timer(report, "median", "p99", "max", "mean_rate"))


def wait_ready(cluster: Cluster) -> None:
    """Waits, with the Java client, until keys of three replicas can be written."""
    wait_until(lambda: "out of safe mode" in clients.java(cluster.conf, "admin", "safemode", "status").out)
    wait_until(lambda: re.search("THREE|/3", clients.java(cluster.conf, "admin", "pipeline", "list", "--state", "OPEN").out))


def mib(size: float) -> str:
    return f"{size / (1 << 20):.0f} MiB"


def number(value: float | None, form: str) -> str:
    """A figure, or a dash where there is none."""
    return form.format(value) if value is not None else "–"


def print_row(*cells: object) -> None:
    print(f"| {' | '.join(map(str, cells))} |", flush=True)


def fill_bucket(database: pathlib.Path, volume: str, bucket: str, keys: int, program: pathlib.Path | None = None, prefix: str = "") -> None:
    """Writes keys like the bucket's only one into the om.db of a stopped Ozone Manager, with random names if they have a `prefix`.
    Cargo builds `program` unless it is given."""
    command = [str(program.resolve())] if program else ["cargo", "bench", "-q", "-p", "benches", "--bench", "fill_bucket", "--"]
    command += [str(database), volume, bucket, str(keys), *filter(None, [prefix])]
    subprocess.run(command, cwd=REPOSITORY, stdout=subprocess.DEVNULL, check=True)
