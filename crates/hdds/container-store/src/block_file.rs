//! Bytes of block files: small pieces through the page cache, large ones past it.
//!
//! A page that goes through the page cache is found, cleared or copied, and written back one by one:
//! several times the cost of everything else a datanode does with it. Large aligned pieces therefore go
//! straight between the disk and a buffer (`O_DIRECT`). Both ways may be mixed on one file: the kernel
//! writes back and drops what it holds of a range before it passes the cache by.
//! See `docs/adr/2026-11-21-large-chunks-past-the-page-cache.md`.

#![expect(unsafe_code, reason = "asks the page cache, and reads into spare capacity")]

use std::fs::{File, OpenOptions};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use bulk_buffers::{Buffers, PAGE_BYTES, is_aligned};
use bytes::Bytes;
use ozone_host::{Host, OpenMode};

use crate::shared_sync::{Epoch, SharedSync};

/// Size of the aligned buffer through which unaligned data is copied for direct I/O, in bytes.
const COPY_BYTES: usize = 4 << 20;
/// `cachestat(2)`, the same number on every architecture; Linux 6.5.
const SYS_CACHESTAT: libc::c_long = 451;

/// How one disk reads and writes block files.
pub(crate) struct BlockIo {
    host: Host,
    /// Minimum size for direct I/O, in bytes; `None` disables direct I/O.
    direct_bytes_min: Option<usize>,
    /// Set once the file system has rejected direct I/O.
    unsupported: AtomicBool,
    buffers: Buffers,
}

/// A block file open for writing.
pub(crate) struct BlockFile {
    path: PathBuf,
    cached: ozone_host::File,
    /// The directory's sync epoch when the file was opened. A later sync makes the file's name
    /// durable.
    opened: Epoch,
    name_is_durable: AtomicBool,
    /// An `O_DIRECT` handle, opened on first use; `None` if that failed.
    direct: OnceLock<Option<File>>,
}

impl BlockFile {
    /// Opens the file, creating it if need be; `directory` has the syncs of its directory.
    pub fn open(host: &Host, path: PathBuf, directory: &SharedSync) -> io::Result<Self> {
        let cached = host.open(&path, OpenMode::Create)?;
        let (opened, name_is_durable) = (directory.epoch(), AtomicBool::new(false));
        Ok(Self { path, cached, opened, name_is_durable, direct: OnceLock::new() })
    }

    /// Returns the file size in bytes.
    pub fn len(&self) -> io::Result<u64> {
        self.cached.size()
    }

    /// Sets the file size to `len` bytes.
    pub fn truncate(&self, len: u64) -> io::Result<()> {
        self.cached.set_len(len)
    }

    /// Makes the file's name and all its buffered and direct writes durable.
    pub fn sync(&self, host: &Host, directory: &SharedSync) -> io::Result<()> {
        if planted!(ChunksAreNotSynced) {
            return Ok(());
        }
        self.cached.sync_data()?;
        if !self.name_is_durable.load(Ordering::Acquire) {
            directory.sync(self.opened, || host.sync_dir(ozone_host::parent(&self.path)))?;
            self.name_is_durable.store(true, Ordering::Release);
        }
        Ok(())
    }

    fn direct(&self) -> Option<&File> {
        self.cached.descriptor()?;
        let open = || OpenOptions::new().write(true).custom_flags(libc::O_DIRECT).open(&self.path);
        self.direct.get_or_init(|| open().ok()).as_ref()
    }
}

impl BlockIo {
    /// Uses direct I/O from `direct_bytes_min` bytes on; 0 disables it.
    pub fn new(host: Host, direct_bytes_min: u64, buffers: Buffers) -> Self {
        let threshold = usize::try_from(direct_bytes_min).ok().filter(|bytes| *bytes > 0);
        Self {
            host,
            direct_bytes_min: threshold.map(|bytes| bytes.max(PAGE_BYTES)),
            unsupported: AtomicBool::new(false),
            buffers,
        }
    }

