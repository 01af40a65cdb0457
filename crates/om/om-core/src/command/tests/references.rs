//! The scan of all references to blocks.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use BucketLayoutProto::{FileSystemOptimized, Legacy, ObjectStore};
use om_proto::fsck::{Inconsistency, InconsistencyKind, Referrer, ReferrerKind, Scope};

use super::snapshots::cluster::{Cluster, blocks_of, delete_snapshot};
use super::*;
use crate::FeatureLevel;
use crate::rules::references::{Sink, scan};

#[derive(Default)]
struct Found {
    referrers: Vec<Referrer>,
    problems: Vec<String>,
    inconsistencies: Vec<Inconsistency>,
    /// The checkpoints of snapshots, by snapshot id.
    checkpoints: BTreeMap<String, Arc<TableCache>>,
}

impl Sink for Found {
    fn referrer(&mut self, referrer: Referrer) -> ControlFlow<()> {
        self.referrers.push(referrer);
        ControlFlow::Continue(())
    }

    fn problem(&mut self, message: String) {
        self.problems.push(message);
    }

    fn inconsistency(&mut self, found: Inconsistency) {
        self.inconsistencies.push(found);
    }

    fn open_snapshot(&mut self, id: &str) -> Result<Arc<TableCache>, String> {
        self.checkpoints.get(id).cloned().ok_or_else(|| "no such directory".to_owned())
    }
}

impl Found {
    fn scan(mut self, om: &Om, [volume, bucket, key]: [&str; 3]) -> Result<Self, Status> {
        let scope = Scope { volume: volume.into(), bucket: bucket.into(), key: key.into() };
        scan(&om.ns(), &scope, &mut self).map_err(|failure| failure.into_error().status)?;
        Ok(self)
    }

    /// Kind and path of what refers to each block, by local id.
    fn blocks(&self) -> Vec<(i64, ReferrerKind, &str)> {
        let each = self.referrers.iter().flat_map(|one| {
            one.blocks.iter().map(|block| (block.local_id, one.kind(), one.path.as_str()))
        });
        let mut blocks: Vec<_> = each.collect();
        blocks.sort_by_key(|(id, ..)| *id);
        blocks
    }
}

fn everything(om: &Om) -> Found {
    Found::default().scan(om, [""; 3]).unwrap()
}

/// The inconsistencies of the bucket, which every scope that covers it must agree on.
fn inconsistencies(om: &Om) -> Vec<(InconsistencyKind, String)> {
    let all = everything(om).inconsistencies;
    for scope in [["vol", "", ""], ["vol", "buck", ""]] {
        assert_eq!(Found::default().scan(om, scope).unwrap().inconsistencies, all);
    }
    all.iter().map(|it| (it.kind(), format!("{}: {}", it.path, it.detail))).collect()
}

/// The blocks that a scan of a consistent namespace reports as readable.
pub(super) fn readable_blocks(cluster: &Cluster, scope: [&str; 3]) -> BTreeSet<i64> {
    let open = |id: &String| (id.clone(), cluster.open(id).unwrap());
    let checkpoints = cluster.checkpoints.keys().map(open).collect();
    let found = Found { checkpoints, ..Found::default() }.scan(&cluster.om, scope).unwrap();
    assert_eq!((&found.problems[..], &found.inconsistencies[..]), (&[][..], &[][..]));
    found.blocks().iter().filter(|(_, kind, _)| kind.is_readable()).map(|(id, ..)| *id).collect()
}

#[test]
fn keys_open_keys_parts_and_deleted_keys_refer_to_their_blocks_in_every_layout() {
    for layout in [FileSystemOptimized, ObjectStore, Legacy] {
        let mut om = Om::with_bucket(layout);
        om.put("dir/key", 10);
        om.put("dir/key", 20);
        om.ok(create_key("open", 10));
        let upload = multipart::initiate(&mut om, "dir/large");
        multipart::put_part(&mut om, "dir/large", &upload, 1, 10);
        let expected = [
            (1, ReferrerKind::Deleted, ""),
            (2, ReferrerKind::Key, "/vol/buck/dir/key"),
            (3, ReferrerKind::Retained, ""),
            (4, ReferrerKind::Part, "/vol/buck/dir/large"),
        ];
        assert_eq!(everything(&om).blocks(), expected, "{layout:?}");
    }
}

