"""`tests/run` reports neither a hidden defect nor a skip as a pass. Each test runs it on a sample file with a fake cluster."""

import os
import pathlib
import re
import subprocess
import textwrap
import time

import pytest

from tests.harness.fake_cluster import PROGRAM
from tests.harness.prerequisites import REPOSITORY, UNAVAILABLE
from tests.lockstep import launch

PRELUDE = """
import os, pathlib, time, unittest, pytest
from tests.harness.fake_cluster import Fake
from tests.harness.prerequisites import Unavailable

@pytest.fixture
def cluster(clusters):
    return clusters.start(Fake(clusters))

def violate():
    os.system('[ "$OZONIDE_CHECK_INVARIANTS" != 1 ] || echo lost a block >>"$OZONIDE_VIOLATIONS_FILE"')
"""
ERROR = "2026-01-01T00:00:00.000000Z ERROR om::flush: failed to flush index=7"
JSON_ERROR = '{"timestamp":"2026-01-01T00:00:00.000000Z","level":"ERROR","message":"failed to flush","index":7,"target":"om::flush"}'
UNHEALTHY = (
    '2026-01-01T00:00:00.000000Z  WARN life: container marked unhealthy container=7 reason="Input/output error"',
    "2026-01-01T00:00:00.000000Z ERROR machine: not allowed as ContainerState is UNHEALTHY, container 7",
)


class Sample:
    def __init__(self, root: pathlib.Path) -> None:
        self.root = root
        (root / "ozone").write_text(PROGRAM)
        (root / "ozone").chmod(0o755)

    def start(self, source: str, *arguments: str) -> subprocess.Popen[str]:
        (self.root / "test_sample.py").write_text(PRELUDE + textwrap.dedent(source))
        command = [REPOSITORY / "tests/run", "--ozone", "ozone", "--patience", "1", "test_sample.py", *arguments]
        environment = os.environ | {"TMPDIR": str(self.root)}
        return subprocess.Popen(command, cwd=self.root, env=environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)

    def run(self, source: str, *arguments: str) -> int:
        child = self.start(source, *arguments)
        self.output = child.communicate()[0]
        print(self.output)
        return child.returncode

    def run_test(self, body: str) -> int:
        return self.run(f"def test_a(cluster, note): {body}")

    def kept(self) -> list[pathlib.Path]:
        return list(self.root.glob("ozonide-*"))


@pytest.fixture
def sample(tmp_path):
    return Sample(tmp_path)


def test_a_pass_shows_its_note_and_leaves_nothing(sample):
    assert sample.run_test("note('all objects read back')") == 0
    assert "test_a: all objects read back" in sample.output
    assert not sample.kept()


@pytest.mark.parametrize(
    ("body", "message"),
    [
        pytest.param("assert 1 + 1 == 3", "assert (1 + 1) == 3", id="assertion"),
        pytest.param("violate()", "lost a block", id="violation"),
        pytest.param("violate(); raise Unavailable('no disk')", "lost a block", id="violation-before-skip"),
        pytest.param("cluster.expect_errors(''); cluster.write_log('thread panicked at a.rs:1:', 'overflow')", "a.rs:1: overflow", id="panic"),
        pytest.param("cluster.write_log('rows of keyTable differ from those of om2')", "differ from those of om2", id="divergence"),
        pytest.param(
            f"cluster.expect_errors('^om2'); cluster.write_log({ERROR!r}, {ERROR + '1'!r}, {JSON_ERROR!r})",
            "3 × om1: om::flush: failed to flush index=7",
            id="errors",
        ),
        pytest.param(f"cluster.expect_errors('corrupt block'); cluster.write_log(*{UNHEALTHY!r})", "is UNHEALTHY", id="unhealthy-replica"),
        pytest.param("cluster.answer_fsck({'status': 'MISSING'}, {})", "fsck reports MISSING", id="missing-data"),
        pytest.param("cluster.answer_fsck({'status': 'DEGRADED', 'inconsistencies': ['LONG_KEY']})", "LONG_KEY", id="inconsistency"),
        pytest.param("cluster.answer_fsck({'status': 'INCOMPLETE', 'complete': False})", "fsck reports INCOMPLETE", id="incomplete-fsck"),
        pytest.param("cluster.answer_fsck()", "fsck failed", id="failed-fsck"),
        pytest.param("cluster.stop()", "is down", id="stopped-cluster"),
        pytest.param("cluster.processes['om1'].kill()", "om1 ended with -9", id="dead-daemon"),
    ],
)
def test_a_defect_fails_the_test_and_keeps_the_evidence(sample, body, message):
    assert sample.run(f"def test_a(cluster): {body}", "--seed", "17") == 1
    (directory,) = sample.kept()
    assert message in sample.output
    assert f"--seed 17\nkept {directory}" in sample.output


@pytest.mark.parametrize(
    "body",
    [
        pytest.param(f"cluster.expect_errors('^om1: .*failed to flush'); cluster.write_log({ERROR!r}, {JSON_ERROR!r})", id="declared-error"),
        pytest.param(f"cluster.expect_errors('Input/output'); cluster.write_log(*{UNHEALTHY!r})", id="unhealthy-by-declared-error"),
        pytest.param("cluster.write_log('2026-01-01 00:00:00,000 ERROR OzoneManager - failed')", id="error-of-java"),
        pytest.param("cluster.answer_fsck({'status': 'INCOMPLETE', 'complete': False}, {'status': 'DEGRADED'})", id="repair-in-flight"),
        pytest.param("cluster.crash('om1'); cluster.skip_fsck('it is down')", id="declared-crash"),
    ],
)
def test_what_is_explained_does_not_fail_the_test(sample, body):
    assert sample.run_test(body) == 0


