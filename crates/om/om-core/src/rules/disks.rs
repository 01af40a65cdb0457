//! Decides which keys belong to block volumes (disks). Other keys below `.disks/` are ordinary ones. `disks/inventory.rs` draws the keys of a disk.

mod inventory;
mod restore;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use om_proto::disks::{
    CHECKPOINTS, CLONES, CONTROL, DIRECTORY, HEADER, HOME, LOG, MARK, Part, SNAPSHOTS, is_id, mark,
};
use om_proto::{GarbageCondition, KeyInfo, Status};

pub(crate) use self::restore::DiskRestore;
use crate::FeatureLevel;
use crate::error::Failure;
use crate::namespace::layout::{Bucket, Leaf};
use crate::namespace::{Namespace, each_row};
use crate::rows::{key, tables};

/// How the keys of a disk are protected.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Protection {
    /// Only requests that are marked as those of a disk may change them.
    Full,
    /// The disk is a copy, or has data format 4, whose servers do not mark their requests.
    Partial,
}

/// The rejection of a change to `name`.
pub(crate) fn rejection(name: &str) -> Failure {
    let message = format!(
        "Cannot change {name}: it belongs to a block volume. Use `ozone disk` of the Ozone Manager's release to delete, rename or roll back a disk"
    );
    Failure::new(Status::PermissionDenied, message)
}

/// The disks of a bucket.
#[derive(Clone, Copy)]
pub(crate) struct DiskKeys<'a> {
    pub ns: &'a Namespace<'a>,
    pub bucket: &'a Bucket,
}

/// Removes the mark from a key that is not written by a client of block volumes, so that a copy with all properties does not pass for the original.
pub(crate) fn unmark_copy(ns: &Namespace<'_>, key: &mut KeyInfo) {
    if ns.disk_request.is_none()
        && key::metadata(key, HOME).is_some()
        && ns.has_level(FeatureLevel::INTEGRITY)
    {
        key.metadata.retain(|pair| pair.key != MARK);
    }
}

/// Whether a name within a data directory is in the disk's own log, or in its copy of an ancestor's log.
fn is_in_log(child: &str) -> bool {
    child.starts_with(LOG) || child.starts_with("log-")
}

