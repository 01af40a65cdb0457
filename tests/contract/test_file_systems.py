"""Hadoop's tests over ofs:// and o3fs://, with the published client, give the results that they give on Java Ozone."""

import difflib
import getpass
import os
import pathlib
import re
from collections.abc import Callable

import pytest

from tests.harness import junit
from tests.harness.apache_hdfs import Client
from tests.harness.cluster import Cluster
from tests.harness.prerequisites import REPOSITORY

SECONDS_MAX = 600
# The client fails these on Java Ozone too.
MAY_FAIL = {"SetTimes.testSetTimesNonexistentFile", "Create.testSyncable"}
# The URI of each file system, the directories of the contract tests and of the corner cases, and the target of DistCp.
SYSTEMS = {
    "ofs-fso": ("ofs://{om}/", "/vol1/fso/test", "/vol1/fso/corners", "o3fs://leg.vol1.{om}/from-ofs-fso"),
    "ofs-legacy": ("ofs://{om}/", "/vol1/leg/test", "/vol1/leg/corners", "ofs://{om}/vol1/fso/from-ofs-legacy"),
    "o3fs-legacy": ("o3fs://leg.vol1.{om}/", "/o3test", "/corners3", "ofs://{om}/vol1/fso/from-o3fs-legacy"),
}
DFSIO_FILES, DFSIO_FILE_MB = 16, 64


@pytest.fixture(scope="module")
def client(client: Client) -> Client:
    client.compile(junit.CONTRACTS, pathlib.Path(__file__).with_name("Corners.java"))
    return client


@pytest.mark.parametrize("system", SYSTEMS)
def test_contract_tests_pass(cluster: Cluster, client: Client, system: str, note: Callable[[str], None]) -> None:
    uri, directory, _, _ = SYSTEMS[system]
    results = junit.run(client, {"contract.uri": uri.format(om=cluster.om), "contract.directory": directory}, seconds=SECONDS_MAX)
    note(junit.check(results, junit.CONTRACT_TESTS, MAY_FAIL))


@pytest.mark.parametrize("system", SYSTEMS)
def test_corner_cases_match_java_ozone(cluster: Cluster, client: Client, system: str, pytestconfig: pytest.Config) -> None:
    """Makes some 350 calls of the file system API, including a job and DistCp."""
    uri, _, directory, target = (text.format(om=cluster.om) for text in SYSTEMS[system])
    text = client.run("Corners", uri, directory, target, seconds=SECONDS_MAX).replace(cluster.om, "<om>")
    for before in ("/user/", ".Trash/", "user="):
        text = text.replace(f"{before}{getpass.getuser()}", f"{before}<user>")
    text = re.sub(r'":[^: ]+:[^: ]+:(?=[-d]r)', '":<user>:<group>:', text)
    golden = REPOSITORY / "golden/filesystem" / f"{system}.txt"
    if pytestconfig.option.contract_record:
        golden.write_text(text)
    differences = list(difflib.unified_diff(golden.read_text().splitlines(), text.splitlines(), "Java Ozone", "Ozonide", lineterm="", n=0))
    assert not differences, "\n".join(differences)


def test_dfsio_writes_and_reads_every_byte(cluster: Cluster, client: Client, note: Callable[[str], None]) -> None:
    """Hadoop's TestDFSIO in local job mode. It reports a throughput, so the JVM has its default compiler and garbage collector."""
    program = ["-XX:TieredStopAtLevel=4", "-XX:-UseSerialGC", "org.apache.hadoop.fs.TestDFSIO"]
    settings = [f"-Dfs.defaultFS=ofs://{cluster.om}/", "-Dtest.build.data=/vol1/fso/dfsio", "-Dmapreduce.framework.name=local"]
    for mode in ("write", "read"):
        report, cpu = client.root / f"dfsio-{mode}", cluster.cpu_seconds()
        client.run(*program, *settings, f"-{mode}", "-nrFiles", DFSIO_FILES, "-size", f"{DFSIO_FILE_MB}MB", "-resFile", report, seconds=SECONDS_MAX)
        figures = dict(re.findall(r"(\w.*): (.*)", report.read_text()))
        assert figures["Total MBytes processed"] == str(DFSIO_FILES * DFSIO_FILE_MB)
        load = f"daemons' CPU {cluster.cpu_seconds() - cpu:.1f} s, load average {os.getloadavg()[0]:.1f}"
        note(f"{mode}: {figures['Test exec time sec']} s, {figures['Throughput mb/sec']} MB/s per task, {load}")
