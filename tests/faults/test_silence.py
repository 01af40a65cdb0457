"""Drops all packets of one machine of five, under load through S3, ofs:// and hdfs://, and measures the requests. Needs root.

A test fails if a request fails, or takes longer than docs/operate/failures.md promises. The Java client's times are only reported.
"""

import concurrent.futures
import time

import pytest

from tests.faults.timed_load import MACHINES, PHASES, REQUIREMENTS, loaded, s3_client, started
from tests.harness import hosts, latency
from tests.harness.operated import seconds_of

pytestmark = [pytest.mark.virtual(requirements=REQUIREMENTS), pytest.mark.hosts]


def test_silent_leaders_delay_no_request_too_long(clusters):
    """The leader of a pipeline falls silent, then that of the OMs, then that of the SCMs."""
    with loaded(clusters) as load:
        for role in ("pipeline", "OM", "SCM"):
            load.silence(lambda roles, role=role: min(MACHINES, key=lambda machine: (role not in roles[machine], len({*roles[machine]}))))


def test_any_machine_may_fall_silent(clusters):
    """Each of the five machines falls silent in turn."""
    with loaded(clusters) as load:
        for machine in MACHINES:
            load.silence(lambda _, machine=machine: machine)


def test_a_returned_machine_soon_serves_the_quorums(clusters):
    """A machine is silent for a minute. Soon after its return the quorums need it, because another one falls silent."""
    with loaded(clusters) as load:
        roles = load.five.roles()
        first, second = sorted(MACHINES[:3], key=lambda machine: "OM" in roles[machine])[:2]
        load.five.network.set_silent(first, True)
        time.sleep(60)
        load.five.network.set_silent(first, False)
        load.silence(lambda _: second)


def test_a_returned_leader_stalls_no_write_on_an_idle_pipeline(clusters, note):
    """The gateway's streams of several pipelines share a connection, and only one of them is used during the silence."""
    five, client = started(clusters, {"ozone.scm.datanode.pipeline.limit": 6}), s3_client("idle")

    def put() -> float:
        return seconds_of(lambda: client.put("key", bytes(100_000)))

    def leads_two(machine: str) -> bool:
        return five.roles()[machine].count("pipeline") >= 2

    machine = five.until("a datanode leads two pipelines", lambda: next(filter(leads_two, reversed(MACHINES)), None))
    usual = max(put() for _ in range(100))
    five.network.set_silent(machine, True)
    assert any(put() > latency.READ_SECONDS for _ in range(20)), "no write has met the silent datanode"
    # TCP retransmits after about 26 s, and then after 52 s.
    time.sleep(28)
    five.network.set_silent(machine, False)
    five.until("it leads them again", lambda: leads_two(machine))
    time.sleep(8)
    slowest = max(put() for _ in range(100))
    assert slowest <= usual + latency.WRITE_SECONDS, f"a write took {slowest:.1f} s"
    note(f"the slowest write took {slowest:.2f} s")


def test_a_paused_leader_gets_its_replies_when_it_leads_again(clusters, note):
    """The leader's clocks have stopped, so it keeps its connections, on which the followers retransmit their last replies."""
    five, client = started(clusters, {}), s3_client("paused")

    def put(number: int = 0) -> float:
        return seconds_of(lambda: client.put(f"key{number}", bytes(100_000)))

    machine = next(it for it in reversed(MACHINES) if "pipeline" in five.roles()[it])
    with concurrent.futures.ThreadPoolExecutor(16) as pool:
        writes = [pool.submit(put, number) for number in range(200)]
        writes[100].result()
        five.network.pause(machine)
    # TCP retransmits after about 26 s, and then after 52 s.
    time.sleep(28)
    five.network.resume(machine, was_suspended=False)
    slowest = 0.0
    for _ in range(100):
        slowest = max(slowest, put())
        time.sleep(0.15)
    assert slowest <= latency.WRITE_SECONDS, f"a write took {slowest:.1f} s"
    note(f"the slowest write took {slowest:.2f} s")


def test_writes_leave_a_leader_that_clients_cannot_reach(clusters, note):
    """A pipeline's leader is silent only towards the clients, so it keeps the leadership. Writes move to other pipelines."""
    with loaded(clusters) as load:
        network, roles = load.five.network, load.five.roles()
        machine = min(MACHINES, key=lambda machine: ("pipeline" not in roles[machine], "OM" in roles[machine], len(roles[machine])))
        network.set_cut(machine, hosts.CLIENT, True)
        time.sleep(PHASES["after"])
        load.await_rounds(1)
        slowest = max(it.ended - it.began for worker in load.workers if worker.kind != "Java" for it in worker.requests)
        assert slowest <= 2 * latency.WRITE_SECONDS, f"a request took {slowest:.1f} s"
    network.set_cut(machine, hosts.CLIENT, False)
    note(f"the slowest request took {slowest:.1f} s")
