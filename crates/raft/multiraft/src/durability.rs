//! When an entry may be written to the log, committed, applied, evicted and purged.
//!
//! ```text
//!  hold ─► bulk_written ─► release ─► synced ─► advance ─► (the core commits) ─► committed ─► take_applicable
//! ```
//! [`Durability`] has no I/O, clock or thread. The group's loop (`persistence.rs`) and the block layer simulation both drive it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;

use invariant::invariant;
use ratis_core::TermIndex;
use ratis_log::Ticket;
use ratis_proto::common::{CommitInfoProto, LogEntryProto};

/// The progress of one member's entries, from being appended to being applied.
#[derive(Debug)]
pub struct Durability {
    /// Appends that wait until their state machine data are written.
    held: VecDeque<Vec<LogEntryProto>>,
    /// Maps index to term for the entries whose state machine data are being written.
    bulk_open: BTreeMap<u64, u64>,
    /// Indexes of the held entries whose state machine data are stored in the log itself.
    bulk_kept: BTreeSet<u64>,
    /// The last entry of each append that is not synced yet.
    appends: VecDeque<(Ticket, TermIndex)>,
    /// The last entry that the log has synced.
    synced: Option<TermIndex>,
    /// The last entry reported durable to the core.
    durable: Option<TermIndex>,
    commit: Option<u64>,
    apply_next: u64,
}

impl Durability {
    /// Starts from the state machine's snapshot and the last entry of the recovered log.
    pub fn new(snapshot: Option<TermIndex>, last: Option<TermIndex>) -> Self {
        Self {
            held: VecDeque::new(),
            bulk_open: BTreeMap::new(),
            bulk_kept: BTreeSet::new(),
            appends: VecDeque::new(),
            synced: last,
            durable: last.max(snapshot),
            commit: snapshot.map(|at| at.index),
            apply_next: snapshot.map_or(0, |at| at.index + 1),
        }
    }

    /// The last entry that is on disk together with its state machine data.
    pub fn durable(&self) -> Option<TermIndex> {
        self.durable
    }

    /// Index of the next entry to pass to the state machine.
    pub fn apply_next(&self) -> u64 {
        self.apply_next
    }

    /// Whether entries wait to be released to the log.
    pub fn has_held(&self) -> bool {
        !self.held.is_empty()
    }

    /// Records that the state machine data of the entry at `index` are to be stored in the log.
    pub fn keep_bulk(&mut self, index: u64) {
        self.bulk_kept.insert(index);
    }

    /// Records that the state machine has started to write the data of entry `at`.
    pub fn bulk_started(&mut self, at: TermIndex) {
        self.bulk_open.insert(at.index, at.term);
    }

    /// Whether entry `at` still waits for its state machine data. False after a truncation, when
    /// the result of the write is irrelevant.
    pub fn awaits_bulk(&self, at: TermIndex) -> bool {
        self.bulk_open.get(&at.index) == Some(&at.term)
    }

    /// Records that the state machine data of entry `at` are written.
    pub fn bulk_written(&mut self, at: TermIndex) {
        if self.awaits_bulk(at) {
            self.bulk_open.remove(&at.index);
        }
    }

    /// Queues appended entries. Call [`Self::keep_bulk`] or [`Self::bulk_started`] first for each
    /// one with state machine data.
    pub fn hold(&mut self, entries: Vec<LogEntryProto>) {
        self.held.push_back(entries);
    }

    /// Passes the appends whose state machine data are written to `write`, in order, with the
    /// indexes whose data the log stores itself.
    ///
    /// An entry must not reach the log before its data: after a crash nothing would show that the
    /// data are missing, and the entry would count as replicated here.
    pub fn release(&mut self, mut write: impl FnMut(&[LogEntryProto], &BTreeSet<u64>) -> Ticket) {
        let open = self.first_open_bulk().unwrap_or(u64::MAX);
        while let Some(entries) =
            self.held.pop_front_if(|held| held.last().is_none_or(|last| last.index < open))
        {
            let Some(last) = entries.last() else { continue };
            let at = TermIndex::new(last.term, last.index);
            let ticket = write(&entries, &self.bulk_kept);
            invariant!(
                self.appends
                    .back()
                    .is_none_or(|(t, before)| *t < ticket && before.index < at.index),
                "entry {at} is written out of order"
            );
            self.bulk_kept = self.bulk_kept.split_off(&(at.index + 1));
            self.appends.push_back((ticket, at));
        }
    }

