"""What a seed decides before its run. A plan is stored as JSON, and stays valid when the generator changes."""

import dataclasses
import itertools
import json
import math
import pathlib
import random
import sys
from collections.abc import Callable, Collection, Iterator, Sequence
from typing import NamedTuple, Self

from tests.simulation import catalog
from tests.simulation.layouts import CORES, DISK_GIGABYTES, LAYOUTS

STEPS = 120
# A plan with this feature runs in real time, without the lockstep library.
REAL_TIME = "real-time"
# The share of the steps that are faults or procedures.
DISTURBANCE_SHARE = 0.08
# Each time a fault or a procedure is drawn, its weight is multiplied by this factor, so that a plan has a variety of them.
REDRAW_FACTOR = 0.3
# A plan has at least this many features of each role.
FEATURES_MIN: dict[catalog.Role, int] = {"client": 2, "fault": 2}
# The chance that a feature joins a plan if another feature of the plan lists it in `PREFERS`.
PREFERRED_CHANCE = 0.6
# The share of the seeds that repeat one fault, and the share of the disturbances that this fault makes up in such a seed.
REPEATING_SHARE, REPEATED_SHARE = 0.15, 0.7
# The pauses before steps in seconds, with their weights. Most steps follow at once, so that they run into a failover or a restart. Long pauses are
# rare, because the background services get their time during faults and recoveries.
PAUSE_WEIGHTS = {0: 50, 0.01: 15, 0.2: 15, 2: 10, 15: 1, 70: 0.1, None: 10}


class Step(NamedTuple):
    action: str
    seed: int
    # The pause before the step, in seconds. With `None`, the step waits for the end of the faults.
    pause: float | None
    # Whether the next step may begin before this one has ended.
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
    # Whether the run ends by deleting everything and waiting for the space to return, which takes longer than all its steps.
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
    # A plan has as many of these features as can be combined, and no other client features that have actions.
    focus: Sequence[str] = ()


def generate(seed: int, scope: Scope) -> Plan:
    """Draws the plan of a seed. An even seed changes no setting, unless a required feature or one in focus does."""
    choice, known = random.Random(seed), catalog.features()
    required = catalog.with_needs(scope.required)
    if not (layouts := [name for name in scope.layouts if all(known[feature].fits(LAYOUTS[name]) for feature in required)]):
        raise ValueError(f"no layout fits {', '.join(required)}")
    keeps_defaults = seed % 2 == 0
    layouts = [name for name in layouts if not (keeps_defaults and LAYOUTS[name].settings)] or layouts
    layout = choice.choices(layouts, [LAYOUTS[name].weight for name in layouts])[0]

    focus = catalog.with_needs(scope.focus)

    def is_possible(name: str) -> bool:
        feature = known[name]
        has_programs = set(feature.PROGRAMS) <= set(scope.programs)
        is_unwanted = name not in focus and (keeps_defaults and feature.SETTINGS or focus and _with_role([name], "client"))
        return feature.fits(LAYOUTS[layout]) and has_programs and name not in scope.excluded and not is_unwanted

    def extend(features: list[str], name: str) -> list[str]:
        extended = catalog.with_needs([*features, name])
        conflicts = any(known[it].excludes(known[other]) for it in extended for other in extended)
        return extended if all(map(is_possible, extended[len(features) :])) and not conflicts else features

    features = required
    for name in sorted(scope.focus, key=lambda it: random.Random(f"{seed} focus {it}").random()):
        features = extend(features, name)
    # Each feature has its own random draw, so that adding a feature changes only the seeds that get it.
    draws = {name: random.Random(f"{seed} {name}").random() for name, feature in known.items() if feature.CHANCE}
    for name in sorted(draws, key=lambda it: draws[it] / known[it].CHANCE):
        is_lacking = any(_with_role([name], role) and len(_with_role(features, role)) < count for role, count in FEATURES_MIN.items())
        if draws[name] < known[name].CHANCE or is_lacking:
            features = extend(features, name)
    for name in [name for feature in features for name in known[feature].PREFERS if draws[name] < PREFERRED_CHANCE]:
        features = extend(features, name)
    return Plan(
        schedule=seed,
        layout=layout,
        disk_gigabytes=choice.choice(DISK_GIGABYTES),
        cores=choice.choice(CORES),
        faults_overlap=choice.random() < 0.25,
        awaits_space=choice.random() < 0.25,
        features=features,
        steps=_steps(choice, features, scope.steps, scope.focus),
    )


def _with_role(features: list[str], *roles: catalog.Role) -> list[str]:
    return [name for name in features if catalog.features()[name].ROLE in roles and catalog.actions(name)]


def _shares(features: list[str], favor: Callable[[], float] = lambda: 1) -> dict[str, float]:
    """The share of each action of these features. The shares of each feature add up to 1, however many actions it has."""
    weights = [{it: action.weight * favor() for it, action in catalog.actions(name).items()} for name in features]
    return {action: weight / sum(own.values()) for own in weights for action, weight in own.items()}


def _draw(choice: random.Random, shares: dict[str, float]) -> str:
    return choice.choices(list(shares), list(shares.values()))[0]


def _disturbances(choice: random.Random, features: list[str], focus: Sequence[str]) -> Iterator[str]:
    """Draws faults and procedures. They take nearly all of a run's time, so a seed either varies them or repeats one fault on purpose."""
    shares, faults = _shares(_with_role(features, "fault", "operator")), _shares(_with_role(features, "fault"))
    for name in _with_role([it for it in features if it in focus], "fault", "operator"):
        yield max(catalog.actions(name), key=shares.__getitem__)
    repeated = _draw(choice, faults) if faults and choice.random() < REPEATING_SHARE else None
    while shares:
        yield (action := repeated if repeated and choice.random() < REPEATED_SHARE else _draw(choice, shares))
        shares[action] = max(shares[action] * REDRAW_FACTOR, sys.float_info.min)


def _steps(choice: random.Random, features: list[str], count: int, focus: Sequence[str]) -> list[Step]:
    # Each seed favors some requests, so that it repeats them often enough to reach a limit.
    requests = _shares(_with_role(features, "client"), lambda: choice.choice([0.2, 1, 1, 5]))
    actions = list(itertools.islice(_disturbances(choice, features, focus), math.ceil(count * DISTURBANCE_SHARE) if requests else count))
    actions += [_draw(choice, requests) for _ in range(count - len(actions) if requests else 0)]
    choice.shuffle(actions)
    pauses = choice.choices(list(PAUSE_WEIGHTS), list(PAUSE_WEIGHTS.values()), k=len(actions))
    return [
        Step(action, choice.getrandbits(32), pause, is_concurrent=choice.random() < (0.3 if action in requests else 0.9))
        for action, pause in zip(actions, pauses, strict=True)
    ]
