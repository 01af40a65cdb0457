"""The verdicts on `ozone admin status`, without a cluster."""

import math

import pytest

from tests.simulation.oracle.status import Lapses, Stalls, check_named
from tests.simulation.outcomes import Violation


def first_miss(fault_seconds: int, critical_seconds: int, stall_seconds: int) -> int | None:
    """The second at which the check fails, if a fault, a CRITICAL status and a stall begin together and last for the given times."""
    stalls = Stalls()
    for now in range(stall_seconds):
        report = {"status": "CRITICAL" if now < critical_seconds else "OK", "problems": []}
        try:
            stalls.check(report, now, 0, fault_seconds if now >= fault_seconds else -math.inf, "a fault")
        except Violation:
            return now
    return None


def test_a_stall_needs_a_critical_status_except_while_clients_notice_the_end_of_an_outage() -> None:
    assert first_miss(20, 20, 36) is None
    assert first_miss(5, 25, 41) is None, "the daemons take long to start"
    assert first_miss(60, 0, 60) == 30
    assert first_miss(60, 35, 60) == 51
    assert first_miss(5, 5, 60) == 30
    assert first_miss(20, 20, 60) == 37


def test_a_status_that_is_critical_again_needs_a_write_or_another_fault_in_between() -> None:
    lapses = Lapses()
    for asked, status in ((35, "CRITICAL"), (40, "WARNING")):
        lapses.check({"status": status}, asked, 0, {"om1": 20}, "a fault")
    lapses.check({"status": "CRITICAL"}, 80, 45, {"om1": 20}, "a fault")
    lapses.check({"status": "CRITICAL"}, 80, 0, {"om1": 65}, "another fault")
    with pytest.raises(Violation):
        lapses.check({"status": "CRITICAL"}, 45, 0, {"om1": 20}, "a fault")


def test_another_daemon_of_the_machine_does_not_stand_for_a_failed_one() -> None:
    problem = {"severity": "WARNING", "subject": "SCM scm1 (m1:9860)", "message": "down"}
    report = {"problems": [problem], "storage": {"datanodes": [{"host": "m1"}]}}
    check_named(report, "scm", "m1", "a power cut")
    for kind in ("om", "dn"):
        with pytest.raises(Violation):
            check_named(report, kind, "m1", "a power cut")
