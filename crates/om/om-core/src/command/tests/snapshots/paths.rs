//! Requests for paths in `.snapshot/`.

use om_proto::s3::{VERSIONING, VERSIONS_ON};

use super::super::versions;
use super::*;
use crate::command::snapshot::inside;

/// Serves a read in a snapshot as the server does.
fn read_inside(
    cluster: &Cluster,
    caller: &Caller<'_>,
    request: &OmRequest,
) -> Result<OmResponse, Status> {
    assert!(inside::is_inside(request));
    let ns = cluster.om.ns();
    let inside = inside::enter(request, &ns, caller).map_err(|it| it.into_error().status)?.unwrap();
    let view = ns.with_view(inside.snapshot.view(&|id| cluster.open(id)).unwrap());
    let encoded = match crate::command::read(&inside.request, &view, caller).unwrap() {
        Answer::Message { reply, .. } => reply.encode_to_vec().into(),
        Answer::Encoded(bytes) => bytes,
        Answer::Stored(page) => page.encode(&|_| None).unwrap(),
    };
    let reply = OmResponse::decode(&inside.answer(&encoded)[..]).unwrap();
    if reply.status() == Status::Ok { Ok(reply) } else { Err(reply.status()) }
}

#[test]
fn every_kind_of_delete_in_a_snapshot_fails_and_leaves_no_marker() {
    for (layout, is_versioned) in
        [(ObjectStore, false), (ObjectStore, true), (Legacy, true), (FileSystemOptimized, false)]
    {
        let mut cluster = Cluster::new(layout);
        cluster.om.rules.agreed.filesystem_paths = true;
        if is_versioned {
            cluster.om.ok(set_bucket(&[(VERSIONING, VERSIONS_ON)]));
        }
        let id = crate::rules::versions::id(&cluster.om.put("key", 1)).to_owned();
        cluster.snapshot("one");
        let om = &mut cluster.om;
        let spellings = [".snapshot/one/key", "/.snapshot/one/key"];
        for name in &spellings[..if layout == Legacy { 2 } else { 1 }] {
            let keys = DeleteKeyArgs {
                volume_name: "vol".into(),
                bucket_name: "buck".into(),
                keys: names(&[name]),
            };
            let body = DeleteKeysRequest {
                delete_keys: Some(keys),
                leave_markers: Some(true),
                ..Default::default()
            };
            let reply = om.write(OmRequest {
                delete_keys_request: Some(Box::new(body)),
                ..kind(Type::DeleteKeys)
            });
            let errors = reply.delete_keys_response.unwrap().errors;
            assert_eq!(errors.first().map(DeleteKeyError::error_code), Some("INVALID_KEY_NAME"));
            let refusal = versions::removed(om, &[(name, &id)], false)[0].refusal;
            assert_eq!(refusal, Some(Status::InvalidKeyName.into()));
            let mut single = delete_key(name, false);
            single.delete_key_request.as_mut().unwrap().key_args.leave_marker = Some(true);
            assert_eq!(om.rejected(single).0, Status::InvalidKeyName);
            assert_eq!(om.rejected(rename_key(name, "moved")).0, Status::InvalidKeyName);
        }
        assert_eq!((om.rows(&tables::VERSION).len(), om.bucket().used_namespace()), (0, 1));
    }
}

#[test]
fn a_delete_marker_that_an_earlier_release_left_in_a_snapshot_path_can_be_deleted() {
    let mut om = versions::with_versions();
    om.rules.agreed.level = FeatureLevel::SNAPSHOTS;
    let mut request = delete_key(".snapshot/one/key", false);
    request.delete_key_request.as_mut().unwrap().key_args.leave_marker = Some(true);
    om.write_own(request);
    om.rules.agreed.level = FeatureLevel::CURRENT;
    let (name, id, ..) = versions::all(&om, 10).remove(0);
    versions::removed(&mut om, &[(&name, &id)], false);
    assert_eq!(versions::all(&om, 10), []);
}

