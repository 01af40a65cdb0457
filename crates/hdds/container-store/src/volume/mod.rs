//! One disk: its directory, identity, database, space and threads.
//!
//! ```text
//!  <root>/scmUsed
//!  <root>/hdds/VERSION                          which cluster and datanode the disk belongs to
//!  <root>/hdds/<cluster>/current/containerDir<N>/<container>/{metadata,chunks}
//!  <root>/hdds/<cluster>/<storage id>/container.db       or on a disk for databases: see `home`
//!  <root>/hdds/<cluster>/tmp/{deleted-containers,disk-check,inodes,reserve}
//! ```

mod admission;
mod choose;
mod database;
mod format;
mod health;
mod home;
mod inodes;
mod open;
mod probe;
mod reserve;
mod space;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;

use hdds_proto::hdds::{StorageReportProto, StorageTypeProto};
use hdds_types::ContainerId;
use ozone_daemon::limits;
use ozone_db::{Batch, Durability, Store};
use ozone_host::{File, Host, Kind};
use ozone_metrics::{Counter, Record, Timer};
use parking_lot::Mutex;

pub use admission::{QueuedWrite, WritePriority, WriteStage};
pub use choose::{Size, choose};
pub(crate) use database::Database;
pub use format::{FormatError, Version};
pub(crate) use health::Health;
pub use health::WriteProgress;
pub use space::{Space, SpaceLimits, Usage};

pub use crate::storage_type::StorageType;

use health::FailureTracker;

use crate::block_file::BlockIo;
use crate::deletion_failures::DeletionFailures;
use crate::open_blocks::OpenBlocks;
use crate::pack::OpenPacks;
use crate::settings::{OpenDatabase, VolumeSettings};
use crate::shared_sync::{Epoch, SharedSync};
use crate::{DiskThreads, tables};

/// Consecutive failed checks after which a volume is marked failed (`hdds.datanode.disk.check.*`: a
/// window of three with one failure tolerated).
const FAILED_CHECKS_MAX: u32 = 2;

/// Empty files that hold inodes back, below the cluster's directory: see `inodes`.
pub(crate) const INODE_RESERVE: &str = "tmp/inodes";
/// The file that holds space back, below the cluster's directory: see `reserve`.
pub(crate) const SPACE_RESERVE: &str = "tmp/reserve";
/// The temporary directory of imports and exports. Its contents are useless after a crash.
const COPIES: &str = "tmp/container-copy";
/// Containers per directory, as a power of two.
const CONTAINERS_PER_DIR_BITS: u32 = 9;
/// Number of container directories.
const CONTAINER_DIRS: u64 = 256;
/// `HDDSLayoutFeature.DATANODE_SCHEMA_V3`: containers of a disk share one database.
const LAYOUT_SHARED_DATABASE: u32 = 4;

/// Reads and writes of block files on one disk (`VolumeIOStats`).
#[derive(Debug, Default)]
pub struct IoStats {
    /// Time of each read.
    pub reads: Timer,
    /// Bytes read.
    pub read_bytes: Counter,
    /// Time of each write, its sync included.
    pub writes: Timer,
    /// Bytes written.
    pub write_bytes: Counter,
}

/// An open data volume, with its database, space accounting and I/O threads.
pub struct Volume {
    pub(crate) host: Host,
    root: PathBuf,
    storage_type: StorageType,
    /// The volume's storage id, in the form `DS-<uuid>`.
    storage_id: String,
    /// The cluster's directory on the volume: `<root>/hdds/<cluster>`.
    cluster_dir: PathBuf,
    /// The layout version (`HDDSLayoutFeature`), which limits the formats that may be written.
    layout: AtomicU32,
    database: Database,
    database_without_waiting: Database,
    /// Open from the start, so that a sync through it reports every write-back error of the file system.
    file_system: Mutex<Option<File>>,
    pub(crate) file_system_sync: SharedSync,
    /// Held while a batch of edits is put together and written: see `block`.
    pub(crate) commit: Mutex<()>,
    /// The accounting of used, reserved and free space.
    pub space: Space,
    /// The volume's read and write threads.
    pub threads: DiskThreads,
    /// Bytes and times of its block files.
    pub io: IoStats,
    pub(crate) open_blocks: OpenBlocks,
    pub(crate) open_packs: OpenPacks,
    pub(crate) block_io: BlockIo,
    health: Health,
    /// Tracks failures of file I/O on the volume.
    tracker: FailureTracker,
    /// Whether `take_loss` has already returned the volume's failure.
    settled: AtomicBool,
    failed_checks: AtomicU32,
    check_requested: AtomicBool,
    stalled: AtomicBool,
    /// Whether the volume has failed because a write does not return.
    hung: AtomicBool,
    pub(crate) deletion_failures: DeletionFailures,
}

