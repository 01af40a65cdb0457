"""What requests cost on a long link: their round trips, their syncs in a row, and the rate of one stream (docs/performance.md). Needs root."""

import json
import random
import statistics
from collections.abc import Callable

import pytest

from tests.harness.clusters import Clusters
from tests.harness.deployed import GATEWAY_MACHINE, MACHINES, Deployed, deployed
from tests.harness.s3_user import MB, S3User
from tests.lockstep.control import is_virtual
from tests.lockstep.disk import Disk

pytestmark = [pytest.mark.virtual, pytest.mark.usefixtures("private_namespaces")]

ACCESS_CONTROL: dict[str, object] = {"ozonide.s3.access.control": "true"}
ROUND_TRIP_SECONDS = 0.1
SYNC_SECONDS = 0.02
# A sync takes this much longer than the mean, because syncs vary by half and a majority waits for the slower of two disks.
SLOWER_OF_TWO = 7 / 6
# The round trips and the syncs in a row of each request, through a gateway beside an OM follower.
# A write takes one round trip less if the gateway's machine leads its pipeline.
COSTS = {
    "PUT of 4 KB": (4, 2),
    "PUT of 100 KB": (4, 4),
    "GET": (2, 0),
    "HEAD": (2, 0),
    "LIST": (2, 0),
    "Part of 100 KB": (6, 5),
    "Copy of 100 KB": (6, 4),
    "DELETE": (2, 1),
}
Note = Callable[[str], None]


@pytest.fixture
def cluster(clusters: Clusters) -> Deployed:
    if not is_virtual():
        pytest.skip("only virtual time has exact delays")
    return deployed(clusters, ACCESS_CONTROL)


def medians(values: dict[str, list[float]], unit: float, note: Note) -> dict[str, int]:
    note(json.dumps({name: [round(value / unit, 1) for value in found] for name, found in values.items()}))
    return {name: round(statistics.median(found) / unit) for name, found in values.items()}


def test_a_request_after_a_pause_takes_few_round_trips(cluster: Deployed, note: Note) -> None:
    cluster.begin()
    user = S3User(*cluster.serve_s3(cluster.machine_of_an_om_follower()))
    cluster.network.set_round_trip(ROUND_TRIP_SECONDS)
    counts = medians(user.latencies(rounds=9), ROUND_TRIP_SECONDS, note)
    assert not {name: count for name, count in counts.items() if count > COSTS[name][0]}


def test_a_request_waits_for_few_syncs(cluster: Deployed, note: Note) -> None:
    disks = [Disk(cluster.root / "data" / machine, 100 << 30) for machine in MACHINES]
    cluster.begin()
    user = S3User(*cluster.serve_s3(cluster.machine_of_an_om_follower()))
    for disk in disks:
        disk.slow(SYNC_SECONDS)
    counts = medians(user.latencies(rounds=25), SYNC_SECONDS * SLOWER_OF_TWO, note)
    assert not {name: count for name, count in counts.items() if count > COSTS[name][1]}


def test_one_stream_fills_more_than_one_window(cluster: Deployed, seed: int, note: Note) -> None:
    """A virtual connection carries 20 MiB/s here. The gateway has no datanode on its machine."""
    cluster.begin()
    user = S3User(*cluster.serve_s3(GATEWAY_MACHINE))
    cluster.network.set_round_trip(ROUND_TRIP_SECONDS)
    # The best round counts, because the first transfer from each datanode has to open its subflows.
    rates = {name: max(found) for name, found in user.rates(random.Random(seed).randbytes(96 * MB), rounds=4).items()}
    note(json.dumps(rates))
    assert rates["PUT"] > 40 and rates["GET"] > 73
    assert rates["GET of an object in parts"] > 0.85 * rates["GET"]
