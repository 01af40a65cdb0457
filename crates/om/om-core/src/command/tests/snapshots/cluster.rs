//! A namespace with the background services that snapshots meet, and the checkpoints of Java Ozone's format.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use om_proto::snapshot::Restore;
use ozone_db::{Batch, Range, Store};

use super::super::open_keys::local_ids;
use super::super::*;
use crate::namespace::each_row;
use crate::namespace::layout::folder_as_key;
use crate::rules::deletion::TreeWalk;
use crate::rules::snapshots::checkpoints::{CheckpointEffect, Needed};
use crate::rules::snapshots::diff::{Entry, Limits};
use crate::rules::snapshots::export::{self, Export};
use crate::rules::snapshots::migration::Migration;
use crate::rules::snapshots::{self, Snapshot, purge};

/// Keys by their full names; the directories of a tree end with a slash.
pub type Contents = BTreeMap<String, KeyInfo>;

pub struct Cluster {
    pub om: Om,
    /// Local ids of the blocks that SCM was told to delete.
    pub freed: BTreeSet<i64>,
    /// By snapshot id.
    pub checkpoints: BTreeMap<String, Arc<MemoryStore>>,
    /// The lengths of growing blocks on the datanodes, by local id.
    pub synced: BTreeMap<i64, u64>,
    migration: Option<Migration>,
    cursor: purge::Cursor,
    walk: TreeWalk,
}

pub fn create_snapshot(name: &str) -> OmRequest {
    let (volume_name, bucket_name) = (Some("vol".into()), Some("buck".into()));
    let body = CreateSnapshotRequest {
        volume_name,
        bucket_name,
        snapshot_name: Some(name.into()),
        ..Default::default()
    };
    OmRequest { create_snapshot_request: Some(Box::new(body)), ..kind(Type::CreateSnapshot) }
}

pub fn delete_snapshot(name: &str) -> OmRequest {
    let (volume_name, bucket_name) = (Some("vol".into()), Some("buck".into()));
    let body = DeleteSnapshotRequest {
        volume_name,
        bucket_name,
        snapshot_name: Some(name.into()),
        deletion_time: None,
    };
    OmRequest { delete_snapshot_request: Some(Box::new(body)), ..kind(Type::DeleteSnapshot) }
}

pub fn restore(snapshot: &str, names: &[String], deletes: bool) -> OmRequest {
    let mut restore = Restore::new("vol", "buck", snapshot);
    (restore.names, restore.deletes) = (names.to_vec(), deletes);
    restore.into_request()
}

/// What the bucket has in the tables or the snapshot `ns`.
pub fn contents(ns: &Namespace<'_>) -> Contents {
    let (bucket, mut found) = (ns.bucket("vol", "buck").unwrap(), Contents::new());
    let mut waiting = vec![(bucket.id(), String::new())];
    while let Some((id, path)) = waiting.pop() {
        let rows = bucket.rows_below(id);
        each_row(ns, bucket.layout.keys(), &rows, b"", |row, key| {
            assert_eq!(
                ns.get(bucket.layout.keys(), row.as_bytes()).unwrap().as_ref(),
                Some(&key),
                "{row}"
            );
            found.insert(format!("{path}{}", &row[rows.len()..]), key);
            ControlFlow::Continue(())
        })
        .unwrap();
        each_row(ns, &tables::DIRECTORY, &rows, b"", |_, directory| {
            let name = format!("{path}{}/", directory.name);
            waiting.push((directory.object_id, name.clone()));
            found.insert(name, folder_as_key(bucket.names(), directory, "", ns.agreed));
            ControlFlow::Continue(())
        })
        .unwrap();
    }
    found
}

pub fn blocks_of(contents: &Contents) -> BTreeSet<i64> {
    contents.values().flat_map(local_ids).collect()
}

pub fn copy_of(store: &dyn Store) -> Arc<MemoryStore> {
    let mut batch = Batch::default();
    for table in tables::ALL {
        store
            .visit(table, Range::ALL, &mut |key, value| {
                batch.put(table, key.to_vec(), value.to_vec());
                ControlFlow::Continue(())
            })
            .unwrap();
    }
    let copy = MemoryStore::default();
    copy.write(batch, Durability::Memory).unwrap();
    Arc::new(copy)
}

impl Cluster {
    pub fn new(layout: BucketLayoutProto) -> Self {
        Self::of(Om::with_bucket(layout))
    }

