"""A cluster for fault tests: each daemon is a machine with a disk of its own."""

import time
from collections.abc import Callable
from typing import TypeVar

from tests.harness.cluster import SCM_SERVICE, SERVICE, Separate
from tests.harness.clusters import Clusters
from tests.harness.configuration import read_site, write_site
from tests.harness.disks import Disks, mounted
from tests.harness.options import Options
from tests.harness.ports import listens
from tests.harness.settings import FAST_FAILURE_DETECTION

BUCKET = "/vol1/bucket1"
# With default timers, the pause between two looks grows with the wait: in virtual time, the looks are what a wait costs.
POLL_SHARE = 0.2

T = TypeVar("T")


class Machines(Separate):
    # A test that is marked `virtual` has none of them.
    SHORT_TIMERS = FAST_FAILURE_DETECTION
    POLL_SECONDS, POLL_SECONDS_MAX = 0.5, 20

    def __init__(self, options: Options, datanodes: int, settings: dict[str, object]) -> None:
        members = 3 if options.ha else 1
        self.has_default_timers = options.default_timers
        timers = {} if self.has_default_timers else self.SHORT_TIMERS
        super().__init__(options.binary, options.root, timers | settings | options.settings, members, members, datanodes)
        self.options = options
        self.managers = [*self.scms, *self.oms]
        self.disks: Disks | None = None
        write_site(self.conf, read_site(self.conf) | {"fs.defaultFS": f"ofs://{self.om}/"})

    def begin(self, datanodes: int = 3) -> None:
        """Starts a new cluster with the first `datanodes`, and creates the bucket."""
        self.start_new(datanodes)
        self.create_bucket()

    def start_new(self, datanodes: int = 3) -> None:
        for name in self.managers:
            self.format_now(name, name.rstrip("123"))
            self.start_daemon(name)
            if name in self.scms:
                self.wait_for(name, lambda name=name: listens(self.scm_address(name)), self.processes[name])
        self.up(*self.datanodes[:datanodes])

    def create_bucket(self) -> None:
        self.until("a pipeline opens", lambda: self.admin.pipelines("OPEN"))
        self.until("SCM leaves safe mode", self.is_out_of_safe_mode)
        self.admin.run("sh", "volume", "create", BUCKET.rsplit("/", 1)[0])
        self.admin.run("sh", "bucket", "create", BUCKET)

    def is_out_of_safe_mode(self) -> bool:
        return "out of safe mode" in self.admin.run("admin", "safemode", "status")

    def http_address(self, name: str) -> str:
        keys = {
            "o": f"ozone.om.http-address.{SERVICE}.{name}" if len(self.oms) > 1 else "ozone.om.http-address",
            "s": f"ozone.scm.http-address.{SCM_SERVICE}.{name}" if len(self.scms) > 1 else "ozone.scm.http-address",
            "d": "hdds.datanode.http-address",
            "g": "ozone.s3g.webadmin.http-address",
        }
        return read_site(self.root / "conf" / name)[keys[name[0]]]

    def up(self, *names: str) -> None:
        for name in names:
            self.start_daemon(name)

    def start_missing(self) -> None:
        """Starts the daemons that are down, since fsck needs them."""
        missing = [name for name in self.managers + self.datanodes if name not in self.processes]
        self.up(*missing)
        self.await_registration(*(name for name in missing if name in self.datanodes))

    def cut_power(self, *names: str) -> None:
        """Those without a disk are just killed."""
        processes = [self.processes.pop(name).child for name in names]
        self.disks.cut_power([name for name in names if name in self.disks.images], processes)

    def until(self, what: str, look: Callable[[], T], describe: Callable[[], object] = str, seconds: float | None = None) -> T:
        """Waits until `look` returns something true. A command that fails meanwhile is retried."""
        began, last = time.monotonic(), ""
        end = began + (seconds or self.options.patience)
        while True:
            self.check_alive()
            try:
                if found := look():
                    return found
            except RuntimeError as error:
                last = str(error)
            if (now := time.monotonic()) > end:
                raise AssertionError(f"timed out waiting until {what}: {describe() or last}")
            backoff = min(POLL_SHARE * (now - began), self.POLL_SECONDS_MAX, end - now) if self.has_default_timers else 0
            time.sleep(max(self.POLL_SECONDS, backoff))

    def await_removal(self, pipelines: dict[str, list[str]]) -> None:
        self.until("SCM removes the pipelines", lambda: not pipelines.keys() & self.admin.pipelines().keys(), self.admin.pipelines)

    def await_registration(self, *names: str) -> None:
        def are_healthy() -> bool:
            known = self.admin.datanodes()
            return all(name in known and known[name]["healthState"] == "HEALTHY" for name in names)

        self.until(f"{' '.join(names)} register", are_healthy)

    def await_replication_passes(self, count: int) -> None:
        """The replication manager has looked at every container so many times."""
        for _ in range(count):
            since = time.time()
            self.until("the replication manager runs", lambda since=since: self.admin.report()[0] > since)

    def close_containers(self) -> None:
        """Waits until every container and every replica is CLOSED."""

        def are_closed() -> bool:
            self.admin.close_containers()
            states = self.admin.containers()
            replicas = {id: self.admin.replicas(id).values() for id in states}
            if self.options.on_hosts or self.has_default_timers:
                # A container that was never written stays CLOSING for several runs of the replication manager, 5 minutes apart.
                states = {id: state for id, state in states.items() if replicas[id] or state != "CLOSING"}
            return set(states.values()) <= {"CLOSED", "DELETING"} and all(replica["state"] == "CLOSED" for id in states for replica in replicas[id])

        self.until("all containers are closed", are_closed, self.replica_states)

    def replica_states(self) -> dict[str, dict[str, str]]:
        return {
            f"#{id} {state}": {name: f"{row['state']} at {row['sequenceId']}" for name, row in self.admin.replicas(id).items()}
            for id, state in self.admin.containers().items()
        }


def machines(clusters: Clusters, settings: dict[str, object] | None = None, datanodes: int = 3, on_images: bool = True) -> Machines:
    """A cluster that is configured and not started. A test that cuts no power needs no images."""
    made = clusters.add(Machines(clusters.options, datanodes, settings or {}))
    if on_images:
        made.disks = clusters.enter_context(mounted(made.root, made.managers + made.datanodes))
    return made
