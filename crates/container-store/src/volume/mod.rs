//! One disk: its directory, identity, database, space and threads.
//!
//! ```text
//!  <root>/scmUsed
//!  <root>/hdds/VERSION                          which cluster and datanode the disk belongs to
//!  <root>/hdds/<cluster>/current/containerDir<N>/<container>/{metadata,chunks}
//!  <root>/hdds/<cluster>/<storage id>/container.db       or on a disk for databases: see `home`
//!  <root>/hdds/<cluster>/tmp/{deleted-containers,disk-check,inodes}
//! ```

mod choose;
mod database;
mod format;
mod health;
mod home;
mod inodes;
mod open;
mod probe;
mod space;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

use hdds_proto::hdds::{StorageReportProto, StorageTypeProto};
use hdds_types::ContainerId;
use ozone_daemon::limits;
use ozone_db::{Batch, Durability, Store};
use ozone_host::{File, Host, Kind};
use ozone_metrics::{Counter, Record, Timer};
use parking_lot::Mutex;

pub use choose::choose;
pub(crate) use database::Database;
pub use format::{FormatError, Version};
pub(crate) use health::Health;
pub use space::{Space, SpaceLimits, Usage};

pub use crate::storage_type::StorageType;

use health::FailureTracker;

use crate::block_file::BlockIo;
use crate::open_blocks::OpenBlocks;
use crate::pack::OpenPacks;
use crate::settings::{OpenDatabase, VolumeSettings};
use crate::shared_sync::{Epoch, SharedSync};
use crate::{DiskThreads, tables};

/// Checks in a row that must fail before a disk is given up (`hdds.datanode.disk.check.*`: a window
/// of three with one failure tolerated).
const FAILED_CHECKS_MAX: u32 = 2;

/// Empty files that hold inodes back, below the cluster's directory: see `inodes`.
pub(crate) const INODE_RESERVE: &str = "tmp/inodes";
/// Copies that arrive or are sent; whatever a crash leaves there is of no use.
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

/// An open disk.
pub struct Volume {
    pub(crate) host: Host,
    root: PathBuf,
    storage_type: StorageType,
    /// `DS-<uuid>`.
    storage_id: String,
    /// `<root>/hdds/<cluster>`.
    cluster_dir: PathBuf,
    /// What may be written: `HDDSLayoutFeature`.
    layout: AtomicU32,
    database: Database,
    database_without_waiting: Database,
    /// Open from the start, so that a sync through it reports every write-back error of the file system.
    file_system: Mutex<Option<File>>,
    pub(crate) file_system_sync: SharedSync,
    /// Held while a batch of edits is put together and written: see `block`.
    pub(crate) commit: Mutex<()>,
    /// Accounting.
    pub space: Space,
    /// Its threads.
    pub threads: DiskThreads,
    /// Bytes and times of its block files.
    pub io: IoStats,
    pub(crate) open_blocks: OpenBlocks,
    pub(crate) open_packs: OpenPacks,
    pub(crate) block_io: BlockIo,
    health: Health,
    /// Steps on files.
    tracker: FailureTracker,
    /// Its loss was told.
    settled: AtomicBool,
    failed_checks: AtomicU32,
    check_requested: AtomicBool,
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

    /// The directory of the setting.
    pub fn root(&self) -> &Path {
        &self.root
    }

    /// `DS-<uuid>`.
    pub fn storage_id(&self) -> &str {
        &self.storage_id
    }

    /// Where its block table is.
    pub fn database_path(&self) -> &Path {
        self.database.path()
    }

    /// The block table.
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

    /// Brings the disk up to a newer layout: the cluster's folder, and the database that its containers
    /// share.
    ///
    /// # Errors
    /// The disk refuses; a repetition goes on where it ended.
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

    /// Where containers live.
    pub fn current_dir(&self) -> PathBuf {
        self.cluster_dir.join("current")
    }

