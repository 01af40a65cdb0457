"""What an object may contain. Each upload has a distinct size, which determines its bytes, so even a listing shows which upload a key has."""

import contextlib
import functools
import hashlib
import random
import time
from collections.abc import Callable, Iterator

from tests.simulation.oracle.history import History, Write
from tests.simulation.outcomes import Violation

MB = 1 << 20
# The sizes of objects, with their weights. They lie around the limits of a small block, a cell, a stripe and a chunk.
SIZE_WEIGHTS = {0: 3, 100: 15, 10_000: 25, 65_535: 15, 150_000: 25, 600_000: 7, MB: 5, 3 * MB: 2, 4 * MB: 2, 9 * MB: 0.5}
# The pattern repeats after a prime number of bytes, so that no two chunks or cells are equal.
PATTERN_BYTES = 1_000_003


@functools.cache
def _pattern() -> bytes:
    return random.Random(0).randbytes(PATTERN_BYTES)


def noise(seed: int, size: int) -> bytes:
    start = seed * 7919 % PATTERN_BYTES
    return (_pattern() * ((start + size) // PATTERN_BYTES + 1))[start : start + size]


def content(size: int) -> bytes:
    return noise(size, size)


def etag(size: int) -> str:
    return f'"{hashlib.md5(content(size)).hexdigest()}"'


def check_content(name: str, size: int, data: bytes, start: int = 0, end: int | None = None) -> None:
    if data != (expected := content(size)[start:end]):
        first = next((at for at, pair in enumerate(zip(data, expected)) if pair[0] != pair[1]), min(len(data), len(expected)))
        raise Violation(
            "bytes: a read returns what was never written", f"{name} of {size} bytes differs at {start + first}, in {len(data)} from {start}"
        )


class Sizes:
    def __init__(self) -> None:
        self.taken: set[int] = set()

    def near(self, size: int) -> int:
        while size in self.taken:
            size += 1
        self.taken.add(size)
        return size

    def draw(self, choice: random.Random, size_max: int = max(SIZE_WEIGHTS)) -> int:
        return self.near(min(size_max, choice.choices(list(SIZE_WEIGHTS), list(SIZE_WEIGHTS.values()))[0]))


class Key(History[int | None]):
    """The sizes that an object may have, or `None` if it may be absent."""

    def __init__(self, bucket: str, key: str) -> None:
        super().__init__(f"/{bucket}/{key}", None)
        self.bucket, self.key = bucket, key
        # Each copy that may still read this key has a callback here, which learns of every new size.
        self._copies: list[Callable[[int | None], None]] = []

    def _announce(self, size: int | None) -> None:
        for offer in self._copies:
            offer(size)

    @contextlib.contextmanager
    def writing(self, value: int | None) -> Iterator[Write[int | None]]:
        self._announce(value)
        with super().writing(value) as write:
            yield write

    def roll_back(self, since: float) -> None:
        """Also offers the restored sizes to the pending copies, because a copy that waits through the restore reads its source afterwards."""
        super().roll_back(since)
        for size in self.possible(time.monotonic()):
            self._announce(size)

    def copy_from(self, source: "Key", request: Callable[[], bool]) -> bool:
        """Records a copy, which may get any object that the source has while it runs. `request` performs it and returns whether it has copied."""
        began = time.monotonic()
        writes: list[Write[int | None]] = []

        def offer(size: int | None) -> None:
            if size is not None and all(write.value != size for write in writes):
                writes.append(Write(size, began))
                self.writes.append(writes[-1])
                self._announce(size)

        source._copies.append(offer)
        for size in source.possible(began):
            offer(size)
        has_copied = request()
        source._copies.remove(offer)
        if has_copied and not writes:
            raise Violation("bytes: an acknowledged write is lost or undone", f"{source.name} is copied after its deletion")
        if has_copied:
            self._settle(writes, began)
        for write in writes:
            write.ended = min(write.ended, time.monotonic())
            if not has_copied:
                write.reject()
        return has_copied

    def check_read(self, began: float, data: bytes | None) -> None:
        self.check(began, None if data is None else len(data))
        if data is not None:
            check_content(self.name, len(data), data)

    def check_other_than(self, began: float, size: int | None) -> None:
        """Checks a request that was refused because the key does not have this size. A retry must not be refused because of its own effect."""
        if set(self.possible(began)) == {size}:
            raise Violation("bytes: a condition that holds is refused", f"{self.name} has been {size} throughout")
