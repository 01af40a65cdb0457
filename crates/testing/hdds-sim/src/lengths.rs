//! Checks what readers and snapshots of hsynced files rely on:
//! if a datanode reports the length of a block, that length includes every acknowledged commit in its Raft log.

use container_store::{Code, ReplicaState};
use hdds_proto::datanode::DatanodeBlockId;

use crate::oracle::{BlockKey, Commit};
use crate::process::Process;
use crate::world::World;

impl World {
    /// Asks a datanode for the lengths of the blocks in its Raft logs.
    pub fn audit_lengths(&mut self, node: usize) {
        let Some(process) = &self.nodes[node].process else { return };
        let short = self.oracle.logged_on(node).find_map(|(key, commit)| {
            let len = length_if_due(process, key, commit).filter(|len| *len < commit.len)?;
            Some(format!("dn{node} gives length {len} for block {key:?}, which has {}", commit.len))
        });
        short.into_iter().for_each(|violation| self.oracle.object(violation));
    }
}

/// Returns the length that a datanode reports for a block: 0 if it claims not to have the block, and `None` if it declines to report a length.
fn length_if_due(process: &Process, (id, local_id): BlockKey, commit: Commit) -> Option<usize> {
    let store = &process.store;
    let progress = |group| process.members.get(&group).map(|member| member.progress());
    let is_applied = |group| progress(group).is_some_and(|it| it.has_applied(it.acknowledged));
    if store.has_failed_volume() || process.dispatcher.has_backlog(id, is_applied) {
        return None;
    }
    let Some(replica) = store.get(id) else {
        return store.has_log(&commit.group.to_string()).then_some(0);
    };
    if !matches!(replica.state(), ReplicaState::Open | ReplicaState::Closing) {
        return None;
    }
    let block =
        DatanodeBlockId { container_id: id.0.cast_signed(), local_id, ..Default::default() };
    match store.get_block(&replica, &block) {
        Ok(block) => Some(block.size.unwrap_or(0) as usize),
        Err(error) => (error.code == Code::NoSuchBlock).then_some(0),
    }
}
