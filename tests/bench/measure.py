"""What the measuring scripts share: figures of daemons from /proc, and freon of the published Java client."""

import os
import pathlib
import re
import subprocess
import time

from tests.harness import clients

HERE = pathlib.Path(__file__).resolve().parent
OZONE_JAVA = HERE.parent / "harness/java/ozone-java"

READY_SECONDS_MAX = 300
# In the log of an Ozone Manager that was healed: how long that took, and how many bytes came.
INSTALLED = re.compile(r"installed a Raft snapshot from the leader .*took=(\S+) received=(\d+)")
TICKS = os.sysconf("SC_CLK_TCK")


class FreonError(RuntimeError):
    """A freon command failed, wholly or for some operations; says how."""


class Commands:
    """Our client against a cluster."""

    def __init__(self, binary, cluster):
        self.binary, self.conf = binary, cluster.conf

    def spawn(self, *words):
        command = [self.binary, "--config", str(self.conf), *words]
        return subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)

    def run(self, *words):
        process = self.spawn(*words)
        out, _ = process.communicate()
        if process.returncode:
            raise RuntimeError(f"{' '.join(words)} ended with {process.returncode}:\n{out[-2000:]}")
        return out


def wait_until(condition, seconds_max):
    """Asks until it is so."""
    end = time.monotonic() + seconds_max
    while not condition():
        if time.monotonic() > end:
            raise RuntimeError(f"it did not come true within {seconds_max} s")
        time.sleep(0.2)


def mib(size):
    return f"{size / (1 << 20):.0f} MiB"


def daemons(cluster, names=None):
    """Process ids of all daemons, or of those named."""
    return [process.child.pid for name, process in cluster.processes.items() if names is None or name in names]


def cpu_seconds(cluster, names=None):
    """CPU time that daemons have taken since their start, user and system."""
    return cpu_seconds_of(daemons(cluster, names))


def cpu_seconds_of(pids: list[int]) -> float:
    total = 0
    for pid in pids:
        fields = pathlib.Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()
        total += int(fields[11]) + int(fields[12])
    return total / TICKS


def resident_mib(cluster, names=None):
    """Resident memory of daemons."""
    return resident_mib_of(daemons(cluster, names))


def resident_mib_of(pids: list[int]) -> float:
    total = 0
    for pid in pids:
        total += int(re.search(r"VmRSS:\s+(\d+)", pathlib.Path(f"/proc/{pid}/status").read_text()).group(1))
    return total / 1024


def freon(cluster, words):
    """Runs the Java client; returns operations per second by the timers of its report, which leave out the start of the JVM."""
    answer = clients.java(cluster.conf, "freon", *words)
    text = answer.out + answer.err
    failures = re.search(r"Failures: (\d+)", text)
    if answer.code != 0 or not failures or failures.group(1) != "0":
        raise FreonError(f"freon {' '.join(words)} ended with {answer.code}:\n{text[-3000:]}")
    # A mixture has a timer for each of its operations.
    rates = re.findall(r"type=TIMER.*?mean_rate=([\d.]+)", text) or re.findall(r"mean_rate=([\d.]+)", text)[-1:]
    return sum(map(float, rates)) if rates else None


def wait_ready(cluster):
    """Waits until keys of three replicas can be written."""
    end = time.monotonic() + READY_SECONDS_MAX
    began = time.monotonic()
    while True:
        state = clients.java(cluster.conf, "admin", "safemode", "status").out
        pipelines = clients.java(cluster.conf, "admin", "pipeline", "list", "--state", "OPEN").out
        if "out of safe mode" in state and ("THREE" in pipelines or "/3" in pipelines):
            return time.monotonic() - began
        if time.monotonic() > end:
            raise RuntimeError("the cluster is not ready in time")


def number(value, form):
    """A figure, or a dash where there is none."""
    return form.format(value) if value is not None else "–"


def fill_bucket(database: pathlib.Path, volume: str, bucket: str, keys: int, program: pathlib.Path | None = None, prefix: str = "") -> None:
    """Writes keys like the bucket's only one into the om.db of a stopped Ozone Manager, with random names if they have a `prefix`.
    Cargo builds `program` unless it is given."""
    command = [str(program.resolve())] if program else ["cargo", "bench", "-q", "-p", "benches", "--bench", "fill_bucket", "--"]
    command += [str(database), volume, bucket, str(keys), *filter(None, [prefix])]
    subprocess.run(command, cwd=HERE.parents[1], stdout=subprocess.DEVNULL, check=True)
