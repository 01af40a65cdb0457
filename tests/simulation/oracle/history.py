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
    # When it was acknowledged or first read. A failed write can take effect at any later time.
    ended: float = math.inf
    # A read that begins then or later must not return it. No virtual time passes between a response and the next request.
    replaced: float = math.inf

    def reject(self) -> None:
        """The cluster has refused it, so it has had no effect."""
        self.replaced = -math.inf


class History(Generic[T]):
    """A register with concurrent readers and writers. Give each write another value."""

    def __init__(self, name: str, initial: T) -> None:
        self.name = name
        self.writes = [Write(initial, -math.inf, -math.inf)]
        self.rolled_back = -math.inf

    @contextlib.contextmanager
    def writing(self, value: T) -> Iterator[Write[T]]:
        """The write is acknowledged unless the block raises or rejects it."""
        write = Write(value, time.monotonic())
        self.writes.append(write)
        yield write
        if write.replaced != -math.inf:
            self._settle([write], write.began)

    def possible(self, began: float) -> list[T]:
        """What a read may return that has begun then, and ends now."""
        return [write.value for write in self.writes if write.replaced > began]

    def check(self, began: float, value: T) -> None:
        """Call this when a read ends."""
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
        """One of `current` was the value at some moment since `began`."""
        now = time.monotonic()
        for write in self.writes:
            if write.ended <= began and not any(write is it for it in current):
                write.replaced = min(write.replaced, now)
        if len(current) == 1:
            current[0].ended = min(current[0].ended, now)
