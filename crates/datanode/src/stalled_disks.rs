//! Detects disks that fail or complete no writes, so that the pipelines on them get another leader.
//!
//! A busy disk has long queues, but completes writes all the time. One that pauses and then recovers by itself is given more time
//! for a while, so that leadership does not move back and forth.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use multiraft::GroupId;
use parking_lot::Mutex;

use crate::node::{Node, Services};

const SAMPLE_INTERVAL: Duration = Duration::from_millis(100);
/// How long a disk may complete no write.
const PATIENCE: Duration = Duration::from_secs(1);
/// The same for a disk that has paused before. A longer pause was a fault, and does not raise the patience.
const PATIENCE_MAX: Duration = Duration::from_secs(5);
/// How long a pause raises the patience.
const PAUSE_MEMORY: Duration = Duration::from_secs(300);

/// The stalled pipelines, each with the start of its stall.
#[derive(Default)]
pub(crate) struct Stalls(Mutex<BTreeMap<GroupId, Instant>>);

impl Stalls {
    /// Those that have lasted longer than a pause.
    pub fn lasting(&self) -> Vec<GroupId> {
        let stalls = self.0.lock();
        stalls
            .iter()
            .filter(|(_, since)| since.elapsed() >= PATIENCE_MAX)
            .map(|(id, _)| *id)
            .collect()
    }

    /// Returns those that were stalled before.
    fn replace(&self, stalled: &BTreeSet<GroupId>, now: Instant) -> BTreeSet<GroupId> {
        let mut stalls = self.0.lock();
        let before = std::mem::take(&mut *stalls);
        stalls.extend(stalled.iter().map(|id| (*id, before.get(id).copied().unwrap_or(now))));
        before.into_keys().collect()
    }
}

/// Decides whether one queue of writes has stalled.
#[derive(Default)]
struct StallDetector {
    /// The number of finished writes, and since when a write has waited with that number unchanged.
    waiting: Option<(u64, Instant)>,
    last_wait: Duration,
    /// The raised patience, and when it ends.
    raised: Option<(Duration, Instant)>,
}

impl StallDetector {
    /// Takes the number of finished writes if one is under way.
    fn sample_count(&mut self, finished: Option<u64>, now: Instant) -> bool {
        let unchanged = self.waiting.filter(|(count, _)| Some(*count) == finished);
        self.waiting = unchanged.or(finished.map(|count| (count, now)));
        self.sample_wait(unchanged.map_or(Duration::ZERO, |(_, since)| now - since), now)
    }

    /// Takes the time for which no write has finished. Returns whether that is a stall.
    fn sample_wait(&mut self, wait: Duration, now: Instant) -> bool {
        let before = std::mem::replace(&mut self.last_wait, wait);
        let patience = self.raised.filter(|(_, end)| now < *end).map_or(PATIENCE, |(it, _)| it);
        if wait < before && (PATIENCE..PATIENCE_MAX).contains(&before) {
            self.raised = Some(((2 * before).clamp(patience, PATIENCE_MAX), now + PAUSE_MEMORY));
        }
        wait >= patience
    }
}

/// Reports stalled disks to their Raft groups until the datanode stops. Touches no disk.
pub(crate) async fn watch(node: Arc<Node>, services: Arc<Services>) {
    let (store, raft) = (&services.store, &services.raft);
    let mut volumes: Vec<_> =
        store.volumes().iter().map(|it| (it, <[StallDetector; 2]>::default())).collect();
    let mut logs = BTreeMap::<GroupId, StallDetector>::new();
    while node.stop.run_until_cancelled(tokio::time::sleep(SAMPLE_INTERVAL)).await.is_some() {
        let (now, groups, mut stalled) = (Instant::now(), raft.groups(), BTreeSet::new());
        logs.retain(|group, _| groups.contains(group));
        for group in groups {
            let wait = raft.workload(group).map_or(Duration::ZERO, |work| work.under_way);
            stalled.extend(logs.entry(group).or_default().sample_wait(wait, now).then_some(group));
        }
        for (volume, detectors) in &mut volumes {
            let mut is_stalled = false;
            for (detector, writes) in detectors.iter_mut().zip(volume.write_progress()) {
                let finished = writes.is_writing.then_some(writes.finished);
                is_stalled |= detector.sample_count(finished, now) || writes.is_failing;
            }
            if is_stalled {
                let open = store.writable_containers();
                let here = open.iter().filter(|it| Arc::ptr_eq(it.volume(), volume));
                stalled.extend(here.filter_map(|it| it.origin_pipeline().parse::<GroupId>().ok()));
            }
        }
        let before = node.stalls.replace(&stalled, now);
        for pipeline in stalled.difference(&before) {
            tracing::warn!(%pipeline, "a disk of the pipeline has stalled; another datanode should lead it");
        }
        stalled.union(&before).for_each(|group| raft.set_stalled(*group, stalled.contains(group)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The samples of ten minutes at which a stall begins.
    fn stalls(finished: impl Fn(u32) -> Option<u32>) -> Vec<u32> {
        let (mut detector, start, mut was) = (StallDetector::default(), Instant::now(), false);
        let begins = |sample: &u32| {
            let now = start + *sample * SAMPLE_INTERVAL;
            let is = detector.sample_count(finished(*sample).map(u64::from), now);
            !std::mem::replace(&mut was, is) && is
        };
        (0..6_000).filter(begins).collect()
    }

    #[test]
    fn an_idle_disk_and_one_that_is_always_busy_never_stall() {
        assert!(stalls(|_| None).is_empty());
        assert!(stalls(|sample| Some(sample / 9)).is_empty());
    }

    #[test]
    fn a_disk_that_often_pauses_stalls_once() {
        assert_eq!(stalls(|sample| Some(sample / 25)), [10]);
    }

    #[test]
    fn a_disk_that_freezes_twice_stalls_after_a_second_each_time() {
        assert_eq!(stalls(|sample| Some((sample / 100).min(1))), [10, 110]);
    }
}
