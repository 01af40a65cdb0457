//! A commit stores exactly the data that its client wrote, and undoes nothing that happened while the key was open.

use hdds_proto::hdds::KeyValue;
use om_proto::ozone_obj::ObjectType;

use super::keys::{hsync, recover};
use super::open_keys::{local_ids, with_version_enabled};
use super::*;
use crate::FeatureLevel;

const TREE: BucketLayoutProto = BucketLayoutProto::FileSystemOptimized;

fn edited(mut request: OmRequest, edit: impl FnOnce(&mut CommitKeyRequest)) -> OmRequest {
    edit(request.commit_key_request.as_mut().unwrap());
    request
}

fn as_hsync(close: &OmRequest) -> OmRequest {
    edited(close.clone(), |commit| commit.hsync = Some(true))
}

fn add_foreign_block(args: &mut KeyArgs) {
    args.key_locations.insert(0, block(9, 99, 5));
    args.data_size = Some(args.data_size() + 5);
}

/// Begins a lease recovery, and returns its final commit. Java Ozone's client does not name the writer.
fn begin_recovery(om: &mut Om, name: &str, names_writer: bool) -> OmRequest {
    let file = om.ok(recover(name, true)).recover_lease_response.unwrap().key_info.unwrap();
    let blocks = crate::rows::key::blocks(&file).cloned().collect();
    edited(commit(name, 0, file.data_size, blocks), |commit| {
        commit.recovery = Some(true);
        commit.key_args.metadata = if names_writer { file.metadata } else { Vec::new() };
    })
}

fn set_s3_acl(name: &str, acl: Option<&str>) -> OmRequest {
    let properties =
        vec![KeyValue { key: s3_authz::OBJECT_ACL.into(), value: acl.map(Into::into) }];
    let body = SetKeyPropertiesRequest { key_args: args(name), properties, ..Default::default() };
    OmRequest { set_key_properties_request: Some(Box::new(body)), ..kind(Type::SetKeyProperties) }
}

#[test]
fn a_commit_with_a_block_that_the_open_key_lacks_is_rejected_also_beside_older_members() {
    for level in [FeatureLevel::SNAPSHOTS, FeatureLevel::CURRENT] {
        let mut om = Om::with_hsync(TREE);
        om.rules.agreed.level = level;
        om.put("log", 10);
        let close = edited(om.begin_append("log", 5), |it| add_foreign_block(&mut it.key_args));
        for request in [as_hsync(&close), close] {
            assert!(om.rejected(request).1.contains("block 99 of container 9"));
        }
        assert_eq!(om.file("log").unwrap().data_size, 10);

        let upload = multipart::initiate(&mut om, "large");
        let mut part = multipart::written(&mut om, "large", &upload, 1, 10);
        add_foreign_block(&mut part.commit_multi_part_upload_request.as_mut().unwrap().key_args);
        assert!(om.rejected(part).1.contains("block 99 of container 9"));
    }
}

#[test]
fn a_commit_whose_size_is_not_that_of_its_blocks_is_rejected() {
    let mut om = Om::with_bucket(TREE);
    let open = om.ok(create_key("key", 10)).create_key_response.unwrap();
    for size in [0, 9, 11, u64::MAX] {
        let close = edited(commit_key("key", &open, 10), |it| it.key_args.data_size = Some(size));
        assert_eq!(om.rejected(close).0, Status::InvalidRequest, "{size}");
    }
    assert_eq!(om.rejected(commit_key("key", &open, u64::MAX)).0, Status::InvalidRequest);
    om.ok(commit_key("key", &open, 10));
}

#[test]
fn a_delayed_hsync_does_not_shorten_a_file() {
    let mut om = Om::with_hsync(TREE);
    let open = om.ok(create_key("log", 10)).create_key_response.unwrap();
    om.ok(hsync("log", &open, 8, None));
    om.rejected(hsync("log", &open, 3, None));
    assert_eq!(om.file("log").unwrap().data_size, 8);
}

