"""The S3 gateways inside the datanodes, which read local replicas without a socket."""

import copy
import random

from tests.harness.deployed import S3_PORT
from tests.simulation.actions.objects import Objects
from tests.simulation.catalog import Feature, action
from tests.simulation.clients.object_store import ObjectStore
from tests.simulation.outcomes import Inapplicable


class EmbeddedS3(Feature):
    NAME, CHANCE, NEEDS, SETTINGS = "embedded-s3", 0.15, ("objects",), {"ozonide.s3.embedded": "true"}
    # The last release has no such gateway. The others give each gateway its own settings.
    EXCLUDES = ("upgrade", "other-settings", "site-guards")

    def start(self) -> None:
        self.run.load(f"{self.NAME} client", 2, self.use)

    @action(weight=3)
    def use(self, choice: random.Random) -> None:
        """No load balancer leads the client away from a failed machine, so any fault may fail its request."""
        if not (running := [name for name in self.site.datanodes if name in self.site.processes]):
            raise Inapplicable
        objects = copy.copy(self.run.feature(Objects))
        objects.s3 = ObjectStore(self.run, address=f"{self.site.host(choice.choice(running))}:{S3_PORT}")
        with self.run.latency.needing_every_machine():
            choice.choice([objects.put, objects.copy, objects.get, objects.get_range])(choice)
