//! Turns the write batches of `om.db` into frames, and keeps them until they are archived.

use std::collections::VecDeque;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use ozone_db::{Batch, DbError, WriteObserver};
use parking_lot::Mutex;
use prost::Message;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::journal::{Cursor, Journal, Record};
use crate::format::{FormerService, Frame, Identity, Point};
use crate::rows;

/// The journal is rewritten when it exceeds twice the waiting frames by this much.
const JOURNAL_SLACK_BYTES: usize = 8 << 20;
/// The pause after a failed write of the journal.
const JOURNAL_RETRY_MS: u64 = 10_000;
/// If the clock is set back by no more than this, the times of a stream stand still until it has caught up.
const SETBACK_MS_MAX: u64 = 30_000;

/// What the archive knows of the database's tables.
#[derive(Clone, Copy)]
pub struct Schema {
    /// Whether a restore needs the row with this table and key.
    pub is_archived: fn(&str, &[u8]) -> bool,
    /// The log index that a batch records, if any.
    pub index_of: fn(&Batch) -> Option<u64>,
}

/// A database that was just opened, and not written to yet.
pub struct Opened<'a> {
    /// The database's directory.
    pub path: &'a Path,
    /// The member that owns the database.
    pub writer: Identity,
    /// The number of edits that were ever written to the database.
    pub sequence: u64,
    /// The last applied log index.
    pub index: u64,
}

/// Observes every write to the database, and queues it as a frame.
pub struct Recorder {
    schema: Schema,
    /// If the waiting frames exceed this size, they are dropped and a new stream begins.
    queue_bytes_max: usize,
    pub(super) clock: Arc<dyn Fn() -> u64 + Send + Sync>,
    /// This lock is held during a write, and so during disk I/O. Async code never takes it.
    disk: Mutex<Disk>,
    queue: Mutex<Queue>,
    /// Notified when there is something to append.
    pub(super) work: Notify,
    /// Whether the last checkpoint has files that were removed since.
    pub(super) has_obsolete_files: AtomicBool,
}

#[derive(Default)]
struct Disk {
    journal: Journal,
    sequence: u64,
    saved: Cursor,
    retry_ms: u64,
}

#[derive(Default)]
struct Queue {
    cursor: Cursor,
    frames: VecDeque<Frame>,
    /// When each frame was recorded. The time inside a frame follows the wall clock, which may jump.
    recorded: VecDeque<Instant>,
    bytes: usize,
}

impl Queue {
    fn end(&self) -> Point {
        self.frames.back().map_or(self.cursor.archived, |frame| frame.end)
    }

    fn push(&mut self, frame: Frame) {
        self.bytes += frame.encoded_len();
        self.frames.push_back(frame);
        self.recorded.push_back(Instant::now());
    }

    fn advance(&mut self, cursor: Cursor) {
        while let Some(frame) =
            self.frames.pop_front_if(|it| it.end.position <= cursor.archived.position)
        {
            self.bytes -= frame.encoded_len();
            self.recorded.pop_front();
        }
        self.cursor = cursor;
    }

    fn begin_stream(&mut self, index: u64, time_ms: u64) {
        let Cursor {
            writer,
            base,
            former_base,
            is_encrypted,
            unencrypted_until,
            former_service,
            ..
        } = std::mem::take(self).cursor;
        self.cursor = Cursor {
            writer,
            stream: rand::random(),
            archived: Point { position: 0, index, time_ms },
            former_base: base.or(former_base),
            is_encrypted,
            unencrypted_until,
            former_service,
            ..Cursor::default()
        };
    }
}

impl Recorder {
    /// `clock` returns milliseconds since 1970.
    pub fn new(
        schema: Schema,
        queue_bytes_max: usize,
        clock: Arc<dyn Fn() -> u64 + Send + Sync>,
    ) -> Self {
        let (disk, queue, work, has_obsolete_files) = Default::default();
        Self { schema, queue_bytes_max, clock, disk, queue, work, has_obsolete_files }
    }

