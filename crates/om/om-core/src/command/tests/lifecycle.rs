use om_proto::s3::*;
use s3_lifecycle::{DAY, PROPERTY, Rule, Rules};
use seeded::{Random, seeds};

use super::object_model::{rename_batch, set_times};
use super::versions::{all, mark, put, removed, set_bucket, with_versions};
use super::*;
use crate::rules::lifecycle::{self, Page};

fn after(days: u64) -> Rule {
    Rule { expires_after_days: Some(days), ..Rule::default() }
}

fn govern(om: &mut Om, rules: Vec<Rule>) {
    om.ok(set_bucket(&[(PROPERTY, &Rules { rules, day: DAY }.to_text())]));
}

fn requests(page: Page, governed: &lifecycle::LifecycleBucket) -> Vec<OmRequest> {
    let deletes = page.deletes.map(|body| OmRequest {
        delete_versions_request: Some(Box::new(body)),
        agreed: Some(governed.condition()),
        ..kind(Type::DeleteVersions)
    });
    let aborts = page.aborts.map(|body| OmRequest {
        multipart_uploads_expired_abort_request: Some(Box::new(body)),
        ..kind(Type::AbortExpiredMultiPartUploads)
    });
    deletes.into_iter().chain(aborts).collect()
}

/// What the rules want now; nothing is done.
fn plan(om: &Om) -> Vec<OmRequest> {
    let (mut wanted, mut at) = (Vec::new(), None);
    for governed in lifecycle::buckets(&om.ns()).unwrap() {
        let rules = Rules::read(&governed.rules, DAY).unwrap();
        loop {
            let mut page = lifecycle::page(&om.ns(), &governed, &rules, om.now, at).unwrap();
            at = page.next.take();
            wanted.extend(requests(page, &governed));
            if at.is_none() {
                break;
            }
        }
    }
    wanted
}

fn live(om: &mut Om, days: u64) {
    for _ in 0..days {
        om.now += DAY;
        om.flush();
        plan(om).into_iter().for_each(|request| om.write_own(request));
    }
}

#[test]
fn keys_go_after_their_last_day_and_others_stay() {
    let mut om = Om::with_bucket(BucketLayoutProto::ObjectStore);
    om.now = 10 * DAY;
    om.ok(create_bucket("vol", "other", BucketLayoutProto::ObjectStore));
    for number in 0..2500 {
        om.put(&format!("logs/{number}"), 10);
    }
    om.put("kept", 10);
    govern(&mut om, vec![Rule { prefix: "logs/".into(), ..after(3) }]);
    live(&mut om, 2);
    assert_eq!(om.rows(&tables::KEY).len(), 2501);
    live(&mut om, 1);
    assert_eq!(om.list("", "", 5000).0, ["kept"]);
    assert_eq!(om.bucket().used_namespace, Some(1));
    assert_eq!(om.rows(&tables::DELETED).len(), 2500);
}

#[test]
fn a_key_that_is_written_while_it_expires_stays() {
    for mut om in [Om::with_bucket(BucketLayoutProto::ObjectStore), with_versions()] {
        om.put("a", 10);
        om.put("b", 10);
        govern(&mut om, vec![after(1)]);
        om.now += 2 * DAY;
        let wanted = plan(&om);
        om.put("a", 20);
        wanted.into_iter().for_each(|request| om.write_own(request));
        assert_eq!(om.list("", "", 9).0, ["a"]);
        assert_eq!(om.info("a").get_key_info_response.unwrap().key_info.unwrap().data_size, 20);
    }
}

#[test]
fn a_key_with_versions_goes_first_then_they_and_then_its_mark() {
    let mut om = with_versions();
    let ids = [10, 20, 30].map(|size| put(&mut om, "a", size));
    put(&mut om, "b", 1);
    let lock = [(OBJECT_LOCK, "Enabled GOVERNANCE 99 Days")];
    om.ok(set_bucket(&lock));
    let locked = put(&mut om, "b", 2);
    let old = Rule { versions_expire_after_days: Some(2), versions_kept: Some(1), ..after(1) };
    govern(&mut om, vec![old]);
    let names = |om: &Om| -> Vec<(String, String, bool)> {
        all(om, 100).into_iter().map(|(name, id, is_marker, _)| (name, id, is_marker)).collect()
    };
    // All are marked as deleted, and nothing else is old enough.
    live(&mut om, 2);
    assert_eq!(om.list("", "", 9).0, [""; 0]);
    assert_eq!(names(&om).iter().filter(|seen| seen.2).count(), 2);
    live(&mut om, 5);
    // The newest of the older ones may stay, and what is locked has to.
    let seen = names(&om);
    let left: Vec<&str> = seen.iter().filter(|seen| !seen.2).map(|seen| &*seen.1).collect();
    assert_eq!(left, [&*ids[2], &*locked]);

    govern(
        &mut om,
        vec![Rule {
            versions_expire_after_days: Some(2),
            removes_markers: true,
            ..Rule::default()
        }],
    );
    live(&mut om, 100);
    assert_eq!(names(&om), []);
    assert_eq!(om.bucket().used_namespace, Some(0));
    assert_eq!(om.bucket().used_bytes, Some(0));
}

