"""Round trips, the rate of one stream and latencies of Ozonide and of MinIO, with a delay between their machines. Prints Markdown.

Ozonide is the HA cluster of the manual on three machines, and MinIO has four. The client reaches every machine without delay. Its
requests go to a gateway beside an OM follower, and its streams to one on a fourth machine. Needs gcc, Go, root, and `minio` in PATH.
"""

import contextlib
import fcntl
import os
import pathlib
import statistics
import struct
import subprocess
import time
from collections.abc import Callable, Iterator

from tests.bench.arguments import Parser
from tests.bench.cluster import temporary_clusters
from tests.bench.measure import HERE, print_row
from tests.bench.s3 import USER, configure_minio
from tests.harness import hosts
from tests.harness.clusters import Clusters
from tests.harness.deployed import GATEWAY_MACHINE, MACHINES, deployed
from tests.harness.process import Process, run
from tests.harness.s3_user import MB, S3User

SERVERS = (*MACHINES, GATEWAY_MACHINE)
LONG_SECONDS, SHORT_SECONDS = 0.1, 0.002
STREAM_BYTES = 96 * MB
MINIO_PORT, MINIO_START_SECONDS = 9000, 15
# Rows of s3_load.go.
LOADS = {"put10k-alone": "PUT, one client", "put10k-crowd": "PUT, 32 clients", "get10k-alone": "GET, one client", "get10k-crowd": "GET, 32 clients"}
# These constants from linux/if_tun.h create a TUN device with virtio headers, which accepts segments whose checksum is not computed yet.
TUNSETIFF, TUNSETOFFLOAD, DEVICE_FLAGS, OFFLOADS = 0x400454CA, 0x400454D0, 0x0001 | 0x1000 | 0x4000, 0x1 | 0x2

# An address, an access key and its secret.
Login = tuple[str, str, str]


class Links:
    """Routes the packets between the servers through delay.c."""

    def __init__(self, clusters: Clusters, network: hosts.Network) -> None:
        self.program, self.devices = clusters.root / "delay", dict[int, str]()
        self.relay: subprocess.Popen[bytes] | None = None
        run("gcc", "-O2", "-o", self.program, HERE / "delay.c")
        for machine in SERVERS:
            with network.entered(machine):
                device = os.open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK)
            clusters.callback(os.close, device)
            fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", b"delayed", DEVICE_FLAGS))
            fcntl.ioctl(device, TUNSETOFFLOAD, OFFLOADS)
            self.devices[device] = own = network.addresses[machine]
            network.run(machine, "ip", "link", "set", "delayed", "txqueuelen", 20_000, "up")
            for other in set(SERVERS) - {machine}:
                network.run(machine, "ip", "route", "add", network.addresses[other], "dev", "delayed", "src", own)
        clusters.callback(self.stop)
        self.set_round_trip(0)

    def set_round_trip(self, seconds: float) -> None:
        self.stop()
        words = [str(round(seconds / 2 * 1e6)), *(f"{device}:{address}" for device, address in self.devices.items())]
        self.relay = subprocess.Popen([self.program, *words], pass_fds=list(self.devices))

    def stop(self) -> None:
        if self.relay:
            self.relay.kill()
            self.relay.wait()


@contextlib.contextmanager
def ozonide(binary: pathlib.Path) -> Iterator[tuple[Links, Login, Login]]:
    with temporary_clusters(binary, on_hosts=True) as clusters:
        cluster = deployed(clusters, {"ozonide.s3.access.control": "true"})
        links = Links(clusters, cluster.network)
        cluster.begin()
        near = cluster.serve_s3(cluster.machine_of_an_om_follower(), "near")
        yield links, near, cluster.serve_s3(GATEWAY_MACHINE, "apart")
        links.set_round_trip(0)


@contextlib.contextmanager
def minio(binary: pathlib.Path) -> Iterator[tuple[Links, Login, Login]]:
    with temporary_clusters(binary) as clusters, hosts.network(clusters.root / "hosts", SERVERS) as network, network.entered():
        links, secret = Links(clusters, network), configure_minio()
        disks = [f"http://{network.addresses[machine]}:{MINIO_PORT}{clusters.root}/{machine}" for machine in SERVERS]
        for machine in SERVERS:
            clusters.callback(Process([*network.prefix(machine), "minio", "server", *disks], clusters.root / f"{machine}.log").kill)
        time.sleep(MINIO_START_SECONDS)
        login = (f"{network.addresses[SERVERS[0]]}:{MINIO_PORT}", USER, secret)
        yield links, login, login


def measure(links: Links, near: Login, apart: Login, rounds: int) -> Iterator[tuple[str, str]]:
    requests, streams, client = S3User(*near, "requests"), S3User(*apart, "streams"), links.program.with_name("s3_load")
    run("go", "build", "-o", client, HERE / "s3_load.go")
    links.set_round_trip(LONG_SECONDS)
    for name, seconds in requests.latencies(rounds).items():
        yield f"Round trips: {name}", f"{seconds[0] / LONG_SECONDS:.0f}; {statistics.median(seconds) / LONG_SECONDS:.0f}"
    for name, rates in streams.rates(os.urandom(STREAM_BYTES), rounds).items():
        yield f"One stream at 100 ms (MiB/s): {name}", f"{rates[-1]:.0f}; {statistics.median(rates):.0f}"
    links.set_round_trip(SHORT_SECONDS)
    output = subprocess.check_output([client, f"http://{near[0]}", str(os.getpid()), *near[1:], "warm", *LOADS], text=True)
    for name, _, _, median, p99, failures in map(str.split, output.splitlines()):
        assert failures == "0", f"{failures} calls of {name} failed"
        if name in LOADS:
            yield f"Latency at 2 ms, median; p99 (ms): 10 KB {LOADS[name]}", f"{float(median):.1f}; {float(p99):.0f}"


def main() -> None:
    parser = Parser(__doc__)
    parser.add_argument("--rounds", type=int, default=5, help="the table has the best and the median (default: %(default)s)")
    parser.add_argument("--only-ours", action="store_true")
    options = parser.parse_args()
    stores: dict[str, Callable[[pathlib.Path], contextlib.AbstractContextManager[tuple[Links, Login, Login]]]] = {"Ozonide": ozonide}
    stores |= {} if options.only_ours else {"MinIO": minio}
    figures = []
    for start in stores.values():
        with start(options.ozone) as store:
            figures.append(dict(measure(*store, options.rounds)))
    print_row("Best; median", *stores)
    print(f"|---|{'--:|' * len(stores)}")
    for row in figures[0]:
        print_row(row, *(found[row] for found in figures))
