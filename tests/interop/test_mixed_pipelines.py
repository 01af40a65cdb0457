"""Pipelines of Java and Ozonide datanodes under Java's SCM and OM, while the Java client writes."""

import contextlib
import json
import re
import subprocess
import time
from collections.abc import Callable, Iterator
from typing import Any

import pytest

from tests.harness import clients
from tests.harness.clusters import Clusters
from tests.harness.prerequisites import TARGET
from tests.interop.deployment import Mixed
from tests.interop.shell import Shell, connect
from tests.interop.writer import Writer

BUCKET = "/mixed/mixed"
KEY_SIZES = (20_000, 300_000, 5_000_000, 0, 17_000_000)
KEYS_PER_STEP = 3
STEP_SECONDS_MAX = 240
CATCH_UP_SECONDS_MAX = 180
LIST_PIPELINES = "admin pipeline list --json --state OPEN"
CLIENT = TARGET / "release/simulation-client"
SETTINGS = {
    "ozone.scm.datanode.pipeline.limit": 3,
    "ozone.scm.block.size": "16MB",
    "hdds.datanode.volume.min.free.space": "500MB",
    "hdds.heartbeat.interval": "2s",
    "hdds.pipeline.report.interval": "5s",
    "hdds.container.report.interval": "20s",
    "ozone.scm.pipeline.creation.interval": "5s",
}
# With these settings, a follower that was down cannot catch up from the log. A Java datanode does not start with such small segments.
EARLY_PURGE = {
    "hdds.ratis.snapshot.threshold": 20,
    "hdds.container.ratis.log.purge.gap": 10,
    "hdds.container.ratis.segment.size": "16KB",
    "hdds.container.ratis.segment.preallocated.size": "16KB",
}


@pytest.fixture(autouse=True)
def small_heaps(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("OZONE_JAVA_HEAP", "768m")


def pipelines_of_three(answer: clients.Answer) -> list[dict[str, Any]]:
    try:
        return [row for row in json.loads(answer.out) if len(row.get("memberNodes", row.get("nodes", []))) == 3]
    except ValueError:
        return []


def pipelines_led_by(java: Shell, name: str) -> int:
    uuid = re.findall(r"uuid: ([0-9a-f-]{36})", (java.cluster.root / "data" / name / "meta/datanode.id").read_text())[0]
    return sum(uuid == (row.get("leaderId") or {}).get("uuid") for row in pipelines_of_three(java.attempt(LIST_PIPELINES)))


def compare_replicas(cluster: Mixed) -> dict[str, Any]:
    _, volume, bucket = BUCKET.split("/")
    with subprocess.Popen([CLIENT, cluster.conf], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as client:
        print(json.dumps({"call": "compare_replicas", "volume": volume, "bucket": bucket}), file=client.stdin, flush=True)
        return json.loads(client.stdout.readline())


def await_equal_replicas(cluster: Mixed, since: float) -> float:
    """Waits until every key can be read from each datanode alone, with the same bytes. Returns the seconds since `since`."""
    while True:
        reply = compare_replicas(cluster)
        seconds = time.monotonic() - since
        if (report := reply.get("value")) and not report["failed"] and not report["differing"]:
            return seconds
        assert seconds <= CATCH_UP_SECONDS_MAX, f"replicas differ: {reply!s:.2000}"
        time.sleep(1)


def verify_with_java_tool(java: Shell, key: str) -> None:
    words = f"debug replicas verify --block-existence --checksums --container-state o3://{java.cluster.om}{key}".split()
    answer = clients.java(java.cluster.conf, *words, cwd=java.work, heap="512m")
    assert "{" in answer.out, answer.err[:800]
    report = json.loads(answer.out[answer.out.index("{") :])
    assert not report.get("keys") and report.get("pass") is True, report


@contextlib.contextmanager
def under_load(clusters: Clusters, java_datanodes: int, settings: dict[str, Any]) -> Iterator[tuple[Mixed, Shell, Writer]]:
    """Starts a cluster and a writer. Afterwards it verifies every key and every replica."""
    assert CLIENT.exists(), "run `cargo build --release`"
    cluster = Mixed(clusters.binary, clusters.root, SETTINGS | settings)
    cluster.java -= set(cluster.datanodes[java_datanodes:])
    java = connect(clusters, clusters.start(cluster), "java")
    java.retry(LIST_PIPELINES, STEP_SECONDS_MAX, lambda answer: len(pipelines_of_three(answer)) >= 2)
    java.create_bucket("mixed")
    with Writer(connect(clusters, cluster, "java"), f"{BUCKET}/k", KEY_SIZES, pause=1) as writer:
        writer.await_keys(6, 120)
        yield cluster, java, writer
    writer.verify(java)
    await_equal_replicas(cluster, time.monotonic())
    # Only two keys are verified this way, because the tool starts a JVM for each.
    for key in sorted(writer.acknowledged)[-2:]:
        verify_with_java_tool(java, key)


@pytest.mark.parametrize(
    ("java_datanodes", "settings"), [(2, {}), (1, {}), (0, {}), (0, EARLY_PURGE)], ids=["two-java", "one-java", "no-java", "purged-log"]
)
def test_a_crashed_datanode_catches_up(clusters: Clusters, note: Callable[[str], None], java_datanodes: int, settings: dict[str, Any]) -> None:
    """Each datanode crashes in turn. It leads one pipeline and follows in the others, so each implementation fails in both roles."""
    with under_load(clusters, java_datanodes, settings) as (cluster, java, writer):
        for name in cluster.datanodes:
            led, failed, crashed = pipelines_led_by(java, name), len(writer.failed), time.monotonic()
            cluster.crash(name)
            writer.await_keys(KEYS_PER_STEP, STEP_SECONDS_MAX)
            slowest, restarted = writer.slowest_put_seconds(crashed), time.monotonic()
            cluster.start_daemon(name)
            writer.await_keys(2, STEP_SECONDS_MAX)
            seconds = await_equal_replicas(cluster, restarted)
            puts = f"{len(writer.failed) - failed} puts failed, slowest {slowest:.1f} s"
            note(f"{cluster.describe(name)} led {led} pipelines; {puts}; verified {seconds:.1f} s after its restart")


def test_datanodes_take_over_the_directories_of_the_other_implementation(clusters: Clusters, note: Callable[[str], None]) -> None:
    with under_load(clusters, 1, {}) as (cluster, _, writer):
        for name in cluster.datanodes:
            cluster.swap(name)
            writer.await_keys(KEYS_PER_STEP, STEP_SECONDS_MAX)
            note(f"{cluster.describe(name)}: verified after {await_equal_replicas(cluster, time.monotonic()):.1f} s")
