//! Deletes the keys that a stored checkpoint has made obsolete.
//!
//! A log key that one checkpoint does not refer to is in no later state either. So this is safe for any checkpoint and
//! in any process, even in a writer that was fenced.

use crate::error::Result;
use crate::format::Checkpoint;
use crate::layout::Directory;
use crate::pins::{self, PinCache};
use crate::replay;

/// `checkpoint` must be stored already.
pub async fn collect(
    directory: &Directory,
    checkpoint: &Checkpoint,
    cache: &mut PinCache,
) -> Result<()> {
    let mut kept = cache.pinned(directory).await?;
    kept.extend(pins::own_segments(checkpoint).chain(checkpoint.fences.iter().copied()));
    let older = |keys: Vec<(u64, u64)>| {
        keys.into_iter()
            .map(|(sequence, _)| sequence)
            .filter(|sequence| *sequence < checkpoint.next)
    };
    let checkpoints = older(directory.sequences("checkpoints/", 0).await?);
    let log = older(directory.sequences("log/", 0).await?).filter(|it| !kept.contains(it));
    let obsolete = checkpoints.map(|sequence| directory.checkpoint_key(sequence));
    directory.store.delete(obsolete.chain(log.map(|it| directory.log_key(it))).collect()).await
}

/// Collects by the newest checkpoint, after a pin was deleted.
pub async fn collect_unpinned(directory: &Directory) -> Result<()> {
    let Some(newest) = directory.newest_checkpoint().await? else { return Ok(()) };
    match replay::read_checkpoint(directory, newest).await? {
        Some(checkpoint) => collect(directory, &checkpoint, &mut PinCache::default()).await,
        // The writer has just stored another one, and collects itself.
        None => Ok(()),
    }
}
