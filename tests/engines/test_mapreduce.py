"""An ordinary user's MapReduce job runs on YARN, with a home and a staging directory that the administrator has made, as DistCp does."""

import collections
import random

import pytest

from tests.engines import engine
from tests.engines.engine import HOME, USER
from tests.harness.clusters import Clusters
from tests.harness.ozonide_hdfs import LAYOUTS

WORDS = 20_000
MAPREDUCE = {
    "mapreduce.framework.name": "yarn",
    "yarn.app.mapreduce.am.staging-dir": "/user",
    "mapreduce.jobhistory.intermediate-done-dir": "/tmp",
    # The tasks run in the container of the application master, which saves a JVM for each.
    "mapreduce.job.ubertask.enable": "true",
    "yarn.app.mapreduce.am.command-opts": " ".join(engine.JAVA[1:]),
    "mapreduce.am.max-attempts": 1,
    "mapreduce.task.io.sort.mb": 4,
    "mapreduce.client.progressmonitor.pollinterval": 200,
}
YARN = {
    "yarn.nodemanager.disk-health-checker.max-disk-utilization-per-disk-percentage": 100,
    "yarn.nodemanager.delete.debug-delay-sec": engine.SECONDS_MAX,
}


@pytest.mark.parametrize("layout", LAYOUTS)
def test_a_users_job_runs_on_yarn(clusters: Clusters, layout: str, seed: int) -> None:
    site, chance = engine.start(clusters, layout, "mapreduce"), random.Random(seed)
    site.give(f"{HOME}/.staging", mode="700")
    site.write_xml("mapred-site.xml", MAPREDUCE)
    site.write_xml("yarn-site.xml", YARN)
    words = [f"word{chance.randrange(500)}" for _ in range(WORDS)]
    (site.root / "words").write_text("\n".join(words))
    site.compile("YarnWordCount.java")
    site.run("engine", *site.java("YarnWordCount", USER, "words", user="yarn"))
    assert site.owners(f"{HOME}/counts") == {"_SUCCESS": USER, "part-r-00000": USER}
    expected = sorted(f"{word}\t{count}" for word, count in collections.Counter(words).items())
    assert site.webhdfs("GET", f"{HOME}/counts/part-r-00000", "OPEN").splitlines() == expected
