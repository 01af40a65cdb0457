//! Snapshots in Java Ozone's format: those that it left, and those of a Java leader.

use hdds_proto::hdds::Uuid;
use ozone_db::{Batch, Store};

use super::snapshots::cluster::{Cluster, create_snapshot, delete_snapshot};
use super::*;
use crate::FeatureLevel;
use crate::command::snapshot::inside;
use crate::rules::deletion::TreeWalk;
use crate::rules::snapshots::text;

const ID: Uuid = Uuid { most_sig_bits: 0x0123_4567_89ab_cdef, least_sig_bits: -1 };

/// With a bucket that had a snapshot made after the entry `made`.
fn with_snapshot(layout: BucketLayoutProto, made: &'static str) -> Om {
    let store = MemoryStore::default();
    let snapshot = SnapshotInfo {
        snapshot_id: Some(ID),
        name: Some("snap".into()),
        volume_name: Some("vol".into()),
        bucket_name: Some("buck".into()),
        create_transaction_info: Some(made.as_bytes().into()),
        ..Default::default()
    };
    let mut batch = Batch::default();
    batch.put(tables::SNAPSHOT.def.name, "/vol/buck/snap", snapshot.encode_to_vec());
    store.write(batch, Durability::Memory).unwrap();
    let mut om = Om { cache: TableCache::new(Arc::new(store)), ..Om::new() };
    om.ok(create_volume("vol"));
    om.ok(create_bucket("vol", "buck", layout));
    om
}

fn old_row(om: &Om, key: &KeyInfo) -> Option<String> {
    let note = format!("/vol/buck/{}", key.object_id.unwrap().cast_signed());
    let row = om.ns().get_bytes(tables::SNAPSHOT_RENAMED_SLOT, note.as_bytes()).unwrap();
    row.map(|row| String::from_utf8(row.to_vec()).unwrap())
}

#[test]
fn a_renamed_key_is_found_under_the_name_that_the_snapshot_knows() {
    let mut om = with_snapshot(BucketLayoutProto::ObjectStore, "1#100");
    let key = om.put("first", 10);
    om.ok(rename_key("first", "second"));
    om.ok(rename_key("second", "third"));
    assert_eq!(old_row(&om, &key).as_deref(), Some("/vol/buck/first"));

    let mut om = with_snapshot(BucketLayoutProto::FileSystemOptimized, "1#100");
    let key = om.put("dir/first", 10);
    let row = om.rows(&tables::FILE).remove(0);
    om.ok(rename_key("dir/first", "dir/second"));
    assert_eq!(old_row(&om, &key), Some(row));

    let mut om = Om::with_bucket(BucketLayoutProto::ObjectStore);
    let key = om.put("first", 10);
    om.ok(rename_key("first", "second"));
    assert_eq!(old_row(&om, &key), None);
}

#[test]
fn deleted_trees_that_a_snapshot_may_have_are_not_taken_apart() {
    let mut om = with_snapshot(BucketLayoutProto::FileSystemOptimized, "1#4");
    // The third and fourth entry, and the fifth and sixth.
    om.put("old/file", 10);
    om.put("new/file", 10);
    om.ok(delete_key("old", true));
    om.ok(delete_key("new", true));
    let mut walk = TreeWalk::default();
    let plan = walk.next(&om.ns(), 100).unwrap().unwrap();
    let taken: Vec<_> =
        plan.deleted_path.iter().filter_map(|path| path.deleted_dir.as_ref()).collect();
    assert_eq!(taken.len(), 1);
    assert!(taken[0].contains("/new/"), "{taken:?}");
    om.ok(OmRequest {
        purge_directories_request: Some(Box::new(plan)),
        ..kind(Type::PurgeDirectories)
    });
    assert!(walk.next(&om.ns(), 100).unwrap().is_none());
    assert_eq!(om.rows(&tables::DELETED_DIRECTORY).len(), 1);
}

