"""The steps cover every test program, and none of them is forgotten."""

import re
import runpy
import subprocess
import tempfile
import unittest
from pathlib import Path
from unittest import mock

from history import LastPassed, git
from scheduler import Result, Step
from steps import STEPS, exit_code
from turns import NOT_TESTS, TURNS, turns_of

ROOT = Path(__file__).resolve().parents[1]


def programs():
    rows = (row.split() for row in git("-C", str(ROOT), "ls-files", "--stage", "tests", "fuzz").splitlines())
    return [row[3] for row in rows if row[0] == "100755" and not row[3].startswith(tuple(NOT_TESTS))]


class Coverage(unittest.TestCase):
    def test_every_test_program_is_in_a_step(self):
        listed = {word for step in STEPS for word in step.command.split() if word.startswith(("tests/", "fuzz/")) and not word.endswith(".py")}
        self.assertEqual(set(programs()), listed, "list it in .ci/steps.py or .ci/turns.py")

    def test_every_test_program_checks_invariants(self):
        unchecked = [path for path in programs() if not re.search(r"suite\.run\(|tools/checked", (ROOT / path).read_text())]
        self.assertEqual(unchecked, [])

    def test_every_scenario_of_a_sliced_program_is_in_one_step(self):
        for program in (path for path in programs() if "runner.main(" in (ROOT / path).read_text()):
            words = [word for step in STEPS if step.command.startswith(program) for word in step.command.split()[1:]]
            if named := [word for word in words if word[0].isalpha()]:
                listed = subprocess.check_output([ROOT / program, "--list"], text=True)
                self.assertCountEqual(named, re.findall(r"^\S+", listed, re.MULTILINE), program)

    def test_every_module_of_s3_tests_has_a_cluster(self):
        listed = [module for modules, _ in runpy.run_path(str(ROOT / "tests/s3/run"))["CLUSTERS"] for module in modules]
        self.assertCountEqual(listed, [path.stem for path in ROOT.glob("tests/s3/*.py") if "def test" in path.read_text()])

    def test_steps_have_unique_names_and_valid_shell_syntax(self):
        self.assertEqual(len({step.name for step in STEPS}), len(STEPS))
        subprocess.run(["bash", "-n", "-c", "\n".join(step.command for step in STEPS)], check=True)

    def test_every_slice_gets_a_turn(self):
        self.assertEqual({step for tree in range(500) for step in turns_of(str(tree))}, set(TURNS))


class Verdicts(unittest.TestCase):
    def test_a_requested_step_that_skips_exits_with_69_unless_another_fails(self):
        skipped, failed = Result(Step("a", ""), "incomplete"), Result(Step("b", ""), "failed")
        self.assertEqual([exit_code([skipped], False), exit_code([skipped], True), exit_code([skipped, failed], True)], [0, 69, 1])

    def test_a_suite_that_did_not_pass_comes_first_in_the_next_run(self):
        a, b = (Step(name, "", covers=("crates/om",)) for name in "ab")
        for verdict in ("left out", "incomplete", "failed"):
            for latest in ("README.md", "crates/om/src/rpc.rs"):
                changes = {"old": ["crates/om/src/lib.rs", latest], "new": [latest]}
                with tempfile.TemporaryDirectory() as directory, mock.patch("history.changed_since", changes.get):
                    path = Path(directory) / "marks"
                    LastPassed(path).record([Result(a, "passed"), Result(b, "passed")], "old", 1)
                    LastPassed(path).record([Result(a, "passed"), Result(b, verdict)], "new", 2)
                    self.assertEqual(LastPassed(path).order([a, b]), [b, a])
