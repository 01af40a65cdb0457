"""What has to hold after the faults: every container is whole, and deleting everything frees the datanodes' disks."""

import json
import time
from collections.abc import Callable
from typing import Any

from tests.harness.admin import LIFECYCLE_STATES
from tests.harness.cluster import SERVICE
from tests.harness.process import run
from tests.harness.settings import NO_ARCHIVE
from tests.torture.cluster import TortureCluster

# How long the replication manager may take until every container is whole, and the deletion until the space is free.
WHOLE_SECONDS_MAX = 400
RECLAIM_SECONDS_MAX = 400
# A replica may be on its way to another datanode.
FSCK_SECONDS_MAX = 60
# Of the bytes written, so much may remain on all datanodes together.
LEFT_SHARE_MAX = 0.01
# What a container may be when it has all its replicas, and when it is whole: closed, healthy and not stuck.
REPLICATED = (*LIFECYCLE_STATES, "HEALTHY", "EMPTY", "OPEN_UNHEALTHY", "OPEN_WITHOUT_PIPELINE", "QUASI_CLOSED_STUCK")
WHOLE = ("OPEN", "CLOSED", "DELETING", "DELETED", "HEALTHY", "EMPTY")
# Keys that a failed write left open expire at once.
EXPIRY = {
    "ozone.om.open.key.expire.threshold": "1s",
    "ozone.om.open.key.cleanup.service.interval": "1s",
    "ozone.block.deleting.service.interval": "1s",
}

Pause = Callable[[float], None]


def until_none(problem: Callable[[], str | None], seconds: float, pause: Pause) -> str | None:
    """Waits until there is no problem; else returns the last one."""
    end = time.monotonic() + seconds
    while True:
        try:
            found = problem()
        except RuntimeError as error:
            found = str(error)
        if found is None or time.monotonic() > end:
            return found and f"after {seconds} s: {found}"
        pause(1)


def containers_become(cluster: TortureCluster, accepted: tuple[str, ...], pause: Pause) -> str | None:
    """Waits for a new report of the replication manager in which every container is in an accepted state."""
    # With spare datanodes, the scanner first has to find what is corrupt.
    since = time.time() + (30 if cluster.spares else 0)

    def problem() -> str | None:
        at, counts = cluster.admin.report()
        others = {state: count for state, count in counts.items() if state not in accepted}
        return f"containers are not whole: {others}" if others else None if at > since else "the replication manager does not run"

    return until_none(problem, WHOLE_SECONDS_MAX, pause)


def all_close_whole(cluster: TortureCluster, pause: Pause) -> str | None:
    """A replica that lags or is unhealthy shows when its container closes."""

    def unclosed() -> str | None:
        cluster.admin.close_containers(with_archive=True)
        left = {id: state for id, state in cluster.admin.containers(with_archive=True).items() if state not in ("CLOSED", "DELETING")}
        for id in (id for id, state in left.items() if state == "QUASI_CLOSED"):
            replicas = cluster.admin.replicas(id).values()
            # Only a leader without a quorum wrote to it, so SCM waits for origins that never had a replica: the operator's case.
            if len(replicas) >= 3 and len({it["placeOfBirth"] for it in replicas}) == 1 and not any(it["sequenceId"] for it in replicas):
                cluster.admin.attempt("admin", "container", "close", "--origins-lost", id)
        return f"containers do not close: {left}" if left else None

    return until_none(unclosed, WHOLE_SECONDS_MAX, pause) or containers_become(cluster, WHOLE, pause)


def held_bytes(cluster: TortureCluster) -> int:
    """The space of block files and packs on all datanodes; not that of Raft logs and databases, which settings bound."""
    total = 0
    for name in cluster.datanodes:
        for file in cluster.files(name, "*"):
            try:
                total += file.stat().st_blocks * 512 if file.parent.name == "chunks" else 0
            except FileNotFoundError:
                continue
    return total


def fsck(cluster: TortureCluster, unreferenced: bool) -> str | None:
    """What `ozone admin fsck` finds: keys with missing or under-replicated blocks, and if asked, unreferenced blocks."""
    done = cluster.admin.attempt("admin", "fsck", "--json", *(["--reclaim"] if unreferenced and cluster.was_rebuilt else []))
    if not done.stdout:
        return f"fsck failed: {done.stderr.strip()[-500:]}"
    (cluster.root / "fsck.json").write_text(done.stdout)
    found = json.loads(done.stdout)
    # Java datanodes show fsck only their block tables, so its report is never complete with them.
    only_java = bool(cluster.java and found["problems"]) and all("list their block tables only" in it for it in found["problems"])
    is_healthy = found["status"] == "HEALTHY" or only_java and not found["keys"] and not found["unreferencedBlocks"]
    is_clean = is_healthy and found["summary"]["unreferencedChecked"]
    if is_clean or not unreferenced and (found["complete"] or only_java) and not found["keys"]:
        return None
    return f"fsck reports {found['status']} (see fsck.json): {found['summary']} {found['problems']}"


def all_keys_replicated(cluster: TortureCluster, pause: Pause) -> str | None:
    return until_none(lambda: fsck(cluster, unreferenced=False), FSCK_SECONDS_MAX, pause)


def verify_and_delete_archive(cluster: TortureCluster, pause: Pause) -> str | None:
    tested = run(*cluster.launcher("om1"), cluster.binary, *cluster.config("om1"), "admin", "archive", "test", check=False)
    if tested.returncode:
        return f"the test of the archive failed: {tested.stdout}{tested.stderr}"
    for name in cluster.oms:
        cluster.down(name)
        cluster.configure(name, NO_ARCHIVE)
        cluster.start_daemon(name)
    service = SERVICE if len(cluster.oms) > 1 else "omServiceIdDefault"
    return until_none(lambda: cluster.admin.run("admin", "archive", "delete", service) and None, FSCK_SECONDS_MAX, pause)


def delete_everything(cluster: TortureCluster, written_bytes: int, pause: Pause) -> tuple[dict[str, Any] | None, str | None]:
    """Deletes the volume, and waits until the space is free and `fsck` finds nothing. Returns the figures, and the problem."""
    began, before = time.monotonic(), held_bytes(cluster)
    for name in cluster.oms:
        cluster.down(name)
        cluster.configure(name, EXPIRY)
        cluster.start_daemon(name)
    deleted = cluster.admin.attempt("sh", "volume", "delete", "-r", "-y", "/torture", seconds=RECLAIM_SECONDS_MAX)
    if deleted.returncode:
        return None, f"failed to delete the volume: {deleted.stderr.strip()[-500:]}"

    def left() -> str | None:
        cluster.admin.close_containers(with_archive=True)
        if cluster.was_rebuilt:
            fsck(cluster, unreferenced=True)
        held = held_bytes(cluster)
        return (
            f"the datanodes hold {held} bytes of {written_bytes} written"
            if held > written_bytes * LEFT_SHARE_MAX
            else fsck(cluster, unreferenced=True)
        )

    problem = until_none(left, RECLAIM_SECONDS_MAX, pause)
    if problem and "fsck" not in problem:
        problem += f"; {fsck(cluster, unreferenced=True) or 'fsck finds nothing'}"
    figures = {"written_bytes": written_bytes, "before_bytes": before, "after_bytes": held_bytes(cluster), "seconds": round(time.monotonic() - began)}
    return figures, problem and f"everything is deleted, and {problem}"