    pub fn of(mut om: Om) -> Self {
        om.flush();
        (om.log, om.rules.hsync) = (Some(Vec::new()), true);
        let (freed, checkpoints, synced, cursor, walk) = Default::default();
        Self { om, freed, checkpoints, synced, migration: None, cursor, walk }
    }

    /// Takes a snapshot, with an id of its own.
    pub fn snapshot(&mut self, name: &str) {
        let mut request = create_snapshot(name);
        prepare(&mut request, &self.om.ns(), &self.om.caller()).unwrap();
        let id = &mut request.create_snapshot_request.as_mut().unwrap().snapshot_id;
        id.as_mut().unwrap().most_sig_bits = self.om.index.cast_signed();
        self.measure(&mut request);
        self.om.write_own(request);
    }

    pub fn open(&self, id: &str) -> Result<Arc<TableCache>, String> {
        let store = self.checkpoints.get(id).ok_or("no such checkpoint")?;
        Ok(Arc::new(TableCache::new(store.clone())))
    }

    pub fn bucket(&self) -> crate::namespace::layout::Bucket {
        self.om.ns().bucket("vol", "buck").unwrap()
    }

    pub fn live(&self) -> Contents {
        contents(&self.om.ns())
    }

    pub fn contents(&self, name: &str) -> Contents {
        let ns = self.om.ns();
        let view =
            Snapshot::open(&ns, &self.bucket(), name).unwrap().view(&|id| self.open(id)).unwrap();
        contents(&ns.with_view(view))
    }

    pub fn diff(&self, from: &str, to: &str) -> Vec<Entry> {
        let ns = self.om.ns();
        let pair = crate::command::snapshot::diff::pair(
            ("vol", "buck"),
            (from, to),
            &ns,
            &self.om.caller(),
        )
        .unwrap();
        pair.compare(
            &ns,
            &|id| self.open(id),
            Limits { changes_max: 10_000, is_cancelled: &|| false },
        )
        .unwrap()
    }

    pub fn info(&self, name: &str) -> SnapshotInfo {
        let body = SnapshotInfoRequest {
            volume_name: Some("vol".into()),
            bucket_name: Some("buck".into()),
            snapshot_name: Some(name.into()),
        };
        let request = OmRequest {
            snapshot_info_request: Some(Box::new(body)),
            ..kind(Type::GetSnapshotInfo)
        };
        self.om.read(request).snapshot_info_response.unwrap().snapshot_info.unwrap()
    }

    /// Sends names until all are processed, as a client does.
    pub fn restore(
        &mut self,
        snapshot: &str,
        mut names: &[String],
        deletes: bool,
    ) -> Result<(), Status> {
        loop {
            let done = self.send(restore(snapshot, names, deletes))?;
            if done.is_migrating {
                self.snapshot_step(100);
                continue;
            }
            names = &names[done.processed as usize..];
            if names.is_empty() {
                return Ok(());
            }
        }
    }

    /// Applies an entry with its effect on checkpoints.
    pub fn apply(&mut self, request: OmRequest) -> OmResponse {
        self.om.index += 1;
        let index = self.om.index;
        self.om.log.as_mut().unwrap().push((index, request.clone()));
        let Outcome { reply, changes, effect } =
            apply(Box::new(request), At { term: 1, index }, self.om.ns()).unwrap();
        match effect {
            Some(Effect::Checkpoints(CheckpointEffect::Create { id, .. })) => {
                self.flush();
                self.checkpoints.insert(id, copy_of(&**self.om.cache.store()));
            }
            Some(Effect::Checkpoints(CheckpointEffect::Edit(edits))) => {
                for edit in edits {
                    let store = &self.checkpoints[&edit.id];
                    store.write(edit.batch(&**store).unwrap(), Durability::Memory).unwrap();
                }
            }
            Some(Effect::Checkpoints(
                CheckpointEffect::Purge(ids) | CheckpointEffect::Migrated(ids),
            )) => {
                self.checkpoints.retain(|id, _| !ids.contains(id));
            }
            _ => {}
        }
        self.om.cache.apply(Applied { term: 1, index }, changes);
        *reply
    }

