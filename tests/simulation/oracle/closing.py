"""A container or a pipeline that begins to close finishes in the times of docs/reference/timeouts.md, despite failovers and lost requests."""

import collections
import re
import time
from collections.abc import Iterable

from tests.harness.process import Process
from tests.simulation.clients.admin import query
from tests.simulation.oracle.latency import OUTAGE
from tests.simulation.outcomes import Violation
from tests.simulation.run import Run
from tests.simulation.site import Site

GRACE, GRACE_SECONDS = "ozone.scm.close.container.wait.duration", 150
# This is the default of ozone.scm.pipeline.destroy.timeout.
DESTROY_SECONDS = 66
# A new leader waits for 45 s, its service runs within 5, and a heartbeat fetches the command within 30.
COMMAND_SECONDS = 80
# SCM repeats a command that a datanode has lost with each run of the replication manager.
REPEAT_SECONDS = 300
STAYS_OPEN = "time: a pipeline with a failed member stays open"
FAILED_MEMBER = re.compile(
    r"ERROR .*(?:the state machine of the pipeline failed|failed to write chunk|raft group failed).* (?:pipeline|group)=([0-9a-f-]{36})"
)


def grace_seconds(site: Site) -> int:
    return int(str(site.settings.get(GRACE, GRACE_SECONDS)).removesuffix("s"))


class Closings:
    def __init__(self, run: Run) -> None:
        self.run, self.site = run, run.site
        # When each container or pipeline was first seen in its state, by the rule that limits the time in that state.
        self.seen: dict[str, dict[str, float]] = collections.defaultdict(dict)
        # For each pipeline, the datanode process that has logged a failure in it. A restart of that process repairs the member.
        self.failed_members: dict[str, Process] = {}
        self.log_positions: dict[Process, int] = {}

    def check(self) -> None:
        self.read_logs()
        asked = time.monotonic()
        containers = query(self.site, "admin", "container", "list", "--all", "--state", "CLOSING")
        pipelines = query(self.site, "admin", "pipeline", "list", "--json", "--type", "RATIS")
        if containers is None or pipelines is None:
            return
        # A container that was never written is exempt, because it has no replica to close and SCM abandons it much later.
        written = [str(it["containerID"]) for it in containers if it["numberOfKeys"] or it["usedBytes"]]
        states = {it["id"]["id"]: it["pipelineState"] for it in pipelines}
        failed = [id for id, member in self.failed_members.items() if states.get(id) == "OPEN" and member in self.site.processes.values()]
        self.limit("time: a container does not close", written, asked, GRACE_SECONDS, REPEAT_SECONDS)
        self.limit("time: a closed pipeline stays", [id for id in states if states[id] == "CLOSED"], asked, GRACE_SECONDS + DESTROY_SECONDS)
        self.limit(STAYS_OPEN, failed, asked, 0)

    def limit(self, rule: str, ids: Iterable[str], asked: float, seconds: float, repeat_seconds: float = 0) -> None:
        """Raises a violation of `rule` if one of `ids` has been in its state for too long.

        A disturbance delays the last step of the closing, but does not restart the wait of `seconds`."""
        self.seen[rule] = {id: self.seen[rule].get(id, time.monotonic()) for id in ids}
        for id, since in self.seen[rule].items():
            met, due = [it for it in self.run.latency.since(since) if it.stall or it.machines], since + seconds
            for it in met:
                may_lose_commands = it.stall == OUTAGE or set(it.daemons) & set(self.site.datanodes)
                due = max(due, it.ended + (it.recovery + repeat_seconds if may_lose_commands else 0))
            if asked > due + COMMAND_SECONDS:
                raise Violation(rule, f"{id} for {asked - since:.0f} s, during {', '.join(it.what for it in met) or 'no fault'}")

    def read_logs(self) -> None:
        for process in [process for name, process in self.site.processes.items() if name in self.site.datanodes]:
            with process.log.open("rb") as log:
                log.seek(self.log_positions.get(process, process.log_start))
                self.failed_members |= dict.fromkeys(FAILED_MEMBER.findall(log.read().decode(errors="replace")), process)
                self.log_positions[process] = log.tell()
