//! Converts the keys of the bucket to another replication config, which neither the oracle nor a reader may notice.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use hdds_client::block::any::{Reader, Writer};
use hdds_types::ReplicationConfig;
use om_core::conversion::{self, Goal, Run, Selection, Step, Task};
use om_core::quota::{Amount, directories};
use om_core::{key, replication};
use om_proto::inode::Change;
use om_proto::{KeyInfo, KeyLocation};

use super::services::{CONVERSION_GRACE, Round};
use crate::cluster::{config_of, located};
use crate::oracle::{Rule, require};
use crate::step::{Path, Replication};
use crate::world::{BUCKET, VOLUME, World};

const SLOT: u32 = 0;

impl World {
    pub(super) async fn convert(&self, target: Replication) -> Result<()> {
        let (round, target) = (self.begin_round("conversions")?, config_of(target));
        let (volume, bucket) = (VOLUME.to_owned(), BUCKET.to_owned());
        let selection = Selection {
            volume,
            bucket,
            target,
            prefix: String::new(),
            started: self.cluster.now(),
        };
        let (candidates, _) = self.cluster.with_ns(|ns| conversion::page(ns, &selection, None))?;
        ensure!(!candidates.is_empty(), "there is nothing to convert");
        for candidate in candidates {
            let Some(key) =
                self.cluster.with_ns(|ns| candidate.find(ns, (VOLUME, BUCKET), target))?
            else {
                continue;
            };
            if let Some(step) = self.cluster.with_ns(|ns| Step::discard(ns, SLOT))? {
                round.write(step.into_request()).await?;
            }
            let blocks = self.copy(&round, &key, target, None).await?;
            self.check_directory_quotas(&key, target)?;
            round
                .write(Step::swap(&key, (SLOT, self.cluster.now()), blocks, 0).into_request())
                .await?;
            // The cached reads are dropped, because a listing of versions does not show that their blocks have changed.
            self.reads.take();
        }
        Ok(())
    }

    pub(super) async fn merge(&self, path: Path) -> Result<()> {
        let round = self.begin_round("conversions")?;
        self.replace_run(&round, &Task::new(VOLUME, BUCKET, path, Goal::Merge)).await
    }

    /// Rewrites the blocks that the leader must rewrite before it logs a truncate or concat.
    pub(super) async fn make_way(&self, change: &Change) -> Result<()> {
        for task in self.cluster.with_ns(|ns| Task::before(change, ns))? {
            self.replace_run(&self.begin_round("conversions")?, &task).await?;
        }
        Ok(())
    }

    async fn replace_run(&self, round: &Round<'_>, task: &Task) -> Result<()> {
        let run = self.cluster.with_ns(|ns| task.next_run(ns))?;
        let run = run.context("no blocks are to be replaced")?;
        let Run { key, target, boundary, .. } = run.clone();
        if let Some(step) = self.cluster.with_ns(|ns| Step::discard(ns, SLOT))? {
            round.write(step.into_request()).await?;
        }
        let blocks = self.copy(round, &key, target, boundary).await?;
        if target != replication::of_stored(&key) {
            self.check_directory_quotas(&key, target)?;
        }
        round.write(run.step((SLOT, self.cluster.now()), blocks).into_request()).await?;
        self.reads.take();
        Ok(())
    }

    fn check_directory_quotas(&self, key: &KeyInfo, target: ReplicationConfig) -> Result<()> {
        for demand in self.cluster.with_ns(|ns| directories::of_conversion(key, target, ns))? {
            self.cluster.lock().om.flush();
            self.cluster.with_ns(|ns| demand.check(ns, Amount::default()))?;
        }
        Ok(())
    }

    /// Checks that a slow reader gets the bytes that it has opened. It may fail only if the file is removed, or the grace period of a conversion ends.
    pub(super) async fn read_slowly(&self, path: Path) -> Result<()> {
        let key = self.owner.stored_key(VOLUME, BUCKET, path, false).await?;
        let (file, opened) = (
            self.oracle().bucket.live.files.get(path).cloned().context("it is a directory")?,
            self.cluster.now(),
        );
        ensure!(file.stream.is_none() && !file.is_lost, "the file is open or lost");
        let (read, rule) = (self.read_data(key).await, Rule::AcknowledgedBytesReadBack);
        let is_late = Duration::from_millis(self.cluster.now() - opened) >= CONVERSION_GRACE;
        let bucket = &self.oracle().bucket;
        let is_kept = bucket.live.files.values().any(|it| it.id == file.id)
            && !bucket.was_restored
            && self.backups.borrow().is_empty();
        require!(
            read.is_ok() || is_late || !is_kept,
            rule,
            "a slow read of {path} has failed: {read:?}"
        );
        require!(read? == file.data, rule, "a slow read of {path} has returned other bytes");
        Ok(())
    }

    async fn copy(
        &self,
        round: &Round<'_>,
        key: &KeyInfo,
        target: ReplicationConfig,
        mut boundary: Option<u64>,
    ) -> Result<Vec<KeyLocation>> {
        let (mut old, mut new): (Vec<_>, _) = (key::blocks(key).cloned().collect(), Vec::new());
        for part in old.chunk_by_mut(|a, b| a.part_number() == b.part_number()) {
            let mut data = self.read_part(part, replication::of_stored(key)).await?;
            while !data.is_empty() {
                let mut block = self.cluster.lock().allocate(target);
                round
                    .write(
                        Step::allocate(key, (SLOT, self.cluster.now()), target, block.clone())
                            .into_request(),
                    )
                    .await?;
                let mut writer = Writer::new(self.admin.datanodes(), &located(&block), target)?;
                let length =
                    writer.remaining().min(boundary.unwrap_or(u64::MAX)).min(data.len() as u64);
                boundary = boundary.map(|it| it - length).filter(|it| *it > 0);
                writer.write(data.split_to(length as usize)).await?;
                let written = writer.finish().await?;
                block.block_id.block_commit_sequence_id = Some(written.block.bcsid);
                (block.length, block.part_number) = (written.length, part[0].part_number);
                key::compact(&mut block);
                new.push(block);
            }
        }
        Ok(new)
    }

    async fn read_part(
        &self,
        blocks: &mut [KeyLocation],
        stored: ReplicationConfig,
    ) -> Result<Bytes> {
        let mut data = Vec::new();
        for block in blocks {
            self.cluster.lock().blocks.locate(block);
            let mut reader = Reader::open(
                self.admin.datanodes(),
                &located(block),
                Some(stored),
                block.offset,
                block.length,
            )
            .await?;
            while let Some(piece) = reader.next().await? {
                data.extend_from_slice(&piece);
            }
        }
        Ok(data.into())
    }
}
