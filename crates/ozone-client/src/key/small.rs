//! Small keys with one request to the Ozone Manager: it hands out a block with the commit of the key before.
//!
//! ```text
//!  create_key ─► a block is at hand? ─► data kept ─► close: data written there ─► CommitKey(create) ─► next block
//!                     └─ no, too much came, or refused ─► the key is opened, as any other
//! ```
//! A client that writes one key alone never asks for a block: nobody would come back with it.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use hdds_client::{BlockLocation, BlockWriter, Chunk, Exclude};
use hdds_types::ReplicationConfig;
use om_proto::abort::Abort;
use om_proto::{CommitKeyRequest, KeyArgs, OmRequest, Status, Type};
use parking_lot::Mutex;

use super::committed::Answers;
use super::writer::{KeyWriter, wire};
use crate::bucket::pairs;
use crate::{ClientError, OzoneClient};

/// Keys of at most so many bytes are small.
pub const SMALL_BYTES_MAX: usize = 64 << 10;
/// Blocks are not used after this: their containers may be closed by then.
const FRESH: Duration = Duration::from_secs(60);
/// Who writes so many small keys within [`BUSY`] is likely to write more.
const BUSY_KEYS: u32 = 2;
const BUSY: Duration = Duration::from_secs(1);
/// Blocks that wait for keys of one bucket, at most.
const WAITING_MAX: usize = super::many::IN_FLIGHT;

/// Blocks that wait for small keys. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct BlocksAhead {
    shelves: Arc<Mutex<HashMap<Place, Shelf>>>,
    answers: Arc<Answers>,
}

/// Who gets them, and for which bucket.
#[derive(Clone, PartialEq, Eq, Hash)]
struct Place {
    user: Arc<str>,
    volume: String,
    bucket: String,
}

#[derive(Default)]
struct Shelf {
    blocks: Vec<Ahead>,
    /// Small keys written, and since when they are counted.
    keys: u32,
    since: Option<Instant>,
}

/// A block for a small key.
#[derive(Clone)]
pub(super) struct Ahead {
    location: BlockLocation,
    pub replication: ReplicationConfig,
    since: Instant,
}

/// A key that is not open yet.
pub(super) struct Unopened {
    pub block: Ahead,
    /// What the request says that opens it.
    pub create: KeyArgs,
}

impl BlocksAhead {
    fn shelf<T>(
        &self,
        client: &OzoneClient,
        args: &KeyArgs,
        work: impl FnOnce(&mut Shelf) -> T,
    ) -> T {
        let (volume, bucket) = (args.volume_name.clone(), args.bucket_name.clone());
        let place = Place { user: client.user.clone(), volume, bucket };
        work(self.shelves.lock().entry(place).or_default())
    }

    /// The newest block: the others may wait for ever once there is less to write.
    pub(super) fn take(&self, client: &OzoneClient, create: &KeyArgs) -> Option<Ahead> {
        let now = Instant::now();
        self.shelf(client, create, |shelf| {
            let stale = shelf.blocks.partition_point(|block| now - block.since >= FRESH);
            shelf.blocks.drain(..stale);
            let wanted = crate::replication::of_args(create);
            let fits = |block: &Ahead| wanted.is_none_or(|wanted| wanted == block.replication);
            shelf.blocks.pop_if(|block| fits(block))
        })
    }

    /// Empties the shelves of this user; returns what gives their blocks back.
    pub(super) fn take_all(&self, client: &OzoneClient) -> Vec<Abort> {
        let mut shelves = self.shelves.lock();
        let own = shelves.extract_if(|place, _| place.user == client.user);
        let unused = own.filter(|(_, shelf)| !shelf.blocks.is_empty()).map(|(place, shelf)| {
            let ids = shelf.blocks.iter().map(|block| block.location.block.local.0.cast_signed());
            let Place { volume, bucket, .. } = place;
            Abort::UnusedBlocks { volume, bucket, local_ids: ids.collect() }
        });
        unused.collect()
    }

    /// A small key was written: whether to ask for a block for the next.
    pub fn wants(&self, client: &OzoneClient, args: &KeyArgs) -> bool {
        let now = Instant::now();
        self.shelf(client, args, |shelf| {
            if shelf.since.is_none_or(|since| now - since > BUSY) {
                // One that went on so far goes on.
                shelf.keys = if shelf.keys >= BUSY_KEYS { BUSY_KEYS - 1 } else { 0 };
                shelf.since = Some(now);
            }
            shelf.keys += 1;
            shelf.keys >= BUSY_KEYS && shelf.blocks.len() < WAITING_MAX
        })
    }

    pub fn add(
        &self,
        client: &OzoneClient,
        args: &KeyArgs,
        location: BlockLocation,
        replication: ReplicationConfig,
    ) {
        let ahead = Ahead { location, replication, since: Instant::now() };
        self.shelf(client, args, |shelf| shelf.blocks.push(ahead));
    }
}

impl KeyWriter {
    /// Writes a key that is not open yet; `None` if it has to be opened after all.
    ///
    /// # Errors
    /// The Ozone Manager refuses the key.
    pub(super) async fn put_small(
        &mut self,
        unopened: &Unopened,
        data: Chunk,
    ) -> Result<Option<Option<String>>, ClientError> {
        let Unopened { block, create } = unopened;
        let mut writer = BlockWriter::new(&self.client.blocks, &block.location)?;
        let written = match writer.write_chunk(data, true).await {
            Ok(()) => writer.finish().await,
            Err(error) => Err(error),
        };
        let written = match written {
            Ok(written) => written,
            Err(error) => {
                tracing::debug!(%error, "a small key is opened and written anew");
                self.avoid(&writer, &error);
                return Ok(None);
            }
        };
        for node in written.failed_nodes {
            self.exclude.add(Exclude::Node(node));
        }
        let key_args = KeyArgs {
            data_size: Some(written.length),
            key_locations: vec![wire(written.block, written.length)],
            metadata: pairs(self.metadata.clone()),
            sort_datanodes: None,
            ..create.clone()
        };
        match self.commit_small(Box::new(key_args), true).await {
            Err(error) if error.status() == Some(Status::KeyNotFound) => Ok(None),
            committed => committed.map(Some),
        }
    }

    /// Commits a key that may be small; `creates` one that is not open.
    pub(super) async fn commit_small(
        &mut self,
        mut key_args: Box<KeyArgs>,
        creates: bool,
    ) -> Result<Option<String>, ClientError> {
        let (client, ahead) = (&self.client, &self.client.ahead);
        if !creates {
            super::writer::put_replication(&mut key_args, self.replication);
        }
        let is_small = self.is_plain()
            && key_args.data_size.is_some_and(|size| (1..=SMALL_BYTES_MAX as u64).contains(&size));
        let reserves = is_small && ahead.wants(client, &key_args);
        let commit = CommitKeyRequest {
            key_args: *key_args,
            client_id: self.session,
            hsync: Some(false),
            recovery: Some(false),
            create_key: creates.then_some(true),
            reserve_block: reserves.then_some(true),
        };
        let request = OmRequest {
            cmd_type: Type::CommitKey.into(),
            commit_key_request: Some(Box::new(commit)),
            ..Default::default()
        };
        let (version, block) = ahead.answers.read(client.om.ask(request).await?)?;
        if let Some(block) = block {
            ahead.add(client, &self.args, block, self.replication);
        }
        Ok(version)
    }
}
