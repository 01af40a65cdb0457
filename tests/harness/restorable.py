"""One OM, one SCM and some datanodes, and the steps of their backups and restores."""

import json
import pathlib
import random
import shutil
import subprocess
import time
import urllib.request
from typing import Any

from tests.harness.clusters import Clusters
from tests.harness.configuration import read_site, write_site
from tests.harness.machines import BUCKET, Machines
from tests.harness.options import Options
from tests.harness.ports import HOST, free_ports
from tests.harness.process import Process
from tests.harness.settings import FAST_EXPIRY, NO_ARCHIVE, SHORT_RECLAIM_AGE

# A deleted key passes up to four services that run once a minute, and a heartbeat.
DELETION_SECONDS = 270
FAST_DELETION_SECONDS = 6
# SCM deletes nothing for five minutes after safe mode. Its own service, a heartbeat and the datanodes' service follow.
FIRST_DELETION_SECONDS = 480
# Kept and deleted keys share their erasure-coded container.
SETTINGS: dict[str, object] = {"ozone.scm.ec.pipeline.minimum": 1}
THREE, ONE = ("RATIS", "THREE"), ("RATIS", "ONE")


class Restorable(Machines):
    SHORT_TIMERS = Machines.SHORT_TIMERS | FAST_EXPIRY

    def __init__(self, options: Options, datanodes: int, settings: dict[str, object]) -> None:
        super().__init__(options, datanodes, SETTINGS | (SHORT_RECLAIM_AGE if options.default_timers else {}) | settings)
        self.random = random.Random(options.seed)
        self.scm_started = 0.0

    def start_daemon(self, name: str) -> Process:
        if name in self.scms:
            self.scm_started = time.monotonic()
        return super().start_daemon(name)

    def put(self, name: str, size: int, replication: tuple[str, str] = THREE) -> bytes:
        data, source = self.random.randbytes(size), self.root / "source"
        source.write_bytes(data)
        words = ("sh", "key", "put", "--type", replication[0], "--replication", replication[1], f"{BUCKET}/{name}", source)
        self.until(f"{name} is written", lambda: self.admin.run(*words) is not None)
        return data

    def delete(self, *names: str) -> None:
        if names:
            self.admin.run("fs", "-rm", "-skipTrash", *(f"{BUCKET}/{name}" for name in names))

    def names(self) -> set[str]:
        return {key["name"] for key in json.loads(self.admin.run("sh", "key", "list", BUCKET))}

    def read(self, name: str, om: str = "") -> bytes | None:
        target = self.root / "target"
        target.unlink(missing_ok=True)
        done = self.admin.attempt("sh", "key", "get", f"{om and 'o3://' + om}{BUCKET}/{name}", target, seconds=20)
        return None if done.returncode else target.read_bytes()

    def verify(self, keys: dict[str, bytes], om: str = "") -> None:
        """A key that cannot be read yet is retried, one with wrong bytes is not."""
        for name, data in keys.items():
            found = self.until(f"{name} is readable", lambda name=name: self.read(name, om), self.status)
            assert found == data, f"{name} has wrong bytes"

    def status(self) -> dict[str, Any]:
        return json.loads(self.admin.attempt("admin", "status", "--json").stdout)

    def let_deletions_run(self) -> None:
        """Whatever is queued and not held back is deleted."""
        self.close_containers()
        first = self.scm_started + FIRST_DELETION_SECONDS - time.monotonic()
        time.sleep(max(DELETION_SECONDS, first) if self.has_default_timers else FAST_DELETION_SECONDS)

    def close_containers(self) -> None:
        def are_closed() -> bool:
            self.admin.close_containers()
            states = self.admin.containers().items()
            # One that was never written, or was deleted in a lost history, has no replica to close.
            return not any(state in ("OPEN", "CLOSING", "QUASI_CLOSED") and self.admin.replicas(id) for id, state in states)

        self.until("all containers are closed", are_closed, self.replica_states)

    def back_up(self, name: str, *options: str) -> pathlib.Path:
        """Without options, nothing protects the backup's blocks."""
        self.admin.run("admin", "backup", self.root / name, *(options or ("--protect", "0")))
        return self.root / name

    def offline(self, name: str, *words: object) -> str:
        """Runs a command with the configuration of a daemon."""
        command = [self.binary, *self.config(name), *map(str, words)]
        done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=self.options.patience, check=False)
        if done.returncode:
            raise RuntimeError(f"{' '.join(map(str, command))} failed: {done.stderr}")
        return done.stdout

    def repair(self, name: str, *words: object) -> None:
        """Kills a daemon, repairs it, and starts it."""
        self.crash(name)
        self.offline(name, "repair", *words, f"--{name[:-1]}")
        self.up(name)
        self.await_hold()

    def lose_scm(self) -> None:
        """Replaces SCM by an empty one."""
        self.crash("scm1")
        shutil.rmtree(self.root / "data/scm1")
        self.offline("scm1", "scm", "--init", "--clusterid", self.cluster_id())
        self.up("scm1")

    def wipe_managers(self) -> None:
        for name in reversed(self.managers):
            self.crash(name)
            shutil.rmtree(self.root / "data" / name)

    def rebuild(self) -> None:
        self.offline("om1", *self.as_scm("scm1"), "repair", "rebuild", "--clusterid", self.cluster_id())
        self.up(*self.managers)
        self.await_hold()

    def lose_everything(self) -> None:
        """Rebuilds the OM and SCM from the datanodes, once the archive has caught up."""
        self.await_archive()
        self.wipe_managers()
        self.rebuild()

    def await_archive(self) -> None:
        # The OM flushes within 0.1 s, and only then knows that its archive lags.
        time.sleep(1)
        self.until(
            "the archive is current", lambda: self.om_metric("archive_metrics_restorable") and not self.om_metric("archive_metrics_lag_seconds")
        )

    def om_metric(self, name: str) -> float:
        url = f"http://{read_site(self.conf)['ozone.om.http-address']}/prom"
        try:
            page = urllib.request.build_opener(urllib.request.ProxyHandler({})).open(url, timeout=10).read().decode()
        except OSError as error:
            raise RuntimeError(f"{url}: {error}") from None
        return next(float(line.split()[-1]) for line in page.splitlines() if line.startswith(name + "{"))

    def await_hold(self) -> None:
        def is_held() -> bool:
            report = self.status()
            is_up = all(member["role"] == "LEADER" for member in report["ozoneManagers"] + report["scms"])
            return is_up and any("recovery release" in it["advice"] and it["subject"] == "deletions" for it in report["problems"])

        self.until("status shows the hold", is_held, self.status)
        self.await_registration(*self.datanodes)

    def release(self) -> str:
        return self.admin.run("admin", "recovery", "release")

    def await_clean_status(self) -> None:
        self.until("status is OK", lambda: self.status()["status"] == "OK", lambda: self.status()["problems"])

    def stored_files(self) -> list[pathlib.Path]:
        return [path for name in self.datanodes for path in (self.root / "data" / name).glob("hdds/hdds/*/current/*/*/chunks/*")]

    def require_no_space_left_over(self) -> None:
        """Deletes everything, by the manual."""
        self.release()
        self.admin.run("admin", "recovery", "unprotect", "--all")
        self.delete(*self.names())
        if self.status().get("archive"):
            self.configure("om1", NO_ARCHIVE)
            self.down("om1")
            self.up("om1")
            self.admin.run("admin", "archive", "delete", "omServiceIdDefault")
            self.admin.close_containers(with_archive=True)

        def is_empty() -> bool:
            self.close_containers()
            self.fsck("--reclaim")
            return not self.stored_files()

        self.until("all space is freed", is_empty, lambda: (self.stored_files()[:3], self.fsck()["summary"], self.replica_states()))
        self.await_clean_status()

    def spare_om(self) -> str:
        """Configures the OM `om2` as the only one of the same service, and returns its address."""
        first = free_ports(4)
        own = {"ozone.om.address": f"{HOST}:{first}", "ozone.om.http-address": f"{HOST}:{first + 1}"}
        own |= {"ozone.om.grpc.port": first + 2, "ozone.om.ratis.port": first + 3, "ozone.metadata.dirs": self.root / "data/om2"}
        write_site(self.root / "conf/om2", read_site(self.root / "conf/om1") | own)
        return own["ozone.om.address"]


def restorable(clusters: Clusters, datanodes: int = 3, settings: dict[str, object] | None = None, started: int | None = None) -> Restorable:
    """A running cluster with an empty bucket. By default, all its datanodes are `started`."""
    it = clusters.add(Restorable(clusters.options, datanodes, settings or {}))
    it.start_new(started or datanodes)
    it.until("SCM leaves safe mode", it.is_out_of_safe_mode)
    it.admin.run("sh", "volume", "create", BUCKET.rsplit("/", 1)[0])
    it.admin.run("sh", "bucket", "create", BUCKET)
    it.await_registration(*it.datanodes[:started])
    return it
