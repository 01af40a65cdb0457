"""Under steady load and repeated faults, memory, descriptors, threads and stored bytes level off.

A soak has three periods. The first is the warm-up, and the medians of the others are compared. Stored bytes are measured at the end
of a period, in the containers that existed at its beginning: in newer ones, deleted blocks are still on their way, and their amount varies widely.
"""

import collections
import contextlib
import itertools
import os
import pathlib
import random
import re
import statistics
import time

from tests.harness.deployed import machine_of
from tests.simulation.catalog import action
from tests.simulation.clients.s3 import S3
from tests.simulation.fault import Fault
from tests.simulation.layouts import Layout
from tests.simulation.oracle.space import MB, block_bytes
from tests.simulation.outcomes import Inapplicable, Violation

# A period must be long, because a deleted block waits for its container to close, and then passes through three services.
PERIOD_SECONDS = 600
BUCKET, OBJECT_BYTES = "/soak", 300_000
MEMORY, DESCRIPTORS, THREADS, SPACE = "memory (MB)", "descriptors", "threads", "blocks (MB)"
# A process may grow by this share plus this amount, because memtables and caches are still filling when a soak ends.
GROWTH_SHARE_MAX, GROWTH_MAX = 0.1, {MEMORY: 16, DESCRIPTORS: 10, THREADS: 4}
# Each replica may keep this share of what is overwritten in a period.
KEPT_SHARE_MAX = 0.1
# The samples of one period, by resource and daemon.
Usage = dict[tuple[str, str], list[float]]


def excesses(before: Usage, after: Usage, written_bytes: int) -> list[str]:
    found = []
    for key, samples in before.items():
        (resource, name), old, new = key, statistics.median(samples), statistics.median(after[key])
        limit = old + (3 * written_bytes / MB * KEPT_SHARE_MAX if resource == SPACE else old * GROWTH_SHARE_MAX + GROWTH_MAX[resource])
        if resource == THREADS:
            # A thread pool keeps the size of its busiest moment, such as a failover. A leak grows in more than one step.
            limit += max(0, *(later - earlier for earlier, later in itertools.pairwise(samples + after[key])))
        if new > limit:
            found.append(f"{resource} of {name}: from {old:.0f} to {new:.0f}, above {limit:.0f}")
    return found


def kinds_of_descriptors(pid: int) -> collections.Counter[str]:
    """Counts the descriptors of a process by their targets' names without digits, which tells a leak of sockets from one of files."""
    kinds: collections.Counter[str] = collections.Counter()
    for descriptor in pathlib.Path(f"/proc/{pid}/fd").iterdir():
        with contextlib.suppress(FileNotFoundError):
            kinds[re.sub(r"\d+", "", descriptor.readlink().name)] += 1
    return kinds


class Soak(Fault):
    """Repeats faults under a steady load.

    Only the daemons of one machine crash, so that the leaks of the others add up. The role is `operator`, so that no other fault overlaps."""

    NAME, ROLE, CHANCE, GATEWAYS = "soak", "operator", 0, ("s3g",)
    # SCM fails over every few minutes here, so with the default wait it would hardly ever delete a block.
    SETTINGS = {"hdds.scm.wait.time.after.safemode.exit": "1m"}

    @staticmethod
    def fits(layout: Layout) -> bool:
        return layout.is_ha

    def start(self) -> None:
        self.s3, self.written_bytes, self.has_run = S3(self.run), 0, False
        self.s3.call("PUT", BUCKET)
        self.run.repeat("overwriter", 2, self.overwrite)

    def overwrite(self, _: random.Random) -> None:
        self.s3.call("PUT", f"{BUCKET}/key", bytes(OBJECT_BYTES))
        self.written_bytes += OBJECT_BYTES

    @action()
    def soak(self, choice: random.Random) -> None:
        if self.has_run:
            raise Inapplicable
        self.has_run, crashing = True, self.neighbors(self.choose_storage_daemon(choice))
        _, before, after = (self.run_period(choice, crashing) for _ in range(3))
        if found := excesses(before, after, self.written_bytes):
            raise Violation("space: a resource does not level off", found)

    def run_period(self, choice: random.Random, crashing: list[str]) -> Usage:
        """Repeats faults for one period, and returns the usage."""
        samples, end, self.written_bytes = collections.defaultdict(list), time.monotonic() + PERIOD_SECONDS, 0
        # The archive is left out, because it keeps its states for days.
        containers = list(self.site.admin.containers())
        survivors = [name for name in self.site.processes if name not in crashing]
        while time.monotonic() < end:
            self.site.admin.close_containers(with_archive=True)
            self.disturb(choice, crashing)
            self.run.await_recovery()
            self.site.await_ready(*crashing)
            time.sleep(choice.uniform(10, 30))
            for key, value in self.usage(survivors).items():
                samples[key].append(value)
        stored = [block_bytes(self.site, name) for name in self.site.datanodes]
        samples[SPACE, "all datanodes"] = [sum(held[id] for held in stored for id in containers) / MB]
        self.run.log(", ".join(f"{resource} of {name}: {statistics.median(values):.0f}" for (resource, name), values in sorted(samples.items())))
        for name in survivors:
            self.run.log(f"{DESCRIPTORS} of {name}: {dict(kinds_of_descriptors(self.site.processes[name].child.pid).most_common())}")
        return samples

    def disturb(self, choice: random.Random, crashing: list[str]) -> None:
        seconds = choice.uniform(5, 60)
        if choice.random() < 0.5:
            with self.hitting("crash", crashing):
                self.site.crash(*crashing)
                self.hold(crashing, seconds)
                self.site.up(*crashing)
        else:
            with self.hitting("silence", names := self.neighbors(self.choose_storage_daemon(choice)), kind="network"):
                self.site.network.set_silent(machine_of(names[0]), True)
                self.hold(names, seconds)
                self.site.network.set_silent(machine_of(names[0]), False)

    def usage(self, names: list[str]) -> dict[tuple[str, str], float]:
        found = {}
        for name in names:
            process = pathlib.Path(f"/proc/{self.site.processes[name].child.pid}")
            found[MEMORY, name] = int(re.findall(r"RssAnon:\s+(\d+)", (process / "status").read_text())[0]) / 1024
            found[DESCRIPTORS, name] = len(os.listdir(process / "fd"))
            found[THREADS, name] = len(os.listdir(process / "task"))
        return found

    def verify(self) -> None:
        assert self.has_run, "no step has drawn the soak: choose more steps"

    def delete_all(self) -> None:
        self.s3.call("DELETE", f"{BUCKET}/key")
