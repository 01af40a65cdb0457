//! Takes a disk over from its previous writer, so that it has one writer at a time.
//!
//! A writer first claims the control key, which decides whether it may write and makes its predecessor stop soon. Safety rests on
//! the second step, the fence: a log key at the first free sequence number, past which the predecessor cannot commit.

use std::time::Duration;

use tokio::time::sleep;

use crate::control;
use crate::error::{DiskError, Result};
use crate::format::{self, Event, Record, RecordId};
use crate::layout::Directory;
use crate::replay::{self, Replay};
use crate::store::Put;

const RETRY_PAUSE: Duration = Duration::from_millis(100);
const ATTEMPTS_MAX: usize = 300;

/// Creates a log key, or fails with `Fenced` if another writer has created it. It is safe to repeat after a failure that may have taken effect.
pub async fn put_log_key(directory: &Directory, id: RecordId, put: Put) -> Result<()> {
    match directory.store.put(&directory.log_key(id.sequence), put).await {
        Err(DiskError::AlreadyExists(_)) => {
            let (stored, _) = replay::read_record(directory, id.sequence).await?;
            if stored.writer == id.writer { Ok(()) } else { Err(DiskError::Fenced) }
        }
        stored => stored,
    }
}

/// The result of storing a record without data.
pub struct StoredRecord {
    pub bytes: u64,
    pub is_over_quota: bool,
}

pub async fn put_record(directory: &Directory, record: &Record) -> Result<StoredRecord> {
    let frame = format::encode(record);
    let (bytes, put) = (frame.len() as u64, Put::log_key(Some(record.writer), vec![frame]));
    let mut stored = put_log_key(directory, record.id(), put.clone()).await;
    let is_over_quota = stored.as_ref().is_err_and(DiskError::is_shortage);
    if is_over_quota {
        stored = put_log_key(directory, record.id(), put.with_reserve()).await;
    }
    stored.map(|()| StoredRecord { bytes, is_over_quota })
}

/// Fences the predecessors of a writer that has claimed the control key, and extends `replay` past the fence. Returns whether a quota is
/// exceeded or the datanodes are full. It is safe to repeat.
pub async fn fence(directory: &Directory, writer: u64, replay: &mut Replay) -> Result<bool> {
    directory.upgrade_header().await?;
    for _ in 0..ATTEMPTS_MAX {
        // The claim is checked after the replay, so that this fence cannot follow the fence of a later claim.
        let control = control::read(directory).await?.of_writer(writer)?;
        let head = replay.head;
        if head.last.is_some_and(|last| last.writer == writer) {
            return Ok(false);
        }
        let size = Some(control.size).filter(|size| *size > head.size);
        let fence = Record { event: Event::Fence.into(), size, ..head.next_record(writer) };
        match put_record(directory, &fence).await {
            // If a newer checkpoint exists, the sequence number was free only because its key had been collected, so this fence does not count.
            Ok(_) if directory.newest_checkpoint().await? > Some(head.next) => {}
            Ok(stored) => return replay.push((fence, stored.bytes)).map(|()| stored.is_over_quota),
            Err(DiskError::Fenced | DiskError::NotFound(_)) => {}
            Err(error) => return Err(error),
        }
        sleep(RETRY_PAUSE).await;
        replay.catch_up(directory).await?;
    }
    Err(DiskError::Store(format!(
        "failed to take disk {} over: its current server keeps writing",
        directory.name
    )))
}
