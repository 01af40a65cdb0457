//! What overwrite, copy, rewrite, rename and set-times do with the properties of an object.

use BucketLayoutProto::{FileSystemOptimized, Legacy, ObjectStore};
use hdds_proto::hdds::KeyValue;
use om_proto::s3::*;

use super::multipart::{complete, put_part};
use super::versions::{all, mark, put, set_bucket, with_versions};
use super::*;
use crate::FeatureLevel;
use crate::rows::key::metadata;

#[derive(Clone, Copy, PartialEq, Debug)]
enum Api {
    Ozone,
    S3,
}

fn pairs(pairs: &[(&str, &str)]) -> Vec<KeyValue> {
    let pair = |(key, value): &(&str, &str)| KeyValue {
        key: (*key).to_owned(),
        value: Some((*value).to_owned()),
    };
    pairs.iter().map(pair).collect()
}

fn send(om: &mut Om, (user, api): (&str, Api), mut request: OmRequest) -> OmResponse {
    let signed = S3Authentication { access_id: Some(user.into()), ..Default::default() };
    request.s3_authentication = (api == Api::S3).then(|| Box::new(signed));
    let reply = om.write_as(user, &OnlyRoot, request);
    assert_eq!(reply.status(), Status::Ok, "{:?}", reply.message);
    reply
}

fn stored(om: &Om, name: &str) -> KeyInfo {
    om.info(name).get_key_info_response.unwrap().key_info.unwrap()
}

fn owned(user: &str, name: &str) -> KeyArgs {
    KeyArgs { owner_name: Some(user.into()), data_size: Some(5), ..args(name) }
}

fn write(om: &mut Om, writer: (&str, Api), key_args: KeyArgs) -> KeyInfo {
    om.now += 1000;
    let (name, metadata) = (key_args.key_name.clone(), key_args.metadata.clone());
    let body = Box::new(CreateKeyRequest { key_args, client_id: None, ..Default::default() });
    let create = OmRequest { create_key_request: Some(body), ..kind(Type::CreateKey) };
    let open = send(om, writer, create).create_key_response.unwrap();
    let mut commit = commit_key(&name, &open, 5);
    commit.commit_key_request.as_mut().unwrap().key_args.metadata = metadata;
    send(om, writer, commit);
    stored(om, &name)
}

fn upload(om: &mut Om, writer: (&str, Api), key_args: KeyArgs) -> KeyInfo {
    om.now += 1000;
    let name = key_args.key_name.clone();
    let request = OmRequest {
        initiate_multi_part_upload_request: Some(Box::new(MultipartInfoInitiateRequest {
            key_args,
        })),
        ..kind(Type::InitiateMultiPartUpload)
    };
    let begun = send(om, writer, request).initiate_multi_part_upload_response.unwrap();
    put_part(om, &name, &begun.multipart_upload_id, 1, 5);
    send(om, writer, complete(&name, &begun.multipart_upload_id, &[(1, "etag1")]));
    stored(om, &name)
}

/// An object of eve with every property.
fn rich(om: &mut Om) -> KeyInfo {
    let key_args = KeyArgs {
        metadata: pairs(&[
            ("ETag", "1"),
            ("Canned-ACL", "public-read"),
            (LEGAL_HOLD, "OFF"),
            ("x-amz-checksum-parts", "2"),
            ("Encryption-IV", "3"),
        ]),
        tags: pairs(&[("t", "4")]),
        acls: vec![crate::rows::acl::of_user("friend")],
        ..owned("eve", "k")
    };
    write(om, ("eve", Api::S3), key_args)
}

fn grantees(key: &KeyInfo) -> Vec<&str> {
    key.acls.iter().map(|acl| acl.name.as_str()).collect()
}

pub(super) fn set_times(name: &str, mtime: u64) -> OmRequest {
    let body = SetTimesRequest { key_args: args(name), mtime, atime: u64::MAX };
    OmRequest { set_times_request: Some(Box::new(body)), ..kind(Type::SetTimes) }
}

