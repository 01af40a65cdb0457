//! A bucket that enforces modes, with and without Ozone's ACLs.

use om_proto::inode::{Owner, property};
use om_proto::ozone_obj::ObjectType;

use super::super::snapshots::cluster::{create_snapshot, delete_snapshot, restore};
use super::requests::*;
use super::*;

fn is_denied(reply: &OmResponse) -> bool {
    let mut errors = reply.delete_keys_response.iter().flat_map(|it| &it.errors);
    reply.status() == Status::PermissionDenied
        || errors.any(|it| it.error_code() == "ACCESS_DENIED")
}

/// With these modes of `home` and its files, Bob is denied each request, and the same one succeeds for `allowed`.
fn excludes_bob(
    modes: [u32; 2],
    allowed: Option<&str>,
    requests: impl Fn(&Home) -> Vec<OmRequest>,
) {
    let mut faults = Vec::new();
    for has_acls in [false, true] {
        for (position, request) in requests(&Home::new(has_acls, modes)).into_iter().enumerate() {
            let name = Operation::of_request(&request).name();
            for user in allowed.into_iter().chain(["bob"]) {
                let reply = Home::new(has_acls, modes).om.serve(user, request.clone());
                let is_right =
                    if user == "bob" { is_denied(&reply) } else { reply.status() == Status::Ok };
                if !is_right {
                    faults.push(format!(
                        "{position} {name} by {user}, ACLs {has_acls}: {:?} {}",
                        reply.status(),
                        reply.message()
                    ));
                }
            }
        }
    }
    assert!(faults.is_empty(), "{faults:#?}");
}

fn all_about(name: &str) -> Vec<OmRequest> {
    [statuses, reads, creations, edits, removals]
        .iter()
        .flat_map(|requests| requests(name))
        .collect()
}

#[test]
fn a_private_directory_guards_all_that_is_in_it() {
    excludes_bob([0o700, 0o666], Some("alice"), |home| {
        let recovery = vec![keys::recover("home/log", true)];
        [
            all_about("home/file"),
            listings(),
            home.lookups_by_id(),
            home.continuations(),
            removals("home"),
            recovery,
        ]
        .concat()
    });
}

#[test]
fn an_error_does_not_show_whether_a_private_name_exists() {
    for name in ["home/absent", "home/file"] {
        excludes_bob([0o700, 0o666], None, |_| {
            let hold = set_property(name, pair(om_proto::s3::LEGAL_HOLD, "ON"));
            let recovery =
                request!(CommitKey, commit_key_request, key_args: args(name), recovery: Some(true));
            [all_about(name), vec![keys::recover(name, true), hold, recovery]].concat()
        });
    }
}

#[test]
fn a_directory_without_the_read_bit_shows_no_names() {
    excludes_bob([0o733, 0o666], Some("alice"), |_| listings());
}

#[test]
fn a_directory_without_the_write_bit_keeps_its_entries() {
    excludes_bob([0o755, 0o666], Some("alice"), |_| {
        let directories = vec![files::create_directory("home/a/b"), mkdirs("home/a", 0o777)];
        [
            creations("home/new"),
            creations("home/a/new"),
            creations("home/file"),
            removals("home/file"),
            directories,
        ]
        .concat()
    });
}

#[test]
fn a_private_file_is_safe_in_a_sticky_directory() {
    excludes_bob([0o1777, 0o600], Some("alice"), |_| {
        let all = [reads, creations, edits, removals]
            .into_iter()
            .flat_map(|requests| requests("home/file"));
        all.chain([keys::recover("home/log", true)]).collect()
    });
}

#[test]
fn a_rename_needs_the_permissions_of_its_target() {
    for has_acls in [false, true] {
        for (mode, request) in [
            (0o755, rename_key("his", "home")),
            (0o755, rename_key("his", "home/new")),
            (0o755, rename_inode("his", "home")),
            (0o1777, append::move_to("his", "home/file", true)),
        ] {
            let om = &mut Home::new(has_acls, [mode, 0o666]).om;
            om.served("bob", create_leased("his"));
            assert!(is_denied(&om.serve("bob", request.clone())));
            om.ok(change("home", Action::SetMode(0o777)));
            om.served("bob", request);
        }
    }
}

#[test]
fn only_its_writer_continues_a_write() {
    excludes_bob([0o1777, 0o666], Some("alice"), Home::continuations);
}