    /// Where a container lives (`KeyValueContainerLocationUtil`).
    pub fn container_dir(&self, id: ContainerId) -> PathBuf {
        let subdir = (id.0 >> CONTAINERS_PER_DIR_BITS) % CONTAINER_DIRS;
        self.cluster_dir.join(format!("current/containerDir{subdir}/{id}"))
    }

    /// Where copies are put together that arrive or are sent.
    pub(crate) fn copies_dir(&self) -> PathBuf {
        self.cluster_dir.join(COPIES)
    }

    /// Where containers go before they are removed.
    pub fn trash_dir(&self) -> PathBuf {
        self.cluster_dir.join("tmp/deleted-containers")
    }

    /// Nothing below it outlives the process.
    pub(crate) fn scratch_dir(&self) -> PathBuf {
        self.cluster_dir.join("tmp")
    }

    /// Whether the disk was given up.
    pub fn is_failed(&self) -> bool {
        self.health.has_failed()
    }

    /// For what may fail by itself while the disk is well.
    pub(crate) fn health_of_part(&self) -> Health {
        self.health.of_part()
    }

    /// The datanode stops: nobody waits for this disk any more.
    pub(crate) fn hurry(&self) {
        self.health.hurry();
    }

    /// `true` once after the disk was given up.
    pub(crate) fn take_loss(&self) -> bool {
        self.is_failed() && !self.settled.swap(true, Ordering::AcqRel)
    }

    /// Lets go of what is open on a disk that was given up.
    pub(crate) fn close(&self) {
        self.database.close();
        *self.file_system.lock() = None;
    }

    /// Takes a step on files of this disk, one that may be repeated. While the disk as a whole refuses, or
    /// the process has no descriptors left, it is tried again; an error of a disk that is well otherwise
    /// belongs to the file. Blocks.
    ///
    /// # Errors
    /// That of the step.
    pub(crate) fn persist<T>(&self, mut step: impl FnMut() -> io::Result<T>) -> io::Result<T> {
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

    /// Whether somebody waits for it to answer again.
    #[cfg(test)]
    pub(crate) fn is_in_trouble(&self) -> bool {
        self.tracker.is_present()
    }

    /// The figures of now; a disk that does not answer has none.
    pub fn usage(&self) -> Option<Usage> {
        self.space.usage(&self.host, &self.root).ok()
    }

    /// Has the volume checked in the background.
    pub(crate) fn request_check(&self) {
        self.check_requested.store(true, Ordering::Release);
    }

    pub(crate) fn take_check_request(&self) -> bool {
        self.check_requested.swap(false, Ordering::AcqRel)
    }

    /// After an error on a file: waits while the disk as a whole refuses. Returns whether it is still in use.
    /// Blocks.
    pub fn check(&self) -> bool {
        // The error of the step is the caller's.
        let _ = self.persist(|| self.probe());
        !self.is_failed()
    }

    /// By the clock: writes, reads back and removes a small file, and makes the database write. Two failures
    /// in a row give the disk up; what only the process lacks is no failure, nor is a full disk. Returns
    /// whether it is still in use. Blocks.
    pub fn inspect(&self) -> bool {
        if self.is_failed() {
            return false;
        }
        match self.probe() {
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

    /// The line of the node report.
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
        let bytes = tree_bytes(&self.host, &self.root.join("hdds"));
        self.space.set_used(bytes);
        self.space.forget_measurement();
        self.save_used();
    }

    /// Writes `scmUsed`: bytes and the time in milliseconds since 1970.
    pub fn save_used(&self) {
        let text = format!("{} {}", self.space.used(), self.host.wall_millis());
        let path = self.root.join("scmUsed");
        if let Err(error) = self.host.replace(&path, &path.with_extension("tmp"), text.as_bytes()) {
            tracing::warn!(volume = %self.root.display(), %error, "failed to save the volume's used space");
        }
    }

    /// `None` where the file was cut: its number would be a part of one.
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
