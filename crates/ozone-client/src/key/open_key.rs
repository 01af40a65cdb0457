//! An open key: its blocks are filled one after the other, then it is committed.
//!
//! ```text
//!  CreateKey ─► open key + first blocks ─► BlockWriter … full ─► next block (AllocateBlock) … ─► CommitKey
//!                                              └─ failed ─► exclude, next block, send again what
//!                                                           is not acknowledged
//! ```

mod opening;

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

use bytes::Bytes;
use compile_once::compile_once;
use hdds_client::block::any::Writer;
use hdds_client::block::sync_block;
use hdds_client::{BlockError, BlockLocation, BlockWriter, Chunk, Exclude, ExcludeList};
use hdds_proto::hdds;
use hdds_types::{BlockId, ReplicationConfig};
use invariant::invariant;
use om_proto::{
    AllocateBlockRequest, CommitKeyRequest, KeyArgs, KeyLocation, MultipartCommitUploadPartRequest,
    OmRequest, Status, Type,
};

use super::abort::AbortOnDrop;
use super::encryption::Cipher;
use super::gdpr::Encryptor;
use super::inodes::ATTEMPTS_MAX;
use super::location;
use super::retries::Retries;
use super::small::Session;
use super::sync_watch::SyncWatch;
use super::writer::{SHORT_CHUNK_BYTES, earlier_write_failed, put_replication};
use crate::bucket::pairs;
use crate::{ClientError, OzoneClient};

/// An hsync closes a block that has reached this many chunks, because each hsync adds a chunk and
/// resends the whole chunk list.
const SYNCED_CHUNKS_MAX: usize = 1024;
/// How many of its reported block groups a writer goes on listing.
const LISTED_GROUPS_MAX: usize = 16;
/// The pause before a retry when block groups keep failing: each needs all its datanodes, and one may be restarting.
const STRIPED_RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Writes a key or a part that the OM has opened.
pub(super) struct OpenKey {
    client: OzoneClient,
    args: KeyArgs,
    session: u64,
    pub replication: ReplicationConfig,
    pub metadata: BTreeMap<String, String>,
    secret: Secret,
    /// Blocks that the OM has preallocated and that are not written to yet.
    reserved: VecDeque<BlockLocation>,
    current: Option<Writer>,
    done: Vec<(BlockId, u64)>,
    /// The length that the key must have once all is sent, as it is stored.
    length: u64,
    /// Where the blocks were written, if they must be synced before the commit.
    to_sync: Option<Vec<BlockLocation>>,
    /// Bytes that do not fill a chunk yet.
    buffer: Chunk,
    /// The metadata of the multipart upload, if this writer writes a part.
    pub upload_properties: BTreeMap<String, String>,
    pub exclude: ExcludeList,
    retries: Retries,
    /// The number of blocks that an hsync has committed to the OM.
    synced_blocks: Option<usize>,
    /// The client's count of epoch changes before the OM confirmed those blocks.
    epoch_changes: u64,
    /// Takes the place of that count outside gateways.
    watch: Option<SyncWatch>,
    /// The number of blocks before an append, until an hsync may have committed more.
    blocks_before_append: Option<usize>,
    /// Whether the writer appends to a file whose small blocks the OM merges.
    is_merged: bool,
    /// Aborts the open key if the writer is dropped. It is removed when a commit is sent.
    abort: Option<Box<AbortOnDrop>>,
    /// The id by which the file is found after a rename.
    inode: Option<u64>,
    /// A call that sends data has failed or was cancelled, so the blocks may lack bytes that were written.
    is_incomplete: bool,
}

/// The encryption that is applied to data before it is stored.
enum Secret {
    /// The data is stored unencrypted.
    None,
    /// The data is encrypted with the key's GDPR secret.
    Gdpr(Box<Encryptor>),
    /// The data is encrypted with the data key of an encrypted bucket.
    Bucket(Box<Cipher>),
}

impl OpenKey {
    /// Encrypts and appends data.
    pub async fn write(&mut self, data: Bytes) -> Result<(), ClientError> {
        let data = match &mut self.secret {
            Secret::None => data,
            Secret::Gdpr(encryptor) => encryptor.update(&data),
            Secret::Bucket(cipher) => cipher.apply(data),
        };
        self.begin_sending()?;
        self.length += data.len() as u64;
        self.append(data).await.map(|()| self.end_sending())
    }

