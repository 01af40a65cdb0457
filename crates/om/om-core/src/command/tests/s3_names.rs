//! What S3 needs of names: listings with a delimiter, the order of multipart uploads, deletions in a tree.

use BucketLayoutProto::{FileSystemOptimized, ObjectStore};
use om_proto::listing::set_delimiter;
use seeded::{Random, seeds};

use super::multipart::initiate;
use super::*;

fn keys(om: &Om, prefix: &str, delimiter: &str) -> Vec<String> {
    let list = ListKeysRequest {
        volume_name: "vol".into(),
        bucket_name: "buck".into(),
        start_key: None,
        prefix: Some(prefix.into()),
        count: Some(1000),
    };
    let mut request =
        OmRequest { list_keys_request: Some(Box::new(list)), ..kind(Type::ListKeysLight) };
    set_delimiter(&mut request, delimiter);
    let page = om.read(request).list_keys_light_response.unwrap();
    page.basic_key_info.into_iter().filter_map(|key| key.key_name).collect()
}

/// Keys with different numbers of keys in their common prefixes.
fn partitions() -> impl Iterator<Item = String> {
    let days = [2, 40, 1, 3].into_iter().enumerate();
    days.flat_map(|(day, count)| (0..count).map(move |n| format!("t/{day}/{n:02}")))
}

#[test]
fn a_listing_with_a_delimiter_returns_one_key_of_each_common_prefix() {
    let mut om = Om::with_bucket(ObjectStore);
    for name in partitions().chain(["t/1", "t/10", "#h", "/", "/x"].map(String::from)) {
        om.put(&name, 0);
    }
    assert_eq!(keys(&om, "t/", "/"), ["t/0/00", "t/1", "t/1/00", "t/10", "t/2/00", "t/3/00"]);
    assert_eq!(keys(&om, "", "/"), ["#h", "/", "t/0/00"]);
    assert_eq!(keys(&om, "/", ""), ["/", "/x"]);
}

#[test]
fn a_listing_of_versions_with_a_delimiter_returns_one_version_of_each_common_prefix() {
    let mut om = super::versions::with_versions();
    for name in partitions().chain(partitions()) {
        super::versions::put(&mut om, &name, 0);
    }
    super::versions::mark(&mut om, "t/2/00");
    let list = ListVersionsRequest {
        volume_name: "vol".into(),
        bucket_name: "buck".into(),
        prefix: Some("t/".into()),
        count: Some(4),
        ..Default::default()
    };
    let mut request =
        OmRequest { list_versions_request: Some(Box::new(list)), ..kind(Type::ListVersions) };
    set_delimiter(&mut request, "/");
    let page = om.read(request).list_versions_response.unwrap();
    let names: Vec<&str> = page.versions.iter().map(|version| &*version.key_name).collect();
    assert_eq!((names, page.is_truncated()), (vec!["t/0/00", "t/1/00", "t/2/00", "t/3/00"], false));
}

#[test]
fn uploads_are_listed_by_name_in_pages_of_any_size() {
    for seed in seeds(0..20) {
        let (mut om, mut random) = (Om::with_bucket(ObjectStore), Random::new(seed));
        let mut all: Vec<(String, String)> = Vec::new();
        for _ in 0..40 {
            let length = 1 + random.below(4);
            let name: String =
                (0..length).map(|_| ['-', '/', '0', 'z'][random.below(4) as usize]).collect();
            all.push((name.clone(), initiate(&mut om, &name)));
        }
        all.sort();
        for (prefix, size) in [("", 1), ("", 7), ("/", 2), ("z", 1), ("z/", 3)] {
            let mut list = ListMultipartUploadsRequest {
                volume: "vol".into(),
                bucket: "buck".into(),
                prefix: prefix.into(),
                max_uploads: Some(size),
                with_pagination: Some(true),
                ..Default::default()
            };
            let (mut found, mut is_truncated) = (Vec::new(), true);
            while is_truncated && found.len() <= all.len() {
                let list_multipart_uploads_request = Some(Box::new(list.clone()));
                let request = OmRequest {
                    list_multipart_uploads_request,
                    ..kind(Type::ListMultipartUploads)
                };
                let page = *om.read(request).list_multipart_uploads_response.unwrap();
                is_truncated = page.is_truncated();
                list.key_marker = page.next_key_marker;
                list.upload_id_marker = page.next_upload_id_marker;
                found.extend(page.uploads_list.into_iter().map(|up| (up.key_name, up.upload_id)));
            }
            let expected: Vec<_> =
                all.iter().filter(|(name, _)| name.starts_with(prefix)).cloned().collect();
            assert_eq!(found, expected, "seed {seed}, prefix {prefix}, {size} a page");
        }
    }
}

fn delete_object(name: &str) -> OmRequest {
    let mut request = delete_key(name, false);
    request.delete_key_request.as_mut().unwrap().key_args.leave_marker = Some(true);
    request
}

#[test]
fn s3_deletes_neither_a_folder_with_an_open_file_nor_a_file_named_like_a_folder() {
    let mut om = Om::with_bucket(FileSystemOptimized);
    let open = om.ok(create_key("d/file", 1)).create_key_response.unwrap();
    assert_eq!(om.rejected(delete_object("d/")).0, Status::DirectoryNotEmpty);
    om.ok(commit_key("d/file", &open, 1));
    assert_eq!(om.rejected(delete_object("d/file/")).0, Status::KeyNotFound);
    om.ok(delete_object("d/file"));
    initiate(&mut om, "d/upload");
    om.ok(delete_object("d/"));
}
