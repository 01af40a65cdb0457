"""Injects faults in the order that the seed decides, and waits after each until the cluster works again."""

import contextlib
import random
import time

from tests.harness.settings import NO_ARCHIVE
from tests.torture import attribution, ending, faults

# A calm between two faults, in seconds.
CALM = (0.5, 4)
# How often a second fault comes before the first is over.
PAIRS = 0.25
# How often the open containers begin to close just before a fault.
CLOSINGS = 0.4
# Seconds after which a daemon that ended itself is started again.
SUPERVISOR_WAIT = 2


class Torture:
    """One run. `problems` collects what fails it."""

    def __init__(self, cluster, load, kinds, first, seed, seconds, status, conversions):
        self.status = status
        self.conversions = conversions
        self.cluster = cluster
        self.load = load
        self.kinds = kinds
        self.random = random.Random(seed)
        self.end = time.monotonic() + seconds
        self.began = time.monotonic()
        self.rows = []
        self.problems = []
        self.restarts = 0
        self.first = first
        self.bag = []
        self.windows = []
        self.supervised = set()
        self.down = set()

    def run(self):
        for kind in self.first:
            self.pause(CALM[1])
            if self.good():
                self.round([self.make(kind)])
        while time.monotonic() < self.end and self.good():
            self.pause(self.random.uniform(*CALM))
            first = self.choose()
            second = self.choose(beside=first) if self.random.random() < PAIRS and not self.status else None
            self.round([fault for fault in (first, second) if fault])

    def finish(self):
        """Verifies every key and every container, then deletes everything. Returns the load's report and what the deletion freed."""
        if self.cluster.spares and self.good():
            self.replicated()
        if self.conversions and self.good():
            self.check("a last conversion fails for no key", self.conversions.end)
        summary = self.load.finish() if self.good() else self.load.stop()
        if self.good() and not NO_ARCHIVE.items() <= self.cluster.settings.items():
            self.check("the archive has every key", lambda: ending.verify_and_delete_archive(self.cluster, self.watch))
        if self.good():
            self.check("every container is closed and whole", lambda: ending.all_close_whole(self.cluster, self.watch))
        if self.good():
            self.check("fsck finds every block", lambda: ending.all_keys_replicated(self.cluster, self.watch))
        if not self.good():
            return summary, None
        freed, problem = ending.delete_everything(self.cluster, summary["load"]["written_bytes"], self.watch)
        self.problems += [problem] if problem else []
        return summary, freed

    def watch(self, seconds):
        """Waits after the load has ended."""
        time.sleep(seconds)
        self.revive_daemons()

    def replicated(self):
        """Every container gets its replicas without help, and corrupt ones are replaced."""
        self.check("every container has its replicas", lambda: ending.containers_become(self.cluster, ending.REPLICATED, self.pause))
        self.cluster.damaged.clear()

    def check(self, what, find_problem):
        began = time.monotonic()
        problem = find_problem()
        if problem:
            self.problems.append(problem)
        else:
            print(f"{began - self.began:7.1f} s  {what} after {time.monotonic() - began:.0f} s", flush=True)

    def good(self):
        return not self.problems and not self.load.violations

    def choose(self, beside=None):
        """Kinds come equally often: each bag is emptied before the next is filled."""
        if not self.bag:
            self.bag = list(self.kinds)
            self.random.shuffle(self.bag)
        return self.make(self.bag.pop(), beside)

    def make(self, kind, beside=None):
        names = {faults.EVERY: self.cluster.names, faults.DATANODES: self.cluster.datanodes}.get(kind.targets, kind.targets)
        if beside:
            if kind.targets not in (faults.EVERY, faults.DATANODES) or beside.target not in self.cluster.names:
                return None
            # Two datanodes at once would be a majority.
            taken = [beside.target] if beside.target not in self.cluster.datanodes else self.cluster.datanodes
            names = [name for name in names if name not in taken]
        return kind(self.cluster, self.random.choice(names), self.random) if names else None

    def round(self, chosen):
        if any(fault.takes_replicas for fault in chosen):
            self.replicated()
            # One loss at a time: the other could hit the second replica of a container.
            chosen = [fault for fault in chosen if fault.takes_replicas][:1]
        if self.conversions:
            self.conversions.start()
        if self.random.random() < CLOSINGS:
            # The load can work again before SCM does.
            with contextlib.suppress(RuntimeError):
                self.cluster.admin.close_containers(with_archive=True)
        if self.status:
            self.status.learn_subjects()
            self.status.fault_began()
        at = time.monotonic() - self.began
        self.supervised = {name for fault in chosen if fault.supervised for name in fault.hits}
        self.down = {name for fault in chosen for name in fault.hits}
        self.load.stall = 0
        windows = []
        for fault in chosen:
            began = time.monotonic()
            self.cluster.expect_errors(*(f"^{name}: .*({pattern})" for name in fault.hits for pattern in fault.logged))
            fault.begin()
            windows.append(attribution.Window(fault.name, fault.effect, fault.hits, began, is_clean=fault.is_clean))
            self.pause(self.random.uniform(0, 2) if len(chosen) > 1 else 0)
        if self.status:
            self.status.names(chosen[0], self.pause)
        hold = max(self.random.uniform(*fault.hold) for fault in chosen)
        if self.status:
            hold = chosen[0].hold[0]
        self.pause(hold)
        for fault in chosen:
            fault.end()
        self.revive()
        if self.status:
            self.status.fault_ended()
        self.down = set()
        answer = self.load.probe(lambda: self.pause(0.1))
        for window in windows:
            window.ended = time.monotonic()
        self.windows += windows
        self.supervised = set()
        what = " + ".join(f"{fault.name} {fault.target}{f' ({fault.note})' if fault.note else ''}" for fault in chosen)
        recovered = answer.get("recovered")
        print(
            f"{at:7.1f} s  {what}, {hold:.1f} s: "
            + (f"works after {recovered:.1f} s, no write for {self.load.stall:.1f} s" if recovered is not None else f"DOES NOT RECOVER: {answer}"),
            flush=True,
        )
        self.rows += [
            {
                "at": at,
                "kind": fault.name,
                "target": fault.target,
                "note": fault.note,
                "hold": hold,
                "stall": self.load.stall,
                "paired": len(chosen) > 1,
                "recovered": recovered,
            }
            for fault in chosen
        ]
        if recovered is None:
            self.problems.append(f"after {what} the cluster does not recover: {answer}")
        elif self.status:
            self.problems += self.status.becomes_clean(self.pause)

    def pause(self, seconds):
        end = time.monotonic() + seconds
        while True:
            self.revive()
            if self.status:
                self.status.agrees_with(self.load)
            if time.monotonic() >= end or not self.good():
                return
            time.sleep(min(0.2, max(0.01, end - time.monotonic())))

    def revive(self):
        if not self.load.alive():
            self.problems.append(f"the load ended: {self.load.tail()}")
        self.revive_daemons()

    def revive_daemons(self):
        """Starts daemons again that ended themselves where they may; elsewhere that is a finding."""
        for name in self.cluster.ended():
            if name in self.supervised:
                self.restarts += 1
                time.sleep(SUPERVISOR_WAIT)
                self.cluster.start_daemon(name)
            elif name not in self.down:
                self.problems.append(f"{name} ended by itself:\n{self.cluster.log(name)[-1500:]}")
                self.supervised.add(name)
