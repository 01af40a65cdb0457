"""An NBD client that behaves like QEMU with `reconnect-delay`: when its connection breaks, it connects again and repeats the request."""

import contextlib
import time

from tests.harness import nbd
from tests.simulation.clients import keepalive
from tests.simulation.oracle.latency import UNDISTURBED_SECONDS_MAX, Limit
from tests.simulation.outcomes import Failed, Violation
from tests.simulation.run import Run

PORT = 10809
RECONNECT_SECONDS = 1
# An NBD server waits this long for the server that had the block volume before.
HANDOVER_SECONDS = 5


class Rejected(Violation):
    """The server has rejected the export or the request. A guest would see an I/O error."""

    def __init__(self, details: str) -> None:
        super().__init__("bytes: a block volume fails", details)


class Guest:
    def __init__(self, run: Run, export: str) -> None:
        self.run, self.export = run, export
        self.client: nbd.Client | None = None
        # When this connection last had a reply.
        self.used: float | None = None

    def request(self, command: int, offset: int = 0, length: int = 0, data: bytes = b"", flags: int = 0) -> bytes:
        what = f"NBD command {command} with flags {flags} for {length} bytes at {offset} of {self.export}"
        while True:
            try:
                with self.run.request(what, self._limit(is_write=bool(data))):
                    try:
                        error, read = (self.client or self._connect()).request(command, offset, length, data, flags)
                    except OSError as broken:
                        if self.used and self.run.latency.is_outage(self.used):
                            # The connection may have broken in an outage while it was idle, which is no failure of this request.
                            self.close()
                            continue
                        raise Failed(repr(broken)) from None
            except Failed as failure:
                self.run.log(f"{what}: {failure}")
                self.close()
                time.sleep(RECONNECT_SECONDS)
                continue
            self.run.log(f"{what}: {error}")
            self.used = time.monotonic()
            if error:
                raise Rejected(f"{what}: error {error}")
            return read

    def _limit(self, is_write: bool) -> Limit:
        """The time limit of a request. A write gets longer, because it may first wait for a round of compaction, which writes too."""
        seconds = UNDISTURBED_SECONDS_MAX + (0 if self.client else HANDOVER_SECONDS)
        return self.run.latency.after_another_write(seconds) if is_write else seconds

    def _connect(self) -> nbd.Client:
        self.client = client = nbd.Client(PORT, self.run.site.gateway_host, seconds=10)
        client.socket.settimeout(None)
        # Requests may wait for as long as the cluster is down, so only TCP shows that the server's machine is gone.
        keepalive.enable(client.socket)
        began, (kind, message) = time.monotonic(), client.go(self.export)
        if kind == nbd.ACK:
            return client
        self.close()
        if self.run.latency.is_outage(began):
            raise Failed(repr(message))
        raise Rejected(f"{self.export}: {message!r}")

    def close(self) -> None:
        if self.client:
            self.client.close()
        self.client = self.used = None

    def disconnect(self) -> None:
        with contextlib.suppress(OSError):
            if self.client:
                self.client.disconnect()
        self.close()
