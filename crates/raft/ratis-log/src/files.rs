//! Synchronous operations on one group's log files: segments, term and vote, and configuration.
//! Written entries survive a crash after [`LogFiles::sync`].

use std::sync::Arc;

use invariant::invariant;
use parking_lot::Mutex;
use ratis_proto::common::LogEntryProto;

use crate::disk::LogSettings;
use crate::error::LogError;
use crate::folder::{Folder, LogDir, OpenFile};
use crate::format::{self, MAGIC};
use crate::meta::{self, Metadata};
use crate::recovery::{self, Recovered};
use crate::segment::{Segment, Segments};
use crate::space::LogSpace;

/// The initial preallocation of a segment, in bytes; it grows with the segment's size.
const ZEROS_BYTES_MIN: u64 = 64 << 10;
/// Segments are not preallocated while write rounds average this many bytes, because writing the
/// zeros then costs more than it saves in syncs.
const LARGE_ROUND_BYTES: u64 = 96 << 10;

/// The source buffer for preallocating segments with zeros.
static ZEROS: [u8; 256 << 10] = [0; 256 << 10];

/// Consecutive log entries, encoded in the segment file format.
#[derive(Debug)]
pub struct Frames {
    first: u64,
    bytes: Vec<u8>,
    lengths: Vec<u32>,
}

impl Frames {
    /// Encodes entries that follow each other; `next` is where they would begin if there are none.
    pub fn encode(entries: &[LogEntryProto], next: u64) -> Self {
        Self::encode_with(entries, next, |_| false)
    }

    /// Like [`Self::encode`], but stores the state machine data of the entries for which `keeps` is
    /// true.
    pub fn encode_with(
        entries: &[LogEntryProto],
        next: u64,
        keeps: impl Fn(&LogEntryProto) -> bool,
    ) -> Self {
        let capacity = entries.iter().map(|entry| format::usual_bytes(entry, keeps(entry))).sum();
        let mut frames = Self {
            first: entries.first().map_or(next, |entry| entry.index),
            bytes: Vec::with_capacity(capacity),
            lengths: Vec::with_capacity(entries.len()),
        };
        for entry in entries {
            let length = format::encode_with(entry, keeps(entry), &mut frames.bytes);
            frames.lengths.push(u32::try_from(length).unwrap_or(u32::MAX));
        }
        frames
    }

    /// The total size of the encoded frames, in bytes.
    pub fn bytes_len(&self) -> usize {
        self.bytes.len()
    }
}

/// A modification of a group's log files.
#[derive(Debug)]
pub enum Change {
    /// Append entries that directly follow the last one.
    Append(Frames),
    /// Remove the entries from this index on.
    Truncate(u64),
    /// Remove all entries; the next entry will have this index.
    Reset(u64),
    /// Begin a new segment, so that all entries so far are in closed ones.
    Roll,
    /// Delete the closed segments that hold no entry after this index.
    Purge(u64),
    /// Replace the term and vote in `raft-meta`.
    Metadata(Metadata),
    /// Replace `raft-meta.conf` with this serialized configuration entry, the latest one applied.
    Configuration(Vec<u8>),
}

/// The segment and metadata files of one group's log, open for writing.
pub struct LogFiles {
    dir: LogDir,
    settings: LogSettings,
    segments: Arc<Mutex<Segments>>,
    open: Option<OpenFile>,
    unsynced: bool,
    /// Bytes used in the open segment after the last write round; `round_bytes` is the average
    /// growth per round.
    used: u64,
    round_bytes: u64,
}

