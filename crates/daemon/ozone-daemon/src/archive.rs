//! Transfers a database between daemons: a hard-linked checkpoint, streamed as a tar archive.

#![expect(unsafe_code, reason = "rustix lacks sync_file_range")]

use std::fs::{self, File};
use std::io::{self, BufWriter, Read, Write};
use std::path::{Component, Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use bytes::{Buf, Bytes};
use tar::{Builder, Entry, EntryType, Header};
use tokio::sync::mpsc;

use crate::discard::{Reason, discard};

/// The name of the final entry, which marks an archive as complete
/// (`OZONE_RATIS_SNAPSHOT_COMPLETE_FLAG_NAME`).
pub const COMPLETE: &str = "OZONE_RATIS_SNAPSHOT_COMPLETE";
/// The buffer size of [`sender`], in bytes.
const PIECE_BYTES: usize = 1 << 20;
/// The bytes of a database sent or written at a time. It is small because a Raft log sync may queue
/// behind them.
const BURST_BYTES: usize = 128 << 10;
/// The most archive buffers queued for a slow receiver.
pub const PIECES_MAX: usize = 4;
/// The checkpoint directory, as in Java Ozone. `PREFIX` marks the checkpoints created here. An OM and an SCM may share it.
const FOLDER: &str = "db.checkpoints";
const PREFIX: &str = "served-";

/// A database checkpoint that is removed when dropped.
#[derive(Debug)]
pub struct Copy {
    path: PathBuf,
    database: PathBuf,
}

impl Copy {
    /// Calls `make` to write a checkpoint to a new path beside `database`.
    ///
    /// # Errors
    /// The checkpoint cannot be written.
    pub fn make(
        database: &Path,
        make: impl FnOnce(&Path) -> anyhow::Result<()>,
    ) -> anyhow::Result<Self> {
        let folder = database.with_file_name(FOLDER);
        fs::create_dir_all(&folder)
            .with_context(|| format!("failed to create {}", folder.display()))?;
        let number = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
        let number = number.map_or(0, |time| time.as_nanos());
        let path = folder.join(format!("{PREFIX}{}{number}", Self::label(database)));
        let copy = Self { path, database: database.to_owned() };
        make(copy.path())?;
        Ok(copy)
    }

    /// Returns the checkpoint's directory.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// What follows [`PREFIX`] in the names of a database's checkpoints. Earlier releases wrote only the number.
    fn label(database: &Path) -> String {
        format!("{}-", database.file_name().unwrap_or_default().display())
    }

    /// Removes the checkpoints of `database` left by a process that exited during a transfer.
    pub fn clean(database: &Path) {
        let Ok(found) = fs::read_dir(database.with_file_name(FOLDER)) else { return };
        let label = Self::label(database);
        let is_own = |rest: &str| rest.trim_start_matches(&label).parse::<u128>().is_ok();
        for entry in found.flatten() {
            if entry.file_name().to_string_lossy().strip_prefix(PREFIX).is_some_and(is_own) {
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
    /// Creates an archive that streams to `pieces`. Writes block while the channel is full.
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

    /// Appends the [`COMPLETE`] marker and flushes the archive.
    ///
    /// # Errors
    /// The receiver has disconnected.
    pub fn finish(mut self) -> io::Result<()> {
        self.add(COMPLETE, 0, io::empty())?;
        self.0.into_inner()?.flush()
    }
}

/// Returns a buffered writer that streams an archive to the channel `pieces`.
pub fn sender(pieces: mpsc::Sender<io::Result<Bytes>>) -> BufWriter<Sender> {
    BufWriter::with_capacity(PIECE_BYTES, Sender(pieces))
}

/// A writer that sends its bytes to a channel, blocking while the channel is full.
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

/// A blocking reader over the archive bytes that arrive on a channel.
pub struct Pieces {
    rest: mpsc::Receiver<io::Result<Bytes>>,
    piece: Bytes,
}

impl Pieces {
    /// Creates a reader over the channel `rest`.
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

/// Returns the name of an archive entry, after checking that it cannot escape the target directory.
///
/// # Errors
/// The name is not a plain file name.
pub fn file_name(entry: &Entry<'_, impl Read>) -> anyhow::Result<String> {
    let name = String::from_utf8(entry.path_bytes().into_owned())
        .context("a file of the archive has no name")?;
    ensure!(is_file_name(&name), "the archive contains an invalid file name: {name:?}");
    Ok(name)
}

/// Returns whether `name` is a single normal path component.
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

/// Writes an archive entry to `path` and syncs it.
///
/// # Errors
/// The entry is truncated, or the write fails.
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
    fn a_starting_daemon_keeps_the_checkpoints_of_another_database() {
        let home = tempfile::tempdir().unwrap();
        let [om, scm] = ["om.db", "scm.db"].map(|name| {
            let database = home.path().join(name);
            fs::create_dir_all(database.join("content")).unwrap();
            Copy::make(&database, |path| Ok(fs::create_dir(path)?)).unwrap()
        });
        let unlabelled = home.path().join(FOLDER).join("served-17");
        fs::create_dir(&unlabelled).unwrap();
        Copy::clean(&scm.database);
        assert_eq!([om.path(), scm.path(), &unlabelled].map(Path::exists), [true, false, false]);
    }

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
