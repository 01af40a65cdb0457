"""A credential works exactly as long as all the facts from which it was derived still hold."""

import collections
import contextlib
import itertools
import math
import time
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass

from tests.simulation.clients.file_system import Refused
from tests.simulation.oracle.history import History, Write
from tests.simulation.outcomes import Inapplicable, Violation

# The value of a fact, such as `the secret of dana`, is `ABSENT`, `PRESENT`, or a number that is new after each change.
ABSENT, PRESENT = 0, 1
# The value that a credential needs of each fact. A fact has several if its value was uncertain when the credential was issued.
Conditions = Mapping[str, frozenset[int]]
# SigV4 tolerates this much clock skew.
SKEW_SECONDS_MAX = 900


def present(*facts: str) -> dict[str, frozenset[int]]:
    return dict.fromkeys(facts, frozenset([PRESENT]))


@dataclass(frozen=True)
class Credential:
    name: str
    works: Callable[[], bool]
    conditions: Conditions
    expires: float = math.inf


class Ledger:
    def __init__(self, cache_seconds: float) -> None:
        self.cache_seconds = cache_seconds
        self._facts: dict[str, History[int]] = collections.defaultdict(lambda: History("", ABSENT))
        self._numbers = itertools.count(PRESENT + 1)

    def possible(self, fact: str, since: float | None = None) -> frozenset[int]:
        return frozenset(self._facts[fact].possible(since or time.monotonic()))

    def is_absent(self, fact: str) -> bool:
        return self.possible(fact) == {ABSENT}

    def unchanged(self, fact: str, since: float | None = None) -> dict[str, frozenset[int]]:
        return {fact: self.possible(fact, since) - {ABSENT}}

    def may_hold(self, conditions: Conditions) -> bool:
        return all(self.possible(fact) & needed for fact, needed in conditions.items())

    def doubt(self, fact: str) -> None:
        self._facts[fact].writes.append(Write(ABSENT, time.monotonic()))

    def new(self) -> int:
        return next(self._numbers)

    @contextlib.contextmanager
    def setting(self, values: Mapping[str, int]) -> Iterator[dict[str, frozenset[int]]]:
        """Records that the block sets these facts, and yields the conditions that they keep the new values. A refusal becomes `Inapplicable`."""
        with contextlib.ExitStack() as stack:
            writes = [stack.enter_context(self._facts[fact].writing(value)) for fact, value in values.items()]
            try:
                yield {fact: frozenset([value]) for fact, value in values.items()}
            except Refused:
                for write in writes:
                    write.reject()
                raise Inapplicable from None

    def check(self, credential: Credential, skew_seconds: float = SKEW_SECONDS_MAX) -> None:
        began, works = time.monotonic(), credential.works()
        values = {fact: self.possible(fact, began - self.cache_seconds) for fact in credential.conditions}
        ended = [fact for fact, needed in credential.conditions.items() if not values[fact] & needed]
        ended += ["its lifetime"] * (began > credential.expires + skew_seconds)
        is_certain = all(len(values[fact] | needed) == 1 for fact, needed in credential.conditions.items())
        if works and ended:
            raise Violation("access: a credential works without its basis", f"{credential.name} lacks {', '.join(ended)}")
        if not works and not ended and is_certain and time.monotonic() < credential.expires - skew_seconds:
            raise Violation("access: a valid credential is rejected", credential.name)

    def roll_back(self, since: float) -> None:
        for history in self._facts.values():
            history.roll_back(since)
