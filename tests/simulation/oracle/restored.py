"""Keys that change only between procedures, so that a restore must bring back exactly those of its moment."""

import itertools
import json
import random
import time
from collections.abc import Collection

from tests.simulation.outcomes import Violation
from tests.simulation.run import Run

VOLUME, BUCKET = "/restores", "/restores/keys"
NAMES = [f"key{number}" for number in range(4)]
SNAPSHOTS = ".snapshot/"
READ_SECONDS_MAX = 20
# The content of each key by its name, also of those in the snapshot.
State = dict[str, bytes]


class Witnesses:
    def __init__(self, run: Run) -> None:
        self.run, self.site, self.file = run, run.site, run.site.root / "witness"
        self.state: State = {}
        self.changed = time.monotonic()
        self.snapshot_numbers = itertools.count()
        self.replications: list[tuple[str, ...]] = [(), ()]
        if not {"damage", "datanodes"} & run.features.keys():
            self.replications.append(("--type=RATIS", "--replication=ONE"))
        self.codes = [("--type=EC", f"--replication=rs-3-2-{cell}k") for cell in (512, 1024) if len(self.site.datanodes) >= 5]
        run.ozone("sh", "volume", "create", VOLUME)
        run.ozone("sh", "bucket", "create", BUCKET)

    def change(self, choice: random.Random) -> None:
        deleted, *written = choice.sample(NAMES, choice.randint(2, 3))
        if self.state.pop(deleted, None):
            self.delete(deleted)
        for name in written:
            self.state[name] = choice.randbytes(choice.choice([100, 100_000, 700_000]))
            self.file.write_bytes(self.state[name])
            self.run.ozone("sh", "key", "put", *choice.choice(self.replications + self.codes), f"{BUCKET}/{name}", self.file)
        if choice.random() < 0.3:
            self.delete_snapshot()
            self.run.ozone("sh", "snapshot", "create", BUCKET, snapshot := f"snapshot{next(self.snapshot_numbers)}")
            self.state |= {f"{SNAPSHOTS}{snapshot}/{name}": content for name, content in self.state.items()}
        if self.codes and choice.random() < 0.3:
            self.run.ozone("sh", "bucket", "convert", BUCKET, *self.codes[-1])
        self.changed = time.monotonic()

    def delete(self, *names: str) -> None:
        self.run.ozone("fs", "-rm", "-skipTrash", *(f"{BUCKET}/{name}" for name in names))

    def delete_snapshot(self) -> None:
        for snapshot in {name.split("/")[1] for name in self.state if name.startswith(SNAPSHOTS)}:
            self.run.ozone("sh", "snapshot", "delete", BUCKET, snapshot)
        self.state = {name: content for name, content in self.state.items() if name in NAMES}

    def check(self, when: str, state: State, doubtful: Collection[str] = (), om: str = "") -> None:
        """The keys in `doubtful` may have lost their blocks, but must not have other bytes."""
        bucket = f"o3://{om}:9862{BUCKET}" if om else BUCKET
        listed = {key["name"] for key in json.loads(self.run.ozone("sh", "key", "list", bucket))}
        if listed != state.keys() & NAMES:
            raise Violation("bytes: a restore has other keys", f"{when}: {sorted(listed)} instead of {sorted(state)}")
        for name, content in state.items():
            done = self.site.admin.attempt("sh", "key", "get", "--force", f"{bucket}/{name}", self.file, seconds=READ_SECONDS_MAX)
            if name not in doubtful if done.returncode else self.file.read_bytes() != content:
                raise Violation("bytes: a restore lacks promised data", f"{when}: {name}: {done.stderr or 'wrong bytes'}")
