"""A cluster with default timeouts under a load whose every request is timed.

Each of five machines has a datanode, the first three also an OM and an SCM. The gateways run beside the clients.
"""

import collections
import concurrent.futures
import contextlib
import dataclasses
import json
import math
import pathlib
import subprocess
import time
import urllib.request
from collections.abc import Callable, Iterator

from tests.harness import hosts, latency, traffic
from tests.harness.clusters import Clusters
from tests.harness.deployed import GATEWAY, S3_PORT, Deployed, machine_of
from tests.harness.machines import BUCKET
from tests.harness.ports import listens
from tests.harness.prerequisites import virtual_environment
from tests.harness.tables import table
from tests.lockstep.control import is_virtual

HERE = pathlib.Path(__file__).parent
REQUIREMENTS = HERE / "requirements.txt"
MACHINES = [f"m{number}" for number in range(1, 6)]
HDFS = "hdfs"
HDFS_ADDRESS = "127.0.0.1:8020"
SETTINGS: dict[str, object] = {"ozone.fs.hsync.enabled": "true", "ozone.hbase.enhancements.allowed": "true", "hdds.scm.safemode.min.datanode": 5}
# The phases of one fault, in seconds. The machine is silent in the second and third.
PHASES = {"before": 20, "first 10 s": 10, "after": 20, "returned": 15}
# A new client process does not know which machine is silent, and may try both a silent OM and a silent datanode.
NEW_PROCESS_SECONDS = 0.2 + latency.READ_SECONDS
# A p99 of a few hundred requests varies by this much without any fault.
P99_NOISE_SECONDS = 0.05
DOUBLED_MAX = 0.02
READ_COUNTERS = ("numGetBlock", "numGetSmallFile", "numReadChunk")


class Five(Deployed):
    DATANODES = len(MACHINES)
    POLL_SECONDS = 1

    def launcher(self, name: str) -> list[str]:
        return [] if name in (GATEWAY, HDFS) else super().launcher(name)

    def start_gateways(self) -> None:
        for name, address in ((GATEWAY, f"127.0.0.1:{S3_PORT}"), (HDFS, HDFS_ADDRESS)):
            process = self.spawn(name, *self.config(GATEWAY), name)
            self.wait_for(name, lambda address=address: listens(address), process)

    def served_reads(self) -> int:
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        pages = [json.load(opener.open(f"http://{self.http_address(name)}/jmx", timeout=30)) for name in self.datanodes]
        return sum(bean.get(counter, 0) for page in pages for bean in page["beans"] for counter in READ_COUNTERS)

    def roles(self) -> dict[str, list[str]]:
        """What each machine leads."""
        roles = collections.defaultdict(list)
        for role, service in (("OM", "ozoneManagers"), ("SCM", "scms")):
            roles[machine_of(self.leader(service))].append(role)
        for row in self.admin.query("pipeline", "list", "--json", "--state", "OPEN"):
            for node in row["nodes"]:
                if len(row["nodes"]) == 3 and node["id"] == row.get("leaderId"):
                    roles[machine_of(self.admin.name(node))].append("pipeline")
        return roles


class ShellClient:
    """`ozone fs`, a new process for each request."""

    def __init__(self, five: Five) -> None:
        self.admin, self.local, self.directory = five.admin, five.root / "shell.data", f"ofs://{five.om}{BUCKET}"

    def path(self, name: str) -> str:
        return f"{self.directory}/shell-{name.replace('/', '-')}"

    def put(self, name: str, data: bytes) -> None:
        self.local.write_bytes(data)
        self.admin.run("fs", "-put", "-f", self.local, self.path(name))

    def get(self, name: str) -> bytes:
        self.admin.run("fs", "-get", "-f", self.path(name), self.local.with_suffix(".read"))
        return self.local.with_suffix(".read").read_bytes()

    def delete(self, name: str) -> None:
        self.admin.run("fs", "-rm", "-skipTrash", self.path(name))


