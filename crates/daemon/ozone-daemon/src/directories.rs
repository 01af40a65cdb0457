//! Where a daemon keeps its metadata.

use std::path::{Path, PathBuf};
use std::time::SystemTime;

use anyhow::{Context, bail};
use ozone_config::Configuration;

use crate::{durable, location, permissions};

/// The metadata directory of every daemon.
const METADATA_DIRS: &str = "ozone.metadata.dirs";

/// The one directory of `key`, else of `ozone.metadata.dirs` (`ServerUtils.getDirectoryFromConfig`,
/// `getOzoneMetaDirPath`). It is created, and gets the permissions of `<key>.permissions`.
///
/// # Errors
/// Neither is set, more than one directory is named, or it cannot be created.
pub fn metadata_directory(conf: &Configuration, key: &str) -> anyhow::Result<PathBuf> {
    for key in [key, METADATA_DIRS] {
        let mut listed = conf.list(key)?;
        match listed.len() {
            0 => {}
            1 => {
                let path = location::directory(&listed.remove(0));
                durable::create_directory(&path)
                    .with_context(|| format!("{key}: failed to create {}", path.display()))?;
                permissions::restrict(&path, permissions::mode(conf, permissions_key(key))?);
                return Ok(path);
            }
            _ => bail!("{key} names {} directories; only one is supported", listed.len()),
        }
    }
    bail!("{METADATA_DIRS} must be set to a directory on a disk that survives restarts")
}

fn permissions_key(directory_key: &str) -> &'static str {
    match directory_key {
        "ozone.om.db.dirs" => "ozone.om.db.dirs.permissions",
        "ozone.scm.db.dirs" => "ozone.scm.db.dirs.permissions",
        _ => permissions::METADATA,
    }
}

/// Where a daemon keeps keys and certificates: below `hdds.metadata.dir`, else below its metadata directory.
///
/// # Errors
/// As [`metadata_directory`].
pub fn security_directory(conf: &Configuration, metadata: &Path) -> anyhow::Result<PathBuf> {
    let key = "hdds.metadata.dir";
    if conf.is_set(key) { metadata_directory(conf, key) } else { Ok(metadata.to_owned()) }
}

/// The kind of daemon, which determines the directory names of its Raft log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Component {
    /// The OM, whose default Raft directory is `om.ratis`.
    OzoneManager,
    /// SCM, whose default Raft directory is `scm.ratis`.
    Scm,
    /// A datanode, whose default Raft directory is `datanode.ratis`, or `dn.ratis` if Java Ozone has created it.
    Datanode,
}

impl Component {
    /// The folders below the metadata directory that may hold a log; a new one is made in the last. Java Ozone searches the same ones
    /// (`ServerUtils.findExistingRatisDirectory`), except for `datanode.ratis`.
    fn folders(self) -> &'static [&'static str] {
        match self {
            Self::OzoneManager => &["ratis", "om.ratis"],
            Self::Scm => &["scm-ha", "ratis", "scm.ratis"],
            Self::Datanode => &["ratis", "dn.ratis", "datanode.ratis"],
        }
    }
}

/// Returns the Raft log directory of `component` when none is configured. Clusters older than Ozone
/// 2.1 keep their existing directory.
///
/// If several exist, the most recently written one is used, because it matches the database.
///
/// # Errors
/// An existing directory cannot be read.
pub fn ratis_directory(metadata: &Path, component: Component) -> anyhow::Result<PathBuf> {
    let mut found: Option<(SystemTime, PathBuf)> = None;
    for folder in component.folders() {
        let path = metadata.join(folder);
        let written = last_written(&path).with_context(|| {
            format!("failed to read {}, which may hold a Raft log", path.display())
        })?;
        let Some(written) = written else { continue };
        match &found {
            Some((newest, chosen)) => {
                let (newer, older) =
                    if written > *newest { (&path, chosen) } else { (chosen, &path) };
                tracing::warn!(
                    newer = %newer.display(),
                    older = %older.display(),
                    "found two Raft logs; using the most recently written one. Java Ozone uses the one in the legacy \
                     directory unless the Ratis storage directory is configured"
                );
                if written > *newest {
                    found = Some((written, path));
                }
            }
            None => found = Some((written, path)),
        }
    }
    let last = component.folders().last().copied().unwrap_or_default();
    Ok(found.map_or_else(|| metadata.join(last), |(_, path)| path))
}

