"""Settings with which the little data of a run reaches what takes gigabytes by default."""

import random

from tests.harness.configuration import read_site
from tests.harness.settings import FILLING_CONTAINERS, FREQUENT_ARCHIVE_CHECKPOINTS
from tests.simulation.catalog import Feature, action
from tests.simulation.fault import Fault

PACKED = "ozonide.datanode.small.blocks.packed"


class SmallContainers(Feature):
    """Makes containers so small that they close because they are full."""

    NAME, CHANCE, NEEDS = "small-containers", 0.15, ("small-blocks",)
    SETTINGS = FILLING_CONTAINERS


class ShortLogs(Feature):
    """Purges Raft logs early, so that a member that returns needs a snapshot. The archive also writes checkpoints and frees its garbage."""

    NAME, CHANCE = "short-logs", 0.3
    SETTINGS = {
        **FREQUENT_ARCHIVE_CHECKPOINTS,
        **{f"{log}.ratis.segment{size}": "64KB" for log in ("ozone.om", "ozone.scm.ha") for size in (".size", ".preallocated.size")},
        "hdds.container.ratis.segment.size": "256KB",
        "hdds.container.ratis.segment.preallocated.size": "64KB",
        "hdds.container.ratis.log.purge.gap": 50,
        "hdds.ratis.snapshot.threshold": 100,
        "ozone.om.ratis.log.purge.gap": 50,
        "ozone.om.ratis.snapshot.auto.trigger.threshold": 100,
        "ozone.scm.ha.ratis.snapshot.threshold": 20,
    }


class SmallChunks(Feature):
    """Clients send `WriteChunk` and `PutBlock` separately, as Java's do, and blocks outgrow their packs."""

    NAME, CHANCE = "small-chunks", 0.15
    SETTINGS = {"ozone.client.stream.putblock.piggybacking": "false", "ozone.client.stream.buffer.size": "64KB"}


class Packing(Fault):
    """Switches the packing of small blocks on single datanodes, so that they differ from each other and from what they have stored before."""

    NAME, CHANCE = "packing", 0.06
    SETTINGS = {PACKED: "true"}

    @action()
    def switch(self, choice: random.Random) -> None:
        name = self.choose_daemon(choice, self.site.datanodes)
        was_packing = read_site(self.site.root / "conf" / name)[PACKED] == "true"
        with self.hitting(f"restart {'without' if was_packing else 'with'} packing", [name]):
            self.site.down(name)
            self.site.configure(name, {PACKED: "false" if was_packing else "true"})
            self.site.up(name)