impl LogFiles {
    /// Recovers the log that a clean stop, a crash or a Java server left in the folder. Truncates a
    /// torn tail and syncs the rest.
    ///
    /// # Errors
    /// The log is corrupt, or I/O failed.
    pub fn open(
        folder: Box<dyn Folder>,
        settings: LogSettings,
    ) -> Result<(Self, Recovered), LogError> {
        let dir = LogDir::new(folder);
        let mut recovered = Recovered {
            metadata: meta::read_metadata(&dir)?.unwrap_or_default(),
            stored_configuration: meta::read_configuration(&dir)?,
            ..Default::default()
        };
        let mut segments = recovery::recover(&dir, &mut recovered)?;
        // A killed process can leave entries and file names only in the page cache. The caller
        // treats the recovered log as durable, so sync them first.
        if let Some(open) = segments.open() {
            dir.open(&open.name())?.sync()?;
        }
        dir.sync()?;
        let segments = Arc::new(Mutex::new(segments));
        Ok((
            Self { dir, settings, segments, open: None, unsynced: false, used: 0, round_bytes: 0 },
            recovered,
        ))
    }

    pub(crate) fn share_space(&mut self, space: Arc<LogSpace>) {
        self.dir.space = space;
    }

    pub(crate) fn segments(&self) -> Arc<Mutex<Segments>> {
        self.segments.clone()
    }

    /// Index of the first entry in the log; equals [`Self::next`] if the log is empty.
    pub fn first(&self) -> u64 {
        self.segments.lock().first()
    }

    /// The index after the last entry written.
    pub fn next(&self) -> u64 {
        self.segments.lock().next
    }

    /// Executes a change. Term, vote and configuration are durable on return, entries only after
    /// [`Self::sync`].
    ///
    /// # Errors
    /// The entries do not follow the last one, or I/O failed. The files must not be used
    /// afterwards.
    pub fn change(&mut self, change: Change) -> Result<(), LogError> {
        match change {
            Change::Append(frames) => self.append(&frames),
            Change::Truncate(index) => self.truncate(index),
            Change::Reset(next) => self.reset(next),
            Change::Roll => self.roll(),
            Change::Purge(index) => self.purge(index),
            Change::Metadata(metadata) => {
                self.dir.replace(meta::META, metadata.to_properties().as_bytes())
            }
            Change::Configuration(content) => self.dir.replace(meta::CONFIGURATION, &content),
        }?;
        invariant!(self.segments.lock().is_contiguous(), "the log segments are not contiguous");
        Ok(())
    }

    fn append(&mut self, frames: &Frames) -> Result<(), LogError> {
        let mut index = frames.first;
        let mut start = 0;
        let mut lengths = frames.lengths.as_slice();
        while !lengths.is_empty() {
            let offset = self.segment_offset_for(index)?;
            // Take what fits; a segment may exceed its size by its last entry.
            let mut end = start;
            let mut count = 0;
            for length in lengths {
                if count > 0 && offset + (end - start) as u64 >= self.settings.segment_bytes_max {
                    break;
                }
                end += *length as usize;
                count += 1;
            }
            let bytes = frames.bytes.get(start..end).unwrap_or_default();
            if let Some(open) = &mut self.open {
                open.write(bytes, offset)?;
            }
            self.unsynced = true;
            let mut segments = self.segments.lock();
            if let Some(segment) = segments.open() {
                lengths.iter().take(count).for_each(|length| segment.push(*length as usize));
                segments.next = index + count as u64;
            }
            drop(segments);
            index += count as u64;
            lengths = lengths.get(count..).unwrap_or_default();
            start = end;
        }
        Ok(())
    }

    /// Ensures that a segment with free space is open for the entry at `index`, and returns the
    /// entry's byte offset.
    fn segment_offset_for(&mut self, index: u64) -> Result<u64, LogError> {
        let next = self.segments.lock().next;
        if index != next {
            return Err(LogError::Gap { want: next, got: index });
        }
        let current = self.segments.lock().open().map(|s| (s.bytes, s.is_empty()));
        match current {
            Some((bytes, is_empty)) if is_empty || bytes < self.settings.segment_bytes_max => {
                if self.open.is_none() {
                    let found = self.segments.lock().open().map(|segment| segment.name());
                    if let Some(name) = found {
                        self.open = Some(self.dir.open(&name)?);
                    }
                }
                Ok(bytes)
            }
            Some(_) => {
                self.close_segment()?;
                self.create_segment(index)
            }
            None => self.create_segment(index),
        }
    }

