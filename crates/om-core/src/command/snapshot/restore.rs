//! Restores keys and directories from a snapshot. A restored key is written like any other, but with the blocks that the snapshot has.
//!
//! The client lists the names and sends them in batches. Each batch is atomic, and sending one again changes nothing.

use om_proto::object_lock::Lock;
use om_proto::s3::COMMIT_TIME;
use om_proto::snapshot::{RESTORE_NAMES_MAX, Restore, Restored};
use om_proto::{
    CreateKeyRequest, DeleteKeyRequest, DirectoryInfo, KeyArgs, KeyInfo, OmRequest, Status, Type,
};

use super::bucket_to_change;
use crate::command::{Caller, Transaction};
use crate::error::Failure;
use crate::key::{self, mark};
use crate::key_table::delete_folder;
use crate::key_table::{self, NewKey, Origin};
use crate::layout::{Bucket, CREATED_MAX, Leaf, key_as_folder};
use crate::namespace::{At, Namespace};
use crate::quota::{self, Amount};
use crate::snapshots::diff::has_same_content;
use crate::snapshots::{Snapshot, View, blocks, migration};
use crate::versions::Versioning;
use crate::{names, rights, tables};

/// Checks a client's request, and returns it for the log.
pub(in crate::command) fn prepare(
    mut restore: Restore,
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
) -> Result<Restore, Failure> {
    if restore.names.len() > RESTORE_NAMES_MAX {
        let message = format!(
            "A restore request may have at most {RESTORE_NAMES_MAX} names, got {}",
            restore.names.len()
        );
        return Err(Failure::new(Status::InvalidRequest, message));
    }
    let bucket = bucket_to_change(
        (&restore.volume, &restore.bucket),
        ("RestoreSnapshot", "restore"),
        ns,
        caller,
    )?;
    Snapshot::open(ns, &bucket, &restore.snapshot)?;
    // The owner too is bound by an explicit Deny.
    for name in restore.names.iter().filter(|_| caller.rules.acls_enforced) {
        let request = like_a_write(&restore, name);
        match rights::check_links(&request, ns, caller)
            .and_then(|()| rights::check(&request, ns, caller))
        {
            Err(Failure::Rejected(error)) if error.status != Status::PermissionDenied => {}
            checked => checked?,
        }
    }
    restore.names.iter_mut().for_each(|name| *name = bucket.key_name(name));
    let (volume, name) = bucket.names();
    (restore.volume, restore.bucket, restore.now) =
        (volume.to_owned(), name.to_owned(), caller.now);
    Ok(restore)
}

/// The request whose permissions restoring or deleting a name needs.
fn like_a_write(restore: &Restore, name: &str) -> OmRequest {
    let (volume_name, bucket_name) = (restore.volume.clone(), restore.bucket.clone());
    let key_args =
        KeyArgs { volume_name, bucket_name, key_name: name.to_owned(), ..KeyArgs::default() };
    if restore.deletes {
        let delete_key_request = Some(Box::new(DeleteKeyRequest { key_args }));
        return OmRequest {
            cmd_type: Type::DeleteKey.into(),
            delete_key_request,
            ..OmRequest::default()
        };
    }
    let create_key_request = Some(Box::new(CreateKeyRequest { key_args, client_id: None }));
    OmRequest { cmd_type: Type::CreateKey.into(), create_key_request, ..OmRequest::default() }
}

pub(in crate::command) fn apply(
    restore: &Restore,
    tx: &mut Transaction<'_, '_>,
) -> Result<(), Failure> {
    let bucket = tx.ns.bucket(&restore.volume, &restore.bucket)?;
    let snapshot = Snapshot::open_unverified(tx.ns, &bucket, &restore.snapshot)?;
    let mut done = Restored::default();
    if migration::begin(tx, &bucket)?.is_migrating {
        done.is_migrating = true;
        done.write_to(tx.reply);
        return Ok(());
    }
    let view = tx.ns.with_view(View::History(snapshot.epoch()));
    let mut restorer =
        Restorer { ns: tx.ns, view, bucket, when: (restore.now, tx.at), ids: 0, done };
    let mut seen = std::collections::BTreeSet::new();
    for name in &restore.names {
        // A name can have one new version in a transaction.
        let is_done = match restore.deletes {
            _ if name.is_empty() || !seen.insert(name) => true,
            true => restorer.delete_if_absent(name).map(|()| true)?,
            false => restorer.restore(name)?,
        };
        if !is_done {
            break;
        }
        restorer.done.processed += 1;
    }
    restorer.done.write_to(tx.reply);
    Ok(())
}

