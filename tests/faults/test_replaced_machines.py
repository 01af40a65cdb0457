"""What an orchestrator does to daemons: they return at new addresses before their names do, and stop one after the other. Needs root."""

import contextlib
import http.client
import signal
import threading
import time
from collections.abc import Callable

import pytest

from tests.harness import sigv4
from tests.harness.cluster import SCM_SERVICE
from tests.harness.clusters import Clusters
from tests.harness.deployed import GATEWAY, Deployed, daemons_of, deployed, machine_of
from tests.harness.objects import S3_BUCKET
from tests.harness.operated import SIZES, seconds_of
from tests.harness.ports import listens

pytestmark = [pytest.mark.virtual, pytest.mark.usefixtures("private_namespaces")]

BY_NAME = {"hdds.datanode.use.datanode.hostname": "true"}
DNS_CACHE_SECONDS = 30
RECON_PORT = 9891


@pytest.mark.parametrize("is_stale", [False, True], ids=["missing", "stale"])
def test_daemons_wait_for_their_own_name(clusters: Clusters, is_stale: bool) -> None:
    cluster = deployed(clusters).start_with_objects(secure=False)
    cluster.down("om2", "scm2")
    own = cluster.network.directory / "m2.hosts"
    stale = own.read_text().replace(f"{cluster.network.addresses['m2']} ", f"{cluster.network.addresses['m4']} ")
    own.write_text("".join(line for line in stale.splitlines(keepends=True) if is_stale or "m2" not in line))
    cluster.spawn("om2", *cluster.config("om2"), "om")
    cluster.spawn("scm2", *cluster.config("scm2"), "scm")
    time.sleep(DNS_CACHE_SECONDS)
    cluster.check_alive()
    assert all("to resolve to an address of this machine" in cluster.log(name) for name in ("om2", "scm2"))
    cluster.network.write_hosts()
    cluster.verify()


def test_new_addresses_close_no_container_of_pipelines_that_use_names(clusters: Clusters) -> None:
    cluster = deployed(clusters, BY_NAME).start_with_objects(secure=False)
    containers, pipelines = cluster.admin.containers(), cluster.admin.pipelines("OPEN")
    for machine in ("m1", "m2", "m3"):
        cluster.down(*daemons_of(machine))
        cluster.network.change_address(machine)
        cluster.up(*daemons_of(machine))
        cluster.await_ready(*daemons_of(machine))
        cluster.objects.put(SIZES)
    assert containers.items() <= cluster.admin.containers().items() and pipelines.keys() <= cluster.admin.pipelines("OPEN").keys()
    cluster.verify()


@pytest.mark.parametrize("is_stale", [False, True], ids=["missing", "stale"])
@pytest.mark.parametrize("leads", [False, True], ids=["follows", "leads"])
def test_a_gateway_whose_dns_cache_lags_does_not_stall(clusters: Clusters, is_stale: bool, leads: bool) -> None:
    """The other machines know the new address, and tell it to the gateway if the replaced OM leads."""
    cluster = deployed(clusters, BY_NAME).start_with_objects()
    cluster.add_gateway()
    cache, seconds = cluster.network.directory / f"{machine_of(GATEWAY)}.hosts", []
    for machine in ("m1", "m2", "m3"):
        cached = "".join(line for line in cache.read_text().splitlines(keepends=True) if is_stale or machine not in line)
        cluster.down(*daemons_of(machine))
        cluster.network.change_address(machine)
        cache.write_text(cached)
        time.sleep(5)
        cluster.up(*daemons_of(machine))
        if leads:
            cluster.until("it leads", lambda name=f"om{machine[1]}": cluster.admin.attempt("admin", "om", "transfer", "-n", name).returncode == 0)
        for _ in range(DNS_CACHE_SECONDS):
            seconds.append(seconds_of(lambda: cluster.objects.put_s3(200_000)))
            time.sleep(1)
        cluster.network.write_hosts()
    # The first request to a replaced leader waits until the connection to its former address fails, which takes Linux 3 s.
    slow = [round(it, 1) for it in seconds if it >= 3]
    assert len(slow) <= (3 if leads else 0) and max(seconds) < 4, slow
    cluster.verify()


