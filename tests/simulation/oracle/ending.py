"""What must hold when all faults have ended."""

import time

from tests.harness import logs
from tests.harness.clusters import fsck_problem
from tests.simulation.oracle import space
from tests.simulation.oracle.latency import RECOVERY_SECONDS
from tests.simulation.outcomes import Violation
from tests.simulation.run import Run

# A datanode is dead after ten minutes, a container closes in 150 s, and the replication manager runs every five minutes.
REPAIR_SECONDS_MAX = 1200
POLL_SECONDS = 15


def check_daemons(run: Run) -> None:
    try:
        run.site.check_alive()
    except AssertionError as death:
        raise Violation("end: a daemon has exited", death) from None


def check_readiness(run: Run) -> None:
    """When the longest recovery time has passed, the cluster must be able to take the next fault."""

    def unready(name: str) -> object:
        try:
            readiness = run.site.readiness(name)
        except RuntimeError as error:
            return error
        return None if readiness["ready"] else readiness

    last = max(run.latency.disturbances, key=lambda it: it.ended, default=None)
    for name in [name for name in run.site.daemons if name in run.site.processes]:
        while last and (reason := unready(name)):
            if time.monotonic() > last.ended + RECOVERY_SECONDS:
                run.report(Violation("time: a daemon does not recover", f"{name} after {last.what}: {reason}"))
                break
            time.sleep(1)


def check_logs(run: Run) -> None:
    if defects := logs.defects(run.site.root):
        raise Violation("end: a panic or a diverged replica", logs.summarize(defects))
    for error in logs.summarize(logs.unexpected_errors(run.site.root, run.site.expected_errors)).splitlines():
        run.report(Violation("end: an error that no fault explains", error))


def check_replicas(run: Run) -> None:
    if problem := fsck_problem(run.site, [], REPAIR_SECONDS_MAX):
        raise Violation("end: fsck finds damage", problem)
    end = time.monotonic() + REPAIR_SECONDS_MAX
    while (report := run.site.fsck())["status"] != "HEALTHY":
        if time.monotonic() > end:
            raise Violation("end: replicas stay incomplete", {key: value for key, value in report.items() if value})
        time.sleep(POLL_SECONDS)


def check_space(run: Run) -> None:
    """Checks that the space returns. Call this after everything has been deleted."""
    space.check(run)
