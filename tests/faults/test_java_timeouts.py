"""The settings with which the manual lets Java clients leave an OM or a datanode that does not respond. Needs root."""

import signal
import time

import pytest

from tests.faults.timed_load import MACHINES, Five
from tests.harness import clients, hosts, manual, traffic
from tests.harness.configuration import read_site, write_site
from tests.harness.latency import FAILOVER_SECONDS
from tests.harness.machines import machines
from tests.harness.operated import seconds_of
from tests.harness.settings import DEFAULT_NODE_TIMEOUTS

pytestmark = pytest.mark.hosts

# Several commands are needed, because the client may try the OMs in any order.
COMMANDS_MAX = 20


def test_java_clients_leave_a_hung_and_a_silent_om_within_the_manuals_timeouts(clusters, note):
    clients.require_java()
    network = clusters.enter_context(hosts.network(clusters.root / "hosts", MACHINES))
    clusters.enter_context(network.entered())
    five = clusters.add(Five(clusters.options, network, {}))
    five.begin(Five.DATANODES)
    settings = manual.java_client_settings()
    write_site(conf := clusters.root / "java", read_site(five.conf) | settings)
    java = clients.JavaClient(conf, clusters.root)
    clusters.callback(java.close)

    def list_volumes() -> None:
        answer = java(["sh", "volume", "list"])
        assert answer.code == 0, answer.err

    def delay(timeout: float) -> float:
        delays = (seconds_of(list_volumes) for _ in range(COMMANDS_MAX))
        found = next((it for it in delays if it >= timeout), None)
        assert found, "no command has called the OM"
        # Another OM may still name the old leader, and the client pauses between its attempts.
        assert found < 2 * timeout + 2 * FAILOVER_SECONDS
        return found

    list_volumes()
    five.processes["om1"].child.send_signal(signal.SIGSTOP)
    hung = delay(int(settings["ozone.om.client.rpc.timeout"].removesuffix("s")))
    five.processes["om1"].child.send_signal(signal.SIGCONT)
    network.set_silent("m1", True)
    silent = delay(int(settings["ipc.client.connect.timeout"]) / 1000)
    network.set_silent("m1", False)
    note(f"a command took {hung:.1f} s with a hung OM, and {silent:.1f} s with a silent one")


@pytest.mark.parametrize("is_advised", [False, True], ids=["defaults", "advised"])
def test_java_readers_need_the_manuals_setting_to_leave_a_hung_datanode(clusters, is_advised, note):
    """By default, each request for 16 KB goes first to the datanode that led the list when the file was opened."""
    clients.require_java()
    cluster = machines(clusters, DEFAULT_NODE_TIMEOUTS, 3, on_images=False)
    cluster.begin(3)
    advice = manual.java_client_settings() if is_advised else {}
    write_site(cluster.conf, read_site(cluster.conf) | advice | {"ozone.client.read.timeout": "1s"})
    java, data = traffic.JavaClient(cluster), bytes(300_000)
    clusters.callback(java.kill)
    java.put("file", data)
    assert java.get("file") == data
    for name in cluster.datanodes * (COMMANDS_MAX // 3):
        cluster.processes[name].child.send_signal(signal.SIGSTOP)
        seconds = seconds_of(lambda: java.get("file"))
        cluster.processes[name].child.send_signal(signal.SIGCONT)
        if seconds >= 1:
            break
        # The pause lasts until the OM finds the datanode responsive again.
        time.sleep(2)
    else:
        pytest.fail("no read has called the hung datanode")
    assert (seconds < 10) == is_advised, f"the read took {seconds:.1f} s"
    note(f"the read took {seconds:.1f} timeouts")
