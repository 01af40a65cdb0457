//! The timeouts that depend on each other. Tests compare their values with the code, and the table with the manual.

use ozone_config::Unit::{Milliseconds, Seconds};

use super::{Ordering, Timeout};

const HEARTBEAT: Timeout = Timeout::setting("hdds.heartbeat.interval", "30s", Milliseconds);
const STALE: Timeout = Timeout::setting("ozone.scm.stale.node.interval", "5m", Milliseconds);
const DEAD: Timeout = Timeout::setting("ozone.scm.dead.node.interval", "10m", Milliseconds);
const HEALTH_CHECK: Timeout =
    Timeout::setting("ozone.scm.heartbeat.thread.interval", "3s", Milliseconds);
const HEARTBEAT_CALL: Timeout =
    Timeout::setting("ozone.scm.heartbeat.rpc-timeout", "5s", Milliseconds);
const PIPELINE_ALLOCATED: Timeout =
    Timeout::setting("ozone.scm.pipeline.allocated.timeout", "5m", Milliseconds);
const PIPELINE_DESTROY: Timeout =
    Timeout::setting("ozone.scm.pipeline.destroy.timeout", "66s", Milliseconds);
const COMMAND: Timeout =
    Timeout::setting("hdds.scm.replication.event.timeout", "12m", Milliseconds);
const WRITE: Timeout =
    Timeout::setting("hdds.ratis.client.request.write.timeout", "5m", Milliseconds);
const RETRY_CACHE: Timeout =
    Timeout::setting("hdds.ratis.server.retry-cache.timeout.duration", "10m", Milliseconds);
const CLIENT_WATCH: Timeout =
    Timeout::setting("hdds.ratis.raft.client.rpc.watch.request.timeout", "3m", Milliseconds);
const SERVER_WATCH: Timeout =
    Timeout::setting("hdds.ratis.raft.server.watch.timeout", "30s", Milliseconds);
const SLOWNESS: Timeout =
    Timeout::setting("hdds.ratis.raft.server.rpc.slowness.timeout", "5m", Milliseconds);
const ELECTION: Timeout =
    Timeout::setting("hdds.ratis.leader.election.minimum.timeout.duration", "5s", Milliseconds);
const OM_CALL: Timeout = Timeout::setting("ozone.om.client.rpc.timeout", "15m", Milliseconds);
const SCM_CALL: Timeout = Timeout::setting("hdds.scmclient.rpc.timeout", "15m", Milliseconds);
const HARD_LIMIT: Timeout = Timeout::setting("ozone.om.lease.hard.limit", "7d", Milliseconds);
const SOFT_LIMIT: Timeout = Timeout::setting("ozone.om.lease.soft.limit", "1m", Milliseconds);
const HDFS_HARD_LIMIT: Timeout = Timeout::setting("ozonide.hdfs.lease.hard-limit", "20m", Seconds);
const KEY_EXPIRY: Timeout = Timeout::setting("hdds.secret.key.expiry.duration", "9d", Milliseconds);
const KEY_ROTATION: Timeout =
    Timeout::setting("hdds.secret.key.rotate.duration", "1d", Milliseconds);
const BLOCK_TOKEN: Timeout = Timeout::setting("hdds.block.token.expiry.time", "1d", Milliseconds);
const DELEGATION_TOKEN: Timeout =
    Timeout::setting("ozone.manager.delegation.token.max-lifetime", "7d", Milliseconds);

pub(super) const UNLIMITED_AT_ZERO: [Timeout; 3] = [HEARTBEAT_CALL, OM_CALL, SCM_CALL];

const HEARTBEAT_DELAY: Timeout =
    Timeout::constant("hdds/scm/src/rpc/datanode.rs#PIPELINE_WAIT", "1s");
const ALLOCATION_WAIT: Timeout =
    Timeout::constant("hdds/scm/src/rpc/block.rs#ALLOCATION_WAIT_MAX", "5s");
const HDFS_SOFT_LIMIT: Timeout =
    Timeout::constant("gateways/hdfs-gateway/src/leases.rs#SOFT_LIMIT", "1m");
const WEBHDFS_RENEWAL: Timeout =
    Timeout::constant("gateways/hdfs-gateway/src/webhdfs/data.rs#RENEWAL_INTERVAL", "10s");
const OM_PAUSE: Timeout = Timeout::constant("om/om/src/service/expired_leases.rs#PAUSE_MAX", "30s");
const CLIENT_ALLOCATION: Timeout =
    Timeout::constant("ozone-client/src/om/mod.rs#ALLOCATION_TIMEOUT", "90s");
const S3_ALLOCATION: Timeout =
    Timeout::constant("gateways/s3-gateway/src/http/errors.rs#PIPELINE_TIMEOUT", "20s");
const RESERVATION: Timeout =
    Timeout::constant("om/om/src/small_keys.rs#RESERVATION_LIFETIME", "2m");
const RESERVATION_USE: Timeout = Timeout::constant("ozone-client/src/key/small.rs#FRESH", "1m");
const EPOCH_RUNNING: Timeout =
    Timeout::constant("hdds/scm-core/src/recovery/epochs.rs#RUNNING_MS", "20s");
