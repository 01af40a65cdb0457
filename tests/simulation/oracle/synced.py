"""What a file may contain if one writer after another appends to it with hsync."""

import math
import time
from dataclasses import dataclass, field
from typing import NamedTuple

from tests.simulation.outcomes import Violation


class Bounds(NamedTuple):
    """A prefix of `content` with at least `length` bytes, or no file if `content` is `None`."""

    length: int
    content: bytes | None

    def allows(self, found: bytes | None) -> bool:
        if found is None or self.content is None:
            return found is self.content
        return len(found) >= self.length and self.content.startswith(found)

    def __repr__(self) -> str:
        return "no file" if self.content is None else f"{self.length} to {len(self.content)} bytes"


def check(name: str, found: bytes | None, allowed: list[Bounds]) -> None:
    if not any(it.allows(found) for it in allowed):
        is_written = found is None or any(it._replace(length=0).allows(found) for it in allowed)
        rule = "bytes: a file lacks an acknowledged hsync" if is_written else "bytes: a file has bytes that it must not have"
        raise Violation(rule, f"{name} {'is missing' if found is None else f'has {len(found)} bytes'}, but may only be {allowed}")


@dataclass(eq=False)
class Version:
    """The state of the file under one lease, or the absence of the file."""

    # The content, including all that the writer has tried to append.
    content: bytes | None
    # The length of the file when the lease began.
    start: int
    # The times and lengths of the acknowledgements.
    synced: list[tuple[float, int]] = field(default_factory=list)
    # A read that begins at this time or later must not see this version.
    replaced: float = math.inf
    # The length at which another client closed the file by recovering the lease.
    recovered: float = math.inf

    def has_grown(self) -> bool:
        return self.bounds(math.inf).length > self.start

    def bounds(self, began: float) -> Bounds:
        return Bounds(next((length for at, length in reversed(self.synced) if at <= began), self.start), self.content)


class SyncedFile:
    def __init__(self, name: str) -> None:
        self.name, self.versions = name, [Version(None, 0)]

    def possible(self, began: float) -> list[Bounds]:
        """What a read may return if it began at `began` and ends now."""
        return [it.bounds(began) for it in self.versions if it.replaced > began]

    def propose(self, content: bytes | None) -> Version:
        self.versions.append(Version(content, len(content or b"")))
        return self.versions[-1]

    def acknowledge(self, version: Version) -> None:
        """Records that the file has all of the version's content, which replaces the earlier versions."""
        version.synced.append((time.monotonic(), len(version.content or b"")))
        self._check_fence(version)
        for earlier in self.versions[: self.versions.index(version)]:
            earlier.replaced = min(earlier.replaced, time.monotonic())

    def seal(self, content: bytes) -> Version:
        """Records that all earlier leases have ended, and that a read has found `content` since."""
        for version in self.versions:
            if version.replaced == math.inf:
                version.recovered = len(content)
                self._check_fence(version)
        self.acknowledge(version := self.propose(content))
        return version

    def roll_back(self, since: float) -> None:
        for version in self.versions:
            version.synced = [it for it in version.synced if it[0] < since]
            if version.replaced >= since:
                version.replaced = version.recovered = math.inf

    def _check_fence(self, version: Version) -> None:
        if version.synced and (length := version.synced[-1][1]) > version.recovered:
            details = f"{self.name} was recovered with {version.recovered} bytes, but {length} are acknowledged"
            raise Violation("bytes: a writer succeeds without its lease", details)