    /// Opens the file of an existing segment for writing.
    fn reopen(&mut self, segment: &Segment) -> Result<(), LogError> {
        self.open = Some(self.dir.open(&segment.name())?);
        Ok(())
    }

    fn create_segment(&mut self, first: u64) -> Result<u64, LogError> {
        let segment = Segment::new(first);
        let mut file = self.dir.create(&segment.name())?;
        file.write(MAGIC, 0)?;
        self.dir.sync()?;
        let bytes = segment.bytes;
        self.open = Some(file);
        self.segments.lock().list.push_back(segment);
        Ok(bytes)
    }

    /// Closes the open segment: removes its padding, syncs it and renames it to its final name.
    fn close_segment(&mut self) -> Result<(), LogError> {
        let Some(segment) = self.segments.lock().open().cloned() else { return Ok(()) };
        let old = segment.name();
        if self.open.is_none() {
            self.reopen(&segment)?;
        }
        if let Some(mut open) = self.open.take() {
            open.cut(segment.bytes)?;
        }
        self.unsynced = false;
        if segment.is_empty() {
            self.dir.remove(&old)?;
            self.segments.lock().list.pop_back();
            return self.dir.sync();
        }
        let closed = Segment { closed: true, ..segment };
        self.dir.rename(&old, &closed.name())?;
        if let Some(open) = self.segments.lock().open() {
            open.closed = true;
        }
        self.dir.sync()
    }

    /// Removes the entries from `index` on. Segments are deleted newest first, so that a crash at
    /// any step leaves a valid log.
    fn truncate(&mut self, index: u64) -> Result<(), LogError> {
        let mut folder_changed = false;
        loop {
            let Some(last) = self.segments.lock().list.back().cloned() else { break };
            if last.first < index {
                break;
            }
            self.open = None;
            self.dir.remove(&last.name())?;
            folder_changed = true;
            let mut segments = self.segments.lock();
            segments.list.pop_back();
            segments.next = last.first;
        }
        if folder_changed {
            self.dir.sync()?;
        }
        {
            let mut segments = self.segments.lock();
            segments.next = segments.next.min(index);
        }
        let Some(last) = self.segments.lock().list.back().cloned() else { return Ok(()) };
        if last.next <= index {
            return Ok(());
        }
        let offset = self.offset_of(&last, index)?;
        if last.closed {
            let open = Segment { closed: false, ..last.clone() };
            self.dir.rename(&last.name(), &open.name())?;
            self.dir.sync()?;
        }
        if let Some(segment) = self.segments.lock().list.back_mut() {
            segment.closed = false;
            segment.cut(index, offset);
        }
        self.close_segment()
    }

    /// The byte offset in `segment` at which the entry at `index` starts.
    fn offset_of(&self, segment: &Segment, index: u64) -> Result<u64, LogError> {
        use crate::format::{self, Frame};
        let name = segment.name();
        let bytes = self.dir.read(&name)?;
        let (mut at, mut offset) = segment.mark(index);
        while at < index {
            let rest = usize::try_from(offset).ok().and_then(|o| bytes.get(o..));
            let Frame::Entry { length, .. } = format::decode(rest.unwrap_or_default()) else {
                let reason = format!("entry {at} is not readable");
                return Err(LogError::Corrupt { path: self.dir.path(&name), offset, reason });
            };
            (at, offset) = (at + 1, offset + length as u64);
        }
        Ok(offset)
    }

    fn reset(&mut self, next: u64) -> Result<(), LogError> {
        self.open = None;
        self.unsynced = false;
        // Replace the list atomically, or a reader could take the old end of the emptied log for
        // its start.
        let old =
            std::mem::replace(&mut *self.segments.lock(), Segments { next, ..Segments::default() });
        for segment in old.list.iter().rev() {
            self.dir.remove(&segment.name())?;
        }
        self.dir.sync()
    }

