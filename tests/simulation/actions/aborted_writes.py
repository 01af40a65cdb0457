"""Writes that never commit, because their client gives up or loses a race.

They leave blocks of unknown size, which changes when containers close, so only some of the seeds with objects have them.
"""

import random

from tests.simulation.actions.objects import all_objects
from tests.simulation.catalog import Feature, action
from tests.simulation.clients.object_store import PIECES
from tests.simulation.oracle.objects import MB, content
from tests.simulation.outcomes import Violation


class AbortedWrites(Feature):
    NAME, CHANCE, NEEDS = "aborted-writes", 0.18, ("objects",)

    def start(self) -> None:
        self.run.load("racing clients", 8, self.put_conditionally)

    @action(covers=["DeleteOpenKeys"])
    def abort_put(self, choice: random.Random) -> None:
        objects = choice.choice(all_objects(self.run))
        key, size = objects.choose_target(choice), objects.sizes.near(choice.choice([30_000, MB, 8 * MB]))
        with objects.storing():
            objects.s3.put_slowly(key.name, content(size), choice.choice([0, 0.5]), choice.randrange(PIECES))
        objects.read(key)

    @action(weight=3)
    def put_conditionally(self, choice: random.Random) -> None:
        """Several clients try to replace the same state of a key with conditional PUTs. Only one of them may succeed."""
        objects = choice.choice(all_objects(self.run))
        key, winners, losers = objects.choose_target(choice), [], []
        seen = objects.s3.call("HEAD", key.name, refusals=[404])
        key.check(seen.began, old := int(seen.headers["content-length"]) if seen.status == 200 else None)
        condition = {"if-none-match": "*"} if old is None else {"if-match": seen.headers["etag"]}

        def replace(size: int) -> None:
            with objects.storing(), key.writing(size) as write:
                if objects.s3.call("PUT", key.name, content(size), condition, refusals=[404, 409, 412]).status == 200:
                    winners.append(size)
                else:
                    losers.append(size)
                    write.reject()

        objects.in_parallel(replace, [objects.sizes.draw(choice, MB) for _ in range(choice.randint(1, 3))])
        states = key.possible(seen.began)
        if len(winners) > states.count(old):
            raise Violation("bytes: a condition that is false is accepted", f"{winners} all replace {old} in {key.name}")
        if losers and len(states) == 1:
            key.check_other_than(seen.began, old)
        objects.read(key)
