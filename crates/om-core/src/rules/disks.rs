//! Which keys belong to block volumes. Other keys below `.disks/` are ordinary ones.

use std::ops::ControlFlow;

use om_proto::disks::{CONTROL, DELETING, DIRECTORY, HEADER, HOME, MARK, is_id, is_name, mark};
use om_proto::{KeyInfo, Status};

use crate::error::Failure;
use crate::namespace::Namespace;
use crate::namespace::layout::{Bucket, Leaf};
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

/// The directory in `.disks/` that a name is or is in, and the rest of the name.
fn split(name: &str) -> Option<(&str, &str)> {
    let below = name.strip_prefix(DIRECTORY)?.strip_prefix('/')?;
    Some(below.split_once('/').unwrap_or((below, ""))).filter(|(disk, _)| is_name(disk))
}

impl DiskKeys<'_> {
    /// `None` unless the name is a disk's header, or in its directory of data.
    pub fn protection(&self, name: &str) -> Result<Option<Protection>, Failure> {
        let Some((disk, rest)) = split(name) else { return Ok(None) };
        let id = rest.split('/').next().filter(|id| is_id(id));
        if id.is_none() && rest != HEADER {
            return Ok(None);
        }
        let header = self.file(disk, HEADER)?;
        let is_marked = match id {
            Some(id) => self.is_marked(self.file(disk, &format!("{id}/{CONTROL}"))?.as_ref()),
            None => self.is_marked(header.as_ref()),
        };
        if is_marked {
            return Ok(Some(Protection::Full));
        }
        // The copy of a renamed disk has its header in one directory, and its data in another.
        let has_copy = |home: &str| {
            self.any_directory(&format!("{DIRECTORY}/{home}"), |id| self.is_copy(home, id))
        };
        let is_disk = match id {
            Some(id) => header.is_some() || self.is_copy(disk, id)?,
            None if header.is_none() => false,
            None => {
                self.any_directory(&format!("{DIRECTORY}/{disk}"), |it| Ok(is_id(it)))?
                    || self.any_directory(DIRECTORY, has_copy)?
            }
        };
        Ok(is_disk.then_some(Protection::Partial))
    }

    /// Whether these are a disk's data with a control key that is empty, unlike in data format 4, and not marked.
    fn is_copy(&self, home: &str, id: &str) -> Result<bool, Failure> {
        let control = self.file(home, &format!("{id}/{CONTROL}"))?;
        Ok(is_id(id) && control.is_some_and(|it| it.data_size == 0 && !self.is_marked(Some(&it))))
    }

    /// Fails if a key that `snapshot` lacks would become part of a disk that is restored from it.
    pub fn check_extraneous(&self, snapshot: &Namespace<'_>, name: &str) -> Result<(), Failure> {
        let Some((disk, rest)) = split(name) else { return Ok(()) };
        let Some(id) = rest.split('/').next().filter(|id| is_id(id)) else { return Ok(()) };
        let before = DiskKeys { ns: snapshot, bucket: self.bucket };
        if before.file(disk, &format!("{id}/{CONTROL}"))?.is_none()
            || self.is_reserved(snapshot, name)?
        {
            return Ok(());
        }
        let message = format!(
            "Cannot restore the disk in {DIRECTORY}/{disk}/{id}: it has keys of another time, as after an interrupted restore of another \
             snapshot. Finish that restore, and run `ozone disk delete`"
        );
        Err(Failure::new(Status::InvalidRequest, message))
    }

    /// Whether the name is a directory above the keys of a disk.
    pub fn is_above_disk(&self, name: &str) -> Result<bool, Failure> {
        match split(name) {
            Some((disk, "")) => self.has_keys(disk),
            _ => Ok(name.strip_suffix('/').unwrap_or(name) == DIRECTORY && self.exist()?),
        }
    }

    /// Whether a restore from `snapshot` must skip the name. It may bring a deleted disk back, but only whole: not beside a later one
    /// of its name, and not the former name of a disk that still exists. The result stays the same while the disk is restored,
    /// because its control key is the last of its data.
    pub fn is_reserved(&self, snapshot: &Namespace<'_>, name: &str) -> Result<bool, Failure> {
        let Some((disk, rest)) = split(name) else { return self.is_above_disk(name) };
        let before = DiskKeys { ns: snapshot, bucket: self.bucket };
        let Some(id) = rest.split('/').next().filter(|id| is_id(id)) else {
            let Some(home) = before.home(disk)? else { return self.has_keys(disk) };
            let is_taken = if rest == HEADER {
                self.protection(name)?.is_some()
            } else {
                self.has_keys(disk)?
            };
            return Ok(is_taken || self.name_of(&home)?.is_some());
        };
        for child in [CONTROL, DELETING] {
            if self.file(disk, &format!("{id}/{child}"))?.is_some()
                && self.protection(name)?.is_some()
            {
                return Ok(true);
            }
        }
        let home = format!("{disk}/{id}");
        let Some(named) = before.name_of(&home)? else { return self.has_keys(disk) };
        Ok(self.file(&named, HEADER)?.is_some() && self.home(&named)? != Some(home))
    }

    /// `HOME/ID` of a disk whose header is marked.
    fn home(&self, disk: &str) -> Result<Option<String>, Failure> {
        let header = self.file(disk, HEADER)?.filter(|it| self.is_marked(Some(it)));
        Ok(header.and_then(|it| key::metadata(&it, HOME).map(str::to_owned)))
    }

    /// The reverse of [`Self::home`].
    fn name_of(&self, home: &str) -> Result<Option<String>, Failure> {
        let mut found = None;
        let mut test = |disk: &str| -> Result<bool, Failure> {
            found = self.home(disk)?.filter(|it| it == home).map(|_| disk.to_owned());
            Ok(found.is_some())
        };
        if !test(home.split('/').next().unwrap_or_default())? {
            self.any_directory(DIRECTORY, test)?;
        }
        Ok(found)
    }

    /// Whether the bucket has any disk.
    pub fn exist(&self) -> Result<bool, Failure> {
        self.any_directory(DIRECTORY, |disk| self.has_keys(disk))
    }

    /// A renamed disk has its header in one directory, and its data in another.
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

    /// Whether `test` accepts the name of a directory in `path`.
    fn any_directory(
        &self,
        path: &str,
        mut test: impl FnMut(&str) -> Result<bool, Failure>,
    ) -> Result<bool, Failure> {
        let is_tree = self.bucket.layout.is_tree();
        let (slot, prefix) = match self.bucket.leaf(self.ns, path)? {
            _ if !is_tree => (tables::KEY.slot, self.bucket.flat_row(&format!("{path}/"))),
            Leaf::Folder(it) => (tables::DIRECTORY.slot, self.bucket.rows_below(it.object_id())),
            _ => return Ok(false),
        };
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
