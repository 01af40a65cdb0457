//! Compares what clients see with what was promised.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::{File, Observed, Oracle, Quota, Restore, Rule, Tree, Violation, is_within, require};

/// A file as clients see it.
#[derive(Clone)]
pub struct SeenFile {
    /// What a read returns.
    pub data: Result<Bytes, String>,
    /// The size in a listing.
    pub size: u64,
    /// The size of the file's blocks with replicas and parity.
    pub stored_bytes: u64,
    /// The size with replicas and parity, computed as if the file were a single block.
    pub replicated_size: u64,
    pub is_open: bool,
    /// Whether the file's ACL lets the second user read it; `None` if that was not tried.
    pub is_shared: Option<bool>,
    /// Whether that user can read it in an FSO bucket, where modes may decide.
    pub is_readable: bool,
    /// The id that HDFS clients see, or 0.
    pub id: u64,
    pub version: String,
    /// The mode and the extended attribute; `None` where the calls of a NameNode are not served.
    pub inode: Option<(u32, Option<u8>)>,
    /// The length of each block, by local id.
    pub blocks: BTreeMap<i64, u64>,
}

/// What a snapshot keeps, and a restore brings back, beside the data.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Attributes {
    pub modified: u64,
    pub owner: String,
    /// The stored owner, group and mode of HDFS.
    pub permission: Option<String>,
    /// Names with their rights.
    pub acl: Vec<(String, Vec<u8>)>,
}

/// A bucket or a snapshot as clients see it.
#[derive(Default)]
pub struct Seen {
    pub files: BTreeMap<String, SeenFile>,
    pub directories: BTreeSet<String>,
    pub attributes: BTreeMap<String, Attributes>,
    /// The quotas of directories.
    pub quotas: BTreeMap<String, Quota>,
}

impl Tree {
    /// Returns this tree with the observations in `seen`, to which the next step is compared.
    fn with_observations(&self, seen: &Seen) -> Self {
        let (files, directories) = (self.files.clone(), self.directories.clone());
        let mut tree =
            Self { files, directories, attributes: seen.attributes.clone(), ..Self::default() };
        for (name, file) in &mut tree.files {
            let SeenFile { id, replicated_size, is_open, ref data, .. } = seen.files[name];
            file.observed = Observed { inode: id, replicated_size, is_open };
            let data = data.clone().ok().filter(|_| id != 0 && !file.is_lost);
            tree.contents.extend(data.map(|data| (id, data)));
        }
        let quotas = seen.quotas.iter().map(|(name, it)| (name.clone(), (*it, tree.usage(name))));
        tree.quotas = quotas.collect();
        tree
    }

    /// Checks that a file takes over the id of another only if it has the same bytes, because query engines cache data by that id.
    fn check_ids(&self, before: &Self) -> Result<(), Violation> {
        for (name, file) in &self.files {
            let id = file.observed.inode;
            let data = before.contents.get(&id).zip(self.contents.get(&id));
            require!(
                before.files[name].observed.inode == id || data.is_none_or(|(old, new)| old == new),
                Rule::OtherBytesGetAnotherId,
                "{name} has the id {id} of a file with other bytes"
            );
        }
        Ok(())
    }
}

