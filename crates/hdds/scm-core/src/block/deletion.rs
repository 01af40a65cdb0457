//! Block deletion (`DeletedBlockLogImpl`, `SCMBlockDeletingService`).
//!
//! A deletion transaction lists blocks of one container. SCM sends it to the container's datanodes
//! and removes it once every replica has acknowledged it. The container must be fully replicated by
//! then: a replica that is behind or corrupt is replaced later, perhaps by one that was offline and
//! still has the blocks. Datanodes delete independently: one that is in maintenance gets the
//! transaction when it returns.

use std::collections::{BTreeMap, BTreeSet};

use hdds_proto::hdds::command_status::Status as CommandState;
use hdds_proto::hdds::scm_command_proto::Type;
use hdds_proto::hdds::{
    CommandStatusReportsProto, DeleteBlocksCommandProto, DeletedBlocksTransaction,
    DeletedBlocksTransactionSummary,
};
use hdds_proto::recovery::KeptBlocks;
use hdds_types::{ContainerId, ContainerState, DatanodeId, NodeHealth, ReplicationConfig};
use rustc_hash::{FxHashMap, FxHashSet};
use smallvec::SmallVec;

use super::DeletionStats;
use super::reclaim::Reclaim;
use crate::ledger::{Container, DeletedBlocks, Replica, ReplicaState, sequence};
use crate::node::{Command, Node};
use crate::{Core, Millis, ReplicatedCall};

/// The first layout version in which deletion transactions carry the sizes of their blocks
/// (`STORAGE_SPACE_DISTRIBUTION`).
const SIZES_LAYOUT: u32 = 10;
/// The maximum deleteBlocks commands queued at SCM for one datanode.
const COMMANDS_WAITING_MAX: usize = 2;
/// The maximum deletion transactions examined in one round. The next round continues after them.
const TRANSACTIONS_PER_ROUND_MAX: usize = 100_000;

/// A block of a key that was deleted, with its sizes where the OM knows them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DeletedKeyBlock {
    /// The container that holds the block.
    pub container: ContainerId,
    /// The block's local id.
    pub local: i64,
    /// The block's size, its size over all replicas, and its size per replica, in bytes.
    pub sizes: Option<(u64, u64, u64)>,
}

/// The leader's in-memory state of the block deletions in progress.
#[derive(Default)]
pub struct Deletion {
    /// The datanodes that have acknowledged each deletion transaction.
    acknowledged: FxHashMap<i64, SmallVec<[DatanodeId; 3]>>,
    /// The transactions in `acknowledged`, by container.
    by_container: BTreeSet<(ContainerId, i64)>,
    /// The container of each transaction in `acknowledged`.
    containers: FxHashMap<i64, ContainerId>,
    /// When each transaction was last sent to each datanode.
    sent: FxHashMap<i64, SmallVec<[(DatanodeId, Millis); 3]>>,
    /// The finished transactions whose removal is proposed but not applied yet.
    finished: FxHashSet<i64>,
    /// The id of the transaction after which the next deletion round continues; 0 starts from the
    /// beginning.
    cursor: i64,
    /// The totals of the deleted block log once all proposals are applied; `None` until this
    /// leader's first proposal.
    totals: Option<DeletedBlocksTransactionSummary>,
    /// The deletions that wait for open containers to close.
    pub(super) reclaim: Reclaim,
    /// When this leader last had a datanode delete a block of a key.
    pub(crate) freed: Millis,
    stats: DeletionStats,
}

impl Deletion {
    pub(crate) fn forget_node(&mut self, node: DatanodeId) {
        self.sent.values_mut().for_each(|sent| sent.retain(|(sent_to, _)| *sent_to != node));
    }

    /// Forgets that a transaction was sent to a datanode. Returns false if it was not.
    fn forget_sent(&mut self, id: i64, node: DatanodeId) -> bool {
        let Some(sent) = self.sent.get_mut(&id) else { return false };
        let at = sent.iter().position(|(sent_to, _)| *sent_to == node);
        at.map(|at| sent.swap_remove(at)).is_some()
    }

    /// Discards a datanode's acknowledgements for a container. They applied to the replica that it
    /// had; a later replica may still have the blocks.
    pub(crate) fn forget_replica(&mut self, container: ContainerId, node: DatanodeId) {
        for (_, id) in self.by_container.range((container, i64::MIN)..=(container, i64::MAX)) {
            self.acknowledged.entry(*id).and_modify(|nodes| nodes.retain(|it| *it != node));
        }
    }

