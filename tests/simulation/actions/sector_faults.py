"""Files with sectors of zeros, such as a torn append leaves, or a disk that has lost synced data."""

import contextlib
import os
import pathlib
import random
import re
import time

from tests.harness import logs
from tests.simulation.catalog import action
from tests.simulation.fault import Fault
from tests.simulation.outcomes import Inapplicable

SECTOR_BYTES = 512
# Only RocksDB's manifests are damaged. Among the files that daemons append to, only they have a synced end that other files can prove.
MANIFEST = re.compile(r"MANIFEST-\d+")


class Sectors(Fault):
    """No data are lost for good, so this feature also runs on one machine, where no replica can hide a daemon that drops rows."""

    NAME, CHANCE, EXCLUDES = "sectors", 0.1, ("real-time",)

    def choose_file(self, name: str, choice: random.Random) -> pathlib.Path:
        descriptors = pathlib.Path(f"/proc/{self.site.processes[name].child.pid}/fd").iterdir()
        if not (files := sorted({file for it in descriptors if MANIFEST.fullmatch((file := pathlib.Path(os.path.realpath(it))).name)})):
            raise Inapplicable
        return choice.choice(files)

    @action()
    def tear_append(self, choice: random.Random) -> None:
        """Adds a torn record to a manifest, because a power cut rarely hits such an append. The daemon must start without help."""
        file = self.choose_file(name := self.choose_storage_daemon(choice), choice)
        with self.hitting("torn append", [name]):
            self.site.crash(name)
            with contextlib.suppress(FileNotFoundError):
                end, length = file.stat().st_size, choice.randint(SECTOR_BYTES + 8, 4 * SECTOR_BYTES)
                # The record begins with a checksum, the length, and the type of an unfragmented record.
                record = choice.randbytes(4) + length.to_bytes(2, "little") + b"\x01" + choice.randbytes(length)
                gap = choice.choice([0, -end % SECTOR_BYTES])
                # A disk may also have written the sectors after one that it has lost.
                gap_end = choice.choice([len(record), min(len(record), -end % SECTOR_BYTES + SECTOR_BYTES)])
                self.overwrite(file, end, record[:gap].ljust(gap_end, b"\0") + record[gap_end:])
                if choice.random() < 0.5:
                    self.run.ozone("debug", "ldb", "--db", file.parent, "list_column_families")
            self.start_again([name], choice)

    @action()
    def lose_synced_end(self, choice: random.Random) -> None:
        """Zeroes the synced end of a manifest. The daemon may refuse to start until the file is repaired, but must lose nothing."""
        file = self.choose_file(name := self.choose_storage_daemon(choice), choice)
        self.expect_errors([name], [re.escape(file.name), *logs.VOLUME_FAILED])
        with self.hitting("lost sectors", [name]):
            choice.choice([self.site.crash, self.site.down])(name)
            with contextlib.suppress(FileNotFoundError):
                intact = file.read_bytes()
                offset = max(0, (len(intact) - 1) // SECTOR_BYTES - choice.choice([0, 0, 1, 7])) * SECTOR_BYTES
                self.overwrite(file, offset, bytes(len(intact) - offset))
                self.site.up(name)
                time.sleep(choice.uniform(3, 9))
                self.site.crash(name)
                self.overwrite(file, offset, intact[offset:])
            self.start_again([name], choice)

    def overwrite(self, file: pathlib.Path, offset: int, content: bytes) -> None:
        self.run.log(f"overwriting {len(content)} bytes of {file} from byte {offset} on")
        with file.open("r+b", buffering=0) as data:
            os.pwrite(data.fileno(), content, offset)
            os.fsync(data)