impl Oracle {
    /// Checks an observed file against the expected one. Returns the expected file, with the open choices decided by the observation.
    fn accept(
        &self,
        name: &str,
        file: &File,
        seen: &SeenFile,
        rule: Rule,
    ) -> Result<File, Violation> {
        let rights = (file.is_shared, seen.is_shared);
        require!(
            rights != (Some(false), Some(true)),
            Rule::RevokedRightStaysRevoked,
            "the second user can read {name}"
        );
        require!(
            rights != (Some(true), Some(false)),
            Rule::GrantedRightStaysGranted,
            "the second user cannot read {name}"
        );
        let mode = file.mode.or(seen.inode.map(|(mode, _)| mode));
        let expected = mode.map(|mode| (mode, file.xattr));
        require!(
            seen.inode.is_none() || seen.inode == expected,
            Rule::AttributesChangeOnlyOnRequest,
            "{name} has the mode and attribute {:?}, not {expected:?}",
            seen.inode
        );
        let is_shared = seen.is_shared.or(file.is_shared);
        let accepted =
            File { stream: file.stream.filter(|_| seen.is_open), is_shared, mode, ..file.clone() };
        let may_be_lost = self.survivors.as_ref().is_some_and(|ids| !ids.contains(&file.id));
        if file.is_lost || may_be_lost && seen.data.is_err() {
            return Ok(File { is_lost: true, ..accepted });
        }
        let data = seen.data.as_ref().map_err(|error| Violation {
            rule,
            detail: format!("failed to read {name}: {error}"),
        })?;
        // A WebHDFS request takes a lease and never syncs, and its data appear whole or not at all.
        let stream = file.stream.map(|stream| &self.streams[&stream]);
        let stream = stream.filter(|it| it.lease.is_none() || it.has_begun_commit);
        let most = stream.map_or(&file.data, |it| &it.written);
        let (length, lengths) = (data.len(), file.data.len()..=most.len());
        require!(lengths.contains(&length), rule, "{name} has {length} bytes, not {lengths:?}");
        require!(most.starts_with(data), rule, "{name} has other bytes");
        require!(
            seen.is_open || seen.size == length as u64,
            rule,
            "{name} has {length} bytes, but is listed with {}",
            seen.size
        );
        Ok(if seen.is_open { accepted } else { File { data: data.clone(), ..accepted } })
    }

    fn matches(&self, file: Option<&File>, seen: Option<&SeenFile>) -> bool {
        match (file, seen) {
            (Some(file), Some(seen)) => {
                self.accept("", file, seen, Rule::AcknowledgedBytesReadBack).is_ok()
            }
            (file, seen) => file.is_none() && seen.is_none(),
        }
    }

    fn accept_tree(
        &self,
        root: &str,
        tree: &Tree,
        seen: &Seen,
        [names, bytes]: [Rule; 2],
    ) -> Result<Tree, Violation> {
        let (found, expected) = (seen.files.keys(), tree.files.keys());
        require!(
            found.clone().eq(expected.clone()),
            names,
            "{root}/ has the files {found:?}, not {expected:?}"
        );
        let (found, expected) = (&seen.directories, &tree.directories);
        require!(
            !self.has_directories || found == expected,
            names,
            "{root}/ has the directories {found:?}, not {expected:?}"
        );
        let mut tree = tree.clone();
        for (name, file) in &mut tree.files {
            *file = self.accept(&format!("{root}/{name}"), file, &seen.files[name], bytes)?;
        }
        Ok(tree)
    }

    pub fn compare_live(&mut self, seen: &Seen) -> Result<(), Violation> {
        if let Some(name) = self.uncovered.take()
            && let Some(current) = seen.files.get(&name)
            && let Some(file) = self.bucket.versions.get(&(name.clone(), current.version.clone()))
        {
            self.bucket.live.files.insert(name, file.clone());
        }
        // A restore may exceed a quota until it ends.
        let may_grow = self.is_resumed || self.restores.contains_key(&self.task);
        let mut before_restore = None;
        if let Some(mut restore) = self.restores.remove(&self.task) {
            self.bucket.was_restored = true;
            self.follow_restore(&mut restore, seen);
            self.follow_restored_access(&restore);
            if restore.has_begun && restore.is_delayed {
                (restore.has_begun, restore.is_delayed) = (false, false);
            }
            require!(
                !restore.is_outdated || restore.removed.is_empty(),
                Rule::RestoreGivesTheSnapshot,
                "the restore has removed {:?} after an OM restore undid its beginning",
                restore.removed
            );
            if restore.result.is_some() && !restore.is_disturbed {
                before_restore = Some(restore.before.clone());
            }
            match &restore.result {
                None => _ = self.restores.insert(self.task, restore),
                Some(_) if restore.is_disturbed => {}
                Some(Ok(())) => self.check_restored(&restore, seen)?,
                Some(Err(_)) if !restore.is_planned => {}
                Some(Err(error)) => self.check_rejected(&restore, error)?,
            }
        }
        let rules = [Rule::NamesChangeOnlyOnRequest, Rule::AcknowledgedBytesReadBack];
        let accepted = self.accept_tree("", &self.bucket.live, seen, rules)?;
        let mut live = accepted.with_observations(seen);
        live.check_ids(&accepted)?;
        live.check_readers("", seen)?;
        live.note_readers(seen);
        if !may_grow {
            live.check_growth(&accepted)?;
        }
        before_restore.iter().try_for_each(|before| live.check_quotas_kept(before))?;
        self.bucket.live = live;
        for (name, file) in self.bucket.live.files.iter().filter(|_| !self.has_directories) {
            let version = &seen.files[name].version;
            let before = self.bucket.versions.insert((name.clone(), version.clone()), file.clone());
            require!(
                before.is_none_or(|it| it.id == file.id),
                Rule::NamesChangeOnlyOnRequest,
                "version {version} of {name} was replaced"
            );
        }
        Ok(())
    }

