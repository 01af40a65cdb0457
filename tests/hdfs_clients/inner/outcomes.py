"""A plugin for the pytest that runs a client's suite. It appends a line of JSON to the file in OUTCOMES whenever it knows more about a test.

A call that hangs in native code cannot be interrupted, so the time limit ends the whole process. The next process skips the tests that the file
already lists.
"""

import faulthandler
import json
import os
import pathlib

import pytest

FILE = pathlib.Path(os.environ["OUTCOMES"])
STDERR = os.dup(2)
# The reports of the running test.
REPORTS: list[pytest.TestReport] = []


def name(node_id: str) -> str:
    file, _, test = node_id.partition("::")
    return f"{os.path.basename(file)}::{test}"


def record(node_id: str, verdict: str, detail: str = "") -> None:
    with FILE.open("a") as file:
        print(json.dumps([name(node_id), verdict, detail]), file=file)


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    done = {json.loads(line)[0] for line in FILE.read_text().splitlines()}
    items[:] = [item for item in items if name(item.nodeid) not in done]


def pytest_runtest_logstart(nodeid: str) -> None:
    record(nodeid, "hung")
    faulthandler.dump_traceback_later(int(os.environ["TEST_SECONDS_MAX"]), exit=True, file=STDERR)


def pytest_runtest_logreport(report: pytest.TestReport) -> None:
    REPORTS.append(report)


def pytest_runtest_logfinish(nodeid: str) -> None:
    faulthandler.cancel_dump_traceback_later()
    worst = next((report for report in REPORTS if not report.passed), REPORTS[0])
    record(nodeid, worst.outcome, worst.longreprtext)
    REPORTS.clear()
