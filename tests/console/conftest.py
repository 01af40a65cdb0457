"""The npm packages, and a fixture that runs a file of `node:test` cases. Needs Node.js 20, npm, and Chromium on the PATH or in $CHROMIUM."""

import contextlib
import fcntl
import os
import pathlib
import re
import shutil
import signal
import subprocess
from collections.abc import Callable
from xml.etree import ElementTree

import pytest

from tests.console.cluster_service import ClusterService
from tests.harness.clusters import Clusters
from tests.harness.prerequisites import TARGET, Unavailable, require_programs
from tests.harness.process import run

HERE = pathlib.Path(__file__).parent


@pytest.fixture(scope="session")
def node_modules() -> pathlib.Path:
    """Installs the npm packages outside the repository, and returns their directory."""
    require_programs("node", "npm")
    if int(run("node", "--print", "parseInt(process.versions.node)").stdout) < 20:
        raise Unavailable("Node.js must be at least version 20")
    home, wanted = TARGET / "console-tools", (HERE / "package-lock.json").read_text()
    home.mkdir(parents=True, exist_ok=True)
    with (home / "installed").open("a+") as installed:
        fcntl.flock(installed, fcntl.LOCK_EX)
        if (home / "installed").read_text() != wanted:
            installed.truncate(0)
            for name in ("package.json", "package-lock.json"):
                shutil.copy(HERE / name, home)
            done = run("timeout", 240, "npm", "ci", "--prefix", home, "--ignore-scripts", "--no-audit", "--no-fund", check=False)
            if done.returncode:
                raise Unavailable(f"failed to install the npm packages: {done.stderr[-500:]}")
            installed.write(wanted)
    return home / "node_modules"


@pytest.fixture
def run_cases(clusters: Clusters, node_modules: pathlib.Path, subtests: pytest.Subtests, pytestconfig: pytest.Config) -> Callable[..., None]:
    """Runs `NAME.cjs` with further environment variables, and reports each of its cases as a subtest."""
    require_programs(chromium := os.environ.get("CHROMIUM", "chromium"))

    def run_file(name: str, **variables: object) -> None:
        report = clusters.root / "junit.xml"
        reporters = ["--test-reporter=spec", "--test-reporter-destination=stdout", "--test-reporter=junit", f"--test-reporter-destination={report}"]
        variables |= {"OZONE": clusters.binary, "CHROMIUM": shutil.which(chromium), "NODE_PATH": node_modules, "TMPDIR": clusters.root}
        with ClusterService(clusters) as service:
            variables |= {"CLUSTER_SERVICE": service.url, "SCREENSHOTS": pytestconfig.getoption("console_screenshots")}
            environment = os.environ | {key: str(value) for key, value in variables.items()}
            node = subprocess.Popen(["node", "--test", *reporters, HERE / f"{name}.cjs"], env=environment, start_new_session=True)
            try:
                node.wait()
            finally:
                with contextlib.suppress(ProcessLookupError):
                    os.killpg(node.pid, signal.SIGTERM)
        # Control characters are removed, because Node copies them from a message into its XML, where they are invalid.
        cases = list(ElementTree.fromstring(re.sub(r"[\x00-\x08\x0b-\x1f]", "", report.read_text())).iter("testcase"))
        for case in cases:
            with subtests.test(case.get("name")):
                if (failure := case.find("failure")) is not None:
                    pytest.fail(failure.text or failure.get("message", ""), pytrace=False)
                if (skipped := case.find("skipped")) is not None:
                    pytest.skip(skipped.get("message", ""))
        assert cases, f"{name}.cjs has no case"
        assert node.returncode == 0, "a case or a hook has failed"

    return run_file
