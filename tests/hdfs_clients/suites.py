"""Runs the clients' own suites. A test's verdict is `passed`, `failed`, `skipped` or `hung`."""

import functools
import getpass
import json
import os
import pathlib
import re
import shlex
import subprocess
from collections.abc import Callable

import pytest

from tests.hdfs_clients.programs import HERE, NEW_GO, OLD_GO
from tests.hdfs_clients.systems import Outcome, Outcomes, System, port_of

TEST_SECONDS_MAX = 120
# Two tests of hdfs-native have 100 million assertions each.
LONG_TEST_SECONDS_MAX = 600


def put_go_fixtures(system: System, version: str) -> None:
    """Creates the files that the Go client's own CI creates before its tests."""
    data = system.programs.go[version] / "testdata"
    system.go("hdfs", "mkdir", "/_test")
    system.go("hdfs", "chmod", "777", "/_test")
    system.go("driver", "put", "/_test/foo.txt", data / "foo.txt", 128 << 20)
    system.go("driver", "put", "/_test/mobydick.txt", data / "mobydick.txt", 1 << 20)


def go_library(system: System, version: str) -> Outcomes:
    """Each test has a process of its own, because Go's time limit ends all tests of a process."""
    home, outcomes = system.programs.go[version], {}
    put_go_fixtures(system, version)
    run = functools.partial(subprocess.run, cwd=home, env=system.environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, errors="replace")
    for test in run(["./hdfs.test", "-test.list=^Test"], check=True).stdout.split():
        done = run(["./hdfs.test", "-test.v", f"-test.run=^{test}$", f"-test.timeout={TEST_SECONDS_MAX}s"])
        if done.returncode:
            outcomes[test] = Outcome("hung" if "panic: test timed out" in done.stdout else "failed", done.stdout[:3000])
        else:
            outcomes[test] = Outcome("skipped" if f"--- SKIP: {test} " in done.stdout else "passed")
    return outcomes


def go_commands(system: System) -> Outcomes:
    """The tests of the client's command line. Some compare it with Hadoop's shell."""
    home, outcomes = system.programs.go[NEW_GO], {}
    put_go_fixtures(system, NEW_GO)
    shell = system.hadoop.root / "hadoop-fs"
    shell.write_text(f'#!/bin/sh\nexec {shlex.join(system.hadoop.command("org.apache.hadoop.fs.FsShell"))} "$@"\n')
    shell.chmod(0o755)
    environment = system.environment | {"HADOOP_FS": str(shell), "BATS_TEST_TIMEOUT": str(TEST_SECONDS_MAX)}
    for file in sorted(home.glob("cmd/hdfs/test/*.bats")):
        done = subprocess.run([system.programs.bats, "--tap", file], cwd=home, env=environment, capture_output=True, errors="replace", check=False)
        results = re.findall(r"^(ok|not ok) \d+ (.*?)(?: # (skip|timeout).*)?\n((?:#.*\n)*)", done.stdout, re.MULTILINE)
        assert results, f"failed to run {file}:\n{done.stdout}{done.stderr}"
        for status, test, remark, detail in results:
            verdict = {"skip": "skipped", "timeout": "hung"}.get(remark, "passed" if status == "ok" else "failed")
            name = f"{file.name}::{test}"
            while name in outcomes:
                name += " again"
            outcomes[name] = Outcome(verdict, detail)
    return outcomes


def run_pytest(system: System, name: str, *words: str | pathlib.Path, **variables: str) -> Outcomes:
    file, log = system.cluster.root / f"{name}.jsonl", system.cluster.root / f"{name}.txt"
    file.touch()
    path = f"{HERE / 'inner'}:{system.programs.hdfs_native_tests}"
    environment = system.environment | {"OUTCOMES": str(file), "TEST_SECONDS_MAX": str(TEST_SECONDS_MAX), "PYTHONPATH": path} | variables
    # The plugin `faulthandler` is disabled, because a JVM uses the signals that it catches.
    plugins = ["-p", "outcomes", "-p", "no:cacheprovider", "-p", "no:faulthandler"]
    command = [system.programs.python, "-m", "pytest", "-c", os.devnull, "--rootdir=/", "--tb=short", *plugins, *words]
    outcomes: Outcomes = {}
    while True:
        with log.open("a") as out:
            code = subprocess.run(command, cwd=system.hadoop.root, env=environment, stdout=out, stderr=out, check=False).returncode
        known, outcomes = len(outcomes), {test: Outcome(*outcome) for test, *outcome in map(json.loads, file.read_text().splitlines())}
        if len(outcomes) == known or list(outcomes.values())[-1].verdict != "hung":
            assert code in (pytest.ExitCode.OK, pytest.ExitCode.TESTS_FAILED, pytest.ExitCode.NO_TESTS_COLLECTED), f"see {log}"
            return outcomes


def hdfs_native(system: System) -> Outcomes:
    outcomes: Outcomes = {}
    for file in sorted(system.programs.hdfs_native_tests.glob("tests/test_*.py")):
        # Each test file expects an empty cluster.
        system.go("driver", "reset")
        assertions, seconds = ("plain", LONG_TEST_SECONDS_MAX) if file.stem == "test_integration" else ("rewrite", TEST_SECONDS_MAX)
        options = ["--noconftest", "-p", "hdfs_native_fixtures", f"--assert={assertions}"]
        outcomes |= run_pytest(system, f"hdfs-native-{file.stem}", *options, file, TEST_SECONDS_MAX=str(seconds))
    return outcomes


def pyarrow(system: System) -> Outcomes:
    tests = next(system.programs.python.parents[1].glob("lib/*/site-packages/pyarrow/tests/test_fs.py"))
    address = system.namenodes[0]
    variables = {"HOST": address.partition(":")[0], "PORT": str(port_of(address)), "USER": getpass.getuser()}
    # One test expects that the root is not empty.
    system.go("hdfs", "mkdir", "-p", f"/user/{getpass.getuser()}")
    return run_pytest(
        system, "pyarrow", "-m", "hdfs", tests, PYARROW_TEST_HDFS="ON", **{f"ARROW_HDFS_TEST_{key}": value for key, value in variables.items()}
    )


def fsspec(system: System) -> Outcomes:
    # Otherwise pytest would load the packages above the file.
    return run_pytest(system, "fsspec", f"--confcutdir={HERE / 'inner'}", HERE / "inner/fsspec_webhdfs.py")


SUITES: dict[str, Callable[[System], Outcomes]] = {
    **{f"go-{version}": functools.partial(go_library, version=version) for version in (OLD_GO, NEW_GO)},
    "go-commands": go_commands,
    "hdfs-native": hdfs_native,
    "pyarrow": pyarrow,
    "fsspec": fsspec,
}
