"""Every size, timer and feature in which the harness departs from what users run, each with its reason.

A changed default can hide a fault, so `test_settings.py` keeps such changes out of the other modules of the harness. `Deployed` and the tests that
are marked `virtual` get only the changes that they ask for.

A suite whose subject needs another timer or block size sets that itself and says why. The container size and the archive are changed only here: a
test that needs closed containers closes them by command.
"""

Settings = dict[str, object]

# For daemons that share a machine and its disk.
ONE_MACHINE: Settings = {
    # Commands reach datanodes with heartbeats, so by default every step of a test would wait 30 s.
    "hdds.heartbeat.interval": "1s",
    # By default a new cluster would neither delete nor replicate for five minutes.
    "hdds.scm.wait.time.after.safemode.exit": "1s",
}

# For tests in which SCM has to react to a failure.
FAST_FAILURE_DETECTION: Settings = {
    # A datanode must retry its registration within the stale interval.
    "hdds.heartbeat.initial-interval": "1s",
    # A datanode is stale and dead after seconds, instead of five and ten minutes.
    "ozone.scm.heartbeat.thread.interval": "1s",
    "ozone.scm.stale.node.interval": "6s",
    "ozone.scm.dead.node.interval": "12s",
    # The pipelines of a failed datanode are removed and replaced while it is still down.
    "ozone.scm.pipeline.destroy.timeout": "3s",
    "ozone.scm.pipeline.scrub.interval": "2s",
    "ozone.scm.pipeline.creation.interval": "2s",
    "ozone.scm.pipeline.allocated.timeout": "20s",
    # Only closed containers are replicated, and by default SCM gives writers 150 s before it closes one.
    "ozone.scm.close.container.wait.duration": "2s",
    # `container report` shows the last pass of the replication manager.
    "hdds.scm.replication.thread.interval": "2s",
}

# This restores the default timeouts, for tests in which a datanode that restarts must not become stale.
DEFAULT_NODE_TIMEOUTS: Settings = {"ozone.scm.stale.node.interval": "5m", "ozone.scm.dead.node.interval": "10m"}

# A deleted block passes through three services, each of which runs once a minute by default.
FAST_DELETION: Settings = {f"{daemon}.block.deleting.service.interval": "1s" for daemon in ("ozone", "hdds.scm", "hdds.datanode")}

# For tests that show that a backup keeps its blocks. Every service that could free a block does so within seconds.
FAST_EXPIRY: Settings = {
    **FAST_DELETION,
    # A restored SCM learns of pipelines from their reports, which come once a minute.
    "hdds.pipeline.report.interval": "3s",
    "ozone.directory.deleting.service.interval": "1s",
    "ozonide.om.conversion.grace.period": "1s",
    # This is also the age from which fsck reclaims a block.
    "ozone.om.open.key.expire.threshold": "15s",
    # A restored SCM decides about unknown containers whenever they are reported.
    "hdds.container.report.interval": "3s",
}

# A day takes too long even in virtual time. A test whose subject is one of these timers sets it to a minute.
MINUTE = 60
SHORT_CONVERSION_GRACE: Settings = {"ozonide.om.conversion.grace.period": "1m"}
SHORT_LIFECYCLE_DAY: Settings = {"ozonide.s3.lifecycle.day": "1m"}
# This is the age from which fsck reclaims a block.
SHORT_RECLAIM_AGE: Settings = {"ozone.om.open.key.expire.threshold": "1m"}
FREQUENT_CLEANUPS: Settings = {f"ozone.om.open.{kind}.cleanup.service.interval": "1m" for kind in ("key", "mpu")}
FREQUENT_DATA_SCANS: Settings = {"hdds.container.scrub.data.scan.interval": "1m", "hdds.container.scrub.min.gap": "1m"}

# The archive is verified, and its garbage freed, within seconds.
FAST_ARCHIVE_CHECKS: Settings = {"ozonide.om.archive.check.interval": "2s"}
# By default the archive takes a checkpoint only after 64 MB of changes.
FREQUENT_ARCHIVE_CHECKPOINTS: Settings = {"ozonide.om.archive.log.size": "32KB"}
# For tests of clusters without an archive, such as migrated ones. The manual also turns the archive off before a Java SCM takes over.
NO_ARCHIVE: Settings = {"ozonide.om.archive.enabled": "false"}

# For some seeds of the simulation. Datanodes close a full container themselves, which no command imitates, and a run is too short to fill a container
# of 5 GB.
FILLING_CONTAINERS: Settings = {"ozone.scm.container.size": "16MB"}

# For Java datanodes and those of earlier releases, on a machine that may have little space.
RESERVING_DATANODES: Settings = {
    # These datanodes reserve the full size of each open container.
    "ozone.scm.container.size": "512MB",
    # By default a Java datanode keeps 20 GB free.
    "hdds.datanode.volume.min.free.space": "256MB",
}
WITH_JAVA_DAEMONS: Settings = RESERVING_DATANODES | NO_ARCHIVE
# For Java datanodes and those of earlier releases, on disk images of 4 GB or less.
RESERVING_ON_SMALL_DISKS: Settings = {
    "ozone.scm.container.size": "64MB",
    "ozone.scm.block.size": "8MB",
    # By default a pipeline of such datanodes needs 1 GB for its Raft log.
    "ozone.scm.datanode.ratis.volume.free-space.min": "8MB",
}
