"""A namespace of a dozen paths that several clients change at once, through every interface."""

import contextlib
import json
import math
import random
import time
from collections.abc import Callable, Iterator
from posixpath import dirname, join

from tests.simulation.actions.file_systems import VOLUME, FileSystems
from tests.simulation.catalog import Feature, action
from tests.simulation.clients.file_system import Refused, require
from tests.simulation.clients.hdfs import Hdfs
from tests.simulation.clients.s3 import S3
from tests.simulation.layouts import Layout
from tests.simulation.oracle import tree
from tests.simulation.oracle.linear import REFUSED, Linearizer, Step
from tests.simulation.oracle.tree import SNAPSHOTS, Tree
from tests.simulation.outcomes import Failed, Inapplicable, Violation

NAMES = ("a", "ab", "c")
PATHS = [*NAMES, *(f"{parent}/{name}" for parent in NAMES for name in NAMES)]
SIZE_WEIGHTS = {0: 5, 100: 50, 20_000: 35, 300_000: 9, 6_000_000: 1}
# Data up to this size appear atomically, because an hsync of up to one chunk appears whole.
ATOMIC_BYTES_MAX = 300_000
# The number of concurrent calls is limited, because the time of the linearizability check is exponential in it.
CALLS_MAX = 4
# Deleted snapshots must be purged within this time. The deleting service runs every 30 s.
PURGE_SECONDS_MAX = 300


def content(choice: random.Random, limit: float = math.inf) -> bytes:
    size = min(choice.choices(list(SIZE_WEIGHTS), list(SIZE_WEIGHTS.values()))[0], limit)
    return choice.randbytes(int(choice.uniform(size / 2, size)))


def is_free(found: Tree, path: str) -> bool:
    return path not in found and tree.is_directory(found, dirname(path))


class Bucket(Linearizer):
    def __init__(self, name: str) -> None:
        super().__init__(name)
        self.calls = 0
        # After a failed change or a restore, any file may have been left open. The bucket is then only read, and a new one gets the changes.
        self.is_retired = False
        # When the last restore from a snapshot ended. A restore of the OM to an earlier time may undo any part of it.
        self.restored = -math.inf

    def path(self, name: str) -> str:
        return tree.inside(self.name, name)

    def choose(self, choice: random.Random, suits: Callable[[Tree, str], bool] = dict.__contains__) -> str:
        """Chooses a path, usually one that `suits` the call."""
        found = tree.below(self.guess(), "")
        suitable = [path for path in sorted({*found, *PATHS}) if path and suits(found, path)]
        return choice.choice(suitable if suitable and choice.random() < 0.85 else PATHS)

    @contextlib.contextmanager
    def turn(self, is_alone: bool = False) -> Iterator[None]:
        """Waits until the bucket admits another call.

        A call must run alone if it takes a lease, which `tree` does not model, or if it is a command that sends many requests."""
        share, end = CALLS_MAX if is_alone else 1, time.monotonic() + 1
        while self.calls + share > CALLS_MAX:
            if time.monotonic() > end:
                raise Inapplicable
            time.sleep(0.05)
        self.calls += share
        try:
            yield
        finally:
            self.calls -= share

    def change(
        self,
        perform: Callable[[], object],
        *steps: Step,
        is_alone: bool = False,
        must_apply: bool = False,
        unless: Callable[[Tree], bool] | None = None,
    ) -> None:
        with self.turn(is_alone):
            if self.is_retired or (must_apply and not self.allows(*steps)) or (unless and any(unless(dict(it.tree)) for it in self.worlds)):
                raise Inapplicable
            try:
                self.check(perform, *steps)
            except Failed:
                self.is_retired = True
                raise

    def allows(self, *steps: Step) -> bool:
        for found in [dict(world.tree) for world in self.worlds]:
            try:
                for function, *arguments in steps:
                    function(found, *arguments)
            except Refused:
                return False
        return True


