"""Kills the Ozone Manager (kill -9) under many clients that share a few names, and checks that all responses are linearizable."""

import json
import random
import subprocess
import time
from collections.abc import Callable
from typing import Any

import pytest

from tests.harness.cluster import Separate
from tests.harness.clusters import Clusters
from tests.harness.ports import listens

# Seconds between two kills.
CALM = (0.3, 3)
# The segments and thresholds are small, so that the log is cut, flushed and replayed often.
SETTINGS = {
    "ozone.om.ratis.segment.size": "1MB",
    "ozone.om.ratis.segment.preallocated.size": "64KB",
    "ozone.om.ratis.snapshot.auto.trigger.threshold": 500,
    "ozone.om.ratis.log.purge.gap": 300,
    "ozone.client.follower.read.enabled": "true",
}
JUDGE_SECONDS_MAX = 600


class WithoutDatanodes(Separate):
    """A cluster without datanodes, which keys without blocks do not need. SCM then stays in safe mode."""

    def supports_complete_fsck(self) -> bool:
        return False


def reply(load: subprocess.Popen[str]) -> Any:
    assert load.stdout and (line := load.stdout.readline()), f"the load ended with {load.wait()}"
    return json.loads(line)


def kill_oms(cluster: Separate, load: subprocess.Popen[str], seconds: float, dice: random.Random) -> int:
    """Kills and restarts one OM at a time until the time is up. Returns the number of kills."""
    end, kills = time.monotonic() + seconds, 0
    while time.monotonic() < end:
        time.sleep(dice.uniform(*CALM))
        name = dice.choice(cluster.oms)
        cluster.crash(name)
        kills += 1
        if len(cluster.oms) > 1:
            # The others go on meanwhile.
            time.sleep(dice.uniform(0, CALM[1]))
        cluster.wait_for(name, lambda: listens(cluster.address_of(name)), cluster.start_daemon(name))  # noqa: B023
        print("up", file=load.stdin, flush=True)
        reply(load)
    time.sleep(CALM[0])
    return kills


@pytest.mark.parametrize(("oms", "seconds"), [(1, 10), (3, 15)], ids=["single", "replicated"])
def test_the_namespace_is_linearizable(clusters: Clusters, oms: int, seconds: float, seed: int, note: Callable[[str], None]) -> None:
    """It runs in real time, because races between the OM's threads need them to run at once."""
    cluster = clusters.start(WithoutDatanodes(clusters.binary, clusters.root, SETTINGS, oms, datanodes=0))
    command = [clusters.binary.with_name("linearizability"), "--config", cluster.conf, "--seed", seed]
    load = clusters.enter_context(subprocess.Popen(list(map(str, command)), stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True))
    clusters.callback(load.kill)
    reply(load)
    kills = kill_oms(cluster, load, seconds, random.Random(seed))
    print("quiesce", file=load.stdin, flush=True)
    assert load.stdin
    load.stdin.close()
    report = reply(load)["report"]
    load.wait(JUDGE_SECONDS_MAX)
    findings = report.pop("findings")
    note(json.dumps(report | {"kills": kills}))
    assert not findings, "\n".join(map(str, findings))
    assert report["undecided"] != report["groups"], "no group of names could be judged: too many possibilities; use fewer clients or more groups"