    /// Updates the expected bucket after a step of a restore, in which any covered name may have become what it is in the snapshot.
    fn follow_restore(&mut self, restore: &mut Restore, seen: &Seen) {
        let (wanted, path, deletes) = (&restore.wanted, &restore.path, &restore.deletes);
        let is_covered = |name: &str| is_within(name, path) || is_within(path, name);
        let names = self.bucket.live.files.keys().chain(wanted.files.keys());
        for name in names.filter(|name| is_covered(name)).cloned().collect::<BTreeSet<_>>() {
            let (live, old, now) = (
                self.bucket.live.files.get(&name).cloned(),
                wanted.files.get(&name),
                seen.files.get(&name),
            );
            // Even an equal file may have been given the snapshot's blocks, so no backup promises its old ones any more.
            for backup in &mut self.backups {
                backup.promised.retain(|id| live.as_ref().is_none_or(|live| live.id != *id));
            }
            let is_same_version = live.as_ref().zip(now).is_none_or(|(live, now)| {
                let version = self.bucket.versions.get(&(name.clone(), now.version.clone()));
                (live.stream.is_none() || now.is_open)
                    && (self.has_directories || version.is_some_and(|it| it.id == live.id))
            });
            if is_same_version && self.matches(live.as_ref(), now) {
                continue;
            }
            if old.is_some() == now.is_some() && (old.is_some() || *deletes) {
                let restored = old.map(|old| File {
                    id: self.next_id(),
                    // In an FSO bucket, a deleted file comes back with its own lineage.
                    lineage: if self.has_directories && live.is_none() {
                        old.lineage
                    } else {
                        self.inheritance(&name).0
                    },
                    is_private: false,
                    observed: Observed::default(),
                    ..old.clone()
                });
                self.replace(&name, restored);
                restore.removed.extend(live.map(|_| name));
                restore.has_begun = true;
            }
        }
        let live = &mut self.bucket.live.directories;
        live.extend(
            wanted
                .directories
                .intersection(&seen.directories)
                .filter(|name| is_covered(name))
                .cloned(),
        );
        live.retain(|name| {
            !(*deletes && is_covered(name))
                || wanted.directories.contains(name)
                || seen.directories.contains(name)
        });
    }

