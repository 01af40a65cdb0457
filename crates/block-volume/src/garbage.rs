//! Deletes the keys that a stored checkpoint has made obsolete.
//!
//! A log key that a checkpoint does not refer to comes back only by a rollback, which pins it until a newer checkpoint is stored.
//! So this is safe in any process, even in a writer that was fenced, if its checkpoint is still the newest after it has read the pins.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::timeout;

use crate::error::{DiskError, Result, optional};
use crate::format::Checkpoint;
use crate::image::SegmentId;
use crate::layout::{CHECKPOINTS, Directory, sequence_name};
use crate::pins::{PinCache, ROLLBACKS};
use crate::replay;

const DELETE_BATCH: usize = 500;
/// Ends the retries of a deletion before they can reach an OM that was restored to a time without the checkpoint.
const DELETE_TIMEOUT: Duration = Duration::from_secs(1);

/// Collects after each checkpoint of one writer. It lists the log only once.
#[derive(Default)]
pub struct Collector {
    pub pins: PinCache,
    /// The last checkpoint, and the log keys before it that were kept.
    remaining: Option<(u64, Vec<SegmentId>)>,
}

impl Collector {
    /// `checkpoint` must be stored already.
    pub async fn collect(&mut self, directory: &Directory, checkpoint: &Checkpoint) -> Result<()> {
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
        let mut obsolete = Vec::new();
        for kind in [CHECKPOINTS, ROLLBACKS] {
            let older =
                directory.sequences(kind, 0).await?.into_iter().filter(|it| it.0 < checkpoint.next);
            obsolete
                .extend(older.map(|it| directory.key(&format!("{kind}{}", sequence_name(it.0)))));
        }
        let unused = stored.extract_if(.., |id| !needed.contains(id) && !pinned.contains(id));
        obsolete.extend(unused.map(|id| directory.segment_key(id, 0)));
        for batch in obsolete.chunks(DELETE_BATCH) {
            if !delete_if_newest(directory, checkpoint.next, batch).await? {
                return Ok(());
            }
        }
        self.remaining = Some((checkpoint.next, stored));
        Ok(())
    }
}

/// Returns false, and leaves the keys, if the checkpoint is not the newest one.
async fn delete_if_newest(directory: &Directory, checkpoint: u64, keys: &[String]) -> Result<bool> {
    while directory.newest_checkpoint().await? == Some(checkpoint) {
        if let Ok(deleted) = timeout(DELETE_TIMEOUT, directory.store.delete(keys.to_vec())).await {
            return deleted.map(|()| true);
        }
        // The OM may only be slow.
        if optional(directory.store.status(&keys[0]).await)?.is_none() {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Collects by the newest checkpoint, after a pin was deleted.
pub async fn collect_unpinned(directory: &Directory) -> Result<()> {
    let checkpoints = directory.sequences(CHECKPOINTS, 0).await?;
    // With several, their writer has yet to collect. After a restore of the OM, a repair may need the older one.
    let [(only, _)] = checkpoints[..] else { return Ok(()) };
    let collect = async {
        Collector::default()
            .collect(directory, &replay::read_checkpoint(directory, only).await?)
            .await
    };
    match collect.await {
        // The writer has just stored another one, or a repair will.
        Err(DiskError::NotFound(_) | DiskError::Corrupt(_)) => Ok(()),
        collected => collected,
    }
}
