"""The procedures of docs/operate/upgrade.md, daemon by daemon and under load.

Three Ozone Managers, three SCMs, datanodes and two S3 gateways begin on the old release. Two S3 clients behind a load balancer, and
with --java the Java client, write, overwrite, delete and read all the time.
"""

import contextlib
import dataclasses
import itertools
import json
import pathlib
import re
import time
from collections.abc import Iterator

from tests.harness import manual
from tests.harness.configuration import read_site, write_site
from tests.harness.machines import Machines
from tests.harness.options import Options
from tests.harness.ports import HOST, free_ports, listens
from tests.harness.process import Process, run
from tests.harness.settings import RESERVING_DATANODES
from tests.harness.traffic import Client, JavaClient, LoadBalancer, S3Client, Worker

PAGE = "operate/upgrade.md"
GATEWAYS = ("gw1", "gw2")
# Every client must complete this many rounds between two restarts.
ROUNDS = 5
UNFINALIZED = "WARNING: 1 problem\n\nWARNING Ozone Manager: the upgrade is not finalized"
# This is long enough for the members of a Raft group to compare their digests twice.
DIGEST_SECONDS = 5
SMALL_BLOCK_BYTES = 64 << 10


def follow(cluster: Machines, heading: str, block: int = 0, daemon: str = "om1", is_finalized: bool = False) -> str:
    """Runs a block of the manual, and returns its output."""
    output = ""
    for program, *words in manual.commands(PAGE, heading, block):
        words = [word.replace("ADDRESS", cluster.http_address(daemon)).replace(manual.BACKUP, str(cluster.root / "backup")) for word in words]
        done = cluster.admin.attempt(*words) if program == "ozone" else run("env", "no_proxy=*", program, *words, check=False)
        output += done.stdout
        is_reminder = done.stdout.startswith(UNFINALIZED) and not is_finalized
        if done.returncode and not is_reminder:
            raise RuntimeError(f"{program} {' '.join(words)} ended with {done.returncode}: {done.stdout[-1500:]}{done.stderr[-500:]}")
    return output


def finalization_status(old: pathlib.Path, new: pathlib.Path) -> str:
    """What the OMs must report once all of them run `new`."""

    def level(program: pathlib.Path) -> int:
        if printed := re.search(r"Feature level (\d+)", run(program, "version").stdout):
            return int(printed[1])
        # Among the releases that do not print their level, the one with the archive has level 5, and the others have at most 3.
        return 5 if re.search(r"(?m)^ +archive\b", run(program, "admin", "--help").stdout) else 3

    return "FINALIZATION_REQUIRED" if level(new) > level(old) else "ALREADY_FINALIZED"


