"""When each suite last passed on this machine, and the order that follows from it."""

import json
import subprocess
from collections.abc import Sequence
from pathlib import Path

from scheduler import Result, Step, by_importance


def git(*words: str) -> str:
    return subprocess.run(["git", *words], capture_output=True, text=True, check=False).stdout.strip()


def changed_since(commit: str) -> list[str]:
    """Every path if the commit is unknown."""
    is_known = commit and git("rev-parse", "--quiet", "--verify", f"{commit}^{{commit}}")
    return (git("diff", "--name-only", commit, "HEAD") if is_known else git("ls-files")).splitlines()


class LastPassed:
    def __init__(self, path: Path) -> None:
        self.path = path
        # By suite: the commit, and the start of the run in seconds since 1970.
        self.marks: dict[str, tuple[str, float]] = json.loads(path.read_text()) if path.exists() else {}

    def order(self, suites: Sequence[Step]) -> list[Step]:
        """First the suites whose paths have changed since they passed; within both groups, those that have waited longest.

        On a new machine, the changes of the day before the newest commit count.
        """
        if not self.marks:
            yesterday = int(git("log", "-1", "--format=%ct")) - 24 * 3600
            return by_importance(suites, changed_since(git("rev-list", "-1", f"--before={yesterday}", "HEAD")))

        def rank(suite: Step) -> tuple[bool, float]:
            commit, started = self.marks.get(suite.name, ("", 0))
            return not any(path.startswith(suite.covers) for path in changed_since(commit)), started

        return sorted(suites, key=rank)

    def record(self, results: Sequence[Result], commit: str, started: float) -> None:
        self.marks |= {result.step.name: (commit, started) for result in results if result.verdict == "passed"}
        fresh = self.path.with_suffix(".new")
        fresh.write_text(json.dumps(self.marks))
        fresh.replace(self.path)
