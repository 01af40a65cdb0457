"""The scenarios of `degraded`."""

import contextlib
import dataclasses
import time
from collections.abc import Callable, Iterator

from tests.harness import machines
from tests.harness.clients import java, require_java
from tests.harness.deployed import GATEWAY, Deployed, daemons_of, deployed, machine_of
from tests.harness.objects import HSYNC, HsyncedFile
from tests.harness.operated import SIZES
from tests.harness.options import Options
from tests.harness.traffic import Client, JavaClient, LoadBalancer, S3Client, Worker

# Containers fill and close during the outage.
SMALL_CONTAINERS: dict[str, object] = {"ozone.scm.container.size": "32MB", "ozone.scm.block.size": "8MB"}
SHORT_TIMEOUTS: dict[str, object] = {
    **machines.SETTINGS,
    "hdds.heartbeat.interval": "2s",
    "ozone.scm.stale.node.interval": "20s",
    "ozone.scm.dead.node.interval": "30s",
    "hdds.scm.wait.time.after.safemode.exit": "5s",
    **{f"{prefix}.block.deleting.service.interval": "2s" for prefix in ("ozone", "hdds.scm", "hdds.datanode")},
}
OM_NOTICES_SECONDS = 5
RECOVER = ("admin", "om", "lease", "recover", "--path")
WARNING = "two replicas"


@contextlib.contextmanager
def traffic(it: Deployed, step: Callable[[], str]) -> Iterator[list[Worker]]:
    it.add_gateway(secure=False)
    clients: dict[str, Client] = {"s3": S3Client(LoadBalancer({GATEWAY: it.objects.s3_address}), "traffic", is_versioned=False)}
    with contextlib.ExitStack() as cleanup:
        if it.options.java:
            clients["java"] = published = JavaClient(it)
            cleanup.callback(published.kill)
        workers = [Worker(name, client, it.options.seed, step) for name, client in clients.items()]
        for worker in workers:
            worker.start()
            cleanup.callback(worker.stopped.set)
        await_rounds(it, workers)
        yield workers
        for worker in workers:
            worker.stopped.set()
            worker.join()
            worker.read_all()
    failures = [failure for worker in workers for failure in worker.failures]
    assert not failures, f"{len(failures)} requests failed: {failures[:3]}"


def await_rounds(it: Deployed, workers: list[Worker]) -> None:
    goals = {worker: worker.rounds + 10 for worker in workers}
    it.until("every client makes progress", lambda: all(worker.rounds >= goal or worker.failures for worker, goal in goals.items()))


def require_equal_replicas(it: Deployed) -> int:
    def count_if_equal() -> int:
        written = [rows for id in it.admin.containers() if (rows := it.admin.replicas(id).values())]
        are_equal = all(len(rows) == 3 and len({(row["state"], row["sequenceId"], row["dataChecksum"]) for row in rows}) == 1 for rows in written)
        return len(written) if are_equal else 0

    it.close_containers()
    return it.until("each container has three equal replicas", count_if_equal, it.replica_states)


def one_away(options: Options, settings: dict[str, object], seconds: int, restarted: tuple[str, ...] = ()) -> str:
    step = "before"
    with deployed(options, SMALL_CONTAINERS | settings) as it, it.running(secure=False):
        with traffic(it, lambda: step) as workers:
            step = "away"
            it.network.set_silent("m3", True)
            time.sleep(seconds)
            it.objects.put(SIZES)
            it.await_problem(WARNING)
            for name in restarted:
                step = f"restart of {name}"
                it.crash(name)
                it.up(name)
                it.await_ready(name)
                await_rounds(it, workers)
            step = "back"
            it.network.set_silent("m3", False)
            it.await_registration("dn3")
            it.until("writes get three replicas", lambda: not any(WARNING in problem for problem in it.problems()), it.problems)
            await_rounds(it, workers)
        containers = require_equal_replicas(it)
        return "; ".join([*(worker.summary() for worker in workers), f"{containers} containers with three equal replicas", it.verify()])


def default_timeouts(options: Options) -> str:
    """The machine is away for 15 minutes. Afterwards every container has three equal replicas."""
    return one_away(dataclasses.replace(options, patience=max(options.patience, 900)), {}, 15 * 60)


def short_timeouts(options: Options) -> str:
    """The same in 45 seconds."""
    return one_away(options, SHORT_TIMEOUTS, 45)


