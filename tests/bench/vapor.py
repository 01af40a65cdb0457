"""Java Ozone's own loads for an SCM (`ozone vapor`), against ours and against the published one.

  tests/bench/run vapor [--only-ours]

Prints as Markdown, for each load: the CPU time of SCM for each operation, and its memory afterwards. The tool invents datanodes
with any address and wants the usual ports, so everything runs in a network of its own (`unshare`, `ip`).
"""

import os
import pathlib
import re
import socket
import subprocess
import sys
import time
import urllib.request

from tests.bench.arguments import Parser
from tests.bench.cluster import temporary_clusters
from tests.bench.measure import cpu_seconds, print_row, resident_mib
from tests.harness.clients import JAVA
from tests.harness.cluster import Cluster
from tests.harness.configuration import write_site
from tests.harness.ports import HOST, listens

INSIDE = "VAPOR_HAS_OWN_NETWORK"
SECONDS_MAX = 600
THROUGHPUT = f"scm-throughput-benchmark --scm-host {HOST} --benchmark"
# The words, and where the output tells how many operations there were.
LOADS = {
    "blocks": (f"{THROUGHPUT} AllocateBlocks --num-blocks 50000", r"Total allocated blocks: (\d+)"),
    "containers": (f"{THROUGHPUT} AllocateContainers --num-containers 3000", r"Total allocated containers: (\d+)"),
    # One each: Java drops a report when the next of that datanode comes, and the tool waits for all. Its preparation counts, too.
    "reports": (
        f"{THROUGHPUT} ProcessReports --num-containers 1000 --num-datanodes 100 --num-heartbeats 1",
        r"Total container reports processed: (\d+)",
    ),
    # It fills its datanodes to the brim, and may find no room for the last containers: SCM is asked how many there are.
    "datanodes": ("simulate-datanode -n 99 -c 60", r"Finish assigning|Error creating containers"),
}
SETTINGS = {
    "ozone.scm.names": HOST,
    "ozone.scm.client.address": HOST,
    "hdds.datanode.hostname": "localhost",
    "hdds.heartbeat.interval": "2s",
    # Simulated datanodes have room for exactly their containers, and none to set aside.
    "ozone.scm.container.size": "1MB",
    "ozone.scm.block.size": "1MB",
    "hdds.scm.safemode.enabled": "false",
    "hdds.scm.wait.time.after.safemode.exit": "1s",
    "ozone.scm.pipeline.creation.interval": "2s",
    # The simulator insists on a Recon.
    "ozone.recon.address": f"{HOST}:9861",
    "hdds.recon.heartbeat.interval": "1h",
}


def run(cluster: Cluster, load: str) -> int:
    """Runs a load; returns the number of its operations."""
    words, result = LOADS[load]
    tool = cluster.spawn(load, "--config", str(cluster.root / "tool"), "vapor", *words.split())
    end = time.monotonic() + SECONDS_MAX
    while tool.alive() and time.monotonic() < end and not re.search(result, tool.log.read_text()):
        time.sleep(0.5)
    time.sleep(0.5)
    text = tool.log.read_text()
    found = re.search(result, text)
    if not found or re.search(r"Total.*failed.*: [1-9]", text):
        raise RuntimeError(f"vapor {words}:\n{text[-3000:]}")
    if found.groups():
        return int(found.group(1))
    with urllib.request.urlopen(f"http://{HOST}:9876/prom") as page:
        return int(re.findall(r"^scm_container_metrics_total_containers\S* (\d+)", page.read().decode(), re.MULTILINE)[0])


class Alone(Cluster):
    """An SCM, and the tool."""

    def program(self, name: str) -> str:
        return self.binary if name == "scm" else str(JAVA)

    def start(self) -> None:
        for name in ("scm", "tool"):
            write_site(self.root / name, SETTINGS | {"ozone.metadata.dirs": self.root / name})
        words = ["--config", str(self.root / "scm"), "scm"]
        self.spawn("scm", *words, "--init").child.wait()
        self.wait_for("SCM", lambda: listens(f"{HOST}:9876"), self.spawn("scm", *words))


def measure(binary: pathlib.Path, loads: list[str]) -> list[str]:
    cells = []
    with temporary_clusters(binary) as clusters:
        cluster = clusters.start(Alone(binary, clusters.root, {}))
        for load in loads:
            before = cpu_seconds(cluster, ["scm"])
            count = run(cluster, load)
            cost = (cpu_seconds(cluster, ["scm"]) - before) / count * 1000
            cells.append(f"{cost:.3f} ms for each of {count}, {resident_mib(cluster, ['scm']):.0f} MiB")
            print(binary.name, load, count, cells[-1], file=sys.stderr, flush=True)
    return cells


def main() -> None:
    parser = Parser(__doc__)
    parser.add_argument("--only-ours", action="store_true")
    options = parser.parse_args()
    if INSIDE not in os.environ:
        # The jars have to be here before the network is gone.
        for words in (["resolve"], ["vapor", "--help"]):
            subprocess.run([JAVA, *words], stdout=subprocess.DEVNULL, check=True)
        os.execvpe("unshare", ["unshare", "--map-root-user", "--net", "--uts", sys.executable, *sys.orig_argv[1:]], os.environ | {INSIDE: "1"})
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    socket.sethostname("localhost")
    binaries = [options.ozone] + ([] if options.only_ours else [JAVA])
    # Only the first load opens pipelines, which the next two need.
    columns = [measure(binary, list(LOADS)[:3]) + measure(binary, list(LOADS)[3:]) for binary in binaries]
    print("| load | Ozonide | Java |\n|---|---|---|")
    for row in zip(LOADS, *columns):
        print_row(*row)
