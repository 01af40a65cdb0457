"""A TCP relay that loses the reply to one request."""

import contextlib
import select
import socket
import socketserver
import threading
from typing import Self

from tests.harness.ports import HOST


class ReplyDropper(socketserver.ThreadingTCPServer):
    """Once a request contains `marker`, its connection carries no more replies. Later connections do."""

    daemon_threads = True

    def __init__(self, upstream: str, marker: bytes) -> None:
        super().__init__((HOST, 0), Connection)
        host, port = upstream.rsplit(":", 1)
        self.upstream, self.marker, self.has_dropped = (host, int(port)), marker, False
        self.address = f"{HOST}:{self.server_address[1]}"

    def __enter__(self) -> Self:
        threading.Thread(target=self.serve_forever, daemon=True).start()
        return self

    def __exit__(self, *_: object) -> None:
        self.shutdown()
        self.server_close()


class Connection(socketserver.BaseRequestHandler):
    server: ReplyDropper

    def handle(self) -> None:
        relay, client, drops = self.server, self.request, False
        with contextlib.suppress(OSError), socket.create_connection(relay.upstream) as server:
            while data := (source := select.select([client, server], [], [])[0][0]).recv(1 << 16):
                if source is client:
                    if relay.marker in data and not relay.has_dropped:
                        drops = relay.has_dropped = True
                    server.sendall(data)
                elif not drops:
                    client.sendall(data)
