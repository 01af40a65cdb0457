//! Snapshots, one behaviour at a time. `om-sim` combines them at random.

mod attributes;
mod client;
pub(super) mod cluster;
mod limits;
mod open_files;
mod paths;
mod restores;

use BucketLayoutProto::{FileSystemOptimized, Legacy, ObjectStore};
use cluster::{Cluster, create_snapshot, delete_snapshot, restore};
use om_proto::ozone_obj::ObjectType;
use om_proto::snapshot::{SCHEDULE_PROPERTY, Schedule};

use super::authorizer::{bob_may, link, set_user_policy, statement};
use super::rights::{Host, strict};
use super::versions::set_bucket;
use super::*;
use crate::FeatureLevel;
use crate::rules::snapshots::{self, Snapshot, diff, schedule};

fn lines(entries: &[diff::Entry]) -> Vec<String> {
    let line = |entry: &diff::Entry| {
        let target = entry.target.as_ref().map(|target| format!(" {target}")).unwrap_or_default();
        format!("{} {}{target}", ["-", "R", "+", "M"][usize::from(entry.rank()) - 1], entry.path)
    };
    entries.iter().map(line).collect()
}

fn names(names: &[&str]) -> Vec<String> {
    names.iter().map(|name| (*name).to_owned()).collect()
}

#[test]
fn creating_a_snapshot_writes_its_row_its_root_and_the_state_of_its_bucket_and_nothing_else() {
    let mut om = Om::with_bucket(FileSystemOptimized);
    om.put("dir/key", 10);
    om.now = 1_798_275_692_942;
    let mut request = create_snapshot("");
    prepare(&mut request, &om.ns(), &om.caller()).unwrap();
    let Outcome { reply, changes, .. } =
        apply(Box::new(request), At { term: 2, index: 9 }, om.ns()).unwrap();
    assert_eq!(
        changes.iter().map(|it| tables::ALL[it.slot]).collect::<Vec<_>>(),
        ["snapshotBucketTable", "metaTable", "snapshotInfoTable"]
    );
    let info = reply.create_snapshot_response.unwrap().snapshot_info.unwrap();
    assert_eq!(
        (info.name(), info.create_transaction_info()),
        ("s20261226-090132.942", &b"2#9"[..])
    );
    assert_eq!((info.referenced_size(), info.referenced_replicated_size()), (10, 30));
}

#[test]
fn names_limits_and_older_members_reject_a_snapshot_before_it_is_logged() {
    let mut cluster = Cluster::new(ObjectStore);
    cluster.snapshot("one");
    let om = &mut cluster.om;
    assert_eq!(om.rejected(create_snapshot("one")).0, Status::FileAlreadyExists);
    let logged = om.index;
    let (status, message) = om.rejected(create_snapshot("A_b"));
    assert_eq!(
        (status, &*message),
        (
            Status::InvalidSnapshotError,
            "Invalid snapshot name: A_b\nsnapshot name does not support uppercase characters"
        )
    );
    assert_eq!(om.rejected(create_snapshot("a/b")).0, Status::InvalidSnapshotError);
    om.rules.snapshots_max = 1;
    assert_eq!(om.rejected(create_snapshot("two")).0, Status::TooManySnapshots);
    om.rules.agreed.level = FeatureLevel::OBJECT_MODEL;
    for (request, name) in [
        (create_snapshot("two"), "CreateSnapshot"),
        (delete_snapshot("one"), "DeleteSnapshot"),
        (restore("one", &[], false), "RestoreSnapshot"),
    ] {
        let (status, message) = om.rejected(request);
        assert!(status == Status::NotSupportedOperation && message.starts_with(name), "{message}");
    }
    assert_eq!(om.index, logged);
}

#[test]
fn purging_a_snapshot_links_its_neighbours_in_both_chains() {
    let mut cluster = Cluster::new(ObjectStore);
    ["one", "two", "three"].into_iter().for_each(|name| cluster.snapshot(name));
    assert_eq!(cluster.info("three").path_previous_snapshot_id, cluster.info("two").snapshot_id);
    cluster.om.ok(delete_snapshot("two"));
    assert_eq!(
        cluster.om.rejected(delete_snapshot("two")).1,
        "Snapshot is already deleted. Pending reclamation."
    );
    cluster.settle();
    let (first, last) = (cluster.info("one").snapshot_id, cluster.info("three"));
    assert_eq!((last.path_previous_snapshot_id, last.global_previous_snapshot_id), (first, first));
}

