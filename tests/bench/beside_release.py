"""CPU time of S3 requests, as a ratio to that of another binary.

  tests/bench/run beside-release "$(tools/last-release)"

Both clusters run at once and take turns with short batches, so that they meet the same machine. Equal clusters differ by a few
percent, so the ratios are medians over several pairs of clusters.
"""

import contextlib
import os
import pathlib
import site
import statistics
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

from tests.bench.arguments import Parser, program
from tests.bench.cluster import running
from tests.bench.measure import cpu_clock, daemons
from tests.bench.s3 import USER, gateway_settings, start_gateway
from tests.harness.ports import HOST, free_ports
from tests.harness.prerequisites import REPOSITORY, virtual_environment

SMALL, LARGE = os.urandom(10 << 10), os.urandom(32 << 20)
# Each row's request, how often a batch repeats it, and with how many threads.
ROWS = {
    "PUT 10 KB": (lambda s3, key: s3.put_object(Bucket="bench", Key=f"small/{key}", Body=SMALL), 125, 8),
    "GET 10 KB": (lambda s3, key: s3.get_object(Bucket="bench", Key=f"small/{key}")["Body"].read(), 125, 8),
    "HEAD": (lambda s3, key: s3.head_object(Bucket="bench", Key=f"small/{key}"), 125, 8),
    "list 1,000 objects": (lambda s3, _: s3.list_objects_v2(Bucket="bench", Prefix="small/"), 2, 1),
    "PUT 32 MB": (lambda s3, key: s3.put_object(Bucket="bench", Key=f"large/{key}", Body=LARGE), 2, 2),
    "GET 32 MB": (lambda s3, key: s3.get_object(Bucket="bench", Key=f"large/{key}")["Body"].read(), 2, 2),
}
BATCHES = 8


class Store:
    def __init__(self, address: str, secret: str, pids: list[int]) -> None:
        # They are in the environment that `main` adds.
        import boto3
        from botocore.config import Config

        config = Config(s3={"addressing_style": "path"}, request_checksum_calculation="when_required")
        self.s3 = boto3.client(
            "s3", "us-east-1", endpoint_url=f"http://{address}", aws_access_key_id=USER, aws_secret_access_key=secret, config=config
        )
        self.s3.create_bucket(Bucket="bench")
        self.pids = pids

    def cost(self, row: str, batch: int) -> float:
        request, count, threads = ROWS[row]
        before = sum(map(cpu_clock, self.pids))
        with ThreadPoolExecutor(threads) as pool:
            list(pool.map(lambda number: request(self.s3, f"{batch}/{number}"), range(count)))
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
    ratios: dict[str, list[float]] = {row: [] for row in ROWS}
    for _ in range(options.pairs):
        with store(options.ozone) as ours, store(options.other) as other:
            for row, values in ratios.items():
                for batch in range(BATCHES):
                    costs = {it: it.cost(row, batch) for it in ((ours, other) if batch % 2 else (other, ours))}
                    values.append(costs[ours] / costs[other])
    print("| Request | Ratio | Quartiles |\n|---|--:|--:|")
    for row, values in ratios.items():
        low, median, high = statistics.quantiles(values)
        print(f"| {row} | {median:.3f} | {low:.2f} to {high:.2f} |")