    /// Fails unless every earlier call has reached [`Self::end_sending`].
    fn begin_sending(&mut self) -> Result<(), ClientError> {
        match std::mem::replace(&mut self.is_incomplete, true) {
            true => Err(earlier_write_failed(&self.args)),
            false => Ok(()),
        }
    }

    fn end_sending(&mut self) {
        self.is_incomplete = false;
    }

    /// Makes `close` sync all blocks before the commit. Used when a rewrite replaces durable data.
    pub fn sync_before_commit(&mut self) {
        self.to_sync = Some(Vec::new());
    }

    pub fn following(self, inode: u64) -> Self {
        Self { inode: Some(inode), ..self }
    }

    pub fn expect_bytes(&mut self, size: u64) {
        self.args.data_size = (size > 0).then_some(size);
    }

    pub fn report_with_next_hsync(&mut self) {
        self.synced_blocks = None;
    }

    pub async fn reserve_block(&mut self) -> Result<(), ClientError> {
        if self.current.is_none() && self.reserved.is_empty() {
            let location = Box::pin(self.next_location()).await?;
            self.reserved.push_back(location);
        }
        Ok(())
    }

    /// After a rejection, takes the present name of the file for another attempt. No other file has this open key, so a request
    /// under an old name changes nothing.
    async fn follow_rename(
        &mut self,
        error: ClientError,
        attempts: &mut u32,
    ) -> Result<(), ClientError> {
        use Status::{DirectoryNotFound, KeyNotFound, NotAFile, PermissionDenied, QuotaExceeded};
        *attempts += 1;
        let is_about_name = matches!(
            error.status(),
            Some(KeyNotFound | DirectoryNotFound | NotAFile | PermissionDenied | QuotaExceeded)
        );
        let Some(id) = self.inode.filter(|_| is_about_name && *attempts < ATTEMPTS_MAX) else {
            return Err(error);
        };
        // Locating a file waits for a flush of the Ozone Manager, and no name helps a writer whose file another gateway has resumed.
        if error.status() == Some(KeyNotFound)
            && Box::pin(self.client.is_fenced(&self.args, id, self.session)).await
        {
            return Err(error);
        }
        let name =
            Box::pin(self.client.locate_inode(&self.args.volume_name, &self.args.bucket_name, id))
                .await?
                .path;
        // An unchanged name is worth a retry too, since the file may have been renamed back meanwhile.
        if std::mem::replace(&mut self.args.key_name, name) == self.args.key_name && *attempts > 2 {
            Err(error)
        } else {
            Ok(())
        }
    }

    /// Forgets all that an append has written. Returns `false` if this is none, or if readers may have seen its data.
    pub fn discard_appended(&mut self) -> bool {
        let Some(count) = self.blocks_before_append else { return false };
        self.done.truncate(count);
        self.length = self.done.iter().map(|(_, length)| length).sum();
        (self.current, self.buffer, self.is_incomplete) = (None, Chunk::default(), false);
        true
    }

    fn is_striped(&self) -> bool {
        matches!(self.replication, ReplicationConfig::Ec(_))
    }

    async fn append(&mut self, mut data: Bytes) -> Result<(), ClientError> {
        if self.is_striped() && !data.is_empty() {
            // The erasure-coded writer buffers stripes itself, so bypass the chunk buffer.
            let mut rest = VecDeque::from([data]);
            return match self.send_all(&mut rest).await? {
                Some(error) => self.recover(error, rest).await,
                None => Ok(()),
            };
        }
        while !data.is_empty() {
            let chunk_bytes = self.next_chunk_bytes().await?;
            let take = data.len().min(chunk_bytes - self.buffer.len());
            // A small key does not need memory for a whole chunk.
            let declared = self.args.data_size.and_then(|size| usize::try_from(size).ok());
            self.buffer
                .extend(&data.split_to(take), chunk_bytes.min(declared.unwrap_or(chunk_bytes)));
            if self.buffer.len() == chunk_bytes {
                let chunk = std::mem::take(&mut self.buffer);
                self.send(chunk, false).await?;
            }
        }
        Ok(())
    }

