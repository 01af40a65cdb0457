//! Tracks the commands to datanodes whose effect has not been reported yet.

use std::collections::BTreeSet;

use hdds_types::ContainerId;
use rustc_hash::FxHashMap;
use smallvec::SmallVec;

use crate::Millis;
use crate::node::NodeIndex;

/// The kind of a pending command.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Kind {
    /// The datanode is to receive a replica, by replication or reconstruction.
    Copy,
    /// The datanode is to delete its replica.
    Delete,
    /// The datanode is to fetch its replica's missing blocks from its peers.
    Reconcile,
    /// The datanode is to rebuild the missing cells of its erasure-coded replica.
    Repair,
    /// The datanode is to close its replica.
    Close {
        /// Whether the replica is closed finally, without its pipeline.
        force: bool,
    },
}

/// A command that was sent to a datanode and whose effect has not been reported yet.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct PendingOp {
    pub kind: Kind,
    /// The datanode whose report will show the command's effect.
    pub node: NodeIndex,
    /// The datanode that sends the replica, or that coordinates its reconstruction.
    pub source: Option<NodeIndex>,
    /// The EC replica index; 0 if the container is not erasure-coded.
    pub index: u8,
    /// The free space that the target needs for the new replica, in bytes.
    pub bytes: u64,
    /// The id of the command.
    pub command: i64,
    pub since: Millis,
    /// When the command times out.
    pub until: Millis,
}

impl PendingOp {
    pub(super) fn on(node: NodeIndex, kind: Kind, since: Millis, until: Millis) -> Self {
        Self { kind, node, source: None, index: 0, bytes: 0, command: 0, since, until }
    }
}

/// The pending commands of one datanode by kind, and the space that its incoming replicas need.
#[derive(Clone, Copy, Default, Debug)]
struct Load {
    sending: usize,
    deleting: usize,
    reconciling: usize,
    incoming_bytes: u64,
}

/// All pending commands, indexed by container and by timeout, with the load of each datanode.
#[derive(Default, Debug)]
pub(crate) struct Pending {
    ops: FxHashMap<ContainerId, SmallVec<[PendingOp; 2]>>,
    ends: BTreeSet<(Millis, ContainerId)>,
    loads: FxHashMap<NodeIndex, Load>,
    copies: usize,
    deletions: usize,
}

impl Pending {
    pub(crate) fn of(&self, id: ContainerId) -> &[PendingOp] {
        self.ops.get(&id).map_or(&[], |ops| ops)
    }

    pub(crate) fn copies(&self) -> usize {
        self.copies
    }

    pub(crate) fn deletions(&self) -> usize {
        self.deletions
    }

    /// Returns the number of pending replications whose source is this datanode.
    pub(crate) fn sending(&self, node: NodeIndex) -> usize {
        self.loads.get(&node).map_or(0, |load| load.sending)
    }

    /// Returns the number of pending replica deletions on this datanode.
    pub(crate) fn deleting(&self, node: NodeIndex) -> usize {
        self.loads.get(&node).map_or(0, |load| load.deleting)
    }

    /// Replicas that a datanode has to reconcile or repair.
    pub(crate) fn reconciling(&self, node: NodeIndex) -> usize {
        self.loads.get(&node).map_or(0, |load| load.reconciling)
    }

    /// The container that a pending command is about.
    pub(crate) fn container_of(&self, command: i64) -> Option<ContainerId> {
        let has_it = |ops: &[PendingOp]| ops.iter().any(|op| op.command == command);
        self.ops.iter().find(|(_, ops)| has_it(ops)).map(|(id, _)| *id)
    }

    /// Returns the bytes of free space that a datanode needs for its incoming replicas.
    pub(crate) fn incoming_bytes(&self, node: NodeIndex) -> u64 {
        self.loads.get(&node).map_or(0, |load| load.incoming_bytes)
    }

    pub(crate) fn add(&mut self, id: ContainerId, op: PendingOp) {
        self.count(&op, true);
        self.ends.insert((op.until, id));
        self.ops.entry(id).or_default().push(op);
    }

