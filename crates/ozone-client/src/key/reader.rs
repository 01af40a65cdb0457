//! Reading a key, block after block.

use std::collections::{HashMap, VecDeque};
use std::io;
use std::num::NonZeroU64;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use compile_once::compile_once;
use futures_util::future::{BoxFuture, OptionFuture};
use hdds_client::block::any::Reader;
use hdds_client::{BlockError, BlockLocation, Node};
use hdds_types::{ContainerId, LocalId};
use om_proto::s3::VERSION_ID;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::encryption::Cipher;
use super::gdpr::{self, Decryptor};
use super::moved::{self, unless_moved};
use super::upcoming::{Opening, Upcoming};
use super::{Key, KeySummary, extent};
use crate::{ClientError, OzoneClient};

/// The minimum time for which a read retries a block that has no known replica.
const LOST_WAIT: Duration = Duration::from_secs(5);
/// A read that fails later than this has met a silent machine, not a broken connection.
const RESET_TIME_MAX: Duration = Duration::from_millis(200);

/// Reads a range of a key, in order. When every replica of a block fails, the Ozone Manager is asked
/// again where the block is.
pub struct KeyReader {
    client: OzoneClient,
    key: Key,
    /// Blocks still to be read, with the range in each.
    pending: VecDeque<Range>,
    /// Cleared whenever `pending` changes other than by its first range becoming the current one.
    upcoming: Upcoming,
    current: Option<(Range, Reader)>,
    length: u64,
    retries: u32,
    /// When the current series of failed attempts began.
    failing_since: Option<Instant>,
    secret: Secret,
    /// The next piece of data, if it was prefetched.
    fetched: Option<Bytes>,
    piece_bytes: Option<NonZeroU64>,
    relocations: Option<Relocations>,
    has_reconnected: bool,
}

/// The block locations that the readers of one open file have looked up again, so that only the first meets an outdated one.
#[derive(Clone, Default)]
pub(crate) struct Relocations(Arc<Mutex<HashMap<(ContainerId, LocalId), BlockLocation>>>);

#[derive(Clone, Debug)]
pub(super) struct Range {
    /// Index into the key's locations.
    pub block: usize,
    pub offset: u64,
    pub length: u64,
    /// The offset of the range's first byte within the key.
    position: u64,
}

/// The decryption that is applied to stored data.
enum Secret {
    /// The data is stored unencrypted.
    None,
    /// The data is decrypted with the key's GDPR secret.
    Gdpr(Box<Decryptor>),
    /// The data is decrypted with the data key of an encrypted bucket.
    Bucket(hadoop_kms::DataKey),
}

impl OzoneClient {
    /// A reader of the whole key.
    ///
    /// # Errors
    /// See [`ClientError`].
    #[compile_once]
    pub async fn read_key(
        &self,
        volume: &str,
        bucket: &str,
        key: &str,
    ) -> Result<KeyReader, ClientError> {
        let key = self.key(volume, bucket, key, false).await?;
        let length = key.summary.data_size;
        self.read(key, 0, length).await
    }

    /// Opens a reader of `length` bytes from `offset` of a key that was already looked up. The
    /// range is cut at the key's end.
    ///
    /// # Errors
    /// The data key of an encrypted key is unavailable, a partial range of a GDPR key is
    /// requested, the key has S3 server-side encryption, or its blocks add up to less than its size.
    pub async fn read(&self, key: Key, offset: u64, length: u64) -> Result<KeyReader, ClientError> {
        key.check_readable()?;
        self.read_with_ciphertext(key, offset, length).await
    }

    /// As [`Self::read`], but an object with S3 server-side encryption yields its ciphertext. That is for the S3 gateway, and for a copy
    /// that keeps the object's properties.
    ///
    /// # Errors
    /// See [`Self::read`].
    pub async fn read_with_ciphertext(
        &self,
        key: Key,
        offset: u64,
        length: u64,
    ) -> Result<KeyReader, ClientError> {
        key.check_blocks(offset, length)?;
        let secret = match &key.encryption {
            Some(encryption) => Secret::Bucket(Box::pin(self.data_key(&encryption.info)).await?),
            None => {
                gdpr::decryptor(&key.metadata)?.map(Box::new).map_or(Secret::None, Secret::Gdpr)
            }
        };
        let is_cut = offset > 0 || length < key.summary.data_size;
        if is_cut && matches!(secret, Secret::Gdpr(_)) {
            let text = format!(
                "key {} is in a GDPR bucket, which does not support range reads",
                key.summary.name
            );
            return Err(ClientError::Invalid(text));
        }
        let pending = ranges(&key.locations, offset, length);
        let length = pending.iter().map(|range| range.length).sum();
        let client = self.clone();
        let (current, failing_since) = (None, None);
        Ok(KeyReader {
            client,
            key,
            pending,
            upcoming: Upcoming::default(),
            current,
            length,
            retries: 0,
            failing_since,
            secret,
            fetched: None,
            piece_bytes: None,
            relocations: None,
            has_reconnected: false,
        })
    }
}