    /// Writes what is left and commits; returns the version id, if the bucket has versioning.
    #[compile_once]
    pub async fn close(&mut self) -> Result<Option<String>, ClientError> {
        if let Secret::Gdpr(encryptor) = &mut self.secret {
            let last = encryptor.finish();
            self.length += last.len() as u64;
            Box::pin(self.append(last)).await?;
        }
        self.send_buffer().await?;
        let unwatched = self.finish_last_block().await?;
        self.end_sending();
        check_stored(self.done.iter(), self.length);
        match unwatched {
            Some(mut block) => block.watch_during(self.sync_and_commit()).await,
            None => self.sync_and_commit().await,
        }
    }

    /// Returns the writer of a replicated block that only a majority is known to have.
    async fn finish_last_block(&mut self) -> Result<Option<Box<BlockWriter>>, ClientError> {
        if let Some(Writer::Replicated(block)) = &mut self.current {
            match block.finish_on_majority().await {
                Ok(written) => self.done.push((written.block, written.length)),
                Err(error) => {
                    self.recover(error, VecDeque::new()).await?;
                    return self.finish_block().await.map(|()| None);
                }
            }
            if let Some(Writer::Replicated(block)) = self.current.take() {
                return Ok(Some(block));
            }
        }
        self.finish_block().await.map(|()| None)
    }

    async fn sync_and_commit(&mut self) -> Result<Option<String>, ClientError> {
        for mut location in self.to_sync.take().unwrap_or_default() {
            if let Some((block, _)) = self.done.iter().find(|it| it.0.local == location.block.local)
            {
                location.block = *block;
                Box::pin(sync_block(&self.client.blocks, &location)).await?;
            }
        }
        match self.abort.take() {
            Some(abort) => abort.unless_committed(self.commit()).await,
            None => {
                let mut attempts = 0;
                loop {
                    match self.commit().await {
                        Err(error) => self.follow_rename(error, &mut attempts).await?,
                        committed => return committed,
                    }
                }
            }
        }
    }

    /// Writes the buffered data and finishes the current block. Does nothing for a GDPR key, whose
    /// padding is written only on close.
    #[compile_once]
    pub async fn finish_blocks(&mut self) -> Result<(), ClientError> {
        match self.secret {
            Secret::Gdpr(_) => Ok(()),
            _ => {
                self.send_buffer().await?;
                self.finish_block().await.map(|()| self.end_sending())
            }
        }
    }

    pub fn gathered_bytes(&self) -> u64 {
        match &self.current {
            Some(Writer::Striped(group)) => group.gathered_bytes(),
            _ => self.buffer.len() as u64,
        }
    }

    #[compile_once]
    pub async fn flush(&mut self) -> Result<(), ClientError> {
        self.begin_sending()?;
        while let Some(block) = &mut self.current
            && let Err(error) = block.flush().await
        {
            // The gathered bytes may not fit into the block that replaces this one.
            let gathered = Bytes::copy_from_slice(&std::mem::take(&mut self.buffer));
            self.recover(error, VecDeque::new()).await?;
            self.append(gathered).await?;
        }
        self.end_sending();
        Ok(())
    }

    pub async fn flush_gathered(&mut self) -> Result<(), ClientError> {
        self.begin_sending()?;
        if self.is_striped() {
            return self.finish_block().await.map(|()| self.end_sending());
        }
        if self.buffer.len() >= SHORT_CHUNK_BYTES {
            let gathered = std::mem::take(&mut self.buffer);
            let (chunk, rest) =
                gathered.split_at(gathered.len() / SHORT_CHUNK_BYTES * SHORT_CHUNK_BYTES);
            let (chunk, rest) = (Chunk::from(chunk), Bytes::copy_from_slice(rest));
            drop(gathered);
            self.send(chunk, false).await?;
            self.append(rest).await?;
        }
        self.end_sending();
        self.flush().await
    }

    /// Begins to send, with the last chunk of the block.
    async fn send_buffer(&mut self) -> Result<(), ClientError> {
        self.begin_sending()?;
        let rest = std::mem::take(&mut self.buffer);
        if !rest.is_empty() {
            self.next_chunk_bytes().await?;
            self.send(rest, true).await?;
        }
        Ok(())
    }

