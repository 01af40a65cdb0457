"""The times that `ozone admin status` offers for a restore.

A time may stop being offered only if it expires, if the operator gives it up, or if `status` reports its loss."""

import dataclasses

from tests.simulation.clients.admin import Json
from tests.simulation.oracle.restored import State
from tests.simulation.outcomes import Violation

# The margin is needed because a span is rounded to whole seconds, and clocks differ a little.
MARGIN_SECONDS = 3


@dataclasses.dataclass
class Moment:
    # `time` is in seconds since 1970, and `monotonic` is the same moment by `time.monotonic()`.
    time: float
    monotonic: float
    keys: State
    # The retention time that was in force at the moment, and the shortest one that has been set since.
    retention: float
    shortest: float


class Offers:
    def __init__(self) -> None:
        self.moments: list[Moment] = []

    def among(self, report: Json) -> list[Moment]:
        spans = (report.get("archive") or {}).get("restorableSpans", [])
        return [it for it in self.moments if any(first <= it.time <= last for first, last in spans)]

    def check(self, report: Json, now: float) -> None:
        """Checks that no moment is missing. A report with a problem may offer fewer, but the next one without a problem must offer all again."""
        offered = self.among(report)
        for it in self.moments:
            if it not in offered and not report["problems"] and now + MARGIN_SECONDS < it.time + it.retention:
                details = f"{it.time:.0f}, {now - it.time:.0f} s ago, is not within {report.get('archive')}"
                raise Violation("truth: a recovery point is lost without notice", details)

    def set_retention(self, seconds: float) -> None:
        for it in self.moments:
            it.shortest = min(it.shortest, seconds)

    def give_up(self, before: float) -> None:
        """Lets the moments before `before` disappear. Those that `status` still offers must still be restorable with all their bytes."""
        for it in self.moments:
            it.retention = 0 if it.time < before + MARGIN_SECONDS else it.retention

    def forget_former_retention(self) -> None:
        for it in self.moments:
            it.retention = min(it.retention, it.shortest)