impl Key {
    /// Checks that the key's stored bytes are its data, or that this client can decrypt them.
    ///
    /// # Errors
    /// It has S3 server-side encryption.
    pub fn check_readable(&self) -> Result<(), ClientError> {
        if !om_proto::object::is_encrypted(self.metadata.keys()) {
            return Ok(());
        }
        Err(self.unreadable(om_proto::rejections::ENCRYPTED))
    }

    /// The error with which the Ozone Manager answers other clients.
    fn unreadable(&self, reason: &str) -> ClientError {
        let KeySummary { volume, bucket, name, .. } = &self.summary;
        let message = format!("Failed to read /{volume}/{bucket}/{name}: {reason}");
        crate::OmError::new(om_proto::Status::InvalidRequest, message).into()
    }

    /// Checks that the key's size is the length of its data, which a server has to announce before it sends them.
    ///
    /// # Errors
    /// It is encrypted for GDPR, so its size includes padding.
    pub fn check_size_is_exact(&self) -> Result<(), ClientError> {
        if self.encryption.is_some() || gdpr::decryptor(&self.metadata)?.is_none() {
            return Ok(());
        }
        Err(self.unreadable("it is encrypted for GDPR, so read it with `ozone sh key get`"))
    }

    /// Rejects a read of a closed key that lacks blocks. It is unknown which ones, so no offset can be trusted.
    pub(super) fn check_blocks(&self, offset: u64, length: u64) -> Result<(), ClientError> {
        let KeySummary { volume, bucket, name, data_size, .. } = &self.summary;
        let end = offset.saturating_add(length).min(*data_size);
        let stored = self.locations.iter().fold(0_u64, |sum, it| sum.saturating_add(it.length));
        // The Ozone Manager limits a block list to an extent only if the whole list is complete.
        let is_limited = self.locations.first().is_some_and(|it| it.block == extent::OMITTED);
        if offset >= end || self.is_hsynced() || stored >= if is_limited { end } else { *data_size }
        {
            return Ok(());
        }
        let message = format!(
            "failed to read /{volume}/{bucket}/{name}: its size is {data_size} bytes, but its blocks end at {stored}; \
             see `ozone admin fsck`"
        );
        Err(io::Error::new(io::ErrorKind::InvalidData, message).into())
    }
}

pub(super) fn ranges(locations: &[BlockLocation], offset: u64, length: u64) -> VecDeque<Range> {
    let end = offset.saturating_add(length);
    let mut at = 0;
    let mut found = VecDeque::new();
    for (block, location) in locations.iter().enumerate() {
        let next = at + location.length;
        let (from, until) = (offset.max(at), end.min(next));
        if from < until {
            let offset = location.offset + (from - at);
            found.push_back(Range { block, offset, length: until - from, position: from });
        }
        at = next;
    }
    found
}

impl KeyReader {
    /// The key that is read.
    pub fn key(&self) -> &Key {
        &self.key
    }

    /// Returns the total length of the range being read, in bytes.
    pub fn length(&self) -> u64 {
        self.length
    }

    /// Limits each read to `piece_bytes` and disables read-ahead, which is slower but needs little
    /// memory. Call it before the first read.
    pub fn narrow(&mut self, piece_bytes: NonZeroU64) {
        self.piece_bytes = Some(piece_bytes);
    }

    /// Frees what was read ahead. The reader goes on from its position as after [`Self::narrow`], or with `None` reads ahead again.
    pub fn restart(&mut self, piece_bytes: Option<NonZeroU64>) {
        self.piece_bytes = piece_bytes;
        self.upcoming.clear();
        if let Some((range, _)) = self.current.take().filter(|(range, _)| range.length > 0) {
            self.pending.push_front(range);
        }
    }

    /// Prefetches the data if the range is no longer than a small key, and returns the reader.
    ///
    /// # Errors
    /// As [`Self::next`].
    pub async fn prefetched(mut self) -> Result<Self, ClientError> {
        if self.length <= super::SMALL_BYTES_MAX as u64 {
            self.fetched = self.next().await?;
        }
        Ok(self)
    }

