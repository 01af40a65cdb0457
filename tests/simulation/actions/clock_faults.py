"""A wrong time of day on one machine."""

import random

from tests.harness.deployed import machine_of
from tests.simulation.catalog import action
from tests.simulation.fault import Fault, duration
from tests.simulation.outcomes import Inapplicable

ERRORS_IN_SECONDS = (30, 3600, 86400, 366 * 86400, 366 * 86400)
# `status` must name the machine within two heartbeats.
NOTICE_SECONDS = 60


class Clocks(Fault):
    NAME, CHANCE = "clocks", 0.2
    PREFERS = ("versions", "lifecycle")
    # Only one clock is wrong at a time, because two wrong clocks could be a majority.
    is_one_wrong = False

    @action()
    def jump(self, choice: random.Random) -> None:
        """Sets a machine's clock wrong. In a secure cluster that counts as its absence, because it may reject certificates and tokens."""
        name, error = self.choose_storage_daemon(choice), choice.choice([-1, 1]) * choice.choice(ERRORS_IN_SECONDS)
        if self.is_one_wrong:
            raise Inapplicable
        self.expect_errors(self.neighbors(name), ["SCM issued an invalid certificate: .* compare its clock"])
        with self.hitting("wrong clock", self.neighbors(name), None if self.site.key_file.exists() else 0, kind="clock"):
            self.is_one_wrong = True
            self.hold_error(choice, name, error)
            # The opposite error follows at once, because a clock that is behind and one that is ahead endanger different data, and few seeds draw
            # this fault twice.
            if self.site.layout.is_ha:
                self.hold_error(choice, name, max(ERRORS_IN_SECONDS) * (1 if error < 0 else -1))
            self.is_one_wrong = False

    def hold_error(self, choice: random.Random, name: str, error: int) -> None:
        self.run.log(f"the clock of {machine_of(name)} is off by {error} s")
        self.site.network.shift_clock(machine_of(name), error)
        is_outvoted = self.site.layout.is_ha and not self.run.plan.faults_overlap
        self.hold(self.neighbors(name) if is_outvoted else [], max(duration(choice), choice.choice([0, 70])), NOTICE_SECONDS)
        self.site.network.shift_clock(machine_of(name), -error)
