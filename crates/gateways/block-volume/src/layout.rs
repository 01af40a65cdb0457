//! The keys of a disk.
//!
//! ```text
//!  .disks/NAME/header                    its id, its ancestors and its HOME, which is the name that it was created with
//!  .disks/HOME/ID/writer                 the control key: who may write
//!  .disks/HOME/ID/properties             what a copy needs of the control key
//!  .disks/HOME/ID/checkpoints/SEQUENCE   the extent map before that log record
//!  .disks/HOME/ID/log/SEQUENCE           one batch: a record, then its data
//!  .disks/HOME/ID/log-N/SEQUENCE         a flattened clone's copy of a log key of its Nth ancestor
//!  .disks/HOME/ID/snapshots/SNAPSHOT     an extent map whose log keys are kept
//!  .disks/HOME/ID/clones/HOME@ID         the same for a clone
//!  .disks/HOME/ID/rollbacks/SEQUENCE     the same for a rollback in that record, until a checkpoint has it
//!  .disks/HOME/ID/deleting               no clone may be added
//!  .disks/HOME/ID/probe                  tests the quota
//! ```
//! The id keeps a writer of a deleted disk away from a new disk of the same name.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;
use std::sync::atomic::AtomicU32;

pub use om_proto::disks::{CHECKPOINTS, DELETING, LOG};
use om_proto::disks::{CONTROL, HEADER, NAME_CHARS_MAX, is_id, is_name};

use crate::error::{DiskError, Result, optional};
use crate::format::{self, Checkpoint, Header};
use crate::image::SegmentId;
use crate::store::{Condition, Put, Store};

pub const ROOT: &str = ".disks/";
pub const PROPERTIES: &str = "properties";
pub const PROBE: &str = "probe";
/// The longest header that is repeated in its note. Only a clone with very many ancestors has a longer one.
const NOTE_BYTES_MAX: usize = 2 << 10;

/// A disk, `NAME`, or one of its snapshots, `NAME@SNAPSHOT`.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[non_exhaustive]
pub struct VolumeName {
    /// The name of the disk.
    pub disk: String,
    /// The name of the snapshot, or `None` for the disk itself.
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

pub fn check_name(kind: &str, name: &str) -> Result<()> {
    if is_name(name) {
        return Ok(());
    }
    let shown: String = name.chars().take(NAME_CHARS_MAX + 1).collect();
    Err(DiskError::Invalid(format!(
        "invalid {kind} name {shown:?}: it must begin with a letter or digit, and have at most \
         {NAME_CHARS_MAX} ASCII letters, digits, '.', '_' and '-'"
    )))
}

pub fn header_key(name: &str) -> String {
    format!("{ROOT}{name}/{HEADER}")
}

/// Returns the put of a header. Its note repeats the header, so that a disk whose blocks are lost can still be found, repaired and deleted.
pub fn header_put(header: &Header, condition: Condition) -> Put {
    let frame = format::encode_header(header);
    Put {
        note: Some(frame.clone()).filter(|it| it.len() <= NOTE_BYTES_MAX),
        ..Put::new(frame, condition)
    }
    .marked(format!("{}/{}", header.home, header.id))
}

/// Returns the put of a checkpoint. Its note has the size of the disk, which a repair needs if the checkpoint's blocks are lost.
pub fn checkpoint_put(checkpoint: &Checkpoint) -> Put {
    let note = format::encode(&Checkpoint { size: checkpoint.size, ..Checkpoint::default() });
    Put { note: Some(note), ..Put::new(format::encode(checkpoint), Condition::None) }.with_reserve()
}

/// Reads a header, and returns whether its key is marked; see [`Put::mark`].
async fn read_header(store: &dyn Store, key: &str) -> Result<(Header, bool)> {
    let status = store.status(key).await?;
    let frame = match status.note {
        Some(note) => note,
        None => store.get(key).await?.data,
    };
    Ok((format::decode(key, &frame)?, status.mark.is_some()))
}

/// Formats a sequence number so that the names sort as the numbers do.
pub fn sequence_name(sequence: u64) -> String {
    format!("{sequence:016x}")
}

/// Parses a [`sequence_name`]. Returns `None` for a name that no disk has written.
pub fn sequence_of(name: &str) -> Option<u64> {
    u64::from_str_radix(name, 16).ok().filter(|sequence| sequence_name(*sequence) == name)
}

fn log_of(origin: u32) -> String {
    if origin == 0 { LOG.to_owned() } else { format!("log-{origin}/") }
}

/// The keys of one disk.
#[derive(Clone)]
pub struct Directory {
    pub store: Arc<dyn Store>,
    pub name: String,
    pub header: Header,
    /// `HOME/ID`, as the headers of its clones name it.
    pub path: String,
    /// The nearest disk of the lineage in which a read has found a copy of an ancestor's key, counted like a segment's origin.
    pub flat_origin: Arc<AtomicU32>,
}

impl Directory {
    pub fn new(store: &Arc<dyn Store>, name: &str, home: &str, header: Header) -> Self {
        let (path, flat_origin) = (format!("{home}/{}", header.id), Arc::new(u32::MAX.into()));
        Self { store: Arc::clone(store), name: name.to_owned(), header, path, flat_origin }
    }

    pub async fn find(store: &Arc<dyn Store>, name: &str) -> Result<Self> {
        let (found, is_marked) = Self::resolve(store, name).await?;
        if !is_marked && (found.home() != name || found.control_mark().await?.is_some()) {
            found.check_only_name().await?;
        }
        Ok(found)
    }

