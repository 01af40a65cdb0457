use hdds_proto::hdds::KeyValue;
use om_proto::s3::*;
use seeded::{Random, seeds};

use super::*;

pub(super) fn set_bucket(pairs: &[(&str, &str)]) -> OmRequest {
    let pair = |(key, value): &(&str, &str)| KeyValue {
        key: (*key).to_owned(),
        value: Some((*value).to_owned()),
    };
    let args = BucketArgs {
        volume_name: "vol".into(),
        bucket_name: "buck".into(),
        metadata: pairs.iter().map(pair).collect(),
        ..BucketArgs::default()
    };
    OmRequest {
        set_bucket_property_request: Some(Box::new(SetBucketPropertyRequest {
            bucket_args: Some(args),
            ..Default::default()
        })),
        ..kind(Type::SetBucketProperty)
    }
}

pub(super) fn with_versions() -> Om {
    let mut om = Om::with_bucket(BucketLayoutProto::ObjectStore);
    om.ok(set_bucket(&[(VERSIONING, VERSIONS_ON)]));
    om
}

pub(super) fn put(om: &mut Om, key: &str, size: u64) -> String {
    let open = om.ok(create_key(key, size)).create_key_response.unwrap();
    om.ok(commit_key(key, &open, size)).commit_key_response.unwrap().version_id.unwrap()
}

/// As S3 deletes: a mark is left whatever was there.
pub(super) fn mark(om: &mut Om, key: &str) -> String {
    let mut request = delete_key(key, false);
    request.delete_key_request.as_mut().unwrap().key_args.leave_marker = Some(true);
    om.ok(request).delete_key_response.unwrap().marker.unwrap().version_id
}

pub(super) fn remove(versions: &[(&str, &str)], bypass: bool) -> OmRequest {
    let version = |(key, id): &(&str, &str)| KeyVersion {
        key: (*key).to_owned(),
        version_id: (*id).to_owned(),
    };
    OmRequest {
        delete_versions_request: Some(Box::new(DeleteVersionsRequest {
            volume_name: "vol".into(),
            bucket_name: "buck".into(),
            versions: versions.iter().map(version).collect(),
            bypass_governance: Some(bypass),
            ..Default::default()
        })),
        ..kind(Type::DeleteVersions)
    }
}

pub(super) fn removed(om: &mut Om, versions: &[(&str, &str)], bypass: bool) -> Vec<DeletedVersion> {
    om.ok(remove(versions, bypass)).delete_versions_response.unwrap().deleted
}

fn find(om: &Om, key: &str, id: &str) -> Option<KeyInfo> {
    let key_args = KeyArgs { version_id: Some(id.to_owned()), ..args(key) };
    let get = GetKeyInfoRequest { key_args, ..Default::default() };
    let reply =
        om.read(OmRequest { get_key_info_request: Some(Box::new(get)), ..kind(Type::GetKeyInfo) });
    reply.get_key_info_response.and_then(|found| found.key_info)
}

fn page(om: &Om, marker: (&str, &str), count: u32) -> (Vec<KeyInfo>, bool) {
    let text = |text: &str| (!text.is_empty()).then(|| text.to_owned());
    let list = ListVersionsRequest {
        volume_name: "vol".into(),
        bucket_name: "buck".into(),
        prefix: None,
        key_marker: text(marker.0),
        version_marker: text(marker.1),
        count: Some(count),
    };
    let reply = om.read(OmRequest {
        list_versions_request: Some(Box::new(list)),
        ..kind(Type::ListVersions)
    });
    let found = *reply.list_versions_response.unwrap();
    (found.versions, found.is_truncated.unwrap())
}

/// Key, id, whether it is a mark, bytes.
pub(super) type Seen = (String, String, bool, u64);

pub(super) fn all(om: &Om, count: u32) -> Vec<Seen> {
    let mut seen: Vec<Seen> = Vec::new();
    loop {
        let (name, id) =
            seen.last().map(|last| (last.0.clone(), last.1.clone())).unwrap_or_default();
        let (found, more) = page(om, (&name, &id), count);
        let see = |key: KeyInfo| {
            let id = crate::rules::versions::id(&key).to_owned();
            let is_marker = crate::rules::versions::is_marker(&key);
            (key.key_name, id, is_marker, key.data_size)
        };
        assert!(!more || !found.is_empty());
        seen.extend(found.into_iter().map(see));
        if !more {
            return seen;
        }
    }
}

