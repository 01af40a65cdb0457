"""How long a request may take during each fault, as docs/operate/failures.md promises."""

import dataclasses
from typing import Any

from tests.harness.latency import FAILOVER_SECONDS, READ_SECONDS, RECOVERY_SECONDS, SERVICE_SECONDS, WRITE_SECONDS, Starvation, service_seconds
from tests.torture.attribution import READS, WRITES, Window

# Seconds for which a datanode with a slow link or a failing disk may delay a read.
SLOW_READ_SECONDS = 5
# Snapshots and restores wait for background work.
JUDGED = (*READS, *WRITES, "delete", "rename", "list")


def kind(daemon: str) -> str:
    return daemon.rstrip("0123456789")


@dataclasses.dataclass
class Promises:
    windows: list[Window]
    daemons: list[str]

    def delay(self, window: Window, operation: str) -> float | None:
        """The seconds that a fault may add to a request, or `None` if the request may wait for its end."""
        # A daemon that has just returned may still be catching up.
        recent = [other for other in self.windows if other.began <= window.ended and window.began <= other.ended + RECOVERY_SECONDS]
        away = [kind(name) for name in {name for other in recent for name in other.daemons}]
        if any(away.count(it) > 1 or [*map(kind, self.daemons)].count(it) < 3 for it in away):
            return None
        hits_managers = any(kind(name) != "dn" for name in window.daemons)
        if all(other.is_clean for other in recent):
            return FAILOVER_SECONDS if hits_managers else WRITE_SECONDS if operation in WRITES else READ_SECONDS
        return None if hits_managers or operation in WRITES else SLOW_READ_SECONDS

    def limit(self, request: dict[str, Any]) -> tuple[float, list[Window]]:
        """The seconds that a request may take, and the faults of its time."""
        began = start = request["at"] - request["took"]
        active = [window for window in self.windows if window.began <= request["at"] and began <= window.ended + RECOVERY_SECONDS]
        seconds = service_seconds(request.get("bytes", 0))
        for window in active:
            if (delay := self.delay(window, request["op"])) is None:
                start = max(start, window.ended + RECOVERY_SECONDS)
            else:
                seconds += delay
        return start - began + seconds, active

    def broken(self, requests: list[dict[str, Any]], starvation: Starvation, start: float) -> list[str]:
        """A line for the worst request of each operation and set of faults. Before the first fault, the cluster is still starting."""
        worst: dict[tuple[str, str], str] = {}
        for request in sorted(requests, key=lambda it: it["took"]):
            began = request["at"] - request["took"]
            if request["op"] not in JUDGED or not self.windows or began < self.windows[0].began - SERVICE_SECONDS:
                continue
            (limit, active), discount = self.limit(request), starvation.discount(began, request["at"])
            if request["took"] > limit + discount:
                faults = ", ".join(f"{window.fault} ({' '.join(window.daemons)})" for window in active) or "none"
                worst[request["op"], faults] = (
                    f"a {request['op']} at {began - start:.1f} s took {request['took']:.1f} s; the limit is {limit:.1f} s, "
                    f"and {discount:.1f} s for this machine's delays (faults then: {faults})"
                )
        return list(worst.values())
