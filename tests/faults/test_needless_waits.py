"""Nobody waits for what cannot come, retries what cannot succeed, or gives up at once. Needs root."""

import concurrent.futures
import errno
import functools
import http.client
import json
import random
import socket
import time

import pytest

from tests.faults.small_disks import MB, of_datanodes, small_disks
from tests.harness.clusters import Clusters
from tests.harness.deployed import GATEWAY, MACHINES, deployed, machine_of
from tests.harness.latency import FAILOVER_SECONDS
from tests.harness.machines import BUCKET
from tests.harness.operated import SIZES, seconds_of
from tests.harness.ozonide_hdfs import HSYNC
from tests.harness.ports import listens
from tests.simulation.actions.sizes import ShortLogs
from tests.simulation.clients.hdfs import rpc
from tests.simulation.clients.hdfs.streams import HdfsWriter

pytestmark = [pytest.mark.virtual, pytest.mark.usefixtures("private_namespaces")]

RPC_TIMEOUTS = ("ozone.om.client.rpc.timeout", "hdds.scmclient.rpc.timeout", "ozone.scm.heartbeat.rpc-timeout", "ipc.client.connect.timeout")
HTTPFS_PORT = 14000


def test_an_rpc_timeout_of_zero_never_expires(clusters: Clusters) -> None:
    cluster = deployed(clusters, dict.fromkeys(RPC_TIMEOUTS, 0))
    for machine in ("m1", "m2", "m3"):
        cluster.network.set_speed(machine, latency_seconds=0.002)
    cluster.start_with_objects(secure=False)
    assert "should exceed" not in cluster.log("om1")


def test_a_writer_leaves_a_pipeline_whose_leader_it_does_not_trust(clusters: Clusters) -> None:
    """The leader's name leads to another machine's certificate. Its followers keep their connections, and so elect no other."""
    cluster = deployed(clusters, {"hdds.datanode.use.datanode.hostname": "true"}).start_with_objects()
    leaders = json.dumps([row["leaderId"] for row in cluster.admin.query("pipeline", "list", "--json") if len(row["nodes"]) == 3])
    needed = cluster.leader("ozoneManagers")
    victim = next(name for name, node in cluster.admin.datanodes().items() if node["id"] in leaders and machine_of(name) != machine_of(needed))
    source = cluster.root / "source"
    source.write_bytes(bytes(200_000))
    cluster.network.write_hosts([f"{socket.gethostbyname(cluster.host(needed))} {cluster.host(victim)}"], without=[machine_of(victim)])
    seconds = [seconds_of(lambda: cluster.admin.run("sh", "key", "put", f"{BUCKET}/key", source)) for _ in range(6)]
    cluster.network.write_hosts()
    assert max(seconds) < 3, seconds


def test_daemons_and_gateways_keep_their_peers_while_no_name_resolves(clusters: Clusters) -> None:
    """The outage outlasts the time after which a datanode is dead."""
    cluster = deployed(clusters).start_with_objects(secure=False)
    cluster.add_gateway(secure=False)
    cluster.network.write_hosts(without=MACHINES)
    seconds = []
    for _ in range(11):
        time.sleep(60)
        seconds.append(seconds_of(lambda: cluster.objects.put_s3(200_000)))
    cluster.network.write_hosts()
    assert max(seconds) < 1, seconds
    assert not cluster.admin.pipelines("CLOSED")


def test_a_new_client_finds_a_leader_whose_name_is_lost(clusters: Clusters) -> None:
    cluster = deployed(clusters).start_with_objects(secure=False)
    for service, command in (("ozoneManagers", ["sh", "volume", "list"]), ("scms", ["admin", "pipeline", "list"])):
        cluster.network.write_hosts(without=[machine_of(cluster.leader(service))])
        began = time.monotonic()
        cluster.admin.run(*command)
        assert time.monotonic() - began < 1
        cluster.network.write_hosts()