    /// Records that the log has synced every operation up to and including `ticket`.
    pub fn synced(&mut self, ticket: Ticket) {
        while let Some((_, at)) = self.appends.pop_front_if(|(t, _)| *t <= ticket) {
            self.synced = Some(at);
        }
    }

    /// The entry to report to the core as durable, if that has advanced. `term_at` looks up the core's log.
    pub fn advance(&mut self, term_at: impl FnOnce(u64) -> Option<u64>) -> Option<TermIndex> {
        let synced = self.synced?;
        let durable = match self.first_open_bulk() {
            Some(open) if open <= synced.index => {
                let index = open.checked_sub(1)?;
                TermIndex::new(term_at(index)?, index)
            }
            _ => synced,
        };
        if self.durable.is_some_and(|before| before.index >= durable.index) {
            return None;
        }
        self.durable = Some(durable);
        self.durable
    }

    /// Records that the core has committed the entries up to and including `index`.
    pub fn committed(&mut self, index: u64) {
        invariant!(
            Some(index) >= self.commit,
            "the commit index decreases from {:?} to {index}",
            self.commit
        );
        self.commit = Some(index);
    }

    /// The next entries that are both committed and durable here.
    pub fn applicable(&self) -> Option<Range<u64>> {
        let end = self.commit?.min(self.durable?.index) + 1;
        (self.apply_next < end).then_some(self.apply_next..end)
    }

    /// Returns [`Self::applicable`] and marks the range as taken; the caller must apply it.
    pub fn take_applicable(&mut self) -> Option<Range<u64>> {
        let range = self.applicable()?;
        self.apply_next = range.end;
        Some(range)
    }

    /// Discards the state of the entries from `index` on, which are truncated. `term_at` looks up
    /// the core's log.
    pub fn truncate(&mut self, index: u64, term_at: impl FnOnce(u64) -> Option<u64>) {
        invariant!(
            Some(index) > self.commit && index >= self.apply_next,
            "truncating from {index} with commit index {:?}",
            self.commit
        );
        for held in &mut self.held {
            held.retain(|entry| entry.index < index);
        }
        self.held.retain(|held| !held.is_empty());
        self.bulk_open.split_off(&index);
        self.bulk_kept.split_off(&index);
        let before = index.checked_sub(1).and_then(|i| Some(TermIndex::new(term_at(i)?, i)));
        for at in [&mut self.synced, &mut self.durable] {
            if at.is_some_and(|at| at.index >= index) {
                *at = before;
            }
        }
        let Some(before) = before else { return self.appends.clear() };
        for (_, at) in self.appends.iter_mut().filter(|(_, at)| at.index >= index) {
            *at = before;
        }
    }

    /// An installed snapshot replaces the log up to and including `at`.
    pub fn reset(&mut self, at: TermIndex) {
        invariant!(
            Some(at.index) >= self.commit,
            "the snapshot at {at} is behind the commit index {:?}",
            self.commit
        );
        let commit = self.commit.max(Some(at.index));
        *self = Self { commit, ..Self::new(Some(at), Some(at)) };
    }

    /// The first entry that must stay in memory, if the log files end before `written`.
    pub fn keep_from(&self, written: u64) -> u64 {
        self.first_open_bulk().map_or(written, |open| written.min(open))
    }

    /// The last index that may be purged: the snapshot covers it, and each of `members` has committed it.
    pub fn purge_limit(snapshot: TermIndex, members: &[CommitInfoProto]) -> u64 {
        // A commit index of -1 on the wire means that it is unknown.
        let commit = |info: &CommitInfoProto| match info.commit_index {
            u64::MAX => 0,
            index => index,
        };
        members.iter().map(commit).fold(snapshot.index, u64::min)
    }

