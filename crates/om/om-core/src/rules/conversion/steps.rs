//! The log entries of a conversion.
//!
//! A step travels in the field `agreed` of a `SetKeyProperties` without a body, where no client can put one.

use std::collections::HashSet;

use hdds_types::ReplicationConfig;
use om_proto::conversion::Count;
use om_proto::{KeyInfo, KeyLocation, OmRequest, Status, Type};

use super::{CONVERTED_AT, is_convertible, job, runs};
use crate::FeatureLevel;
use crate::error::Failure;
use crate::namespace::Namespace;
use crate::rows::key::{self, RECLAIM_BLOCKS, block_of, location_list};
pub use crate::rows::schemas::om_log::ConversionStep as Step;
use crate::rows::schemas::om_log::{Report, Swap, conversion_step::Action};
use crate::rows::{replication, tables};
use crate::rules::extension::Extension;
use crate::rules::quota::{self, Amount};
use crate::rules::reclaim::{self, DeletedRow, ReclaimReason};
use crate::rules::transaction::Transaction;
use crate::rules::versions;

/// The row prefix of the slots' open keys. It is not a valid volume name, so no client can commit
/// their blocks to a key of its own.
const ROW_PREFIX: &str = "/.conversion/";

fn row_of(slot: u32) -> Vec<u8> {
    format!("{ROW_PREFIX}{slot}").into_bytes()
}

pub(super) fn conflict(cause: &str) -> Failure {
    Failure::new(Status::AtomicWriteConflict, format!("Failed to convert a key: {cause}"))
}

/// The numbers of the parts that have data, with their sizes.
pub(super) fn parts(blocks: &[KeyLocation]) -> Vec<(i32, u64)> {
    let parts = blocks.chunk_by(|a, b| a.part_number() == b.part_number());
    let size = |part: &[KeyLocation]| part.iter().map(|block| block.length).sum();
    parts.map(|part| (part[0].part_number(), size(part))).filter(|(_, size)| *size > 0).collect()
}

/// The open key of a slot with the blocks that a swap leaves, if there are any. Fails unless its copy is in that slot.
fn unused_blocks(mut open: KeyInfo, swap: &Swap) -> Result<Option<KeyInfo>, Failure> {
    let mut unused: HashSet<_> = key::blocks(&open).map(block_of).collect();
    if !swap.new.iter().all(|block| unused.remove(&block_of(block))) {
        return Err(conflict("its new blocks have expired"));
    }
    for list in &mut open.key_location_list {
        list.key_locations.retain(|block| unused.contains(&block_of(block)));
    }
    Ok((!unused.is_empty()).then_some(open))
}

impl Step {
    fn of_key(key: &KeyInfo, slot: u32, now: u64, action: Action) -> Self {
        let (volume, bucket) = (key.volume_name.clone(), key.bucket_name.clone());
        Self { volume, bucket, slot, job: 0, now, action: Some(action) }
    }

    /// The slots that have blocks.
    ///
    /// # Errors
    /// The store failed.
    pub fn used_slots(ns: &Namespace<'_>) -> Result<Vec<u32>, Failure> {
        let rows = ns.rows_with_prefix(&tables::OPEN_KEY, ROW_PREFIX)?;
        Ok(rows.iter().filter_map(|(row, _)| row.strip_prefix(ROW_PREFIX)?.parse().ok()).collect())
    }

    /// Frees the blocks that an unfinished conversion has left in a slot; `None` if there are none.
    ///
    /// # Errors
    /// The store failed.
    pub fn discard(ns: &Namespace<'_>, slot: u32) -> Result<Option<Self>, Failure> {
        let is_used = ns.has(&tables::OPEN_KEY, &row_of(slot))?;
        Ok(is_used.then(|| Self { slot, ..Self::default() }))
    }

