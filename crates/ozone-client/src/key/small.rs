//! Small keys with one request to the Ozone Manager: it hands out a block with the commit of the key before.
//!
//! ```text
//!  create_key ─► a block is at hand? ─► data kept ─► close: data written there ─► CommitKey(create) ─► next block
//!                     └─ no, too large, or rejected ─► the key is opened, as any other
//! ```
//! A client that writes only one key reserves no block, because the block would never be used.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use hdds_client::block::any::exclusions;
use hdds_client::{BlockLocation, BlockWriter, Chunk, ExcludeList};
use hdds_types::ReplicationConfig;
use om_proto::abort::Abort;
use om_proto::{CommitKeyRequest, KeyArgs, OmRequest, Status, Type};
use parking_lot::Mutex;

use super::committed::Answers;
use super::open_key::{OpenKey, wire};
use super::writer::SHORT_CHUNK_BYTES;
use crate::bucket::pairs;
use crate::{ClientError, OzoneClient};

/// The largest key, in bytes, that counts as small: it shares a file with others, and is replicated also in an erasure-coded bucket.
pub const SMALL_BYTES_MAX: usize = hdds_types::SMALL_BLOCK_BYTES_MAX;
/// The largest key, in bytes, that is kept in memory until it is closed, and written with one OM request.
pub const BUFFERED_BYTES_MAX: usize = SHORT_CHUNK_BYTES;
/// The age after which a reserved block is discarded, because its container may have been closed. A client that writes two keys
/// within this time is expected to write more, and reserves blocks.
const FRESH: Duration = Duration::from_secs(60);
/// After this time, a write gives up its reserved block if a datanode is silent: the Ozone Manager has newer locations.
const WRITE_WAIT_MIN: Duration = Duration::from_millis(500);
const SILENCE_CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// The maximum number of reserved blocks per user and bucket.
const WAITING_MAX: usize = super::many::IN_FLIGHT;

/// The pools of blocks reserved for future small keys. Clones share the pools.
#[derive(Clone, Default)]
pub(crate) struct BlocksAhead {
    pools: Arc<Mutex<HashMap<PoolKey, BlockPool>>>,
    answers: Arc<Answers>,
}

/// The user and bucket for which a pool's blocks are reserved.
#[derive(Clone, PartialEq, Eq, Hash)]
struct PoolKey {
    user: Arc<str>,
    volume: String,
    bucket: String,
    /// The replication config of a small key can differ from that of a larger one.
    is_small: bool,
}

#[derive(Default)]
struct BlockPool {
    blocks: Vec<SpareBlock>,
    last_write: Option<Instant>,
}

impl BlockPool {
    fn is_in_use(&self) -> bool {
        self.last_write.is_some_and(|at| at.elapsed() < FRESH)
    }
}

/// A block for a small key.
#[derive(Clone)]
pub(super) struct SpareBlock {
    location: BlockLocation,
    replication: ReplicationConfig,
    since: Instant,
}

impl BlocksAhead {
    fn pool<T>(
        &self,
        client: &OzoneClient,
        args: &KeyArgs,
        work: impl FnOnce(&mut BlockPool) -> T,
    ) -> T {
        let (volume, bucket) = (args.volume_name.clone(), args.bucket_name.clone());
        let pool_key =
            PoolKey { user: client.user.clone(), volume, bucket, is_small: is_small(args) };
        let mut pools = self.pools.lock();
        // Before the map grows. The Ozone Manager frees the blocks of these pools by itself.
        if pools.len() == pools.capacity() && !pools.contains_key(&pool_key) {
            pools.retain(|_, pool| pool.is_in_use());
        }
        work(pools.entry(pool_key).or_default())
    }

    /// Takes the newest reserved block if its replication config fits. Older blocks are left to
    /// expire when the write rate drops.
    pub(super) fn take(&self, client: &OzoneClient, create: &KeyArgs) -> Option<SpareBlock> {
        let now = Instant::now();
        self.pool(client, create, |pool| {
            let stale = pool.blocks.partition_point(|block| now - block.since >= FRESH);
            pool.blocks.drain(..stale);
            let wanted = crate::replication::of_args(create);
            let fits = |block: &SpareBlock| wanted.is_none_or(|wanted| wanted == block.replication);
            pool.blocks.pop_if(|block| fits(block))
        })
    }

