"""Machines that are cloned, change their address or stay away, with default timings. Needs root."""

import json
import shutil
import socket
import subprocess
import time
from collections.abc import Callable

import pytest

from tests.faults.local_run import LocalRun
from tests.harness import clients, hosts, logs
from tests.harness.clusters import Clusters
from tests.harness.configuration import read_site, write_site
from tests.harness.deployed import Deployed, daemons_of, deployed, machine_of
from tests.harness.machines import BUCKET, machines
from tests.harness.objects import Objects
from tests.harness.operated import SIZES
from tests.harness.ports import listens
from tests.simulation.fault import HEARTBEAT_SECONDS
from tests.simulation.layouts import ONE_DATANODE

pytestmark = pytest.mark.hosts

ORIGINAL, CLONE = "dn3", "dn4"
RAFT_PORT = 9856
GRPC_PORTS = range(RAFT_PORT, 9860)
# The preface of HTTP/2, and an empty SETTINGS frame.
HTTP2_GREETING = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\4\0\0\0\0\0"
# This allows for two heartbeats and a margin.
SECONDS_MAX = 90


def cloned(cluster: Deployed) -> Deployed:
    """Starts a cluster, stops its third datanode, and copies its directories to a fourth machine."""
    cluster.start_with_objects(secure=False)
    cluster.down(ORIGINAL)
    copy = cluster.metadata(CLONE).parent
    shutil.copytree(cluster.data(ORIGINAL), copy, ignore=shutil.ignore_patterns("om*", "scm*"))
    own = {"ozone.metadata.dirs": cluster.metadata(CLONE), "hdds.datanode.dir": copy / "hdds"}
    write_site(cluster.root / "conf" / CLONE, read_site(cluster.root / "conf" / ORIGINAL) | own)
    return cluster


def runs_raft(cluster: Deployed, name: str) -> bool:
    return listens(f"{cluster.host(name)}:{RAFT_PORT}")


def await_both_named(cluster: Deployed) -> None:
    words = ("duplicate id", cluster.host(ORIGINAL), cluster.host(CLONE))

    def names_both() -> bool:
        return any(all(word in problem for word in words) for problem in cluster.problems())

    cluster.until("status names both hosts", names_both, cluster.problems, SECONDS_MAX)


def await_final_rejection(cluster: Deployed, name: str) -> None:
    cluster.until(f"{name} is rejected", lambda: "as a duplicate" in cluster.readiness(name)["reason"], seconds=SECONDS_MAX)


@pytest.mark.virtual
def test_a_clone_stays_out_through_restarts_of_its_original_and_of_the_scms(clusters: Clusters, note: Callable[[str], None]) -> None:
    cluster = cloned(deployed(clusters))
    pipelines = cluster.admin.pipelines("OPEN").keys()
    cluster.up(ORIGINAL)
    cluster.await_ready(ORIGINAL)
    cluster.up(CLONE)
    await_both_named(cluster)
    await_final_rejection(cluster, CLONE)
    cluster.objects.put(SIZES)
    cluster.restart(ORIGINAL, *cluster.scms)
    cluster.await_registration(*cluster.datanodes)
    await_both_named(cluster)
    assert not runs_raft(cluster, CLONE)
    assert pipelines <= cluster.admin.pipelines("OPEN").keys()
    cluster.down(CLONE)
    note(cluster.verify())


@pytest.mark.virtual
def test_one_of_two_twins_that_start_together_is_rejected(clusters: Clusters, note: Callable[[str], None]) -> None:
    cluster = cloned(deployed(clusters))
    cluster.up(CLONE, ORIGINAL)
    await_both_named(cluster)
    [rejected] = [name for name in (ORIGINAL, CLONE) if not runs_raft(cluster, name)]
    await_final_rejection(cluster, rejected)
    cluster.objects.put(SIZES)
    note(f"{rejected} is rejected; {cluster.objects.verify()}")


@pytest.mark.virtual
def test_a_datanode_exits_if_its_clone_took_over_while_it_was_cut_off(clusters: Clusters, note: Callable[[str], None]) -> None:
    cluster = cloned(deployed(clusters))
    cluster.expect_errors("rejected this one as a duplicate", f"^{CLONE}: .*{logs.STALE_LOG}")
    cluster.up(ORIGINAL)
    cluster.await_ready(ORIGINAL)
    cluster.network.set_connected(machine_of(ORIGINAL), False)
    cluster.up(CLONE)
    cluster.await_registration(CLONE)
    cluster.network.set_connected(machine_of(ORIGINAL), True)
    assert cluster.processes[ORIGINAL].child.wait(2 * SECONDS_MAX) != 0
    cluster.up(ORIGINAL)
    await_final_rejection(cluster, ORIGINAL)
    await_both_named(cluster)
    assert not runs_raft(cluster, ORIGINAL)
    cluster.objects.put(SIZES)
    note(cluster.objects.verify())