    /// One step of a migration or purge; false if there is none.
    pub fn snapshot_step(&mut self, limit: usize) -> bool {
        let (ns, bucket) = (self.om.ns(), self.bucket());
        let mut migration =
            self.migration.take().or_else(|| Migration::plan(&ns, bucket.clone()).unwrap());
        let step = migration
            .as_mut()
            .and_then(|migration| migration.next(&ns, &|id| self.open(id), limit).unwrap());
        self.migration = migration.filter(|_| step.is_some());
        let Some(step) = step.or_else(|| self.cursor.next(&ns, &bucket, limit).unwrap()) else {
            return false;
        };
        assert_eq!(self.apply(step.into_request()).status(), Status::Ok);
        true
    }

    /// One step of the directory deleting service; false if there is none.
    pub fn directory_step(&mut self, limit: usize) -> bool {
        let Some(plan) = self.walk.next(&self.om.ns(), limit).unwrap() else { return false };
        self.om.write_own(OmRequest {
            purge_directories_request: Some(Box::new(plan)),
            ..kind(Type::PurgeDirectories)
        });
        true
    }

    /// A round of the key deleting service.
    pub fn free_blocks(&mut self) {
        let (mut keys, mut size, mut needed) =
            (Vec::new(), BucketPurgeKeysSize::default(), Needed::default());
        for row in self.om.rows(&tables::DELETED) {
            let deleted = self.om.row(&tables::DELETED, &row).unwrap().key_info;
            if deleted.iter().any(|key| needed.has(&self.om.ns(), key).unwrap()) {
                continue;
            }
            self.freed.extend(deleted.iter().flat_map(local_ids));
            for key in deleted.iter().filter(|key| key.object_id() != 0) {
                *size.purged_bytes.get_or_insert(0) += crate::rows::key::replicated_blocks(key);
                *size.purged_namespace.get_or_insert(0) += 1;
            }
            keys.push(row);
        }
        let (volume_name, bucket_name) = (Some("vol".into()), Some("buck".into()));
        size.bucket_name_info = Some(BucketNameInfo {
            bucket_id: Some(self.bucket().id()),
            volume_name,
            bucket_name,
            volume_id: None,
        });
        let deleted_keys = vec![DeletedKeys { keys, ..Default::default() }];
        let body = PurgeKeysRequest {
            deleted_keys,
            bucket_purge_keys_size: vec![size],
            ..Default::default()
        };
        self.om.append(OmRequest {
            purge_keys_request: Some(Box::new(body)),
            ..kind(Type::PurgeKeys)
        });
    }

    /// The services run until they have nothing left to do.
    pub fn settle(&mut self) {
        while self.snapshot_step(100) || self.directory_step(100) {}
        self.free_blocks();
    }

    pub fn flush(&self) {
        while self.om.cache.is_dirty() {
            self.om.flush();
        }
        self.om.rebuild_step(20);
    }

    /// What was not flushed comes back from the log, and the services start again.
    pub fn crash(&mut self) {
        self.om.crash();
        (self.migration, self.cursor, self.walk) = Default::default();
    }

    /// Stops, puts the snapshots into Java Ozone's format, and starts again.
    pub fn export(&mut self) {
        while self.snapshot_step(100) {}
        self.flush();
        let (ns, mut live) = (self.om.ns(), Batch::default());
        for state in snapshots::buckets(&ns).unwrap() {
            let (export, mut placed) =
                (Export::new(&ns, &state).unwrap().unwrap(), BTreeSet::new());
            let mut waiting = |position: Option<usize>| {
                position.map(|at| export.waiting_rows(at, &mut placed).unwrap()).unwrap_or_default()
            };
            live.append(waiting(export.snapshots.len().checked_sub(1)));
            for (position, info) in export.snapshots.iter().enumerate().rev() {
                let store = MemoryStore::default();
                export.write_rows(info, &store).unwrap();
                store.write(waiting(position.checked_sub(1)), Durability::Memory).unwrap();
                self.checkpoints.insert(snapshots::id_of(info), Arc::new(store));
            }
        }
        export::clear(&mut live);
        self.om.cache.store().write(live, Durability::Memory).unwrap();
        self.crash();
    }

    /// Rows of a table, whatever their keys are.
    pub fn count(&self, slot: usize) -> usize {
        let mut count = 0;
        let mut visit = |row: &[u8], _: &[u8]| {
            count += usize::from(!row.starts_with(b"#"));
            ControlFlow::Continue(())
        };
        self.om.ns().scan_prefix(slot, b"", None, &mut visit).unwrap();
        count
    }
}