    /// Removes all pools of the client's user, and returns the abort requests that release their
    /// blocks.
    pub(super) fn take_all(&self, client: &OzoneClient) -> Vec<Abort> {
        let mut pools = self.pools.lock();
        let own = pools.extract_if(|pool_key, _| pool_key.user == client.user);
        let unused = own.filter(|(_, pool)| !pool.blocks.is_empty()).map(|(pool_key, pool)| {
            let ids = pool.blocks.iter().map(|block| block.location.block.local.0.cast_signed());
            let PoolKey { volume, bucket, .. } = pool_key;
            Abort::UnusedBlocks { volume, bucket, local_ids: ids.collect() }
        });
        unused.collect()
    }

    /// Notes the write of a key, and returns whether its commit should reserve a block for the next one.
    pub fn wants(&self, client: &OzoneClient, args: &KeyArgs) -> bool {
        self.pool(client, args, |pool| {
            let is_busy = pool.is_in_use();
            pool.last_write = Some(Instant::now());
            is_busy && pool.blocks.len() < WAITING_MAX
        })
    }

    pub fn add(
        &self,
        client: &OzoneClient,
        args: &KeyArgs,
        location: BlockLocation,
        replication: ReplicationConfig,
    ) {
        let ahead = SpareBlock { location, replication, since: Instant::now() };
        self.pool(client, args, |pool| pool.blocks.push(ahead));
    }
}

/// Whether a key of the size that these arguments name is small.
pub(super) fn is_small(args: &KeyArgs) -> bool {
    (1..=SMALL_BYTES_MAX as u64).contains(&args.data_size.unwrap_or(0))
}

/// Whether a key of that size can be written to a reserved block.
pub(super) fn is_buffered(args: &KeyArgs) -> bool {
    (1..=BUFFERED_BYTES_MAX as u64).contains(&args.data_size.unwrap_or(0))
}

/// A key whose data stay in memory until it is closed, and then go to a reserved block.
pub(super) struct SmallKey {
    client: OzoneClient,
    /// The arguments shared by all requests for this key.
    args: KeyArgs,
    /// The arguments of the request that opens the key.
    create: KeyArgs,
    pub metadata: BTreeMap<String, String>,
    block: SpareBlock,
    data: Chunk,
    exclude: ExcludeList,
    /// Set if an attempt to open the key failed or was cancelled. Data is then missing, so the key
    /// must not be committed.
    is_incomplete: bool,
}

/// The outcome of writing a small key with a single OM request.
enum Put {
    /// The key was committed. The value is its version id, if the bucket has versioning.
    Committed(Option<String>),
    /// The block could not be written, or the OM does not accept it.
    MustOpen,
}

impl SmallKey {
    pub fn new(
        client: &OzoneClient,
        args: KeyArgs,
        create: KeyArgs,
        metadata: BTreeMap<String, String>,
        block: SpareBlock,
    ) -> Self {
        let (client, data, exclude) = (client.clone(), Chunk::default(), ExcludeList::default());
        Self { client, args, create, metadata, block, data, exclude, is_incomplete: false }
    }

    pub fn replication(&self) -> ReplicationConfig {
        self.block.replication
    }

    /// Appends data unless the key would outgrow the size for which its block was reserved.
    pub fn try_append(&mut self, data: &[u8]) -> bool {
        let limit = if is_small(&self.args) { SMALL_BYTES_MAX } else { BUFFERED_BYTES_MAX };
        let fits = !self.is_incomplete && self.data.len() + data.len() <= limit;
        if fits {
            self.data.extend(data, limit);
        }
        fits
    }

    /// Falls back to a regular open key, and writes the buffered data and `more` to it.
    pub async fn open(&mut self, more: Bytes) -> Result<OpenKey, ClientError> {
        if std::mem::replace(&mut self.is_incomplete, true) {
            return Err(super::writer::earlier_write_failed(&self.args));
        }
        let (args, create) = (self.args.clone(), std::mem::take(&mut self.create));
        let mut key =
            self.client.open_key(args, create, std::mem::take(&mut self.metadata), None).await?;
        key.exclude = std::mem::take(&mut self.exclude);
        for data in [Bytes::copy_from_slice(&self.data), more] {
            key.write(data).await?;
        }
        Ok(key)
    }

