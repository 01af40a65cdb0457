//! Snapshots of a pipeline: `sm/snapshot.<term>_<index>`, the containers and their BCSIDs.
//!
//! The containers themselves are the state and are always on disk; the file only says up to where
//! the log is contained in them, and which containers must be there.

use std::io;
use std::path::{Path, PathBuf};

use hdds_proto::datanode::Container2BcsidMapProto;
use multiraft::TermIndex;
use ozone_host::Host;
use prost::Message;

/// The number of snapshots kept per pipeline (`hdds.ratis.server.num.snapshots.retained`).
const SNAPSHOTS_RETAINED: usize = 5;
/// Maximum size of a snapshot file, in bytes.
const SNAPSHOT_BYTES_MAX: u64 = 256 << 20;

/// The newest readable snapshot.
pub fn newest(host: &Host, directory: &Path) -> Option<(TermIndex, Container2BcsidMapProto)> {
    list(host, directory).into_iter().rev().find_map(|(at, path)| match read(host, &path) {
        Ok(map) => Some((at, map)),
        Err(error) => {
            tracing::warn!(path = %path.display(), %error, "failed to read a Raft snapshot; trying an older one");
            None
        }
    })
}

fn read(host: &Host, path: &Path) -> io::Result<Container2BcsidMapProto> {
    if host.metadata(path)?.len > SNAPSHOT_BYTES_MAX {
        return Err(io::Error::new(io::ErrorKind::InvalidData, "the file is too large"));
    }
    let bytes = host.read(path)?;
    Container2BcsidMapProto::decode(bytes.as_slice())
        .map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
}

/// Writes a snapshot and removes old ones.
///
/// # Errors
/// I/O failed.
pub fn write(
    host: &Host,
    directory: &Path,
    at: TermIndex,
    map: &Container2BcsidMapProto,
) -> io::Result<()> {
    let path = directory.join(format!("snapshot.{}_{}", at.term, at.index));
    host.replace(&path, &path.with_extension("tmp"), &map.encode_to_vec())?;
    let all = list(host, directory);
    for (_, old) in all.iter().take(all.len().saturating_sub(SNAPSHOTS_RETAINED)) {
        // An old snapshot that stays does no harm.
        let _ = host.remove_file(old);
        let _ = host.remove_file(&old.with_extension(format!("{}.md5", extension(old))));
    }
    Ok(())
}

fn extension(path: &Path) -> String {
    path.extension().unwrap_or_default().to_string_lossy().into_owned()
}

/// Lists the snapshot files in a directory, oldest first.
fn list(host: &Host, directory: &Path) -> Vec<(TermIndex, PathBuf)> {
    let mut found: Vec<_> = host
        .entries(directory)
        .into_iter()
        .filter_map(|entry| {
            let (term, index) = entry.name().strip_prefix("snapshot.")?.split_once('_')?;
            let at = TermIndex { term: term.parse().ok()?, index: index.parse().ok()? };
            Some((at, entry.path))
        })
        .collect();
    found.sort_by_key(|(at, _)| *at);
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    #[test]
    fn the_newest_readable_snapshot_counts_and_old_ones_go() {
        let dir = tempfile::tempdir().unwrap();
        assert!(newest(&Host::default(), dir.path()).is_none());
        for index in 1..=9 {
            let map = Container2BcsidMapProto { container2_bcsid: [(1, index)].into() };
            let at = TermIndex { term: 2, index: index.cast_unsigned() };
            write(&Host::default(), dir.path(), at, &map).unwrap();
        }
        assert_eq!(list(&Host::default(), dir.path()).len(), SNAPSHOTS_RETAINED);
        let (at, map) = newest(&Host::default(), dir.path()).unwrap();
        assert_eq!((at.index, map.container2_bcsid[&1]), (9, 9));
        fs::write(dir.path().join("snapshot.3_10"), [0xff; 9]).unwrap();
        assert_eq!(newest(&Host::default(), dir.path()).unwrap().0.index, 9);
    }
}
