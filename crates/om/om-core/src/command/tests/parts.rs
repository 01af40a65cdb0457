//! Uploads with more parts than their row holds.

use super::multipart::{PART, abort, complete, initiate, list_parts, put_part, written};
use super::*;
use crate::FeatureLevel;
use crate::rules::parts::{INLINE_PARTS_MAX, export, import};

const COUNT: u32 = 100;

/// The parts arrive from the last to the first.
fn uploaded(layout: BucketLayoutProto, level: FeatureLevel) -> (Om, String) {
    let mut om = Om { log: Some(Vec::new()), ..Om::with_bucket(layout) };
    om.flush();
    om.rules.agreed.level = level;
    let id = initiate(&mut om, "d/k");
    for number in (1..=COUNT).rev() {
        put_part(&mut om, "d/k", &id, number, PART);
    }
    (om, id)
}

fn upload(om: &Om, id: &str) -> MultipartKeyInfo {
    om.row(&tables::MULTIPART_INFO, &format!("/vol/buck/d/k/{id}")).unwrap()
}

fn listed(om: &Om, id: &str) -> Vec<(u32, u64)> {
    let mut parts: Vec<(u32, u64)> = Vec::new();
    loop {
        let page = list_parts(om, "d/k", id, parts.last().map_or(0, |last| last.0), 7);
        let page = page.list_multipart_upload_parts_response.unwrap();
        parts.extend(page.parts_list.iter().map(|part| (part.part_number, part.size)));
        if !page.is_truncated() {
            return parts;
        }
    }
}

fn separate_rows(om: &Om) -> usize {
    let mut count = 0;
    let mut visit = |_: &[u8], _: &[u8]| {
        count += 1;
        std::ops::ControlFlow::Continue(())
    };
    om.ns().scan_prefix(tables::PART.slot, b"/", None, &mut visit).unwrap();
    count
}

#[test]
fn a_late_part_writes_no_more_than_an_early_one() {
    let (mut om, id) = uploaded(BucketLayoutProto::ObjectStore, FeatureLevel::CURRENT);
    let other = initiate(&mut om, "d/k");
    let [early, late] = [other, id].map(|id| {
        let commit = written(&mut om, "d/k", &id, COUNT + 1, PART);
        om.flush();
        om.ok(commit);
        om.cache.backlog().bytes
    });
    assert!(late <= early, "{late} and {early} bytes");
}

#[test]
fn parts_are_listed_replaced_counted_and_completed_wherever_they_are_stored() {
    for layout in [BucketLayoutProto::ObjectStore, BucketLayoutProto::FileSystemOptimized] {
        for level in [FeatureLevel::CURRENT, FeatureLevel::BASE] {
            let (mut om, id) = uploaded(layout, FeatureLevel::CURRENT);
            om.rules.agreed.level = level;
            let sizes = |number| (number, PART + u64::from([2, 99, COUNT + 1].contains(&number)));
            for number in [2, 99, COUNT + 1] {
                put_part(&mut om, "d/k", &id, number, PART + 1);
            }
            assert_eq!(listed(&om, &id), (1..=COUNT + 1).map(sizes).collect::<Vec<_>>());
            assert!(
                crate::command::server::quota_repair::plan(&om.ns(), &[])
                    .unwrap()
                    .bucket_count
                    .is_empty()
            );

            let etags: Vec<_> =
                (2..=COUNT).map(|number| (number, format!("etag{number}"))).collect();
            let named: Vec<_> =
                etags.iter().map(|(number, etag)| (*number, etag.as_str())).collect();
            assert_eq!(om.rejected(complete("d/k", &id, &[(2, "other")])).0, Status::InvalidPart);
            om.ok(complete("d/k", &id, &named));
            let key = om.info("d/k").get_key_info_response.unwrap().key_info.unwrap();
            let numbers =
                crate::rows::key::blocks(&key).map(|block| block.part_number().cast_unsigned());
            assert!(numbers.eq(2..=COUNT));
            assert_eq!(om.bucket().used_bytes, Some(3 * (99 * PART + 2)));
            assert_eq!((om.rows(&tables::DELETED).len(), separate_rows(&om)), (4, 0));
        }
    }
}

#[test]
fn an_abort_reclaims_all_parts() {
    let (mut om, id) = uploaded(BucketLayoutProto::ObjectStore, FeatureLevel::CURRENT);
    let plan = crate::rules::deletion::expired_uploads(&om.ns(), om.now, 10).unwrap().unwrap();
    assert_eq!(plan.parts, COUNT as usize);
    om.ok(abort("d/k", &id));
    assert_eq!((om.rows(&tables::DELETED).len(), separate_rows(&om)), (COUNT as usize, 0));
    assert_eq!(om.bucket().used_bytes, Some(0));
}

#[test]
fn beside_an_older_member_all_parts_stay_in_the_row_of_their_upload() {
    let (om, id) = uploaded(BucketLayoutProto::ObjectStore, FeatureLevel::BASE);
    assert_eq!(
        (upload(&om, &id).part_key_info_list.len(), separate_rows(&om)),
        (COUNT as usize, 0)
    );
}

#[test]
fn a_stopped_om_has_the_parts_where_java_looks_and_starts_with_the_rows_that_it_had() {
    let (mut om, id) = uploaded(BucketLayoutProto::ObjectStore, FeatureLevel::CURRENT);
    let (running, parts) = (upload(&om, &id), listed(&om, &id));
    assert_eq!(running.part_key_info_list.len(), INLINE_PARTS_MAX);
    let run = |om: &mut Om, step: fn(&dyn ozone_db::Store) -> Result<(), DbError>| {
        om.flush();
        step(&**om.cache.store()).unwrap();
        om.crash();
    };
    run(&mut om, export);
    let of_java = upload(&uploaded(BucketLayoutProto::ObjectStore, FeatureLevel::BASE).0, &id);
    assert_eq!(upload(&om, &id).part_key_info_list, of_java.part_key_info_list);
    run(&mut om, import);
    assert_eq!((upload(&om, &id), listed(&om, &id)), (running, parts));

    // Java replaces a part, and later ends the upload.
    let row = format!("/vol/buck/d/k/{id}");
    run(&mut om, export);
    let mut changed = upload(&om, &id);
    let part = &mut changed.part_key_info_list[0].part_key_info;
    (part.data_size, part.update_id) = (7, Some(9999));
    om.edit(|ns| ns.put(&tables::MULTIPART_INFO, row.clone(), &changed));
    run(&mut om, import);
    let parts = listed(&om, &id);
    assert_eq!((parts[0], parts.len()), ((1, 7), COUNT as usize));
    om.edit(|ns| ns.remove(&tables::MULTIPART_INFO, row));
    run(&mut om, import);
    assert_eq!(separate_rows(&om), 0);
}
