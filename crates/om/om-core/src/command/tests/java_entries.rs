//! Entries that a Java leader logged.

use hdds_proto::hdds::Pipeline;
use ozone_db::Range;

use super::*;
use crate::Agreed;

/// What a Java leader logs: the request with times and names, but without the rights of its maker.
fn follow(om: &mut Om, mut request: OmRequest) {
    let name = Some(USER.to_owned());
    request.user_info = Some(Box::new(UserInfo { user_name: name, ..Default::default() }));
    adopt(&mut request, &OnlyRoot);
    om.index += 1;
    let at = At { term: 1, index: om.index };
    let Outcome { reply, changes, .. } = apply(Box::new(request), at, om.ns()).unwrap();
    assert_eq!(reply.status, i32::from(Status::Ok), "{:?}", reply.message);
    om.cache.apply(Applied { term: 1, index: om.index }, changes);
}

#[test]
fn what_is_made_under_a_java_leader_has_the_same_rights_as_under_ours() {
    let (mut ours, mut java) = (Om::new(), Om::new());
    let tree = BucketLayoutProto::FileSystemOptimized;
    let flat = BucketLayoutProto::ObjectStore;
    let made = [
        create_volume("vol"),
        create_bucket("vol", "buck", tree),
        files::create_directory("folder"),
        create_bucket("vol", "flat", flat),
    ];
    for request in made {
        ours.ok(request.clone());
        follow(&mut java, request);
    }
    let rights = |om: &Om| {
        let folder = om.rows(&tables::DIRECTORY).remove(0);
        [
            om.row(&tables::VOLUME, "/vol").unwrap().volume_acls,
            om.bucket().acls,
            om.row(&tables::BUCKET, "/vol/flat").unwrap().acls,
            om.row(&tables::DIRECTORY, &folder).unwrap().acls,
        ]
    };
    assert!(rights(&ours).iter().all(|acls| acls.len() == 2), "user and group");
    assert_eq!(rights(&java), rights(&ours));
}

#[test]
fn the_row_of_a_key_does_not_say_where_its_blocks_are_though_the_entry_does() {
    let mut om = Om::with_bucket(BucketLayoutProto::ObjectStore);
    let open = om.ok(create_key("key", 10)).create_key_response.unwrap();
    let mut commit = commit_key("key", &open, 10);
    let args = &mut commit.commit_key_request.as_mut().unwrap().key_args;
    args.key_locations[0].pipeline = Some(Pipeline::default());
    follow(&mut om, commit);
    let row = om.row(&tables::KEY, "/vol/buck/key").unwrap();
    assert_eq!(row.key_location_list[0].key_locations[0].pipeline, None);
}

#[test]
fn a_deleted_key_says_for_java_whether_it_still_counts() {
    let mut om = Om::with_bucket(BucketLayoutProto::ObjectStore);
    om.put("committed", 10);
    om.ok(delete_key("committed", false));
    let row = om.rows(&tables::DELETED).remove(0);
    let deleted = om.row(&tables::DELETED, &row).unwrap();
    assert_eq!(crate::rows::key::metadata(&deleted.key_info[0], "CKDEL"), Some("true"));
}

/// What each member has for itself: the volume of S3 is made at the first start.
fn is_own(key: &str) -> bool {
    key == "/s3v" || key.starts_with('#')
}

/// A row without what ours does otherwise on purpose, or what nothing depends on.
fn comparable(table: &str, row: &[u8]) -> Vec<u8> {
    match table {
        // Java forgets the owner of a folder that is renamed.
        "directoryTable" => {
            let row = DirectoryInfo::decode(row).unwrap();
            DirectoryInfo { owner_name: None, ..row }.encode_to_vec()
        }
        // Java takes a deleted folder off this account when it is purged, and never puts it on.
        "bucketTable" => {
            let row = BucketInfo::decode(row).unwrap();
            BucketInfo { snapshot_used_namespace: None, ..row }.encode_to_vec()
        }
        // Java leaves the old one where keys are deleted in a batch.
        "deletedTable" => {
            let mut row = RepeatedKeyInfo::decode(row).unwrap();
            row.key_info.iter_mut().for_each(|key| key.update_id = None);
            row.encode_to_vec()
        }
        _ => row.to_vec(),
    }
}

#[test]
fn the_log_of_a_java_service_makes_the_rows_that_java_has() {
    let mut expected = golden::parse(include_str!("../../../../../../golden/om/java-log-rows.tsv"));
    expected.retain(|(_, key), _| !is_own(key));
    expected.iter_mut().for_each(|((table, _), value)| *value = comparable(table, value));
    let om = Om::new();
    let s3 = volume::s3_volume_rows(&om.cache, &om.rules, USER, Some(USER), 1).unwrap();
    om.cache.apply(Applied::default(), s3);
    for line in include_str!("../../../../../../golden/om/java-log.tsv").lines() {
        let [term, index, entry] =
            <[&str; 3]>::try_from(line.split('\t').collect::<Vec<_>>()).unwrap();
        let at = At { term: term.parse().unwrap(), index: index.parse().unwrap() };
        let mut request = OmRequest::decode(&*golden::hex(entry)).unwrap();
        let agreed = match &request.agreed {
            Some(stamp) => Agreed::from_stamp(stamp).unwrap(),
            None => {
                adopt(&mut request, &OnlyRoot);
                Agreed { level: crate::FeatureLevel::BASE, ..om.rules.agreed }
            }
        };
        let ns = Namespace::new(&om.cache, &agreed);
        let Outcome { changes, .. } = apply(Box::new(request), at, ns).unwrap();
        om.cache.apply(Applied { term: at.term, index: at.index }, changes);
    }
    om.flush();
    let mut rows = golden::Rows::new();
    for table in tables::ALL {
        om.cache
            .store()
            .visit(table, Range::ALL, &mut |key, value| {
                let key = String::from_utf8_lossy(key).into_owned();
                if !is_own(&key) {
                    rows.insert((table.to_owned(), key), comparable(table, value));
                }
                std::ops::ControlFlow::Continue(())
            })
            .unwrap();
    }
    let mut differing: Vec<_> = expected.keys().chain(rows.keys()).collect();
    differing.retain(|row| expected.get(*row) != rows.get(*row));
    for row in &differing {
        let text =
            |rows: &golden::Rows| rows.get(*row).map(|value| value.escape_ascii().to_string());
        println!("{row:?}\n  ours {:?}\n  Java {:?}", text(&rows), text(&expected));
    }
    assert!(differing.is_empty(), "{} of {} rows differ", differing.len(), expected.len());
}