#[test]
fn a_noncurrent_version_refers_to_its_blocks() {
    let mut om = versions::with_versions();
    let first = versions::put(&mut om, "key", 10);
    versions::put(&mut om, "key", 20);
    versions::put(&mut om, "key2", 20);
    versions::mark(&mut om, "key2");
    let found = Found::default().scan(&om, ["vol", "buck", "key"]).unwrap();
    let path = "/vol/buck/key";
    assert_eq!(found.blocks(), [(1, ReferrerKind::Version, path), (2, ReferrerKind::Key, path)]);
    assert!(found.referrers.iter().any(|version| version.detail == first));
    assert_eq!(everything(&om).blocks()[2], (3, ReferrerKind::Version, "/vol/buck/key2"));
}

#[test]
fn files_below_a_deleted_directory_are_deleted_and_those_below_a_renamed_one_have_its_name() {
    let mut om = Om::with_bucket(FileSystemOptimized);
    om.put("gone/deep/file", 10);
    om.put("old/deep/file", 10);
    om.ok(delete_key("gone", true));
    om.ok(rename_key("old", "new"));
    let expected =
        [(1, ReferrerKind::Deleted, ""), (2, ReferrerKind::Key, "/vol/buck/new/deep/file")];
    assert_eq!(everything(&om).blocks(), expected);
}

#[test]
fn each_file_of_a_directory_with_many_subdirectories_is_found_once() {
    let mut om = Om::with_bucket(FileSystemOptimized);
    om.put("top/file", 10);
    for n in 0..600 {
        om.put(&format!("top/{n}/file"), 10);
    }
    let found = everything(&om);
    let blocks: Vec<_> = found.blocks().into_iter().map(|(id, kind, _)| (id, kind)).collect();
    assert_eq!(blocks, (1..=601).map(|id| (id, ReferrerKind::Key)).collect::<Vec<_>>());
}

#[test]
fn a_path_is_a_key_or_directory_if_there_is_one_and_else_a_prefix_also_through_a_link() {
    for layout in [FileSystemOptimized, ObjectStore, Legacy] {
        let mut om = Om::with_bucket(layout);
        for key in ["a/log", "a/log2", "a/logs/one", "ab"] {
            om.put(key, 10);
        }
        om.ok(buckets::link("link", "buck"));
        om.ok(buckets::link("dangling", "nowhere"));
        let ids = |scope| {
            let found = Found::default().scan(&om, scope)?;
            Ok(found.blocks().into_iter().map(|(id, ..)| id).collect::<Vec<_>>())
        };
        for (key, expected) in [
            ("", vec![1, 2, 3, 4]),
            ("a", vec![1, 2, 3]),
            ("a/", vec![1, 2, 3]),
            ("a/log", vec![1]),
            ("a/lo", vec![1, 2, 3]),
            ("a/logs", vec![3]),
        ] {
            assert_eq!(ids(["vol", "link", key]), Ok(expected), "{layout:?} {key}");
        }
        assert_eq!(ids(["vol", "", ""]), Ok(vec![1, 2, 3, 4]));
        assert_eq!(ids(["vol", "buck", "b/c"]), Err(Status::KeyNotFound));
        assert_eq!(ids(["vol", "dangling", ""]), Err(Status::BucketNotFound));
        assert_eq!(ids(["none", "", ""]), Err(Status::VolumeNotFound));
    }
}

#[test]
fn a_snapshot_refers_to_its_keys_and_to_what_was_deleted_before_it() {
    for layout in [FileSystemOptimized, ObjectStore] {
        let mut then = Om::with_bucket(layout);
        then.put("dir/key", 10);
        then.put("dir/key", 10);
        let om = Om::with_bucket(layout);
        let info = SnapshotInfo {
            volume_name: Some("vol".into()),
            bucket_name: Some("buck".into()),
            name: Some("snap".into()),
            snapshot_status: Some(SnapshotStatusProto::SnapshotActive.into()),
            ..Default::default()
        };
        om.edit(|ns| ns.put(&tables::SNAPSHOT, "/vol/buck/snap", &info));
        let found = Found {
            checkpoints: [(String::new(), Arc::new(then.cache))].into(),
            ..Found::default()
        };
        let expected = [
            (1, ReferrerKind::Deleted, ""),
            (2, ReferrerKind::SnapshotKey, "/vol/buck/.snapshot/snap/dir/key"),
        ];
        assert_eq!(found.scan(&om, [""; 3]).unwrap().blocks(), expected, "{layout:?}");
        let unopened = ["snapshot /vol/buck/.snapshot/snap/: no such directory"];
        assert_eq!(everything(&om).problems, unopened);
    }
}

