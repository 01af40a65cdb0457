"""Makes a failing plan shorter."""

import dataclasses
from collections.abc import Callable

from tests.simulation import catalog
from tests.simulation.plan import Plan


def shrink(plan: Plan, fails: Callable[[Plan], bool]) -> Plan:
    """Removes features, and then ever shorter ranges of steps, as long as the plan `fails`."""
    for name in reversed(plan.features):
        features = catalog.with_needs(other for other in plan.features if other != name)
        steps = [step for step in plan.steps if step.action.split(".")[0] in features]
        if name not in features and fails(shorter := dataclasses.replace(plan, features=features, steps=steps)):
            plan = shorter
    size = len(plan.steps)
    while size:
        for end in range(len(plan.steps), 0, -size):
            if fails(shorter := dataclasses.replace(plan, steps=plan.steps[: max(0, end - size)] + plan.steps[end:])):
                plan = shorter
        size = min(size // 2, len(plan.steps))
    return plan
