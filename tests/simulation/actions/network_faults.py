"""Faults of links, addresses and names."""

import contextlib
import random
import time
from collections.abc import Iterator

from tests.harness import hosts
from tests.harness.deployed import machine_of
from tests.simulation.catalog import Feature, action
from tests.simulation.fault import HEARTBEAT_SECONDS, Fault, duration
from tests.simulation.layouts import Layout
from tests.simulation.oracle.latency import OUTAGE
from tests.simulation.outcomes import Inapplicable
from tests.simulation.plan import REAL_TIME
from tests.simulation.site import GATEWAY_DIGIT

# A new address disturbs clients for this long, until SCM has replaced the pipelines.
NEW_ADDRESS_SECONDS = 14
# Each daemon on the path of a request may wait 0.1 s for a DNS lookup.
LOOKUPS_SECONDS = 0.5
# A link with this rate delays a request only by its round trips, and by the time that clients take to avoid it.
AMPLE_BYTES_PER_SECOND, ROUND_TRIPS_MAX, AVOIDANCE_SECONDS = 10**7, 50, 5
# This is the default of ozone.scm.datanode.pipeline.limit.
PIPELINES_PER_DATANODE = 2
ROUND_TRIPS_SECONDS = (0.002, 0.005, 0.01)
# The datanodes' ports for Raft between them, Raft from clients, reads and erasure-coded writes, and replication.
DATA_PORTS = (9856, 9858, 9858, 9859, 9886)
# A corrupted transmission costs a new connection or a new block.
RESEND_SECONDS = 5
# The delay of each transmission varies by up to this fraction of its mean.
JITTER = 0.25


class Links(Fault):
    NAME, CHANCE = "network", 0.4

    @action(weight=3)
    def silence(self, choice: random.Random) -> None:
        name = self.choose_storage_daemon(choice)
        with self.hitting("silence", self.neighbors(name), kind="network"):
            with self.aimed_at(name, choice):
                self.site.network.set_silent(machine_of(name), True)
            # The silence is often prolonged, because only a long one makes the retransmissions of TCP back off.
            self.hold(self.neighbors(name), max(duration(choice), choice.choice([0, choice.uniform(25, 70)])))
            self.site.network.set_silent(machine_of(name), False)

    @action(weight=2)
    def lose_responses(self, choice: random.Random) -> None:
        """Drops all packets from a machine, while requests still reach it."""
        name = self.choose_storage_daemon(choice)
        with self.hitting("lost responses", self.neighbors(name), kind="network"):
            self.cut(name, [(machine_of(name), other) for other in self.site.network.addresses], choice)

    @action(weight=2)
    def partition(self, choice: random.Random) -> None:
        """Cuts the links between a machine and some of the others. The manual lets clients wait during such a partial partition."""
        name = self.choose_storage_daemon(choice)
        others = [other for other in self.site.network.addresses if other not in (machine_of(name), hosts.CLIENT)] or [hosts.CLIENT]
        chosen, directions = choice.sample(others, choice.randint(1, len(others))), choice.choice([[1], [-1], [1, -1]])
        links = [(machine_of(name), other) if direction == 1 else (other, machine_of(name)) for other in chosen for direction in directions]
        with self.delaying(f"partition of {' '.join(map('>'.join, links))}", name, OUTAGE, is_observable=f"m{GATEWAY_DIGIT}" not in chosen):
            self.cut(name, links, choice)

    @contextlib.contextmanager
    def delaying(self, what: str, name: str, stall: float, is_observable: bool) -> Iterator[None]:
        """Declares a network fault that may only delay requests, unless the loss of the machine would be an outage.

        Not all such faults are observable, because `status` probes neither the speed of a link nor the path from a gateway to a daemon."""
        with self.hitting(what, names := self.neighbors(name), stall, kind="network") as disturbance:
            disturbance.only_delays, disturbance.is_observable = self.stall_without(names) < OUTAGE, is_observable
            yield

    def cut(self, name: str, links: list[tuple[str, str]], choice: random.Random) -> None:
        with self.aimed_at(name, choice):
            for link in links:
                self.site.network.set_cut(*link, True)
        # `status` has to name a datanode only if it is cut off from all SCMs, because only SCM is in contact with every datanode.
        is_cut_off = all({(machine_of(name), scm), (scm, machine_of(name))} & {*links} for scm in map(machine_of, self.site.scms))
        self.hold([it for it in self.neighbors(name) if it in self.site.datanodes and is_cut_off], duration(choice))
        for link in links:
            self.site.network.set_cut(*link, False)

    @action()
    def slow_down(self, choice: random.Random) -> None:
        name = self.choose_storage_daemon(choice)
        latency, rate = choice.choice([(0.02, AMPLE_BYTES_PER_SECOND), (0.3, AMPLE_BYTES_PER_SECOND), (0.001, 500_000), (0.05, 8000)])
        stall = AVOIDANCE_SECONDS + ROUND_TRIPS_MAX * 2 * latency if rate == AMPLE_BYTES_PER_SECOND else OUTAGE
        with self.delaying(f"slow link with {latency} s and {rate} B/s", name, stall, is_observable=False):
            self.site.network.set_speed(machine_of(name), latency, rate)
            time.sleep(duration(choice))
            self.site.network.set_speed(machine_of(name))


