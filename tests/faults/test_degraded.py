"""One of three machines drops all packets while clients write, read and delete. Needs root."""

import contextlib
import dataclasses
import time
from collections.abc import Callable, Iterator

import pytest

from tests.harness import manual
from tests.harness.configuration import read_site, write_site
from tests.harness.deployed import GATEWAY, Deployed, deployed
from tests.harness.operated import SIZES
from tests.harness.traffic import Client, JavaClient, LoadBalancer, S3Client, Worker

pytestmark = [pytest.mark.virtual, pytest.mark.hosts]

# The datanode is stale after five minutes, and dead after ten.
OUTAGE_SECONDS = 15 * 60
# The open containers are closed this many times during the outage, so that the writers need new ones.
CLOSINGS = 3
WARNING = "two replicas"


@contextlib.contextmanager
def traffic(cluster: Deployed, step: Callable[[], str]) -> Iterator[list[Worker]]:
    cluster.add_gateway(secure=False)
    clients: dict[str, Client] = {"s3": S3Client(LoadBalancer({GATEWAY: cluster.objects.s3_address}), "traffic", is_versioned=False)}
    with contextlib.ExitStack() as cleanup:
        if cluster.options.java:
            write_site(cluster.conf, read_site(cluster.conf) | manual.java_client_settings())
            clients["java"] = published = JavaClient(cluster)
            cleanup.callback(published.kill)
        workers = [Worker(name, client, cluster.options.seed, step) for name, client in clients.items()]
        for worker in workers:
            worker.start()
            cleanup.callback(worker.stopped.set)
        await_rounds(cluster, workers)
        yield workers
        for worker in workers:
            worker.stopped.set()
            worker.join()
            worker.read_all()
    failures = [failure for worker in workers for failure in worker.failures]
    assert not failures, f"{len(failures)} requests failed: {failures[:3]}"


def await_rounds(cluster: Deployed, workers: list[Worker]) -> None:
    goals = {worker: worker.rounds + 10 for worker in workers}
    cluster.until("every client makes progress", lambda: all(worker.rounds >= goal or worker.failures for worker, goal in goals.items()))


def require_equal_replicas(cluster: Deployed) -> int:
    def count_if_equal() -> int:
        written = [rows for id in closed if (rows := cluster.admin.replicas(id).values())]
        are_equal = all(len(rows) == 3 and len({(row["state"], row["sequenceId"], row["dataChecksum"]) for row in rows}) == 1 for rows in written)
        return len(written) if are_equal else 0

    closed = cluster.admin.containers(with_archive=True)
    cluster.admin.close_containers(with_archive=True)
    cluster.close_containers()
    return cluster.until("each container has three equal replicas", count_if_equal, cluster.replica_states)


@pytest.mark.parametrize("restarted", [(), ("scm1", "scm2", "dn1", "dn2")], ids=["survivors-stay", "survivors-restart"])
def test_no_request_fails_while_a_machine_is_away(clusters, restarted, note):
    """The daemons in `restarted` are killed and started meanwhile. Afterwards all replicas are equal."""
    step = "before"
    cluster = deployed(clusters)
    cluster.options = dataclasses.replace(cluster.options, patience=max(clusters.options.patience, OUTAGE_SECONDS))
    cluster.start_with_objects(secure=False)
    with traffic(cluster, lambda: step) as workers:
        step = "away"
        cluster.network.set_silent("m3", True)
        for _ in range(CLOSINGS):
            time.sleep(OUTAGE_SECONDS / CLOSINGS)
            cluster.admin.close_containers(with_archive=True)
        cluster.objects.put(SIZES)
        cluster.await_problem(WARNING)
        for name in restarted:
            step = f"restart of {name}"
            cluster.crash(name)
            cluster.up(name)
            cluster.await_ready(name)
            await_rounds(cluster, workers)
        step = "back"
        cluster.network.set_silent("m3", False)
        cluster.await_registration("dn3")
        cluster.until("writes get three replicas", lambda: not any(WARNING in problem for problem in cluster.problems()), cluster.problems)
        await_rounds(cluster, workers)
    containers = require_equal_replicas(cluster)
    note("; ".join([*(worker.summary() for worker in workers), f"{containers} containers with three equal replicas", cluster.verify()]))
