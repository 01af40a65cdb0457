"""What the operator does, by docs/operate/upgrade.md, the upgrade notes of CHANGELOG.md, and docs/recover/archive.md."""

import contextlib
import pathlib
import time

from tests.harness import archives, manual, upgrade
from tests.harness.clusters import fsck_problem
from tests.harness.configuration import read_site
from tests.harness.nbd import DISK
from tests.harness.operated import RECOVERY_PAGE, remove
from tests.rehearsal.cluster import HDFS_GATEWAYS, NBD, S3_GATEWAYS
from tests.rehearsal.faults import hdfs_failover, one_away, waiting
from tests.rehearsal.timeline import ADMIN, BLOCK, HDFS, JAVA, S3
from tests.rehearsal.workloads import Load

HEARTBEAT_SECONDS = 30


class Operator:
    def __init__(self, load: Load) -> None:
        self.load, self.site, self.timeline = load, load.site, load.timeline
        self.new, self.is_finalized = self.site.options.binary, False
        self.expected_status = upgrade.finalization_status(self.site.programs[NBD], self.new)

    def follow(self, heading: str, block: int = 0, daemon: str = "om1") -> str:
        return upgrade.follow(self.site, heading, block, daemon, self.is_finalized)

    def await_health(self) -> None:
        self.site.until("status is OK", lambda: self.follow("Before"))

    def verify(self, when: str) -> None:
        self.load.verify(when)
        if all(self.site.programs[name] == self.new for name in self.site.managers):
            if problem := fsck_problem(self.site, [], self.site.options.patience):
                self.timeline.violate("fsck", f"{when}: {problem}")

    def restart(self, step: str, name: str, program: pathlib.Path) -> None:
        site, is_gateway = self.site, name in [*S3_GATEWAYS, *HDFS_GATEWAYS, NBD]
        delays = {NBD: waiting(BLOCK)} | dict.fromkeys(HDFS_GATEWAYS, hdfs_failover) | dict.fromkeys(S3_GATEWAYS, waiting())
        # A gateway of the last release can fail the files that it has opened while its peer was down.
        breaks_files = name in HDFS_GATEWAYS and site.programs[name] != self.new
        with self.timeline.event(step, name, delays.get(name) or one_away(site, [name]), (HDFS,) if breaks_files else ()):
            with site.balancer.drained(name) if name in S3_GATEWAYS else contextlib.nullcontext():
                site.down(name)
                # Clients must make progress while the daemon is down, not just wait for its return. The guest has only one server.
                if name != NBD:
                    self.load.await_progress()
                site.programs[name] = program
                site.up(name)
                if is_gateway and program != self.new:
                    site.admin.attempt("admin", "status", "--forget-gateways")
                heading = "Upgrade" if program == self.new else "Roll back"
                site.until(f"{name} is back", lambda: "in safe mode" not in self.follow(heading, daemon=name))
            time.sleep(HEARTBEAT_SECONDS if name in site.datanodes and program != self.new else 0)

    def roll(self, step: str, program: pathlib.Path) -> None:
        """Restarts the daemons with `program`."""
        order = list(self.site.programs)
        self.await_health()
        for name in order if program == self.new else reversed(order):
            self.restart(step, name, program)
        self.verify(f"after the {step}")
        if program == self.new:
            self.follow("Upgrade", 1)
            if (status := self.follow("Finalize").strip()) != self.expected_status:
                self.timeline.violate("finalization", f"{status} after the {step}")

    def finalize(self) -> None:
        with self.timeline.event("finalization", "the OMs", waiting()):
            self.follow("Finalize", 1)
            self.is_finalized = True
            self.await_health()
        self.verify("after the finalization")

    def rebuild(self) -> None:
        """All OMs and SCMs lose their disks under load. Clients begin no new requests until the gateways are back."""
        site, disk, gateways = self.site, self.load.disk, [*S3_GATEWAYS, *HDFS_GATEWAYS, NBD]
        archives.await_complete(site)
        site.on("om1", *manual.commands("recover/retention.md", "What can be restored")[0][1:])
        interfaces = (S3, JAVA, HDFS, BLOCK, ADMIN)
        with self.timeline.event("rebuild", "all OMs and SCMs", waiting(*interfaces), interfaces):
            lost = time.monotonic()
            self.timeline.loss = (lost, float("inf"))
            for name in site.managers:
                site.processes[name].child.kill()
            with self.load.paused():
                site.crash(*site.managers)
                remove([path for name in site.managers for path in site.files(name)])
                disk.guest.process.kill()
                (_, *command), *_ = manual.commands(RECOVERY_PAGE, "Rebuild the cluster")
                # The command runs both daemons of the machine, and each has its own keytab.
                keytabs = [f"-D{key}={value}" for key, value in read_site(site.root / "conf/scm1").items() if "keytab" in key and "scm" in key]
                self.timeline.say(site.on("om1", *keytabs, *(site.cluster_id() if word == "CID" else word for word in command)))
                self.timeline.loss = (lost, time.monotonic())
                site.up("scm1", "om1")
                site.admin.run("admin", "safemode", "wait", "-t", site.options.patience)
                site.await_ready("om1")
                site.replace("scm2", "scm3", "om2", "om3")
                site.restart(*gateways)
                site.await_ready(*site.programs)
                with disk.busy:
                    disk.forget_unflushed()
                    site.admin.run("disk", "repair", "--force", DISK)
                    disk.boot("--force")
                self.verify("after the rebuild")
            self.load.await_progress()
            site.release()