#[test]
fn what_is_replaced_or_deleted_stays_and_comes_back_when_the_newer_ones_go() {
    let mut om = with_versions();
    let first = put(&mut om, "a", 10);
    let second = put(&mut om, "a", 20);
    assert_ne!(first, second);
    assert_eq!(find(&om, "a", &first).unwrap().data_size, 10);
    assert_eq!(crate::rows::key::blocks(&find(&om, "a", &first).unwrap()).count(), 1);
    om.ok(delete_key("a", false));
    assert_eq!(om.info("a").status(), Status::KeyNotFound);
    let marker = find(&om, "a", "").unwrap();
    assert!(crate::rules::versions::is_marker(&marker));
    assert_eq!(om.list("", "", 9).0, [""; 0]);
    assert_eq!(om.rejected(delete_key("a", false)).0, Status::KeyNotFound);
    let deletes = kind(Type::DeleteBucket);
    let body = DeleteBucketRequest { volume_name: "vol".into(), bucket_name: "buck".into() };
    let deletes = OmRequest { delete_bucket_request: Some(Box::new(body)), ..deletes };
    assert_eq!(om.rejected(deletes.clone()).0, Status::BucketNotEmpty);

    let gone = removed(&mut om, &[("a", crate::rules::versions::id(&marker))], false);
    assert_eq!(gone[0].is_marker, Some(true));
    assert_eq!(om.info("a").get_key_info_response.unwrap().key_info.unwrap().data_size, 20);
    assert!(om.rows(&tables::DELETED).is_empty());
    let gone = removed(&mut om, &[("a", &second), ("a", &first), ("a", &first)], false);
    assert!(gone.iter().all(|gone| gone.refusal.is_none()));
    assert_eq!(all(&om, 9), []);
    let bucket = om.bucket();
    assert_eq!((bucket.used_bytes, bucket.used_namespace), (Some(0), Some(0)));
    assert_eq!(om.rows(&tables::DELETED).len(), 2);
    om.ok(deletes);
}

#[test]
fn a_bucket_keeps_versions_only_where_that_can_be_done_and_never_forgets_that_it_did() {
    let mut om = Om::with_bucket(BucketLayoutProto::FileSystemOptimized);
    let on = set_bucket(&[(VERSIONING, VERSIONS_ON)]);
    assert_eq!(om.rejected(on.clone()).0, Status::NotSupportedOperation);
    let mut om = with_versions();
    assert_eq!(om.rejected(set_bucket(&[(VERSIONING, "")])).0, Status::InvalidRequest);
    let mut java = set_bucket(&[]);
    let body = java.set_bucket_property_request.as_mut().unwrap();
    body.bucket_args.as_mut().unwrap().is_version_enabled = Some(true);
    assert_eq!(om.rejected(java).0, Status::NotSupportedOperation);
    om.ok(set_bucket(&[(OBJECT_LOCK, "Enabled")]));
    let suspend = set_bucket(&[(VERSIONING, VERSIONS_SUSPENDED)]);
    assert_eq!(om.rejected(suspend).0, Status::InvalidRequest);
    assert_eq!(om.rejected(create_key("a\0b", 1)).0, Status::InvalidKeyName);
}

