"""A file in the trash can be brought back for `fs.trash.interval`, and is deleted soon afterwards."""

import itertools
import random
import time
from dataclasses import dataclass

from tests.simulation.actions.file_systems import VOLUME, FileSystems
from tests.simulation.catalog import Feature, action
from tests.simulation.clients.file_system import Refused
from tests.simulation.outcomes import Failed, Inapplicable, Violation

BUCKET = f"{VOLUME}/trash"
INTERVAL_SECONDS, CHECKPOINT_SECONDS = 60, 15
# A file may go a second early, because the name of a checkpoint has only whole seconds.
KEPT_SECONDS_MIN = INTERVAL_SECONDS - 1
KEPT_SECONDS_MAX = INTERVAL_SECONDS + 3 * CHECKPOINT_SECONDS
CLIENT_KEY = "ozone.fs.trash.interval"


@dataclass(eq=False)
class Trashed:
    name: str
    content: bytes
    began: float
    ended: float


class Trash(Feature):
    NAME, CHANCE, NEEDS = "trash", 0.08, ("ofs",)
    SETTINGS = {"fs.trash.interval": INTERVAL_SECONDS / 60, "fs.trash.checkpoint.interval": CHECKPOINT_SECONDS / 60}

    def configure(self) -> None:
        """Disables the trash for the commands of the other features, so that they delete at once."""
        setting = f"<property><name>{CLIENT_KEY}</name><value>0</value></property>"
        (self.site.conf / "core-site.xml").write_text(f"<configuration>{setting}</configuration>")

    def start(self) -> None:
        self.systems, self.numbers = self.run.feature(FileSystems), itertools.count()
        self.ofs = self.systems.ofs
        self.trashed: list[Trashed] = []
        self.ofs.mkdirs(BUCKET)

    def command(self, *words: str) -> None:
        self.run.ozone("-D", f"{CLIENT_KEY}={INTERVAL_SECONDS / 60}", *words)

    @action(weight=3, covers=["fs -rm", "sh key delete"])
    def remove(self, choice: random.Random) -> None:
        directory, content = f"d{next(self.numbers)}", choice.randbytes(choice.choice([10, 20_000]))
        name, uri, began = f"{directory}/file", self.systems.uri(f"{BUCKET}/{directory}"), time.monotonic()
        with self.run.request(f"writing {name}"):
            try:
                self.ofs.put(f"{BUCKET}/{name}", content)
            except Refused as refusal:
                raise Failed(str(refusal)) from None
        self.command(*choice.choice([("fs", "-rm", f"{uri}/file"), ("fs", "-rm", "-r", uri), ("sh", "key", "delete", f"{BUCKET}/{name}")]))
        self.trashed.append(Trashed(name, content, began, time.monotonic()))

    @action(weight=0.5, covers=["fs -expunge"])
    def expunge(self, choice: random.Random) -> None:
        self.command("fs", "-expunge", "-fs", self.systems.uri("/"))

    @action(weight=2)
    def look(self, choice: random.Random) -> None:
        if not self.trashed:
            raise Inapplicable
        self.check(choice.choice(self.trashed))

    def find(self, file: Trashed) -> bytes | None:
        """Reads a file from the trash. `Current` is tried before the checkpoints are listed, because it can be renamed into one meanwhile."""

        def read(path: str) -> bytes | None:
            try:
                return self.ofs.read(f"{path}/{file.name}")
            except Refused:
                return None

        (root,) = (f"{BUCKET}/.Trash/{user}" for user in self.ofs.listing(f"{BUCKET}/.Trash"))
        return read(f"{root}/Current") or next(filter(None, (read(f"{root}/{it}") for it in self.ofs.listing(root))), None)

    def check(self, file: Trashed) -> None:
        began = time.monotonic()
        try:
            found = self.find(file)
        except Refused:
            found = None
        if file not in self.trashed:
            return
        if found != file.content and (found or time.monotonic() < file.began + KEPT_SECONDS_MIN):
            raise Violation("bytes: the trash loses a file early", f"{file.name} after {began - file.began:.0f} s")
        if found and began > file.ended + KEPT_SECONDS_MAX and not self.run.latency.since(began - KEPT_SECONDS_MAX):
            raise Violation("time: the trash is not emptied", f"{file.name} after {began - file.ended:.0f} s")

    def roll_back(self, since: float) -> None:
        self.trashed = [it for it in self.trashed if it.ended < since]

    def verify(self) -> None:
        for file in self.trashed:
            self.check(file)

    def delete_all(self) -> None:
        time.sleep(KEPT_SECONDS_MAX + 1)
        self.verify()
        self.systems.empty_bucket(BUCKET)