    /// Writes all of `data` at `offset`.
    pub fn write(&self, file: &BlockFile, data: &[u8], offset: u64) -> io::Result<()> {
        let mut done = 0;
        if self.is_large(data.len())
            && offset.is_multiple_of(PAGE_BYTES as u64)
            && let Some(direct) = file.direct()
        {
            // The rest of the last page goes through the page cache.
            let (pages, _) = data.split_at(data.len() / PAGE_BYTES * PAGE_BYTES);
            done = match self.write_pages(direct, pages, offset) {
                Ok(written) => written,
                Err(error) if self.is_unsupported(&error, &file.path) => 0,
                Err(error) => return Err(error),
            };
        }
        let (_, rest) = data.split_at(done);
        file.cached.write_all_at(rest, offset + done as u64)
    }

    /// Returns how much was written: whole pages, all of them unless the system stopped early.
    fn write_pages(&self, file: &File, pages: &[u8], offset: u64) -> io::Result<usize> {
        if is_aligned(pages) {
            return write_aligned(file, pages, offset);
        }
        let mut copy = self.buffers.take(pages.len().min(COPY_BYTES))?;
        let mut done = 0;
        for piece in pages.chunks(COPY_BYTES) {
            let (aligned, _) = copy.split_at_mut(piece.len());
            aligned.copy_from_slice(piece);
            let written = write_aligned(file, aligned, offset + done as u64)?;
            done += written;
            if written < piece.len() {
                break;
            }
        }
        Ok(done)
    }

