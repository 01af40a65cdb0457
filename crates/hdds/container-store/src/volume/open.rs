//! Opens a disk: formats a new one, creates its directories, opens its database and removes what a crash left.

use std::sync::atomic::{AtomicBool, AtomicU32};

use bulk_buffers::Buffers;
use ozone_host::OpenMode;
use parking_lot::Mutex;

use super::health::FailureTracker;
use super::{
    COPIES, Database, FormatError, Health, IoStats, LAYOUT_SHARED_DATABASE, Space, SpaceLimits,
    Volume, database, format, home, inodes, open_at, reserve,
};

use crate::block_file::BlockIo;
use crate::open_blocks::OpenBlocks;
use crate::pack::OpenPacks;
use crate::settings::{OpenDatabase, StoreSettings, VolumeSettings};
use crate::shared_sync::SharedSync;
use crate::{DiskThreads, destroy, tables};

impl Volume {
    /// Opens a disk, formatting it when it is new.
    ///
    /// # Errors
    /// It belongs to another cluster or datanode, or cannot be read and written.
    pub fn open(
        volume: &VolumeSettings,
        settings: &StoreSettings,
        cluster_id: &str,
        datanode: &str,
        open_database: &OpenDatabase,
    ) -> Result<Self, FormatError> {
        if settings.absent_dirs.contains(&volume.root) {
            return Err(FormatError::Absent { path: volume.root.clone() });
        }
        let (host, hdds) = (&settings.host, volume.root.join("hdds"));
        let is_new = !host.exists(&hdds.join("VERSION"));
        let version = format::open_or_format(host, &hdds, cluster_id, datanode)?;
        let cluster_dir = format::cluster_dir(host, &hdds, cluster_id, settings.layout)?;
        let io = |source| FormatError::Io { path: cluster_dir.clone(), source };
        inodes::release_if_exhausted(host, &cluster_dir);
        reserve::release_if_exhausted(host, &cluster_dir);
        // Also where they exist: a process may have been killed before it synced them.
        for dir in [&volume.root, &hdds, &cluster_dir] {
            host.create_dir_durably(dir).map_err(io)?;
        }
        for dir in ["tmp/deleted-containers", "tmp/disk-check", COPIES] {
            host.create_dir_all(&cluster_dir.join(dir)).map_err(io)?;
        }
        host.create_dir_durably(&cluster_dir.join("current")).map_err(io)?;
        let file_system = host.open(&cluster_dir, OpenMode::Read).map_err(io)?;
        let disk = home::Disk {
            host,
            root: &volume.root,
            cluster_dir: &cluster_dir,
            storage_id: &version.storage_id,
            is_new,
            absent_dirs: &settings.absent_dirs,
        };
        let path = home::find(&disk, &settings.database_dirs, cluster_id, datanode)?;
        let health = Health::new(host, &volume.root, settings.fault_timeout);
        let database = if settings.layout < LAYOUT_SHARED_DATABASE && !database::exists(host, &path)
        {
            Database::absent(path, &tables::ALL, open_database, health.clone())
        } else {
            open_at(path, open_database, health.clone())?
        };
        let space = Space::new(SpaceLimits {
            reserved_bytes: volume.reserved_bytes,
            reserved_fraction: settings.reserved_fraction,
            min_free_bytes: settings.min_free_bytes,
            min_free_fraction: settings.min_free_fraction,
            min_free_hard_fraction: settings.min_free_hard_fraction,
        });
        let opened = Self {
            root: volume.root.clone(),
            storage_type: volume.storage_type,
            storage_id: version.storage_id,
            cluster_dir,
            host: host.clone(),
            database_without_waiting: database.without_waiting(),
            database,
            file_system: Mutex::new(Some(file_system)),
            file_system_sync: SharedSync::default(),
            stalled: AtomicBool::new(false),
            hung: AtomicBool::new(false),
            check_requested: AtomicBool::new(false),
            deletion_failures: Default::default(),
            commit: Mutex::new(()),
            space,
            threads: DiskThreads::new(
                host.clone(),
                settings.write_threads_per_volume,
                settings.read_threads_per_volume,
            ),
            io: IoStats::default(),
            open_blocks: OpenBlocks::default(),
            open_packs: OpenPacks::default(),
            block_io: BlockIo::new(
                host.clone(),
                settings.direct_bytes_min,
                Buffers::shared().clone(),
            ),
            tracker: FailureTracker::new(health.clone(), "files"),
            health,
            settled: AtomicBool::new(false),
            layout: AtomicU32::new(settings.layout),
            failed_checks: AtomicU32::new(0),
        };
        destroy::leftovers(&opened);
        opened.space.set_used(opened.saved_used().unwrap_or(0));
        Ok(opened)
    }
}
