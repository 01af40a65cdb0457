//! The keys of block volumes beside other clients. `om-sim --disks` runs them with restores, lifecycle rules and conversions.

use hdds_proto::hdds::KeyValue;
use om_proto::disks::{DiskRequest, HOME, MARK};

use super::snapshots::cluster::Cluster;
use super::versions::set_bucket;
use super::*;

const OWN: Option<DiskRequest> = Some(DiskRequest::WithinQuota);
const DATA: &str = "vm/0123456789abcdef0123456789abcdef";
const OTHER_DATA: &str = "vm/ffffffffffffffffffffffffffffffff";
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
    /// Writes a key as a client of this kind. `None` stands for a Java client, and for the servers of data format 4.
    fn put_as(&mut self, kind: Option<DiskRequest>, key: &str, size: u64) -> Status {
        self.put_marked(kind, key, size, kind.map(|_| DATA))
    }

    fn put_marked(
        &mut self,
        kind: Option<DiskRequest>,
        key: &str,
        size: u64,
        home: Option<&str>,
    ) -> Status {
        let mut create = sent_as(kind, create_key(key, size));
        let marks = home.into_iter().flat_map(|home| [(MARK, "vol/buck"), (HOME, home)]);
        let marks =
            marks.map(|(key, value)| KeyValue { key: key.into(), value: Some(value.into()) });
        create.create_key_request.as_mut().unwrap().key_args.metadata.extend(marks);
        let reply = self.write(create);
        let Some(open) = reply.create_key_response.as_ref().filter(|_| reply.success()) else {
            return reply.status();
        };
        self.write(sent_as(kind, commit_key(key, open, size))).status()
    }

    /// Returns the keys of the new disk, with the header first and the log key last.
    fn add_disk(&mut self, kind: Option<DiskRequest>, name: &str, data: &str) -> Vec<String> {
        let mut keys = vec![format!(".disks/{name}/header")];
        keys.extend(["writer", "checkpoints/1", "log/0"].map(|it| format!(".disks/{data}/{it}")));
        for key in &keys {
            assert_eq!(self.put_marked(kind, key, 10, kind.map(|_| data)), Status::Ok);
        }
        keys
    }

    fn add_to_disk(&mut self, child: &str) -> String {
        let key = format!(".disks/{DATA}/{child}");
        assert_eq!(self.put_as(OWN, &key, 10), Status::Ok);
        key
    }

    fn remove_from_disks(&mut self, keys: &[String]) {
        self.ok(sent_as(OWN, delete_batch(&Vec::from_iter(keys.iter().map(String::as_str)))));
    }

    fn count_existing(&self, keys: &[String]) -> usize {
        keys.iter().filter(|key| self.info(key).success()).count()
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

#[test]
fn a_copy_with_the_properties_of_a_header_is_not_marked() {
    let mut cluster = Cluster::of(Om::with_disk(BucketLayoutProto::ObjectStore, OWN));
    let copy = ".disks/copy/header";
    assert_eq!(cluster.om.put_marked(None, copy, 10, Some(DATA)), Status::Ok);
    let keys = cluster.live();
    assert_eq!(
        [HEADER, copy].map(|it| crate::rows::key::metadata(&keys[it], MARK)),
        [Some("vol/buck"), None]
    );
}

#[test]
fn garbage_is_deleted_only_with_the_newest_checkpoint_and_all_pins() {
    for layout in LAYOUTS {
        let mut om = Om::with_disk(layout, OWN);
        let [older, newest, snapshot, clone] =
            ["checkpoints/1", "checkpoints/2", "snapshots/a", "clones/b"].map(|child| {
                om.add_to_disk(child);
                om.index
            });
        for (checkpoint, pin_generations, expected) in [
            (older, vec![snapshot, clone], Status::AtomicWriteConflict),
            (clone + 1, vec![snapshot, clone], Status::AtomicWriteConflict),
            (newest, vec![snapshot], Status::AtomicWriteConflict),
            (newest, vec![clone], Status::AtomicWriteConflict),
            (newest, vec![snapshot, clone], Status::Ok),
        ] {
            let mut request = sent_as(OWN, delete_batch(&[LOG]));
            request.delete_keys_request.as_mut().unwrap().garbage_condition =
                Some(GarbageCondition {
                    data: Some(DATA.into()),
                    checkpoint_generation: Some(checkpoint),
                    pin_generations,
                });
            assert_eq!(om.write(request).status(), expected, "{layout:?}");
        }
    }
}

#[test]
fn a_renamed_clone_is_restored_by_its_name_with_what_its_parent_has_freed() {
    for layout in LAYOUTS {
        let mut cluster = Cluster::new(layout);
        let mut parent = cluster.om.add_disk(OWN, "gold", DATA);
        let mut freed = cluster.om.add_disk(OWN, "web", OTHER_DATA);
        freed.push(cluster.om.add_to_disk(&format!("clones/{}", OTHER_DATA.replace('/', "@"))));
        freed.extend(parent.pop());
        let unreplayed = [cluster.om.add_to_disk("log/1")];
        cluster.snapshot("monday");
        cluster.om.remove_from_disks(&freed);
        assert_eq!(
            cluster.restore_path("monday", ".disks/vm", false),
            Err(Status::PermissionDenied)
        );
        assert_eq!(cluster.restore("monday", &freed, false), Err(Status::InvalidRequest));
        cluster.restore_path("monday", ".disks/web", false).unwrap();
        assert_eq!(cluster.om.count_existing(&freed), freed.len());

        // The parent would replay the key, and then it is gone.
        for keys in [[&freed[..], &unreplayed].concat(), parent] {
            cluster.om.remove_from_disks(&keys);
            assert_eq!(
                cluster.restore_path("monday", ".disks/web", false),
                Err(Status::InvalidRequest)
            );
        }
        cluster.restore_path("monday", ".disks/gold", false).unwrap();
        assert!(
            !cluster.live().keys().any(|key| key.contains('@')),
            "it has a pin without a clone"
        );
        cluster.restore_path("monday", "", false).unwrap();
        assert_eq!(cluster.om.count_existing(&freed), freed.len());
    }
}

#[test]
fn a_disk_of_data_format_4_is_restored_beside_the_data_of_another_and_gets_no_second_name() {
    for layout in LAYOUTS {
        let mut cluster = Cluster::new(layout);
        let keys = cluster.om.add_disk(None, "vm", DATA);
        cluster.snapshot("monday");
        cluster.om.remove_from_disks(&keys);
        cluster.om.add_disk(OWN, "renamed", OTHER_DATA);
        assert_eq!(cluster.restore_path("monday", "", true), Ok(4));
        cluster.om.remove_from_disks(&keys);
        cluster.restore("monday", &keys, false).unwrap();
        assert_eq!(cluster.om.count_existing(&keys), keys.len());

        cluster.om.remove_from_disks(&keys[..1]);
        cluster.om.add_disk(OWN, "web", DATA);
        assert_eq!(cluster.restore_path("monday", "", true), Ok(0));
    }
}

#[test]
fn the_keys_of_a_disk_get_no_mode_that_would_replace_their_acl() {
    let mut om = Om::with_bucket(BucketLayoutProto::FileSystemOptimized);
    om.ok(inodes::change("", om_proto::inode::Action::Enforce(true)));
    om.add_disk(OWN, "vm", DATA);
    om.put("plain", 1);
    let modes = [".disks/vm", HEADER, LOG, "plain"].map(|it| om.entry(it).mode);
    assert_eq!(modes, [0o777, 0o666, 0o666, 0o644]);
}

#[test]
fn the_directories_of_a_disk_get_no_mode_but_may_have_a_quota() {
    use om_proto::inode::{Action, Owner, Quota};
    for kind in [None, OWN] {
        let mut om = Om::with_disk(LAYOUTS[0], kind);
        for directory in LOG.match_indices('/').map(|(at, _)| &LOG[..at]) {
            let owner = Owner { user: Some("hdfs".into()), group: None };
            for action in [Action::SetMode(0o755), Action::SetOwner(owner)] {
                assert!(om.rejected(inodes::change(directory, action)).1.contains("block volume"));
            }
            let quota = Quota { names: Some(100), bytes: None };
            om.ok(inodes::change(directory, Action::SetQuota(quota)));
        }
    }
}

#[test]
fn a_mode_that_is_older_than_the_disks_below_it_can_be_corrected() {
    use om_proto::inode::Action;
    let mut om = Om::with_bucket(LAYOUTS[0]);
    om.ok(files::create_directory(".disks"));
    om.ok(inodes::change(".disks", Action::SetMode(0o700)));
    om.add_disk(OWN, "vm", DATA);
    om.ok(inodes::change(".disks", Action::SetMode(0o777)));
}
