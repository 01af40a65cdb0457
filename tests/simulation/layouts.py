"""Which daemons a cluster has. The digit in a daemon's name is that of its machine."""

from dataclasses import dataclass, field


@dataclass(frozen=True)
class Layout:
    datanodes: int
    # With HA, the first three machines each have an OM and an SCM. Without it, there is one of each.
    is_ha: bool
    # How often the layout is drawn, relative to the others.
    weight: float
    # The settings that the manual requires for the layout, apart from addresses and directories.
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
