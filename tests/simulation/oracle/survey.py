"""Lets every user try every file of a bucket through every interface, around and during the actions on it."""

import contextlib
import dataclasses
import random
import threading
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Protocol

from tests.simulation.clients.file_system import Refused
from tests.simulation.oracle.access import ANY_CONTENT, SNAPSHOTS, TRASH, Access, Change, View, ineffective_denials, is_within
from tests.simulation.oracle.latency import Disturbance
from tests.simulation.outcomes import Failed, Inapplicable, Violation
from tests.simulation.run import Run

# A probe takes a user and a path. It returns whether the user can read the path, or `None` if the path does not exist.
Probe = Callable[[str, str], bool | None]
# Only this share of the reads also runs a command, because a command costs as much as twenty requests.
COMMAND_SHARE = 0.03
# A survey reads only this share of the snapshot files that the action does not concern. The others keep their recorded readers, so a later survey
# still sees a difference.
SNAPSHOT_SHARE = 0.2


class Bucket(Protocol):
    readers: Sequence[str]
    interfaces: Mapping[str, Probe]
    commands: Mapping[str, Probe]

    def listing(self, is_whole: bool = True) -> View:
        """The entries of the bucket. Snapshots and trash are included only if `is_whole` is set."""

    def contradictions(self, view: View) -> Iterable[Violation]:
        """The contradictions between who can read an entry and the permissions that it shows."""


class Survey:
    """Watches who can read what in one bucket. The actions on the bucket take turns, so that each difference has one cause."""

    def __init__(self, run: Run, bucket: Bucket) -> None:
        self.run, self.bucket, self.access = run, bucket, Access()
        self._choice, self._lock = random.Random(run.plan.schedule), threading.RLock()
        # The action whose result has not been checked yet.
        self._pending: tuple[str, Change] | None = None
        # A failed request can still take effect as long as one of these disturbances lasts.
        self._doubts: list[Disturbance] = []
        self._changed_at: dict[str, float] = {}
        self._ended_disturbances = 0
        self.access.accept(self._read(bucket.listing(), "the start"))

    @contextlib.contextmanager
    def turn(self) -> Iterator[View]:
        with self._lock:
            if self._pending:
                self.check()
            yield self.access.view

    @contextlib.contextmanager
    def changing(self, what: str, change: Change) -> Iterator[None]:
        """Declares what the block may change, and checks the result. Call this within a `turn`.

        A refused action raises `Inapplicable`, but it too must change nothing beyond its declaration."""
        if self._pending:
            raise Inapplicable
        self.run.log(what)
        self._pending = pending = what, dataclasses.replace(change, denies={})
        try:
            yield
        except Failed:
            self._doubts = self.run.latency.since(time.monotonic())
            time.sleep(1)
            raise
        except Refused:
            self.check()
            raise Inapplicable from None
        if self._pending is pending:
            self._pending = what, change
        time.sleep(change.cache_seconds)
        self.check()

    def check(self) -> None:
        with self._lock:
            if self._has_doubts():
                raise Inapplicable
            pending = self._pending
            what, change = pending or ("no action", Change())
            listing = self.bucket.listing()
            skipped = self._skipped(listing, change) if pending else {}
            view = self._read({path: it for path, it in listing.items() if path not in skipped}, what) | skipped
            if self._pending is not pending:
                raise Inapplicable
            found = [*self.access.gains(view, change), *self.access.losses(view, change), *ineffective_denials(view, change)]
            self._report(f"after {what}", [*found, *self.bucket.contradictions(view)])
            self._changed_at |= dict.fromkeys([*change.paths, *change.replaces], time.monotonic())
            self.access.accept(view)
            self._pending = None

    def check_at_last(self) -> None:
        """Waits until no failed request can still take effect, and checks everything. Call this when the faults have ended."""
        while self._has_doubts():
            time.sleep(1)
        self.check()

    def check_midway(self, seen: list[View]) -> None:
        """Checks that access has not grown while the client of an action is stopped. `seen` collects the listings that were checked."""
        pending, listing = self._pending, self.bucket.listing(is_whole=False)
        if pending and listing not in seen and not self._has_doubts():
            seen.append(listing)
            what, change = pending
            view = self._read({path: it for path, it in listing.items() if is_within(path, *change.paths, *change.replaces)}, None)
            if self.bucket.listing(is_whole=False) == listing and self._pending is pending:
                self._report(f"while {what}", self.access.gains(view, change))

    def glance(self) -> None:
        """Checks one file for one user, or everything if a fault or a procedure has ended."""
        if not self._lock.acquire(blocking=False):
            return
        try:
            ended = sum(it.ended <= time.monotonic() for it in self.run.latency.disturbances)
            files = [path for path, it in self.access.view.items() if it.content is not None and not is_within(path, TRASH)]
            if self._pending or ended > self._ended_disturbances:
                self._ended_disturbances = ended
                self.check()
            elif files:
                path, user = self._choice.choice(files), self._choice.choice(self.bucket.readers)
                answers = self._try(user, path)
                if set(answers.values()) != {user in self.access.view[path].readers} and not self._pending:
                    self.run.report(Violation("access: it changes by itself", f"{user} reads {path}: {answers}"))
        finally:
            self._lock.release()

    def roll_back(self, since: float) -> None:
        _, last = self._pending or ("", Change())
        paths = [*last.paths, *last.replaces, *(path for path, changed in self._changed_at.items() if changed >= since)]
        self._pending = "a restore of the OM", Change(paths, ANY_CONTENT, sets_permission=True)
        self._doubts = self.run.latency.since(time.monotonic())

    def _has_doubts(self) -> bool:
        """Whether a failed request may still take effect, or may have done so too recently for the cache of a gateway."""
        cache_seconds = self._pending[1].cache_seconds if self._pending else 0
        return any(it.recovered + cache_seconds >= time.monotonic() for it in self._doubts)

    def _skipped(self, listing: View, change: Change) -> View:
        return {
            path: entry
            for path, entry in self.access.view.items()
            if is_within(path, SNAPSHOTS) and not is_within(path, *change.paths)
            if listing.get(path) == entry._replace(readers=frozenset()) and self._choice.random() > SNAPSHOT_SHARE
        }

    def _try(self, user: str, path: str) -> dict[str, bool | None]:
        sampled = {name: probe for name, probe in self.bucket.commands.items() if self._choice.random() < COMMAND_SHARE / len(self.bucket.commands)}
        return {name: probe(user, path) for name, probe in {**self.bucket.interfaces, **sampled}.items()}

    def _read(self, listing: View, after: str | None) -> View:
        """Adds to each file the users who can read it. All interfaces must agree, except in the middle of an action, where `after` is `None`."""
        view, pending = {}, self._pending
        for path, entry in listing.items():
            answers = {user: self._try(user, path) for user in self.bucket.readers if entry.content is not None}
            if any(None in it.values() for it in answers.values()):
                continue
            view[path] = entry._replace(readers=frozenset(user for user, it in answers.items() if any(it.values())))
            if after and self._pending is pending and any(len(set(it.values())) > 1 for it in answers.values()):
                self._report(f"after {after}", [Violation("access: the interfaces disagree", f"{path} with {entry.permission}: {answers}")])
        return view

    def _report(self, when: str, violations: Iterable[Violation]) -> None:
        for violation in violations:
            self.run.report(Violation(violation.rule, f"{when}: {violation.details}"))
