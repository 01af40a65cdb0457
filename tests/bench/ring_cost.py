"""What replication costs: CREATE_KEY with three Ozone Managers beside one, in turns, so that both meet the same machine.

  tests/bench/run ring-cost [--client ours|java] [--cores 0.3] [--turns 5] [--keys 10000]

Members on one machine take processor time from each other and from the client. With --cores each has that much and no more, the lone one
too, as on machines of their own (control groups; needs root); all of them and the client should fit this machine.
"""

import contextlib
import pathlib
import statistics

from tests.bench import control_group
from tests.bench.arguments import Parser
from tests.bench.cluster import OBS, Bench, running
from tests.bench.measure import cpu_seconds, daemons, freon, operations_per_second


def start(binary: pathlib.Path, oms: int, cores: float | None, stack: contextlib.ExitStack) -> Bench:
    # A control group can be removed only after its process has ended.
    limits = stack.enter_context(contextlib.ExitStack())
    cluster = stack.enter_context(running(binary, {"hdds.heartbeat.interval": "5s"}, {"obs": OBS}, oms=oms))
    if cores:
        for pid in daemons(cluster, cluster.oms):
            limits.enter_context(contextlib.closing(control_group.cores(f"om{pid}", cores))).add(pid)
    return cluster


def turn(cluster: Bench, client: str, keys: int) -> tuple[float, str]:
    """Keys a second, and the CPU time of each member for one."""
    words = ["ommg", "--operation", "CREATE_KEY", "-n", str(keys), "-t", "32", "-v", "vol", "-b", "obs"]
    before = {name: cpu_seconds(cluster, [name]) for name in cluster.oms}
    rate = freon(cluster, words) if client == "java" else operations_per_second(cluster.run("freon", *words))
    assert rate
    costs = sorted((cpu_seconds(cluster, [name]) - then for name, then in before.items()), reverse=True)
    return rate, ", ".join(f"{cost / keys * 1e6:.0f}" for cost in costs)


def main() -> None:
    parser = Parser(__doc__)
    parser.add_argument("--client", choices=["ours", "java"], default="ours")
    parser.add_argument("--cores", type=float, help="of each Ozone Manager")
    parser.add_argument("--turns", type=int, default=5)
    parser.add_argument("--keys", type=int, default=10_000, help="in a turn")
    options = parser.parse_args()
    with contextlib.ExitStack() as stack:
        clusters = [start(options.ozone, oms, options.cores, stack) for oms in (1, 3)]
        print("| one: keys, CPU time | three | rate |\n|---|---|---|")
        shares = []
        for _ in range(options.turns):
            (one, cost), (three, costs) = (turn(cluster, options.client, options.keys) for cluster in clusters)
            shares.append(three / one)
            print(f"| {one:.0f}/s, {cost} µs | {three:.0f}/s, {costs} µs | {shares[-1]:.0%} |", flush=True)
        print(f"| median | | {statistics.median(shares):.0%} |")
