"""What an operator reads from the cluster."""

import json
import urllib.request
from typing import Any

from tests.harness.operated import DIRECT
from tests.simulation.outcomes import Violation
from tests.simulation.site import Site

Json = dict[str, Any]
SEVERITIES = ("OK", "WARNING", "CRITICAL")
# `ozone admin status` probes the daemons in several rounds of 2 s.
STATUS_SECONDS_MAX = 30
# Queries time out soon, because an observer must not wait for the end of an outage.
QUERY_SECONDS_MAX = 5


def status(site: Site) -> Json:
    """The report of `ozone admin status`. The command must give one no matter which daemons are down."""
    done = site.admin.attempt("admin", "status", "--json", seconds=STATUS_SECONDS_MAX)
    if not done.stdout:
        raise Violation("truth: status gives no report", f"exit code {done.returncode}: {done.stderr}")
    report = json.loads(done.stdout)
    worst = max((SEVERITIES.index(it["severity"]) for it in report["problems"]), default=0)
    if (done.returncode, report["status"]) != (worst, SEVERITIES[worst]):
        raise Violation("truth: status contradicts itself", f"exit code {done.returncode}, {report['status']}: {problems(report)}")
    return report


def problems(report: Json) -> list[str]:
    return [f"{it['severity']} {it['subject']}: {it['message']}" for it in report["problems"]]


def leaders(report: Json, kind: str) -> list[str]:
    """The daemons of the kind `om` or `scm` that claim to lead, and are ready."""
    members = report["scms" if kind == "scm" else "ozoneManagers"]
    return [kind + it["address"][1] for it in members if it["role"] == "LEADER" and (it.get("readiness") or {}).get("ready")]


def query(site: Site, *words: object) -> Any:
    """The JSON of a command, or `None` if it fails."""
    done = site.admin.attempt(*words, seconds=QUERY_SECONDS_MAX)
    return None if done.returncode else json.loads(done.stdout)


def open_keys(site: Site, bucket: str) -> list[Json]:
    """The open keys of a bucket. The command needs the bucket's path, because without one it lists only buckets with directories."""
    return list(site.admin.query("om", "list-open-files", "--json", "--prefix", bucket)["openKeys"])


def feature_level(site: Site, om: str) -> int | None:
    """The feature level at which an OM writes log entries, or `None` if the OM is not the leader."""
    request = urllib.request.Request(f"http://{site.http_address(om)}/jmx?qry=Hadoop:name=OzoneManagerInfo,*")
    if site.key_file.exists():
        request.add_header(*site.admin.run("keys", "header").strip().split(": ", 1))
    try:
        beans = json.load(DIRECT.open(request, timeout=1))["beans"]
    except OSError:
        return None
    leading = (bean for bean in beans for role in bean["RatisRoles"] if site.host(om) in role and {"LEADER", "LEADER_AND_READY"} <= set(role))
    return next((bean["FeatureLevel"] for bean in leading), None)