impl Volume {
    /// `volume_io_stats_*`, and the queues of its threads; the labels are the caller's.
    pub fn collect(&self, record: &mut Record<'_>) {
        let io = &self.io;
        record.counter("ReadBytes", io.read_bytes.get());
        record.counter("WriteBytes", io.write_bytes.get());
        record.counter("ReadOpCount", io.reads.summary().count);
        record.counter("WriteOpCount", io.writes.summary().count);
        record.timer_ms("ReadTime", &io.reads).timer_ms("WriteTime", &io.writes);
        record.summary("ReadSeconds", &io.reads).summary("WriteSeconds", &io.writes);
        self.threads.collect(record);
    }

    /// Returns the volume's directory, as configured in `hdds.datanode.dir`.
    pub fn root(&self) -> &Path {
        &self.root
    }

    /// Returns the volume's storage id, in the form `DS-<uuid>`.
    pub fn storage_id(&self) -> &str {
        &self.storage_id
    }

    /// Returns the path of the volume's `container.db`.
    pub fn database_path(&self) -> &Path {
        self.database.path()
    }

    /// Returns the database that the volume's schema 3 containers share.
    pub fn database(&self) -> &dyn Store {
        &self.database
    }

    pub(crate) fn database_without_waiting(&self) -> &dyn Store {
        &self.database_without_waiting
    }

    /// `HDDSLayoutFeature` up to which this disk may be written.
    pub fn layout(&self) -> u32 {
        self.layout.load(Ordering::Acquire)
    }

    /// Upgrades the volume to a newer layout version: links the cluster's directory and creates the
    /// shared database.
    ///
    /// # Errors
    /// I/O failed; a retry resumes the upgrade.
    pub fn finalize(&self, cluster_id: &str, layout: u32) -> Result<(), FormatError> {
        let before = self.layout();
        if before >= layout {
            return Ok(());
        }
        format::cluster_dir(&self.host, &self.root.join("hdds"), cluster_id, layout)?;
        if before < LAYOUT_SHARED_DATABASE && layout >= LAYOUT_SHARED_DATABASE {
            self.database
                .create()
                .map_err(|source| FormatError::Database { path: self.root.clone(), source })?;
        }
        self.layout.store(layout, Ordering::Release);
        Ok(())
    }

    /// Returns the directory below which the volume's containers are stored.
    pub fn current_dir(&self) -> PathBuf {
        self.cluster_dir.join("current")
    }

    /// Where a container lives (`KeyValueContainerLocationUtil`).
    pub fn container_dir(&self, id: ContainerId) -> PathBuf {
        let subdir = (id.0 >> CONTAINERS_PER_DIR_BITS) % CONTAINER_DIRS;
        self.cluster_dir.join(format!("current/containerDir{subdir}/{id}"))
    }

    /// Returns the temporary directory of imports and exports.
    pub(crate) fn copies_dir(&self) -> PathBuf {
        self.cluster_dir.join(COPIES)
    }

    /// Where containers go before they are removed.
    pub fn trash_dir(&self) -> PathBuf {
        self.cluster_dir.join("tmp/deleted-containers")
    }

    /// Returns the volume's directory for temporary files, which no later process needs.
    pub(crate) fn scratch_dir(&self) -> PathBuf {
        self.cluster_dir.join("tmp")
    }

    /// Whether the volume has failed and is out of use.
    pub fn is_failed(&self) -> bool {
        self.health.has_failed()
    }

    /// Returns a health handle for a component that may fail without failing the volume.
    pub(crate) fn health_of_part(&self) -> Health {
        self.health.of_part()
    }

    /// Stops retries on this volume, because the datanode is shutting down.
    pub(crate) fn hurry(&self) {
        self.health.hurry();
    }

    /// Returns `true` on the first call after the volume has failed.
    pub(crate) fn take_loss(&self) -> bool {
        self.is_failed() && !self.settled.swap(true, Ordering::AcqRel)
    }

    /// Fails the volume because it has completed no write for `waited`. Does not block.
    pub fn fail_as_hung(&self, waited: Duration) {
        self.hung.store(true, Ordering::Release);
        self.health.give_up(&format_args!("a write timed out after {} s", waited.as_secs()));
    }

    /// Closes the database and file system handle of a failed volume, unless that would wait for a hung write.
    pub(crate) fn close(&self) {
        if self.hung.load(Ordering::Acquire) {
            return;
        }
        self.database.close();
        *self.file_system.lock() = None;
    }

