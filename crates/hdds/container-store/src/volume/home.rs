//! Where the database of a disk lies.
//!
//! ```text
//!  <data disk>/hdds/<cluster>/<storage id>/container.db       beside the data, or
//!  <database disk>/db/VERSION                                 with hdds.datanode.container.db.dir
//!  <database disk>/db/<cluster>/<storage id>/container.db
//! ```
//! One that exists is used wherever it lies (`HddsVolume.loadDbStore`, `DbVolume`). A missing one is only
//! made where no container can have rows in it: an empty database would make containers look empty.

use std::path::{Path, PathBuf};

use ozone_host::{Entry, Host};

use super::database;
use super::format::{self, FormatError};

/// What the search needs to know of a disk.
pub(super) struct Disk<'a> {
    pub host: &'a Host,
    pub root: &'a Path,
    /// Where its containers and, without database disks, its database are.
    pub cluster_dir: &'a Path,
    pub storage_id: &'a str,
    /// Whether the volume was formatted during this start.
    pub is_new: bool,
    /// Disks for databases that must not be formatted.
    pub absent_dirs: &'a [PathBuf],
}

/// The `container.db` of a disk, which exists or is to be made; `disks` are those for databases.
pub(super) fn find(
    disk: &Disk<'_>,
    disks: &[PathBuf],
    cluster_id: &str,
    datanode: &str,
) -> Result<PathBuf, FormatError> {
    let mut usable = Vec::new();
    let mut unusable = None;
    for directory in disks {
        let db = directory.join("db");
        let opened = match disk.absent_dirs.contains(directory) {
            true => Err(FormatError::Absent { path: directory.clone() }),
            false => format::open_or_format(disk.host, &db, cluster_id, datanode),
        };
        match opened {
            Ok(_) => usable.push(db.join(cluster_id)),
            Err(error) => {
                tracing::error!(disk = %directory.display(), %error, "failed to open a database volume; it is not used");
                unusable = Some(error);
            }
        }
    }
    let at = |folder: &Path| folder.join(disk.storage_id).join("container.db");
    let beside = at(disk.cluster_dir);
    let locations = usable.iter().map(|folder| at(folder)).chain([beside.clone()]);
    let mut found = locations.filter(|path| database::exists(disk.host, path));
    if let Some(first) = found.next() {
        for other in found {
            tracing::warn!(used = %first.display(), unused = %other.display(), "found two databases for one volume");
        }
        return Ok(first);
    }
    if has_rows(disk.host, &disk.cluster_dir.join("current")) {
        let searched = usable.iter().map(|folder| at(folder)).chain([beside]).collect();
        return Err(FormatError::NoDatabase { root: disk.root.to_owned(), searched });
    }
    match (unusable, usable.iter().min_by_key(|folder| databases_in(disk.host, folder))) {
        // The database may be on the database volume that failed to open.
        (Some(error), _) if !disk.is_new => Err(error),
        (_, Some(folder)) => Ok(at(folder)),
        (Some(error), None) => Err(error),
        (None, None) => Ok(beside),
    }
}

fn databases_in(host: &Host, folder: &Path) -> usize {
    host.entries(folder).iter().filter(|entry| entry.name().starts_with("DS-")).count()
}

/// Whether a container below `current` needs the database of the disk: older ones have their own.
fn has_rows(host: &Host, current: &Path) -> bool {
    let has_own = |container: &Entry| {
        let files = host.entries(&container.path.join("metadata"));
        files.iter().any(|file| file.name().ends_with("-dn-container.db"))
    };
    let groups = host.entries(current);
    let mut containers = groups.iter().flat_map(|group| host.entries(&group.path));
    containers.any(|entry| entry.name().parse::<u64>().is_ok() && !has_own(&entry))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    struct Disks(tempfile::TempDir);

    impl Disks {
        fn new() -> Self {
            Self(tempfile::tempdir().unwrap())
        }

        fn path(&self, path: &str) -> PathBuf {
            self.0.path().join(path)
        }

        fn make(&self, path: &str) -> PathBuf {
            fs::create_dir_all(self.path(path)).unwrap();
            fs::write(self.path(path).join("CURRENT"), "").unwrap();
            self.path(path)
        }

        fn find(&self, storage_id: &str, databases: &[&str]) -> Result<PathBuf, FormatError> {
            let (root, cluster_dir) = (self.path("d1"), self.path("d1/hdds/CID-1"));
            let host = &Host::default();
            let disk = Disk {
                host,
                root: &root,
                cluster_dir: &cluster_dir,
                storage_id,
                is_new: false,
                absent_dirs: &[],
            };
            let databases: Vec<PathBuf> = databases.iter().map(|name| self.path(name)).collect();
            find(&disk, &databases, "CID-1", "dn")
        }
    }

    #[test]
    fn a_database_is_found_on_the_disk_where_it_was_made() {
        let disks = Disks::new();
        fs::create_dir_all(disks.path("d1/hdds/CID-1/current/containerDir0/7")).unwrap();
        let beside = disks.make("d1/hdds/CID-1/DS-1/container.db");
        assert_eq!(disks.find("DS-1", &["ssd1", "ssd2"]).unwrap(), beside);
        let own = disks.make("ssd2/db/CID-1/DS-1/container.db");
        assert_eq!(disks.find("DS-1", &["ssd1", "ssd2"]).unwrap(), own);
        assert!(disks.path("ssd1/db/VERSION").exists());
    }

    #[test]
    fn new_databases_spread_over_their_disks() {
        let disks = Disks::new();
        let first = disks.find("DS-1", &["ssd1", "ssd2"]).unwrap();
        assert_eq!(first, disks.path("ssd1/db/CID-1/DS-1/container.db"));
        disks.make("ssd1/db/CID-1/DS-1/container.db");
        let second = disks.find("DS-2", &["ssd1", "ssd2"]).unwrap();
        assert_eq!(second, disks.path("ssd2/db/CID-1/DS-2/container.db"));
        assert_eq!(disks.find("DS-3", &[]).unwrap(), disks.path("d1/hdds/CID-1/DS-3/container.db"));
    }

    #[test]
    fn a_disk_with_containers_and_no_database_is_rejected_by_name() {
        let disks = Disks::new();
        let container = disks.path("d1/hdds/CID-1/current/containerDir0/7/metadata");
        fs::create_dir_all(&container).unwrap();
        let error = disks.find("DS-1", &["ssd1"]).unwrap_err().to_string();
        for part in ["d1", "ssd1/db/CID-1/DS-1", "hdds.datanode.container.db.dir"] {
            assert!(error.contains(part), "{error}");
        }
        // One with a database of its own, from an older version, needs no other.
        fs::create_dir(container.join("7-dn-container.db")).unwrap();
        disks.find("DS-1", &["ssd1"]).unwrap();
    }

    #[test]
    fn a_database_disk_that_does_not_answer_is_not_replaced_by_another() {
        let disks = Disks::new();
        fs::write(disks.path("broken"), "").unwrap();
        disks.find("DS-1", &["broken", "ssd1"]).unwrap_err();
        let beside = disks.make("d1/hdds/CID-1/DS-1/container.db");
        assert_eq!(disks.find("DS-1", &["broken", "ssd1"]).unwrap(), beside);
    }
}
