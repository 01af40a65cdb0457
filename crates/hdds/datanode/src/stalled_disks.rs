//! Detects disks that fail or complete no writes, so that the pipelines on them get another leader, and new containers go elsewhere.
//! A volume whose stall does not end fails, so that SCM re-replicates its containers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use container_store::{Volume, WriteProgress};
use multiraft::{GroupId, StallDetector};
use ozone_daemon::stop;
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use crate::background::NO_DISK_LEFT;
use crate::node::{Node, Services};

const SAMPLE_INTERVAL: Duration = Duration::from_millis(100);
/// The interval between samples while nothing is written. These samples share their wake-ups with the Raft heartbeats.
const IDLE_SAMPLE_INTERVAL: Duration = crate::settings::PIPELINE_HEARTBEAT;
/// A stall is reported to `status` and SCM once it has lasted this long.
pub(crate) const LASTING: Duration = Duration::from_secs(5);
/// A volume fails once it has completed no write for this long, which is the timeout of a disk check in Java Ozone.
const HUNG_AFTER: Duration = Duration::from_mins(10);

/// Since when each stalled pipeline has been stalled, and since when all data volumes have.
#[derive(Default)]
pub(crate) struct Stalls {
    pipelines: Mutex<BTreeMap<GroupId, Instant>>,
    all_volumes: Mutex<Option<Instant>>,
    has_hung_volume: AtomicBool,
    next_hang: Mutex<CancellationToken>,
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

    /// Awaits a job on the volumes, but only until one of them fails as hung. The job may then never return, and the other volumes
    /// need the jobs that follow it.
    pub fn unless_hung<F: Future>(
        &self,
        job: F,
    ) -> impl Future<Output = Option<F::Output>> + use<F> {
        self.next_hang.lock().clone().run_until_cancelled_owned(job)
    }

    /// Ends the waits of [`Self::unless_hung`] if a volume has hung. Its containers must have been dropped, or the next jobs would hang too.
    pub fn abandon_hung_jobs(&self) {
        if self.has_hung_volume.load(Ordering::Acquire) {
            std::mem::take(&mut *self.next_hang.lock()).cancel();
        }
    }

    /// Replaces the set of stalled pipelines, and returns the previous set.
    fn replace(&self, stalled: &BTreeSet<GroupId>, now: Instant) -> BTreeSet<GroupId> {
        let mut stalls = self.pipelines.lock();
        let before = std::mem::take(&mut *stalls);
        stalls.extend(stalled.iter().map(|id| (*id, before.get(id).copied().unwrap_or(now))));
        before.into_keys().collect()
    }
}

/// Measures for how long a queue of writes has had neither a success nor an error.
#[derive(Default)]
struct HangDetector {
    outcomes: u64,
    waited: Duration,
}

impl HangDetector {
    /// Returns the time so far. It adds up the planned intervals instead of reading a clock, so that a pause of the process does not count.
    fn sample(&mut self, writes: WriteProgress, interval: Duration) -> Duration {
        let outcomes = writes.finished + writes.failures;
        let waits =
            std::mem::replace(&mut self.outcomes, outcomes) == outcomes && writes.is_writing;
        self.waited = if waits { self.waited + interval } else { Duration::ZERO };
        self.waited
    }
}

/// Fails a volume whose writes have `waited` for [`HUNG_AFTER`].
fn handle_hang(node: &Node, services: &Services, volume: &Volume, waited: Duration) {
    if waited < HUNG_AFTER / 2 || volume.is_failed() {
        return;
    }
    if waited < HUNG_AFTER {
        // The creation of a container may be waiting for the metadata disk. A check that succeeds counts as progress, and so spares the volume.
        return volume.request_check();
    }
    node.stalls.has_hung_volume.store(true, Ordering::Release);
    volume.fail_as_hung(waited);
    // The report of the lost containers writes to the metadata directory, which may be on the same disk.
    if services.store.volumes().iter().all(|volume| volume.is_failed()) {
        stop::give_up(NO_DISK_LEFT);
    }
}

/// Reports stalled disks to their Raft groups until the datanode stops. This task does no disk I/O itself.
pub(crate) async fn watch(node: Arc<Node>, services: Arc<Services>) {
    let (store, raft) = (&services.store, &services.raft);
    let mut volumes: Vec<_> = store
        .volumes()
        .iter()
        .map(|it| (it, <[(StallDetector, HangDetector); 2]>::default()))
        .collect();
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
        let mut unusable = Vec::new();
        for (volume, detectors) in &mut volumes {
            let mut is_stalled = false;
            for ((detector, hang), writes) in detectors.iter_mut().zip(volume.write_progress()) {
                is_writing |= writes.is_writing;
                all_finished += writes.finished;
                let finished = writes.is_writing.then_some(writes.finished);
                is_stalled |= detector.sample_count(finished, now) || writes.is_failing;
                handle_hang(&node, &services, volume, hang.sample(writes, interval));
            }
            volume.set_stalled(is_stalled);
            if is_stalled || volume.is_failed() {
                unusable.push(volume.root().to_owned());
            }
            if is_stalled {
                let open = store.writable_containers();
                let here = open.iter().filter(|it| Arc::ptr_eq(it.volume(), volume));
                stalled.extend(here.filter_map(|it| it.origin_pipeline().parse::<GroupId>().ok()));
            }
        }
        let has_working_volume = unusable.len() < volumes.len();
        raft.set_hung_directories(unusable);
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

#[cfg(test)]
mod tests {
    use super::*;

    /// The first minute of an hour in which a queue counts as hung. `at` returns its finished writes and its failures.
    fn hung_at(is_writing: bool, at: impl Fn(u64) -> (u64, u64)) -> Option<u64> {
        let (mut detector, mut writes) = (HangDetector::default(), WriteProgress::default());
        writes.is_writing = is_writing;
        (1..=60).find(|minute| {
            (writes.finished, writes.failures) = at(*minute);
            detector.sample(writes, Duration::from_mins(1)) >= HUNG_AFTER
        })
    }

    #[test]
    fn only_a_write_without_a_success_or_an_error_hangs() {
        assert_eq!(hung_at(true, |_| (0, 0)), Some(10));
        assert_eq!(hung_at(true, |minute| (0, minute.min(3))), Some(13), "a retry hangs");
        assert_eq!(hung_at(true, |minute| (0, minute)), None, "file descriptors are short");
        assert_eq!(hung_at(true, |minute| (minute / 9, 0)), None, "the disk is slow");
        assert_eq!(hung_at(false, |_| (0, 0)), None, "the disk is idle");
    }
}