impl DiskKeys<'_> {
    /// Returns how a key is protected; `None` unless the name is a disk's header or is in a disk's data directory.
    pub fn protection(&self, name: &str) -> Result<Option<Protection>, Failure> {
        let is_disk = match Part::of(name) {
            Some(Part::Data { data, .. }) if self.is_marked(self.file(data, CONTROL)?.as_ref()) => {
                return Ok(Some(Protection::Full));
            }
            Some(Part::Data { home, data, .. }) => {
                self.file(home, HEADER)?.is_some() || self.is_copy(data)?
            }
            Some(Part::Header(disk)) => match self.file(disk, HEADER)? {
                None => false,
                header if self.is_marked(header.as_ref()) => return Ok(Some(Protection::Full)),
                // The copy of a renamed disk has its header in one directory, and its data in another.
                Some(_) => {
                    self.any_data(disk, |_| Ok(true))?
                        || self.any_directory(DIRECTORY, |home| {
                            self.any_data(home, |it| self.is_copy(it))
                        })?
                }
            },
            _ => false,
        };
        Ok(is_disk.then_some(Protection::Partial))
    }

    fn any_data(
        &self,
        home: &str,
        test: impl Fn(&str) -> Result<bool, Failure>,
    ) -> Result<bool, Failure> {
        self.any_directory(&format!("{DIRECTORY}/{home}"), |id| {
            Ok(is_id(id) && test(&format!("{home}/{id}"))?)
        })
    }

    /// Whether a data directory is a key-by-key copy: its control key is not marked, and is empty, unlike that of data format 4.
    fn is_copy(&self, data: &str) -> Result<bool, Failure> {
        Ok(self
            .file(data, CONTROL)?
            .is_some_and(|it| it.data_size == 0 && !self.is_marked(Some(&it))))
    }

    /// Whether the name is a directory above the keys of a disk.
    pub fn is_above_disk(&self, name: &str) -> Result<bool, Failure> {
        match Part::of(name) {
            Some(Part::Directory(disk)) => self.has_keys(disk),
            _ => Ok(name.strip_suffix('/').unwrap_or(name) == DIRECTORY && self.exist()?),
        }
    }

    /// Whether this key can be added without changing the disk's content. That holds for a clone's pin, and for a log key that is never replayed.
    pub fn may_regain(&self, name: &str) -> Result<bool, Failure> {
        let Some(Part::Data { data, child, .. }) = Part::of(name) else { return Ok(false) };
        Ok(match child.strip_prefix(LOG) {
            Some(sequence) => {
                self.files(data, CHECKPOINTS)?.keys().any(|it| sequence < it.as_str())
            }
            None => is_in_log(child) || child.starts_with(CLONES),
        })
    }

    /// Rejects a garbage collection that has not seen the disk's newest checkpoint and all its pins. A restore of the OM or of a clone
    /// can bring back what needs the keys.
    pub fn check_garbage(&self, condition: &GarbageCondition) -> Result<(), Failure> {
        let (data, known) = (condition.data(), BTreeSet::from_iter(&condition.pin_generations));
        let newest = self.files(data, CHECKPOINTS)?.pop_last().map(|(_, key)| key.update_id());
        let mut pins = self
            .files(data, SNAPSHOTS)?
            .into_values()
            .chain(self.files(data, CLONES)?.into_values());
        if newest == Some(condition.checkpoint_generation())
            && pins.all(|it| known.contains(&it.update_id()))
        {
            return Ok(());
        }
        let message = format!(
            "The disk in {DIRECTORY}/{data} has another checkpoint, snapshot or clone than expected"
        );
        Err(Failure::new(Status::AtomicWriteConflict, message))
    }

    /// Whether the bucket has any disk.
    pub fn exist(&self) -> Result<bool, Failure> {
        self.any_directory(DIRECTORY, |disk| self.has_keys(disk))
    }

    /// Whether `.disks/{disk}` holds a header or a data directory. Both are checked, since a renamed disk has them in different directories.
    fn has_keys(&self, disk: &str) -> Result<bool, Failure> {
        let path = format!("{DIRECTORY}/{disk}");
        let is_protected = |child: &str| Ok(self.protection(&format!("{path}/{child}"))?.is_some());
        Ok(is_protected(HEADER)? || self.any_directory(&path, is_protected)?)
    }

    pub fn file(&self, disk: &str, child: &str) -> Result<Option<KeyInfo>, Failure> {
        let leaf = self.bucket.leaf(self.ns, &format!("{DIRECTORY}/{disk}/{child}"))?;
        Ok(if let Leaf::File(file) = leaf { Some(file) } else { None })
    }

    fn is_marked(&self, file: Option<&KeyInfo>) -> bool {
        let (volume, bucket) = self.bucket.names();
        file.and_then(|file| key::metadata(file, MARK)) == Some(&mark(volume, bucket))
    }

    /// The prefix of the rows in a directory; `None` if an FSO bucket has no such directory.
    fn rows_in(&self, path: &str) -> Result<Option<Vec<u8>>, Failure> {
        if !self.bucket.layout.is_tree() {
            return Ok(Some(self.bucket.flat_row(&format!("{path}/"))));
        }
        let leaf = self.bucket.leaf(self.ns, path)?;
        Ok(if let Leaf::Folder(it) = leaf {
            Some(self.bucket.rows_below(it.object_id()))
        } else {
            None
        })
    }

    /// The keys in a subdirectory of a data directory, by their names in it.
    fn files(&self, data: &str, directory: &str) -> Result<BTreeMap<String, KeyInfo>, Failure> {
        let (path, mut files) = (format!("{DIRECTORY}/{data}/{directory}"), BTreeMap::new());
        let Some(prefix) = self.rows_in(path.trim_end_matches('/'))? else { return Ok(files) };
        each_row(self.ns, self.bucket.layout.keys(), &prefix, b"", |row, key| {
            let name = row.get(prefix.len()..).filter(|it| !it.is_empty() && !it.contains('/'));
            files.extend(name.map(|name| (name.to_owned(), key)));
            ControlFlow::Continue(())
        })?;
        // An interrupted copy may have left other names.
        files.retain(|name, _| directory != CHECKPOINTS || u64::from_str_radix(name, 16).is_ok());
        Ok(files)
    }

    fn directories(&self, path: &str) -> Result<Vec<String>, Failure> {
        let mut names = Vec::new();
        self.any_directory(path, |name| {
            names.push(name.to_owned());
            Ok(false)
        })?;
        Ok(names)
    }

    /// Whether `test` accepts the name of a directory in `path`.
    fn any_directory(
        &self,
        path: &str,
        mut test: impl FnMut(&str) -> Result<bool, Failure>,
    ) -> Result<bool, Failure> {
        let is_tree = self.bucket.layout.is_tree();
        let slot = if is_tree { tables::DIRECTORY.slot } else { tables::KEY.slot };
        let Some(prefix) = self.rows_in(path)? else { return Ok(false) };
        let mut start = prefix.clone();
        loop {
            let mut child = None;
            self.ns.scan_prefix(slot, &prefix, Some(&start), &mut |row, _| {
                let rest = &row[prefix.len()..];
                let end = if is_tree { Some(rest.len()) } else { memchr::memchr(b'/', rest) };
                child = end.map(|end| rest[..end].to_vec());
                if child.is_some() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
            })?;
            let Some(child) = child else { return Ok(false) };
            if test(&String::from_utf8_lossy(&child))? {
                return Ok(true);
            }
            start = [&prefix, &child, &[if is_tree { 0 } else { b'/' + 1 }][..]].concat();
        }
    }
}