    /// Any heartbeat can finish some transactions, so this must not look at the others.
    pub(crate) fn forget(&mut self, ids: &[i64]) {
        for id in ids {
            self.acknowledged.remove(id);
            self.finished.remove(id);
            self.sent.remove(id);
            if let Some(container) = self.containers.remove(id) {
                self.by_container.remove(&(container, *id));
            }
        }
    }

    pub(crate) fn reset(&mut self) {
        self.reclaim.restart();
        let Self { stats, reclaim, .. } = std::mem::take(self);
        *self = Self { stats, reclaim, ..Self::default() };
    }

    fn is_acknowledged_by(&self, id: i64, nodes: &[DatanodeId]) -> bool {
        let by = self.acknowledged.get(&id);
        by.is_some_and(|by| nodes.iter().all(|node| by.contains(node)))
    }
}

impl Core {
    /// Groups deleted blocks into one transaction per container and set of backups that protect
    /// them. The caller replicates the returned call before it responds. `None` if transaction ids
    /// must be allocated first: retry when the state has changed.
    pub fn plan_deletion(
        &mut self,
        blocks: &[DeletedKeyBlock],
        now: Millis,
    ) -> Option<ReplicatedCall> {
        // Software with an older layout version cannot read transactions that carry sizes.
        let sized = self.ledger.layout_version() >= SIZES_LAYOUT;
        let protections = self.ledger.recovery(now).protections;
        let mut bounds: Vec<i64> = protections.iter().map(|it| it.last_local_id).collect();
        bounds.sort_unstable();
        let mut by_container = BTreeMap::<_, DeletedBlocksTransaction>::new();
        for block in blocks {
            // A transaction has only totals, so it must not mix blocks of known and of unknown size.
            let sizes = block.sizes.filter(|_| sized);
            let class = (bounds.partition_point(|last| *last < block.local), sizes.is_some());
            let transaction = by_container.entry((block.container, class)).or_default();
            transaction.local_id.push(block.local);
            if let Some((size, replicated, per_replica)) = sizes {
                let add = |total: &mut Option<u64>, part: u64| {
                    *total = Some(total.unwrap_or(0).saturating_add(part));
                };
                add(&mut transaction.total_block_size, size);
                add(&mut transaction.total_block_replicated_size, replicated);
                add(&mut transaction.total_size_per_replica, per_replica);
            }
        }
        let totals = self.deletion_totals();
        let mut ids = Vec::with_capacity(by_container.len());
        for _ in 0..by_container.len() {
            match self.next_id(sequence::DELETED_TRANSACTION_ID) {
                Some(id) => ids.push(id),
                None => {
                    // Put back the ids taken so far, so that they are not lost while waiting for
                    // the next batch.
                    for id in ids {
                        self.ids.add(sequence::DELETED_TRANSACTION_ID, id..=id);
                    }
                    return None;
                }
            }
        }
        let transactions: Vec<_> = by_container
            .into_iter()
            .zip(ids)
            .map(|(((container, _), mut transaction), id)| {
                transaction.tx_id = id;
                transaction.container_id = container.0.cast_signed();
                #[allow(deprecated, reason = "Java still writes it")]
                {
                    transaction.count = Some(0);
                }
                transaction
            })
            .collect();
        self.deletion.stats.created += transactions.len() as u64;
        let summary = *self.deletion.totals.insert(DeletedBlocks::with(&totals, &transactions));
        Some(ReplicatedCall::AddTransactions { transactions, summary: sized.then_some(summary) })
    }

    /// Cancels the deletion of the `kept` blocks by removing them from their transactions. The rest
    /// of a transaction keeps its id, by which backup protections cover it.
    pub(crate) fn plan_cancellation(&mut self, kept: &[KeptBlocks]) -> Vec<ReplicatedCall> {
        let (mut totals, mut rests, mut ids) = (self.deletion_totals(), Vec::new(), Vec::new());
        for KeptBlocks { transaction: id, local_ids } in kept {
            let Some(whole) = self.ledger.deleted.get(*id) else { continue };
            let (mut rest, kept) = (whole.clone(), FxHashSet::from_iter(local_ids));
            rest.local_id.retain(|local_id| !kept.contains(local_id));
            totals = DeletedBlocks::without(&totals, [whole]);
            if rest.local_id.is_empty() {
                ids.push(*id);
                continue;
            }
            // The sizes of single blocks are not stored.
            let (left, all) = (rest.local_id.len() as u64, whole.local_id.len() as u64);
            let sizes = [
                &mut rest.total_block_size,
                &mut rest.total_block_replicated_size,
                &mut rest.total_size_per_replica,
            ];
            sizes.into_iter().flatten().for_each(|size| *size = *size / all * left);
            totals = DeletedBlocks::with(&totals, [&rest]);
            rests.push(rest);
        }
        self.deletion.totals = Some(totals);
        let summary = (self.ledger.layout_version() >= SIZES_LAYOUT).then_some(totals);
        let remove =
            (!ids.is_empty()).then_some(ReplicatedCall::RemoveTransactions { ids, summary });
        let add = Some(rests).filter(|rests| !rests.is_empty());
        let add = add.map(|transactions| ReplicatedCall::AddTransactions { transactions, summary });
        remove.into_iter().chain(add).collect()
    }

