//! The quotas of directories.

use om_proto::inode::Quota;

use super::requests::{allocate, creations};
use super::*;
use crate::rules::quota::{Amount, directories};

/// A bucket in which `dir` uses two names and 30 bytes, and `other` two names and 15 bytes.
fn filled() -> Om {
    let mut om = Om::with_hsync(TREE);
    om.ok(buckets::link("link", "buck"));
    om.put("dir/file", 10);
    om.put("other/small", 5);
    om
}

/// Whether the leader admits a request while `dir` has this quota.
fn fits(om: &mut Om, (names, bytes): (i64, i64), mut request: OmRequest) -> bool {
    om.ok(change("dir", Action::SetQuota(Quota { names: Some(names), bytes: Some(bytes) })));
    om.derive();
    let (mut operation, ns) = (Operation::of_request(&request), om.ns());
    prepare_decoded(&mut operation, &mut request, &ns, &om.caller()).unwrap();
    let demands = directories::demands(&operation, &request, &ns).unwrap();
    demands.iter().all(|demand| demand.check(&ns, Amount::default()).is_ok())
}

fn moves_of_other() -> Vec<OmRequest> {
    vec![
        rename_key("other", "dir"),
        rename_inode("other", "dir"),
        append::move_to("other", "dir/new", false),
    ]
}

#[test]
fn every_request_that_adds_names_counts_them_with_their_parents() {
    let om = &mut filled();
    let directories = vec![files::create_directory("dir/a/b"), mkdirs("dir/a/b", 0o755)];
    for (position, request) in
        [creations("dir/a/b"), directories, moves_of_other()].concat().into_iter().enumerate()
    {
        assert_eq!(
            [3, 4].map(|names| fits(om, (names, -1), request.clone())),
            [false, true],
            "{position}"
        );
    }
}

#[test]
fn every_request_that_adds_bytes_counts_them_with_their_replicas() {
    let om = &mut filled();
    let open = om.ok(create_key("dir/new", 5)).create_key_response.unwrap();
    let upload = multipart::initiate(om, "dir/big");
    multipart::put_part(om, "dir/big", &upload, 1, 5);
    let mut understated = commit_key("dir/new", &open, 5);
    understated.commit_key_request.as_mut().unwrap().key_args.set_factor(ReplicationFactor::One);
    let writes = [
        create_key("dir/new", 5),
        create_key("dir/file", 15),
        commit_key("dir/new", &open, 5),
        keys::hsync("dir/new", &open, 5, None),
        multipart::complete("dir/big", &upload, &[(1, "etag1")]),
        om.begin_append("dir/file", 5),
        rename_key("other/small", "dir"),
        understated,
    ];
    for (position, request) in moves_of_other().into_iter().chain(writes).enumerate() {
        assert_eq!(
            [44, 45].map(|bytes| fits(om, (-1, bytes), request.clone())),
            [false, true],
            "{position}"
        );
    }
    assert_eq!(
        [30, 31].map(|bytes| fits(om, (-1, bytes), allocate("dir/new", open.id()))),
        [false, true]
    );
}

#[test]
fn an_exceeded_quota_admits_what_adds_nothing_and_the_close_of_a_leased_file() {
    let om = &mut filled();
    let log = om.ok(create_leased("dir/log")).create_file_response.unwrap().id();
    let requests = [
        create_key("dir/file", 10),
        create_leased("dir/file"),
        rename_key("dir/file", "dir/new"),
        rename_inode("dir/file", "other"),
        mkdirs("dir", 0o755),
        commit("dir/log", log, 5, vec![block(1, 9, 5)]),
    ];
    for (position, request) in requests.into_iter().enumerate() {
        assert!(fits(om, (1, 1), request), "{position}");
    }
}

#[test]
fn a_disk_may_exceed_the_quota_of_a_directory_only_on_request_and_by_a_bounded_reserve() {
    use om_proto::disks::DiskRequest::{WithReserve, WithinQuota};
    let om = &mut filled();
    om.ok(change("", Action::SetQuota(Quota { names: Some(1), bytes: Some(1) })));
    om.derive();
    for (kind, name, size, expected) in [
        (WithinQuota, ".disks/vm/key", 0, false),
        (WithReserve, ".disks/vm/key", 100 << 20, true),
        (WithReserve, ".disks/vm/key", 200 << 20, false),
        (WithReserve, "dir/key", 1, false),
    ] {
        let request = OmRequest { client_id: kind.prefix().into(), ..create_key(name, size) };
        assert_eq!(fits(om, (-1, -1), request), expected, "{kind:?} {name} {size}");
    }
}

#[test]
fn a_key_is_converted_only_if_its_growth_fits() {
    use hdds_types::ReplicationConfig;
    let om = &mut filled();
    let mut create = create_key("dir/single", 10);
    create.create_key_request.as_mut().unwrap().key_args.set_factor(ReplicationFactor::One);
    let open = om.ok(create).create_key_response.unwrap();
    om.ok(commit_key("dir/single", &open, 10));
    let one = crate::rows::replication::of_stored(&om.file("dir/single").unwrap());
    let three = ReplicationConfig::DEFAULT;
    for (name, target, bytes, expected) in [
        ("dir/single", three, 59, Err(Status::QuotaExceeded)),
        ("dir/single", three, 60, Ok(true)),
        ("dir/file", one, 1, Ok(true)),
    ] {
        om.ok(change("dir", Action::SetQuota(Quota { names: None, bytes: Some(bytes) })));
        om.derive();
        let candidate = crate::rules::conversion::Candidate::new(name, &om.file(name).unwrap());
        let found = candidate.find(&om.ns(), ("vol", "buck"), target);
        assert_eq!(found.map(|it| it.is_some()).map_err(|it| it.into_error().status), expected);
    }
}
