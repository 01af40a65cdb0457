//! The deleted blocks that the block layer cannot know about, and the operator who frees them with `ozone admin fsck --reclaim`.
//!
//! SCM retires a delete transaction once the replicas that it sees have accepted it. A replica that was out of its sight then learns
//! of the deletion from the checksum trees of the others. If all of these are gone, or the container is erasure coded, only the namespace knows that the block is
//! unwanted. The operator frees a block in that case alone: any other that stays on a disk is a violation.

use std::collections::{BTreeMap, BTreeSet};

use hdds_types::ContainerId;
use scm_core::Core;

use crate::oracle::BlockKey;
use crate::world::{World, node_number};

/// A delete transaction at the moment when SCM retires it.
pub struct Retired {
    container: ContainerId,
    blocks: Vec<i64>,
    /// The datanodes on which SCM sees a replica.
    seen: Vec<usize>,
}

impl Retired {
    /// The transaction with this id, if it is pending.
    pub fn of(core: &Core, id: i64) -> Option<Self> {
        let transaction = core.ledger.deleted.get(id)?;
        let container = ContainerId(transaction.container_id.cast_unsigned());
        let replicas = core.ledger.container(container).into_iter().flat_map(|it| &it.replicas);
        let nodes = replicas.filter_map(|replica| core.nodes.id(replica.node));
        let seen = nodes.map(|id| node_number(&id.to_string())).collect();
        Some(Self { container, blocks: transaction.local_id.clone(), seen })
    }
}

/// See the [module](self).
#[derive(Default)]
pub struct MissedDeletions {
    /// Replicas of a container that a datanode may have; a second one may be on a failed volume.
    replicas: BTreeMap<(ContainerId, usize), usize>,
    /// Blocks whose transaction was retired while a replica was out of SCM's sight.
    blocks: BTreeSet<BlockKey>,
    /// The operator had to step in.
    pub was_reclaimed: bool,
}

impl MissedDeletions {
    /// A pipeline with this member writes to the container.
    pub fn replica_is_written(&mut self, id: ContainerId, node: usize) {
        self.replicas.entry((id, node)).or_insert(1);
    }

    /// A datanode has imported a replica.
    pub fn replica_is_imported(&mut self, id: ContainerId, node: usize) {
        *self.replicas.entry((id, node)).or_default() += 1;
    }

    /// A datanode has deleted a replica.
    pub fn replica_is_deleted(&mut self, id: ContainerId, node: usize) {
        self.replicas.entry((id, node)).and_modify(|count| *count = count.saturating_sub(1));
    }

    /// SCM has retired a transaction.
    pub fn note(&mut self, Retired { container, blocks, seen }: &Retired) {
        let mut replicas = self.replicas.range((*container, 0)..=(*container, usize::MAX));
        if replicas.any(|((_, node), count)| *count > usize::from(seen.contains(node))) {
            self.blocks.extend(blocks.iter().map(|block| (*container, *block)));
        }
    }
}

impl World {
    /// Hands SCM the blocks again that a replica has missed the deletion of, unless another replica records it.
    pub fn reclaim(&mut self) {
        let (mut stored, mut recorded) = (BTreeSet::new(), BTreeSet::new());
        for store in self.nodes.iter().filter_map(|node| Some(&node.process.as_ref()?.store)) {
            for replica in store.containers() {
                let key = |local| (replica.id(), local);
                let blocks = store.list_blocks(&replica, None, usize::MAX).unwrap_or_default();
                stored.extend(blocks.iter().map(|block| key(block.block_id.local_id)));
                if replica.replica_index() > 0 {
                    continue;
                }
                let tree = store.tree(&replica).unwrap_or_default().block_merkle_tree;
                recorded.extend(tree.iter().filter(|it| it.deleted()).map(|it| key(it.block_id())));
            }
        }
        let is_forgotten =
            |key: &BlockKey| self.missed.blocks.contains(key) && !recorded.contains(key);
        let forgotten: Vec<_> = stored.into_iter().filter(is_forgotten).collect();
        if !forgotten.is_empty() && self.delete_blocks(&forgotten) {
            tracing::info!("an operator has run fsck --reclaim");
            self.missed.blocks.retain(|key| !forgotten.contains(key));
            self.missed.was_reclaimed = true;
        }
    }
}