#[test]
fn a_corrupt_row_is_reported_and_the_scan_goes_on() {
    let mut om = Om::with_bucket(ObjectStore);
    om.put("z", 10);
    om.edit(|ns| ns.put_bytes(tables::KEY.slot, "/vol/buck/a", Some(vec![0xff].into())));
    let found = everything(&om);
    assert_eq!((found.problems.len(), found.blocks().len()), (1, 1));
}

#[test]
fn files_of_a_snapshot_are_readable_at_every_step_of_the_purge_of_their_directory() {
    let mut cluster = Cluster::new(FileSystemOptimized);
    for name in ["dir/a", "dir/b", "dir/sub/c", "moved/d"] {
        cluster.om.put(name, 10);
    }
    cluster.snapshot("keep");
    cluster.om.put("dir/later", 10);
    cluster.om.ok(rename_key("moved", "dir/sub/moved"));
    cluster.om.ok(delete_key("dir", true));
    cluster.snapshot("empty");
    let named = (4, ReferrerKind::SnapshotKey, "/vol/buck/.snapshot/keep/moved/d");
    loop {
        for scope in [["", "", ""], ["vol", "", ""], ["vol", "buck", ""]] {
            assert_eq!(readable_blocks(&cluster, scope), blocks_of(&cluster.contents("keep")));
        }
        assert!(everything(&cluster.om).blocks().contains(&named));
        if !cluster.directory_step(1) {
            break;
        }
    }
}

#[test]
fn a_key_of_a_snapshot_is_readable_while_a_later_snapshot_awaits_its_purge() {
    for layout in [FileSystemOptimized, ObjectStore] {
        let mut cluster = Cluster::new(layout);
        cluster.om.put("dir/key", 10);
        cluster.snapshot("one");
        cluster.om.put("dir/other", 10);
        cluster.snapshot("two");
        cluster.om.ok(delete_key("dir/key", false));
        cluster.om.ok(delete_key("dir/other", false));
        cluster.om.ok(delete_snapshot("two"));
        assert_eq!(readable_blocks(&cluster, [""; 3]), [1].into());
    }
}

/// An OM that applies entries as the release did that could leave inconsistencies.
fn earlier_release(layout: BucketLayoutProto) -> Om {
    let mut om = Om::with_bucket(layout);
    om.rules.agreed.level = FeatureLevel::SNAPSHOTS;
    om
}

/// Gives the only key of the bucket another size than its blocks have.
fn set_size(om: &Om, data_size: u64) {
    let table = om.ns().bucket("vol", "buck").unwrap().layout.keys();
    let row = om.rows(table).remove(0);
    let key = KeyInfo { data_size, ..om.row(table, &row).unwrap() };
    om.edit(|ns| ns.put(table, row, &key));
}

#[test]
fn a_closed_key_whose_blocks_do_not_add_up_to_its_size_is_reported() {
    for layout in [FileSystemOptimized, ObjectStore] {
        for (size, kind) in [(11, InconsistencyKind::ShortKey), (9, InconsistencyKind::LongKey)] {
            let mut om = earlier_release(layout);
            om.put("key", 10);
            set_size(&om, size);
            let text = format!("/vol/buck/key: its size is {size} bytes, but its blocks have 10");
            assert_eq!(inconsistencies(&om), [(kind, text)]);
        }
    }
}

#[test]
fn an_append_to_a_short_key_is_rejected() {
    let mut om = earlier_release(FileSystemOptimized);
    om.rules.hsync = true;
    om.put("key", 10);
    set_size(&om, 20);
    let append = om_proto::extended::Append::new("vol", "buck", "key");
    let (_, message) = om.rejected(om_proto::extended::Extended::Append(append).into_request());
    assert!(message.contains("fsck"), "{message}");
}