#[test]
fn only_superusers_reach_keys_without_their_paths() {
    excludes_bob([0o700, 0o600], Some(USER), |_| administration());
}

#[test]
fn only_superusers_pass_the_check_for_a_superuser() {
    let check = query("", Question::Access(om_proto::inode::SUPERUSER));
    excludes_bob([0o777, 0o666], Some(USER), |_| vec![check.clone()]);
}

#[test]
fn without_acls_nobody_takes_or_deletes_the_bucket() {
    let om = &mut Home::new(false, [0o700, 0o600]).om;
    let (volume_name, bucket_name) = ("vol".into(), "buck".into());
    let owned = BucketArgs {
        volume_name,
        bucket_name,
        owner_name: Some("bob".into()),
        ..Default::default()
    };
    assert!(is_denied(&om.serve(
        "bob",
        request!(SetBucketProperty, set_bucket_property_request, bucket_args: Some(owned))
    )));
    let deletion = request!(DeleteBucket, delete_bucket_request, volume_name: "vol".into(), bucket_name: "buck".into());
    assert!(is_denied(&om.serve("bob", deletion)));
}

#[test]
fn the_batches_of_flat_buckets_remove_nothing() {
    for has_acls in [false, true] {
        let om = &mut Home::new(has_acls, [0o700, 0o600]).om;
        om.serve("bob", versions::remove(&[("home/file", "null")], false));
        om.serve("bob", object_model::rename_batch("home/file", "taken"));
        assert_eq!(om.entry("home/file").length, 5);
    }
}

#[test]
fn a_status_shows_no_extended_attributes_and_no_blocks_that_get_tokens() {
    let om = &mut Home::new(false, [0o711, 0o600]).om;
    for name in ["home", "home/file"] {
        om.ok(set_xattr(name));
        for request in [statuses(name), reads(name), vec![list("", "", false)]].concat() {
            let reply = om.serve("bob", request);
            assert!(
                !format!("{reply:?}").contains(property::XATTRS),
                "{:?} {name}",
                reply.cmd_type()
            );
        }
    }
    for (user, count) in [("alice", 1), ("bob", 0)] {
        let mut reply = om.served(user, statuses("home/file").remove(0));
        assert_eq!(open_keys::local_ids(keys_in(&mut reply)[0]).len(), count);
    }
}

#[test]
fn attributes_in_the_metadata_of_a_request_have_no_effect() {
    let om = &mut Home::new(true, [0o777, 0o666]).om;
    let forged = pair(property::PERMISSION, "707;root;;root");
    let with = |name| KeyArgs {
        metadata: vec![forged.clone()],
        owner_name: Some("root".into()),
        ..args(name)
    };
    let mut send = |request| om.served("bob", request);
    let key = send(request!(CreateKey, create_key_request, key_args: with("a/key")))
        .create_key_response
        .unwrap()
        .id();
    let file = send(request!(CreateFile, create_file_request, key_args: with("file")))
        .create_file_response
        .unwrap()
        .id();
    for (name, id) in [("a/key", key), ("file", file)] {
        send(request!(CommitKey, commit_key_request, key_args: with(name), client_id: id));
    }
    send(request!(CreateDirectory, create_directory_request, key_args: with("dir")));
    let body = CreateFileRequest { key_args: with("log"), ..Default::default() };
    send(OmRequest { create_file_request: Some(body.into()), ..create_leased("log") });
    send(set_property("file", forged.clone()));
    send(set_property("a/key", hdds_proto::hdds::KeyValue { value: None, ..forged.clone() }));
    let begun = send(
        request!(InitiateMultiPartUpload, initiate_multi_part_upload_request, key_args: with("big")),
    );
    let upload = begun.initiate_multi_part_upload_response.unwrap().multipart_upload_id;
    multipart::put_part(om, "big", &upload, 1, 5);
    let mut completion = multipart::complete("big", &upload, &[(1, "etag1")]);
    completion
        .complete_multi_part_upload_request
        .as_mut()
        .unwrap()
        .key_args
        .metadata
        .push(forged.clone());
    om.served("bob", completion);
    for name in ["a", "a/key", "file", "dir", "log", "big"] {
        let entry = om.entry(name);
        assert_eq!(
            (&*entry.owner, entry.mode),
            ("bob", if entry.is_directory { 0o755 } else { 0o644 }),
            "{name}"
        );
    }
    om.ok(versions::set_bucket(&[(&forged.key, forged.value())]));
    assert_eq!(om.entry("").mode, 0o1777);
}

