"""Whether a report of `ozone admin status` agrees with the faults, and with what clients experience (docs/operate/status.md)."""

import math
import re

from tests.simulation.clients.admin import Json, problems
from tests.simulation.outcomes import Violation

# This is longer than any failover, so writes that wait this long count as an outage.
STALL_SECONDS_MAX = 30
# After an outage, clients may wait this long before they retry, although the cluster is already healthy.
RETRY_SECONDS = 17
# After the recovery, the problems of daemons must disappear within the first time, and those of containers within the second.
CLEAN_SECONDS_MAX, REPAIR_SECONDS_MAX = 180, 1200
# This is longer than a report can be out of date.
FLUENT_SECONDS = 20
SUBJECTS = {
    "om": "Ozone Manager",
    "scm": "SCM",
    "dn": "datanode",
    "s3g": "S3 gateway",
    "hdfs": "HDFS gateway",
    "httpfs": "HttpFS gateway",
    "nbd": "NBD gateway",
}


def defects(report: Json) -> list[str]:
    """The problems of a report, except the reminder to finalize and the warning about blocks that failed writes have left behind."""
    return [it for it in problems(report) if not re.search(r"the upgrade is not finalized|^WARNING .* without the blocks of any key", it)]


def check_named(report: Json, kind: str, host: str, during: str) -> None:
    """Checks that the report names a daemon that has been impaired for long enough.

    A datanode or a gateway need not be named if the report does not list it, because only the SCM leader or the OMs know of it."""
    known = (report["storage"] or {}).get("datanodes", []) if kind == "dn" else report.get("gateways", [])
    if kind not in ("om", "scm") and not any(it["host"] == host and it.get("kind", "") in SUBJECTS[kind] for it in known):
        return
    if not any(SUBJECTS[kind] in text and host in text for it in report["problems"] for text in (it["subject"], it["message"])):
        raise Violation("truth: status does not name a failed daemon", f"{SUBJECTS[kind]} on {host} during {during}: {problems(report)}")


def check_calm(found: list[str], seconds: float, after: str) -> None:
    """Checks that no problem has outlasted its limit, when the recovery time of every disturbance has been over for `seconds`."""
    for problem in found:
        limit = 0 if problem.startswith("CRITICAL") else REPAIR_SECONDS_MAX if "container" in problem else CLEAN_SECONDS_MAX
        if seconds > limit:
            raise Violation("truth: status has a problem without a fault", f"{problem}, {seconds:.0f} s after the recovery from {after}")


def check_writable(report: Json, during: str) -> None:
    """Checks that a report claims no lack of pipelines. Call this after `FLUENT_SECONDS` in which no replicated write has waited."""
    for problem in problems(report):
        if re.search(r"no writable pipeline(: too many disks| for .*THREE)", problem):
            raise Violation("truth: status reports an outage that clients do not have", f"{problem}, during {during}")


class Stalls:
    """While a client cannot write, the status must be CRITICAL, or an outage must just have ended."""

    def __init__(self) -> None:
        self.critical = -math.inf

    def check(self, report: Json, asked: float, stalled_since: float, fault_ended: float, during: str, slowness: float = 0) -> None:
        """Checks a report that was requested while a client could not write.

        An outage can end before its fault does, as when SCM creates another pipeline. Slow storage delays the client's retry by `slowness`."""
        if report["status"] == "CRITICAL":
            self.critical = asked
        elif asked - stalled_since >= STALL_SECONDS_MAX and asked - max(self.critical, fault_ended) >= RETRY_SECONDS + slowness:
            details = f"{report['status']} after {asked - stalled_since:.0f} s without an acknowledged write, during {during}: {problems(report)}"
            raise Violation("truth: status misses an outage", details)


class Lapses:
    """Finds gaps in the CRITICAL status during one outage.

    `Stalls` accepts a report that is no longer CRITICAL as the end of an outage. If the same outage is reported again, that report was wrong."""

    def __init__(self) -> None:
        # The statuses since the first CRITICAL one, by the start of the stall and its impaired daemons.
        self.statuses: dict[object, list[str]] = {}

    def check(self, report: Json, asked: float, stalled_since: float, impaired: dict[str, float], during: str) -> None:
        if not impaired or asked < max(stalled_since + STALL_SECONDS_MAX, *impaired.values()):
            return
        statuses = self.statuses.setdefault((stalled_since, *impaired.items()), [])
        if statuses or report["status"] == "CRITICAL":
            statuses.append(report["status"])
        if report["status"] == "CRITICAL" and len(set(statuses)) > 1:
            raise Violation("truth: status misses part of an outage", f"{statuses} without an acknowledged write, during {during}")
