"""Requests race on a few keys through two S3 gateways. One order must explain all results, also those that concern several keys."""

import contextlib
import itertools
import random
import time
from collections.abc import Iterator

from tests.harness.deployed import S3_PORT, machine_of
from tests.simulation.catalog import Feature, action
from tests.simulation.clients.file_system import require
from tests.simulation.clients.object_store import ObjectStore
from tests.simulation.clients.shell import shell
from tests.simulation.oracle import tree
from tests.simulation.oracle.latency import UNDISTURBED_SECONDS_MAX
from tests.simulation.oracle.linear import Linearizer
from tests.simulation.oracle.tree import Tree
from tests.simulation.outcomes import Failed, Violation
from tests.simulation.site import GATEWAY_DIGIT

GATEWAYS = (f"s3g{GATEWAY_DIGIT}", "s3g9")
BUCKETS = {"keys-obs": "obs", "keys-fso": "fso"}
RACERS = 3
# The checker's work grows exponentially with the calls that are in progress or have failed, so further calls go to another group of keys.
PENDING_MAX = 5
# Racers start within about the duration of one request, so that they overlap.
STAGGER_SECONDS_MAX = 0.01


def put(keys: Tree, name: str, content: bytes) -> None:
    keys[name] = content


def create(keys: Tree, name: str, content: bytes) -> None:
    require(name not in keys)
    put(keys, name, content)


def delete(keys: Tree, *names: str) -> None:
    for name in names:
        keys.pop(name, None)


def rename(keys: Tree, name: str, to: str) -> None:
    create(keys, to, tree.read(keys, name))
    delete(keys, name)


def sizes(keys: Tree) -> dict[str, int]:
    return {name: len(tree.read(keys, name)) for name in keys}


class Group(Linearizer):
    def __init__(self, bucket: str, prefix: str) -> None:
        super().__init__(f"/{bucket}/{prefix}")
        self.bucket, self.prefix, self.names = bucket, prefix, [prefix + letter for letter in "abc"]

    def get(self, s3: ObjectStore, name: str) -> None:
        def perform() -> bytes:
            response = s3.call("GET", f"/{self.bucket}/{name}", refusals=[404])
            require(response.status == 200)
            return response.body

        self.check(perform, (tree.read, name), is_read=True)

    def list(self, s3: ObjectStore) -> None:
        self.check(lambda: s3.sizes(self.bucket, self.prefix), (sizes,), is_read=True)

    def put(self, s3: ObjectStore, name: str, content: bytes) -> None:
        self.check(lambda: require(s3.call("PUT", f"/{self.bucket}/{name}", content).status == 200), (put, name, content))

    def create(self, s3: ObjectStore, name: str, content: bytes) -> None:
        def perform() -> None:
            require(s3.call("PUT", f"/{self.bucket}/{name}", content, {"if-none-match": "*"}, refusals=[409, 412]).status == 200)

        self.check(perform, (create, name, content))

    def delete(self, s3: ObjectStore, *names: str) -> None:
        self.check(lambda: s3.delete_many(self.bucket, names), (delete, *names))

    def rename(self, s3: ObjectStore, name: str, to: str) -> None:
        words = ["sh", "key", "rename", f"/s3v/{self.bucket}", name, to]
        self.check(lambda: require(not shell(s3.run, *words, refusals=["KEY_NOT_FOUND", "KEY_ALREADY_EXISTS"]).refusal), (rename, name, to))


class Keys(Feature):
    NAME, CHANCE, GATEWAYS = "keys", 0.12, ("s3g",)

    def configure(self) -> None:
        self.site.add_further_gateway(GATEWAYS[1])

    def start(self) -> None:
        # A listing identifies a write by its length.
        self.lengths = itertools.count(1)
        self.groups: list[Group] = []
        for bucket, layout in BUCKETS.items():
            self.run.ozone("sh", "bucket", "create", f"/s3v/{bucket}", "--layout", layout)
        self.run.load("racers", 10, self.race)

    @contextlib.contextmanager
    def through(self, gateway: str) -> Iterator[ObjectStore]:
        """Yields a client of one gateway. A fault of the other gateway excuses neither a delay nor a failure."""
        began, problem = time.monotonic(), ""
        try:
            yield ObjectStore(self.run, address=f"{self.site.host(gateway)}:{S3_PORT}")
        except Failed as failure:
            problem = str(failure)
        seconds, met = time.monotonic() - began, self.run.latency.since(began)
        is_late = seconds > UNDISTURBED_SECONDS_MAX + self.run.latency.allowance
        others = {machine_of(name) for name in GATEWAYS if name != gateway}
        if (problem or is_late) and met and all(set(it.machines) == others for it in met):
            raise Violation("time: a gateway depends on another", f"{gateway} takes {seconds:.2f} s during {met[-1].what}: {problem or 'no error'}")
        if problem:
            raise Failed(problem)

    def group(self, bucket: str) -> Group:
        for group in self.groups:
            if group.bucket == bucket and len(group.pending) < PENDING_MAX:
                return group
        self.groups.append(group := Group(bucket, f"{len(self.groups)}-"))
        return group

    def call(self, bucket: str, choice: random.Random) -> None:
        time.sleep(choice.uniform(0, STAGGER_SECONDS_MAX))
        group, content = self.group(bucket), choice.randbytes(next(self.lengths))
        name, other = choice.sample(group.names, 2)
        # Only the flat bucket gets batches, because a bucket with directories deletes key by key, and S3 promises no atomic batch.
        batch = [name, other] if BUCKETS[bucket] == "obs" else [name]
        changes = [(group.put, name, content), (group.create, name, content), (group.delete, *batch), (group.rename, name, other)]
        method, *arguments = choice.choice([*changes, (group.get, name), (group.list,)])
        with self.through(choice.choice(GATEWAYS)) as s3:
            method(s3, *arguments)

    @action()
    def race(self, choice: random.Random) -> None:
        bucket, choices = choice.choice(list(BUCKETS)), [random.Random(choice.random()) for _ in range(RACERS)]
        for thread in [self.run.spawn("racer", lambda own=own: self.call(bucket, own)) for own in choices]:
            thread.join()

    def roll_back(self, since: float) -> None:
        for group in self.groups:
            group.roll_back(since)

    def verify(self) -> None:
        for group, gateway in itertools.product(self.groups, GATEWAYS):
            with self.through(gateway) as s3:
                group.list(s3)
                for name in group.names:
                    group.get(s3, name)

    def delete_all(self) -> None:
        for bucket in BUCKETS:
            ObjectStore(self.run).empty(bucket)