    /// Reads exactly `len` bytes at `offset`. A large range that is not in the page cache is read
    /// with direct I/O.
    pub fn read(&self, path: &Path, offset: u64, len: usize) -> io::Result<Bytes> {
        let file = self.host.open(path, OpenMode::Read)?;
        if offset.checked_add(len as u64).is_none_or(|end| i64::try_from(end).is_err()) {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let Some(descriptor) = file.descriptor() else {
            let mut data = vec![0; len];
            return file.read_exact_at(&mut data, offset).map(|()| data.into());
        };
        if !self.is_large(len) {
            return read_small(descriptor, offset, len);
        }
        if !is_cached(descriptor, offset, len)
            && let Some(data) = self.read_direct(path, offset, len)?
        {
            return Ok(data);
        }
        let mut buffer = self.buffers.take(len)?;
        file.read_exact_at(&mut buffer, offset)?;
        Ok(buffer.freeze())
    }

    /// Reads with direct I/O. Returns `None` if the file system does not support it.
    fn read_direct(&self, path: &Path, offset: u64, len: usize) -> io::Result<Option<Bytes>> {
        let skip = (offset % PAGE_BYTES as u64) as usize;
        let span = (skip + len).next_multiple_of(PAGE_BYTES);
        let mut buffer = self.buffers.take(span)?;
        let opened = OpenOptions::new().read(true).custom_flags(libc::O_DIRECT).open(path);
        let read = opened.and_then(|file| read_aligned(&file, &mut buffer, offset - skip as u64));
        match read {
            Ok(read) if read >= skip + len => Ok(Some(buffer.freeze().slice(skip..skip + len))),
            Ok(_) => Err(io::ErrorKind::UnexpectedEof.into()),
            Err(error) if self.is_unsupported(&error, path) => Ok(None),
            Err(error) => Err(error),
        }
    }

    fn is_large(&self, len: usize) -> bool {
        self.direct_bytes_min.is_some_and(|least| len >= least)
            && !self.unsupported.load(Ordering::Relaxed)
    }

    /// Whether `error` means that direct I/O is unsupported. If so, it is disabled for this volume.
    fn is_unsupported(&self, error: &io::Error, path: &Path) -> bool {
        let unsupported = matches!(error.raw_os_error(), Some(libc::EINVAL | libc::EOPNOTSUPP));
        if unsupported && !self.unsupported.swap(true, Ordering::Relaxed) {
            tracing::info!(path = %path.display(), %error, "direct I/O is not available on this volume; using the page cache");
        }
        unsupported
    }
}

/// Writes whole pages; stops after a piece that ends inside a page.
fn write_aligned(file: &File, pages: &[u8], offset: u64) -> io::Result<usize> {
    let mut done = 0;
    while let Some(rest) = pages.get(done..).filter(|rest| !rest.is_empty()) {
        match file.write_at(rest, offset + done as u64) {
            Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
            Ok(written) => {
                done += written / PAGE_BYTES * PAGE_BYTES;
                if written % PAGE_BYTES != 0 {
                    break;
                }
            }
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(done)
}

/// Fills whole pages up to the end of the file. Returns the bytes read.
fn read_aligned(file: &File, pages: &mut [u8], offset: u64) -> io::Result<usize> {
    let mut done = 0;
    while let Some(rest) = pages.get_mut(done..).filter(|rest| !rest.is_empty()) {
        match file.read_at(rest, offset + done as u64) {
            Ok(read) => {
                done += read;
                // An empty or partial page marks the end of the file.
                if read == 0 || read % PAGE_BYTES != 0 {
                    break;
                }
            }
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(done)
}

/// Whether the page cache has all of a range.
fn is_cached(file: &File, offset: u64, len: usize) -> bool {
    #[repr(C)]
    struct Range {
        offset: u64,
        len: u64,
    }
    #[repr(C)]
    #[derive(Default)]
    struct Stat {
        cached: u64,
        dirty: u64,
        writeback: u64,
        evicted: u64,
        recently_evicted: u64,
    }
    let range = Range { offset, len: len as u64 };
    let mut stat = Stat::default();
    let pointers = (std::ptr::from_ref(&range), std::ptr::from_mut(&mut stat));
    // SAFETY: both structures are those of the call and outlive it.
    let answer =
        unsafe { libc::syscall(SYS_CACHESTAT, file.as_raw_fd(), pointers.0, pointers.1, 0) };
    let page = PAGE_BYTES as u64;
    let pages = (offset + range.len).div_ceil(page) - offset / page;
    match answer {
        0 => stat.cached >= pages,
        // The kernel is too old for `cachestat`, or is configured to deny it.
        _ => is_resident(file, offset, len),
    }
}

/// Whether the page cache holds a whole range, according to `mincore`. Slower than `cachestat`, but
/// available on every kernel.
fn is_resident(file: &File, offset: u64, len: usize) -> bool {
    let skip = (offset % PAGE_BYTES as u64) as usize;
    let Ok(start) = libc::off_t::try_from(offset - skip as u64) else { return false };
    let span = skip + len;
    let mut pages = vec![0_u8; span.div_ceil(PAGE_BYTES)];
    // SAFETY: the mapping is new, is never read, and is unmapped before this returns.
    unsafe {
        let descriptor = file.as_raw_fd();
        let null = std::ptr::null_mut();
        let mapping = libc::mmap(null, span, libc::PROT_READ, libc::MAP_SHARED, descriptor, start);
        if mapping == libc::MAP_FAILED {
            return false;
        }
        let answer = libc::mincore(mapping, span, pages.as_mut_ptr());
        libc::munmap(mapping, span);
        answer == 0 && pages.iter().all(|page| page & 1 == 1)
    }
}

/// Reads exactly `len` bytes without clearing the buffer first.
fn read_small(file: &File, offset: u64, len: usize) -> io::Result<Bytes> {
    let mut buffer: Vec<u8> = Vec::with_capacity(len);
    while buffer.len() < len {
        let position = libc::off_t::try_from(offset + buffer.len() as u64)
            .map_err(|_| io::ErrorKind::UnexpectedEof)?;
        let wanted = len - buffer.len();
        let spare = buffer.spare_capacity_mut().as_mut_ptr().cast();
        // SAFETY: the spare capacity is at least `len - buffer.len()` bytes and outlives the call.
        let read = unsafe { libc::pread(file.as_raw_fd(), spare, wanted, position) };
        match usize::try_from(read) {
            Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
            // SAFETY: `pread` initialised the next `read` bytes, which are within the capacity.
            Ok(read) => unsafe { buffer.set_len(buffer.len() + read) },
            Err(_) => {
                let error = io::Error::last_os_error();
                if error.kind() != io::ErrorKind::Interrupted {
                    return Err(error);
                }
            }
        }
    }
    Ok(Bytes::from(buffer))
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::{Rng, RngCore, SeedableRng};

    use super::*;

    const DIRECT_BYTES_MIN: u64 = 16 << 10;

    fn io_over(direct_bytes_min: u64) -> BlockIo {
        BlockIo::new(Host::default(), direct_bytes_min, Buffers::new(16 << 20))
    }

    /// Appends and rewrites of the tail, of any length and from any address; after each the file holds
    /// what a file in memory holds, whichever way it is read.
    fn behaves_like_memory(directory: &Path, io: &BlockIo, seed: u64) {
        println!("seed {seed}");
        let mut random = StdRng::seed_from_u64(seed);
        let path = directory.join(format!("{seed}.block"));
        let file = BlockFile::open(&Host::default(), path.clone(), &SharedSync::default()).unwrap();
        let mut expected: Vec<u8> = Vec::new();
        let mut source = io.buffers.take(300 << 10).unwrap();
        random.fill_bytes(&mut source);
        for _ in 0..30 {
            let pages = random.random_range(0..40_usize) * PAGE_BYTES;
            let len = if random.random() { pages } else { pages + random.random_range(1..5000) };
            let from = if random.random() { 0 } else { random.random_range(1..PAGE_BYTES) };
            let back = if random.random_range(0..4) == 0 { expected.len() / 2 } else { 0 };
            let page_start = (expected.len() - back) / PAGE_BYTES * PAGE_BYTES;
            let offset = if random.random() { page_start } else { expected.len() - back };
            let data = &source[from..from + len];
            io.write(&file, data, offset as u64).unwrap();
            expected.resize(expected.len().max(offset + len), 0);
            expected[offset..offset + len].copy_from_slice(data);
            assert_eq!(file.len().unwrap(), expected.len() as u64);
            let at = random.random_range(0..=expected.len());
            let count = random.random_range(0..=expected.len() - at);
            assert!(io.read(&path, at as u64, count).unwrap() == expected[at..at + count]);
            assert!(io.read(&path, 0, expected.len()).unwrap() == expected);
        }
        file.sync(&Host::default(), &SharedSync::default()).unwrap();
        assert!(std::fs::read(&path).unwrap() == expected);
        let past = io.read(&path, 0, expected.len() + 1).unwrap_err();
        assert_eq!(past.kind(), io::ErrorKind::UnexpectedEof);
        let far = io.read(&path, u64::MAX - 5, 1 << 20).unwrap_err();
        assert_eq!(far.kind(), io::ErrorKind::UnexpectedEof);
    }

    #[test]
    fn both_ways_to_the_disk_may_be_mixed_on_one_file() {
        let directory = tempfile::tempdir().unwrap();
        let first: u64 = rand::random();
        for step in 0..10 {
            behaves_like_memory(directory.path(), &io_over(DIRECT_BYTES_MIN), first ^ step);
        }
        behaves_like_memory(directory.path(), &io_over(0), first ^ 10);
    }

    #[test]
    fn a_file_system_that_rejects_is_used_through_the_page_cache() {
        let directory = tempfile::tempdir().unwrap();
        let io = io_over(DIRECT_BYTES_MIN);
        let file = BlockFile::open(
            &Host::default(),
            directory.path().join("1.block"),
            &SharedSync::default(),
        )
        .unwrap();
        // As if the open had been refused, and as if the first write was.
        file.direct.set(None).ok().unwrap();
        io.write(&file, &[7; 64 << 10], 0).unwrap();
        assert!(io.is_unsupported(&io::Error::from_raw_os_error(libc::EINVAL), &file.path));
        assert!(!io.is_large(64 << 10));
        assert!(!io.is_unsupported(&io::Error::from_raw_os_error(libc::ENOSPC), &file.path));
        io.write(&file, &[8; 64 << 10], 64 << 10).unwrap();
        let read = io.read(&file.path, 0, 128 << 10).unwrap();
        assert!(read[..64 << 10] == [7; 64 << 10] && read[64 << 10..] == [8; 64 << 10]);
    }

    #[test]
    fn what_the_page_cache_has_is_taken_from_there() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("1.block");
        std::fs::write(&path, vec![7; 1 << 20]).unwrap();
        let file = File::open(&path).unwrap();
        file.sync_all().unwrap();
        let io = io_over(DIRECT_BYTES_MIN);
        for look in [is_cached, is_resident] {
            assert!(look(&file, 0, 1 << 20) && look(&file, 5000, 10_000));
            assert!(!look(&file, 0, (1 << 20) + 1));
        }
        assert!(io.read(&path, 4096, 512 << 10).unwrap() == vec![7; 512 << 10]);
        // Written past the cache, no longer in it, read as it is now.
        let block =
            BlockFile::open(&Host::default(), path.clone(), &SharedSync::default()).unwrap();
        io.write(&block, &vec![8; 1 << 20], 0).unwrap();
        assert!(io.read(&path, 4096, 512 << 10).unwrap() == vec![8; 512 << 10]);
        assert!(io.read(&path, 0, 10).unwrap() == [8; 10][..]);
    }
}
