"""Which versions a key may have, and when Object Lock and lifecycle rules allow their deletion, by the clients' clock (docs/s3/versions.md)."""

import contextlib
import math
import time
from collections.abc import Iterator
from typing import NamedTuple

from tests.simulation.oracle.history import History
from tests.simulation.outcomes import Violation
from tests.simulation.run import Run

DAY_SECONDS = 86400
# Clocks that differ by no more than this count as equal (docs/reference/clocks.md).
CLOCK_TOLERANCE_SECONDS = 10
# A cluster of one machine accepts a clock jump of up to this size after ten minutes.
LONE_JUMP_SECONDS_MAX = 3600


def lifecycle_day(run: Run) -> int:
    return int(str(run.site.settings.get("ozonide.s3.lifecycle.day", DAY_SECONDS)).removesuffix("s"))


def clock_error(run: Run, began: float) -> float:
    """By how many seconds something that was written at `began` may expire early.

    Its timestamp may lack the time for which a machine was paused or off."""
    now, met = time.monotonic(), run.latency.since(began)
    missed = sum(min(it.ended, now) - it.began for it in met if it.kind in ("pause", "power"))
    has_jumped = run.site.layout.datanodes == 1 and any(it.kind == "clock" for it in met)
    return CLOCK_TOLERANCE_SECONDS + missed + LONE_JUMP_SECONDS_MAX * has_jumped if met else 1


class Retention(NamedTuple):
    mode: str = ""
    # In seconds since 1970.
    until: float = 0


class Version:
    def __init__(self, name: str, size: int | None, retention: Retention) -> None:
        """`size` is `None` for a delete marker."""
        self.name, self.size, self.began = f"the version of {name} with size {size}", size, time.monotonic()
        # If the request has failed, the id stays unknown until a listing shows it.
        self.id = ""
        self.acknowledged = math.inf
        self.exists = History(f"the existence of {self.name}", False)
        self.retention = History(f"the retention of {self.name}", retention)
        self.is_held = History(f"the legal hold of {self.name}", False)
        self.tag = History(f"the tag of {self.name}", "")

    def lock_states(self, since: float, now: float, bypasses: bool = False) -> set[bool]:
        """The possible answers to whether the version was locked at some moment since `since`, if the time of day is `now`."""
        retained = [it.until > now and not (bypasses and it.mode == "GOVERNANCE") for it in self.retention.possible(since)]
        return {is_held or is_retained for is_held in self.is_held.possible(since) for is_retained in retained}


class Versions:
    """The versions of one key, which gets one request at a time."""

    def __init__(self, run: Run, name: str, noncurrent_seconds: float) -> None:
        self.run, self.name, self.noncurrent_seconds = run, name, noncurrent_seconds
        self.versions: list[Version] = []
        self.last_listing = -math.inf

    @contextlib.contextmanager
    def adding(self, size: int | None, retention: Retention) -> Iterator[Version]:
        self.versions.append(version := Version(self.name, size, retention))
        with version.exists.writing(True):
            yield version
        version.acknowledged = time.monotonic()
        if version.id and sum(it.id == version.id for it in self.versions) > 1:
            raise Violation("bytes: a version id is used twice", f"{version.id} for {version.name}")

    def check_unlocked(self, version: Version, since: float, bypasses: bool = False) -> None:
        if False not in version.lock_states(since, time.time() + clock_error(self.run, version.began), bypasses):
            raise Violation("bytes: a locked version is deleted", f"{version.name} at {time.time():.0f}, despite {version.retention.possible(since)}")

    def check_absent(self, version: Version, began: float) -> None:
        if False not in version.exists.possible(began):
            self.check_unlocked(version, self.last_listing)
            superseded = min((it.began for it in self.versions if it is not version and it.acknowledged > version.began), default=math.inf)
            if time.monotonic() + clock_error(self.run, superseded) >= superseded + self.noncurrent_seconds:
                with version.exists.writing(False):
                    self.run.log(f"{version.name} has expired")
        version.exists.check(began, False)

    def check_listing(self, began: float, listed: list[tuple[str, int | None]]) -> list[Version]:
        """Checks a listing, given as the ids and sizes of the versions with the newest first. Returns the listed versions."""
        found = [self._identify(id, size) for id, size in reversed(listed)][::-1]
        if any(newer is older or newer.acknowledged < older.began for newer, older in zip(found, found[1:])):
            raise Violation("bytes: versions are out of order", f"{self.name}: {listed}")
        for version in self.versions:
            if version in found:
                version.exists.check(began, True)
            else:
                self.check_absent(version, began)
        self.last_listing = began
        return found

    def _identify(self, id: str, size: int | None) -> Version:
        for known in (id, ""):
            for version in self.versions:
                if (version.id, version.size) == (known, size):
                    version.id = id
                    return version
        raise Violation("bytes: a request takes effect twice", f"no request explains version {id} of {self.name}, with size {size}")

    def roll_back(self, since: float) -> None:
        for version in self.versions:
            for history in (version.exists, version.retention, version.is_held, version.tag):
                history.roll_back(since)
