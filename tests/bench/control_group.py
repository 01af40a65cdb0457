"""Memory or processor time for one daemon, as on a machine of its own. Needs root."""

import os
import pathlib

PERIOD_MICROSECONDS = 20_000


class Limit:
    """A control group below that of this process, with a value for a file of version 1, or else of version 2."""

    def __init__(self, name: str, controller: str, first: dict[str, object], second: dict[str, object]) -> None:
        lines = (line.split(":", 2) for line in pathlib.Path("/proc/self/cgroup").read_text().splitlines())
        groups = {one: path for _, controllers, path in lines for one in controllers.split(",")}
        tree = controller if controller in groups else ""
        self.group = pathlib.Path("/sys/fs/cgroup", tree, groups[tree].strip("/"), f"{name}-{os.getpid()}")
        self.group.mkdir()
        for file, value in (first if tree else second).items():
            (self.group / file).write_text(str(value))

    def add(self, pid: int) -> None:
        (self.group / "cgroup.procs").write_text(str(pid))

    def close(self) -> None:
        self.group.rmdir()


def memory(name: str, size: int) -> Limit:
    return Limit(name, "memory", {"memory.limit_in_bytes": size}, {"memory.max": size})


def cores(name: str, count: float) -> Limit:
    quota, period = round(count * PERIOD_MICROSECONDS), PERIOD_MICROSECONDS
    return Limit(name, "cpu", {"cpu.cfs_period_us": period, "cpu.cfs_quota_us": quota}, {"cpu.max": f"{quota} {period}"})
