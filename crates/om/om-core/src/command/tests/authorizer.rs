//! Authorization of what a request really touches: versions, absent keys, links, and a user under each of their names.

use hdds_proto::hdds::KeyValue;
use om_proto::ozone_obj::ObjectType;
use om_proto::s3::{LEGAL_HOLD, OBJECT_LOCK, VERSIONING, VERSIONS_ON};

use super::rights::{Host, strict};
use super::versions::{mark, put, set_bucket};
use super::*;
use crate::rows::acl;
use crate::rules::rights::UserNames;

const READ: u8 = 1;
const READ_WRITE: u8 = 3;
const ALL: u8 = 0x80;
const DENIED: Status = Status::PermissionDenied;

/// Principals of the realm `R` are local users.
#[derive(Debug)]
struct Realm;

impl UserNames for Realm {
    fn short(&self, principal: &str) -> String {
        principal.strip_suffix("@R").unwrap_or(principal).to_owned()
    }
}

pub(super) fn bob_may(rights: u8) -> OzoneAclInfo {
    OzoneAclInfo { rights: vec![rights].into(), ..acl::of_user("bob") }
}

/// A versioned bucket in the S3 volume, on which Bob has these rights.
fn versioned(rights: u8) -> Om {
    let mut om = strict(BucketLayoutProto::ObjectStore);
    om.rules.s3_volume = "vol".into();
    om.rules.names = Some(Arc::new(Realm));
    om.ok(set_bucket(&[(VERSIONING, VERSIONS_ON)]));
    om.grant(ObjectType::Volume, "/vol", bob_may(READ));
    om.grant(ObjectType::Bucket, "/vol/buck", bob_may(rights));
    om
}

fn put_for_bob(om: &mut Om, key: &str) -> String {
    let version = put(om, key, 0);
    om.grant(ObjectType::Key, &format!("/vol/buck/{key}"), bob_may(ALL));
    version
}

pub(super) fn statement(effect: &str, action: &str, resource: &str, more: &str) -> String {
    format!(
        r#"{{"Statement":{{"Effect":"{effect}","Action":"s3:{action}","Resource":"arn:aws:s3:::{resource}"{more}}}}}"#
    )
}

pub(super) fn set_user_policy(om: &Om, name: &str, document: String) {
    let policies = vec![KeyValue { key: "p".into(), value: Some(document) }];
    let row = UserPolicies { policies, groups: Vec::new() };
    om.edit(|ns| ns.put(&tables::USER_POLICY, name.as_bytes().to_vec(), &row));
}

pub(super) fn link(om: &mut Om, name: &str, source: &str) {
    let mut link = create_bucket("vol", name, BucketLayoutProto::ObjectStore);
    let info = &mut link.create_bucket_request.as_mut().unwrap().bucket_info;
    (info.source_volume, info.source_bucket) = (Some("vol".into()), Some(source.into()));
    info.acls = vec![bob_may(READ)];
    om.ok(link);
}

fn bob_reads(om: &Om, bucket: &str, key: &str, version: Option<&str>) -> Status {
    let version_id = version.map(str::to_owned);
    let key_args = KeyArgs { bucket_name: bucket.into(), version_id, ..args(key) };
    let body = Some(Box::new(GetKeyInfoRequest { key_args, ..Default::default() }));
    let bob = Caller { user: "bob", principal: "bob@R", groups: &Host, ..om.caller() };
    om.read_as(&bob, OmRequest { get_key_info_request: body, ..kind(Type::GetKeyInfo) }).status()
}

fn bob_deletes(om: &mut Om, bucket: &str, key: &str) -> Status {
    let mut request = delete_key(key, false);
    let args = &mut request.delete_key_request.as_mut().unwrap().key_args;
    (args.bucket_name, args.leave_marker) = (bucket.into(), Some(true));
    om.write_as("bob", &Host, request).status()
}