#[test]
fn a_locked_version_outlives_all_who_want_it_gone() {
    const DAY: u64 = 24 * 60 * 60 * 1000;
    let mut om = with_versions();
    om.ok(set_bucket(&[(OBJECT_LOCK, "Enabled GOVERNANCE 2 Days")]));
    let id = put(&mut om, "a", 10);
    let change = |pairs: &[(&str, Option<String>)], bypass: bool| {
        let pair = |(key, value): &(&str, Option<String>)| KeyValue {
            key: (*key).to_owned(),
            value: value.clone(),
        };
        OmRequest {
            set_key_properties_request: Some(Box::new(SetKeyPropertiesRequest {
                key_args: KeyArgs { version_id: Some(id.clone()), ..args("a") },
                properties: pairs.iter().map(pair).collect(),
                replaces_tags: None,
                bypass_governance: Some(bypass),
            })),
            ..kind(Type::SetKeyProperties)
        }
    };
    let until = |om: &Om, days: u64| Some((om.now + days * DAY).to_string());
    let status_of = |gone: Vec<DeletedVersion>| gone[0].refusal;
    let denied = Some(i32::from(Status::PermissionDenied));

    assert_eq!(om.rejected(rename_key("a", "b")).0, Status::PermissionDenied);
    om.ok(delete_key("a", false));
    assert_eq!(status_of(removed(&mut om, &[("a", &id)], false)), denied);
    let shorter = change(&[(LOCK_UNTIL, until(&om, 1))], false);
    assert_eq!(om.rejected(shorter).0, Status::PermissionDenied);
    assert_eq!(
        om.rejected(change(&[(LOCK_MODE, None), (LOCK_UNTIL, None)], false)).0,
        Status::PermissionDenied
    );
    om.ok(change(&[(LOCK_UNTIL, until(&om, 1))], true));
    om.ok(change(&[(LOCK_MODE, Some(COMPLIANCE.into())), (LOCK_UNTIL, until(&om, 800))], true));
    om.now += 799 * DAY;
    assert_eq!(status_of(removed(&mut om, &[("a", &id)], true)), denied);
    om.now += 2 * DAY;
    om.ok(change(&[(LEGAL_HOLD, Some("ON".into()))], false));
    assert_eq!(status_of(removed(&mut om, &[("a", &id)], true)), denied);
    om.ok(change(&[(LEGAL_HOLD, None)], false));
    assert_eq!(status_of(removed(&mut om, &[("a", &id)], false)), None);
    assert_eq!(find(&om, "a", &id), None);
}

fn set_properties(key: &str, pairs: &[(&str, Option<&str>)]) -> OmRequest {
    let pair = |(key, value): &(&str, Option<&str>)| KeyValue {
        key: (*key).to_owned(),
        value: value.map(str::to_owned),
    };
    let properties = pairs.iter().map(pair).collect();
    let body = SetKeyPropertiesRequest { key_args: args(key), properties, ..Default::default() };
    OmRequest { set_key_properties_request: Some(Box::new(body)), ..kind(Type::SetKeyProperties) }
}

#[test]
fn a_retention_binds_until_its_end_has_certainly_come() {
    use super::object_model::{rename_batch, set_times};
    const YEAR: u64 = 365 * 86_400_000;
    let mut om = with_versions();
    om.ok(set_bucket(&[(OBJECT_LOCK, "Enabled COMPLIANCE 90 Days")]));
    let id = put(&mut om, "a", 10);
    (om.now, om.doubt_ms) = (om.now + YEAR, YEAR);
    let unlock = set_properties("a", &[(LOCK_MODE, None), (LOCK_UNTIL, None)]);
    for request in [unlock, rename_key("a", "b"), rename_batch("a", "b"), set_times("a", 5)] {
        assert_eq!(om.rejected(request).0, Status::PermissionDenied);
    }
    let denied = Some(Status::PermissionDenied.into());
    assert_eq!(removed(&mut om, &[("a", &id)], true)[0].refusal, denied);
    om.doubt_ms = 0;
    assert_eq!(removed(&mut om, &[("a", &id)], false)[0].refusal, None);
}

#[test]
fn a_retention_is_not_weakened_by_a_property_that_is_given_twice() {
    let mut om = with_versions();
    om.ok(set_bucket(&[(OBJECT_LOCK, "Enabled COMPLIANCE 1 Days")]));
    let id = put(&mut om, "a", 10);
    let before = find(&om, "a", &id);
    let later = u64::MAX.to_string();
    for twice in [
        [(LOCK_UNTIL, Some(later.as_str())), (LOCK_UNTIL, None)],
        [(LOCK_MODE, Some(COMPLIANCE)), (LOCK_MODE, Some(GOVERNANCE))],
    ] {
        assert_eq!(om.rejected(set_properties("a", &twice)).0, Status::InvalidRequest);
    }
    assert_eq!(find(&om, "a", &id), before);
}

#[test]
fn a_locked_version_is_not_renamed_at_any_feature_level_whatever_its_modification_time() {
    use super::object_model::{rename_batch, set_times};
    for level in [crate::FeatureLevel::BASE, crate::FeatureLevel::CURRENT] {
        let mut om = with_versions();
        om.rules.agreed.level = level;
        om.ok(set_bucket(&[(OBJECT_LOCK, "Enabled")]));
        let (until, beyond) = ((om.now + 1_000_000).to_string(), om.now + 2_000_000);
        let retained = |mode| vec![(LOCK_MODE, Some(mode)), (LOCK_UNTIL, Some(until.as_str()))];
        let locks = [retained(COMPLIANCE), retained(GOVERNANCE), vec![(LEGAL_HOLD, Some("ON"))]];
        for (name, lock) in ["a", "b._COPYING_", ".Trash/c"].into_iter().zip(locks) {
            let id = put(&mut om, name, 10);
            om.ok(set_times(name, beyond));
            om.ok(set_properties(name, &lock));
            for rename in [rename_key, rename_batch] {
                let (status, message) = om.rejected(rename(name, "moved"));
                assert_eq!(status, Status::PermissionDenied, "{name} at level {level}");
                assert!(message.starts_with(name), "{message}");
            }
            assert!(find(&om, name, &id).is_some());
        }
    }
}

