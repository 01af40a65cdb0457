"""SCM returns to Java Ozone, although the archive is not turned off."""

import json
import time
from collections.abc import Callable
from typing import Any

from tests.harness.clusters import Clusters
from tests.interop.deployment import LITTLE_FREE_SPACE, Mixed
from tests.interop.shell import connect

START_SECONDS_MAX = 400
# The OM checks its archive every minute, and a failure counts after 30 s.
WARNING_SECONDS_MAX = 120


def test_status_warns_that_the_archive_cannot_be_checked(clusters: Clusters) -> None:
    cluster = Mixed(clusters.binary, clusters.root, LITTLE_FREE_SPACE | {"ozonide.om.archive.enabled": "true"})
    cluster.java = set()
    ours = connect(clusters, clusters.start(cluster), "ours")

    def await_status(holds: Callable[[dict[str, Any]], object], seconds: float = WARNING_SECONDS_MAX) -> dict[str, Any]:
        end = time.monotonic() + seconds
        while not holds(report := json.loads(ours.attempt("admin status --json").out)):
            assert time.monotonic() < end, (report["problems"], report["archive"])
            time.sleep(3)
        return report

    await_status(lambda report: report["archive"] and report["archive"]["restorable"], START_SECONDS_MAX)
    cluster.swap("scm1")
    await_status(lambda report: report["storage"], START_SECONDS_MAX)
    report = await_status(lambda report: any(it["subject"].startswith("archive") and "Java Ozone" in it["message"] for it in report["problems"]))
    assert report["recoveryPoints"].startswith("cannot check the archive")
