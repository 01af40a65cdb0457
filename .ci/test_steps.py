"""The steps cover every test, and none of them is forgotten."""

import subprocess
import tempfile
import unittest
from pathlib import Path
from unittest import mock

from history import LastPassed
from scheduler import Result, Step
from selection import Tests, collect, is_among
from steps import REQUIRED, SUITES, exit_code
from turns import ON_REQUEST, all_turns, turns_of


class Coverage(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.tests = collect()
        if not cls.tests:
            raise unittest.SkipTest("pytest is not available")
        cls.turns = all_turns(cls.tests, [*REQUIRED, *SUITES])
        cls.steps = [*REQUIRED, *SUITES, *cls.turns, *ON_REQUEST]

    def test_a_test_that_no_step_names_is_a_turn(self):
        added = all_turns([*self.tests, "hdfs_new/test_a.py::test_b[c]", "hdfs/test_a.py::test_b"], [*REQUIRED, *SUITES])
        self.assertEqual([step.command for step in added if step not in self.turns], ["tests/run --seed=1 'tests/hdfs_new/test_a.py::test_b[c]'"])

    def test_steps_name_only_tests_that_exist(self):
        names = [name for step in self.steps if isinstance(step, Tests) for name in step.selected + step.deselected]
        self.assertEqual([name for name in names if not any(is_among(test, (name,)) for test in self.tests)], [])

    def test_steps_have_unique_names_and_valid_shell_syntax(self):
        self.assertEqual(len({step.name for step in self.steps}), len(self.steps))
        subprocess.run(["bash", "-n", "-c", "\n".join(step.command for step in self.steps)], check=True)

    def test_every_long_test_gets_a_turn(self):
        self.assertEqual({step for tree in range(1000) for step in turns_of(str(tree), self.turns)}, set(self.turns))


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
