//! Appends the recorder's frames to the log.

use std::time::Duration;

use prost::Message;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::journal::Cursor;
use super::{Archiver, Shared, retry_pause, schedule};
use crate::blocks::NewBlock;
use crate::format::{Base, Entry, Extent, Label, LogLabel, Notes};
use crate::seal::Cipher;

/// An append ends with the frame that reaches this size.
const APPEND_BYTES: usize = 2 << 20;
/// How long the log waits for a new block while it has an open one. After a timeout it stays with the open block for [`ROLL_PAUSE`].
const ROLL_TIMEOUT: Duration = Duration::from_millis(750);
const ROLL_PAUSE: Duration = Duration::from_secs(5);

struct Tail {
    block: Box<dyn NewBlock>,
    label: String,
    log: LogLabel,
    cipher: Cipher,
    bytes: u64,
}

struct LogWriter<'a> {
    archiver: &'a Archiver,
    tail: Option<Tail>,
    /// The number of requests for a new block that were served.
    rolls: u64,
    /// The datanodes that the log has last named. A restore waits for these datanodes.
    datanodes: Vec<String>,
    /// Whether the label of the open block is outdated.
    needs_label: bool,
    next_roll: Instant,
    /// When the last append began.
    appended: Instant,
}

enum Step {
    NotReady,
    CaughtUp,
    Behind,
}

pub(super) async fn run(archiver: &Archiver) {
    let mut writer = LogWriter {
        archiver,
        tail: None,
        rolls: 0,
        datanodes: Vec::new(),
        needs_label: false,
        next_roll: Instant::now(),
        appended: Instant::now(),
    };
    let mut failures = 0;
    loop {
        let step = writer.step().await;
        let error = step.as_ref().err().map(|error| format!("{error:#}"));
        failures = if error.is_some() { failures + 1 } else { 0 };
        archiver.shared.send_modify(|shared| shared.log_error = error);
        match step {
            Ok(Step::NotReady) => archiver.hurry.notified().await,
            Ok(Step::CaughtUp) => tokio::select! {
                biased;
                () = archiver.hurry.notified() => {}
                () = sleep_until(writer.next_roll), if writer.needs_label => {}
                () = schedule::until_due(archiver, writer.appended) => {}
            },
            Ok(Step::Behind) => {}
            Err(error) => {
                tracing::debug!(failures, "failed to append to the archive: {error:#}");
                sleep(retry_pause(failures)).await;
            }
        }
    }
}

impl LogWriter<'_> {
    async fn step(&mut self) -> anyhow::Result<Step> {
        let (archiver, began) = (self.archiver, Instant::now());
        // Take the frames before reading `rolls`, so that no frame that follows a request for a new block gets into the old block.
        let (cursor, frames) = archiver.recorder.waiting(APPEND_BYTES);
        let end = frames.last().map_or(cursor.archived, |frame| frame.end);
        let (uploaded, rolls, datanodes) = {
            let shared = archiver.shared.borrow();
            (shared.uploaded.clone(), shared.rolls, shared.datanodes.clone())
        };
        let uploaded = uploaded.filter(|(stream, base)| {
            *stream == cursor.stream && base.until.position <= end.position
        });
        let base = uploaded.map(|(_, base)| base).or_else(|| cursor.base.clone());
        self.tail.take_if(|tail| tail.log.stream != cursor.stream);
        self.needs_label = base != cursor.base || rolls != self.rolls;
        let has_news = !frames.is_empty() || self.datanodes != datanodes;
        if datanodes.is_empty() {
            return Ok(Step::NotReady);
        }
        if !self.needs_label && !has_news {
            return Ok(Step::CaughtUp);
        }
        let mut tail = self.next_tail(&cursor, base).await?;
        let is_new = tail.bytes == 0;
        if !is_new && !has_news {
            self.tail = Some(tail);
            return Ok(Step::CaughtUp);
        }
        let changed =
            if is_new || self.datanodes != datanodes { datanodes.clone() } else { Vec::new() };
        let bytes = tail.append(&Entry { frames, datanodes: changed }).await?;
        let log_bytes = bytes + if tail.log.base == cursor.base { cursor.log_bytes } else { 0 };
        archiver.recorder.acknowledge(Cursor {
            archived: end,
            tail: Some(Extent { block: tail.block.id(), bytes: tail.bytes }),
            base: tail.log.base.clone(),
            former_base: cursor.former_base.filter(|_| tail.log.base.is_none()),
            log_bytes,
            is_encrypted: archiver.reader.keys.current().is_some(),
            unencrypted_until: tail.log.unencrypted_until,
            former_service: tail.log.former_service.clone(),
            ..cursor
        });
        archiver.shared.send_modify(|shared| {
            shared.written_bytes += bytes;
            shared.appends += 1;
        });
        if is_new {
            (self.rolls, self.needs_label) = (rolls, false);
        }
        (self.tail, self.datanodes, self.appended) = (Some(tail), datanodes, began);
        Ok(if bytes < APPEND_BYTES as u64 { Step::CaughtUp } else { Step::Behind })
    }

    /// Returns the block to append to. While SCM is down, the log stays with the open block.
    async fn next_tail(&mut self, cursor: &Cursor, base: Option<Base>) -> anyhow::Result<Tail> {
        let archiver = self.archiver;
        let begin = Tail::begin(archiver, cursor, LogLabel { base, ..log_label(archiver, cursor) });
        let Some(open) = self.tail.take() else { return begin.await };
        let is_full = open.bytes >= archiver.policy.block_bytes as u64;
        if (self.needs_label || is_full) && self.next_roll <= Instant::now() {
            match timeout(ROLL_TIMEOUT, begin).await {
                Ok(Ok(next)) => return Ok(next),
                _ => self.next_roll = Instant::now() + ROLL_PAUSE,
            }
        }
        Ok(open)
    }
}

fn log_label(archiver: &Archiver, cursor: &Cursor) -> LogLabel {
    let shared = archiver.shared.borrow();
    let Shared { role, unencrypted_until, former_service, .. } = &*shared;
    LogLabel {
        stream: cursor.stream,
        start: cursor.archived,
        previous: cursor.tail,
        window_ms: archiver.window_ms(),
        is_current: role.is_current_leader,
        notes: Notes { window_dropped_ms: shared.dropped_ms(), ..role.notes },
        former_service: former_service.clone(),
        unencrypted_until: *unencrypted_until,
        ..LogLabel::default()
    }
}

pub(super) async fn mark_diverged(archiver: &Archiver) -> anyhow::Result<()> {
    let cursor = archiver.recorder.cursor();
    let log = LogLabel { is_diverged: true, ..log_label(archiver, &cursor) };
    Tail::begin(archiver, &cursor, log).await?.append(&Entry::default()).await.map(drop)
}

impl Tail {
    async fn begin(archiver: &Archiver, cursor: &Cursor, log: LogLabel) -> anyhow::Result<Self> {
        let block = archiver.reader.blocks.create(true).await?;
        let label = Label { log: Some(log.clone()), ..archiver.new_label(&*block, &cursor.writer) };
        let (label, cipher) = archiver.reader.keys.seal(label)?;
        Ok(Self { block, label, log, cipher, bytes: 0 })
    }

    /// Returns the size of the record.
    async fn append(&mut self, entry: &Entry) -> anyhow::Result<u64> {
        let record = self.cipher.seal(&entry.encode_to_vec())?;
        let bytes = record.len() as u64;
        self.block.append(&self.label, record).await?;
        self.bytes += bytes;
        Ok(bytes)
    }
}
