"""deploy/monitoring works with a real Prometheus. It scrapes the default HTTP ports, which must be free."""

import contextlib
import email.utils
import json
import re
import shutil
import time
import urllib.parse
import urllib.request
from pathlib import Path
from typing import Any

from tests.harness.cluster import Local
from tests.harness.clusters import Clusters
from tests.harness.ports import HOST, free_ports, listens
from tests.harness.prerequisites import REPOSITORY, install_program
from tests.harness.process import Process, run

DEPLOY = REPOSITORY / "deploy/monitoring"
SECONDS_MAX = 60
OPENER = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def api(address: str, path: str) -> Any:
    with OPENER.open(f"http://{address}/api/v1/{path}", timeout=10) as response:
        return json.load(response)["data"]


def put_and_get_object(gateway: str) -> None:
    """Sends some S3 requests, because latency percentiles exist only for operations that have run. The gateway does not check the signature."""
    headers = {"Authorization": "AWS alice:any", "Date": email.utils.formatdate(usegmt=True)}
    for method, path, body in [("PUT", "metrics", None), ("PUT", "metrics/key", b"data"), ("GET", "metrics/key", None)]:
        with OPENER.open(urllib.request.Request(f"http://{gateway}/{path}", body, headers, method=method), timeout=30) as response:
            response.read()


def expressions() -> list[str]:
    panels = json.loads((DEPLOY / "dashboard.json").read_text())["panels"]
    shown = [target["expr"].replace("$__rate_interval", "1m") for panel in panels for target in panel["targets"]]
    rules = re.findall(r"expr: (.*)", (DEPLOY / "alerts.yml").read_text())
    metrics = {name for rule in rules for name in re.findall(r"\b[a-z]+(?:_\w+){2,}", rule)}
    # This metric exists only after a backup, so tests/faults/test_recovery.py checks it.
    return shown + sorted(metrics - {"scm_recovery_metrics_newest_backup_age_seconds"})


def failures(address: str) -> list[str]:
    empty = [f"no data: {it}" for it in expressions() if not api(address, f"query?query={urllib.parse.quote(it)}")["result"]]
    # This alert is ignored, because it depends on how full the test machine's disk is.
    alerts = {alert["labels"]["alertname"] for alert in api(address, "alerts")["alerts"]} - {"ClusterNearlyFull"}
    return empty + [f"alert: {name}" for name in sorted(alerts)]


def test_the_configuration_is_valid_and_alerts_fire() -> None:
    # Since Debian 13, promtool has a package of its own.
    promtool = shutil.which("promtool", path=Path(install_program("prometheus")).parent) or install_program("promtool")
    run(promtool, "check", "config", DEPLOY / "prometheus.yml")
    run(promtool, "test", "rules", REPOSITORY / "tests/interop/alerts.yml")


def test_every_expression_has_data_and_no_alert_is_pending(clusters: Clusters) -> None:
    root, gateway, address = clusters.root, f"{HOST}:9878", f"{HOST}:{free_ports(1)}"
    shutil.copy(DEPLOY / "alerts.yml", root)
    (root / "prometheus.yml").write_text((DEPLOY / "prometheus.yml").read_text().replace(": 15s", ": 1s\n  evaluation_interval: 1s"))
    cluster = clusters.start(Local(clusters.binary, root, {"ozone.s3g.http-address": gateway}))
    cluster.wait_for("the S3 gateway", lambda: listens(gateway), *cluster.processes.values())
    put_and_get_object(gateway)
    options = [f"--config.file={root}/prometheus.yml", f"--storage.tsdb.path={root}/tsdb", f"--web.listen-address={address}"]
    cluster.processes["prometheus"] = Process([install_program("prometheus"), *options], root / "prometheus.log")
    end, found = time.monotonic() + SECONDS_MAX, ["Prometheus does not respond"]
    while found and time.monotonic() < end:
        cluster.admin.run("freon", "ockg", "-n", "10")
        time.sleep(2)
        with contextlib.suppress(OSError):
            found = failures(address)
    assert not found, "\n".join(found)