class HdfsClient(traffic.JavaClient):
    def __init__(self, five: Five, python: pathlib.Path) -> None:
        self.local = five.root / "hdfs.data"
        command = [python, "-B", HERE / "hdfs_copy.py", f"hdfs://{HDFS_ADDRESS}", self.local]
        self.child = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, bufsize=1)

    def request(self, operation: str, name: str) -> None:
        super().request(operation, f"hdfs/{name}")


@dataclasses.dataclass(frozen=True)
class Request:
    client: str
    operation: str
    began: float
    ended: float


class TimedWorker(traffic.Worker):
    SIZES = (10_000, 10_000, 300_000, 2_000_000)

    def __init__(self, kind: str, number: int, client: traffic.Client, seed: int) -> None:
        super().__init__(f"{kind} {number}", client, seed, lambda: "under load")
        self.kind = kind
        self.requests: list[Request] = []

    def size(self) -> int:
        return self.random.choice(self.SIZES)

    def attempt(self, operation: Callable[[str], None], name: str) -> None:
        began = time.monotonic()
        super().attempt(operation, name)
        self.requests.append(Request(self.kind, "read" if operation == self.read else "write", began, time.monotonic()))


class Reader(TimedWorker):
    """A worker that writes only at its start, because an erasure code that spans all machines cannot be written while one is silent."""

    SIZES = (2_000_000, 3_500_000)

    def run(self) -> None:
        for number in range(6):
            self.attempt(self.write, f"key{number}")
        while self.pause():
            self.attempt(self.read, self.random.choice(list(self.objects)))
            self.rounds += 1


def p99(seconds: list[float]) -> float:
    return sorted(seconds)[math.ceil(0.99 * len(seconds)) - 1] if seconds else math.nan


def s3_client(bucket: str) -> traffic.S3Client:
    return traffic.S3Client(traffic.LoadBalancer({GATEWAY: f"127.0.0.1:{S3_PORT}"}), bucket, is_versioned=False)


def doubled_share(five: Five) -> float:
    """The share of extra read requests that datanodes serve because reads are doubled, while 32 clients read as fast as they can."""
    client, names, rounds = s3_client("doubled"), [str(size) for size in {*TimedWorker.SIZES}], 30 if is_virtual() else 200
    for name in names:
        client.put(name, bytes(int(name)))

    def requests(rounds: int, threads: int) -> int:
        before = five.served_reads()
        with concurrent.futures.ThreadPoolExecutor(threads) as pool:
            list(pool.map(lambda name: len(client.get(name)), names * rounds))
        return five.served_reads() - before

    needed = min(requests(1, 1) for _ in range(3))
    assert needed, "the datanodes count no reads"
    return requests(rounds, 32) / (rounds * needed) - 1


