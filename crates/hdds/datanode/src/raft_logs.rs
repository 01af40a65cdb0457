//! The default Raft log directories, used if `hdds.container.ratis.datanode.storage.dir` is not
//! set.

use std::path::{Path, PathBuf};

use ozone_daemon::directories::{Component, ratis_directory};

/// The name of the Raft log directory on each data volume.
const FOLDER: &str = "raft-log";

/// Returns the default Raft log directories. A new datanode has one on each volume, so that
/// pipelines do not wait for each other, and the volumes alone have all acknowledged data. A datanode
/// that has begun with its log in the metadata directory, as under Java Ozone, keeps it there.
///
/// # Errors
/// A directory that may hold a log cannot be read.
pub fn directories(metadata: &Path, disks: &[PathBuf]) -> anyhow::Result<Vec<PathBuf>> {
    let on_disks: Vec<PathBuf> = disks.iter().map(|disk| disk.join(FOLDER)).collect();
    let began_so = on_disks.iter().any(|log| log.is_dir());
    let in_metadata = ratis_directory(metadata, Component::Datanode)?;
    let is_new = !in_metadata.exists() && disks.iter().all(|disk| !disk.join("hdds").exists());
    Ok(if began_so || is_new && !disks.is_empty() { on_disks } else { vec![in_metadata] })
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_new_datanode_has_a_log_on_each_disk_and_an_old_one_keeps_its_own() {
        let base = tempfile::tempdir().unwrap();
        let metadata = base.path().join("meta");
        let disks = ["a", "b"].map(|name| base.path().join(name));
        let found = |disks: &[PathBuf]| directories(&metadata, disks).unwrap();
        let in_metadata = [metadata.join("datanode.ratis")];
        assert_eq!(found(&disks[..1]), [disks[0].join(FOLDER)]);
        let spread = disks.clone().map(|disk| disk.join(FOLDER));
        assert_eq!(found(&disks), spread);

        fs::create_dir_all(disks[1].join("hdds")).unwrap();
        assert_eq!(found(&disks), in_metadata, "it holds data, and had its log elsewhere");
        fs::create_dir_all(&spread[0]).unwrap();
        assert_eq!(found(&disks), spread, "one of the disks does not answer");

        fs::remove_dir_all(&disks[0]).unwrap();
        fs::remove_dir_all(&disks[1]).unwrap();
        fs::create_dir_all(&in_metadata[0]).unwrap();
        assert_eq!(found(&disks), in_metadata);
    }

    #[test]
    fn the_log_that_java_ozone_has_left_is_found() {
        let base = tempfile::tempdir().unwrap();
        let (of_java, disk) = (base.path().join("dn.ratis"), base.path().join("disk"));
        fs::create_dir_all(of_java.join("group/current")).unwrap();
        fs::create_dir_all(disk.join("hdds")).unwrap();
        assert_eq!(directories(base.path(), &[disk]).unwrap(), [of_java]);
    }
}
