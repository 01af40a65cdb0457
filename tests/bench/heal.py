"""What it takes to heal an Ozone Manager that has missed more entries than the Raft log still has.

  tests/bench/run heal [--keys 1000000]

One of three Ozone Managers is stopped, empty keys are created, the log is purged, and the stopped member starts again. Prints Markdown:
  - the seconds until that member follows again;
  - the bytes that it received, beside those that were added to the leader's database meanwhile;
  - its peak disk usage, beside its usage in the end;
  - the latencies of a writer before and during the healing.
"""

import contextlib
import stat
import time

from tests.bench.arguments import Parser
from tests.bench.cluster import OBS, Bench, output_of, running
from tests.bench.measure import INSTALLED, latencies, mib, print_row

FOLDERS = 10
WRITER_SECONDS = 10
HEAL_SECONDS_MAX = 1800
SETTINGS = {
    "hdds.heartbeat.interval": "5s",
    "ozone.om.ratis.snapshot.auto.trigger.threshold": 50000,
    "ozone.om.ratis.log.purge.gap": 1000,
}


def size(cluster: Bench, name: str) -> int:
    """The bytes of all files of a member's database. A file with several hard links counts once."""
    files = {}
    for path in (cluster.root / "data" / name).glob("om.db*/**/*"):
        with contextlib.suppress(FileNotFoundError):
            if stat.S_ISREG((found := path.stat()).st_mode):
                files[found.st_ino] = found.st_size
    return sum(files.values())


def measure(cluster, keys):
    leader = next(line.split()[0] for line in cluster.run("admin", "om", "roles").splitlines() if "LEADER" in line)
    behind = next(name for name in cluster.oms if name != leader)
    yield "a writer before", latencies(output_of(cluster.start_writer(WRITER_SECONDS)))
    cluster.down(behind)
    before, began = size(cluster, leader), time.monotonic()
    for folder in range(FOLDERS):
        cluster.run("freon", "omkg", "-n", str(keys // FOLDERS), "-t", "64", "-v", "vol", "-b", "keys", "-p", f"d{folder}")
    yield "keys made a second meanwhile", f"{keys / (time.monotonic() - began):.0f}"
    new = size(cluster, leader) - before
    writers = [cluster.start_writer(WRITER_SECONDS)]
    began, most = time.monotonic(), 0
    om = cluster.start_daemon(behind)
    while not (found := INSTALLED.search(om.log.read_text(errors="replace"))):
        if time.monotonic() - began > HEAL_SECONDS_MAX:
            raise RuntimeError(f"{behind} is not healed in time, see {om.log}")
        most = max(most, size(cluster, behind))
        if writers[-1].poll() is not None:
            writers.append(cluster.start_writer(WRITER_SECONDS))
        time.sleep(0.1)
    yield "from its start until it follows again", f"{time.monotonic() - began:.1f} s"
    yield "fetched and put in place in", found[1]
    yield "received, beside what came to the leader meanwhile", f"{mib(int(found[2]))}, {mib(new)}"
    for writer in writers:
        yield "a writer during it", latencies(output_of(writer))
    yield "most space on its disk, beside the end", f"{mib(most)}, {mib(size(cluster, behind))}"


def main():
    parser = Parser(__doc__)
    parser.add_argument("--keys", type=int, default=1_000_000)
    options = parser.parse_args()
    with running(options.ozone, SETTINGS, {"keys": OBS, "other": OBS}, oms=3) as cluster:
        print(f"| {options.keys} keys | figure |\n|---|---|", flush=True)
        for row in measure(cluster, options.keys):
            print_row(*row)