/// Whether each version was deleted.
fn bob_deletes_versions(om: &mut Om, key: &str, ids: &[&str]) -> Vec<bool> {
    let version = |id: &&str| KeyVersion { key: key.into(), version_id: (*id).into() };
    let body = DeleteVersionsRequest {
        volume_name: "vol".into(),
        bucket_name: "buck".into(),
        versions: ids.iter().map(version).collect(),
        ..Default::default()
    };
    let request =
        OmRequest { delete_versions_request: Some(Box::new(body)), ..kind(Type::DeleteVersions) };
    let deleted = om.write_as("bob", &Host, request).delete_versions_response.unwrap().deleted;
    deleted.iter().map(|version| version.refusal.is_none()).collect()
}

#[test]
fn each_version_is_read_and_deleted_by_its_own_acls() {
    let mut om = versioned(READ_WRITE);
    let hers = put(&mut om, "key", 0);
    let his = put_for_bob(&mut om, "key");
    assert_eq!(bob_reads(&om, "buck", "key", Some(&hers)), DENIED);
    let marker = mark(&mut om, "key");
    assert_eq!(bob_reads(&om, "buck", "key", Some(&hers)), DENIED);
    assert_eq!(bob_reads(&om, "buck", "key", Some(&his)), Status::Ok);
    let ids = [&*hers, &*marker, "00000000000000ff", &*his];
    assert_eq!(bob_deletes_versions(&mut om, "key", &ids), [false, false, false, true]);
}

#[test]
fn a_delete_marker_on_an_absent_key_needs_a_right_on_the_bucket() {
    for (rights, expected, markers) in [(READ, DENIED, 0), (READ_WRITE, Status::Ok, 2)] {
        let mut om = versioned(rights);
        assert_eq!(bob_deletes(&mut om, "buck", "one"), expected);
        let (volume_name, bucket_name) = ("vol".into(), "buck".into());
        let delete_keys =
            Some(DeleteKeyArgs { volume_name, bucket_name, keys: vec!["two".into()] });
        let body =
            DeleteKeysRequest { delete_keys, leave_markers: Some(true), ..Default::default() };
        let batch =
            OmRequest { delete_keys_request: Some(Box::new(body)), ..kind(Type::DeleteKeys) };
        assert_eq!(om.write_as("bob", &Host, batch).status(), expected);
        assert_eq!(om.rows(&tables::VERSION).len(), markers);
    }
}

#[test]
fn a_policy_that_allows_delete_object_does_not_allow_deleting_versions() {
    let mut om = versioned(READ);
    let version = put(&mut om, "key", 0);
    set_user_policy(&om, "bob", statement("Allow", "DeleteObject", "buck/*", ""));
    assert_eq!(bob_deletes_versions(&mut om, "key", &[&version]), [false]);
    assert_eq!(bob_deletes(&mut om, "buck", "key"), Status::Ok);
}