#[test]
fn a_purge_that_was_planned_before_a_snapshot_is_void() {
    let mut om = with_snapshot(BucketLayoutProto::ObjectStore, "1#100");
    om.put("key", 10);
    om.ok(delete_key("key", false));
    let row = om.rows(&tables::DELETED).remove(0);
    let purge = |expected: Option<Uuid>, left: Vec<SnapshotMoveKeyInfos>| OmRequest {
        purge_keys_request: Some(Box::new(PurgeKeysRequest {
            deleted_keys: vec![DeletedKeys { keys: vec![row.clone()], ..Default::default() }],
            expected_previous_snapshot_id: Some(NullableUuid { uuid: expected }),
            keys_to_update: left,
            ..Default::default()
        })),
        ..kind(Type::PurgeKeys)
    };
    let (status, message) = om.rejected(purge(None, Vec::new()));
    assert_eq!(status, Status::InvalidRequest);
    assert!(message.ends_with("null but was 01234567-89ab-cdef-ffff-ffffffffffff"), "{message}");
    assert_eq!(om.rows(&tables::DELETED), std::slice::from_ref(&row));
    let left = SnapshotMoveKeyInfos { key: Some("/vol/buck/left/1".into()), ..Default::default() };
    om.ok(purge(Some(ID), vec![left]));
    assert_eq!(om.rows(&tables::DELETED), ["/vol/buck/left/1"]);
    assert_eq!(text(ID).len(), 36);
}

#[test]
fn what_java_found_out_about_a_snapshot_is_kept() {
    let mut om = with_snapshot(BucketLayoutProto::ObjectStore, "1#100");
    let wanted = SetSnapshotPropertyRequest {
        snapshot_key: Some("/vol/buck/snap".into()),
        snapshot_size: Some(SnapshotSize { exclusive_size: Some(5), ..Default::default() }),
        deep_cleaned_deleted_dir: Some(true),
        ..Default::default()
    };
    let request = OmRequest {
        set_snapshot_property_requests: vec![wanted],
        ..kind(Type::SetSnapshotProperty)
    };
    // Clients may not.
    assert_eq!(om.rejected(request.clone()).0, Status::NotSupportedOperation);
    let Outcome { reply, changes, .. } =
        apply(Box::new(request), At { term: 1, index: 50 }, om.ns()).unwrap();
    assert_eq!(reply.status(), Status::Ok);
    om.cache.apply(Applied { term: 1, index: 50 }, changes);
    let snapshot = om.row(&tables::SNAPSHOT, "/vol/buck/snap").unwrap();
    assert_eq!((snapshot.exclusive_size, snapshot.deep_cleaned_deleted_dir), (Some(5), Some(true)));
    assert_eq!(snapshot.snapshot_id, Some(ID));
}

#[test]
fn a_snapshot_is_listed_and_what_is_in_it_is_read_under_the_names_that_were_asked_for() {
    let om = with_snapshot(BucketLayoutProto::ObjectStore, "1#100");
    let list = |after: &str| {
        let request = ListSnapshotRequest {
            volume_name: Some("vol".into()),
            bucket_name: Some("buck".into()),
            prev_snapshot: Some(after.into()),
            max_list_result: Some(10),
            ..Default::default()
        };
        let request = OmRequest {
            list_snapshot_request: Some(Box::new(request)),
            ..kind(Type::ListSnapshot)
        };
        om.read(request).list_snapshot_response.unwrap().snapshot_info
    };
    assert_eq!(list("").len(), 1);
    assert_eq!(list("snap").len(), 0);

    let lookup = |key: &str| OmRequest {
        lookup_key_request: Some(Box::new(LookupKeyRequest { key_args: args(key) })),
        ..kind(Type::LookupKey)
    };
    assert!(!inside::is_inside(&lookup(".snapshots/snap/key")));
    assert!(!inside::is_inside(&lookup("dir/.snapshot/snap/key")));
    let asked = lookup(".snapshot/snap/dir/key");
    assert!(inside::is_inside(&asked));
    let enter = |request| inside::enter(&request, &om.ns(), &om.caller());
    let inside = enter(asked).unwrap().unwrap();
    assert_eq!((inside.snapshot.id(), inside.request.clone()), (text(ID), lookup("dir/key")));
    let missing = enter(lookup(".snapshot/other/key")).unwrap_err().into_error();
    assert_eq!(missing.status, Status::FileNotFound);

    let key_info = Some(KeyInfo { key_name: "dir/key".into(), ..Default::default() });
    let reply = OmResponse {
        lookup_key_response: Some(Box::new(LookupKeyResponse { key_info, ..Default::default() })),
        ..Default::default()
    };
    let answer = OmResponse::decode(inside.answer(&reply.encode_to_vec()).as_slice()).unwrap();
    let named = answer.lookup_key_response.unwrap().key_info.unwrap().key_name;
    assert_eq!(named, ".snapshot/snap/dir/key");
}