    /// Makes all written data durable. The OM is updated only if there is a new block, because
    /// readers get the last block's length from its datanodes, or if it was restored and may have lost
    /// the key or one of its blocks.
    #[compile_once]
    pub async fn hsync(&mut self) -> Result<(), ClientError> {
        if !self.supports_hsync() {
            let text = "hsync is not supported for multipart uploads, for new erasure-coded keys and in GDPR buckets";
            return Err(ClientError::Invalid(text.to_owned()));
        }
        self.begin_sending()?;
        let rest = std::mem::take(&mut self.buffer);
        if !rest.is_empty() {
            self.send(rest, false).await?;
        }
        if self.is_striped() {
            self.finish_block().await?;
        }
        let current = self.sync_block().await?;
        self.end_sending();
        check_stored(self.done.iter().chain(&current), self.length);
        let count = self.done.len() + usize::from(current.is_some());
        let epoch_changes = self.client.om.epoch_changes();
        let is_in_doubt = self.epoch_changes != epoch_changes
            || self.watch.as_ref().is_some_and(SyncWatch::is_in_doubt);
        if self.synced_blocks == Some(count) && !is_in_doubt {
            return Ok(());
        }
        let (before_append, mut attempts) = (self.blocks_before_append.take(), 0);
        while let Err(error) = self.report(current).await {
            self.blocks_before_append =
                before_append.filter(|_| error.status() == Some(Status::QuotaExceeded));
            self.follow_rename(error, &mut attempts).await?;
        }
        let count = count - self.forget_reported_groups();
        (self.synced_blocks, self.blocks_before_append) = (Some(count), None);
        self.epoch_changes = epoch_changes;
        let length = self.done.iter().chain(&current).map(|(_, length)| length).sum();
        self.watch = (!self.client.om.is_gateway())
            .then(|| SyncWatch::start(&self.client, &self.args, self.session, length));
        Ok(())
    }

    /// Parity covers a block group up to its end, so each hsync ends one. That is affordable only if the OM merges them.
    pub fn supports_hsync(&self) -> bool {
        self.args.multipart_number.is_none()
            && (self.is_merged || !self.is_striped())
            && !matches!(self.secret, Secret::Gdpr(_))
    }

    /// Lets a new erasure-coded file be synced. The OM merges its block groups from the first hsync on.
    pub fn sync_block_groups(&mut self) {
        self.is_merged = true;
    }

    /// Keeps the commits of such a writer short: of the earlier groups, the OM needs only the length. Returns how many fewer they list.
    fn forget_reported_groups(&mut self) -> usize {
        let count = self.done.len().saturating_sub(LISTED_GROUPS_MAX);
        if !self.is_striped() || count < 2 {
            return 0;
        }
        let length = self.done[..count].iter().map(|(_, length)| length).sum();
        self.done.splice(..count, [(super::extent::OMITTED, length)]);
        count - 1
    }

    async fn report(&mut self, current: Option<(BlockId, u64)>) -> Result<(), ClientError> {
        let blocks = || self.done.iter().chain(&current);
        let key_args = KeyArgs {
            data_size: Some(blocks().map(|(_, length)| length).sum()),
            key_locations: blocks().map(|(id, length)| wire(*id, *length)).collect(),
            metadata: pairs(self.metadata.clone()),
            sort_datanodes: None,
            is_multipart_key: None,
            ..KeyArgs::clone(&self.args)
        };
        let commit = CommitKeyRequest {
            key_args,
            client_id: self.session,
            hsync: Some(true),
            ..Default::default()
        };
        let request = OmRequest {
            cmd_type: Type::CommitKey.into(),
            commit_key_request: Some(Box::new(commit)),
            ..Default::default()
        };
        let submit = self.client.om.submit(request);
        match self.abort.take() {
            Some(abort) => abort.unless_committed(submit).await?,
            None => submit.await?,
        };
        Ok(())
    }

    /// Waits for the replicas of the current block; returns it with its length, if it has data and stays open.
    async fn sync_block(&mut self) -> Result<Option<(BlockId, u64)>, ClientError> {
        while let Some(Writer::Replicated(block)) = &mut self.current
            && block.length() > 0
        {
            if block.chunk_count() >= SYNCED_CHUNKS_MAX {
                self.finish_block().await?;
                break;
            }
            match block.sync().await {
                Ok(written) => return Ok(Some((written.block, written.length))),
                Err(error) => self.recover(error, VecDeque::new()).await?,
            }
        }
        Ok(None)
    }

