//! Detects disks that fail or complete no writes, so that the pipelines on them get another leader, and new containers go elsewhere.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use multiraft::{GroupId, StallDetector};
use parking_lot::Mutex;

use crate::node::{Node, Services};

const SAMPLE_INTERVAL: Duration = Duration::from_millis(100);
/// The interval between samples while nothing is written. These samples share their wake-ups with the Raft heartbeats.
const IDLE_SAMPLE_INTERVAL: Duration = crate::settings::PIPELINE_HEARTBEAT;
/// A stall is reported to `status` and SCM once it has lasted this long.
pub(crate) const LASTING: Duration = Duration::from_secs(5);

/// Since when each stalled pipeline has been stalled, and since when all data volumes have.
#[derive(Default)]
pub(crate) struct Stalls {
    pipelines: Mutex<BTreeMap<GroupId, Instant>>,
    all_volumes: Mutex<Option<Instant>>,
}

impl Stalls {
    /// For how long no data volume has completed a write.
    pub fn of_all_volumes(&self) -> Duration {
        self.all_volumes.lock().map_or(Duration::ZERO, |since| since.elapsed())
    }

    /// The pipelines that have been stalled for at least [`LASTING`].
    pub fn lasting(&self) -> Vec<GroupId> {
        let stalls = self.pipelines.lock();
        stalls.iter().filter(|(_, since)| since.elapsed() >= LASTING).map(|(id, _)| *id).collect()
    }

    /// Replaces the set of stalled pipelines, and returns the previous set.
    fn replace(&self, stalled: &BTreeSet<GroupId>, now: Instant) -> BTreeSet<GroupId> {
        let mut stalls = self.pipelines.lock();
        let before = std::mem::take(&mut *stalls);
        stalls.extend(stalled.iter().map(|id| (*id, before.get(id).copied().unwrap_or(now))));
        before.into_keys().collect()
    }
}

/// Reports stalled disks to their Raft groups until the datanode stops. This task does no disk I/O itself.
pub(crate) async fn watch(node: Arc<Node>, services: Arc<Services>) {
    let (store, raft) = (&services.store, &services.raft);
    let mut volumes: Vec<_> =
        store.volumes().iter().map(|it| (it, <[StallDetector; 2]>::default())).collect();
    let mut logs = BTreeMap::<GroupId, StallDetector>::new();
    let (mut interval, mut last_finished) = (SAMPLE_INTERVAL, 0);
    while node.stop.run_until_cancelled(aligned_timers::tick(interval)).await.is_some() {
        let (mut is_writing, mut all_finished) = (false, 0);
        let (now, groups, mut stalled) = (Instant::now(), raft.groups(), BTreeSet::new());
        logs.retain(|group, _| groups.contains(group));
        for group in groups {
            let wait = raft.workload(group).map_or(Duration::ZERO, |work| work.without_progress);
            is_writing |= !wait.is_zero();
            stalled.extend(logs.entry(group).or_default().sample_wait(wait, now).then_some(group));
        }
        let mut has_working_volume = false;
        for (volume, detectors) in &mut volumes {
            let mut is_stalled = false;
            for (detector, writes) in detectors.iter_mut().zip(volume.write_progress()) {
                is_writing |= writes.is_writing;
                all_finished += writes.finished;
                let finished = writes.is_writing.then_some(writes.finished);
                is_stalled |= detector.sample_count(finished, now) || writes.is_failing;
            }
            volume.set_stalled(is_stalled);
            has_working_volume |= !is_stalled && !volume.is_failed();
            if is_stalled {
                let open = store.writable_containers();
                let here = open.iter().filter(|it| Arc::ptr_eq(it.volume(), volume));
                stalled.extend(here.filter_map(|it| it.origin_pipeline().parse::<GroupId>().ok()));
            }
        }
        let has_written = std::mem::replace(&mut last_finished, all_finished) != all_finished;
        interval = if is_writing || has_written { SAMPLE_INTERVAL } else { IDLE_SAMPLE_INTERVAL };
        let since = node.stalls.all_volumes.lock().unwrap_or(now);
        *node.stalls.all_volumes.lock() = (!has_working_volume).then_some(since);
        let before = node.stalls.replace(&stalled, now);
        for pipeline in stalled.difference(&before) {
            tracing::warn!(%pipeline, "a disk of the pipeline has stalled; another datanode should lead it");
        }
        stalled.union(&before).for_each(|group| raft.set_stalled(*group, stalled.contains(group)));
    }
}
