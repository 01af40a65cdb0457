"""Every write that was attempted, and from that, what a read may return."""

import collections
import contextlib
import dataclasses
import hashlib
import itertools
import math
import time
from collections.abc import Iterator

from tests.rehearsal.timeline import Timeline

SECTOR = 512


@dataclasses.dataclass
class Version:
    """`size` is `None` for a deletion. An incomplete write leaves at least `size_min` bytes."""

    name: str
    number: int
    size: int | None
    size_min: int
    began: float
    acknowledged: float = math.inf

    def content(self) -> bytes | None:
        """The bytes of the version. They begin with its name and number, and are a prefix of every longer version with the same number."""
        label = f"{self.name} version {self.number}\n".encode()
        return None if self.size is None else (label + hashlib.shake_128(label).digest(self.size))[: self.size]


class Ledger:
    """The versions of each name. A name has only one writer."""

    def __init__(self, timeline: Timeline) -> None:
        self.timeline = timeline
        self.versions: dict[str, list[Version]] = collections.defaultdict(list)
        self.numbers = itertools.count(1)

    @contextlib.contextmanager
    def writing(self, name: str, size: int | None, size_min: int | None = None, number: int = 0) -> Iterator[Version]:
        """The write is acknowledged unless the block raises an exception. Without `size_min`, it is atomic."""
        version = Version(name, number or next(self.numbers), size, (size or 0) if size_min is None else size_min, time.monotonic())
        self.versions[name].append(version)
        yield version
        version.acknowledged = time.monotonic()

    def permitted(self, name: str, began: float, ended: float) -> list[Version]:
        """The versions that a read in this interval may see, newest first. The last of them was durable before the read began."""
        found: list[Version] = []
        for version in reversed(self.versions[name]):
            if version.acknowledged <= began and self.timeline.is_durable(version.acknowledged):
                return [*found, dataclasses.replace(version, size_min=version.size or 0)]
            if version.began <= ended:
                found.append(version)
        return [*found, Version(name, 0, None, 0, -math.inf, -math.inf)]

    def check(self, name: str, data: bytes | None, began: float, ended: float, source: str) -> None:
        def matches(version: Version) -> bool:
            content = version.content()
            return content is data if content is None or data is None else len(data) >= version.size_min and content.startswith(data)

        if not any(map(matches, permitted := self.permitted(name, began, ended))):
            self.reject(data, permitted, source)

    def check_sectors(self, name: str, data: bytes, began: float, ended: float) -> None:
        """Checks a read of a disk sector by sector, because a write to a disk is atomic only for each sector."""
        permitted = self.permitted(name, began, ended)
        contents = [version.content() or bytes(len(data)) for version in permitted]
        if not all(any(data[at : at + SECTOR] == it[at : at + SECTOR] for it in contents) for at in range(0, len(data), SECTOR)):
            self.reject(data, permitted, "the disk")

    def reject(self, data: bytes | None, permitted: list[Version], source: str) -> None:
        found = "nothing" if data is None else f"{len(data)} bytes that begin with {data[:60]!r}"
        expected = " or ".join(f"version {it.number} of {it.size} bytes" for it in permitted[-3:])
        self.timeline.violate("lost or wrong data", f"{permitted[0].name}: {source} returned {found}, not {expected}")