    fn first_open_bulk(&self) -> Option<u64> {
        self.bulk_open.keys().next().copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hold(durability: &mut Durability, term: u64, indexes: Range<u64>) {
        let entry = |index| LogEntryProto { term, index, log_entry_body: None };
        durability.hold(indexes.map(entry).collect());
    }

    /// Releases at most one append, under this ticket, and returns its indexes.
    fn release(durability: &mut Durability, ticket: u64) -> Vec<u64> {
        let mut written = Vec::new();
        durability.release(|entries, _| {
            written.extend(entries.iter().map(|entry| entry.index));
            Ticket(ticket)
        });
        written
    }

    #[test]
    fn an_entry_is_applied_after_its_bulk_write_its_sync_and_its_commit() {
        let (mut it, at) = (Durability::new(None, None), TermIndex::new(1, 1));
        it.bulk_started(at);
        hold(&mut it, 1, 0..2);
        assert!(release(&mut it, 1).is_empty());
        assert_eq!(it.keep_from(2), 1);

        it.bulk_written(at);
        assert_eq!(release(&mut it, 1), [0, 1]);
        it.committed(0);
        assert_eq!((it.advance(|_| Some(1)), it.applicable()), (None, None));

        it.synced(Ticket(1));
        assert_eq!(it.advance(|_| Some(1)), Some(at));
        assert_eq!(it.take_applicable(), Some(0..1));
        assert_eq!(it.take_applicable(), None);
    }

    #[test]
    fn late_results_for_truncated_entries_do_not_count_for_their_replacements() {
        let (mut it, old) = (Durability::new(None, None), TermIndex::new(1, 3));
        hold(&mut it, 1, 0..3);
        it.bulk_started(old);
        hold(&mut it, 1, 3..4);
        assert_eq!(release(&mut it, 1), [0, 1, 2]);

        it.truncate(2, |_| Some(1));
        it.bulk_started(TermIndex::new(2, 3));
        hold(&mut it, 2, 2..4);
        it.bulk_written(old);
        assert!(release(&mut it, 2).is_empty());
        it.synced(Ticket(1));
        assert_eq!(it.advance(|_| Some(1)), Some(TermIndex::new(1, 1)));
    }

    #[test]
    fn a_purge_stops_at_the_snapshot_and_at_the_slowest_member() {
        let limit = |commits: &[u64]| {
            let info = |&commit_index: &u64| CommitInfoProto { server: None, commit_index };
            let members: Vec<_> = commits.iter().map(info).collect();
            Durability::purge_limit(TermIndex::new(1, 10), &members)
        };
        assert_eq!([limit(&[]), limit(&[12]), limit(&[12, 7])], [10, 10, 7]);
        assert_eq!(limit(&[12, u64::MAX]), 0);
    }

    #[test]
    #[should_panic(expected = "truncating from 5")]
    fn truncating_a_committed_entry_breaks_an_invariant() {
        let at = Some(TermIndex::new(1, 5));
        Durability::new(at, at).truncate(5, |_| Some(1));
    }

    #[test]
    #[should_panic(expected = "out of order")]
    fn writing_an_entry_twice_breaks_an_invariant() {
        let mut it = Durability::new(None, None);
        for ticket in [1, 2] {
            hold(&mut it, 1, 0..1);
            release(&mut it, ticket);
        }
    }

    #[test]
    #[should_panic(expected = "commit index decreases")]
    fn lowering_the_commit_index_breaks_an_invariant() {
        let at = Some(TermIndex::new(1, 5));
        Durability::new(at, at).committed(4);
    }

    #[test]
    #[should_panic(expected = "behind the commit index")]
    fn installing_an_old_snapshot_breaks_an_invariant() {
        let at = Some(TermIndex::new(1, 5));
        Durability::new(at, at).reset(TermIndex::new(1, 4));
    }
}