def survivors_restart(options: Options) -> str:
    """The same, and meanwhile the remaining SCMs and datanodes are killed and started in turn."""
    return one_away(options, SHORT_TIMEOUTS, 45, ("scm1", "scm2", "dn1", "dn2"))


def outlives_the_others(options: Options, settings: dict[str, object], is_closed: bool) -> str:
    require_java()
    with deployed(options, settings | HSYNC | {"ozone.om.lease.soft.limit": "1s"}) as it, it.running(secure=False):
        file = HsyncedFile(it)
        try:
            file.append(1000)
            it.crash("dn3")
            file.append(2000)
        finally:
            file.kill()
        if is_closed:
            it.close_containers()
        it.crash("dn1", "dn2")
        if is_closed:
            it.until("SCM knows no replica", lambda: not any(map(it.admin.replicas, it.admin.containers())), it.replica_states)
        it.up("dn3")
        it.await_ready("dn3")
        time.sleep(OM_NOTICES_SECONDS)
        path = f"ofs://{it.om}{file.PATH}"
        recover = (*RECOVER, path)
        assert it.admin.attempt("fs", "-get", path, options.root / "short").returncode, "a reader got a truncated file"
        assert it.admin.attempt(*recover).returncode, "the lease was recovered from a replica that is behind"
        it.up("dn1", "dn2")
        it.until("the lease is recovered", lambda: not it.admin.attempt(*recover).returncode)
        return file.verify()


def lagging_survivor(options: Options) -> str:
    """Only a replica that has missed an hsync is left. Neither a reader nor a lease recovery accepts its length."""
    return outlives_the_others(options, SHORT_TIMEOUTS, is_closed=True)


def lagging_member(options: Options) -> str:
    """The same while the container is open."""
    return outlives_the_others(options, {}, is_closed=False)


def lagging_member_moves(options: Options) -> str:
    """A member misses an hsync, and returns with another address, which closes its pipeline. Java's recovery keeps all synced bytes."""
    require_java()
    with deployed(options, HSYNC | {"ozone.om.lease.soft.limit": "1s"}) as it, it.running(secure=False), contextlib.ExitStack() as cleanup:
        file = HsyncedFile(it)
        cleanup.callback(file.kill)
        file.append(1000)
        # Java's client asks the first replica, and SCM lists them in this order.
        first = next(name for id in it.admin.containers() for name in it.admin.replicas(id))
        machine = machine_of(first)
        it.crash(*daemons_of(machine))
        file.append(2000)
        file.kill()
        it.network.change_address(machine)
        it.up(*daemons_of(machine))
        it.await_ready(first)
        it.until("the lease is recovered", lambda: not java(it.conf, *RECOVER, f"ofs://{it.om}{file.PATH}").code)
        return file.verify()


def closing_container(options: Options) -> str:
    """A lease recovery fences the writer while its container waits to be closed, as it does after the failure of a datanode."""
    require_java()
    with deployed(options, HSYNC | {"ozone.om.lease.soft.limit": "1s"}) as it, it.running(secure=False), contextlib.ExitStack() as cleanup:
        file = HsyncedFile(it)
        cleanup.callback(file.kill)
        file.append(1000)
        file.append(1000)
        it.admin.close_containers()
        it.until("the lease is recovered", lambda: not it.admin.attempt(*RECOVER, f"ofs://{it.om}{file.PATH}").returncode)
        with contextlib.suppress(RuntimeError):
            file.append(1000)
        return file.verify()


def unwritten_block(options: Options) -> str:
    """A writer dies with one datanode, before it has written to its block. The lease is recovered at the first attempt."""
    require_java()
    with deployed(options, HSYNC | {"ozone.om.lease.soft.limit": "1s"}) as it, it.running(secure=False), contextlib.ExitStack() as cleanup:
        file = HsyncedFile(it)
        cleanup.callback(file.kill)
        file.append(0)
        it.crash("dn3")
        time.sleep(OM_NOTICES_SECONDS)
        it.admin.run(*RECOVER, f"ofs://{it.om}{file.PATH}")
    return "recovered"


ALL = (
    short_timeouts,
    survivors_restart,
    lagging_survivor,
    lagging_member,
    lagging_member_moves,
    closing_container,
    unwritten_block,
    default_timeouts,
)
