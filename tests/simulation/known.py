"""Faults of the product that the simulation finds and that are not fixed yet. A search counts them and goes on, unless it is `--strict`."""

import re

from tests.simulation.outcomes import Violation

# The pattern of each case, by the name of the case. A pattern is searched in `RULE: DETAILS`, and must match no other fault.
CASES: dict[str, str] = {}


def case_of(violation: Violation) -> str | None:
    return next((name for name, pattern in CASES.items() if re.search(pattern, str(violation), re.DOTALL)), None)
