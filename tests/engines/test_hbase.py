"""HBase over several HDFS gateways loses no acknowledged row to kill -9.

While a client writes, the test kills the region server, then the master too, then also all of Ozonide. After each restart, a scan
must return every acknowledged row. The region server alternates between HBase's two WAL writers, and is set to roll its WAL, flush and
compact often.
"""

import random
import re
from collections.abc import Callable

import pytest

from tests.engines import engine
from tests.harness.clusters import Clusters
from tests.harness.ozonide_hdfs import LAYOUTS
from tests.harness.ports import HOST, free_ports, listens
from tests.harness.process import Process

DAEMONS = {
    "zookeeper": ["org.apache.hadoop.hbase.zookeeper.HQuorumPeer"],
    "master": ["org.apache.hadoop.hbase.master.HMaster", "start"],
    "regionserver": ["org.apache.hadoop.hbase.regionserver.HRegionServer", "start"],
}
# The WAL provider during the writes, and what is killed.
ROUNDS = [("asyncfs", ["regionserver"]), ("filesystem", ["regionserver", "master"]), ("asyncfs", ["regionserver", "master", "Ozonide"])]
ROWS_PER_ROUND = range(1500, 2500)
NUMBERS_PER_ROUND = 10**9


def settings(site: engine.Site, port: int) -> dict[str, object]:
    own = {f"hbase.{daemon}.{key}": HOST for daemon in ("master", "regionserver") for key in ("ipc.address", "hostname")}
    return own | {
        "hbase.rootdir": "hdfs://prod/hbase",
        "hbase.cluster.distributed": "true",
        "hbase.tmp.dir": site.root / "tmp",
        "hbase.zookeeper.quorum": HOST,
        "hbase.zookeeper.property.clientPortAddress": HOST,
        "hbase.zookeeper.property.clientPort": port,
        # A daemon that returns to its port replaces its predecessor without waiting for the ZooKeeper session to expire.
        "hbase.master.port": port + 1,
        "hbase.regionserver.port": port + 2,
        "hbase.master.info.port": -1,
        "hbase.regionserver.info.port": -1,
        "hbase.master.wait.on.regionservers.maxtostart": 1,
        "hbase.client.retries.number": 60,
        "hbase.regionserver.hlog.blocksize": 4 << 20,
        "hbase.hregion.memstore.flush.size": 1 << 20,
    }


def start(site: engine.Site, port: int, provider: str) -> None:
    """Starts the daemons that are not running."""
    site.resume()
    site.write_xml("hbase-site.xml", settings(site, port) | {"hbase.wal.provider": provider})
    for offset, (name, words) in enumerate(DAEMONS.items()):
        if not site.is_running(name):
            site.processes[name] = Process(site.java("-Dzookeeper.admin.enableServer=false", *words), site.root / f"{name}.log")
            site.wait_for(name, lambda offset=offset: listens(f"{HOST}:{port + offset}"), site.processes[name], interval=0.5)


def write_and_kill(site: engine.Site, seed: int, first: int, count: int, victims: list[str]) -> set[int]:
    """Returns the numbers of the acknowledged rows."""
    writer = site.processes["writer"] = Process(site.java("HBaseRows", "write", str(seed), str(first)), site.root / f"writer-{first}.log")

    def acknowledged() -> set[int]:
        return {int(number) for number in re.findall(r"acknowledged (\d+)\n", writer.log.read_text())}

    for part in range(1, 11):
        site.wait_for("the writes", lambda part=part: len(acknowledged()) >= count * part // 10, *site.processes.values(), interval=0.2)
    victims = [name for victim in victims for name in (site.servers() if victim == "Ozonide" else [victim])]
    for name in victims:
        site.processes[name].child.kill()
    site.crash(*victims, "writer")
    return acknowledged()


@pytest.mark.parametrize("layout", LAYOUTS)
def test_no_acknowledged_row_is_lost_to_kill_9(clusters: Clusters, layout: str, seed: int, note: Callable[[str], None]) -> None:
    site, chance = engine.start(clusters, layout, "hbase", needs_failover=True), random.Random(seed)
    port, row_seed, acknowledged = free_ports(len(DAEMONS)), chance.randrange(2**32), set[int]()
    site.give("/hbase")
    site.compile("HBaseRows.java")
    start(site, port, ROUNDS[0][0])
    for index, (provider, victims) in enumerate(ROUNDS):
        acknowledged |= write_and_kill(site, row_seed, index * NUMBERS_PER_ROUND, chance.choice(ROWS_PER_ROUND), victims)
        start(site, port, ROUNDS[(index + 1) % len(ROUNDS)][0])
        found = {int(line) for line in site.run("scan", *site.java("HBaseRows", "scan", str(row_seed))).split()}
        lost = sorted(acknowledged - found)
        assert not lost, f"{len(lost)} of {len(acknowledged)} acknowledged rows are lost, such as {lost[:10]}"
        note(f"WAL provider {provider}, killed {', '.join(victims)}: all {len(acknowledged)} acknowledged rows are intact")
    site.crash(*DAEMONS)
