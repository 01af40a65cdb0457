//! A database handed from one daemon to another: a copy by hard links, sent as a tar archive while it is read.

use std::fs::{self, File};
use std::io::{self, BufWriter, Read, Write};
use std::path::{Component, Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use bytes::{Buf, Bytes};
use tar::{Builder, Entry, EntryType, Header};
use tokio::sync::mpsc;

use crate::discard::{Reason, discard};

/// The last entry of an archive that is whole (`OZONE_RATIS_SNAPSHOT_COMPLETE_FLAG_NAME`).
pub const COMPLETE: &str = "OZONE_RATIS_SNAPSHOT_COMPLETE";
/// Bytes that are sent at once.
const PIECE_BYTES: usize = 1 << 20;
/// Bytes of a database that are sent, or written to the disk, at once: a sync of a Raft log may have to wait behind them.
const BURST_BYTES: usize = 128 << 10;
/// Pieces that wait for a slow reader.
pub const PIECES_MAX: usize = 4;
/// Where copies are made; as in Java Ozone, with names of their own.
const FOLDER: &str = "db.checkpoints";
const PREFIX: &str = "served-";

/// A copy of a database, removed when dropped.
#[derive(Debug)]
pub struct Copy {
    path: PathBuf,
    database: PathBuf,
}

impl Copy {
    /// Has `make` write it to a new path beside `database`.
    ///
    /// # Errors
    /// It cannot be written.
    pub fn make(
        database: &Path,
        make: impl FnOnce(&Path) -> anyhow::Result<()>,
    ) -> anyhow::Result<Self> {
        let folder = database.with_file_name(FOLDER);
        fs::create_dir_all(&folder)
            .with_context(|| format!("failed to create {}", folder.display()))?;
        let number = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
        let number = number.map_or(0, |time| time.as_nanos());
        let path = folder.join(format!("{PREFIX}{number}"));
        let copy = Self { path, database: database.to_owned() };
        make(copy.path())?;
        Ok(copy)
    }

    /// Where it is.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Removes what a process left that ended while it sent.
    pub fn clean(database: &Path) {
        let Ok(found) = fs::read_dir(database.with_file_name(FOLDER)) else { return };
        for entry in found.flatten() {
            if entry.file_name().to_string_lossy().starts_with(PREFIX) {
                drop(Self { path: entry.path(), database: database.to_owned() });
            }
        }
    }
}

impl Drop for Copy {
    fn drop(&mut self) {
        if let Err(error) = discard(&self.path, Reason::Checkpoint, &self.database) {
            tracing::warn!(path = %self.path.display(), %error, "failed to remove a checkpoint");
        }
    }
}

/// An archive that is sent while it is written.
pub struct Outgoing(Builder<BufWriter<Sender>>);

impl Outgoing {
    /// Whoever reads the pieces sets the pace.
    pub fn new(pieces: mpsc::Sender<io::Result<Bytes>>) -> Self {
        Self(Builder::new(BufWriter::with_capacity(BURST_BYTES, Sender(pieces))))
    }

    /// Adds a file.
    ///
    /// # Errors
    /// The content cannot be read, or the reader has gone.
    pub fn add(&mut self, name: &str, bytes: u64, content: impl Read) -> io::Result<()> {
        let mut header = Header::new_gnu();
        header.set_entry_type(EntryType::Regular);
        header.set_mode(0o644);
        header.set_size(bytes);
        self.0.append_data(&mut header, name, content.take(bytes))
    }

    /// Says that this is all.
    ///
    /// # Errors
    /// The reader has gone.
    pub fn finish(mut self) -> io::Result<()> {
        self.add(COMPLETE, 0, io::empty())?;
        self.0.into_inner()?.flush()
    }
}

/// Where an archive is written to that is sent meanwhile: in pieces of a size.
pub fn sender(pieces: mpsc::Sender<io::Result<Bytes>>) -> BufWriter<Sender> {
    BufWriter::with_capacity(PIECE_BYTES, Sender(pieces))
}

/// Sends what is written; whoever reads sets the pace.
pub struct Sender(mpsc::Sender<io::Result<Bytes>>);

impl Write for Sender {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let piece = Bytes::copy_from_slice(bytes);
        let gone = |_| io::Error::new(io::ErrorKind::BrokenPipe, "the client disconnected");
        self.0.blocking_send(Ok(piece)).map_err(gone)?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// What came so far, for whoever unpacks it on a thread that may block.
pub struct Pieces {
    rest: mpsc::Receiver<io::Result<Bytes>>,
    piece: Bytes,
}

impl Pieces {
    /// Of these pieces.
    pub fn new(rest: mpsc::Receiver<io::Result<Bytes>>) -> Self {
        Self { rest, piece: Bytes::new() }
    }
}

impl Read for Pieces {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.piece.is_empty() {
            match self.rest.blocking_recv() {
                Some(piece) => self.piece = piece?,
                None => return Ok(0),
            }
        }
        let count = buffer.len().min(self.piece.len());
        self.piece.copy_to_slice(&mut buffer[..count]);
        Ok(count)
    }
}

/// A reader with a bandwidth limit. Idle time earns no credit, so no burst follows a stall.
pub struct Throttled<R> {
    inner: R,
    bytes_per_second: u64,
    /// When the current burst began, and its bytes so far.
    burst: (Instant, usize),
}

impl<R> Throttled<R> {
    /// A limit of 0 means none.
    pub fn new(inner: R, bytes_per_second: u64) -> Self {
        Self { inner, bytes_per_second, burst: (Instant::now(), 0) }
    }
}

impl<R: Read> Read for Throttled<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.burst.1 == BURST_BYTES {
            let nanos = (BURST_BYTES as u64 * 1_000_000_000).checked_div(self.bytes_per_second);
            let due = Duration::from_nanos(nanos.unwrap_or(0));
            std::thread::sleep(due.saturating_sub(self.burst.0.elapsed()));
            self.burst = (Instant::now(), 0);
        }
        let length = buffer.len().min(BURST_BYTES - self.burst.1);
        let count = self.inner.read(&mut buffer[..length])?;
        self.burst.1 += count;
        Ok(count)
    }
}

