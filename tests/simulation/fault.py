"""What the faults in `actions` share: choosing a target and a moment, and the delays that docs/operate/failures.md allows for it."""

import contextlib
import itertools
import random
import signal
import time
from collections.abc import Iterable, Iterator
from typing import Literal

from tests.harness import latency
from tests.harness.deployed import machine_of
from tests.lockstep import control
from tests.simulation import catalog
from tests.simulation.catalog import Feature
from tests.simulation.oracle.latency import OUTAGE, RECOVERY_SECONDS, Disturbance, Kind
from tests.simulation.outcomes import Inapplicable

# The durations of faults in seconds, with their weights. They lie around the timeouts of elections, connections and heartbeats, and around the times
# after which a datanode is stale and dead.
DURATION_WEIGHTS = {0.05: 10, 1.5: 22, 7: 35, 30: 10, 60: 5, 120: 2, 400: 1, 700: 0.3}
AIM_SECONDS_MAX = 3
HEARTBEAT_SECONDS = 30
# `status` must name a daemon that is down after "about 15 s", and one whose disk has a fault after two heartbeats.
NOTICE_SECONDS, DISK_NOTICE_SECONDS = 20, 2 * HEARTBEAT_SECONDS
# The units in deploy/systemd restart a daemon after this delay.
RESTART_SECONDS = 5
# This is enough for the OMs and SCMs to start and elect their leaders.
HEAD_START_SECONDS = 3
# The features whose faults leave the disks as they were.
TRANSIENT_FAULTS = ("crashes", "hangs", "network", "outages", "power")


def duration(choice: random.Random) -> float:
    return choice.choices(list(DURATION_WEIGHTS), list(DURATION_WEIGHTS.values()))[0] * choice.uniform(0.7, 1.3)


