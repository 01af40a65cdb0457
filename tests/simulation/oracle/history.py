"""The values that a read of one name may return."""

import contextlib
import math
import time
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Generic, TypeVar

from tests.simulation.outcomes import Violation

T = TypeVar("T")


@dataclass
class Write(Generic[T]):
    value: T
    began: float
    # When the write was acknowledged or first read. A failed write has no end, because it can take effect at any later time.
    ended: float = math.inf
    # A read that begins at this time or later must not return the value. The time itself counts, because no virtual time passes between a response
    # and the next request.
    replaced: float = math.inf

    def reject(self) -> None:
        """Records that the cluster has refused the write, so that no read may return its value."""
        self.replaced = -math.inf


class History(Generic[T]):
    """A register with concurrent readers and writers. Give each write a distinct value, so that a read identifies the write."""

    def __init__(self, name: str, initial: T) -> None:
        self.name = name
        self.writes = [Write(initial, -math.inf, -math.inf)]
        self.rolled_back = -math.inf

    @contextlib.contextmanager
    def writing(self, value: T) -> Iterator[Write[T]]:
        """Records a write that the block performs. It counts as acknowledged unless the block raises or rejects it."""
        write = Write(value, time.monotonic())
        self.writes.append(write)
        yield write
        if write.replaced != -math.inf:
            self._settle([write], write.began)

    def possible(self, began: float) -> list[T]:
        """The values that a read may return if it began at `began` and ends now."""
        return [write.value for write in self.writes if write.replaced > began]

    def check(self, began: float, value: T) -> None:
        """Checks the result of a read. Call this as soon as the read ends."""
        sources = [write for write in self.writes if write.replaced > began and write.value == value]
        if not sources:
            is_known = any(write.value == value for write in self.writes)
            rule = "bytes: an acknowledged write is lost or undone" if is_known else "bytes: a read returns what was never written"
            raise Violation(rule, f"{self.name} is {value!r:.200}, and may only be one of {self.possible(began)!r:.600}")
        # A read that has waited through a restore may have its result from the abandoned history, so it says nothing about the present.
        if began >= self.rolled_back:
            self._settle(sources, began)

    def roll_back(self, since: float) -> None:
        self.rolled_back = time.monotonic()
        for write in self.writes:
            if write.replaced >= since:
                write.replaced = math.inf

    def _settle(self, current: list[Write[T]], began: float) -> None:
        """Records that one of `current` was the value at some moment since `began`, so the writes that had ended before are replaced."""
        now = time.monotonic()
        for write in self.writes:
            if write.ended <= began and not any(write is it for it in current):
                write.replaced = min(write.replaced, now)
        if len(current) == 1:
            current[0].ended = min(current[0].ended, now)