class Upgrade(Machines):
    """A cluster that is upgraded from the release `old`. The operator's commands always run the new release."""

    def __init__(self, options: Options, old: pathlib.Path, datanodes: int = 3, settings: dict[str, object] | None = None) -> None:
        options = dataclasses.replace(options, ha=True)
        super().__init__(options, datanodes, RESERVING_DATANODES | (settings or {}))
        self.old, self.new = old, options.binary
        self.expected_status = finalization_status(self.old, self.new)
        self.order = [*self.scms, *self.datanodes, *self.oms, *GATEWAYS]
        self.programs = dict.fromkeys(self.order, old)
        self.balancer = LoadBalancer({})
        self.workers: list[Worker] = []
        self.step = "before the upgrade"
        self.is_finalized = False
        # The requirements that were not met. They fail the test only at its end, so that the run can continue.
        self.findings: list[str] = []

    def program(self, name: str) -> pathlib.Path:
        return self.programs[name]

    def start_daemon(self, name: str) -> Process:
        return self.spawn(name, *self.config(name), "s3g") if name in GATEWAYS else super().start_daemon(name)

    def supports_complete_fsck(self) -> bool:
        return self.old not in self.programs.values()

    def start(self) -> None:
        """Starts a new cluster on the old release."""
        self.binary = str(self.old)
        self.begin(len(self.datanodes))
        self.binary = str(self.new)
        self.start_gateways()

    def start_gateways(self) -> None:
        ports = itertools.count(free_ports(2 * len(GATEWAYS)))
        self.balancer = LoadBalancer({name: f"{HOST}:{next(ports)}" for name in GATEWAYS})
        for name, address in self.balancer.addresses.items():
            own = {"ozone.s3g.http-address": address, "ozone.s3g.webadmin.http-address": f"{HOST}:{next(ports)}"}
            write_site(self.root / "conf" / name, read_site(self.conf) | own)
            self.up(name)
            self.until(f"{name} listens", lambda address=address: listens(address))

    def follow(self, heading: str, block: int = 0, daemon: str = "om1") -> str:
        return follow(self, heading, block, daemon, self.is_finalized)

    def await_restart(self, name: str) -> None:
        heading = "Upgrade" if self.programs[name] == self.new else "Roll back"
        self.until(f"{name} is back", lambda: "in safe mode" not in self.follow(heading, daemon=name))

    def await_progress(self) -> None:
        goals = {worker: worker.rounds + ROUNDS for worker in self.workers}
        self.until("every client makes progress", lambda: all(worker.rounds >= goal for worker, goal in goals.items()))

    def roll(self, phase: str, names: list[str], program: pathlib.Path) -> None:
        for name in names:
            self.step, began = f"{phase} of {name}", time.monotonic()
            with self.balancer.drained(name) if name in GATEWAYS else contextlib.nullcontext():
                self.down(name)
                # Clients must make progress while the daemon is down, not just wait for its return.
                self.await_progress()
                self.programs[name] = program
                self.up(name)
                self.await_restart(name)
            self.await_progress()
            print(f"{time.strftime('%T')} {self.step}: {time.monotonic() - began:.0f} s", flush=True)
        self.verify(f"after the {phase}")

    def verify(self, step: str) -> None:
        self.step = step
        for worker in self.workers:
            worker.read_all()
        report = self.fsck()
        # The old release leaks the blocks that it had reserved for small keys at a failover.
        summary, leaked = report["summary"], [block["length"] for block in report["unreferencedBlocks"]]
        print(f"fsck {step}: {report['status']}, {summary['keys']} keys, {len(leaked)} unreferenced blocks of {sum(leaked)} bytes", flush=True)
        is_incomplete = self.supports_complete_fsck() and not report["complete"]
        if report["keys"] or is_incomplete or max(leaked, default=0) > SMALL_BLOCK_BYTES:
            self.findings.append(f"fsck {step}: {summary} {report['keys'][:2]} {report['unreferencedBlocks'][:2]}")

    def feature_levels(self) -> list[int]:
        """The level at which each Ozone Manager would write log entries."""
        urls = (f"http://{self.http_address(name)}/jmx?qry=Hadoop:name=OzoneManagerInfo,*" for name in self.oms)
        pages = (run("curl", "--fail", "--silent", "--show-error", "--noproxy", "*", url).stdout for url in urls)
        return [json.loads(page)["beans"][0]["FeatureLevel"] for page in pages]

    def upgrade(self, phase: str = "upgrade") -> None:
        self.roll(phase, self.order, self.new)
        self.follow("Upgrade", 1)
        status, levels = self.follow("Finalize", 0).strip(), self.feature_levels()
        self.held_level = max(levels)
        if status != self.expected_status or min(levels) != self.held_level:
            self.findings.append(f"{self.step}, without finalization: {status}, feature levels {levels}")

    def roll_back(self) -> None:
        self.roll("rollback", self.order[::-1], self.old)

    def finalize(self) -> None:
        self.step, self.is_finalized = "finalization", True
        self.follow("Finalize", 1)
        if self.expected_status == "FINALIZATION_REQUIRED":
            self.until("the feature level rises", lambda: min(self.feature_levels()) > self.held_level, self.feature_levels)
        self.await_progress()
        self.verify("after the finalization")
        # Members that have diverged notice it only when they next change the rows that differ.
        for worker in self.workers:
            worker.rewrite_all()
        time.sleep(DIGEST_SECONDS)
        self.follow("Before")

    @contextlib.contextmanager
    def under_load(self) -> Iterator[None]:
        """Runs the clients while the context lasts. At the end it fails if a request has failed or a step has left a finding."""
        java = JavaClient(self) if self.options.java else None
        try:
            made: dict[str, Client] = {
                **({"Java": java} if java else {}),
                "S3": S3Client(self.balancer, "plain", False),
                "S3 versioned": S3Client(self.balancer, "versioned", True),
            }
            self.workers = [Worker(name, client, self.options.seed, lambda: self.step) for name, client in made.items()]
            for worker in self.workers:
                worker.start()
            self.await_progress()
            self.until("the cluster is healthy", lambda: self.follow("Before"))
            yield
        except Exception as error:
            error.add_note("\n".join([f"step: {self.step}", *self.findings]))
            raise
        finally:
            for worker in self.workers:
                worker.stopped.set()
            for worker in self.workers:
                worker.join(self.options.patience)
                print(worker.summary())
            if java:
                java.kill()
        if failures := [failure for worker in self.workers for failure in worker.failures]:
            self.findings.append(f"{len(failures)} requests failed, such as {failures[0]}")
        assert not self.findings, "\n".join(self.findings)
