//! A download that reads ahead only while its client is fast and memory is free.
//!
//! The response to a stalled client is not polled, so a separate task watches each download that reads ahead.

use std::num::NonZeroU64;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use hdds_client::BlockSettings;
use ozone_client::ClientError;
use ozone_client::key::{Key, KeyReader, KeySummary, SMALL_BYTES_MAX};
use tokio::sync::Mutex;
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

use crate::{CHECK_INTERVAL, Share};

/// The bytes that a narrow download, which is one without read-ahead, fetches at a time.
const NARROW_PIECE_BYTES: NonZeroU64 = NonZeroU64::new(256 << 10).unwrap();
/// The share of a narrow download, which holds at most four pieces.
pub(crate) const NARROW_SHARE_BYTES: u64 = 4 * NARROW_PIECE_BYTES.get();
const READ_AHEAD_PERCENT_MAX: u64 = 50;
const BUSY_PERCENT: u64 = 25;
/// A client is slow if it takes this long for a chunk. Data that were read ahead must then be fetched again, so an idle gateway waits
/// longer than a busy one.
const SLOW_CHUNK: Duration = Duration::from_secs(4);
const SLOW_CHUNK_WHEN_BUSY: Duration = Duration::from_secs(1);

/// A reader with its share of the budget.
pub struct Download(Size);

enum Size {
    /// A small object needs no share, because the connection limit bounds its memory.
    Small(Box<KeyReader>),
    Large(Box<KeySummary>, Arc<Mutex<State>>),
}

struct State {
    reader: KeyReader,
    share: Share,
    chunk_bytes: u64,
    /// The memory for read-ahead: the chunks that are read ahead, and the one that is being sent.
    window_bytes: u64,
    remaining_bytes: u64,
    /// The task that detects a slow client. It is present while the download reads ahead.
    watcher: Option<AbortOnDropHandle<()>>,
    /// When the client got its last piece.
    returned: Instant,
    /// The time spent waiting for the client. `sent_bytes` is what the client has received in that time.
    waited: Duration,
    sent_bytes: u64,
}

/// Data that keep the share of their download until they are sent.
struct Piece {
    data: Bytes,
    _download: Arc<Mutex<State>>,
}

impl AsRef<[u8]> for Piece {
    fn as_ref(&self) -> &[u8] {
        &self.data
    }
}

impl Download {
    /// Wraps a reader that has not begun, and enlarges `share` for it.
    ///
    /// # Errors
    /// The wait for memory timed out (`OutOfMemory`).
    pub async fn new(
        mut reader: KeyReader,
        mut share: Share,
        blocks: &BlockSettings,
    ) -> Result<Self, ClientError> {
        let length = reader.length();
        if length <= SMALL_BYTES_MAX as u64 {
            return Ok(Self(Size::Small(Box::new(reader))));
        }
        share.acquire(length.min(NARROW_SHARE_BYTES), share.budget().admission_timeout()).await?;
        let is_long = length > NARROW_SHARE_BYTES;
        reader.restart(is_long.then_some(NARROW_PIECE_BYTES));
        let summary = Box::new(reader.key().summary.clone());
        let state = Arc::new(Mutex::new(State {
            reader,
            share,
            chunk_bytes: blocks.chunk_bytes as u64,
            window_bytes: blocks.read_ahead_bytes() + blocks.chunk_bytes as u64,
            remaining_bytes: length,
            watcher: None,
            returned: Instant::now(),
            waited: Duration::ZERO,
            sent_bytes: 0,
        }));
        if is_long {
            state.lock().await.try_read_ahead(&state);
        }
        Ok(Self(Size::Large(summary, state)))
    }

    /// The key that is read.
    pub fn key(&self) -> &KeySummary {
        match &self.0 {
            Size::Small(reader) => &reader.key().summary,
            Size::Large(summary, _) => summary,
        }
    }

    /// The key with its present block locations, if a failed read has replaced those of `original`.
    pub async fn key_if_moved(&self, original: &Key) -> Option<Key> {
        let moved = |key: &Key| (key.locations != original.locations).then(|| key.clone());
        match &self.0 {
            Size::Small(reader) => moved(reader.key()),
            Size::Large(_, state) => moved(state.lock().await.reader.key()),
        }
    }

    /// The next piece; `None` at the end.
    ///
    /// # Errors
    /// See [`KeyReader::next`].
    pub async fn next(&mut self) -> Result<Option<Bytes>, ClientError> {
        let shared = match &mut self.0 {
            Size::Small(reader) => return reader.next().await,
            Size::Large(_, shared) => &*shared,
        };
        let state = &mut *shared.lock().await;
        state.adapt(shared);
        let piece = state.reader.next().await?;
        let length = piece.as_ref().map_or(0, Bytes::len) as u64;
        state.remaining_bytes = state.remaining_bytes.saturating_sub(length);
        (state.sent_bytes, state.returned) = (state.sent_bytes + length, Instant::now());
        Ok(piece)
    }

    /// Ties the download's share to `data`, because the last piece of a response outlives its download.
    pub fn attach(&self, data: Bytes) -> Bytes {
        match &self.0 {
            Size::Small(_) => data,
            Size::Large(_, state) => {
                Bytes::from_owner(Piece { data, _download: Arc::clone(state) })
            }
        }
    }
}

impl State {
    fn adapt(&mut self, this: &Arc<Mutex<Self>>) {
        self.waited += self.returned.elapsed();
        let is_narrow = self.watcher.is_none();
        if is_narrow && self.sent_bytes >= NARROW_SHARE_BYTES {
            self.share.shrink(NARROW_SHARE_BYTES);
        }
        // Socket buffers take some megabytes at once, so only a whole window shows that a client has become fast.
        if self.sent_bytes >= if is_narrow { self.window_bytes } else { self.chunk_bytes } {
            if is_narrow && self.waited < SLOW_CHUNK_WHEN_BUSY {
                self.try_read_ahead(this);
            }
            (self.sent_bytes, self.waited) = (0, Duration::ZERO);
        }
    }

    fn try_read_ahead(&mut self, this: &Arc<Mutex<Self>>) {
        if self.share.try_grow(self.window_bytes.min(self.remaining_bytes), READ_AHEAD_PERCENT_MAX)
        {
            self.reader.restart(None);
            self.watcher = Some(AbortOnDropHandle::new(tokio::spawn(watch(Arc::downgrade(this)))));
        }
    }

    fn narrow_if_slow(&mut self) {
        let is_busy = self.share.budget().is_used_above(BUSY_PERCENT);
        if self.waited + self.returned.elapsed()
            >= if is_busy { SLOW_CHUNK_WHEN_BUSY } else { SLOW_CHUNK }
        {
            self.reader.restart(Some(NARROW_PIECE_BYTES));
            // The share keeps covering the last chunk, which the connection still holds.
            self.share.shrink(self.chunk_bytes + NARROW_SHARE_BYTES);
            (self.watcher, self.sent_bytes) = (None, 0);
        }
    }
}

async fn watch(download: Weak<Mutex<State>>) {
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let Some(download) = download.upgrade() else { return };
        // The download is locked while it waits for datanodes, and then its client is not the slow side.
        if let Ok(mut state) = download.try_lock() {
            state.narrow_if_slow();
        }
    }
}
