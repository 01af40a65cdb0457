"""The console in a large cluster: its idle CPU, the size of its first page, and the latency of every page.

Starts SCM, an Ozone Manager, three datanodes and `ozone recon` as separate processes. The `fill_bucket` bench writes the keys into om.db, and
simulated datanodes register at the SCM. A page's latency is that of the calls that it makes, one after the other; it excludes rendering.
The first visit of all waits for an examination of the cluster, which is shown apart. Prints Markdown, and exits with 1 if the idle CPU, the size or a page's first or median latency misses its limit.
"""

import argparse
import getpass
import json
import multiprocessing
import re
import statistics
import time
import urllib.error
import urllib.request

from tests.bench import arguments, simulated_datanodes
from tests.bench.cluster import temporary_clusters
from tests.bench.measure import cpu_seconds_of, fill_bucket, resident_mib_of, wait_until
from tests.harness.cluster import Separate
from tests.harness.configuration import read_site
from tests.harness.ports import free_ports, listens

IDLE_PERCENT_MAX = 1
FIRST_PAGE_BYTES_MAX = 500_000
LATENCY_MS_MAX = 200
HEARTBEAT_SECONDS = 5
ROUNDS = 7
FOLDER = "/s3v/keys/"


class Console:
    def __init__(self, address: str) -> None:
        self.address, self.headers = address, {}
        self.opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))

    def get(self, path: str, body: bytes | None = None) -> bytes:
        request = urllib.request.Request(f"http://{self.address}/{path}", body, self.headers, method="PUT" if body else "GET")
        try:
            with self.opener.open(request, timeout=60) as response:
                return response.read()
        except urllib.error.HTTPError as error:
            raise RuntimeError(f"{path} returned {error.code}: {error.read().decode()}") from None

    def json(self, path: str, body: bytes | None = None) -> dict:
        return json.loads(self.get(f"console/{path}", body))

    def first_page_bytes(self) -> int:
        """The page, the files that it names or imports, and the calls of the overview."""
        sizes, wanted = {}, ["", "console/cluster", "console/traffic"]
        while wanted:
            if (path := wanted.pop()) not in sizes:
                sizes[path] = len(content := self.get(path))
                wanted += [f"assets/{name}" for name in re.findall(r'"(?:assets|\.)/([\w.]+)"', content.decode())]
        return sum(sizes.values())

    def visit_ms(self, calls: list[str]) -> float:
        began = time.monotonic()
        for call in calls:
            self.get(f"console/{call}")
        return (time.monotonic() - began) * 1000


def pages(datanode: str, container: int) -> dict[str, list[str]]:
    return {
        "Overview": ["cluster", "traffic"],
        "Datanodes": ["cluster"],
        "One datanode": ["cluster", f"datanodes/{datanode}"],
        "Disks": ["cluster", "disks"],
        "Pipelines": ["cluster", "pipelines"],
        "Containers": ["cluster", "containers"],
        "One container": ["cluster", f"containers/{container}", f"container-keys/{container}"],
        "Activity": ["cluster", "activity", "conversions"],
        "Volumes": ["volumes"],
        "Volumes: the folder by size": [f"volumes?path={FOLDER}"],
        "Volumes: the folder by name": [f"volumes?path={FOLDER}&order=name"],
        "Volumes: who may read": [f"readers?path={FOLDER}"],
        "Volumes: snapshots": [f"snapshots?path={FOLDER}"],
        "Volumes: block volumes": [f"block-volumes?path={FOLDER}"],
        "Data: the folder": ["s3/request?path=keys&list-type=2&delimiter=/&max-keys=100"],
        "Users": ["users"],
    }


def fill(cluster: Separate, options: argparse.Namespace) -> int:
    """Returns the container that the keys name."""
    ozone, om = cluster.admin, cluster.oms[0]
    wait_until(lambda: "out of safe mode" in ozone.run("admin", "safemode", "status"))
    ozone.run("sh", "bucket", "create", FOLDER, "--layout", "OBJECT_STORE")
    ozone.run("sh", "key", "put", f"{FOLDER}model", __file__)
    container = json.loads(ozone.run("sh", "key", "info", f"{FOLDER}model"))["ozoneKeyLocations"][0]["containerID"]
    cluster.down(om)
    fill_bucket(cluster.root / "data" / om / "om.db", "s3v", "keys", options.keys, options.fill_bucket)
    cluster.start_daemon(om)
    return container