    /// The next piece; `None` at the end.
    ///
    /// # Errors
    /// A block cannot be read from any replica, or is shorter than the key says.
    #[compile_once]
    pub async fn next(&mut self) -> Result<Option<Bytes>, ClientError> {
        if let Some(piece) = self.fetched.take() {
            return Ok(Some(piece));
        }
        loop {
            let piece = self.stored().await?;
            match &mut self.secret {
                Secret::None => return Ok(piece.map(|piece| piece.bytes)),
                Secret::Bucket(data_key) => {
                    let Some(piece) = piece else { return Ok(None) };
                    let encryption = self
                        .key
                        .encryption
                        .as_ref()
                        .ok_or(ClientError::Malformed("fileEncryptionInfo"))?;
                    let (iv, start) = encryption.stream_of(piece.block);
                    let mut cipher = Cipher::new(data_key, iv)?;
                    cipher.seek(piece.position - start);
                    return Ok(Some(cipher.apply(piece.bytes)));
                }
                Secret::Gdpr(decryptor) => {
                    let Some(piece) = piece else {
                        // `finish` returns no data on later calls, which ends the stream.
                        return Ok(Some(decryptor.finish()?).filter(|last| !last.is_empty()));
                    };
                    let bytes = decryptor.update(&piece.bytes);
                    if !bytes.is_empty() {
                        return Ok(Some(bytes));
                    }
                }
            }
        }
    }

