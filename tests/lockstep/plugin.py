"""The marker `virtual`: a second pytest runs the test and its fixtures in virtual time, and the first relays its reports."""

import json
import os
import pathlib
import pickle
import shutil
import sys
import time

import pytest

from tests.harness.plugin import new_work_directory
from tests.harness.prerequisites import TARGET, UNAVAILABLE, virtual_environment
from tests.lockstep import control, launch, work
from tests.lockstep.launch import RESULTS

# The files in the directory that the two pytest processes share.
OPTIONS, REPORTS, OUTPUT = "options.pickle", "reports.jsonl", "output.txt"


def pytest_addoption(parser: pytest.Parser, pluginmanager: pytest.PytestPluginManager) -> None:
    parser.getgroup("ozonide").addoption("--real-time", action="store_true", help="run tests marked `virtual` in real time, on ext4 and TCP")
    pluginmanager.register(Inside() if control.is_virtual() else Outside(parser), "virtual time")


class Outside:
    def __init__(self, parser: pytest.Parser) -> None:
        self.parser = parser

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_protocol(self, item: pytest.Item, nextitem: pytest.Item | None) -> bool | None:
        given = item.config.option
        if not item.get_closest_marker("virtual") or given.real_time or given.java or given.setuponly:
            return None
        item.ihook.pytest_runtest_logstart(nodeid=item.nodeid, location=item.location)
        directory, reports = new_work_directory(item.name), []
        try:
            run = pytest.CallInfo.from_call(lambda: self.run(item, directory, reports), "setup", reraise=KeyboardInterrupt)
        except KeyboardInterrupt:
            print(f"\nkept {directory}", file=sys.stderr)
            raise
        if run.excinfo:
            reports.append(item.ihook.pytest_runtest_makereport(item=item, call=run))
        # Earlier tests in real time may have left fixtures that end with this test's module.
        teardown = pytest.CallInfo.from_call(lambda: item.session._setupstate.teardown_exact(nextitem), "teardown", reraise=KeyboardInterrupt)
        last = item.ihook.pytest_runtest_makereport(item=item, call=teardown)
        if last.failed or last.user_properties or reports[-1].when != "teardown":
            reports.append(last)
        if given.keep or any(report.failed for report in reports):
            reports[-1].user_properties.append(("note", f"kept {directory}"))
        else:
            shutil.rmtree(directory)
        for report in reports:
            item.ihook.pytest_runtest_logreport(report=report)
        item.ihook.pytest_runtest_logfinish(nodeid=item.nodeid, location=item.location)
        return True

    def run(self, item: pytest.Item, directory: pathlib.Path, reports: list[pytest.TestReport]) -> None:
        """Runs the test in virtual time. The reports are appended to `reports`, so that the caller has them even if the run fails midway."""
        for marker in item.iter_markers("virtual"):
            # The packages are installed first, because the run has no network access.
            if requirements := marker.kwargs.get("requirements"):
                virtual_environment(requirements)
        config, started, cpu_before = item.config, time.monotonic(), _cpu_seconds_of_children()
        options = self.options_of(item)
        shared = {name: path for name, path in options.items() if isinstance(path, pathlib.Path) and path.exists()}
        (directory / OPTIONS).write_bytes(pickle.dumps(options | {name: launch.SHARED / name for name in shared}))
        (directory / REPORTS).touch()
        command = [sys.executable, "-P", "-m", "pytest", "--disable-plugin-autoload", "--capture=tee-sys", f"--tb={config.option.tbstyle}"]
        command += [f"--config-file={config.inipath}", f"--rootdir={config.rootpath}", f"{item.path}::{item.nodeid.split('::', 1)[1]}"]
        environment = {"CARGO_TARGET_DIR": str(TARGET)}
        code = launch.run(command, config.option.seed, directory / OUTPUT, shared | {RESULTS.name: directory}, environment)
        for line in (directory / REPORTS).read_text().replace(str(launch.WORK), str(directory)).splitlines():
            reports.append(_report(item, json.loads(line)))
        if code not in (pytest.ExitCode.OK, pytest.ExitCode.TESTS_FAILED, UNAVAILABLE) or not reports or reports[-1].when != "teardown":
            printed = (directory / OUTPUT).read_text(errors="replace")[-3000:]
            pytest.fail(f"the run in virtual time with --seed {config.option.seed} ended with {code}:\n{printed}", pytrace=False)
        virtual_seconds, cpu_seconds = reports[-1].stop - reports[0].start, _cpu_seconds_of_children() - cpu_before
        reports[-1].user_properties.append(("note", f"{virtual_seconds:.0f} virtual seconds took {cpu_seconds:.1f} CPU seconds"))
        for report in reports:
            report.duration = 0
        reports[-2].duration = time.monotonic() - started

    def options_of(self, item: pytest.Item) -> dict[str, object]:
        """The harness's options and those of the test's suite. `--keep` is left out, so that it cannot change the run."""
        groups = (self.parser.getgroup(name) for name in ("ozonide", item.path.parent.name))
        return {option.dest: item.config.getoption(option.dest) for group in groups for option in group.options if option.dest != "keep"}


def _report(item: pytest.Item, data: dict[str, object]) -> pytest.TestReport:
    # JSON has turned tuples into lists, but pytest recognizes the reason for a skip only as a tuple.
    data |= {name: tuple(value) for name in ("location", "longrepr") if isinstance(value := data[name], list)}
    return item.config.hook.pytest_report_from_serializable(config=item.config, data=data | {"nodeid": item.nodeid})


def _cpu_seconds_of_children() -> float:
    times = os.times()
    return times.children_user + times.children_system


class Inside:
    config: pytest.Config

    @pytest.hookimpl(tryfirst=True)
    def pytest_configure(self, config: pytest.Config) -> None:
        self.config = config
        vars(config.option).update(pickle.loads((RESULTS / OPTIONS).read_bytes()))
        work.set_up()

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        with (RESULTS / REPORTS).open("a") as file:
            print(json.dumps(self.config.hook.pytest_report_to_serializable(config=self.config, report=report)), file=file)

    def pytest_sessionfinish(self) -> None:
        work.save_logs()