#[test]
fn the_writer_of_an_hsynced_version_does_not_undo_its_lock() {
    use super::keys::hsync;
    let mut om = with_versions();
    om.rules.hsync = true;
    om.ok(set_bucket(&[(OBJECT_LOCK, "Enabled")]));
    let open = om.ok(create_key("a", 30)).create_key_response.unwrap();
    om.ok(hsync("a", &open, 10, None));
    let until = u64::MAX.to_string();
    let lock = [(LOCK_MODE, COMPLIANCE), (LOCK_UNTIL, until.as_str()), (LEGAL_HOLD, "ON")];
    om.ok(set_properties("a", &lock.map(|(name, value)| (name, Some(value)))));
    let mut close = commit_key("a", &open, 30);
    let ended = KeyValue { key: LOCK_UNTIL.into(), value: Some("1".into()) };
    close.commit_key_request.as_mut().unwrap().key_args.metadata.push(ended);
    for request in [hsync("a", &open, 20, None), close] {
        om.ok(request);
        let version = find(&om, "a", "").unwrap();
        for (name, value) in lock {
            assert_eq!(crate::rows::key::metadata(&version, name), Some(value));
        }
    }
}

#[test]
fn a_version_with_an_id_outlives_a_rename_and_a_delete_while_versioning_is_suspended() {
    for rename in [rename_key, super::object_model::rename_batch] {
        let mut om = Om::with_bucket(BucketLayoutProto::ObjectStore);
        om.put("b", 7);
        om.ok(set_bucket(&[(VERSIONING, VERSIONS_ON)]));
        mark(&mut om, "b");
        put(&mut om, "a", 10);
        om.ok(set_bucket(&[(VERSIONING, VERSIONS_SUSPENDED)]));
        om.ok(rename("a", "b"));
        let id = crate::rules::versions::id(&find(&om, "b", "").unwrap()).to_owned();
        assert_eq!(find(&om, "b", NULL_VERSION).unwrap().data_size, 7);
        mark(&mut om, "b");
        assert_eq!(find(&om, "b", &id).unwrap().data_size, 10);
        assert_eq!(om.bucket().used_bytes, Some(30));
    }
}

#[test]
fn a_rename_moves_only_the_current_version_and_gives_it_a_new_id() {
    let mut om = with_versions();
    om.ok(set_bucket(&[(OBJECT_LOCK, "Enabled")]));
    let held = put(&mut om, "a", 10);
    om.ok(set_properties("a", &[(LEGAL_HOLD, Some("ON"))]));
    let moved = put(&mut om, "a", 20);
    om.ok(rename_key("a", "b"));
    let versions = all(&om, 9);
    let listed: Vec<_> = versions.iter().map(|seen| (seen.0.as_str(), seen.2, seen.3)).collect();
    assert_eq!(listed, [("a", true, 0), ("a", false, 10), ("b", false, 20)]);
    assert_eq!((find(&om, "a", &moved), find(&om, "b", &moved)), (None, None));
    assert!(om.rows(&tables::DELETED).is_empty());
    removed(&mut om, &[("a", &versions[0].1)], false);
    assert_eq!(crate::rules::versions::id(&find(&om, "a", "").unwrap()), held);
}

/// All versions as a user would write them down: of each key the newest first.
#[derive(Default)]
struct Expected {
    keys: std::collections::BTreeMap<String, Vec<Seen>>,
    is_suspended: bool,
}

impl Expected {
    fn add(&mut self, key: &str, id: String, is_marker: bool, size: u64) {
        let versions = self.keys.entry(key.to_owned()).or_default();
        assert_eq!(id == NULL_VERSION, self.is_suspended);
        versions.retain(|version| version.1 != id);
        versions.insert(0, (key.to_owned(), id, is_marker, size));
    }
}