    /// Returns the size of the next chunk in bytes: the configured chunk size, or the rest of the
    /// block if that is less.
    async fn next_chunk_bytes(&mut self) -> Result<usize, ClientError> {
        let full = self.current.as_ref().is_some_and(|block| block.remaining() == 0);
        if full {
            self.finish_block().await?;
        }
        let chunk = self.client.settings.blocks.chunk_bytes;
        let block = self.current_block().await?;
        Ok(usize::try_from(block.remaining()).unwrap_or(chunk).min(chunk))
    }

    async fn current_block(&mut self) -> Result<&mut Writer, ClientError> {
        if self.current.is_none() {
            let location = Box::pin(self.next_location()).await?;
            let written: u64 = self.done.iter().map(|(_, length)| length).sum();
            let writer = Writer::new(&self.client.blocks, &location, self.replication)?
                .expecting(self.args.data_size().saturating_sub(written))
                .leaving_lagging(&self.exclude);
            if let Some(locations) = &mut self.to_sync {
                locations.push(location);
            }
            return Ok(self.current.insert(writer));
        }
        self.current.as_mut().ok_or(ClientError::Malformed("a block"))
    }

    async fn next_location(&mut self) -> Result<BlockLocation, ClientError> {
        while let Some(location) = self.reserved.pop_front() {
            self.exclude_silent(&location);
            let excluded = location.pipeline.as_ref().is_some_and(|pipeline| {
                self.exclude.covers(pipeline.id, location.block.container)
                    || self.needs_replacement(pipeline)
                        && pipeline.nodes.iter().any(|node| self.exclude.has_node(&node.uuid))
            });
            if !excluded {
                return Ok(location);
            }
        }
        let mut attempts = 0;
        loop {
            match self.allocate().await {
                // A Java SCM fails rather than allocate an excluded datanode.
                Err(_) if self.exclude.tolerate_lag() => {}
                Ok(location) if self.exclude_silent(&location) => {}
                Err(error) => self.follow_rename(error, &mut attempts).await?,
                allocated => return allocated,
            }
        }
    }

    /// Whether a pipeline is worth replacing for one member: a block group needs all, and a Raft pipeline its leader.
    fn needs_replacement(&self, pipeline: &hdds_client::Pipeline) -> bool {
        let leader = pipeline.nodes.iter().find(|it| Some(&it.uuid) == pipeline.leader.as_ref());
        self.is_striped() || leader.is_some_and(|it| self.client.blocks.is_silent(it))
    }

    /// Excludes the silent datanodes of a pipeline that depends on them, each once.
    fn exclude_silent(&mut self, location: &BlockLocation) -> bool {
        let pipeline = location.pipeline.as_ref().filter(|it| self.needs_replacement(it));
        pipeline.is_some_and(|it| self.exclude.add_silent(&self.client.blocks, it))
    }

    /// SCM ignores all exclusions if they leave too few datanodes. A block group then does without the oldest, whose datanodes are
    /// the most likely to have recovered.
    async fn allocate(&mut self) -> Result<BlockLocation, ClientError> {
        let mut exclude = self.exclude.to_wire();
        loop {
            let location = self.allocate_without(exclude.clone()).await?;
            let mut nodes = location.pipeline.iter().flat_map(|it| &it.nodes);
            let is_ignored = nodes.any(|node| exclude.datanodes.contains(&node.uuid));
            if !(self.is_striped() && is_ignored && exclude.datanodes.len() > 1) {
                return Ok(location);
            }
            exclude.datanodes.remove(0);
        }
    }

    async fn allocate_without(
        &mut self,
        exclude: hdds_proto::hdds::ExcludeListProto,
    ) -> Result<BlockLocation, ClientError> {
        let allocate = AllocateBlockRequest {
            key_args: KeyArgs::clone(&self.args),
            client_id: self.session,
            exclude_list: Some(exclude),
            key_location: None,
        };
        let request = OmRequest {
            cmd_type: Type::AllocateBlock.into(),
            allocate_block_request: Some(Box::new(allocate)),
            ..Default::default()
        };
        let mut response = match self.exclude.has_lagging() {
            true => self.client.om.submit(request).await?,
            false => self.client.om.submit_patiently(request).await?,
        };
        response
            .allocate_block_response
            .take()
            .and_then(|found| found.key_location)
            .map(|found| location(&found))
            .ok_or(ClientError::Malformed("keyLocation"))
    }