def test_a_waiting_call_follows_the_only_om_to_its_new_address(clusters: Clusters, monkeypatch: pytest.MonkeyPatch) -> None:
    """No other member can take over, just as when a leader keeps its leadership through the change."""
    monkeypatch.setattr(Deployed, "IS_HA", False)
    cluster = deployed(clusters).start_with_objects(secure=False)
    cluster.add_gateway(secure=False)
    # The gateway's DNS lags by a moment, so its call goes to the former address.
    cache = cluster.network.directory / f"{machine_of(GATEWAY)}.hosts"
    cached = cache.read_text()
    cluster.network.change_address("m1")
    current = cache.read_text()
    cache.write_text(cached)
    threading.Timer(1, cache.write_text, [current]).start()
    assert seconds_of(lambda: cluster.objects.s3("PUT", "/empty")) < 8
    cluster.objects.verify()


def test_a_gateway_serves_on_at_its_own_new_address(clusters: Clusters) -> None:
    cluster = deployed(clusters).start_with_objects(secure=False)
    cluster.add_gateway(secure=False)
    cluster.network.change_address(machine_of(GATEWAY))
    seconds = [seconds_of(lambda: cluster.objects.s3("PUT", "/empty")), seconds_of(lambda: cluster.objects.put_s3(10_000))]
    assert max(seconds) < 8, seconds
    cluster.objects.verify()


def test_a_secure_om_is_ready_only_with_its_key_for_block_tokens(clusters: Clusters) -> None:
    cluster = deployed(clusters).start_with_objects()
    cluster.down("om1", *cluster.scms)
    cluster.up("om1")
    time.sleep(DNS_CACHE_SECONDS)
    assert "key for block tokens" in cluster.readiness("om1")["reason"]
    cluster.start_missing()
    cluster.verify()


def test_a_datanode_at_a_new_address_does_not_wait_for_pipelines_with_the_former_one(clusters: Clusters) -> None:
    cluster = deployed(clusters).start_with_objects(secure=False)
    cluster.down(*daemons_of("m1"))
    cluster.network.change_address("m1")
    cluster.up(*daemons_of("m1"))
    assert seconds_of(lambda: cluster.await_ready("dn1")) < 15
    cluster.verify()


def test_a_started_datanode_is_ready_only_when_it_has_rejoined_its_pipelines(clusters: Clusters) -> None:
    cluster = deployed(clusters, BY_NAME).start_with_objects(secure=False)
    cluster.down("dn1")
    cluster.objects.put(SIZES)
    cluster.down("dn2", "dn3")
    cluster.up("dn1")
    time.sleep(DNS_CACHE_SECONDS)
    assert "rejoining pipeline" in cluster.readiness("dn1")["reason"]
    time.sleep(90)
    assert cluster.readiness("dn1")["ready"], "the others may be down for good"
    cluster.up("dn2", "dn3")
    cluster.verify()


@pytest.mark.parametrize("away", [[], ["dn1"]], ids=["alone", "while-another-is-down"])
def test_writes_outlast_a_datanode_that_returns_without_its_disks(clusters: Clusters, note: Callable[[str], None], away: list[str]) -> None:
    """SCM offers the pipelines of its former id until that has missed a heartbeat."""
    cluster = deployed(clusters).start_with_objects(secure=False)
    cluster.crash(*away)
    cluster.wipe("dn3")
    cluster.up("dn3")
    cluster.await_ready("dn3")
    seconds = seconds_of(lambda: cluster.objects.put(SIZES))
    assert away or seconds < 2
    cluster.up(*away)
    cluster.await_ready(*away)
    note(f"written after {seconds:.1f} s; {cluster.objects.verify()}")


