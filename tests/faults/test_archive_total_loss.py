"""A cluster under load loses all OMs and SCMs, and is rebuilt with the commands of docs/recover/archive.md."""

import re
import signal
import time
import urllib.request
from collections.abc import Callable

import pytest

from tests.faults.archive_load import Features, Writer
from tests.faults.realms import kerberized
from tests.harness import manual
from tests.harness.archives import LOSS_SECONDS, await_complete, new_key
from tests.harness.clusters import Clusters
from tests.harness.deployed import GATEWAY
from tests.harness.operated import RECOVERY_PAGE, Operated
from tests.harness.settings import FREQUENT_ARCHIVE_CHECKPOINTS

pytestmark = pytest.mark.virtual

NBD_PROXY = {f"hadoop.proxyuser.{user}.{what}": "*" for user in ("nbd", "admin") for what in ("users", "hosts")}
LOAD_SECONDS = 4
# A rebuilt SCM waits five minutes before it replicates, and its next pass five minutes later counts the new replicas.
REPAIR_SECONDS_MAX = 660
METRICS_TOKEN = "scraper"


class Wide(Operated):
    """A cluster with enough datanodes to repair erasure-coded keys after two losses."""

    DATANODES = 7


def lose_twice(clusters: Clusters, cluster: Operated, start_gateway: Callable[[], object], replace_datanode: Callable[[str], object]) -> str:
    features, writers, lost = [], [], []
    for turn in ("one", "two"):
        await_complete(cluster)
        features.append(Features(cluster, turn))
        active = [Writer(cluster, f"{turn}{number}") for number in range(2)]
        writers += active
        for writer in active:
            writer.start()
            clusters.callback(writer.stopped.set)
        for service in ("scms", "ozoneManagers", "ozoneManagers"):
            time.sleep(LOAD_SECONDS)
            cluster.admin.close_containers()
            cluster.crash(leader := cluster.leader(service))
            cluster.leader(service)
            cluster.up(leader)
        cluster.on("om2", "admin", "archive", "test")
        time.sleep(LOAD_SECONDS)
        # The victim is a datanode that has the end of the archive's log.
        newest = max(row["containerID"] for row in cluster.admin.query("container", "list", "--all") if row["owner"].endswith("#archive"))
        victim, cluster_id = min(cluster.until("it has replicas", lambda newest=newest: cluster.admin.replicas(newest))), cluster.cluster_id()
        lost_at = time.monotonic()
        cluster.wipe(*cluster.oms, *cluster.scms, victim)
        cluster.crash(GATEWAY)
        for writer in active:
            writer.stopped.set()
            writer.join()

        (_, *rebuild), *_ = manual.commands(RECOVERY_PAGE, "Rebuild the cluster")
        output = cluster.on("om1", *cluster.as_scm("scm1"), *(cluster_id if word == "CID" else word for word in rebuild))
        assert "has all changes up to" in output, output
        cluster.up("scm1", "om1")
        cluster.await_ready("om1")
        start_gateway()
        lost.append(max(writer.verify(cluster, lost_at) for writer in writers))
        replace_datanode(victim)
        cluster.replace("scm2", "scm3", "om2", "om3")
        cluster.release()
        for stored in features:
            stored.verify()
        cluster.until("the lost replicas are replaced", lambda: not cluster.problems(), cluster.problems, seconds=REPAIR_SECONDS_MAX)
        cluster.verify()
    return f"{sum(len(writer.history) for writer in writers)} objects; the oldest lost writes were {lost[0]:.2f} and {lost[1]:.2f} s old"


def test_the_archive_rebuilds_a_secure_cluster(clusters, note):
    """Under load and failovers, a secure cluster twice loses all OMs, all SCMs and a datanode. Every write older than 2 s must be back."""
    cluster = clusters.add(Wide(clusters.options, FREQUENT_ARCHIVE_CHECKPOINTS | NBD_PROXY | new_key(clusters.root))).start_with_objects()
    cluster.up(*cluster.datanodes[3:])
    cluster.await_registration(*cluster.datanodes)
    cluster.objects.s3_credentials = [line.split("=", 1)[1] for line in cluster.admin.run("s3", "getsecret").splitlines() if line.startswith("aws")]
    cluster.objects.start_gateway()
    note(lose_twice(clusters, cluster, cluster.objects.start_gateway, cluster.datanodes.remove))


def test_followers_leave_changes_to_the_leader_until_it_fails(clusters):
    """Followers rarely append to the archive. The leader freezes with a write that it has not archived, and 2 s later all OMs are lost."""
    settings = new_key(clusters.root) | {"hdds.prometheus.endpoint.token": METRICS_TOKEN}
    cluster = clusters.add(Operated(clusters.options, settings)).start_with_objects()
    cluster.objects.s3_credentials = [line.split("=", 1)[1] for line in cluster.admin.run("s3", "getsecret").splitlines() if line.startswith("aws")]
    cluster.objects.start_gateway()
    await_complete(cluster)
    leader = cluster.leader("ozoneManagers")
    before = {name: appends(cluster, name) for name in cluster.oms}
    for _ in range(40):
        time.sleep(0.5)
        cluster.objects.put_s3(1_000)
    counts = {name: appends(cluster, name) - before[name] for name in cluster.oms}
    assert sum(counts.values()) < 2 * counts[leader], f"{leader} leads, and the appends are {counts}"
    cluster.objects.put_s3(1_000)
    cluster.processes[leader].child.send_signal(signal.SIGSTOP)
    time.sleep(LOSS_SECONDS)
    cluster.wipe(*cluster.oms)
    cluster.crash(GATEWAY)
    cluster.on("om1", "repair", "restore", "--from-datanodes", "--om")
    cluster.up("om1")
    cluster.await_ready("om1")
    cluster.objects.start_gateway()
    cluster.replace("om2", "om3")
    cluster.release()
    cluster.verify()


def appends(cluster: Operated, om: str) -> int:
    request = urllib.request.Request(f"http://{cluster.http_address(om)}/prom", headers={"Authorization": f"Bearer {METRICS_TOKEN}"})
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=10) as page:
        return int(re.findall(r"^archive_metrics_appends\S* (\d+)", page.read().decode(), re.MULTILINE)[0])


@pytest.mark.hosts
def test_the_archive_rebuilds_a_cluster_with_kerberos(clusters, note):
    """A cluster with Kerberos, on three machines with host names, twice loses all OMs, all SCMs and a datanode."""
    cluster, _ = kerberized(clusters, FREQUENT_ARCHIVE_CHECKPOINTS | NBD_PROXY)
    cluster.POLL_SECONDS = Operated.POLL_SECONDS
    cluster.add_gateway()
    note(lose_twice(clusters, cluster, lambda: (cluster.up(GATEWAY), cluster.await_ready(GATEWAY)), cluster.up))
