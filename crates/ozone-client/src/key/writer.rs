//! Writing a key: a small one with one request (`small.rs`), any other as an open key (`open_key.rs`).
//!
//! Until [`KeyWriter::close`] no reader sees the key; a writer that is dropped, or whose commit is
//! rejected, aborts it in the background: see [`OzoneClient::clean_up`].

use std::collections::BTreeMap;

use bytes::Bytes;
use compile_once::compile_once;
use futures_util::future::BoxFuture;
use hdds_client::block::any::checksumming_like;
use hdds_types::ReplicationConfig;
use om_proto::{CreateFileRequest, KeyArgs};

use super::gdpr::{self, Encryptor};
use super::open_key::OpenKey;
use super::small::{SmallKey, is_buffered, is_small};
use super::{Key, KeySummary, key_args};
use crate::bucket::pairs;
use crate::{ClientError, OzoneClient, names, replication};

/// The first version of Ozone Managers that heed the expected generation (`OzoneManagerVersion.ATOMIC_REWRITE_KEY`).
const ATOMIC_REWRITE_VERSION: i32 = 6;

/// [`KeyWriter::flush_gathered`] writes multiples of this many bytes, which keeps checksums aligned and chunk lists short.
pub const SHORT_CHUNK_BYTES: usize = 256 << 10;

/// The properties of a key to create.
#[derive(Clone, Debug, Default)]
pub struct NewKey {
    /// The expected size in bytes, or 0 if unknown. The OM preallocates blocks for this size.
    pub size: u64,
    /// Replication; the bucket or the server decides if not given.
    pub replication: Option<ReplicationConfig>,
    /// Custom key-value metadata.
    pub metadata: BTreeMap<String, String>,
    /// Replace the key only if it is of this generation. With 0, write it only if it does not exist.
    pub expected_generation: Option<u64>,
}

/// A precondition on the existing key for a conditional write. The Ozone Manager checks it when the
/// key is opened and again at the commit.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub enum Condition {
    /// The write is unconditional.
    #[default]
    None,
    /// The key must not exist.
    Absent,
    /// The existing key must have this ETag.
    ETag(String),
    /// The existing key must have this generation.
    Generation(u64),
}

/// The generation of a key that does not exist (`EXPECTED_GEN_CREATE_IF_NOT_EXISTS`).
pub(crate) const ABSENT: u64 = 0;

impl Condition {
    pub(super) fn put_into(self, args: &mut KeyArgs) {
        match self {
            Self::None => {}
            Self::Absent => args.expected_data_generation = Some(ABSENT),
            Self::ETag(etag) => args.expected_e_tag = Some(etag),
            Self::Generation(number) => args.expected_data_generation = Some(number),
        }
    }
}

/// Writes one key. Once a call has failed to store data, or was cancelled while it did, all writes, hsyncs and the close fail.
pub struct KeyWriter(State);

enum State {
    /// The key is buffered as a small key, and the OM does not know it yet.
    Small(Box<SmallKey>),
    /// The key is open on the OM, and its data is streamed to blocks.
    Open(Box<OpenKey>),
}