    /// Writes and commits the key; returns the version id, if the bucket has versioning.
    pub async fn close(&mut self) -> Result<Option<String>, ClientError> {
        if !self.is_incomplete
            && !self.data.is_empty()
            && let Put::Committed(version) = self.put().await?
        {
            return Ok(version);
        }
        // Boxed to keep the future small: hundreds of small keys are in flight, and few take this
        // fallback.
        Box::pin(async { self.open(Bytes::new()).await?.close().await }).await
    }

    async fn put(&mut self) -> Result<Put, ClientError> {
        let mut writer = BlockWriter::new(&self.client.blocks, &self.block.location)?;
        let write = async {
            writer.write_chunk(Chunk::from(&*self.data), true).await?;
            writer.finish_on_majority().await
        };
        let nodes = self.block.location.pipeline.as_ref().map_or(&[][..], |it| &it.nodes);
        let is_stuck = async {
            tokio::time::sleep(WRITE_WAIT_MIN).await;
            // The writer probes them while it waits.
            while !nodes.iter().any(|node| self.client.blocks.is_silent(node)) {
                tokio::time::sleep(SILENCE_CHECK_INTERVAL).await;
            }
        };
        let written = tokio::select! {
            biased;
            written = write => written,
            // Nothing is excluded, since the datanode may only have moved.
            () = is_stuck => return Ok(Put::MustOpen),
        };
        let written = match written {
            Ok(written) => written,
            Err(error) => {
                tracing::debug!(%error, "failed to write a reserved block; falling back to an open key");
                for item in exclusions(&self.client.blocks, &writer, &error) {
                    self.exclude.add(item);
                }
                return Ok(Put::MustOpen);
            }
        };
        let key_args = Box::new(KeyArgs {
            data_size: Some(written.length),
            key_locations: vec![wire(written.block, written.length)],
            metadata: pairs(self.metadata.clone()),
            sort_datanodes: None,
            ..self.create.clone()
        });
        let commit = self.client.commit_key(&self.args, key_args, Session::New, self.replication());
        match writer.watch_during(commit).await {
            Err(error) if error.status() == Some(Status::KeyNotFound) => Ok(Put::MustOpen),
            committed => committed.map(Put::Committed),
        }
    }
}

/// The open key that a commit belongs to.
#[derive(Clone, Copy)]
pub(super) enum Session {
    /// No open key exists yet: the commit request also creates the key.
    New,
    /// The key is open under client id `id`. `is_plain` is false if the client encrypts the data,
    /// which a [`SmallKey`] never does.
    Open { id: u64, is_plain: bool },
}

impl OzoneClient {
    /// Commits a key of any size in `bucket`, and returns its version id. When a busy client
    /// commits a small key, it also reserves a block for the next one.
    pub(super) async fn commit_key(
        &self,
        bucket: &KeyArgs,
        key_args: Box<KeyArgs>,
        session: Session,
        replication: ReplicationConfig,
    ) -> Result<Option<String>, ClientError> {
        let (client_id, is_plain) = match session {
            Session::New => (0, true),
            Session::Open { id, is_plain } => (id, is_plain),
        };
        let is_replicated = matches!(replication, ReplicationConfig::Ratis(_));
        // A writer that does not know its size in advance cannot use a reserved block.
        let was_announced = is_buffered(bucket) && is_buffered(&key_args);
        let reserves = is_plain && is_replicated && was_announced && self.ahead.wants(self, bucket);
        let commit = CommitKeyRequest {
            key_args: *key_args,
            client_id,
            hsync: Some(false),
            recovery: Some(false),
            create_key: matches!(session, Session::New).then_some(true),
            reserve_block: reserves.then_some(true),
        };
        let request = OmRequest {
            cmd_type: Type::CommitKey.into(),
            commit_key_request: Some(Box::new(commit)),
            ..Default::default()
        };
        let (version, block) = self.ahead.answers.read(self.om.ask(request).await?)?;
        if let Some(block) = block {
            self.ahead.add(self, bucket, block, replication);
        }
        Ok(version)
    }
}