    /// The counters of the block deleting service.
    pub fn deletion_stats(&self) -> &DeletionStats {
        &self.deletion.stats
    }

    fn deletion_totals(&self) -> DeletedBlocksTransactionSummary {
        self.deletion.totals.unwrap_or(*self.ledger.deleted.summary())
    }

    /// Runs one round of block deletion: sends transactions to the datanodes that can accept them,
    /// and removes those that are finished or obsolete.
    pub fn delete_blocks(&mut self, now: Millis) {
        let recovery = self.ledger.recovery(now);
        if !self.deletes_blocks(now) || !recovery.holds.is_empty() {
            return;
        }
        // At the limit on tracked acknowledgements, only partly acknowledged transactions proceed;
        // finishing them frees entries.
        let is_at_limit = self.deletion.acknowledged.len() >= self.rules.deletion_acks_max;
        let nodes: FxHashMap<DatanodeId, usize> = self.deleting_nodes();
        let per_node = self.blocks_per_node(nodes.len());
        let mut budget = self.rules.deletion_blocks_max;
        let mut plan: FxHashMap<DatanodeId, (usize, Vec<DeletedBlocksTransaction>)> =
            nodes.keys().map(|id| (*id, (0, Vec::new()))).collect();
        let mut needless = Vec::new();
        let (mut seen, mut last) = (0, 0);
        let cursor = std::mem::take(&mut self.deletion.cursor);
        if cursor == 0 {
            self.deletion.reclaim.restart();
        }
        for transaction in self.ledger.deleted.after(cursor).take(TRANSACTIONS_PER_ROUND_MAX) {
            if budget == 0 {
                break;
            }
            (seen, last) = (seen + 1, transaction.tx_id);
            if self.deletion.finished.contains(&transaction.tx_id) {
                continue;
            }
            let id = ContainerId(transaction.container_id.max(0).cast_unsigned());
            if self.ledger.kept.containers.contains(&id)
                || self.is_protected(&recovery, transaction)
            {
                continue;
            }
            let container = self.ledger.container(id);
            let Some(container) = container.filter(|c| c.state != ContainerState::Deleted) else {
                needless.push(transaction.tx_id);
                continue;
            };
            if container.state == ContainerState::Open {
                self.deletion.reclaim.add(id, transaction);
                self.deletion.stats.skipped += 1;
                continue;
            }
            let Some(targets) = self.deletion_targets(container) else {
                self.deletion.stats.skipped += 1;
                continue;
            };
            if self.deletion.is_acknowledged_by(transaction.tx_id, &targets) {
                needless.extend(is_fully_replicated(container).then_some(transaction.tx_id));
                continue;
            }
            if is_at_limit && !self.deletion.acknowledged.contains_key(&transaction.tx_id) {
                continue;
            }
            for target in targets {
                let Some((blocks, list)) = plan.get_mut(&target) else { continue };
                if !needs_sending(&self.deletion, transaction.tx_id, target, now, &self.rules)
                    || *blocks >= per_node
                {
                    continue;
                }
                *blocks += transaction.local_id.len();
                budget = budget.saturating_sub(transaction.local_id.len());
                list.push(transaction.clone());
                if !container.is_archive() {
                    self.deletion.freed = now;
                }
            }
        }
        // If a limit ended this round, the next one continues here; otherwise it starts from the
        // beginning.
        let cut_short = budget == 0 || seen == TRANSACTIONS_PER_ROUND_MAX;
        self.deletion.cursor = if cut_short { last } else { 0 };
        for (node, (_, transactions)) in plan {
            self.send_deletions(node, transactions, now);
        }
        self.finish_transactions(needless);
        self.close_to_reclaim(now);
    }

