"""A client that writes while the test changes the cluster."""

import hashlib
import itertools
import random
import threading
import time
from collections.abc import Sequence
from typing import Self

from tests.interop.shell import Shell

STOP_SECONDS_MAX = 180


class Writer(threading.Thread):
    """Puts keys during a `with` block, in which no other thread may use `shell`. `sizes` and `options` are used in rotation."""

    def __init__(self, shell: Shell, prefix: str, sizes: Sequence[int], pause: float = 0, options: Sequence[str] = ("",)) -> None:
        super().__init__(daemon=True)
        self.shell, self.prefix, self.sizes, self.pause, self.options = shell, prefix, sizes, pause, options
        # The SHA-256 of each key.
        self.acknowledged: dict[str, bytes] = {}
        self.failed: list[str] = []
        self.times: list[tuple[float, float]] = []
        self.stopping = threading.Event()
        self.error: Exception | None = None

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(self, failure: object, *_: object) -> None:
        self.stopping.set()
        if not failure:
            self.join(STOP_SECONDS_MAX)
            assert not self.is_alive(), "the last put has not ended"
            assert self.error is None

    def run(self) -> None:
        try:
            for number, size, options in zip(itertools.count(), itertools.cycle(self.sizes), itertools.cycle(self.options)):
                self.put(f"{self.prefix}{number:04}", size, options)
                if self.stopping.wait(self.pause):
                    return
        except Exception as error:
            self.error = error

    def put(self, key: str, size: int, options: str) -> None:
        content = random.Random(key).randbytes(size)
        (self.shell.work / "written").write_bytes(content)
        began = time.monotonic()
        answer = self.shell.attempt(f"sh key put {key} written {options}")
        self.times.append((began, time.monotonic()))
        if answer.code == 0:
            self.acknowledged[key] = hashlib.sha256(content).digest()
        else:
            self.failed.append(f"{key}: {answer.err.strip()[-300:]}")

    def await_keys(self, count: int, seconds: float) -> None:
        """Waits until `count` more keys are acknowledged."""
        goal, end = len(self.acknowledged) + count, time.monotonic() + seconds
        while len(self.acknowledged) < goal:
            assert self.error is None
            assert time.monotonic() < end, f"{count} keys were not written within {seconds} s; last failures: {self.failed[-2:]}"
            time.sleep(0.1)

    def slowest_put_seconds(self, since: float) -> float:
        return max((end - began for began, end in self.times if end > since), default=0)

    def verify(self, reader: Shell) -> None:
        """Every acknowledged key reads back."""
        corrupt = [key for key, digest in self.acknowledged.items() if hashlib.sha256(reader.read(key)).digest() != digest]
        assert not corrupt
