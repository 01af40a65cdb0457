"""Runs JUnit tests in the JVM of Hadoop's client, and reads their reports."""

import collections
import pathlib
import tempfile
import xml.etree.ElementTree as ElementTree
from collections.abc import Collection, Mapping
from typing import Any, NamedTuple

from tests.harness.apache_hdfs import Client, defined
from tests.harness.clients import JAVA_SOURCES

# Hadoop's contract tests for file systems, and their number.
CONTRACTS, CONTRACT_TESTS = JAVA_SOURCES / "Contracts.java", 163
TRACE_LINES_MAX = 8


class Result(NamedTuple):
    outcome: str
    trace: str = ""


def _result(case: ElementTree.Element) -> Result:
    for tag, outcome in (("failure", "fail"), ("error", "fail"), ("skipped", "skip")):
        if (found := case.find(tag)) is not None:
            return Result(outcome, "\n".join((found.text or "").strip().splitlines()[:TRACE_LINES_MAX])[:1500])
    return Result("pass")


def run(client: Client, properties: Mapping[str, object], classes: str = ".*", **options: Any) -> dict[str, Result]:
    """Runs the compiled classes that match `classes`. Returns the result of each `Class.test`. `options` are those of `Client.attempt`."""
    reports = pathlib.Path(tempfile.mkdtemp(prefix="reports-", dir=client.root))
    launcher = ["org.junit.platform.console.ConsoleLauncher", "execute", "--details=none", "--include-classname", classes]
    own = defined({**properties, "test.build.data": reports / "data"})
    done = client.attempt(*own, *launcher, "--scan-class-path", client.root, f"--reports-dir={reports}", **options)
    (reports / "output").write_text(done.stdout + done.stderr)
    results: dict[str, Result] = {}
    for case in (case for path in reports.glob("TEST-*.xml") for case in ElementTree.parse(path).iter("testcase")):
        name = f"{case.get('classname', '').split('$')[-1]}.{case.get('name')}"
        # The PathHandle contract runs each test twice under one name.
        while name in results:
            name += " (again)"
        results[name] = _result(case)
    assert results, f"JUnit ran no test:\n{done.stdout[-2000:]}{done.stderr[-3000:]}"
    return results


def summary(results: Mapping[str, Result]) -> str:
    counts = collections.Counter(result.outcome for result in results.values())
    return f"{len(results)} tests, {counts['pass']} pass, {counts['skip']} skip, {counts['fail']} fail"


def check(results: Mapping[str, Result], tests_min: int, may_fail: Collection[str] = ()) -> str:
    """Asserts that at least `tests_min` tests ran, and that only those in `may_fail` failed. Returns the summary."""
    failures = [f"{test}: {result.trace}" for test, result in sorted(results.items()) if result.outcome == "fail" and test not in may_fail]
    assert not failures, "\n".join([summary(results), *failures])
    assert len(results) >= tests_min, summary(results)
    return summary(results)


def check_class(client: Client, source: pathlib.Path, properties: Mapping[str, object], **options: Any) -> str:
    """Compiles a class and runs its tests, none of which may fail. Returns the summary."""
    client.compile(source)
    return check(run(client, properties, source.stem, **options), source.read_text().count("@Test"))
