"""An operator who watches all the time: the status, the feature level, the leaders, and what is closing."""

import itertools
import math
import random
import threading
import time

from tests.harness.cluster import SERVICE
from tests.simulation.actions.traffic import Traffic
from tests.simulation.catalog import Feature
from tests.simulation.clients import admin
from tests.simulation.clients.s3 import TIMEOUT_SECONDS
from tests.simulation.oracle import status
from tests.simulation.oracle.closing import STAYS_OPEN, Closings
from tests.simulation.oracle.history import History, Write
from tests.simulation.oracle.latency import UNDISTURBED_SECONDS_MAX, Disturbance
from tests.simulation.outcomes import Failed, Violation
from tests.simulation.site import GATEWAY_DIGIT, kind

VOLUME = "/truth"
# The time between two reports while a write waits, during a disturbance, and otherwise.
STALLED_SECONDS, DISTURBED_SECONDS, CALM_SECONDS = 5, 8, 30


class Truth(Feature):
    NAME, CHANCE, NEEDS, ORDER = "truth", 0.9, ("traffic",), 5
    COVERS = ("admin status", "admin archive test", "ServiceList")

    def start(self) -> None:
        self.stalls, self.lapses, self.closings = status.Stalls(), status.Lapses(), Closings(self.run)
        self.asked = self.began = time.monotonic()
        self.problems: list[str] = []
        # The highest feature level that a leader has had since it was last lowered.
        self.level, self.level_lock = 0, threading.Lock()
        self.quota, self.quotas = History(f"the quota of {VOLUME}", -1), itertools.count(1)
        self.run.ozone("sh", "volume", "create", VOLUME)
        self.look()
        self.run.repeat("status", 0.5, self.watch)
        self.run.repeat("closings", 20, lambda _: self.closings.check())

    def writes(self) -> list[Write[bytes | None]]:
        return [write for key in self.run.feature(Traffic).keys for write in key.writes]

    def stalled_since(self) -> float:
        """When the first write after the last acknowledged one began."""
        writes = self.writes()
        acknowledged = max(write.began for write in writes if write.ended < math.inf)
        return min((write.began for write in writes if write.began > acknowledged), default=math.inf)

    def is_observable(self, disturbance: Disturbance) -> bool:
        """The traffic uses only the first S3 gateway. `status` rightly reports no outage for its failure while another one serves."""
        gateway, daemons = f"s3g{GATEWAY_DIGIT}", disturbance.daemons
        return disturbance.is_observable and not (gateway in daemons and self.run.has_twin(gateway, daemons))

    def watch(self, _: random.Random) -> None:
        now = time.monotonic()
        is_stalled = now - self.stalled_since() > status.STALL_SECONDS_MAX - status.RETRY_SECONDS
        if now - self.asked >= (STALLED_SECONDS if is_stalled else DISTURBED_SECONDS if self.run.latency.since(now) else CALM_SECONDS):
            self.look()

    def look(self) -> admin.Json:
        """Gets a status report, checks it against the faults and the traffic, and returns it."""
        asked = self.asked = time.monotonic()
        report, disturbances = admin.status(self.site), self.run.latency.disturbances
        self.run.leaders = admin.leaders(report, "om") + admin.leaders(report, "scm")
        if admin.problems(report) != self.problems:
            self.problems = admin.problems(report)
            self.run.log(f"status: {self.problems or 'OK'}")
        met = self.run.latency.since(asked)
        during = ", ".join(it.what for it in met or disturbances[-1:]) or "no fault"
        for name in [name for name, due in self.run.impaired.items() if due <= asked]:
            status.check_named(report, kind(name), self.site.host(name), during)
        if not self.run.steps_have_ended.is_set() and all(map(self.is_observable, met or disturbances[-1:])):
            ended = max((it.ended + it.backoff for it in disturbances if it.ended < math.inf), default=-math.inf)
            self.stalls.check(report, asked, self.stalled_since(), ended, during, self.run.latency.slowness(asked))
            self.lapses.check(report, asked, self.stalled_since(), self.run.impaired, during)
            waits = [it.ended - it.began for it in self.writes() if min(it.ended, it.began + TIMEOUT_SECONDS) > asked - status.FLUENT_SECONDS]
            if max(waits, default=math.inf) < UNDISTURBED_SECONDS_MAX and not self.run.latency.is_outage(asked):
                status.check_writable(report, during)
        status.check_calm(self.defects(report), asked - max((it.recovered for it in disturbances), default=self.began), during)
        if len(leaders := admin.leaders(report, "om")) > 1:
            self.check_histories(leaders)
        elif leaders:
            self.check_level(leaders[0], during)
        return report

    def defects(self, report: admin.Json) -> list[str]:
        """The problems that must go away. Corrupt replicas are exempt, because they stay until there is a datanode to replace them on."""
        is_damaged = any(it.kind == "corruption" for it in self.run.latency.disturbances)
        return [it for it in status.defects(report) if not (is_damaged and it.startswith("WARNING") and "container" in it)]

    def check_level(self, leader: str, during: str) -> None:
        with self.level_lock:
            level = admin.feature_level(self.site, leader) or self.level
            if level < self.level:
                raise Violation("truth: the feature level falls", f"from {self.level} to {level} on {leader}, during {during}")
            self.level = level

    def check_histories(self, oms: list[str]) -> None:
        """Checks several OMs that all claim to lead. Whatever one of them acknowledges, every one that serves reads has to return."""
        for writer in oms:
            self.run.attempt(lambda writer=writer: self.write_through(writer))
            for reader in oms:
                began = time.monotonic()
                if volume := admin.query(self.site, f"-Dozone.om.nodes.{SERVICE}={reader}", "sh", "volume", "info", VOLUME):
                    if volume["quotaInNamespace"] not in self.quota.possible(began):
                        raise Violation("truth: two histories acknowledge writes", f"{reader} lacks a write through one of {oms}")

    def write_through(self, om: str) -> None:
        with self.quota.writing(quota := next(self.quotas)):
            words = [f"-Dozone.om.nodes.{SERVICE}={om}", "sh", "volume", "setquota", "--namespace-quota", quota, VOLUME]
            if self.site.admin.attempt(*words, seconds=admin.QUERY_SECONDS_MAX).returncode:
                raise Failed(f"{om} takes no write")

    def await_clean_status(self) -> admin.Json:
        end, pause = time.monotonic() + status.REPAIR_SECONDS_MAX, 1.0
        while defects := self.defects(report := self.look()):
            if time.monotonic() > end:
                raise Violation("truth: status does not become clean", defects)
            if any("STUCK" in it for it in defects):
                self.close_unwritten_containers()
            if self.run.steps_have_ended.is_set():
                self.closings.check()
            time.sleep(pause := min(1.5 * pause, CALM_SECONDS))
        return report

    def close_unwritten_containers(self) -> None:
        """Force-closes the quasi-closed containers that only a leader without a quorum has written to.

        SCM would otherwise wait for origins that never had a replica."""
        for id in [id for id, state in self.site.admin.containers(with_archive=True).items() if state == "QUASI_CLOSED"]:
            replicas = self.site.admin.replicas(id).values()
            if len(replicas) >= 3 and len({str(it["placeOfBirth"]) for it in replicas}) == 1 and not any(it["sequenceId"] for it in replicas):
                self.site.admin.attempt("admin", "container", "close", "--origins-lost", id)

    def roll_back(self, since: float) -> None:
        self.quota.roll_back(since)

    def settle(self) -> None:
        self.closings.check()
        while self.closings.seen[STAYS_OPEN]:
            time.sleep(DISTURBED_SECONDS)
            self.closings.check()

    def verify(self) -> None:
        self.settle()
        if self.await_clean_status().get("archive"):
            try:
                self.site.on("om1", "admin", "archive", "test")
            except AssertionError as failure:
                raise Violation("truth: status is clean, but the archive fails its test", failure) from None
