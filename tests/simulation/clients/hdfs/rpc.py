"""Hadoop RPC to the NameNodes of an HA nameservice. A call keeps its id through all retries, so it must take effect only once."""

import contextlib
import io
import itertools
import random
import socket
import time
from collections.abc import Callable

from tests.simulation.clients.file_system import java_error
from tests.simulation.clients.hdfs.wire import Connection, Fields, Message, delimited, read_message, signed
from tests.simulation.outcomes import Failed

PORT = 8020
PROTOCOL = "org.apache.hadoop.hdfs.protocol.ClientProtocol"
# Version 9, without SASL.
GREETING = b"hrpc\x09\x00\x00"
PROTOCOL_BUFFERS, CONTEXT_CALL = 2, -3
# Hadoop's defaults: `ipc.ping.interval`, `dfs.client.failover.max.attempts`, and the two `dfs.client.failover.sleep` settings.
TIMEOUT_SECONDS, ATTEMPTS, PAUSE_SECONDS, PAUSE_SECONDS_MAX = 60, 15, 0.5, 15
# The client ignores some replies to these methods and retries, as if its connection had broken.
REPEATED = ("create", "append", "addBlock", "complete", "rename", "rename2", "delete", "truncate", "concat", "createSnapshot", "deleteSnapshot")
LOST_REPLY_SHARE = 0.15


class NameService:
    def __init__(self, hosts: Callable[[], list[str]], user: str, choice: random.Random, log: Callable[[str], None]) -> None:
        self.hosts, self.user, self.choice, self.log = hosts, user, choice, log
        self.id, self.call_ids, self.active = choice.randbytes(16), itertools.count(), 0
        self.addresses: dict[str, str] = {}
        for host in hosts():
            self.resolve(host)

    def resolve(self, host: str) -> str:
        """The address of a host. Like Hadoop's client, this one keeps the last known address while the name does not resolve."""
        with contextlib.suppress(socket.gaierror):
            self.addresses[host] = socket.gethostbyname(host)
        return self.addresses.get(host, host)

    def call(self, method: str, request: Fields) -> Message:
        call_id, first, problem = next(self.call_ids), self.active, ""
        loses_reply = method in REPEATED and self.choice.random() < LOST_REPLY_SHARE
        for attempt in range(ATTEMPTS):
            hosts = self.hosts()
            if attempt > len(hosts):
                time.sleep(min(PAUSE_SECONDS * 2 ** (attempt // len(hosts) - 1), PAUSE_SECONDS_MAX))
            try:
                reply = self.exchange(hosts[(first + attempt) % len(hosts)], self.frame(call_id, attempt, {1: method, 2: PROTOCOL, 3: 1}, request))
            except OSError as error:
                problem = repr(error)
                continue
            if attempt or not loses_reply:
                self.active = first + attempt
                return reply
            self.log(f"the reply to {method} is lost")
        raise Failed(f"{method} has failed {ATTEMPTS} times: {problem}")

    def frame(self, call_id: int, attempt: int, *messages: Fields) -> bytes:
        header = {1: PROTOCOL_BUFFERS, 2: 0, 3: signed(call_id), 4: self.id, 5: signed(attempt)}
        body = b"".join(map(delimited, [header, *messages]))
        return len(body).to_bytes(4) + body

    def exchange(self, host: str, frame: bytes) -> Message:
        with contextlib.closing(Connection((self.resolve(host), PORT), TIMEOUT_SECONDS)) as connection:
            connection.send(GREETING + self.frame(CONTEXT_CALL, -1, {2: {1: self.user}, 3: PROTOCOL}) + frame)
            response = io.BytesIO(connection.read(int.from_bytes(connection.read(4))))
        header = read_message(response.read)
        has_failed, class_name, message = header.number(2), header.text(4), header.text(5)
        if class_name.endswith(("StandbyException", "RetriableException")):
            raise ConnectionError(message)
        if has_failed:
            raise java_error(class_name, message)
        return read_message(response.read)
