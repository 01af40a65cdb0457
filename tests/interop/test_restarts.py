"""Acknowledged keys survive restarts, and a client continues to work after them."""

import pytest

from tests.harness.cluster import Separate
from tests.harness.clusters import Clusters
from tests.interop.shell import Shell, connect
from tests.interop.writer import Writer

pytestmark = pytest.mark.clients("java", "ours")

SIZES = [1 + number * 7919 % (300 * 1024) for number in range(100)]
REPLICATION = ("-t RATIS -r ONE", "-t RATIS -r THREE")
KEYS = 20
WRITE_SECONDS_MAX = 120


def test_keys_survive_a_stop_and_a_crash_of_the_cluster(shell: Shell) -> None:
    cluster, bucket = shell.cluster, shell.create_bucket("restart")
    with Writer(shell, f"{bucket}/stop", SIZES, options=REPLICATION) as before_stop:
        before_stop.await_keys(KEYS, WRITE_SECONDS_MAX)
    cluster.stop()
    cluster.start()
    shell.await_writable()
    before_stop.verify(shell)

    with Writer(shell, f"{bucket}/crash", SIZES, options=REPLICATION) as before_crash:
        before_crash.await_keys(KEYS, WRITE_SECONDS_MAX)
        cluster.kill()
        before_crash.stopping.set()
        cluster.start()
    shell.await_writable()
    before_stop.verify(shell)
    before_crash.verify(shell)


def test_keys_survive_a_stop_and_a_crash_of_each_daemon(clusters: Clusters, client: str) -> None:
    cluster = clusters.start(Separate(clusters.binary, clusters.root, {}))
    shell = connect(clusters, cluster, client)
    shell.await_writable()
    with Writer(shell, f"{shell.create_bucket('daemons')}/key", SIZES, options=REPLICATION) as writer:
        writer.await_keys(KEYS, WRITE_SECONDS_MAX)
    for name in list(cluster.processes):
        for end in (cluster.down, cluster.crash):
            print(end.__name__, name)
            end(name)
            cluster.start_daemon(name)
            shell.await_writable()
            writer.verify(shell)