def test_a_replaced_scm_takes_the_place_of_a_member_with_another_spelling(clusters: Clusters) -> None:
    cluster = deployed(clusters).start_with_objects(secure=False)
    cluster.wipe("scm1")
    cluster.configure_all({f"ozone.scm.address.{SCM_SERVICE}.scm1": "m1"})
    cluster.restart("scm2", "scm3")
    cluster.replace("scm1")
    cluster.verify()
    assert len(cluster.admin.run("admin", "scm", "roles").splitlines()) == 3
    cluster.down("scm3")
    cluster.admin.run("admin", "pipeline", "list")
    cluster.up("scm3")


@pytest.mark.parametrize("kind", ["om", "scm"])
def test_status_reports_a_member_that_the_settings_lack(clusters: Clusters, kind: str) -> None:
    cluster = deployed(clusters).start_with_objects(secure=False)
    leader = cluster.leader({"om": "ozoneManagers", "scm": "scms"}[kind])
    key = next(key for key in cluster.ha_settings() if key.startswith(f"ozone.{kind}.nodes."))
    two = [leader, next(name for name in cluster.managers if name.startswith(kind) and name != leader)]
    assert "the Raft group has 3 members, but the settings name 2" in cluster.admin.attempt(f"-D{key}={','.join(two)}", "admin", "status").stdout


def test_a_gateway_drains_for_as_long_as_it_may(clusters: Clusters) -> None:
    cluster = deployed(clusters, {"ozonide.gateway.drain.delay": "10s", "ozonide.gateway.drain.timeout": "2m"}).start_with_objects(secure=False)
    cluster.add_gateway(secure=False)
    gateway, address = cluster.processes.pop(GATEWAY).child, cluster.objects.s3_address
    with contextlib.closing(http.client.HTTPConnection(address, timeout=30)) as upload:
        headers = sigv4.signed_headers(address, "PUT", path := f"{S3_BUCKET}/slow", *cluster.objects.s3_credentials, b"x" * 70, None)
        upload.request("PUT", path, headers=headers | {"Content-Length": "70"})
        time.sleep(1)
        gateway.send_signal(signal.SIGTERM)
        for second in range(70):
            time.sleep(1)
            upload.send(b"x")
            if second == 5:
                assert cluster.readiness(GATEWAY)["reason"] == "shutting down"
                cluster.objects.put_s3(100)
        assert not listens(address)
        assert upload.getresponse().status == 200
    assert gateway.wait(5) == 0
    cluster.up(GATEWAY)
    cluster.await_ready(GATEWAY)
    assert cluster.objects.s3("GET", "/slow") == b"x" * 70


def test_the_console_passes_the_probe_of_recon_and_datanodes_ignore_it(clusters: Clusters) -> None:
    cluster = deployed(clusters)
    cluster.configure_all({"ozone.recon.address": (address := f"{cluster.host(GATEWAY)}:{RECON_PORT}")})
    cluster.spawn(GATEWAY, *cluster.config(GATEWAY), "recon")
    cluster.start_with_objects(secure=False)
    time.sleep(60)
    assert listens(address)
    assert not [line for name in cluster.datanodes for line in cluster.log(name).splitlines() if "WARN" in line and machine_of(GATEWAY) in line]


def test_a_datanode_states_its_own_rack(clusters: Clusters) -> None:
    cluster = deployed(clusters)
    cluster.configure("dn1", {"ozonide.datanode.rack": "east"})
    cluster.start_with_objects(secure=False)
    assert "/east" in cluster.admin.run("admin", "printTopology", "--order")
    cluster.configure("dn1", {"ozonide.datanode.rack": ""})
    cluster.restart("dn1")
    cluster.await_ready("dn1")
    time.sleep(30)
    assert "/east" not in cluster.admin.run("admin", "printTopology", "--order")
