//! `VERSION` of a disk: which cluster and datanode it belongs to (`HddsVolume`, `DatanodeVersionFile`).

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use ozone_daemon::properties;
use ozone_db::DbError;
use ozone_host::{Host, Kind};
use thiserror::Error;
use uuid::Uuid;

/// Layout of the data, unrelated to the layout of the software.
const DATA_LAYOUT_VERSION: &str = "1";
/// `HDDSLayoutFeature.SCM_HA`: folders on disks are named after the cluster.
const LAYOUT_SCM_HA: u32 = 2;

/// The identity of a volume, from its `VERSION` file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Version {
    /// The volume's storage id, in the form `DS-<uuid>`.
    pub storage_id: String,
    /// The cluster id, in the form `CID-<uuid>`.
    pub cluster_id: String,
    /// The UUID of the datanode that owns the volume.
    pub datanode: String,
}

/// The reason why a volume cannot be opened or formatted.
#[derive(Debug, Error)]
pub enum FormatError {
    /// A file or directory of the volume cannot be read or written.
    #[error("{path}: {source}")]
    Io {
        /// The path on which I/O failed.
        path: PathBuf,
        /// The underlying I/O error.
        source: io::Error,
    },
    /// The volume belongs to another cluster or datanode.
    #[error(
        "{path} has {key}={found} but {expected} is expected; check whether it is another node's disk"
    )]
    Foreign {
        /// The `VERSION` file.
        path: PathBuf,
        /// The name of the mismatched property.
        key: &'static str,
        /// The value in the `VERSION` file.
        found: String,
        /// The value that this datanode expects.
        expected: String,
    },
    /// The directory was a volume and is now empty, so its disk may not be mounted.
    #[error("{path} was a volume of this datanode and is empty; its disk may not be mounted")]
    Absent {
        /// The empty directory.
        path: PathBuf,
    },
    /// Data without `VERSION`.
    #[error("{path} holds data but no VERSION file; move it away or restore the file")]
    Inconsistent {
        /// The directory that lacks `VERSION`.
        path: PathBuf,
    },
    /// `VERSION` is corrupt and the storage id cannot be recovered.
    #[error(
        "{path} is corrupt and the volume's storageID cannot be recovered; write it into the file: it is the name (DS-...) of the directory that holds container.db"
    )]
    Corrupt {
        /// The `VERSION` file.
        path: PathBuf,
    },
    /// The volume has several directories, but none for this cluster.
    #[error(
        "{path} is missing, but other directories exist; check whether it is another cluster's disk"
    )]
    NoClusterDir {
        /// The expected path of the cluster's directory.
        path: PathBuf,
    },
    /// Containers without their block table.
    #[error(
        "{root} holds containers, but their database is at none of {searched:?}; restore it, or add its disk to hdds.datanode.container.db.dir"
    )]
    NoDatabase {
        /// The volume's root directory.
        root: PathBuf,
        /// The paths that were searched for the database.
        searched: Vec<PathBuf>,
    },
    /// The block table does not open.
    #[error("{path}: {source}")]
    Database {
        /// The directory in which the database failed to open.
        path: PathBuf,
        /// The underlying database error.
        source: DbError,
    },
}

