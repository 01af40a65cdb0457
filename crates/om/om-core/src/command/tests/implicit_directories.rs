//! Directories that only exist as parents.

use om_proto::s3::{VERSIONING, VERSIONS_ON, VERSIONS_SUSPENDED};

use super::*;
use crate::FeatureLevel;

fn s3(request: OmRequest) -> OmRequest {
    OmRequest { s3_authentication: Some(Box::default()), ..request }
}

fn mkdir(name: &str) -> OmRequest {
    let request = CreateDirectoryRequest { key_args: args(name) };
    OmRequest { create_directory_request: Some(Box::new(request)), ..kind(Type::CreateDirectory) }
}

/// A bucket of each layout with directories.
fn buckets() -> [Om; 2] {
    [BucketLayoutProto::FileSystemOptimized, BucketLayoutProto::Legacy].map(|layout| {
        let mut om = Om::with_bucket(layout);
        om.rules.agreed.filesystem_paths = true;
        om
    })
}

fn open(om: &mut Om, name: &str) -> CreateKeyResponse {
    *om.ok(s3(create_key(name, 1))).create_key_response.unwrap()
}

fn put(om: &mut Om, name: &str) {
    let open = open(om, name);
    om.ok(s3(commit_key(name, &open, 1)));
}

/// The number of keys and directories, which the quota must agree with.
fn names(om: &Om) -> usize {
    let rows = om.rows(&tables::KEY).len()
        + om.rows(&tables::FILE).len()
        + om.rows(&tables::DIRECTORY).len();
    assert_eq!(om.bucket().used_namespace(), rows as u64);
    rows
}

#[test]
fn parents_are_deleted_with_their_last_key_in_any_order() {
    for order in [[0, 1, 2], [2, 1, 0], [1, 0, 2]] {
        for mut om in buckets() {
            let keys = ["a/b/1", "a/b/2", "a/b/3"];
            keys.iter().for_each(|key| put(&mut om, key));
            om.flush();
            for (at, left) in order.into_iter().zip([4, 3, 0]) {
                om.ok(s3(delete_key(keys[at], false)));
                assert_eq!(names(&om), left);
            }
        }
    }
}

#[test]
fn a_directory_that_was_requested_later_stays() {
    for request in [mkdir("a"), s3(mkdir("a"))] {
        for mut om in buckets() {
            put(&mut om, "a/b/1");
            om.write(request.clone());
            om.ok(s3(delete_key("a/b/1", false)));
            assert_eq!(names(&om), 1);
            assert_eq!(om.rejected(s3(create_key("a", 1))).0, Status::NotAFile);
        }
    }
}

#[test]
fn an_open_key_keeps_its_parents_until_it_is_committed_or_aborted() {
    for commits in [true, false] {
        for mut om in buckets() {
            put(&mut om, "a/b/1");
            let open = open(&mut om, "a/b/2");
            om.ok(s3(delete_key("a/b/1", false)));
            assert_eq!(om.rejected(s3(create_key("a", 1))).0, Status::NotAFile);
            if commits {
                om.ok(s3(commit_key("a/b/2", &open, 1)));
            } else {
                let id =
                    om_proto::abort::OpenKeyId::new(open.key_info.as_ref().unwrap(), open.id());
                let plan = key::abort::plan(&om.ns(), &id, USER, Some(USER)).unwrap();
                let delete_open_keys_request = plan.map(Box::new);
                om.write_own(OmRequest { delete_open_keys_request, ..kind(Type::DeleteOpenKeys) });
            }
            assert_eq!(names(&om), if commits { 3 } else { 0 });
        }
    }
}

#[test]
fn a_file_system_keeps_the_parents_until_an_object_takes_their_name() {
    for mut om in buckets() {
        put(&mut om, "a/b/1");
        om.ok(delete_key("a/b/1", false));
        assert_eq!(names(&om), 2);
        assert_eq!(om.rejected(create_key("a", 1)).0, Status::NotAFile);
        put(&mut om, "a");
    }
}

#[test]
fn nothing_is_marked_or_deleted_while_a_member_is_older() {
    for is_old_at_write in [true, false] {
        for mut om in buckets() {
            let levels = [FeatureLevel::OBJECT_MODEL, FeatureLevel::CURRENT];
            om.rules.agreed.level = levels[usize::from(!is_old_at_write)];
            put(&mut om, "a/b/1");
            om.rules.agreed.level = levels[usize::from(is_old_at_write)];
            om.ok(s3(delete_key("a/b/1", false)));
            assert_eq!(names(&om), 2);
        }
    }
}

/// Deletes all that S3 lists, and then the leftover directories, as the gateway does for `DeleteBucket`.
fn empty_through_s3(om: &mut Om, is_reversed: bool) {
    let mut listed = versions::all(om, 1000);
    if is_reversed {
        listed.reverse();
    }
    for (name, id, ..) in listed {
        om.ok(s3(versions::remove(&[(&name, &id)], false)));
    }
    for name in om.list("", "", 1000).0.iter().rev() {
        om.write(s3(delete_key(name, false)));
    }
}

#[test]
fn a_versioned_bucket_is_empty_once_all_listed_versions_are_deleted() {
    for versioning in [VERSIONS_ON, VERSIONS_SUSPENDED] {
        for (was_stuck, is_reversed) in [(false, false), (false, true), (true, false), (true, true)]
        {
            let [_, mut om] = buckets();
            if was_stuck {
                om.rules.agreed.level = FeatureLevel::SNAPSHOTS;
            }
            om.ok(versions::set_bucket(&[(VERSIONING, VERSIONS_ON)]));
            for _ in 0..3 {
                put(&mut om, "d/e/k");
                for name in ["d/e/k", "d/e/", "d/"] {
                    om.ok(delete_key(name, false));
                }
            }
            om.ok(versions::set_bucket(&[(VERSIONING, versioning)]));
            while was_stuck && let Some((name, id, ..)) = versions::all(&om, 1000).pop() {
                om.ok(s3(versions::remove(&[(&name, &id)], false)));
            }
            om.rules.agreed.level = FeatureLevel::CURRENT;
            empty_through_s3(&mut om, is_reversed);
            let left = (
                om.rows(&tables::VERSION).len(),
                om.rows(&tables::KEY).len(),
                om.bucket().used_namespace(),
            );
            assert_eq!(left, (0, 0, 0), "{versioning} {was_stuck} {is_reversed}");
        }
    }
}