pub(super) fn rename_batch(from: &str, to: &str) -> OmRequest {
    let rename_keys_args = RenameKeysArgs {
        volume_name: "vol".into(),
        bucket_name: "buck".into(),
        rename_keys_map: vec![RenameKeysMap { from_key_name: from.into(), to_key_name: to.into() }],
    };
    let body = RenameKeysRequest { rename_keys_args, ..Default::default() };
    OmRequest { rename_keys_request: Some(Box::new(body)), ..kind(Type::RenameKeys) }
}

#[test]
fn an_overwritten_object_belongs_to_its_writer_and_inherits_nothing() {
    for layout in [Some(ObjectStore), Some(Legacy), Some(FileSystemOptimized), None] {
        for writer in [("ann", Api::S3), ("ann", Api::Ozone), ("eve", Api::S3)] {
            for replace in [write, upload] {
                let mut om = layout.map_or_else(with_versions, Om::with_bucket);
                let old = rich(&mut om);
                let new = replace(&mut om, writer, owned(writer.0, "k"));
                let case = format!("{layout:?} {writer:?}");
                assert_eq!(
                    (new.owner_name(), grantees(&new)),
                    (writer.0, vec![writer.0]),
                    "{case}"
                );
                assert_eq!((new.creation_time, new.tags.len()), (om.now, 0), "{case}");
                assert!(new.metadata.iter().all(|pair| !old.metadata.contains(pair)), "{case}");
                assert_eq!(new.object_id == old.object_id, layout.is_some(), "{case}");
            }
        }
    }
}

#[test]
fn a_new_object_in_parts_belongs_to_who_initiated_its_upload() {
    let mut om = Om::with_bucket(ObjectStore);
    assert_eq!(upload(&mut om, ("ann", Api::S3), owned("ann", "k")).owner_name(), "ann");
}

#[test]
fn an_owner_who_overwrites_through_the_api_of_ozone_keeps_the_acl_as_in_java() {
    for replace in [write, upload] {
        let mut om = Om::with_bucket(FileSystemOptimized);
        let old = rich(&mut om);
        let new = replace(&mut om, ("eve", Api::Ozone), owned("eve", "k"));
        assert_eq!((grantees(&new), new.creation_time), (vec!["eve", "friend"], old.creation_time));
        assert_eq!((metadata(&new, "Canned-ACL"), new.tags.len()), (None, 0));
    }
}

#[test]
fn below_the_feature_level_an_overwrite_keeps_the_owner_as_older_members_do() {
    for replace in [write, upload] {
        let mut om = with_versions();
        om.rules.agreed.level = FeatureLevel::BASE;
        let old = rich(&mut om);
        let new = replace(&mut om, ("ann", Api::S3), owned("ann", "k"));
        assert_eq!((new.owner_name(), &new.acls, new.object_id), ("eve", &old.acls, old.object_id));
    }
}

#[test]
fn a_rewrite_keeps_every_property_and_a_conditional_write_of_other_data_none() {
    let mut om = Om::with_bucket(ObjectStore);
    let old = rich(&mut om);
    let same = |key: &KeyInfo| KeyArgs {
        owner_name: None,
        expected_data_generation: key.update_id,
        ..owned("", "k")
    };
    let admin = ("admin", Api::Ozone);
    let new = write(&mut om, admin, KeyArgs { metadata: old.metadata.clone(), ..same(&old) });
    assert_eq!((&new.owner_name, &new.acls, &new.tags), (&old.owner_name, &old.acls, &old.tags));
    assert_eq!((&new.metadata, new.creation_time), (&old.metadata, old.creation_time));
    let other = write(&mut om, admin, same(&new));
    assert_eq!((grantees(&other), other.tags.len()), (vec!["admin"], 0));
    assert_eq!(other.owner_name(), "admin");
}

/// A key of eve as `ozone sh` writes it: without an ETag.
fn plain(om: &mut Om) -> KeyInfo {
    write(om, ("eve", Api::Ozone), KeyArgs { tags: pairs(&[("t", "4")]), ..owned("eve", "k") })
}