struct Restorer<'a, 'n> {
    ns: &'a mut Namespace<'n>,
    /// The namespace as the snapshot has it.
    view: Namespace<'n>,
    bucket: Bucket,
    when: (u64, At),
    /// The number of object ids that this transaction has used.
    ids: u64,
    done: Restored,
}

/// Looks up a name. In a flat bucket, a directory marker counts as an ordinary key.
fn leaf(ns: &Namespace<'_>, bucket: &Bucket, name: &str) -> Result<Leaf, Failure> {
    Ok(match bucket.walk(ns, name, false)?.leaf {
        Leaf::Folder(marker) if !bucket.layout.is_tree() && name.ends_with('/') => {
            Leaf::File(marker)
        }
        leaf => leaf,
    })
}

impl Restorer<'_, '_> {
    fn delete_if_absent(&mut self, name: &str) -> Result<(), Failure> {
        match (leaf(self.ns, &self.bucket, name)?, leaf(&self.view, &self.bucket, name)?) {
            (Leaf::File(_), Leaf::File(_))
            | (Leaf::Folder(_), Leaf::Folder(_))
            | (Leaf::Free | Leaf::BelowFile(_), _) => return Ok(()),
            (Leaf::File(key), _) => key_table::remove_key(self.ns, &self.bucket, key, self.when)?,
            (Leaf::Folder(directory), _) => {
                delete_folder(self.ns, &self.bucket, directory, self.when)?
            }
        };
        self.done.changed += 1;
        Ok(())
    }

    /// Restores a name, with the directories above it that are missing. Returns false if the transaction has run out of object ids.
    fn restore(&mut self, name: &str) -> Result<bool, Failure> {
        let old = leaf(&self.view, &self.bucket, name)?;
        if matches!(old, Leaf::Free | Leaf::BelowFile(_)) {
            return Ok(true);
        }
        let has_directories = self.bucket.layout.normalizes();
        for (slash, _) in name.match_indices('/').filter(|_| has_directories) {
            let above = &name[..slash];
            if matches!(leaf(self.ns, &self.bucket, above)?, Leaf::Folder(_)) {
                continue;
            }
            let directory = leaf(&self.view, &self.bucket, above)?;
            if !self.restore_leaf(above, directory)? {
                return Ok(false);
            }
        }
        self.restore_leaf(name, old)
    }

    fn restore_leaf(&mut self, name: &str, old: Leaf) -> Result<bool, Failure> {
        if self.ids >= CREATED_MAX as u64 {
            return Ok(false);
        }
        let conflict = |status, what: &str| {
            Err(Failure::new(
                status,
                format!("Failed to restore {name}: {what}. Delete it, or restore with --delete"),
            ))
        };
        match (old, leaf(self.ns, &self.bucket, name)?) {
            (Leaf::Free | Leaf::BelowFile(_), _) => {}
            (_, Leaf::BelowFile(file)) => {
                return conflict(Status::FileAlreadyExists, &format!("{file} is a file now"));
            }
            (Leaf::File(_), Leaf::Folder(_)) => {
                return conflict(Status::NotAFile, "it is a directory now");
            }
            (Leaf::Folder(_), Leaf::File(_)) => {
                return conflict(Status::FileAlreadyExists, "it is a file now");
            }
            (Leaf::Folder(old), Leaf::Folder(live)) if self.bucket.layout.is_tree() => {
                self.update_directory(old, live)
            }
            (Leaf::Folder(old), Leaf::Free) if self.bucket.layout.is_tree() => {
                self.create_directory(name, &old)?
            }
            (Leaf::File(old) | Leaf::Folder(old), Leaf::File(live) | Leaf::Folder(live)) => {
                self.put_key(old, Some(live))?
            }
            (Leaf::File(old) | Leaf::Folder(old), Leaf::Free) => self.put_key(old, None)?,
        }
        Ok(true)
    }