def test_a_violation_fails_only_the_test_in_which_it_happened(sample):
    assert sample.run("def test_a(): violate()\ndef test_b(): pass") == 1
    assert "1 failed, 1 passed" in sample.output


def test_a_shared_cluster_is_checked_after_its_last_test(sample):
    source = f"""
        @pytest.fixture(scope="module")
        def shared(module_clusters): return module_clusters.start(Fake(module_clusters))
        def test_a(shared): shared.write_log({ERROR!r})
        def test_b(shared): shared.check_alive(); raise Unavailable("no disk")
    """
    assert sample.run(source) == 1
    assert "1 passed, 1 skipped, 1 error" in sample.output


@pytest.mark.parametrize(
    ("source", "code"),
    [
        pytest.param("def test_b(cluster): raise Unavailable('no disk')", UNAVAILABLE, id="in-test"),
        pytest.param("@pytest.fixture\ndef disk(): raise Unavailable('no disk')\ndef test_b(cluster, disk): pass", UNAVAILABLE, id="in-fixture"),
        pytest.param("class B(unittest.TestCase):\n def test_b(self): raise Unavailable('no disk')", UNAVAILABLE, id="in-unittest"),
        pytest.param("def test_b(): pytest.skip()\ndef test_c(): assert False", 1, id="beside-failure"),
    ],
)
def test_a_skip_is_not_a_pass(sample, source, code):
    assert sample.run(f"def test_a(): pass\n{source}") == code
    assert not sample.kept()


@pytest.mark.parametrize("arguments", ["test_misspelt.py", "-k tset_a", "--misspelt", "-n 1 test_misspelt.py"])
def test_a_misspelt_name_is_an_error(sample, arguments):
    assert sample.run("def test_a(): pass", *arguments.split()) in (pytest.ExitCode.USAGE_ERROR, pytest.ExitCode.NO_TESTS_COLLECTED)


def test_workers_share_the_seed_and_report_skips(sample):
    assert sample.run("def test_a(seed, note): note(f'--seed {seed}'); pytest.skip()", "-n", "2", "--dist", "each") == UNAVAILABLE
    header, *notes = re.findall(r"--seed (\d+)", sample.output)
    assert notes == [header, header]


@pytest.mark.parametrize("workers", ["0", "1"])
def test_sigterm_stops_the_daemons(sample, workers):
    source = "def test_a(cluster): os.symlink(f\"/proc/{cluster.processes['om1'].child.pid}\", 'daemon'); time.sleep(60)"
    child, daemon = sample.start(source, "-n", workers), sample.root / "daemon"
    while not daemon.exists() and child.poll() is None:
        time.sleep(0.05)
    child.terminate()
    print(child.communicate()[0])
    assert child.returncode == pytest.ExitCode.INTERRUPTED
    assert not daemon.exists()


def run_in_virtual_time(sample, source, *arguments):
    launch.library()
    return sample.run(f"pytestmark = pytest.mark.virtual\n{textwrap.dedent(source)}", *arguments)


def test_a_virtual_test_gets_the_options_and_reports_its_notes_and_skips(sample):
    source = """
        def test_a(clusters, note): time.sleep(86_400); note(f"{clusters.options.seed} {clusters.options.settings}")
        def test_b(): raise Unavailable("no disk")
    """
    assert run_in_virtual_time(sample, source, "--seed", "17", "--set", "a=b", "-n", "1") == UNAVAILABLE
    assert "test_a: 17 {'a': 'b'}" in sample.output and "no disk" in sample.output
    assert not sample.kept()


def test_a_virtual_test_fails_by_its_logs_and_leaves_them(sample):
    assert run_in_virtual_time(sample, f"def test_a(cluster): cluster.write_log({ERROR!r})") == 1
    (log,) = sample.root.glob("ozonide-*/*/om1.log")
    assert ERROR in log.read_text() and f"kept {log.parent}" in sample.output


def test_a_virtual_test_that_breaks_off_fails(sample):
    assert run_in_virtual_time(sample, "def test_a(): os._exit(0)") == 1


def test_a_virtual_test_keeps_its_default_timers_in_real_time(sample):
    source = "def test_a(clusters): assert clusters.options.default_timers and 'LOCKSTEP_WORLD' not in os.environ"
    assert run_in_virtual_time(sample, source, "--real-time") == 0


def test_private_namespaces_end_with_the_test(sample):
    source = """
        def namespaces(): return {os.readlink(f"/proc/thread-self/ns/{kind}") for kind in ("mnt", "net")}
        OUTSIDE = namespaces()
        def test_a(private_namespaces): assert not namespaces() & OUTSIDE
        def test_b(): assert namespaces() == OUTSIDE
    """
    if (code := sample.run(source, "-n", "1")) == UNAVAILABLE:
        pytest.skip("namespaces are not available")
    assert code == 0