    /// Returns the next piece of stored data, before decryption. The future is boxed so that it is
    /// compiled once here, not in every crate that awaits it.
    fn stored(&mut self) -> BoxFuture<'_, Result<Option<Piece>, ClientError>> {
        Box::pin(self.next_stored())
    }

    async fn next_stored(&mut self) -> Result<Option<Piece>, ClientError> {
        loop {
            let began = Instant::now();
            match self.step().await {
                Ok(Step::Piece(piece)) => {
                    self.retries = 0;
                    self.failing_since = None;
                    return Ok(Some(piece));
                }
                Ok(Step::BlockDone) => {}
                Ok(Step::Moved(found)) => drop(self.move_to(&found)),
                Ok(Step::End) => return Ok(None),
                Err(error) if self.may_reconnect(&error, began) => self.restart(self.piece_bytes),
                Err(error) => Box::pin(self.refresh(error)).await?,
            }
        }
    }

    /// An idle connection to a machine that has rebooted breaks at its next use, so the first such failure costs no pause.
    fn may_reconnect(&mut self, error: &BlockError, began: Instant) -> bool {
        matches!(error, BlockError::NoReplica { last, .. } if matches!(**last, BlockError::Unreachable { .. }))
            && began.elapsed() < RESET_TIME_MAX
            && !std::mem::replace(&mut self.has_reconnected, true)
    }

    async fn step(&mut self) -> Result<Step, BlockError> {
        let Some((range, reader)) = &mut self.current else { return self.open_block().await };
        if self.piece_bytes.is_none() {
            self.upcoming.advance(
                &self.client.blocks,
                &self.key,
                self.pending.iter(),
                range.length,
            );
        }
        let piece =
            match unless_moved(&self.client, &self.key, range.block, pin!(reader.next())).await {
                Ok(piece) => piece?,
                Err(found) => return Ok(Step::Moved(found)),
            };
        match piece {
            Some(piece) => {
                let position = range.position;
                range.position += piece.len() as u64;
                range.offset += piece.len() as u64;
                range.length = range.length.saturating_sub(piece.len() as u64);
                Ok(Step::Piece(Piece { block: range.block, position, bytes: piece }))
            }
            None if range.length == 0 => {
                self.current = None;
                Ok(Step::BlockDone)
            }
            None => Err(BlockError::Location {
                block: self.key.locations[range.block].block,
                message: "the block is shorter than its length in the key's metadata",
            }),
        }
    }

    async fn open_block(&mut self) -> Result<Step, BlockError> {
        let Some(range) = self.pending.front().cloned() else { return Ok(Step::End) };
        let (blocks, replication) = (&self.client.blocks, self.key.summary.replication);
        // If this fails or is cancelled, the later blocks must not take the place of this one.
        let mut upcoming = std::mem::take(&mut self.upcoming);
        let begun = upcoming.pop();
        if self.piece_bytes.is_none() {
            upcoming.advance(blocks, &self.key, self.pending.iter().skip(1), range.length);
        }
        let (location, Range { offset, length, .. }) =
            (&self.key.locations[range.block], range.clone());
        let opening = pin!(async {
            match OptionFuture::from(begun.map(Opening::reader)).await.flatten() {
                Some(opened) => opened,
                None => Reader::open(blocks, location, replication, offset, length).await,
            }
        });
        let mut reader = match unless_moved(&self.client, &self.key, range.block, opening).await {
            Ok(opened) => opened?,
            Err(found) => return Ok(Step::Moved(found)),
        };
        if let Some(bytes) = self.piece_bytes {
            reader.narrow(bytes);
        }
        self.pending.pop_front();
        (self.current, self.upcoming) = (Some((range, reader)), upcoming);
        Ok(Step::BlockDone)
    }

    /// Refetches the block locations after a read error, so that the read resumes at the failed
    /// position.
    async fn refresh(&mut self, error: BlockError) -> Result<(), ClientError> {
        // The Ozone Manager may take long to find that a block has no replica. Once it has
        // refreshed the location, further retries would give the same result.
        let began = *self.failing_since.get_or_insert_with(Instant::now);
        let is_lost = matches!(error, BlockError::Location { .. })
            && self.retries > 0
            && began.elapsed() >= LOST_WAIT;
        if is_lost || self.retries >= self.client.settings.read_retries_max {
            return Err(error.into());
        }
        self.retries += 1;
        let summary = &self.key.summary;
        self.client.om.notify_observer(&format!(
            "/{}/{}/{}: {error}",
            summary.volume, summary.bucket, summary.name
        ));
        // An outdated location needs no pause, so the first lookup comes before it.
        let (is_first, (block, failed)) = (self.retries == 1, self.next_block());
        let failed = failed.to_vec();
        if !is_first {
            tokio::time::sleep(self.client.settings.read_retry_interval).await;
        }
        let version_id = self.key.metadata.get(VERSION_ID).cloned();
        let current = self.look_up(None).await;
        let is_found = match (current, version_id) {
            (Ok(current), _) if self.move_to(&current) => true,
            // The version being read may have become noncurrent, or may have been noncurrent from
            // the start.
            (_, Some(id)) => self.look_up(Some(id)).await.is_ok_and(|found| self.move_to(&found)),
            (current, None) => current.map(|_| false)?,
        };
        if !is_found {
            return Err(error.into());
        }
        // The same datanodes accept a new token at once, and have the block that has replaced a merged one.
        let (next, replicas) = self.next_block();
        let is_same = next == block && !moved::has_new_address(&failed, replicas);
        if is_first && is_same && !error.is_token_refused() {
            tokio::time::sleep(self.client.settings.read_retry_interval).await;
        }
        Ok(())
    }

    /// The block and the datanodes that should have the next byte.
    fn next_block(&self) -> (Option<LocalId>, &[Node]) {
        let range = self.current.as_ref().map(|(range, _)| range).or(self.pending.front());
        let location = range.map(|range| &self.key.locations[range.block]);
        (location.map(|it| it.block.local), location.map_or(&[], moved::replicas))
    }

    async fn look_up(&self, version_id: Option<String>) -> Result<Key, ClientError> {
        let KeySummary { volume, bucket, name, .. } = &self.key.summary;
        self.client
            .stored_key_info(volume, bucket, name, version_id, true)
            .await
            .map(Key::from_wire)
    }

    /// Takes the newer locations that other readers of the file have found, and passes on its own.
    pub(crate) fn share_locations(&mut self, relocations: &Relocations) {
        let newer = relocations.0.lock();
        for range in &self.pending {
            let known = &mut self.key.locations[range.block];
            if let Some(found) = newer.get(&(known.block.container, known.block.local)) {
                (known.pipeline, known.token) = (found.pipeline.clone(), found.token.clone());
            }
        }
        self.relocations = Some(relocations.clone());
    }

    /// Switches to the block locations of `found`. Returns false if `found` has different data than
    /// the key being read.
    fn move_to(&mut self, found: &Key) -> bool {
        self.upcoming.clear();
        if let Some((range, _)) = self.current.take() {
            self.pending.push_front(range);
        }
        let (old, new) = (&self.key.summary, &found.summary);
        // Only a conversion changes the replication config of a key and keeps its generation.
        if (self.key.generation, old.data_size) == (found.generation, new.data_size)
            && old.replication != new.replication
        {
            return self.switch_to(found.clone());
        }
        // An open file may have grown, and the Ozone Manager does not know the length of its last block.
        let id = |at: &BlockLocation| (at.block.container, at.block.local);
        let by_id: HashMap<_, _> = found.locations.iter().map(|found| (id(found), found)).collect();
        if let Some(Relocations(shared)) = &self.relocations {
            let known = self.key.locations.iter().map(id);
            shared.lock().extend(known.filter_map(|id| Some((id, (*by_id.get(&id)?).clone()))));
        }
        let has_blocks = self.pending.iter().all(|range| {
            let known = &mut self.key.locations[range.block];
            let Some(found) = by_id.get(&id(known)) else { return false };
            (known.pipeline, known.token) = (found.pipeline.clone(), found.token.clone());
            true
        });
        if has_blocks || self.key.growth().is_none_or(|growth| Some(growth) != found.growth()) {
            return has_blocks;
        }
        let mut merged = found.clone();
        if let Some(last) = merged.locations.last_mut()
            && let Some(known) = self.key.locations.iter().rfind(|it| id(it) == id(last))
            && known.length > last.length
        {
            merged.summary.data_size += known.length - last.length;
            (last.length, last.block) = (known.length, known.block);
        }
        self.switch_to(merged)
    }

    /// Goes on with a key that has the same bytes in other blocks. Returns false if it ends too early.
    fn switch_to(&mut self, key: Key) -> bool {
        let length = |ranges: &VecDeque<Range>| ranges.iter().map(|it| it.length).sum::<u64>();
        let position = self.pending.front().map_or(0, |range| range.position);
        let rest = ranges(&key.locations, position, length(&self.pending));
        let is_whole = length(&rest) == length(&self.pending);
        if is_whole {
            (self.pending, self.key) = (rest, key);
        }
        is_whole
    }
}