    async fn send(&mut self, chunk: Chunk, last: bool) -> Result<(), ClientError> {
        let written = match self.current_block().await? {
            Writer::Replicated(block) => block.write_chunk(chunk, last).await,
            striped => striped.write(Bytes::copy_from_slice(&chunk)).await,
        };
        match written {
            Ok(()) => Ok(()),
            Err(error) => self.recover(error, VecDeque::new()).await,
        }
    }

    async fn finish_block(&mut self) -> Result<(), ClientError> {
        // Recovery may resend data to a new block, which must then be finished too.
        while let Some(block) = &mut self.current {
            match block.finish().await {
                Ok(written) => {
                    for node in written.failed_nodes {
                        self.exclude.add(Exclude::Node(node));
                    }
                    self.done.push((written.block, written.length));
                    self.current = None;
                }
                Err(error) => self.recover(error, VecDeque::new()).await?,
            }
        }
        Ok(())
    }

    /// Recovers from a failed block: keeps its acknowledged part, and writes the unacknowledged
    /// data and then `again` to new blocks.
    async fn recover(
        &mut self,
        mut error: BlockError,
        mut again: VecDeque<Bytes>,
    ) -> Result<(), ClientError> {
        loop {
            let lacks_members = self.current.as_ref().is_some_and(|it| it.lacks_members(&error));
            let is_repeat = self.is_striped() && !self.exclude.is_empty();
            let lagging = self.current.as_ref().and_then(Writer::lagging_node);
            again = self.leave_block(&error, again);
            tracing::debug!(%error, "failed to write a block");
            if let Some(node) = lagging {
                // This does not count as a retry, because a key excludes each datanode for lag at
                // most once.
                self.exclude.add_lagging(node);
            } else {
                self.retries.note_progress(self.done.iter().map(|(_, length)| length).sum());
                let settings = &self.client.settings;
                let leaderless_timeout =
                    lacks_members.then_some(settings.blocks.ratis.leaderless_timeout);
                if self.retries.count(leaderless_timeout, Instant::now())
                    > settings.write_retries_max
                {
                    return Err(error.into());
                }
                let least = match (is_repeat, lacks_members) {
                    (true, _) => STRIPED_RETRY_PAUSE,
                    (false, true) => Duration::ZERO,
                    (false, false) => self.retries.pause(),
                };
                tokio::time::sleep(settings.write_retry_interval.max(least)).await;
            }
            match self.send_all(&mut again).await? {
                None => return Ok(()),
                Some(next) => error = next,
            }
        }
    }

    /// Abandons the failed block and records its exclusions. Returns its unacknowledged chunks
    /// followed by `rest`.
    fn leave_block(&mut self, error: &BlockError, rest: VecDeque<Bytes>) -> VecDeque<Bytes> {
        let Some(block) = self.current.take() else { return rest };
        let (exclusions, (written, unacknowledged)) = block.abandon(&self.client.blocks, error);
        exclusions.into_iter().for_each(|item| self.exclude.add(item));
        if let Some(written) = written {
            self.done.push((written.block, written.length));
        }
        unacknowledged.into_iter().chain(rest).collect()
    }

    /// Writes `chunks` to as many blocks as needed. If a block fails, returns its error and leaves
    /// the unsent data in `chunks`.
    async fn send_all(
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
            if let Err(error) = block.write(chunk).await {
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
        let mut key_args = KeyArgs {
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
        put_replication(&mut key_args, self.replication);
        let session =
            Session::Open { id: self.session, is_plain: matches!(self.secret, Secret::None) };
        self.client.commit_key(&self.args, Box::new(key_args), session, self.replication).await
    }
}

/// Before bytes are acknowledged. No retry in another block may have lost or repeated any.
fn check_stored<'a>(blocks: impl Iterator<Item = &'a (BlockId, u64)>, written: u64) {
    invariant!(
        blocks.map(|(_, length)| length).sum::<u64>() == written,
        "the blocks of a key have the {written} bytes that were written"
    );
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
        part_iv: None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[should_panic(expected = "the 2 bytes that were written")]
    fn a_lost_byte_breaks_an_invariant() {
        check_stored([(crate::key::extent::OMITTED, 1)].iter(), 2);
    }
}
