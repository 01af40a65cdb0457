"""Which daemons a cluster has. The digit in a daemon's name is that of its machine."""

from dataclasses import dataclass, field


@dataclass(frozen=True)
class Layout:
    datanodes: int
    # Three OMs and three SCMs on the first machines, or else one of each.
    is_ha: bool
    # Its share of the seeds.
    weight: float
    # What the manual demands for it, beside addresses and directories.
    settings: dict[str, object] = field(default_factory=dict)


ONE_DATANODE: dict[str, object] = {
    **dict.fromkeys(["ozone.server.default.replication", "ozone.replication"], "ONE"),
    **dict.fromkeys(["ozone.server.default.replication.type", "ozone.replication.type"], "RATIS"),
    "hdds.scm.safemode.min.datanode": 1,
}
LAYOUTS = {
    "one": Layout(1, is_ha=False, weight=1, settings=ONE_DATANODE),
    "three": Layout(3, is_ha=False, weight=3),
    "three-ha": Layout(3, is_ha=True, weight=4),
    "five-ha": Layout(5, is_ha=True, weight=2),
}
DISK_GIGABYTES = (10, 25, 25, 500)
CORES = (1, 2, 2, 4)
