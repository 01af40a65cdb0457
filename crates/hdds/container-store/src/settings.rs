//! Settings of the store.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use ozone_config::{ConfigError, Configuration, Unit};
use ozone_daemon::location::Location;
use ozone_db::{DbError, Store};
use ozone_host::Host;

use crate::storage_type::StorageType;

const DATA_DIRS: &str = "hdds.datanode.dir";
const DATABASE_DIRS: &str = "hdds.datanode.container.db.dir";
const DIRECTORIES: &str = "a comma separated list of directories, e.g. [SSD]/data/1,file:///data/2 (SSD, DISK, ARCHIVE, RAM_DISK)";
/// `HDDSLayoutFeature`: the newest layout of Ozone 2.2.0.
pub const LAYOUT_VERSION: u32 = 10;
/// The key of [`StoreSettings::deletions_per_round_max`].
pub const DELETING_LIMIT: &str = "hdds.datanode.block.deleting.limit.per.interval";
/// The default maximum of blocks deleted per round.
pub const DELETING_LIMIT_DEFAULT: usize = 20_000;
const RESERVED: &str = "hdds.datanode.dir.du.reserved";
const RESERVED_PERCENT: &str = "hdds.datanode.dir.du.reserved.percent";
const MIN_FREE: &str = "hdds.datanode.volume.min.free.space";
const MIN_FREE_PERCENT: &str = "hdds.datanode.volume.min.free.space.percent";
const MIN_FREE_HARD_PERCENT: &str = "hdds.datanode.volume.min.free.space.hard.limit.percent";