def measure(cluster: Separate, options: argparse.Namespace) -> bool:
    container, port = fill(cluster, options), free_ports(3)
    console = Console(f"127.0.0.1:{port}")
    settings = {
        "ozone.recon.http-address": console.address,
        "ozone.s3g.http-address": f"127.0.0.1:{port + 1}",
        "ozone.s3g.webadmin.http.enabled": "false",
    }
    settings |= {f"ozone.{daemon}.http-bind-host": "127.0.0.1" for daemon in ("recon", "s3g")}
    words = ["--config", str(cluster.conf), *(f"-D{key}={value}" for key, value in settings.items())]
    pid = cluster.spawn("recon", *words, "recon").child.pid
    cluster.spawn("s3g", *words, "s3g")
    address = read_site(cluster.conf)["ozone.scm.datanode.address"]
    multiprocessing.Process(target=simulated_datanodes.run, args=(address, options.datanodes, HEARTBEAT_SECONDS), daemon=True).start()
    wait_until(lambda: listens(console.address) and listens(settings["ozone.s3g.http-address"]))

    def is_complete() -> bool:
        keys = console.json(f"volumes?path={FOLDER}&order=name").get("totals", {}).get("files")
        if keys not in (None, options.keys + 1):
            raise RuntimeError(f"the OM counts {keys} keys: fill_bucket must be built from the same commit")
        return keys is not None and len(console.json("cluster")["storage"]["datanodes"]) == options.datanodes + len(cluster.datanodes)

    wait_until(is_complete)
    # The last refresh in the background must have ended.
    time.sleep(3)
    before = cpu_seconds_of([pid])
    time.sleep(options.idle_seconds)
    idle = (cpu_seconds_of([pid]) - before) / options.idle_seconds * 100

    console.headers["X-Console-Session"] = console.json("s3/session", json.dumps({"accessKey": getpass.getuser(), "secret": "any"}).encode())["token"]
    began = time.monotonic()
    nodes = console.json("cluster")["storage"]["datanodes"]
    examination_ms = (time.monotonic() - began) * 1000
    visits = pages(next(node["id"] for node in nodes if node["host"].startswith("simulated")), container)
    rounds = []
    for _ in range(ROUNDS):
        rounds.append([console.visit_ms(calls) for calls in visits.values()])
        time.sleep(1)
    size, pipelines = console.first_page_bytes(), console.json("pipelines")["pipelines"]

    print(f"| {len(nodes)} datanodes, {sum(it['state'] == 'OPEN' for it in pipelines)} open pipelines, {options.keys} keys | Value |\n|---|--:|")
    print(f"| Idle CPU (% of a core) | {idle:.2f} |\n| Memory (MiB) | {resident_mib_of([pid]):.0f} |\n| First page (KB) | {size / 1000:.0f} |")
    print(f"| Disks found | {sum(map(len, console.json('disks')['found']))} |")
    print(f"| Daemons that missed the examination's timeout | {console.json('cluster')['notDiagnosed']} |")
    print(f"| Examination for the first visitor (ms) | {examination_ms:.0f} |")
    print("\n| Page | First (ms) | Median (ms) | Maximum of the others (ms) |\n|---|--:|--:|--:|")
    judged = []
    for name, times in zip(visits, zip(*rounds, strict=True), strict=True):
        median = statistics.median(times)
        judged += [times[0], median]
        print(f"| {name} | {times[0]:.0f} | {median:.0f} | {max(times[1:]):.0f} |")
    return idle < IDLE_PERCENT_MAX and size < FIRST_PAGE_BYTES_MAX and max(judged) < LATENCY_MS_MAX


def main() -> int:
    parser = arguments.Parser(__doc__)
    parser.add_fill_bucket()
    parser.add_argument("--datanodes", type=int, default=1000, help="simulated ones")
    parser.add_argument("--keys", type=int, default=1_000_000)
    parser.add_argument("--idle-seconds", type=int, default=60, help="the console samples once a minute")
    options = parser.parse_args()
    with temporary_clusters(options.ozone) as clusters:
        cluster = clusters.start(Separate(clusters.binary, clusters.root, {"hdds.heartbeat.interval": f"{HEARTBEAT_SECONDS}s"}))
        try:
            return int(not measure(cluster, options))
        finally:
            for child in multiprocessing.active_children():
                child.kill()
