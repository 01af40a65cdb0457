//! The cache of container locations. Each location is revised at its first use after a change of the datanodes.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

use hdds_proto::convert;
use hdds_proto::hdds::{ContainerWithPipeline, LifeCycleState, Pipeline};

use super::Known;
use super::nodes::{Health, NodeTable};

/// A location that lacks healthy replicas is fetched again at this age, if it is in use, to learn of new ones.
pub(super) const DEGRADED_AGE_MAX: Duration = Duration::from_secs(5);
/// An erasure-coded location that lacks a replica index is fetched again at this age before it is used: Java's reader asks only
/// for the indexes that it was given, and so would fail without trying a reconstructed replica.
const INCOMPLETE_AGE_MAX: Duration = Duration::from_secs(10);
/// The maximum number of locations that are fetched again in one request.
pub(super) const OUTDATED_MAX: usize = 1_000;

#[derive(Default)]
pub(super) struct Cache {
    pub entries: HashMap<i64, Entry>,
    pub nodes: Arc<NodeTable>,
    /// The containers to fetch again in the background.
    pub outdated: BTreeSet<i64>,
}

pub(super) struct Entry {
    reported: Arc<Known>,
    reported_at: Instant,
    /// Whether stale and dead members may be omitted. They may not while a replicated container is not closed: its replicas may differ, and
    /// clients count them to find the length of an open file.
    may_omit: bool,
    /// The location that readers get, as of `version` of the [`NodeTable`].
    revised: Arc<Known>,
    version: u64,
    is_degraded: bool,
    lacks_majority: bool,
    /// Whether readers get no datanode for some replica index.
    lacks_index: bool,
    /// From this time on, a location with `lacks_index` is not used until SCM has been asked again.
    pub recheck_at: Instant,
    /// Whether all replicas may have been made from one that is behind.
    is_unverified: bool,
    /// The container's BCSID, if it is closed.
    final_bcsid: Option<u64>,
}

impl Entry {
    fn revise(&mut self, nodes: &NodeTable) {
        let pipeline = &self.reported.pipeline;
        let healthy = pipeline.members.iter().filter(|it| nodes.health(it) == Health::Healthy);
        let (healthy, required) = (healthy.count(), required_replicas(pipeline));
        self.is_degraded = healthy < required.max(pipeline.members.len());
        self.lacks_majority = 2 * healthy <= required;
        (self.revised, self.version) = (self.for_readers(nodes, self.may_omit), nodes.version);
        let revised = &self.revised.pipeline;
        let indexes = BTreeSet::from_iter(&revised.member_replica_indexes);
        self.lacks_index = revised.ec_replication_config.is_some() && indexes.len() < required;
    }

    /// Revises the location if the datanodes have changed, and returns whether SCM must be asked before it is used.
    fn needs_recheck(&mut self, nodes: &NodeTable, now: Instant) -> bool {
        if self.version != nodes.version {
            self.revise(nodes);
        }
        self.lacks_index && now >= self.recheck_at
    }

    fn for_readers(&self, nodes: &NodeTable, may_omit: bool) -> Arc<Known> {
        match nodes.revise(&self.reported.pipeline, self.reported_at, may_omit) {
            same if same == self.reported.pipeline => self.reported.clone(),
            other => Arc::new(Known::new(other)),
        }
    }
}

impl Cache {
    /// Returns the location of a container, unless it is older than `ttl` or [`Self::due_for_recheck`] names it.
    pub fn get(&mut self, container: i64, ttl: Duration, now: Instant) -> Option<&Arc<Known>> {
        let entry = self.entries.get_mut(&container).filter(|it| now - it.reported_at < ttl)?;
        if entry.needs_recheck(&self.nodes, now) {
            return None;
        }
        if entry.is_degraded
            && now - entry.reported_at >= DEGRADED_AGE_MAX
            && self.outdated.len() < OUTDATED_MAX
        {
            self.outdated.insert(container);
        }
        Some(&entry.revised)
    }

    /// Returns the `containers` whose location may omit a reconstructed replica.
    pub fn due_for_recheck(&mut self, containers: &BTreeSet<i64>, now: Instant) -> Vec<i64> {
        let needs_recheck = |container: &i64| {
            self.entries.get_mut(container).is_some_and(|it| it.needs_recheck(&self.nodes, now))
        };
        containers.iter().copied().filter(needs_recheck).collect()
    }

