//! The repair of an erasure-coded replica in place, by its own datanode. It needs no free datanode, and deletes nothing.
//!
//! ```text
//!  list the blocks of all replicas ─► each block: missing, or with corrupt cells? ─► decode those cells, verify, write
//!                                 ─► all there: CLOSED      otherwise: UNHEALTHY, with the undecodable blocks recorded
//! ```
//! The cells of a CLOSED replica are read only if SCM asks for that. Otherwise it is a comparison of lists, and cheap.

use std::sync::Arc;

use anyhow::{Context, ensure};
use container_store::{ChunkWrite, Code, Container, ReplicaState, planted};
use hdds_client::{BlockError, BlockGroup};
use hdds_proto::datanode::{BlockData, ChunkInfo};
use hdds_types::BlockId;

use super::reconstruct::{Reconstruction, Replica};
use super::sources::{Holders, Sources};

/// The result of repairing one block.
enum Outcome {
    Unchanged,
    Repaired,
    Undecodable(BlockError),
}

/// The repair of one replica.
struct Repair<'a> {
    task: &'a Reconstruction,
    own: &'a Replica,
    container: Arc<Container>,
    written: &'a mut u64,
}

impl Reconstruction {
    pub(super) async fn repair(&self, own: &Replica, written: &mut u64) -> anyhow::Result<()> {
        let container = self.store.require(self.container)?;
        let state = container.state();
        let mut was_unhealthy = state == ReplicaState::Unhealthy;
        ensure!(
            own.node.uuid == self.store.datanode() && own.index == container.replica_index(),
            "the command is for another replica"
        );
        ensure!(was_unhealthy || state == ReplicaState::Closed, "the replica is {state}");
        let mut sources = Sources::list(self, Some((own, !was_unhealthy))).await;
        let missed = sources.missed_deletions();
        let listed = sources.own.take().context("failed to list the blocks of the replica")?;
        self.write(&container, move |store, container| {
            store.accept_deletions_of_peer(container, &missed).map(drop)
        })
        .await?;
        let mut repair = Repair { task: self, own, container: container.clone(), written };
        let (mut repaired, mut undecodable) = (0_u64, Vec::new());
        for block in sources.blocks() {
            let is_listed = listed.get(&block.local).copied();
            if is_listed == Some(true) && !was_unhealthy && !self.verifies_data {
                continue;
            }
            let holders = sources.locate(block).await;
            if is_listed.is_none() && holders.is_orphan_for(&[own.index]) {
                continue;
            }
            if listed.is_empty() && !was_unhealthy {
                // Mark the empty replica UNHEALTHY first. With one block it would count as a
                // witness that the other blocks do not exist.
                let reason = "it lacks the blocks of its group";
                self.write(&container, move |store, it| store.mark_unhealthy(it, reason)).await?;
                was_unhealthy = true;
            }
            let outcome = repair.block(block, &holders).await;
            match outcome.with_context(|| format!("block {block}"))? {
                Outcome::Unchanged => {}
                Outcome::Repaired => repaired += 1,
                // A scan would find the corrupt cells of an orphan, too, so the replica stays UNHEALTHY until that is deleted.
                Outcome::Undecodable(cause) => {
                    if sources.is_loss(block, &cause).await || is_listed.is_some() {
                        ensure!(!planted!(OneBlockFailsReconstruction), "{cause}");
                        undecodable.push(block.local.0.cast_signed());
                    }
                }
            }
        }
        if !undecodable.is_empty() {
            sources.check_reachable()?;
        }
        // Alone, the remains of an interrupted reconstruction would look complete.
        let is_vouched_for = sources.has_witness() || sources.indexes() >= self.ec.data as usize;
        let is_unproven = was_unhealthy && undecodable.is_empty() && !is_vouched_for;
        if was_unhealthy || repaired > 0 || !undecodable.is_empty() {
            let (container_id, count) = (self.container, undecodable.len());
            tracing::info!(container = %container_id, repaired, undecodable = count, "repaired blocks in place");
            let verified = was_unhealthy && is_vouched_for;
            self.write(&container, move |store, container| {
                store.finish_rebuild(container, &undecodable, verified)
            })
            .await?;
        }
        sources.check_reachable()?;
        ensure!(!is_unproven, "too few replicas are left to tell whether blocks are missing");
        Ok(())
    }
}

impl Repair<'_> {
    /// Repairs the missing and corrupt cells of one block. An error means a local failure, not one
    /// of a source.
    async fn block(&mut self, block: BlockId, holders: &Holders) -> anyhow::Result<Outcome> {
        let task = self.task;
        let mut intact = Vec::new();
        if let Some(row) = &holders.own {
            let corrupt = self.corrupt_cells(row.clone()).await?;
            if corrupt.is_empty() {
                return Ok(Outcome::Unchanged);
            }
            intact
                .extend(row.chunks.iter().filter(|it| it.len > 0 && !corrupt.contains(&it.offset)));
        }
        let group = match BlockGroup::new(&task.datanodes, &holders.location, task.ec) {
            Ok(group) => group,
            Err(cause) => return Ok(Outcome::Undecodable(cause)),
        };
        let index = [self.own.index];
        // The cells of another index are sources until all of them can be replaced.
        for stripe in (0..group.stripes()).filter(|_| holders.is_own_foreign) {
            if let Err(cause) = group.reconstruct(stripe, &index).await {
                return Ok(Outcome::Undecodable(cause));
            }
        }
        // Stripes beyond the length that all replicas have committed were never acknowledged, and are dropped.
        let (mut chunks, mut failure) = (Vec::<ChunkInfo>::new(), None);
        for stripe in 0..group.stripes() {
            let offset = stripe * u64::from(task.ec.chunk_bytes);
            if let Some(chunk) = intact.iter().find(|chunk| chunk.offset == offset) {
                chunks.push((*chunk).clone());
                continue;
            }
            let (info, data) = match group.reconstruct(stripe, &index).await.map(|mut it| it.pop())
            {
                Ok(Some(Some(cell))) => cell,
                Ok(_) => continue,
                Err(cause) if holders.own.is_none() => {
                    if !chunks.is_empty() {
                        let local_id = block.local.0.cast_signed();
                        task.write(&self.container, move |store, container| {
                            store.discard_cells(container, local_id)
                        })
                        .await?;
                    }
                    return Ok(Outcome::Undecodable(cause));
                }
                Err(cause) => {
                    failure.get_or_insert(cause);
                    continue;
                }
            };
            task.pace.take(data.len()).await;
            *self.written += info.len;
            chunks.push(info.clone());
            let cell = ChunkWrite { local_id: block.local.0.cast_signed(), info, data };
            match task.write(&self.container, move |store, it| store.write_cell(it, &cell)).await {
                // The file ends before a cell that could not be decoded.
                Err(error) if error.code == Code::ChunkFileInconsistency && failure.is_some() => {
                    break;
                }
                done => done?,
            }
        }
        if let Some(cause) = failure {
            return Ok(Outcome::Undecodable(cause));
        }
        let put =
            task.commands(block, self.own).put_group_block(chunks, holders.location.length, true);
        let row = put.put_block.context("the PutBlock has no block")?.block_data;
        task.write(&self.container, move |store, it| store.commit_cells(it, row)).await?;
        Ok(Outcome::Repaired)
    }

    async fn corrupt_cells(&self, row: BlockData) -> anyhow::Result<Vec<u64>> {
        let (store, container) = (self.task.store.clone(), self.container.clone());
        let read =
            self.container.volume().threads.read(move || store.corrupt_cells(&container, &row));
        Ok(read.wait().await?)
    }
}
