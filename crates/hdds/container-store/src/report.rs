//! Builds the entries of container reports to SCM.

use std::sync::atomic::Ordering;

use hdds_proto::hdds::{ContainerReplicaProto, container_replica_proto::State};

use crate::{Container, ReplicaState};

/// Returns a replica's container report entry; `None` while it is RECOVERING.
pub fn replica(container: &Container) -> Option<ContainerReplicaProto> {
    let state = container.state();
    state.reported().map(|state| line(container, state))
}

/// Returns a report entry in state DELETED, which makes SCM forget the replica.
pub fn deleted(container: &Container) -> ContainerReplicaProto {
    line(container, State::Deleted)
}

fn line(container: &Container, state: State) -> ContainerReplicaProto {
    let counters = &container.counters;
    let unsigned = |counter: &std::sync::atomic::AtomicU64| {
        Some(counter.load(Ordering::Relaxed).cast_signed())
    };
    let blocks = container.blocks();
    let closed = matches!(
        container.state(),
        ReplicaState::Closed | ReplicaState::QuasiClosed | ReplicaState::Unhealthy
    );
    ContainerReplicaProto {
        container_id: container.id().0.cast_signed(),
        state: state.into(),
        size: Some(container.bytes_max().cast_signed()),
        used: unsigned(&counters.bytes_used),
        key_count: Some(blocks),
        read_count: unsigned(&counters.reads),
        write_count: unsigned(&counters.writes),
        read_bytes: unsigned(&counters.read_bytes),
        write_bytes: unsigned(&counters.write_bytes),
        delete_transaction_id: Some(counters.delete_transaction.load(Ordering::Relaxed)),
        block_commit_sequence_id: Some(container.committed_bcsid()),
        tail_sequence_id: container.tail_bcsid(),
        has_pending_deletions: (counters.pending_deletes.load(Ordering::Relaxed) > 0)
            .then_some(true),
        last_log_term: container
            .last_log_term()
            .filter(|_| matches!(state, State::QuasiClosed | State::Unhealthy)),
        origin_node_id: Some(container.origin_node().to_owned()),
        replica_index: Some(container.replica_index().cast_signed()),
        // A replica whose rows are missing only looks empty, and must not be reported as empty.
        is_empty: Some(
            closed && blocks == 0 && container.bytes_used() == 0 && container.doubt().is_none(),
        ),
        data_checksum: container.data_checksum(),
        deleted_blocks_checksum: u32::try_from(counters.deleted_checksum.load(Ordering::Relaxed))
            .ok()
            .filter(|sum| *sum != 0),
        undecodable_blocks: Some(counters.undecodable_blocks.load(Ordering::Relaxed))
            .filter(|count| *count > 0),
        ..ContainerReplicaProto::default()
    }
}
