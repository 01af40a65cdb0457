//! Incremental backups: the extents that differ between two snapshots, and streams of them in the format of `rbd export-diff`.
//!
//! ```text
//!  "rbd diff v1\n" | f NAME | t NAME | s SIZE | w OFFSET LENGTH DATA … | z OFFSET LENGTH … | e | c CRC   (little-endian)
//! ```
//! A name is preceded by a 32-bit length, and numbers have 64 bits. `f` is the snapshot that the stream starts from, and `t` the one it
//! leads to. Snapshot names can be reused, so an additional `t` record before the real one carries the ids of both snapshots. Other readers
//! keep only the last `t` record. They also stop at `e`, so the CRC-32 of all that precedes it follows there.

use std::io::{self, Read, Write};

use bytes::BufMut;
use futures_util::{StreamExt, TryStreamExt, stream};
use rangemap::RangeMap;
use tokio_util::sync::CancellationToken;

use super::exclusive::{Exclusive, await_unused, without_force};
use super::{Disks, TRANSFERS_IN_FLIGHT, check_size, read_snapshot};
use crate::disk::{Disk, OpenOptions};
use crate::error::{DiskError, Result, optional};
use crate::image::{Image, Location, intersect};
use crate::layout::{Directory, check_name};
use crate::{reading, replay};

const MAGIC: &[u8; 12] = b"rbd diff v1\n";
/// The prefix of the name `ozonide-ids.FROM.TO` in the additional `t` record.
const IDS: &str = "ozonide-ids.";
const PIECE_BYTES: u64 = 4 << 20;

/// A range of a disk that was written or trimmed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct ChangedExtent {
    /// The offset on the disk, in bytes.
    pub offset: u64,
    /// The length in bytes.
    pub length: u64,
    /// Whether the range reads as zeroes in the target snapshot.
    pub is_hole: bool,
}

/// Returns the extents that clients have written or trimmed between two images. An extent that only compaction has moved is left out: its
/// age shows that it is older than the earlier image.
fn changes(from: &Image, to: &Image) -> Vec<ChangedExtent> {
    let (is_forward, is_backward) = (to.descends_from(&from.head), from.descends_from(&to.head));
    let is_unchanged = |old: Location, new: Location| {
        old.is_same_place(new)
            || is_forward && new.unchanged_since() <= from.head.next
            || is_backward && old.unchanged_since() <= to.head.next
    };
    let mut changed = RangeMap::new();
    for (extent, _) in from.extents.overlapping(0..to.head.size) {
        changed.extend(
            to.extents.gaps(&intersect(extent, &(0..to.head.size))).map(|hole| (hole, true)),
        );
    }
    for (extent, location) in to.extents.iter() {
        let written = from
            .extents
            .overlapping(extent)
            .filter(|(_, old)| !is_unchanged(**old, *location))
            .map(|it| intersect(it.0, extent));
        changed.extend(written.chain(from.extents.gaps(extent)).map(|range| (range, false)));
    }
    changed
        .into_iter()
        .map(|(it, is_hole)| ChangedExtent { offset: it.start, length: it.end - it.start, is_hole })
        .collect()
}

/// Whether two images have the same data. The sizes of the disks may differ.
fn has_same_data(one: &Image, other: &Image) -> bool {
    changes(one, other).is_empty() && changes(other, one).is_empty()
}

/// One of the two snapshots of a diff.
#[derive(Default)]
struct Side {
    image: Image,
    /// The id of the snapshot, which is the same in all its imported copies.
    id: String,
}

impl Side {
    /// Reads a snapshot. `None` gives an empty image.
    async fn read(directory: &Directory, snapshot: Option<&str>) -> Result<Self> {
        let Some(snapshot) = snapshot else { return Ok(Self::default()) };
        check_name("snapshot", snapshot)?;
        let pinned = read_snapshot(directory, snapshot).await?;
        Ok(Self { image: pinned.to_image(directory)?, id: pinned.original.unwrap_or(pinned.id) })
    }
}

fn malformed(reason: impl std::fmt::Display) -> DiskError {
    DiskError::Invalid(format!("failed to read the diff: {reason}"))
}

/// A diff stream whose leading records, with the names and the size, have been read.
struct DiffReader<'a> {
    input: &'a mut dyn Read,
    from: Option<String>,
    to: Option<String>,
    /// The ids of the snapshots `from` and `to`, if the stream has them.
    ids: Option<(String, String)>,
    size: Option<u64>,
    /// The tag of the next record.
    tag: u8,
    crc: crc32fast::Hasher,
}

