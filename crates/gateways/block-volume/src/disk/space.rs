//! How much garbage a disk may have, and which log keys to compact.
//!
//! Compaction begins when garbage reaches [`START_PERCENT`] of the live data. At [`LIMIT_PERCENT`], clients may overwrite only half of what
//! compaction frees. One round adds at most a sixteenth before its checkpoint frees the space, so the log stays within one and a half times
//! its live data.
//!
//! Pinned and unpinned keys are each held to these limits, so that a snapshot never pins much garbage in new keys.

use std::collections::BTreeSet;

use super::retention::Retention;
use super::state::State;
use crate::batch;
use crate::image::{SegmentId, Usage};

/// The garbage that compaction aims for. This and the next two limits are in percent of the live data.
const GOAL_PERCENT: u64 = 25;
const START_PERCENT: u64 = 30;
const LIMIT_PERCENT: u64 = 40;
const ROUND_FRACTION: u64 = 16;
/// With a full quota, a key is compacted if at least one part in this many is garbage.
const QUOTA_FRACTION: u64 = 8;
/// The most bytes that one round may write to full datanodes.
const OUT_OF_SPACE_ROUND_BYTES: u64 = 16 << 20;
/// The cost of an extent: about twice the bytes that it takes in a checkpoint.
const EXTENT_COST_BYTES: u64 = 32;
/// The amount of garbage that is not worth compacting. Disks below 128 MB use a smaller value.
const SLACK_BYTES: u64 = 4 << 20;
/// The waste that each key counts as in addition to its garbage, so that the small keys of frequent flushes are merged.
const KEY_OVERHEAD_BYTES: u64 = 32 << 10;
/// A checkpoint is due after this many records, or after one for each [`EXTENTS_PER_RECORD`] extents if that is more.
/// So the time to open a disk is proportional to its extents, and checkpoints have a constant cost per record.
const RECORDS_MIN: u64 = 512;
const EXTENTS_PER_RECORD: u64 = 256;

/// Why a round of maintenance runs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Urgency {
    Routine,
    /// The last client has gone.
    Closing,
    /// Clients wait for credit.
    Throttled,
    SpaceQuota,
    NamespaceQuota,
    /// The datanodes are full. They free deleted keys only later, so rounds are small, and must be worth their checkpoint.
    OutOfSpace,
}

impl Urgency {
    /// Whether the round uses a reserve, and so may only do what frees space at once.
    pub fn is_shortage(self) -> bool {
        !matches!(self, Self::Routine | Self::Closing | Self::Throttled)
    }
}

/// The space usage of a disk at one moment. Sizes are in bytes.
pub struct Space {
    pub slack: u64,
    /// The log keys that compaction could free.
    candidates: Vec<(SegmentId, Usage)>,
    /// The log keys that compaction could free once their pins are gone.
    pinned: Vec<(SegmentId, Usage)>,
    live: u64,
    /// The bytes that clients have overwritten since the pins were last read.
    overwritten: u64,
    /// The bytes of the keys that the next checkpoint frees.
    released: u64,
    /// The bytes that become garbage when the pending batches are committed.
    pending: u64,
    extents: u64,
    /// The number of log records since the last checkpoint.
    records: u64,
}

impl Space {
    pub fn of(state: &State) -> Self {
        let (image, (next, released_bytes)) = (&state.image, state.checkpointed);
        let own = image.segments.iter().filter(|(id, _)| id.origin == 0 || state.is_flat);
        Self {
            slack: (state.size / 32).clamp(SLACK_BYTES / 128, SLACK_BYTES),
            candidates: own.map(|(id, usage)| (*id, *usage)).collect(),
            pinned: Vec::new(),
            overwritten: state.overwritten_bytes,
            live: image.allocated_bytes(),
            released: image.released_bytes - released_bytes,
            pending: state.pending().map(|batch| batch.overwritten_bytes).sum(),
            extents: image.extents.len() as u64,
            records: image.head.next - next,
        }
    }

    pub fn exclude(&mut self, segments: &BTreeSet<SegmentId>) {
        self.candidates.retain(|(id, _)| !segments.contains(id));
    }

    pub fn separate_pinned(&mut self, retention: &Retention) {
        for (id, mut usage) in std::mem::take(&mut self.candidates) {
            match retention.retained(id, &usage) {
                Some(bytes) => {
                    usage.retained = bytes;
                    self.pinned.push((id, usage));
                }
                None => self.candidates.push((id, usage)),
            }
        }
    }

