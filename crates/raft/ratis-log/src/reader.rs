//! Reads log entries from the segment files, concurrently with the writer.
//!
//! No lock is held during I/O, so a segment may be renamed, or lose its tail, while it is read. Neither affects the entries that stay.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ozone_host::{File, OpenMode};
use parking_lot::Mutex;
use prost::Message;
use ratis_proto::common::LogEntryProto;

use crate::error::LogError;
use crate::folder::HostFolder;
use crate::format::{self, Frame};
use crate::segment::Segments;

/// The minimum size of a read from a segment, in bytes.
const READ_BYTES: usize = 256 << 10;

/// How often a read is retried if its segment file was renamed or purged concurrently.
const LOOKUPS_MAX: usize = 5;

/// Reads entries that are on disk. Blocks: not for the async runtime's threads.
#[derive(Clone, Debug)]
pub struct LogReader {
    pub(crate) current: HostFolder,
    pub(crate) segments: Arc<Mutex<Segments>>,
}

impl LogReader {
    /// Index of the first entry on disk; equals [`Self::next`] if the log is empty.
    pub fn first(&self) -> u64 {
        self.segments.lock().first()
    }

    /// The index after the last entry written.
    pub fn next(&self) -> u64 {
        self.segments.lock().next
    }

    /// The total size of the log's segments in bytes, without padding.
    pub fn bytes(&self) -> u64 {
        self.segments.lock().list.iter().map(|segment| segment.bytes).sum()
    }

    /// Reads the entries in `from..to`: at most `entries_max` and about `bytes_max` bytes, but at
    /// least one. State machine data that the log did not keep are missing; `stateMachineEntry`
    /// marks such entries.
    ///
    /// # Errors
    /// `from` is not in the log, or the disk cannot be read.
    pub fn read(
        &self,
        from: u64,
        to: u64,
        entries_max: usize,
        bytes_max: usize,
    ) -> Result<Vec<LogEntryProto>, LogError> {
        let mut out = Vec::new();
        let mut bytes = 0;
        let mut lookups = 0;
        while from + (out.len() as u64) < to && out.len() < entries_max && bytes < bytes_max {
            let index = from + out.len() as u64;
            match self.read_segment(index, to, entries_max, bytes_max, &mut bytes, &mut out) {
                Ok(()) => lookups = 0,
                Err(LogError::Io { source, .. })
                    if source.kind() == io::ErrorKind::NotFound && lookups < LOOKUPS_MAX =>
                {
                    lookups += 1;
                }
                Err(LogError::NotFound { .. }) if !out.is_empty() => break,
                Err(e) => return Err(e),
            }
        }
        Ok(out)
    }

    /// Appends the entries from `index` on to `out`, up to the end of that segment or one of the
    /// limits.
    fn read_segment(
        &self,
        index: u64,
        to: u64,
        entries_max: usize,
        bytes_max: usize,
        bytes: &mut usize,
        out: &mut Vec<LogEntryProto>,
    ) -> Result<(), LogError> {
        let (names, mark, segment_next, segment_bytes) = {
            let segments = self.segments.lock();
            let segment = segments.find(index).ok_or(LogError::NotFound {
                index,
                first: segments.first(),
                next: segments.next,
            })?;
            (segment.possible_names(), segment.mark(index), segment.next, segment.bytes)
        };
        let (path, file) = self.open_either(names)?;
        let (mut at, mut offset) = mark;
        let mut buffer = Vec::new();
        let mut used = 0;
        while at < segment_next.min(to) && out.len() < entries_max && *bytes < bytes_max {
            match format::decode(&buffer[used..]) {
                Frame::Entry { body, length } => {
                    if at >= index {
                        let entry = LogEntryProto::decode(body).map_err(|e| {
                            corrupt(&path, offset, format!("entry {at} cannot be decoded: {e}"))
                        })?;
                        if entry.index != at {
                            let reason = format!("found entry {}, expected {at}", entry.index);
                            return Err(corrupt(&path, offset, reason));
                        }
                        *bytes += body.len();
                        out.push(format::restore(entry));
                    }
                    (at, offset, used) = (at + 1, offset + length as u64, used + length);
                }
                Frame::End if used < buffer.len() => {
                    return Err(corrupt(&path, offset, format!("entry {at} is missing")));
                }
                Frame::Bad(reason) => {
                    return Err(corrupt(&path, offset, format!("entry {at}: {reason}")));
                }
                end => {
                    let needed = if let Frame::Short { needed } = end { needed } else { 0 };
                    buffer.clear();
                    used = 0;
                    let want = needed.max(READ_BYTES) as u64;
                    let left = segment_bytes.saturating_sub(offset);
                    buffer.resize(want.min(left) as usize, 0);
                    let count = file.read_up_to_end_at(&mut buffer, offset);
                    buffer.truncate(count.map_err(LogError::io("read", &path))?);
                    if buffer.len() < needed.max(1) {
                        return Err(corrupt(&path, offset, format!("entry {at} is truncated")));
                    }
                }
            }
        }
        Ok(())
    }

    /// Opens a segment under the first of its names that exists.
    fn open_either(&self, names: [String; 2]) -> Result<(PathBuf, File), LogError> {
        let [known, renamed] = names.map(|name| self.current.path.join(name));
        let open = |path: &Path| self.current.host.open(path, OpenMode::Read);
        match open(&known) {
            Ok(file) => Ok((known, file)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => match open(&renamed) {
                Ok(file) => Ok((renamed, file)),
                Err(_) => Err(LogError::io("open", &known)(error)),
            },
            Err(error) => Err(LogError::io("open", &known)(error)),
        }
    }
}

fn corrupt(path: &Path, offset: u64, reason: String) -> LogError {
    LogError::Corrupt { path: path.to_owned(), offset, reason }
}
