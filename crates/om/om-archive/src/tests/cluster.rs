//! A block layer in memory that fails on demand.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, ensure};
use async_trait::async_trait;
use bytes::Bytes;
use hdds_client::BlockLocation;
use hdds_proto::recovery::Kept;
use hdds_types::{BlockId, ContainerId, LocalId};
use parking_lot::{Mutex, MutexGuard};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

use crate::{BlockRef, Blocks, Extent, Listing, NewBlock, Stored, Unsupported};

/// The calls of the block layer.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Calls {
    pub allocations: usize,
    pub appends: usize,
    pub listings: usize,
    pub reads: usize,
}

pub struct State {
    /// The label and the contents of each block.
    pub blocks: BTreeMap<BlockRef, (String, Vec<u8>)>,
    pub queued: BTreeSet<BlockRef>,
    pub datanodes: BTreeSet<String>,
    pub is_scm_down: bool,
    pub is_scm_java: bool,
    pub kept: Option<Kept>,
    pub dropped_ms: u64,
    /// The probability that an append fails before it is stored, and that it fails afterwards.
    pub failures: f64,
    pub written_bytes: usize,
    pub calls: Calls,
    last_id: u64,
    rng: StdRng,
}

#[derive(Clone)]
pub struct Cluster(Arc<Mutex<State>>);

impl Cluster {
    pub fn new(seed: u64) -> Self {
        Self(Arc::new(Mutex::new(State {
            blocks: BTreeMap::new(),
            queued: BTreeSet::new(),
            datanodes: ["dn1", "dn2", "dn3"].map(str::to_owned).into(),
            is_scm_down: false,
            is_scm_java: false,
            kept: None,
            dropped_ms: 0,
            failures: 0.0,
            written_bytes: 0,
            calls: Calls::default(),
            last_id: 0,
            rng: StdRng::seed_from_u64(seed),
        })))
    }

    pub fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock()
    }

    /// What the datanodes would have if all OMs and SCMs were lost now.
    pub fn frozen(&self) -> Self {
        let (copy, own) = (Self::new(0), self.lock());
        copy.lock().blocks = own.blocks.clone();
        copy.lock().datanodes = own.datanodes.clone();
        copy.lock().kept = own.kept.clone();
        copy
    }

    /// Carries out this share of the queued deletions.
    pub fn run_deletions(&self, share: f64) {
        let State { blocks, queued, rng, .. } = &mut *self.lock();
        queued.extract_if(.., |_| rng.random_bool(share)).for_each(|id| drop(blocks.remove(&id)));
    }

    async fn transit(&self) {
        let millis = self.lock().rng.random_range(1..30);
        tokio::time::sleep(Duration::from_millis(millis)).await;
    }

    async fn call_scm(&self) -> anyhow::Result<()> {
        self.transit().await;
        ensure!(!self.lock().is_scm_down, "SCM is down");
        Ok(())
    }

    async fn call_datanodes(&self) -> anyhow::Result<()> {
        self.transit().await;
        let State { rng, failures, .. } = &mut *self.lock();
        ensure!(!rng.random_bool(*failures), "the pipeline failed");
        Ok(())
    }
}

fn stored(id: BlockRef, (label, data): &(String, Vec<u8>)) -> Stored {
    let block =
        BlockId { container: ContainerId(id.container), local: LocalId(id.local), bcsid: 0 };
    let location =
        BlockLocation { block, offset: 0, length: data.len() as u64, token: None, pipeline: None };
    Stored { label: label.clone(), location }
}

#[async_trait]
impl Blocks for Cluster {
    async fn create(&self, _: bool) -> anyhow::Result<Box<dyn NewBlock>> {
        self.call_scm().await?;
        let mut state = self.lock();
        state.calls.allocations += 1;
        state.last_id += 1;
        Ok(Box::new(Open(self.clone(), BlockRef { container: 1, local: state.last_id })))
    }

    async fn list(&self) -> anyhow::Result<Listing> {
        self.call_scm().await?;
        ensure!(!self.lock().is_scm_java, Unsupported);
        self.lock().calls.listings += 1;
        let blocks =
            self.lock().blocks.iter().map(|(id, block)| (*id, stored(*id, block))).collect();
        self.transit().await;
        let State { datanodes, kept, dropped_ms, .. } = &*self.lock();
        let (datanodes, kept) = (datanodes.clone(), kept.clone());
        Ok(Listing {
            blocks,
            datanodes,
            kept,
            window_dropped_ms: *dropped_ms,
            ..Listing::default()
        })
    }

    async fn list_of(&self, _: &str) -> anyhow::Result<Listing> {
        Ok(Listing::default())
    }

    async fn read(&self, block: &Stored, bytes: u64) -> anyhow::Result<Bytes> {
        self.lock().calls.reads += 1;
        let (id, state) =
            (BlockRef { container: 1, local: block.location.block.local.0 }, self.lock());
        let data = state.blocks.get(&id).and_then(|(_, data)| data.get(..bytes as usize));
        Ok(Bytes::copy_from_slice(data.context("no such block")?))
    }

    async fn delete(&self, blocks: &[Extent]) -> anyhow::Result<()> {
        self.call_scm().await?;
        self.lock().queued.extend(blocks.iter().map(|it| it.block));
        Ok(())
    }
}

struct Open(Cluster, BlockRef);

#[async_trait]
impl NewBlock for Open {
    fn id(&self) -> BlockRef {
        self.1
    }

    async fn append(&mut self, label: &str, data: Bytes) -> anyhow::Result<Stored> {
        self.0.call_datanodes().await?;
        let appended = {
            let mut state = self.0.lock();
            state.calls.appends += 1;
            state.written_bytes += data.len();
            let block =
                state.blocks.entry(self.1).or_insert_with(|| (label.to_owned(), Vec::new()));
            block.1.extend_from_slice(&data);
            stored(self.1, block)
        };
        self.0.call_datanodes().await.map(|()| appended)
    }
}
