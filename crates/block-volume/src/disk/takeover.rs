//! One writer at a time.
//!
//! Safety rests on the fence, a log key at the first free sequence number: the previous writer cannot commit past it.
//! The key `writer` only makes that writer stop soon. Without it, a busy writer could win the race for the next number
//! for ever, and an idle one would go on serving stale reads.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::sleep;

use super::log::{Log, put_record};
use crate::error::{DiskError, Result, optional};
use crate::format::{self, Event, Record};
use crate::layout::{Directory, WRITER};
use crate::replay::{self, Replay};
use crate::store::Condition;

/// How often a writer checks that it is still the last one.
pub const POLL_INTERVAL: Duration = Duration::from_secs(1);
const RETRY_PAUSE: Duration = Duration::from_millis(100);
const ATTEMPTS_MAX: usize = 300;

fn writer_text(writer: u64) -> Bytes {
    format!("{writer:016x}\n").into()
}

/// Fails unless the key `writer` names this writer. Returns the key's generation.
async fn check_writer(directory: &Directory, writer: u64) -> Result<u64> {
    let object = optional(directory.store.get(&directory.key(WRITER)).await)?;
    let own = object.filter(|object| object.data == writer_text(writer));
    own.map(|object| object.generation).ok_or(DiskError::Fenced)
}

/// Fences the previous writer. Returns the id of the new one, and the state behind its fence.
pub async fn take_over(directory: &Directory) -> Result<(u64, Replay)> {
    // A disk that cannot be loaded is left as it is.
    let mut replay = replay::load(directory, None).await?;
    let writer = uuid::Uuid::new_v4().as_u64_pair().1;
    directory.store.put(&directory.key(WRITER), vec![writer_text(writer)], Condition::None).await?;
    for _ in 0..ATTEMPTS_MAX {
        let (sequence, event) = (replay.image.next, Event::Fence.into());
        let fence = Record { writer, sequence, committed: sequence, event, ..Record::default() };
        let frame = format::encode(&fence);
        match put_record(directory, &fence, vec![frame.clone()]).await {
            // Behind a checkpoint, the number was free only because its key had been deleted.
            Ok(()) if directory.newest_checkpoint().await? > Some(sequence) => {}
            Ok(()) => {
                replay.image.apply(&fence, frame.len() as u64)?;
                return Ok((writer, replay));
            }
            Err(DiskError::Fenced | DiskError::NotFound(_)) => {}
            Err(error) => return Err(error),
        }
        sleep(RETRY_PAUSE).await;
        check_writer(directory, writer).await?;
        replay = replay::load(directory, Some(replay)).await?;
    }
    Err(DiskError::Store(format!(
        "failed to take disk {} over: its current server keeps writing",
        directory.name
    )))
}

/// Fails the disk when another writer has opened it, or it is deleted.
pub async fn watch(log: Arc<Log>) {
    let (key, mut checked) = (log.directory.key(WRITER), None);
    loop {
        sleep(POLL_INTERVAL).await;
        if checked.is_some() && log.directory.store.generation(&key).await.ok() == checked {
            continue;
        }
        match check_writer(&log.directory, log.writer).await {
            Ok(generation) => checked = Some(generation),
            Err(DiskError::Fenced) => return log.fail(DiskError::Fenced),
            Err(error) => tracing::debug!(%error, "failed to check the writer of a disk"),
        }
    }
}