#[test]
fn a_slow_lease_recovery_does_not_close_the_next_writer() {
    for level in [FeatureLevel::SNAPSHOTS, FeatureLevel::CURRENT] {
        for [names_writer, is_recovered_too] in
            [[true; 2], [true, false], [false, true], [false; 2]]
        {
            let mut om = Om::with_hsync(TREE);
            om.rules.agreed.level = level;
            let open = om.ok(create_key("log", 10)).create_key_response.unwrap();
            om.ok(hsync("log", &open, 4, None));
            let slow = begin_recovery(&mut om, "log", names_writer);
            om.ok(slow.clone());
            let close = om.begin_append("log", 13);
            om.ok(as_hsync(&close));
            if is_recovered_too {
                om.ok(recover("log", true));
            }
            let synced = om.file("log");
            om.rejected(slow);
            assert_eq!(om.file("log"), synced);
        }
    }
}

#[test]
fn closing_a_file_does_not_restore_a_revoked_acl() {
    let overwrite = |om: &mut Om| {
        commit_key("log", &om.ok(create_key("log", 5)).create_key_response.unwrap(), 5)
    };
    let writers: [&dyn Fn(&mut Om) -> OmRequest; 4] = [
        &|om| om.begin_append("log", 5),
        &|om| as_hsync(&om.begin_append("log", 5)),
        &|om| {
            om.begin_append("log", 5);
            begin_recovery(om, "log", true)
        },
        &overwrite,
    ];
    for (number, begin) in writers.into_iter().enumerate() {
        let (mut om, bob) = (Om::with_hsync(TREE), crate::rows::acl::of_user("bob"));
        let private = om.put("log", 10).acls;
        om.ok(acls::add(ObjectType::Key, "/vol/buck/log", bob.clone()));
        om.ok(set_s3_acl("log", Some("public-read")));
        let close = begin(&mut om);
        om.ok(acls::remove(ObjectType::Key, "/vol/buck/log", bob));
        om.ok(set_s3_acl("log", None));
        om.ok(close);
        let file = om.file("log").unwrap();
        let s3_acl = crate::rows::key::metadata(&file, s3_authz::OBJECT_ACL);
        assert_eq!((&file.acls, s3_acl), (&private, None), "writer {number}");
    }
}

#[test]
fn with_block_versioning_a_commit_keeps_the_blocks_of_the_key_that_it_replaces() {
    let mut om = with_version_enabled();
    om.put("key", 1);
    let [a, b, c] = [(); 3].map(|()| om.ok(create_key("key", 1)).create_key_response.unwrap());
    let stored = |om: &Om| local_ids(&om.row(&tables::KEY, "/vol/buck/key").unwrap());
    om.ok(commit_key("key", &a, 1));
    om.ok(commit_key("key", &b, 1));
    assert_eq!(stored(&om), [1, 2, 3]);
    om.ok(delete_key("key", false));
    om.ok(commit_key("key", &c, 1));
    assert_eq!(stored(&om), [4]);
}

#[test]
fn recovering_a_file_without_synced_data_frees_its_blocks() {
    let mut om = Om::with_hsync(TREE);
    om.put("log", 0);
    om.begin_append("log", 5);
    let close = begin_recovery(&mut om, "log", true);
    om.ok(close);
    assert_eq!(om.deleted_blocks(), [1].into());
}

#[test]
fn a_commit_that_lists_a_block_twice_is_rejected() {
    let mut om = Om::with_bucket(TREE);
    let open = om.ok(create_key("key", 10)).create_key_response.unwrap();
    let twice = edited(commit_key("key", &open, 10), |commit| {
        commit.key_args.key_locations.extend_from_within(..);
        commit.key_args.data_size = Some(20);
    });
    assert!(om.rejected(twice).1.contains("twice"));
}

#[test]
fn a_recovery_is_not_offered_a_block_that_may_repeat_the_data_of_a_failed_one() {
    for (container_ids, offered) in [(vec![], vec![1, 2]), (vec![1], vec![1])] {
        let mut om = Om::with_hsync(TREE);
        let open = om.ok(create_key("log", 10)).create_key_response.unwrap();
        om.ok(hsync("log", &open, 4, None));
        let exclude_list =
            Some(hdds_proto::hdds::ExcludeListProto { container_ids, ..Default::default() });
        let body = AllocateBlockRequest {
            key_args: args("log"),
            client_id: open.id(),
            exclude_list,
            key_location: None,
        };
        for _ in 0..2 {
            om.ok(OmRequest {
                allocate_block_request: Some(body.clone().into()),
                ..kind(Type::AllocateBlock)
            });
        }
        let reply = om.ok(recover("log", true)).recover_lease_response.unwrap();
        assert_eq!(local_ids(&reply.open_key_info.unwrap()), offered);
    }
}