#[test]
fn a_key_without_a_mode_keeps_the_rules_of_ozone() {
    for has_acls in [false, true] {
        for request in [
            reads("plain/file").remove(0),
            append::append("plain/file"),
            change("plain/file", Action::Truncate(0)),
            change("plain/file", Action::SetMode(0o777)),
        ]
        .into_iter()
        .chain(removals("plain/file"))
        {
            let om = &mut Home::new(has_acls, [0o700, 0o600]).om;
            if has_acls {
                assert!(is_denied(&om.serve("bob", request.clone())), "{request:?}");
                om.grant(ObjectType::Key, "/vol/buck/plain/file", crate::rows::acl::of_user("bob"));
            }
            om.served("bob", request);
        }
    }
}

#[test]
fn the_deny_of_a_policy_holds_whatever_the_mode_allows() {
    let name = "home/file";
    let contents = vec![
        change(name, Action::Truncate(0)),
        change(name, Action::Append(new_lease())),
        concat(name, "home/other"),
    ];
    for (action, requests) in [
        ("*", [reads(name), edits(name)].concat()),
        ("PutObject", [creations(name), contents].concat()),
        (
            "DeleteObject",
            [removals(name), removals("home"), vec![concat("home/other", name)]].concat(),
        ),
        ("GetObject", vec![concat("home/other", name), rename_inode(name, "taken")]),
    ] {
        for (position, request) in requests.into_iter().enumerate() {
            let om = &mut Home::new(true, [0o777, 0o666]).om;
            authorizer::set_user_policy(
                om,
                "alice",
                authorizer::statement("Deny", action, "buck/home/file", ""),
            );
            assert!(is_denied(&om.serve("alice", request)), "{action} {position}");
        }
    }
}

#[test]
fn another_user_with_the_write_bit_completes_an_append_an_overwrite_and_a_recovery() {
    let om = &mut Home::new(true, [0o777, 0o666]).om;
    let file = om.served("bob", append::append("home/file")).create_file_response.unwrap();
    let blocks = file.key_info.as_ref().unwrap().latest_blocks().to_vec();
    om.served("bob", commit("home/file", file.id(), 5, blocks));
    let open = om.served("bob", create_key("home/file", 1)).create_key_response.unwrap();
    om.served("bob", commit_key("home/file", &open, 1));
    om.served("bob", keys::recover("home/log", true));
    om.served(
        "bob",
        request!(CommitKey, commit_key_request, key_args: args("home/log"), recovery: Some(true)),
    );
    assert_eq!(["home/file", "home/log"].map(|name| om.entry(name).owner), ["alice", "alice"]);
}

#[test]
fn the_trash_is_no_way_around_modes() {
    let mkdir = |name| request!(CreateDirectory, create_directory_request, key_args: args(name));
    for has_acls in [false, true] {
        let om = &mut Home::new(has_acls, [0o700, 0o644]).om;
        om.ok(change("", Action::SetMode(0o777)));
        om.ok(mkdirs(".Trash", 0o1777));
        for (user, request, is_allowed) in [
            ("bob", mkdir(".Trash/alice/Current"), false),
            ("bob", mkdir(".Trash/bob/Current"), true),
            ("bob", rename_key(".Trash/bob", ".Trash/alice"), false),
            ("bob", rename_key("home", ".Trash/bob/Current/home"), false),
            ("alice", mkdir(".Trash/alice/Current"), true),
            ("alice", rename_key("home/file", ".Trash/alice/Current/file"), true),
        ] {
            let expected = if is_allowed { Status::Ok } else { Status::PermissionDenied };
            assert_eq!(om.serve(user, request.clone()).status(), expected, "{request:?}");
        }
        // The snapshot is older than the trash, so some of these find nothing.
        let served = ["alice", "bob"].map(|user| {
            let requests = reads(".Trash/alice/Current/file").into_iter();
            requests.filter(|it| om.serve(user, it.clone()).status() == Status::Ok).count()
        });
        assert!(served[0] > 0 && served[1] == 0, "{served:?}");
    }
}

