"""The oracle rejects what is wrong, and the generator keeps its promises. No cluster runs here."""

import concurrent.futures
import contextlib
import dataclasses
import time

import pytest

from tests.simulation import catalog
from tests.simulation.layouts import LAYOUTS
from tests.simulation.oracle.history import History
from tests.simulation.oracle.latency import OUTAGE, Disturbance, Latency, note_timeout
from tests.simulation.oracle.sectors import SECTOR, Sectors
from tests.simulation.oracle.synced import Bounds, SyncedFile
from tests.simulation.outcomes import Failed, Violation
from tests.simulation.plan import REAL_TIME, Plan, Scope, generate
from tests.simulation.shrink import shrink


def allowed(history):
    return set(history.possible(time.monotonic()))


def test_an_acknowledged_write_replaces_the_old_value_until_a_restore():
    history, before = History("key", "old"), time.monotonic()
    with history.writing("new"):
        assert allowed(history) == {"old", "new"}
    with pytest.raises(Violation, match="lost"):
        history.check(time.monotonic(), "old")
    history.roll_back(time.monotonic())
    assert allowed(history) == {"new"}
    history.roll_back(before)
    assert allowed(history) == {"old", "new"}


def test_a_read_from_before_a_restore_does_not_choose_the_restored_value():
    history, before = History("key", "old"), time.monotonic()
    with history.writing("new"):
        pass
    began = time.monotonic()
    history.roll_back(before)
    history.check(began, "new")
    assert allowed(history) == {"old", "new"}
    history.check(time.monotonic(), "old")
    assert allowed(history) == {"old"}


def test_a_failed_write_takes_effect_at_any_time_but_once():
    history = History("key", "old")
    with contextlib.suppress(Failed), history.writing("failed"):
        raise Failed
    history.check(time.monotonic(), "old")
    history.check(time.monotonic(), "failed")
    assert allowed(history) == {"failed"}
    with history.writing("new"), history.writing("refused") as write:
        write.reject()
    assert allowed(history) == {"new"}


def test_only_an_outage_excuses_a_failure():
    latency, began = Latency(), time.monotonic() - 100
    latency.disturbances.append(Disturbance("crash", 3, ["m1"]))
    with pytest.raises(Violation, match="stalls"):
        latency.judge("PUT", began, 1, None)
    with pytest.raises(Violation, match="fails"):
        latency.judge("PUT", time.monotonic(), 1, Failed())
    latency.disturbances.append(Disturbance("blackout", OUTAGE))
    latency.judge("PUT", began, 1, Failed())


def test_faults_on_two_machines_excuse_a_failure_only_if_they_hit_one_service():
    latency = Latency()
    latency.disturbances += [Disturbance("crash", 3, ["m1"], daemons=["om1"]), Disturbance("hang", 2, ["m2"], daemons=["dn2"])]
    with pytest.raises(Violation, match="fails"):
        latency.judge("PUT", time.monotonic(), 1, Failed())
    latency.disturbances.append(Disturbance("silence", 5, ["m3"], daemons=["scm3", "om3"]))
    latency.judge("PUT", time.monotonic(), 1, Failed())


def test_a_partition_excuses_only_a_timeout():
    latency = Latency()
    latency.disturbances.append(Disturbance("partition", OUTAGE, ["m1"], only_delays=True))
    latency.judge("PUT", time.monotonic() - 60, 1, Failed())
    with pytest.raises(Violation, match="fails"):
        latency.judge("PUT", time.monotonic() - 2, 1, Failed())


def test_a_client_that_goes_on_after_its_timeout_is_excused_only_by_a_power_cut_of_a_gateway():
    def request() -> None:
        latency, now = Latency(), time.monotonic()
        note_timeout()
        with pytest.raises(Violation, match="stalls"):
            latency.judge("hsync", now - 60, 1, None)
        latency.gateway_cuts.append(now - 59)
        latency.judge("hsync", now - 60, 1, None)

    with concurrent.futures.ThreadPoolExecutor() as own_thread:
        own_thread.submit(request).result()


