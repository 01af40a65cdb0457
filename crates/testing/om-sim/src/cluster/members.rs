//! Two OMs with one log. The follower applies it late and flushes at other times than the leader.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;

use om_core::command::Effect;
use om_core::snapshots::checkpoints::CheckpointEffect;
use om_core::{
    Agreed, Applied, At, Decision, GroupLevel, Namespace, TableCache, command, deletion, snapshots,
    tables, usage,
};
use om_proto::{OmRequest, OmResponse};
use ozone_db::{Batch, Durability, MemoryStore, Range, Store};
use prost::Message;

const IN_MEMORY: &str = "tables in memory do not fail";
/// The number of log entries between two flushes of the follower.
const FOLLOWER_FLUSH_ENTRIES: u64 = 7;
/// The log indexes that a restore skips.
const SKIPPED_ENTRIES: u64 = 1_000;

/// The checkpoints of snapshots in Java Ozone's format, by snapshot id.
type Checkpoints = BTreeMap<String, Arc<TableCache>>;

/// A copy of an OM's state.
pub struct Database {
    store: MemoryStore,
    pub snapshots: Checkpoints,
}

pub struct Members {
    pub snapshots: Checkpoints,
    pub leader: TableCache,
    pub last: At,
    /// How the members were found to differ.
    pub divergence: Option<String>,
    follower: TableCache,
    /// The databases that would result from replaying the archives of the leader and of the follower.
    archives: [MemoryStore; 2],
    /// The last index that the follower has applied.
    followed: u64,
    log: Vec<(At, Vec<u8>)>,
    agreed: Agreed,
}

impl Members {
    pub fn new(agreed: Agreed) -> Self {
        let [leader, follower] =
            [(); 2].map(|()| TableCache::new(Arc::new(MemoryStore::default())));
        Self {
            snapshots: Checkpoints::new(),
            leader,
            follower,
            last: At { term: 1, index: 0 },
            divergence: None,
            archives: Default::default(),
            followed: 0,
            log: Vec::new(),
            agreed: Agreed { decision: Decision { serial: 1, is_held: false }, ..agreed },
        }
    }

    /// Logs a prepared request, and applies it on the leader.
    pub fn append(&mut self, mut request: OmRequest) -> OmResponse {
        request.agreed =
            Some([self.agreed.stamp(), request.agreed.unwrap_or_default()].concat().into());
        self.last.index += 1;
        self.log.push((self.last, request.encode_to_vec()));
        let (reply, effect) = self.apply(&self.leader, self.last, request);
        match effect {
            Some(Effect::Checkpoints(CheckpointEffect::Migrated(ids))) => {
                self.snapshots.retain(|id, _| !ids.contains(id))
            }
            other => assert!(other.is_none(), "{other:?} is not modeled"),
        }
        reply
    }

    fn apply(
        &self,
        member: &TableCache,
        at: At,
        request: OmRequest,
    ) -> (OmResponse, Option<Effect>) {
        let agreed =
            request.agreed.as_deref().and_then(Agreed::from_stamp).expect("it was stamped here");
        member.follow_level(at.term, request.cmd_type(), &agreed);
        let ns = Namespace::new(member, &agreed);
        let outcome = command::apply(Box::new(request), at, ns).expect(IN_MEMORY);
        member.apply(Applied { term: at.term, index: at.index }, outcome.changes);
        (*outcome.reply, outcome.effect)
    }

    /// The follower catches up and takes over. The leader loses its table cache, and follows from its last flush.
    pub fn fail_over(&mut self) {
        for (at, entry) in self.log.iter().filter(|(at, _)| at.index > self.followed) {
            self.apply(
                &self.follower,
                *at,
                OmRequest::decode(&entry[..]).expect("it was encoded here"),
            );
            if at.index.is_multiple_of(FOLLOWER_FLUSH_ENTRIES) {
                flush(&self.follower, &self.archives[1]);
            }
        }
        for (slot, table) in tables::ALL.iter().enumerate() {
            if rows(&self.leader, slot) != rows(&self.follower, slot) {
                self.divergence = Some(format!("{table} differs at index {}", self.last.index));
            }
        }
        if self.leader.group_level() != self.follower.group_level() {
            self.divergence =
                Some(format!("the feature level differs at index {}", self.last.index));
        }
        let restarted = TableCache::new(self.leader.store().clone());
        self.followed = restarted.flushed().expect(IN_MEMORY).map_or(0, |at| at.index);
        self.leader = std::mem::replace(&mut self.follower, restarted);
        self.archives.reverse();
        self.last.term += 1;
    }