/// The name of a file in an archive, which cannot lead out of the folder that it is unpacked to.
///
/// # Errors
/// It is no plain name.
pub fn file_name(entry: &Entry<'_, impl Read>) -> anyhow::Result<String> {
    let name = String::from_utf8(entry.path_bytes().into_owned())
        .context("a file of the archive has no name")?;
    ensure!(is_file_name(&name), "the archive contains an invalid file name: {name:?}");
    Ok(name)
}

/// Whether this names a file in a folder, and nothing elsewhere.
pub fn is_file_name(name: &str) -> bool {
    let mut parts = Path::new(name).components();
    matches!((parts.next(), parts.next()), (Some(Component::Normal(part)), None) if part == name)
}

/// Bounds what waits in the disk's queue and cache when the network is faster than the disk.
const BYTES_PER_SYNC: u64 = 4 << 20;

/// Sends dirty pages to the disk now, so that the next sync has little to write. That sync reports any error.
#[cfg(target_os = "linux")]
fn start_writeback(file: &File) {
    use std::os::fd::AsRawFd;
    // SAFETY: the descriptor is open, and the call takes no pointer.
    unsafe { libc::sync_file_range(file.as_raw_fd(), 0, 0, libc::SYNC_FILE_RANGE_WRITE) };
}

#[cfg(not(target_os = "linux"))]
fn start_writeback(_: &File) {}

/// Writes a file of an archive, to stay after a power cut.
///
/// # Errors
/// It ends too early, or the disk refuses.
pub fn save(entry: &mut Entry<'_, impl Read>, path: &Path) -> anyhow::Result<()> {
    let mut file =
        File::create(path).with_context(|| format!("failed to create {}", path.display()))?;
    let (mut bytes, mut piece) = (0_u64, Vec::with_capacity(BURST_BYTES));
    while entry.take(BURST_BYTES as u64).read_to_end(&mut piece)? > 0 {
        file.write_all(&piece)?;
        start_writeback(&file);
        bytes += piece.len() as u64;
        piece.clear();
        if bytes.is_multiple_of(BYTES_PER_SYNC) {
            file.sync_data()?;
        }
    }
    ensure!(bytes == entry.size(), "{} is truncated after {bytes} bytes", path.display());
    Ok(file.sync_all()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_throttled_reader_returns_every_byte_and_keeps_its_limit() {
        let data: Vec<u8> = (0..=250).cycle().take(4 * BURST_BYTES + 7).collect();
        for (limit, millis_min) in [(0, 0), (40 * BURST_BYTES as u64, 100)] {
            let (begun, mut read) = (Instant::now(), Vec::new());
            Throttled::new(&data[..], limit).read_to_end(&mut read).unwrap();
            assert!(read == data && begun.elapsed().as_millis() >= millis_min);
        }
    }
}