@pytest.mark.parametrize("hangs", [False, True], ids=["fails", "hangs"])
def test_a_secure_cluster_serves_and_fails_over_without_dns(clusters: Clusters, hangs: bool) -> None:
    """SCM checks the host name in the principal of each call, and the followers have never called each other."""
    cluster = deployed(clusters).start_with_objects()
    cluster.add_gateway()
    with cluster.network.without_dns(hangs):
        for _ in range(5):
            time.sleep(5)
            assert seconds_of(lambda: cluster.objects.put_s3(200_000)) < 1
        assert not cluster.problems()
        for service in ("ozoneManagers", "scms"):
            cluster.crash(cluster.leader(service))
            assert seconds_of(lambda: cluster.objects.put_s3(200_000)) < FAILOVER_SECONDS
        cluster.admin.close_containers()
        cluster.admin.run("admin", "pipeline", "close", "--all")
        time.sleep(10)
        assert seconds_of(lambda: cluster.objects.put_s3(200_000)) < FAILOVER_SECONDS
    cluster.start_missing()
    cluster.verify()


def test_scm_does_not_keep_choosing_a_failing_disk_for_pipelines(clusters: Clusters) -> None:
    cluster = small_disks(clusters, ["dn1/logs"], 4096 * MB)
    cluster.configure("dn1", {"hdds.container.ratis.datanode.storage.dir": cluster.disks.points["dn1/logs"]})
    cluster.begin()
    cluster.expect_errors("^dn1: .*Input/output error")
    disk = cluster.disks.disks["dn1/logs"]
    disk.fail(writes=errno.EIO, syncs=errno.EIO)
    closed = cluster.admin.pipelines("OPEN")
    for pipeline in closed:
        cluster.admin.run("admin", "pipeline", "close", pipeline)
    time.sleep(15)
    failures = cluster.log("dn1").count("failed to create pipeline")
    disk.heal()
    assert 0 < failures <= len(closed)
    time.sleep(5)
    assert 3 in map(len, cluster.admin.pipelines("OPEN").values())


def test_a_datanode_reserves_space_before_its_first_write(clusters: Clusters) -> None:
    """A disk that fills without its reserve cannot record the deletions that would free it."""
    cluster = small_disks(clusters, of_datanodes("/hdds"), 96 * MB)
    cluster.begin()
    cluster.down("dn1")
    disk = cluster.disks.points["dn1/hdds"]
    for reserve in disk.glob("hdds/*/tmp/reserve"):
        reserve.unlink()
    cluster.up("dn1")
    cluster.wait_for("dn1", lambda: cluster.log("dn1").count("is serving requests") == 2, interval=0.01)
    assert list(disk.glob("hdds/*/tmp/reserve"))


def test_a_datanode_that_restarts_twice_a_minute_still_deletes_blocks(clusters: Clusters) -> None:
    cluster = deployed(clusters).start_with_objects(secure=False)
    (source := cluster.root / "source").write_bytes(bytes(5 * MB))
    cluster.admin.run("sh", "key", "put", f"{BUCKET}/deleted", source)
    [block] = [file for file in cluster.data("dn1").rglob("chunks/*.block") if file.stat().st_size == 5 * MB]
    cluster.close_containers()
    cluster.admin.run("fs", "-rm", "-skipTrash", f"{BUCKET}/deleted")
    for _ in range(20):
        cluster.restart("dn1")
        time.sleep(30)
    assert not block.exists()


def test_one_of_three_datanodes_enters_maintenance_with_a_stale_replica(clusters: Clusters) -> None:
    """No datanode could take a third good replica, so a wait for one would never end."""
    cluster = deployed(clusters).start_with_objects(secure=False)
    cluster.crash("dn3")
    cluster.objects.put(SIZES)
    cluster.admin.run("admin", "datanode", "maintenance", cluster.host("dn3"))
    cluster.until("the pipelines of dn3 are removed", lambda: all("dn3" not in it for it in cluster.admin.pipelines().values()), seconds=300)
    cluster.up("dn3")
    cluster.until("dn3 is in maintenance", lambda: cluster.admin.datanodes()["dn3"]["opState"] == "IN_MAINTENANCE", seconds=600)
    cluster.admin.run("admin", "datanode", "recommission", cluster.host("dn3"))
    cluster.verify()


