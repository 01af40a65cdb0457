"""Checks that the calls on a tree are linearizable: some order of their steps, each within its call, explains all results.

It keeps every world that the results so far allow, and orders steps only when a call ends (Lowe, "Testing for linearizability", 2017).
The work therefore depends on the calls in progress, not on the length of the history.
"""

import time
import zlib
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple

from tests.simulation.clients.file_system import Refused
from tests.simulation.oracle.tree import Tree
from tests.simulation.outcomes import Failed, Violation

# A step is a function of the module `tree`, followed by its arguments.
Step = tuple[Any, ...]
REFUSED = "a refusal"


@dataclass(eq=False)
class Call:
    steps: Sequence[Step]
    is_read: bool
    # From this step on the call may be refused, because its open file or its bucket may be gone.
    fragile_from: int


class World(NamedTuple):
    tree: frozenset[tuple[str, bytes | None]]
    # Each call in progress that has taken steps, with the number of those steps and the result of the last.
    progress: frozenset[tuple[Call, int, object]]

    def keeping(self, calls: list[Call]) -> "World":
        return World(self.tree, frozenset(it for it in self.progress if it[0] in calls))

    def successors(self, call: Call) -> Iterator["World"]:
        others = frozenset(it for it in self.progress if it[0] is not call)
        taken = sum(count for _, count, _ in self.progress - others)
        if taken == len(call.steps):
            return
        refused = World(self.tree, others | {(call, len(call.steps), REFUSED)})
        if taken >= call.fragile_from:
            yield refused
        tree, (function, *arguments) = dict(self.tree), call.steps[taken]
        try:
            result = hashable(function(tree, *arguments))
        except Refused:
            yield refused
        else:
            yield World(frozenset(tree.items()), others | {(call, taken + 1, result)})


def hashable(result: object) -> object:
    return tuple(sorted(result.items())) if isinstance(result, dict) else result


def brief(value: object) -> str:
    return f"{len(value)} bytes ({zlib.crc32(value):08x})" if isinstance(value, bytes) else getattr(value, "__name__", repr(value))


class Linearizer:
    def __init__(self, name: str) -> None:
        self.name = name
        self.worlds = {World(frozenset(), frozenset())}
        # A change that has failed stays here, because it can take effect at any later time.
        self.pending: list[Call] = []
        # For each call that has ended, the time of its end and the worlds that may have existed until then. `roll_back` returns to them.
        self.past: list[tuple[float, set[World]]] = []

    def guess(self) -> Tree:
        """One of the possible trees, from which to choose arguments. There is only one if no call is pending and no restore has lost one."""
        # The order of the set depends on memory addresses. If it broke ties, a replay would differ.
        trees = (sorted(world.tree) for world in self.worlds)
        return dict(max(trees, key=lambda tree: (len(tree), [(path, content is None, content or b"") for path, content in tree])))

    def check(self, perform: Callable[[], object], *steps: Step, is_read: bool = False) -> Any:
        """Performs a call, and returns its result or `REFUSED`."""
        self.pending.append(call := Call(steps, is_read, len(steps)))
        if len(changes := [it for it in self.pending if not it.is_read]) > 1:
            for change in changes:
                change.fragile_from = min(change.fragile_from, 1)
        try:
            result = perform()
        except Refused:
            result = REFUSED
        except Failed:
            if is_read and call in self.pending:
                self._remove(call, self.worlds)
            raise
        if call in self.pending:
            self._explain(call, hashable(result))
        return result

    def roll_back(self, since: float) -> None:
        # Reads in progress are no longer checked, because their results may come from before or after the restore.
        self.pending = [call for call in self.pending if not call.is_read]
        for call in self.pending:
            call.fragile_from = 0
        self.worlds = {world.keeping(self.pending) for world in self.worlds.union(*(worlds for at, worlds in self.past if at >= since))}

    def _explain(self, call: Call, result: object) -> None:
        reachable, queue = set(self.worlds), list(self.worlds)
        while queue:
            world = queue.pop()
            found = {it for pending in self.pending for it in world.successors(pending)} - reachable
            reachable |= found
            queue += found
        self.past.append((time.monotonic(), reachable))
        if not (explaining := {world for world in reachable if (call, len(call.steps), result) in world.progress}):
            allowed = {brief(it[2]) for world in reachable for it in world.progress if it[:2] == (call, len(call.steps))}
            what, tree = " ".join(map(brief, call.steps[-1])), {path: brief(content) for path, content in self.guess().items()}
            raise Violation("bytes: no order of the calls explains a result", f"{what} in {self.name} gives {brief(result)}, not {allowed}: {tree}")
        self._remove(call, explaining)

    def _remove(self, call: Call, worlds: set[World]) -> None:
        self.pending.remove(call)
        self.worlds = {world.keeping(self.pending) for world in worlds}