    /// [Retries](Self::retry) a write, and counts it in [`Self::write_progress`]. `write` must change the disk: a step that the
    /// kernel's caches serve would pass for progress of a frozen one.
    pub(crate) fn persist<T>(&self, write: impl FnMut() -> io::Result<T>) -> io::Result<T> {
        let _running = self.begin_write();
        self.retry(write)
    }

    /// Runs an idempotent file operation, and retries it while the whole disk fails or the process
    /// is out of file descriptors. If the disk passes its probe, the error is attributed to the
    /// file. Blocks.
    ///
    /// # Errors
    /// The last error of `step`.
    pub(crate) fn retry<T>(&self, mut step: impl FnMut() -> io::Result<T>) -> io::Result<T> {
        let (mut has_failed, mut was_well) = (false, false);
        loop {
            let error = match step() {
                Ok(done) => {
                    // Steps that never failed prove nothing: some need no disk.
                    if has_failed {
                        self.tracker.over();
                    }
                    return Ok(done);
                }
                Err(error) if self.is_failed() || is_full(&error) => return Err(error),
                Err(error) => error,
            };
            has_failed = true;
            if limits::is_shortage(&error) {
                if self.tracker.bear(&error, true) {
                    continue;
                }
                return Err(error);
            }
            match self.probe() {
                Err(cause) if !is_full(&cause) => {
                    was_well = false;
                    if !self.tracker.bear(&cause, limits::is_shortage(&cause)) {
                        return Err(error);
                    }
                }
                _ => {
                    self.tracker.over();
                    // Once more: the fault may have passed in between.
                    if std::mem::replace(&mut was_well, true) {
                        return Err(error);
                    }
                }
            }
        }
    }

