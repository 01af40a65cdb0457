"""In a secure cluster, a wrong clock on a leader's machine misdates no certificate and locks no client out. Needs root."""

import os
import ssl
import subprocess
import time

import pytest

from tests.faults.clocked import COMPARISON_SECONDS, DAY, YEAR, Clocked
from tests.harness.cluster import SERVICE, Cluster
from tests.harness.clusters import Clusters
from tests.harness.configuration import read_site, write_site
from tests.harness.deployed import MACHINES, deployed, machine_of
from tests.harness.machines import BUCKET
from tests.harness.operated import SECURE
from tests.harness.ozonide_hdfs import HSYNC

pytestmark = pytest.mark.virtual

HOUR = 3600
THREE_MACHINES = {machine: [f"om{machine}", f"scm{machine}", f"dn{machine}"] for machine in "123"}
ONE_SCM = {"1": ["om1", "scm1", "dn1"], "2": ["dn2"], "3": ["dn3"]}


def secure_cluster(clusters: Clusters, layout: dict[str, list[str]]) -> Clocked:
    cluster = clusters.add(Clocked(clusters, layout))
    keys = cluster.root / "keys"
    cluster.admin.run("keys", "new", keys)
    settings = SECURE | {"ozonide.security.key.file": keys, "ozonide.login.principal": "admin"}
    for name in cluster.managers + cluster.datanodes:
        cluster.configure(name, settings)
    write_site(cluster.conf, read_site(cluster.conf) | settings)
    cluster.begin()
    time.sleep(COMPARISON_SECONDS)
    return cluster


def put_keys(cluster: Clocked) -> None:
    source = cluster.root / "source"
    source.write_bytes(os.urandom(200_000))
    for number in range(4):
        cluster.admin.run("sh", "key", "put", f"{BUCKET}/key{number}", source)


def expect_rejected_certificates(cluster: Cluster, machine: str) -> None:
    """By their wrong clock, the daemons of a machine find both their certificates and the replacements invalid."""
    cluster.expect_errors(f"^(om|dn){machine}: .*SCM issued an invalid certificate: .* compare its clock")


@pytest.mark.parametrize("error_seconds", [YEAR + DAY, -HOUR], ids=["a-year-ahead", "an-hour-behind"])
@pytest.mark.parametrize("service", ["ozoneManagers", "scms"])
def test_a_leader_with_a_wrong_clock_transfers_leadership(clusters: Clusters, service: str, error_seconds: int) -> None:
    cluster = secure_cluster(clusters, THREE_MACHINES)
    leader = cluster.leader(service)
    expect_rejected_certificates(cluster, leader[-1])
    cluster.clock.jump(leader[-1], error_seconds)
    time.sleep(COMPARISON_SECONDS)
    assert cluster.leader(service) != leader
    put_keys(cluster)
    cluster.clock.jump(leader[-1], 0)


def test_a_snapshot_of_an_open_file_succeeds_although_the_leader_rejects_the_datanodes(clusters: Clusters) -> None:
    """The request arrives before the leader has noticed the jump. By its clock, the certificates of the datanodes have expired."""
    cluster = deployed(clusters, HSYNC).start_with_objects()
    for machine in MACHINES:
        cluster.network.set_speed(machine, latency_seconds=0.002)
    words = ("freon", "dfsg", "-n", "1", "-s", "1MB", "--copy-buffer", "100", "--sync", "HSYNC", "-p", "logs", "-r", f"ofs://{SERVICE}{BUCKET}")
    with subprocess.Popen([cluster.binary, *cluster.config("client"), *words]) as writer:
        time.sleep(3)
        assert writer.poll() is None
        writer.kill()
    leader = cluster.leader("ozoneManagers")
    expect_rejected_certificates(cluster, leader[-1])
    cluster.network.shift_clock(machine_of(leader), YEAR + DAY)
    cluster.admin.run("sh", "snapshot", "create", BUCKET, "taken")
    assert sum("CertificateExpired" in cluster.log(name) for name in cluster.datanodes) > 1, "the leader has not rejected a majority"
    assert int(cluster.admin.run("fs", "-stat", "%b", f"{BUCKET}/.snapshot/taken/logs/0"))
    cluster.network.shift_clock(machine_of(leader), -YEAR - DAY)


def test_a_datanode_beside_the_only_scm_gets_a_valid_certificate_despite_their_clock(clusters: Clusters) -> None:
    """By its wrong clock, the datanode takes its certificate for invalid and replaces it.

    If clients rejected the new certificate, writes to the datanode's pipelines would wait for 10 s."""
    cluster, machine = secure_cluster(clusters, ONE_SCM), "1"
    log = cluster.root / f"dn{machine}.log"
    cluster.clock.jump(machine, -YEAR)
    cluster.until("the datanode has a new certificate", lambda: log.read_text().count("SCM signed the certificate") > 1)
    put_keys(cluster)
    certificates = list(cluster.root.glob(f"**/dn{machine}/**/*.crt"))
    assert certificates
    for path in certificates:
        end = subprocess.check_output(["openssl", "x509", "-noout", "-enddate", "-in", path], text=True).strip().removeprefix("notAfter=")
        assert ssl.cert_time_to_seconds(end) > time.time() + YEAR / 2, f"{path} expires on {end}"
    cluster.clock.jump(machine, 0)
