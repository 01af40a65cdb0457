"""tests/run -s tests/rehearsal --previous OLD_OZONE --seed N

Needs root, an MIT KDC, Java, QEMU and an idle machine. All violations are reported at the end.
"""

import contextlib
import time
from collections.abc import Callable

import pytest

from tests.harness import apache_hdfs, hadoop_jars
from tests.harness.clusters import Clusters
from tests.harness.latency import Starvation
from tests.harness.prerequisites import require_programs
from tests.rehearsal.clients import java_sleeps
from tests.rehearsal.cluster import Site
from tests.rehearsal.faults import Faults
from tests.rehearsal.features import Closings, Conversions, Feature, Snapshots
from tests.rehearsal.procedures import Operator
from tests.rehearsal.timeline import Timeline
from tests.rehearsal.workloads import Load

pytestmark = pytest.mark.hosts

# This is long enough for deletions to reach the datanodes after the hold.
AFTERMATH_SECONDS = 180


def run_faults(load: Load, features: list[Feature], note: Callable[[str], None]) -> None:
    Faults(load).inject_each()
    counts = {what: count for feature in features for what, count in feature.counts.items()}
    note(", ".join(f"{count} {what}" for what, count in counts.items()))
    for what in (what for what, count in counts.items() if not count):
        load.timeline.violate("a feature never worked", f"no {what}")


def test_a_cluster_survives_upgrade_faults_and_total_loss(clusters: Clusters, request: pytest.FixtureRequest, note: Callable[[str], None]) -> None:
    """Nothing acknowledged is lost but the rebuild's last 2 s, no wrong byte is read, and a fault explains every stall and error."""
    skipped = request.config.option.rehearsal_skip
    first = clusters.binary if "upgrade" in skipped else request.getfixturevalue("previous")
    require_programs("qemu-nbd", "javac", "curl")
    apache_hdfs.resolved(hadoop_jars.CLIENT_POM)
    site = clusters.start(Site(clusters, first))
    timeline = Timeline(Starvation(clusters.root))
    try:
        with contextlib.ExitStack() as stack:
            stack.callback(timeline.starvation.stopped.set)
            load = Load(site, timeline, stack)
            operator, snapshots, closings = Operator(load), Snapshots(load), Closings(load)
            load.start(*load.clients, snapshots, closings)
            load.await_progress(5)
            if "upgrade" not in skipped:
                for step, program in (("upgrade", clusters.binary), ("rollback", first), ("second upgrade", clusters.binary)):
                    operator.roll(step, program)
                operator.finalize()
            snapshots.is_rotating = True
            load.start(conversions := Conversions(load))
            if "faults" not in skipped:
                run_faults(load, [snapshots, closings, conversions], note)
                operator.verify("after the faults")
            if "rebuild" not in skipped:
                operator.rebuild()
                time.sleep(AFTERMATH_SECONDS)
            operator.verify("at the end")
            operator.await_health()
            load.stop()
    finally:
        timeline.judge(java_sleeps(site.root))
        print(timeline.summary())
        print(timeline.verdict())
    if timeline.violations:
        pytest.fail(timeline.verdict(), pytrace=False)
