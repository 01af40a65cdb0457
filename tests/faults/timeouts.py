"""Short timeouts for machines in namespaces, whose outage must not take the ten minutes of the default timings."""

from tests.harness.settings import FAST_FAILURE_DETECTION

SHORT_TIMEOUTS: dict[str, object] = {
    **FAST_FAILURE_DETECTION,
    "hdds.heartbeat.interval": "2s",
    "ozone.scm.stale.node.interval": "20s",
    "ozone.scm.dead.node.interval": "30s",
    "hdds.scm.wait.time.after.safemode.exit": "5s",
    **{f"{prefix}.block.deleting.service.interval": "2s" for prefix in ("ozone", "hdds.scm", "hdds.datanode")},
}
