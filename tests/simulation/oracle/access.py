"""Access grows only through an action that declares it, and no user loses access unless an action declares that too.

The oracle compares who can read what before and after an action. It follows content to whatever name it gets. Each content has a length of its
own, so a listing identifies it.
"""

import re
from collections.abc import Collection, Container, Iterator, Mapping, Set
from dataclasses import dataclass, field
from typing import NamedTuple

from tests.simulation.outcomes import Violation

ANONYMOUS = "anonymous"
USERS = ("alice", "bob", "carol")
EVERYBODY = frozenset({*USERS, ANONYMOUS})
ANY_CONTENT = range(1 << 62)
SNAPSHOTS, TRASH = ".snapshot", ".Trash"


class Permission(NamedTuple):
    """The permissions of an entry, as a listing shows them."""

    owner: str
    group: str = ""
    mode: str = ""
    has_acl: bool = False


class Entry(NamedTuple):
    # The length that identifies the content, or `None` for a directory.
    content: int | None
    permission: Permission
    readers: frozenset[str] = frozenset()


# The entries of a bucket by their paths, including those of its snapshots and its trash.
View = dict[str, Entry]


def is_within(path: str, *roots: str) -> bool:
    return any(path == root or path.startswith(f"{root}/") for root in roots)


def contents(view: View, *roots: str) -> set[int]:
    return {entry.content for path, entry in view.items() if entry.content is not None and is_within(path, *roots)}


@dataclass(frozen=True)
class Change:
    """What the manual lets an action change. If the user lacks the permission for the action, the `Change` is empty."""

    # Files may appear, disappear or lose readers only below these paths.
    paths: Collection[str] = ()
    # Below `paths`, the contents in `publishes` may gain the readers in `to`.
    publishes: Container[int] = ()
    to: Set[str] = EVERYBODY
    # Whether the action may set owners, groups and modes. If not, content keeps them wherever it goes.
    sets_permission: bool = False
    # The content that each of these paths may get, new or the same again. It must have exactly the access of the file that it replaces.
    replaces: Mapping[str, int] = field(default_factory=dict)
    # If the action succeeds, these users can read nothing below these paths.
    denies: Mapping[str, Set[str]] = field(default_factory=dict)
    # For how long a gateway may still answer from its cache, as if the action had not happened.
    cache_seconds: float = 0


class Access:
    def __init__(self) -> None:
        self.view: View = {}
        # The entries that had each content when it was last seen.
        self._copies: dict[int, list[Entry]] = {}

    def accept(self, view: View) -> None:
        self.view = view
        for content in {entry.content for entry in view.values() if entry.content is not None}:
            self._copies[content] = [entry for entry in view.values() if entry.content == content]

    def gains(self, view: View, change: Change) -> Iterator[Violation]:
        """Yields a violation for each undeclared gain of readers. Unlike `losses`, this check is also valid in the middle of an action."""
        for path, entry in view.items():
            is_published = entry.content is not None and entry.content in change.publishes and is_within(path, *change.paths)
            former = [it.readers for it in self._origins(path, entry, change)]
            if gained := entry.readers.difference(change.to if is_published else (), *former):
                yield Violation("access: it grows unasked", f"{path} is now read by {sorted(gained)}, with {entry.permission}")

    def losses(self, view: View, change: Change) -> Iterator[Violation]:
        for path, before in self.view.items():
            # The OM empties the trash by itself.
            if before.content is None or is_within(path, TRASH, *change.paths):
                continue
            if path not in view or view[path].content not in (before.content, change.replaces.get(path)):
                yield Violation("access: a file is changed without permission", f"{path} was {before}, and is {view.get(path)}")
            elif lost := before.readers - view[path].readers:
                yield Violation("access: it is lost unasked", f"{path} is no longer read by {sorted(lost)}")
        for path, entry in view.items():
            former = [it.permission for it in self._origins(path, entry, change)]
            if former and entry.permission not in former and not (change.sets_permission and is_within(path, *change.paths)):
                yield Violation("access: an owner or a mode changes unasked", f"{path} had {former[0]}, and has {entry.permission}")

    def _origins(self, path: str, entry: Entry, change: Change) -> list[Entry]:
        """The earlier entries from which this entry may have inherited its access."""
        before = self.view.get(path)
        if before and not is_within(path, *change.paths) and entry.content in (before.content, change.replaces.get(path, before.content)):
            return [before]
        return [] if entry.content is None else self._copies.get(entry.content, [])


def false_announcements(printed: str, bucket: str, without: View, within: View) -> Iterator[Violation]:
    """Compares what the dry run for the single account has printed with the views `without` and `within` that mode.

    Each line of the dry run names one object, and counts the others."""
    lines = re.findall(rf"^(.+) would \w+ s3:GetObject(?:, \S+)* on {bucket}/(\S+)(?: and (\d+) more)?$", printed, re.MULTILINE)
    paths = sorted(path for path in without.keys() & within.keys() if not is_within(path, SNAPSHOTS))
    for user in sorted(EVERYBODY):
        lost = [path for path in paths if user in without[path].readers - within[path].readers]
        own = {path: 1 + int(more or 0) for who, path, more in lines if who.split()[0] == user}
        # A grant to a group is announced only for the group.
        of_groups = sum(1 + int(more or 0) for who, _, more in lines if user != ANONYMOUS and who.split()[0] not in USERS)
        if gained := [path for path in paths if user in within[path].readers - without[path].readers]:
            yield Violation("access: it grows unasked", f"{user} reads {gained} only in a single account")
        if sum(own.values()) + of_groups < len(lost):
            yield Violation("access: a dry run is incomplete", f"{user} reads {lost} only outside a single account, after:\n{printed}")
        if own.keys() - set(lost) or sum(own.values()) > len(lost):
            yield Violation("access: a dry run overstates", f"{user} reads only {lost} just outside a single account, after:\n{printed}")


def ineffective_denials(view: View, change: Change) -> Iterator[Violation]:
    for root, users in change.denies.items():
        for path, entry in view.items():
            if is_within(path, root) and entry.readers & users:
                yield Violation("access: a denial has no effect", f"{path} is read by {sorted(entry.readers & users)}")