/// A Java leader's `CreateSnapshot`.
fn create_as_java(cluster: &mut Cluster, name: &str) -> Uuid {
    let id = Uuid { most_sig_bits: cluster.om.index.cast_signed(), least_sig_bits: 0 };
    let mut request = create_snapshot(name);
    request.create_snapshot_request.as_mut().unwrap().snapshot_id = Some(id);
    assert_eq!(cluster.apply(request).status(), Status::Ok);
    id
}

/// `a` is in both snapshots and deleted after them; `b` is deleted between them, after two renames.
fn following_java() -> (Cluster, [Uuid; 2]) {
    let mut cluster = Cluster::new(BucketLayoutProto::ObjectStore);
    cluster.om.rules.agreed.level = FeatureLevel::BASE;
    cluster.om.put("a", 1);
    cluster.om.put("b", 2);
    let one = create_as_java(&mut cluster, "one");
    cluster.om.ok(rename_key("b", "c"));
    cluster.om.ok(rename_key("c", "d"));
    cluster.om.ok(delete_key("d", false));
    let two = create_as_java(&mut cluster, "two");
    cluster.om.ok(delete_key("a", false));
    (cluster, [one, two])
}

fn waiting(cluster: &Cluster, id: Uuid) -> Vec<(Vec<u8>, RepeatedKeyInfo)> {
    tables::DELETED.def.rows(&*cluster.checkpoints[&text(id)], ozone_db::Range::ALL).unwrap()
}

#[test]
fn a_follower_of_java_ozone_keeps_the_waiting_rows_where_its_leader_has_them() {
    let (mut cluster, [one, two]) = following_java();
    assert_eq!(cluster.contents("one").into_keys().collect::<Vec<_>>(), ["a", "b"]);
    assert_eq!(cluster.om.rows(&tables::DELETED).len(), 1);
    let [(row, deleted)] = waiting(&cluster, two).try_into().unwrap();
    let row = String::from_utf8(row).unwrap();

    cluster.apply(delete_snapshot("two"));
    let moved = SnapshotMoveKeyInfos {
        key: Some(row.clone()),
        key_infos: deleted.key_info,
        bucket_id: None,
    };
    let body = SnapshotMoveTableKeysRequest {
        from_snapshot_id: Some(two),
        deleted_keys: vec![moved],
        ..Default::default()
    };
    cluster.apply(OmRequest {
        snapshot_move_table_keys_request: Some(Box::new(body)),
        ..kind(Type::SnapshotMoveTableKeys)
    });
    assert!(waiting(&cluster, two).is_empty() && cluster.om.rows(&tables::DELETED).contains(&row));

    let body = SnapshotPurgeRequest {
        snapshot_db_keys: vec!["/vol/buck/two".into()],
        ..Default::default()
    };
    cluster.apply(OmRequest {
        snapshot_purge_request: Some(Box::new(body)),
        ..kind(Type::SnapshotPurge)
    });
    assert_eq!(cluster.om.rows(&tables::SNAPSHOT), ["/vol/buck/one"]);
    assert_eq!(cluster.checkpoints.keys().collect::<Vec<_>>(), [&text(one)]);

    let three = create_as_java(&mut cluster, "three");
    let body = PurgeKeysRequest {
        deleted_keys: vec![DeletedKeys { keys: vec![row], ..Default::default() }],
        snapshot_table_key: Some("/vol/buck/three".into()),
        expected_previous_snapshot_id: Some(NullableUuid { uuid: Some(one) }),
        ..Default::default()
    };
    assert_eq!(waiting(&cluster, three).len(), 2);
    cluster.apply(OmRequest { purge_keys_request: Some(Box::new(body)), ..kind(Type::PurgeKeys) });
    assert_eq!(waiting(&cluster, three).len(), 1);
}

