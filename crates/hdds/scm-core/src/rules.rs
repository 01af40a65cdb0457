//! SCM's limits and timeouts. `scm/src/settings.rs` fills them from the configuration.

use crate::Millis;
use crate::balancer::Balancing;
use crate::pipeline::PipelineLimit;

/// What to do about a replica of a container that SCM does not know
/// (`hdds.scm.unknown-container.action`).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum UnknownContainer {
    /// Keep the replica and log a warning.
    Warn,
    /// Send the datanode a command to delete the replica.
    Delete,
}

/// SCM's limits and timeouts. The defaults are those of Java Ozone 2.2.0.
#[derive(Clone, Debug)]
pub struct Rules {
    /// The container balancer's default settings, which a start request can override.
    pub balancing: Balancing,
    /// The layers of the network (`ozone.scm.network.topology.schema.file`).
    pub network: hdds_types::network::Schema,
    /// The time without a heartbeat after which a datanode gets no new work; derived from
    /// `hdds.heartbeat.interval`.
    pub silent_after_ms: Millis,
    /// Whether clients and peers dial the host names of datanodes (`hdds.datanode.use.datanode.hostname`).
    pub datanodes_by_name: bool,
    /// The time without a heartbeat after which a datanode is stale
    /// (`ozone.scm.stale.node.interval`).
    pub stale_after_ms: Millis,
    /// The time without a heartbeat after which a datanode is dead
    /// (`ozone.scm.dead.node.interval`).
    pub dead_after_ms: Millis,
    /// The maximum commands queued for one datanode. Further ones are dropped, and their service
    /// sends them again later.
    pub command_queue_max: usize,
    /// The maximum commands in one heartbeat response.
    pub commands_per_heartbeat_max: usize,
    /// Bytes of a full container (`ozone.scm.container.size`).
    pub container_bytes: u64,
    /// Bytes for which an Ozone Manager requests a block (`ozone.scm.block.size`).
    pub block_bytes: u64,
    /// How long a new container that is not reported yet counts against a datanode's free space.
    pub pending_container_ms: Millis,
    /// Open containers per pipeline and owner and volume (`ozone.scm.pipeline.owner.container.count`).
    pub containers_per_owner: u64,
    /// The minimum number of open pipelines for each EC config (`ozone.scm.ec.pipeline.minimum`).
    pub ec_pipelines_min: usize,
    /// Open replicas of each EC config per data volume (`ozone.scm.ec.pipeline.per.volume.factor`).
    pub ec_pipelines_per_volume: f64,
    /// The limit on RATIS/THREE pipelines per datanode.
    pub pipeline_limit: PipelineLimit,
    /// The Raft log write delay at which a datanode gets no new pipelines (a fraction of
    /// `hdds.ratis.raft.client.rpc.request.timeout`).
    pub log_delay_max_ms: Millis,
    /// The maximum RATIS pipelines in the cluster (`ozone.scm.ratis.pipeline.limit`); 0 means no
    /// limit.
    pub pipelines_max: u64,
    /// Whether RATIS/ONE pipelines are made ahead of use (`ozone.scm.pipeline.creation.auto.factor.one`).
    pub auto_factor_one: bool,
    /// Whether RATIS/THREE pipelines may have two members while no third datanode is available
    /// (`ozonide.scm.pipeline.degraded.enabled`).
    pub degraded_pipelines: bool,
    /// Free bytes that a metadata volume needs for a pipeline
    /// (`ozone.scm.datanode.ratis.volume.free-space.min`); `None` derives them from its size.
    pub metadata_free_bytes_min: Option<u64>,
    /// The timeout after which a pipeline that has not opened is closed
    /// (`ozone.scm.pipeline.allocated.timeout`).
    pub pipeline_allocated_timeout_ms: Millis,
    /// A closed pipeline is removed after this long (`ozone.scm.pipeline.destroy.timeout`).
    pub pipeline_destroy_timeout_ms: Millis,
    /// Pipelines may be made while in safe mode (`hdds.scm.safemode.pipeline.creation`).
    pub pipelines_in_safe_mode: bool,
    /// Time for writers to finish before a container closes (`ozone.scm.close.container.wait.duration`).
    pub close_wait_ms: Millis,
    /// The interval at which a close command is resent until the container is closed
    /// (`hdds.scm.replication.thread.interval`).
    pub close_resend_ms: Millis,
    /// The time after which a datanode must no longer execute a command about a replica
    /// (`hdds.scm.replication.event.timeout` minus its `datanode.offset`).
    pub command_deadline_ms: Millis,
    /// The interval between the replication manager's passes over all containers
    /// (`hdds.scm.replication.thread.interval`).
    pub examine_every_ms: Millis,
    /// The timeout of a pending command about a replica (`hdds.scm.replication.event.timeout`).
    pub command_timeout_ms: Millis,
    /// Whether the source pushes a replica, instead of the target pulling it
    /// (`hdds.scm.replication.push`).
    pub push_copies: bool,
    /// The maximum pending replications per source datanode, doubled while it is draining
    /// (`hdds.scm.replication.datanode.replication.limit`).
    pub copies_per_node_max: usize,
    /// The cluster's limit on pending replications, as a fraction of the sum of the datanodes'
    /// limits (`hdds.scm.replication.inflight.limit.factor`).
    pub copies_under_way_share: f64,
    /// The maximum pending replica deletions per datanode
    /// (`hdds.scm.replication.datanode.delete.container.limit`).
    pub deletions_per_node_max: usize,
    /// The minimum replicas that stay in service while a datanode is in maintenance
    /// (`hdds.scm.replication.maintenance.replica.minimum`).
    pub maintenance_copies_min: usize,
    /// The EC replicas, beyond the number of data blocks, that stay in service during maintenance
    /// (`hdds.scm.replication.maintenance.remaining.redundancy`).
    pub maintenance_parts_spare: u32,
    /// The number of replicas kept of the most complete content of a container that is stuck in
    /// QUASI_CLOSED (`hdds.scm.replication.quasi.closed.stuck.best.origin.copies`).
    pub stuck_best_copies: usize,
    /// The number of replicas kept of each less complete content of a container that is stuck in
    /// QUASI_CLOSED (`hdds.scm.replication.quasi.closed.stuck.other.origin.copies`).
    pub stuck_other_copies: usize,
    /// Whether replicas of containers that SCM does not know are kept or deleted.
    pub unknown_container: UnknownContainer,
    /// The config of erasure-coded containers that are newer than restored tables (`ozonide.scm.adopt.ec.replication`).
    pub adopted_ec: Option<hdds_types::Ec>,
    /// The number of ids reserved by one Raft log entry (`ozone.scm.sequence.id.batch.size`).
    pub id_batch: i64,
    /// Whether SCM starts in safe mode (`hdds.scm.safemode.enabled`).
    pub safe_mode: bool,
    /// The number of datanodes that must register before SCM leaves safe mode
    /// (`hdds.scm.safemode.min.datanode`).
    pub safe_mode_datanodes_min: usize,
    /// The fraction of closed containers that must be reported before SCM leaves safe mode
    /// (`hdds.scm.safemode.threshold.pct`).
    pub safe_mode_containers: f64,
    /// The fraction of pipelines that must be healthy before SCM leaves safe mode
    /// (`hdds.scm.safemode.healthy.pipeline.pct`).
    pub safe_mode_healthy_pipelines: f64,
    /// The fraction of pipelines that a member must report before SCM leaves safe mode
    /// (`hdds.scm.safemode.atleast.one.node.reported.pipeline.pct`).
    pub safe_mode_reported_pipelines: f64,
    /// Services wait this long after safe mode (`hdds.scm.wait.time.after.safemode.exit`).
    pub wait_after_safe_mode_ms: Millis,
    /// Whether replication and block deletion start sooner if all datanodes have reported. They do unless that wait is configured.
    pub wait_ends_with_reports: bool,
    /// This SCM runs only during a repair, whose result may never be used. Datanodes do not learn its term, which would fence an
    /// SCM that was rebuilt before it.
    pub is_provisional: bool,
    /// Blocks deleted per round, counted per replica (`hdds.scm.block.deletion.per-interval.max`).
    pub deletion_blocks_max: usize,
    /// deleteBlocks commands that a datanode may have waiting (`hdds.datanode.block.delete.queue.limit`).
    pub deletion_queue_max: usize,
    /// The blocks of a deletion round are divided so that about one in this many datanodes can take
    /// them all (`ozone.scm.block.deletion.per.dn.distribution.factor`).
    pub deletion_spread: usize,
    /// The maximum deletion transactions whose acknowledgements are tracked
    /// (`hdds.scm.block.deletion.txn.dn.commit.map.limit`).
    pub deletion_acks_max: usize,
    /// An open container is closed to reclaim space when this fraction of its blocks or bytes waits
    /// for deletion; 0 disables it (`ozonide.scm.container.close.deleted.share`).
    pub close_deleted_share: f64,
    /// A deletion that was not acknowledged is sent again after this long.
    pub deletion_timeout_ms: Millis,
}

