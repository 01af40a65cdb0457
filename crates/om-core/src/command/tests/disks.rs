//! The keys of block volumes beside other clients. `om-sim --disks` runs them with restores, lifecycle rules and conversions.

use hdds_proto::hdds::KeyValue;
use om_proto::disks::{DiskRequest, MARK};

use super::versions::set_bucket;
use super::*;

const HEADER: &str = ".disks/vm/header";
const CONTROL: &str = ".disks/vm/0123456789abcdef0123456789abcdef/writer";
const LOG: &str = ".disks/vm/0123456789abcdef0123456789abcdef/log/0";
const LAYOUTS: [BucketLayoutProto; 3] = [
    BucketLayoutProto::FileSystemOptimized,
    BucketLayoutProto::ObjectStore,
    BucketLayoutProto::Legacy,
];

fn sent_as(kind: Option<DiskRequest>, request: OmRequest) -> OmRequest {
    OmRequest { client_id: format!("{}client-1", kind.map_or("", DiskRequest::prefix)), ..request }
}

fn delete_batch(keys: &[&str]) -> OmRequest {
    let (volume_name, bucket_name) = ("vol".into(), "buck".into());
    let delete_keys = Some(DeleteKeyArgs {
        volume_name,
        bucket_name,
        keys: keys.iter().map(|&it| it.into()).collect(),
    });
    OmRequest {
        delete_keys_request: Some(Box::new(DeleteKeysRequest {
            delete_keys,
            ..Default::default()
        })),
        ..sent_as(None, kind(Type::DeleteKeys))
    }
}

impl Om {
    /// `None` stands for a Java client, and for the servers of data format 4.
    fn put_as(&mut self, kind: Option<DiskRequest>, key: &str, size: u64) -> Status {
        let mut create = sent_as(kind, create_key(key, size));
        let mark = kind.map(|_| KeyValue { key: MARK.into(), value: Some("vol/buck".into()) });
        create.create_key_request.as_mut().unwrap().key_args.metadata.extend(mark);
        let reply = self.write(create);
        let Some(open) = reply.create_key_response.as_ref().filter(|_| reply.success()) else {
            return reply.status();
        };
        self.write(sent_as(kind, commit_key(key, open, size))).status()
    }

    fn with_disk(layout: BucketLayoutProto, kind: Option<DiskRequest>) -> Self {
        let mut om = Self::with_bucket(layout);
        for key in [HEADER, CONTROL, LOG] {
            assert_eq!(om.put_as(kind, key, 10), Status::Ok);
        }
        om
    }
}

#[test]
fn other_clients_cannot_delete_move_or_overwrite_the_keys_of_a_disk() {
    for (layout, kind) in
        LAYOUTS.into_iter().flat_map(|it| [(it, None), (it, Some(DiskRequest::WithinQuota))])
    {
        let mut om = Om::with_disk(layout, kind);
        let directories =
            LOG.match_indices('/').map(|(at, _)| &LOG[..at]).filter(|_| layout == LAYOUTS[0]);
        let changes = directories
            .chain([HEADER, CONTROL, LOG])
            .flat_map(|it| [delete_key(it, true), rename_key(it, "moved")]);
        for request in
            changes.chain([delete_batch(&[HEADER, LOG]), set_bucket(&[("gdprEnabled", "true")])])
        {
            assert!(om.rejected(request).1.contains("ozone disk"), "{layout:?} {kind:?}");
        }
        assert_eq!([HEADER, LOG].map(|key| om.put_as(None, key, 5)), [Status::PermissionDenied; 2]);
    }
}

#[test]
fn a_server_of_data_format_4_works_until_its_disk_is_marked() {
    for layout in LAYOUTS {
        for (kind, expected) in
            [(None, Status::Ok), (Some(DiskRequest::WithinQuota), Status::PermissionDenied)]
        {
            let mut om = Om::with_disk(layout, kind);
            assert_eq!(
                [CONTROL, &format!("{LOG}1")].map(|key| om.put_as(None, key, 5)),
                [expected; 2]
            );
            assert_eq!(
                [LOG, HEADER, CONTROL].map(|key| om.write(delete_batch(&[key])).status()),
                [expected; 3]
            );
        }
    }
}

#[test]
fn other_keys_in_a_directory_of_that_name_stay_ordinary() {
    for layout in LAYOUTS {
        let mut om = Om::with_disk(layout, Some(DiskRequest::WithinQuota));
        for key in [
            ".disks/notes",
            ".disks/other/header",
            ".disks/vm/notes",
            ".disksx/vm/header",
            &format!("a/{LOG}"),
        ] {
            om.put(key, 1);
            om.put(key, 2);
            om.ok(delete_key(key, false));
        }
    }
}

#[test]
fn versioning_cannot_be_enabled_beside_a_disk_and_leaves_it_no_delete_markers() {
    let kind = Some(DiskRequest::WithinQuota);
    let mut om = Om::with_disk(BucketLayoutProto::ObjectStore, kind);
    assert!(
        om.rejected(set_bucket(&[(s3::VERSIONING, s3::VERSIONS_ON)]))
            .1
            .contains("ozone disk list /vol/buck")
    );
    om.ok(set_bucket(&[(s3::VERSIONING, s3::VERSIONS_SUSPENDED)]));
    om.ok(sent_as(kind, delete_batch(&[HEADER, CONTROL, LOG])));
    assert_eq!(om.rows(&tables::VERSION), [""; 0]);
    om.ok(set_bucket(&[(s3::VERSIONING, s3::VERSIONS_ON)]));
}

#[test]
fn a_disk_may_exceed_a_quota_only_on_request_and_by_a_bounded_reserve() {
    let mut om = Om::with_disk(BucketLayoutProto::ObjectStore, Some(DiskRequest::WithinQuota));
    let mut limit = set_bucket(&[]);
    limit
        .set_bucket_property_request
        .as_mut()
        .unwrap()
        .bucket_args
        .as_mut()
        .unwrap()
        .quota_in_bytes = Some(100);
    om.ok(limit);
    let mut put = |kind, suffix| om.put_as(Some(kind), &format!("{LOG}{suffix}"), 100 << 20);
    let statuses = [
        put(DiskRequest::WithinQuota, 1),
        put(DiskRequest::WithReserve, 2),
        put(DiskRequest::WithReserve, 3),
    ];
    assert_eq!(statuses, [Status::QuotaExceeded, Status::Ok, Status::QuotaExceeded]);
}

#[test]
fn the_first_batch_of_a_recursive_deletion_is_rejected_for_a_disk_of_data_format_4() {
    for layout in LAYOUTS {
        let mut om = Om::with_disk(layout, None);
        let [older, newest, deleting] =
            ["checkpoints/1", "checkpoints/2", "deleting"].map(|it| CONTROL.replace("writer", it));
        om.put(&older, 1);
        om.put(&newest, 1);
        om.rejected(delete_batch(&[&older, &newest, LOG]));
        om.rejected(OmRequest { client_id: "client-1-ozonide".into(), ..delete_batch(&[LOG]) });
        om.ok(delete_batch(&[&older, LOG]));
        om.put(&deleting, 1);
        om.ok(delete_batch(&[&newest]));
    }
}
