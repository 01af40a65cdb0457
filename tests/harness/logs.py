"""Finds panics, diverged replicas and errors in the logs of daemons.

Lines are recognized by their format, not by their file, because a Java daemon and an Ozonide daemon may take turns on one log.
"""

import collections
import json
import pathlib
import re
from collections.abc import Iterable, Iterator

# This matches no line of a Java daemon, because log4j writes neither microseconds nor a time zone.
TEXT_ERROR = re.compile(r"\d{4}-\d\d-\d\dT[\d:]+\.\d{6}Z ERROR (.*)")
# This matches ids, addresses, indexes and sizes, which differ between occurrences of the same error.
VARIABLE = re.compile(r"\b[0-9a-f]{8}-[0-9a-f-]{27}\b|\b[0-9a-f]{32}\b|\d+")
GROUPS_SHOWN_MAX = 20
MARKED_UNHEALTHY = re.compile(r"container (?:marked )?unhealthy container=(\d+) ")
REJECTED_AS_UNHEALTHY = re.compile(r"ContainerState is UNHEALTHY, container (\d+)")

# Patterns for `Cluster.expect_errors`, by the fault that explains them.
DISK_FULL = ("No space left on device", "Out of space: a container needs", "is out of space for container")
VOLUME_FAILED = ("volume (has )?failed", "containers on a failed volume", "has been lost and cannot be recreated")
CORRUPT_BLOCK = ("corrupt block", "the scanner found a corrupt container", "container unhealthy")
STALE_LOG = "whose raft log is stale"
# A Raft log that is older than its replicas can have writes to containers that were deleted since.
REPLAY_OF_DELETED_CONTAINER = "the state machine of the pipeline failed .*(CONTAINER_MISSING|UNABLE_TO_FIND_CHUNK)"
STALE_OM = "its state is stale"


def _logs(root: pathlib.Path) -> Iterator[tuple[str, list[str]]]:
    for log in sorted(root.glob("*.log")):
        yield log.stem, log.read_text(errors="replace").splitlines()


def _error(line: str) -> str | None:
    """What follows the level, if an Ozonide daemon has logged this line as an error."""
    if found := TEXT_ERROR.search(line):
        return found[1]
    if not (line.startswith('{"timestamp"') and '"level":"ERROR"' in line):
        return None
    try:
        fields = json.loads(line)
    except ValueError:
        # A crash has truncated the line.
        return line
    del fields["timestamp"], fields["level"]
    return " ".join([f"{fields.pop('target', '')}:", fields.pop("message", ""), *(f"{key}={value}" for key, value in fields.items())])


def defects(root: pathlib.Path) -> list[str]:
    """The log lines that no injected fault excuses: panics, and reports that members of a Raft group hold different rows."""
    found = []
    for daemon, lines in _logs(root):
        for number, line in enumerate(lines):
            if "panicked at" in line:
                # The message is on the next line.
                found.append(f"{daemon}: {' '.join(lines[number : number + 2])}")
            elif "differ from those of" in line:
                found.append(f"{daemon}: {line}")
    return found


def unexpected_errors(root: pathlib.Path, expected: list[str]) -> list[str]:
    """The errors that no pattern matches. A Raft log cannot be applied to an UNHEALTHY replica, so that error is judged by the replica's cause."""

    def is_expected(line: str) -> bool:
        return any(re.search(pattern, line) for pattern in expected)

    found = []
    for daemon, lines in _logs(root):
        explained = set()
        for line in lines:
            if (marked := MARKED_UNHEALTHY.search(line)) and is_expected(f"{daemon}: {line}"):
                explained.add(marked[1])
            if (error := _error(line)) and not is_expected(f"{daemon}: {error}") and explained.isdisjoint(REJECTED_AS_UNHEALTHY.findall(error)):
                found.append(f"{daemon}: {error}")
    return found


def summarize(lines: Iterable[str]) -> str:
    """The first of each group of lines that differ only in numbers, with the size of the group."""
    groups = collections.defaultdict(list)
    for line in lines:
        groups[VARIABLE.sub("#", line)].append(line)
    rows = [f"{len(group):5} × {group[0]}" for group in groups.values()]
    if len(rows) > GROUPS_SHOWN_MAX:
        rows[GROUPS_SHOWN_MAX:] = [f"and {len(rows) - GROUPS_SHOWN_MAX} more kinds"]
    return "\n".join(rows)
