//! What must be true, in blocks: which were acknowledged, and which datanodes have had each on a disk.
//!
//! A block may be lost only when a fault takes the last of these disks, or the one that a deletion under way counts on. Everything else that takes it is a violation.
//! An erasure-coded block is lost when fewer than three of its replica indexes are left.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use container_store::{Container, ContainerStore, ReplicaState};
use hdds_proto::datanode::DatanodeBlockId;
use hdds_types::ContainerId;
use multiraft::GroupId;
use ratis_core::{Millis, TermIndex};

use crate::world::World;

/// For so long a deletion may count on a disk that is lost: until SCM finds its datanode stale, and the command expires.
const UNNOTICED_MS: Millis = 16_000;

/// Container and local id.
pub type BlockKey = (ContainerId, i64);

/// How a datanode has a block.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Holding {
    /// Its Raft log had the commit when the block was acknowledged.
    Logged,
    /// It was read from a replica that takes no writes.
    Stored,
}

/// What the replicas of a block store.
pub enum Content {
    /// The same on each.
    Replicated(Vec<u8>),
    /// The data of the group, and what each replica index has of them.
    Striped(Bytes, Vec<Vec<u8>>),
}

impl Content {
    /// Of a block group with these data.
    pub fn striped(data: Bytes) -> Self {
        let units = if data.is_empty() { Vec::new() } else { crate::striped::encode(&data) };
        Self::Striped(data, units)
    }
}

/// An acknowledged commit of a replicated block.
#[derive(Clone, Copy)]
pub struct Commit {
    /// The length of the block.
    pub len: usize,
    /// The pipeline.
    pub group: GroupId,
}

/// A block that is not deleted.
pub struct Block {
    content: Content,
    /// Length and BCSID of its last acknowledged commit.
    acknowledged: Option<(usize, u64)>,
    /// The pipeline of that commit, unless the block is erasure coded.
    committed_in: Option<GroupId>,
    is_finished: bool,
    holders: BTreeMap<usize, Holding>,
    /// The replica index that a holder has, if the block is erasure coded.
    indexes: BTreeMap<usize, u32>,
    /// Replica indexes of which a cell has become corrupt. SCM may delete a duplicate of one before that is found.
    corrupt_indexes: BTreeSet<u32>,
    /// When a fault last took a disk that had it.
    lost_holder_at: Option<Millis>,
    /// A fault has taken the last disk that had it.
    pub is_excused: bool,
    /// A bit has flipped in a stripe that was committed but never acknowledged. No datanode can tell it from the others, so
    /// with more faults it keeps the whole block from being rebuilt.
    pub has_corrupt_tail: bool,
}

impl Block {
    /// How many replicas of different indexes a reader needs.
    pub fn replicas_needed(&self) -> usize {
        match self.content {
            Content::Replicated(_) => 1,
            Content::Striped(..) => crate::striped::EC.data as usize,
        }
    }

    fn is_lost(&self) -> bool {
        let indexes: BTreeSet<_> = self.holders.keys().map(|node| self.indexes.get(node)).collect();
        indexes.len() < self.replicas_needed()
    }

    /// Whether a replica serves it as it was acknowledged, to the requests of a client.
    pub fn is_readable(
        &self,
        (store, replica): (&ContainerStore, &Container),
        key: BlockKey,
    ) -> bool {
        let Some((len, bcsid)) = self.acknowledged else { return false };
        let data = match &self.content {
            Content::Replicated(data) => &data[..len],
            Content::Striped(_, units) => &units[replica.replica_index() as usize - 1],
        };
        let id = DatanodeBlockId {
            container_id: key.0.0.cast_signed(),
            local_id: key.1,
            block_commit_sequence_id: Some(bcsid),
            replica_index: None,
        };
        let len = data.len();
        store.get_block(replica, &id).is_ok_and(|block| block.size >= Some(len as i64))
            && (len == 0
                || store.read_chunk(replica, key.1, 0, len as u64).is_ok_and(|it| it == *data))
    }
}