class Fault(Feature):
    """A feature that injects faults. Its actions end as soon as the daemons are started again, so that the next steps run during the recovery."""

    ROLE = "fault"

    def choose_daemon(self, choice: random.Random, among: Iterable[str] | None = None) -> str:
        """Chooses a running daemon on a machine that has no fault.

        Leaders are preferred. Gateways are chosen rarely, because the loss of one excuses almost any failed request."""
        names = [name for name in among or self.site.daemons if name in self.site.processes and machine_of(name) not in self.run.faulty_machines]
        if not names:
            raise Inapplicable
        leaders = self.run.leaders if self.site.layout.is_ha else []
        return choice.choices(names, [0.3 if name in self.site.gateways else 3 if name in leaders else 1 for name in names])[0]

    def choose_storage_daemon(self, choice: random.Random) -> str:
        return self.choose_daemon(choice, [*self.site.scms, *self.site.oms, *self.site.datanodes])

    def choose_group(self, choice: random.Random) -> list[str]:
        """Chooses a group of daemons without which a service has no majority."""
        site = self.site
        group = choice.choice([site.datanodes, site.datanodes[:2], site.oms, site.scms, [*site.scms, *site.oms, *site.datanodes]])
        if self.run.faulty_machines or not (running := [name for name in group if name in site.processes]):
            raise Inapplicable
        return running

    def neighbors(self, name: str) -> list[str]:
        """The running daemons on the machine of `name`, including that daemon."""
        return [other for other in self.site.daemons_on(machine_of(name)) if other in self.site.processes]

    def stall_without(self, names: list[str]) -> float:
        site = self.site
        lacks_majority = any(2 * len(set(group) & set(names)) >= len(group) for group in (site.oms, site.scms, site.datanodes))
        if lacks_majority or set(names) & set(site.gateways) or len({machine_of(name) for name in names}) > 1:
            return OUTAGE
        has_manager, has_datanode = (any(name in names for name in group) for group in (site.oms + site.scms, site.datanodes))
        return latency.FAILOVER_SECONDS * has_manager + latency.WRITE_SECONDS * has_datanode

    @contextlib.contextmanager
    def hitting(self, what: str, names: list[str], stall: float | None = None, kind: Kind = "exit") -> Iterator[Disturbance]:
        """Declares a fault of these daemons for the duration of the block. By default it may delay requests as much as their absence does."""
        machines = {machine_of(name) for name in names}
        if machines & self.run.faulty_machines:
            raise Inapplicable
        recovery = RECOVERY_SECONDS if 2 * len(set(self.site.scms) & set(names)) >= len(self.site.scms) else latency.RECOVERY_SECONDS
        stall = self.stall_without(names) if stall is None else stall
        self.run.faulty_machines |= machines
        try:
            with self.run.disturbance(f"{what} ({' '.join(names)})", stall, machines, recovery, kind) as it:
                it.daemons = names
                yield it
        finally:
            self.run.faulty_machines -= machines

    def silence_machine(self, names: list[str], seconds: float) -> None:
        """Waits while a machine acknowledges no packets.

        If it has a gateway, the recovery may take as long again, because the client's kernel doubles its retransmission timeout meanwhile."""
        self.hold(names, seconds)
        if set(names) & set(self.site.gateways):
            next(it for it in reversed(self.run.latency.disturbances) if it.daemons == names).backoff += seconds

    @contextlib.contextmanager
    def aimed_at(self, name: str, choice: random.Random) -> Iterator[None]:
        """Runs the block while the daemon is stopped at one of its next sends, syncs or log lines."""
        events: dict[Literal["send", "sync", "output"], int] = {"send": 30, "sync": 8, "output": 4}
        event = choice.choice(list(events))
        count, child = choice.randint(1, events[event]), self.site.processes[name].child
        self.run.burst()
        if control.stop_at(child.pid, event, count, timeout=AIM_SECONDS_MAX):
            self.run.log(f"{name} is at {event} {count}")
        yield
        child.send_signal(signal.SIGCONT)

    @contextlib.contextmanager
    def impairing(self, names: list[str], notice: float = NOTICE_SECONDS) -> Iterator[None]:
        """Marks these daemons as impaired throughout the block, so that `status` must name them after `notice` seconds."""
        self.run.impaired |= dict.fromkeys(names, time.monotonic() + notice)
        yield
        for name in names:
            del self.run.impaired[name]

    def hold(self, names: list[str], seconds: float, notice: float = NOTICE_SECONDS) -> None:
        # An SCM of 120c659a that returns before its peers have elected a leader can win, and then stays in safe mode for a heartbeat.
        if self.site.programs and set(names) & set(self.site.scms):
            seconds = max(seconds, HEAD_START_SECONDS)
        with self.impairing(names, notice):
            time.sleep(seconds)

    def start_again(self, names: list[str], choice: random.Random) -> None:
        """Starts the daemons in a random order.

        The datanodes often come last, because requests reach a datanode in its first moments only if the other daemons already serve."""
        gap, order, datanodes = choice.choice([0, 0, 0.3, 6]), choice.sample(names, len(names)), self.site.datanodes
        if head_start := choice.choice([0, HEAD_START_SECONDS]):
            order.sort(key=lambda name: name in datanodes)
        for previous, name in itertools.pairwise([None, *order]):
            if previous:
                time.sleep(max(gap, head_start if name in datanodes and previous not in datanodes else 0))
            self.run.log(f"starting {name}")
            self.site.up(name)

    def supervise(self, names: list[str], seconds: float) -> None:
        """Waits for `seconds`, and meanwhile restarts each of these daemons that exits, as a service manager does."""
        end = time.monotonic() + seconds
        while (left := end - time.monotonic()) > 0:
            time.sleep(min(left, RESTART_SECONDS))
            for name in names:
                if not self.site.processes[name].alive():
                    self.run.log(f"restarting {name}, which has exited")
                    self.site.up(name)

    def admit_fault(self, choice: random.Random) -> None:
        """Injects one of the plan's transient faults, if it has any, and waits for the recovery. Procedures call this between their steps."""
        if actions := [it for name in TRANSIENT_FAULTS if name in self.run.features for it in catalog.actions(name)]:
            (name, method), earlier = choice.choice(actions).split("."), len(self.run.latency.disturbances)
            with contextlib.suppress(Inapplicable):
                getattr(self.run.features[name], method)(choice)
            time.sleep(max((it.backoff + it.recovery for it in self.run.latency.disturbances[earlier:]), default=0))

    def expect_errors(self, names: list[str], patterns: Iterable[str]) -> None:
        self.site.expect_errors(*(f"^{name}: .*({pattern})" for pattern in patterns for name in names))