def test_httpfs_lets_a_client_finish_an_upload_that_it_has_rejected(clusters: Clusters) -> None:
    """Most clients read the response only then."""
    cluster = deployed(clusters)
    cluster.begin()
    gateway, address = cluster.spawn(GATEWAY, *cluster.config(GATEWAY), "httpfs"), f"{cluster.host(GATEWAY)}:{HTTPFS_PORT}"
    cluster.wait_for("HttpFS", lambda: listens(address), gateway)
    connection = http.client.HTTPConnection(address, timeout=30)
    connection.request("POST", f"/webhdfs/v1{BUCKET}/missing?op=APPEND&data=true&user.name=alice", bytes(32 * MB))
    assert "RemoteException" in json.load(connection.getresponse())
    connection.close()


def test_the_close_of_an_empty_append_can_be_retried_after_a_rename(clusters: Clusters, monkeypatch: pytest.MonkeyPatch) -> None:
    cluster = deployed(clusters, HSYNC)
    cluster.begin()
    gateway, path = cluster.spawn(GATEWAY, *cluster.config(GATEWAY), "hdfs"), f"{BUCKET}/log"
    cluster.wait_for("the HDFS gateway", lambda: listens(f"{cluster.host(GATEWAY)}:{rpc.PORT}"), gateway)
    cluster.admin.run("sh", "key", "put", path, __file__)
    names = rpc.NameService(lambda: [cluster.host(GATEWAY)], "root", random.Random(0), print)
    writer = HdfsWriter(names, "client", path, names.call("append", {1: path, 2: "client"}).child(2))
    assert names.call("rename", {1: path, 2: f"{path}-moved"}).number(1)
    monkeypatch.setattr(rpc, "LOST_REPLY_SHARE", 1)
    # The retry finds another process, which lacks the first response.
    names.log = lambda _: (cluster.crash(GATEWAY), cluster.spawn(GATEWAY, *cluster.config(GATEWAY), "hdfs"))
    writer.close(b"")


def test_a_gateway_takes_a_file_back_without_searching_for_a_new_name(clusters: Clusters, monkeypatch: pytest.MonkeyPatch) -> None:
    """The OM rejects the first gateway's old writer as if the file had been renamed. On a slow and busy disk, each search takes seconds."""
    audit = clusters.root / "audit"
    cluster = deployed(clusters, HSYNC | {"ozonide.audit.dir": audit})
    cluster.begin()
    gateways = {machine: cluster.spawn(f"{GATEWAY}{machine[-1]}", *cluster.config(GATEWAY), "hdfs") for machine in ("m1", "m2")}
    for machine, gateway in gateways.items():
        cluster.wait_for("the HDFS gateway", functools.partial(listens, f"{cluster.network.fqdn(machine)}:{rpc.PORT}"), gateway)
    cluster.admin.run("sh", "key", "put", path := f"{BUCKET}/log", __file__)
    monkeypatch.setattr(rpc, "LOST_REPLY_SHARE", 0)
    first, second = (rpc.NameService([cluster.network.fqdn(machine)].copy, "root", random.Random(0), print) for machine in gateways)
    request = {1: path, 2: "client", 5: first.call("append", {1: path, 2: "client"}).child(2).number(13)}
    second.call("addBlock", request)
    first.call("addBlock", request)
    time.sleep(5)
    audited = "".join(log.read_text() for log in audit.glob("om-audit-*.log"))
    assert "ALLOCATE_BLOCK" in audited and "LOCATE_INODE" not in audited


