//! Writing a key: open it, fill blocks, commit it.
//!
//! ```text
//!  CreateKey ─► open key + first blocks ─► BlockWriter … full ─► next block (AllocateBlock) … ─► CommitKey
//!                                              └─ failed ─► exclude, next block, send again what
//!                                                           is not acknowledged
//! ```
//! Until [`KeyWriter::close`] no reader sees the key; a writer that is dropped, or whose commit is
//! rejected, aborts it in the background: see [`OzoneClient::clean_up`].

use std::collections::{BTreeMap, VecDeque};
use std::time::Instant;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use hdds_client::{BlockError, BlockLocation, BlockWriter, Chunk, Exclude, ExcludeList};
use hdds_proto::hdds;
use hdds_types::{BlockId, ReplicationConfig};
use om_proto::abort::OpenKeyId;
use om_proto::{
    AllocateBlockRequest, CreateFileRequest, CreateKeyRequest, KeyArgs, KeyInfo, KeyLocation,
    MultipartCommitUploadPartRequest, OmRequest, Type,
};

use super::abort::AbortOnDrop;
use super::encryption::Cipher;
use super::gdpr::{self, Encryptor};
use super::lease::HSYNC_CLIENT;
use super::retries::Retries;
use super::small::{SMALL_BYTES_MAX, Unopened};
use super::{Key, KeySummary, key_args, location};
use crate::bucket::pairs;
use crate::{ClientError, OzoneClient, names, replication};

/// The first version of Ozone Managers that heed the expected generation (`OzoneManagerVersion.ATOMIC_REWRITE_KEY`).
const ATOMIC_REWRITE_VERSION: i32 = 6;

/// What a new key should be like.
#[derive(Clone, Debug, Default)]
pub struct NewKey {
    /// Bytes that will come, if known: the server reserves blocks for them at once.
    pub size: u64,
    /// Replication; the bucket or the server decides if not given.
    pub replication: Option<ReplicationConfig>,
    /// Free properties.
    pub metadata: BTreeMap<String, String>,
    /// Replace the key only if it is of this generation.
    pub expected_generation: Option<u64>,
}

/// What must hold of a key that exists already; the Ozone Manager looks when the key is opened, and again when it is closed.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub enum Condition {
    /// Nothing.
    #[default]
    None,
    /// There is none.
    Absent,
    /// It has this ETag.
    ETag(String),
    /// It is of this generation.
    Generation(u64),
}

/// The generation of a key that does not exist (`EXPECTED_GEN_CREATE_IF_NOT_EXISTS`).
const ABSENT: u64 = 0;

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

/// Writes one key.
pub struct KeyWriter {
    pub(super) client: OzoneClient,
    pub(super) args: Box<KeyArgs>,
    /// Session of the open key.
    pub(super) session: u64,
    pub(super) replication: ReplicationConfig,
    pub(super) metadata: BTreeMap<String, String>,
    secret: Secret,
    /// Blocks reserved but not begun.
    reserved: VecDeque<BlockLocation>,
    current: Option<Box<BlockWriter>>,
    done: Vec<(BlockId, u64)>,
    /// Bytes that do not fill a chunk yet.
    buffer: Chunk,
    /// Of the upload, if this is a part.
    upload_properties: BTreeMap<String, String>,
    pub(super) exclude: ExcludeList,
    retries: Retries,
    /// A small key that is not open yet.
    unopened: Option<Box<Unopened>>,
    /// Of a key that is open.
    abort: Option<Box<AbortOnDrop>>,
}