#[test]
fn versions_are_those_of_a_list_that_only_grows_at_its_top() {
    for seed in seeds(0..12) {
        let (mut random, mut om) =
            (Random::new(seed), Om::with_bucket(BucketLayoutProto::ObjectStore));
        let mut expected = Expected { is_suspended: true, ..Expected::default() };
        for key in ["a", "a!", "b"] {
            om.put(key, 5);
            expected.add(key, NULL_VERSION.into(), false, 5);
        }
        om.ok(set_bucket(&[(VERSIONING, VERSIONS_ON)]));
        expected.is_suspended = false;
        for _ in 0..60 {
            let key = ["a", "a!", "b", "b/c"][random.below(4) as usize];
            let size = 1 + random.below(50);
            let of_key = expected.keys.get(key).cloned().unwrap_or_default();
            match random.below(10) {
                0..4 => {
                    let id = put(&mut om, key, size);
                    expected.add(key, id, false, size);
                }
                4..6 => {
                    let id = mark(&mut om, key);
                    expected.add(key, id, true, 0);
                }
                6..9 if !of_key.is_empty() => {
                    let count = 1 + random.below(3) as usize;
                    let chosen: Vec<Seen> = (0..count)
                        .map(|_| of_key[random.below(of_key.len() as u64) as usize].clone())
                        .collect();
                    let ids: Vec<_> = chosen.iter().map(|seen| (key, seen.1.as_str())).collect();
                    removed(&mut om, &ids, false);
                    let left = expected.keys.get_mut(key).unwrap();
                    left.retain(|version| !chosen.contains(version));
                }
                _ => {
                    expected.is_suspended = !expected.is_suspended;
                    let to = if expected.is_suspended { VERSIONS_SUSPENDED } else { VERSIONS_ON };
                    om.ok(set_bucket(&[(VERSIONING, to)]));
                }
            }
            if random.below(4) == 0 {
                om.flush();
            }
            let versions: Vec<Seen> = expected.keys.values().flatten().cloned().collect();
            for count in [1, 2, 3, 100] {
                assert_eq!(all(&om, count), versions, "pages of {count}");
            }
            let shown: Vec<&str> = expected
                .keys
                .values()
                .filter_map(|versions| versions.first().filter(|newest| !newest.2))
                .map(|newest| newest.0.as_str())
                .collect();
            assert_eq!(om.list("", "", 100).0, shown);
            for (key, id, _, size) in &versions {
                assert_eq!(find(&om, key, id).unwrap().data_size, *size, "{key} {id}");
            }
            let bucket = om.bucket();
            let bytes = 3 * versions.iter().map(|version| version.3).sum::<u64>();
            assert_eq!(bucket.used_bytes, Some(bytes));
            assert_eq!(bucket.used_namespace, Some(versions.len() as u64));
        }
    }
}

#[test]
fn a_listing_that_deletes_each_page_skips_nothing_behind_the_version_null() {
    let mut om = with_versions();
    for size in 1..4 {
        put(&mut om, "a", size);
    }
    om.ok(set_bucket(&[(VERSIONING, VERSIONS_SUSPENDED)]));
    put(&mut om, "a", 4);
    assert_eq!(crate::rules::versions::id(&page(&om, ("", ""), 1).0[0]), NULL_VERSION);
    removed(&mut om, &[("a", NULL_VERSION)], false);
    let rest = page(&om, ("a", NULL_VERSION), 9).0;
    assert_eq!(rest.iter().map(|version| version.data_size).collect::<Vec<_>>(), [3, 2, 1]);
}

#[test]
fn pages_of_any_size_list_all_versions_of_names_with_nul_from_before_versioning() {
    let mut om = Om::with_bucket(BucketLayoutProto::ObjectStore);
    for name in ["a", "a\0b", "a\0z", "b"] {
        om.put(name, 1);
    }
    om.ok(set_bucket(&[(VERSIONING, VERSIONS_ON)]));
    for name in ["a", "a", "b"] {
        put(&mut om, name, 2);
    }
    for name in ["a\0b", "a\0z"] {
        om.ok(delete_key(name, false));
    }
    let whole = all(&om, 100);
    let names = Vec::from_iter(whole.iter().map(|seen| seen.0.as_str()));
    assert_eq!(names, ["a", "a", "a", "a\0b", "a\0b", "a\0z", "a\0z", "b", "b"]);
    for count in 1..10 {
        assert_eq!(all(&om, count), whole, "pages of {count}");
    }
}