    fn roll(&mut self) -> Result<(), LogError> {
        if self.segments.lock().open().is_some_and(|segment| segment.is_empty()) {
            return Ok(());
        }
        self.close_segment()?;
        // After a purge of all entries, only this segment shows where the log ends, and thus whether a snapshot is missing.
        self.create_segment(self.next())?;
        self.unsynced = true;
        self.sync()
    }

    fn purge(&mut self, up_to: u64) -> Result<(), LogError> {
        loop {
            let name = {
                let mut segments = self.segments.lock();
                match segments.list.front() {
                    Some(s) if s.closed && s.next <= up_to.saturating_add(1) => {
                        let name = s.name();
                        segments.list.pop_front();
                        name
                    }
                    _ => return Ok(()),
                }
            };
            tracing::info!(path = %self.dir.path(&name).display(), "purge raft log segment");
            self.dir.remove(&name)?;
        }
    }

    /// Syncs the entries written since the last sync.
    ///
    /// # Errors
    /// I/O failed.
    pub fn sync(&mut self) -> Result<(), LogError> {
        if std::mem::take(&mut self.unsynced)
            && let Some(open) = &self.open
        {
            open.sync()?;
        }
        Ok(())
    }

    /// Preallocates the open segment with zeros when little padding is left, so that later syncs
    /// need not update the file size. Returns true if there is something to sync.
    ///
    /// # Errors
    /// Currently never: a failed preallocation is only logged.
    pub fn fill_ahead(&mut self) -> Result<bool, LogError> {
        let Some(used) = self.segments.lock().open().map(|s| s.bytes) else { return Ok(false) };
        let Some(open) = &mut self.open else { return Ok(false) };
        let ahead = self.settings.preallocated_bytes.min(used.max(ZEROS_BYTES_MIN));
        let added = used.saturating_sub(std::mem::replace(&mut self.used, used));
        self.round_bytes = (7 * self.round_bytes + added) / 8;
        if open.size.saturating_sub(used) >= ahead / 2 || self.round_bytes >= LARGE_ROUND_BYTES {
            return Ok(false);
        }
        let end = (used + ahead).min(self.settings.segment_bytes_max.max(used));
        while open.size < end {
            let count = (end - open.size).min(ZEROS.len() as u64);
            let zeros = ZEROS.get(..count as usize).unwrap_or_default();
            if let Err(error) = open.pad(zeros) {
                // The disk may be almost full. Entries may still fit, so this is not fatal.
                tracing::debug!(%error, path = %open.path.display(), "failed to preallocate the raft log segment");
                break;
            }
            self.unsynced = true;
        }
        Ok(self.unsynced)
    }

    /// Closes the open segment's file after an error, without syncing or trimming it.
    pub(crate) fn abandon(&mut self) {
        self.open = None;
    }

    /// Removes the preallocated padding from the open segment and closes its file.
    pub(crate) fn trim(&mut self) -> Result<(), LogError> {
        let used = self.segments.lock().open().map(|s| s.bytes);
        match (self.open.take(), used) {
            (Some(mut open), Some(used)) => open.cut(used),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::GroupPaths;

    #[test]
    #[should_panic(expected = "not contiguous")]
    fn a_gap_after_the_last_segment_breaks_an_invariant() {
        let dir = tempfile::tempdir().unwrap();
        let paths = GroupPaths::new(&ozone_host::Host::default(), dir.path(), uuid::Uuid::nil());
        paths.create(None).unwrap();
        let (mut files, _) =
            LogFiles::open(Box::new(paths.folder()), LogSettings::default()).unwrap();
        let entry = LogEntryProto { term: 1, index: 0, log_entry_body: None };
        files.change(Change::Append(Frames::encode(&[entry], 0))).unwrap();
        files.segments.lock().next += 1;
        let _ = files.change(Change::Metadata(Metadata::default()));
    }
}
