"""Starts the run of one plan in virtual time, and reads its verdict. This module itself runs in real time."""

import dataclasses
import json
import pathlib
import shutil
import sys
from collections.abc import Mapping

from tests.lockstep import launch
from tests.simulation.plan import REAL_TIME, Plan


@dataclasses.dataclass(frozen=True)
class Verdict:
    # The rule that was broken, if any.
    rule: str = ""
    details: str = ""
    # The duration of the run in virtual time.
    seconds: float = 0
    # The digests of the schedule, the traffic and the logs, by which `--twice` compares two runs.
    digests: list[str] = dataclasses.field(default_factory=list)
    # How often each action has ended in which way.
    outcomes: dict[str, dict[str, int]] = dataclasses.field(default_factory=dict)
    known_cases: dict[str, int] = dataclasses.field(default_factory=dict)


@dataclasses.dataclass(frozen=True)
class Trials:
    # `ozone`, and those of `Feature.PROGRAMS` that exist.
    programs: Mapping[str, pathlib.Path]
    is_strict: bool = False
    # A shell command that inspects the cluster after the verdict.
    afterwards: str = ""

    def run(self, plan: Plan, directory: pathlib.Path) -> Verdict:
        """Replaces `directory` with one that has the plan, the steps as they happened, and the daemons' logs."""
        if (directory / "plan.json").exists():
            shutil.rmtree(directory)
        directory.mkdir(parents=True)
        plan.save(directory / "plan.json")
        output = directory / "steps.txt"
        command = [sys.executable, "-S", "-m", "tests.simulation.execution", *(["--strict"] if self.is_strict else [])]
        environment = {"SIMULATION_AFTERWARDS": self.afterwards}
        code = launch.run(
            command, plan.schedule, output, {**self.programs, launch.RESULTS.name: directory}, environment, is_virtual=REAL_TIME not in plan.features
        )
        if code or not (directory / "verdict.json").exists():
            return Verdict("the simulation has failed", f"exit code {code}\n{output.read_text(errors='replace')[-1500:]}")
        return Verdict(**json.loads((directory / "verdict.json").read_text()))


def programs_beside(ozone: pathlib.Path, previous: pathlib.Path | None) -> dict[str, pathlib.Path]:
    found = {"ozone": ozone, "client": ozone.with_name("simulation-client"), "previous": previous}
    return {name: path for name, path in found.items() if path and path.exists()}
