//! Manual compaction of one column family.

use rust_rocksdb::{BottommostLevelCompaction, ColumnFamily, CompactOptions, DB};

/// Compacts all levels, the last included.
pub(crate) fn compact(db: &DB, table: &ColumnFamily) -> Result<(), String> {
    let mut options = CompactOptions::default();
    options.set_bottommost_level_compaction(BottommostLevelCompaction::ForceOptimized);
    // Writers would stall while automatic compactions wait.
    options.set_exclusive_manual_compaction(false);
    // RocksDB's C interface drops the status of a compaction, but a failure is counted.
    let failures = || db.property_int_value("rocksdb.background-errors").map_err(|e| e.to_string());
    let before = failures()?;
    db.compact_range_cf_opt(table, None::<&[u8]>, None::<&[u8]>, &options);
    if failures()? > before {
        return Err("compaction failed; the file LOG of the database has the cause".to_owned());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use ozone_db::{Batch, Durability, Store};

    use crate::{RocksSettings, RocksStore};

    #[test]
    fn a_compaction_frees_the_space_of_removed_rows_and_reports_a_corrupt_file() {
        let home = tempfile::tempdir().unwrap();
        let open = || RocksStore::open(home.path(), &["a"], &RocksSettings::default()).unwrap();
        let files = || {
            let paths = home.path().read_dir().unwrap().map(|file| file.unwrap().path());
            paths.filter(|path| path.extension().is_some_and(|it| it == "sst")).collect::<Vec<_>>()
        };
        let remove_from = |store: &RocksStore, first: u32| {
            let mut batch = Batch::default();
            batch.delete_range("a", first.to_be_bytes().to_vec(), vec![0xff]);
            store.write(batch, Durability::Synced).unwrap();
        };
        let (store, mut batch) = (open(), Batch::default());
        (0..20_000_u32).for_each(|n| batch.put("a", n.to_be_bytes().to_vec(), n.to_string()));
        store.write(batch, Durability::Logged).unwrap();
        store.flush().unwrap();
        let full = files()[0].metadata().unwrap().len();
        remove_from(&store, 5_000);
        store.compact("a").unwrap();
        drop(store);
        let [file] = &files()[..] else { panic!("{:?}", files()) };
        let mut bytes = std::fs::read(file).unwrap();
        assert!((bytes.len() as u64) < full / 2);

        bytes[10_000] ^= 1;
        std::fs::write(file, bytes).unwrap();
        let store = open();
        remove_from(&store, 4_999);
        store.compact("a").unwrap_err();
    }
}