@pytest.mark.virtual
@pytest.mark.parametrize("stale", [CLONE, ORIGINAL], ids=["clone", "restored"])
@pytest.mark.parametrize("away_seconds", [10, 900])
def test_stale_disks_and_a_lagging_datanode_undo_no_write(clusters: Clusters, note: Callable[[str], None], stale: str, away_seconds: int) -> None:
    """The two are a majority of each pipeline, and lack what dn1 and the original have acknowledged since the disks were copied."""
    cluster = cloned(deployed(clusters))
    cluster.expect_errors(f"^{stale}: .*{logs.STALE_LOG}")
    cluster.up(ORIGINAL)
    cluster.await_ready(ORIGINAL)
    cluster.down("dn2")
    cluster.objects.put(SIZES * 5)
    # This comes before dn1 has noted the commits in its log, so it cannot prove later that the writes were acknowledged.
    cluster.crash("dn1")
    time.sleep(HEARTBEAT_SECONDS)
    cluster.wipe(ORIGINAL)
    if stale == ORIGINAL:
        shutil.copytree(cluster.metadata(CLONE).parent, cluster.data(ORIGINAL), dirs_exist_ok=True)
    cluster.up("dn2", stale)
    cluster.until(f"{stale} runs", lambda: runs_raft(cluster, stale))
    cluster.objects.put(SIZES)
    time.sleep(away_seconds)
    cluster.up("dn1")
    cluster.await_registration("dn1", "dn2", stale)
    cluster.await_replication_passes(4)
    note(cluster.objects.verify())


def test_a_java_datanode_keeps_its_id_and_is_followed_to_another_address(clusters: Clusters, monkeypatch: pytest.MonkeyPatch) -> None:
    clients.require_java()
    cluster = deployed(clusters)
    monkeypatch.setattr(cluster, "program", lambda name: clients.JAVA if name in (ORIGINAL, CLONE) else cluster.binary)
    cloned(cluster).up(ORIGINAL)
    cluster.until("the original runs", lambda: runs_raft(cluster, ORIGINAL))
    cluster.up(CLONE)
    cluster.await_problem("duplicate id", cluster.host(ORIGINAL), cluster.host(CLONE))
    cluster.crash(CLONE)
    address = cluster.network.change_address(machine_of(ORIGINAL))
    cluster.until("SCM has the address", lambda: cluster.admin.datanodes()[ORIGINAL]["ipAddress"] == address)
    cluster.objects.put(SIZES)
    cluster.objects.verify()


@pytest.mark.parametrize("binds_names", [False, True], ids=["defaults", "secure-and-bound-to-names"])
@pytest.mark.virtual
def test_a_running_machine_gets_another_address(clusters: Clusters, note: Callable[[str], None], binds_names: bool) -> None:
    """The machine is that of the SCM leader, so its datanode moves during a failover."""
    cluster = deployed(clusters)
    bind_keys = ["ozonide.datanode.bind.host", "ozone.scm.http-bind-host", *(f"ozone.scm.{port}.bind.host" for port in ("client", "datanode"))]
    for name in cluster.scms + cluster.datanodes if binds_names else []:
        cluster.configure(name, dict.fromkeys(bind_keys, cluster.host(name)))
    cluster.start_with_objects(secure=binds_names)
    leader, before = cluster.leader("scms"), cluster.admin.pipelines().keys()
    address, began = cluster.network.change_address(machine_of(leader)), time.monotonic()

    def is_replaced() -> bool:
        now_open = cluster.admin.pipelines("OPEN").keys()
        return bool(now_open) and not now_open & before

    cluster.until("SCM has the address", lambda: cluster.admin.datanodes()[f"dn{leader[-1]}"]["ipAddress"] == address, seconds=SECONDS_MAX)
    cluster.until("the pipelines are replaced", is_replaced, cluster.admin.pipelines, SECONDS_MAX)
    seconds, containers = time.monotonic() - began, cluster.admin.containers().keys()

    def has_third_replica() -> bool:
        cluster.objects.put(SIZES)
        return any(len(cluster.admin.replicas(id)) == 3 for id in cluster.admin.containers().keys() - containers)

    cluster.until("new blocks get three replicas", has_third_replica, seconds=SECONDS_MAX)
    # A replica that has missed writes is replaced only five minutes after the failover.
    cluster.until("status is clean", lambda: not cluster.problems(), cluster.problems, 300 + 2 * SECONDS_MAX)
    note(f"new pipelines after {seconds:.0f} s; {cluster.verify()}")