impl OzoneClient {
    /// Opens a key for writing.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn create_key(
        &self,
        volume: &str,
        bucket: &str,
        key: &str,
        mut new: NewKey,
    ) -> Result<KeyWriter, ClientError> {
        let gdpr = gdpr::encryptor(&mut new.metadata);
        let (args, create) = self.opening(volume, bucket, key, &new)?;
        self.create(args, create, new.metadata, gdpr).await
    }

    /// Opens a key for writing like [`Self::create_key`], with tags, and only if `condition` holds.
    ///
    /// # Errors
    /// `KEY_ALREADY_EXISTS`, `KEY_NOT_FOUND`, `ETAG_MISMATCH`, at its end `ATOMIC_WRITE_CONFLICT`,
    /// or see [`ClientError`].
    #[compile_once]
    pub async fn create_key_if(
        &self,
        volume: &str,
        bucket: &str,
        key: &str,
        mut new: NewKey,
        tags: BTreeMap<String, String>,
        condition: Condition,
    ) -> Result<KeyWriter, ClientError> {
        let gdpr = gdpr::encryptor(&mut new.metadata);
        let (args, mut create) = self.opening(volume, bucket, key, &new)?;
        create.tags = pairs(tags);
        condition.put_into(&mut create);
        self.create(args, create, new.metadata, gdpr).await
    }

    /// Opens a part of a multipart upload for writing.
    pub(super) async fn create_in(&self, args: KeyArgs) -> Result<KeyWriter, ClientError> {
        let create =
            KeyArgs { tell_upload: Some(true), owner_name: Some(self.writer()), ..args.clone() };
        self.create(args, create, BTreeMap::new(), None).await
    }

    async fn create(
        &self,
        args: KeyArgs,
        create: KeyArgs,
        metadata: BTreeMap<String, String>,
        gdpr: Option<Encryptor>,
    ) -> Result<KeyWriter, ClientError> {
        if is_buffered(&args)
            && gdpr.is_none()
            && args.multipart_number.is_none()
            && let Some(block) = self.ahead.take(self, &create)
        {
            return Ok(SmallKey::new(self, args, create, metadata, block).into());
        }
        // Boxed to keep the future small for small keys, hundreds of which are in flight and skip
        // this step.
        Ok(Box::pin(self.open_key(args, create, metadata, gdpr)).await?.into())
    }

    /// Opens a key for rewriting its data with another replication. Its properties, tags, parts and checksum type stay. The writer
    /// syncs the new blocks before it commits, and fails to close if another client wrote the key meanwhile. Read the data with
    /// [`Self::verifying`].
    ///
    /// # Errors
    /// The Ozone Manager is too old to guard that, the key is open after an hsync, or see [`ClientError`].
    pub async fn rewrite_key(
        &self,
        key: &Key,
        replication: ReplicationConfig,
    ) -> Result<KeyWriter, ClientError> {
        if self.om_version().await? < ATOMIC_REWRITE_VERSION {
            let text =
                "This Ozone Manager is too old to rewrite keys safely: upgrade it to 2.0 first";
            return Err(ClientError::Invalid(text.to_owned()));
        }
        if key.is_hsynced() {
            let name = &key.summary.name;
            let text = format!("Failed to rewrite key {name}: it is open for writing");
            return Err(ClientError::Invalid(text));
        }
        let mut new = NewKey {
            size: key.summary.data_size,
            replication: Some(replication),
            metadata: self.metadata_with_parts(key).await?,
            expected_generation: Some(key.generation),
        };
        let gdpr = gdpr::encryptor(&mut new.metadata);
        let KeySummary { volume, bucket, name, .. } = &key.summary;
        let (args, create) = self.opening(volume, bucket, name, &new)?;
        // Omit the owner if it is the writer, because naming the writer would request an overwrite.
        let owner_name = key.summary.owner.clone().filter(|owner| *owner != self.writer());
        let create = KeyArgs { tags: pairs(key.tags.clone()), owner_name, ..create };
        let mut client = self.clone();
        if let Some(first) = key.locations.iter().find(|block| block.length > 0) {
            let like = checksumming_like(&self.blocks, first, key.summary.replication);
            client.blocks = Box::pin(like).await?;
        }
        let mut open = Box::pin(client.open_key(args, create, new.metadata, gdpr)).await?;
        open.sync_before_commit();
        Ok(open.into())
    }

    /// Opens a file for writing: as [`Self::create_key`], with the rules of a file system.
    /// `recursive` makes missing parents, `overwrite` replaces a file that exists.
    ///
    /// # Errors
    /// `FILE_ALREADY_EXISTS`, `DIRECTORY_NOT_FOUND`, or see [`ClientError`].
    #[compile_once]
    pub async fn create_file(
        &self,
        volume: &str,
        bucket: &str,
        path: &str,
        new: NewKey,
        recursive: bool,
        overwrite: bool,
    ) -> Result<KeyWriter, ClientError> {
        let (args, create) = self.opening(volume, bucket, path, &new)?;
        let create = CreateFileRequest {
            key_args: KeyArgs { latest_version_location: Some(true), ..create },
            is_recursive: recursive,
            is_overwrite: overwrite,
            client_id: None,
        };
        Ok(Box::pin(self.open_file(args, create, new.metadata)).await?.into())
    }

    /// A writer that needs one request to the Ozone Manager, if the key is small and a block is reserved.
    pub(crate) fn small_key(
        &self,
        volume: &str,
        bucket: &str,
        key: &str,
        new: &NewKey,
    ) -> Result<Option<KeyWriter>, ClientError> {
        let (args, create) = self.opening(volume, bucket, key, new)?;
        let block = is_buffered(&args).then(|| self.ahead.take(self, &create)).flatten();
        Ok(block.map(|block| SmallKey::new(self, args, create, new.metadata.clone(), block).into()))
    }

    /// Validates the names, and returns the `KeyArgs` shared by all requests for a new key and the
    /// fuller ones for the request that opens it.
    fn opening(
        &self,
        volume: &str,
        bucket: &str,
        key: &str,
        new: &NewKey,
    ) -> Result<(KeyArgs, KeyArgs), ClientError> {
        names::check_volume(volume)?;
        names::check_bucket(bucket)?;
        if new.expected_generation.is_none_or(|generation| generation == ABSENT) {
            names::check_new_key(key)?;
        }
        let mut args = KeyArgs {
            data_size: (new.size > 0).then_some(new.size),
            is_multipart_key: Some(false),
            sort_datanodes: Some(false),
            ..key_args(volume, bucket, key)
        };
        if let Some(replication) = new.replication {
            put_replication(&mut args, replication);
        }
        let mut metadata = new.metadata.clone();
        // Metadata copied from an hsynced file must not mark the new key as open.
        metadata.retain(|name, _| !om_proto::open_file::is_mark(name));
        let create = KeyArgs {
            metadata: pairs(metadata),
            owner_name: Some(self.writer()),
            expected_data_generation: new.expected_generation,
            // A factor without a type asks for replicas in place of the bucket's erasure coding. Java Ozone ignores it.
            factor: if args.r#type.is_none() && is_small(&args) {
                replication::to_fields(ReplicationConfig::DEFAULT).factor
            } else {
                args.factor
            },
            ..args.clone()
        };
        Ok((args, create))
    }
}

