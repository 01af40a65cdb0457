"""Block volumes with three replicas beside `nbdkit file` on the same disk, and their space after random overwrites. Prints Markdown.

Needs fio and nbdkit. Every load that writes ends with a flush.

With --baseline, a second build runs in a cluster of its own, and the rounds alternate between the two. Only throughput and latency are
measured then, on a smaller disk. Values are medians, and ratios are medians of the ratios within a round.
"""

import concurrent.futures
import contextlib
import json
import os
import re
import statistics
import time
import urllib.request
from collections.abc import Callable
from functools import partial

from tests.bench.arguments import Parser, program
from tests.bench.cluster import temporary_clusters
from tests.harness import nbd
from tests.harness.machines import BUCKET
from tests.harness.ports import HOST, free_ports, listens
from tests.harness.process import Process

DISK = f"{BUCKET}/bench"
OURS = "Ozonide"
FLUSHED_WRITE = "Flushed 4 KB write"
SPACE_MB = 128
PUTS = 500
RANDOM_WRITES = ("--rw=randwrite", "--bs=4k", "--iodepth=32")
LOADS = {
    "Sequential write, 1 MB at depth 8": ("--rw=write", "--bs=1M", "--iodepth=8"),
    "Sequential read, 1 MB at depth 8": ("--rw=read", "--bs=1M", "--iodepth=8"),
    "Random read, 4 KB at depth 32": ("--rw=randread", "--bs=4k", "--iodepth=32", "--io_size={sixteenth}K"),
    "Random write, 4 KB at depth 32": (*RANDOM_WRITES, "--io_size={quarter}K"),
}
# The value of each row of a table.
Round = dict[str, float]


def rate(uri: str, megabytes: int, *options: str) -> float:
    """Runs fio, and returns its throughput in MB/s."""
    common = ("--ioengine=nbd", f"--uri={uri}", f"--size={megabytes}M", "--end_fsync=1", "--output-format=json")
    output = nbd.run("fio", "--name=load", *common, *options)
    job = json.loads(output[output.index("{") :])["jobs"][0]
    return (job["read"]["io_bytes"] + job["write"]["io_bytes"]) / 2**20 / (job["job_runtime"] / 1000)


def alternate(sides: dict[str, Callable[[], Round]], rounds: int) -> dict[str, list[Round]]:
    """Measures each side in every round. The order is reversed after each round, so that no side always comes first."""
    results: dict[str, list[Round]] = {side: [] for side in sides}
    for number in range(rounds):
        for side in reversed(sides) if number % 2 else sides:
            results[side].append(sides[side]())
    return results


def table(title: str, unit: str, results: dict[str, list[Round]], digits: int) -> None:
    """Compares the first side with each other one."""
    first, *others = results
    columns = [f"{side} ({unit})" for side in results] + [f"{first} / {side}" for side in others]
    print(f"\n| {title} | {' | '.join(columns)} |\n|---|{'--:|' * len(columns)}")
    for name in results[first][0]:
        cells = [f"{statistics.median(it[name] for it in rounds):.{digits}f}" for rounds in results.values()]
        cells += [f"{statistics.median(a[name] / b[name] for a, b in zip(results[first], results[side])):.2f}" for side in others]
        print(f"| {name} | {' | '.join(cells)} |", flush=True)


def loads(uri: str, megabytes: int, before_read: Callable[[], None] = lambda: None) -> Round:
    rates = {}
    for name, load in LOADS.items():
        if "read" in name:
            before_read()
        rates[name] = rate(uri, megabytes, *(it.format(sixteenth=megabytes << 6, quarter=megabytes << 8) for it in load))
    return rates


def throughput(builds: dict[str, nbd.Served], megabytes: int, rounds: int) -> None:
    it = builds[OURS]
    port, file = free_ports(1), it.work / "file"
    file.touch()
    it.daemons.processes["nbdkit"] = Process(["nbdkit", "-f", "-i", HOST, "-p", str(port), "file", str(file)], it.work / "nbdkit.log")
    nbd.wait_until("nbdkit listens", lambda: listens(f"{HOST}:{port}"))

    def evict() -> None:
        """Drops the file from the page cache. That makes the comparison fair, because datanodes keep large chunks out of it too."""
        with file.open("rb") as cached:
            os.posix_fadvise(cached.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)

    def on_file() -> Round:
        os.truncate(file, 0)
        os.truncate(file, megabytes << 20)
        return loads(f"nbd://{HOST}:{port}", megabytes, evict)

    def on_disk(build: nbd.Served) -> Round:
        build.disk("create", DISK, "--size", f"{megabytes}MB")
        rates = loads(build.uri(DISK), megabytes)
        build.disk("delete", "--force", DISK)
        return rates

    table("Load", "MB/s", alternate({**{name: partial(on_disk, build) for name, build in builds.items()}, "nbdkit": on_file}, rounds), 0)