    fn count(&mut self, op: &PendingOp, up: bool) {
        let step = |count: &mut usize| {
            *count = if up { *count + 1 } else { count.saturating_sub(1) };
        };
        match op.kind {
            Kind::Copy => {
                step(&mut self.copies);
                if let Some(source) = op.source {
                    step(&mut self.loads.entry(source).or_default().sending);
                }
                let incoming = &mut self.loads.entry(op.node).or_default().incoming_bytes;
                *incoming = if up {
                    incoming.saturating_add(op.bytes)
                } else {
                    incoming.saturating_sub(op.bytes)
                };
            }
            Kind::Delete => {
                step(&mut self.deletions);
                step(&mut self.loads.entry(op.node).or_default().deleting);
            }
            Kind::Reconcile | Kind::Repair => {
                step(&mut self.loads.entry(op.node).or_default().reconciling);
            }
            Kind::Close { .. } => {}
        }
    }

    /// Removes and returns the container's pending commands for which `is_done` is true.
    pub(crate) fn end(
        &mut self,
        id: ContainerId,
        is_done: impl Fn(&PendingOp) -> bool,
    ) -> SmallVec<[PendingOp; 2]> {
        let mut done = SmallVec::new();
        let Some(ops) = self.ops.get_mut(&id) else { return done };
        ops.retain(|op| {
            let ends = is_done(op);
            if ends {
                done.push(*op);
            }
            !ends
        });
        if ops.is_empty() {
            self.ops.remove(&id);
        }
        for op in &done {
            self.count(op, false);
            let others = self.of(id).iter().any(|other| other.until == op.until);
            if !others {
                self.ends.remove(&(op.until, id));
            }
        }
        done
    }

    /// Removes all pending commands that involve a datanode, and returns their containers.
    pub(crate) fn drop_node(&mut self, node: NodeIndex) -> Vec<ContainerId> {
        let has_part = |op: &PendingOp| op.node == node || op.source == Some(node);
        let of_it = self.ops.iter().filter(|(_, ops)| ops.iter().any(has_part));
        let ids: Vec<ContainerId> = of_it.map(|(id, _)| *id).collect();
        for id in &ids {
            self.end(*id, has_part);
        }
        ids
    }

    /// The container and command id of each pending replication from or to a datanode.
    pub(crate) fn copies_with(&self, node: NodeIndex) -> Vec<(ContainerId, i64)> {
        let ops = self.ops.iter().flat_map(|(id, ops)| ops.iter().map(move |op| (*id, op)));
        ops.filter(|(_, op)| op.kind == Kind::Copy && (op.node == node || op.source == Some(node)))
            .map(|(id, op)| (id, op.command))
            .collect()
    }

    /// The containers whose replica a datanode is to delete, in the order of their ids.
    pub(crate) fn deletions_on(&self, node: NodeIndex) -> BTreeSet<ContainerId> {
        let deletes = |op: &PendingOp| op.kind == Kind::Delete && op.node == node;
        self.ops.iter().filter(|(_, ops)| ops.iter().any(deletes)).map(|(id, _)| *id).collect()
    }

    /// Removes and returns the timed-out commands of the container with the earliest timeout, if
    /// any.
    pub(crate) fn next_late(
        &mut self,
        now: Millis,
    ) -> Option<(ContainerId, SmallVec<[PendingOp; 2]>)> {
        let (until, id) = *self.ends.first()?;
        (until <= now).then(|| (id, self.end(id, |op| op.until <= now)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn copy(node: u32, until: Millis) -> PendingOp {
        PendingOp {
            kind: Kind::Copy,
            node: NodeIndex(node),
            source: Some(NodeIndex(9)),
            index: 0,
            bytes: 10,
            command: 0,
            since: 0,
            until,
        }
    }

    #[test]
    fn loads_are_those_of_commands_that_are_neither_done_nor_late() {
        let mut pending = Pending::default();
        let id = ContainerId(1);
        pending.add(id, copy(1, 5));
        pending.add(id, copy(2, 7));
        assert_eq!((pending.copies(), pending.sending(NodeIndex(9))), (2, 2));
        assert_eq!(pending.end(id, |op| op.node == NodeIndex(1)).len(), 1);
        assert_eq!((pending.incoming_bytes(NodeIndex(1)), pending.copies()), (0, 1));
        assert!(pending.next_late(6).is_none());
        let (late, ops) = pending.next_late(7).unwrap();
        assert_eq!((late, ops.len(), pending.copies()), (id, 1, 0));
        assert_eq!(pending.sending(NodeIndex(9)), 0);
        assert!(pending.next_late(100).is_none() && pending.of(id).is_empty());
    }
}