/// See the [module](self).
#[derive(Default)]
pub struct Oracle {
    /// The time.
    pub now: Millis,
    blocks: BTreeMap<BlockKey, Block>,
    /// Replicas that may have lost data without knowing yet.
    corrupt: BTreeSet<(usize, ContainerId)>,
    /// Those among them that were planted empty, and their copies.
    emptied: BTreeSet<(usize, ContainerId)>,
    /// Datanodes that do not sync chunks, and on which a sync may fail.
    unreliable: BTreeSet<usize>,
    /// Containers that an operator has had closed without their lost origins.
    pub closed_by_operator: BTreeSet<ContainerId>,
    /// A disk or a replica was lost, so that SCM may need an operator.
    pub has_lost_hardware: bool,

    /// Blocks that were acknowledged.
    pub acknowledged: u64,
    /// When a replicated block was last acknowledged, or writes became possible again.
    pub progress_at: Millis,
    /// The first violation.
    pub violation: Option<String>,
}

impl Oracle {
    /// Ends the run.
    pub fn object(&mut self, violation: String) {
        self.violation.get_or_insert(violation);
    }

    /// A client begins a block.
    pub fn block_is_allocated(&mut self, key: BlockKey, content: Content) {
        let block = Block {
            content,
            indexes: BTreeMap::new(),
            corrupt_indexes: BTreeSet::new(),
            acknowledged: None,
            committed_in: None,
            is_finished: false,
            holders: BTreeMap::new(),
            lost_holder_at: None,
            is_excused: false,
            has_corrupt_tail: false,
        };
        if self.blocks.insert(key, block).is_some() {
            self.object(format!("block {key:?} was allocated twice"));
        }
    }

    /// A datanode has committed its cells of a group.
    pub fn unit_is_committed(&mut self, key: BlockKey, node: usize, index: u32) {
        if let Some(block) = self.blocks.get_mut(&key) {
            block.holders.insert(node, Holding::Stored);
            block.indexes.insert(node, index);
        }
    }

    /// The acknowledged block groups, each with its data and whether a fault excuses its loss.
    pub fn groups(&self) -> impl Iterator<Item = (BlockKey, Bytes, bool)> {
        self.blocks.iter().filter_map(|(key, block)| match &block.content {
            Content::Striped(data, _) if !data.is_empty() => {
                Some((*key, data.clone(), block.is_excused))
            }
            _ => None,
        })
    }

    /// Its client has finished or given up.
    pub fn block_is_finished(&mut self, key: BlockKey) {
        self.blocks.entry(key).and_modify(|block| block.is_finished = true);
    }

    /// It is handed to SCM for deletion.
    pub fn block_is_deleted(&mut self, key: BlockKey) {
        self.blocks.remove(&key);
    }

    /// The blocks that no client writes any more.
    pub fn finished_blocks(&self) -> impl Iterator<Item = BlockKey> {
        self.blocks.iter().filter(|(_, block)| block.is_finished).map(|(key, _)| *key)
    }

    /// The block groups whose writes have failed.
    pub fn failed_groups(&self) -> Vec<BlockKey> {
        let has_failed =
            |it: &Block| it.is_finished && it.acknowledged.is_none() && it.replicas_needed() > 1;
        self.blocks.iter().filter(|(_, block)| has_failed(block)).map(|(key, _)| *key).collect()
    }

    /// The acknowledged blocks of a container.
    pub fn blocks_of(&self, id: ContainerId) -> impl Iterator<Item = (BlockKey, &Block)> {
        let blocks = self.blocks.range((id, 0)..=(id, i64::MAX));
        blocks.filter(|(_, block)| block.acknowledged.is_some()).map(|(key, block)| (*key, block))
    }

    /// The last commits that a datanode has in its Raft logs.
    pub fn logged_on(&self, node: usize) -> impl Iterator<Item = (BlockKey, Commit)> {
        self.blocks.iter().filter_map(move |(key, block)| {
            let ((len, _), group) = block.acknowledged.zip(block.committed_in)?;
            let is_logged = block.holders.get(&node) == Some(&Holding::Logged);
            is_logged.then_some((*key, Commit { len, group }))
        })
    }

