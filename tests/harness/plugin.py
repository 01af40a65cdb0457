"""The pytest plugin: common options, the fixtures, and what decides the outcome of a test and of a run."""

import contextlib
import os
import pathlib
import random
import re
import shutil
import signal
import sys
import tempfile
from collections.abc import Callable, Generator, Iterator
from dataclasses import dataclass
from typing import Any

import pytest

from tests.harness import clients, hosts, invariants, logs
from tests.harness.clusters import Clusters
from tests.harness.options import Options
from tests.harness.prerequisites import REPOSITORY, TARGET, UNAVAILABLE, Unavailable
from tests.harness.process import run
from tests.lockstep.control import is_virtual

TESTS = REPOSITORY / "tests"
# Names are kept short, because the path of a Unix socket below a work directory may have at most 107 bytes.
DIRECTORY_NAME_LENGTH_MAX = 24
OUTCOMES = pytest.StashKey["Outcomes"]()


def program(text: str) -> pathlib.Path:
    return pathlib.Path(text).resolve()


def setting(text: str) -> tuple[str, str]:
    key, value = text.split("=", 1)
    return key, value


def pytest_addoption(parser: pytest.Parser) -> None:
    add = parser.getgroup("ozonide", "Ozonide").addoption
    add("--ozone", type=program, default=TARGET / "release/ozone", metavar="PROGRAM", help="the program under test; default: the release build")
    add(
        "--previous",
        type=program,
        default=os.environ.get("OZONIDE_PREVIOUS") or None,
        metavar="PROGRAM",
        help="that of the last release; default: $OZONIDE_PREVIOUS",
    )
    add("--seed", type=int, metavar="N", help="decides contents and the moments of faults; default: random")
    add("--keep", action="store_true", help="also keep the work directories of tests that pass")
    add("--set", type=setting, action="append", default=[], metavar="KEY=VALUE", help="a setting of every cluster")
    add("--conf", type=program, metavar="DIRECTORY", help="replay transcripts on the running cluster with this client configuration")
    add("--record", action="store_true", help="write the answers of Java Ozone to golden/ instead of comparing with them")
    add("--ha", action="store_true", help="three OMs and three SCMs")
    add("--java", action="store_true", help="also use the Java client")
    add("--hosts", action="store_true", help="three machines in namespaces, with host names and default timings; needs root")
    add("--patience", type=int, metavar="SECONDS", help="time limit of each step; default: 120, 300 on hosts, else 1200 if marked `virtual`")
    add("--bytes-max", type=int, default=Options.bytes_max, metavar="BYTES", help="size of the largest object")


def pytest_configure(config: pytest.Config) -> None:
    if hasattr(config, "workerinput"):
        config.option.seed = config.workerinput["seed"]
    elif config.option.seed is None:
        config.option.seed = random.randrange(1 << 32)
    if config.args_source != config.ArgsSource.ARGS and not config.invocation_params.dir.is_relative_to(TESTS):
        config.args = [str(TESTS)]
    config.stash[OUTCOMES] = Outcomes(config)
    config.pluginmanager.register(config.stash[OUTCOMES], "outcomes")
    config.pluginmanager.register(Summary(), "summary")
    config.pluginmanager.register(Termination(), "termination")


@pytest.hookimpl(optionalhook=True)
def pytest_configure_node(node: Any) -> None:
    node.workerinput["seed"] = node.config.option.seed


def pytest_report_header(config: pytest.Config) -> str:
    return f"--ozone {config.option.ozone} --seed {config.option.seed}"


class Termination:
    """Makes SIGTERM interrupt the run as Ctrl-C does. The daemons have sessions of their own, so only the fixtures can stop them."""

    def __init__(self) -> None:
        self.workers: list[int] = []
        signal.signal(signal.SIGTERM, self.interrupt)

    @pytest.hookimpl(optionalhook=True)
    def pytest_xdist_newgateway(self, gateway: Any) -> None:
        self.workers.append(gateway.remote_exec("import os; channel.send(os.getpid())").receive())

    def interrupt(self, _number: int, _frame: object) -> None:
        # A second signal must not interrupt the teardown.
        signal.signal(signal.SIGTERM, lambda _number, _frame: None)
        for worker in self.workers:
            with contextlib.suppress(ProcessLookupError):
                os.kill(worker, signal.SIGTERM)
        raise KeyboardInterrupt


def new_work_directory(test: str) -> pathlib.Path:
    name = re.sub(r"[\W_]+", "-", test.removeprefix("test_").removesuffix(".py"))[:DIRECTORY_NAME_LENGTH_MAX].strip("-")
    return pathlib.Path(tempfile.mkdtemp(prefix=f"ozonide-{name}-"))


@dataclass
class WorkDirectory:
    """The directory of one `Clusters`, and the outcomes of the tests that have run since it was created."""

    path: pathlib.Path
    has_passed: bool = False
    has_failed: bool = False
    is_in_use: bool = True


