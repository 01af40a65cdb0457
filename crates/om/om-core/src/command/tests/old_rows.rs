//! Rows of older versions lack what came later: they are read, listed, changed and deleted as others.

use BucketLayoutProto::{FileSystemOptimized, Legacy, ObjectStore};

use super::*;

/// As 1.0 wrote volumes and buckets: no accounts, no quota of names, no layout, no owner, no ids.
fn old_space() -> Om {
    let om = Om::new();
    let volume = VolumeInfo {
        admin_name: USER.into(),
        owner_name: USER.into(),
        volume: "vol".into(),
        quota_in_bytes: Some(1 << 60),
        ..Default::default()
    };
    let bucket = BucketInfo {
        volume_name: "vol".into(),
        bucket_name: "buck".into(),
        storage_type: 1,
        ..Default::default()
    };
    let list = om_proto::storage::PersistedUserVolumeInfo {
        volume_names: vec!["vol".into()],
        ..Default::default()
    };
    om.edit(|ns| {
        ns.put_volume(&volume);
        ns.put_bucket(&bucket);
        ns.put(&tables::USER, USER.as_bytes().to_vec(), &list);
    });
    om
}

/// A key with the fields that 1.0 demanded, and a block without version and part.
fn old_key(name: &str, size: u64) -> KeyInfo {
    let block = KeyLocation {
        create_version: None,
        part_number: None,
        pipeline: None,
        ..block(1, 900 + size.cast_signed(), size)
    };
    KeyInfo {
        volume_name: "vol".into(),
        bucket_name: "buck".into(),
        key_name: name.into(),
        data_size: size,
        r#type: ReplicationType::Ratis.into(),
        factor: Some(ReplicationFactor::Three.into()),
        key_location_list: vec![KeyLocationList {
            key_locations: vec![block],
            ..Default::default()
        }],
        creation_time: 5,
        modification_time: 6,
        ..Default::default()
    }
}

fn put_old(om: &Om, name: &str, size: u64) {
    let row = tables::flat_key("vol", "buck", name);
    om.edit(|ns| ns.put(&tables::KEY, row, &old_key(name, size)));
}

fn statuses(om: &Om, kind_of: Type) -> usize {
    let reply = om.read(OmRequest {
        list_status_request: Some(Box::new(ListStatusRequest {
            key_args: args(""),
            num_entries: 100,
            ..Default::default()
        })),
        ..kind(kind_of)
    });
    let light = reply.list_status_light_response.map_or(0, |page| page.statuses.len());
    light + reply.list_status_response.map_or(0, |page| page.statuses.len())
}

#[test]
fn a_bucket_of_1_0_serves_its_keys_and_can_be_emptied_and_deleted() {
    let mut om = old_space();
    for (name, size) in [("a", 10), ("dir/b", 20), ("dir/c", 30), ("gone", 40)] {
        put_old(&om, name, size);
    }
    om.flush();
    assert_eq!(om.list("", "", 10).0, ["a", "dir/b", "dir/c", "gone"]);
    assert_eq!((statuses(&om, Type::ListStatus), statuses(&om, Type::ListStatusLight)), (3, 3));
    let info = om.info("dir/b").get_key_info_response.unwrap().key_info.unwrap();
    assert_eq!((info.data_size, info.is_file), (20, Some(true)));
    assert_eq!(crate::rows::key::blocks(&info).count(), 1);

    om.ok(rename_key("dir/b", "b"));
    om.put("dir/c", 33);
    let acl = OzoneAclInfo { name: "bob".into(), ..crate::rows::acl::of_user("bob") };
    let obj = OzoneObj {
        res_type: ozone_obj::ObjectType::Key.into(),
        store_type: 1,
        path: "/vol/buck/a".into(),
    };
    om.ok(OmRequest {
        add_acl_request: Some(Box::new(AddAclRequest { obj, acl, modification_time: None })),
        ..kind(Type::AddAcl)
    });
    om.ok(OmRequest {
        set_times_request: Some(Box::new(SetTimesRequest {
            key_args: args("a"),
            mtime: 77,
            atime: 0,
        })),
        ..kind(Type::SetTimes)
    });
    let tags = vec![hdds_proto::hdds::KeyValue { key: "t".into(), value: Some("1".into()) }];
    om.ok(OmRequest {
        put_object_tagging_request: Some(Box::new(PutObjectTaggingRequest {
            key_args: KeyArgs { tags, ..args("a") },
        })),
        ..kind(Type::PutObjectTagging)
    });
    let changed = om.info("a").get_key_info_response.unwrap().key_info.unwrap();
    assert_eq!((changed.modification_time, changed.acls.len(), changed.tags.len()), (77, 1, 1));
    assert_eq!(crate::rows::key::blocks(&changed).next().unwrap().length, 10);

    for name in ["a", "b", "dir/c", "gone"] {
        om.ok(delete_key(name, false));
    }
    // The blocks of all of them, and of what was replaced, wait to be reclaimed.
    assert_eq!(om.rows(&tables::DELETED).len(), 5);
    // Nobody was charged for the old ones.
    assert_eq!((om.bucket().used_bytes(), om.bucket().used_namespace()), (0, 0));
    om.put("new", 7);
    assert_eq!((om.bucket().used_bytes(), om.bucket().used_namespace()), (21, 1));
    om.ok(delete_key("new", false));
    om.ok(OmRequest {
        delete_bucket_request: Some(Box::new(DeleteBucketRequest {
            volume_name: "vol".into(),
            bucket_name: "buck".into(),
        })),
        ..kind(Type::DeleteBucket)
    });
    om.ok(OmRequest {
        delete_volume_request: Some(Box::new(DeleteVolumeRequest { volume_name: "vol".into() })),
        ..kind(Type::DeleteVolume)
    });
}