    /// Continues the stream of a database if its journal has every batch, and otherwise begins a new stream. Does blocking I/O.
    pub fn attach(&self, opened: Opened<'_>) {
        let mut disk = self.disk.lock();
        let (journal, mut records) = Journal::open(opened.path);
        // The process may have ended after it wrote a batch to the journal, but before it wrote the batch to the database.
        let unwritten = records.pop_if(|last| last.sequence > opened.sequence);
        let is_whole = records.last().is_some_and(|last| last.sequence == opened.sequence);
        let mut queue = Queue::default();
        for Record { frames, cursor, .. } in records {
            frames.into_iter().for_each(|frame| queue.push(frame));
            cursor.into_iter().for_each(|cursor| queue.advance(cursor));
        }
        unwritten.and_then(|it| it.cursor).into_iter().for_each(|cursor| queue.advance(cursor));
        let is_own = queue.cursor.writer == opened.writer;
        if !is_own {
            let id = queue.cursor.writer.service.clone();
            let is_renamed = !id.is_empty() && id != opened.writer.service;
            let former_service = is_renamed.then(|| FormerService { id, until_ms: (self.clock)() });
            queue.cursor = Cursor { writer: opened.writer, former_service, ..Cursor::default() };
        }
        if !is_own || !is_whole || queue.end().index != opened.index {
            queue.begin_stream(opened.index, (self.clock)());
        }
        *disk = Disk { journal, sequence: opened.sequence, ..Disk::default() };
        *self.queue.lock() = queue;
        self.journal(&mut disk, 0, None);
        self.work.notify_one();
    }

    /// Begins a new stream, because files that belong to the database have changed. Does blocking I/O.
    pub fn interrupt(&self, reason: &str) {
        self.begin_stream(&mut self.disk.lock(), reason);
    }

    /// Whether the stream has a time from a clock that was ahead.
    pub(super) fn is_postdated(&self) -> bool {
        let queue = self.queue.lock();
        let base_ms = queue.cursor.base.as_ref().map_or(0, |base| base.until.time_ms);
        queue.end().time_ms.max(base_ms) > (self.clock)().saturating_add(SETBACK_MS_MAX)
    }

    /// Begins a new stream at the present time, because the times within a stream must never decrease. Does blocking I/O.
    pub(super) fn rewind(&self) {
        tracing::warn!("the clock was ahead, so the archive begins a new stream with a checkpoint");
        let (mut disk, mut queue) = (self.disk.lock(), self.queue.lock());
        let index = queue.end().index;
        queue.begin_stream(index, (self.clock)());
        drop(queue);
        self.journal(&mut disk, 0, None);
    }

    /// Asks for a checkpoint, because files that belonged to the database were removed. The stream stays restorable meanwhile.
    pub fn note_removed_files(&self) {
        self.has_obsolete_files.store(true, Ordering::Relaxed);
    }

    /// Writes the cursor to the journal. Does blocking I/O.
    pub fn save(&self) {
        self.journal(&mut self.disk.lock(), 0, None);
    }

    fn begin_stream(&self, disk: &mut Disk, reason: &str) {
        let mut queue = self.queue.lock();
        if queue.cursor.base.is_some() {
            tracing::warn!(reason, "the archive's log is interrupted until the next checkpoint");
        }
        let end = queue.end();
        queue.begin_stream(end.index, end.time_ms.max((self.clock)()));
        drop(queue);
        self.journal(disk, 0, None);
    }

