"""The report as tables for people."""

from collections import Counter
from collections.abc import Iterator
from typing import Any

from tests.harness.tables import table


def fault_rows(faults):
    kinds = {}
    for fault in faults:
        kinds.setdefault(fault["kind"], []).append(fault)
    for kind, rows in sorted(kinds.items()):
        times = sorted(row["recovered"] for row in rows if row["recovered"] is not None)
        per = Counter(row["target"] for row in rows)
        yield [
            kind,
            len(rows),
            " ".join(f"{name}×{count}" for name, count in sorted(per.items())),
            f"{times[len(times) // 2]:.1f}" if times else "-",
            f"{times[-1]:.1f}" if times else "-",
            f"{max(row['stall'] for row in rows):.1f}",
        ]


def unexplained(row: dict) -> str:
    faults = ", ".join(row["faults"]) or "none"
    return f"no fault explains {row['count']} × {row['op']} failing, first at {row['first_at']} s: {row['example']} (faults then: {faults})"


def lines(whole: dict[str, Any]) -> Iterator[str]:
    yield f"{len(whole['faults'])} faults; daemons that ended themselves on a broken disk and were started again: {whole['restarts']}"
    yield "\n" + table(fault_rows(whole["faults"]), ["fault", "times", "of", "works after (median s)", "(longest s)", "no write for (longest s)"])
    load = whole["load"] or {}
    if "load" in load:
        rows = [[op, row["acknowledged"], row["failed"], row["p50_ms"], row["p99_ms"], row["max_ms"]] for op, row in load["load"]["ops"].items()]
        yield "\n" + table(rows, ["operation", "acknowledged", "failed", "p50 ms", "p99 ms", "longest ms"])
        yield (
            f"\nlongest time without an acknowledged write: {load['load']['longest_stall']} s "
            f"(at {load['load']['longest_stall_at']} s); written {load['load']['written_bytes'] >> 20} MiB, "
            f"read and judged {load['load']['read_bytes'] >> 20} MiB"
        )
        verified = load["verified"]
        yield (
            f"at the end {verified['keys_verified']} keys and {verified['absent_verified']} deleted or renamed names verified in "
            f"{verified['verify_seconds']} s; {verified['unclear_operations']} names whose last operation had no clear answer"
        )
        if load.get("snapshots"):
            yield f"{load['snapshots']['names']} names verified in {load['snapshots']['snapshots']} snapshots"
        if load.get("replicas"):
            yield (
                f"replicas read one by one: {load['replicas']['replicas_verified']} right, "
                + (", ".join(f"{row['count']} × {row['kind']}" for row in load["replicas"]["replicas_failed"]) or "0 failed")
            )
    rows = [[row["count"], row["op"], row["cause"] or "UNEXPLAINED", row["first_at"], row["kind"]] for row in whole["errors"]]
    yield "\n" + (table(rows, ["errors", "operation", "cause", "first at (s)", "message"]) if rows else "no errors reached the clients")
    if freed := whole["freed"]:
        yield (
            f"\n{freed['seconds']} s after the deletion of everything the datanodes hold {freed['after_bytes']} bytes of blocks "
            f"({freed['before_bytes'] >> 20} MiB before it; {freed['written_bytes'] >> 20} MiB written)"
        )