impl Default for Rules {
    fn default() -> Self {
        const SECOND: Millis = 1000;
        const MINUTE: Millis = 60 * SECOND;
        Self {
            network: Default::default(),
            balancing: Balancing::default(),
            silent_after_ms: 45 * SECOND,
            datanodes_by_name: false,
            stale_after_ms: 5 * MINUTE,
            dead_after_ms: 10 * MINUTE,
            command_queue_max: 100_000,
            commands_per_heartbeat_max: 5_000,
            container_bytes: 5 << 30,
            block_bytes: 256 << 20,
            pending_container_ms: 10 * MINUTE,
            containers_per_owner: 3,
            ec_pipelines_min: 5,
            ec_pipelines_per_volume: 1.0,
            pipeline_limit: PipelineLimit::Fixed(2),
            log_delay_max_ms: 15 * SECOND,
            pipelines_max: 0,
            auto_factor_one: true,
            degraded_pipelines: true,
            metadata_free_bytes_min: None,
            pipeline_allocated_timeout_ms: 5 * MINUTE,
            pipeline_destroy_timeout_ms: 66 * SECOND,
            pipelines_in_safe_mode: true,
            close_wait_ms: 150 * SECOND,
            close_resend_ms: 300 * SECOND,
            command_deadline_ms: 6 * MINUTE,
            examine_every_ms: 300 * SECOND,
            command_timeout_ms: 12 * MINUTE,
            push_copies: true,
            copies_per_node_max: 20,
            copies_under_way_share: 0.75,
            deletions_per_node_max: 40,
            maintenance_copies_min: 2,
            maintenance_parts_spare: 1,
            stuck_best_copies: 3,
            stuck_other_copies: 2,
            unknown_container: UnknownContainer::Warn,
            adopted_ec: None,
            id_batch: 1000,
            safe_mode: true,
            safe_mode_datanodes_min: 3,
            safe_mode_containers: 0.99,
            safe_mode_healthy_pipelines: 0.10,
            safe_mode_reported_pipelines: 0.90,
            wait_after_safe_mode_ms: 5 * MINUTE,
            wait_ends_with_reports: true,
            is_provisional: false,
            deletion_blocks_max: 500_000,
            deletion_queue_max: 5,
            deletion_spread: 8,
            deletion_acks_max: 5_000_000,
            close_deleted_share: 0.5,
            deletion_timeout_ms: 300 * SECOND,
        }
    }
}
