"""Which faults may cause which client errors. An error that no fault of its moment explains fails the run."""

import dataclasses
import math
import re
from typing import Any

# The probe after a fault uses one pipeline and one client; the others may take this much longer to notice, in seconds.
GRACE_SECONDS = 10
# No fault excuses these.
NEVER = re.compile(r"INTERNAL_ERROR|METADATA_ERROR|_NOT_FOUND .*(Volume|Bucket)|response lacks|failed to decode the Ozone Manager")

# What a fault does to the daemons that it hits (`Fault.effect`).
UNAVAILABLE = "unavailable"
DISK = "disk"
CORRUPTION = "corruption"
CLOCK = "clock"

WRITES = ("put", "overwrite")
READS = ("read", "racing read")


@dataclasses.dataclass(frozen=True)
class Rule:
    """Errors that match `message` may come from a fault with one of `effects` on one of the `daemons`."""

    message: str
    daemons: tuple[str, ...]
    effects: tuple[str, ...]
    operations: tuple[str, ...] | None = None


RULES = (
    # Safe mode, or no pipeline: with three datanodes, one that is away or without a disk leaves none.
    Rule(r"^SCM_IN_SAFE_MODE", ("dn", "scm"), (UNAVAILABLE, DISK)),
    Rule(r"\d+ required, \d+ of \d+ available", ("dn", "scm"), (UNAVAILABLE, DISK), WRITES),
    # The client used up its retries on pipelines that failed.
    Rule(r"^pipeline \S+: |is not writable: |^datanode \S+: ", ("dn",), (UNAVAILABLE, DISK), WRITES),
    Rule(r"failed to read block .* from any replica|insufficient datanodes to read the EC block", ("dn",), (UNAVAILABLE, DISK), READS),
    # A new leader of the SCMs knows no replicas until the datanodes report.
    Rule(r"^block .*: .*(no datanode|no known replica)", ("dn", "scm"), (UNAVAILABLE, DISK), READS),
    Rule(r"operation timed out", ("dn", "scm", "om"), (UNAVAILABLE, DISK)),
)
# The exception to NEVER: an Ozone Manager without peers has no leader to send its clients to.
ONLY_OM = Rule(r"^METADATA_ERROR The Ozone Manager rejects writes because its database cannot be written", ("om",), (DISK,))
# A restore drops the open keys, so a write that began before it is rejected and never acknowledged.
TOTAL_LOSS = "loss of all OMs and SCMs"
OPEN_KEY_DROPPED = re.compile(r"^KEY_NOT_FOUND .*(OpenKey table|Open Key not found)")
# The blocks of a key may be deleted while it is read, without any fault.
DELETED_UNDER_READER = re.compile(r"NO_SUCH_BLOCK|CONTAINER_NOT_FOUND|UNABLE_TO_FIND_CHUNK")


@dataclasses.dataclass
class Window:
    """A fault, from its beginning until the cluster worked again; times of `time.monotonic`."""

    fault: str
    effect: str
    daemons: list[str]
    began: float
    ended: float = math.inf
    # `Fault.is_clean`.
    is_clean: bool = False

    def overlaps(self, error: dict[str, Any]) -> bool:
        return self.began <= error["at"] and error["at"] - error["took"] <= self.ended + GRACE_SECONDS

    def fits(self, rule: Rule) -> bool:
        return self.effect in rule.effects and any(name.startswith(rule.daemons) for name in self.daemons)


def cause(error: dict[str, Any], windows: list[Window], oms: int) -> str | None:
    """The fault that explains an error of the load, if there is one."""
    if oms == 1 and re.search(ONLY_OM.message, error["message"]):
        return next((window.fault for window in reversed(windows) if window.overlaps(error) and window.fits(ONLY_OM)), None)
    if NEVER.search(error["message"]):
        return None
    if error["op"] == "racing read" and DELETED_UNDER_READER.search(error["message"]):
        return "key deleted during the read"
    if error["op"] in WRITES and OPEN_KEY_DROPPED.search(error["message"]):
        return next((window.fault for window in windows if window.fault == TOTAL_LOSS and window.overlaps(error)), None)
    rules = [rule for rule in RULES if re.search(rule.message, error["message"]) and error["op"] in (rule.operations or [error["op"]])]
    return next((window.fault for window in reversed(windows) if window.overlaps(error) and any(map(window.fits, rules))), None)


def tally(errors: list[dict[str, Any]], windows: list[Window], start: float, oms: int) -> list[dict[str, Any]]:
    """A row for each operation, message and cause, with the first error as its example."""
    rows: dict[tuple[str, str, str | None], dict[str, Any]] = {}
    for error in errors:
        found = cause(error, windows, oms)
        first = {
            "op": error["op"],
            "kind": error["kind"],
            "cause": found,
            "count": 0,
            "first_at": round(error["at"] - start, 1),
            "example": f"{error['key']}: {error['message']}",
            "faults": [f"{window.fault} ({' '.join(window.daemons)})" for window in windows if window.overlaps(error)],
        }
        rows.setdefault((error["op"], error["kind"], found), first)["count"] += 1
    return list(rows.values())
