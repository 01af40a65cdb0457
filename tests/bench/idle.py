"""Wake-ups and CPU time of an idle cluster, as a ratio to those of another binary.

  tests/bench/run idle "$(tools/last-release)"

Each cluster has three OMs, three SCMs, five datanodes and an S3 gateway with default timers, and holds one key. Both run at once,
so that they meet the same machine. A wake-up is a voluntary context switch of a thread.
"""

import collections
import contextlib
import pathlib
import re
import time
from collections.abc import Iterator

from tests.bench.arguments import Parser, program
from tests.bench.cluster import Bench, running
from tests.bench.measure import cpu_clock, daemons, print_row
from tests.bench.s3 import gateway_settings, start_gateway
from tests.harness.ports import HOST, free_ports

# Within this time after the start, the pipelines are created and spare threads end.
SETTLE_SECONDS = 40


@contextlib.contextmanager
def idle_cluster(binary: pathlib.Path) -> Iterator[Bench]:
    port = free_ports(2)
    # This restores the default, which the harness shortens.
    settings = gateway_settings(port) | {"hdds.heartbeat.interval": "30s"}
    with running(binary, settings, oms=3, scms=3, datanodes=5) as cluster:
        start_gateway(cluster, f"{HOST}:{port}")
        cluster.wait_for("a key", cluster.client.can_write)
        yield cluster


def switches(cluster: Bench) -> collections.Counter[tuple[str, str, str]]:
    """The voluntary context switches by daemon, thread name and thread id."""
    counts: collections.Counter[tuple[str, str, str]] = collections.Counter()
    for daemon, process in cluster.processes.items():
        for thread in pathlib.Path(f"/proc/{process.child.pid}/task").glob("*"):
            with contextlib.suppress(FileNotFoundError, ProcessLookupError):
                status = dict(re.findall(r"(?m)^(\w+):\t(.*)$", (thread / "status").read_text()))
                counts[daemon, status["Name"], thread.name] = int(status["voluntary_ctxt_switches"])
    return counts


def cpu_ms(cluster: Bench) -> float:
    return 1000 * sum(map(cpu_clock, daemons(cluster)))


def main() -> None:
    parser = Parser(__doc__)
    parser.add_argument("other", type=program)
    parser.add_argument("--seconds", type=int, default=60)
    parser.add_argument("--threads", action="store_true", help="a row for each thread name")
    options = parser.parse_args()
    rows: dict[str, list[float]] = collections.defaultdict(lambda: [0.0, 0.0])
    with idle_cluster(options.ozone) as ours, idle_cluster(options.other) as other:
        time.sleep(SETTLE_SECONDS)
        starts = [(cluster, switches(cluster), cpu_ms(cluster)) for cluster in (ours, other)]
        time.sleep(options.seconds)
        for column, (cluster, switched, worked) in enumerate(starts):
            rows["CPU time (ms)"][column] = cpu_ms(cluster) - worked
            for (daemon, thread, _), count in (switches(cluster) - switched).items():
                source = re.sub(r"\d+$", "", daemon) + (f", {thread}" if options.threads else "")
                rows["Wake-ups"][column] += count
                rows[f"Wake-ups of {source}"][column] += count
    print("| Per second | This binary | The other | Ratio |\n|---|--:|--:|--:|")
    for row, (new, old) in sorted(rows.items()):
        print_row(row, f"{new / options.seconds:.1f}", f"{old / options.seconds:.1f}", f"{new / old:.2f}" if old else "")
