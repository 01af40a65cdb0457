"""The last result of each step of the long run on this machine, and the order and seeds that follow from it."""

import fcntl
import json
import random
import subprocess
import time
from collections.abc import Iterable
from dataclasses import asdict, dataclass, replace
from pathlib import Path

from scheduler import Result, Step


def git(*words: str) -> str:
    return subprocess.run(["git", *words], capture_output=True, text=True, check=False).stdout.strip()


def changed_since(tree: str) -> list[str]:
    """The paths that differ between `tree` and HEAD. If `tree` is unknown, the base is the last commit that is a day older than HEAD."""
    if not tree or not git("cat-file", "-t", tree):
        yesterday = int(git("log", "-1", "--format=%ct")) - 24 * 3600
        tree = git("rev-list", "-1", f"--before={yesterday}", "HEAD")
    return (git("diff", "--name-only", tree, "HEAD") if tree else git("ls-files")).splitlines()


@dataclass(frozen=True)
class Entry:
    # The Git tree on which the step last passed. Unlike a commit, it stays the same when uncommitted changes are committed.
    tree: str = ""
    # The start of that run, in seconds since 1970.
    passed_at: float = 0
    # A seed that has failed is kept until it passes, so that a luckier one cannot hide the failure.
    failed_seed: int | None = None


class History:
    def __init__(self, path: Path, since: str = "HEAD") -> None:
        """A pass counts if it was on the commit `since`, or on a later one."""
        self.path, self.tree, self.started = path, git("rev-parse", "HEAD^{tree}"), time.time()
        self.counted = {self.tree, git("rev-parse", f"{since}^{{tree}}"), *git("log", "--format=%T", f"{since}..HEAD").split()}
        self.entries = self.read()

    def read(self) -> dict[str, Entry]:
        return {name: Entry(**fields) for name, fields in json.loads(self.path.read_text()).items()} if self.path.exists() else {}

    def __getitem__(self, step: Step) -> Entry:
        return self.entries.get(step.name, Entry())

    def has_passed(self, step: Step) -> bool:
        return self[step].tree in self.counted

    def plan(self, steps: Iterable[Step]) -> list[Step]:
        """Orders the steps, and gives each a seed.

        Failed steps come first, then the steps that cover a path that has changed since they passed. Within each group, the step whose last pass
        is the oldest comes first."""
        changes = {tree: changed_since(tree) for tree in {"", *(entry.tree for entry in self.entries.values())}}

        def rank(step: Step) -> tuple[bool, bool, float, float]:
            covers_change = any(path.startswith(step.covers) for path in changes[self[step].tree])
            # The last key puts steps that need equally many cores next to each other, so that they fill the machine together.
            return self[step].failed_seed is None, not covers_change, self[step].passed_at, step.cores

        return [replace(step, seed=self[step].failed_seed or random.randrange(1, 1 << 31)) for step in sorted(steps, key=rank)]

    def record(self, result: Result) -> None:
        if result.verdict == "skipped":
            return
        entry = Entry(failed_seed=result.step.seed) if result.is_failure else Entry(self.tree, self.started)
        # Another run may be recording other steps.
        with self.path.with_suffix(".lock").open("w") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            self.entries = self.read() | {result.step.name: entry}
            fresh = self.path.with_suffix(".new")
            fresh.write_text(json.dumps({name: asdict(it) for name, it in self.entries.items()}, indent=1))
            fresh.replace(self.path)
