//! What is too long is refused, and what is there all the same can be got rid of.

use BucketLayoutProto::{FileSystemOptimized, Legacy, ObjectStore};
use hdds_proto::hdds::KeyValue;
use om_proto::limits::{
    ACL_ENTRIES_MAX, BUCKET_CONFIGURATION_BYTES_MAX, BUCKET_NAME_BYTES_MAX, KEY_NAME_BYTES_MAX,
    METADATA_BYTES_MAX, OBJECT_PROPERTIES_BYTES_MAX, PART_NUMBER_MAX, TAG_BYTES_MAX,
    USER_NAME_BYTES_MAX,
};

use super::multipart::{initiate, open_part};
use super::versions::set_bucket;
use super::*;

fn pairs(bytes: usize) -> Vec<KeyValue> {
    vec![KeyValue { key: "k".into(), value: Some("v".repeat(bytes - 1)) }]
}

fn with(key_args: KeyArgs) -> OmRequest {
    let body = CreateKeyRequest { key_args, client_id: None, ..Default::default() };
    OmRequest { create_key_request: Some(Box::new(body)), ..kind(Type::CreateKey) }
}

#[test]
fn a_key_name_may_have_64_kb_and_no_byte_more() {
    for layout in [ObjectStore, Legacy, FileSystemOptimized] {
        let mut om = Om::with_bucket(layout);
        let longest = "ü".repeat(KEY_NAME_BYTES_MAX / 2);
        om.put(&longest, 5);
        let longer = format!("{longest}x");
        let directory = CreateDirectoryRequest { key_args: args(&longer) };
        let upload = MultipartInfoInitiateRequest { key_args: args(&longer) };
        for request in [
            create_key(&longer, 5),
            rename_key(&longest, &longer),
            OmRequest {
                create_directory_request: Some(Box::new(directory)),
                ..kind(Type::CreateDirectory)
            },
            OmRequest {
                initiate_multi_part_upload_request: Some(Box::new(upload)),
                ..kind(Type::InitiateMultiPartUpload)
            },
        ] {
            let (status, message) = om.rejected(request);
            assert_eq!(status, Status::InvalidKeyName);
            assert!(message.contains("65537 bytes") && message.contains("limit is 65536"));
            assert!(message.len() < 400, "{message}");
        }
        om.ok(rename_key(&longest, "short"));
        om.ok(delete_key("short", false));
    }
}

#[test]
fn lists_and_other_names_have_their_limits_too() {
    let mut om = Om::with_bucket(ObjectStore);
    let acl = |n: usize| crate::rows::acl::of_user(&format!("user{n}"));
    let acls = |count: usize| (0..count).map(acl).collect::<Vec<_>>();
    let long_user = "u".repeat(USER_NAME_BYTES_MAX + 1);
    for key_args in [
        KeyArgs { metadata: pairs(METADATA_BYTES_MAX + 1), ..args("k") },
        KeyArgs { tags: pairs(TAG_BYTES_MAX + 1), ..args("k") },
        KeyArgs { acls: acls(ACL_ENTRIES_MAX + 1), ..args("k") },
        KeyArgs { acls: vec![crate::rows::acl::of_user(&long_user)], ..args("k") },
        KeyArgs { owner_name: Some(long_user), ..args("k") },
    ] {
        let (status, message) = om.rejected(with(key_args));
        assert_eq!(status, Status::InvalidRequest);
        assert!(message.contains("the limit is") && message.len() < 400, "{message}");
    }
    om.ok(with(KeyArgs {
        metadata: pairs(METADATA_BYTES_MAX),
        tags: pairs(TAG_BYTES_MAX),
        acls: acls(ACL_ENTRIES_MAX),
        ..args("k")
    }));
    let id = initiate(&mut om, "k");
    om.ok(open_part("k", &id, PART_NUMBER_MAX, 1));
    assert_eq!(om.rejected(open_part("k", &id, PART_NUMBER_MAX + 1, 1)).0, Status::InvalidRequest);
    om.rules.strict_s3_names = false;
    om.ok(create_bucket("vol", &"b".repeat(BUCKET_NAME_BYTES_MAX), Legacy));
    let longer = create_bucket("vol", &"b".repeat(BUCKET_NAME_BYTES_MAX + 1), Legacy);
    assert_eq!(om.rejected(longer).0, Status::InvalidBucketName);
}

#[test]
fn what_is_added_bit_by_bit_comes_to_an_end() {
    let mut om = Om::with_bucket(ObjectStore);
    let mut info = om.bucket();
    info.acls = (0..ACL_ENTRIES_MAX).map(|n| crate::rows::acl::of_user(&format!("u{n}"))).collect();
    om.edit(|ns| ns.put_bucket(&info));
    let obj = OzoneObj {
        res_type: ozone_obj::ObjectType::Bucket.into(),
        store_type: 1,
        path: "/vol/buck".into(),
    };
    let body =
        AddAclRequest { obj, acl: crate::rows::acl::of_user("more"), modification_time: None };
    let request = OmRequest { add_acl_request: Some(Box::new(body)), ..kind(Type::AddAcl) };
    assert_eq!(om.rejected(request).0, Status::InvalidRequest);

    let mut set = |key: &str| {
        let mut metadata = pairs(METADATA_BYTES_MAX / 2);
        metadata[0].key = key.into();
        let bucket_args = Some(BucketArgs {
            volume_name: "vol".into(),
            bucket_name: "buck".into(),
            metadata,
            ..Default::default()
        });
        let body = SetBucketPropertyRequest { bucket_args, modification_time: None };
        om.write(OmRequest {
            set_bucket_property_request: Some(Box::new(body)),
            ..kind(Type::SetBucketProperty)
        })
        .status()
    };
    let done = ["a", "b", "b", "c"].map(&mut set);
    assert_eq!(done, [Status::Ok, Status::Ok, Status::Ok, Status::InvalidRequest]);
}