#[test]
fn a_lookup_of_a_range_of_a_short_key_returns_all_blocks() {
    const MB: u64 = 1 << 20;
    for (data_size, returned) in [(3 * MB, 1), (4 * MB, 3)] {
        let list = crate::rows::key::location_list(0, (1..=3).map(|id| block(1, id, MB)).collect());
        let mut key = KeyInfo { data_size, key_location_list: vec![list], ..KeyInfo::default() };
        om_proto::object::limit_to_range(&mut key, &block(0, 0, 1));
        assert_eq!(crate::rows::key::blocks(&key).count(), returned);
    }
}

#[test]
fn block_versions_and_uploads_are_consistent() {
    for is_version_enabled in [false, true] {
        let mut om = earlier_release(ObjectStore);
        om.edit(|ns| ns.put_bucket(&BucketInfo { is_version_enabled, ..om.bucket() }));
        om.put("key", 10);
        om.put("key", 20);
        let upload = multipart::initiate(&mut om, "large");
        multipart::put_part(&mut om, "large", &upload, 1, 10);
        assert_eq!(inconsistencies(&om), []);
    }
}

#[test]
fn a_directory_that_a_rename_replaced_is_a_lost_tree_whose_blocks_are_retained() {
    let mut om = earlier_release(FileSystemOptimized);
    for name in ["data/old", "data/sub/older", "stage/data/new", "deleted/sub/file"] {
        om.put(name, 10);
    }
    om.ok(delete_key("deleted", true));
    om.write_own(rename_key("stage/data", ""));
    let [(InconsistencyKind::LostTree, text), (InconsistencyKind::WrongQuotaUsage, _)] =
        &inconsistencies(&om)[..]
    else {
        panic!("{:?}", inconsistencies(&om));
    };
    assert!(text.starts_with("/vol/buck: 2 files of 20 bytes and 1 directories"), "{text}");
    let kinds: Vec<_> = everything(&om).blocks().into_iter().map(|(_, kind, _)| kind).collect();
    assert_eq!(
        kinds,
        [ReferrerKind::Retained, ReferrerKind::Retained, ReferrerKind::Key, ReferrerKind::Deleted]
    );
}

#[test]
fn a_file_and_a_directory_of_one_name_are_reported_until_a_rename_separates_them() {
    let mut om = earlier_release(FileSystemOptimized);
    om.put("data/old", 10);
    om.put("stage/data", 10);
    om.write_own(rename_key("stage/data", ""));
    let text = "/vol/buck/data: it is both a file and a directory".to_owned();
    assert_eq!(inconsistencies(&om), [(InconsistencyKind::DuplicateName, text)]);
    om.rules.agreed.level = FeatureLevel::CURRENT;
    om.ok(rename_key("data", "other"));
    assert_eq!(inconsistencies(&om), []);
    assert!(everything(&om).blocks().iter().all(|(_, kind, _)| *kind == ReferrerKind::Key));
}

#[test]
fn wrong_quota_usage_is_reported_until_the_quota_repair() {
    for layout in [FileSystemOptimized, ObjectStore] {
        for (bytes, names) in [(31, 1), (u64::MAX, 1), (30, 2)] {
            let mut om = Om::with_bucket(layout);
            om.put("key", 10);
            let (used_bytes, used_namespace) = (Some(bytes), Some(names));
            om.edit(|ns| ns.put_bucket(&BucketInfo { used_bytes, used_namespace, ..om.bucket() }));
            assert!(matches!(inconsistencies(&om)[..], [(InconsistencyKind::WrongQuotaUsage, _)]));
            let plan = crate::command::server::quota_repair::plan(&om.ns(), &[]).unwrap();
            om.ok(OmRequest {
                quota_repair_request: Some(Box::new(plan)),
                ..kind(Type::QuotaRepair)
            });
            assert_eq!(inconsistencies(&om), []);
        }
    }
}

#[test]
fn quota_usage_that_java_ozone_counted_without_unfinished_uploads_is_consistent() {
    let mut om = Om::with_bucket(ObjectStore);
    om.put("key", 10);
    let counted = om.bucket();
    let upload = multipart::initiate(&mut om, "large");
    multipart::put_part(&mut om, "large", &upload, 1, 10);
    om.edit(|ns| ns.put_bucket(&counted));
    assert_eq!(inconsistencies(&om), []);
}