#[test]
fn over_years_with_crashes_a_version_outlives_its_lock_and_its_rules_and_no_more() {
    const LOCKED: u64 = 100;
    const CURRENT: u64 = 90;
    const REPLACED: u64 = 60;
    /// Rules count whole days, take two steps, and a crash may cost each a round.
    const SLACK: u64 = 6;
    /// With the days on which it was written and stopped being the newest.
    struct Made {
        key: &'static str,
        id: String,
        written: u64,
        replaced: u64,
    }
    for seed in seeds(0..3) {
        let (mut random, mut om, mut made) =
            (Random::new(seed), with_versions(), Vec::<Made>::new());
        om.ok(set_bucket(&[(OBJECT_LOCK, &format!("Enabled COMPLIANCE {LOCKED} Days"))]));
        govern(
            &mut om,
            vec![Rule { versions_expire_after_days: Some(REPLACED), ..after(CURRENT) }],
        );
        om.flush();
        om.log = Some(Vec::new());
        for day in 0..6 * 365 {
            om.now = day * DAY + 1000;
            let (key, step) = (["a", "a!", "b"][random.below(3) as usize], random.below(60));
            if day < 5 * 365 && step < 4 {
                made.iter_mut()
                    .filter(|it| it.key == key)
                    .for_each(|it| it.replaced = it.replaced.min(day));
                match step {
                    0 => drop(mark(&mut om, key)),
                    size => made.push(Made {
                        key,
                        id: put(&mut om, key, size),
                        written: day,
                        replaced: day + CURRENT,
                    }),
                }
            }
            if let Some(locked) = made.iter().find(|it| day < it.written + LOCKED) {
                removed(&mut om, &[(locked.key, &locked.id)], true);
            }
            let mut wanted = plan(&om);
            match random.below(8) {
                0 => om.flush(),
                1 if day % 2 == 0 => {
                    wanted.clear();
                    om.crash();
                }
                _ => {}
            }
            wanted.into_iter().for_each(|request| om.write_own(request));
            let seen = all(&om, 100);
            made.retain(|version| {
                let is_there = seen.iter().any(|seen| seen.1 == version.id);
                let end = (version.written + LOCKED).max(version.replaced + REPLACED);
                assert!(is_there || day >= end, "{} went on day {day}, before {end}", version.id);
                assert!(
                    !is_there || day <= end + SLACK,
                    "{} is there on day {day}, after {end}",
                    version.id
                );
                is_there
            });
        }
        assert_eq!(all(&om, 100), []);
        assert_eq!((om.bucket().used_namespace, om.bucket().used_bytes), (Some(0), Some(0)));
    }
}

#[test]
fn marks_alone_go_with_versions_of_other_names_around_them() {
    let mut om = with_versions();
    mark(&mut om, "alone");
    put(&mut om, "b", 1);
    mark(&mut om, "b");
    govern(&mut om, vec![Rule { removes_markers: true, ..Rule::default() }]);
    live(&mut om, 1);
    let names: Vec<String> = all(&om, 100).into_iter().map(|seen| seen.0).collect();
    assert_eq!(names, ["b", "b"]);
}

#[test]
fn incomplete_uploads_expire() {
    let mut om = Om::with_bucket(BucketLayoutProto::ObjectStore);
    let id = super::multipart::initiate(&mut om, "a/b");
    super::multipart::put_part(&mut om, "a/b", &id, 1, 10);
    om.now += DAY;
    super::multipart::initiate(&mut om, "a/c");
    super::multipart::initiate(&mut om, "b");
    govern(
        &mut om,
        vec![Rule { prefix: "a/".into(), uploads_end_after_days: Some(2), ..Rule::default() }],
    );
    live(&mut om, 2);
    assert_eq!(om.rows(&tables::MULTIPART_INFO).len(), 2);
    live(&mut om, 1);
    assert_eq!(om.rows(&tables::MULTIPART_INFO).len(), 1);
    assert_eq!(om.bucket().used_bytes, Some(0));
}

#[test]
fn only_the_ozone_manager_expires_keys() {
    let mut om = Om::with_bucket(BucketLayoutProto::ObjectStore);
    let key = om.put("a", 10);
    let expired = ExpiredVersion {
        key: "a".into(),
        version_id: NULL_VERSION.into(),
        update_id: key.update_id.unwrap(),
        is_newest: Some(true),
    };
    let body = DeleteVersionsRequest {
        volume_name: "vol".into(),
        bucket_name: "buck".into(),
        expired: vec![expired],
        ..Default::default()
    };
    let request =
        OmRequest { delete_versions_request: Some(Box::new(body)), ..kind(Type::DeleteVersions) };
    om.ok(request);
    assert_eq!(om.list("", "", 9).0, ["a"]);
}