    pub fn flush(&self) {
        flush(&self.leader, &self.archives[0]);
    }

    pub fn checkpoint(&self) -> Database {
        self.flush();
        Database { store: copy(&**self.leader.store()), snapshots: self.snapshots.clone() }
    }

    pub fn archived(&self) -> Database {
        self.flush();
        Database { store: copy(&self.archives[0]), snapshots: self.snapshots.clone() }
    }

    pub fn open_snapshot(&self, id: &str) -> Result<Arc<TableCache>, String> {
        self.snapshots.get(id).cloned().ok_or_else(|| format!("snapshot {id} has no checkpoint"))
    }

    /// Restores both members from a backup, with the changes that `ozone repair restore --om` makes to the database.
    pub fn restore(&mut self, backup: &Database) {
        self.last.index += SKIPPED_ENTRIES;
        let (At { term, index }, mut batch) = (self.last, Batch::default());
        deletion::forget_open_keys(&backup.store, &mut batch).expect(IN_MEMORY);
        batch.put(
            tables::ALL[tables::META_SLOT],
            tables::EPOCH_KEY,
            format!("{index} 1 om").into_bytes(),
        );
        if let Some(at) = Applied::in_store(&backup.store).expect(IN_MEMORY) {
            GroupLevel::keep_valid(&backup.store, at.index, index, &mut batch);
        }
        usage::invalidate(&mut batch);
        snapshots::keep_valid(&backup.store, index, &mut batch).expect(IN_MEMORY);
        batch.put(
            tables::TRANSACTION_INFO,
            tables::TRANSACTION_INFO_KEY,
            Applied { term, index }.to_row(),
        );
        self.restart(backup, batch);
        if self.leader.group_level().map(|it| it.level) != Some(self.agreed.level) {
            self.divergence = Some(format!("the restore at index {index} lost the feature level"));
        }
    }

    /// Starts both members from a database that a repair command has changed.
    pub fn restart(&mut self, database: &Database, changes: Batch) {
        let store = copy(&database.store);
        store.write(changes, Durability::Memory).expect(IN_MEMORY);
        self.archives = [copy(&store), copy(&store)];
        self.follower = TableCache::new(Arc::new(copy(&store)));
        self.leader = TableCache::new(Arc::new(store));
        (self.snapshots, self.followed) = (database.snapshots.clone(), self.last.index);
        self.last.term += 1;
    }

    /// The number of rows in a table of the leader.
    pub fn count(&self, slot: usize) -> usize {
        rows(&self.leader, slot).len()
    }
}

fn flush(member: &TableCache, archive: &MemoryStore) {
    if let Some(mut flush) = member.begin_flush() {
        member.derive(&mut flush).expect(IN_MEMORY);
        if let Some(frame) =
            om_archive::rows::encode(&flush.batch, |table, key| !usage::is_derived(table, key))
        {
            let batch =
                om_archive::rows::decode(&frame, &tables::ALL).expect("it was encoded here");
            archive.write(batch, Durability::Memory).expect(IN_MEMORY);
        }
        member.store().write(flush.batch, Durability::Memory).expect(IN_MEMORY);
        member.finish_flush();
    }
    while let Some(batch) = member.rebuild_step(1_000).expect(IN_MEMORY) {
        member.store().write(batch, Durability::Memory).expect(IN_MEMORY);
    }
}

/// The rows of a table, without those in which a member records its own progress.
fn rows(member: &TableCache, slot: usize) -> Vec<(Vec<u8>, Vec<u8>)> {
    let mut rows = Vec::new();
    let mut visit = |row: &[u8], value: &[u8]| {
        rows.extend((!row.starts_with(b"#")).then(|| (row.to_vec(), value.to_vec())));
        ControlFlow::Continue(())
    };
    member.scan(slot, Range::ALL, &mut visit).expect(IN_MEMORY);
    rows
}

fn copy(store: &dyn Store) -> MemoryStore {
    let (copy, mut batch) = (MemoryStore::default(), Batch::default());
    for table in tables::ALL.into_iter().chain(usage::TABLES) {
        let mut visit = |row: &[u8], value: &[u8]| {
            batch.put(table, row.to_vec(), value.to_vec());
            ControlFlow::Continue(())
        };
        store.visit(table, Range::ALL, &mut visit).expect(IN_MEMORY);
    }
    copy.write(batch, Durability::Memory).expect(IN_MEMORY);
    copy
}