class Files(Feature):
    NAME, CHANCE, NEEDS = "files", 0.3, ("ofs",)

    def configure(self) -> None:
        self.systems = self.run.feature(FileSystems)
        self.buckets: list[Bucket] = []
        self.created: list[str] = []

    def start(self) -> None:
        self.bucket()
        self.run.load("files", 2, self.any_call)

    def meet_disturbance(self) -> None:
        """Starts a rename as the disturbance begins, because a retry that is applied twice shows only if such a call is in progress."""

        def rename() -> None:
            bucket, choice = self.bucket(), random.Random(time.monotonic())
            # The rename must precede the burst, because without acknowledgements only the first request on a connection arrives.
            time.sleep(choice.uniform(0, 0.002))
            found = bucket.guess()
            if moves := [(path, to) for path in PATHS if path in found for to in PATHS if is_free(found, to) and dirname(to) != path]:
                path, to = choice.choice(moves)
                bucket.change(lambda: self.systems.ofs.rename(bucket.path(path), bucket.path(to)), (tree.rename, path, to))

        if self.buckets and not self.run.steps_have_ended.is_set():
            self.run.spawn("files at a fault", rename)

    def bucket(self) -> Bucket:
        """The bucket that currently gets the changes. If the last one is retired, this creates another."""
        if not self.buckets or self.buckets[-1].is_retired:
            self.buckets.append(bucket := Bucket(f"{VOLUME}/files-{len(self.created)}"))
            self.created.append(bucket.name)
            bucket.change(lambda: self.systems.ofs.mkdirs(bucket.name), (tree.mkdirs, ""), is_alone=True)
            for seed in range(4):
                self.run.attempt(lambda seed=seed: bucket.is_retired or self.put(random.Random(seed)))
        return self.buckets[-1]

    def any_call(self, choice: random.Random) -> None:
        choice.choice([self.put, self.put, self.rename, self.rename, self.rename, self.delete, self.mkdirs, self.read, self.listing])(choice)

    @action(weight=4)
    def race(self, choice: random.Random) -> None:
        def work(seed: float) -> None:
            own = random.Random(seed)
            for _ in range(4):
                self.any_call(own)

        seeds = [choice.random() for _ in range(CALLS_MAX)]
        for thread in [self.run.spawn(f"racer {number}", lambda seed=seed: work(seed)) for number, seed in enumerate(seeds)]:
            thread.join()

    @action(weight=4, covers=["CreateFile", "AllocateBlock", "CommitKey"])
    def put(self, choice: random.Random) -> None:
        bucket, client, overwrite = self.bucket(), choice.choice(self.systems.clients), choice.random() < 0.7
        path = bucket.choose(choice, lambda found, it: not tree.is_directory(found, it) and not tree.is_file(found, dirname(it)))
        is_leased = isinstance(client, Hdfs)
        if is_leased and not self.systems.has_hsync:
            raise Inapplicable
        data = content(choice, ATOMIC_BYTES_MAX if is_leased else math.inf)
        steps = [(tree.commit, path, overwrite, b""), (tree.append, path, data)] if is_leased else [(tree.commit, path, overwrite, data)]
        bucket.change(lambda: client.put(bucket.path(path), data, overwrite), (tree.open_new, path, overwrite), *steps, is_alone=is_leased)

    @action()
    def put_object(self, choice: random.Random) -> None:
        if not self.systems.hosts("s3g"):
            raise Inapplicable
        bucket, path, data = self.bucket(), choice.choice(NAMES), content(choice)

        def put() -> None:
            require(S3(self.run).call("PUT", bucket.path(path).removeprefix(VOLUME), data, refusals=[400, 404, 409]).status == 200)

        def has_no_file(found: Tree) -> bool:
            return tree.is_directory(found, path) and all(it is None for it in tree.below(found, path).values())

        # An object may take the name of an implicit directory without files. That case is skipped, because `tree` does not know which directories are
        # implicit.
        steps = (tree.open_new, path, True), (tree.commit, path, True, data)
        bucket.change(put, *steps, is_alone=tree.is_directory(bucket.guess(), path), unless=has_no_file)

    @action(weight=2, covers=["Append"])
    def append(self, choice: random.Random) -> None:
        if not self.systems.has_hsync:
            raise Inapplicable
        bucket, client, data = self.bucket(), choice.choice(self.systems.clients), content(choice, ATOMIC_BYTES_MAX)
        path = bucket.choose(choice, tree.is_file)
        bucket.change(lambda: client.append(bucket.path(path), data), (tree.append, path, data), is_alone=True)

    @action(weight=2, covers=["ChangeInode"])
    def truncate(self, choice: random.Random) -> None:
        if not self.systems.gateways:
            raise Inapplicable
        bucket, client = self.bucket(), choice.choice(self.systems.gateways)
        path = bucket.choose(choice, tree.is_file)
        length = int(len(bucket.guess().get(path) or b"") * choice.choice([0, 0.1, 0.5, 0.9, 1.1]))
        bucket.change(lambda: client.truncate(bucket.path(path), length), (tree.truncate, path, length))

    @action(weight=2, covers=["ChangeInode"])
    def concat(self, choice: random.Random) -> None:
        bucket = self.bucket()
        # Files that were restored from a snapshot can share blocks, and concat rejects such files.
        if not self.systems.gateways or bucket.restored > 0:
            raise Inapplicable
        client, path = choice.choice(self.systems.gateways), bucket.choose(choice, tree.is_file)
        source = bucket.choose(choice, lambda found, it: tree.is_file(found, it) and it != path and dirname(it) == dirname(path))
        bucket.change(lambda: client.concat(bucket.path(path), bucket.path(source)), (tree.concat, path, source))

    @action(covers=["CreateDirectory"])
    def mkdirs(self, choice: random.Random) -> None:
        bucket, client, path = self.bucket(), choice.choice(self.systems.clients), choice.choice(PATHS)
        bucket.change(lambda: client.mkdirs(bucket.path(path)), (tree.mkdirs, path))

    @action(weight=3, covers=["RenameKey", "AtomicRename"])
    def rename(self, choice: random.Random) -> None:
        bucket, client = self.bucket(), choice.choice(self.systems.clients)
        path, to = bucket.choose(choice), bucket.choose(choice, choice.choice([is_free, is_free, dict.__contains__]))
        # Renames that would leave the path where it is are skipped, because the interfaces disagree on whether they succeed.
        if to not in (path, dirname(path)):
            perform, step = choice.choice([(client.rename, tree.rename), (client.replace, tree.replace)])
            bucket.change(lambda: perform(bucket.path(path), bucket.path(to)), (step, path, to))

    @action(weight=2, covers=["DeleteKey", "PurgeDirectories"])
    def delete(self, choice: random.Random) -> None:
        bucket, client, recursive = self.bucket(), choice.choice(self.systems.clients), choice.random() < 0.6
        path = bucket.choose(choice)
        bucket.change(lambda: client.delete(bucket.path(path), recursive), (tree.delete, path, recursive))

    @action(weight=2, covers=["CreateSnapshot", "DeleteSnapshot"])
    def snapshot(self, choice: random.Random) -> None:
        bucket, client = self.bucket(), choice.choice(self.systems.clients)
        held = sorted(name for name in tree.below(bucket.guess(), SNAPSHOTS) if "/" not in name)
        if choice.randrange(4) < len(held):
            name = choice.choice(held)
            bucket.change(lambda: client.delete_snapshot(bucket.name, name), (tree.delete, join(SNAPSHOTS, name), True))
        else:
            name = f"s{choice.getrandbits(32):08x}"
            bucket.change(lambda: client.create_snapshot(bucket.name, name), (tree.copy, "", join(SNAPSHOTS, name)))

    @action(covers=["sh snapshot restore"])
    def restore(self, choice: random.Random) -> None:
        bucket = self.bucket()
        if not tree.below(bucket.guess(), SNAPSHOTS):
            self.snapshot(choice)
            self.race(choice)
        if not (held := sorted(it for it in tree.below(bucket.guess(), SNAPSHOTS) if it.count("/") < 2)):
            raise Inapplicable
        name, _, path = choice.choice(held).partition("/")

        def restore() -> None:
            bucket.restored = math.inf
            try:
                self.run.ozone("sh", "snapshot", "restore", "--delete", bucket.name, name, *([path] if path else []))
            except Failed:
                self.buckets = [it for it in self.buckets if it is not bucket]
                raise
            bucket.restored = time.monotonic()

        bucket.change(restore, (tree.restore, join(SNAPSHOTS, name), path), is_alone=True, must_apply=True)

    @action(weight=3, covers=[f"fs -{it}" for it in ["put", "cp", "mv", "rm", "rmdir", "mkdir", "touchz"]])
    def change_by_command(self, choice: random.Random) -> None:
        bucket, data = self.bucket(), content(choice)
        old, file, new = bucket.choose(choice), bucket.choose(choice, tree.is_file), bucket.choose(choice, is_free)
        old_uri, file_uri, new_uri = (self.systems.uri(bucket.path(it)) for it in (old, file, new))
        temporary, vacant = f"{new}._COPYING_", (lambda found: require(is_free(found, new)),)
        commands: list[tuple[list[str], list[Step]]] = [
            (["-put", "-", new_uri], [vacant, (tree.commit, temporary, True, data), (tree.move, temporary, new)]),
            (["-cp", "-d", file_uri, new_uri], [vacant, (tree.read, file), (tree.copy, file, new)]),
            (["-mv", old_uri, new_uri], [(tree.move, old, new)]),
            (["-rm", "-r", "-skipTrash", old_uri], [(tree.delete, old, True)]),
            (["-rmdir", old_uri], [(lambda found: require(tree.is_directory(found, old)),), (tree.delete, old, False)]),
            (["-mkdir", "-p", new_uri], [(tree.mkdirs, new)]),
            (["-touchz", new_uri], [(tree.commit, new, False, b"")]),
        ]
        words, steps = choice.choice(commands)

        def execute() -> None:
            self.run.ozone("fs", *words, input=data if "-" in words else b"")

        bucket.change(execute, *steps, is_alone=True, must_apply=True)

    @action(covers=["fs -cat", "fs -ls", "fs -count"])
    def read_by_command(self, choice: random.Random) -> None:
        bucket = self.bucket()
        root, file = self.systems.uri(bucket.name), bucket.choose(choice, tree.is_file)

        def output(*words: str) -> list[str]:
            return self.run.ozone("fs", *words, root).decode().replace(f"{root}/", "").split()

        perform, step = choice.choice(
            [
                (lambda: self.run.ozone("fs", "-cat", f"{root}/{file}"), (tree.read, file)),
                (lambda: tuple(sorted(output("-ls", "-R", "-C"))), (tree.paths,)),
                (lambda: tuple(map(int, output("-count")[:3])), (tree.count,)),
            ]
        )
        with bucket.turn(is_alone=True):
            if bucket.is_retired or not bucket.allows(step):
                raise Inapplicable
            bucket.check(perform, step, is_read=True)

    def any_path(self, choice: random.Random, suits: Callable[[Tree, str], bool]) -> tuple[Bucket, str]:
        """Chooses a bucket and a path to read, including paths in snapshots and in retired buckets."""
        bucket = choice.choice(self.buckets) if self.buckets and choice.random() < 0.2 else self.bucket()
        found = bucket.guess()
        return bucket, choice.choice([choice.choice(PATHS), *(path for path in found if suits(found, path))])

    @action(weight=3, covers=["GetKeyInfo"])
    def read(self, choice: random.Random) -> None:
        (bucket, path), read = self.any_path(choice, tree.is_file), choice.choice(self.systems.readers)
        with bucket.turn():
            bucket.check(lambda: read(bucket.path(path)), (tree.read, path), is_read=True)

    @action(weight=2, covers=["ListStatusLight", "GetFileStatus", "ReadInode"])
    def listing(self, choice: random.Random) -> None:
        (bucket, path), client = self.any_path(choice, tree.is_directory), choice.choice(self.systems.clients)
        with bucket.turn():
            bucket.check(lambda: client.listing(bucket.path(path)), (tree.listing, path), is_read=True)

    def roll_back(self, since: float) -> None:
        active = [it for it in self.buckets if not it.is_retired and it.restored < since]
        for bucket in self.buckets:
            bucket.roll_back(since)
            bucket.is_retired = True
        self.buckets = [it for it in self.buckets if it.restored < since]
        for bucket in active:
            self.run.spawn("files after a restore", lambda bucket=bucket: self.verify_retired(bucket))

    def verify_retired(self, bucket: Bucket) -> None:
        """Verifies a bucket as soon as the calls that waited through a restore have ended, because the next restore could hide their effects."""
        while bucket.calls:
            time.sleep(1)
        self.verify_directory(bucket, "", random.Random(bucket.name))

    def verify(self) -> None:
        choice = random.Random(0)
        for bucket in self.buckets:
            snapshots = {path for world in bucket.worlds for path, _ in world.tree if dirname(path) == SNAPSHOTS}
            for path in ["", *sorted(snapshots)]:
                self.verify_directory(bucket, path, choice)
        self.put(choice)

    def verify_directory(self, bucket: Bucket, path: str, choice: random.Random) -> None:
        entries = bucket.check(lambda: choice.choice(self.systems.clients).listing(bucket.path(path)), (tree.listing, path), is_read=True)
        for name, length in ({} if entries == REFUSED else entries).items():
            child = join(path, name)
            if length is None:
                self.verify_directory(bucket, child, choice)
            else:
                bucket.check(lambda child=child: choice.choice(self.systems.readers)(bucket.path(child)), (tree.read, child), is_read=True)

    def delete_all(self) -> None:
        existing = [bucket for bucket in self.created if self.systems.empty_bucket(bucket)]
        end = time.monotonic() + PURGE_SECONDS_MAX
        for bucket in existing:
            while listed := json.loads(self.run.ozone("sh", "snapshot", "list", "--all", bucket)):
                if time.monotonic() > end:
                    raise Violation("end: a deleted snapshot is never purged", listed)
                time.sleep(15)


class FollowerReads(Feature):
    """Reads stay linearizable on followers whose logs are cut, flushed and replayed often."""

    NAME, CHANCE, NEEDS = "follower-reads", 0.15, ("files",)
    SETTINGS = {
        "ozone.client.follower.read.enabled": "true",
        "ozone.om.ratis.segment.size": "1MB",
        "ozone.om.ratis.segment.preallocated.size": "64KB",
        "ozone.om.ratis.snapshot.auto.trigger.threshold": 100,
        "ozone.om.ratis.log.purge.gap": 60,
    }

    @staticmethod
    def fits(layout: Layout) -> bool:
        return layout.is_ha