    /// Records that SCM was asked for these locations, whether or not it has responded.
    pub fn note_rechecked(&mut self, containers: &[i64], now: Instant) {
        for container in containers {
            self.entries
                .entry(*container)
                .and_modify(|it| it.recheck_at = now + INCOMPLETE_AGE_MAX);
        }
    }

    /// Marks the locations with any of these datanodes to be fetched again, whether or not they are in use.
    pub fn outdate(&mut self, datanodes: &BTreeSet<hdds_types::DatanodeId>) {
        if datanodes.is_empty() {
            return;
        }
        let affected = self.entries.iter().filter(|(_, entry)| {
            let mut ids = entry.reported.pipeline.members.iter().filter_map(convert::datanode_id);
            ids.any(|id| datanodes.contains(&id))
        });
        self.outdated.extend(affected.map(|(container, _)| *container));
    }

    /// Whether the healthy replicas of a container may all have missed an acknowledged write.
    pub fn may_be_behind(&self, container: i64) -> bool {
        // The datanodes are watched only from the first request on, so their health may still be unknown.
        self.nodes.listed_at.is_none()
            || self.entries.get(&container).is_some_and(|it| it.lacks_majority || it.is_unverified)
    }

    /// The BCSID of a container that is known to be closed.
    pub fn final_bcsid(&self, container: i64) -> Option<u64> {
        self.entries.get(&container)?.final_bcsid
    }

    /// Records that the datanodes in `complete` have all data of a container that was closed at `bcsid`.
    pub fn verify(&mut self, container: i64, bcsid: u64, complete: &[hdds_types::DatanodeId]) {
        if let Some(entry) = self.entries.get_mut(&container) {
            entry.final_bcsid = Some(bcsid);
            let mut ids = entry.reported.pipeline.members.iter().filter_map(convert::datanode_id);
            entry.is_unverified = !ids.all(|id| complete.contains(&id));
        }
    }

    /// Caches a location that was requested at `reported_at`, and returns it. With `is_complete`, the result omits no member.
    pub fn insert(
        &mut self,
        container: ContainerWithPipeline,
        reported_at: Instant,
        is_complete: bool,
    ) -> Arc<Known> {
        let (info, reported) = (container.container_info, Arc::new(Known::new(container.pipeline)));
        let may_omit = info.state() == LifeCycleState::Closed
            || reported.pipeline.ec_replication_config.is_some();
        let revised = reported.clone();
        let mut entry = Entry {
            reported,
            reported_at,
            may_omit,
            revised,
            version: 0,
            is_degraded: false,
            lacks_majority: false,
            lacks_index: false,
            recheck_at: reported_at + INCOMPLETE_AGE_MAX,
            is_unverified: matches!(
                info.state(),
                LifeCycleState::QuasiClosed | LifeCycleState::Closed
            ),
            final_bcsid: (info.state() == LifeCycleState::Closed)
                .then(|| info.sequence_id().cast_unsigned()),
        };
        entry.revise(&self.nodes);
        let found =
            if is_complete { entry.for_readers(&self.nodes, false) } else { entry.revised.clone() };
        if lacks_data_replicas(&entry.reported.pipeline) {
            self.entries.remove(&info.container_id);
        } else {
            self.entries.insert(info.container_id, entry);
        }
        found
    }
}

pub(super) fn required_replicas(pipeline: &Pipeline) -> usize {
    let coded = pipeline.ec_replication_config.as_ref().map(|ec| ec.data.saturating_add(ec.parity));
    coded.or(pipeline.factor).unwrap_or(1).unsigned_abs() as usize
}

/// Whether an erasure-coded location lacks a data replica. Readers decode around a missing replica and never ask again, so such a location
/// is not cached: it would outlast the reconstruction.
fn lacks_data_replicas(pipeline: &Pipeline) -> bool {
    let data = pipeline.ec_replication_config.as_ref().map_or(0, |ec| ec.data.unsigned_abs());
    (1..=data).any(|index| !pipeline.member_replica_indexes.contains(&index))
}
