"""A datanode, a rack, a disk or a single bit is lost for good under load. Every container gets three replicas again, in two racks if there are several.

The notes have the time that this took, the bytes that were copied, and the p99 latency of a key of 300 KB before and meanwhile.
In real time, a datanode counts as dead after 10 s.
"""

import contextlib
import random
import re
import signal
import time
from collections.abc import Callable, Collection, Iterator

import pytest

from tests.faults.racks import KEY_BYTES, Racks
from tests.harness import logs
from tests.harness.clusters import Clusters
from tests.harness.settings import FREQUENT_DATA_SCANS
from tests.lockstep.control import is_virtual

# A datanode is dead after ten minutes, and the replication manager runs every five.
REPAIR_SECONDS_MAX = 1200


def p99(report: str) -> str:
    found = re.search(r"p99=([0-9.]+)", report)
    return f"{float(found[1]):.0f} ms" if found else "none"


class Repairs:
    """Fills a cluster, and measures how it repairs itself."""

    def __init__(self, clusters: Clusters, config: pytest.Config, note: Callable[[str], None]) -> None:
        self.clusters, self.note, self.random = clusters, note, random.Random(clusters.options.seed)
        self.containers, self.rate, self.java = config.option.replicas_containers, config.option.replicas_rate, config.option.replicas_java
        # The reports of the writing and the reading freon, without a fault and during the last repair.
        self.quiet: list[str] = []
        self.busy: list[str] = []

    def start(self, datanodes: int = 5, racks: int = 1, java: Collection[str] = (), settings: dict[str, object] | None = None) -> Racks:
        self.cluster = self.clusters.start(Racks(self.clusters.options, datanodes, racks, [*self.java, *java], settings or {}))
        self.cluster.admin.run("admin", "safemode", "wait", "-t", 120)
        self.cluster.fill(self.containers)
        self.quiet = [freon.communicate()[0] for freon in self.cluster.start_load("quiet", 10, self.rate)]
        return self.cluster

    @contextlib.contextmanager
    def measured(self, fault: str) -> Iterator[None]:
        cluster, before = self.cluster, self.cluster.directories()
        load = cluster.start_load(re.sub(r"\W", "", fault), REPAIR_SECONDS_MAX, self.rate)
        for freon in load:
            self.clusters.callback(freon.kill)
        time.sleep(2)
        self.began = time.monotonic()
        yield
        seconds = time.monotonic() - self.began
        for freon in load:
            freon.send_signal(signal.SIGINT)
        self.busy, after = [freon.communicate()[0] for freon in load], cluster.directories()
        copied = sum(max(sizes.values()) * len(after[id] - before[id]) for id, sizes in cluster.replicas(cluster.filled).items() if sizes)
        write, read = (f"{p99(quiet)}, then {p99(busy)}" for quiet, busy in zip(self.quiet, self.busy))
        self.note(f"{fault}: {len(cluster.filled)} containers, {seconds:.0f} s, {copied / 1e6:.0f} MB copied; write {write}; read {read}")

    def until(self, what: str, holds: Callable[[], object]) -> None:
        self.cluster.until(what, holds, self.cluster.explain, REPAIR_SECONDS_MAX)

    def await_three_replicas(self) -> None:
        def are_replicated() -> bool:
            ids, found = self.cluster.filled, self.cluster.directories()
            return all(len(found[id]) >= 3 for id in ids) and not self.cluster.unhealthy(ids)

        self.until("every container has three replicas", are_replicated)

    def lose(self, *names: str) -> None:
        with self.measured(f"loss of {' '.join(names)}"):
            self.cluster.crash(*names)
            self.until("SCM knows of the loss", lambda: not self.cluster.in_service().keys() & names)
            self.await_three_replicas()


@pytest.fixture
def repairs(clusters: Clusters, pytestconfig: pytest.Config, note: Callable[[str], None]) -> Repairs:
    return Repairs(clusters, pytestconfig, note)


@pytest.mark.virtual
def test_a_lost_datanode_is_re_replicated(repairs):
    cluster = repairs.start()
    repairs.lose(repairs.random.choice(cluster.holders()))


@pytest.mark.virtual
def test_a_lost_rack_is_re_replicated(repairs):
    cluster = repairs.start(datanodes=6, racks=3)
    holders = cluster.holders()
    rack = cluster.rack(repairs.random.choice(holders))
    repairs.lose(*(name for name in holders if cluster.rack(name) == rack))


@pytest.mark.virtual
def test_a_lost_disk_is_re_replicated(repairs):
    cluster = repairs.start()
    name = repairs.random.choice(cluster.holders())
    disk = cluster.root / "data" / name / "disk1"
    cluster.expect_errors(*(f"^{name}: .*{error}" for error in (*logs.VOLUME_FAILED, f"{disk}/")))
    with repairs.measured(f"loss of a disk of {name}"):
        disk.rename(disk.with_name("taken-away"))
        repairs.await_three_replicas()