/// A piece of stored data, before decryption.
struct Piece {
    /// The index of the piece's block in the key's locations.
    block: usize,
    /// The offset of the piece's first byte within the key.
    position: u64,
    bytes: Bytes,
}

enum Step {
    Piece(Piece),
    BlockDone,
    /// The block is no longer at the addresses that were read from.
    Moved(Box<Key>),
    End,
}

#[cfg(test)]
mod tests {
    use hdds_types::BlockId;

    use super::*;

    /// A key of 30 bytes with these blocks and this property.
    fn key(blocks: &[u64], (name, value): (&str, &str)) -> Key {
        let block = |length: &u64| {
            let mut block = om_proto::KeyLocation { length: *length, ..Default::default() };
            block.block_id.container_block_id.container_id = 1;
            block
        };
        let key_locations = blocks.iter().map(block).collect();
        Key::from_wire(om_proto::KeyInfo {
            data_size: 30,
            key_location_list: vec![om_proto::KeyLocationList {
                key_locations,
                ..Default::default()
            }],
            metadata: vec![hdds_proto::hdds::KeyValue {
                key: name.into(),
                value: Some(value.into()),
            }],
            ..Default::default()
        })
    }

    #[test]
    fn no_byte_of_a_closed_key_that_lacks_blocks_is_read() {
        for (offset, length) in [(0, u64::MAX), (0, 1), (15, 1), (29, 5)] {
            let reads =
                |blocks, property| key(blocks, property).check_blocks(offset, length).is_ok();
            assert!(reads(&[10, 20], ("", "")) && reads(&[10, 10], ("hsyncClientId", "1")));
            assert!(!reads(&[10, 10], ("", "")) && !reads(&[], ("", "")));
        }
    }

    #[test]
    fn a_block_list_that_is_limited_to_an_extent_must_cover_the_range() {
        let key = key(&[10], (om_proto::object::FIRST_BLOCK_OFFSET, "10"));
        assert!(key.check_blocks(10, 10).is_ok() && key.check_blocks(10, 11).is_err());
    }

    #[test]
    fn a_range_is_cut_along_the_blocks() {
        let locations: Vec<_> = [10, 5, 20]
            .map(|length| BlockLocation {
                block: BlockId { container: ContainerId(1), local: LocalId(length), bcsid: 0 },
                offset: 0,
                length,
                token: None,
                pipeline: None,
            })
            .to_vec();
        let cut = |offset, length| {
            let found = ranges(&locations, offset, length);
            found.iter().map(|r| (r.block, r.offset, r.length)).collect::<Vec<_>>()
        };
        assert_eq!(cut(0, 35), [(0, 0, 10), (1, 0, 5), (2, 0, 20)]);
        assert_eq!(cut(12, 10), [(1, 2, 3), (2, 0, 7)]);
        assert_eq!(cut(30, u64::MAX), [(2, 15, 5)]);
        assert_eq!(cut(35, 1), []);
        assert_eq!(cut(3, 0), []);
    }
}