    /// Records the cursor, and a batch of `edits` that is about to be written. A failure only costs a checkpoint at the next start.
    fn journal(&self, disk: &mut Disk, edits: u64, frame: Option<&Frame>) {
        let queue = self.queue.lock();
        let cursor = queue.cursor.clone();
        let is_due = match disk.journal.is_open() {
            true => {
                cursor.stream != disk.saved.stream
                    || disk.journal.bytes > 2 * queue.bytes + JOURNAL_SLACK_BYTES
            }
            false => (self.clock)() >= disk.retry_ms,
        };
        let waiting = is_due.then(|| Vec::from(queue.frames.clone()));
        drop(queue);
        let (sequence, mut written) = (disk.sequence, Ok(()));
        if let Some(frames) = waiting {
            written =
                disk.journal.rewrite(&Record { sequence, frames, cursor: Some(cursor.clone()) });
        }
        let changed = Some(cursor.clone()).filter(|it| *it != disk.saved);
        if edits > 0 || changed.is_some() {
            let record = Record {
                sequence: sequence + edits,
                frames: frame.into_iter().cloned().collect(),
                cursor: changed,
            };
            written = written.and_then(|()| disk.journal.append(&record));
        }
        disk.saved = cursor;
        if let Err(error) = written {
            tracing::warn!(%error, "failed to write the archive's journal; a restart now would need a new checkpoint");
            disk.retry_ms = (self.clock)() + JOURNAL_RETRY_MS;
        }
    }

    /// Waits for the write in progress, and returns the state after it, with the present time. Blocks while that write does I/O.
    pub(super) fn settled(&self) -> Point {
        let _disk = self.disk.lock();
        let end = self.queue.lock().end();
        Point { time_ms: end.time_ms.max((self.clock)()), ..end }
    }

    pub(super) fn cursor(&self) -> Cursor {
        self.queue.lock().cursor.clone()
    }

    /// The cursor, and the frames after it, up to the one that reaches `bytes`.
    pub(super) fn waiting(&self, bytes: usize) -> (Cursor, Vec<Frame>) {
        let (queue, mut taken) = (self.queue.lock(), 0);
        let frames = queue.frames.iter().take_while(|frame| {
            let fits = taken < bytes;
            taken += frame.rows.len();
            fits
        });
        (queue.cursor.clone(), frames.cloned().collect())
    }

    pub(super) fn waiting_bytes(&self) -> usize {
        self.queue.lock().bytes
    }

    /// When the first waiting frame beyond a log index was recorded.
    pub(super) fn first_recorded_after(&self, index: Option<u64>) -> Option<Instant> {
        let queue = self.queue.lock();
        queue.recorded.get(queue.frames.partition_point(|it| Some(it.end.index) <= index)).copied()
    }

    /// Drops the frames up to `cursor`, unless its stream has ended meanwhile.
    pub(super) fn acknowledge(&self, cursor: Cursor) {
        let mut queue = self.queue.lock();
        if queue.cursor.stream == cursor.stream {
            queue.advance(cursor);
        }
    }
}

impl WriteObserver for Recorder {
    fn observe(
        &self,
        batch: &Batch,
        write: &dyn Fn() -> Result<u64, DbError>,
    ) -> Result<(), DbError> {
        let rows = rows::encode(batch, self.schema.is_archived);
        let mut disk = self.disk.lock();
        let last = self.queue.lock().end();
        let end = Point {
            position: last.position + 1,
            index: (self.schema.index_of)(batch).unwrap_or(last.index),
            time_ms: last.time_ms.max((self.clock)()),
        };
        let (frame, edits) = (rows.map(|rows| Frame { end, rows }), batch.edits.len() as u64);
        self.journal(&mut disk, edits, frame.as_ref());
        let sequence =
            write().inspect_err(|_| self.begin_stream(&mut disk, "a write to om.db failed"))?;
        let is_in_sequence = std::mem::replace(&mut disk.sequence, sequence) + edits == sequence;
        let mut queue = self.queue.lock();
        frame.into_iter().for_each(|frame| queue.push(frame));
        let is_full = queue.bytes > self.queue_bytes_max;
        drop(queue);
        if !is_in_sequence {
            self.begin_stream(&mut disk, "om.db was reopened after an error");
        } else if is_full {
            self.begin_stream(&mut disk, "too many changes wait for the datanodes");
        }
        self.work.notify_one();
        Ok(())
    }
}