    /// Records a block for the copy of `key`, before anything is written to it.
    pub fn allocate(
        key: &KeyInfo,
        (slot, now): (u32, u64),
        target: ReplicationConfig,
        mut block: KeyLocation,
    ) -> Self {
        key::compact(&mut block);
        let mut open = KeyInfo {
            volume_name: key.volume_name.clone(),
            bucket_name: key.bucket_name.clone(),
            key_name: key.key_name.clone(),
            data_size: key.data_size,
            creation_time: now,
            modification_time: now,
            key_location_list: vec![location_list(0, vec![block])],
            object_id: Some(RECLAIM_BLOCKS),
            ..KeyInfo::default()
        };
        replication::write_to(target, &mut open);
        Self::of_key(key, slot, now, Action::Allocate(Box::new(open)))
    }

    /// Gives `key` the blocks `new` of the slot, unless its data have changed.
    pub fn swap(key: &KeyInfo, (slot, now): (u32, u64), new: Vec<KeyLocation>, job: u64) -> Self {
        let (name, version_id) = (key.key_name.clone(), versions::id(key).to_owned());
        let swap = Swap { name, version_id, old: key::blocks(key).cloned().collect(), new };
        Self { job, ..Self::of_key(key, slot, now, Action::Swap(swap)) }
    }

    /// See [`super::Run::step`].
    pub(super) fn replace(
        run: &KeyInfo,
        (slot, now): (u32, u64),
        (old, new): (Vec<KeyLocation>, Vec<KeyLocation>),
    ) -> Self {
        let swap = Swap { name: run.key_name.clone(), version_id: String::new(), old, new };
        Self::of_key(run, slot, now, Action::Replace(swap))
    }

    /// Records what remains of a job, if that was counted, and its error.
    pub fn report(
        job: &super::Selection,
        remaining: Option<Count>,
        finished: Option<u64>,
        error: Option<String>,
    ) -> Self {
        let report = Report {
            remaining_keys: remaining.map(|count| count.keys),
            remaining_bytes: remaining.unwrap_or_default().bytes,
            is_finished: finished.is_some(),
            error,
        };
        let (volume, bucket, now) = (job.volume.clone(), job.bucket.clone(), finished.unwrap_or(0));
        Self {
            volume,
            bucket,
            slot: 0,
            job: job.started,
            now,
            action: Some(Action::Report(report)),
        }
    }

    /// The request that logs the step.
    pub fn into_request(self) -> OmRequest {
        let agreed = Some(Extension { conversion: Some(self), ..Extension::default() }.encoded());
        OmRequest { cmd_type: Type::SetKeyProperties.into(), agreed, ..OmRequest::default() }
    }

    pub(crate) fn apply(mut self, tx: &mut Transaction<'_, '_>) -> Result<(), Failure> {
        let open = tx.ns.get(&tables::OPEN_KEY, &row_of(self.slot))?;
        // Older members find no action that they know.
        self.action.take_if(|action| {
            matches!(action, Action::Replace(_)) && !tx.ns.has_level(FeatureLevel::ACCOUNT)
        });
        match (self.action.take(), open) {
            (None, None) => Ok(()),
            (None, Some(open)) => self.apply_discard(tx, open),
            (Some(Action::Allocate(mut more)), open) => {
                let earlier = open.iter().flat_map(key::blocks);
                let blocks = earlier.chain(key::blocks(&more)).cloned().collect();
                more.key_location_list = vec![location_list(0, blocks)];
                more.update_id = Some(tx.at.index);
                tx.ns.put(&tables::OPEN_KEY, row_of(self.slot), &more);
                Ok(())
            }
            (Some(Action::Swap(_) | Action::Replace(_)), None) => {
                Err(conflict("its new blocks have expired"))
            }
            (Some(Action::Swap(swap)), Some(open)) => self.apply_swap(tx, swap, open),
            (Some(Action::Replace(swap)), Some(open)) => self.apply_replace(tx, swap, open),
            (Some(Action::Report(report)), _) => self.apply_report(tx, report),
        }
    }

