"""What the operator's procedures in `actions` share: running the manual's commands, and waiting as the manual says."""

import contextlib
import random
import subprocess
import time
from collections.abc import Callable, Iterator
from typing import Any, TypeVar

from tests.harness import latency
from tests.harness.clusters import fsck_problem
from tests.harness.configuration import read_site, write_site
from tests.harness.deployed import machine_of
from tests.harness.operated import SHUTDOWN_SECONDS_MAX
from tests.lockstep import control
from tests.simulation.actions.truth import Truth
from tests.simulation.clients.admin import Json, leaders, problems, status
from tests.simulation.fault import Fault
from tests.simulation.oracle import ending
from tests.simulation.oracle.latency import OUTAGE
from tests.simulation.oracle.status import RETRY_SECONDS, defects
from tests.simulation.outcomes import Inapplicable, Violation
from tests.simulation.site import COMMAND_SECONDS_MAX, kind

T = TypeVar("T")
# The default time limit of a wait is enough for what takes a few heartbeats.
WAIT_SECONDS_MAX = 180
# The digit of the machine on which procedures add further daemons.
SPARE = 6


class Procedure(Fault):
    """A feature of operator procedures. An action suffers only the faults that it injects with `admit_fault`, and leaves all daemons ready."""

    ROLE, NEEDS, ORDER = "operator", ("truth",), 6

    @property
    def truth(self) -> Truth:
        return self.run.feature(Truth)

    def begin(self) -> Json:
        """Waits for a clean status, and returns the report.

        It raises `Inapplicable` in an unhealthy cluster or during an upgrade, because an operator would not give up redundancy then."""
        if self.site.programs or defects(report := self.truth.await_clean_status()):
            raise Inapplicable
        return report

    def admin(self, *words: object, refusal: str | None = None) -> str:
        """Runs `ozone admin`. The command may fail only if its output contains `refusal`."""
        return self.on(None, "admin", *words, refusal=refusal)

    def launch(self, name: str | None, *words: object) -> subprocess.Popen[str]:
        site = self.site
        self.run.log(f"{name or 'client'}$ ozone {' '.join(map(str, words))}")
        command = [*(site.launcher(name) if name else []), site.binary, *site.config(name or "client"), *map(str, words)]
        return subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)

    def on(self, name: str | None, *words: object, refusal: str | None = None) -> str:
        """Runs a command on the machine of a daemon, and returns its output. It answers yes twice, because root is asked one more question."""
        child = self.launch(name, *words)
        output = child.communicate("y\ny\n", COMMAND_SECONDS_MAX)[0]
        self.run.log(output.strip()[-1200:] or f"exit code {child.returncode}")
        if child.returncode and not (refusal and refusal in output):
            raise Violation("truth: a command of the manual fails", f"{' '.join(map(str, words))} on {name or 'the client'}: {output[-1500:]}")
        return output

    def interrupt(self, choice: random.Random, name: str | None, *words: object) -> str:
        """Sometimes starts a command and kills it at one of its syncs or sends. Returns what the command has printed.

        A command that has fewer syncs or sends than the drawn number runs to its end."""
        if choice.random() < 0.35:
            child = self.launch(name, *words)
            if control.stop_at(child.pid, choice.choice(["sync", "sync", "send"]), choice.randint(1, choice.choice([5, 40]))):
                self.run.log("interrupted")
            child.kill()
            return child.communicate()[0]
        return ""

    def follow(self, choice: random.Random, heading: str, *names: str, **options: Any) -> str:
        """Runs a section of the manual as `Operated.follow` does, but may interrupt and repeat each command. Returns what the commands print."""
        printed = []

        def execute(name: str, *words: object) -> None:
            self.interrupt(choice, name, *words)
            printed.append(self.on(name, *words))

        self.site.follow(heading, *names, execute=execute, **options)
        return "".join(printed)

    def until(self, what: str, look: Callable[[], T], seconds: float = WAIT_SECONDS_MAX) -> T:
        """Waits until `look` returns something true, with growing pauses."""
        end, pause = time.monotonic() + seconds, 0.3
        while time.monotonic() < end:
            ending.check_daemons(self.run)
            with contextlib.suppress(RuntimeError):
                if found := look():
                    return found
            time.sleep(pause := min(1.5 * pause, seconds / 60))
        raise Violation("time: a procedure does not finish", f"waited {seconds} s until {what}: {problems(status(self.site))}")

    def await_ready(self, *names: str) -> None:
        for name in names:
            self.until(f"{name} is ready", lambda name=name: self.site.readiness(name)["ready"])

    def leader(self, service: str) -> str:
        return self.until(f"an {service} leads", lambda: leaders(self.truth.look(), service))[0]

    def members(self, service: str) -> list[str]:
        return self.site.oms if service == "om" else self.site.scms

    def member_id(self, name: str) -> str:
        if kind(name) == "om":
            return name
        return next(line.split(":")[3] for line in self.admin("scm", "roles").splitlines() if line.startswith(self.site.host(name)))

    def transfer_to(self, name: str) -> None:
        with self.run.disturbance(f"leadership transfer to {name}", latency.FAILOVER_SECONDS, recovery=1) as disturbance:
            disturbance.daemons = [name]
            self.admin(kind(name), "transfer", "-n", self.member_id(name))
            if (leader := self.leader(kind(name))) != name:
                raise Violation("truth: a transfer has no effect", f"{leader} leads instead of {name}")

    def stop(self, *names: str) -> None:
        for name in names:
            began = time.monotonic()
            self.site.down(name)
            if (seconds := time.monotonic() - began) > SHUTDOWN_SECONDS_MAX:
                raise Violation("time: a daemon does not stop", f"{name} takes {seconds:.1f} s")

    @contextlib.contextmanager
    def without(self, what: str, *names: str) -> Iterator[None]:
        """Declares that the block stops and starts these daemons, and then waits until they are ready.

        The next daemon can therefore be stopped without the two absences adding up to an outage."""
        stall, machines = self.stall_without(list(names)), {machine_of(name) for name in names}
        with self.run.disturbance(f"{what} ({' '.join(names)})", stall, machines, RETRY_SECONDS if stall == OUTAGE else 0) as disturbance:
            disturbance.daemons = names
            yield
            self.await_ready(*names)
            self.until("status is not CRITICAL", lambda: self.truth.look()["status"] != "CRITICAL")

    def restart(self, *names: str) -> None:
        for name in names:
            with self.without("restart", name):
                self.stop(name)
                self.site.up(name)

    def set_up_spare(self, name: str) -> None:
        """Gives a new daemon a machine, and the configuration of the first of its kind."""
        site = self.site
        if machine_of(name) not in site.network.addresses:
            site.add_machine(machine_of(name))
        write_site(site.root / "conf" / name, read_site(site.root / "conf" / f"{kind(name)}1") | site.directory_settings(name))
        for write in site.further_files:
            write(name)

    def check_data(self, when: str) -> None:
        if problem := fsck_problem(self.site, [], WAIT_SECONDS_MAX):
            raise Violation("bytes: fsck finds damage after a procedure", f"{when}: {problem}")