#[test]
fn rules_count_from_the_commit_whatever_the_modification_time_is_set_to() {
    for has_rules_first in [false, true] {
        let mut om = Om::with_bucket(BucketLayoutProto::Legacy);
        om.put("overwritten", 1);
        om.now = 100 * DAY;
        if has_rules_first {
            govern(&mut om, vec![after(3)]);
            om.put("future", 1);
            om.ok(set_times("future", 1000 * DAY));
        }
        for name in ["new", "overwritten"] {
            om.put(name, 1);
            om.ok(set_times(name, 5));
            om.ok(set_times(name, 6));
        }
        govern(&mut om, vec![after(3)]);
        live(&mut om, 2);
        assert_eq!(om.rows(&tables::KEY).len(), 2 + usize::from(has_rules_first));
        live(&mut om, 1);
        assert_eq!(om.list("", "", 9).0, [""; 0]);
    }
}

#[test]
fn noncurrent_days_count_from_when_the_version_was_replaced() {
    let mut om = with_versions();
    let replaced = ["touched", "moved"].map(|name| put(&mut om, name, 1));
    om.now = 100 * DAY;
    put(&mut om, "touched", 2);
    om.ok(set_times("touched", 5));
    om.now = DAY;
    put(&mut om, "moved", 2);
    om.now = 100 * DAY;
    om.ok(rename_batch("moved", "elsewhere"));
    govern(&mut om, vec![Rule { versions_expire_after_days: Some(3), ..Rule::default() }]);
    live(&mut om, 2);
    let left = |om: &Om| all(om, 9).iter().filter(|seen| replaced.contains(&seen.1)).count();
    assert_eq!(left(&om), 2);
    live(&mut om, 1);
    assert_eq!(left(&om), 0);
}

#[test]
fn a_noncurrent_version_that_becomes_current_while_it_expires_stays() {
    let mut om = with_versions();
    let ids = [1, 2].map(|size| put(&mut om, "a", size));
    govern(&mut om, vec![Rule { versions_expire_after_days: Some(1), ..Rule::default() }]);
    om.now += 3 * DAY;
    let wanted = plan(&om);
    assert_eq!(wanted.len(), 1);
    removed(&mut om, &[("a", &ids[1])], false);
    wanted.into_iter().for_each(|request| om.write_own(request));
    assert_eq!(om.list("", "", 9).0, ["a"]);
}

#[test]
fn a_rule_that_is_deleted_in_the_middle_of_a_round_expires_nothing_more() {
    let mut om = Om::with_bucket(BucketLayoutProto::ObjectStore);
    om.put("a", 1);
    govern(&mut om, vec![after(1)]);
    om.now += 3 * DAY;
    let governed = lifecycle::buckets(&om.ns()).unwrap().remove(0);
    let wanted = plan(&om);
    assert_eq!(wanted.len(), 1);
    om.ok(set_bucket(&[(PROPERTY, "")]));
    wanted.into_iter().for_each(|request| om.write_own(request));
    assert_eq!(om.list("", "", 9).0, ["a"]);
    let rules = Rules::read(&governed.rules, DAY).unwrap();
    let page = lifecycle::page(&om.ns(), &governed, &rules, om.now, None).unwrap();
    assert!(page.deletes.is_none() && page.next.is_none());
}

#[test]
fn a_rule_for_uploads_goes_before_the_expiry_of_the_ozone_manager() {
    let mut om = Om::with_bucket(BucketLayoutProto::ObjectStore);
    super::multipart::initiate(&mut om, "slow/a");
    let id = super::multipart::initiate(&mut om, "other");
    let prefix = "slow/".into();
    govern(&mut om, vec![Rule { prefix, uploads_end_after_days: Some(90), ..Rule::default() }]);
    let plan = crate::rules::deletion::expired_uploads(&om.ns(), 30 * DAY, 10).unwrap().unwrap();
    let uploads = &plan.request.expired_multipart_uploads_per_bucket[0].multipart_uploads;
    assert_eq!(uploads, &[ExpiredMultipartUploadInfo { name: format!("/vol/buck/other/{id}") }]);
}

#[test]
fn an_open_file_expires_only_after_its_close() {
    let mut om = Om::with_hsync(BucketLayoutProto::Legacy);
    let open = *om.ok(create_key("log", 1)).create_key_response.unwrap();
    om.ok(keys::hsync("log", &open, 100, None));
    govern(&mut om, vec![after(1)]);
    live(&mut om, 3);
    om.ok(commit_key("log", &open, 200));
    live(&mut om, 3);
    assert!(om.rows(&tables::KEY).is_empty());
}
