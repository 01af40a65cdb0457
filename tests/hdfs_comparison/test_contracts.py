"""Hadoop's contract tests on Apache HDFS and on Ozonide's gateways, with the same client and with everything that HDFS promises switched on."""

import collections
import fnmatch
import pathlib
from collections.abc import Callable

import pytest

from tests.harness import junit
from tests.harness.apache_hdfs import DAEMONS_POM, Client, Hdfs, resolved
from tests.harness.clusters import Clusters
from tests.harness.junit import Result
from tests.harness.ozonide_hdfs import LAYOUTS, Ozonide

# What HDFS promises beyond Contracts.java.
PROMISES = ["test.root-tests-enabled", "supports-concat", "supports-unix-permissions", "supports-file-reference", "supports-content-check"]
# The other classes of HdfsContracts.java need interfaces that Hadoop's WebHDFS client does not have.
CLASSES = {"hdfs": ".*", "webhdfs": r"Contracts.*|.*(RootDirectory|Truncate|XAttr)"}
# With fewer passing tests, the cluster or the client is broken.
PASSED_MIN = 140
# Tests that must run and pass on Ozonide, whatever HDFS does.
REQUIRED = ["Concat.*", "Truncate.*", "XAttr.*"]
# This test is required only over RPC, because over WebHDFS the rename may overtake the request that opens the file.
RPC_REQUIRED = ["Append.testRenameFileBeingAppended"]
# Why Ozonide does not pass tests that HDFS passes.
REASONS = {
    "MultipartUploader.*": "the uploader returns a path handle",
    "PathHandle.*": "path handles are not supported",
    "SafeMode.*": "the gateway has no safe mode",
}
# Apache's WebHDFS creates the file while the client goes on, so whether it passes these tests depends on timing.
WEB_REASONS = dict.fromkeys(
    ["Create.testCreatedFileIsImmediatelyVisible", "Create.testCreatedFileIsVisibleOnFlush", "Create.testSyncable"],
    "a new file appears when it is complete",
)


def run_contracts(client: Client, cluster: Hdfs | Ozonide, scheme: str) -> dict[str, Result]:
    properties = {"contract.uri": f"{scheme}://{cluster.address if scheme == 'hdfs' else cluster.web}", "contract.directory": "/test"}
    properties |= {f"fs.contract.{promise}": "true" for promise in PROMISES} | {"fs.contract.create-visibility-delayed": "false"}
    results = junit.run(client, properties, CLASSES[scheme])
    assert sum(result.outcome == "pass" for result in results.values()) >= PASSED_MIN, f"{junit.summary(results)}; see {client.root}"
    return results


@pytest.fixture(scope="module")
def client(module_clusters: Clusters) -> Client:
    client = Client(module_clusters.root / "client", "file:///")
    # The tests of the multipart uploader need a library that the client has only shaded.
    client.jars += "".join(f":{jar}" for jar in resolved(DAEMONS_POM) if "/commons-codec/" in jar)
    client.compile(junit.CONTRACTS, pathlib.Path(__file__).with_name("HdfsContracts.java"))
    return client


@pytest.fixture(scope="module", params=CLASSES)
def scheme(request: pytest.FixtureRequest) -> str:
    return request.param


@pytest.fixture(scope="module")
def on_hdfs(module_clusters: Clusters, client: Client, scheme: str) -> dict[str, Result]:
    # The tests create files with blocks of 1 KB.
    hdfs = module_clusters.start(Hdfs(module_clusters.root / scheme, {"dfs.namenode.fs-limits.min-block-size": 0}))
    results = run_contracts(client, hdfs, scheme)
    hdfs.crash(*hdfs.processes)
    return results


@pytest.mark.parametrize("layout", LAYOUTS)
def test_ozonide_passes_what_hdfs_passes(
    clusters: Clusters, client: Client, on_hdfs: dict[str, Result], scheme: str, layout: str, note: Callable[[str], None]
) -> None:
    """The only tests that Ozonide may fail are those with a reason in `REASONS` or `WEB_REASONS`."""
    cluster = clusters.start(Ozonide(clusters.binary, clusters.root, {}, ["hdfs", "httpfs"], embedded=layout == "embedded"))
    on_ozonide = run_contracts(client, cluster, scheme)
    note(f"HDFS: {junit.summary(on_hdfs)}; Ozonide: {junit.summary(on_ozonide)}")
    reasons = REASONS | (WEB_REASONS if scheme == "webhdfs" else {})
    failures, explained = [], collections.Counter[str]()
    for test, theirs in sorted(on_hdfs.items()):
        ours = on_ozonide.get(test, Result("fail", "the test did not run"))
        if theirs.outcome == "pass" and ours.outcome != "pass":
            if pattern := next((pattern for pattern in reasons if fnmatch.fnmatchcase(test, pattern)), None):
                explained[pattern] += 1
            else:
                failures.append(f"only HDFS passes {test}: {ours.trace}")
        elif (theirs.outcome, ours.outcome) not in (("pass", "pass"), ("skip", "skip")):
            note(f"HDFS: {theirs.outcome}, Ozonide: {ours.outcome}: {test}: {''.join(theirs.trace.splitlines()[:1])[:200]}")
    for pattern, count in explained.items():
        note(f"only HDFS passes {count} of {pattern}: {reasons[pattern]}")
    for pattern in REQUIRED + (RPC_REQUIRED if scheme == "hdfs" else []):
        if {on_ozonide[test].outcome for test in fnmatch.filter(on_ozonide, pattern)} != {"pass"}:
            failures.append(f"Ozonide must pass {pattern}")
    assert not failures, "\n".join(failures)