class FlippedBits(Fault):
    NAME, CHANCE = "flipped-bits", 0.3

    @action(weight=4)
    def corrupt_in_transit(self, choice: random.Random) -> None:
        """Flips a bit in some of the data that one machine sends to or from datanodes. Without TLS, only Ozone's checksums can notice it."""
        site = self.site
        senders = [hosts.CLIENT, *sorted({machine_of(name) for name in [*site.datanodes, *site.gateways, *site.oms]})]
        sender, port = choice.choice(senders), choice.choice(DATA_PORTS)
        receivers = [it for it in site.network.addresses if it != sender]
        with self.run.disturbance(f"flipped bits from {sender} on port {port}", RESEND_SECONDS, set(), RESEND_SECONDS, "network") as disturbance:
            disturbance.only_delays, disturbance.is_observable = True, False
            for receiver in receivers:
                site.network.flip_bits(sender, receiver, port, 1)
            self.run.burst()
            time.sleep(choice.choice([1.5, 7, 30]))
            for receiver in receivers:
                site.network.flip_bits(sender, receiver, port, 0)


class Firewall(Fault):
    NAME, NEEDS = "firewall", ("network",)

    @staticmethod
    def fits(layout: Layout) -> bool:
        return layout.datanodes >= 5

    @action()
    def hide_from_clients(self, choice: random.Random) -> None:
        """Cuts a datanode off from clients and gateways only. It keeps the pipelines that it leads, so writers have to find others."""
        site = self.site
        name = self.choose_daemon(choice, site.datanodes[3:])
        clients = [hosts.CLIENT, *sorted(set(map(machine_of, site.gateways)))]
        with self.hitting("silence towards clients", [name], PIPELINES_PER_DATANODE * self.stall_without([name]), kind="network"):
            self.run.feature(Links).cut(name, [(machine_of(name), other) for other in clients], choice)


class Names(Fault):
    NAME, CHANCE = "names", 0.12

    @action()
    def change_address(self, choice: random.Random) -> None:
        name = self.choose_storage_daemon(choice)
        with self.hitting("new address", self.neighbors(name), kind="address"):
            self.site.network.change_address(machine_of(name))
            time.sleep(NEW_ADDRESS_SECONDS)

    @action()
    def lose_dns(self, choice: random.Random) -> None:
        """Makes DNS fail or hang, which alone may delay requests only by the lookups.

        Often a machine then goes silent too, so that the others need new connections for the failover."""
        self.run.await_recovery()
        if self.run.faulty_machines:
            raise Inapplicable
        names = self.neighbors(name := self.choose_storage_daemon(choice))
        hangs, silence = choice.random() < 0.5, choice.choice([0, 8, 8])
        # No other fault may begin meanwhile, because a daemon that restarts without DNS cannot find the others.
        others = set(map(machine_of, self.site.daemons)) - {machine_of(name)}
        self.run.faulty_machines |= others
        try:
            with self.hitting(f"DNS that {'hangs' if hangs else 'fails'}", names, LOOKUPS_SECONDS, kind="network") as disturbance:
                with self.site.network.without_dns(hangs):
                    time.sleep(choice.uniform(20, 40))
                    if silence:
                        disturbance.stall += self.stall_without(names)
                        self.site.network.set_silent(machine_of(name), True)
                        self.hold(names, silence)
                        self.site.network.set_silent(machine_of(name), False)
                        time.sleep(HEARTBEAT_SECONDS)
        finally:
            self.run.faulty_machines -= others

    @action()
    def lose_name(self, choice: random.Random) -> None:
        """Removes a machine's name from DNS for a while, as happens to the name of a pod while it restarts."""
        names = self.neighbors(name := self.choose_storage_daemon(choice))
        with self.hitting("lost name", names, kind="network"):
            self.site.network.write_hosts(without=[machine_of(name)])
            if choice.random() < 0.5:
                self.site.crash(name)
                self.start_again([name], choice)
            time.sleep(duration(choice))
            self.site.network.write_hosts()


class Distance(Feature):
    """Puts the machines in different zones or towns, up to the largest round trip of docs/deploy/sizing.md. All time limits stay the same."""

    NAME, CHANCE, EXCLUDES = "distance", 0.2, (REAL_TIME,)

    def configure(self) -> None:
        self.site.network.set_round_trip(random.Random(f"{self.run.plan.schedule} {self.NAME}").choice(ROUND_TRIPS_SECONDS), JITTER)