    /// Follows a header to its data. Also returns whether the header is marked.
    pub async fn resolve(store: &Arc<dyn Store>, name: &str) -> Result<(Self, bool)> {
        check_name("disk", name)?;
        let key = header_key(name);
        let (header, is_marked) = optional(read_header(&**store, &key).await)?
            .ok_or_else(|| DiskError::NotFound(format!("disk {name}")))?;
        let is_path = |path: &String| {
            path.split_once('/').is_some_and(|(home, id)| is_name(home) && is_id(id))
        };
        let home = if header.home.is_empty() { name.to_owned() } else { header.home.clone() };
        if !(is_name(&home) && is_id(&header.id) && header.ancestors.iter().all(is_path)) {
            return Err(DiskError::Corrupt(format!("key {key} is invalid")));
        }
        let beside = Self::new(store, name, name, header);
        if home == name || beside.is_copy(is_marked).await? {
            return Ok((beside, is_marked));
        }
        Ok((Self::new(store, name, &home, beside.header), is_marked))
    }

    /// Whether the data in this directory were copied key by key, together with the header beside them.
    async fn is_copy(&self, is_header_marked: bool) -> Result<bool> {
        if is_header_marked {
            // Java's OM lets a copy keep the marks of its original.
            return Ok(self.control_mark().await?.is_some_and(|it| it != self.path));
        }
        Ok(self
            .store
            .list(&format!("{ROOT}{}/", self.name), "")
            .await?
            .directories
            .contains(&self.header.id))
    }

    async fn control_mark(&self) -> Result<Option<String>> {
        Ok(optional(self.store.status(&self.key(CONTROL)).await)?.and_then(|it| it.mark))
    }

    /// Fails if another name leads to the same data, as does a header that was copied without its data.
    async fn check_only_name(&self) -> Result<()> {
        for other in self.store.list(ROOT, "").await?.directories {
            match Self::resolve(&self.store, &other).await {
                Ok((found, _)) if found.path == self.path && other != self.name => {
                    return Err(DiskError::Corrupt(format!(
                        "disk {} has only a copy of the header of {other}; delete it with --force, and use `ozone disk clone`",
                        self.name
                    )));
                }
                Err(error @ DiskError::Store(_)) => return Err(error),
                _ => {}
            }
        }
        Ok(())
    }

    pub fn home(&self) -> &str {
        self.path.split('/').next().unwrap_or_default()
    }

    /// Whether the header still has data format 4.
    pub fn is_legacy(&self) -> bool {
        self.header.home.is_empty()
    }

    /// Stores the home in the header, so that the disk can be renamed and earlier releases reject it. Also marks the header of a copied disk.
    pub async fn upgrade_header(&self) -> Result<()> {
        let key = header_key(&self.name);
        let wanted = Header { home: self.home().to_owned(), ..self.header.clone() };
        if wanted == self.header
            && optional(self.store.status(&key).await)?.is_none_or(|it| it.mark.is_some())
        {
            return Ok(());
        }
        loop {
            let Some(object) = optional(self.store.get(&key).await)? else { return Ok(()) };
            if format::decode::<Header>(&key, &object.data)? != self.header {
                return Ok(());
            }
            let put = header_put(&wanted, Condition::Generation(object.generation));
            match self.store.put(&key, put.with_reserve()).await {
                Err(DiskError::AlreadyExists(_)) => {}
                stored => return stored,
            }
        }
    }

    /// The disk that this one was cloned from, under its first name.
    pub fn parent(&self) -> Option<Self> {
        let (path, ancestors) = self.header.ancestors.split_first()?;
        let (home, id) = path.split_once('/')?;
        let header =
            Header { id: id.to_owned(), ancestors: ancestors.to_vec(), ..Header::default() };
        Some(Self::new(&self.store, home, home, header))
    }

    /// A key or a directory of this disk.
    pub fn key(&self, child: &str) -> String {
        format!("{ROOT}{}/{child}", self.path)
    }

    pub fn log_key(&self, sequence: u64) -> String {
        self.segment_key(SegmentId::own(sequence), 0)
    }

    pub fn checkpoint_key(&self, sequence: u64) -> String {
        self.key(&format!("{CHECKPOINTS}{}", sequence_name(sequence)))
    }

    /// The key of a segment in a disk of the lineage. `holder` is the segment's origin, or a later disk that has a copy of it.
    pub fn segment_key(&self, segment: SegmentId, holder: u32) -> String {
        let ancestor =
            (holder as usize).checked_sub(1).and_then(|at| self.header.ancestors.get(at));
        let (path, log) = (ancestor.unwrap_or(&self.path), log_of(segment.origin - holder));
        format!("{ROOT}{path}/{log}{}", sequence_name(segment.sequence))
    }

    /// The log keys in this disk's own directory, with their sizes.
    pub async fn stored_segments(&self) -> Result<Vec<(SegmentId, u64)>> {
        let mut segments = Vec::new();
        for origin in 0..=self.header.ancestors.len() as u32 {
            let keys = self.sequences(&log_of(origin), 0).await?.into_iter();
            segments.extend(keys.map(|(sequence, size)| (SegmentId { origin, sequence }, size)));
        }
        Ok(segments)
    }

    /// The sequence numbers and sizes of the keys in a directory, from `first` on.
    pub async fn sequences(&self, directory: &str, first: u64) -> Result<Vec<(u64, u64)>> {
        let after = first.checked_sub(1).map(sequence_name).unwrap_or_default();
        let keys = self.store.list(&self.key(directory), &after).await?.keys;
        Ok(keys.iter().filter_map(|(name, size)| Some((sequence_of(name)?, *size))).collect())
    }

    pub async fn newest_checkpoint(&self) -> Result<Option<u64>> {
        Ok(self.sequences(CHECKPOINTS, 0).await?.last().map(|(sequence, _)| *sequence))
    }
}