    fn apply_discard(&self, tx: &mut Transaction<'_, '_>, open: KeyInfo) -> Result<(), Failure> {
        tx.ns.remove(&tables::OPEN_KEY, row_of(self.slot));
        let name = tables::flat_key(&open.volume_name, &open.bucket_name, &open.key_name);
        let row = DeletedRow { name, bucket_id: 0, id: tx.at.object_id(0) };
        reclaim::retire(tx.ns, &row, vec![open], ReclaimReason::Uncommitted { visible: &[] }, tx.at)
    }

    fn apply_swap(
        &self,
        tx: &mut Transaction<'_, '_>,
        swap: Swap,
        open: KeyInfo,
    ) -> Result<(), Failure> {
        let mut bucket = tx.ns.bucket(&self.volume, &self.bucket)?;
        let target = replication::of_stored(&open);
        let found = versions::find(tx.ns, &bucket, &swap.name, &swap.version_id)?;
        let is_unchanged =
            |key: &KeyInfo| is_convertible(&bucket, key, target) && key::blocks(key).eq(&swap.old);
        let mut old = found.filter(is_unchanged).ok_or_else(|| conflict("it has changed"))?;
        let unused = unused_blocks(open, &swap)?;
        if parts(&swap.new) != parts(&swap.old) {
            let message = "Failed to convert a key: the copy does not have the size of its parts";
            return Err(Failure::new(Status::InternalError, message));
        }
        let mut key = old.clone();
        replication::write_to(target, &mut key);
        let list = &mut key.key_location_list[0];
        list.key_locations = swap.new;
        for block in &mut list.key_locations {
            block.create_version = list.version;
            key::compact(block);
        }

        let (before, after) = (key::replicated_blocks(&old), key::replicated_blocks(&key));
        let amount = |bytes: u64| Amount { bytes: bytes.cast_signed(), names: 0 };
        quota::check(tx.ns, &bucket.info, amount(after), amount(before))?;
        quota::legacy::key_replaced(tx.ns, &bucket, &old);
        job::update(bucket.info_mut(), self.job, |job| {
            (job.converted, job.error) = (job.converted.plus(Count::new(1, key.data_size)), None);
        });
        tx.ns.keep_bucket(&bucket.info);

        crate::rules::snapshots::diff::note_conversion(tx.ns, &bucket, &old, &key)?;
        key::set_metadata(&mut old, CONVERTED_AT, &self.now.to_string());
        let unwanted = [old].into_iter().chain(unused).collect();
        let row = DeletedRow::new(&bucket, &swap.name, tx.at.object_id(0));
        reclaim::retire(tx.ns, &row, unwanted, ReclaimReason::SupersededBy(&key), tx.at)?;
        tx.ns.remove(&tables::OPEN_KEY, row_of(self.slot));
        versions::put_back(tx.ns, &bucket, key)
    }

    fn apply_replace(
        &self,
        tx: &mut Transaction<'_, '_>,
        swap: Swap,
        open: KeyInfo,
    ) -> Result<(), Failure> {
        let bucket = tx.ns.bucket(&self.volume, &self.bucket)?;
        let (target, unused) = (replication::of_stored(&open), unused_blocks(open, &swap)?);
        let (file, replaced) =
            runs::replace(tx.ns, (&bucket, &swap.name), (swap.old, swap.new), target, self.now)?;
        let unwanted = [replaced].into_iter().chain(unused).collect();
        let row = DeletedRow::new(&bucket, &swap.name, tx.at.object_id(0));
        tx.ns.remove(&tables::OPEN_KEY, row_of(self.slot));
        reclaim::retire(tx.ns, &row, unwanted, ReclaimReason::SupersededBy(&file), tx.at)
    }

    fn apply_report(&self, tx: &mut Transaction<'_, '_>, report: Report) -> Result<(), Failure> {
        let mut bucket = tx.ns.bucket(&self.volume, &self.bucket)?;
        job::update(bucket.info_mut(), self.job, |job| {
            if let Some(keys) = report.remaining_keys {
                job.total = Some(job.converted.plus(Count::new(keys, report.remaining_bytes)));
            }
            (job.finished, job.error) = (report.is_finished.then_some(self.now), report.error);
        });
        tx.ns.keep_bucket(&bucket.info);
        Ok(())
    }
}