class Outcomes:
    """A plugin in the process that runs the tests.

    It turns `Unavailable` into a skip and a violated invariant into a failure, and keeps the work directories of failed tests."""

    def __init__(self, config: pytest.Config) -> None:
        self.config = config
        self.directories: list[WorkDirectory] = []
        stack = contextlib.ExitStack()
        self.config.add_cleanup(stack.close)
        self.violations = stack.enter_context(invariants.enabled())

    def new_directory(self, test: str) -> WorkDirectory:
        self.directories.append(WorkDirectory(new_work_directory(test)))
        return self.directories[-1]

    @pytest.hookimpl(wrapper=True, tryfirst=True)
    def pytest_runtest_makereport(self, item: pytest.Item, call: pytest.CallInfo[None]) -> Generator[None, pytest.TestReport, pytest.TestReport]:
        report = yield
        if call.excinfo and call.excinfo.errisinstance(Unavailable):
            report.outcome, report.longrepr = "skipped", (str(item.path), (item.location[1] or 0) + 1, str(call.excinfo.value))
        if violations := self.violations():
            cause = f"{report.longreprtext}\n\n" if report.failed else ""
            report.outcome, report.longrepr = "failed", cause + logs.summarize(violations)
        for directory in self.directories:
            directory.has_failed |= report.failed
            directory.has_passed |= report.passed and call.when == "call"
        if report.failed:
            kept = [f"kept {directory.path}" for directory in self.directories]
            report.sections.append(("to reproduce", "\n".join([f"--seed {self.config.option.seed}", *kept])))
        # In virtual time, the outer pytest that started this one decides which directories are kept.
        if call.when == "teardown" and not is_virtual():
            self.remove_unused_directories(report)
        return report

    def pytest_keyboard_interrupt(self) -> None:
        """An interrupted test may have hung, so its daemons are killed without checks and its directory is kept."""
        for directory in self.directories:
            directory.has_failed = True
            print(f"\nkept {directory.path}", file=sys.stderr)

    def remove_unused_directories(self, report: pytest.TestReport) -> None:
        for directory in [directory for directory in self.directories if not directory.is_in_use]:
            self.directories.remove(directory)
            if directory.has_failed or self.config.option.keep:
                report.user_properties.append(("note", f"kept {directory.path}"))
            else:
                shutil.rmtree(directory.path)


class Summary:
    """A plugin in the process that receives the reports. It prints the notes of the tests, and does not let a skip count as a pass."""

    def __init__(self) -> None:
        self.has_skipped = False
        self.notes: list[str] = []

    def pytest_collectreport(self, report: pytest.CollectReport) -> None:
        self.has_skipped |= report.skipped

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        self.has_skipped |= report.skipped
        if report.when == "teardown":
            self.notes += [f"{report.head_line}: {value}" for name, value in report.user_properties if name == "note"]

    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter) -> None:
        if self.notes:
            terminalreporter.section("notes")
            terminalreporter.line("\n".join(self.notes))

    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        if self.has_skipped and session.exitstatus == pytest.ExitCode.OK:
            session.exitstatus = UNAVAILABLE


def own_clusters(request: pytest.FixtureRequest) -> Iterator[Clusters]:
    """Yields a `Clusters`. If the tests pass, it checks that all daemons are alive, runs fsck, stops the daemons and searches their logs."""
    given, ozone = request.config.option, request.getfixturevalue("ozone")
    if given.java:
        clients.require_java()
    directory = request.config.stash[OUTCOMES].new_directory(request.node.name)
    on_hosts = given.hosts or bool(request.node.get_closest_marker("hosts"))
    default_timers = is_virtual() or bool(request.node.get_closest_marker("virtual"))
    patience = given.patience or (300 if on_hosts else 1200 if default_timers else Options.patience)
    options = Options(ozone, directory.path, given.ha, given.java, given.bytes_max, patience, given.seed, dict(given.set), on_hosts, default_timers)
    try:
        with Clusters(options) as clusters:
            yield clusters
            if directory.has_failed:
                for problem in clusters.log_problems():
                    print(problem)
            elif directory.has_passed and (problems := clusters.check_and_stop()):
                pytest.fail("\n\n".join(problems), pytrace=False)
    finally:
        directory.is_in_use = False


clusters = pytest.fixture(own_clusters, name="clusters")
class_clusters = pytest.fixture(own_clusters, name="class_clusters", scope="class")
module_clusters = pytest.fixture(own_clusters, name="module_clusters", scope="module")
session_clusters = pytest.fixture(own_clusters, name="session_clusters", scope="session")


@pytest.fixture(scope="session")
def ozone(pytestconfig: pytest.Config) -> pathlib.Path:
    """The program under test."""
    if not pytestconfig.option.ozone.exists():
        pytest.fail(f"{pytestconfig.option.ozone} does not exist: run `cargo build --release`, or name another with --ozone", pytrace=False)
    return pathlib.Path(pytestconfig.option.ozone)


@pytest.fixture(scope="session")
def previous(pytestconfig: pytest.Config) -> pathlib.Path:
    """The program of the last release. Without one, the test is skipped."""
    if not pytestconfig.option.previous:
        raise Unavailable("the program of the last release is needed: set --previous or OZONIDE_PREVIOUS")
    return pathlib.Path(pytestconfig.option.previous)


@pytest.fixture(scope="session")
def format_5(previous: pathlib.Path) -> pathlib.Path:
    """The release of data format 5, for tests of what it lacks. It is the last one that does not print its format."""
    if "Data format" in run(previous, "version").stdout:
        raise Unavailable('the release of data format 5 is needed: set --previous "$(tools/last-release 5)"')
    return previous


@pytest.fixture(scope="session")
def seed(pytestconfig: pytest.Config) -> int:
    """The seed of this run."""
    return int(pytestconfig.option.seed)


@pytest.fixture
def note(request: pytest.FixtureRequest) -> Callable[[str], None]:
    """Prints what the test has seen or measured, and repeats it in the summary."""

    def record(text: str) -> None:
        print(text)
        request.node.user_properties.append(("note", text))

    return record


@pytest.fixture
def private_namespaces(clusters: Clusters) -> None:
    """Runs the test and the checks of its clusters with private mounts and a private network. Needs root."""
    clusters.enter_context(hosts.private_namespaces(clusters.root))
