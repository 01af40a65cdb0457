"""`ozone admin status` and the console report what clients experience, with default timings. Needs root."""

import json
import signal
import time

import pytest

from tests.faults.served import DATANODES, PORTS, Served, served
from tests.harness.hosts import CLIENT

pytestmark = [pytest.mark.virtual, pytest.mark.hosts]

SECONDS_MAX = 30
STATUS_SECONDS_MAX = 5
DEAD_SECONDS = 600


def problems(cluster: Served) -> str:
    began = time.monotonic()
    found = cluster.status()["problems"]
    assert time.monotonic() - began < STATUS_SECONDS_MAX, "status is slow"
    return "\n".join(f"{problem['severity']} {problem['subject']}: {problem['message']}" for problem in found)


def reports(cluster: Served, *texts: str) -> str:
    """Returns how long it took until status had these texts."""
    began = time.monotonic()

    def has_all() -> bool:
        found = problems(cluster)
        assert time.monotonic() - began < SECONDS_MAX, f"after {SECONDS_MAX} s, status lacks {texts}: {found}"
        return all(text in found for text in texts)

    cluster.until(f"status reports {texts}", has_all)
    return f"{time.monotonic() - began:.0f} s"


def test_datanodes_that_are_down_are_critical(clusters, note):
    """Datanodes that freeze, drop packets or are killed make the status CRITICAL. It stays OK if only the operator cannot reach them."""
    cluster = served(clusters, {})
    cluster.serve("recon")
    for bucket in ("coded", "flat"):
        cluster.call("PUT", f"/{bucket}/key", bytes(4 << 20))
    for name in DATANODES:
        cluster.network.set_cut(CLIENT, name, True)
    end = time.monotonic() + 10
    cluster.until("SCM has probed the datanodes", lambda: bool(problems(cluster)) or time.monotonic() > end)
    assert not problems(cluster), f"a false alarm: {problems(cluster)}"

    cluster.processes["dn1"].child.send_signal(signal.SIGSTOP)
    frozen = reports(cluster, "CRITICAL writes: no writable pipeline for EC")
    assert "UNREADABLE" not in problems(cluster) and "RATIS" not in problems(cluster), problems(cluster)
    for name in ("dn2", "dn3"):
        cluster.network.set_connected(name, False)
    silent = reports(cluster, "CRITICAL containers")
    cluster.crash("dn4", "dn5")
    # The archive has written to one container, or to more if its pipeline failed.
    archives = cluster.admin.containers(with_archive=True).keys() - cluster.admin.containers().keys()
    killed = reports(cluster, "RATIS/THREE", f"{2 + sum(bool(cluster.admin.replicas(id)) for id in archives)} UNREADABLE")
    for container in cluster.status()["storage"]["availability"]["unreadableSamples"]:
        lines = json.loads(cluster.call("GET", f"/console/containers/{container}", port=PORTS["recon"]))["explanation"]
        assert "It is HEALTHY" not in lines and "UNREADABLE" in lines[-1], str(lines)
    assert json.loads(cluster.call("GET", "/console/cluster", port=PORTS["recon"]))["status"] == "CRITICAL", "the console is not CRITICAL"

    cluster.processes["dn1"].child.send_signal(signal.SIGCONT)
    for name in ("dn2", "dn3"):
        cluster.network.set_connected(name, True)
    cluster.up("dn4", "dn5")
    cluster.until("the status recovers", lambda: "CRITICAL" not in problems(cluster), lambda: problems(cluster))
    note(f"CRITICAL after {frozen} (frozen), {silent} (silent), {killed} (killed)")
    for name in DATANODES:
        cluster.network.set_cut(CLIENT, name, False)


def test_containers_of_dead_datanodes_stay_critical(clusters):
    """An open container stays CRITICAL when its datanodes become DEAD, and SCM forgets their replicas."""
    cluster = served(clusters, {})
    cluster.call("PUT", "/coded/key", bytes(4 << 20))
    cluster.until("the replicas are reported", lambda: any(len(cluster.admin.replicas(id)) == 5 for id in cluster.admin.containers()))
    cluster.crash(*DATANODES[:3])
    cluster.until("they are DEAD", lambda: problems(cluster).count("DEAD") == 3, seconds=DEAD_SECONDS + SECONDS_MAX)
    end = time.monotonic() + 5
    cluster.until("SCM has dropped the replicas", lambda: "CRITICAL containers" not in problems(cluster) or time.monotonic() > end)
    assert "CRITICAL containers" in problems(cluster), problems(cluster)
    cluster.start_missing()


def test_the_last_gateway_of_a_kind_is_critical(clusters, note):
    """The last gateway of a kind is CRITICAL when it is killed, frozen or stopped. The loss of one of several is only a warning."""
    cluster = served(clusters, {})
    cluster.until("gateways that never ran are no problem", lambda: not problems(cluster), lambda: problems(cluster))
    for command in ("hdfs", "httpfs", "nbd"):
        cluster.serve(command)
    cluster.serve("s3g", "second", 9000)
    cluster.serve("s3g", "third", 9001)
    cluster.until("they report", lambda: len(cluster.status().get("gateways", ())) in (0, 6))
    cluster.down("third")
    assert not problems(cluster), f"a gateway that was stopped beside others is a problem: {problems(cluster)}"
    cluster.down("httpfs")
    cluster.processes["hdfs"].child.send_signal(signal.SIGSTOP)
    cluster.crash("nbd", "second")
    took = reports(cluster, "CRITICAL HDFS gateway", "CRITICAL HttpFS gateway", "CRITICAL NBD gateway", "WARNING S3 gateway")
    assert cluster.status("--forget-gateways")["status"] == "OK", problems(cluster)
    cluster.down("s3g")
    reports(cluster, "CRITICAL S3 gateway")
    cluster.serve("s3g")
    cluster.until("the status recovers", lambda: not problems(cluster), lambda: problems(cluster))
    note(f"reported after {took}")
    cluster.crash("hdfs")
