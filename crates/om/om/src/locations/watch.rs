//! Keeps cached locations current in the background, so that no read depends on SCM because a datanode has failed.
//!
//! SCM lists the datanodes, with a request that Java's SCM serves too. SCM declares a datanode stale only after minutes, so the OM also
//! probes the datanodes. Listing and probing have a fixed cost per second: a larger cluster takes longer for a round.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use hdds_client::scm::ScmError;
use hdds_client::{Datanodes, Node};
use hdds_types::{ContainerId, DatanodeId};
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use super::cache::OUTDATED_MAX;
use super::{Locations, nodes};
use crate::blocks::BlockPool;

/// The minimum interval between two requests for the list of datanodes. In a large cluster, the interval grows with each datanode.
const LIST_INTERVAL_MIN: Duration = Duration::from_secs(2);
const LIST_INTERVAL_PER_NODE: Duration = Duration::from_millis(10);
/// The interval between two batches of probes, and their size.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
const PROBES_MAX: usize = 32;
/// With more silent datanodes than this, the fault is probably in this OM's own network.
const SILENT_MAX: usize = 256;

impl Locations {
    /// Runs until `stop`. It does nothing until clients read or write.
    pub(crate) async fn watch(
        self: Arc<Self>,
        datanodes: Datanodes,
        pool: BlockPool,
        stop: CancellationToken,
    ) {
        let live = Mutex::default();
        let both = async {
            tokio::join!(self.follow_scm(&pool, &live), self.probe(&datanodes, &pool, &live))
        };
        stop.run_until_cancelled(both).await;
    }

    async fn follow_scm(&self, pool: &BlockPool, live: &Mutex<Vec<Node>>) {
        loop {
            let count = self.nodes().listed.len() as u32;
            aligned_timers::tick(LIST_INTERVAL_MIN.max(LIST_INTERVAL_PER_NODE * count)).await;
            if !pool.was_used() && self.cache.lock().entries.is_empty() {
                continue;
            }
            match self.update().await {
                Ok(nodes) => *live.lock() = nodes,
                Err(error) => tracing::debug!(%error, "failed to update container locations"),
            }
        }
    }

    /// Updates the datanodes and the outdated locations from SCM. Returns the datanodes that are neither stale nor dead.
    pub(super) async fn update(&self) -> Result<Vec<Node>, ScmError> {
        let now = Instant::now();
        let all = self.scm.query_nodes(None, None).await?;
        let listed = nodes::by_id(&all);
        if *self.nodes().listed != listed {
            let before = self.nodes().out_of_service();
            self.change_nodes(|it| (it.listed, it.listed_at) = (listed.into(), Some(now)));
            let left_service = &self.nodes().out_of_service() - &before;
            self.cache.lock().outdate(&left_service);
        }
        let outdated = Vec::from_iter(std::mem::take(&mut self.cache.lock().outdated));
        for batch in outdated.chunks(OUTDATED_MAX) {
            self.refetch(batch, now).await?;
        }
        let live = all.iter().filter(|node| !nodes::is_stale_or_dead(node));
        let mut live: Vec<_> = live.filter_map(|node| Node::from_wire(&node.node_id)).collect();
        live.sort_by(|a, b| a.uuid.cmp(&b.uuid));
        Ok(live)
    }

    /// Replaces cached locations with those that SCM has at `now`.
    pub(super) async fn refetch(&self, containers: &[i64], now: Instant) -> Result<(), ScmError> {
        let ids: Vec<_> = containers.iter().map(|id| ContainerId(id.cast_unsigned())).collect();
        let found = self.scm.get_existing_containers_with_pipeline(ids).await?;
        // An SCM in safe mode has just started, and knows fewer replicas than the cache.
        if !self.scm.in_safe_mode().await? {
            let mut cache = self.cache.lock();
            for container in found.into_iter().filter(|it| !it.pipeline.members.is_empty()) {
                cache.insert(container, now, false);
            }
        }
        Ok(())
    }

    async fn probe(&self, datanodes: &Datanodes, pool: &BlockPool, live: &Mutex<Vec<Node>>) {
        let mut next = 0;
        loop {
            aligned_timers::tick(PROBE_INTERVAL).await;
            let live = live.lock();
            let silent = live.iter().filter(|node| datanodes.is_silent(node));
            let mut silent: BTreeSet<DatanodeId> =
                silent.filter_map(|it| it.uuid.parse().ok()).collect();
            if silent.len() > SILENT_MAX || silent.len() == live.len() {
                silent.clear();
            } else {
                for _ in 0..PROBES_MAX.min(live.len()) {
                    next = (next + 1) % live.len();
                    datanodes.probe(&live[next]);
                }
            }
            pool.set_silent(silent.iter());
            self.set_silent(silent);
        }
    }

    pub(super) fn set_silent(&self, silent: BTreeSet<DatanodeId>) {
        if self.nodes().silent != silent {
            self.change_nodes(|it| it.silent = silent);
        }
    }

    fn change_nodes(&self, change: impl FnOnce(&mut nodes::NodeTable)) {
        let mut cache = self.cache.lock();
        let nodes = Arc::make_mut(&mut cache.nodes);
        change(nodes);
        nodes.version += 1;
    }
}
