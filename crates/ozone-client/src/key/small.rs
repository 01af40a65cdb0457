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
use hdds_client::{BlockLocation, BlockWriter, Chunk, Exclude, ExcludeList};
use hdds_types::ReplicationConfig;
use om_proto::abort::Abort;
use om_proto::{CommitKeyRequest, KeyArgs, OmRequest, Status, Type};
use parking_lot::Mutex;

use super::committed::Answers;
use super::open_key::{OpenKey, wire};
use crate::bucket::pairs;
use crate::{ClientError, OzoneClient};

/// The largest key, in bytes, that counts as small and can be written with one OM request.
pub const SMALL_BYTES_MAX: usize = hdds_types::SMALL_BLOCK_BYTES_MAX;
/// The age after which a reserved block is discarded, because its container may have been closed.
const FRESH: Duration = Duration::from_secs(60);
/// A client that writes this many small keys within [`BUSY`] is expected to write more, and
/// reserves blocks.
const BUSY_KEYS: u32 = 2;
const BUSY: Duration = Duration::from_secs(1);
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
}

#[derive(Default)]
struct BlockPool {
    blocks: Vec<SpareBlock>,
    /// The number of small keys written in the interval that began at `since`.
    keys: u32,
    since: Option<Instant>,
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
        let pool_key = PoolKey { user: client.user.clone(), volume, bucket };
        work(self.pools.lock().entry(pool_key).or_default())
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

    /// Counts a small key write, and returns whether its commit should reserve a block for the next
    /// key.
    pub fn wants(&self, client: &OzoneClient, args: &KeyArgs) -> bool {
        let now = Instant::now();
        self.pool(client, args, |pool| {
            if pool.since.is_none_or(|since| now - since > BUSY) {
                // A client that was busy in the previous interval stays busy.
                pool.keys = if pool.keys >= BUSY_KEYS { BUSY_KEYS - 1 } else { 0 };
                pool.since = Some(now);
            }
            pool.keys += 1;
            pool.keys >= BUSY_KEYS && pool.blocks.len() < WAITING_MAX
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

    /// Appends data unless the key would no longer be small.
    pub fn try_append(&mut self, data: &[u8]) -> bool {
        let fits = !self.is_incomplete && self.data.len() + data.len() <= SMALL_BYTES_MAX;
        if fits {
            self.data.extend(data, SMALL_BYTES_MAX);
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
        let written = match writer.write_chunk(Chunk::from(&*self.data), true).await {
            Ok(()) => writer.finish().await,
            Err(error) => Err(error),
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
        for node in written.failed_nodes {
            self.exclude.add(Exclude::Node(node));
        }
        let key_args = Box::new(KeyArgs {
            data_size: Some(written.length),
            key_locations: vec![wire(written.block, written.length)],
            metadata: pairs(self.metadata.clone()),
            sort_datanodes: None,
            ..self.create.clone()
        });
        match self.client.commit_key(&self.args, key_args, Session::New, self.replication()).await {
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
        let was_announced = is_small(bucket) && is_small(&key_args);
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