def test_an_om_that_starts_before_scm_hands_out_no_block_without_a_token(clusters: Clusters) -> None:
    """Its location client and its client for secret keys find SCM at different times."""
    cluster = deployed(clusters).start_with_objects()
    source = cluster.root / "source"
    source.write_bytes(bytes(200_000))
    cluster.admin.run("sh", "key", "put", f"{BUCKET}/key", source)
    for tenths in range(10, 30, 2):
        cluster.crash(*cluster.scms, *cluster.oms)
        cluster.up(*cluster.oms)
        with concurrent.futures.ThreadPoolExecutor() as pool:
            read = pool.submit(cluster.admin.run, "sh", "key", "get", "--force", f"{BUCKET}/key", source)
            time.sleep(tenths / 10)
            cluster.up(*cluster.scms)
            read.result()
    assert not [name for name in cluster.oms if "failed to issue block tokens" in cluster.log(name)]


def test_an_om_that_starts_before_scm_issues_a_delegation_token(clusters: Clusters) -> None:
    cluster = deployed(clusters).start_with_objects()
    cluster.crash(*cluster.scms, *cluster.oms)
    cluster.up(*cluster.oms)
    cluster.leader("ozoneManagers")
    with concurrent.futures.ThreadPoolExecutor() as pool:
        issued = pool.submit(cluster.admin.run, "sh", "token", "get", "-t", cluster.root / "token")
        time.sleep(0.5)
        cluster.up(*cluster.scms)
        issued.result()


@pytest.mark.parametrize("error_seconds", [2 * 86400, 30 * 86400], ids=["token-expired", "key-expired"])
def test_a_datanode_whose_clock_is_ahead_accepts_valid_tokens(clusters: Clusters, error_seconds: int) -> None:
    """The key has a single replica, so the reader cannot avoid that datanode, as a lease recovery cannot avoid a pipeline's leader."""
    cluster = deployed(clusters).start_with_objects()
    source, copy = cluster.root / "source", cluster.root / "copy"
    source.write_bytes(bytes(range(256)) * 1_000)
    cluster.admin.run("sh", "key", "put", "--type", "RATIS", "--replication", "ONE", f"{BUCKET}/single", source)
    for machine in MACHINES:
        cluster.network.shift_clock(machine, error_seconds)
        time.sleep(15)
        cluster.admin.run("sh", "key", "get", "--force", f"{BUCKET}/single", copy)
        assert copy.read_bytes() == source.read_bytes()
        cluster.network.shift_clock(machine, -error_seconds)
        time.sleep(15)


@pytest.mark.parametrize(("replicas", "moved"), [(1, MACHINES), (3, MACHINES[:2]), (3, MACHINES[1:])])
def test_a_small_write_soon_gives_up_a_reserved_block_at_a_former_address(clusters: Clusters, replicas: int, moved: tuple[str, ...]) -> None:
    """The gateway keeps the block for a minute."""
    cluster = deployed(clusters, {"ozone.server.default.replication": replicas, "ozone.server.default.replication.type": "RATIS"})
    cluster.start_with_objects(secure=False).add_gateway(secure=False)
    cluster.objects.put_s3(100)
    for machine in moved:
        cluster.network.change_address(machine)
        time.sleep(17)
    assert seconds_of(lambda: cluster.objects.put_s3(100)) < 1


def test_a_new_leader_sends_its_database_to_the_member_without_which_it_cannot_become_ready(clusters: Clusters) -> None:
    cluster = deployed(clusters, ShortLogs.SETTINGS).start_with_objects(secure=False)
    leader = cluster.leader("ozoneManagers")
    behind, successor = (name for name in cluster.oms if name != leader)
    cluster.crash(behind)
    for number in range(400):
        cluster.admin.run("sh", "volume", "create", f"/volume{number}")
    assert "purge raft log segment" in cluster.log(successor)
    cluster.crash(leader)
    cluster.up(behind)
    assert seconds_of(lambda: cluster.admin.run("sh", "volume", "create", "/after")) < 10
    assert "installing a snapshot" in cluster.log(behind)
    cluster.start_missing()