#[test]
fn the_top_of_a_snapshot_needs_the_execute_bit_of_the_root() {
    let om = &mut Home::new(false, [0o777, 0o666]).om;
    let status = query(".snapshot/one", Question::Status(Empty {}));
    om.served("bob", status.clone());
    om.ok(change("", Action::SetMode(0o744)));
    assert!(is_denied(&om.serve("bob", status)));
}

#[test]
fn the_owner_of_the_root_manages_snapshots_but_restores_none() {
    for has_acls in [false, true] {
        let om = &mut Home::new(has_acls, [0o700, 0o600]).om;
        om.ok(change("", Action::SetOwner(Owner { user: Some("bob".into()), group: None })));
        om.served("bob", create_snapshot("two"));
        om.served("bob", delete_snapshot("two"));
        assert!(is_denied(&om.serve("bob", restore("one", &["home/file".into()], false))));
    }
}

#[test]
fn a_file_that_a_superuser_overwrites_through_s3_keeps_its_owner_and_mode() {
    let signed = |request| OmRequest { s3_authentication: Some(Box::default()), ..request };
    let levels = [FeatureLevel::IDENTITIES, FeatureLevel::CURRENT];
    for (is_multipart, level) in levels.into_iter().flat_map(|it| [(false, it), (true, it)]) {
        let (om, name) = (&mut Home::new(true, [0o755, 0o600]).om, "home/file");
        om.rules.agreed.level = level;
        let last = if is_multipart {
            let begun = om.ok(signed(request!(InitiateMultiPartUpload, initiate_multi_part_upload_request, key_args: args(name))));
            let upload = begun.initiate_multi_part_upload_response.unwrap().multipart_upload_id;
            multipart::put_part(om, name, &upload, 1, 7);
            multipart::complete(name, &upload, &[(1, "etag1")])
        } else {
            commit_key(name, &om.ok(signed(create_key(name, 7))).create_key_response.unwrap(), 7)
        };
        om.ok(signed(last));
        let entry = om.entry(name);
        assert_eq!((&*entry.owner, entry.mode, entry.length), ("alice", 0o600, 7));
        assert!(!format!("{:?}", om.info(name)).contains(property::KEEPS_PERMISSION));
    }
}

#[test]
fn a_recovery_does_not_make_a_file_readable() {
    let om = &mut Home::new(true, [0o755, 0o622]).om;
    let reply = om.served("bob", keys::recover("home/log", true));
    let file = reply.recover_lease_response.unwrap().key_info.unwrap();
    let reads = |user| {
        let caller = Caller { user, groups: &Host, ..om.caller() };
        crate::rights::check_readable(file.clone(), &om.ns(), &caller).is_ok()
    };
    assert_eq!(["alice", USER, "bob"].map(reads), [true, true, false]);
}

#[test]
fn only_a_bucket_that_enforces_modes_needs_groups() {
    let om = &mut Home::new(false, [0o755, 0o644]).om;
    for is_enforced in [true, false] {
        om.ok(change("", Action::Enforce(is_enforced)));
        let needs = |name| {
            crate::rights::modes_need_groups(
                ("vol", name),
                &OmRequest::default(),
                &om.ns(),
                &om.rules,
            )
        };
        assert_eq!(["buck", "link"].map(needs), [is_enforced; 2]);
    }
}

#[test]
fn enabling_modes_does_not_publish_earlier_snapshots() {
    let om = &mut Home::new(true, [0o755, 0o644]).om;
    om.ok(change("", Action::Enforce(false)));
    om.ok(create_snapshot("before"));
    om.ok(change("", Action::Enforce(true)));
    om.ok(create_snapshot("after"));
    om.ok(change("", Action::Enforce(true)));
    let about = |snapshot: &str| {
        let [directory, file] =
            ["home", "home/file"].map(|it| format!(".snapshot/{snapshot}/{it}"));
        let diff = om_proto::inode::Diff { from: snapshot.into(), to: String::new() };
        [
            request!(LookupKey, lookup_key_request, key_args: args(&file)),
            list(&directory, "", false),
            query(&file, Question::Status(Empty {})),
            query(&directory, Question::List(String::new())),
            query("home", Question::Diff(diff)),
        ]
    };
    // Ozone's ACLs admit Alice, but not Eve.
    for (before, after) in about("before").into_iter().zip(about("after")) {
        assert!(is_denied(&om.serve("eve", before.clone())), "{before:?}");
        om.served("alice", before);
        om.served("eve", after);
    }
}