impl<'a> DiffReader<'a> {
    fn new(input: &'a mut dyn Read) -> Result<Self> {
        let crc = crc32fast::Hasher::new();
        let mut reader = Self { input, from: None, to: None, ids: None, size: None, tag: 0, crc };
        if reader.array()? != *MAGIC {
            return Err(malformed(
                "it does not begin with \"rbd diff v1\"; if it is compressed, decompress it first",
            ));
        }
        loop {
            [reader.tag] = reader.array()?;
            match reader.tag {
                b'f' => reader.from = Some(reader.name()?),
                b't' => {
                    let earlier = std::mem::take(&mut reader.to).unwrap_or_default();
                    let ids = earlier.strip_prefix(IDS).and_then(|ids| ids.split_once('.'));
                    (reader.ids, reader.to) = (
                        ids.map(|(from, to)| (from.to_owned(), to.to_owned())),
                        Some(reader.name()?),
                    );
                }
                b's' => reader.size = Some(reader.number()?),
                _ => return Ok(reader),
            }
        }
    }

    fn fill<B: AsMut<[u8]>>(&mut self, mut buffer: B) -> Result<B> {
        match self.input.read_exact(buffer.as_mut()) {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {
                Err(malformed("it is truncated"))
            }
            Err(error) => Err(malformed(error)),
            Ok(()) => {
                self.crc.update(buffer.as_mut());
                Ok(buffer)
            }
        }
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N]> {
        self.fill([0; N])
    }

    fn number(&mut self) -> Result<u64> {
        self.array().map(u64::from_le_bytes)
    }

    fn name(&mut self) -> Result<String> {
        let length =
            (u32::from_le_bytes(self.array()?) as usize).min(om_proto::disks::NAME_CHARS_MAX + 1);
        let name = String::from_utf8_lossy(&self.fill(vec![0; length])?).into_owned();
        check_name("snapshot", &name).map(|()| name)
    }

    async fn apply_to(&mut self, disk: &Disk) -> Result<()> {
        while matches!(self.tag, b'w' | b'z') {
            let (offset, length) = (self.number()?, self.number()?);
            let end = offset.checked_add(length).filter(|end| *end <= disk.size());
            let end = end.ok_or_else(|| malformed("an extent ends past the disk"))?;
            if self.tag == b'z' {
                disk.zero(offset, length).await?;
            } else {
                for at in (offset..end).step_by(PIECE_BYTES as usize) {
                    disk.write(at, self.fill(vec![0; PIECE_BYTES.min(end - at) as usize])?.into())
                        .await?;
                }
            }
            [self.tag] = self.array()?;
        }
        if self.tag != b'e' {
            return Err(malformed(format!("it has the unknown record type {:#04x}", self.tag)));
        }
        let computed = self.crc.clone().finalize();
        let mut next = self.array::<1>().ok();
        if next == Some([b'c']) {
            if u32::from_le_bytes(self.array()?) != computed {
                return Err(malformed("it is corrupt: its checksum does not match"));
            }
            next = self.array::<1>().ok();
        }
        match next {
            Some(_) => Err(malformed("data follow its end; import one diff at a time")),
            None => disk.flush().await,
        }
    }
}

impl Disks {
    /// Returns the extents that have changed between two snapshots of a disk, ordered by offset. Without `from`, it returns all data.
    pub async fn diff(
        &self,
        name: &str,
        from: Option<&str>,
        to: &str,
    ) -> Result<Vec<ChangedExtent>> {
        let directory = Directory::find(&self.store, name).await?;
        Ok(changes(
            &Side::read(&directory, from).await?.image,
            &Side::read(&directory, Some(to)).await?.image,
        ))
    }

