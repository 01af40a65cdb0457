"""CPU time of S3 requests, as a ratio to that of another binary.

  tests/bench/run beside-release "$(tools/last-release)"

Both clusters run at once and take turns with short batches, so that they meet the same machine. Equal clusters differ by a few
percent, so the ratios are medians over several pairs of clusters.
"""

import contextlib
import math
import pathlib
import site
import statistics
from collections.abc import Iterator

from tests.bench.arguments import Parser, program
from tests.bench.cluster import running
from tests.bench.measure import cpu_clock, daemons
from tests.bench.s3 import USER, gateway_settings, start_gateway
from tests.bench.s3_requests import ROWS, Client, Row
from tests.harness.ports import HOST, free_ports
from tests.harness.prerequisites import REPOSITORY, virtual_environment

BATCHES = 8


class Store:
    def __init__(self, address: str, secret: str, pids: list[int]) -> None:
        self.client, self.pids = Client(f"http://{address}", USER, secret), pids

    def cost(self, row: Row, batch: int) -> float:
        count = math.ceil(row.count / BATCHES)
        before = sum(map(cpu_clock, self.pids))
        row.run(self.client, "measured", range(batch * count, (batch + 1) * count))
        return sum(map(cpu_clock, self.pids)) - before


@contextlib.contextmanager
def store(binary: pathlib.Path) -> Iterator[Store]:
    port = free_ports(2)
    with running(binary, gateway_settings(port)) as cluster:
        secret = start_gateway(cluster, f"{HOST}:{port}")
        yield Store(f"{HOST}:{port}", secret, daemons(cluster))


def main() -> None:
    parser = Parser(__doc__)
    parser.add_argument("other", type=program)
    parser.add_argument("--pairs", type=int, default=5)
    options = parser.parse_args()
    environment = virtual_environment(REPOSITORY / "tests/requirements.txt").parents[1]
    site.addsitedir(str(next(environment.glob("lib/*/site-packages"))))
    ratios: dict[Row, list[float]] = {row: [] for row in ROWS}
    for _ in range(options.pairs):
        with store(options.ozone) as ours, store(options.other) as other:
            for row, values in ratios.items():
                for batch in range(BATCHES):
                    costs = {it: it.cost(row, batch) for it in ((ours, other) if batch % 2 else (other, ours))}
                    values.append(costs[ours] / costs[other])
    print("| Request | Ratio | Quartiles |\n|---|--:|--:|")
    for row, values in ratios.items():
        low, median, high = statistics.quantiles(values)
        print(f"| {row.name} | {median:.3f} | {low:.2f} to {high:.2f} |")