#[test]
fn too_many_volumes_are_reported_with_their_number_and_the_setting() {
    let mut om = Om::new();
    om.rules.agreed.volumes_per_user_max = 2;
    om.ok(create_volume("one"));
    om.ok(create_volume("two"));
    let (status, message) = om.rejected(create_volume("three"));
    assert_eq!(status, Status::UserTooManyVolumes);
    assert_eq!(
        message,
        "Too many volumes for user:root. It has 2, and ozone.om.user.max.volume allows 2"
    );
}

/// Names as a Java Ozone Manager takes them, each half of what an answer may hold.
fn with_giants(layout: BucketLayoutProto) -> (Om, Vec<String>) {
    let mut om = Om::with_bucket(layout);
    let names: Vec<String> = ["a", "b", "c"]
        .iter()
        .map(|letter| letter.repeat(crate::rules::limits::PAGE_BYTES_MAX / 2))
        .collect();
    for name in &names {
        om.put("short", 3);
        let walk = om.ns().bucket("vol", "buck").unwrap();
        let keys = walk.layout.keys();
        let old = walk.walk(&om.ns(), "short", false).unwrap();
        let crate::namespace::layout::Leaf::File(mut key) = old.leaf else { panic!("no file") };
        let old_row = walk.row_of(&key);
        name.clone_into(&mut key.key_name);
        let row = walk.row_of(&key);
        om.edit(|ns| {
            ns.remove(keys, old_row);
            ns.put(keys, row, &key);
        });
    }
    om.put("z", 1);
    (om, names)
}

#[test]
fn giant_names_are_listed_page_by_page_renamed_and_deleted() {
    for layout in [ObjectStore, FileSystemOptimized] {
        let (mut om, names) = with_giants(layout);
        let all: Vec<&str> = names.iter().map(String::as_str).chain(["z"]).collect();
        let frame = 128 << 20;
        for kind_of in [Type::ListStatus, Type::ListStatusLight] {
            let (mut seen, mut start, mut pages) = (Vec::new(), String::new(), 0);
            loop {
                let reply = om.read(OmRequest {
                    list_status_request: Some(Box::new(ListStatusRequest {
                        key_args: args(""),
                        start_key: start.clone(),
                        num_entries: 1000,
                        ..Default::default()
                    })),
                    ..kind(kind_of)
                });
                assert!(reply.encoded_len() < frame);
                let full = reply.list_status_response.into_iter().flat_map(|r| r.statuses);
                let full = full.filter_map(|status| Some(status.key_info?.key_name));
                let light = reply.list_status_light_response.into_iter().flat_map(|r| r.statuses);
                let light = light.filter_map(|status| status.basic_key_info?.key_name);
                let new: Vec<String> = full.chain(light).filter(|name| *name != start).collect();
                let Some(last) = new.last() else { break };
                start.clone_from(last);
                seen.extend(new);
                pages += 1;
            }
            assert!(seen == all && pages > 1, "{} names on {pages} pages", seen.len());
        }
        if layout == ObjectStore {
            let (mut seen, mut start) = (Vec::new(), String::new());
            loop {
                let (page, is_truncated) = om.list(&start, "", 1000);
                start.clone_from(page.last().unwrap());
                seen.extend(page);
                if !is_truncated {
                    break;
                }
            }
            assert!(seen == all, "{} names", seen.len());
        }
        om.ok(rename_key(&names[0], "short"));
        om.ok(delete_key(&names[1], false));
        om.ok(delete_key(&names[2], false));
        om.ok(delete_key("short", false));
        om.ok(delete_key("z", false));
    }
}

#[test]
fn the_properties_of_s3_have_limits_of_their_own_beside_the_metadata_of_the_user() {
    let mut om = Om::with_bucket(ObjectStore);
    om.ok(set_bucket(&[("k", &"v".repeat(METADATA_BYTES_MAX - 1))]));
    om.ok(set_bucket(&[("s3.lifecycle", &"r".repeat(1 << 20))]));
    om.ok(set_bucket(&[("s3.policy", &"p".repeat(20 << 10))]));
    let too_long = set_bucket(&[("s3.cors", &"c".repeat(BUCKET_CONFIGURATION_BYTES_MAX))]);
    let (status, message) = om.rejected(too_long);
    assert_eq!(status, Status::InvalidRequest);
    assert!(message.contains("S3 settings of the bucket"), "{message}");

    let pair = |key: &str, bytes| KeyValue { key: key.into(), value: Some("v".repeat(bytes)) };
    let mut metadata = pairs(METADATA_BYTES_MAX);
    // SHA-256 in base64 and a separator, for each part.
    metadata.push(pair("x-amz-checksum-parts", 45 * PART_NUMBER_MAX as usize));
    let open = om.ok(with(KeyArgs { metadata, ..args("k") })).create_key_response.unwrap();
    om.ok(commit_key("k", &open, 0));
    let set = |property| {
        let body = SetKeyPropertiesRequest {
            key_args: args("k"),
            properties: vec![property],
            ..Default::default()
        };
        OmRequest {
            set_key_properties_request: Some(Box::new(body)),
            ..kind(Type::SetKeyProperties)
        }
    };
    om.ok(set(pair("Canned-ACL", 1000)));
    assert!(om.rejected(set(pair("more", 1))).1.contains("The metadata are too large"));
    let (_, message) = om.rejected(set(pair("Canned-ACL", OBJECT_PROPERTIES_BYTES_MAX)));
    assert!(message.contains("S3 properties of the object"), "{message}");
}
