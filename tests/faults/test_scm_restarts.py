"""A restarted SCM keeps no client waiting for the datanodes' next heartbeats, and a new member needs no restart of its peers. Needs root."""

import time

import pytest

from tests.harness.clusters import Clusters
from tests.harness.deployed import MACHINES, Deployed, daemons_of, deployed
from tests.harness.operated import seconds_of

pytestmark = [pytest.mark.virtual, pytest.mark.usefixtures("private_namespaces")]

READY_SECONDS = 3
# Datanodes send early heartbeats for some seconds after a change.
QUIET_SECONDS = 6
WITHOUT_PROMPTS: dict[str, object] = {"hdds.datanode.http.enabled": "false"}


def quiet_cluster(clusters: Clusters, settings: dict[str, object] | None = None) -> Deployed:
    cluster = deployed(clusters, settings)
    cluster.begin()
    time.sleep(QUIET_SECONDS)
    return cluster


def require_ready(cluster: Deployed, *names: str) -> None:
    time.sleep(READY_SECONDS)
    assert not [(name, state) for name in names if not (state := cluster.readiness(name))["ready"]]


def test_restarted_scms_leave_safe_mode_at_once(clusters: Clusters) -> None:
    cluster = quiet_cluster(clusters)
    for stop in (cluster.crash, cluster.down):
        stop(*cluster.scms)
        cluster.up(*cluster.scms)
        require_ready(cluster, *cluster.scms)


def test_an_scm_that_starts_long_before_its_peers_leaves_safe_mode_with_them(clusters: Clusters) -> None:
    """Datanodes report pipelines that are only in the early SCM's log, which it cannot apply without a leader."""
    cluster = quiet_cluster(clusters)
    cluster.crash(*daemons_of(*MACHINES))
    cluster.up("scm3", *cluster.datanodes)
    time.sleep(20)
    cluster.up("scm1", "scm2", *cluster.oms)
    time.sleep(READY_SECONDS)
    require_ready(cluster, *cluster.scms)


def test_an_scm_in_safe_mode_leaves_the_election_to_one_that_can_serve(clusters: Clusters) -> None:
    cluster = quiet_cluster(clusters, WITHOUT_PROMPTS)
    for _ in range(4):
        leader = cluster.leader("scms")
        restarted, informed = (name for name in cluster.scms if name != leader)
        cluster.restart(restarted)
        time.sleep(1)
        assert not cluster.readiness(restarted)["ready"]
        cluster.crash(leader)
        cluster.up(leader)
        time.sleep(1)
        assert cluster.leader("scms") == informed
        # The datanodes register with all SCMs, and their next heartbeats are far away.
        cluster.restart(*cluster.datanodes)
        time.sleep(QUIET_SECONDS)


def test_a_read_waits_for_the_heartbeats_that_end_safe_mode(clusters: Clusters) -> None:
    cluster = quiet_cluster(clusters, WITHOUT_PROMPTS)
    cluster.add_gateway(secure=False)
    time.sleep(1)
    cluster.restart(*cluster.managers)
    (name,) = cluster.objects.s3_objects
    assert seconds_of(lambda: cluster.objects.s3("GET", f"/{name}")) < 35


def test_scms_learn_of_a_member_that_joins_after_their_start(clusters: Clusters) -> None:
    cluster = quiet_cluster(clusters)
    cluster.scms.append("scm4")
    cluster.write_configuration()
    cluster.follow("Adding a member", "scm4", page="operate/high-availability.md")
    time.sleep(10)
    for name in ("scm1", "scm2", "scm3"):
        assert any("members of the SCM service" in line and cluster.host("scm4") in line for line in cluster.log(name).splitlines())