#[test]
fn old_keys_of_one_name_that_are_deleted_one_after_the_other_keep_all_their_blocks() {
    let mut om = old_space();
    for size in [10, 20, 30] {
        put_old(&om, "same", size);
        om.ok(delete_key("same", false));
    }
    let rows = om.rows(&tables::DELETED);
    let blocks: usize = rows
        .iter()
        .flat_map(|row| om.row(&tables::DELETED, row).unwrap().key_info)
        .map(|key| crate::rows::key::blocks(&key).count())
        .sum();
    assert_eq!(blocks, 3, "{rows:?}");
}

#[test]
fn buckets_of_every_layout_are_made_in_an_old_volume() {
    for layout in [ObjectStore, Legacy, FileSystemOptimized] {
        let mut om = old_space();
        let mut request = create_bucket("vol", "new", layout);
        // Java, too, wants a quota where the volume has one, and 1.0 gave one to every volume.
        assert_eq!(om.rejected(request.clone()).0, Status::QuotaError);
        request.create_bucket_request.as_mut().unwrap().bucket_info.quota_in_bytes = Some(1 << 30);
        om.ok(request);
        let key_args = KeyArgs { bucket_name: "new".into(), data_size: Some(0), ..args("d/key") };
        let body =
            CreateKeyRequest { key_args: key_args.clone(), client_id: None, ..Default::default() };
        let request =
            OmRequest { create_key_request: Some(Box::new(body)), ..kind(Type::CreateKey) };
        let client_id = om.ok(request).create_key_response.unwrap().id();
        let body = CommitKeyRequest { key_args, client_id, ..Default::default() };
        om.ok(OmRequest { commit_key_request: Some(Box::new(body)), ..kind(Type::CommitKey) });
    }
}

#[test]
fn an_upload_of_an_older_version_is_completed_by_the_names_of_its_parts() {
    let mut om = Om::with_bucket(ObjectStore);
    let id = super::multipart::initiate(&mut om, "key");
    let row = tables::with_text(&tables::flat_key("vol", "buck", "key"), &id);
    let part = |number: u32, size: u64| PartKeyInfo {
        part_name: format!("/vol/buck/key{number}1234567"),
        part_number: number,
        part_key_info: old_key("key", size),
    };
    #[expect(deprecated, reason = "the field of the parts is where 2.2.0 keeps them")]
    let upload = MultipartKeyInfo {
        upload_id: id.clone(),
        part_key_info_list: vec![part(1, 5 << 20), part(2, 9)],
        creation_time: 1,
        r#type: ReplicationType::Ratis.into(),
        factor: Some(ReplicationFactor::Three.into()),
        ..Default::default()
    };
    om.edit(|ns| ns.put(&tables::MULTIPART_INFO, row, &upload));
    let named = |number: u32| Part {
        part_number: number,
        part_name: format!("/vol/buck/key{number}1234567"),
        e_tag: None,
    };
    let reply = om.ok(OmRequest {
        complete_multi_part_upload_request: Some(Box::new(MultipartUploadCompleteRequest {
            key_args: KeyArgs { multipart_upload_id: Some(id), ..args("key") },
            parts_list: vec![named(1), named(2)],
        })),
        ..kind(Type::CompleteMultiPartUpload)
    });
    let hash = reply.complete_multi_part_upload_response.unwrap().hash.unwrap();
    assert!(hash.ends_with("-2"), "{hash}");
    let key = om.info("key").get_key_info_response.unwrap().key_info.unwrap();
    assert_eq!((key.data_size, crate::rows::key::blocks(&key).count()), ((5 << 20) + 9, 2));
}