    fn lose(&mut self, node: usize, is_lost: impl Fn(BlockKey, Holding) -> bool) {
        self.has_lost_hardware = true;
        for (key, block) in &mut self.blocks {
            if block.holders.get(&node).is_some_and(|holding| is_lost(*key, *holding)) {
                block.holders.remove(&node);
                block.is_excused |= block.is_lost();
                block.lost_holder_at = Some(self.now);
            }
        }
    }

    /// A data disk or the whole machine is gone. What is on its other disks counts again once it is read there.
    pub fn replicas_are_lost(&mut self, node: usize) {
        self.lose(node, |_, _| true);
    }

    /// The Raft logs are gone, or chunks that were not synced.
    pub fn open_replicas_are_lost(&mut self, node: usize) {
        self.lose(node, |_, holding| holding == Holding::Logged);
        let replicated = self.blocks.iter().filter(|(_, block)| block.replicas_needed() == 1);
        self.corrupt.extend(replicated.map(|(key, _)| (node, key.0)));
    }

    /// From now on, chunks on this datanode may be lost before they are synced.
    pub fn may_lose_chunks(&mut self, node: usize) {
        self.open_replicas_are_lost(node);
        self.unreliable.insert(node);
    }

    /// A fault has changed a replica.
    pub fn replica_is_corrupt(&mut self, node: usize, id: ContainerId) {
        self.lose(node, |key, _| key.0 == id);
        self.corrupt.insert((node, id));
    }

    /// The copy of a replica that a fault has left without some blocks lacks them too.
    pub fn replica_is_copied(&mut self, id: ContainerId, source: usize, target: usize) {
        if self.emptied.contains(&(source, id)) {
            self.emptied.insert((target, id));
            self.corrupt.insert((target, id));
        }
    }

    /// A fault has left an empty CLOSED replica.
    pub fn replica_is_empty(&mut self, node: usize, id: ContainerId) {
        self.replica_is_corrupt(node, id);
        self.emptied.insert((node, id));
    }

    /// A fault has changed one block of an erasure-coded replica. Its other blocks count as before.
    pub fn cell_is_corrupt(&mut self, node: usize, key: BlockKey) {
        self.has_lost_hardware = true;
        self.corrupt.insert((node, key.0));
        if let Some(block) = self.blocks.get_mut(&key)
            && block.holders.remove(&node).is_some()
        {
            block.is_excused |= block.is_lost();
            block.corrupt_indexes.extend(block.indexes.get(&node));
        }
    }

    /// Follows [`Self::cell_is_corrupt`] and an audit.
    pub fn note_corrupt_tail(&mut self, node: usize, key: BlockKey) {
        if let Some(block) = self.blocks.get_mut(&key) {
            block.has_corrupt_tail |= block.holders.contains_key(&node);
        }
    }

    /// A datanode deletes a replica.
    pub fn replica_is_deleted(&mut self, node: usize, id: ContainerId) {
        let mut last = None;
        for (key, block) in self.blocks.range_mut((id, 0)..=(id, i64::MAX)) {
            if block.holders.remove(&node).is_some()
                && block.acknowledged.is_some()
                && block.is_lost()
            {
                block.is_excused |=
                    block.lost_holder_at.is_some_and(|at| self.now < at + UNNOTICED_MS);
                let index = block.indexes.get(&node);
                block.is_excused |= index.is_some_and(|it| block.corrupt_indexes.contains(it));
                last = last.or((!block.is_excused).then_some(*key));
            }
        }
        if let Some(key) = last {
            self.object(format!("dn{node} deletes the last replica with block {key:?}"));
        }
    }

