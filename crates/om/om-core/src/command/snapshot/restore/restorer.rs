//! Writes the rows of a restore. A restored key is written like any other, but with the blocks that the snapshot has.

use om_proto::s3::COMMIT_TIME;
use om_proto::snapshot::Restored;
use om_proto::{DirectoryInfo, KeyInfo, KeyLocation, Status, open_file};

use super::directory_to_open;
use crate::FeatureLevel;
use crate::error::Failure;
use crate::namespace::layout::{Bucket, CREATED_MAX, Versioning, key_as_folder};
use crate::namespace::{At, Namespace};
use crate::rows::{attributes, key, names, tables};
use crate::rules::key_table::{self, NewKey, Origin};
use crate::rules::lease;
use crate::rules::quota::{self, Amount};
use crate::rules::snapshots::blocks;
use crate::rules::snapshots::open_files::OpenFiles;
use crate::rules::snapshots::restore::{Comparison, Difference, Node, as_written};

/// One batch of a restore while it is applied.
pub(super) struct Restorer<'a, 'n> {
    pub ns: &'a mut Namespace<'n>,
    /// The namespace as the snapshot has it.
    pub view: Namespace<'n>,
    pub bucket: Bucket,
    pub when: (u64, At),
    /// The lengths of the files that are open in the snapshot.
    pub open_files: OpenFiles,
    /// The number of object ids that this transaction has used.
    pub ids: u64,
    pub done: Restored,
}