#[test]
fn a_conditional_write_by_another_user_is_an_overwrite() {
    for layout in [Some(ObjectStore), Some(Legacy), Some(FileSystemOptimized), None] {
        // The clients of Java Ozone and of earlier releases name no owner.
        for (owner, size, names_replication) in
            [("ann", 5, false), ("", 5, false), ("", 5, true), ("", 9, true), ("eve", 9, false)]
        {
            let mut om = layout.map_or_else(with_versions, Om::with_bucket);
            let old = plain(&mut om);
            let key_args = KeyArgs {
                data_size: Some(size),
                expected_data_generation: old.update_id,
                r#type: names_replication.then_some(old.r#type),
                factor: old.factor.filter(|_| names_replication),
                ..owned(owner, "k")
            };
            let new = write(&mut om, ("ann", Api::Ozone), key_args);
            let case = format!("{layout:?} {owner:?} {size} {names_replication}");
            assert!(new.tags.is_empty(), "{case}");
            if owner != "eve" {
                assert_eq!((new.owner_name(), grantees(&new)), ("ann", vec!["ann"]), "{case}");
                assert_eq!(new.creation_time, om.now, "{case}");
            }
        }
    }
}

#[test]
fn a_write_that_names_no_owner_is_not_taken_for_the_owners_by_the_acl() {
    let mut om = Om::with_bucket(ObjectStore);
    // The gateway writes as the bucket's owner for a user whom a bucket policy allows it.
    write(&mut om, ("ann", Api::S3), owned("eve", "k"));
    assert_eq!(write(&mut om, ("ann", Api::Ozone), owned("", "k")).owner_name(), "ann");
}

