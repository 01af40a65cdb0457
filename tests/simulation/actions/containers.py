"""Closing, checking and moving containers, and changing pipelines (docs/operate/datanodes.md)."""

import random
import time

from tests.harness import latency
from tests.simulation.catalog import action
from tests.simulation.fault import HEARTBEAT_SECONDS
from tests.simulation.oracle.closing import grace_seconds
from tests.simulation.oracle.status import REPAIR_SECONDS_MAX
from tests.simulation.outcomes import Inapplicable, Violation
from tests.simulation.procedure import Procedure

# The pipelines can be closed more often in a row than a client retries.
ROUNDS = 7


class Containers(Procedure):
    NAME, CHANCE, NEEDS = "containers", 0.2, ("turnover", *Procedure.NEEDS)

    def written(self, *states: str) -> list[int]:
        return [it["containerID"] for it in self.site.admin.container_rows(with_archive=True) if it["state"] in states and it["numberOfKeys"]]

    def close_share(self, choice: random.Random, share: float) -> None:
        states = self.site.admin.containers(with_archive=True)
        if ids := [id for id, state in states.items() if state == "OPEN" and choice.random() < share]:
            # The command may fail, because a container may have begun to close since it was listed.
            self.admin("container", "close", *ids, refusal="state")
        self.truth.closings.check()

    def choose_closed(self, choice: random.Random) -> int:
        if not (ids := self.written("CLOSED")):
            raise Inapplicable
        return choice.choice(ids)

    def choose_pipeline(self, choice: random.Random) -> str:
        if not (pipelines := self.site.admin.query("pipeline", "list", "--json", "--state", "OPEN")):
            raise Inapplicable
        return choice.choices(pipelines, [len(it["nodes"]) ** 2 for it in pipelines])[0]["id"]["id"]

    @action(covers=["admin container close"])
    def close(self, choice: random.Random) -> None:
        self.close_share(choice, choice.choice([0.5, 1, 1]))

    @action(weight=3, covers=["admin pipeline close"])
    def close_pipelines(self, choice: random.Random) -> None:
        for _ in range(choice.choice([1, 1, ROUNDS])):
            with self.run.disturbance("closing pipelines", latency.WRITE_SECONDS, recovery=0):
                self.admin("pipeline", "close", choice.choice([self.choose_pipeline(choice), "--all"]))
                time.sleep(choice.uniform(5, 15))

    @action(covers=["admin pipeline deactivate", "admin pipeline activate", "admin pipeline create", "admin container create"])
    def deactivate_pipeline(self, choice: random.Random) -> None:
        if len(pipelines := sorted(self.site.admin.pipelines("OPEN"))) < 2:
            raise Inapplicable
        self.admin("pipeline", "deactivate", id := choice.choice(pipelines))
        self.admin("pipeline", "create", "--replication-factor", "THREE", refusal="ipeline")
        # The default owner would count as another OM service, whose containers are not reclaimed after a restore of SCM.
        self.admin("container", "create", "--owner", self.site.om_service)
        time.sleep(choice.uniform(0, 20))
        self.admin("pipeline", "activate", id)

    @action(covers=["admin container reconcile"])
    def reconcile(self, choice: random.Random) -> None:
        """Reconciles a closed container. SCM may reject that for an erasure-coded container, and for one with an open replica."""
        self.admin("container", "reconcile", self.choose_closed(choice), refusal="Cannot reconcile")

    @action(covers=["admin container scan"])
    def scan(self, choice: random.Random) -> None:
        self.admin("container", "scan", "--wait", self.choose_closed(choice), refusal="CORRUPT" if "damage" in self.run.features else None)

    @action(covers=["admin containerbalancer start", "admin containerbalancer stop"])
    def balance(self, choice: random.Random) -> None:
        """Starts the container balancer, which keeps running during the next steps."""
        self.admin("containerbalancer", "stop")
        limits = ["--max-datanodes-percentage-to-involve-per-iteration", 100, "--iterations", choice.choice([1, 10])]
        self.admin("containerbalancer", "start", "--threshold", choice.choice([0.000001, 10]), *limits)

    @action(weight=0.5, covers=["admin replicationmanager stop", "admin replicationmanager start"])
    def pause_replication(self, choice: random.Random) -> None:
        with self.run.disturbance("stopped replication manager", 0, recovery=0):
            self.admin("replicationmanager", "stop")
            if not any(it["subject"] == "replication manager" for it in self.truth.look()["problems"]):
                raise Violation("truth: status misses a stopped replication manager", self.truth.problems)
            time.sleep(choice.uniform(0, 40))
            self.admin("replicationmanager", "start")

    @action(covers=["admin fsck"])
    def reclaim(self, choice: random.Random) -> None:
        """Runs `fsck --reclaim`, which must reclaim nothing, because no block of a run is old enough."""
        self.interrupt(choice, None, "admin", "fsck", "--reclaim")
        if (report := self.site.fsck("--reclaim"))["summary"]["reclaimedBlocks"] and "clocks" not in self.run.features:
            raise Violation("bytes: fsck reclaims a young block", report["unreferencedBlocks"])
        self.check_data("fsck --reclaim")

    def verify(self) -> None:
        """Closes all containers, because only then does a lagging or unhealthy replica show."""
        self.close_share(random.Random(0), 1)
        ids = set(self.written("CLOSING", "QUASI_CLOSED"))

        def are_closed() -> bool:
            self.truth.closings.check()
            self.truth.close_unwritten_containers()
            return ids.isdisjoint(self.written("CLOSING", "QUASI_CLOSED"))

        time.sleep(HEARTBEAT_SECONDS + (grace_seconds(self.site) if ids else 0))
        self.until(f"the containers {sorted(ids)} are closed", are_closed, REPAIR_SECONDS_MAX)
        self.truth.await_clean_status()
