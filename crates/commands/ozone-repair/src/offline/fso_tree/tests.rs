use std::path::Path;

use om_core::key::location_list;
use om_proto::{DirectoryInfo, KeyInfo, KeyLocation, VolumeInfo};
use ozone_db::Range;
use ozone_db_rocks::RocksSettings;

use super::super::output_of;
use super::*;

const VOLUME: u64 = 1;
const BUCKET: u64 = 2;

fn directory(batch: &mut Batch, parent_id: u64, name: &str, object_id: u64) {
    let info = DirectoryInfo { name: name.to_owned(), parent_id, object_id, ..Default::default() };
    tables::DIRECTORY.def.put(batch, &tables::path_key(VOLUME, BUCKET, parent_id, name), &info);
}

/// A file of 10 bytes in one block. Its value claims that it is in the root.
fn file(batch: &mut Batch, parent: u64, name: &str, block: i64) {
    let mut location = KeyLocation { length: 10, ..KeyLocation::default() };
    location.block_id.container_block_id.local_id = block;
    let info = KeyInfo {
        key_name: name.to_owned(),
        data_size: 10,
        parent_id: Some(BUCKET),
        object_id: Some(block.cast_unsigned()),
        key_location_list: vec![location_list(0, vec![location])],
        r#type: 1,
        factor: Some(3),
        ..KeyInfo::default()
    };
    tables::FILE.def.put(batch, &tables::path_key(VOLUME, BUCKET, parent, name), &info);
}

/// A bucket with reachable rows, a deleted tree, an orphaned tree and a cycle; and what `more` adds.
fn database(more: impl FnOnce(&mut Batch)) -> tempfile::TempDir {
    let (home, mut rows) = (tempfile::tempdir().unwrap(), Batch::default());
    let batch = &mut rows;
    batch.put(tables::TRANSACTION_INFO, tables::TRANSACTION_INFO_KEY, "1#500");
    let volume =
        VolumeInfo { volume: "v".to_owned(), object_id: Some(VOLUME), ..Default::default() };
    tables::VOLUME.def.put(batch, &tables::volume_key("v"), &volume);
    let bucket = BucketInfo {
        volume_name: "v".to_owned(),
        bucket_name: "b".to_owned(),
        object_id: Some(BUCKET),
        bucket_layout: Some(BucketLayoutProto::FileSystemOptimized.into()),
        ..BucketInfo::default()
    };
    tables::BUCKET.def.put(batch, &tables::bucket_key("v", "b"), &bucket);
    directory(batch, BUCKET, "reachable", 10);
    file(batch, BUCKET, "f", 101);
    file(batch, 10, "f", 102);
    let deleted = KeyInfo { object_id: Some(20), ..KeyInfo::default() };
    tables::DELETED_DIRECTORY.def.put(batch, &b"/1/2/2/deleted/20".to_vec(), &deleted);
    directory(batch, 20, "pending", 21);
    file(batch, 21, "f", 103);
    // The id of this parent begins with that of a reachable directory.
    directory(batch, 100, "orphan", 30);
    file(batch, 100, "f", 104);
    file(batch, 30, "f", 105);
    directory(batch, 40, "cycle", 40);
    more(batch);
    let store =
        RocksStore::open(&home.path().join("om.db"), &tables::ALL, &RocksSettings::default());
    store.unwrap().write(rows, Durability::Synced).unwrap();
    home
}

fn run(home: &Path, dry_run: bool) -> anyhow::Result<String> {
    let mode = Mode { dry_run, force: false };
    let args =
        FsoTreeArgs { db: home.join("om.db"), volume: Some("/v".to_owned()), bucket: None, mode };
    output_of(mode, |repair| repair_trees(&args, repair))
}

/// Every row, as `table key` and value.
fn rows(db: &Path) -> Vec<(String, Vec<u8>)> {
    let (store, mut rows) =
        (database::inspect(db, tables::ALL[0], &tables::ALL).unwrap(), Vec::new());
    for table in tables::ALL {
        let visit = &mut |key: &[u8], value: &[u8]| {
            rows.push((format!("{table} {}", key.escape_ascii()), value.to_vec()));
            ControlFlow::Continue(())
        };
        store.visit(table, Range::ALL, visit).unwrap();
    }
    rows
}

#[test]
fn only_orphans_are_deleted_and_equal_members_stay_equal() {
    let (home, peer) = (database(|_| ()), database(|_| ()));
    let db = home.path().join("om.db");
    let before = rows(&db);
    let report = "Reachable:\n\tDirectories: 1\n\tFiles: 2\n\tBytes: 20\n\
                  Unreachable (Pending to delete):\n\tDirectories: 1\n\tFiles: 1\n\tBytes: 10\n\
                  Unreferenced (Orphaned):\n\tDirectories: 2\n\tFiles: 2\n\tBytes: 20";
    let output = run(home.path(), true).unwrap();
    assert!(output.contains(report) && output.contains("(t:1, i:500)"), "{output}");
    assert_eq!((rows(&db), home.path().read_dir().unwrap().count()), (before.clone(), 1));

    let output = run(home.path(), false).unwrap();
    let kept = output.lines().find_map(|line| line.strip_prefix("Keeping ")?.split_once(" as "));
    assert_eq!(rows(Path::new(kept.unwrap().1)), before);
    let after = rows(&db);
    let names: Vec<&str> = after.iter().map(|(name, _)| name.as_str()).collect();
    let expected = [
        "fileTable /1/2/10/f",
        "fileTable /1/2/2/f",
        "fileTable /1/2/21/f",
        "directoryTable /1/2/2/reachable",
        "directoryTable /1/2/20/pending",
        "deletedTable /v/b/f/104",
        "deletedTable /v/b/f/105",
        "deletedDirectoryTable /1/2/100/orphan/30",
        "deletedDirectoryTable /1/2/2/deleted/20",
        "deletedDirectoryTable /1/2/40/cycle/40",
    ];
    assert_eq!(names[2..names.len() - 1], expected);
    run(peer.path(), false).unwrap();
    assert_eq!(rows(&peer.path().join("om.db")), after);
    assert!(!run(home.path(), false).unwrap().contains("Keeping"));
}

#[test]
fn a_bucket_stays_as_it_is_if_reachable_data_or_a_snapshot_could_lose_something() {
    let shared_id = database(|batch| directory(batch, 100, "twin", 10));
    let shared_block = database(|batch| file(batch, 100, "twin", 102));
    let corrupt =
        database(|batch| batch.put(tables::DIRECTORY.def.name, "/1/2/2/bad", &b"\xff"[..]));
    let snapshot = database(|batch| batch.put(tables::SNAPSHOT_INFO, "/v/b/s", ""));
    for (home, succeeds) in
        [(shared_id, false), (shared_block, false), (corrupt, false), (snapshot, true)]
    {
        let before = rows(&home.path().join("om.db"));
        assert_eq!(run(home.path(), false).is_ok(), succeeds);
        assert_eq!(rows(&home.path().join("om.db")), before);
    }
}
