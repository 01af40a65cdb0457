"""A steady trickle of small writes and reads, so that every fault and procedure has requests to affect."""

import random

from tests.simulation.catalog import Feature
from tests.simulation.clients.s3 import S3
from tests.simulation.oracle.history import History

BUCKET = "/traffic"


class Traffic(Feature):
    NAME, CHANCE, GATEWAYS = "traffic", 0.9, ("s3g",)

    def start(self) -> None:
        self.s3 = S3(self.run)
        self.s3.call("PUT", BUCKET)
        self.keys = [History[bytes | None](f"{BUCKET}/key{number}", None) for number in range(6)]
        self.run.repeat("writer", 2, self.write)
        self.run.load("reader", 3, lambda choice: self.read(choice.choice(self.keys)))

    def write(self, choice: random.Random) -> None:
        key, content = choice.choice(self.keys), choice.randbytes(choice.choice([20, 5000, 70_000]))
        with key.writing(content):
            self.s3.call("PUT", key.name, content)

    def read(self, key: History[bytes | None]) -> None:
        response = self.s3.call("GET", key.name, refusals=[404])
        key.check(response.began, response.body if response.status == 200 else None)

    def roll_back(self, since: float) -> None:
        for key in self.keys:
            key.roll_back(since)

    def verify(self) -> None:
        for key in self.keys:
            self.read(key)
        self.write(random.Random(0))

    def delete_all(self) -> None:
        for key in self.keys:
            self.s3.call("DELETE", key.name)
