//! Deletes the keys that a stored checkpoint has made obsolete.
//!
//! A log key that a checkpoint does not refer to comes back only by a rollback, which pins it until a newer checkpoint is stored.
//! So collection is safe in any process, even in a fenced writer, if its checkpoint is still the newest after it has read the pins.
//! A restore of the OM or of a clone breaks that rule, so the OM checks the checkpoint and the pins again with each deletion.

use std::collections::BTreeSet;

use om_proto::GarbageCondition;

use crate::error::{DiskError, Result, optional};
use crate::format::Checkpoint;
use crate::image::SegmentId;
use crate::layout::{CHECKPOINTS, Directory, sequence_name};
use crate::pins::{PinCache, ROLLBACKS};
use crate::replay;

/// A collection starts again if a pin is added or deleted meanwhile.
const ATTEMPTS_MAX: usize = 20;

/// The garbage collector of one writer, which runs after each checkpoint. It lists the log only once, and then tracks the keys itself.
#[derive(Default)]
pub struct Collector {
    pub pins: PinCache,
    /// The last checkpoint, and the log keys before it that were kept.
    remaining: Option<(u64, Vec<SegmentId>)>,
}

impl Collector {
    /// Deletes the keys that `checkpoint`, which must be stored already, has made obsolete.
    pub async fn collect(&mut self, directory: &Directory, checkpoint: &Checkpoint) -> Result<()> {
        for _ in 0..ATTEMPTS_MAX {
            match self.attempt(directory, checkpoint).await {
                Err(DiskError::AlreadyExists(_)) => {}
                // Repeat if a pin was deleted meanwhile: the deleting command leaves the collection to a writer that is in the middle of one.
                Ok(()) if self.has_lost_pin(directory, checkpoint).await? => {}
                collected => return collected,
            }
        }
        Err(DiskError::Store(format!(
            "failed to collect the garbage of disk {}: its snapshots and clones keep changing",
            directory.name
        )))
    }

    async fn has_lost_pin(
        &mut self,
        directory: &Directory,
        checkpoint: &Checkpoint,
    ) -> Result<bool> {
        let before = BTreeSet::from_iter(self.pins.generations());
        if !before.is_empty() {
            self.pins.pinned(directory, checkpoint.next).await?;
        }
        Ok(!before.is_subset(&BTreeSet::from_iter(self.pins.generations())))
    }

    async fn attempt(&mut self, directory: &Directory, checkpoint: &Checkpoint) -> Result<()> {
        let status = directory.store.status(&directory.checkpoint_key(checkpoint.next)).await;
        let Some(status) = optional(status)? else { return Ok(()) };
        let pinned = self.pins.pinned(directory, checkpoint.next).await?;
        let records =
            checkpoint.fences.iter().copied().chain(checkpoint.last.map(|it| it.sequence));
        let needed: BTreeSet<_> =
            checkpoint.segment_ids().chain(records.map(SegmentId::own)).collect();
        let mut stored: Vec<_> = match self.remaining.take() {
            Some((first, kept)) => {
                kept.into_iter().chain((first..checkpoint.next).map(SegmentId::own)).collect()
            }
            None => directory.stored_segments().await?.into_iter().map(|(id, _)| id).collect(),
        };
        stored.retain(|id| id.origin > 0 || id.sequence < checkpoint.next);
        let (checkpoints, rollbacks) = tokio::try_join!(
            directory.sequences(CHECKPOINTS, 0),
            directory.sequences(ROLLBACKS, 0)
        )?;
        let mut obsolete = Vec::new();
        for (kind, listed) in [(CHECKPOINTS, checkpoints), (ROLLBACKS, rollbacks)] {
            let older = listed.into_iter().filter(|it| it.0 < checkpoint.next);
            obsolete
                .extend(older.map(|it| directory.key(&format!("{kind}{}", sequence_name(it.0)))));
        }
        let unused = stored.extract_if(.., |id| !needed.contains(id) && !pinned.contains(id));
        obsolete.extend(unused.map(|id| directory.segment_key(id, 0)));
        if directory.newest_checkpoint().await? != Some(checkpoint.next) {
            return Ok(());
        }
        let condition = GarbageCondition {
            data: Some(directory.path.clone()),
            checkpoint_generation: Some(status.generation),
            pin_generations: self.pins.generations(),
        };
        directory.store.delete_garbage(obsolete, condition).await?;
        self.remaining = Some((checkpoint.next, stored));
        Ok(())
    }
}

/// Collects garbage after a pin was deleted, based on the disk's only checkpoint.
pub async fn collect_unpinned(directory: &Directory) -> Result<()> {
    let checkpoints = directory.sequences(CHECKPOINTS, 0).await?;
    // If there are several checkpoints, their writer has yet to collect. After a restore of the OM, a repair may need the older one.
    let [(only, _)] = checkpoints[..] else { return Ok(()) };
    let collect = async {
        Collector::default()
            .collect(directory, &replay::read_checkpoint(directory, only).await?)
            .await
    };
    match collect.await {
        // The writer has just stored another checkpoint, or a repair will. Either collects afterwards.
        Err(DiskError::NotFound(_) | DiskError::Corrupt(_)) => Ok(()),
        collected => collected,
    }
}
