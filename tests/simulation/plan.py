"""What a seed decides before its run. A plan is stored as JSON, and stays valid when the generator changes."""

import dataclasses
import json
import pathlib
import random
from collections.abc import Collection, Sequence
from typing import NamedTuple, Self

from tests.simulation import catalog
from tests.simulation.layouts import CORES, DISK_GIGABYTES, LAYOUTS

STEPS = 100
# The feature with which a plan runs without the library.
REAL_TIME = "real-time"
# Of the steps that draw no fault and no operator.
CLIENT_SHARE = 0.92
# Most steps follow at once, so that they meet a failover or a restart. The long pauses let the services run.
PAUSE_WEIGHTS = {0: 50, 0.01: 15, 0.2: 15, 2: 10, 15: 3, 70: 0.7, None: 10}


class Step(NamedTuple):
    action: str
    seed: int
    # In seconds, before it. `None` waits for the end of the faults.
    pause: float | None
    # Otherwise the next step waits for its end.
    is_concurrent: bool


@dataclasses.dataclass(frozen=True)
class Plan:
    # The seed of the scheduler and of all random numbers in the programs.
    schedule: int
    layout: str
    disk_gigabytes: int
    cores: int
    # Whether a fault can begin during another one, or before the cluster has recovered.
    faults_overlap: bool
    features: list[str]
    steps: list[Step]
    # Whether it ends by deleting everything and waiting for the space, which takes longer than its steps.
    awaits_space: bool

    def describe(self) -> str:
        return f"{self.layout}, {self.disk_gigabytes} GB, {len(self.steps)} steps: {' '.join(self.features)}"

    def save(self, path: pathlib.Path) -> None:
        fields = [f' "{key}": {json.dumps(value)},\n' for key, value in vars(self).items() if key != "steps"]
        steps = ",\n".join(f"  {json.dumps(step)}" for step in self.steps)
        path.write_text(f'{{\n{"".join(fields)} "steps": [\n{steps}\n ]\n}}\n')

    @classmethod
    def load(cls, path: pathlib.Path) -> Self:
        fields = json.loads(path.read_text(encoding="utf-8-sig"))
        plan = cls(**fields | {"steps": [Step(*step) for step in fields["steps"]]})
        if unknown := set(plan.features) - catalog.features().keys() or {plan.layout} - LAYOUTS.keys():
            raise ValueError(f"no such feature or layout: {', '.join(sorted(unknown))}")
        if unknown := {step.action for step in plan.steps}.difference(*map(catalog.actions, plan.features)):
            raise ValueError(f"its features have no such action: {', '.join(sorted(unknown))}")
        return plan


@dataclasses.dataclass(frozen=True)
class Scope:
    """Narrows the plans of a search."""

    programs: Collection[str] = ()
    layouts: Sequence[str] = tuple(LAYOUTS)
    required: Sequence[str] = ()
    excluded: Collection[str] = ()
    steps: int = STEPS


def generate(seed: int, scope: Scope) -> Plan:
    """Even seeds change no setting, unless a required feature does."""
    choice, known = random.Random(seed), catalog.features()
    required = catalog.with_needs(scope.required)
    if not (layouts := [name for name in scope.layouts if all(known[feature].fits(LAYOUTS[name]) for feature in required)]):
        raise ValueError(f"no layout fits {', '.join(required)}")
    keeps_defaults = seed % 2 == 0
    layouts = [name for name in layouts if not (keeps_defaults and LAYOUTS[name].settings)] or layouts
    layout = choice.choices(layouts, [LAYOUTS[name].weight for name in layouts])[0]

    def is_possible(name: str) -> bool:
        feature = known[name]
        has_programs = set(feature.PROGRAMS) <= set(scope.programs)
        return feature.fits(LAYOUTS[layout]) and has_programs and name not in scope.excluded and not (keeps_defaults and feature.SETTINGS)

    features = required
    # Each feature has its own draw, so that a new one changes only the seeds that have it.
    draws = {name: random.Random(f"{seed} {name}").random() / feature.CHANCE for name, feature in known.items() if feature.CHANCE}
    for name in sorted(draws, key=draws.__getitem__):
        extended = catalog.with_needs([*features, name])
        is_first_client = _with_role([name], "client") and not _with_role(features, "client")
        conflicts = any(known[it].excludes(known[other]) for it in extended for other in extended)
        if (draws[name] < 1 or is_first_client) and all(map(is_possible, extended[len(features) :])) and not conflicts:
            features = extended
    return Plan(
        schedule=seed,
        layout=layout,
        disk_gigabytes=choice.choice(DISK_GIGABYTES),
        cores=choice.choice(CORES),
        faults_overlap=choice.random() < 0.25,
        awaits_space=choice.random() < 0.25,
        features=features,
        steps=_steps(choice, features, scope.steps),
    )


def _with_role(features: list[str], *roles: catalog.Role) -> list[str]:
    return [name for name in features if catalog.features()[name].ROLE in roles and catalog.actions(name)]


def _steps(choice: random.Random, features: list[str], count: int) -> list[Step]:
    clients, others = _with_role(features, "client"), _with_role(features, "fault", "operator")
    # Each seed favors some actions, so that it repeats them often enough to reach a limit.
    weights = {name: {it: action.weight * choice.choice([0.2, 1, 1, 5]) for it, action in catalog.actions(name).items()} for name in features}
    steps = []
    for _ in range(count if clients or others else 0):
        feature = choice.choice((clients if choice.random() < CLIENT_SHARE else others) or clients or others)
        action = choice.choices(list(weights[feature]), list(weights[feature].values()))[0]
        pause = choice.choices(list(PAUSE_WEIGHTS), list(PAUSE_WEIGHTS.values()))[0]
        steps.append(Step(action, choice.getrandbits(32), pause, is_concurrent=choice.random() < (0.75 if feature in others else 0.3)))
    return steps
