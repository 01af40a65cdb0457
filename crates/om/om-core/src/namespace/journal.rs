//! What a transaction has read and changed. At its end, the usage is derived and the integrity is checked from this. Every write passes through here.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;

use bytes::Bytes;
use ozone_db::DbError;
use rustc_hash::FxHashMap;

use crate::namespace::Namespace;
use crate::namespace::cache::Change;
use crate::namespace::layout::Bucket;
use crate::rows::amount::Amount;
use crate::rows::permissions::Permissions;
use crate::rows::summary::{KeySummary, Role};
use crate::rows::tables;

/// The number of reads that are remembered. A handler edits a row soon after it has read it, so a few suffice to avoid reading most rows twice.
const RECENT_READS_MAX: usize = 8;

/// What a transaction records in addition to its edits.
#[derive(Default)]
pub(crate) struct Journal {
    recent_reads: RefCell<VecDeque<Read>>,
    /// The rows of the directories that the transaction has found by their paths, by object id.
    directories: RefCell<FxHashMap<u64, Bytes>>,
    /// Whether one of those directories may be `.disks`, which holds the block volumes.
    pub has_seen_disks: Cell<bool>,
    /// The permissions that the transaction has declared it may widen.
    pub may_widen: Permissions,
    /// Removed rows below deleted directories, with the log index of that deletion. Later snapshots cannot reach such a row, and must
    /// not retain its blocks.
    pub orphans: FxHashMap<Bytes, u64>,
    /// One account for each bucket that the transaction has looked up, which it must do before it can name any row in the bucket.
    pub accounts: RefCell<Vec<Account>>,
}

struct Read {
    slot: usize,
    row: Box<[u8]>,
    value: Option<Bytes>,
}

/// How a transaction changes the usage of one bucket.
pub(crate) struct Account {
    /// The bucket with its usage before the transaction.
    pub bucket: Bucket,
    /// The new pending usage, if something has entered or left the deletion queue.
    pub pending: Option<Amount>,
    /// What an entry of a lower feature level charges beyond its rows.
    pub excess: Amount,
    /// How many edits a quota check has counted, and what they add to the usage.
    pub counted: (usize, Amount),
}

impl Journal {
    pub fn note_read(&self, slot: usize, row: &[u8], value: Option<&Bytes>) {
        if matches!(Role::of(slot), None | Some(Role::Queued)) {
            return;
        }
        let mut reads = self.recent_reads.borrow_mut();
        reads.truncate(RECENT_READS_MAX - 1);
        reads.push_front(Read { slot, row: row.into(), value: value.cloned() });
    }

    /// A row as it was before the transaction, if it was read recently.
    pub fn recall(&self, slot: usize, row: &[u8]) -> Option<Option<Bytes>> {
        let reads = self.recent_reads.borrow();
        reads.iter().find(|read| read.slot == slot && *read.row == *row).map(|it| it.value.clone())
    }

    pub fn note_directory(&self, id: u64, row: &[u8]) {
        self.has_seen_disks.update(|it| it || row.ends_with(om_proto::disks::DIRECTORY.as_bytes()));
        self.directories.borrow_mut().entry(id).or_insert_with(|| Bytes::copy_from_slice(row));
    }

    /// The row in which the transaction first found a directory.
    pub fn directory_row(&self, id: u64) -> Option<Bytes> {
        self.directories.borrow().get(&id).cloned()
    }

    pub fn directory_count(&self) -> usize {
        self.directories.borrow().len()
    }

    pub fn note_bucket(&self, bucket: &Bucket) {
        let mut accounts = self.accounts.borrow_mut();
        if !accounts.iter().any(|account| account.bucket.names() == bucket.names()) {
            let (pending, excess, counted) = Default::default();
            accounts.push(Account { bucket: bucket.clone(), pending, excess, counted });
        }
    }
}

/// A row before and after the edits of a transaction.
pub(crate) struct ChangedRow {
    pub slot: usize,
    pub role: Role,
    pub row: Bytes,
    /// The value before the transaction. It is not read for [`Role::Queued`], because members that have run Java Ozone have other rows there.
    pub old: Option<Bytes>,
    pub new: Option<Bytes>,
    pub old_keys: Vec<KeySummary>,
    pub new_keys: Vec<KeySummary>,
    /// An edit has removed the row, even if a later one has put it back.
    pub was_removed: bool,
}

impl ChangedRow {
    /// The rows with a [`Role`] that the edits from position `first` on have changed, ordered by table and row.
    pub fn all(ns: &Namespace<'_>, first: usize) -> Result<Vec<Self>, DbError> {
        let edits = ns.edits().iter().skip(first);
        let mut edits: Vec<&Change> =
            edits.filter(|edit| !edit.is_local && Role::of(edit.slot).is_some()).collect();
        edits.sort_by(|a, b| (a.slot, &a.key).cmp(&(b.slot, &b.key)));
        let (mut changes, is_only_row) = (Vec::new(), edits.len() == 1);
        for edits in edits.chunk_by(|a, b| (a.slot, &a.key) == (b.slot, &b.key)) {
            let (first, last) = (edits[0], edits[edits.len() - 1]);
            let (slot, row, new) = (first.slot, &first.key, &last.value);
            let Some(role) = Role::of(slot) else { continue };
            // Purges, and rows that move out of the checkpoints of Java Ozone's snapshots, queue nothing new.
            if slot == tables::DELETED.slot && !first.is_new {
                continue;
            }
            let old = match &first.replaced {
                _ if role == Role::Queued => None,
                Some(known) => known.clone(),
                None => ns.cache().get(slot, row)?,
            };
            // A key that is only being opened has no name and no usage yet, and takes no block from another row.
            if role == Role::OpenKey && old.is_none() && is_only_row {
                continue;
            }
            changes.push(Self {
                slot,
                role,
                old_keys: KeySummary::of_row(slot, row, old.as_deref())?,
                new_keys: KeySummary::of_row(slot, row, new.as_deref())?,
                row: row.clone(),
                old,
                new: new.clone(),
                was_removed: edits.iter().any(|edit| edit.value.is_none()),
            });
        }
        Ok(changes)
    }

    /// Whether the row is one of an FSO directory's entries.
    pub fn is_in_tree(&self) -> bool {
        [tables::FILE.slot, tables::DIRECTORY.slot].contains(&self.slot)
    }
}