@dataclasses.dataclass
class Load:
    five: Five
    workers: list[TimedWorker]
    starvation: latency.Starvation
    problems: list[str]

    def silence(self, choose: Callable[[dict[str, list[str]]], str]) -> None:
        """Silences one machine and judges the latencies. `choose` picks the machine, given what each one leads."""
        spans, began = {}, time.monotonic()
        time.sleep(PHASES["before"])
        roles = self.five.roles()
        machine = choose(roles)
        spans["before"] = (began, time.monotonic())
        for phase, seconds in list(PHASES.items())[1:]:
            began = time.monotonic()
            self.five.network.set_silent(machine, phase != "returned")
            time.sleep(seconds)
            spans[phase] = (began, time.monotonic())
        self.await_rounds(1)
        print(f"\n{machine} was silent; it led: {', '.join(roles[machine]) or 'nothing'}. Milliseconds, as p99 / max:")
        groups = collections.defaultdict(lambda: {phase: [] for phase in PHASES})
        for request in (request for worker in self.workers for request in worker.requests):
            # A request that the fault has interrupted belongs to the fault.
            at = max(request.began, min(request.ended, spans["first 10 s"][0]))
            for phase in (phase for phase, (began, ended) in spans.items() if began <= at < ended):
                groups[request.client, request.operation][phase].append(request)
        rows = [self.judge(machine, bool({"OM", "SCM"} & {*roles[machine]}), *group, phases) for group, phases in sorted(groups.items())]
        print(table(rows, ["client", "operation", "requests", *PHASES]), flush=True)

    def judge(self, machine: str, has_led: bool, client: str, operation: str, phases: dict[str, list[Request]]) -> list[object]:
        """Returns a row of the table."""
        took = {phase: [it.ended - it.began for it in requests] for phase, requests in phases.items()}
        net = {phase: [it.ended - it.began - self.starvation.discount(it.began, it.ended) for it in requests] for phase, requests in phases.items()}
        usual = p99(took["before"])
        delay = latency.FAILOVER_SECONDS if has_led else latency.READ_SECONDS if operation == "read" else latency.WRITE_SECONDS
        discovery = NEW_PROCESS_SECONDS if client == "ozone fs" else 0
        if client != "Java":
            if not (longest := max(sum(net.values(), []))) <= usual + max(delay, discovery):
                self.problems.append(f"{machine}: a {operation} through {client} took {longest:.2f} s, and may wait {delay} s")
            limit, after = 2 * usual + P99_NOISE_SECONDS + discovery, sorted(net["after"])
            # A client with few requests may first need the silent machine only in this phase, so its slowest request is excused.
            if len(after) > 1 and max(net["first 10 s"], default=0) <= limit:
                after.pop()
            if not p99(after) <= limit:
                self.problems.append(f"{machine}: the p99 of a {operation} through {client} rose from {usual:.3f} to {p99(took['after']):.3f} s")
        cells = [f"{p99(it) * 1000:.0f} / {max(it) * 1000:.0f}" if it else "-" for it in took.values()]
        return [client, operation, sum(map(len, took.values())), *cells]

    def await_rounds(self, count: int) -> None:
        goals = [(worker, worker.rounds + count) for worker in self.workers]
        self.five.until("every client makes progress", lambda: all(worker.rounds >= goal for worker, goal in goals))


def started(clusters: Clusters, settings: dict[str, object]) -> Five:
    network = clusters.enter_context(hosts.network(clusters.root / "hosts", MACHINES))
    clusters.enter_context(network.entered())
    five = clusters.add(Five(clusters.options, network, SETTINGS | settings))
    five.begin(Five.DATANODES)
    five.start_gateways()
    return five


@contextlib.contextmanager
def loaded(clusters: Clusters) -> Iterator[Load]:
    """Yields a cluster under load. At the end it fails if a request has failed or was late."""
    options, python = clusters.options, virtual_environment(REQUIREMENTS)
    five = started(clusters, {})
    with contextlib.ExitStack() as stack:
        doubled = doubled_share(five)
        print(f"doubled reads without a fault: {doubled:.2%}", flush=True)
        children = [("hdfs://", HdfsClient(five, python)), *([("Java", traffic.JavaClient(five))] if options.java else [])]
        for _, child in children:
            stack.callback(child.kill)
        clients = [*(("S3", s3_client(f"load{number}")) for number in range(4)), ("ozone fs", ShellClient(five)), *children]
        workers = [TimedWorker(kind, number, client, options.seed) for number, (kind, client) in enumerate(clients)]
        workers.append(Reader("S3, erasure-coded", 0, s3_client("coded"), options.seed))
        five.admin.run("sh", "bucket", "set-replication-config", "--type", "EC", "--replication", "rs-3-2-1024k", "/s3v/coded")
        load = Load(five, workers, latency.Starvation(options.root), [f"{doubled:.1%} of the reads were doubled"] * (doubled > DOUBLED_MAX))
        stack.callback(load.starvation.stopped.set)
        for worker in workers:
            worker.start()
            stack.callback(worker.stopped.set)
        load.await_rounds(5)
        yield load
        for worker in workers:
            worker.stopped.set()
            worker.join()
        problems = load.problems + [failure for worker in workers for failure in worker.failures]
        assert not problems, "\n".join(problems)