    /// Whether so much was overwritten that a new or deleted pin would matter.
    pub fn are_pins_due(&self) -> bool {
        self.overwritten > self.slack + self.live / ROUND_FRACTION
    }

    /// The bytes that clients may still overwrite before they have to wait for compaction.
    pub fn credit(&self) -> u64 {
        let keys = self.candidates.iter().chain(&self.pinned);
        let garbage: u64 = keys.map(|(_, usage)| usage.garbage()).sum();
        let limit = (self.live / 100 * LIMIT_PERCENT).max(2 * self.slack);
        limit.saturating_sub(garbage + self.released + self.pending)
    }

    pub fn is_checkpoint_due(&self, urgency: Urgency) -> bool {
        let released_max = match urgency {
            Urgency::Routine => self.slack + self.live / ROUND_FRACTION,
            Urgency::Closing => self.slack,
            Urgency::OutOfSpace => self.extents * EXTENT_COST_BYTES,
            _ => 0,
        };
        let records_min = (RECORDS_MIN * self.slack / SLACK_BYTES).max(3 * crate::WINDOW);
        self.released > released_max
            || self.records >= records_min.max(self.extents / EXTENTS_PER_RECORD)
    }

    /// The log keys to compact in one round, emptiest first.
    pub fn victims(self, urgency: Urgency) -> Vec<(SegmentId, Usage)> {
        let victims = self.choose(self.candidates.clone(), urgency);
        if victims.is_empty() && !urgency.is_shortage() {
            self.choose(self.pinned.clone(), urgency)
        } else {
            victims
        }
    }

    fn choose(
        &self,
        mut candidates: Vec<(SegmentId, Usage)>,
        urgency: Urgency,
    ) -> Vec<(SegmentId, Usage)> {
        let overhead = KEY_OVERHEAD_BYTES.min(self.slack / 16);
        let waste = |usage: &Usage| usage.garbage() + overhead;
        let (total, live) = candidates
            .iter()
            .fold((0, 0), |(total, live), (_, it)| (total + waste(it), live + it.live));
        let mut excess = total.saturating_sub(live / 100 * GOAL_PERCENT);
        let mut growth_max = self.slack.max(self.live / ROUND_FRACTION);
        match urgency {
            Urgency::Routine | Urgency::Closing
                if total <= live / 100 * START_PERCENT + self.slack =>
            {
                return Vec::new();
            }
            Urgency::Throttled if excess <= self.slack / 2 => return Vec::new(),
            Urgency::SpaceQuota => {
                candidates.retain(|(_, it)| it.garbage() * QUOTA_FRACTION >= it.identity.bytes);
                excess = u64::MAX;
            }
            Urgency::OutOfSpace => {
                candidates.retain(|(_, it)| it.garbage() > it.live / 2);
                let garbage: u64 = candidates.iter().map(|(_, it)| it.garbage()).sum();
                if garbage <= self.extents * EXTENT_COST_BYTES {
                    return Vec::new();
                }
                (excess, growth_max) = (u64::MAX, growth_max.min(OUT_OF_SPACE_ROUND_BYTES));
            }
            Urgency::NamespaceQuota => {
                candidates.retain(|(_, it)| it.live <= batch::BYTES_MAX as u64 / 2);
                candidates.sort_by_key(|(_, it)| it.live);
                let mut merged = 0;
                candidates.retain(|(_, usage)| {
                    merged += usage.live;
                    merged <= (self.live / ROUND_FRACTION).max(batch::BYTES_MAX as u64)
                });
                return if candidates.len() > 1 { candidates } else { Vec::new() };
            }
            _ => {}
        }
        candidates.sort_by_key(|(_, it)| it.live * 1_000 / (it.live + waste(it)));
        let (mut victims, mut growth, mut freed) = (Vec::new(), 0, 0);
        for (id, usage) in candidates {
            growth += usage.live + earned_credit(&usage);
            // A round also writes a key. A round that freed no more than that key's overhead would be repeated forever.
            if freed > overhead && (freed >= excess || growth > growth_max) {
                break;
            }
            freed += waste(&usage);
            victims.push((id, usage));
        }
        victims
    }
}

/// The bytes that clients may additionally overwrite once this key is compacted.
pub fn earned_credit(usage: &Usage) -> u64 {
    usage.garbage() / 2
}
