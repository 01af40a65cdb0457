"""What each sector of a block volume may contain (docs/clients/block-volumes.md, "Durability")."""

import math
import time
from dataclasses import dataclass

from tests.simulation.outcomes import Violation

SECTOR = 512


@dataclass
class Overwritten:
    offset: int
    data: bytes
    # When the write that replaced these data became durable.
    flushed: float = math.inf


class Sectors:
    def __init__(self, name: str, data: bytes) -> None:
        self.name, self.data = name, bytearray(data)
        self.overwritten: list[Overwritten] = []

    def write(self, offset: int, data: bytes) -> Overwritten:
        """Records a write. Call this before the request is sent, because the write can take effect from then on."""
        start, end = offset & -SECTOR, (offset + len(data) + SECTOR - 1) & -SECTOR
        self.overwritten.append(Overwritten(start, bytes(self.data[start:end])))
        self.data[offset : offset + len(data)] = data
        return self.overwritten[-1]

    def flush(self) -> None:
        now = time.monotonic()
        for old in self.overwritten:
            old.flushed = min(old.flushed, now)

    def check(self, offset: int, data: bytes, since: float | None = None) -> None:
        """Checks the result of a read. If `since` is given, the result may lack any write that was not durable at that time."""
        if data == self.data[offset : offset + len(data)]:
            return
        # In real time, the guest's thread can record a write during the comparison.
        known = self.frozen()
        earlier = [old for old in known.overwritten if since is not None and old.flushed >= since]
        for at in range(offset, offset + len(data), SECTOR):
            sector = data[at - offset : at - offset + SECTOR]
            if not known.data.startswith(sector, at) and not self._had(earlier, at, sector):
                was_written = self._had(known.overwritten, at, sector)
                rule = "bytes: an acknowledged write is lost or undone" if was_written else "bytes: a read returns what was never written"
                raise Violation(rule, f"{self.name} has {sector[:8].hex()} instead of {known.data[at : at + 8].hex()} in the sector at {at}")

    @staticmethod
    def _had(earlier: list[Overwritten], at: int, sector: bytes) -> bool:
        return any(old.offset <= at and old.data.startswith(sector, at - old.offset) for old in earlier)

    def frozen(self) -> "Sectors":
        """A copy that later writes do not change."""
        copy = Sectors(self.name, self.data)
        copy.overwritten = list(self.overwritten)
        return copy
