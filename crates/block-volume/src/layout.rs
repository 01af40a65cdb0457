//! The keys of a disk.
//!
//! ```text
//!  .disks/NAME/header                    its id and ancestors; never changes
//!  .disks/NAME/ID/checkpoints/SEQUENCE   the extent map before that log record
//!  .disks/NAME/ID/log/SEQUENCE           one batch: a record, then its data
//!  .disks/NAME/ID/writer                 who opened it last; an earlier writer that sees this stops
//!  .disks/NAME/ID/snapshots/SNAPSHOT     an extent map whose log keys are kept
//!  .disks/NAME/ID/clones/CLONE           the same for a clone
//!  .disks/NAME/ID/deleting               no clone may be added
//! ```
//! The id keeps a writer of a deleted disk away from a new disk of the same name.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use crate::error::{DiskError, Result, optional};
use crate::format::{self, Header};
use crate::image::SegmentId;
use crate::store::Store;

pub const ROOT: &str = ".disks/";
pub const WRITER: &str = "writer";
pub const DELETING: &str = "deleting";
const NAME_CHARS_MAX: usize = 128;

/// A disk, `NAME`, or one of its snapshots, `NAME@SNAPSHOT`.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[non_exhaustive]
pub struct VolumeName {
    /// The disk.
    pub disk: String,
    /// The snapshot.
    pub snapshot: Option<String>,
}

impl FromStr for VolumeName {
    type Err = DiskError;

    fn from_str(text: &str) -> Result<Self> {
        let (disk, snapshot) = text.split_once('@').map_or((text, None), |(a, b)| (a, Some(b)));
        check_name("disk", disk)?;
        snapshot.map(|name| check_name("snapshot", name)).transpose()?;
        Ok(Self { disk: disk.to_owned(), snapshot: snapshot.map(str::to_owned) })
    }
}

impl fmt::Display for VolumeName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.disk)?;
        self.snapshot.iter().try_for_each(|snapshot| write!(f, "@{snapshot}"))
    }
}

/// Names need no escaping in a URL, a shell or QEMU's options.
pub fn check_name(kind: &str, name: &str) -> Result<()> {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
    if name.starts_with(|c: char| c.is_ascii_alphanumeric())
        && name.len() <= NAME_CHARS_MAX
        && name.chars().all(is_allowed)
    {
        return Ok(());
    }
    let shown: String = name.chars().take(NAME_CHARS_MAX + 1).collect();
    Err(DiskError::Invalid(format!(
        "invalid {kind} name {shown:?}: it must begin with a letter or digit, and have at most \
         {NAME_CHARS_MAX} ASCII letters, digits, '.', '_' and '-'"
    )))
}

pub fn header_key(name: &str) -> String {
    format!("{ROOT}{name}/header")
}

/// Sorts as the number does.
pub fn sequence_name(sequence: u64) -> String {
    format!("{sequence:016x}")
}

/// `None` for a key that no disk has written.
pub fn sequence_of(name: &str) -> Option<u64> {
    u64::from_str_radix(name, 16).ok().filter(|sequence| sequence_name(*sequence) == name)
}

/// The keys of one disk.
#[derive(Clone)]
pub struct Directory {
    pub store: Arc<dyn Store>,
    pub name: String,
    pub header: Header,
}

impl Directory {
    pub async fn find(store: &Arc<dyn Store>, name: &str) -> Result<Self> {
        check_name("disk", name)?;
        let key = header_key(name);
        let found = optional(store.get(&key).await)?;
        let object = found.ok_or_else(|| DiskError::NotFound(format!("disk {name}")))?;
        let header = format::decode(&key, &object.data)?;
        Ok(Self { store: Arc::clone(store), name: name.to_owned(), header })
    }

    /// `NAME/ID`, as the headers of its clones name it.
    pub fn path(&self) -> String {
        format!("{}/{}", self.name, self.header.id)
    }

    /// A key or a directory of this disk.
    pub fn key(&self, child: &str) -> String {
        format!("{ROOT}{}/{}/{child}", self.name, self.header.id)
    }

    pub fn log_key(&self, sequence: u64) -> String {
        self.key(&format!("log/{}", sequence_name(sequence)))
    }

    pub fn checkpoint_key(&self, sequence: u64) -> String {
        self.key(&format!("checkpoints/{}", sequence_name(sequence)))
    }

    /// The log key of this disk or of an ancestor.
    pub fn segment_key(&self, segment: SegmentId) -> String {
        match (segment.origin as usize).checked_sub(1).and_then(|at| self.header.ancestors.get(at))
        {
            Some(ancestor) => format!("{ROOT}{ancestor}/log/{}", sequence_name(segment.sequence)),
            None => self.log_key(segment.sequence),
        }
    }

    /// The sequence numbers and sizes of the keys in `log/` or `checkpoints/`, from `first` on.
    pub async fn sequences(&self, directory: &str, first: u64) -> Result<Vec<(u64, u64)>> {
        let after = first.checked_sub(1).map(sequence_name).unwrap_or_default();
        let keys = self.store.list(&self.key(directory), &after).await?.keys;
        Ok(keys.iter().filter_map(|(name, size)| Some((sequence_of(name)?, *size))).collect())
    }

    pub async fn newest_checkpoint(&self) -> Result<Option<u64>> {
        Ok(self.sequences("checkpoints/", 0).await?.last().map(|(sequence, _)| *sequence))
    }
}
