"""Tests the gate and the long run in a temporary repository, with small shell commands as steps."""

import contextlib
import shlex
import tempfile
import unittest
from pathlib import Path

import gate
import long_run
import scheduler
from history import History, git
from main import UNFINISHED, run_gate, run_long
from scheduler import UNAVAILABLE, Step, needs


class Runs(unittest.TestCase):
    def setUp(self):
        self.root = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.enterContext(contextlib.chdir(self.root))
        git("init")
        self.commit("first")

    def commit(self, file):
        Path(file).touch()
        git("add", file)
        git("-c", "user.name=ci", "-c", "user.email=ci@localhost", "-c", "commit.gpgsign=false", "commit", "-m", file)

    def long_run(self, *steps, since="HEAD", **options):
        """Returns the exit code, and the words that the steps have appended to `ran`."""
        Path("ran").write_text("")
        return run_long(list(steps), History(self.root / "history", since), self.root, **options), Path("ran").read_text().split()

    def test_a_skip_fails_only_a_strict_gate(self):
        step = Step("a", needs("false", "a tool"))
        self.assertEqual([run_gate([], [step], self.root, is_strict) for is_strict in (False, True)], [0, UNAVAILABLE])

    def test_a_failed_check_ends_the_gate(self):
        self.assertEqual(run_gate([Step("a", "false\ntrue")], [Step("b", "touch ran")], self.root, False), 1)
        self.assertFalse(Path("ran").exists())

    def test_a_suite_that_hangs_fails_the_gate(self):
        self.assertEqual(run_gate([], [Step("a", "sleep 600", minutes_max=0), Step("b", "true")], self.root, False), 1)

    def test_steps_run_side_by_side_only_while_they_fit(self):
        meet = "touch {0}; until [ -e {1} ]; do sleep 0.1; done; sleep 0.3; [ ! -e c ]"
        steps, results = [Step("a", meet.format("a", "b"), 1, 1), Step("b", meet.format("b", "a"), 1, 1), Step("c", "touch c")], []
        scheduler.run(steps, results.append, cores=2)
        self.assertEqual([result.verdict for result in results], ["passed"] * 3)

    def test_the_long_run_resumes_with_what_has_not_passed(self):
        steps = Step("a", "echo a >>ran"), Step("b", needs("test -e tool", "a tool") + "echo b >>ran")
        self.assertEqual(self.long_run(*steps, until=0), (UNFINISHED, []))
        self.assertEqual(self.long_run(*steps), (UNAVAILABLE, ["a"]))
        Path("tool").touch()
        self.assertEqual(self.long_run(*steps), (0, ["b"]))

    def test_earlier_passes_count_only_since_the_named_commit(self):
        steps = [Step(name, f"echo {name} >>ran") for name in "abc"]
        for step in steps:
            self.long_run(step)
            self.commit(step.name)
        self.assertEqual(self.long_run(*steps, since="HEAD~2"), (0, ["a"]))

    def test_two_runs_at_once_keep_the_passes_of_both(self):
        steps = [Step(name, f"echo {name} >>ran") for name in "ab"]
        for step, history in [(step, History(self.root / "history")) for step in steps]:
            run_long([step], history, self.root)
        self.assertEqual(self.long_run(*steps), (0, []))

    def test_what_covers_the_change_comes_first_and_then_the_oldest_pass(self):
        a, b, c = (Step(name, f"echo {name} >>ran", covers=(name,)) for name in "abc")
        for step in (b, a, c):
            self.long_run(step)
        self.commit("c")
        self.assertEqual(self.long_run(a, b, c), (0, ["c", "b", "a"]))

    def test_a_seed_is_new_unless_the_last_one_has_failed(self):
        step = Step("a", "echo $seed >>ran; test -e fix")
        code, seed = self.long_run(step)
        self.assertEqual((code, self.long_run(step, until=0)[0]), (1, 1))
        self.commit("fix")
        self.assertEqual(self.long_run(step), (0, seed))
        self.assertNotEqual(self.long_run(step, again=True)[1][0], seed[0])


class Selection(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.tests = long_run.collect()
        cls.ids = [f"tests/{test.id}" for test in cls.tests]

    def selected(self, steps):
        commands = (step.command.partition("exec tests/run")[2] for step in steps)
        return [word for command in commands for word in shlex.split(command) if word.startswith("tests/")]

    def test_the_long_run_has_every_test_once(self):
        self.assertCountEqual(self.selected(step for step in long_run.steps(self.tests) if step not in long_run.OTHER_STEPS), self.ids)

    def test_every_test_that_a_step_names_exists(self):
        for name in self.selected([*gate.CHECKS, *gate.SUITES, *long_run.OTHER_STEPS]):
            self.assertTrue(any(test == name or test.startswith((f"{name}/", f"{name}::", f"{name}[")) for test in self.ids), name)
