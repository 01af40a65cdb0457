//! Schedules at the limit of the number of snapshots, and sizes at the limit of a request.

use std::time::Duration;

use super::*;

fn hourly(keep: u32) -> OmRequest {
    set_bucket(&[(SCHEDULE_PROPERTY, &Schedule::new(Duration::from_secs(3600), keep).to_text())])
}

#[test]
fn a_schedule_cannot_retain_more_snapshots_than_the_limit() {
    let mut om = Om::with_bucket(ObjectStore);
    om.rules.snapshots_max = 20;
    om.ok(hourly(20));
    let (status, message) = om.rejected(hourly(21));
    assert!(
        status == Status::InvalidRequest && message.contains("snapshot.max.limit"),
        "{message}"
    );
    let mut create = create_bucket("vol", "other", ObjectStore);
    create.create_bucket_request.as_mut().unwrap().bucket_info.metadata =
        hourly(21).set_bucket_property_request.unwrap().bucket_args.unwrap().metadata;
    assert_eq!(om.rejected(create), (status, message));
}

#[test]
fn a_schedule_rotates_its_snapshots_at_the_limit_but_adds_none() {
    let mut cluster = Cluster::new(ObjectStore);
    cluster.om.rules.snapshots_max = 3;
    cluster.snapshot("manual");
    cluster.om.ok(hourly(2));
    let [bucket] = schedule::buckets(&cluster.om.ns()).unwrap().try_into().unwrap();
    let due = |om: &mut Om| {
        om.now += 3_600_000;
        bucket.creation(&om.ns(), om.now).unwrap().unwrap()
    };
    for _ in 0..6 {
        let request = due(&mut cluster.om);
        cluster.snapshot(request.create_snapshot_request.unwrap().snapshot_name());
        for request in bucket.deletions(&cluster.om.ns(), cluster.om.now).unwrap() {
            cluster.om.ok(request);
        }
        cluster.settle();
    }
    let om = &mut cluster.om;
    assert_eq!(om.rows(&tables::SNAPSHOT).len(), 3);
    assert_eq!(
        om.rejected(create_snapshot("scheduled-20300101-000000")).0,
        Status::TooManySnapshots
    );
    let request = due(om);
    assert_eq!(om.rejected(create_snapshot("other")).0, Status::TooManySnapshots);
    om.ok(hourly(3));
    assert_eq!(om.rejected(request).0, Status::TooManySnapshots);
}

#[test]
fn the_size_of_a_snapshot_with_too_many_changes_is_marked_as_outdated() {
    let mut cluster = Cluster::new(ObjectStore);
    cluster.snapshot("one");
    let info = |om: &Om| {
        let [volume_name, bucket_name, snapshot_name] =
            ["vol", "buck", "one"].map(|it| Some(it.into()));
        let body = SnapshotInfoRequest { volume_name, bucket_name, snapshot_name };
        om.read(OmRequest {
            snapshot_info_request: Some(Box::new(body)),
            ..kind(Type::GetSnapshotInfo)
        })
    };
    assert_eq!(info(&cluster.om).message, None);
    let change =
        crate::rows::records::RowChange { stored_at: cluster.om.index, ..Default::default() };
    cluster.om.edit(|ns| {
        for n in 0..=20_000 {
            let row = format!("/vol/buck/{n}").into();
            crate::namespace::history::RowKey { slot: tables::KEY.slot, row }
                .record(ns, &change, None);
        }
    });
    let reply = info(&cluster.om);
    assert_eq!((reply.status(), reply.message()), (Status::Ok, om_proto::snapshot::SIZE_OUTDATED));
}
