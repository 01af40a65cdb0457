"""The scheduler, in virtual time. A step's command is its real duration and its exit code."""

import unittest

from scheduler import Scheduler, Step, by_importance


class VirtualJob:
    def __init__(self, machine, step):
        seconds, self.code = map(int, step.command.split())
        self.machine, self.end, self.stopped = machine, machine.time + seconds, False

    def exit_code(self):
        return self.code if self.machine.time >= self.end else None

    def stop(self):
        self.stopped = True


class VirtualMachine:
    def __init__(self, time=0):
        self.time, self.starts, self.jobs = time, {}, {}

    def now(self):
        return self.time

    def pause(self):
        self.time += 1

    def start(self, step):
        self.starts[step.name] = self.time
        self.jobs[step.name] = VirtualJob(self, step)
        return self.jobs[step.name]


def verdicts(machine, steps, **limits):
    return {result.step.name: result.verdict for result in Scheduler(machine, 2, **limits).run(steps)}


class Scheduling(unittest.TestCase):
    def test_a_step_that_would_end_after_the_budget_is_left_out_and_a_shorter_one_runs(self):
        steps = [Step("long", "50 0", 50), Step("short", "5 0", 5)]
        self.assertEqual(verdicts(VirtualMachine(60), steps, budget=100), {"long": "left out", "short": "passed"})

    def test_a_step_within_the_budget_is_left_out_if_a_slow_run_would_reach_the_deadline(self):
        steps = [Step("long", "40 0", 15), Step("short", "25 0", 10)]
        self.assertEqual(verdicts(VirtualMachine(50), steps, budget=70, deadline=87), {"long": "left out", "short": "passed"})

    def test_without_a_budget_nothing_is_left_out(self):
        self.assertEqual(verdicts(VirtualMachine(10**6), [Step("long", "50 0", 50)]), {"long": "passed"})

    def test_light_steps_share_the_machine_and_a_heavy_one_does_not(self):
        machine = VirtualMachine()
        verdicts(machine, [Step("a", "10 0", cores=1), Step("heavy", "10 0"), Step("b", "20 0", cores=1), Step("c", "5 0", cores=1)])
        self.assertEqual(machine.starts, {"a": 0, "b": 0, "c": 10, "heavy": 20})

    def test_a_failure_is_reported_and_the_other_steps_still_run(self):
        steps = [Step("a", "1 1"), Step("b", "1 69"), Step("c", "1 0")]
        self.assertEqual(verdicts(VirtualMachine(), steps), {"a": "failed", "b": "incomplete", "c": "passed"})

    def test_a_step_that_hangs_is_stopped_at_the_deadline(self):
        machine = VirtualMachine()
        self.assertEqual(verdicts(machine, [Step("hangs", "999 0", 5)], budget=70, deadline=85), {"hangs": "timed out"})
        self.assertEqual((machine.time, machine.jobs["hangs"].stopped), (85, True))

    def test_the_suites_of_changed_paths_come_first(self):
        steps = [Step("a", "", covers=("crates/om",)), Step("b", ""), Step("c", "", covers=("crates/s3-",))]
        self.assertEqual([step.name for step in by_importance(steps, ["crates/s3-gateway/src/lib.rs"])], ["c", "a", "b"])
