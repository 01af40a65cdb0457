"""What the Java client notices when one of three datanodes is killed or hangs.

Runs `freon ockg` on a cluster with default settings, and sends the signal to the datanode that leads most RATIS/THREE pipelines, or fewest.

  stall      the longest time without a key written, from the signal on
  first      from the signal to the first key after it
  rate       keys per second before the signal, and from the signal to the end
  failures   keys that freon counts as failed

Keys that are in flight at the end count as written or failed, but not into the rate.
"""

import argparse
import contextlib
import itertools
import math
import os
import pathlib
import re
import signal
import time
from typing import NamedTuple

from tests.bench.arguments import Parser
from tests.bench.cluster import Bench, temporary_clusters
from tests.bench.measure import print_row
from tests.harness import clients
from tests.harness.process import Process, run

# freon writes this many keys before anything is measured, to warm up the just-in-time compilers.
WARM_UP_KEYS = 1000
# A freon is up to speed after `READY_KEYS` keys. It runs `READY_SECONDS_MAX` longer than the measurement, to have time for those.
READY_KEYS = 200
READY_SECONDS_MAX = 40
# The test machine may have less space than the 20 GB that a disk must keep free.
SETTINGS = {"hdds.datanode.volume.min.free.space": "1GB"}
# A freon whose last keys wait for a hanging datanode ends within its clients' timeouts.
FREON_END_SECONDS_MAX = 400


class Sample(NamedTuple):
    time: float
    keys: int
    failures: int


def read(file: pathlib.Path) -> list[Sample]:
    """What Freon.java has recorded."""
    rows = (line.split() for line in (file.read_text().splitlines() if file.exists() else []))
    return [Sample(int(row[0]) / 1000, int(row[1]), int(row[2])) for row in rows if len(row) == 3]


def leaders(cluster: Bench) -> list[str | None]:
    """The leader of each open RATIS/THREE pipeline."""
    rows = [row for row in cluster.admin.query("pipeline", "list", "--json", "--state", "OPEN") if len(row["nodes"]) == 3]
    return [next((cluster.admin.name(node) for node in row["nodes"] if node["id"] in str(row.get("leaderId"))), None) for row in rows]


def measure(cluster: Bench, options: argparse.Namespace) -> None:
    cluster.await_pipeline()
    cluster.wait_for("a leader of each pipeline", lambda: all(leaders(cluster) or [None]), interval=1)
    java, load = [str(clients.JAVA), "--config", str(cluster.conf)], ["ockg", "-t", str(options.threads), "-s", options.size]
    run(*java, "freon", *load, "-n", WARM_UP_KEYS)
    led = leaders(cluster)
    victim = (max if options.victim == "leader" else min)(cluster.datanodes, key=led.count)
    file = cluster.root / "samples"
    load += ["-n", "100000000", "--duration", f"{READY_SECONDS_MAX + options.before + options.after}s", "--fail-at-end"]
    freon = Process([*java, str(clients.JAVA_SOURCES / "Freon.java"), str(file), *load], cluster.root / "freon.log")
    try:
        cluster.wait_for("freon is up to speed", lambda: any(it.keys >= READY_KEYS for it in read(file)), freon)
        start = time.time()
        time.sleep(options.before)
        hit = time.time()
        cluster.processes[victim].child.send_signal(signal.Signals[f"SIG{options.signal}"])
        freon.child.wait(options.after + FREON_END_SECONDS_MAX)
    finally:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(freon.child.pid, signal.SIGKILL)

    samples, end = read(file), start + options.before + options.after
    before, after = [it for it in samples if start <= it.time <= hit], [it for it in samples if it.time > hit]
    inside = [it for it in after if it.time <= end]
    stall = max(later - earlier for earlier, later in itertools.pairwise([hit, *(it.time for it in inside), max(end, hit)]))
    first = after[0].time - hit if after else math.inf
    rate_before, rate_after = (before[-1].keys - before[0].keys) / (hit - start), ((inside or before)[-1].keys - before[-1].keys) / (end - hit)
    slowest = re.findall(r"max = ([0-9.]+) milliseconds", cluster.log("freon"))
    print(f"{samples[-1].keys} keys, the slowest in {float(slowest[0]) / 1000 if slowest else 0:.1f} s")
    print_row("daemons", "victim (pipelines led)", "signal", "stall", "first", "rate before", "rate after", "failures")
    print_row(
        "Java" if options.java else "Ozonide",
        f"{options.victim} ({led.count(victim)} of {len(led)})",
        f"SIG{options.signal}",
        f"{stall:.2f} s",
        f"{first:.3f} s",
        f"{rate_before:.0f}/s",
        f"{rate_after:.0f}/s ({rate_after / rate_before:.0%})",
        samples[-1].failures,
    )


def main() -> None:
    parser = Parser(__doc__)
    parser.add_argument("--java", action="store_true", help="Java Ozone's daemons instead")
    parser.add_argument("--victim", choices=("leader", "follower"), default="follower")
    parser.add_argument("--signal", choices=("KILL", "STOP"), default="KILL")
    parser.add_argument("--before", type=int, default=20, metavar="SECONDS")
    parser.add_argument("--after", type=int, default=40, metavar="SECONDS")
    parser.add_argument("--threads", type=int, default=4)
    parser.add_argument("--size", default="10KB")
    options = parser.parse_args()
    clients.require_java()
    with temporary_clusters(options.ozone) as clusters:
        measure(clusters.start(Bench(clusters, SETTINGS, clients.JAVA if options.java else None)), options)