    /// Counts a write outside [`Self::persist`] in [`Self::write_progress`].
    pub(crate) fn begin_write(&self) -> health::RunningWrite<'_> {
        self.tracker.begin()
    }

    /// A volume that completes no writes gets a new container only if no other one has space.
    pub fn set_stalled(&self, is_stalled: bool) {
        self.stalled.store(is_stalled, Ordering::Relaxed);
    }

    /// The progress of the writes to its files, and of those to its database, which may be on another disk. Does not block.
    pub fn write_progress(&self) -> [WriteProgress; 2] {
        [self.tracker.progress(), self.database.write_progress()]
    }

    /// Whether file I/O is being retried after a fault.
    #[cfg(test)]
    pub(crate) fn is_in_trouble(&self) -> bool {
        self.tracker.is_present()
    }

    /// Returns the current space usage; `None` if the file system cannot be queried.
    pub fn usage(&self) -> Option<Usage> {
        self.space.usage(&self.host, &self.root).ok()
    }

    /// Has the volume checked in the background.
    pub fn request_check(&self) {
        self.check_requested.store(true, Ordering::Release);
    }

    /// Requests a check if the volume's directory is gone, as after an unmount. An idle volume would otherwise fail only at the periodic check. Blocks.
    pub fn check_presence(&self) {
        if !self.is_failed() && !self.host.exists(&self.cluster_dir) {
            self.request_check();
        }
    }

    /// Whether a check of the disk was requested, and has not begun.
    pub fn is_check_requested(&self) -> bool {
        self.check_requested.load(Ordering::Acquire)
    }

    pub(crate) fn take_check_request(&self) -> bool {
        self.check_requested.swap(false, Ordering::AcqRel)
    }

    /// Probes the disk after a file error, and waits while it fails. Returns whether the volume is
    /// still in use. Blocks.
    pub fn check(&self) -> bool {
        if self.is_failed() {
            return false;
        }
        // The error of the step is the caller's.
        let _ = self.persist(|| self.probe());
        !self.is_failed()
    }

    /// The periodic volume check: writes, reads back and removes a small file, and syncs the
    /// database. Two consecutive failures fail the volume; a full disk or a shortage of process
    /// resources does not count. Returns whether the volume is still in use. Blocks.
    pub fn inspect(&self) -> bool {
        if self.is_failed() {
            return false;
        }
        // The probe counts as a write, so that an idle disk that hangs is noticed.
        let running = self.begin_write();
        let probed = self.probe();
        drop(running);
        match probed {
            Ok(()) => {
                self.failed_checks.store(0, Ordering::Release);
                if let Err(error) = self.database.write(Batch::default(), Durability::Synced) {
                    tracing::warn!(volume = %self.root.display(), %error, "failed to write to the volume's database");
                }
            }
            Err(error) if limits::is_shortage(&error) || is_full(&error) => {
                tracing::warn!(volume = %self.root.display(), %error, "skipped the volume check: out of space, memory or file descriptors");
            }
            Err(error) => {
                let failures = self.failed_checks.fetch_add(1, Ordering::AcqRel) + 1;
                tracing::warn!(volume = %self.root.display(), failures, %error, "disk check failed");
                if failures >= FAILED_CHECKS_MAX {
                    self.health.give_up(&error);
                }
            }
        }
        !self.is_failed()
    }

    pub(crate) fn checks_dir(&self) -> PathBuf {
        self.cluster_dir.join("tmp/disk-check")
    }

    /// Returns the volume's storage report, for the node report.
    pub fn report(&self) -> StorageReportProto {
        let mut report = StorageReportProto {
            storage_uuid: self.storage_id.clone(),
            storage_location: self.root.display().to_string(),
            storage_type: Some(StorageTypeProto::from(self.storage_type).into()),
            failed: Some(self.is_failed()),
            ..StorageReportProto::default()
        };
        let usage = if self.is_failed() { None } else { self.usage() };
        if let Some(usage) = usage {
            report.capacity = Some(usage.capacity);
            report.scm_used = Some(usage.used);
            report.remaining = Some(usage.available);
            report.committed = Some(usage.committed);
            report.free_space_to_spare = Some(usage.free_to_spare);
            report.reserved = Some(usage.reserved);
            report.fs_capacity = Some(usage.fs_capacity);
            report.fs_available = Some(usage.fs_available);
        }
        report
    }

    /// Walks the disk and takes the sum as used; slow.
    pub fn measure_used(&self) {
        if self.is_failed() {
            return;
        }
        let bytes = tree_bytes(&self.host, &self.root.join("hdds"));
        self.space.set_used(bytes.saturating_sub(self.reserve_bytes()));
        self.space.forget_measurement();
        self.save_used();
    }

    /// Writes `scmUsed`: bytes and the time in milliseconds since 1970.
    pub fn save_used(&self) {
        if self.is_failed() {
            return;
        }
        let text = format!("{} {}", self.space.used(), self.host.wall_millis());
        let path = self.root.join("scmUsed");
        if let Err(error) = self.host.replace(&path, &path.with_extension("tmp"), text.as_bytes()) {
            tracing::warn!(volume = %self.root.display(), %error, "failed to save the volume's used space");
        }
    }

    /// Reads the used bytes from `scmUsed`; `None` if the file is missing or truncated.
    fn saved_used(&self) -> Option<u64> {
        let text = String::from_utf8(self.host.read(&self.root.join("scmUsed")).ok()?).ok()?;
        let (used, time) = text.trim().split_once(' ')?;
        time.trim().parse::<u64>().ok()?;
        used.parse().ok()
    }

    /// Makes all files durable that were written by `written`. Never retried: see `sync`.
    pub(crate) fn sync_file_system(&self, written: Epoch) -> io::Result<()> {
        if planted!(ChunksAreNotSynced) {
            return Ok(());
        }
        self.file_system_sync.sync(written, || match &*self.file_system.lock() {
            Some(file_system) => file_system.sync_file_system(),
            None => Err(io::Error::other("the volume has failed")),
        })
    }
}

fn open_at(path: PathBuf, open: &OpenDatabase, health: Health) -> Result<Database, FormatError> {
    let (host, home) = (health.host().clone(), ozone_host::parent(&path).to_owned());
    let io = |source| FormatError::Io { path: home.clone(), source };
    host.create_dir_durably(&home).map_err(io)?;
    let database = Database::open(path, &tables::ALL, open, health)
        .map_err(|source| FormatError::Database { path: home.clone(), source })?;
    host.sync_dir(&home).map_err(io)?;
    Ok(database)
}

fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// The report of a disk that could not be opened.
pub fn failed_report(volume: &VolumeSettings) -> StorageReportProto {
    StorageReportProto {
        storage_location: volume.root.display().to_string(),
        storage_type: Some(StorageTypeProto::from(volume.storage_type).into()),
        failed: Some(true),
        ..StorageReportProto::default()
    }
}

/// Bytes of all files below; what vanishes meanwhile does not count.
fn tree_bytes(host: &Host, root: &Path) -> u64 {
    let mut bytes = 0;
    let mut pending = vec![root.to_owned()];
    while let Some(dir) = pending.pop() {
        for entry in host.entries(&dir) {
            match entry.kind {
                Kind::Directory => pending.push(entry.path),
                Kind::File => bytes += host.metadata(&entry.path).map_or(0, |file| file.len),
                Kind::Other => {}
            }
        }
    }
    bytes
}
