"""Deleted data leave the disks in the time of docs/operate/disks.md, and writes go on meanwhile.

Where the manual allows an hour or more, the check does what an impatient operator would: it closes the containers that hold too
little to close by themselves, and shortens the expiry of open keys and of the old blocks of converted keys.
"""

import collections
import contextlib
import json
import shutil
import time

from tests.simulation.clients.admin import open_keys
from tests.simulation.clients.shell import local_file
from tests.simulation.oracle.latency import OUTAGE
from tests.simulation.outcomes import Violation
from tests.simulation.run import Run
from tests.simulation.site import Site

MB = 1 << 20
# The space must return within this time after the last write.
SECONDS_MAX = 600
# After its start, SCM deletes nothing for this long.
SCM_WAIT_SECONDS = 300
# The size of the keys that the check writes itself. Each gets its own block file, which the check recognizes by this size and ignores.
PROBE_BYTES = 87_654
POLL_SECONDS = 15
# With fewer deleted bytes, a container stays open for a day, and a pack with live blocks stays for a week.
DELETED_BYTES_MIN = MB
# A new machine has 100 MB of databases. The reserve of a disk that was full, the Raft logs and the archive add to that.
OVERHEAD_BYTES_MAX = 700 * MB
SHORT_EXPIRY = dict.fromkeys(
    ["ozone.om.open.key.expire.threshold", "ozone.om.open.key.cleanup.service.interval", "ozonide.om.conversion.grace.period"], "10s"
)


def running_datanodes(site: Site) -> list[str]:
    return [name for name in site.datanodes if name in site.processes]


def block_bytes(site: Site, name: str, pack_slack: int = 0) -> collections.Counter[int]:
    """The bytes of blocks in each replica on a datanode, by container id."""
    held: collections.Counter[int] = collections.Counter()
    for file in site.data(name).glob("*/hdds/CID-*/**/chunks/*"):
        with contextlib.suppress(FileNotFoundError):
            size = file.stat().st_size - pack_slack * (file.suffix == ".pack")
            if size != PROBE_BYTES:
                held[int(file.parts[-3]) if file.parts[-3].isdigit() else 0] += max(0, size)
    return held


def has_open_keys(run: Run) -> bool:
    for volume in json.loads(run.ozone("sh", "volume", "list", "--all")):
        for bucket in json.loads(run.ozone("sh", "bucket", "list", "--all", volume["name"])):
            if not bucket.get("sourceBucket") and open_keys(run.site, f"/{volume['name']}/{bucket['name']}"):
                return True
    # This finds the open keys of deleted buckets.
    return bool(open_keys(run.site, "/"))


def shorten_expiry(run: Run) -> None:
    site = run.site
    # The blocks that a merge of appends or a truncate has replaced are kept for the same grace period as those of a conversion.
    may_replace = "ozone.fs.hsync.enabled" in site.settings or any(name.startswith("httpfs") for name in site.daemons)
    if run.roll_backs or run.converts or may_replace or has_open_keys(run):
        with run.disturbance("restart with a short expiry", OUTAGE):
            site.down(*(oms := [name for name in site.oms if name in site.processes]))
            site.configure_all(SHORT_EXPIRY)
            site.up(*oms)
            site.await_ready(*oms)


def close_small_containers(run: Run) -> set[int]:
    """Closes the containers that would stay open for too long. Returns the ids of all containers that have data."""
    replicas = [block_bytes(run.site, name) for name in running_datanodes(run.site)]
    written = {id for held in replicas for id in held}
    for row in run.site.admin.container_rows(with_archive=True):
        id = row["containerID"]
        mean = sum(held[id] for held in replicas) / row["replicationConfig"]["requiredNodes"]
        if row["state"] == "OPEN" and id in written and (mean < 2 * max(DELETED_BYTES_MIN, run.kept_bytes) or row["owner"].endswith("#archive")):
            run.site.admin.attempt("admin", "container", "close", id)
    return written


def problem(run: Run, written: set[int]) -> Violation | None:
    site = run.site
    rows = {row["containerID"]: row for row in site.admin.query("container", "list", "--all")}
    states = {id: row["state"] for id, row in rows.items()}
    has_archive = site.settings.get("ozonide.om.archive.enabled") != "false"
    archived = {id for id, row in rows.items() if has_archive and row["owner"].endswith("#archive")}
    for name in running_datanodes(site):
        held = block_bytes(site, name, DELETED_BYTES_MIN if run.kept_bytes else 0)
        left = {f"#{id} {states.get(id)}": size for id, size in sorted(held.items()) if size and id not in archived}
        if sum(left.values()) > run.kept_bytes:
            return Violation("space: deleted data stay on a disk", f"{name} has {left}, of which {run.kept_bytes} may stay")
        if (used := shutil.disk_usage(site.data(name)).used) > run.kept_bytes + OVERHEAD_BYTES_MAX:
            return Violation("space: a disk stays full", f"{name} uses {used // MB} MB")
    # The containers must close, because only then does a lagging or unhealthy replica show.
    if unclosed := {id: states[id] for id in sorted(written) if states.get(id) in ("OPEN", "CLOSING", "QUASI_CLOSED")}:
        return Violation("end: a container does not close", unclosed)
    if (report := site.fsck())["status"] != "HEALTHY":
        return Violation("end: fsck finds damage after the deletions", {key: value for key, value in report.items() if value})
    return None


def check(run: Run) -> None:
    shorten_expiry(run)
    began, written = time.monotonic(), close_small_containers(run)
    end, unprobed = began + SCM_WAIT_SECONDS + SECONDS_MAX, set(written)
    run.ozone("sh", "volume", "create", "/space")
    run.ozone("sh", "bucket", "create", "/space/probes")
    while found := problem(run, written):
        if closing := {id for id, state in run.site.admin.containers().items() if state == "CLOSING"} & unprobed:
            with local_file(bytes(PROBE_BYTES)) as file:
                # The OM may still have blocks of these containers to hand out.
                time.sleep(POLL_SECONDS)
                run.ozone("sh", "key", "put", f"/space/probes/{min(closing)}", file)
            end, unprobed = max(end, time.monotonic() + SECONDS_MAX), unprobed - closing
        if time.monotonic() > end:
            raise Violation(found.rule, f"after {end - began:.0f} s, {found.details}; fsck: {run.site.fsck()['summary']}")
        # The block of a small key that a restore has removed is unreferenced only once its reservation has ended.
        if run.roll_backs:
            run.site.fsck("--reclaim")
        time.sleep(POLL_SECONDS)
    run.log(f"the space has returned after {time.monotonic() - began:.0f} s")
