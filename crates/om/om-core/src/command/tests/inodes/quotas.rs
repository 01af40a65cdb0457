//! The quotas of directories.

use om_proto::inode::Quota;

use super::requests::{allocate, creations};
use super::*;
use crate::rules::quota::{Amount, directories};

/// `dir` has two names and 30 bytes; `other` has two names and 15 bytes.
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