/// Reads `VERSION` in `hdds`, or formats an empty volume. A torn file is rebuilt: cluster and
/// datanode come from the caller, and the storage id from the directory named after it.
pub fn open_or_format(
    host: &Host,
    hdds: &Path,
    cluster_id: &str,
    datanode: &str,
) -> Result<Version, FormatError> {
    let path = hdds.join("VERSION");
    let io = |source| FormatError::Io { path: path.clone(), source };
    let version = |storage_id: String| Version {
        storage_id,
        cluster_id: cluster_id.to_owned(),
        datanode: datanode.to_owned(),
    };
    match host.read(&path) {
        Ok(bytes) => {
            let text = String::from_utf8_lossy(&bytes);
            let properties = properties::parse(&text);
            let value = |key: &str| properties.get(key).cloned().unwrap_or_default();
            // The last line may have been cut anywhere.
            let is_cut = !text.ends_with('\n');
            let mut is_whole = true;
            for (key, expected) in [("clusterID", cluster_id), ("datanodeUuid", datanode)] {
                let found = value(key);
                is_whole &= found == expected;
                let is_beginning = is_cut && expected.starts_with(&found);
                if found != expected && !found.is_empty() && !is_beginning {
                    let expected = expected.to_owned();
                    return Err(FormatError::Foreign { path, key, found, expected });
                }
            }
            let storage_id = value("storageID");
            let is_known = is_storage_id(&storage_id) || (!is_cut && !storage_id.is_empty());
            if is_whole && is_known {
                return Ok(version(storage_id));
            }
            let storage_id = match is_known {
                true => storage_id,
                false => known_storage_id(host, hdds, cluster_id)
                    .ok_or_else(|| FormatError::Corrupt { path: path.clone() })?,
            };
            tracing::warn!(path = %path.display(), storage_id, "rebuilt a corrupt VERSION file");
            let version = version(storage_id);
            write(host, &path, &version).map_err(io)?;
            return Ok(version);
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        Err(error) => return Err(io(error)),
    }
    host.create_dir_durably(hdds).map_err(io)?;
    for entry in host.read_dir(hdds).map_err(io)? {
        // A first start that was interrupted leaves at most the draft of the file.
        if entry.path != path.with_extension("tmp") || entry.kind != Kind::File {
            return Err(FormatError::Inconsistent { path: hdds.to_owned() });
        }
    }
    let version = version(new_storage_id(host));
    write(host, &path, &version).map_err(io)?;
    Ok(version)
}

fn write(host: &Host, path: &Path, version: &Version) -> io::Result<()> {
    let now = host.wall_millis();
    let pairs: BTreeMap<String, String> = [
        ("storageID", version.storage_id.clone()),
        ("clusterID", version.cluster_id.clone()),
        ("datanodeUuid", version.datanode.clone()),
        ("ctime", now.to_string()),
        ("layOutVersion", DATA_LAYOUT_VERSION.to_owned()),
    ]
    .into_iter()
    .map(|(key, value)| (key.to_owned(), value))
    .collect();
    host.replace(path, &path.with_extension("tmp"), properties::format(&pairs).as_bytes())
}

fn new_storage_id(host: &Host) -> String {
    format!("DS-{}", uuid::Builder::from_random_bytes(host.random_bytes()).into_uuid())
}

fn is_storage_id(text: &str) -> bool {
    text.strip_prefix("DS-").is_some_and(|id| Uuid::try_parse(id).is_ok())
}

/// Recovers a lost storage id from the name of the database's directory, or generates one if the
/// volume has no containers. Returns `None` if the id cannot be determined.
fn known_storage_id(host: &Host, hdds: &Path, cluster_id: &str) -> Option<String> {
    let names = |folder: &Path| -> Vec<String> {
        host.entries(folder).iter().map(|entry| entry.name().to_owned()).collect()
    };
    let cluster_dir = hdds.join(cluster_id);
    let mut ids: Vec<String> =
        names(&cluster_dir).into_iter().filter(|name| is_storage_id(name)).collect();
    if ids.is_empty() {
        return names(&cluster_dir.join("current")).is_empty().then(|| new_storage_id(host));
    }
    if ids.len() > 1 {
        ids.retain(|id| super::database::exists(host, &cluster_dir.join(id).join("container.db")));
    }
    (ids.len() == 1).then(|| ids.remove(0))
}

/// The folder of a cluster on a disk. Disks that are older than SCM HA have one named after their SCM
/// instead: the cluster's becomes a link to it once the layout allows (`VersionedDatanodeFeatures.ScmHA`).
pub fn cluster_dir(
    host: &Host,
    hdds: &Path,
    cluster_id: &str,
    layout: u32,
) -> Result<PathBuf, FormatError> {
    let own = hdds.join(cluster_id);
    let io = |source| FormatError::Io { path: own.clone(), source };
    if host.exists(&own) {
        return Ok(own);
    }
    let entries = host.read_dir(hdds).map_err(io)?.into_iter();
    let mut folders: Vec<_> = entries.map(|it| it.path).filter(|path| host.is_dir(path)).collect();
    match (folders.pop(), folders.is_empty()) {
        (None, _) => Ok(own),
        (Some(old), true) if layout < LAYOUT_SCM_HA => Ok(old),
        (Some(old), true) => {
            let name = old.file_name().unwrap_or_default();
            std::os::unix::fs::symlink(name, &own)
                .and_then(|()| host.sync_dir(hdds))
                .map_err(io)?;
            tracing::info!(link = %own.display(), to = %old.display(), "linked the cluster directory of a volume from an older version");
            Ok(own)
        }
        (Some(_), false) => Err(FormatError::NoClusterDir { path: own }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    #[test]
    fn a_new_disk_is_formatted_once_and_rejects_other_owners() {
        let dir = tempfile::tempdir().unwrap();
        let hdds = dir.path().join("hdds");
        let first = open_or_format(&Host::default(), &hdds, "CID-1", "dn").unwrap();
        assert!(first.storage_id.starts_with("DS-"));
        assert_eq!(open_or_format(&Host::default(), &hdds, "CID-1", "dn").unwrap(), first);
        for (cluster, datanode) in [("CID-2", "dn"), ("CID-1", "other")] {
            let error = open_or_format(&Host::default(), &hdds, cluster, datanode).unwrap_err();
            assert!(matches!(error, FormatError::Foreign { .. }), "{error}");
        }
        fs::remove_file(hdds.join("VERSION")).unwrap();
        fs::create_dir(hdds.join("CID-1")).unwrap();
        let error = open_or_format(&Host::default(), &hdds, "CID-1", "dn").unwrap_err();
        assert!(matches!(error, FormatError::Inconsistent { .. }), "{error}");
    }

    #[test]
    fn a_first_start_that_was_interrupted_is_gone_on_with_and_data_are_never_taken_for_it() {
        let dir = tempfile::tempdir().unwrap();
        let hdds = dir.path().join("hdds");
        let draft = hdds.join("VERSION.tmp");
        fs::create_dir(&hdds).unwrap();
        fs::write(&draft, "clusterID=CI").unwrap();
        open_or_format(&Host::default(), &hdds, "CID-1", "dn").unwrap();
        assert!(!draft.exists());

        fs::remove_file(hdds.join("VERSION")).unwrap();
        fs::write(&draft, "clusterID=CI").unwrap();
        fs::write(hdds.join("precious"), "").unwrap();
        let error = open_or_format(&Host::default(), &hdds, "CID-1", "dn").unwrap_err();
        assert!(matches!(error, FormatError::Inconsistent { .. }), "{error}");
        assert_eq!(fs::read_dir(&hdds).unwrap().count(), 2, "left as it was");
    }

    #[test]
    fn what_a_crash_tore_from_the_file_is_rewritten_where_it_is_known() {
        let dir = tempfile::tempdir().unwrap();
        let hdds = dir.path().join("hdds");
        let first = open_or_format(&Host::default(), &hdds, "CID-1", "dn").unwrap();
        let whole = fs::read_to_string(hdds.join("VERSION")).unwrap();
        let home = hdds.join("CID-1").join(&first.storage_id);
        fs::create_dir_all(&home).unwrap();
        fs::create_dir_all(hdds.join("CID-1/current/containerDir0")).unwrap();
        let cuts = (0..whole.len()).map(|at| whole[..at].to_owned());
        for torn in cuts.chain(["\0".repeat(whole.len()), "#only a date\n".to_owned()]) {
            fs::write(hdds.join("VERSION"), &torn).unwrap();
            assert_eq!(
                open_or_format(&Host::default(), &hdds, "CID-1", "dn").unwrap(),
                first,
                "{torn:?}"
            );
        }
        let again = fs::read_to_string(hdds.join("VERSION")).unwrap();
        assert_eq!(properties::parse(&again).len(), 5);
        // Now nothing tells the name any more.
        fs::remove_dir(home).unwrap();
        fs::write(hdds.join("VERSION"), "").unwrap();
        let error = open_or_format(&Host::default(), &hdds, "CID-1", "dn").unwrap_err();
        assert!(matches!(error, FormatError::Corrupt { .. }), "{error}");
        assert_eq!(fs::read(hdds.join("VERSION")).unwrap(), b"", "left as it was");
    }

    #[test]
    fn a_disk_from_before_scm_ha_keeps_its_folder_until_the_layout_allows_a_link() {
        let dir = tempfile::tempdir().unwrap();
        let hdds = dir.path();
        assert_eq!(cluster_dir(&Host::default(), hdds, "CID-1", 10).unwrap(), hdds.join("CID-1"));
        let old = hdds.join("7c4c1a5e-0000-4000-8000-1c1c1c1c1c1c");
        fs::create_dir_all(old.join("current/containerDir0/1")).unwrap();
        assert_eq!(cluster_dir(&Host::default(), hdds, "CID-1", 1).unwrap(), old);
        assert!(!hdds.join("CID-1").exists());
        assert_eq!(cluster_dir(&Host::default(), hdds, "CID-1", 2).unwrap(), hdds.join("CID-1"));
        assert!(hdds.join("CID-1/current/containerDir0/1").exists());
        assert_eq!(fs::read_link(hdds.join("CID-1")).unwrap(), Path::new(old.file_name().unwrap()));
        fs::remove_file(hdds.join("CID-1")).unwrap();
        fs::create_dir(hdds.join("another")).unwrap();
        assert!(matches!(
            cluster_dir(&Host::default(), hdds, "CID-1", 10),
            Err(FormatError::NoClusterDir { .. })
        ));
    }
}
