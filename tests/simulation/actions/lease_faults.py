"""Faults that are aimed at an hsync."""

import contextlib
import json
import random
import signal
import threading
import time

from tests.lockstep import control
from tests.simulation.actions.disk_faults import SLOW_STORAGE_SECONDS, Disks
from tests.simulation.actions.logs import Log, Logs
from tests.simulation.actions.turnover import ShortGrace
from tests.simulation.catalog import action
from tests.simulation.clients.ofs import Ofs
from tests.simulation.fault import AIM_SECONDS_MAX, HEARTBEAT_SECONDS, Fault
from tests.simulation.outcomes import Failed, Inapplicable

# The interval is far shorter than a slow sync.
POLL_SECONDS = 0.03


class ClosingLeases(Fault):
    """A lease recovery coincides with the closing of a container, while an hsync of the old writer waits for the disks."""

    NAME, CHANCE, NEEDS, EXCLUDES = "closing-leases", 0.04, ("logs", "disks"), ("real-time",)
    SETTINGS = ShortGrace.SETTINGS

    def start(self) -> None:
        self.logs = self.run.feature(Logs)
        # The recovery uses a second client, because on the writer's connection its responses would queue behind those to the hsyncs.
        self.rival = Ofs(self.run)

    @action(weight=3)
    def recover(self, choice: random.Random) -> None:
        """Stops the recovering client at one of its sends until a datanode begins to close the container."""
        self.run.await_recovery()
        with self.logs.taking(log := self.logs.create(self.logs.systems.ofs, choice)):
            blocks = json.loads(self.run.ozone("sh", "key", "info", log.path))["ozoneKeyLocations"]
            if self.run.faulty_machines or not log.streams or not blocks:
                raise Inapplicable
            container, began, recovered = blocks[-1]["containerID"], time.monotonic(), []
            self.rival.listing(log.path)
            log.streams[0].may_fail = True
            recovery, own = threading.Thread(target=self.try_recovery, args=(log, recovered)), random.Random(choice.random())
            with self.run.feature(Disks).slow_storage(SLOW_STORAGE_SECONDS):
                self.run.spawn(f"writer of {log.name}", lambda: self.write_on(log, recovery, own))
                threading.Timer(POLL_SECONDS, recovery.start).start()
                control.stop_at(self.rival.process.pid, "send", choice.choice([1, 2, 2, 2]), timeout=AIM_SECONDS_MAX)
                self.site.admin.attempt("admin", "container", "close", container)
                self.await_closing(container, choice.randint(1, min(3, len(self.site.datanodes))))
                self.rival.process.send_signal(signal.SIGCONT)
                recovery.join()
            if not recovered:
                raise Failed(f"failed to recover the lease of {log.path}")
            self.logs.seal(log, choice, began)

    def try_recovery(self, log: Log, recovered: list[object]) -> None:
        with contextlib.suppress(Failed):
            recovered.append(self.rival.send("recover_lease", path=log.path, force=True))

    def write_on(self, log: Log, recovery: threading.Thread, choice: random.Random) -> None:
        while log.streams and (not recovery.ident or recovery.is_alive()):
            self.logs.write(log, log.streams[0], choice)

    def await_closing(self, container: int, replicas: int) -> None:
        line, end = f"container={container} from=OPEN to=CLOSING", time.monotonic() + 2 * HEARTBEAT_SECONDS
        while sum(line in self.site.log(name) for name in self.site.datanodes) < replicas and time.monotonic() < end:
            time.sleep(POLL_SECONDS)


class LastHsyncs(Fault):
    NAME, CHANCE, NEEDS = "last-hsyncs", 0.04, ("logs",)

    @action(weight=3)
    def kill_datanode(self, choice: random.Random) -> None:
        """Kills a datanode just after an hsync. If it leads the pipeline, its followers do not know yet that the hsync is committed."""
        logs = self.run.feature(Logs)
        with logs.taking(log := logs.create(logs.systems.ofs, choice)):
            with self.hitting("crash after an hsync", [name := self.choose_daemon(choice, self.site.datanodes)]):
                # The pause lets other writes end, since they would tell the followers of the commit.
                time.sleep(1)
                for stream in log.streams:
                    logs.write(log, stream, choice)
                self.site.crash(name)
                read = choice.choice(logs.systems.readers)
                self.run.spawn(f"reader of {log.name}", lambda: logs.check(log, read))
                time.sleep(1)
                self.start_again([name], choice)