def test_a_power_cut_of_a_gateway_excuses_only_the_timeout_of_an_earlier_request():
    latency, now = Latency(), time.monotonic()
    latency.disturbances.append(Disturbance("power cut", OUTAGE, ["m7"], ended=now - 55, kind="power"))
    latency.gateway_cuts.append(now - 60)
    latency.judge("GET", now - 60.1, 1, Failed(repr(TimeoutError())))
    for began, failure in [(now - 59, Failed(repr(TimeoutError()))), (now - 60.1, None)]:
        with pytest.raises(Violation, match="stalls"):
            latency.judge("GET", began, 1, failure)


def test_a_slow_disk_delays_each_write_of_a_command_and_a_crash_only_one():
    latency, began = Latency(), time.monotonic() - 10
    latency.disturbances.append(Disturbance("crash", 3, ["m1"]))
    with pytest.raises(Violation, match="stalls"):
        latency.judge("freon", began, 1, None, writes=12)
    latency.disturbances.append(Disturbance("slow syncs", 1, kind="disk"))
    latency.judge("freon", began, 1, None, writes=12)


def test_a_client_may_give_up_at_once_only_while_a_fault_lasts():
    latency = Latency()
    latency.disturbances += [Disturbance("hold", 0), blackout := Disturbance("blackout", OUTAGE)]
    latency.check_patience("hsync", time.monotonic(), Failed())
    blackout.ended = time.monotonic() - 20
    latency.check_patience("hsync", time.monotonic() - 15, Failed())
    with pytest.raises(Violation, match="gives up"):
        latency.check_patience("hsync", time.monotonic(), Failed())


def test_a_lasting_delay_does_not_prolong_an_outage():
    latency, now = Latency(), time.monotonic()
    latency.disturbances += [Disturbance("slow syncs", 12), crash := Disturbance("crash", OUTAGE, ["m1"], recovery=16, ended=now - 20)]
    latency.judge("PUT", now - 50, 1, None)
    crash.ended = now - 40
    with pytest.raises(Violation, match="stalls"):
        latency.judge("PUT", now - 50, 1, None)


def test_half_of_the_seeds_change_no_setting_and_every_action_is_drawn():
    plans = [generate(seed, Scope(programs=("client", "previous"))) for seed in range(1000)]
    for plan in plans[::2]:
        assert not LAYOUTS[plan.layout].settings and not any(catalog.features()[name].SETTINGS for name in plan.features)
    drawn = {step.action for plan in plans for step in plan.steps}
    assert drawn == {action for name in catalog.features().keys() - {REAL_TIME, "soak"} for action in catalog.actions(name)}


def test_shrinking_leaves_the_steps_that_the_failure_needs(tmp_path):
    plan = generate(1, Scope())
    needed = [plan.steps[7], plan.steps[60]]
    shortest = shrink(plan, lambda shorter: set(needed) <= set(shorter.steps))
    shortest.save(tmp_path / "plan.json")
    assert Plan.load(tmp_path / "plan.json") == dataclasses.replace(plan, steps=needed, features=shortest.features)


def test_a_read_at_the_instant_of_an_acknowledgement_must_see_it(monkeypatch):
    monkeypatch.setattr(time, "monotonic", lambda: 7.0)
    history, file = History("key", "old"), SyncedFile("log")
    with history.writing("new"):
        version = file.propose(b"")
        version.content = b"synced"
        file.acknowledge(version)
    assert allowed(history) == {"new"}
    assert file.possible(7.0) == [Bounds(6, b"synced")]


def test_a_read_of_a_disk_need_not_see_a_write_that_begins_while_it_is_checked():
    sectors, began = Sectors("disk", bytes(2 * SECTOR)), time.monotonic()
    sectors.write(0, b"unflushed")

    class ReadBesideGuest(bytes):
        def __getitem__(self, place):
            sectors.write(SECTOR, b"later")
            return super().__getitem__(place)

    sectors.check(0, ReadBesideGuest(2 * SECTOR), began)
    sectors.flush()
    with pytest.raises(Violation, match="lost"):
        sectors.check(SECTOR, bytes(SECTOR), time.monotonic() + 1)
