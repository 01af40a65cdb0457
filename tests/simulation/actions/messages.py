"""An outage excuses a failure of `ozone-client` only if the error message fits the daemons that are down."""

import contextlib
import random
import re
import time
from collections.abc import Collection, Iterator

from tests.simulation.actions.file_systems import VOLUME, FileSystems
from tests.simulation.catalog import Feature
from tests.simulation.clients.file_system import Refused
from tests.simulation.outcomes import Failed, Violation
from tests.simulation.site import kind

BUCKET = f"{VOLUME}/messages"
# The kinds of daemons whose faults may cause each error. Add an error only after tracing it to its cause.
CAUSES = {
    r"SCM_IN_SAFE_MODE": {"dn", "scm"},
    r"^write: .*\d+ required, \d+ of \d+ available": {"dn", "scm"},
    r"^write: .*(pipeline \S+: |is not writable: |datanode \S+: )": {"dn"},
    r"^read: .*failed to read block .* from any replica": {"dn"},
    # A new leader of the SCMs knows no replicas until the datanodes report.
    r"^read: .*block .*: .*(no datanode|no known replica)": {"dn", "scm"},
    r"The Ozone Manager rejects writes because its database cannot be written": {"om"},
}
NEVER = re.compile(r"INTERNAL_ERROR|response lacks|failed to decode the Ozone Manager")
# A client that has retried for this long may report whichever error it got last.
RETRY_SECONDS = 180


def is_explained(message: str, seconds: float, daemons: Collection[str]) -> bool:
    causes = {it for pattern, kinds in CAUSES.items() if re.search(pattern, message) for it in kinds}
    return not NEVER.search(message) and (seconds >= RETRY_SECONDS or any(kind(name) in causes for name in daemons))


class Messages(Feature):
    NAME, CHANCE, NEEDS = "messages", 0.12, ("ofs",)

    def start(self) -> None:
        self.systems = self.run.feature(FileSystems)
        self.systems.ofs.mkdirs(BUCKET)
        self.systems.ofs.put(f"{BUCKET}/read", bytes(70_000))
        self.run.repeat("ofs writer", 4, self.write)
        self.run.repeat("ofs reader", 4, self.read)

    @contextlib.contextmanager
    def judged(self, operation: str) -> Iterator[None]:
        """Checks that an error of the block fits the faults. A disturbance that names no daemons, such as a restore, may cause any error."""
        began = time.monotonic()
        try:
            yield
        except (Failed, Refused) as error:
            message, met = f"{operation}: {error}", self.run.latency.since(began)
            if all(it.daemons for it in met) and not is_explained(message, time.monotonic() - began, [name for it in met for name in it.daemons]):
                raise Violation("truth: an error does not fit its fault", f"{message}, during {[it.what for it in met]}") from None
            raise Failed(message) from None

    def write(self, choice: random.Random) -> None:
        with self.judged("write"):
            self.systems.ofs.put(f"{BUCKET}/written", bytes(choice.choice([100, 70_000])))

    def read(self, _: random.Random) -> None:
        with self.judged("read"):
            self.systems.ofs.read(f"{BUCKET}/read")

    def delete_all(self) -> None:
        self.systems.empty_bucket(BUCKET)