    fn check_restored(&self, restore: &Restore, seen: &Seen) -> Result<(), Violation> {
        let (Restore { wanted, path, deletes, .. }, rule) =
            (restore, Rule::RestoreGivesTheSnapshot);
        let names = wanted.files.keys().chain(seen.files.keys().filter(|_| *deletes));
        for name in names.filter(|name| is_within(name, path)) {
            let is_lost = self.bucket.live.files.get(name).is_some_and(|file| file.is_lost);
            require!(
                is_lost || self.matches(wanted.files.get(name), seen.files.get(name)),
                rule,
                "{name} differs after the restore"
            );
        }
        let names = wanted.attributes.keys().chain(seen.attributes.keys().filter(|_| *deletes));
        let narrows = self.bucket.enforces_modes && !(*deletes && restore.is_planned);
        for name in names.filter(|name| is_within(name, path)) {
            let (found, mut expected) =
                (seen.attributes.get(name), wanted.attributes.get(name).cloned());
            // A directory that may hold files from both before and after the snapshot is checked by who can read those files, not by its owner and mode.
            if let Some((found, expected)) = found.zip(expected.as_mut())
                && narrows
                && [&restore.before, wanted].iter().all(|it| it.directories.contains(name))
            {
                expected.owner.clone_from(&found.owner);
                expected.permission.clone_from(&found.permission);
            }
            require!(
                found == expected.as_ref(),
                rule,
                "{name} has {found:?} after the restore, not {expected:?}"
            );
        }
        Ok(())
    }

    fn check_rejected(&self, restore: &Restore, error: &str) -> Result<(), Violation> {
        let removed = &restore.removed;
        require!(
            removed.is_empty(),
            Rule::RejectedCommandDeletesNothing,
            "the restore has removed {removed:?}, and failed: {error}"
        );
        // A versioned bucket rejects names that contain NUL.
        let has_bad_name = self.bucket.versioning.is_some()
            && restore
                .wanted
                .files
                .keys()
                .chain(self.bucket.live.files.keys())
                .any(|name| name.contains('\0'));
        let has_obstacle = has_bad_name
            || self.bucket.has_quota
            || !restore.before.quotas.is_empty() && error.contains("quota")
            || self.bucket.public_access_block.is_some() && error.contains("Block Public Access")
            || self.bucket.has_policy
            || !restore.deletes
            || !restore.path.is_empty();
        require!(
            has_obstacle,
            Rule::RestoreGivesTheSnapshot,
            "the restore of the whole bucket has failed: {error}"
        );
        Ok(())
    }

    pub fn compare_snapshot(
        &mut self,
        index: usize,
        seen: &Seen,
        awaits_migration: bool,
    ) -> Result<(), Violation> {
        let (name, tree) = &self.bucket.snapshots[index];
        let mut tree = self.accept_tree(name, tree, seen, [Rule::SnapshotNeverChanges; 2])?;
        let (found, expected) = (&seen.attributes, &tree.attributes);
        require!(
            found == expected,
            Rule::SnapshotNeverChanges,
            "{name} has {found:?}, not {expected:?}"
        );
        tree.check_readers(name, seen)?;
        // The modes in Java Ozone's format grant nothing until the migration.
        if !(awaits_migration && self.bucket.enforces_modes) {
            tree.note_readers(seen);
        }
        for (name, file) in &mut tree.files {
            if let (Some(_), Ok(data)) = (file.stream.take(), &seen.files[name].data) {
                file.data = data.clone();
            }
        }
        for restore in self.restores.values_mut().filter(|restore| restore.snapshot == *name) {
            restore.wanted = tree.clone();
        }
        self.bucket.snapshots[index].1 = tree;
        Ok(())
    }

    pub fn compare_versions(
        &mut self,
        seen: &BTreeMap<(String, String), SeenFile>,
    ) -> Result<(), Violation> {
        for (key, file) in self.bucket.versions.clone() {
            let name = format!("version {} of {}", key.1, key.0);
            require!(seen.contains_key(&key), Rule::NamesChangeOnlyOnRequest, "{name} is gone");
            let file = self.accept(&name, &file, &seen[&key], Rule::AcknowledgedBytesReadBack)?;
            self.bucket.versions.insert(key, file);
        }
        for key in seen.keys() {
            require!(
                self.bucket.versions.contains_key(key),
                Rule::NamesChangeOnlyOnRequest,
                "version {} of {} is unexpected",
                key.1,
                key.0
            );
        }
        Ok(())
    }
}
