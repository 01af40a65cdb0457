"""A wrong clock on the machine of SCM's leader misdates no certificate. Needs root."""

import os
import ssl
import subprocess
import time

import pytest

from tests.faults.clocked import COMPARISON_SECONDS, YEAR, Clocked
from tests.harness.clusters import Clusters
from tests.harness.configuration import read_site, write_site
from tests.harness.machines import BUCKET
from tests.harness.operated import SECURE

pytestmark = pytest.mark.virtual


def test_a_datanode_beside_a_leader_with_a_wrong_clock_gets_a_valid_certificate(clusters: Clusters) -> None:
    """By its wrong clock, the datanode takes its certificate for invalid and replaces it.

    If clients rejected the new certificate, writes to the datanode's pipelines would wait for 10 s."""
    cluster = clusters.add(Clocked(clusters, {machine: [f"om{machine}", f"scm{machine}", f"dn{machine}"] for machine in "123"}))
    keys, source = cluster.root / "keys", cluster.root / "source"
    source.write_bytes(os.urandom(200_000))
    cluster.admin.run("keys", "new", keys)
    settings = SECURE | {"ozonide.security.key.file": keys, "ozonide.login.principal": "admin"}
    for name in cluster.managers + cluster.datanodes:
        cluster.configure(name, settings)
    write_site(cluster.conf, read_site(cluster.conf) | settings)
    cluster.begin()
    time.sleep(COMPARISON_SECONDS)
    machine = cluster.leader("scms")[-1]
    log = cluster.root / f"dn{machine}.log"
    cluster.clock.jump(machine, -YEAR)
    cluster.until("the datanode has a new certificate", lambda: log.read_text().count("SCM signed the certificate") > 1)
    for number in range(4):
        cluster.admin.run("sh", "key", "put", f"{BUCKET}/key{number}", source)
    certificates = list(cluster.root.glob(f"**/dn{machine}/**/*.crt"))
    assert certificates
    for path in certificates:
        end = subprocess.check_output(["openssl", "x509", "-noout", "-enddate", "-in", path], text=True).strip().removeprefix("notAfter=")
        assert ssl.cert_time_to_seconds(end) > time.time() + YEAR / 2, f"{path} expires on {end}"
    cluster.clock.jump(machine, 0)
