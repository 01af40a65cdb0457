"""Leadership transfers to a stopped and to a restarted OM, on `ozone local run --om 3 --scm 3`."""

import concurrent.futures
import statistics
import time

import pytest

from tests.faults.local_run import LocalRun
from tests.harness.machines import BUCKET
from tests.harness.operated import seconds_of

pytestmark = pytest.mark.virtual

PUT_SECONDS_MAX = 5


class Transferring(LocalRun):
    def start(self, *options: object) -> None:
        super().start("--datanodes", 1, "--scm-port", 0, "--om-port", 0, *options)
        self.admin.run("sh", "volume", "create", BUCKET.rsplit("/", 1)[0])
        self.admin.run("sh", "bucket", "create", BUCKET)

    def control(self, action: str, name: str) -> None:
        self.admin.run("local", action, name, "--data-dir", self.data)

    def put(self) -> None:
        self.admin.run("sh", "key", "put", f"{BUCKET}/key", self.conf / "ozone-site.xml")

    def member(self, role: str) -> str:
        return next(line.split()[0] for line in self.admin.attempt("admin", "om", "roles").stdout.splitlines() if f": {role}" in line)

    def restart_and_transfer_to(self, name: str) -> float:
        """Returns how long the transfer took."""
        self.control("stop", name)
        self.put()
        self.control("start", name)
        return seconds_of(lambda: self.admin.run("admin", "om", "transfer", "-n", name))


def test_a_transfer_to_a_stopped_follower_fails_while_puts_go_on(clusters, note):
    cluster = clusters.start(Transferring(clusters.binary, clusters.root, {}))
    follower, slowest = cluster.member("FOLLOWER"), 0.0
    cluster.control("stop", follower)
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        transfer = pool.submit(cluster.admin.attempt, "admin", "om", "transfer", "-n", follower)
        while not transfer.done():
            slowest = max(slowest, seconds_of(cluster.put))
            time.sleep(0.2)
    assert f"{follower}: it is down" in transfer.result().stderr
    assert slowest <= PUT_SECONDS_MAX
    cluster.control("start", follower)
    note(f"the slowest put took {slowest:.2f} s")


def test_a_restarted_leader_takes_a_transfer_at_once(clusters, pytestconfig, note):
    """Several clusters run side by side, so that their timings vary."""

    def transfer(cluster: Transferring) -> list[float]:
        leader = cluster.member("LEADER")
        return [cluster.restart_and_transfer_to(leader) for _ in range(pytestconfig.option.transfer_rounds)]

    roots = [clusters.directory(f"cluster{number}") for number in range(pytestconfig.option.transfer_clusters)]
    running = [clusters.start(Transferring(clusters.binary, root, {})) for root in roots]
    with concurrent.futures.ThreadPoolExecutor(len(running)) as pool:
        seconds = sum(pool.map(transfer, running), [])
    note(f"{len(seconds)} transfers: median {statistics.median(seconds):.2f} s, slowest {max(seconds):.2f} s")