    /// Writes the extents of [`Self::diff`] with their data. It blocks the thread while it writes to `output`.
    pub async fn export_diff(
        &self,
        name: &str,
        from: Option<&str>,
        to: &str,
        output: &mut dyn Write,
    ) -> Result<()> {
        let directory = &Directory::find(&self.store, name).await?;
        let (start, end) =
            (Side::read(directory, from).await?, Side::read(directory, Some(to)).await?);
        let (image, ids) = (&end.image, format!("{IDS}{}.{}", start.id, end.id));
        let changes = changes(&start.image, image);
        let failed = |error| DiskError::Invalid(format!("failed to write the diff: {error}"));
        let mut head = MAGIC.to_vec();
        for (tag, name) in
            from.map(|from| (b'f', from)).into_iter().chain([(b't', ids.as_str()), (b't', to)])
        {
            head.put_u8(tag);
            head.put_u32_le(name.len() as u32);
            head.put_slice(name.as_bytes());
        }
        head.put_u8(b's');
        head.put_u64_le(image.head.size);
        let mut crc = crc32fast::Hasher::new();
        let mut write = |bytes: &[u8]| {
            crc.update(bytes);
            output.write_all(bytes).map_err(failed)
        };
        write(&head)?;
        let pieces = changes.into_iter().flat_map(|ChangedExtent { offset, length, is_hole }| {
            let step = if is_hole { length } else { PIECE_BYTES };
            (offset..offset + length)
                .step_by(step as usize)
                .map(move |at| (at..(at + step).min(offset + length), is_hole))
        });
        let records = stream::iter(pieces).map(|(range, is_hole)| async move {
            let mut record = vec![if is_hole { b'z' } else { b'w' }];
            record.put_u64_le(range.start);
            record.put_u64_le(range.end - range.start);
            if !is_hole {
                record.put(
                    reading::read(
                        directory,
                        reading::locate(std::iter::empty(), image, range.clone()),
                        range,
                    )
                    .await?,
                );
            }
            Result::Ok(record)
        });
        let mut records = records.buffered(TRANSFERS_IN_FLIGHT);
        while let Some(record) = records.try_next().await? {
            write(&record)?;
        }
        write(b"e")?;
        let checksum = [&b"c"[..], &crc.finalize().to_le_bytes()].concat();
        output.write_all(&checksum).and_then(|()| output.flush()).map_err(failed)
    }

    /// Applies an exported diff to an unused disk, and takes the snapshot that the diff leads to. The disk must equal the snapshot that the
    /// diff starts from. A diff without a start needs an empty disk, or creates one, which is removed again if the import fails. This
    /// blocks the thread while it reads `input`.
    pub async fn import_diff(&self, name: &str, input: &mut dyn Read) -> Result<()> {
        let diff = DiffReader::new(input)?;
        let size = diff.size.ok_or_else(|| malformed("it lacks the size of the disk"))?;
        check_size(size)?;
        let is_new =
            diff.from.is_none() && optional(Directory::find(&self.store, name).await)?.is_none();
        if is_new {
            self.create(name, size).await?;
        }
        let applied = self.apply_diff(name, size, diff).await;
        // The deletion is not forced, because a client may have taken the disk meanwhile.
        if is_new
            && applied.is_err()
            && let Err(error) = Box::pin(self.delete(&name.parse()?, false)).await
        {
            tracing::warn!(disk = name, %error, "failed to remove an incomplete import");
        }
        applied
    }

    async fn apply_diff(&self, name: &str, size: u64, mut diff: DiffReader<'_>) -> Result<()> {
        let directory = Directory::find(&self.store, name).await?;
        if let Some(to) = &diff.to
            && optional(read_snapshot(&directory, to).await)?.is_some()
        {
            return Err(DiskError::AlreadyExists(format!("snapshot {name}@{to}")));
        }
        let start = Side::read(&directory, diff.from.as_deref()).await?;
        if let (Some(from), Some((id, _))) = (&diff.from, &diff.ids)
            && *id != start.id
        {
            return Err(DiskError::Invalid(format!(
                "the diff starts from another snapshot than {name}@{from}: one of them was taken again, or belongs to another disk"
            )));
        }
        let check_start = |current: &Image| match &diff.from {
            _ if has_same_data(current, &start.image) => Ok(()),
            Some(from) => Err(DiskError::Invalid(format!(
                "disk {name} has changed since the snapshot {from}, from which the diff starts; see `ozone disk rollback`"
            ))),
            None => Err(DiskError::Invalid(format!(
                "disk {name} is not empty, and the diff has a whole disk; name a new one"
            ))),
        };
        await_unused(&directory, false).await.map_err(without_force)?;
        check_start(&replay::load(&directory).await?)?;
        let exclusive = Exclusive::take(&directory, false, None).await.map_err(without_force)?;
        check_start(&exclusive.image)?;
        exclusive.resize(size).await?;
        let disk =
            Disk::open(directory, OpenOptions { is_command: true, ..OpenOptions::default() })
                .await?;
        let applied = diff.apply_to(&disk).await;
        // The disk was empty and has no snapshot to roll back to, so the partial import is trimmed away.
        if applied.is_err()
            && diff.from.is_none()
            && let Err(error) = disk.zero(0, size).await
        {
            tracing::warn!(disk = name, %error, "failed to discard an incomplete import");
        }
        let closed = disk.close(&CancellationToken::new(), false).await;
        if let (Err(_), Some(from)) = (&applied, &diff.from)
            && let Err(error) = Box::pin(self.rollback(name, from, false)).await
        {
            tracing::warn!(disk = name, %error, "failed to roll an incomplete import back");
        }
        applied.and(closed)?;
        match &diff.to {
            Some(to) => self.take_snapshot(name, to, diff.ids.clone().map(|(_, to)| to)).await,
            None => Ok(()),
        }
    }
}
