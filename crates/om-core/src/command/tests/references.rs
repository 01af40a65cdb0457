//! The scan of all references to blocks.

use std::ops::ControlFlow;

use BucketLayoutProto::{FileSystemOptimized, Legacy, ObjectStore};
use om_proto::fsck::{Referrer, ReferrerKind, Scope};

use super::*;
use crate::references::{Sink, scan};

#[derive(Default)]
struct Found {
    referrers: Vec<Referrer>,
    problems: Vec<String>,
    snapshot: Option<Arc<TableCache>>,
}

impl Sink for Found {
    fn referrer(&mut self, referrer: Referrer) -> ControlFlow<()> {
        self.referrers.push(referrer);
        ControlFlow::Continue(())
    }

    fn problem(&mut self, message: String) {
        self.problems.push(message);
    }

    fn open_snapshot(&mut self, _: &str) -> Result<Arc<TableCache>, String> {
        self.snapshot.clone().ok_or_else(|| "no such directory".to_owned())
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
        let found = Found { snapshot: Some(Arc::new(then.cache)), ..Found::default() };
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