pub(super) fn put_replication(args: &mut KeyArgs, replication: ReplicationConfig) {
    let fields = replication::to_fields(replication);
    args.r#type = Some(fields.kind);
    args.factor = fields.factor;
    args.ec_replication_config = fields.ec;
}

pub(super) fn earlier_write_failed(args: &KeyArgs) -> ClientError {
    ClientError::Invalid(format!("Failed to write key {}: an earlier write failed", args.key_name))
}

impl From<SmallKey> for KeyWriter {
    fn from(key: SmallKey) -> Self {
        Self(State::Small(Box::new(key)))
    }
}

impl From<OpenKey> for KeyWriter {
    fn from(key: OpenKey) -> Self {
        Self(State::Open(Box::new(key)))
    }
}

impl KeyWriter {
    /// Replication of the key, as the server decided.
    pub fn replication(&self) -> ReplicationConfig {
        match &self.0 {
            State::Small(key) => key.replication(),
            State::Open(key) => key.replication,
        }
    }

    /// Returns the metadata of the multipart upload that this part belongs to. It is empty with a
    /// Java Ozone Manager, which does not report it.
    pub fn upload_properties(&self) -> &BTreeMap<String, String> {
        static NONE: BTreeMap<String, String> = BTreeMap::new();
        match &self.0 {
            State::Small(_) => &NONE,
            State::Open(key) => &key.upload_properties,
        }
    }

    /// Sets a metadata entry that is known only after the data was written, such as a checksum.
    pub fn set_property(&mut self, name: &str, value: String) {
        let metadata = match &mut self.0 {
            State::Small(key) => &mut key.metadata,
            State::Open(key) => &mut key.metadata,
        };
        metadata.insert(name.to_owned(), value);
    }

    /// Appends data to the key, waiting while too much data is unacknowledged.
    ///
    /// # Errors
    /// Data could not be written although other blocks were tried.
    #[compile_once]
    pub async fn write(&mut self, data: Bytes) -> Result<(), ClientError> {
        if let State::Small(key) = &mut self.0
            && key.try_append(&data)
        {
            return Ok(());
        }
        self.append(data).await
    }

