"""Executes a plan. This program runs in virtual time, and leaves its verdict and the logs in the shared directory."""

import collections
import hashlib
import json
import os
import random
import sys
import threading
import time
import traceback

from tests.harness import invariants
from tests.harness.clusters import Clusters
from tests.harness.options import Options
from tests.lockstep import control, work
from tests.lockstep.launch import RESULTS, SHARED, WORK
from tests.simulation import catalog
from tests.simulation.oracle import ending
from tests.simulation.outcomes import Failed, Inapplicable, Violation
from tests.simulation.plan import Plan, Step
from tests.simulation.run import Run
from tests.simulation.site import Site

# The time limit of each wait in a procedure.
PATIENCE_SECONDS = 1200
STEP_SECONDS_MAX = 3600


class Execution:
    def __init__(self, run: Run) -> None:
        self.run = run
        self.outcomes: dict[str, collections.Counter[str]] = collections.defaultdict(collections.Counter)
        # The faults, or the procedure, from which the cluster may not have recovered yet.
        self.disturbers: list[threading.Thread] = []
        self.last_role: catalog.Role = "client"

    def execute(self) -> None:
        try:
            self.start()
            for number, step in enumerate(self.run.plan.steps):
                self.begin_step(number, step)
            self.finish()
        except Failed as failure:
            raise Violation("time: a request fails", failure) from None
        except Inapplicable as error:
            # This is an error, because otherwise the run would count as clean without having been checked.
            raise RuntimeError("the start or a final check was skipped") from error

    def start(self) -> None:
        run, site = self.run, self.run.site
        for name in sorted(run.plan.features, key=lambda it: catalog.features()[it].ORDER):
            run.features[name] = catalog.features()[name](run)
            run.features[name].configure()
        site.start()
        site.up(*site.gateways)
        site.await_ready(*site.gateways)
        for feature in run.features.values():
            feature.start()

    def begin_step(self, number: int, step: Step) -> None:
        name, method = step.action.split(".")
        feature = self.run.features[name]
        for thread in self.disturbers if step.pause is None else ():
            self.join(thread)
        time.sleep(step.pause or 0)
        if feature.ROLE != "client":
            self.await_turn(feature.ROLE)

        def perform() -> None:
            self.run.log("begins")
            outcome = self.run.attempt(lambda: getattr(feature, method)(random.Random(step.seed)))
            self.run.log(outcome)
            self.outcomes[step.action][outcome] += 1
            for observer in self.run.features.values():
                self.run.attempt(observer.after_step)

        thread = self.run.spawn(f"{number} {step.action}", perform)
        if feature.ROLE != "client":
            self.disturbers.append(thread)
        if not step.is_concurrent:
            self.join(thread)

    def await_turn(self, role: catalog.Role) -> None:
        follows_fault, self.last_role = self.last_role == "fault", role
        overlaps = self.run.plan.faults_overlap and follows_fault and role == "fault"
        while len(self.disturbers) > overlaps:
            self.join(self.disturbers.pop(0))
        if overlaps:
            return
        if follows_fault or role == "fault":
            self.run.await_recovery()
        ending.check_daemons(self.run)
        if follows_fault:
            ending.check_readiness(self.run)
            for feature in self.run.features.values():
                feature.settle()

    def join(self, thread: threading.Thread) -> None:
        thread.join(STEP_SECONDS_MAX)
        if thread.is_alive():
            stack = "".join(traceback.format_stack(sys._current_frames()[thread.ident or 0], limit=8))
            raise Violation("time: an action never ends", f"{thread.name}\n{stack}")

    def finish(self) -> None:
        run = self.run
        self.await_turn("operator")
        run.await_recovery()
        run.steps_have_ended.set()
        for thread in run.threads:
            self.join(thread)
        run.await_recovery()
        run.log("verifying")
        for feature in run.features.values():
            feature.verify()
        ending.check_replicas(run)
        if run.plan.awaits_space:
            run.log("deleting everything")
            for feature in reversed(run.features.values()):
                feature.delete_all()
            ending.check_space(run)
        ending.check_daemons(run)
        ending.check_logs(run)

    def write_results(self) -> None:
        digest = hashlib.sha256()
        for log in work.save_logs():
            digest.update(log.read_bytes())
        violation = self.run.violation
        verdict = {"rule": violation.rule, "details": violation.details} if violation else {}
        if control.is_virtual():
            if violation:
                (RESULTS / "connections.txt").write_text(control.command("backlogs") + "\n")
            progress = control.progress()
            verdict |= {"seconds": progress.seconds, "digests": [progress.schedule, progress.traffic, digest.hexdigest()[:16]]}
        (RESULTS / "verdict.json").write_text(json.dumps(verdict | {"outcomes": self.outcomes, "known_cases": self.run.known_cases}))


def main() -> None:
    plan = Plan.load(RESULTS / "plan.json")
    features = [catalog.features()[name] for name in plan.features]
    gateways = sorted({gateway for feature in features for gateway in feature.GATEWAYS})
    settings = {key: value for feature in features for key, value in feature.SETTINGS.items()}
    work.set_up()
    clusters = Clusters(Options(SHARED / "ozone", WORK, patience=PATIENCE_SECONDS))
    clusters.enter_context(invariants.enabled())
    programs = {name: SHARED / name for feature in features for name in feature.PROGRAMS}
    run = Run(plan, Site(clusters, plan, gateways, settings), programs, tolerates_known="--strict" not in sys.argv)
    execution = Execution(run)

    def execute() -> None:
        run.attempt(execution.execute)
        run.has_ended.set()

    threading.Thread(target=execute, name="plan", daemon=True).start()
    run.has_ended.wait()
    execution.write_results()
    if probe := os.environ.get("SIMULATION_AFTERWARDS"):
        os.system(f"export PATH={SHARED}:$PATH OZONE_CONF_DIR={run.site.conf}; {probe}")
    # Nothing needs to be cleaned up, because the daemons and disks disappear with the namespaces when this process ends.
    os._exit(0)


if __name__ == "__main__":
    main()
