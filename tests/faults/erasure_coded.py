"""Buckets of rs-3-2-1024k, and where their replicas are."""

from tests.harness.machines import Machines

CELL = 1 << 20
EC = ("--type", "EC", "--replication", "rs-3-2-1024k")
SETTINGS: dict[str, object] = {"ozone.scm.ec.pipeline.minimum": 2}


def holders(cluster: Machines) -> dict[int, dict[int, str]]:
    """For each erasure-coded container with blocks, the running datanode that has each replica index closed."""
    listed = cluster.admin.query("container", "list", "--all", *EC)
    found = {row["containerID"]: cluster.admin.replicas(row["containerID"]) for row in listed}
    return {
        id: {row["replicaIndex"]: name for name, row in replicas.items() if row["state"] == "CLOSED" and name in cluster.processes}
        for id, replicas in found.items()
        if len(replicas) >= 3 and any(row["keyCount"] for row in replicas.values())
    }


def await_complete(cluster: Machines) -> None:
    def is_complete() -> bool:
        cluster.admin.close_containers()
        found = holders(cluster)
        return bool(found) and all(len(indexes) == 5 for indexes in found.values())

    cluster.until("every replica index is closed on a running datanode", is_complete, lambda: holders(cluster))