    /// Returns the healthy datanodes whose queues can take another deleteBlocks command.
    fn deleting_nodes(&self) -> FxHashMap<DatanodeId, usize> {
        let free = |node: &&Node| {
            node.health == NodeHealth::Healthy
                && node.queue.total(Type::DeleteBlocksCommand) < self.rules.deletion_queue_max
                && node.queue.waiting(Type::DeleteBlocksCommand) < COMMANDS_WAITING_MAX
        };
        self.nodes.iter().filter(free).map(|node| (node.id, 0)).collect()
    }

    fn blocks_per_node(&self, nodes: usize) -> usize {
        let groups = nodes / self.rules.deletion_spread.max(1);
        if groups > 1 {
            self.rules.deletion_blocks_max / groups
        } else {
            self.rules.deletion_blocks_max
        }
    }

    /// Returns the datanodes that must delete the container's blocks. `None` if the container is
    /// being replicated or about to be, since the new replica may predate the deletion.
    fn deletion_targets(&self, container: &Container) -> Option<SmallVec<[DatanodeId; 3]>> {
        let is_short = container.replicas.len() < container.replication.required_nodes();
        let awaits_repair =
            is_short && !is_beyond_reconstruction(container) && !self.stays_short(container);
        if awaits_repair || self.is_being_copied(container.id) {
            return None;
        }
        container.replicas.iter().map(|replica| self.nodes.id(replica.node)).collect()
    }

    /// Whether a closed container has a majority of its full replicas, and no datanode can take
    /// another. Its deletions free space meanwhile, and are kept for the missing replica.
    fn stays_short(&self, container: &Container) -> bool {
        let is_target = |node: &Node| {
            node.takes_work()
                && container.replica(node.index).is_none()
                && node.has_space_for_replicas(self.space_needed_for(container.id))
        };
        matches!(container.replication, ReplicationConfig::Ratis(_))
            && container.state == ContainerState::Closed
            && 2 * container.replicas.len() > container.replication.required_nodes()
            && !self.nodes.iter().any(is_target)
    }

    /// Whether a replica has yet to confirm the container's last transaction. One that all have confirmed stays in the table
    /// for as long as the container is not fully replicated.
    pub(crate) fn is_deletion_under_way(&self, container: &Container) -> bool {
        let id = container.delete_transaction;
        let is_confirmed =
            |targets: SmallVec<[_; 3]>| self.deletion.is_acknowledged_by(id, &targets);
        self.ledger.deleted.get(id).is_some()
            && !self.deletion_targets(container).is_some_and(is_confirmed)
    }

    fn send_deletions(
        &mut self,
        node: DatanodeId,
        transactions: Vec<DeletedBlocksTransaction>,
        now: Millis,
    ) {
        if transactions.is_empty() {
            return;
        }
        let ids: Vec<i64> = transactions.iter().map(|t| t.tx_id).collect();
        let blocks: usize = transactions.iter().map(|it| it.local_id.len()).sum();
        let command =
            DeleteBlocksCommandProto { deleted_blocks_transactions: transactions, cmd_id: 0 };
        if self.send(node, Command::DeleteBlocks(Box::new(command))) {
            let mut is_repeat = false;
            for id in &ids {
                is_repeat |= self.deletion.forget_sent(*id, node);
                self.deletion.sent.entry(*id).or_default().push((node, now));
            }
            let stats = self.deletion.stats.datanodes.entry(node).or_default();
            stats.commands_sent += 1;
            stats.transactions_sent += ids.len() as u64;
            stats.blocks_sent += blocks as u64;
            stats.commands_timed_out += u64::from(is_repeat);
        }
    }

    /// Processes a datanode's command status report: acknowledged block deletions, failed
    /// replications and finished repairs.
    pub(crate) fn take_command_status(
        &mut self,
        node: DatanodeId,
        report: &CommandStatusReportsProto,
        now: Millis,
    ) {
        let mut done = Vec::new();
        for status in &report.cmd_status {
            if status.status == i32::from(CommandState::Failed) {
                match Type::try_from(status.r#type) {
                    Ok(Type::ReplicateContainerCommand | Type::ReconstructEcContainersCommand) => {
                        self.replication_failed(status.cmd_id, now);
                    }
                    Ok(Type::DeleteContainerCommand) => self.deletion_rejected(status.cmd_id, now),
                    _ => {}
                }
            }
            if status.r#type == i32::from(Type::ReconstructEcContainersCommand)
                && status.status != i32::from(CommandState::Pending)
            {
                let has_succeeded = status.status == i32::from(CommandState::Executed);
                self.repair_ended(status.cmd_id, has_succeeded, now);
            }
            if status.r#type != i32::from(Type::DeleteBlocksCommand)
                || status.status == i32::from(CommandState::Pending)
            {
                continue;
            }
            let stats = self.deletion.stats.datanodes.entry(node).or_default();
            let has_failed = status.status == i32::from(CommandState::Failed);
            stats.commands_failed += u64::from(has_failed);
            stats.commands_succeeded += u64::from(!has_failed);
            let Some(ack) = &status.block_deletion_ack else { continue };
            let succeeded = ack.results.iter().filter(|result| result.success).count();
            stats.transactions_succeeded += succeeded as u64;
            stats.transactions_failed += (ack.results.len() - succeeded) as u64;
            for result in &ack.results {
                self.deletion.forget_sent(result.tx_id, node);
                if result.success && self.acknowledge(result.tx_id, node) {
                    done.push(result.tx_id);
                }
            }
        }
        self.finish_transactions(done);
    }