/// What bytes go through before they are stored.
enum Secret {
    /// Nothing.
    None,
    /// Of a key under GDPR.
    Law(Box<Encryptor>),
    /// Of a key in an encrypted bucket.
    Bucket(Box<Cipher>),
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
        let law = gdpr::encryptor(&mut new.metadata);
        let (args, create) = self.opening(volume, bucket, key, &new)?;
        self.create(args, create, new.metadata, law).await
    }

    /// As [`Self::create_key`], with tags, if a condition holds.
    ///
    /// # Errors
    /// `KEY_ALREADY_EXISTS`, `KEY_NOT_FOUND`, `ETAG_MISMATCH`, at its end `ATOMIC_WRITE_CONFLICT`, or see [`ClientError`].
    pub async fn create_key_if(
        &self,
        volume: &str,
        bucket: &str,
        key: &str,
        mut new: NewKey,
        tags: BTreeMap<String, String>,
        condition: Condition,
    ) -> Result<KeyWriter, ClientError> {
        let law = gdpr::encryptor(&mut new.metadata);
        let (args, mut create) = self.opening(volume, bucket, key, &new)?;
        create.tags = pairs(tags);
        condition.put_into(&mut create);
        self.create(args, create, new.metadata, law).await
    }

    /// A part of an upload.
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
        law: Option<Encryptor>,
    ) -> Result<KeyWriter, ClientError> {
        if is_small(&args)
            && law.is_none()
            && args.multipart_number.is_none()
            && let Some(block) = self.ahead.take(self, &create)
        {
            return Ok(self.unopened(args, metadata, Unopened { block, create }));
        }
        // Boxed, as all that small keys do without: hundreds of them are in flight.
        Box::pin(self.open(args, create, metadata, law)).await
    }

    async fn open(
        &self,
        args: KeyArgs,
        create: KeyArgs,
        metadata: BTreeMap<String, String>,
        law: Option<Encryptor>,
    ) -> Result<KeyWriter, ClientError> {
        let request = OmRequest {
            cmd_type: Type::CreateKey.into(),
            create_key_request: Some(Box::new(CreateKeyRequest {
                key_args: create,
                ..Default::default()
            })),
            ..Default::default()
        };
        let response = self.om.submit_patiently(request).await?;
        let created = response.create_key_response.ok_or(ClientError::Malformed("createKey"))?;
        let version = created.open_version.unwrap_or_default();
        let opened = self.opened(args, metadata, created.key_info, created.id, version, law);
        let upload_properties = crate::volume::metadata(created.upload_properties);
        Ok(KeyWriter { upload_properties, ..opened.await? })
    }

    /// Opens a key for rewriting its data with another replication. Its properties, tags and parts stay; the writer
    /// fails to close if somebody else wrote the key meanwhile.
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
        let law = gdpr::encryptor(&mut new.metadata);
        let KeySummary { volume, bucket, name, .. } = &key.summary;
        let (args, create) = self.opening(volume, bucket, name, &new)?;
        let create = KeyArgs { tags: pairs(key.tags.clone()), ..create };
        self.create(args, create, new.metadata, law).await
    }

    /// Opens a file for writing: as [`Self::create_key`], with the rules of a file system.
    /// `recursive` makes missing parents, `overwrite` replaces a file that exists.
    ///
    /// # Errors
    /// `FILE_ALREADY_EXISTS`, `DIRECTORY_NOT_FOUND`, or see [`ClientError`].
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
        // A file that replaces whatever is there is a key like any other.
        if recursive
            && overwrite
            && is_small(&args)
            && let Some(block) = self.ahead.take(self, &create)
        {
            return Ok(self.unopened(args, new.metadata, Unopened { block, create }));
        }
        let create = CreateFileRequest {
            key_args: KeyArgs { latest_version_location: Some(true), ..create },
            is_recursive: recursive,
            is_overwrite: overwrite,
            client_id: None,
        };
        Box::pin(self.open_file(args, create, new.metadata)).await
    }

    async fn open_file(
        &self,
        args: KeyArgs,
        create: CreateFileRequest,
        metadata: BTreeMap<String, String>,
    ) -> Result<KeyWriter, ClientError> {
        let request = OmRequest {
            cmd_type: Type::CreateFile.into(),
            create_file_request: Some(Box::new(create)),
            ..Default::default()
        };
        let response = self.om.submit_patiently(request).await?;
        let created = response.create_file_response.ok_or(ClientError::Malformed("createFile"))?;
        let version = created.open_version.unwrap_or_default();
        self.opened(args, metadata, created.key_info, created.id, version, None).await
    }

    /// What every request about the new key says, and what the one that opens it adds.
    fn opening(
        &self,
        volume: &str,
        bucket: &str,
        key: &str,
        new: &NewKey,
    ) -> Result<(KeyArgs, KeyArgs), ClientError> {
        names::check_volume(volume)?;
        names::check_bucket(bucket)?;
        if new.expected_generation.is_none() {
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
        // The copy of an open file is not open.
        metadata.remove(HSYNC_CLIENT);
        let create = KeyArgs {
            metadata: pairs(metadata),
            // A rewritten key keeps its owner.
            owner_name: new.expected_generation.is_none().then(|| self.writer()),
            expected_data_generation: new.expected_generation,
            ..args.clone()
        };
        Ok((args, create))
    }

    /// The writer of a key that the server has opened.
    async fn opened(
        &self,
        mut args: KeyArgs,
        metadata: BTreeMap<String, String>,
        info: Option<KeyInfo>,
        session: Option<u64>,
        version: u64,
        law: Option<Encryptor>,
    ) -> Result<KeyWriter, ClientError> {
        let info = info.ok_or(ClientError::Malformed("keyInfo"))?;
        let session = session.ok_or(ClientError::Malformed("the session of the open key"))?;
        let abort = Some(Box::new(AbortOnDrop::new(self, OpenKeyId::new(&info, session))));
        let ec = info.ec_replication_config.as_ref();
        let replication = hdds_proto::convert::replication(info.r#type, info.factor, ec)
            .ok_or(ClientError::Malformed("a known replication"))?;
        if !matches!(replication, ReplicationConfig::Ratis(_)) {
            let text = format!("keys of replication {replication} cannot be written yet");
            return Err(ClientError::Invalid(text));
        }
        put_replication(&mut args, replication);
        let secret = match &info.file_encryption_info {
            Some(file) => Secret::Bucket(Box::new(Box::pin(self.cipher(file)).await?)),
            None => law.map(Box::new).map_or(Secret::None, Secret::Law),
        };
        let newest = info.key_location_list.last();
        // Blocks of other versions are those of the key that is overwritten.
        let reserved = newest
            .map(|list| &list.key_locations[..])
            .unwrap_or_default()
            .iter()
            .filter(|block| block.create_version.unwrap_or_default() == version)
            .map(location)
            .collect();
        Ok(KeyWriter {
            session,
            secret,
            reserved,
            abort,
            ..self.key_writer(args, replication, metadata)
        })
    }

    /// The writer of a small key for which there is a block.
    fn unopened(
        &self,
        args: KeyArgs,
        metadata: BTreeMap<String, String>,
        unopened: Unopened,
    ) -> KeyWriter {
        let replication = unopened.block.replication;
        let writer = self.key_writer(args, replication, metadata);
        KeyWriter { unopened: Some(Box::new(unopened)), ..writer }
    }

    /// The writer of a key without session and blocks.
    fn key_writer(
        &self,
        args: KeyArgs,
        replication: ReplicationConfig,
        metadata: BTreeMap<String, String>,
    ) -> KeyWriter {
        KeyWriter {
            client: self.clone(),
            args: Box::new(args),
            session: 0,
            replication,
            metadata,
            secret: Secret::None,
            reserved: VecDeque::new(),
            current: None,
            done: Vec::new(),
            buffer: Chunk::default(),
            upload_properties: BTreeMap::new(),
            exclude: ExcludeList::default(),
            retries: Retries::default(),
            unopened: None,
            abort: None,
        }
    }
}

/// Whether a key is said to be small.
fn is_small(args: &KeyArgs) -> bool {
    (1..=SMALL_BYTES_MAX as u64).contains(&args.data_size.unwrap_or(0))
}

pub(super) fn put_replication(args: &mut KeyArgs, replication: ReplicationConfig) {
    let fields = replication::to_fields(replication);
    args.r#type = Some(fields.kind);
    args.factor = fields.factor;
    args.ec_replication_config = fields.ec;
}

impl KeyWriter {
    /// Replication of the key, as the server decided.
    pub fn replication(&self) -> ReplicationConfig {
        self.replication
    }

    /// Free properties of the upload that a part belongs to, as far as the Ozone Manager tells them: those of Java do not.
    pub fn upload_properties(&self) -> &BTreeMap<String, String> {
        &self.upload_properties
    }

    /// Sets a free property that is known only after the data, such as a checksum of them.
    pub fn set_property(&mut self, name: &str, value: String) {
        self.metadata.insert(name.to_owned(), value);
    }

    /// Appends data; waits while too much is on its way.
    ///
    /// # Errors
    /// Data could not be written although other blocks were tried.
    pub async fn write(&mut self, data: Bytes) -> Result<(), ClientError> {
        let data = match &mut self.secret {
            Secret::None => data,
            Secret::Law(encryptor) => encryptor.update(&data),
            Secret::Bucket(cipher) => cipher.apply(data),
        };
        if self.unopened.is_some() && self.buffer.len() + data.len() <= SMALL_BYTES_MAX {
            self.buffer.extend(&data, SMALL_BYTES_MAX);
            return Ok(());
        }
        self.append(data).await
    }

    /// Boxed, as [`Self::finish`]: compiled here once, and not again in every crate that awaits it.
    fn append(&mut self, data: Bytes) -> BoxFuture<'_, Result<(), ClientError>> {
        Box::pin(self.append_all(data))
    }

    /// Opens a key that was not; what it has goes on from there.
    async fn open(&mut self, unopened: Box<Unopened>) -> Result<(), ClientError> {
        let (args, metadata) = (self.args.clone(), std::mem::take(&mut self.metadata));
        let opened = Box::pin(self.client.open(*args, unopened.create, metadata, None)).await?;
        let before = std::mem::replace(self, opened);
        self.exclude = before.exclude;
        self.write(Bytes::copy_from_slice(&before.buffer)).await
    }

    /// Whether data are stored as they come.
    pub(super) fn is_plain(&self) -> bool {
        matches!(self.secret, Secret::None)
    }

    async fn append_all(&mut self, mut data: Bytes) -> Result<(), ClientError> {
        if let Some(unopened) = self.unopened.take() {
            self.open(unopened).await?;
        }
        while !data.is_empty() {
            let room = self.room().await?;
            let take = data.len().min(room - self.buffer.len());
            // A small key does not need memory for a whole chunk.
            let declared = self.args.data_size.and_then(|size| usize::try_from(size).ok());
            self.buffer.extend(&data.split_to(take), room.min(declared.unwrap_or(room)));
            if self.buffer.len() == room {
                let chunk = std::mem::take(&mut self.buffer);
                self.send(chunk, false).await?;
            }
        }
        Ok(())
    }

    /// Writes what is left, waits for the replicas and makes the key visible.
    ///
    /// # Errors
    /// Data could not be written, or the Ozone Manager refuses the commit.
    pub async fn close(self) -> Result<(), ClientError> {
        self.finish().await.map(drop)
    }

    /// As [`Self::close`]; returns which version the key is, where the bucket keeps them.
    ///
    /// # Errors
    /// See [`Self::close`].
    pub async fn close_version(self) -> Result<Option<String>, ClientError> {
        self.finish().await
    }

    fn finish(self) -> BoxFuture<'static, Result<Option<String>, ClientError>> {
        Box::pin(self.finish_all())
    }

    async fn finish_all(mut self) -> Result<Option<String>, ClientError> {
        if let Secret::Law(encryptor) = &mut self.secret {
            let last = encryptor.finish();
            self.append(last).await?;
        }
        if let Some(unopened) = self.unopened.take() {
            let data = Chunk::from(&*self.buffer);
            if !data.is_empty()
                && let Some(committed) = self.put_small(&unopened, data).await?
            {
                return Ok(committed);
            }
            self.open(unopened).await?;
        }
        Box::pin(self.finish_open()).await
    }

    async fn finish_open(&mut self) -> Result<Option<String>, ClientError> {
        let rest = std::mem::take(&mut self.buffer);
        if !rest.is_empty() {
            self.room().await?;
            self.send(rest, true).await?;
        }
        self.finish_block().await?;
        match self.abort.take() {
            Some(abort) => abort.unless_committed(self.commit()).await,
            None => self.commit().await,
        }
    }

    /// Bytes that make the next chunk: the chunk size, or what is left of the block.
    async fn room(&mut self) -> Result<usize, ClientError> {
        let full = self.current.as_ref().is_some_and(|block| block.remaining() == 0);
        if full {
            self.finish_block().await?;
        }
        let chunk = self.client.settings.blocks.chunk_bytes;
        let block = self.current_block().await?;
        Ok(usize::try_from(block.remaining()).unwrap_or(chunk).min(chunk))
    }

    async fn current_block(&mut self) -> Result<&mut BlockWriter, ClientError> {
        if self.current.is_none() {
            let location = Box::pin(self.next_location()).await?;
            let writer = BlockWriter::new(&self.client.blocks, &location)?;
            return Ok(self.current.insert(Box::new(writer)));
        }
        self.current.as_deref_mut().ok_or(ClientError::Malformed("a block"))
    }

    async fn next_location(&mut self) -> Result<BlockLocation, ClientError> {
        while let Some(location) = self.reserved.pop_front() {
            let excluded = location
                .pipeline
                .as_ref()
                .is_some_and(|pipeline| self.exclude.covers(pipeline.id, location.block.container));
            if !excluded {
                return Ok(location);
            }
        }
        let allocate = AllocateBlockRequest {
            key_args: KeyArgs::clone(&self.args),
            client_id: self.session,
            exclude_list: Some(self.exclude.to_wire()),
            key_location: None,
        };
        let request = OmRequest {
            cmd_type: Type::AllocateBlock.into(),
            allocate_block_request: Some(Box::new(allocate)),
            ..Default::default()
        };
        let response = self.client.om.submit_patiently(request).await?;
        response
            .allocate_block_response
            .and_then(|found| found.key_location)
            .map(|found| location(&found))
            .ok_or(ClientError::Malformed("keyLocation"))
    }

    async fn send(&mut self, chunk: Chunk, last: bool) -> Result<(), ClientError> {
        let block = self.current_block().await?;
        match block.write_chunk(chunk, last).await {
            Ok(()) => Ok(()),
            Err(error) => self.recover(error).await,
        }
    }

    async fn finish_block(&mut self) -> Result<(), ClientError> {
        // A recovery may end with a block that has to be finished in its turn.
        while let Some(block) = &mut self.current {
            match block.finish().await {
                Ok(written) => {
                    for node in written.failed_nodes {
                        self.exclude.add(Exclude::Node(node));
                    }
                    self.done.push((written.block, written.length));
                    self.current = None;
                }
                Err(error) => self.recover(error).await?,
            }
        }
        Ok(())
    }

    /// Leaves the failed block: keeps what is acknowledged, sends the rest to other blocks.
    async fn recover(&mut self, error: BlockError) -> Result<(), ClientError> {
        let mut error = error;
        let mut again: VecDeque<Bytes> = VecDeque::new();
        loop {
            let lacks_members =
                self.current.as_ref().is_some_and(|block| !block.absent_nodes().is_empty());
            again = self.leave_block(&error, again);
            let settings = &self.client.settings;
            let patience = lacks_members.then_some(settings.blocks.ratis.leaderless_timeout);
            let retries = self.retries.count(patience, Instant::now());
            if retries > settings.write_retries_max {
                return Err(error.into());
            }
            tracing::debug!(%error, retries, "writing goes on in another block");
            tokio::time::sleep(self.client.settings.write_retry_interval).await;
            match self.send_again(&mut again).await? {
                None => return Ok(()),
                Some(next) => error = next,
            }
        }
    }

    /// Keeps further blocks of the key away from where this one has failed.
    pub(super) fn avoid(&mut self, block: &BlockWriter, error: &BlockError) {
        self.exclude.add(block.exclusion(error));
        block.absent_nodes().into_iter().for_each(|node| self.exclude.add(Exclude::Node(node)));
        self.client.blocks.forget_ring(block.pipeline());
    }

    /// Takes the failed block away; returns its unacknowledged chunks before those in `rest`.
    fn leave_block(&mut self, error: &BlockError, rest: VecDeque<Bytes>) -> VecDeque<Bytes> {
        let Some(block) = self.current.take() else { return rest };
        self.avoid(&block, error);
        let (written, unacknowledged) = block.abandon();
        if let Some(written) = written {
            self.done.push((written.block, written.length));
        }
        unacknowledged.into_iter().chain(rest).collect()
    }

    /// Sends chunks to fresh blocks; the failure of one is returned with the rest left in `chunks`.
    async fn send_again(
        &mut self,
        chunks: &mut VecDeque<Bytes>,
    ) -> Result<Option<BlockError>, ClientError> {
        while let Some(chunk) = chunks.pop_front() {
            let full = self.current.as_ref().is_some_and(|block| block.remaining() == 0);
            if full && let Some(error) = self.try_finish().await {
                chunks.push_front(chunk);
                return Ok(Some(error));
            }
            let block = self.current_block().await?;
            let fits = usize::try_from(block.remaining()).unwrap_or(usize::MAX);
            let mut chunk = chunk;
            if chunk.len() > fits {
                chunks.push_front(chunk.split_off(fits));
            }
            if let Err(error) = block.write(chunk, false).await {
                return Ok(Some(error));
            }
        }
        Ok(None)
    }

    async fn try_finish(&mut self) -> Option<BlockError> {
        let block = self.current.as_mut()?;
        match block.finish().await {
            Ok(written) => {
                self.done.push((written.block, written.length));
                self.current = None;
                None
            }
            Err(error) => Some(error),
        }
    }

    async fn commit(&mut self) -> Result<Option<String>, ClientError> {
        let size = self.done.iter().map(|(_, length)| length).sum();
        let is_part = self.args.multipart_number.is_some();
        let key_args = KeyArgs {
            data_size: Some(size),
            key_locations: self.done.iter().map(|(id, length)| wire(*id, *length)).collect(),
            metadata: pairs(std::mem::take(&mut self.metadata)),
            sort_datanodes: None,
            is_multipart_key: is_part.then_some(true),
            ..KeyArgs::clone(&self.args)
        };
        if is_part {
            let commit = MultipartCommitUploadPartRequest { key_args, client_id: self.session };
            let request = OmRequest {
                cmd_type: Type::CommitMultiPartUpload.into(),
                commit_multi_part_upload_request: Some(Box::new(commit)),
                ..Default::default()
            };
            return self.client.om.submit(request).await.map(|_| None);
        }
        self.commit_small(Box::new(key_args), false).await
    }
}

pub(super) fn wire(block: BlockId, length: u64) -> KeyLocation {
    KeyLocation {
        block_id: hdds::BlockId {
            container_block_id: hdds::ContainerBlockId {
                container_id: block.container.0.cast_signed(),
                local_id: block.local.0.cast_signed(),
            },
            block_commit_sequence_id: Some(block.bcsid),
        },
        offset: 0,
        length,
        create_version: Some(0),
        token: None,
        pipeline: None,
        part_number: Some(0),
    }
}