#[test]
fn a_diff_has_the_entries_and_the_order_of_java_ozone() {
    let mut cluster = Cluster::new(FileSystemOptimized);
    for name in ["gone/sub/file", "gone/saved", "m/f", "m/same", "ren", "back", "again"] {
        cluster.om.put(name, 10);
    }
    cluster.snapshot("one");
    for (from, to) in
        [("gone/saved", "saved"), ("m", "m2"), ("ren", "ren2"), ("back", "x"), ("x", "back")]
    {
        cluster.om.ok(rename_key(from, to));
    }
    cluster.om.ok(delete_key("gone", true));
    cluster.om.ok(delete_key("again", false));
    for name in ["m2/f", "ren2", "again", "n/new"] {
        cluster.om.put(name, 20);
    }
    cluster.snapshot("two");
    let expected = [
        "- gone",
        "- again",
        "R gone/saved saved",
        "R m m2",
        "R ren ren2",
        "R back back",
        "+ again",
        "+ n",
        "+ n/new",
        "M m/f",
        "M ren",
    ];
    let created = |cluster: &Cluster| {
        lines(&cluster.diff("two", "one"))
            .into_iter()
            .filter(|it| it.starts_with('+'))
            .collect::<Vec<_>>()
    };
    // Before and after the deleted directory is purged.
    for _ in 0..2 {
        assert_eq!(lines(&cluster.diff("one", "two")), expected);
        assert_eq!(created(&cluster), ["+ gone", "+ gone/sub", "+ gone/sub/file", "+ again"]);
        cluster.settle();
    }
}

#[test]
fn a_swap_is_replayed_by_way_of_a_temporary_name() {
    let mut cluster = Cluster::new(ObjectStore);
    cluster.om.put("a", 1);
    cluster.om.put("b", 2);
    cluster.snapshot("one");
    for (from, to) in [("a", "t"), ("b", "a"), ("t", "b")] {
        cluster.om.ok(rename_key(from, to));
    }
    cluster.snapshot("two");
    let entries = cluster.diff("one", "two");
    assert_eq!(lines(&entries), ["R a b", "R b a"]);
    assert_eq!(
        lines(&diff::replayable(&entries, false)),
        ["R a .snapshot-diff-0", "R b a", "R .snapshot-diff-0 b"]
    );
}

#[test]
fn a_key_with_an_old_row_in_many_epochs_is_listed_once_in_each() {
    let mut cluster = Cluster::new(ObjectStore);
    (0..30).for_each(|n| drop(cluster.om.put(&format!("k{n}"), 100)));
    for size in 1..60 {
        cluster.om.put("k1", size);
        cluster.snapshot(&format!("s{size:02}"));
    }
    for size in 1..60 {
        let contents = cluster.contents(&format!("s{size:02}"));
        assert_eq!((contents.len(), contents["k1"].data_size), (30, size));
    }
}

#[test]
fn a_restore_fits_a_bucket_whose_quota_the_snapshot_fills() {
    let mut cluster = Cluster::new(Legacy);
    cluster.om.put("key", 10);
    cluster.snapshot("one");
    cluster.om.ok(delete_key("key", false));
    cluster
        .om
        .edit(|ns| ns.put_bucket(&BucketInfo { quota_in_bytes: Some(30), ..cluster.om.bucket() }));
    cluster.settle();
    let open = cluster.om.write(create_key("other", 1));
    assert_eq!(open.status(), Status::QuotaExceeded);
    cluster.restore("one", &names(&["key"]), false).unwrap();
    assert_eq!(
        (cluster.om.bucket().used_bytes(), cluster.om.bucket().snapshot_used_bytes()),
        (30, 0)
    );
}

#[test]
fn a_restore_of_more_objects_than_one_entry_has_ids_for_takes_several() {
    let mut cluster = Cluster::new(FileSystemOptimized);
    let all: Vec<String> = (0..400).map(|n| format!("top/d{n}/file")).collect();
    all.iter().for_each(|name| drop(cluster.om.put(name, 1)));
    cluster.snapshot("one");
    cluster.om.ok(delete_key("top", true));
    cluster.restore("one", &all, false).unwrap();
    cluster.om.ok(delete_snapshot("one"));
    cluster.settle();
    let ids: std::collections::BTreeSet<_> =
        cluster.live().values().map(KeyInfo::object_id).collect();
    assert_eq!((ids.len(), cluster.freed.len()), (801, 0));
}

#[test]
fn a_snapshot_is_corrupt_after_another_program_has_applied_entries() {
    for is_announced in [true, false] {
        let mut cluster = Cluster::new(ObjectStore);
        cluster.snapshot("one");
        cluster.flush();
        let (store, mut batch) = (cluster.om.cache.store().clone(), ozone_db::Batch::default());
        if is_announced {
            snapshots::keep_valid(&*store, 50, &mut batch).unwrap();
        }
        batch.put(tables::TRANSACTION_INFO, tables::TRANSACTION_INFO_KEY, "2#50");
        store.write(batch, Durability::Memory).unwrap();
        cluster.om.index = 50;
        cluster.crash();
        cluster.snapshot("two");
        let open = |name| {
            Snapshot::open(&cluster.om.ns(), &cluster.bucket(), name)
                .map(drop)
                .map_err(|it| it.into_error().status)
        };
        assert_eq!((open("one").is_ok(), open("two")), (is_announced, Ok(())));
        cluster.om.ok(delete_snapshot("one"));
    }
}

