"""The S3 gateways inside the datanodes, which read local replicas without a socket."""

import copy
import http.client
import random

from tests.harness.deployed import S3_PORT
from tests.simulation.actions.objects import Objects
from tests.simulation.catalog import Feature, action
from tests.simulation.clients import keepalive
from tests.simulation.clients.object_store import ObjectStore
from tests.simulation.clients.s3 import TIMEOUT_SECONDS
from tests.simulation.outcomes import Inapplicable

CONNECT_SECONDS = 10


class ProbingConnection(http.client.HTTPConnection):
    """A connection that fails when its server's machine is silent. Otherwise TCP's back-off would make it wait long after the silence."""

    def connect(self) -> None:
        super().connect()
        self.sock.settimeout(TIMEOUT_SECONDS)
        keepalive.enable(self.sock)


class DatanodeClient(ObjectStore):
    def connection(self) -> http.client.HTTPConnection:
        return ProbingConnection(self.address, timeout=CONNECT_SECONDS)


class EmbeddedS3(Feature):
    NAME, CHANCE, NEEDS, SETTINGS = "embedded-s3", 0.15, ("objects",), {"ozonide.s3.embedded": "true"}
    # 120c659a has no embedded gateway, and a gateway with a wrong clock has to reject every signature. `other-settings` and `site-guards`
    # give each gateway its own settings.
    EXCLUDES = ("upgrade", "clocks", "other-settings", "site-guards")

    def start(self) -> None:
        self.run.load(f"{self.NAME} client", 2, self.use)

    @action(weight=3)
    def use(self, choice: random.Random) -> None:
        """Sends a request to the gateway of one datanode. Any fault may fail it, because no load balancer avoids a failed machine."""
        if not (running := [name for name in self.site.datanodes if name in self.site.processes]):
            raise Inapplicable
        objects = copy.copy(self.run.feature(Objects))
        objects.s3 = DatanodeClient(self.run, address=f"{self.site.host(choice.choice(running))}:{S3_PORT}")
        with self.run.latency.needing_every_machine():
            choice.choice([objects.put, objects.copy, objects.get, objects.get_range])(choice)