    /// Appends data, first opening the key if it was buffered as a small key. The future is boxed
    /// so that it is compiled once here, not in every crate that awaits it.
    fn append(&mut self, data: Bytes) -> BoxFuture<'_, Result<(), ClientError>> {
        Box::pin(async move {
            match &mut self.0 {
                State::Open(key) => key.write(data).await,
                State::Small(small) => {
                    *self = Box::pin(small.open(data)).await?.into();
                    Ok(())
                }
            }
        })
    }

    /// Makes what was written durable and visible to readers; the key stays open. If the writer is dropped afterwards,
    /// the key keeps those data until its lease is recovered. If the Ozone Manager loses the key or one of its blocks, as by a restore
    /// or a deletion, hsyncs fail after about 5 s.
    ///
    /// # Errors
    /// Data could not be written, the Ozone Manager has hsync disabled, or this is a part, a new erasure-coded key or a key under GDPR.
    pub async fn hsync(&mut self) -> Result<(), ClientError> {
        loop {
            match &mut self.0 {
                State::Open(key) => return Box::pin(key.hsync()).await,
                State::Small(_) => self.append(Bytes::new()).await?,
            }
        }
    }

    /// Whether [`Self::hsync`] works.
    pub fn supports_hsync(&self) -> bool {
        match &self.0 {
            State::Open(key) => key.supports_hsync(),
            State::Small(key) => !matches!(key.replication(), ReplicationConfig::Ec(_)),
        }
    }

    /// Makes [`Self::hsync`] work for a new erasure-coded file that has a lease. Each call then ends a block group, which is slow.
    pub fn sync_block_groups(&mut self) {
        if let State::Open(key) = &mut self.0 {
            key.sync_block_groups();
        }
    }

    /// Gives the hint of [`NewKey::size`] to a key that was opened without it.
    pub(crate) fn expecting(mut self, size: u64) -> Self {
        if let State::Open(key) = &mut self.0 {
            key.expect_bytes(size);
        }
        self
    }

    /// Makes the next [`Self::hsync`] update the length that listings show. Otherwise only the first one in each block does.
    pub fn report_with_next_hsync(&mut self) {
        if let State::Open(key) = &mut self.0 {
            key.report_with_next_hsync();
        }
    }

    /// Allocates a block for the next write now, unless there is one.
    ///
    /// # Errors
    /// A quota is full, the key is no longer open, or see [`ClientError`].
    pub async fn reserve_block(&mut self) -> Result<(), ClientError> {
        match &mut self.0 {
            State::Open(key) => key.reserve_block().await,
            State::Small(_) => Ok(()),
        }
    }

    /// The bytes that wait for their chunk or stripe to fill; 0 for a small key.
    pub fn gathered_bytes(&self) -> u64 {
        match &self.0 {
            State::Open(key) => key.gathered_bytes(),
            State::Small(_) => 0,
        }
    }

    /// Waits until the complete chunks or stripes are acknowledged, which frees their memory. Nothing becomes visible.
    ///
    /// # Errors
    /// Data could not be written although other blocks were tried.
    pub async fn flush(&mut self) -> Result<(), ClientError> {
        match &mut self.0 {
            State::Open(key) => Box::pin(key.flush()).await,
            State::Small(_) => Ok(()),
        }
    }

    /// Like [`Self::flush`], but keeps less than [`SHORT_CHUNK_BYTES`]: it writes a short chunk, or ends the block group.
    ///
    /// # Errors
    /// See [`Self::flush`].
    pub async fn flush_gathered(&mut self) -> Result<(), ClientError> {
        match &mut self.0 {
            State::Open(key) => Box::pin(key.flush_gathered()).await,
            State::Small(_) => Ok(()),
        }
    }

    /// Does the part of [`Self::close`] that needs no properties: writes what is left and waits for the replicas. Further data
    /// would begin a new block.
    ///
    /// # Errors
    /// Data could not be written although other blocks were tried.
    pub fn finish_blocks(&mut self) -> BoxFuture<'_, Result<(), ClientError>> {
        match &mut self.0 {
            State::Open(key) => Box::pin(key.finish_blocks()),
            State::Small(_) => Box::pin(std::future::ready(Ok(()))),
        }
    }

    /// Writes what is left, waits for the replicas and makes the key visible.
    ///
    /// # Errors
    /// Data could not be written, or the Ozone Manager rejects the commit.
    pub async fn close(self) -> Result<(), ClientError> {
        self.finish().await.map(drop)
    }

    /// Commits the key like [`Self::close`], and returns its version id if the bucket has
    /// versioning.
    ///
    /// # Errors
    /// See [`Self::close`].
    #[compile_once]
    pub async fn close_version(self) -> Result<Option<String>, ClientError> {
        self.finish().await
    }

    /// Closes a file that was opened for append at the length that it had then. Unlike [`Self::close`], this is safe after a failed
    /// write, and unlike a lease recovery, it cannot affect another writer.
    ///
    /// # Errors
    /// This is no append, it has hsynced new data, or it has lost its lease.
    pub async fn abort_append(self) -> Result<(), ClientError> {
        if let State::Open(mut key) = self.0
            && key.discard_appended()
        {
            return Box::pin(key.close()).await.map(drop);
        }
        let text = "Failed to abort the append: the key is new, or appended data were hsynced";
        Err(ClientError::Invalid(text.to_owned()))
    }

    fn finish(self) -> BoxFuture<'static, Result<Option<String>, ClientError>> {
        match self.0 {
            State::Small(mut key) => Box::pin(async move { key.close().await }),
            State::Open(mut key) => Box::pin(async move { key.close().await }),
        }
    }
}
