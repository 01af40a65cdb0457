//! The handle through which a group's event loop uses its Raft log.

use std::sync::Arc;

use invariant::invariant;
use prost::Message;
use ratis_proto::common::LogEntryProto;

use crate::cache::EntryCache;
use crate::disk::Disk;
use crate::error::LogError;
use crate::files::{Change, Frames};
use crate::meta::Metadata;
use crate::reader::LogReader;
use crate::storage::GroupPaths;
use crate::writer::Operation;

/// The sequence number of a log operation. A group's operations are executed in ticket order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Ticket(pub u64);

/// Receives the results of a group's log operations. Calls run on the writer thread, so they must
/// only forward the result.
pub trait LogListener: Send + Sync + 'static {
    /// Reports that every operation up to and including `ticket` is durable.
    fn durable(&self, ticket: Ticket);

    /// Reports a disk failure: this operation and all later ones fail. Operations already reported
    /// as durable remain so.
    fn failed(&self, ticket: Ticket, error: Arc<LogError>);
}

/// A group's log. Operations are queued and return at once; see [`LogListener`].
pub struct GroupLog {
    disk: Disk,
    slot: u64,
    paths: GroupPaths,
    reader: LogReader,
    cache: EntryCache,
    ticket: Ticket,
    next: u64,
}

impl GroupLog {
    /// Adds to the disk's metrics the time that entries waited for their state machine data before
    /// being written.
    pub fn was_held(&self, time: std::time::Duration) {
        self.disk.metrics().held(time);
    }

    pub(crate) fn new(
        disk: Disk,
        slot: u64,
        paths: GroupPaths,
        reader: LogReader,
        next: u64,
    ) -> Self {
        let cache = EntryCache::default();
        Self { disk, slot, paths, reader, cache, ticket: Ticket::default(), next }
    }

    fn submit(&mut self, change: Change) -> Ticket {
        self.ticket.0 += 1;
        self.disk.send(Operation::Change(self.slot, self.ticket, change));
        self.ticket
    }

    /// Queues entries that follow the last one for writing. Their state machine data are only
    /// cached.
    ///
    /// # Errors
    /// [`LogError::Gap`]; nothing is written then.
    pub fn append(&mut self, entries: &[LogEntryProto]) -> Result<Ticket, LogError> {
        self.stage(entries)?;
        Ok(self.write(entries, |_| false))
    }

    /// The first half of [`Self::append`]: caches the entries and advances the next index, without
    /// writing them.
    ///
    /// # Errors
    /// [`LogError::Gap`]; nothing has changed then.
    pub fn stage(&mut self, entries: &[LogEntryProto]) -> Result<(), LogError> {
        let mut want = self.next;
        for entry in entries {
            if entry.index != want {
                return Err(LogError::Gap { want, got: entry.index });
            }
            want += 1;
        }
        for entry in entries {
            self.cache.push(entry.clone());
        }
        self.next = want;
        Ok(())
    }

    /// The second half of [`Self::append`]: queues staged entries for writing, in staging order.
    /// The caller must omit entries truncated meanwhile. `keeps` selects the entries whose state
    /// machine data the log stores.
    pub fn write(
        &mut self,
        entries: &[LogEntryProto],
        keeps: impl Fn(&LogEntryProto) -> bool,
    ) -> Ticket {
        invariant!(
            entries.is_sorted_by(|before, after| before.index + 1 == after.index)
                && entries.last().is_none_or(|last| last.index < self.next),
            "the entries to write are not consecutive, or not staged"
        );
        let frames = Frames::encode_with(entries, self.next, keeps);
        self.submit(Change::Append(frames))
    }

    /// Executes and syncs the queued operations if the disk has no writer thread
    /// ([`Disk::open_without_thread`]). The listener is called before this returns.
    pub fn work(&self) {
        self.disk.work();
    }

    /// Evicts the oldest cached entries until at most `bytes_max` bytes remain, but none at or
    /// after `keep_from`. That index must not exceed [`LogReader::next`], so that evicted entries
    /// can be read back.
    pub fn evict(&mut self, bytes_max: usize, keep_from: u64) {
        self.cache.evict(bytes_max, keep_from);
    }

    /// Removes the entries from `index` on, so that another leader's entries can replace them.
    pub fn truncate(&mut self, index: u64) -> Ticket {
        self.cache.truncate(index);
        self.next = self.next.min(index);
        self.submit(Change::Truncate(index))
    }

    /// Removes all entries after a snapshot was installed; the log continues at index `next`.
    pub fn reset(&mut self, next: u64) -> Ticket {
        self.cache.clear();
        self.next = next;
        self.submit(Change::Reset(next))
    }

    /// Begins a new segment, so that [`Self::purge`] can remove all entries so far.
    pub fn roll(&mut self) -> Ticket {
        self.submit(Change::Roll)
    }

    /// Removes closed segments that hold nothing after `index`.
    pub fn purge(&mut self, index: u64) -> Ticket {
        self.submit(Change::Purge(index))
    }

    /// Queues a write of the term and vote to `raft-meta`.
    pub fn save_metadata(&mut self, metadata: Metadata) -> Ticket {
        self.submit(Change::Metadata(metadata))
    }

    /// Queues a write of the latest applied configuration entry to `raft-meta.conf`.
    pub fn save_configuration(&mut self, entry: &LogEntryProto) -> Ticket {
        self.submit(Change::Configuration(entry.encode_to_vec()))
    }

    /// The in-memory cache of the most recent entries.
    pub fn cache(&self) -> &EntryCache {
        &self.cache
    }

    /// Whether the log's disk is full.
    pub fn space(&self) -> &crate::LogSpace {
        self.disk.space()
    }

    /// The reader for entries on disk, including those evicted from the cache.
    pub fn reader(&self) -> &LogReader {
        &self.reader
    }

    /// Index of the next entry.
    pub fn next(&self) -> u64 {
        self.next
    }

    /// The group's directory.
    pub fn directory(&self) -> &std::path::Path {
        &self.paths.root
    }

    /// Where the state machine may keep snapshots.
    pub fn state_machine_directory(&self) -> &std::path::Path {
        &self.paths.state_machine
    }

    /// Closes the log's files, blocking until the writer has executed the queued operations.
    pub fn close(self) {
        let (done, closed) = crossbeam_channel::bounded(1);
        self.disk.send(Operation::Close(self.slot, done));
        // An error means that the writer has stopped, which closed the files as well.
        let _ = closed.recv();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::LogSettings;

    struct Ignored;

    impl LogListener for Ignored {
        fn durable(&self, _: Ticket) {}

        fn failed(&self, _: Ticket, _: Arc<LogError>) {}
    }

    #[test]
    #[should_panic(expected = "not staged")]
    fn writing_an_entry_that_is_not_staged_breaks_an_invariant() {
        let dir = tempfile::tempdir().unwrap();
        let disk = Disk::open_without_thread(dir.path()).unwrap();
        let opened =
            disk.open_group(uuid::Uuid::nil(), LogSettings::default(), Arc::new(Ignored), None);
        opened.unwrap().0.write(&[LogEntryProto::default()], |_| false);
    }
}