impl Restorer<'_, '_> {
    fn comparison(&self) -> Comparison<'_> {
        Comparison { live: self.ns, view: &self.view, bucket: &self.bucket }
    }

    /// Deletes a name if the snapshot lacks it, or opens the directory that it stands for.
    pub fn delete(&mut self, name: &str) -> Result<(), Failure> {
        if let Some(directory) = directory_to_open(&self.bucket, name) {
            return self.open_directory(directory);
        }
        let difference = self.comparison().of_name(name)?;
        if let Some(live) = difference.as_ref().and_then(Difference::extraneous) {
            self.remove(live.clone())?;
            self.done.changed += 1;
        }
        Ok(())
    }

    /// Gives a directory the access that [`Self::restore`] has withheld. That call has already counted the directory as changed.
    fn open_directory(&mut self, name: &str) -> Result<(), Failure> {
        let difference = self.comparison().of_name(name)?;
        if let Some((old, live)) = difference.and_then(|it| it.old.zip(it.live))
            && old.is_directory
            && live.is_directory
        {
            let KeyInfo { object_id, parent_id, .. } = live.info;
            self.put_directory(KeyInfo { object_id, parent_id, ..old.info });
        }
        Ok(())
    }

    fn remove(&mut self, live: Node) -> Result<(), Failure> {
        let remove =
            if live.is_directory { key_table::delete_folder } else { key_table::remove_key };
        remove(self.ns, &self.bucket, live.info, self.when).map(drop)
    }

    /// Restores a name, with the directories above it that are missing. Returns false if the transaction has run out of object ids.
    pub fn restore(&mut self, name: &str, replaces: bool, user: &str) -> Result<bool, Failure> {
        let own = self.comparison().of_name(name)?;
        let Some(own) = own.filter(|it| it.old.is_some()) else { return Ok(true) };
        if !replaces {
            self.comparison().check_same_owner(&own)?;
        }
        let Some(own) = self.comparison().without_widening(own, replaces.then_some(user))? else {
            // The directory changes only after the deletions, when it is opened.
            self.done.changed += u32::from(replaces);
            return Ok(true);
        };
        // Only the name itself is replaced. In a flat bucket nothing is: the obstacle has a row of its own, and is deleted last.
        let is_flat = !self.bucket.layout.is_tree();
        let is_deleted = |obstacle: &str| replaces && (is_flat || obstacle == name);
        for difference in self.comparison().missing_parents(name)?.into_iter().chain([own]) {
            if self.is_full() {
                return Ok(false);
            }
            self.comparison().check_restorable(&difference, is_deleted)?;
            self.put(difference)?;
        }
        Ok(true)
    }

    fn put(&mut self, difference: Difference) -> Result<(), Failure> {
        let Difference { name, old: Some(mut old), mut live } = difference else { return Ok(()) };
        if let Some(obstacle) = live.take_if(|live| live.is_directory != old.is_directory) {
            self.remove(obstacle)?;
            self.done.replaced += 1;
        }
        if old.is_open() {
            let Some(file) = self.open_files.get(&self.bucket.row_of(&old.info)) else {
                let message = format!(
                    "Failed to restore {name}: its synced length is unknown. Retry the restore"
                );
                return Err(Failure::new(Status::InternalError, message));
            };
            key::extend_last_block(&mut old.info, file.growing.as_ref());
        }
        match live.map(|live| live.info) {
            live if !old.is_directory => self.put_key(old.info, live),
            None => self.create_directory(&name, &old.info),
            Some(KeyInfo { object_id, parent_id, .. }) => {
                self.update_directory(KeyInfo { object_id, parent_id, ..old.info });
                Ok(())
            }
        }
    }

    /// Whether the transaction has no object id left.
    pub fn is_full(&self) -> bool {
        self.ids >= CREATED_MAX as u64
    }

    /// Allocates the id of a restored object. It needs a new id, because the original may still
    /// exist under another name.
    fn next_id(&mut self) -> u64 {
        self.ids += 1;
        self.when.1.object_id(self.ids)
    }

    pub fn update_directory(&mut self, directory: KeyInfo) {
        self.put_directory(directory);
        self.done.changed += 1;
    }

    fn put_directory(&mut self, mut directory: KeyInfo) {
        directory.update_id = Some(self.when.1.index);
        self.ns.put(&tables::DIRECTORY, self.bucket.row_of(&directory), &key_as_folder(&directory));
    }

    pub fn create_directory(&mut self, name: &str, old: &KeyInfo) -> Result<(), Failure> {
        quota::check(self.ns, &self.bucket.info, Amount { bytes: 0, names: 1 }, Amount::default())?;
        let (walk, at) = (self.bucket.walk(self.ns, name, false)?, self.when.1);
        let (object_id, parent_id) = (self.next_id(), walk.parent_id(at));
        let directory =
            DirectoryInfo { object_id, parent_id, update_id: at.index, ..key_as_folder(old) };
        self.ns.put(&tables::DIRECTORY, walk.row(&self.bucket, at), &directory);
        self.done.changed += 1;
        Ok(())
    }

    pub fn put_key(
        &mut self,
        mut key: KeyInfo,
        mut existing: Option<KeyInfo>,
    ) -> Result<(), Failure> {
        let (name, (now, at)) = (key.key_name.clone(), self.when);
        names::check_not_snapshot(&name, "create")?;
        crate::rules::versions::check_name(&self.bucket, &name)?;
        self.release_writer(&key)?;
        blocks::share(self.ns, &self.bucket, &key, existing.as_ref())?;
        let kept_id = existing
            .as_ref()
            .filter(|live| !self.needs_new_id(&key, live))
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

    /// Whether a file whose id HDFS clients see gets other bytes. It then needs a new id, because query engines cache data by that id.
    fn needs_new_id(&self, old: &KeyInfo, live: &KeyInfo) -> bool {
        let extent = |block: &KeyLocation| (key::block_of(block), block.offset, block.length);
        self.ns.has_level(FeatureLevel::INTEGRITY)
            && [old, live].iter().any(|it| attributes::has_any(&it.metadata))
            && (open_file::writer(live).is_some()
                || !key::blocks(old).map(extent).eq(key::blocks(live).map(extent)))
    }

    /// Removes a restored key's blocks from the open key of its former writer. That open key still
    /// lists them if the file was deleted while open, before the snapshots were migrated.
    fn release_writer(&mut self, key: &KeyInfo) -> Result<(), Failure> {
        let open = lease::open_half(self.ns, &self.bucket, key)?;
        if let Some((row, mut open)) = open.filter(|(_, open)| open_file::is_displaced(open)) {
            key::remove_shared_blocks(&mut open, key);
            self.ns.put(self.bucket.layout.open_keys(), row, &open);
        }
        Ok(())
    }
}