#[test]
fn a_deny_holds_under_every_name_of_a_user_and_for_no_other_user() {
    for (name, expected) in [("bob", DENIED), ("bob@R", DENIED), ("bob@OTHER", Status::Ok)] {
        let mut om = versioned(ALL);
        put_for_bob(&mut om, "key");
        let principal = format!(r#","Principal":{{"AWS":"{name}"}}"#);
        om.ok(set_bucket(&[(
            s3_authz::POLICY,
            &statement("Deny", "GetObject", "buck/*", &principal),
        )]));
        assert_eq!(bob_reads(&om, "buck", "key", None), expected, "bucket policy for {name}");
        set_user_policy(&om, name, statement("Deny", "DeleteObject", "buck/*", ""));
        assert_eq!(bob_deletes(&mut om, "buck", "key"), expected, "user policy of {name}");
    }
}

#[test]
fn a_deny_holds_under_every_name_on_the_way_through_links() {
    for denied in ["outer", "inner", "buck"] {
        let mut om = versioned(ALL);
        put_for_bob(&mut om, "key");
        link(&mut om, "inner", "buck");
        link(&mut om, "outer", "inner");
        assert_eq!(bob_reads(&om, "outer", "key", None), Status::Ok);
        set_user_policy(&om, "bob", statement("Deny", "*", &format!("{denied}/*"), ""));
        assert_eq!(bob_reads(&om, "outer", "key", None), DENIED, "{denied}");
        assert_eq!(bob_deletes(&mut om, "outer", "key"), DENIED, "{denied}");
    }
}

#[test]
fn an_allow_for_the_name_of_a_link_does_not_open_its_source() {
    let mut om = versioned(READ);
    put(&mut om, "key", 0);
    link(&mut om, "mine", "buck");
    set_user_policy(&om, "bob", statement("Allow", "*", "mine/*", ""));
    assert_eq!(bob_reads(&om, "mine", "key", None), DENIED);
}

#[test]
fn an_acl_needs_write_acl_on_the_key_and_a_lock_on_the_bucket() {
    let bob_sets = |om: &mut Om, key: &str, name: &str, value: &str| {
        let properties = vec![KeyValue { key: name.into(), value: Some(value.into()) }];
        let body =
            SetKeyPropertiesRequest { key_args: args(key), properties, ..Default::default() };
        let body = Some(Box::new(body));
        let request =
            OmRequest { set_key_properties_request: body, ..kind(Type::SetKeyProperties) };
        om.write_as("bob", &Host, request).status()
    };
    let mut om = versioned(READ_WRITE);
    om.ok(set_bucket(&[(OBJECT_LOCK, "Enabled")]));
    put(&mut om, "hers", 0);
    put_for_bob(&mut om, "his");
    assert_eq!(bob_sets(&mut om, "hers", s3_authz::OBJECT_ACL, "public-read"), DENIED);
    assert_eq!(bob_sets(&mut om, "his", s3_authz::OBJECT_ACL, "public-read"), Status::Ok);
    for key in ["hers", "his"] {
        assert_eq!(bob_sets(&mut om, key, LEGAL_HOLD, "OFF"), DENIED);
    }
    om.grant(ObjectType::Bucket, "/vol/buck", bob_may(ALL));
    assert_eq!(bob_sets(&mut om, "hers", LEGAL_HOLD, "ON"), Status::Ok);
}

#[test]
fn a_batch_deletes_a_directory_only_with_rights_on_everything_in_it() {
    let mut om = strict(BucketLayoutProto::FileSystemOptimized);
    om.put("dir/hers", 0);
    for (kind, path) in [
        (ObjectType::Volume, "/vol"),
        (ObjectType::Bucket, "/vol/buck"),
        (ObjectType::Key, "/vol/buck/dir"),
    ] {
        om.grant(kind, path, bob_may(ALL));
    }
    let (volume_name, bucket_name) = ("vol".into(), "buck".into());
    let delete_keys = Some(DeleteKeyArgs { volume_name, bucket_name, keys: vec!["dir".into()] });
    let body = Some(Box::new(DeleteKeysRequest { delete_keys, ..Default::default() }));
    let batch = OmRequest { delete_keys_request: body, ..kind(Type::DeleteKeys) };
    assert_eq!(om.write_as("bob", &Host, batch).status(), Status::PartialDelete);
    assert_eq!(om.info("dir/hers").status(), Status::Ok);
}

#[test]
fn a_rename_writes_nothing_where_a_policy_denies_writing() {
    let mut om = strict(BucketLayoutProto::FileSystemOptimized);
    om.rules.s3_volume = "vol".into();
    om.put("dir/key", 0);
    om.put("closed/other", 0);
    set_user_policy(&om, "bob", statement("Allow", "*", "*", ""));
    let deny = statement("Deny", "PutObject", "buck/closed*/*", r#","Principal":"*""#);
    om.ok(set_bucket(&[(s3_authz::POLICY, &deny)]));
    for (from, to, expected) in
        [("dir/key", "closed", DENIED), ("dir", "closed-too", DENIED), ("dir", "open", Status::Ok)]
    {
        assert_eq!(om.write_as("bob", &Host, rename_key(from, to)).status(), expected, "{to}");
    }
}
