//! Renames replace nothing, and leave no writer behind.

use super::keys::hsync;
use super::*;
use crate::FeatureLevel;

const TREE: BucketLayoutProto = BucketLayoutProto::FileSystemOptimized;
/// A key in the root, and one below `stage`, such that `data` and `stage/data` are a file or a directory each.
const CONFLICTS: [[&str; 2]; 4] = [
    ["data/old", "stage/data/new"],
    ["data/old", "stage/data"],
    ["data", "stage/data/new"],
    ["data", "stage/data"],
];

#[test]
fn a_rename_into_the_root_is_rejected_if_the_name_is_taken_also_beside_older_members() {
    for level in [FeatureLevel::BASE, FeatureLevel::CURRENT] {
        for names in CONFLICTS {
            let mut om = Om::with_bucket(TREE);
            om.rules.agreed.level = level;
            let keys = names.map(|name| Some(om.put(name, 10)));
            for root in ["", "/"] {
                assert_eq!(om.rejected(rename_key("stage/data", root)).0, Status::KeyAlreadyExists);
            }
            assert_eq!(names.map(|name| om.file(name)), keys);
        }
    }
}

#[test]
fn a_rename_into_the_root_is_rejected_if_the_name_is_taken_after_its_preparation() {
    for [old, new] in CONFLICTS {
        let mut om = Om::with_bucket(TREE);
        om.put(new, 10);
        let rename = om.prepared(rename_key("stage/data", ""));
        let kept = om.put(old, 10);
        assert_eq!(om.append(rename).status(), Status::KeyAlreadyExists);
        assert_eq!(om.file(old), Some(kept));
    }
}

#[test]
fn a_rename_into_the_root_cannot_create_the_snapshot_directory() {
    let mut om = Om::with_bucket(TREE);
    om.put("dir/.snapshot/file", 10);
    assert_eq!(om.rejected(rename_key("dir/.snapshot", "")).0, Status::InvalidKeyName);
}

#[test]
fn a_flat_key_is_not_renamed_if_an_hsync_overtakes_the_rename() {
    let mut om = Om::with_hsync(BucketLayoutProto::Legacy);
    let open = om.ok(create_key("log", 10)).create_key_response.unwrap();
    let rename = om.prepared(rename_key("log", "old"));
    om.ok(hsync("log", &open, 5, None));
    assert_eq!(om.append(rename).status(), Status::RenameOpenFile);
}

#[test]
fn a_batch_gives_no_name_of_a_versioned_bucket_two_versions() {
    for level in [crate::FeatureLevel::SNAPSHOTS, crate::FeatureLevel::CURRENT] {
        let mut om = Om::with_bucket(BucketLayoutProto::ObjectStore);
        om.rules.agreed.level = level;
        om.ok(versions::set_bucket(&[(om_proto::s3::VERSIONING, om_proto::s3::VERSIONS_ON)]));
        let pairs = [("log.1", "log.2"), ("log", "log.1")].map(|(from, to)| {
            om.put(from, 1);
            RenameKeysMap { from_key_name: from.into(), to_key_name: to.into() }
        });
        let rename_keys_args = RenameKeysArgs {
            volume_name: "vol".into(),
            bucket_name: "buck".into(),
            rename_keys_map: pairs.into(),
        };
        let body = Some(Box::new(RenameKeysRequest { rename_keys_args, ..Default::default() }));
        let (status, _) =
            om.rejected(OmRequest { rename_keys_request: body, ..kind(Type::RenameKeys) });
        assert_eq!(status, Status::PartialRename);
        assert_eq!(om.rows(&tables::KEY), ["/vol/buck/log", "/vol/buck/log.2"]);
    }
}