    /// Reads the blocks of a replica that takes no writes. A healthy one must have all up to its committed BCSID.
    fn audit(&mut self, node: usize, store: &ContainerStore, replica: &Container) {
        let (id, state, mut missing) = (replica.id(), replica.state(), None);
        // A database that a disk error has closed serves no block until it is open again.
        let is_trusted = state.is_closed()
            && !self.corrupt.contains(&(node, id))
            && store.list_blocks(replica, None, 1).is_ok();
        for (key, block) in self.blocks.range_mut((id, 0)..=(id, i64::MAX)) {
            let Some((_, bcsid)) = block.acknowledged else { continue };
            if !block.is_readable((store, replica), *key) {
                // The replica of a deposed leader can reach beyond a block that only the lost origins had.
                let is_written_off = block.is_excused
                    && (self.closed_by_operator.contains(&id) || block.replicas_needed() > 1);
                let is_due = is_trusted && !is_written_off && bcsid <= replica.committed_bcsid();
                missing = missing.or(is_due.then_some(*key));
            } else if state.is_closed() || !self.unreliable.contains(&node) {
                // An UNHEALTHY replica may serve from the page cache what its disk does not have.
                let holding = if state == ReplicaState::Unhealthy {
                    Holding::Logged
                } else {
                    Holding::Stored
                };
                if replica.replica_index() > 0 {
                    block.indexes.insert(node, replica.replica_index());
                }
                block
                    .holders
                    .entry(node)
                    .and_modify(|it| *it = if state.is_closed() { holding } else { *it })
                    .or_insert(holding);
            }
        }
        if let Some(key) = missing {
            let bcsid = replica.committed_bcsid();
            self.object(format!(
                "the {state} replica on dn{node} has BCSID {bcsid} and lacks block {key:?}"
            ));
        }
    }
}

impl World {
    /// A client got the reply to a commit.
    pub fn acknowledge(&mut self, key: BlockKey, len: usize, group: GroupId, at: TermIndex) {
        let has_logged = |node: &usize| {
            let member = self.nodes[*node].process.as_ref().and_then(|it| it.members.get(&group));
            member.is_some_and(|raft_member| {
                raft_member.durable() >= Some(at.index)
                    && raft_member.core.term_at(at.index) == Some(at.term)
            }) && !self.oracle.unreliable.contains(node)
        };
        let holders: BTreeMap<_, _> =
            (0..self.nodes.len()).filter(has_logged).map(|it| (it, Holding::Logged)).collect();
        tracing::info!(?key, len, %at, holders = ?holders.keys(), "acknowledged");

        let Some(block) = self.oracle.blocks.get_mut(&key) else { return };
        self.oracle.acknowledged += u64::from(block.acknowledged.is_none());
        (block.acknowledged, block.is_excused) = (Some((len, at.index)), holders.is_empty());
        (block.holders, block.committed_in) = (holders, Some(group));
        self.oracle.progress_at = self.now;
    }

    /// All datanodes of a group have committed these data.
    pub fn acknowledge_group(&mut self, key: BlockKey, data: Bytes) {
        let Some(block) = self.oracle.blocks.get_mut(&key) else { return };
        tracing::info!(?key, len = data.len(), holders = ?block.indexes, "acknowledged");
        self.oracle.acknowledged += 1;
        (block.acknowledged, block.is_excused, block.is_finished) =
            (Some((data.len(), 0)), block.is_lost(), true);
        block.content = Content::striped(data);
        // Its client may have waited for a timeout, while replicas were closed and copied.
        for node in 0..self.nodes.len() {
            if let Some(process) = &self.nodes[node].process {
                process.changed.lock().insert(key.0);
            }
            self.audit(node);
        }
    }

    /// Audits the replicas of a datanode that have changed.
    pub fn audit(&mut self, node: usize) {
        let Some(process) = &self.nodes[node].process else { return };
        let changed = std::mem::take(&mut *process.changed.lock());
        let replicas = changed.into_iter().filter_map(|id| process.store.get(id));
        let settled =
            replicas.filter(|it| it.state().is_closed() || it.state() == ReplicaState::Unhealthy);
        let mut settled = settled.peekable();
        if settled.peek().is_some() {
            // The datanode must not learn from the oracle's reads.
            let suspects = process.store.take_suspects();
            settled.for_each(|replica| self.oracle.audit(node, &process.store, &replica));
            process.store.take_suspects();
            suspects.iter().for_each(|container| process.store.suspect(container));
        }
    }
}