#[test]
fn only_the_owner_and_administrators_change_snapshots_and_a_deny_binds_the_owner() {
    let mut cluster = Cluster::of(strict(ObjectStore));
    cluster.om.put("secret", 1);
    cluster.snapshot("one");
    cluster.om.put("secret", 2);
    let om = &mut cluster.om;
    om.rules.s3_volume = "vol".into();
    om.grant(ObjectType::Volume, "/vol", bob_may(0x80));
    om.grant(ObjectType::Bucket, "/vol/buck", bob_may(0x80));
    let requests = || {
        [create_snapshot("two"), restore("one", &names(&["secret"]), false), delete_snapshot("one")]
    };
    for request in requests() {
        assert_eq!(om.write_as("bob", &Host, request).status(), Status::PermissionDenied);
    }
    om.edit(|ns| ns.put_bucket(&BucketInfo { owner: Some("bob".into()), ..om.bucket() }));
    set_user_policy(om, "bob", statement("Deny", "PutObject", "buck/secret", ""));
    let statuses = requests().map(|request| om.write_as("bob", &Host, request).status());
    assert_eq!(statuses, [Status::Ok, Status::PermissionDenied, Status::Ok]);
}

#[test]
fn policies_and_links_hold_inside_a_snapshot() {
    let mut cluster = Cluster::of(strict(ObjectStore));
    let om = &mut cluster.om;
    om.rules.s3_volume = "vol".into();
    om.grant(ObjectType::Volume, "/vol", bob_may(1));
    om.grant(ObjectType::Bucket, "/vol/buck", bob_may(0b1001));
    for name in ["open", "secret"] {
        om.put(name, 1);
        om.grant(ObjectType::Key, &format!("/vol/buck/{name}"), bob_may(1));
    }
    link(om, "door", "buck");
    cluster.snapshot("one");
    let om = &cluster.om;
    let caller = Caller { user: "bob", principal: "bob", groups: &Host, ..om.caller() };
    let read = |bucket: &str, key: &str| {
        let key_args =
            KeyArgs { bucket_name: bucket.into(), ..args(&format!(".snapshot/one/{key}")) };
        let request = OmRequest {
            lookup_key_request: Some(Box::new(LookupKeyRequest { key_args })),
            ..kind(Type::LookupKey)
        };
        let Ok(Some(inside)) = crate::command::snapshot::inside::enter(&request, &om.ns(), &caller)
        else {
            return false;
        };
        let view = om.ns().with_view(inside.snapshot.view(&|id| cluster.open(id)).unwrap());
        crate::rules::rights::check(
            &Operation::of_request(&inside.request),
            &inside.request,
            &view,
            &caller,
        )
        .is_ok()
    };
    let may_diff = || {
        crate::command::snapshot::diff::pair(("vol", "buck"), ("one", "one"), &om.ns(), &caller)
            .is_ok()
    };
    assert!(read("buck", "secret") && read("door", "secret") && may_diff());
    set_user_policy(om, "bob", statement("Deny", "GetObject", "buck/secret", ""));
    assert!(read("buck", "open") && !read("buck", "secret") && !read("door", "secret"));
    set_user_policy(om, "bob", statement("Deny", "GetObject", "buck/.snapshot/*", ""));
    assert!(!read("buck", "open"));
    set_user_policy(om, "bob", statement("Deny", "ListBucket", "buck", ""));
    assert!(!may_diff());
    set_user_policy(om, "bob", statement("Allow", "GetObject", "buck/open", ""));
    om.edit(|ns| ns.put_bucket(&BucketInfo { acls: vec![bob_may(1)], ..om.bucket() }));
    assert!(!may_diff(), "neither READ nor a policy that shows the bucket shows its names");
}

#[test]
fn a_schedule_takes_one_snapshot_in_each_interval_and_retains_the_newest_of_its_own() {
    let mut cluster = Cluster::new(ObjectStore);
    cluster.snapshot("manual");
    assert_eq!(
        cluster.om.rejected(set_bucket(&[(SCHEDULE_PROPERTY, r#"{"everySeconds":0,"keep":1}"#)])).0,
        Status::InvalidRequest
    );
    cluster.om.ok(set_bucket(&[(
        SCHEDULE_PROPERTY,
        &Schedule::new(std::time::Duration::from_secs(3600), 2).to_text(),
    )]));
    let [bucket] = schedule::buckets(&cluster.om.ns()).unwrap().try_into().unwrap();
    for minutes in (10..250).step_by(20) {
        cluster.om.now = minutes * 60_000;
        if let Some(request) = bucket.creation(&cluster.om.ns(), cluster.om.now).unwrap() {
            cluster.snapshot(request.create_snapshot_request.unwrap().snapshot_name());
        }
        for request in bucket.deletions(&cluster.om.ns(), cluster.om.now).unwrap() {
            cluster.om.ok(request);
        }
    }
    cluster.settle();
    let expected = ["manual", "scheduled-19700101-021000", "scheduled-19700101-031000"]
        .map(|name| format!("/vol/buck/{name}"));
    assert_eq!(cluster.om.rows(&tables::SNAPSHOT), expected);
}