@pytest.mark.virtual
def test_two_machines_swap_their_addresses_while_they_run_and_while_they_are_off(clusters: Clusters, note: Callable[[str], None]) -> None:
    cluster = deployed(clusters).start_with_objects(secure=False)

    def has_followed() -> bool:
        known = {name: details["ipAddress"] for name, details in cluster.admin.datanodes().items()}
        return known == {name: cluster.network.addresses[machine_of(name)] for name in cluster.datanodes}

    for stopped in ([], daemons_of("m2", "m3")):
        cluster.down(*stopped)
        cluster.network.swap_addresses("m2", "m3")
        began = time.monotonic()
        cluster.up(*stopped)
        cluster.objects.put(SIZES)
        written = time.monotonic() - began
        cluster.objects.verify()
        cluster.until("SCM has both addresses", has_followed, cluster.problems, SECONDS_MAX)
        note(f"written after {written:.0f} s, followed after {time.monotonic() - began:.0f} s")
        cluster.objects.put(SIZES)
        assert not any("duplicate id" in problem for problem in cluster.problems())
    note(cluster.verify())


@pytest.mark.virtual
def test_a_datanode_that_moves_off_loopback_does_not_wait_for_itself(clusters: Clusters, note: Callable[[str], None]) -> None:
    """SCM's probe of the former address reaches the new process, which listens on all addresses."""
    network = clusters.enter_context(hosts.network(clusters.root / "hosts", []))
    clusters.enter_context(network.entered())
    cluster = machines(clusters, ONE_DATANODE, datanodes=1, on_images=False)
    cluster.start_new(1)
    cluster.until("SCM leaves safe mode", cluster.is_out_of_safe_mode)
    cluster.admin.run("fs", "-mkdir", "-p", BUCKET)
    objects, address = Objects(cluster), network.addresses[hosts.CLIENT]
    objects.put(SIZES)
    cluster.down("dn1", "scm1")
    scm = f"{address}:{read_site(cluster.conf)['ozone.scm.names'].split(':')[1]}"
    cluster.configure_all({"ozone.scm.names": scm, "ozone.scm.datanode.address": scm, "hdds.datanode.hostname": address})
    began = time.monotonic()
    cluster.up("scm1", "dn1")
    cluster.await_registration("dn1")
    seconds = time.monotonic() - began
    assert cluster.admin.datanodes()["dn1"]["ipAddress"] == address
    assert "is in use by" not in cluster.log("dn1"), f"registered after {seconds:.0f} s"
    note(f"registered after {seconds:.0f} s; {objects.verify()}")


@pytest.mark.virtual
def test_a_datanode_stops_cleanly_with_a_dead_connection_on_each_port(clusters: Clusters) -> None:
    """A change of address leaves such connections."""
    cluster = deployed(clusters).start_with_objects(secure=False)
    for port in GRPC_PORTS:
        connection = clusters.enter_context(socket.create_connection((cluster.host(ORIGINAL), port), SECONDS_MAX))
        connection.sendall(HTTP2_GREETING)
        assert connection.recv(1)
    cluster.down(ORIGINAL)
    assert "shutdown timed out" not in cluster.log(ORIGINAL)
    cluster.start_missing()


@pytest.mark.virtual
def test_a_local_cluster_keeps_its_datanodes_and_status_names_absent_ones(clusters: Clusters) -> None:
    clusters.enter_context(hosts.private_namespaces(clusters.root))
    cluster = clusters.add(LocalRun(clusters.binary, clusters.root, {}))

    def status(*options: str) -> str:
        return cluster.admin.attempt("admin", "status", *options).stdout

    cluster.start("--datanodes", 5)
    cluster.wait_for("every datanode has a pipeline", lambda: "5 open with factor 1" in status(), interval=1)
    cluster.down("local")
    cluster.start("--datanodes", 4)
    cluster.wait_for("four datanodes register", lambda: "4 HEALTHY" in status(), interval=1)
    assert status().count("has not registered") == 1, status()
    cluster.down("local")
    cluster.start()
    cluster.wait_for("five datanodes register", lambda: "5 HEALTHY" in status(), interval=1)
    assert "has not registered" not in status()


@pytest.mark.virtual
def test_status_shows_the_release_of_each_daemon(clusters: Clusters) -> None:
    clusters.enter_context(hosts.private_namespaces(clusters.root))
    cluster = clusters.add(LocalRun(clusters.binary, clusters.root, {}))
    lines = subprocess.check_output([cluster.binary, "version"], text=True).splitlines()
    printed = dict(line.rsplit(" ", 1) for line in lines)
    numbers = {"dataFormat": int(printed["Data format"]), "featureLevel": int(printed["Feature level"])}
    release = {"version": printed["Ozonide"], "commit": printed["Commit"]} | numbers
    cluster.start()

    def kinds() -> set[str]:
        groups = json.loads(cluster.admin.attempt("admin", "status", "--json").stdout)["releases"]
        return {name.split()[0] for group in groups if group["release"] == release for name in group["daemons"]}

    cluster.wait_for("all kinds of daemons report it", lambda: kinds() >= {"OM", "SCM", "datanode", "S3"}, interval=1)
    assert f"commit {printed['Commit']}, data format" in cluster.admin.attempt("admin", "status").stdout
