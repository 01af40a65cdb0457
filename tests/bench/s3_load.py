"""The default client of the benchmark `s3`: `s3_load.py ENDPOINT PIDS ACCESS_KEY SECRET`. Prints the servers' CPU time per request."""

import sys
import time

from tests.bench.measure import cpu_seconds_of, resident_mib_of
from tests.bench.s3_requests import ROWS, Client


def load(endpoint: str, processes: str, access_key: str, secret: str) -> None:
    pids, client = [int(pid) for pid in processes.split(",")], Client(endpoint, access_key, secret)
    # The first round lets a JVM compile its code.
    for turn in ("warm-up", "measured"):
        for row in ROWS:
            before, began = cpu_seconds_of(pids), time.monotonic()
            row.run(client, turn, range(row.count))
            cost, rate = (cpu_seconds_of(pids) - before) / row.count, row.count / (time.monotonic() - began)
            if turn == "measured":
                print(f"  {row.name:<20}{cost * 1000:9.2f} ms{rate:8.0f} /s{resident_mib_of(pids):7.0f} MiB", flush=True)


if __name__ == "__main__":
    load(*sys.argv[1:])
