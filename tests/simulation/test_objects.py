"""The oracles of objects, versions and block volumes reject what is wrong. No cluster runs here."""

import time
import types

import pytest

from tests.simulation.actions.bucket_snapshots import replay
from tests.simulation.layouts import LAYOUTS
from tests.simulation.oracle.latency import Latency
from tests.simulation.oracle.objects import Key, content
from tests.simulation.oracle.sectors import SECTOR, Sectors
from tests.simulation.oracle.versions import DAY_SECONDS, Retention, Versions
from tests.simulation.outcomes import Violation


def put(key: Key, size: int) -> bool:
    with key.writing(size):
        return True


def two_versions(retention: Retention, noncurrent_seconds: float) -> Versions:
    run = types.SimpleNamespace(latency=Latency(), site=types.SimpleNamespace(layout=LAYOUTS["three"]), log=print)
    key = Versions(run, "key", noncurrent_seconds)
    for id, size in (("old", 1), ("new", 2)):
        with key.adding(size, retention) as version:
            version.id = id
    return key


def test_a_copy_that_waits_through_a_restore_may_have_the_restored_source() -> None:
    source, target = Key("bucket", "source"), Key("bucket", "target")
    put(source, 10)
    restored = time.monotonic()
    put(source, 20)
    target.copy_from(source, lambda: source.roll_back(restored) or True)
    target.check_read(time.monotonic(), content(10))


def test_a_copy_has_only_what_its_source_had_meanwhile() -> None:
    source, target = Key("bucket", "source"), Key("bucket", "target")
    put(source, 10)
    put(source, 20)
    target.copy_from(source, lambda: put(source, 30))
    put(source, 40)
    assert target.possible(time.monotonic()) == [20, 30]
    with pytest.raises(Violation, match="never written"):
        target.check_read(time.monotonic(), content(30)[:20])


def test_a_disk_may_lose_only_whole_sectors_that_were_not_flushed() -> None:
    flushed, unflushed = b"f" * SECTOR, b"u" * SECTOR
    disk = Sectors("disk", bytes(2 * SECTOR))
    disk.write(0, 2 * flushed)
    disk.flush()
    disk.write(0, 2 * unflushed)
    disk.check(0, flushed + unflushed, crashed := time.monotonic())
    for data, since in ((flushed, None), (bytes(SECTOR), crashed), (flushed[1:] + b"u", crashed)):
        with pytest.raises(Violation):
            disk.check(0, data, since)


@pytest.mark.parametrize(
    ("listed", "rule"), [([("again", 2), ("new", 2), ("old", 1)], "twice"), ([("old", 1), ("new", 2)], "order"), ([("new", 2)], "lost")]
)
def test_each_write_leaves_one_version(listed: list[tuple[str, int | None]], rule: str) -> None:
    with pytest.raises(Violation, match=rule):
        two_versions(Retention(), DAY_SECONDS).check_listing(time.monotonic(), listed)


def test_only_an_unlocked_noncurrent_version_expires() -> None:
    two_versions(Retention(), 0).check_listing(time.monotonic(), [("new", 2)])
    with pytest.raises(Violation, match="lost"):
        two_versions(Retention(), 0).check_listing(time.monotonic(), [])
    with pytest.raises(Violation, match="locked"):
        two_versions(Retention("COMPLIANCE", time.time() + DAY_SECONDS), 0).check_listing(time.monotonic(), [("new", 2)])


def test_a_diff_needs_each_of_its_entries() -> None:
    old, new = {"d/a": 1, "b": 2, "c": 3}, {"e": 2, "c": 4, "f": 5}
    entries = [{"diffType": kind, "sourcePath": f"./{path}", "targetPath": "./e"} for kind, path in ("-d", "Rb", "Mc", "+f")]
    assert replay(entries, old, new) == new
    assert all(replay([it for it in entries if it is not missing], old, new) != new for missing in entries)