const EPOCH_CONTACT: Timeout =
    Timeout::constant("hdds/scm-core/src/recovery/epochs.rs#CONTACT_GAP_MS", "10s");
const ANNOUNCE: Timeout = Timeout::constant("om/om/src/history.rs#ANNOUNCE_INTERVAL", "5s");
const ANNOUNCE_CALL: Timeout = Timeout::constant("om/om/src/history.rs#ANNOUNCE_TIMEOUT", "3s");
const ACTIVATION: Timeout = Timeout::constant("hdds/scm/src/rpc/recovery.rs#WAIT_MAX", "1m");
const DISK_CLAIM: Timeout =
    Timeout::constant("gateways/block-volume/src/disk/session.rs#CLAIM_TIMEOUT", "5s");
const DISK_POLL: Timeout =
    Timeout::constant("gateways/block-volume/src/disk/session.rs#POLL_INTERVAL", "1s");
const SHUTDOWN: Timeout = Timeout::constant("ozone/src/daemon.rs#SHUTDOWN_TIMEOUT", "9s");
const NBD_SHUTDOWN: Timeout =
    Timeout::constant("gateways/nbd/src/service.rs#SHUTDOWN_TIMEOUT", "7s");
const HDFS_SHUTDOWN: Timeout =
    Timeout::constant("gateways/hdfs-gateway/src/gateway.rs#SHUTDOWN_TIMEOUT", "6s");
const DATANODE_SHUTDOWN: Timeout = Timeout::constant("hdds/datanode/src/lib.rs#STOP_TIMEOUT", "4s");

pub(super) const ORDERINGS: &[Ordering] = &[
    STALE.exceeds(&[HEARTBEAT], "Healthy datanodes become stale, and their pipelines close."),
    STALE.exceeds(&[HEALTH_CHECK], "SCM notices a failed datanode late."),
    DEAD.exceeds(&[STALE], "A datanode is dead as soon as it is stale."),
    PIPELINE_ALLOCATED
        .exceeds(&[HEARTBEAT], "SCM may abandon a new pipeline before its members learn of it."),
    PIPELINE_DESTROY.exceeds(
        &[HEARTBEAT],
        "A pipeline may be removed before its containers close, which leaves them quasi-closed.",
    ),
    COMMAND.exceeds(&[HEARTBEAT], "Replication commands expire before datanodes fetch them."),
    HEARTBEAT_CALL
        .exceeds(&[HEARTBEAT_DELAY], "A heartbeat times out while SCM prepares a pipeline for it."),
    SLOWNESS.exceeds(&[ELECTION], "An election may close its pipeline."),
    RETRY_CACHE.exceeds(&[WRITE], "A datanode may apply a retried write twice."),
    CLIENT_WATCH
        .exceeds(&[SERVER_WATCH], "A writer times out before it learns which replica lags."),
    OM_CALL.exceeds(
        &[ALLOCATION_WAIT],
        "A client times out before it learns why no block was allocated.",
    ),
    SCM_CALL.exceeds(
        &[ALLOCATION_WAIT],
        "An OM times out before it learns why no block was allocated.",
    ),
    HARD_LIMIT.exceeds(&[SOFT_LIMIT], "The OM may close a file whose lease is still protected."),
    HDFS_HARD_LIMIT.exceeds(&[HDFS_SOFT_LIMIT], "The OM may close the file of a live HDFS client."),
    KEY_EXPIRY.exceeds(
        &[KEY_ROTATION, BLOCK_TOKEN],
        "Block tokens outlive their signing key, and are rejected.",
    ),
    KEY_EXPIRY.exceeds(
        &[KEY_ROTATION, DELEGATION_TOKEN],
        "Delegation tokens outlive their signing key, and are rejected.",
    ),
    HDFS_SOFT_LIMIT.exceeds(
        &[WEBHDFS_RENEWAL, OM_PAUSE],
        "A WebHDFS upload loses its lease in a short pause of the OM.",
    ),
    CLIENT_ALLOCATION.exceeds(&[ALLOCATION_WAIT], "A client never retries an allocation."),
    S3_ALLOCATION.exceeds(&[ALLOCATION_WAIT], "The S3 gateway never retries an allocation."),
    RESERVATION.exceeds(
        &[RESERVATION_USE],
        "Clients write small keys to blocks that the OM has released.",
    ),
    EPOCH_CONTACT.exceeds(
        &[ANNOUNCE, ANNOUNCE_CALL],
        "SCM takes the gap between an OM's announcements for its own outage.",
    ),
    EPOCH_RUNNING
        .exceeds(&[ANNOUNCE, ANNOUNCE_CALL], "A restored OM replaces one that is still running."),
    ACTIVATION.exceeds(&[EPOCH_RUNNING], "The activation of a restored OM times out."),
    DISK_CLAIM.exceeds(&[DISK_POLL], "A live NBD server counts as dead."),
    SHUTDOWN.exceeds(&[NBD_SHUTDOWN], "The process exits while disks are being flushed."),
    SHUTDOWN.exceeds(&[HDFS_SHUTDOWN], "The process exits while files are being closed."),
    SHUTDOWN.exceeds(
        &[DATANODE_SHUTDOWN],
        "The process exits while a datanode completes its requests.",
    ),
];