/// Opens (creating if needed) the database at a path with these tables.
pub type OpenDatabase =
    Arc<dyn Fn(&Path, &[&'static str]) -> Result<Arc<dyn Store>, DbError> + Send + Sync>;

/// One entry of `hdds.datanode.dir`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct VolumeSettings {
    /// The volume's root directory.
    pub root: PathBuf,
    /// Kind of disk, from the `[SSD]` prefix.
    pub storage_type: StorageType,
    /// Bytes kept for others (`hdds.datanode.dir.du.reserved`); `None` takes the percentage.
    pub reserved_bytes: Option<u64>,
}

/// The settings of the container store. Keys and defaults are Java Ozone's unless noted.
#[derive(Clone, Debug)]
pub struct StoreSettings {
    /// The source of files, clocks and randomness, which may be simulated.
    pub host: Host,
    /// `hdds.datanode.dir`: where data goes, one entry per disk, a path or a `file:` URI with an optional
    /// `[SSD]`, `[DISK]`, `[ARCHIVE]` or `[RAM_DISK]` before it.
    pub volumes: Vec<VolumeSettings>,
    /// `hdds.datanode.container.db.dir`, none: disks for the databases of the others, of the same form.
    pub database_dirs: Vec<PathBuf>,
    /// Directories of both kinds that were volumes and are empty now. They count as failed, and nothing is written to them.
    pub absent_dirs: Vec<PathBuf>,
    /// `ozonide.datanode.disk.fault.patience`, 20 s: how long writes are retried on a failing disk
    /// before the volume is marked failed.
    pub fault_timeout: Duration,
    /// Layout of the datanode's metadata: nothing is written that a datanode of that layout does not know.
    pub layout: u32,
    /// `ozone.metadata.dirs`: where the database of witnessed containers lives.
    pub metadata: PathBuf,
    /// `ozone.scm.container.size`, 5 GB: size at which a container is full, in bytes.
    pub container_bytes_max: u64,
    /// `hdds.container.chunk.write.sync`, true (Java Ozone: false): sync every chunk before it is acknowledged.
    pub sync_chunks: bool,
    /// Whether Raft logs are in the metadata directory, and so are lost with its disk.
    pub has_logs_in_metadata: bool,
    /// `ozonide.datanode.direct.io.min.size`, 512 KB: pieces of block files from this size on are written
    /// and read past the page cache, in bytes; 0: none.
    pub direct_bytes_min: u64,
    /// `hdds.container.checksum.verification.enabled`, true: do not load a container whose
    /// descriptor fails its checksum.
    pub verify_descriptors: bool,
    /// `hdds.datanode.dir.du.reserved.percent`, 0.0001: part of a disk kept for others.
    pub reserved_fraction: f64,
    /// `hdds.datanode.volume.min.free.space`, off: bytes below which no container is created.
    pub min_free_bytes: u64,
    /// `hdds.datanode.volume.min.free.space.percent`, 0.02: as a part of the disk; the larger counts.
    pub min_free_fraction: f64,
    /// `hdds.datanode.volume.min.free.space.hard.limit.percent`, 0.015: the fraction of free space
    /// below which writes are rejected.
    pub min_free_hard_fraction: f64,
    /// `hdds.container.ratis.num.write.chunk.threads.per.volume`, 10: write lanes of a disk.
    pub write_threads_per_volume: usize,
    /// `hdds.datanode.read.chunk.threads.per.volume`, 10: read threads of a disk.
    pub read_threads_per_volume: usize,
    /// `hdds.datanode.block.deleting.limit.per.interval`, 20000: blocks removed in one round.
    pub deletions_per_round_max: usize,
    /// Small block files from which a closed container is packed, 100: fewer are not worth a form that Java Ozone cannot read.
    pub sweep_files_min: usize,
}

impl StoreSettings {
    /// Defaults for these disks, with `metadata` as the datanode's metadata directory.
    pub fn new(volumes: Vec<VolumeSettings>, metadata: PathBuf) -> Self {
        Self {
            volumes,
            metadata,
            database_dirs: Vec::new(),
            absent_dirs: Vec::new(),
            fault_timeout: Duration::from_secs(20),
            layout: LAYOUT_VERSION,
            container_bytes_max: 5 << 30,
            host: Host::default(),
            sync_chunks: true,
            has_logs_in_metadata: false,
            direct_bytes_min: 512 << 10,
            verify_descriptors: true,
            reserved_fraction: 0.0001,
            min_free_bytes: 0,
            min_free_fraction: 0.02,
            min_free_hard_fraction: 0.015,
            write_threads_per_volume: 10,
            read_threads_per_volume: 10,
            deletions_per_round_max: DELETING_LIMIT_DEFAULT,
            sweep_files_min: 100,
        }
    }

    /// Reads the keys named above; `metadata` is the daemon's metadata directory.
    ///
    /// # Errors
    /// A value is malformed, or `hdds.datanode.dir` is not set.
    pub fn load(conf: &Configuration, metadata: PathBuf) -> Result<Self, ConfigError> {
        let reserved = reserved(conf)?;
        let mut volumes: Vec<VolumeSettings> = Vec::new();
        for (entry, location) in locations(conf, DATA_DIRS)? {
            let storage_type = StorageType::from_name(&location.kind)
                .ok_or_else(|| conf.malformed(DATA_DIRS, &entry, DIRECTORIES))?;
            for root in [Some(location.path), taken_by_letters(&entry)].into_iter().flatten() {
                if volumes.iter().all(|known| known.root != root) {
                    let of_it = |(dir, _): &&(PathBuf, u64)| is_same(dir, &root);
                    let reserved_bytes = reserved.iter().find(of_it).map(|(_, bytes)| *bytes);
                    volumes.push(VolumeSettings { root, storage_type, reserved_bytes });
                }
            }
        }
        if volumes.is_empty() {
            return Err(conf.malformed(DATA_DIRS, "", DIRECTORIES));
        }
        let database_dirs = locations(conf, DATABASE_DIRS)?;
        let default = Self::new(volumes, metadata);
        Ok(Self {
            database_dirs: database_dirs.into_iter().map(|(_, location)| location.path).collect(),
            fault_timeout: conf.duration(
                "ozonide.datanode.disk.fault.patience",
                default.fault_timeout,
                Unit::Milliseconds,
            )?,
            container_bytes_max: conf
                .size("ozone.scm.container.size", default.container_bytes_max)?,
            sync_chunks: conf.boolean("hdds.container.chunk.write.sync", default.sync_chunks)?,
            direct_bytes_min: conf
                .size("ozonide.datanode.direct.io.min.size", default.direct_bytes_min)?,
            verify_descriptors: conf.boolean(
                "hdds.container.checksum.verification.enabled",
                default.verify_descriptors,
            )?,
            reserved_fraction: fraction(conf, RESERVED_PERCENT, default.reserved_fraction)?,
            min_free_bytes: min_free(conf)?,
            min_free_fraction: fraction(conf, MIN_FREE_PERCENT, default.min_free_fraction)?,
            min_free_hard_fraction: fraction(
                conf,
                MIN_FREE_HARD_PERCENT,
                default.min_free_hard_fraction,
            )?,
            write_threads_per_volume: at_least_one(
                conf,
                "hdds.container.ratis.num.write.chunk.threads.per.volume",
                default.write_threads_per_volume,
            )?,
            read_threads_per_volume: at_least_one(
                conf,
                "hdds.datanode.read.chunk.threads.per.volume",
                default.read_threads_per_volume,
            )?,
            deletions_per_round_max: at_least_one(
                conf,
                DELETING_LIMIT,
                default.deletions_per_round_max,
            )?,
            ..default
        })
    }
}

/// Parses a list of directories, returning each entry's text with its parsed location.
fn locations(conf: &Configuration, key: &str) -> Result<Vec<(String, Location)>, ConfigError> {
    let entries = conf.list(key)?.into_iter().map(|entry| match Location::parse(&entry) {
        Some(location) => Ok((entry, location)),
        None => Err(conf.malformed(key, &entry, DIRECTORIES)),
    });
    entries.collect()
}

/// Versions before this one took a `file:` URI for a path below the working directory. What they stored
/// there is served as one more disk.
fn taken_by_letters(entry: &str) -> Option<PathBuf> {
    let path = entry.rsplit_once(']').map_or(entry, |(_, path)| path.trim());
    let literal = std::path::absolute(path).ok().filter(|_| !path.starts_with('/'))?;
    let holds_data = path.contains(':') && literal.join("hdds/VERSION").exists();
    holds_data.then(|| {
        tracing::warn!(path = %literal.display(), "also serving the data directory of an earlier version");
        literal
    })
}

/// Whether two paths are one directory, perhaps by way of a link.
fn is_same(a: &Path, b: &Path) -> bool {
    a == b || a.canonicalize().is_ok_and(|a| b.canonicalize().is_ok_and(|b| a == b))
}

/// `path:size,path:size` of `hdds.datanode.dir.du.reserved`.
fn reserved(conf: &Configuration) -> Result<Vec<(PathBuf, u64)>, ConfigError> {
    let mut pairs = Vec::new();
    for item in conf.list(RESERVED)? {
        let pair = item.rsplit_once(':').and_then(|(path, size)| {
            let mut one = Configuration::default();
            one.set("size", size.trim());
            Some((Location::parse(path)?.path, one.size("size", 0).ok()?))
        });
        pairs.push(pair.ok_or_else(|| {
            conf.malformed(RESERVED, &item, "path:size pairs, e.g. /data/1:10GB,/data/2:500MB")
        })?);
    }
    Ok(pairs)
}

/// -1 switches the absolute limit off.
fn min_free(conf: &Configuration) -> Result<u64, ConfigError> {
    if conf.get(MIN_FREE)?.as_deref() == Some("-1") {
        return Ok(0);
    }
    conf.size(MIN_FREE, 0)
}

fn fraction(conf: &Configuration, key: &str, default: f64) -> Result<f64, ConfigError> {
    let value = conf.float(key, default)?;
    if (0.0..=1.0).contains(&value) {
        return Ok(value);
    }
    Err(conf.malformed(key, &value.to_string(), "a fraction between 0 and 1, e.g. 0.02"))
}

fn at_least_one(conf: &Configuration, key: &str, default: usize) -> Result<usize, ConfigError> {
    let value: usize = conf.integer(key, default)?;
    if value > 0 {
        return Ok(value);
    }
    Err(conf.malformed(key, "0", "a number of at least 1"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn directories_carry_their_storage_type_and_reservation() {
        let mut conf = Configuration::default();
        conf.set(DATA_DIRS, "[SSD]/data/1, /data/2,[ARCHIVE]/data/3");
        conf.set(RESERVED, "/data/2:10GB");
        let settings = StoreSettings::load(&conf, PathBuf::from("/meta")).unwrap();
        let types: Vec<_> = settings.volumes.iter().map(|v| v.storage_type).collect();
        assert_eq!(types, [StorageType::Ssd, StorageType::Disk, StorageType::Archive]);
        assert_eq!(settings.volumes[0].root, PathBuf::from("/data/1"));
        assert_eq!(settings.volumes[1].reserved_bytes, Some(10 << 30));
        assert_eq!(settings.container_bytes_max, 5 << 30);
    }

    #[test]
    fn a_missing_directory_list_and_a_wrong_prefix_are_errors_that_name_the_key() {
        let mut conf = Configuration::default();
        let error = StoreSettings::load(&conf, PathBuf::new()).unwrap_err().to_string();
        assert!(error.contains(DATA_DIRS), "{error}");
        conf.set(DATA_DIRS, "[FLOPPY]/data");
        let error = StoreSettings::load(&conf, PathBuf::new()).unwrap_err().to_string();
        assert!(error.contains("[FLOPPY]/data"), "{error}");
    }

    #[test]
    fn uris_are_the_directories_they_mean_and_count_once() {
        let mut conf = Configuration::default();
        conf.set(DATA_DIRS, "[SSD]file:///data/1,/data/1/, file:/data/a%20b ,[archive]/data/2");
        conf.set(DATABASE_DIRS, "[SSD]file:///fast/1");
        conf.set(RESERVED, "file:///data/2:1GB");
        let settings = StoreSettings::load(&conf, PathBuf::from("/meta")).unwrap();
        let roots: Vec<_> = settings.volumes.iter().map(|v| v.root.to_str().unwrap()).collect();
        assert_eq!(roots, ["/data/1", "/data/a%20b", "/data/2"]);
        assert_eq!(settings.volumes[0].storage_type, StorageType::Ssd);
        assert_eq!(settings.volumes[2].reserved_bytes, Some(1 << 30));
        assert_eq!(settings.database_dirs, [PathBuf::from("/fast/1")]);
        for wrong in ["/", "file:relative", "[TAPE]/data"] {
            conf.set(DATA_DIRS, wrong);
            let error = StoreSettings::load(&conf, PathBuf::new()).unwrap_err().to_string();
            assert!(error.contains(wrong) && error.contains(DATA_DIRS), "{error}");
        }
    }
}
