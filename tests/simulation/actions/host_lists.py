"""Proxy user rules that list hosts by name, as those of an HDFS site do."""

import contextlib
import io
import random

from tests.harness.hosts import CLIENT
from tests.simulation.catalog import Feature
from tests.simulation.clients.hdfs import rpc
from tests.simulation.clients.hdfs.wire import Connection, read_message
from tests.simulation.outcomes import Violation

OM_PORT = 9862
TIMEOUT_SECONDS = 30
LISTED, UNLISTED = "listed", "unlisted"
RETIRED_HOST = "retired.example.com"
RULES: dict[str, object] = {
    f"hadoop.proxyuser.{LISTED}.users": "*",
    f"hadoop.proxyuser.{LISTED}.hosts": f"{RETIRED_HOST},{CLIENT}.example.com",
    f"hadoop.proxyuser.{UNLISTED}.users": "*",
    f"hadoop.proxyuser.{UNLISTED}.hosts": RETIRED_HOST,
}


def may_impersonate(om_host: str, real_user: str) -> bool:
    """Whether the OM lets `real_user` act for Alice. Raises `OSError` if there is no response.

    The call need not name a real method, because the OM checks the rule first."""
    frame = rpc.NameService(list, real_user, random.Random(0), print).frame
    context, call = frame(rpc.CONTEXT_CALL, -1, {2: {1: "alice", 2: real_user}, 3: rpc.PROTOCOL}), frame(0, 0, {1: "none", 2: rpc.PROTOCOL, 3: 1}, {})
    with contextlib.closing(Connection((om_host, OM_PORT), TIMEOUT_SECONDS)) as connection:
        connection.send(rpc.GREETING + context + call)
        response = io.BytesIO(connection.read(int.from_bytes(connection.read(4))))
    return not read_message(response.read).text(4).endswith("AuthorizationException")


class HostLists(Feature):
    """Keeps the OMs checking host lists. If a check stalls an OM, the clients of the other features notice."""

    NAME, CHANCE, PREFERS, EXCLUDES = "host-lists", 0.06, ("names",), ("secure",)
    SETTINGS = RULES

    def start(self) -> None:
        self.run.repeat("proxy user", 3, self.impersonate)

    def impersonate(self, choice: random.Random) -> None:
        om, real_user = choice.choice(self.site.oms), choice.choice([LISTED, UNLISTED])
        with contextlib.suppress(OSError):
            if may_impersonate(self.site.host(om), real_user) != (real_user == LISTED):
                raise Violation("access: a list of hosts is not followed", f"for the {real_user} proxy user on {om}")