/// When the newest file of any group below `path` was written; `None` if there is nothing in it.
fn last_written(path: &Path) -> std::io::Result<Option<SystemTime>> {
    let mut newest = None;
    // `<folder>/<group>/current/<segment>` is as deep as it goes.
    let mut level = vec![path.to_owned()];
    for _ in 0..3 {
        let mut below = Vec::new();
        for directory in level {
            let entries = match std::fs::read_dir(&directory) {
                Ok(entries) => entries,
                Err(error) if error.kind() == std::io::ErrorKind::NotFound => continue,
                Err(error) => return Err(error),
            };
            for entry in entries {
                let entry = entry?;
                let metadata = entry.metadata()?;
                newest = newest.max(Some(metadata.modified()?));
                if metadata.is_dir() {
                    below.push(entry.path());
                }
            }
        }
        level = below;
    }
    Ok(newest)
}

/// Whether the disk of a directory lacks the space for a few log segments and a flush. `false` if that cannot be determined.
pub fn is_nearly_full(directory: &Path) -> bool {
    const AVAILABLE_BYTES_MIN: u64 = 64 << 20;
    ozone_host::Host::default()
        .capacity(directory)
        .is_ok_and(|it| it.available < AVAILABLE_BYTES_MIN)
}

/// Whether the file system of `directory` is down to the inodes that must stay free.
pub fn lacks_inodes(directory: &Path) -> bool {
    ozone_host::Host::default().inodes(directory).is_some_and(|inodes| inodes.spare() == 0)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn log(metadata: &Path, folder: &str, written: SystemTime) {
        let group = metadata.join(folder).join("group/current");
        std::fs::create_dir_all(&group).unwrap();
        let file = std::fs::File::create(group.join("log_inprogress_0")).unwrap();
        file.set_modified(written).unwrap();
        for directory in group.ancestors().take(2) {
            std::fs::File::open(directory).unwrap().set_modified(written).unwrap();
        }
    }

    fn chosen(metadata: &Path, component: Component) -> String {
        let path = ratis_directory(metadata, component).unwrap();
        path.strip_prefix(metadata).unwrap().display().to_string()
    }

    #[test]
    fn a_new_cluster_has_a_log_for_each_daemon() {
        let metadata = tempfile::tempdir().unwrap();
        std::fs::create_dir(metadata.path().join("ratis")).unwrap();
        assert_eq!(chosen(metadata.path(), Component::OzoneManager), "om.ratis");
        assert_eq!(chosen(metadata.path(), Component::Scm), "scm.ratis");
        assert_eq!(chosen(metadata.path(), Component::Datanode), "datanode.ratis");
    }

    #[test]
    fn a_cluster_of_an_older_version_goes_on_in_its_old_log() {
        let metadata = tempfile::tempdir().unwrap();
        let now = SystemTime::now();
        log(metadata.path(), "ratis", now);
        assert_eq!(chosen(metadata.path(), Component::OzoneManager), "ratis");
        assert_eq!(chosen(metadata.path(), Component::Scm), "ratis");
        log(metadata.path(), "scm-ha", now + Duration::from_secs(1));
        assert_eq!(chosen(metadata.path(), Component::Scm), "scm-ha");
        assert_eq!(chosen(metadata.path(), Component::Datanode), "ratis");
    }

    #[test]
    fn a_datanode_that_has_left_java_ozones_log_behind_keeps_its_own() {
        let metadata = tempfile::tempdir().unwrap();
        let now = SystemTime::now();
        log(metadata.path(), "dn.ratis", now - Duration::from_secs(60));
        log(metadata.path(), "datanode.ratis", now);
        assert_eq!(chosen(metadata.path(), Component::Datanode), "datanode.ratis");
    }

    #[test]
    fn of_two_logs_the_one_that_was_written_last_goes_on() {
        let metadata = tempfile::tempdir().unwrap();
        let now = SystemTime::now();
        log(metadata.path(), "ratis", now - Duration::from_secs(60));
        log(metadata.path(), "om.ratis", now);
        assert_eq!(chosen(metadata.path(), Component::OzoneManager), "om.ratis");
        log(metadata.path(), "ratis", now + Duration::from_secs(60));
        assert_eq!(chosen(metadata.path(), Component::OzoneManager), "ratis");
    }
}
