//! Recovers from a torn append to RocksDB's manifest.
//!
//! After a power cut, a file can have its new length while its last sectors still read as zeros.
//! RocksDB ignores a last record that is cut short, but takes one that ends in zeros for corruption.
//! Other damage stays an error, since dropping a record that was synced would lose rows.

use std::fs::{self, File};
use std::io;
use std::path::Path;

use crate::column_families;

const SECTOR_BYTES: usize = 512;

/// Removes the sectors of zeros at the end of the manifest of `database`, if that makes it readable.
pub(crate) fn truncate_torn_tail(database: &Path) -> io::Result<()> {
    let current = fs::read_to_string(database.join("CURRENT"))?;
    let Some(Ok(number)) = current.trim_end().strip_prefix("MANIFEST-").map(str::parse::<u64>)
    else {
        return Ok(());
    };
    let path = database.join(format!("MANIFEST-{number:06}"));
    let bytes = fs::read(&path)?;
    let Some(last) = bytes.iter().rposition(|&byte| byte != 0) else { return Ok(()) };
    let length = (last + 1).next_multiple_of(SECTOR_BYTES);
    if length >= bytes.len() {
        return Ok(());
    }
    let file = File::options().write(true).open(&path)?;
    file.set_len(length as u64)?;
    if column_families(database).is_err() {
        return file.set_len(bytes.len() as u64);
    }
    tracing::warn!(path = %path.display(), length, "truncated a torn record at the end of the manifest");
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use ozone_db::{Batch, DbError, Durability, Store};

    use super::*;
    use crate::{RocksSettings, RocksStore};

    fn open(database: &Path) -> Result<RocksStore, DbError> {
        RocksStore::open(database, &["table"], &RocksSettings::default())
    }

    /// Flushes a row, and returns the manifest with a further record whose last sectors are zeros.
    fn torn_manifest(database: &Path) -> (PathBuf, Vec<u8>) {
        let (store, mut batch) = (open(database).unwrap(), Batch::default());
        batch.put("table", "key", "value");
        store.write(batch, Durability::Memory).unwrap();
        store.flush().unwrap();
        drop(store);
        let path = database.join(fs::read_to_string(database.join("CURRENT")).unwrap().trim_end());
        let mut bytes = fs::read(&path).unwrap();
        // A checksum, a length of 1,024, and the type of an unfragmented record.
        bytes.extend([9, 9, 9, 9, 0, 4, 1]);
        let end = bytes.len() + 1024;
        bytes.resize(bytes.len().next_multiple_of(SECTOR_BYTES), 9);
        bytes.resize(end, 0);
        (path, bytes)
    }

    #[test]
    fn a_database_with_a_torn_manifest_opens_with_its_rows() {
        let dir = tempfile::tempdir().unwrap();
        let (path, bytes) = torn_manifest(dir.path());
        fs::write(path, bytes).unwrap();
        assert!(column_families(dir.path()).is_err());
        assert_eq!(open(dir.path()).unwrap().get("table", b"key").unwrap().unwrap(), "value");
    }

    #[test]
    fn a_manifest_with_other_damage_is_rejected_and_unchanged() {
        let dir = tempfile::tempdir().unwrap();
        let (path, torn) = torn_manifest(dir.path());
        for offset in [10, torn.len() - 1] {
            let mut bytes = torn.clone();
            bytes[offset] ^= 1;
            fs::write(&path, &bytes).unwrap();
            assert!(open(dir.path()).is_err_and(|error| error.is_lasting()));
            assert_eq!(fs::read(&path).unwrap(), bytes);
        }
    }
}
