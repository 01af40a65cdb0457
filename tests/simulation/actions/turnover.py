"""Containers close all the time, as in a busy cluster, so that clients, faults and procedures meet them in every state."""

import random

from tests.simulation.catalog import Feature
from tests.simulation.clients.admin import QUERY_SECONDS_MAX, query
from tests.simulation.oracle.closing import GRACE, grace_seconds


class Turnover(Feature):
    """Closes containers by command, because the load would take hours to fill one.

    Only closed containers are replicated and lose their deleted blocks."""

    NAME, CHANCE = "turnover", 0.15

    def start(self) -> None:
        self.run.repeat("turnover", 15 + grace_seconds(self.site) / 5, self.close)

    def close(self, choice: random.Random) -> None:
        """Closes some or all open containers. The commands time out soon, so that this never waits for the end of an outage."""
        rows, share = query(self.site, "admin", "container", "list", "--all", "--state", "OPEN"), choice.choice([0.5, 1, 1, 1])
        if ids := [it["containerID"] for it in rows or () if choice.random() < share]:
            self.run.log(f"closing the containers {ids}")
            self.site.admin.attempt("admin", "container", "close", *ids, seconds=QUERY_SECONDS_MAX)


class ShortGrace(Feature):
    """Makes containers close sooner, so that one writer or reader outlasts many of them."""

    NAME, CHANCE, NEEDS = "short-grace", 0.3, ("turnover",)
    SETTINGS = {GRACE: "5s"}
