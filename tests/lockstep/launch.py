"""Starts a command in virtual time, in namespaces of its own and with nothing in its environment that differs between two runs.

python3 -m tests.lockstep.launch SEED COMMAND...
"""

import contextlib
import functools
import os
import pathlib
import platform
import shlex
import socket
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Mapping, Sequence

from tests.harness.prerequisites import REPOSITORY, TARGET, Unavailable, require_programs

# These paths exist only inside a run, which keeps everything in memory.
HOME = pathlib.Path("/var/tmp")
WORK = HOME / "work"
# This directory holds the files and directories that the caller of `run` has shared, each under its name.
SHARED = HOME / "shared"
# The shared directory that holds the input of a test, and receives its verdict and its logs.
RESULTS = SHARED / "results"
# The exit code of a run in which the library has failed.
LIBRARY_FAILED = 70
LIBRARY = str(SHARED / "liblockstep.so")
ENVIRONMENT = {
    "PATH": "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin",
    "HOME": str(WORK),
    "TMPDIR": str(WORK),
    "USER": "root",
    "TZ": "UTC0",
    "LANG": "C.UTF-8",
    "PYTHONPATH": str(REPOSITORY),
    "PYTHONHASHSEED": "0",
    "PYTHONDONTWRITEBYTECODE": "1",
    "PYTHONUNBUFFERED": "1",
}
# The variables that reach the daemons.
LOGGING = ("RUST_LOG", "OZONE_LOGLEVEL")
PRELOAD = {
    "GLIBC_TUNABLES": "glibc.pthread.rseq=0",
    "LOCKSTEP_WORLD": str(HOME / "world"),
    "LOCKSTEP_LIBRARY": LIBRARY,
    "LD_PRELOAD": LIBRARY,
}


@functools.cache
def library() -> pathlib.Path:
    """Builds the lockstep library and returns its path. The build has its own directory, so that it never waits for another build."""
    kernel = tuple(int(part) for part in platform.release().replace("-", ".").split(".")[:2])
    if platform.machine() != "x86_64" or kernel < (5, 11):
        raise Unavailable("virtual time needs Linux 5.11 or later on x86-64")
    require_programs("unshare", "nsenter", "setarch", "chrt", "taskset", "ip")
    if os.geteuid() or subprocess.run(["unshare", "--net", "--mount", "--pid", "--fork", "true"], capture_output=True, check=False).returncode:
        raise Unavailable("virtual time needs root and namespaces")
    if built := os.environ.get("OZONIDE_LOCKSTEP"):
        return pathlib.Path(built)
    build = ["cargo", "build", "--quiet", "--release", "--locked", "--package=lockstep", f"--target-dir={TARGET / 'lockstep'}"]
    subprocess.run(build, cwd=REPOSITORY, check=True)
    return TARGET / "lockstep/release/liblockstep.so"


@contextlib.contextmanager
def _least_used_core() -> Iterator[int]:
    """Claims a core for the whole run, because a switch between threads takes several times as long if they are on different cores."""
    cores = sorted(os.sched_getaffinity(0))
    with socket.socket(socket.AF_UNIX) as claim:
        for number in range(1000):
            with contextlib.suppress(OSError):
                claim.bind(f"\0ozonide-lockstep/{number}")
                break
        yield cores[number % len(cores)]


def run(
    command: Sequence[object],
    seed: int,
    output: pathlib.Path,
    shared: Mapping[str, pathlib.Path] | None = None,
    environment: Mapping[str, str] | None = None,
    timeout: float | None = None,
    is_virtual: bool = True,
) -> int:
    """Runs a command, appends what it prints to `output`, and returns its exit code. No process survives the run.

    `timeout` is in real seconds. Each file or directory of `shared` appears below `SHARED`, so that its real path does not influence the run.
    """
    with contextlib.ExitStack() as stack:
        staging = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="lockstep-")))
        script = [
            ["mount", "-t", "tmpfs", "none", staging],
            ["mkdir", staging / SHARED.name, staging / WORK.name],
            ["mount", "-t", "tmpfs", "none", staging / WORK.name],
            ["install", "--mode=666", "/dev/null", staging / "world"],
        ]
        for name, path in {"liblockstep.so": library(), **(shared or {})}.items():
            point = staging / SHARED.name / name
            script += [["mkdir" if path.is_dir() else "touch", point], ["mount", "--bind", path.resolve(), point]]
        script += [["mount", "--rbind", staging, HOME], ["mount", "-t", "tmpfs", "none", "/dev/shm"], ["cd", WORK]]
        script += [["ip", "link", "set", "lo", "up"], ["hostname", "localhost"]]
        logging = {name: os.environ[name] for name in LOGGING if name in os.environ}
        variables = ENVIRONMENT | (PRELOAD if is_virtual else {}) | {"LOCKSTEP_SEED": str(seed), **logging, **(environment or {})}
        # With the batch policy, a woken thread does not preempt the one that is about to sleep.
        scheduling = ["taskset", "--cpu-list", stack.enter_context(_least_used_core()), "chrt", "--batch", 0, "setarch", "--addr-no-randomize"]
        start = ["exec", *(scheduling if is_virtual else []), "env", "-i", *(f"{name}={value}" for name, value in variables.items()), *command]
        lines = [shlex.join(map(str, words)) for words in script]
        lines += ["umask 022", "echo 99 >/proc/sys/kernel/ns_last_pid || true", shlex.join(map(str, start))]
        namespaces = ["setpriv", "--pdeathsig=KILL", "unshare", "--net", "--uts", "--ipc", "--pid", "--mount-proc", "--kill-child"]
        with output.open("ab") as file:
            words = [*namespaces, "sh", "-ec", "\n".join(lines)]
            return subprocess.run(words, stdin=subprocess.DEVNULL, stdout=file, stderr=file, timeout=timeout, check=False).returncode


if __name__ == "__main__":
    with tempfile.NamedTemporaryFile() as printed:
        try:
            sys.exit(run(sys.argv[2:], int(sys.argv[1]), pathlib.Path(printed.name)))
        finally:
            sys.stdout.buffer.write(printed.read())