    /// Records a datanode's acknowledgement of a deletion transaction. Returns true if the
    /// transaction can now be removed.
    fn acknowledge(&mut self, id: i64, node: DatanodeId) -> bool {
        let Some(transaction) = self.ledger.deleted.get(id) else { return false };
        let container = ContainerId(transaction.container_id.max(0).cast_unsigned());
        let Some(container) = self.ledger.container(container) else { return true };
        // A confirmation may arrive after the report that its replica is gone.
        if !container.replicas.iter().any(|replica| self.nodes.id(replica.node) == Some(node)) {
            return false;
        }
        let acknowledged = self.deletion.acknowledged.entry(id).or_insert_with(|| {
            self.deletion.by_container.insert((container.id, id));
            self.deletion.containers.insert(id, container.id);
            SmallVec::new()
        });
        if !acknowledged.contains(&node) {
            acknowledged.push(node);
        }
        // During a replication there are no targets. Later rounds send the transaction to the new
        // replica, or find that all have acknowledged it.
        let targets = self.deletion_targets(container);
        targets.is_some_and(|targets| self.deletion.is_acknowledged_by(id, &targets))
            && is_fully_replicated(container)
    }

    fn finish_transactions(&mut self, ids: Vec<i64>) {
        let ids: Vec<i64> =
            ids.into_iter().filter(|id| self.deletion.finished.insert(*id)).collect();
        if ids.is_empty() || self.leader_term.is_none() {
            return;
        }
        self.deletion.stats.completed += ids.len() as u64;
        let gone = ids.iter().filter_map(|id| self.ledger.deleted.get(*id));
        let summary = DeletedBlocks::without(&self.deletion_totals(), gone);
        self.deletion.totals = Some(summary);
        let sized = self.ledger.layout_version() >= SIZES_LAYOUT;
        self.propose(ReplicatedCall::RemoveTransactions { ids, summary: sized.then_some(summary) });
    }
}

/// Whether an erasure-coded container has replicas, but too few to be reconstructed. Its deletions must not wait for that: a write
/// that fails between its commits leaves such a container, which goes only once it is empty.
fn is_beyond_reconstruction(container: &Container) -> bool {
    let ReplicationConfig::Ec(ec) = container.replication else { return false };
    let closed = container.replicas.iter().filter(|it| it.state == ReplicaState::Closed);
    let indexes: FxHashSet<u8> = closed.map(|replica| replica.index).collect();
    container.state == ContainerState::Closed
        && !container.replicas.is_empty()
        && indexes.len() < ec.data as usize
}

/// Whether the container is closed and has the required number of CLOSED replicas that have reached
/// its sequence id.
fn is_fully_replicated(container: &Container) -> bool {
    let is_complete = |replica: &&Replica| {
        replica.state == ReplicaState::Closed
            && (replica.sequence >= container.sequence || replica.index > 0)
    };
    matches!(container.state, ContainerState::Closed | ContainerState::Deleting)
        && container.replicas.iter().filter(is_complete).count()
            >= container.replication.required_nodes()
}

/// Whether a transaction must be sent to a datanode: it is not acknowledged, and was never sent or
/// has timed out.
fn needs_sending(
    deletion: &Deletion,
    id: i64,
    node: DatanodeId,
    now: Millis,
    rules: &crate::Rules,
) -> bool {
    let acknowledged = deletion.acknowledged.get(&id).is_some_and(|nodes| nodes.contains(&node));
    let mut sent = deletion.sent.get(&id).into_iter().flatten();
    let under_way =
        sent.any(|(to, at)| *to == node && now.saturating_sub(*at) < rules.deletion_timeout_ms);
    !acknowledged && !under_way
}
