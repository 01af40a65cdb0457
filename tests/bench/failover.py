"""How long writers wait when the leading Ozone Manager of three is gone, the leading SCM, or a datanode.

  tests/bench/run failover [--victim om|scm|datanode] [--times 10] [--how kill|stop|cut] [--client ours|java] [--java]

Sixteen threads write small keys (`freon ockg`) into a cluster of separate processes. The leader is killed with `kill -9`, or stopped with
SIGSTOP, or cut from everybody else (network namespaces: needs root); what counts is the longest time without a committed key in the seconds
after it, as the audit logs of the Ozone Managers have it, or the published freon. With --java, that one writes to Java's Ozone Managers.
Then the member comes back, and the next leader is hit; datanodes take turns. Prints every time, and their median. Ends with 1 if any write failed.
"""

import contextlib
import datetime
import itertools
import re
import signal
import statistics
import time

from tests.bench.arguments import Parser
from tests.bench.cluster import Bench, temporary_clusters
from tests.harness.bridge import Bridge
from tests.harness.clients import JAVA, JAVA_SOURCES
from tests.harness.cluster import SCM_SERVICE
from tests.harness.configuration import read_site
from tests.harness.process import Process

THREADS = 16
MEMBERS = [f"{kind}{i}" for kind in ("scm", "om", "dn") for i in (1, 2, 3)]
# Longer than any election, and any client's patience with a server.
LIMIT_SECONDS = 120
CALM_SECONDS = 4
# After a leader is gone.
WATCHED_SECONDS = 6
COMMITTED = re.compile(r"^(\S+ \S+) .*op=COMMIT_KEY .*ret=SUCCESS")


class Replicated(Bench):
    """Three Ozone Managers, or SCMs; the former write audit logs. Datanodes are always three."""

    def __init__(self, clusters, victim, java, network):
        self.victim, self.network = victim, network
        super().__init__(clusters, {}, **{f"{victim}s": 3})
        self.turns = itertools.cycle(self.datanodes)
        self.samples = self.root / "samples"
        for name in self.oms:
            self.configure(name, {"ozonide.audit.dir": self.root / "audit" / name})
            self.programs[name] = JAVA if java else clusters.binary

    def host(self, name):
        return self.network.addresses[name] if self.network else super().host(name)

    def launcher(self, name):
        return self.network.launcher(name) if self.network else []

    def committed_after(self, moment):
        """When keys were committed after a moment."""
        if self.samples.exists():
            times = [int(line.split()[0]) / 1000 for line in self.samples.read_text().splitlines() if line.endswith(" 0")]
            return [time_of for time_of in times if time_of > moment]
        times = []
        for log in (self.root / "audit").glob("*/*"):
            with log.open("rb") as lines:
                lines.seek(max(0, log.stat().st_size - (16 << 20)))
                # Most likely in the middle of one.
                lines.readline()
                for line in lines.read().decode(errors="replace").splitlines():
                    found = COMMITTED.match(line)
                    if found:
                        times.append(datetime.datetime.strptime(found[1], "%Y-%m-%d %H:%M:%S,%f").timestamp())
        return sorted(time_of for time_of in times if time_of > moment)

    def leader(self):
        if self.victim == "datanode":
            return next(self.turns)
        line = next(line for line in self.admin.run("admin", self.victim, "roles").splitlines() if "LEADER" in line)
        if self.victim == "om":
            return line.split()[0]
        settings, port = read_site(self.conf), line.split(":")[1]
        return next(name for name in self.scms if str(settings[f"ozone.scm.ratis.port.{SCM_SERVICE}.{name}"]) == port)


def hit(cluster, how):
    """Takes the leader away; the longest time without a key after it, in seconds."""
    name = cluster.leader()
    process = cluster.processes[name]
    moment = time.time()
    if how == "kill":
        process.kill()
    elif how == "cut":
        cluster.network.cut(name)
    else:
        process.child.send_signal(signal.SIGSTOP)
    while not (times := cluster.committed_after(moment)) or times[-1] < moment + WATCHED_SECONDS:
        if time.time() > moment + LIMIT_SECONDS:
            raise RuntimeError(f"no key was committed in {LIMIT_SECONDS} s")
        time.sleep(0.5)
    if how == "kill":
        cluster.start_daemon(name)
    elif how == "cut":
        cluster.network.join(name)
    else:
        process.child.send_signal(signal.SIGCONT)
    return max(after - before for before, after in zip([moment, *times], times))  # noqa: B905


def main():
    parser = Parser(__doc__)
    parser.add_argument("--times", type=int, default=10)
    parser.add_argument("--victim", choices=("om", "scm", "datanode"), default="om")
    parser.add_argument("--how", choices=("kill", "stop", "cut"), default="kill")
    parser.add_argument("--client", choices=("ours", "java"), default="ours")
    parser.add_argument("--java", action="store_true", help="the Ozone Managers are Java's")
    options = parser.parse_args()
    if options.java and (options.client, options.victim) != ("java", "om"):
        parser.error("--java goes with --client java and --victim om")
    with temporary_clusters(options.ozone) as clusters:
        network = clusters.enter_context(contextlib.closing(Bridge(MEMBERS))) if options.how == "cut" else None
        if network:
            network.create()
        cluster = clusters.start(Replicated(clusters, options.victim, options.java, network))
        cluster.await_pipeline()
        client, *freon = [JAVA, JAVA_SOURCES / "Freon.java", cluster.samples] if options.client == "java" else [options.ozone, "freon"]
        command = [client, *cluster.config("client"), *freon, "ockg", "-n", 100_000_000, "-t", THREADS, "-s", 100]
        load = cluster.processes["load"] = Process(list(map(str, command)), cluster.root / "load.log")
        cluster.wait_for("the first key", lambda: cluster.committed_after(0), load, interval=0.2)
        waits = []
        for _ in range(options.times):
            time.sleep(CALM_SECONDS)
            waits.append(hit(cluster, options.how))
            print(f"{waits[-1]:.2f} s", flush=True)
        if not load.alive():
            raise RuntimeError("a write failed, see load.log")
        print(f"median {statistics.median(waits):.2f} s, longest {max(waits):.2f} s ({options.victim}, {options.client} client, {options.how})")