#[test]
fn another_user_can_rewrite_a_key_without_an_etag() {
    let (kind, one, _) = hdds_proto::convert::replication_proto(
        hdds_types::ReplicationConfig::Ratis(hdds_types::ReplicationFactor::One),
    );
    let of_java = KeyArgs { r#type: Some(kind.into()), factor: one, ..owned("", "k") };
    for (level, key_args) in [
        (FeatureLevel::CURRENT, owned("eve", "k")),
        (FeatureLevel::CURRENT, of_java),
        (FeatureLevel::OBJECT_MODEL, owned("ann", "k")),
    ] {
        let mut om = Om::with_bucket(ObjectStore);
        om.rules.agreed.level = level;
        let old = plain(&mut om);
        let key_args = KeyArgs { expected_data_generation: old.update_id, ..key_args };
        let new = write(&mut om, ("ann", Api::Ozone), key_args);
        assert_eq!((new.owner_name, new.acls, new.tags), (old.owner_name, old.acls, old.tags));
    }
}

#[test]
fn the_object_of_a_directory_belongs_to_its_last_writer_who_gains_no_acl() {
    for metadata in [pairs(&[("mode", "7")]), Vec::new()] {
        let mut om = Om::with_bucket(FileSystemOptimized);
        let bucket_owner = "ann";
        om.ok(OmRequest {
            set_bucket_property_request: Some(Box::new(SetBucketPropertyRequest {
                bucket_args: Some(BucketArgs {
                    volume_name: "vol".into(),
                    bucket_name: "buck".into(),
                    owner_name: Some(bucket_owner.into()),
                    ..Default::default()
                }),
                modification_time: None,
            })),
            ..kind(Type::SetBucketProperty)
        });
        let put = |om: &mut Om, user: &str, name: &str| {
            let key_args = KeyArgs { metadata: metadata.clone(), ..owned(user, name) };
            let create_directory_request = Some(Box::new(CreateDirectoryRequest { key_args }));
            let request = OmRequest { create_directory_request, ..kind(Type::CreateDirectory) };
            send(om, (user, Api::S3), request);
            let directory = stored(om, name);
            format!("{} {:?}", directory.owner_name(), grantees(&directory))
        };
        write(&mut om, ("eve", Api::S3), owned("eve", "d/x"));
        write(&mut om, ("eve", Api::S3), owned("eve", "e/x"));
        assert_eq!(put(&mut om, bucket_owner, "d"), "ann []");
        assert_eq!(put(&mut om, "bob", "e"), r#"bob ["eve"]"#);
    }
}

#[test]
fn a_copy_has_what_belongs_to_the_data_and_neither_the_acl_nor_the_lock_of_its_source() {
    let mut om = Om::with_bucket(ObjectStore);
    let source = rich(&mut om);
    let key_args = KeyArgs { metadata: source.metadata, ..owned("ann", "copy") };
    let copy = write(&mut om, ("ann", Api::Ozone), key_args);
    let names: Vec<&str> = copy.metadata.iter().map(|pair| pair.key.as_str()).collect();
    assert_eq!(names, ["ETag", "x-amz-checksum-parts", "Encryption-IV"]);
}

#[test]
fn rename_and_set_times_keep_every_property() {
    for layout in [ObjectStore, Legacy, FileSystemOptimized] {
        let mut om = Om::with_bucket(layout);
        let old = rich(&mut om);
        om.ok(set_times("k", 7));
        om.ok(rename_key("k", "moved"));
        let new = stored(&om, "moved");
        assert_eq!((new.owner_name, new.acls, new.tags), (old.owner_name, old.acls, old.tags));
        assert_eq!((new.metadata, new.creation_time), (old.metadata, old.creation_time));
    }
}

#[test]
fn a_rename_leaves_a_delete_marker_except_for_temporary_names() {
    for rename in [rename_key, rename_batch] {
        let mut om = with_versions();
        put(&mut om, "a._COPYING_", 5);
        om.ok(rename("a._COPYING_", "a"));
        om.ok(rename("a", ".Trash/u/Current/a"));
        om.ok(rename(".Trash/u/Current/a", ".Trash/u/1/a"));
        let seen: Vec<_> = all(&om, 9).into_iter().map(|seen| (seen.0, seen.2)).collect();
        assert_eq!(seen, [(".Trash/u/1/a".to_owned(), false), ("a".to_owned(), true)]);
        assert_eq!(om.bucket().used_namespace, Some(2));
    }
}

#[test]
fn a_rename_in_a_suspended_bucket_replaces_the_version_null_of_its_target() {
    let mut om = with_versions();
    om.ok(set_bucket(&[(VERSIONING, VERSIONS_SUSPENDED)]));
    mark(&mut om, "b");
    put(&mut om, "a", 5);
    om.ok(rename_key("a", "b"));
    let seen: Vec<_> = all(&om, 9).into_iter().map(|seen| (seen.0, seen.2)).collect();
    assert_eq!(seen, [("a".to_owned(), true), ("b".to_owned(), false)]);
    assert_eq!(om.bucket().used_namespace, Some(2));
}

#[test]
fn a_locked_version_keeps_its_time_and_its_name_until_the_retention_ends() {
    let mut om = with_versions();
    om.ok(set_bucket(&[(OBJECT_LOCK, "Enabled COMPLIANCE 1 Days")]));
    put(&mut om, "a", 5);
    for request in [set_times("a", 7), rename_batch("a", "b")] {
        assert_eq!(om.rejected(request).0, Status::PermissionDenied);
    }
    om.now += 2 * s3_lifecycle::DAY;
    om.ok(set_times("a", 7));
    om.ok(rename_batch("a", "b"));
}

#[test]
fn a_default_retention_in_years_ends_on_the_anniversary() {
    // 1 March 2025, and the same day in 2032.
    let (start, anniversary) = (1_740_787_200_000, 1_961_712_000_000);
    let earlier = anniversary - 2 * s3_lifecycle::DAY;
    for (level, end) in [(FeatureLevel::CURRENT, anniversary), (FeatureLevel::BASE, earlier)] {
        let mut om = with_versions();
        (om.now, om.rules.agreed.level) = (start, level);
        om.ok(set_bucket(&[(OBJECT_LOCK, "Enabled COMPLIANCE 7 Years")]));
        assert_eq!(metadata(&om.put("a", 5), LOCK_UNTIL), Some(end.to_string().as_str()));
    }
}