    /// Allocates the id of a restored object. It needs a new id, because the original may still
    /// exist under another name.
    fn next_id(&mut self) -> u64 {
        self.ids += 1;
        self.when.1.object_id(self.ids)
    }

    fn update_directory(&mut self, old: KeyInfo, live: KeyInfo) {
        if (&old.acls, &old.metadata, old.owner_name())
            != (&live.acls, &live.metadata, live.owner_name())
        {
            let (acls, metadata, owner_name) = (old.acls, old.metadata, old.owner_name);
            let directory =
                KeyInfo { acls, metadata, owner_name, update_id: Some(self.when.1.index), ..live };
            self.ns.put(
                &tables::DIRECTORY,
                self.bucket.row_of(&directory),
                &key_as_folder(&directory),
            );
            self.done.changed += 1;
        }
    }

    fn create_directory(&mut self, name: &str, old: &KeyInfo) -> Result<(), Failure> {
        quota::check(self.ns, &self.bucket.info, Amount { bytes: 0, names: 1 }, Amount::default())?;
        let (walk, at) = (self.bucket.walk(self.ns, name, false)?, self.when.1);
        let (object_id, parent_id) = (self.next_id(), walk.parent_id(at));
        let directory =
            DirectoryInfo { object_id, parent_id, update_id: at.index, ..key_as_folder(old) };
        self.ns.put(&tables::DIRECTORY, walk.row(&self.bucket, at), &directory);
        self.done.changed += 1;
        Ok(())
    }

    fn put_key(&mut self, mut key: KeyInfo, mut existing: Option<KeyInfo>) -> Result<(), Failure> {
        let (name, (now, at)) = (key.key_name.clone(), self.when);
        if existing.as_ref().is_some_and(|live| {
            has_same_content(&as_written(live.clone()), &as_written(key.clone()))
        }) {
            return Ok(());
        }
        names::check_not_snapshot(&name, "create")?;
        crate::versions::check_name(&self.bucket, &name)?;
        self.release_writer(&key)?;
        blocks::share(self.ns, &self.bucket, &key, existing.as_ref())?;
        let kept_id = existing
            .as_ref()
            .and_then(|it| it.object_id)
            .filter(|_| self.bucket.versioning == Versioning::Off);
        // With Ozone's block versioning, an overwrite expects the new key to carry the blocks of the old one.
        if let Some(live) = existing.take_if(|_| self.bucket.info.is_version_enabled) {
            key_table::remove_key(self.ns, &self.bucket, live, self.when)?;
        }
        key = as_written(key);
        key.object_id = Some(kept_id.unwrap_or_else(|| self.next_id()));
        key.update_id = Some(at.index);
        if self.bucket.layout.is_tree() {
            key.parent_id = Some(self.bucket.walk(self.ns, &name, false)?.parent_id(at));
        } else {
            // Lifecycle rules count from now.
            key::set_metadata(&mut key, COMMIT_TIME, &now.to_string());
        }
        (self.done.changed, self.done.bytes) =
            (self.done.changed + 1, self.done.bytes + key.data_size);
        let new = NewKey {
            name: &name,
            row: self.bucket.row_of(&key),
            key,
            existing,
            origin: Origin::Restore,
            unused: None,
        };
        key_table::put_key(self.ns, &self.bucket, new, self.when).map(drop)
    }

    /// Removes a restored key's blocks from the open key of its former writer. That open key still
    /// lists them if the file was deleted while open, before the snapshots were migrated.
    fn release_writer(&mut self, key: &KeyInfo) -> Result<(), Failure> {
        let Some(client) = key::hsync_client(key) else { return Ok(()) };
        let (table, row) =
            (self.bucket.layout.open_keys(), tables::with_id(&self.bucket.row_of(key), client));
        if let Some(mut open) = self.ns.get(table, &row)?.filter(key::is_dead) {
            key::remove_shared_blocks(&mut open, key);
            self.ns.put(table, row, &open);
        }
        Ok(())
    }
}

/// A key without its lease and its Object Lock, which belong to the version that was written.
fn as_written(mut key: KeyInfo) -> KeyInfo {
    let is_dropped =
        |name: &str| mark::OF_LEASES.contains(&name) || Lock::PROPERTIES.contains(&name);
    key.metadata.retain(|pair| !is_dropped(&pair.key));
    key
}