#[test]
fn a_snapshot_lists_the_versions_that_were_current_page_by_page() {
    let mut cluster = Cluster::of(versions::with_versions());
    let ids = ["a", "a", "b"].map(|name| versions::put(&mut cluster.om, name, 1));
    cluster.snapshot("one");
    versions::mark(&mut cluster.om, "a");
    let (mut key_marker, mut version_marker) = (Some("-before".to_owned()), None);
    for (name, id, is_truncated) in [("a", &ids[1], true), ("b", &ids[2], false)] {
        let (volume_name, bucket_name, prefix) =
            ("vol".into(), "buck".into(), Some(".snapshot/one/".into()));
        let body = ListVersionsRequest {
            volume_name,
            bucket_name,
            prefix,
            key_marker,
            version_marker,
            count: Some(1),
        };
        let request =
            OmRequest { list_versions_request: Some(Box::new(body)), ..kind(Type::ListVersions) };
        let page = read_inside(&cluster, &cluster.om.caller(), &request)
            .unwrap()
            .list_versions_response
            .unwrap();
        let (version, name) = (&page.versions[0], format!(".snapshot/one/{name}"));
        assert_eq!(
            (&version.key_name, crate::rules::versions::id(version), page.is_truncated()),
            (&name, &**id, is_truncated)
        );
        (key_marker, version_marker) = (Some(name), Some(id.clone()));
    }
}

/// A snapshot `one` of the key `key`, in a bucket that Bob may read.
fn shared_with_bob(may_read_key: bool) -> Cluster {
    let mut cluster = Cluster::of(strict(ObjectStore));
    let om = &mut cluster.om;
    om.rules.s3_volume = "vol".into();
    om.grant(ObjectType::Volume, "/vol", bob_may(1));
    om.grant(ObjectType::Bucket, "/vol/buck", bob_may(1));
    om.put("key", 1);
    if may_read_key {
        om.grant(ObjectType::Key, "/vol/buck/key", bob_may(1));
    }
    cluster.snapshot("one");
    cluster
}

fn bob_reads(cluster: &Cluster, policy: String) -> bool {
    set_user_policy(&cluster.om, "bob", policy);
    let caller = Caller { user: "bob", principal: "bob", groups: &Host, ..cluster.om.caller() };
    let body = LookupKeyRequest { key_args: args(".snapshot/one/key") };
    let request = OmRequest { lookup_key_request: Some(Box::new(body)), ..kind(Type::LookupKey) };
    read_inside(cluster, &caller, &request).is_ok()
}

fn tag(om: &mut Om, value: &str) {
    let tags = vec![hdds_proto::hdds::KeyValue { key: "class".into(), value: Some(value.into()) }];
    let body = PutObjectTaggingRequest { key_args: KeyArgs { tags, ..args("key") } };
    om.ok(OmRequest {
        put_object_tagging_request: Some(Box::new(body)),
        ..kind(Type::PutObjectTagging)
    });
}

#[test]
fn a_tag_that_withdraws_access_to_a_key_withdraws_it_in_earlier_snapshots() {
    for (effect, operator) in [("Deny", "StringEquals"), ("Allow", "StringNotEquals")] {
        let mut cluster = shared_with_bob(effect == "Deny");
        let condition =
            format!(r#","Condition":{{"{operator}":{{"s3:ExistingObjectTag/class":"secret"}}}}"#);
        for (value, may_read) in [("open", true), ("secret", false)] {
            tag(&mut cluster.om, value);
            assert_eq!(
                bob_reads(&cluster, statement(effect, "GetObject", "buck/*", &condition)),
                may_read,
                "{effect} {value}"
            );
        }
    }
}

#[test]
fn a_policy_can_allow_only_snapshots_or_all_but_snapshots() {
    let cluster = shared_with_bob(false);
    let only = statement("Allow", "GetObject", "buck/.snapshot/*", "");
    assert!(!bob_reads(&cluster, only.replace("Resource", "NotResource")));
    assert!(bob_reads(&cluster, only));
    assert!(!bob_reads(&cluster, statement("Allow", "GetObject", "buck/.snapshot/two/*", "")));
}