def latency(builds: dict[str, nbd.Served], rounds: int) -> None:
    def writes(client: nbd.Client) -> Round:
        started = time.monotonic()
        assert not any(client.write(at << 16, b"x" * 4096, nbd.FUA) for at in range(PUTS)), "a write has failed"
        return {FLUSHED_WRITE: (time.monotonic() - started) * 1000 / PUTS}

    def puts() -> Round:
        volume, bucket = BUCKET[1:].split("/")
        report = nbd.run(*builds[OURS].ozone, "freon", "ockg", "-n", PUTS, "-t", 1, "-s", "4KB", "-v", volume, "-b", bucket)
        return {FLUSHED_WRITE: float(re.findall(r"mean ?= ?([0-9.]+)", report)[0])}

    clients = {}
    for name, build in builds.items():
        build.disk("create", DISK, "--size", "1GB")
        clients[name] = build.connect(DISK)
        # The first write acquires the disk, so it is left out of the measurement.
        assert clients[name].write(0, b"x", nbd.FUA) == 0, "the first write has failed"
    table("Latency", "ms", alternate({**{name: partial(writes, client) for name, client in clients.items()}, "Key put": puts}, rounds), 2)
    for name, build in builds.items():
        clients[name].close()
        build.disk("delete", "--force", DISK)


def space(it: nbd.Served) -> None:
    it.disk("create", DISK, "--size", f"{SPACE_MB}MB")
    rate(it.uri(DISK), SPACE_MB, "--rw=write", "--bs=1M")
    samples = []
    with concurrent.futures.ThreadPoolExecutor() as pool:
        load = pool.submit(rate, it.uri(DISK), SPACE_MB, *RANDOM_WRITES, "--norandommap", f"--io_size={10 * SPACE_MB}M")
        while not load.done():
            samples.append(it.info(DISK)["storedBytes"])
            time.sleep(0.05)
    time.sleep(10)
    settled, started = it.info(DISK), time.monotonic()
    it.connect(DISK).close()
    opened = time.monotonic() - started
    peak, later = (stored / settled["allocatedBytes"] for stored in (max(samples), settled["storedBytes"]))
    print(f"\nUnder random 4 KB overwrites at {load.result():.0f} MB/s, a disk of {SPACE_MB} MB stores at most {peak:.2f} times its data,")
    print(f"and {later:.2f} times 10 s later.")
    print(f"It has {settled['extents']} extents, and opens in {opened * 1000:.0f} ms.")


def sparse_disk(it: nbd.Served, extents: int) -> str:
    disk = f"{DISK}-{extents}"
    it.disk("create", disk, "--size", extents << 10)
    rate(it.uri(disk), extents >> 10, "--rw=write:512", "--bs=512", "--iodepth=32", f"--io_size={extents << 9}")
    return disk


def many_extents(it: nbd.Served) -> None:
    print("\n| Extents | `qemu-img map` (s) |\n|--:|--:|")
    for extents in (4_096, 16_384, 65_536):
        disk, started = sparse_disk(it, extents), time.monotonic()
        nbd.run("qemu-img", "map", "--output=json", "-f", "raw", it.uri(disk))
        print(f"| {extents} | {time.monotonic() - started:.2f} |", flush=True)

    def checkpoints() -> int:
        with urllib.request.urlopen(f"http://{HOST}:{it.ports['nbd1'] + 1}/prom") as page:
            return int(re.findall(r"(?m)^nbd_metrics_checkpoints\S* (\d+)", page.read().decode())[0])

    client = it.connect(sparse_disk(it, 1 << 20))
    client.write(0, b"x", nbd.FUA)
    goal, slowest = checkpoints() + 3, {nbd.WRITE: 0.0, nbd.FLUSH: 0.0, nbd.READ: 0.0}
    while checkpoints() < goal:
        for request in [(nbd.WRITE, 0, 1, b"x"), (nbd.FLUSH,), (nbd.READ, 1 << 20, 512)] * PUTS:
            started = time.monotonic()
            assert client.request(*request)[0] == 0, "a request has failed"
            slowest[request[0]] = max(slowest[request[0]], 1000 * (time.monotonic() - started))
    times = ", ".join(f"{milliseconds:.0f}" for milliseconds in slowest.values())
    print(f"\nDuring three checkpoints of a million extents, the slowest write, flush and read took {times} ms.")


def main() -> None:
    parser = Parser(__doc__)
    parser.add_argument("--baseline", type=program, metavar="OZONE", help="another build to compare with")
    parser.add_argument("--megabytes", type=int, help="the size of the disk; default: 1024, or 256 with --baseline")
    parser.add_argument("--rounds", type=int, help="default: 3, or 5 with --baseline")
    parser.add_argument("--only", choices=("throughput", "latency", "space", "extents"))
    given = parser.parse_args()
    megabytes, rounds = given.megabytes or (256 if given.baseline else 1024), given.rounds or (5 if given.baseline else 3)
    binaries = {OURS: given.ozone, "Baseline": given.baseline}
    with contextlib.ExitStack() as stack:
        builds = {name: nbd.served(stack.enter_context(temporary_clusters(binary))) for name, binary in binaries.items() if binary}
        it = builds[OURS]
        parts = {
            # The latency is measured first, because datanodes delete the blocks of the other parts in the background.
            "latency": lambda: latency(builds, rounds),
            "throughput": lambda: throughput(builds, megabytes, rounds),
            "space": lambda: space(it),
            "extents": lambda: many_extents(it),
        }
        for name in [given.only] if given.only else ("latency", "throughput") if given.baseline else parts:
            parts[name]()