@pytest.mark.virtual
def test_status_names_a_lost_disk_of_an_idle_cluster(repairs):
    cluster = repairs.start()
    name = repairs.random.choice(cluster.holders())
    disk = cluster.root / "data" / name / "disk1"
    cluster.expect_errors(*(f"^{name}: .*{error}" for error in (*logs.VOLUME_FAILED, f"{disk}/")))
    time.sleep(600)
    disk.rename(disk.with_name("taken-away"))
    time.sleep(60)
    assert re.search(rf"volume {disk}\S* has failed", cluster.admin.attempt("admin", "status").stdout)
    repairs.await_three_replicas()


@pytest.mark.virtual
def test_a_replica_with_a_bit_error_is_repaired(repairs):
    cluster = repairs.start(settings=FREQUENT_DATA_SCANS if is_virtual() else {})
    name = repairs.random.choice(cluster.holders())
    cluster.expect_errors(*(f"^{name}: .*{error}" for error in logs.CORRUPT_BLOCK))
    blocks = sorted((cluster.root / "data" / name / "disk1").rglob("*.block"))
    block = repairs.random.choice([it for it in blocks if int(it.parents[1].name) in cluster.filled and it.stat().st_size == KEY_BYTES])
    container, data = int(block.parents[1].name), block.read_bytes()

    def is_repaired() -> bool:
        try:
            intact = sum((path / "chunks" / block.name).read_bytes() == data for path in cluster.directories()[container])
        except FileNotFoundError:
            return False
        return intact >= 3 and not cluster.unhealthy([container])

    with repairs.measured(f"bit error in container {container} on {name}"):
        with block.open("r+b") as file:
            file.seek(1000)
            file.write(bytes([data[1000] ^ 1]))
        repairs.until("three replicas have the block", is_repaired)


@pytest.mark.parametrize(("datanodes", "losses"), [(4, 1), (6, 2)], ids=["4", "6"])
def test_java_and_ozonide_datanodes_replicate_to_each_other(repairs, datanodes, losses, note):
    """Under a Java SCM, every second datanode is Java's. One of Ozonide's is lost, then one of Java's."""
    cluster = repairs.start(datanodes, java=("scm", "dn2", "dn4", "dn6"), settings={"ozone.scm.datanode.pipeline.limit": 5})
    for is_java in (False, True)[:losses]:
        before = cluster.replicas(cluster.filled)
        candidates = [name for name in cluster.holders() if cluster.is_java(name) == is_java]
        # The one that leaves most containers to the other kind alone.
        alone = [mine for names in before.values() if len(mine := [name for name in names if cluster.is_java(name) == is_java]) == 1]
        repairs.lose(max(candidates, key=lambda name, alone=alone: alone.count([name])))
        crossed = [
            cluster.is_java(target)
            for id, names in cluster.replicas(cluster.filled).items()
            for target in names.keys() - before[id].keys()
            if {cluster.is_java(source) for source in names.keys() & before[id].keys()} == {not cluster.is_java(target)}
        ]
        note(f"{crossed.count(True)} replicas went from Ozonide to Java, and {crossed.count(False)} from Java to Ozonide")


@pytest.mark.virtual
def test_decommissioning_estimates_its_end_and_fails_no_request(repairs, note):
    """Two datanodes leave, slowly enough for an estimate when a fifth of their containers is elsewhere."""
    repairs.containers, repairs.rate = (40, 1) if is_virtual() else (200, 10)
    cluster = repairs.start(datanodes=7, settings={"ozonide.datanode.replication.bandwidth": "500KB"})
    leaving, estimates = repairs.random.sample(cluster.holders(), 2), []

    def have_left() -> bool:
        status = cluster.admin.run("admin", "datanode", "status", "decommission", "--explain")
        shares = [int(done) / int(of) for done, of in re.findall(r"(\d+) of (\d+) containers are sufficiently replicated", status) if int(of)]
        remaining = [int(seconds) for seconds in re.findall(r"time remaining: (\d+) s", status)]
        if len(shares) == len(remaining) == 2 and min(shares) >= 0.2:
            estimates.append(time.monotonic() - repairs.began + max(remaining))
        known = cluster.admin.datanodes()
        return all(known[name]["opState"] == "DECOMMISSIONED" for name in leaving) and not cluster.unhealthy(cluster.filled)

    with repairs.measured(f"decommissioning of {' '.join(leaving)}"):
        cluster.admin.run("admin", "datanode", "decommission", *map(cluster.host, leaving))
        repairs.until("both are decommissioned", have_left)
    assert estimates, "the status had no estimate"
    note(f"the estimate was {estimates[0]:.0f} s")
    assert [re.findall(r"Failures: (\d+)", report) for report in repairs.busy] == [["0"], ["0"]]