#[test]
fn a_migration_frees_blocks_by_their_ids_whatever_the_notes_and_the_rows_of_old_releases_say() {
    let (mut cluster, [_, two]) = following_java();
    let (store, mut wrong) = (&cluster.checkpoints[&text(two)], Batch::default());
    let id = waiting(&cluster, two)[0].1.key_info[0].object_id().cast_signed();
    wrong.put("snapshotRenamedTable", format!("/vol/buck/{id}"), "/vol/buck/c");
    store.write(wrong, Durability::Memory).unwrap();
    for name in ["/vol/buck/one", "/vol/buck/two"] {
        let info = SnapshotInfo {
            create_transaction_info: None,
            ..cluster.om.row(&tables::SNAPSHOT, name).unwrap()
        };
        cluster.om.edit(|ns| ns.put(&tables::SNAPSHOT, name, &info));
    }
    cluster.om.rules.agreed.level = FeatureLevel::CURRENT;

    cluster.om.ok(delete_snapshot("two"));
    cluster.settle();
    assert!(cluster.freed.is_empty() && cluster.checkpoints.is_empty());
    assert_eq!((cluster.contents("one").len(), cluster.info("one").exclusive_size()), (2, 3));
    cluster.om.ok(delete_snapshot("one"));
    cluster.settle();
    assert_eq!(
        (cluster.freed.clone(), cluster.om.bucket().snapshot_used_bytes()),
        ([1, 2].into(), 0)
    );
}

/// A member of a group whose snapshot `one` has `dir/file`, which was overwritten afterwards. Java Ozone names the row of the old
/// version after the file alone, and Ozonide after its path.
fn member_with_overwritten_file(ran_java: bool) -> Cluster {
    let mut cluster = Cluster::new(BucketLayoutProto::FileSystemOptimized);
    cluster.om.rules.agreed.level = FeatureLevel::BASE;
    cluster.om.put("dir/file", 1);
    create_as_java(&mut cluster, "one");
    cluster.om.put("dir/file", 2);
    if ran_java {
        let [row] = cluster.om.rows(&tables::DELETED).try_into().unwrap();
        let deleted = cluster.om.row(&tables::DELETED, &row).unwrap();
        cluster.om.edit(|ns| {
            ns.put(&tables::DELETED, row.replace("/dir/", "/"), &deleted);
            ns.remove(&tables::DELETED, row.clone());
        });
    }
    cluster.om.rules.agreed.level = FeatureLevel::CURRENT;
    cluster.snapshot("two");
    cluster
}

#[test]
fn a_member_that_names_deleted_rows_differently_frees_no_block_of_a_migrated_snapshot() {
    for leader_ran_java in [false, true] {
        let mut leader = member_with_overwritten_file(leader_ran_java);
        let mut follower = member_with_overwritten_file(!leader_ran_java);
        let logged = leader.om.log.as_ref().unwrap().len();
        while leader.snapshot_step(100) {}
        for (_, request) in leader.om.log.as_ref().unwrap()[logged..].iter().cloned() {
            follower.apply(request);
        }

        follower.settle();
        assert!(follower.freed.is_empty() && follower.om.rows(&tables::DELETED).is_empty());
        assert_eq!(follower.info("one").exclusive_size(), 1);
        follower.om.ok(delete_snapshot("one"));
        follower.settle();
        assert_eq!((follower.freed.len(), follower.om.bucket().snapshot_used_bytes()), (1, 0));
    }
}
